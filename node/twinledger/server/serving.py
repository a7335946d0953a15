"""Step 3 of a node's start: puts the services on the port for clients and the port for peers."""

import asyncio
import logging
import time
from collections.abc import Collection
from dataclasses import replace
from functools import partial
from typing import Final

from twinledger.core.consortium.identities import identities_at
from twinledger.core.consortium.rules import MEMBERS_MAX
from twinledger.core.consortium.storing import find_endorsement, removed_members
from twinledger.core.ledger.errors import LedgerError, summary_of
from twinledger.core.proofs.building.change_paths import ChangePaths
from twinledger.server.assembly import Components
from twinledger.server.calls.admission_control import MAX_OPEN_CALLS, AdmissionControl
from twinledger.server.calls.authentication import Authenticator
from twinledger.server.calls.handlers import UNREAD_BYTES, Admission, service_handler
from twinledger.server.calls.methods import TRANSACTIONS, Service
from twinledger.server.listening.connections import ConnectionWatch, Port
from twinledger.server.listening.ports import ServedPort, Tls, new_server
from twinledger.server.open_files import shares_of
from twinledger.server.resources import Resources
from twinledger.server.segments.reading.source import SeriesReads
from twinledger.server.services.consortium_service import ConsortiumService
from twinledger.server.services.content_service import ContentService
from twinledger.server.services.health_service import HealthService, ReflectionService
from twinledger.server.services.holder_service import HolderService
from twinledger.server.services.ledger_service import LedgerService
from twinledger.server.services.mirror_service import MirrorService
from twinledger.server.services.operator_service import OperatorService
from twinledger.server.services.peer_proofs import PeerProofs
from twinledger.server.services.peer_service import ENTRIES, PeerService
from twinledger.server.services.proving import ClaimProver
from twinledger.server.services.segment_service import SegmentService
from twinledger.server.services.twin_service import TwinService
from twinledger.server.services.updates import Updates
from twinledger.server.setup_faults import setup_warnings
from twinledger.server.snapshots.backup import BackupSender

_CLIENT_GRACE_S: Final = 2.0
_PEER_GRACE_S: Final = 0.1
"""Streams between nodes never end by themselves."""

_REQUEST_BYTES_EACH: Final = 64 << 20
"""The limit for the open requests of one identity or one node."""
_CLIENT_REQUEST_BYTES: Final = 1 << 30
_PEER_UNREAD_BYTES: Final = 4 << 20
"""Lets the leader's next batch travel while the previous one is read, however far the nodes are."""
_PEER_CALLS: Final = 32
"""The open calls of one peer: its one stream, and a few requests beside it."""
_CERTIFICATES: Final = 2 * MEMBERS_MAX
"""The most certificates with which peers can call: a node's record holds one or two."""
_NETWORKS: Final = 16
"""The number of networks of unauthenticated callers for which a share is reserved."""
_HEALTH_MESSAGE_S: Final = 5.0
"""The deadline for a health request, which normally arrives together with its call."""
_TRY_AGAIN_S: Final = 5.0

logger = logging.getLogger(__name__)


def _client_admission(authenticator: Authenticator) -> AdmissionControl:
    """Returns limits that share the port between members' admins and other identities."""
    return AdmissionControl(
        TRANSACTIONS,
        bytes_each=_REQUEST_BYTES_EACH,
        bytes_all=_CLIENT_REQUEST_BYTES,
        parties=lambda: 2 * len(authenticator.consortium().members),
    )


def _health_admission() -> AdmissionControl:
    """Returns separate limits for unauthenticated calls, so they cannot crowd out others."""
    return AdmissionControl(
        TRANSACTIONS,
        bytes_each=8 * TRANSACTIONS,
        bytes_all=128 * TRANSACTIONS,
        parties=lambda: _NETWORKS,
        calls_each=64,
        calls_all=1024,
        message_s=_HEALTH_MESSAGE_S,
    )


def _peer_admission() -> AdmissionControl:
    """Returns limits that give every peer a share that no other peer can use."""
    return AdmissionControl(
        ENTRIES,
        bytes_each=_REQUEST_BYTES_EACH,
        bytes_all=_CERTIFICATES * _REQUEST_BYTES_EACH,
        parties=lambda: _CERTIFICATES,
        calls_each=_PEER_CALLS,
        calls_all=_CERTIFICATES * _PEER_CALLS,
    )


class Ports:
    """The two gRPC ports of a node. They listen from `open` until `close`."""

    def __init__(self, resources: Resources, components: Components) -> None:
        """Registers every service. No port is open yet."""
        self._resources = resources
        addresses = resources.configuration.listen
        self.shares = shares = shares_of(resources.configuration.connections)
        for_clients = Port.at("clients", addresses.client, shares.clients, shares.address_percent)
        for_peers = Port.at(
            "peers", addresses.peer, shares.peers, shares.address_percent, for_nodes=True
        )
        self.connections = ConnectionWatch((for_clients, for_peers), resources.records.note_flood)
        self.authenticator = _authenticator(resources, components)
        self._admission = _client_admission(self.authenticator)

        self.operator = _operator_service(resources, components, self.connections)
        services = [*_client_services(resources, components), self.operator]
        protos = [service.DESCRIPTOR for service in services]
        protos += ReflectionService.DESCRIPTOR, HealthService.DESCRIPTOR
        names = [proto.full_name for proto in protos]
        self.health = HealthService(frozenset(["", *names]), components.readiness.obstacles)
        self._clients = self._client_port(
            for_clients, [*services, ReflectionService(names)], components
        )
        self._peers = self._peer_port(for_peers, components)
        self._credentials_changed = asyncio.Event()

    def _client_port(
        self, port: Port, services: list[Service], components: Components
    ) -> ServedPort:
        identities = Admission(
            control=self._admission,
            authenticator=self.authenticator,
            readers=components.readers,
            expect_bytes=self.connections.expect_bytes,
            on_refusal=None,
        )
        anyone = Admission(
            control=_health_admission(),
            authenticator=None,
            readers=None,
            expect_bytes=None,
            on_refusal=None,
        )
        handlers = [service_handler(service, identities) for service in services]
        server = partial(
            new_server,
            message_bytes=TRANSACTIONS,
            unread_bytes=UNREAD_BYTES,
            calls=MAX_OPEN_CALLS // 4,
            connections=port.most_at_host,
            handlers=[*handlers, service_handler(self.health, anyone)],
        )
        address = self._resources.configuration.listen.client
        return ServedPort(port, address, server, self._client_tls, _CLIENT_GRACE_S)

    def _peer_port(self, port: Port, components: Components) -> ServedPort:
        service = _peer_service(self._resources, components)
        peers = Admission(
            control=_peer_admission(),
            authenticator=None,
            readers=None,
            expect_bytes=self.connections.expect_bytes,
            on_refusal=service.refused,
        )
        # Limits of their own, so that transfers never take the room of a peer's votes.
        holders = replace(peers, control=_peer_admission())
        content = HolderService(
            self._resources, components.holdings, components.transfers, components.segments
        )
        server = partial(
            new_server,
            message_bytes=ENTRIES,
            unread_bytes=_PEER_UNREAD_BYTES,
            calls=_PEER_CALLS,
            connections=port.most_at_host,
            handlers=[service_handler(service, peers), service_handler(content, holders)],
        )
        address = self._resources.configuration.listen.peer
        return ServedPort(port, address, server, self._peer_tls, _PEER_GRACE_S)

    async def open(self) -> None:
        """Opens both ports.

        Raises:
            LedgerError: ADDRESS_IN_USE, CONFIG_INVALID.
        """
        try:
            await self._peers.open()
            await self._clients.open()
        except LedgerError:
            await self.close()
            raise

    @property
    def bound(self) -> dict[str, list[str]]:
        """The addresses at which each port listens, after its name was resolved."""
        return {port.name: port.addresses for port in self.connections.ports}

    def credentials_changed(self) -> None:
        """Notes that the node records or this node's own certificates have changed."""
        self._credentials_changed.set()

    async def keep_credentials(self) -> None:
        """Updates both ports' credentials. Changes made during an update cause one more update."""
        while True:
            await self._credentials_changed.wait()
            self._credentials_changed.clear()
            await asyncio.gather(self._update(self._peers), self._update(self._clients))

    async def _update(self, served: ServedPort) -> None:
        try:
            await served.update()
        except (LedgerError, OSError) as error:
            fields = {"port": served.port.name, "reason": summary_of(error)}
            logger.warning("cannot update a port's credentials", extra=fields)
            self._credentials_changed.set()
            await asyncio.sleep(_TRY_AGAIN_S)

    def _client_tls(self) -> Tls | None:
        """Returns TLS without client certificates: clients sign what they send."""
        records = self._resources.records
        return None if records.insecure else Tls.of(records.presentable(self._resources.held.held))

    def _peer_tls(self) -> Tls | None:
        records = self._resources.records
        own = records.presentable_to_peers(self._resources.held.held)
        return None if records.insecure else Tls.of(own, records.roots())

    def executed(self, written: Collection[bytes]) -> None:
        """Closes the open calls of identities whose rights a block has removed."""
        for identity in identities_at(written):
            self._admission.recheck(identity)
        for member in removed_members(written):
            for caller in self._admission.callers:
                if str(caller).startswith(f"{member}/"):
                    self._admission.recheck(caller)

    async def close(self) -> None:
        """Closes both ports, after a short grace period for the calls of clients."""
        self._admission.stop()
        await asyncio.gather(self._clients.close(), self._peers.close())


def _authenticator(resources: Resources, components: Components) -> Authenticator:
    folder = resources.folder
    return Authenticator(
        chain=resources.stores.chain,
        chain_id=folder.chain_id,
        node_id=folder.node_id,
        member=resources.member,
        clock=components.replica.clock,
        known_height=resources.records.known_height,
        obstacle=lambda: " ".join(components.monitors.reachability.warnings()),
    )


def _client_services(resources: Resources, components: Components) -> list[Service]:
    chain, folder = resources.stores.chain, resources.folder
    chain_id = folder.chain_id
    paths = ChangePaths(
        resources.stores.heads, resources.genesis.anchor, partial(find_endorsement, chain)
    )
    return [
        LedgerService(
            submission=components.submission,
            notifier=components.notifier,
            chain=chain,
            chain_id=chain_id,
            reads=components.reads,
            heads=components.heads,
            proving=ClaimProver(chain, components.heads, paths),
            readers=components.readers,
            series=SeriesReads(components.segments, components.readers),
        ),
        TwinService(
            chain, Updates(chain), components.notifier, components.watchers, components.readers
        ),
        ContentService(components.holdings, components.transfers),
        SegmentService(
            components.holdings,
            components.segments,
            SeriesReads(components.segments, components.readers),
        ),
        ConsortiumService(chain, chain_id, components.holdings.takes_private_writes),
        MirrorService(
            member=resources.member,
            chain=chain,
            notifier=components.notifier,
            heads=components.heads,
            log_key=resources.keys.log,
            archive=components.archive,
            readers=components.readers,
        ),
    ]


def _operator_service(
    resources: Resources, components: Components, connections: ConnectionWatch
) -> OperatorService:
    folder = resources.folder
    return OperatorService(
        resources=resources,
        replica=components.replica,
        pool=components.pool,
        notifier=components.notifier,
        monitors=components.monitors,
        readiness=components.readiness,
        connections=connections,
        heads=components.heads,
        archive=components.archive,
        content=components.holdings.alarms,
        content_folders=components.holdings.store.folders,
        segments=components.segments,
        growth=components.growth,
        default_allowance=components.allowance,
        backups=BackupSender(
            resources.stores,
            folder.snapshots,
            folder.genesis,
            folder.path / "last-backup",
            components.heads.unsaved_certificate,
            components.readiness.is_current,
        ),
        setup_warnings=partial(setup_warnings, resources, connections.ports),
        started_s=time.monotonic(),
        protocol_versions=components.protocol_versions,
    )


def _peer_service(resources: Resources, components: Components) -> PeerService:
    return PeerService(
        resources=resources,
        replica=components.replica,
        submission=components.submission,
        heads=components.heads,
        proofs=PeerProofs(resources.stores.chain, resources.stores.heads),
        called=components.monitors.leader.received,
        thread=components.threads.peers,
        readers=components.readers,
    )
