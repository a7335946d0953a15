"""An event loop in virtual time: instead of waiting, the clock jumps to the next timer.

Everything runs in one thread and takes only its computing time, however many weeks pass. Each task
belongs to the machine on which it was started (`ON`). Each machine has its own clock and can be
frozen.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Executor
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Final
from unittest.mock import patch

REAL_MONOTONIC: Final = time.monotonic
BEGIN_S: Final = 1_750_000_000
"""The correct time when a loop starts, in seconds since 1970."""


@dataclass(eq=False, slots=True)
class Machine:
    """A simulated computer with its own clock.

    Attributes:
        ahead_s: How far its clock is ahead of the correct time.
        parked: The callbacks that wait while it is frozen; None while it runs.
    """

    name: str
    ahead_s: float = 0.0
    parked: list[asyncio.Handle] | None = None


ON: ContextVar[Machine | None] = ContextVar("ON", default=None)
"""The machine of the current task; None for code that has a correct clock and is never frozen."""


class _Ready(deque[asyncio.Handle]):
    """The loop's ready queue, which parks the callbacks of frozen machines."""

    def append(self, handle: asyncio.Handle) -> None:
        machine = handle._context.get(ON)  # type: ignore[attr-defined]
        if machine is None or machine.parked is None:
            super().append(handle)
        else:
            machine.parked.append(handle)


@dataclass(slots=True)
class _NoFiles:
    """A fake selector: no file is ever ready, and waiting advances the clock."""

    loop: "VirtualLoop"

    def select(self, timeout: float | None) -> list[Any]:
        if timeout is None:
            raise AssertionError("nothing is left that could ever happen")
        self.loop.now_s += timeout
        return []


class VirtualLoop(asyncio.BaseEventLoop):
    """A loop that runs due callbacks and executor work, then jumps to the next timer."""

    def __init__(self) -> None:
        super().__init__()
        self.now_s = 0.0
        self._selector = _NoFiles(self)
        self._ready = _Ready()
        # After months a float cannot resolve nanoseconds, and a due timer would never fire.
        self._clock_resolution = 1e-6

    def time(self) -> float:
        return self.now_s

    call_soon_threadsafe = asyncio.BaseEventLoop.call_soon

    def run_in_executor[Result](  # type: ignore[override]
        self, executor: Executor | None, func: Callable[..., Result], *args: Any
    ) -> "asyncio.Future[Result]":
        """Runs the work as a callback of this loop, which keeps each executor's work in order."""
        future: asyncio.Future[Result] = self.create_future()

        def run() -> None:
            if future.cancelled():
                return
            try:
                result = func(*args)
            except BaseException as error:  # noqa: BLE001 - it is passed to the caller
                future.set_exception(error)
            else:
                future.set_result(result)

        self.call_soon(run)
        return future

    def end_all(self) -> None:
        """Cancels all remaining tasks and waits for them."""
        while tasks := asyncio.all_tasks(self):
            for task in tasks:
                task.cancel()
            self.run_until_complete(asyncio.wait(tasks))

    def _process_events(self, events: list[Any]) -> None:
        """Does nothing: there are no I/O events."""

    def stand_still(self, machine: Machine) -> None:
        """Freezes a machine, as if its process had been stopped."""
        machine.parked = []
        waiting = list(self._ready)
        self._ready.clear()
        for handle in waiting:
            self._ready.append(handle)

    def go_on(self, machine: Machine) -> None:
        """Resumes a frozen machine."""
        waiting, machine.parked = machine.parked or [], None
        for handle in waiting:
            self._ready.append(handle)


@dataclass(slots=True)
class Clocks:
    """Replacements for the functions of `time`, using the loop's time and the current machine."""

    loop: VirtualLoop

    def time_ns(self) -> int:
        machine = ON.get()
        ahead_s = 0.0 if machine is None else machine.ahead_s
        return int((BEGIN_S + self.loop.now_s + ahead_s) * 1_000_000) * 1_000

    def time(self) -> float:
        return self.time_ns() / 1e9

    def monotonic(self) -> float:
        return self.loop.now_s

    def monotonic_ns(self) -> int:
        return int(self.loop.now_s * 1e9)

    def clock_gettime_ns(self, _clock: int) -> int:
        return self.monotonic_ns()


@contextmanager
def virtual_time() -> Iterator[VirtualLoop]:
    """Makes asyncio and this process's clocks use a new virtual loop, and closes it at the end."""
    loop = VirtualLoop()
    clocks = Clocks(loop)
    with ExitStack() as stack:
        for name in ("time_ns", "time", "monotonic", "monotonic_ns", "clock_gettime_ns"):
            stack.enter_context(patch.object(time, name, getattr(clocks, name)))
        # The real CPU time must not influence anything.
        stack.enter_context(patch.object(time, "thread_time", lambda: 0.0))
        try:
            yield loop
        finally:
            loop.end_all()
            loop.close()
