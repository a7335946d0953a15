"""Handles Ctrl-C while a command's event loop runs, and while the command reports what it did."""

import _thread
import asyncio
import os
import select
import signal
import socket
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, Final

from twinledger.cli.shell.streams import drop_output

_STUCK_SECONDS: Final = 2.0
"""A press this long after one that had no effect raises KeyboardInterrupt wherever it comes."""
_UNREAD_SECONDS: Final = 1.0
"""How long a full output may stay unread after a second press."""
_LOOK_SECONDS: Final = 0.1
_DROPPED: Final = b"The output is blocked, so the rest of it is dropped.\n"


class Interrupts:
    """Runs a coroutine, and turns every Ctrl-C into a cancellation of it.

    `asyncio.run` does so for the first one only. At the second it raises KeyboardInterrupt wherever
    the loop is, which can drop a callback of the loop or of gRPC: then the command never ends.

    Attributes:
        count: How often Ctrl-C was pressed.
    """

    def __init__(self) -> None:
        self.count = 0
        self._task: asyncio.Task[Any] | None = None
        self._unhandled_since: float | None = None
        self._watching_output = threading.Lock()
        self._thread = threading.get_ident()

    def run[Result](self, work: Callable[[], Awaitable[Result]]) -> Result:
        """Returns the coroutine's result, or raises KeyboardInterrupt if Ctrl-C was pressed.

        In that case the command must end. Its handler stays, so that a further press does not cut
        off the account of what was sent.
        """
        is_main = threading.current_thread() is threading.main_thread()
        is_ours = is_main and signal.getsignal(signal.SIGINT) is signal.default_int_handler

        async def listening() -> Result:
            with _woken_by_signals() if is_ours else ExitStack():
                self._task = asyncio.current_task()
                try:
                    if self.count:
                        raise asyncio.CancelledError
                    return await work()
                finally:
                    self._task = None

        if is_ours:
            signal.signal(signal.SIGINT, self._on_ctrl_c)
        try:
            result = asyncio.run(listening())
        except asyncio.CancelledError:
            if self.count:
                raise KeyboardInterrupt from None
            raise
        finally:
            if is_ours and not self.count:
                signal.signal(signal.SIGINT, signal.default_int_handler)
        if self.count:
            raise KeyboardInterrupt
        return result

    def _on_ctrl_c(self, *_: object) -> None:
        """Runs between any two steps of the main thread, its own included."""
        self.count += 1
        if self._task is not None:
            self._task.get_loop().call_soon_threadsafe(self._cancel, self._task)
        if self.count > 1 and self._watching_output.acquire(blocking=False):
            # `Thread.start` needs a lock that the interrupted step may hold.
            _thread.start_new_thread(self._drop_unread_output, ())
        if self._unhandled_since is None:
            self._unhandled_since = time.monotonic()
        elif time.monotonic() - self._unhandled_since >= _STUCK_SECONDS:
            self._unhandled_since = None
            raise KeyboardInterrupt

    def _cancel(self, task: asyncio.Task[Any]) -> None:
        self._unhandled_since = None
        task.cancel()

    def _drop_unread_output(self) -> None:
        """Until the process ends, unblocks it when it writes to a full pipe, as to a pager."""
        if sys.platform == "win32":  # it can wait for sockets only
            return
        while True:
            for stream in filter(None, (sys.__stderr__, sys.__stdout__)):
                if not select.select([], [stream], [], _UNREAD_SECONDS)[1]:
                    drop_output(stream)
                    if sys.__stderr__ and select.select([], [sys.__stderr__], [], 0)[1]:
                        with suppress(BrokenPipeError):
                            os.write(sys.__stderr__.fileno(), _DROPPED)
                    self._unhandled_since = None
                    # The write that this interrupts is repeated, and then goes nowhere.
                    signal.pthread_kill(self._thread, signal.SIGINT)
            time.sleep(_LOOK_SECONDS)


@contextmanager
def _woken_by_signals() -> Iterator[None]:
    """Ends the running loop's wait at a signal, also if a thread of gRPC receives it.

    `add_signal_handler` would too, but it puts the default handler back when the loop closes.
    """
    loop, (reader, writer) = asyncio.get_running_loop(), socket.socketpair()
    with reader, writer, ExitStack() as undo:
        writer.setblocking(False)
        with suppress(NotImplementedError):  # the loop of Windows wakes by itself
            loop.add_reader(reader, reader.recv, 4096)
            undo.callback(loop.remove_reader, reader)
            previous = signal.set_wakeup_fd(writer.fileno(), warn_on_full_buffer=False)
            undo.callback(signal.set_wakeup_fd, previous)
        yield
