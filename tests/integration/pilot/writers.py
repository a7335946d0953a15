"""Writers that count 1, 2, 3... until they are stopped."""

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from tests.support.releases.programs import Program

PAUSE_S = 0.1
"""Without a pause the writers saturate any machine, and every step takes longer."""


class ReleasedWriter:
    """A release's client. It writes the twin of this name, and reads it back with a proof."""

    def __init__(self, program: Program, twin: str) -> None:
        self.program, self._twin = program, twin
        program.call("start_load", [twin], PAUSE_S)

    def acknowledged(self) -> int:
        return self._ask("load_progress")

    def stop(self) -> int:
        return self._ask("stop_load")

    def _ask(self, call: str) -> int:
        done, errors = self.program.call(call)
        assert not errors
        return done.get(self._twin, 0)


class ThreadWriter:
    """A thread of the test, which calls `write` with each number."""

    def __init__(self, write: Callable[[int], object]) -> None:
        self._done, self._stopping = 0, threading.Event()
        thread = ThreadPoolExecutor(1)
        self._writing = thread.submit(self._repeat, write)
        thread.shutdown(wait=False)

    def _repeat(self, write: Callable[[int], object]) -> None:
        while not self._stopping.wait(PAUSE_S):
            write(self._done + 1)
            self._done += 1

    def acknowledged(self) -> int:
        if self._writing.done():
            self._writing.result()
        return self._done

    def stop(self) -> int:
        self._stopping.set()
        self._writing.result()
        return self._done
