"""Holds back the consensus messages that the next block would repeat anyway.

A busy leader need not announce each commit, because its next Append carries the commit index; that
saves the follower's acknowledgement too, and so half of all messages. The announcement is therefore
held for a moment, and dropped if an Append follows. To Raft that is a delayed or lost message,
which is always safe (decision 0048).
"""

import asyncio
import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from twinledger.consensus import Append, Message

HOLD_S: Final = 0.02
"""The longest that an announcement is held."""
_BUSY_S: Final = 2 * HOLD_S
"""If the previous announcement is older than this, no block is expected soon."""
HURRY_S: Final = 1.0
"""How long nothing is held for a peer after its callers were known to wait."""


@dataclass(slots=True)
class Announcer:
    """The announcement of a commit to one peer, while it waits for an Append to ride on."""

    queue: Callable[[Message], None]
    """Queues a message for the peer."""
    _held: tuple[Append, asyncio.TimerHandle] | None = None
    _announced_s: float = -math.inf
    _hurry_until_s: float = -math.inf

    def send(self, message: Message) -> None:
        """Queues a message, or holds it. No message overtakes one that is held."""
        if not isinstance(message, Append):
            self.release()
        else:
            self.drop()
            if not message.entries and self._holds(message):
                return
        self.queue(message)

    def hurry(self) -> None:
        """Holds nothing for a while, because somebody waits for the peer to execute blocks."""
        self._hurry_until_s = asyncio.get_running_loop().time() + HURRY_S
        self.release()

    def release(self) -> None:
        """Queues the held announcement, if there is one."""
        if (held := self._held) is not None:
            self.drop()
            self.queue(held[0])

    def drop(self) -> None:
        """Forgets the held announcement, if there is one."""
        if self._held is not None:
            self._held[1].cancel()
            self._held = None

    def _holds(self, announcement: Append) -> bool:
        loop = asyncio.get_running_loop()
        previous_s, self._announced_s = self._announced_s, loop.time()
        if self._announced_s < self._hurry_until_s or self._announced_s > previous_s + _BUSY_S:
            return False
        self._held = announcement, loop.call_later(HOLD_S, self.release)
        return True
