"""Runs the writer of the Iceberg tables, and stores its commits."""

import asyncio
import logging
from dataclasses import dataclass, replace
from typing import Final, NoReturn

from twinledger.core.ledger.errors import Code, LedgerError, as_ledger_error
from twinledger.core.ledger.names import member_of
from twinledger.mirror import children
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.lake_index import Commit, LakeState, read_state
from twinledger.mirror.following.follower import Follower
from twinledger.mirror.following.private_samples import receive
from twinledger.mirror.following.progress import TablesReport
from twinledger.mirror.lake.messages import framed, mirror_name
from twinledger.system.rpc import end_if_cancelled

_MODULE: Final = "twinledger.mirror.iceberg.exporting"
_NICENESS: Final = 4
_RESTART_SECONDS: Final = 10.0
_USUAL_FAILURES: Final = 6
_SLOW_SECONDS: Final = 300.0
_SLOW: Final = "The lake has had no commit for 5 minutes: its store is slow, or it rewrites much."

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class LakeSettings:
    """Where the tables are, and how long their writer rests between commits."""

    location: str
    every_seconds: float
    sql_keep_us: int | None = None
    """The age at which public samples leave the SQL database; None if they never do."""


class IcebergTables:
    """Keeps the tables up with a follower. No failure of it ends the mirror."""

    def __init__(
        self, database: Database, database_url: str, follower: Follower, settings: LakeSettings
    ) -> None:
        self._database = database
        self._url = database_url
        self._follower = follower
        self._settings = settings
        self._report = TablesReport()
        self._failures = 0

    async def run(self) -> NoReturn:
        """Runs until it is cancelled."""
        while True:
            try:
                await self._follower.tracker.wait_until_caught_up()
                self._note_state(await asyncio.to_thread(self._read_state))
                await self._supervise()
            except Exception as raised:  # noqa: BLE001 - it is reported, and tried again
                end_if_cancelled()
                self._note_problem(_problem(as_ledger_error(raised)))
            await asyncio.sleep(_RESTART_SECONDS)

    def _read_state(self) -> LakeState | None:
        with self._database.reading() as connection:
            return read_state(connection)

    async def _supervise(self) -> NoReturn:
        folder, settings = self._follower.lake.folder.parent, self._settings
        mirror_name(folder)
        start = self._url, folder, settings.location, member_of(self._follower.identity)
        loop = asyncio.get_running_loop()
        seconds = settings.every_seconds + _SLOW_SECONDS
        async with children.running("iceberg", ["-m", _MODULE], niceness=_NICENESS) as child:
            child.writer.write(framed((*start, settings.every_seconds)))
            while True:
                alarm = loop.call_later(seconds, self._note_problem, _SLOW)
                try:
                    message = await receive(child)
                finally:
                    alarm.cancel()
                if isinstance(message, Commit):
                    child.writer.write(framed(await self._commit(message)))
                else:
                    self._note_errors(message)

    def _note_errors(self, errors: list[LedgerError]) -> None:
        """At a start it is usual to wait for the mirror, so that is reported only if it lasts."""
        self._failures = self._failures + 1 if errors else 0
        others = [error for error in errors if error.code is not Code.MIRROR_NOT_READY]
        lasting = errors if self._failures > _USUAL_FAILURES else []
        self._note_problem(next(map(_problem, others or lasting), None))

    async def _commit(self, commit: Commit) -> LedgerError | None:
        try:
            await self._follower.store.commit_lake(commit)
        except LedgerError as error:
            return LedgerError(error.code, error.detail)
        self._note_state(commit.after)
        return None

    def _note_state(self, state: LakeState | None) -> None:
        if state:
            height = min(state.public_height, state.private_height)
            self._report = TablesReport(height, state.keeps_versions, self._report.problem)
        self._follower.tracker.note_tables(self._report)

    def _note_problem(self, problem: str | None) -> None:
        if problem and problem != self._report.problem:
            _logger.warning("%s", problem)
        self._report = replace(self._report, problem=problem)
        self._follower.tracker.note_tables(self._report)


def _problem(error: LedgerError) -> str:
    return f"The lake is delayed, and so are erasures: {error.detail or error.summary}"
