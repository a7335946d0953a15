"""`twinledger node audit` and `node drill`: check a data folder, and test those checks."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click
from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.failures import storage_errors
from twinledger.cli.shell.options import DIRECTORY, FILE
from twinledger.cli.shell.output import (
    fields_text,
    spinner,
    table_text,
)
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json

if TYPE_CHECKING:
    from twinledger.server.maintenance.auditing.drill import Exercise
    from twinledger.server.maintenance.auditing.findings import Report

EX_DATAERR: Final = 65
_PRINTED_MAX: Final = 20
"""The number of findings that are printed for a person."""

_SCRATCH = click.option(
    "--scratch",
    type=DIRECTORY,
    help="Where to work; needs as much room as the ledger. [default: beside DATA_DIR]",
)


@exampled_command(example="twinledger node audit node/data")
@click.argument("data_dir", type=DIRECTORY)
@click.option(
    "--config",
    type=FILE,
    help="The node's settings, which say where its private values and files are. "
    "[default: node.toml beside DATA_DIR, if it names that folder]",
)
@_SCRATCH
def audit(data_dir: Path, config: Path | None, scratch: Path | None) -> Answer:
    """Checks a stopped node's data by replaying the ledger from its beginning.

    DATA_DIR is the node's data folder or a copy of it, and is not changed. Exits 0 if every record
    is correct. Otherwise exits 65 and names the first wrong block by its number (height), and each
    wrong record with its key and bytes. It also names private values and files that are missing,
    altered or should have been destroyed.
    """
    from twinledger.server.maintenance.auditing.audit import audit_folder
    from twinledger.server.maintenance.auditing.content import settings_of

    with storage_errors(), _progress() as progress:
        _refuse_backup(data_dir)
        settings = settings_of(data_dir.resolve(), config)
        report = audit_folder(data_dir, scratch=scratch, progress=progress, settings=settings)
    exit_code = 0 if report.sound else EX_DATAERR
    return Answer(_report_json(report), _report_lines(report), exit_code=exit_code)


@exampled_command(example="twinledger node drill node/data")
@click.argument("data_dir", type=DIRECTORY)
@_SCRATCH
def drill(data_dir: Path, scratch: Path | None) -> Answer:
    """Shows that damage is noticed, by damaging copies of a stopped node's folder.

    One record and one file of each kind is lost or gets a changed byte, and the output says which
    check noticed it. DATA_DIR is not changed. Every damage that start-up does not detect costs one
    audit, so use a short ledger. Exits 65 if a harmful damage goes undetected.
    """
    from twinledger.server.maintenance.auditing.drill import drill_folder

    with storage_errors(), spinner("damaging copies"):
        _refuse_backup(data_dir)
        exercises = list(drill_folder(data_dir, scratch=scratch))
    table = table_text(("DAMAGED", "HOW", "FOUND BY", "CODE", "MESSAGE"), map(_row, exercises))
    exit_code = 0 if all(exercise.passed for exercise in exercises) else EX_DATAERR
    return Answer([_exercise_json(exercise) for exercise in exercises], table, exit_code=exit_code)


def _refuse_backup(path: Path) -> None:
    from twinledger.server.maintenance.backup_folder import BackupFolder

    if BackupFolder(path).exists:
        restore = Step.RESTORE.inline(backup=path)
        detail = f"{path} is a backup; first make a data folder of it with {restore}"
        raise LedgerError(Code.CONFIG_INVALID, detail)


@contextmanager
def _progress() -> Iterator[Callable[[int, int], None]]:
    """Yields a callback that updates a progress bar, which appears only on a terminal."""
    console = Console(stderr=True)
    columns = (BarColumn(), MofNCompleteColumn(), TextColumn("blocks"), TimeRemainingColumn())
    with Progress(*columns, console=console, disable=not console.is_terminal) as bar:
        task = bar.add_task("audit", total=None)
        yield lambda height, last: bar.update(task, completed=height, total=last)


def _report_lines(report: "Report") -> Iterator[str]:
    rate = f"{report.blocks_per_second:.0f} blocks a second"
    yield fields_text(
        [
            ("node", report.node_id or None),
            ("chain id", report.chain_id.hex() or None),
            ("from height", report.start),
            ("to height", report.height),
            ("transactions", report.transactions),
            ("took", f"{report.seconds:.1f} s, {rate}"),
            ("wrong", report.findings.count),
        ]
    )
    for note in report.notes:
        yield f"Note: {note}"
    if report.sound:
        yield "Everything matches the log and the genesis file."
        return
    first = report.findings.first
    if first is None or first.height is None:
        yield "No block is wrong, but other files or records are:"
    else:
        yield f"The first wrong height is {first.height}: {first.record} {first.problem}."
    for finding in report.findings.listed[:_PRINTED_MAX]:
        yield f"  {finding.record} {finding.problem} [{finding.location}]"
    if report.findings.count > _PRINTED_MAX:
        yield f"  and {report.findings.count - _PRINTED_MAX} more"


def _report_json(report: "Report") -> dict[str, Any]:
    first = report.findings.first
    return {
        "sound": report.sound,
        "node_id": report.node_id,
        "chain_id": report.chain_id,
        "from_height": report.start,
        "to_height": report.height,
        "transactions": report.transactions,
        "seconds": round(report.seconds, 3),
        "blocks_per_second": round(report.blocks_per_second, 1),
        "wrong": report.findings.count,
        "first_wrong_height": first.height if first else None,
        "findings": [
            record_to_json(
                wrong, without=("first", "end"), first_byte=wrong.first, end_byte=wrong.end
            )
            for wrong in report.findings.listed
        ],
        "notes": report.notes,
    }


def _row(exercise: "Exercise") -> tuple[str, ...]:
    damage = exercise.damage
    found_by = exercise.found_by or ("nothing" if damage.advice else "NOTHING")
    message = exercise.message if len(exercise.message) <= 100 else exercise.message[:97] + "..."  # noqa: PLR2004
    return (damage.target, damage.change, found_by, exercise.code or "-", message)


def _exercise_json(exercise: "Exercise") -> dict[str, Any]:
    return {
        "damaged": exercise.damage.target,
        "how": exercise.damage.change,
        "found_by": exercise.found_by or None,
        "code": exercise.code or None,
        "message": exercise.message,
        "height": exercise.height,
        "advice": exercise.damage.advice or None,
    }
