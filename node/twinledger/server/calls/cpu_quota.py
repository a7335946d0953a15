"""Limits each peer's share of this node's CPU time, by delaying a peer that has used its share.

A peer may request anything that its certificate allows, as often as it likes. So all work has a
price in seconds of CPU time. A peer whose work costs more than its share is served later, but never
refused: an honest peer that is slowed down loses nothing.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import NodeId

SHARE: Final = 0.2
"""The fraction of one core that each peer may use."""
BURST_S: Final = 0.5
"""The work that a peer may cause at once, without delay."""


@dataclass(slots=True)
class CpuQuota:
    """The CPU time that each peer has used. Used by the event loop only."""

    clock_s: Callable[[], float] = time.monotonic
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    _paid_at_s: dict[NodeId, float] = field(default_factory=dict)
    """For each peer, the time at which its share will have covered all that it has used."""

    def take(self, node: NodeId, work_s: float) -> float:
        """Charges work to a peer, or refunds it if negative. Returns the peer's delay."""
        now_s = self.clock_s()
        paid_at_s = max(now_s, self._paid_at_s.get(node, now_s))
        self._paid_at_s[node] = paid_at_s + work_s / SHARE
        return max(0.0, paid_at_s - now_s - BURST_S / SHARE)

    async def turn(self, node: NodeId, work_s: float) -> bool:
        """Charges work to a peer and waits until it may begin. Returns whether it had to wait."""
        wait_s = self.take(node, work_s)
        if wait_s:
            await self.sleep(wait_s)
        return wait_s > 0
