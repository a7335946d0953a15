"""Names the machines whose clocks are wrong.

Most of what needs the time goes by the nodes' common one (`clock`). A wrong clock is to be set all
the same: it has no part in that time, and one more may leave no majority.
"""

import logging
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import NodeId
from twinledger.node.clock import WRONG_US, Clock

_LASTS_US: Final = 5_000_000
"""When all clocks are set at once, each node learns of one after the other."""
_AGAIN_US: Final = 3_600_000_000

logger = logging.getLogger(__name__)


def clock_warnings(clock: Clock) -> dict[NodeId | None, str]:
    """Return a sentence for each clock that is wrong, by node; None stands for this machine."""
    machines = [(None, clock.machine_ahead_us()), *clock.ahead_us().items()]
    return {
        node: _sentence(node, ahead_us, clock)
        for node, ahead_us in machines
        if abs(ahead_us) > WRONG_US
    }


def block_time_warnings(clock: Clock, block_time_us: int, lead_us: int) -> list[str]:
    """Return a sentence if the newest block is dated further ahead than any block may be."""
    ahead_us = block_time_us - clock.now_us()
    if ahead_us <= lead_us + WRONG_US:
        return []
    return [
        (
            f"Block time is {ahead_us / 1e6:.0f} s ahead of {clock.source()}. It stands still "
            "until clocks reach it, and what is valid until an earlier time is over: see "
            "docs/operations/time.md."
        )
    ]


def _sentence(node: NodeId | None, ahead_us: int, clock: Clock) -> str:
    whose = "This machine's clock" if node is None else f"The clock of {node}"
    by = f"{abs(ahead_us) / 1e6:.0f} s {'ahead of' if ahead_us > 0 else 'behind'}"
    advice = "Set it" if clock.is_confirmed() else "Compare both with a clock outside"
    return f"{whose} is {by} {clock.source()}. {advice}: see docs/operations/time.md."


@dataclass(slots=True)
class ClockWatch:
    """Logs each clock that stays wrong, and again every hour: no liar fills the log.

    Times are of this machine's timer.
    """

    clock: Clock
    _since_us: dict[NodeId | None, int] = field(default_factory=dict)
    """Since when the clocks that are wrong now have been wrong."""
    _logged_us: dict[NodeId | None, int] = field(default_factory=dict)

    def look(self) -> None:
        """Log what is new."""
        now_us, warnings = self.clock.timer_us(), clock_warnings(self.clock)
        self._since_us = {node: self._since_us.get(node, now_us) for node in warnings}
        for node, since_us in self._since_us.items():
            logged_us = self._logged_us.get(node, -_AGAIN_US)
            if now_us - since_us >= _LASTS_US and now_us - logged_us >= _AGAIN_US:
                self._logged_us[node] = now_us
                logger.warning("a clock is wrong", extra={"reason": warnings[node]})
