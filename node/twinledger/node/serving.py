"""The two ports of a node: one for clients, one for other nodes, with everything they serve."""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Collection
from dataclasses import dataclass
from functools import partial
from typing import Final

from google.protobuf.descriptor import FileDescriptor, ServiceDescriptor
from google.protobuf.message import Message
from grpc_health.v1 import health_pb2
from grpc_reflection.v1alpha import reflection_pb2
from grpc_reflection.v1alpha._async import ReflectionServicer

from twinledger.consortium.identities import identities_at
from twinledger.consortium.rules import MEMBERS_MAX
from twinledger.consortium.storing import find_endorsement, removed_members
from twinledger.ledger.errors import LedgerError
from twinledger.node.assembly import Parts
from twinledger.node.calls.authentication import Door
from twinledger.node.calls.handlers import UNREAD_BYTES, certificate, nothing, service_handler
from twinledger.node.calls.intake import MAX_OPEN_CALLS, Intake
from twinledger.node.calls.methods import ENTRIES, TRANSACTIONS
from twinledger.node.clock import Clock
from twinledger.node.listening.connections import ConnectionWatch, Port
from twinledger.node.listening.ports import ServedPort, Tls, new_server
from twinledger.node.open_files import shares_of
from twinledger.node.resources import Resources
from twinledger.node.services.consortium_service import ConsortiumService
from twinledger.node.services.health_service import HealthService
from twinledger.node.services.ledger_service import LedgerService
from twinledger.node.services.operator_service import OperatorService
from twinledger.node.services.peer_proofs import PeerProofs
from twinledger.node.services.peer_service import PeerService
from twinledger.node.services.proving import Proving
from twinledger.node.services.twin_service import TwinService
from twinledger.node.services.updates import Updates
from twinledger.node.snapshots.backup import BackupSender
from twinledger.proofs.building.change_paths import ChangePaths
from twinledger.v1 import (
    consortium_service_pb2,
    ledger_service_pb2,
    operator_service_pb2,
    peer_service_pb2,
    twin_service_pb2,
)

_CLIENT_GRACE_S: Final = 2.0
_PEER_GRACE_S: Final = 0.1
"""Streams between nodes never end by themselves."""

_REQUEST_BYTES_EACH: Final = 64 << 20
"""For the open requests of one identity, or of one node."""
_CLIENT_REQUEST_BYTES: Final = 1 << 30
_PEER_UNREAD_BYTES: Final = 4 << 20
"""A batch of the leader's is on its way while the one before it is read, however far the nodes."""
_PEER_CALLS: Final = 32
"""Of one node. It has one stream to each other, and asks a few things besides."""
_CERTIFICATES: Final = 2 * MEMBERS_MAX
"""By which nodes may call; a record holds one or two."""
_NETWORKS: Final = 16
"""Of strangers, for each of which a part is kept."""
_STRANGERS_MESSAGE_S: Final = 5.0
"""A question for health comes in one piece with its call."""
_TRY_AGAIN_S: Final = 5.0

logger = logging.getLogger(__name__)


def _client_intake(door: Door) -> Intake:
    """Share the port between members, and in each between its admins and its other identities."""
    return Intake(
        TRANSACTIONS,
        bytes_each=_REQUEST_BYTES_EACH,
        bytes_all=_CLIENT_REQUEST_BYTES,
        parties=lambda: 2 * len(door.consortium().members),
    )


def _health_intake() -> Intake:
    """Bound what strangers may have open, so that it takes nothing from those who are known."""
    return Intake(
        TRANSACTIONS,
        bytes_each=8 * TRANSACTIONS,
        bytes_all=128 * TRANSACTIONS,
        parties=lambda: _NETWORKS,
        calls_each=64,
        calls_all=1024,
        message_s=_STRANGERS_MESSAGE_S,
    )


def _peer_intake() -> Intake:
    """Give every node a share that no other can take."""
    return Intake(
        ENTRIES,
        bytes_each=_REQUEST_BYTES_EACH,
        bytes_all=_CERTIFICATES * _REQUEST_BYTES_EACH,
        parties=lambda: _CERTIFICATES,
        calls_each=_PEER_CALLS,
        calls_all=_CERTIFICATES * _PEER_CALLS,
    )


class Ports:
    """Both servers; open from `open` to `close`."""

    def __init__(self, resources: Resources, parts: Parts) -> None:
        """Register every service; no port is open yet."""
        self._foundation = resources
        addresses = resources.configuration.listen
        self.shares = shares = shares_of(resources.configuration.connections)
        for_clients = Port.at("clients", addresses.client, shares.clients, shares.address_percent)
        for_peers = Port.at(
            "peers", addresses.peer, shares.peers, shares.address_percent, for_nodes=True
        )
        self.connections = ConnectionWatch((for_clients, for_peers), resources.records.note_flood)
        let_in = self.connections.let_in
        self.door = door = _door(resources, parts.replica.clock)
        services = _client_services(resources, parts, self.connections)
        files = [*services, reflection_pb2.DESCRIPTOR, health_pb2.DESCRIPTOR]
        names = [_service(file).full_name for file in files]
        services[reflection_pb2.DESCRIPTOR] = Reflection(ReflectionServicer(names))
        self._intake = intake = _client_intake(door)
        client_handlers = [
            service_handler(
                _service(file), implementation, intake, let_in, nothing, door, parts.readers
            )
            for file, implementation in services.items()
        ]
        self._health = HealthService(frozenset(["", *names]))
        health = _service(health_pb2.DESCRIPTOR)
        client_handlers.append(
            service_handler(health, self._health, _health_intake(), _still_a_stranger)
        )
        peer_service = _peer_service(resources, parts)
        peer_handler = service_handler(
            _service(peer_service_pb2.DESCRIPTOR),
            peer_service,
            _peer_intake(),
            let_in,
            certificate,
            blame=peer_service.refused,
        )
        self._clients = ServedPort(
            for_clients,
            addresses.client,
            partial(
                new_server,
                TRANSACTIONS,
                UNREAD_BYTES,
                MAX_OPEN_CALLS // 4,
                for_clients.most_at_host,
                client_handlers,
            ),
            self._client_tls,
            _CLIENT_GRACE_S,
        )
        self._peers = ServedPort(
            for_peers,
            addresses.peer,
            partial(
                new_server,
                ENTRIES,
                _PEER_UNREAD_BYTES,
                _PEER_CALLS,
                for_peers.most_at_host,
                [peer_handler],
            ),
            self._peer_tls,
            _PEER_GRACE_S,
        )
        self._credentials_changed = asyncio.Event()

    async def open(self) -> None:
        """Open both ports.

        Raises:
            LedgerError: ADDRESS_IN_USE.
        """
        try:
            await self._peers.open()
            await self._clients.open()
        except LedgerError:
            await self.close()
            raise

    def credentials_changed(self) -> None:
        """Note that the node's records or its own certificates are others than before."""
        self._credentials_changed.set()

    async def keep_credentials(self) -> None:
        """Have both ports use new credentials; all changes during an update make one more."""
        while True:
            await self._credentials_changed.wait()
            self._credentials_changed.clear()
            await asyncio.gather(self._update(self._peers), self._update(self._clients))

    async def _update(self, served: ServedPort) -> None:
        try:
            await served.update()
        except (LedgerError, OSError) as error:
            fields = {"port": served.port.name, "reason": str(error)}
            logger.warning("a port keeps its previous credentials", extra=fields)
            self._credentials_changed.set()
            await asyncio.sleep(_TRY_AGAIN_S)

    def _client_tls(self) -> Tls | None:
        """Clients sign what they send: they need no certificate."""
        records = self._foundation.records
        return None if records.insecure else Tls.of(records.shown(self._foundation.held.held))

    def _peer_tls(self) -> Tls | None:
        records = self._foundation.records
        own = records.shown_to_peers(self._foundation.held.held)
        return None if records.insecure else Tls.of(own, records.roots())

    def executed(self, written: Collection[bytes]) -> None:
        """Close the open calls of identities from which a block has taken rights."""
        for identity in identities_at(written):
            self._intake.look_again(identity)
        for member in removed_members(written):
            for caller in self._intake.callers:
                if str(caller).startswith(f"{member}/"):
                    self._intake.look_again(caller)

    def leave(self) -> None:
        """Tell whoever asks for this node's health that it is going."""
        self._health.leave()

    async def close(self) -> None:
        """Close both ports; calls of clients have a moment to end."""
        await asyncio.gather(self._clients.close(), self._peers.close())


def _still_a_stranger(_peer: str, _count: int) -> None:
    """Whoever asks for health has not said who it is."""


def _service(file: FileDescriptor) -> ServiceDescriptor:
    (service,) = file.services_by_name.values()
    return service


def _door(resources: Resources, clock: Clock) -> Door:
    folder = resources.folder
    return Door(
        resources.stores.chain,
        folder.chain_id,
        folder.node_id,
        resources.member,
        clock,
        known_height=resources.records.known_height,
    )


@dataclass(frozen=True, slots=True)
class Reflection:
    """gRPC's reflection, behind the same door as everything else."""

    servicer: ReflectionServicer

    async def server_reflection_info(
        self, requests: AsyncIterator[Message]
    ) -> AsyncIterator[Message]:
        """Tell what services there are."""
        async for response in self.servicer.ServerReflectionInfo(requests, None):
            yield response


def _client_services(
    resources: Resources, parts: Parts, connections: ConnectionWatch
) -> dict[FileDescriptor, object]:
    chain = resources.stores.chain
    chain_id = resources.folder.chain_id
    paths = ChangePaths(
        resources.stores.heads, resources.genesis.body, partial(find_endorsement, chain)
    )
    return {
        ledger_service_pb2.DESCRIPTOR: LedgerService(
            submission=parts.submission,
            feed=parts.feed,
            chain=chain,
            chain_id=chain_id,
            reads=parts.reads,
            heads=parts.heads,
            proving=Proving(chain, parts.heads, paths),
            readers=parts.readers,
        ),
        twin_service_pb2.DESCRIPTOR: TwinService(
            chain, Updates(chain), parts.feed, parts.watchers, parts.readers
        ),
        consortium_service_pb2.DESCRIPTOR: ConsortiumService(chain, chain_id),
        operator_service_pb2.DESCRIPTOR: OperatorService(
            resources=resources,
            replica=parts.replica,
            pool=parts.pool,
            feed=parts.feed,
            monitors=parts.monitors,
            connections=connections,
            heads=parts.heads,
            backing_up=_backing_up(resources),
            started_s=time.monotonic(),
        ),
    }


def _backing_up(resources: Resources) -> BackupSender:
    folder = resources.folder
    return BackupSender(resources.stores, folder.snapshots, folder.genesis)


def _peer_service(resources: Resources, parts: Parts) -> PeerService:
    return PeerService(
        resources=resources,
        replica=parts.replica,
        submission=parts.submission,
        heads=parts.heads,
        proofs=PeerProofs(resources.stores.chain, resources.stores.heads),
        called=parts.monitors.leader.received,
        thread=parts.threads.peers,
        readers=parts.readers,
    )
