"""Sends what open batchers hold when the program ends, or makes the program fail.

A program ends in one of two ways, and both wait for the batchers' own event loops:

* The interpreter exits. The samples are sent before it shuts down its thread pools, which sending
  needs. What other threads add after that is sent once they have ended.
* SIGTERM arrives or the terminal closes, and the program has no handler of its own. A thread then
  waits for the samples, because the main thread may be running the loop. No more are taken.
"""

import asyncio
import atexit
import concurrent.futures.thread
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import platform

SENDING_SECONDS_MAX: Final = 60.0
_NOTICE_SECONDS: Final = 5.0
"""A supervisor may kill the program soon, so after this time it says what is at stake."""
_DYING_SECONDS: Final = 1.0
_HAS_SIGTERM: Final = platform.NAME != "Windows"
"""Windows ends a process without running its handler."""
_UNHANDLED: Final = (
    "SIGTERM would lose the samples of this batcher, because only the main thread can handle it"
)
_HOW_TO_HANDLE: Final = (
    "Make the first batcher in the main thread, or run this there:"
    " signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))."
)


class OpenBatcher(NamedTuple):
    """What the end of the program needs of a batcher.

    Attributes:
        loop: The event loop that it runs on.
        send: Sends all that it holds, and returns once that has succeeded or failed.
        waiting: Returns the number of samples that are not yet in a block.
        give_up: Returns the error for the samples that no caller has heard of, if any.
    """

    loop: asyncio.AbstractEventLoop
    send: Callable[[], Coroutine[Any, Any, None]]
    waiting: Callable[[], int]
    give_up: Callable[[], LedgerError | None]


@dataclass(slots=True)
class Program:
    """The open batchers of this process, and how far it is from its end.

    Attributes:
        batchers: The batchers that are open, or whose last flush was interrupted.
        is_terminating: Whether a signal has come. The process dies once the samples are sent.
        has_exited: Whether the interpreter exits, and nothing more would be sent.
    """

    batchers: set[OpenBatcher] = field(default_factory=set)
    is_terminating: bool = False
    has_exited: bool = False
    _is_watched: bool = False
    _may_die: bool = False

    def watch(self) -> None:
        """Installs the hooks.

        Raises:
            LedgerError: BAD_REQUEST if SIGTERM would end the program at once. Python lets only the
                main thread install a handler.
        """
        if not self._is_watched:
            self._is_watched = True
            # Only this hook runs before that of the thread pools. It is too late for it if the
            # main thread has ended.
            with suppress(RuntimeError):
                threading._register_atexit(self._send)  # type: ignore[attr-defined]  # noqa: SLF001
            atexit.register(self._exit)
        if threading.current_thread() is threading.main_thread():
            for number in platform.termination_signals():
                if signal.getsignal(number) is signal.SIG_DFL:
                    signal.signal(number, self._on_signal)
        elif _HAS_SIGTERM and signal.getsignal(signal.SIGTERM) is signal.SIG_DFL:
            raise LedgerError(Code.BAD_REQUEST, _UNHANDLED, next_step=_HOW_TO_HANDLE)

    def forget(self) -> None:
        """Leaves all samples to the parent, in a forked child."""
        self.batchers.clear()
        self.is_terminating = self.has_exited = self._is_watched = self._may_die = False
        for number in platform.termination_signals():
            if signal.getsignal(number) == self._on_signal:
                signal.signal(number, signal.SIG_DFL)

    def _exit(self) -> None:
        self.has_exited = True
        self._send()
        self._fail_if_lost()

    def _on_signal(self, number: int, _frame: object) -> None:
        if self._may_die or not self.batchers:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)
        elif not self.is_terminating:  # some supervisors send the signal twice
            self.is_terminating = True
            threading.Thread(target=self._terminate, args=(number,), daemon=True).start()

    def _terminate(self, number: int) -> None:
        try:
            self._send()
            self._fail_if_lost()
            self._may_die = True
            # For systemd a death by this signal is a clean stop, but its exit code is a failure.
            platform.signal_this_process(number)
            time.sleep(_DYING_SECONDS)
        finally:
            os._exit(128 + number)  # a container's first process survives that signal

    def _send(self) -> None:
        sends = []
        for batcher in self.batchers.copy():
            if batcher.loop.is_running():
                with suppress(RuntimeError):  # the loop was closed just now
                    sends.append(asyncio.run_coroutine_threadsafe(batcher.send(), batcher.loop))
        with suppress(KeyboardInterrupt):  # it ends the wait, and the loss is then reported
            if concurrent.futures.wait(sends, _NOTICE_SECONDS).not_done:
                count = sum(batcher.waiting() for batcher in self.batchers.copy())
                _say(f"the program ends once its batchers have sent their samples: {count:,}")
                concurrent.futures.wait(sends, SENDING_SECONDS_MAX - _NOTICE_SECONDS)

    def _fail_if_lost(self) -> None:
        errors = [error for batcher in self.batchers.copy() if (error := batcher.give_up())]
        for error in errors:
            _say(f"the program has ended with samples in a batcher: {error.summary}")
        if errors:
            with suppress(AttributeError, OSError, ValueError):  # it may be absent or closed
                sys.stdout.flush()
            os._exit(1)  # Python ignores SystemExit in an exit hook


def _say(text: str) -> None:
    """Not a log record: the program's configuration of logging must not hide it."""
    with suppress(AttributeError, OSError, ValueError):  # it may be absent or closed
        sys.stderr.write(f"twinledger: {text}\n")
        sys.stderr.flush()


PROGRAM: Final = Program()

if hasattr(os, "register_at_fork"):  # Windows does not fork
    os.register_at_fork(after_in_child=PROGRAM.forget)
