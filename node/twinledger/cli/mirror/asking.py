"""Asks a mirror's database from the command line, with the rights of the user's identity."""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Concatenate, Final

from twinledger.cli.mirror.options import DEFAULT_DATABASE, Files, require_mirror
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.output import print_warnings, wants_json
from twinledger.core.inputs.findings import findings
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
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
from twinledger.system.warning import warn

_NODE_SECONDS_MAX: Final = 5.0
_LAKE_SECONDS_MAX: Final = 10.0
_POLL_SECONDS: Final = 0.05


@dataclass(frozen=True, slots=True)
class MirrorReader:
    """A mirror's database and lake, as one identity may read it.

    `must_be_whole` is as in `View`.
    """

    database: Database
    identity: IdentityName
    lake: Lake
    must_be_whole: bool = False

    def ask[**Arguments, Answer](
        self,
        query: Callable[Concatenate[View, Arguments], Answer],
        /,
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Answer:
        """Returns ``query(view, *args, **kwargs)``, like `Mirror.ask`, and prints its warnings."""
        # These queries limit their own work.
        with self.database.reading(None) as snapshot, ExitStack() as stack:
            view = View.open(snapshot, self.identity, LedgerClock(self.lake.folder.parent).now_us())
            if view.has_private_series:
                member = self._lake_head().member or member_of(self.identity)
                opening = partial(self._open_lake, stack)
                access = LakeAccess(member, opening, not missing_library(), self.lake.folder.parent)
                view = View.open(snapshot, self.identity, view.visibility.time_us, access)
            answer = query(replace(view, must_be_whole=self.must_be_whole), *args, **kwargs)
        if not wants_json():  # there they are a part of the answer
            warn(findings("ANSWER_INCOMPLETE", getattr(answer, "warnings", ())))
        return answer

    def await_alarms(self) -> None:
        """Waits a moment until the blocks that a running mirror has now show in its alarms."""
        deadline, height = time.monotonic() + coverage.WAIT_S, None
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


@contextmanager
def mirror_reader(
    connection: Connection, files: Files, *, must_be_whole: bool = False
) -> Iterator[MirrorReader]:
    """Waits for the mirror to catch up, and yields a reader with the user's identity."""
    identity = connection.target.identity
    if identity is None:
        raise LedgerError(Code.CONFIG_INVALID, "the profile names no key")
    with closing(Database.open(files.database)) as database:
        _require_mirror(database, files, connection)
        if lag := _await_mirror(database, files, connection):
            if must_be_whole:
                raise LedgerError(Code.ANSWER_INCOMPLETE, lag)
            print_warnings([f"{lag}."])
        with closing(Lake(database, files.folder)) as lake:
            yield MirrorReader(database, IdentityName(identity.name), lake, must_be_whole)


def _require_mirror(database: Database, files: Files, connection: Connection) -> None:
    try:
        require_mirror(database, connection.target.trusted.chain_id)
    except LedgerError as error:
        if error.code is not Code.CONFIG_INVALID:
            raise
        advice = "name your member's mirror with --dir or --database"
        devnet = connection.target.devnet
        if devnet and Path(files.database) == (devnet.path / DEFAULT_DATABASE).absolute():
            advice = f"`{next_command(Step.START_DEVNET, devnet=devnet.path)}` starts one"
        raise LedgerError(error.code, f"{error.detail}; {advice}") from None


def _await_mirror(database: Database, files: Files, connection: Connection) -> str | None:
    """Waits until a running mirror has what the nodes have now. Says so if it has not."""
    seconds = min(connection.timeout_seconds, _NODE_SECONDS_MAX)
    try:
        height = replace(connection, timeout_seconds=seconds).run(lambda ledger: ledger.catch_up())
    except LedgerError as error:
        return f"the mirror may lack the newest blocks. {error.summary.removesuffix('.')}"
    deadline = time.monotonic() + connection.timeout_seconds
    while True:
        with database.reading() as snapshot:
            reached = read_position(snapshot).height or 0
        if reached >= height:
            return None
        if read_running(files.folder) is None or time.monotonic() > deadline:
            return f"the mirror has {reached:,} of the ledger's {height:,} blocks"
        time.sleep(_POLL_SECONDS)
