"""An operator's requests about private samples: seal them now, retire a mirror, and report."""

import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

from twinledger.client import Ledger
from twinledger.client.internal.connection import transport_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.private.collections import COLLECTIONS, Collection, first_kept_day
from twinledger.core.twins.private.days import find_day
from twinledger.mirror.clock import LedgerClock
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.position import read_position
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.following.status_file import RunningStatus, read_running
from twinledger.mirror.lake.holding import sealed_segments
from twinledger.mirror.lake.manifest import FOLDER_NAME, DayId, Manifest, lake_errors
from twinledger.mirror.lake.messages import SealRequest
from twinledger.mirror.lake.report import LakeReport, day_text, read_report, warnings_of

_POLL_SECONDS: Final = 0.25
_SEGMENT: Final = """SELECT author, retry_us FROM segments
    WHERE collection = ? AND day = ? AND number = ? AND height <= ?"""


def sealing_member(folder: Path) -> str:
    """Returns the member of the mirror that runs in a folder, or raises MIRROR_NOT_READY."""
    return _running(folder).member or ""


def seal_now(
    database: Database,
    folder: Path,
    request: SealRequest,
    timeout_seconds: float,
    on_problem: Callable[[str], None],
) -> None:
    """Has the running mirror seal its member's private samples up to a height, and waits for that.

    `on_problem` gets each error that the mirror reports meanwhile, once.

    Raises:
        LedgerError: MIRROR_NOT_READY if it stops, or takes longer than `timeout_seconds`;
            CONTENT_UNAVAILABLE if a segment is missing, and the request does not omit it.
    """
    member = sealing_member(folder)
    deadline = time.monotonic() + timeout_seconds
    reported = set[str]()
    with lake_errors(folder):
        request.save(folder)
        while not _is_sealed(database, folder, member, request):
            if (problem := _running(folder).error) and problem not in reported:
                reported.add(problem)
                on_problem(problem)
            if time.monotonic() >= deadline:
                raise LedgerError(Code.MIRROR_NOT_READY, message="The mirror is still sealing.")
            time.sleep(_POLL_SECONDS)


async def retire_mirror(ledger: Ledger, name: str) -> None:
    """Tells the own member's node that a mirror is destroyed, so that no erasure waits for it."""
    await transport_of(ledger).confirm(name, retired=True)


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


def _running(folder: Path) -> RunningStatus:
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
