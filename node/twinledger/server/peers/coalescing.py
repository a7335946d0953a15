"""Holds back the consensus messages that a later one would repeat anyway.

A busy leader need not announce each commit, because its next Append carries the commit index, and a
follower's answer to an announcement only repeats its last acknowledgement. Such a message is held,
and then replaced by the next of its kind or sent with the next of another. To Raft that is a lost
or a delayed message, which is always safe (docs/design/node.md).
"""

import asyncio
import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from twinledger.consensus import Append, AppendAccepted, Message

HOLD_S: Final = 0.02
"""The longest that an announcement is held."""
_BUSY_S: Final = 2 * HOLD_S
"""If the previous announcement is older than this, no block is expected soon."""
HURRY_S: Final = 1.0
"""How long no commit is held, and no witness pauses, after a caller was known to wait."""


@dataclass(slots=True)
class Coalescer:
    """Stands before the queue to one peer, and holds at most one message."""

    queue: Callable[[Message], None]
    """Queues a message for the peer."""
    _held: Append | AppendAccepted | None = None
    _timer: asyncio.TimerHandle | None = None
    """Releases an announcement. An acknowledgement leaves with the answer to a heartbeat."""
    _acknowledged: AppendAccepted | None = None
    _announced_s: float = -math.inf
    _hurry_until_s: float = -math.inf

    def send(self, message: Message) -> None:
        """Queues a message, or holds it. No message overtakes one that is held."""
        if isinstance(message, Append):
            self._drop()
            if not message.entries and self._expects_block():
                self._held = message
                self._timer = asyncio.get_running_loop().call_later(HOLD_S, self._release)
                return
        elif isinstance(message, AppendAccepted):
            self._drop()
            if message == self._acknowledged:
                self._held = message
                return
            self._acknowledged = message
        else:
            self._release()
        self.queue(message)

    def hurry(self) -> None:
        """Announces commits at once for a while: somebody waits for the peer to execute blocks."""
        self._hurry_until_s = asyncio.get_running_loop().time() + HURRY_S
        self._release()

    def reset(self) -> None:
        """Forgets what is held and what was sent, because the stream broke."""
        self._drop()
        self._acknowledged = None

    def _release(self) -> None:
        if (held := self._held) is not None:
            self._drop()
            self.queue(held)

    def _drop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._held = self._timer = None

    def _expects_block(self) -> bool:
        """Notes that a commit is announced, and returns whether that can wait for a block."""
        previous_s = self._announced_s
        self._announced_s = asyncio.get_running_loop().time()
        return self._hurry_until_s <= self._announced_s <= previous_s + _BUSY_S
