"""Notices single transactions that arrive in quick succession, so that they can share a block.

gRPC hands over one call for each turn of the event loop and keeps the others out of sight. If the
first few were ordered at once, their block would make the turns long, the next block would be as
small, and hundreds of waiting calls would each pay a block's fixed cost. So nothing is passed on
while calls keep coming, up to a bound. What has waited through one burst never waits for the next.
"""

import asyncio
from collections.abc import Callable
from typing import Final

QUIET_S: Final = 0.002
"""A burst ends after this time without an arrival."""
WAITS_MAX: Final = 20
"""A burst is prolonged by QUIET_S at most this many times."""


class Burst:
    """True while single transactions keep arriving. Used by the event loop only."""

    def __init__(self, ended: Callable[[], None], is_executing: Callable[[], bool]) -> None:
        """Calls `ended` at the end of each burst.

        While a block is executed calls are accepted slowly, so a pause then does not end a burst.
        """
        self._is_executing = is_executing
        self._ended = ended
        self._arrivals = 0
        self._is_due = False
        """Whether a burst has ended since everything was last passed on."""

    def __bool__(self) -> bool:
        return self._arrivals > 0 and not self._is_due

    def passed_on(self) -> None:
        """Notes that no transaction is left waiting, so that later ones may wait for a burst."""
        self._is_due = False

    def arrived(self) -> None:
        """Notes a single transaction that found others pending. A lone one never waits."""
        self._arrivals += 1
        if self._arrivals == 1:
            self._wait(0)

    def _wait(self, waits: int) -> None:
        before = self._arrivals, self._is_executing()
        asyncio.get_running_loop().call_later(QUIET_S, self._look, *before, waits)

    def _look(self, arrivals_before: int, was_executing: bool, waits: int) -> None:
        goes_on = self._arrivals > arrivals_before or was_executing or self._is_executing()
        if goes_on and waits < WAITS_MAX:
            self._wait(waits + 1)
        else:
            self._arrivals, self._is_due = 0, True
            self._ended()
