"""`twinledger twin evidence`: write one file with the evidence for a dispute."""

import os
import re
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import count
from pathlib import Path
from urllib.parse import quote, urlencode

import click

from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.mirror.proving import has_mirror
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer, is_for_people, narrate
from twinledger.cli.shell.arguments import time_of
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import confirm
from twinledger.cli.shell.proving import condition_lines, save_proof
from twinledger.client import Proof, Question
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import to_json
from twinledger.mirror.cases.request import (
    KILOBYTES,
    KILOBYTES_MAX,
    KILOBYTES_MIN,
    Case,
    CaseRequest,
)
from twinledger.mirror.typed_names import split_names
from twinledger.system.files import platform
from twinledger.system.files.extras import missing_extra
from twinledger.system.files.user_files import write_new_file

_STEM_LENGTH_MAX = 100


def _no_mirror(cause: LedgerError, request: CaseRequest, connection: Connection) -> LedgerError:
    """Returns an error with the advice to have a mirror make the same file."""
    address = _address_of(request)
    identity = connection.target.identity
    remedy = "Name your member's mirror with --dir or --database"
    if cause.code is Code.MISSING_EXTRA:
        remedy = "Add that extra if you can read the mirror's database"
    if platform.is_windows():
        remedy = "Run this on the machine of your member's mirror"
    login = f" as {identity.name}" if identity else ""  # another's file may disclose more
    advice = (
        f"{remedy}, or press Download evidence on the twin's page in its explorer. Or log in to"
        f" it{login}: `{address}` says what the file would disclose, and"
        f" `{address}&format=proof` downloads it."
    )
    return LedgerError(cause.code, cause.detail, next_step=advice)


@exampled_command(
    example="""
twinledger twin evidence box-5 --alarm excursion --out claim.proof
twinledger twin evidence pack-7 --values soh,co2 --with-parts --devnet D
twinledger twin evidence pack-7 --from 2026-03-01T00:00Z --to 2026-04-01T00:00Z --dry-run
twinledger twin evidence car-3 --from now-30d --relationship fitted_in --out car.proof --yes
""",
)
@twin_argument
@click.option(
    "--alarm",
    metavar="NAME",
    help="Show who had the twin during this alarm, and for how long: with its rule, the readings,"
    " the hand-overs and all corrections. It finds the period by itself.",
)
@click.option(
    "--from",
    "from_us",
    callback=time_of,
    metavar="TIME",
    help="The beginning, such as 2026-03-01T00:00Z or now-30d. [default: the twin's first day]",
)
@click.option(
    "--to",
    "to_us",
    callback=time_of,
    metavar="TIME",
    help="The end, which is excluded. Later values and sales stay hidden, but not who corrected a"
    " reading of the period. [default: open]",
)
@click.option(
    "--values",
    multiple=True,
    metavar="NAMES",
    help="Properties and series, between commas: soh,motor/speed,desired/limit. [default: all that"
    " you may read, but no private properties]",
)
@click.option(
    "--with-parts", is_flag=True, help="Include the directly related twins, with the same values."
)
@click.option(
    "--relationship",
    "relationships",
    multiple=True,
    metavar="NAMES",
    help="Include only the twins that are related by these names.",
)
@click.option(
    "--max-kb",
    "kilobytes",
    type=click.IntRange(KILOBYTES_MIN, KILOBYTES_MAX),
    default=KILOBYTES,
    show_default=True,
    metavar="N",
    help="The size of the file. Whatever does not fit is named.",
)
@click.option(
    "--out", type=FILE, help="The file to write. [default: TWIN-evidence.proof, or a free name]"
)
@click.option("--yes", "-y", is_flag=True, help="Do not ask before saving.")
@click.option("--dry-run", is_flag=True, help="Say what the file would disclose, and save nothing.")
@mirror_options
def evidence(
    *,
    twin_id: str,
    alarm: str | None,
    from_us: int | None,
    to_us: int | None,
    values: Sequence[str],
    with_parts: bool,
    relationships: Sequence[str],
    kilobytes: int,
    out: Path | None,
    yes: bool,
    dry_run: bool,
    connection: Connection,
    files: Files,
) -> Answer:
    """Writes one file with a twin's values, alarms, work orders and owners, for a dispute.

    With --alarm the file answers one question: who had the twin while the alarm's condition held.
    The recipient's verifier computes that from the readings.

    It says what the file discloses and what it leaves out, and asks before it saves. The period
    goes by the times that devices stated, or else by those of the blocks.

    It reads the database of your member's mirror with your identity's rights.
    """
    if not (yes or dry_run or is_for_people()):
        raise click.UsageError("it cannot ask with --json; add --yes or --dry-run")
    if values and not split_names(values):
        raise click.UsageError("--values names nothing; leave it out to get all values")
    if alarm == "":
        raise click.UsageError("--alarm names nothing; give the name of an alarm")
    request = CaseRequest(
        twin_id,
        from_us,
        to_us,
        values=split_names(values),
        with_parts=with_parts,
        relationships=split_names(relationships),
        kilobytes=kilobytes,
        alarm=alarm or "",
    )
    case = _assemble(request, connection, files)
    narrate(_disclosure_lines(case))
    if not (yes or dry_run):
        confirm("Whoever gets the file can read all this. Save it?", "saved")
    path = None if dry_run else _save(case, out)
    saved = {"file": path and str(path), "bytes": len(case.proof.raw)}
    record = case.proof.proven.as_json() | to_json(case.notes) | saved
    lines = "Nothing was saved." if path is None else _next_steps(path, connection)
    return Answer(record, lines, is_bare=True)


def _assemble(request: CaseRequest, connection: Connection, files: Files) -> Case:
    if not (has_mirror(files) or connection.target.devnet):
        absent = LedgerError(Code.CONFIG_INVALID, f"no mirror is in {files.folder}")
        raise _no_mirror(absent, request, connection)
    try:  # the other commands of the group work without the mirror's libraries
        from twinledger.cli.mirror.jobs import run_job
        from twinledger.mirror.cases.assembling import assemble
        from twinledger.mirror.proofs.fetching import blamed_on_lag
    except ModuleNotFoundError as error:
        missing = missing_extra("mirror", error)
        if not isinstance(missing, LedgerError):
            raise
        raise _no_mirror(missing, request, connection) from error

    def ask(question: Question) -> Proof:
        try:
            return connection.run(lambda ledger: ledger.prove(question))
        except LedgerError as error:
            raise blamed_on_lag(question, error) from None

    work = partial(assemble, request=request, ask=ask)
    return run_job(connection, files, work, awaits_alarms=bool(request.alarm))


def _address_of(request: CaseRequest) -> str:
    """Returns the address at which a mirror answers this very request."""
    parameters = {
        "alarm": request.alarm,
        "from": _time_parameter(request.from_us),
        "to": _time_parameter(request.to_us),
        "values": ",".join(request.values),
        "with_parts": "true" if request.with_parts else "",
        "relationship": ",".join(request.relationships),
        "max_kb": str(request.kilobytes),
    }
    given = {name: text for name, text in parameters.items() if text}
    return (
        f"/api/v1/twins/{request.twin_id}/evidence?{urlencode(given, safe=',/:', quote_via=quote)}"
    )


def _time_parameter(time_us: int | None) -> str:
    try:
        return "" if time_us is None else Timestamp(time_us).isoformat()
    except LedgerError, ValueError, OverflowError:  # it is in no calendar
        return str(time_us)


def _disclosure_lines(case: Case) -> Iterator[str]:
    sections = {
        "Its reader will first see:": case.proof.proven.claim.summary[:1],
        f"This file of {len(case.proof.raw):,} bytes discloses:": case.notes.discloses,
        "Chosen for you:": case.notes.choices,
        "Left out:": case.notes.left_out,
    }
    for heading, sentences in sections.items():
        if sentences:
            yield "\n  ".join([heading, *sentences]) + "\n"
    if case.proof.proven.claim.facts.get("clauses"):
        yield "To show who had the twin during an alarm, and how long, use --alarm NAME.\n"
    yield from condition_lines(case.proof)


def _save(case: Case, out: Path | None) -> Path:
    if out is not None:
        save_proof(case.proof, out)
        return out
    stem = re.sub(r"[^\w.-]|^[.-]", "_", case.file_stem[-_STEM_LENGTH_MAX:])
    stem = platform.file_name(stem)
    paths = (Path(f"{stem}-{n}.proof" if n > 1 else f"{stem}.proof") for n in count(1))
    path = next(candidate for candidate in paths if not os.path.lexists(candidate))
    write_new_file(path, case.proof.raw, private=case.proof.proven.is_private)
    return path


def _next_steps(path: Path, connection: Connection) -> Iterator[str]:
    # The chain id is that of the user's profile. A proof must never vouch for its own.
    chain_id = connection.target.trusted.chain_id.hex()
    yield f"Saved {path}."
    yield (
        "The recipient drops it on verifier.html, a page that every mirror serves and that works"
        " offline. They should get the page and the chain id from somebody other than you."
    )
    check = next_command(Step.VERIFY, proof_file=path, chain_id=chain_id)
    yield f"Or check it with: {check}"
