"""Runs long work on a mirror's database from the command line, and shows how far it is."""

import time
from collections.abc import Callable
from typing import Final

from twinledger.cli.mirror.asking import mirror_reader
from twinledger.cli.mirror.options import Files
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.output import progress_bar
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.following.status_file import read_running
from twinledger.mirror.past.advice import StillReplaying
from twinledger.mirror.past.progress import OnProgress
from twinledger.mirror.reading.view import View

_LINE_SECONDS: Final = 3.0
_POLL_SECONDS: Final = 0.5
_STALLED_SECONDS: Final = 300.0
"""How long to wait for a replay that does not advance."""


def _behind(code: Code, detail: str, files: Files) -> LedgerError:
    """Returns the error for a height that the database has yet to reach. No node is at fault."""
    advice = f"Start the mirror, and then try again: none is running in {files.folder}."
    if read_running(files.folder) is not None:
        advice = "Try again later. The mirror's status says what holds it up."
    message = f"This mirror cannot prove that yet: {detail}."
    return LedgerError(code, detail, message=message, next_step=advice)


def run_job[Result](
    connection: Connection,
    files: Files,
    work: Callable[[View, OnProgress], Result],
    *,
    awaits_alarms: bool = False,
) -> Result:
    """Returns ``work(view, progress)`` with the user's rights, however long that takes.

    While a running mirror is replaying a height that the work needs, the work is started again.
    """
    reached = -1
    deadline = 0.0
    with mirror_reader(connection, files) as reader, progress_bar(_LINE_SECONDS) as progress:
        if awaits_alarms:
            reader.await_alarms()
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
                    raise _behind(replay.code, detail, files) from None
                progress("Waiting for the mirror to replay its old blocks", reached, replay.height)
                time.sleep(_POLL_SECONDS)
            except LedgerError as error:
                if error.code is not Code.HEIGHT_NOT_REACHED:
                    raise
                raise _behind(error.code, error.detail, files) from None
