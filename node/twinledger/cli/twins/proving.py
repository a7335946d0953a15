"""`twinledger twin prove`: write a file that proves a claim about a twin."""

import time
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.mirror.options import Files, files_options, with_variables
from twinledger.cli.mirror.proving import prove_at_any_age
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import time_text
from twinledger.cli.shell.proving import proof_answer, proof_options, prove_to_file, save_proof
from twinledger.cli.twins.reading import at_option
from twinledger.cli.twins.totals import hour_of
from twinledger.client import (
    Code,
    LedgerError,
    Proof,
    Question,
    Timestamp,
    TrustedHead,
    proofs,
)
from twinledger.core.inputs.steps import hour_bound
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.content.reference import FILE
from twinledger.core.ledger.escapes import escape_key, escape_path
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.ledger.names import Section
from twinledger.core.twins.content.records import content_leaf_key
from twinledger.core.twins.state_kinds import TABLE

_NOTABLY_OLDER_US: Final = 10 * MINUTE_US


@exampled_command(
    example="""
twinledger twin prove pump-7 --out pump-7.proof --devnet D
twinledger twin prove pump-7 --property flow --out flow.proof --devnet D
twinledger twin prove pump-7 --file manual.pdf --out manual.proof --devnet D
twinledger twin prove pump-7 --history --at 108 --out history.proof --devnet D
twinledger twin prove pump-7 --silent-between 100 108 --out quiet.proof --devnet D
twinledger twin prove patient-3 --series pulse --from now-2h --out pulse.proof --devnet D
twinledger twin prove lot-7 --trace --out recall.proof --devnet D
twinledger twin prove pump-9 --absent --out none.proof --devnet D
""",
)
@twin_argument
@click.option(
    "--property",
    "path",
    metavar="PATH",
    help="Prove only this property: PATH, desired/PATH or relationship/NAME/TARGET. The proof of a"
    " private property discloses its value; content/reported/PATH proves only that there is one.",
)
@click.option("--file", "file_name", metavar="NAME", help="Prove only this attached file.")
@at_option
@click.option("--absent", is_flag=True, help="Prove that there is no such twin.")
@click.option(
    "--history",
    is_flag=True,
    help="Include every update that it ever had. Such a proof is called a passport; it is no"
    " product passport in the sense of a regulation.",
)
@click.option(
    "--trace", is_flag=True, help="Include every twin downstream, and prove that none is left out."
)
@click.option(
    "--silent-between",
    "silent",
    type=click.IntRange(min=0),
    nargs=2,
    metavar="H1 H2",
    help="Prove that it had no update between the blocks of these two numbers.",
)
@click.option("--series", metavar="NAME", help="Prove the samples of this private series.")
@click.option(
    "--from",
    "from_us",
    callback=hour_of,
    metavar="TIME",
    help="With --series: a full hour, such as 2026-12-24T06:00Z, or the hour of now-2h.",
)
@click.option(
    "--to",
    "to_us",
    callback=hour_of,
    metavar="TIME",
    help="With --series: a full hour, which is excluded. [default: the end of this hour]",
)
@click.option(
    "--false-seal",
    "sealed",
    type=click.DateTime(["%Y-%m-%d"]),
    metavar="DAY",
    help="With --series: prove that a seal of this day of UTC, such as 2026-12-24, is false.",
)
@proof_options
@with_variables
@files_options
def prove(
    twin_id: str,
    path: str | None,
    file_name: str | None,
    at: int | Timestamp | None,
    absent: bool,
    history: bool,
    trace: bool,
    silent: tuple[int, int] | None,
    head: Path | None,
    out: Path,
    connection: Connection,
    files: Files,
    series: str | None,
    **period: Any,
) -> Answer:
    """Writes a file that proves to anyone what the ledger says about a twin.

    By default it proves the whole twin, as of the newest block that enough members have signed. The
    proof is checked before it is written. Anyone can check the file again with `twinledger verify`,
    offline and without trusting the node that made it.

    The nodes prove only recent blocks. An older one is proven from your member's mirror, which
    --dir or --database names; a trial ledger's is found without them.
    """
    named = [option is not None for option in (path, file_name, series)]
    if sum((absent, history, trace, bool(silent), *named)) > 1:
        raise click.UsageError("a proof is of one claim: leave the other options out")
    if silent and at is not None:
        raise click.UsageError("--silent-between names its heights itself")
    height = _height_at(at, path, connection) if isinstance(at, Timestamp) else at
    if series is not None or any(value is not None for value in period.values()):
        question = _of_series(twin_id, series, **period)
        question = replace(question, fields=question.fields | {"height": height})
        return prove_to_file(question, head, out, connection)
    if silent:
        question = proofs.silence(twin_id, *silent)
    elif absent:
        question = proofs.absent(twin_id, at=height)
    elif history:
        question = proofs.history(twin_id, at=height)
    elif trace:
        question = proofs.trace(twin_id, at=height)
    elif file_name is not None:
        question = proofs.content(twin_id, f"{FILE}/{file_name}", at=height)
    elif path is not None:
        question = proofs.twin_property(twin_id, _key_of(path), at=height)
    else:
        question = proofs.twin(twin_id, at=height)
    trusted = None if head is None else TrustedHead.load(head)
    proof = prove_at_any_age(question, _answer, trusted, connection, files)
    save_proof(proof, out)
    return proof_answer(proof, head, out, connection, _warn_of_older_block(path, proof, at))


def _of_series(
    twin_id: str,
    series: str | None,
    from_us: int | None,
    to_us: int | None,
    sealed: datetime | None,
) -> Question:
    if series and sealed and from_us is None and to_us is None:
        return proofs.false_seal(twin_id, series, sealed.replace(tzinfo=UTC))
    if not series or sealed or from_us is None:
        raise click.UsageError("--series goes with either --from and --to, or --false-seal")
    if to_us is None:
        to_us = hour_bound("now", time.time_ns() // 1_000, is_end=True)
    return proofs.private_series(twin_id, series, Timestamp(from_us), Timestamp(to_us))


def _height_at(at: Timestamp, path: str | None, connection: Connection) -> int:
    try:
        return connection.run(lambda ledger: ledger.height_at(at))
    except LedgerError as error:
        if error.code is not Code.OUTSIDE_LEDGER or at.us > time.time_ns() // 1_000:
            raise
        advice = f"for the dates that devices stated, use `{_evidence_command(at, path)}`"
        raise LedgerError(error.code, f"{error.detail}; {advice}") from None


def _evidence_command(at: Timestamp, path: str | None) -> str:
    chosen = {} if path is None else {"names": path}
    return next_command(Step.MAKE_EVIDENCE, time=Timestamp(at.us + 1).isoformat(), **chosen)


def _key_of(path: str) -> str:
    prefixes = tuple(prefix.decode() for prefix in TABLE.by_leaf_prefix)
    return escape_key(path) if path.startswith(prefixes) else f"reported/{escape_path(path)}"


def _answer(question: Question, ask: Callable[[Question], Proof]) -> Proof:
    """Proves a question; for a key that has no public value, the private value at that path."""
    if question.kind != "property" or question.opens:
        return ask(question)
    twin_id, key, height = (question.fields[name] for name in ("twin_id", "key", "height"))

    def is_private() -> bool:
        if key.partition("/")[0] not in tuple(Section):
            return False
        record = ask(proofs.parts({twin_id: [content_leaf_key(key)]}, at=height))
        return any(twin["contents"] for twin in record.proven.claim.facts["twins"])

    try:
        proof = ask(question)
        if proof.proven.claim.facts["leaf"] is not None or not is_private():
            return proof
    except LedgerError as error:
        # A caller who may not read everything is often refused the proof of an absence.
        if error.code is not Code.ACCESS_DENIED or not is_private():
            raise
    return ask(proofs.content(twin_id, key, at=height))


def _warn_of_older_block(path: str | None, proof: Proof, at: int | Timestamp | None) -> list[str]:
    """Warns if the ledger was idle, so that the file's date is not the one asked for."""
    header = proof.proven.claim.header
    if not isinstance(at, Timestamp) or at.us - header.time_us < _NOTABLY_OLDER_US:
        return []
    asked = time_text(at.us)
    warning = (
        f"the file speaks of {time_text(header.time_us)}, the time of the last block before"
        f" {asked}. It does not prove that nothing followed until then"
    )
    if proof.proven.certificate.checkpoint.height == header.height:
        return [f"{warning}, which needs a later block."]
    return [f"{warning}; `{_evidence_command(at, path)}` does."]
