"""How far a client has seen the ledger come: it never reads from before, whichever node answers.

Some heights come from receipts that nothing proves yet. A node that makes one up must not keep the
client from reading: a height is given up when enough members say that a majority of the nodes has
not come so far. Nodes that are only late do not say so, nor do those that know of no leader.
They may only repeat a leader's lie, so a height stays once more members have it than may lie.

A read waits for the height at which it began, or for less if that is given up meanwhile. It must
not wait for more: a client that keeps writing would never get to read.
"""

import logging

from twinledger.client.connection.nodes import Endpoint

_logger = logging.getLogger(__name__)


class Seen:
    """The greatest height that this client knows of.

    Attributes:
        height: That height.
    """

    __slots__ = ("_below", "_claimed", "_proven", "height")

    def __init__(self) -> None:
        self.height: int = 0
        self._proven = 0
        self._claimed: dict[str, int] = {}
        self._below: dict[str, int] = {}

    def prove(self, height: int) -> None:
        """Notes a height that is proven."""
        self._proven = max(self._proven, height)
        self.height = max(self.height, height)

    def take(self, height: int, source: Endpoint) -> None:
        """Notes a height that one node claims."""
        self._claimed[source.name] = max(height, self._claimed.get(source.name, 0))
        if height > self.height:
            self.height = height
            self._below.clear()

    def doubt(self, member: str, height: int, needed: int) -> None:
        """Notes how far a majority has come, and gives up a height above when enough nodes say so.

        Args:
            member: The member whose node says so.
            height: What it answers to `GetReadHeight`.
            needed: How many members must say so; 0 when there is no other member to ask.
        """
        if self.height <= max(self._proven, height):
            return
        self._below[member] = height
        if len(self._below) >= needed > 0:
            sources = [name for name, each in self._claimed.items() if each == self.height]
            for name in sources:
                del self._claimed[name]
            below = max(self._proven, *self._below.values(), *self._claimed.values())
            text = "%s claimed height %d, but the ledger has only come to %d"
            _logger.warning(text, " and ".join(sources) or "a node", self.height, below)
            self.height = below
            self._below.clear()
