"""The follower: keeps the database at the newest certified block of its node."""

import asyncio

from twinledger.client.ledger import Ledger
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import IdentityName
from twinledger.mirror.following.progress import Progress


class Follower:
    """Follows one node. All its methods belong to the event loop that serves the mirror.

    Attributes:
        chain_id: The chain, 32 bytes.
        identity: The name of the mirror's own identity.
        progress: Its state now; replaced as a whole, so any thread may read it.
    """

    def __init__(self, chain_id: bytes, identity: IdentityName) -> None:
        self.chain_id: bytes = chain_id
        self.identity: IdentityName = identity
        self.progress: Progress = Progress()
        self._changed = asyncio.Event()

    @property
    def ledger(self) -> Ledger:
        """The SDK's client, connected to the node as the mirror's identity.

        Raises:
            LedgerError: CONNECTION_LOST while the node is unreachable.
        """
        raise LedgerError(Code.CONNECTION_LOST, "the mirror's node does not answer")

    async def wait_beyond(self, height: int) -> int:
        """Waits until the mirror serves a greater height, and returns that height."""
        while self.progress.height is None or self.progress.height <= height:
            await self._changed.wait()
        return self.progress.height
