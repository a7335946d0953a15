"""Notices single transactions that arrive in quick succession, so that they can share a block.

gRPC hands over one call for each turn of the event loop and keeps the others out of sight. If the
first few were ordered at once, their block would make the turns long, the next block would be as
small, and hundreds of waiting calls would each pay a block's fixed cost. So nothing is passed on
while calls keep coming, up to a bound.
"""

import asyncio
from collections.abc import Callable
from typing import Final

QUIET_S: Final = 0.002
"""A burst ends after this time without an arrival."""
WAITS_MAX: Final = 20
"""The most times that it is prolonged by that time."""
ARRIVALS_MAX: Final = 100
"""Beside this many transactions a block's fixed cost is small."""


class Burst:
    """True while single transactions keep arriving. Used by the event loop only."""

    def __init__(self, ended: Callable[[], None]) -> None:
        """Calls `ended` at the end of each burst."""
        self._ended = ended
        self._arrivals = 0

    def __bool__(self) -> bool:
        return self._arrivals > 0

    def arrived(self) -> None:
        """Notes a single transaction that found others pending. A lone one never waits."""
        self._arrivals += 1
        if self._arrivals == 1:
            self._wait(0)

    def _wait(self, waits: int) -> None:
        asyncio.get_running_loop().call_later(QUIET_S, self._look, self._arrivals, waits)

    def _look(self, arrivals_before: int, waits: int) -> None:
        if arrivals_before < self._arrivals < ARRIVALS_MAX and waits < WAITS_MAX:
            self._wait(waits + 1)
        else:
            self._arrivals = 0
            self._ended()
