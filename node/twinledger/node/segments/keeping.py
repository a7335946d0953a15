"""Builds the parts that hold segments, and runs their background work."""

from twinledger.node.content.holdings import Holdings
from twinledger.node.segments.held import HeldSegments


class Segments:
    """The private series of one node. Used by the event loop only."""

    def __init__(self, holdings: Holdings) -> None:
        self.held = HeldSegments(holdings)

    async def obtain(self, collection: str, day: int) -> None:
        """Waits briefly until this node has tried to fetch all that is committed of a day."""
