"""Asks a mirror's database from another process, with the rights of one identity."""

import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Concatenate, Final

from twinledger.core.inputs.findings import Finding, findings
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.names import IdentityName, member_of
from twinledger.mirror.alarms import coverage
from twinledger.mirror.clock import LedgerClock
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.position import read_position
from twinledger.mirror.following.status_file import read_running
from twinledger.mirror.lake.engine import missing_library
from twinledger.mirror.lake.manifest import Head, Manifest, lake_errors
from twinledger.mirror.lake.snapshot import Lake, Snapshot
from twinledger.mirror.reading.view import LakeAccess, View

_LAKE_SECONDS_MAX: Final = 10.0
_POLL_SECONDS: Final = 0.05


@dataclass(frozen=True, slots=True)
class MirrorReader:
    """A mirror's database and lake, as one identity may read it.

    `must_be_whole` is as in `View`. `warn` gets what each answer says that it lacks.
    """

    database: Database
    identity: IdentityName
    lake: Lake
    warn: Callable[[Sequence[Finding]], None]
    must_be_whole: bool = False

    def ask[**Arguments, Result](
        self,
        query: Callable[Concatenate[View, Arguments], Result],
        /,
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Result:
        """Returns ``query(view, *args, **kwargs)``, like `Mirror.ask`."""
        # These queries limit their own work.
        with self.database.reading(None) as snapshot, ExitStack() as stack:
            view = View.open(snapshot, self.identity, LedgerClock(self.lake.folder.parent).now_us())
            if view.has_private_series:
                member = self._lake_head().member or member_of(self.identity)
                opening = partial(self._open_lake, stack)
                access = LakeAccess(member, opening, not missing_library(), self.lake.folder.parent)
                view = View.open(snapshot, self.identity, view.visibility.time_us, access)
            answer = query(replace(view, must_be_whole=self.must_be_whole), *args, **kwargs)
        self.warn(findings("ANSWER_INCOMPLETE", getattr(answer, "warnings", ())))
        return answer

    def await_alarms(self) -> None:
        """Waits a moment until the blocks that a running mirror has now show in its alarms."""
        deadline = time.monotonic() + coverage.WAIT_S
        height = None
        while read_running(self.lake.folder.parent) and time.monotonic() < deadline:
            if (height := self.ask(coverage.waits_for, height)) is None:
                return
            time.sleep(coverage.POLL_S)

    def _lake_head(self) -> Head:
        """A lake that cannot be opened fails only the questions that need it."""
        folder = self.lake.folder
        with suppress(LedgerError), lake_errors(folder), closing(Manifest(folder)) as manifest:
            return manifest.head
        return Head()

    def _open_lake(self, stack: ExitStack, view: View) -> Snapshot:
        """Waits a while for the segments of a view's height. The rest are among the gaps."""
        deadline = time.monotonic() + _LAKE_SECONDS_MAX
        while self._lake_head().height < view.height:
            if read_running(self.lake.folder.parent) is None or time.monotonic() > deadline:
                break
            time.sleep(_POLL_SECONDS)
        return stack.enter_context(self.lake.snapshot(view.connection, view.visibility.time_us))


def await_height(database: Database, folder: Path, height: int, timeout_seconds: float) -> int:
    """Waits a while until a running mirror has a height; returns the one that it has reached."""
    deadline = time.monotonic() + timeout_seconds
    while True:
        with database.reading() as snapshot:
            reached = read_position(snapshot).height or 0
        if reached >= height or read_running(folder) is None or time.monotonic() > deadline:
            return reached
        time.sleep(_POLL_SECONDS)
