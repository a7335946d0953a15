"""How much of this node's time every other node may take: whoever has had its share waits.

Another node may ask for anything that its certificate allows, as often as it likes. So all work has
a price in seconds of processor time, and a node whose work costs more than its share is served
later, never refused: an honest one that is slowed down loses nothing.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import NodeId

SHARE: Final = 0.2
"""Of one core, for each node."""
BURST_S: Final = 0.5
"""Work that may come at once."""


@dataclass(slots=True)
class Shares:
    """What each node has taken. Used by the event loop only."""

    clock_s: Callable[[], float] = time.monotonic
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    _paid_at_s: dict[NodeId, float] = field(default_factory=dict)
    """When the share of a node will have grown to all that it has taken."""

    def take(self, node: NodeId, work_s: float) -> float:
        """Note work for a node, less when it is negative; return how long that is to wait."""
        now_s = self.clock_s()
        paid_at_s = max(now_s, self._paid_at_s.get(node, now_s))
        self._paid_at_s[node] = paid_at_s + work_s / SHARE
        return max(0.0, paid_at_s - now_s - BURST_S / SHARE)

    async def turn(self, node: NodeId, work_s: float) -> bool:
        """Wait until so much work may begin for a node; return whether it had to wait."""
        wait_s = self.take(node, work_s)
        if wait_s:
            await self.sleep(wait_s)
        return wait_s > 0
