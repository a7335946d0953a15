"""The state that the parts of one client share: its nodes, chain, identity and seen height."""

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from time import monotonic
from typing import Final

from twinledger.client.connection.all_members import confirmed_height
from twinledger.client.connection.attempts import LATE_SECONDS, Attempts, Deadline
from twinledger.client.connection.ledger_time import LedgerTime
from twinledger.client.connection.nodes import Endpoint, Nodes, RemoteNode
from twinledger.client.connection.public_paths import PublicPaths
from twinledger.client.connection.reporters import Reporters
from twinledger.client.connection.shared_streams import SharedStreams
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.consortium.governance.protocol import Protocol
from twinledger.credentials.identity import Identity
from twinledger.credentials.profile import Profile
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import DEFAULT_LIMITS, Limits
from twinledger.v1 import ledger_service_pb2

TIMEOUT_SECONDS: Final = 30.0
"""The default timeout of a call."""

_LEFT_SECONDS: Final = 60.0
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
    must not wait for more, or a client that keeps writing would never finish a read.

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
            sources = [name for name, each in self._claimed.items() if each == self.height]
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
        limits: Those at the newest certified head or, without one, as a node reports them.
        streams: The streams that its concurrent submissions share.
        public_paths: The paths whose plain values any node may get.
        owners: The member at each address, for nodes whose ids it does not know.
        expects_protocol_3: Whether the user has said that it is agreed.
        reporters: The members that have ever said so.
        has_warned_of_lone_word: Whether the user knows that one of them alone was believed.
        needs_protocol: Whether a writer relies on that, so that a denial is renewed ahead.
        own_forwards: Whether transactions go to the own member's node first; see ``disclosure``.
        begun_series: Series, each with its twin, that are known to have public samples.
        spared: Until when a node is asked last about private series, by the monotonic clock.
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
    public_paths: PublicPaths = field(default_factory=PublicPaths)
    tasks: set[asyncio.Task[None]] = field(default_factory=set)
    """Reads that several calls share. They end with the client."""
    owners: dict[str, str] = field(default_factory=dict)
    expects_protocol_3: bool = field(
        default_factory=lambda: os.environ.get("TWINLEDGER_EXPECT_PROTOCOL_3", "") not in ("", "0")
    )
    reporters: Reporters = field(default_factory=Reporters)
    has_warned_of_lone_word: bool = False
    needs_protocol: bool = False
    own_forwards: bool = False
    begun_series: set[tuple[str, str]] = field(default_factory=set)
    spared: dict[Endpoint, float] = field(default_factory=dict)
    _protocol_known_until: float = 0.0
    _forwards_from: float = 0.0

    @property
    def has_protocol_3(self) -> bool:
        """Whether the user or any node has said that it is agreed. It stays true."""
        return self.expects_protocol_3 or bool(self.reporters.members)

    def knows_protocol(self) -> bool:
        """Returns whether `has_protocol_3` needs no question."""
        return self.has_protocol_3 or monotonic() < self._protocol_known_until

    def note_protocol(self, source: Endpoint, record: bytes, *, is_believed: bool = False) -> None:
        """Takes a node's record of the protocol. Its denial counts only if it `is_believed`."""
        if record and Protocol.decode(record).version >= 3:  # noqa: PLR2004
            self.note_reporter(source)
        if is_believed:
            self._protocol_known_until = monotonic() + _PROTOCOL_SECONDS

    def note_reporter(self, source: Endpoint) -> None:
        """Notes that a node has told of protocol 3, or of a private series."""
        self.reporters.add(self.member_of(source))

    def keep_reporters_beside(self, path: Path, *, discovers: bool = True) -> None:
        """Shares the reporters with earlier and later processes."""
        askable = {*map(self.member_of, self.nodes.endpoints)}
        self.reporters.keep_beside(path, self.chain_id, askable, discovers=discovers)

    def forward_through(self, endpoint: Endpoint) -> None:
        """Has a node that has just denied protocol 3 get the transactions, if it is the own one."""
        is_wanted = not self.has_protocol_3 and monotonic() >= self._forwards_from
        self.own_forwards = is_wanted and self.is_own(endpoint)
        if self.own_forwards and not self.nodes.is_named:
            self.nodes.move_to(endpoint)  # another would have to catch up before each read

    def note_left(self, endpoint: Endpoint) -> None:
        """Notes a node that failed a transaction, or is late. It may still answer questions."""
        if self.is_own(endpoint):
            self.own_forwards, self._forwards_from = False, monotonic() + _LEFT_SECONDS

    def is_own(self, endpoint: Endpoint) -> bool:
        """Returns whether a node belongs to the member of this client's identity."""
        return self.identity is not None and self.member_of(endpoint) == self.identity.member

    def member_of(self, endpoint: Endpoint) -> str:
        """Returns a node's member, or its address if that is not known."""
        address = endpoint.address
        return names.owner_of(endpoint.node_id) or self.owners.get(address, address)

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
        request, claimed = ledger_service_pb2.GetReadHeightRequest(), self.seen.height
        newest = (await node.ledger.GetReadHeight(request, timeout=LATE_SECONDS)).height
        if newest < claimed:  # so far only the leader says so
            executed = await confirmed_height(self.nodes, _executed, LATE_SECONDS)
            self.seen.prove(min(claimed, executed))
        if self.seen.height == claimed:  # otherwise a block arrived after the answer
            others = len(self.nodes.owners) - 1  # besides the member that claimed more
            self.seen.doubt(self.nodes.owner(node), newest, min(self.nodes.needed, others))

    def note(self, receipt: TransactionReceipt | None, node: RemoteNode) -> None:
        """Records that `node` has executed the receipt's block, and that this client saw it."""
        if receipt is not None:
            self.seen.claim(receipt.height, node.endpoint)
            self.nodes.note_reached(node, receipt.height)
        is_forgetful = self.reporters.is_unsaved and not self.expects_protocol_3
        if is_forgetful and not all(map(self.is_own, self.nodes.endpoints)):
            self.reporters.warn()  # here, since it does not concern a client that only reads


async def _executed(node: RemoteNode, seconds: float) -> tuple[int, None]:
    head = await node.ledger.GetHead(ledger_service_pb2.GetHeadRequest(), timeout=seconds)
    return head.height, None
