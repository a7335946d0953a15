"""Runs long work on a mirror's database from the command line, and shows how far it is."""

import time
from collections.abc import Callable
from typing import Final, TypeVar

from twinledger.cli.mirror.asking import mirror_reader
from twinledger.cli.mirror.options import Files
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.output import progress_bar
from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.following.status_file import read_running
from twinledger.mirror.past.advice import StillReplaying
from twinledger.mirror.past.progress import OnProgress
from twinledger.mirror.reading.view import View

Answer = TypeVar("Answer")

_LINE_SECONDS: Final = 3.0
_POLL_SECONDS: Final = 0.5
_STALLED_SECONDS: Final = 300.0
"""How long to wait for a replay that does not advance."""


class _Behind(LedgerError):  # noqa: N818 - named like the errors of the SDK
    """The mirror's database has yet to get to a height. No node is at fault."""

    def __init__(self, code: Code, detail: str, files: Files) -> None:
        super().__init__(code, detail)
        self._folder, self._is_running = files.folder, read_running(files.folder) is not None

    @property
    def message(self) -> str:
        """The detail alone: the usual sentences are about a node, or about copying."""
        return f"This mirror cannot prove that yet: {self.detail}."

    @property
    def next_step(self) -> str:
        """The advice. Only a mirror that runs in its folder can be seen from here."""
        if self._is_running:
            return "Try again later. The mirror's status says what holds it up."
        return f"Start the mirror, and then try again: none is running in {self._folder}."


def run_job(
    connection: Connection, files: Files, work: Callable[[View, OnProgress], Answer]
) -> Answer:
    """Returns ``work(view, progress)`` with the user's rights, however long that takes.

    While a running mirror is replaying a height that the work needs, the work is started again.
    """
    reached, deadline = -1, 0.0
    with mirror_reader(connection, files) as reader, progress_bar(_LINE_SECONDS) as progress:
        while True:
            try:
                return reader.ask(work, progress)
            except StillReplaying as replay:
                if replay.reached != reached:
                    reached, deadline = replay.reached, time.monotonic() + _STALLED_SECONDS
                if read_running(files.folder) is None or time.monotonic() > deadline:
                    detail = (
                        f"its replay of old blocks is at block {reached:,} of {replay.height:,}"
                    )
                    raise _Behind(replay.code, detail, files) from None
                progress("Waiting for the mirror to replay its old blocks", reached, replay.height)
                time.sleep(_POLL_SECONDS)
            except LedgerError as error:
                if error.code is not Code.HEIGHT_NOT_REACHED:
                    raise
                raise _Behind(error.code, error.detail, files) from None
