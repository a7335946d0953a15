"""How long transactions are gathered before they are passed on, and how much a block may hold."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

_TARGET_S: Final = 0.1
"""The target time for executing a block: long enough that its fixed cost matters little."""
_WORK_MIN: Final = 5_000
"""The minimum work of a block, however long blocks take: a few small transactions."""

QUIET_S: Final = 0.002
"""A burst ends after this time without an arrival."""
WAITS_MAX: Final = 20
"""A burst is prolonged by QUIET_S at most this many times."""


class Burst:
    """True while single transactions keep arriving. Used by the event loop only.

    gRPC hands over one call for each turn of the event loop and keeps the others out of sight. If
    the first few were ordered at once, their block would make the turns long, the next block would
    be as small, and hundreds of waiting calls would each pay a block's fixed cost. So nothing is
    passed on while calls keep coming, up to a bound. A transaction that has waited through one
    burst never waits for the next.
    """

    def __init__(self, ended: Callable[[], None], is_executing: Callable[[], bool]) -> None:
        """Calls `ended` at the end of each burst.

        While a block is executed calls are accepted slowly, so a pause then does not end a burst.
        """
        self._is_executing = is_executing
        self._ended = ended
        self._arrivals = 0
        self._has_ended = False
        """Whether a burst has ended since everything was last passed on."""

    def __bool__(self) -> bool:
        return self._arrivals > 0 and not self._has_ended

    def passed_on(self) -> None:
        """Notes that no transaction is left waiting, so that later ones may wait for a burst."""
        self._has_ended = False

    def arrived(self) -> None:
        """Notes a single transaction that found others pending. A lone one never waits."""
        self._arrivals += 1
        if self._arrivals == 1:
            self._wait(0)

    def _wait(self, waits: int) -> None:
        asyncio.get_running_loop().call_later(
            QUIET_S, self._check_quiet, self._arrivals, self._is_executing(), waits
        )

    def _check_quiet(self, arrivals_before: int, was_executing: bool, waits: int) -> None:
        continues = self._arrivals > arrivals_before or was_executing or self._is_executing()
        if continues and waits < WAITS_MAX:
            self._wait(waits + 1)
        else:
            self._arrivals, self._has_ended = 0, True
            self._ended()


@dataclass(slots=True)
class Pace:
    """The amount of work that this machine executes in about the target time.

    Attributes:
        work: The budget of the next block, as `Transaction.work` counts it.
    """

    work: int = 50_000

    def executed(self, work: int, took_s: float) -> None:
        """Adjusts the budget from the CPU time that a block took.

        A block that was less than half full is ignored unless it took too long, because most of its
        time is fixed cost. One block changes the budget only a little, since it may have waited for
        other work.
        """
        if took_s > _TARGET_S or 2 * work >= self.work:
            fits = int(work * _TARGET_S / max(took_s, 1e-6))
            self.work = max(_WORK_MIN, self.work // 2, min(fits, 2 * self.work))
