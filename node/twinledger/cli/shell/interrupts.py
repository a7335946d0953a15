"""Ctrl-C while a command's event loop runs."""

import asyncio
import signal
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final, TypeVar

Result = TypeVar("Result")

_BLOCKED_SECONDS: Final = 1.0


class Interrupts:
    """Runs a coroutine, and turns every Ctrl-C into a cancellation of it.

    `asyncio.run` does so for the first one only. At the second it raises KeyboardInterrupt wherever
    the loop is, which can drop a callback of the loop or of gRPC: then the command never ends.

    Attributes:
        count: How many the loop has handled.
    """

    def __init__(self) -> None:
        self.count = 0
        self._unhandled_since: float | None = None

    def run(self, work: Callable[[], Awaitable[Result]]) -> Result:
        """Returns the coroutine's result, or raises KeyboardInterrupt if Ctrl-C has ended it."""
        is_main = threading.current_thread() is threading.main_thread()
        is_ours = is_main and signal.getsignal(signal.SIGINT) is signal.default_int_handler

        async def listening() -> Result:
            if is_ours and (task := asyncio.current_task()):
                with suppress(NotImplementedError):  # as on Windows: the handler of asyncio stays
                    # Closing the loop restores the default handler.
                    task.get_loop().add_signal_handler(signal.SIGINT, self._cancel, task)
                    signal.signal(signal.SIGINT, self._raise_if_blocked)  # the loop still hears it
            return await work()

        try:
            return asyncio.run(listening())
        except asyncio.CancelledError:
            if self.count:
                raise KeyboardInterrupt from None
            raise

    def _cancel(self, task: asyncio.Task[Any]) -> None:
        self.count += 1
        self._unhandled_since = None
        task.cancel()

    def _raise_if_blocked(self, *_: object) -> None:
        """Ends a command whose loop cannot handle Ctrl-C, as at a prompt or a full pipe."""
        if self._unhandled_since is None:
            self._unhandled_since = time.monotonic()
        elif time.monotonic() - self._unhandled_since >= _BLOCKED_SECONDS:
            raise KeyboardInterrupt
