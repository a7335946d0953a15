"""`twinledger content`: who holds private properties and files, and who has destroyed them."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.content.rendering import content_name
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import seconds_of
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import (
    sentence,
    spinner,
    table_text,
    time_text,
)
from twinledger.cli.shell.proving import proof_lines, save_proof
from twinledger.client import (
    CollectionStatement,
    ContentStatus,
    HolderState,
    HolderStatus,
    Ledger,
    Proof,
    SeriesHolder,
    SeriesStatus,
)

Statuses = Sequence[ContentStatus | SeriesStatus]

_STATES: Final = {
    HolderState.HOLDS: "holds it",
    HolderState.FETCHING: "does not have all of it yet",
    HolderState.DESTROYED: "destroyed",
    HolderState.ASKED: "asked to destroy it, not confirmed",
    HolderState.UNKNOWN: "should hold it",
    HolderState.LEFT: "left the consortium, may still have it",
}


@click.group(cls=ExampledGroup, example="twinledger content status pump-7 price --devnet D")
def content() -> None:
    """Shows which members hold a twin's private properties and files.

    They are written and read with the commands of `twin`; see docs/privacy.md.
    """


@content.command(
    example="""
twinledger content status pump-7 --devnet D
twinledger content status patient-3 vitals --wait --within 10m --devnet D
twinledger content status patient-3 --wait --proof erased.proof --devnet D
"""
)
@twin_argument
@click.argument("name", default="")
@click.option(
    "--wait",
    is_flag=True,
    help="Wait until every holder has what it should have, and has confirmed every deletion;"
    " exit with 1 if that does not happen in time.",
)
@click.option(
    "--within",
    "seconds",
    default="1m",
    show_default=True,
    callback=seconds_of,
    metavar="DURATION",
    help="How long --wait waits, such as 30s, 10m or 2h.",
)
@click.option(
    "--proof",
    "out",
    type=FILE,
    metavar="OUT",
    help="Also save the confirmed deletions, as a file that `twinledger verify` checks.",
)
@connection_options
def status(
    *, twin_id: str, name: str, wait: bool, seconds: int, out: Path | None, connection: Connection
) -> Answer:
    """Asks each holder whether it has the content at or below NAME, or has destroyed it.

    Each answer is signed by the holder's node, and the signatures are checked. For a private
    series, it covers the holder's mirrors too.
    """

    async def work(ledger: Ledger) -> tuple[Statuses, Proof | None]:
        with spinner("Waiting for the holders") if wait else nullcontext():
            statuses = await ledger.content.holders(
                twin_id, name, wait=wait, timeout_seconds=seconds if wait else None
            )
        proves = out is not None and not _members_owing_deletion(statuses)
        return statuses, await ledger.content.prove_erasure(twin_id, name) if proves else None

    statuses, proof = connection.run_up_to_date(work)
    if out and proof:
        save_proof(proof, out)
    settled = all(answer.settled for answer in statuses)
    contents = [answer for answer in statuses if isinstance(answer, ContentStatus)]
    record: dict[str, Any] = {"twin": twin_id, "settled": settled, "contents": contents}
    if series := statuses[len(contents) :]:
        record["series"] = series
    if proof:
        record["file"] = str(out)

    def lines() -> Iterator[str]:
        if not statuses:
            yield sentence(
                f"{twin_id} has no private properties or files that this identity may see."
            )
            return
        yield from _status_lines(statuses)
        if out and proof:
            yield ""
            yield from proof_lines(proof, out, connection)
        elif out:
            yield f"So {out} was not written."

    # Waiting ends for a member that has left, but its silence is no confirmation.
    has_failed = (wait and not settled) or ((wait or out) and _members_owing_deletion(statuses))
    return Answer(record, lines(), exit_code=1 if has_failed else 0)


def _status_lines(statuses: Statuses) -> Iterator[str]:
    """Yields a line for each name and holder. Of a series' collections, the least done counts."""
    holders = defaultdict[tuple[str, str], list[HolderStatus | SeriesHolder]](list)
    for status in statuses:
        for holder in status.holders:
            holders[status.path, holder.member].append(holder)
    rows = []
    for (path, member), answers in holders.items():
        holder = min(answers, key=_progress)
        signed_at = time_text(holder.statement.time_us if holder.statement else None)
        rows.append((content_name(path), member, signed_at, ", ".join(_state_texts(holder))))
    yield table_text(("NAME", "HOLDER", "SIGNED AT", "STATE"), rows)
    if owing := _members_owing_deletion(statuses):
        yield f"\nA deletion is not confirmed by: {', '.join(owing)}."


def _progress(holder: HolderStatus | SeriesHolder) -> tuple[bool, bool, bool]:
    return not holder.owes_deletion, holder.settled, holder.state is HolderState.DESTROYED


def _members_owing_deletion(statuses: Statuses) -> list[str]:
    holders = [holder for status in statuses for holder in status.holders]
    return sorted({holder.member for holder in holders if holder.owes_deletion})


def _state_texts(holder: HolderStatus | SeriesHolder) -> Iterator[str]:
    yield _STATES[holder.state]
    if holder.owes_deletion and holder.state not in {HolderState.ASKED, HolderState.LEFT}:
        yield "has not confirmed an earlier deletion"
    if isinstance(holder.statement, CollectionStatement):
        if holder.owes_deletion and holder.statement.late_mirrors:
            yield f"waits for {holder.statement.late_mirrors} of its mirrors"
    elif holder.statement and holder.statement.problem:
        yield f"reports {holder.statement.problem}"
    if holder.error and holder.state not in {HolderState.DESTROYED, HolderState.LEFT}:
        yield f"no answer ({holder.error.code})"
