"""`twinledger mirror seal` and `mirror retire`, and what `status` and `check` say of the lake."""

import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

import click

from twinledger.cli.mirror.options import Files, mirror_options, require_mirror
from twinledger.cli.shell.connection import Connection, verified_connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import print_answer, print_warnings, spinner
from twinledger.client.internal.connection import transport_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.private.collections import COLLECTIONS, Collection, first_kept_day
from twinledger.core.twins.private.days import find_day
from twinledger.mirror.clock import LedgerClock
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.position import read_position
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.following.status_file import Running, read_running
from twinledger.mirror.lake.holding import sealed_segments
from twinledger.mirror.lake.manifest import FOLDER_NAME, DayId, Manifest, lake_errors
from twinledger.mirror.lake.messages import SealRequest
from twinledger.mirror.lake.report import LakeReport, day_text, read_report, warnings_of

_POLL_SECONDS: Final = 0.25
_SEGMENT: Final = """SELECT author, retry_us FROM segments
    WHERE collection = ? AND day = ? AND number = ? AND height <= ?"""


@exampled_command(example="twinledger mirror seal --profile auditor.toml")
@mirror_options
@click.option(
    "--omit-missing", is_flag=True, help="Do not wait for segments that have not arrived."
)
@click.option(
    "--wait",
    "seconds",
    type=click.FloatRange(0),
    default=3_600,
    show_default=True,
    metavar="SECONDS",
    help="How long to wait. The mirror goes on afterwards.",
)
def seal(connection: Connection, files: Files, omit_missing: bool, seconds: float) -> None:
    """Has the running mirror seal all private samples that its member owns, and waits for that.

    A mirror seals by itself. Use this for a short proof of samples that were only just written.
    """
    member, end_s = _running(files.folder).member or "", time.monotonic() + seconds
    with closing(Database.open(files.database)) as database, lake_errors(files.folder):
        require_mirror(database, connection.target.trusted.chain_id)
        request = SealRequest(connection.run(lambda ledger: ledger.head()).height, omit_missing)
        request.save(files.folder)
        problems = {""}
        with spinner("Sealing"):
            while not _is_sealed(database, files.folder, member, request):
                if (problem := _running(files.folder).error or "") not in problems:
                    problems.add(problem)
                    print_warnings([problem])
                if time.monotonic() >= end_s:
                    raise LedgerError(Code.MIRROR_NOT_READY, message="The mirror is still sealing.")
                time.sleep(_POLL_SECONDS)
    print_answer(
        {"member": member, "height": request.height},
        f"All private samples that {member} owns are sealed, up to block {request.height}.",
    )
    print_warnings(lake_status(files.folder)[1])


def _running(folder: Path) -> Running:
    if running := read_running(folder):
        return running
    raise LedgerError(
        Code.MIRROR_NOT_READY,
        message=f"No mirror runs in {folder}.",
        next_step="Start the mirror, or name its folder with --dir.",
    )


def _is_sealed(database: Database, folder: Path, member: str, request: SealRequest) -> bool:
    """Raises CONTENT_UNAVAILABLE once only days with missing segments are left."""
    with (
        lake_errors(folder / FOLDER_NAME),
        closing(Manifest(folder / FOLDER_NAME)) as manifest,
        database.reading(None) as connection,
    ):
        if (read_position(connection).height or 0) < request.height:
            return False
        held_up = None
        for at, sealed in _unsealed(StoredState(connection), member, LedgerClock(folder).now_us()):
            if manifest.head.height < request.height:
                return False
            for author, retry_us in manifest.run(_SEGMENT, *at, sealed + 1, request.height):
                if retry_us is None or request.omits_missing:
                    return False
                held_up = f"A segment by {author} has not arrived: {day_text(at)}."
    if held_up:
        advice = "Try again later, or seal without it: add --omit-missing."
        raise LedgerError(Code.CONTENT_UNAVAILABLE, message=held_up, next_step=advice)
    return True


def _unsealed(state: StoredState, member: str, now_us: int) -> Iterator[tuple[DayId, int]]:
    """Yields a member's days with unsealed segments, each with the number of the sealed ones."""
    for collection in (Collection.decode(raw) for _, raw in state.scan(COLLECTIONS)):
        first = first_kept_day(collection.keep_days, now_us)
        for day in collection.days if collection.owner == member else ():
            record = find_day(state, collection.id, day) if day >= first else None
            if record and (sealed := sealed_segments(record, member)) < record.segments:
                yield DayId(collection.id, day), sealed


@exampled_command(example="twinledger mirror retire 5f0c1a9e7b3d2c48 --profile admin.toml")
@verified_connection_options
@click.argument("name")
def retire(connection: Connection, name: str) -> None:
    """States that a mirror's folder is destroyed, so that erasures no longer wait for it.

    Your node confirms an erasure only after each mirror that has read the samples. NAME is what
    the file lake-name in that mirror's folder held. It needs an admin.
    """
    connection.run(lambda ledger: transport_of(ledger).confirm(name, retired=True))
    print_answer({"retired": name}, f"Your node no longer waits for the mirror {name}.")


def lake_status(mirror_folder: Path) -> tuple[LakeReport | None, list[str]]:
    """Returns the report on a mirror's lake, if it has one, and warnings."""
    folder = mirror_folder / FOLDER_NAME
    try:
        with lake_errors(folder), closing(Manifest(folder)) as manifest:
            now_us = LedgerClock(mirror_folder).now_us()
            report = read_report(manifest, now_us) if folder.exists() else None
            return report, list(warnings_of(manifest))
    except LedgerError as error:
        return None, [error.summary]


def lake_text(report: LakeReport) -> str:
    """Returns a report in one line."""
    counts = (
        (report.waiting_segments, "segment", "waiting"),
        (report.missing_segments, "segment", "missing"),
        (report.refused_segments, "segment", "refused"),
        (report.unsealed_days, "past day", "unsealed"),
        (report.disputed_days, "day", "disputed"),
        (report.series_to_erase, "erasure", "unfinished"),
    )
    troubles = [f"{plural(count, noun)} {state}" for count, noun, state in counts if count]
    return ", ".join([f"{report.samples:,} up to block {report.height}", *troubles])
