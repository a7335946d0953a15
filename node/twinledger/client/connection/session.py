"""The state that the parts of one client share: its nodes, chain, identity and seen height."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from time import monotonic
from typing import Any, Final

from twinledger.client.connection.all_members import confirmed_height
from twinledger.client.connection.attempts import LATE_SECONDS, Attempts, Deadline
from twinledger.client.connection.ledger_time import LedgerTime
from twinledger.client.connection.nodes import Endpoint, Nodes, RemoteNode
from twinledger.client.connection.shared_streams import SharedStreams
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.governance.protocol import Protocol
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DEFAULT_LIMITS, Limits
from twinledger.system.credentials.identity import Identity
from twinledger.system.credentials.profile import Profile
from twinledger.v1 import ledger_service_pb2

TIMEOUT_SECONDS: Final = 30.0
"""The default timeout of a call."""

_SPARED_SECONDS: Final = 15.0
"""How long a node that has failed is not preferred to others, although it is trusted."""
_PROTOCOL_SECONDS: Final = 60.0
_CATCH_UP_POLL_SECONDS: Final = 0.02
_CATCH_UP_SECONDS: Final = 2.0
"""How long a node has to reach the height that this client has seen, before another is asked."""

_logger = logging.getLogger(__name__)


class SeenHeight:
    """The greatest height that this client has seen; no read returns an older state.

    Some heights come from receipts that are not proven yet. A node that invents one must not block
    the client's reads, so a height is dropped when enough members report that a majority of the
    nodes has not reached it. Nodes that merely lag, or know no leader, do not report that. But
    nodes may be repeating a leader's lie, so a height stays once more than f members have reached
    it.

    A read waits for the height at its start, or for less if that height is dropped meanwhile. It
    must not wait for more. Otherwise a client that keeps writing would never finish a read.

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
        """Records a proven height."""
        self._proven = max(self._proven, height)
        self.height = max(self.height, height)

    def claim(self, height: int, source: Endpoint) -> None:
        """Records a height that one node claims."""
        self._claimed[source.name] = max(height, self._claimed.get(source.name, 0))
        if height > self.height:
            self.height = height
            self._below.clear()

    def doubt(self, member: str, height: int, needed: int) -> None:
        """Records a member's read height, and drops a higher claim once enough members refute it.

        Args:
            member: The member whose node answered.
            height: Its answer to `GetReadHeight`: the height that a majority has reached.
            needed: How many members must refute a claim; 0 if there is no other member to ask.
        """
        if self.height <= max(self._proven, height):
            return
        self._below[member] = height
        if len(self._below) >= needed > 0:
            sources = [name for name, height in self._claimed.items() if height == self.height]
            for name in sources:
                del self._claimed[name]
            below = max(self._proven, *self._below.values(), *self._claimed.values())
            text = "%s claimed height %d, but the ledger has only reached %d"
            _logger.warning(text, " and ".join(sources) or "a node", self.height, below)
            self.height = below
            self._below.clear()


@dataclass(slots=True)
class Session:
    """One client's connection to a ledger.

    Attributes:
        nodes: The nodes it knows.
        identity: The identity that signs unless a call names other authors; None if it only reads.
        chain_id: The chain's id, 32 bytes.
        timeout_seconds: The default timeout of a call.
        profile: The nodes it trusts; None if it was connected without a profile.
        seen: The minimum height of its reads.
        time: The ledger's time, by which transactions expire.
        limits: The limits at the newest certified head or, without one, as a node reports them.
        streams: The streams that its concurrent submissions share.
        allows_private_series: Whether any node has said that the agreed protocol has them.
        takes_private_writes: False if a node without TLS has said that it refuses them.
        public_series: Series, each with its twin, that a stream need not ask about again.
    """

    nodes: Nodes
    identity: Identity | None
    chain_id: bytes = b""
    timeout_seconds: float = TIMEOUT_SECONDS
    profile: Profile | None = None
    seen: SeenHeight = field(default_factory=SeenHeight)
    time: LedgerTime = field(default_factory=LedgerTime)
    limits: Limits = DEFAULT_LIMITS
    streams: SharedStreams = field(default_factory=SharedStreams)
    tasks: set[asyncio.Task[Any]] = field(default_factory=set)
    """Reads that several calls share. They end with the client."""
    allows_private_series: bool = False
    takes_private_writes: bool = True
    public_series: set[tuple[str, str]] = field(default_factory=set)
    _spared_until: dict[Endpoint, float] = field(default_factory=dict)
    _protocol_known_until: float = 0.0

    def keep_until_closed(self, task: asyncio.Task[Any]) -> None:
        """Adds a task to `tasks`. All its callers may go away before it ends."""
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)
        task.add_done_callback(lambda task: task.cancelled() or task.exception())

    def knows_protocol(self) -> bool:
        """Returns whether `allows_private_series` needs no question."""
        return self.allows_private_series or monotonic() < self._protocol_known_until

    def note_protocol(self, record: bytes) -> None:
        """Takes a node's record of the protocol."""
        if record and Feature.PRIVATE_SERIES.is_in(Protocol.decode(record).version):
            self.allows_private_series = True

    def believe_protocol(self) -> None:
        """Has `allows_private_series` count for a minute, also if it is false."""
        self._protocol_known_until = monotonic() + _PROTOCOL_SECONDS

    def check_private_write(self) -> None:
        """Raises PRIVACY_NEEDS_TLS if nodes would refuse a private write."""
        if not self.takes_private_writes:
            raise LedgerError(Code.PRIVACY_NEEDS_TLS)

    def is_own(self, endpoint: Endpoint) -> bool:
        """Returns whether a node belongs to the member of this client's identity."""
        return self.identity is not None and self.nodes.member_of(endpoint) == self.identity.member

    def trusts(self, endpoint: Endpoint) -> bool:
        """Returns whether a node may see any value, and is believed about what is private.

        A client without a profile has chosen not to authenticate nodes, so it cannot tell them
        apart. It reaches only a devnet without TLS, which takes no private writes.
        """
        if self.profile is None or self.is_own(endpoint):
            return True
        return self.nodes.member_of(endpoint) in self.profile.trust

    def spare(self, endpoint: Endpoint) -> None:
        """Notes that a node has failed, or is late."""
        self._spared_until[endpoint] = monotonic() + _SPARED_SECONDS

    def spares(self, endpoint: Endpoint) -> bool:
        """Returns whether a node has just failed."""
        return self._spared_until.get(endpoint, 0.0) > monotonic()

    def seconds(self, timeout_seconds: float | None) -> float:
        """Returns a call's own timeout, or else the default."""
        return self.timeout_seconds if timeout_seconds is None else timeout_seconds

    def attempts(self, timeout_seconds: float | None) -> Attempts:
        """Returns the attempts for one request, limited by `timeout_seconds`."""
        return Attempts(self.nodes, Deadline(self.seconds(timeout_seconds)))

    async def ask[Answer](
        self,
        call: Callable[[RemoteNode, float], Awaitable[Answer]],
        timeout_seconds: float | None = None,
    ) -> Answer:
        """Tries `call` at node after node, whatever height each has reached."""
        return await self.attempts(timeout_seconds).run(call)

    async def read[Answer](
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

    async def linearize(self, timeout_seconds: float | None) -> int:
        """Raises the seen height to one that a majority confirms as the newest, and returns it."""

        async def attempt(node: RemoteNode, seconds: float) -> int:
            request = ledger_service_pb2.GetReadHeightRequest()
            height = (await node.ledger.GetReadHeight(request, timeout=seconds)).height
            self.seen.claim(height, node.endpoint)
            return height

        return await self.ask(attempt, timeout_seconds)

    async def _catch_up(self, node: RemoteNode, deadline: Deadline) -> None:
        # The last poll gets the same timeout as the first, so a slow link does not look lost.
        catch_up_deadline = Deadline(min(deadline.remaining, _CATCH_UP_SECONDS))
        min_height = self.seen.height
        while self.nodes.reached(node) < min_height:
            timeout = min(deadline.remaining, LATE_SECONDS)
            request = ledger_service_pb2.GetHeadRequest()
            height = (await node.ledger.GetHead(request, timeout=timeout)).height
            self.nodes.note_reached(node, height)
            min_height = min(min_height, self.seen.height)
            if height < min_height:
                if catch_up_deadline.remaining <= _CATCH_UP_POLL_SECONDS:
                    detail = f"{node.address} is at {height}, not yet at {min_height}"
                    await self._check_seen_height(node)
                    raise LedgerError(Code.HEIGHT_NOT_REACHED, detail)
                await asyncio.sleep(_CATCH_UP_POLL_SECONDS)

    async def _check_seen_height(self, node: RemoteNode) -> None:
        """Checks whether the seen height really exists, which needs a leader's confirmation."""
        request = ledger_service_pb2.GetReadHeightRequest()
        claimed = self.seen.height
        newest = (await node.ledger.GetReadHeight(request, timeout=LATE_SECONDS)).height
        if newest < claimed:  # so far only the leader says so
            executed = await confirmed_height(self.nodes, _executed, LATE_SECONDS)
            self.seen.prove(min(claimed, executed))
        if self.seen.height == claimed:  # otherwise a block arrived after the answer
            others = len(self.nodes.members) - 1  # besides the member that claimed more
            member = self.nodes.member_of(node.endpoint)
            self.seen.doubt(member, newest, min(self.nodes.needed, others))

    def note(self, receipt: TransactionReceipt | None, node: RemoteNode) -> None:
        """Records that `node` has executed the receipt's block, and that this client saw it."""
        if receipt is not None:
            self.seen.claim(receipt.height, node.endpoint)
            self.nodes.note_reached(node, receipt.height)


async def _executed(node: RemoteNode, seconds: float) -> tuple[int, None]:
    head = await node.ledger.GetHead(ledger_service_pb2.GetHeadRequest(), timeout=seconds)
    return head.height, None
