"""The nodes a client knows and trusts, and the one it talks to now."""

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, cast

import grpc.aio

from twinledger.client.connection.read_tokens import ReadTokens, TokenChannel
from twinledger.credentials.certificates import fingerprint
from twinledger.credentials.channels import is_connected, open_channel
from twinledger.credentials.diagnosis import diagnose
from twinledger.credentials.profile import Profile
from twinledger.ledger.errors import Code, LedgerError
from twinledger.v1.consortium_service_pb2_grpc import ConsortiumServiceStub
from twinledger.v1.ledger_service_pb2_grpc import LedgerServiceStub
from twinledger.v1.operator_service_pb2_grpc import OperatorServiceStub
from twinledger.v1.twin_service_pb2_grpc import TwinServiceStub

if TYPE_CHECKING:
    from twinledger.v1.consortium_service_pb2_grpc import ConsortiumServiceAsyncStub
    from twinledger.v1.ledger_service_pb2_grpc import LedgerServiceAsyncStub
    from twinledger.v1.operator_service_pb2_grpc import OperatorServiceAsyncStub
    from twinledger.v1.twin_service_pb2_grpc import TwinServiceAsyncStub


@dataclass(frozen=True, slots=True)
class Endpoint:
    """Where a node is and what it must show.

    Attributes:
        address: Its client address, host:port.
        certificate: The certificate (DER) that is trusted there; None means plaintext.
        node_id: The node's id, as far as it is known.
    """

    address: str
    certificate: bytes | None = None
    node_id: str = ""

    @property
    def name(self) -> str:
        """What tells the node from others: its id, or its address while that is not known."""
        return self.node_id or self.address

    def __str__(self) -> str:
        return f"{self.node_id} at {self.address}" if self.node_id else self.address


HEAD_START_SECONDS: Final = 0.1
"""How long the first node has for a connection before others are dialled as well. One that needs
less is near enough, and then nobody else has work from it."""

PATIENCE_SECONDS: Final = 3.0
"""The same for a node that somebody chose, however far it is."""


def needed(members: int) -> int:
    """The members that must say the same: more than may lie, and two where there are two."""
    return min(members, max(2, (members - 1) // 3 + 1))


def endpoints_of(profile: Profile) -> list[Endpoint]:
    """The ways to the nodes of a profile, in the order they are tried.

    A node with two certificates has two, the newer first.
    """
    return [
        Endpoint(node.client_address, certificate, node.node_id)
        for node in sorted(profile.nodes, key=lambda each: each.node_id != profile.first_node)
        for certificate in ((None,) if profile.insecure else reversed(node.certificates))
    ]


def endpoints_named(name: str, endpoints: Iterable[Endpoint]) -> list[Endpoint]:
    """Those that lead to one node, by its id or client address.

    Raises:
        LedgerError: NO_SUCH_NODE, naming those there are.
    """
    known = list(endpoints)
    ways = [each for each in known if name in (each.node_id, each.address)]
    if not ways:
        names = dict.fromkeys(each.name for each in known)
        raise LedgerError(Code.NO_SUCH_NODE, f"{name}; known are {', '.join(names)}")
    return ways


@dataclass(frozen=True, slots=True)
class RemoteNode:
    """One node as a client sees it: where it is and its services."""

    endpoint: Endpoint
    channel: grpc.aio.Channel
    ledger: "LedgerServiceAsyncStub"
    twins: "TwinServiceAsyncStub"
    consortium: "ConsortiumServiceAsyncStub"
    operator: "OperatorServiceAsyncStub"

    @property
    def address(self) -> str:
        """Its client address, host:port."""
        return self.endpoint.address

    @classmethod
    def at(cls, endpoint: Endpoint, tokens: ReadTokens) -> "RemoteNode":
        """The node there, called with `tokens`; nothing is sent until the first call.

        Raises:
            LedgerError: BAD_CERTIFICATE.
        """
        channel = open_channel(endpoint.address, endpoint.certificate)
        named = TokenChannel(channel, endpoint.name, tokens)
        stamped = cast("grpc.aio.Channel", named)
        return cls(
            endpoint,
            channel,
            # The generated classes serve both kinds of channel; only their types are two.
            cast("LedgerServiceAsyncStub", LedgerServiceStub(stamped)),
            cast("TwinServiceAsyncStub", TwinServiceStub(stamped)),
            cast("ConsortiumServiceAsyncStub", ConsortiumServiceStub(stamped)),
            cast("OperatorServiceAsyncStub", OperatorServiceStub(stamped)),
        )


class Nodes:
    """Nodes in the order they are asked. A client stays with the first until that fails it."""

    def __init__(self, endpoints: Iterable[Endpoint], tokens: ReadTokens) -> None:
        """`endpoints` in the order they are tried."""
        self._endpoints = list(dict.fromkeys(endpoints))
        if not self._endpoints:
            raise LedgerError(Code.BAD_REQUEST, "a client needs the address of at least one node")
        self._tokens = tokens
        self._open: dict[Endpoint, RemoteNode] = {}
        self._reached: dict[str, int] = {}
        self._members: dict[str, str] = {}
        self._closed = False
        self._begun = ""
        self._looks = 0
        self._looks_wanted = 1

    @property
    def addresses(self) -> tuple[str, ...]:
        """Every address known."""
        return tuple(dict.fromkeys(endpoint.address for endpoint in self._endpoints))

    @property
    def endpoints(self) -> Sequence[Endpoint]:
        """Every way to a node, in the order they are tried."""
        return tuple(self._endpoints)

    @property
    def current(self) -> RemoteNode:
        """The node to talk to now.

        Raises:
            LedgerError: as `first` does.
        """
        return cast("RemoteNode", self.first())

    def first(self, without: Collection[str] = ()) -> RemoteNode | None:
        """The first node whose address is not in `without`; None when there is no other.

        A node whose record has an unusable certificate is passed over: it must not keep a client
        from the others.

        Raises:
            LedgerError: BAD_REQUEST when the client has been closed; BAD_CERTIFICATE when no node
                has another.
        """
        if self._closed:
            raise LedgerError(Code.BAD_REQUEST, "this client has been closed")
        for endpoint in self._endpoints:
            if endpoint.address not in without:
                with suppress(LedgerError):
                    return self._opened(endpoint)
        return None if without else self._opened(self._endpoints[0])

    async def connect(self, seconds: float, *, chosen: bool) -> None:
        """Brings a connection up, puts its node first, and closes those that came too late.

        When none comes up in time the order stays, and the next call says why.

        Args:
            seconds: How long to try.
            chosen: Whether somebody chose the order. Then the nodes are tried one by one; else the
                nearest is looked for.
        """
        tries: dict[asyncio.Task[bool], Endpoint] = {}
        found = None
        try:
            async with asyncio.timeout(seconds):
                found = await self._first_up(tries, chosen)
        except TimeoutError:
            pass
        finally:
            for task in tries:
                task.cancel()
            await asyncio.gather(*tries, return_exceptions=True)
        if found is not None:
            self._begun = found.name
            self._put_first(found)
            for late in tries.values():
                if late in self._open:
                    await self._open.pop(late).channel.close(None)

    async def go_back(self) -> None:
        """Puts the node first again that the client began with, once a connection to it comes up.

        To be called now and then. One that is up may still be no good: each time that it is left
        again, twice as many calls pass until the next try.
        """
        if self.current.endpoint.name == self._begun:
            return
        self._looks += 1
        if self._looks < self._looks_wanted:
            return
        for way in [each for each in self._endpoints if each.name == self._begun]:
            if await self._connects(way):
                self._looks, self._looks_wanted = 0, 2 * self._looks_wanted
                self._put_first(way)
                return

    def _put_first(self, endpoint: Endpoint) -> None:
        # While it was dialled the ledger may have given it up.
        if endpoint in self._endpoints:
            self._endpoints = list(dict.fromkeys([endpoint, *self._endpoints]))

    async def _first_up(
        self, tries: dict[asyncio.Task[bool], Endpoint], chosen: bool
    ) -> Endpoint | None:
        """Dials the first node, a moment later four more, then sixteen, as long as none is up."""
        pause, more = (PATIENCE_SECONDS, 1) if chosen else (HEAD_START_SECONDS, 4)
        waiting, count = self._endpoints.copy(), 1
        while waiting or tries:
            tries |= {asyncio.create_task(self._connects(each)): each for each in waiting[:count]}
            waiting, count = waiting[count:], more * count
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
        """Every node, by the ways to it in the order they are tried."""
        found: dict[str, list[RemoteNode]] = {address: [] for address in self.addresses}
        for endpoint in self._endpoints:
            with suppress(LedgerError):  # BAD_CERTIFICATE
                found[endpoint.address].append(self._opened(endpoint))
        return list(found.values())

    def only(self, name: str) -> "Nodes":
        """Nothing but the ways to one node, by its id or client address.

        Raises:
            LedgerError: NO_SUCH_NODE, naming those there are.
        """
        return Nodes(endpoints_named(name, self._endpoints), self._tokens)

    async def mistakes(self) -> list[LedgerError | None]:
        """For every address: what keeps TLS from working there, if that can be told."""
        expected: dict[str, list[bytes]] = {address: [] for address in self.addresses}
        for endpoint in self._endpoints:
            if endpoint.certificate is not None:
                expected[endpoint.address].append(endpoint.certificate)
        looks = (
            diagnose(address, certificates or None, self._whose)
            for address, certificates in expected.items()
        )
        return await asyncio.gather(*looks)

    def _whose(self, certificate: bytes) -> str:
        short = fingerprint(certificate)[:16]
        for endpoint in self._endpoints:
            if endpoint.certificate == certificate:
                return f"the certificate {short} of {endpoint.node_id}"
        return f"the certificate {short}, which this client does not know"

    def learn(self, endpoints: Iterable[Endpoint]) -> None:
        """Adds what is not known yet, behind what is."""
        known = set(self._endpoints)
        self._endpoints += [each for each in dict.fromkeys(endpoints) if each not in known]

    def follow(self, endpoints: Iterable[Endpoint]) -> None:
        """Keeps to these from now on: forgets what is not among them, adds what is new behind.

        What is forgotten is not called any more; calls that are under way end as they end. A node
        with a new certificate or address stays where it was.
        """
        wanted = dict.fromkeys(endpoints)
        kept = [each for each in self._endpoints if each in wanted]
        order = {each.name: -number for number, each in enumerate(reversed(self._endpoints))}
        follow = sorted(dict.fromkeys([*kept, *wanted]), key=lambda each: order.get(each.name, 1))
        self._endpoints = follow or self._endpoints

    def learn_members(self, members: Mapping[str, str]) -> None:
        """Whose the nodes are, by address."""
        self._members = dict(members)

    def owner(self, node: RemoteNode) -> str:
        """The member whose node it is; where that is not known, each node is its own."""
        return self._members.get(node.address, node.address)

    @property
    def owners(self) -> set[str]:
        """The members that this client can ask."""
        return {self._members.get(address, address) for address in self.addresses}

    @property
    def needed(self) -> int:
        """How many members must say the same; all that this client can ask, if they are fewer."""
        known = len(self.owners)
        return min(known, needed(len(set(self._members.values())) or known))

    def reached(self, node: RemoteNode) -> int:
        """The height that `node` is known to have executed."""
        return self._reached.get(node.address, 0)

    def note_reached(self, node: RemoteNode, height: int) -> None:
        """Remembers that `node` has executed `height`."""
        self._reached[node.address] = max(height, self.reached(node))

    def leave(self, node: RemoteNode) -> None:
        """Puts `node` behind all others: it is asked again when they have failed."""
        # A node that comes back after a restart may execute again what it had executed before.
        self._reached.pop(node.address, None)
        if node.endpoint in self._endpoints:
            self._endpoints.remove(node.endpoint)
            self._endpoints.append(node.endpoint)

    async def close(self) -> None:
        """Closes every channel, for good."""
        self._closed = True
        for node in self._open.values():
            await node.channel.close(None)
        self._open.clear()
