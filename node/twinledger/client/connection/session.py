"""What the parts of one client share: its nodes, its chain, who signs, and what it has seen."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Final, TypeVar

from twinledger.client.connection.all_members import confirmed_height
from twinledger.client.connection.attempts import LATE_SECONDS, Attempts, Deadline
from twinledger.client.connection.ledger_time import LedgerTime
from twinledger.client.connection.nodes import Endpoint, Nodes, RemoteNode
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.credentials.identity import Identity
from twinledger.credentials.profile import Profile
from twinledger.ledger.errors import Code, LedgerError
from twinledger.v1 import ledger_service_pb2

Answer = TypeVar("Answer")

TIMEOUT_SECONDS: Final = 30.0
"""How long a call tries unless the caller says otherwise."""

_CATCH_UP_POLL_SECONDS: Final = 0.02
_CATCH_UP_SECONDS: Final = 2.0
"""A node gets this long to execute what this client has seen elsewhere; then another is asked."""

_logger = logging.getLogger(__name__)


class SeenHeight:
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

    def claim(self, height: int, source: Endpoint) -> None:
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


@dataclass(slots=True)
class Session:
    """One client's connection to a ledger.

    Attributes:
        nodes: The nodes it knows.
        identity: Who signs unless a call names others; None for a client that only reads.
        chain_id: The chain, 32 bytes.
        timeout_seconds: How long a call tries, unless it says otherwise.
        profile: The nodes it trusts; None when it speaks plaintext to addresses.
        seen: The height that reads never go behind.
        time: What time it is on the ledger, by which transactions expire.
    """

    nodes: Nodes
    identity: Identity | None
    chain_id: bytes = b""
    timeout_seconds: float = TIMEOUT_SECONDS
    profile: Profile | None = None
    seen: SeenHeight = field(default_factory=SeenHeight)
    time: LedgerTime = field(default_factory=LedgerTime)

    def attempts(self, timeout_seconds: float | None) -> Attempts:
        """The tries of one request, within `timeout_seconds`."""
        return Attempts(
            self.nodes,
            Deadline(self.timeout_seconds if timeout_seconds is None else timeout_seconds),
        )

    async def ask(
        self,
        call: Callable[[RemoteNode, float], Awaitable[Answer]],
        timeout_seconds: float | None = None,
    ) -> Answer:
        """Asks node after node, however far each has come."""
        return await self.attempts(timeout_seconds).run(call)

    async def read(
        self,
        call: Callable[[RemoteNode, float], Awaitable[Answer]],
        timeout_seconds: float | None = None,
    ) -> Answer:
        """Reads from a node that has executed everything this client has seen."""

        async def attempt(node: RemoteNode, seconds: float) -> Answer:
            deadline = Deadline(seconds)
            await self._catch_up(node, deadline)
            return await call(node, deadline.remaining)

        return await self.ask(attempt, timeout_seconds)

    async def await_seen(self, timeout_seconds: float | None) -> None:
        """Waits until the node that is asked first has executed everything this client has seen."""
        await self.ask(lambda node, left: self._catch_up(node, Deadline(left)), timeout_seconds)

    async def _catch_up(self, node: RemoteNode, deadline: Deadline) -> None:
        # The last question has as long as the first: a slow link is no lost connection.
        patience = Deadline(min(deadline.remaining, _CATCH_UP_SECONDS))
        wanted = self.seen.height
        while self.nodes.reached(node) < wanted:
            timeout = min(deadline.remaining, LATE_SECONDS)
            request = ledger_service_pb2.GetHeadRequest()
            height = (await node.ledger.GetHead(request, timeout=timeout)).height
            self.nodes.note_reached(node, height)
            wanted = min(wanted, self.seen.height)
            if height < wanted:
                if patience.remaining <= _CATCH_UP_POLL_SECONDS:
                    detail = f"{node.address} is at {height}, not yet at {wanted}"
                    await self._doubt(node)
                    raise LedgerError(Code.HEIGHT_NOT_REACHED, detail)
                await asyncio.sleep(_CATCH_UP_POLL_SECONDS)

    async def _doubt(self, node: RemoteNode) -> None:
        """Asks whether there is more to wait for: it takes a leader to tell."""
        request, claimed = ledger_service_pb2.GetReadHeightRequest(), self.seen.height
        newest = (await node.ledger.GetReadHeight(request, timeout=LATE_SECONDS)).height
        if newest < claimed:  # that is only the leader's word
            executed = await confirmed_height(self.nodes, _executed, LATE_SECONDS)
            self.seen.prove(min(claimed, executed))
        if self.seen.height == claimed:  # else a block came after the answer
            others = len(self.nodes.owners) - 1  # besides the member that claimed more
            self.seen.doubt(self.nodes.owner(node), newest, min(self.nodes.needed, others))

    def note(self, receipt: TransactionReceipt | None, node: RemoteNode) -> None:
        """Remembers that `node` has executed the block of a receipt, and that we know of it."""
        if receipt is not None:
            self.seen.claim(receipt.height, node.endpoint)
            self.nodes.note_reached(node, receipt.height)


async def _executed(node: RemoteNode, seconds: float) -> tuple[int, None]:
    head = await node.ledger.GetHead(ledger_service_pb2.GetHeadRequest(), timeout=seconds)
    return head.height, None
