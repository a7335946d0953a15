"""Reports machines whose clocks are wrong.

Nodes mostly use their common time (``server.clock``). A wrong clock should still be corrected: it
does not contribute to the common time, and one more wrong clock may leave no majority.
"""

import logging
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import NodeId
from twinledger.server.clock import WRONG_US, Clock

_LASTS_US: Final = 5_000_000
"""Delay before logging: when all clocks are set at once, a node learns of them one by one."""
_AGAIN_US: Final = 3_600_000_000

logger = logging.getLogger(__name__)


def clock_warnings(clock: Clock) -> dict[NodeId | None, str]:
    """Returns a warning for each wrong clock, by node; None stands for this machine."""
    machines = [(None, clock.machine_ahead_us()), *clock.ahead_us().items()]
    return {
        node: _sentence(node, ahead_us, clock)
        for node, ahead_us in machines
        if abs(ahead_us) > WRONG_US
    }


def block_time_warnings(clock: Clock, block_time_us: int, lead_us: int) -> list[str]:
    """Returns a warning if the newest block is dated further ahead than any block may be."""
    ahead_us = block_time_us - clock.now_us()
    if ahead_us <= lead_us + WRONG_US:
        return []
    return [
        (
            f"Block time is {ahead_us / 1e6:.0f} s ahead of {clock.source()}. It will not advance "
            "until clocks reach it, and everything with an earlier expiry has expired: see "
            "docs/operations/time.md."
        )
    ]


def _sentence(node: NodeId | None, ahead_us: int, clock: Clock) -> str:
    whose = "This machine's clock" if node is None else f"The clock of {node}"
    by = f"{abs(ahead_us) / 1e6:.0f} s {'ahead of' if ahead_us > 0 else 'behind'}"
    advice = "Set it" if clock.is_confirmed() else "Compare both with an external clock"
    return f"{whose} is {by} {clock.source()}. {advice}: see docs/operations/time.md."


@dataclass(slots=True)
class ClockWatch:
    """Logs each clock that stays wrong, at most once an hour, so a liar cannot fill the log.

    Times come from this machine's monotonic timer.
    """

    clock: Clock
    _since_us: dict[NodeId | None, int] = field(default_factory=dict)
    """For each clock that is wrong now, the time when it went wrong."""
    _logged_us: dict[NodeId | None, int] = field(default_factory=dict)

    def look(self) -> None:
        """Logs the warnings that are due."""
        now_us = self.clock.timer_us()
        warnings = clock_warnings(self.clock)
        self._since_us = {node: self._since_us.get(node, now_us) for node in warnings}
        for node, since_us in self._since_us.items():
            logged_us = self._logged_us.get(node, -_AGAIN_US)
            if now_us - since_us >= _LASTS_US and now_us - logged_us >= _AGAIN_US:
                self._logged_us[node] = now_us
                logger.warning("a clock is wrong", extra={"reason": warnings[node]})
