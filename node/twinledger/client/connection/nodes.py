"""The nodes that a client knows and trusts, in the order in which it tries them."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING, Any, Final, cast

import grpc.aio

from twinledger.client.connection.failures import client_closed
from twinledger.client.connection.read_stream import ReadStream
from twinledger.client.connection.read_tokens import ReadTokens, TokenChannel
from twinledger.client.connection.shared_reads import SharedReads
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import owner_of
from twinledger.system.arguments.forks import refuse_if_forked
from twinledger.system.credentials.certificate_bytes import fingerprint
from twinledger.system.credentials.channels import is_connected, open_channel
from twinledger.system.credentials.profile import Profile
from twinledger.system.rpc import cancel_and_wait
from twinledger.v1.consortium_service_pb2_grpc import ConsortiumServiceStub
from twinledger.v1.content_service_pb2_grpc import ContentServiceStub
from twinledger.v1.ledger_service_pb2 import ProveRequest, ProveResponse, TwinClaim
from twinledger.v1.ledger_service_pb2_grpc import LedgerServiceStub
from twinledger.v1.mirror_service_pb2_grpc import MirrorServiceStub
from twinledger.v1.operator_service_pb2_grpc import OperatorServiceStub
from twinledger.v1.twin_service_pb2 import GetTwinRequest, GetTwinResponse
from twinledger.v1.twin_service_pb2_grpc import TwinServiceStub

if TYPE_CHECKING:
    from twinledger.system.credentials import diagnosis
    from twinledger.v1 import segment_service_pb2_grpc as segment_stubs
else:
    diagnosis = deferred("twinledger.system.credentials.diagnosis")
    segment_stubs = deferred("twinledger.v1.segment_service_pb2_grpc")

if TYPE_CHECKING:
    from twinledger.v1.consortium_service_pb2_grpc import ConsortiumServiceAsyncStub
    from twinledger.v1.content_service_pb2_grpc import ContentServiceAsyncStub
    from twinledger.v1.ledger_service_pb2_grpc import LedgerServiceAsyncStub
    from twinledger.v1.mirror_service_pb2_grpc import MirrorServiceAsyncStub
    from twinledger.v1.operator_service_pb2_grpc import OperatorServiceAsyncStub
    from twinledger.v1.twin_service_pb2_grpc import TwinServiceAsyncStub


@frozen
class Endpoint:
    """A node's address, and the certificate that it must present.

    Attributes:
        address: Its client address, host:port.
        certificate: The trusted certificate (DER); None means plaintext.
        node_id: The node's id, if known.
    """

    address: str
    certificate: bytes | None = None
    node_id: str = ""

    @property
    def name(self) -> str:
        """The node's id, or its address if the id is not known."""
        return self.node_id or self.address

    def __str__(self) -> str:
        return f"{self.node_id} at {self.address}" if self.node_id else self.address


HEAD_START_SECONDS: Final = 0.1
"""How long the first node has to connect before others are dialled too. A node that needs less is
near enough, and the others are then spared the work."""

PATIENCE_SECONDS: Final = 3.0
"""The head start of a node that the user chose, however far away it is."""


def needed(members: int) -> int:
    """Returns how many members must agree: more than f, and at least two if there are two."""
    return min(members, max(2, (members - 1) // 3 + 1))


def endpoints_of(profile: Profile) -> list[Endpoint]:
    """Returns the endpoints of a profile's nodes, in the order they are tried.

    A node with two certificates has two endpoints, the newer first.
    """
    return [
        Endpoint(node.client_address, certificate, node.node_id)
        for node in sorted(
            profile.nodes, key=lambda trusted_node: trusted_node.node_id != profile.first_node
        )
        for certificate in ((None,) if profile.insecure else reversed(node.certificates))
    ]


def endpoints_named(name: str, endpoints: Iterable[Endpoint]) -> list[Endpoint]:
    """Returns the endpoints of one node, named by its id or client address.

    Raises:
        LedgerError: NO_SUCH_NODE, listing the known nodes.
    """
    candidates = list(endpoints)
    matching = [
        candidate for candidate in candidates if name in (candidate.node_id, candidate.address)
    ]
    if not matching:
        names = dict.fromkeys(candidate.name for candidate in candidates)
        raise LedgerError(Code.NO_SUCH_NODE, f"{name}; known are {', '.join(names)}")
    return matching


@frozen
class RemoteNode:
    """A node as a client sees it: its endpoint, its channel and the stubs of its services."""

    endpoint: Endpoint
    channel: grpc.aio.Channel
    ledger: "LedgerServiceAsyncStub"
    twins: "TwinServiceAsyncStub"
    consortium: "ConsortiumServiceAsyncStub"
    operator: "OperatorServiceAsyncStub"
    mirror: "MirrorServiceAsyncStub"
    content: "ContentServiceAsyncStub"
    plain_twins: SharedReads[GetTwinRequest, GetTwinResponse]
    proven_twins: SharedReads[TwinClaim, bytes]
    twin_stream: ReadStream[GetTwinRequest, GetTwinResponse]
    proof_stream: ReadStream[ProveRequest, ProveResponse]
    _segments: "Callable[[], segment_stubs.SegmentServiceAsyncStub]"

    @property
    def segments(self) -> "segment_stubs.SegmentServiceAsyncStub":
        """The stub for private series. It is loaded on first use, since few commands need it."""
        return self._segments()

    @property
    def address(self) -> str:
        """Its client address, host:port."""
        return self.endpoint.address

    @classmethod
    def at(cls, endpoint: Endpoint, tokens: ReadTokens) -> "RemoteNode":
        """Opens a channel whose calls carry `tokens`; nothing is sent until the first call.

        Raises:
            LedgerError: BAD_CERTIFICATE.
        """
        channel = open_channel(endpoint.address, endpoint.certificate)
        named = TokenChannel(channel, endpoint.name, tokens)
        stamped = cast("grpc.aio.Channel", named)
        return cls(
            endpoint,
            channel,
            LedgerServiceStub(stamped),
            TwinServiceStub(stamped),
            ConsortiumServiceStub(stamped),
            OperatorServiceStub(stamped),
            MirrorServiceStub(stamped),
            ContentServiceStub(stamped),
            SharedReads(endpoint.address),
            SharedReads(endpoint.address),
            ReadStream(endpoint.address),
            ReadStream(endpoint.address),
            cache(lambda: cast("Any", segment_stubs.SegmentServiceStub(stamped))),
        )

    async def close(self) -> None:
        """Closes its streams of reads and its channel."""
        self.twin_stream.close()
        self.proof_stream.close()
        await self.channel.close(None)


class Nodes:
    """The nodes in the order they are asked. A client stays with the first until it fails."""

    def __init__(self, endpoints: Iterable[Endpoint], tokens: ReadTokens) -> None:
        """`endpoints` are in the order they are tried."""
        refuse_if_forked()
        self._endpoints = list(dict.fromkeys(endpoints))
        if not self._endpoints:
            raise LedgerError(Code.BAD_REQUEST, "a client needs the address of at least one node")
        self._tokens = tokens
        self._open: dict[Endpoint, RemoteNode] = {}
        self._reached: dict[str, int] = {}
        self._members: dict[str, str] = {}
        self._closed = False
        self._original = ""
        self.is_named: bool = True
        """Whether the caller named the node to start with, rather than a profile."""
        self._return_checks = 0
        self._checks_per_return = 1

    @property
    def addresses(self) -> tuple[str, ...]:
        """All known addresses."""
        return tuple(dict.fromkeys(endpoint.address for endpoint in self._endpoints))

    @property
    def endpoints(self) -> Sequence[Endpoint]:
        """All endpoints, in the order they are tried."""
        return tuple(self._endpoints)

    @property
    def signing_seconds(self) -> float:
        """The time that signing tokens for these nodes has taken, which is no node's delay."""
        return self._tokens.signing_seconds + self._tokens.pending_seconds

    @property
    def current(self) -> RemoteNode:
        """The node to use now.

        Raises:
            LedgerError: as `first` does.
        """
        return cast("RemoteNode", self.first())

    def first(self, without: Collection[str] = ()) -> RemoteNode | None:
        """Returns the first node whose address is not in `without`; None if there is none.

        A node with an unusable certificate is skipped, so that it cannot keep the client from the
        others.

        Raises:
            LedgerError: BAD_REQUEST if the client is closed or the process was forked;
                BAD_CERTIFICATE if no node has a usable certificate.
        """
        refuse_if_forked()
        if self._closed:
            raise client_closed()
        for endpoint in self._endpoints:
            if endpoint.address not in without:
                with suppress(LedgerError):
                    return self._opened(endpoint)
        return None if without else self._opened(self._endpoints[0])

    async def connect(self, seconds: float, *, chosen: bool) -> None:
        """Establishes one connection, moves its node to the front, and closes the slower ones.

        If none is established in time, the order stays and the next call reports the reason.

        Args:
            seconds: How long to try.
            chosen: Whether the user chose the order. If so, the nodes are tried one by one;
                otherwise the nearest wins.
        """
        tries: dict[asyncio.Task[bool], Endpoint] = {}
        connected = None
        try:
            async with asyncio.timeout(seconds):
                connected = await self._first_up(tries, chosen)
        except TimeoutError:
            pass
        finally:
            await cancel_and_wait(*tries)
        if connected is not None:
            self.move_to(connected)
            for late in tries.values():
                if late in self._open:
                    await self._open.pop(late).close()

    async def prefer(self, is_better: Callable[[Endpoint], bool]) -> None:
        """Moves to a better node for good, if one connects soon and the caller has named none."""
        if self.is_named or is_better(self.current.endpoint):
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(PATIENCE_SECONDS):
                for endpoint in [*filter(is_better, self._endpoints)]:
                    if await self._connects(endpoint):
                        self.move_to(endpoint)
                        return

    async def return_to_original(self) -> None:
        """Moves the client's original node to the front again, once it accepts a connection.

        Call this periodically. A reachable node may still be faulty, so after each return to it,
        twice as many calls are skipped before the next try.
        """
        if self.current.endpoint.name == self._original:
            return
        self._return_checks += 1
        if self._return_checks < self._checks_per_return:
            return
        for endpoint in [
            endpoint for endpoint in self._endpoints if endpoint.name == self._original
        ]:
            if await self._connects(endpoint):
                self._return_checks, self._checks_per_return = 0, 2 * self._checks_per_return
                self._put_first(endpoint)
                return

    def move_to(self, endpoint: Endpoint) -> None:
        """Makes a node the first, and the one to return to."""
        self._original = endpoint.name
        self._put_first(endpoint)

    def _put_first(self, endpoint: Endpoint) -> None:
        # The ledger may have removed the endpoint while it was being dialled.
        if endpoint in self._endpoints:
            self._endpoints = list(dict.fromkeys([endpoint, *self._endpoints]))

    async def _first_up(
        self, tries: dict[asyncio.Task[bool], Endpoint], chosen: bool
    ) -> Endpoint | None:
        """Dials the first node, soon four more, then sixteen; returns the first that connects."""
        pause, more = (PATIENCE_SECONDS, 1) if chosen else (HEAD_START_SECONDS, 4)
        waiting = self._endpoints.copy()
        count = 1
        while waiting or tries:
            tries |= {
                asyncio.create_task(self._connects(endpoint)): endpoint
                for endpoint in waiting[:count]
            }
            waiting = waiting[count:]
            count = more * count
            ended, _ = await asyncio.wait(
                tries, timeout=pause if waiting else None, return_when=asyncio.FIRST_COMPLETED
            )
            for task in ended:
                endpoint = tries.pop(task)
                if task.result():
                    return endpoint
        return None

    async def _connects(self, endpoint: Endpoint) -> bool:
        try:
            return await is_connected(self._opened(endpoint).channel)
        except LedgerError:
            return False  # its record has an unusable certificate

    def _opened(self, endpoint: Endpoint) -> RemoteNode:
        if endpoint not in self._open:
            self._open[endpoint] = RemoteNode.at(endpoint, self._tokens)
        return self._open[endpoint]

    def by_address(self) -> list[list[RemoteNode]]:
        """Returns the nodes grouped by address, one for each endpoint, in the order tried."""
        refuse_if_forked()
        groups: dict[str, list[RemoteNode]] = {address: [] for address in self.addresses}
        for endpoint in self._endpoints:
            with suppress(LedgerError):  # BAD_CERTIFICATE
                groups[endpoint.address].append(self._opened(endpoint))
        return list(groups.values())

    def only(self, name: str) -> "Nodes":
        """Returns a new `Nodes` with only the endpoints of one node, named by id or address.

        Raises:
            LedgerError: NO_SUCH_NODE, listing the known nodes.
        """
        return Nodes(endpoints_named(name, self._endpoints), self._tokens)

    async def tls_errors(self) -> list[LedgerError | None]:
        """Returns, for every address, the reason why TLS fails there, or None if none is found."""
        expected: dict[str, list[bytes]] = {address: [] for address in self.addresses}
        for endpoint in self._endpoints:
            if endpoint.certificate is not None:
                expected[endpoint.address].append(endpoint.certificate)
        diagnoses = (
            diagnosis.diagnose(address, certificates or None, self._describe_certificate)
            for address, certificates in expected.items()
        )
        return await asyncio.gather(*diagnoses)

    def _describe_certificate(self, certificate: bytes) -> str:
        short = fingerprint(certificate)[:16]
        for endpoint in self._endpoints:
            if endpoint.certificate == certificate:
                return f"the certificate {short} of {endpoint.node_id}"
        return f"the certificate {short}, which this client does not know"

    def learn(self, endpoints: Iterable[Endpoint]) -> None:
        """Appends the endpoints that are not known yet."""
        existing = set(self._endpoints)
        self._endpoints += [
            endpoint for endpoint in dict.fromkeys(endpoints) if endpoint not in existing
        ]

    def follow(self, endpoints: Iterable[Endpoint]) -> None:
        """Replaces the endpoints, keeping the order of those that remain and appending new ones.

        Removed endpoints get no new calls, but running calls continue. A node with a new
        certificate or address keeps its position.
        """
        wanted = dict.fromkeys(endpoints)
        remaining = [endpoint for endpoint in self._endpoints if endpoint in wanted]
        order = {
            endpoint.name: -number for number, endpoint in enumerate(reversed(self._endpoints))
        }
        ordered = sorted(
            dict.fromkeys([*remaining, *wanted]), key=lambda endpoint: order.get(endpoint.name, 1)
        )
        self._endpoints = ordered or self._endpoints

    def learn_members(self, members: Mapping[str, str]) -> None:
        """Records the member of each node of the ledger, by its address."""
        self._members = dict(members)

    def member_of(self, endpoint: Endpoint) -> str:
        """Returns a node's member. If that is unknown, the node counts as a member of its own.

        A node's id begins with its member's name, and the pinned certificate vouches for the id.
        Only a client without a profile has nodes without ids.
        """
        return owner_of(endpoint.node_id) or self._members.get(endpoint.address, endpoint.address)

    @property
    def members(self) -> set[str]:
        """The members that this client can ask."""
        return set(map(self.member_of, self._endpoints))

    @property
    def ledger_members(self) -> set[str]:
        """The members that have a node on the ledger; none before `learn_members`."""
        return set(self._members.values())

    @property
    def needed(self) -> int:
        """How many members must agree, capped by the number that this client can ask."""
        known = len(self.members)
        return min(known, needed(len(self.ledger_members) or known))

    def reached(self, node: RemoteNode) -> int:
        """Returns the height that `node` is known to have executed."""
        return self._reached.get(node.address, 0)

    def note_reached(self, node: RemoteNode, height: int) -> None:
        """Remembers that `node` has executed `height`."""
        self._reached[node.address] = max(height, self.reached(node))

    def demote(self, node: RemoteNode) -> None:
        """Moves `node` to the end of the order, so it is asked again only after all others."""
        # After a restart, a node may have to execute blocks again that it had executed before.
        self._reached.pop(node.address, None)
        if node.endpoint in self._endpoints:
            self._endpoints.remove(node.endpoint)
            self._endpoints.append(node.endpoint)

    async def close(self) -> None:
        """Closes every channel permanently."""
        self._closed = True
        self._tokens.close()
        for node in self._open.values():
            await node.close()
        self._open.clear()
