"""The pause between two rounds of signing heads, which ends as soon as somebody waits.

A round costs a sync, a message to every peer and a check of their signatures, whether it covers one
head or thirty. So a node that has just signed pauses before it signs again, unless a caller at some
node waits for a certificate (docs/design/node.md).
"""

import asyncio
import math
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from twinledger.server.peers.coalescing import HURRY_S

PAUSE_S: Final = 0.2


@dataclass(slots=True)
class Pauses:
    """The pauses of one node's signing."""

    pause_s: float = PAUSE_S
    _hurry_until_s: float = -math.inf
    _ended: asyncio.Event = field(default_factory=asyncio.Event)

    async def pause(self) -> None:
        """Waits until the next round may begin."""
        if asyncio.get_running_loop().time() >= self._hurry_until_s:
            with suppress(TimeoutError):
                async with asyncio.timeout(self.pause_s):
                    await self._ended.wait()
        self._ended.clear()

    def end(self) -> None:
        """Ends the current pause, or else the next: a round may be under way."""
        self._ended.set()

    def hurry(self) -> None:
        """Ends the current pause, and leaves out those of the next `HURRY_S`."""
        self._hurry_until_s = asyncio.get_running_loop().time() + HURRY_S
        self.end()
