"""A node that records what blocks its event loop. Only the benchmark starts it.

It writes one line to `loop.jsonl`, next to the settings, for each loop iteration ("turn") that
takes a millisecond or more.
"""

import asyncio
import json
import sys
import time
from asyncio.events import Handle
from pathlib import Path
from selectors import DefaultSelector, SelectorKey
from typing import Final, TextIO
from unittest.mock import patch

from twinledger.server import main
from twinledger.server.main import EventLoop

TURNS: Final = "loop.jsonl"
_SHORTEST_S: Final = 0.001


class Meter(DefaultSelector):
    """A selector that measures the turns of a loop: from one poll of its sockets to the next."""

    def __init__(self, output: TextIO) -> None:
        """Starts measuring."""
        super().__init__()
        self._output = output
        self._began_s = time.perf_counter()
        self._longest = 0.0, ""

    def select(self, timeout: float | None = None) -> list[tuple[SelectorKey, int]]:
        """Ends a turn, polls the sockets, and begins the next turn."""
        turn_s, (callback_s, what) = time.perf_counter() - self._began_s, self._longest
        self._longest = 0.0, ""
        if max(turn_s, callback_s) >= _SHORTEST_S:
            line = {"at_s": time.time(), "turn_s": turn_s, "callback_s": callback_s, "what": what}
            self._output.write(json.dumps(line) + "\n")
        try:
            return super().select(timeout)
        finally:
            self._began_s = time.perf_counter()

    def note(self, handle: Handle, seconds: float) -> None:
        """Records a callback if it is the longest of this turn."""
        if seconds > self._longest[0]:
            self._longest = seconds, _name(handle)


def _name(handle: Handle) -> str:
    """Returns a name for a callback. Its repr would render its owner, which may be the pool."""
    callback = handle._callback  # type: ignore[attr-defined] # noqa: SLF001
    owner = getattr(callback, "__self__", None)
    if isinstance(owner, asyncio.Task):
        return owner.get_name()
    return str(getattr(callback, "__qualname__", type(callback).__name__))


def _measured_loop(output: TextIO) -> asyncio.AbstractEventLoop:
    """Makes a loop that is measured; asyncio has no hook for callbacks."""
    meter, run_callback = Meter(output), Handle._run  # noqa: SLF001

    def run_measured(handle: Handle) -> None:
        # CPU time, so that other work on the machine is not charged to this callback.
        began_s = time.thread_time()
        try:
            run_callback(handle)
        finally:
            meter.note(handle, time.thread_time() - began_s)

    Handle._run = run_measured  # type: ignore[method-assign, assignment] # noqa: SLF001
    return EventLoop(meter)


if __name__ == "__main__":
    config = Path(sys.argv[sys.argv.index("--config") + 1])
    with (
        config.with_name(TURNS).open("a", buffering=1, encoding="utf-8") as turns,
        patch.object(main, "EventLoop", lambda: _measured_loop(turns)),
    ):
        sys.exit(main.run(config))
