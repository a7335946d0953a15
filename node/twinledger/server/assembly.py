"""Step 2 of a node's start: builds the working parts and routes the events between them.

No part knows the parts above it. A part that must notify one takes a callback in its constructor,
and every callback leads to a method of `Components`. Those methods show what each event sets off.
"""

import asyncio
import logging
import os
import random
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from twinledger.consensus import HardState, Index, NodeId, Raft, Settings, SnapshotToInstall
from twinledger.core.consortium.configuration import load_configuration
from twinledger.core.consortium.governance.protocol import PROTOCOL_KEY
from twinledger.core.consortium.heads import HeadKeeper
from twinledger.core.consortium.members import load_consortium
from twinledger.core.consortium.nodes import Node, witness_name
from twinledger.core.execution.results import Execution, Parent
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import epoch_of
from twinledger.server.calls.readers import THREADS as READERS
from twinledger.server.calls.readers import ReaderThreads
from twinledger.server.certifying.divergence import DivergenceFinder
from twinledger.server.certifying.heads import HeadNetwork, Heads, HeadThreads, OwnWitness
from twinledger.server.certifying.queries import HeadQueries
from twinledger.server.certifying.restoring import note_changes, opening_height, restore_keeper
from twinledger.server.content.transfers import Transfers
from twinledger.server.monitoring.certification_alarm import CertificationAlarm, StarvationAlarm
from twinledger.server.monitoring.clock_watch import ClockWatch
from twinledger.server.monitoring.drain import Drain, lacking_majority
from twinledger.server.monitoring.growth_watch import GrowthWatch
from twinledger.server.monitoring.leader_watch import ClockAlarm, LeaderWatch
from twinledger.server.monitoring.monitors import DiskWatch, Monitors, OpenProposals
from twinledger.server.monitoring.order_alarm import OrderAlarm
from twinledger.server.monitoring.reachability import Reachability
from twinledger.server.monitoring.readiness import Readiness
from twinledger.server.monitoring.shutting_out import ShuttingOut
from twinledger.server.ordering.applier import Applier
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.default_allowance import DefaultAllowance
from twinledger.server.ordering.pool import Pending, Pool
from twinledger.server.ordering.preparation import Preparation
from twinledger.server.ordering.proposer import Proposer
from twinledger.server.ordering.reads import ReadHeights
from twinledger.server.ordering.reconfiguration import ConfigurationCheck, Reconfigurer
from twinledger.server.ordering.replica import Replica, ReplicaCallbacks
from twinledger.server.ordering.screening.screen import Screening
from twinledger.server.ordering.submission import Submission
from twinledger.server.ordering.watchers import Watchers
from twinledger.server.peers.dialling import Dialling
from twinledger.server.peers.former_addresses import FormerAddresses
from twinledger.server.peers.node_records import usable_certificates
from twinledger.server.peers.transport import PeerCallbacks, Transport
from twinledger.server.peers.vote_signatures import NodeSignatures
from twinledger.server.replication.channels import HolderChannels
from twinledger.server.replication.holdings import Holdings
from twinledger.server.resources import Resources, opened_nodes, opening_term
from twinledger.server.rounds import Rounds
from twinledger.server.segments.keeping import Segments
from twinledger.server.snapshots.archive import Archive
from twinledger.server.snapshots.fetching import SnapshotFetcher
from twinledger.server.snapshots.taking import SnapshotTaker, SnapshotThreads

logger = logging.getLogger(__name__)


class Threads:
    """The thread pools that work beside the event loop."""

    def __init__(self) -> None:
        """Creates the pools. Where there is one thread, the order of the work matters."""
        self.disk = ThreadPoolExecutor(1, "disk")
        """Writes the log."""
        self.execution = ThreadPoolExecutor(1, "execution")
        """Executes blocks."""
        self.checks = ThreadPoolExecutor(max(2, os.cpu_count() or 1), "signatures")
        """Checks the signatures of transactions."""
        self.certificates = ThreadPoolExecutor(2, "certificates")
        """Checks the signatures of heads, which must not queue behind the work of clients."""
        self.snapshots = ThreadPoolExecutor(1, "snapshots")
        """Takes snapshots, and builds a chain from a fetched one."""
        self.heads = ThreadPoolExecutor(1, "heads")
        """Signs and stores heads."""
        self.peers = ThreadPoolExecutor(1, "peers")
        """Decodes large messages of other nodes."""
        self.reads = ThreadPoolExecutor(READERS, "reads")
        """Reads the chain for callers."""
        self.other = ThreadPoolExecutor(thread_name_prefix="other")
        """Stands in for the event loop's own pool, whose work must end before the stores close."""
        self.content = ThreadPoolExecutor(READERS, "content")
        """Checks, encrypts, writes and reads private values and files."""

    def shutdown(self) -> None:
        """Ends all threads once their work is done."""
        for pool in vars(self).values():
            pool.shutdown()


class Components:
    """The working parts of a node. Nothing runs until `running.RunningNode` starts their tasks."""

    def __init__(self, resources: Resources, protocol_versions: Collection[int]) -> None:
        """Builds the parts, each from those built before it."""
        self._resources = resources
        self.protocol_versions = protocol_versions
        self.stopping = False
        """Whether the node is shutting down, and so accepts no more transactions."""
        chain, folder = resources.stores.chain, resources.folder
        parent = Parent.of(chain.header(chain.applied_height or 0))
        self.threads = threads = Threads()
        self.notifier: CommitNotifier[Any] = CommitNotifier(parent.height)
        self.readers = ReaderThreads(threads.reads)
        self.watchers = Watchers()
        self.rounds = Rounds()

        # Consensus and certification.
        transport = self._build_transport()
        keeper = restore_keeper(resources, transport.clock.real_us)
        self.replica = replica = self._build_replica(transport, keeper)
        self.reads = ReadHeights(replica)
        self.heads = self._build_heads(keeper)

        # The path of a transaction.
        limits = resources.configuration.pool
        self.pool = Pool(limits.max_transactions, limits.max_bytes)
        self.preparation = Preparation(threads.checks, resources.limits, folder.chain_id)
        self.screening = self._build_screening()
        self.proposer = self._build_proposer()
        self.allowance = DefaultAllowance(resources.configuration.allowance.default_mib << 20)
        self.submission = self._build_submission(parent)
        self.applier = self._build_applier(parent, protocol_versions)

        # Monitoring, and changes of the voters.
        self.monitors = self._build_monitors()
        self.readiness = Readiness(replica, chain, self.monitors, resources.records.known_height)
        self.reconfigurer = Reconfigurer(
            check=ConfigurationCheck(chain, folder.chain_id),
            replica=replica,
            certified_height=lambda: self.notifier.certified_height,
            call_for_another=self.monitors.leader.call,
        )
        self.growth = GrowthWatch(folder, resources.configuration.storage.min_free_mib << 20)

        # Private data.
        self.holdings = self._build_holdings()
        self.holder_channels = HolderChannels(lambda: load_consortium(chain.newest))
        self.holder_channels.follow(diallings(resources))
        self.transfers = Transfers(self.holdings, self.holder_channels, resources)
        self.segments = Segments(self.holdings, self.holder_channels, resources)

        # Snapshots.
        self.archive = Archive(resources.configuration.storage.archive)
        self.snapshot_fetcher = SnapshotFetcher(replica, folder, threads.snapshots, threads.disk)
        self.snapshot_taker = self._build_snapshot_taker()

    async def replicate(self) -> None:
        """Replicates both kinds of private data until cancelled, then closes their channels."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self.transfers.run(), name="content")
                group.create_task(self.segments.policy.run(), name="segments")
        finally:
            await self.holder_channels.close()

    # Events.

    async def executed(self, execution: Execution) -> None:
        """Notifies the parts of a block that was executed and stored."""
        height = execution.header.height
        # First, so that a reader who is woken below finds the block's segments queued.
        self.segments.policy.executed(execution)
        await self.submission.executed(execution)
        self.notifier.advance(height)
        updated = [update.twin_id for update in execution.updates]
        self.watchers.executed(height, updated, execution.receipts)
        self.heads.executed(execution)
        self.monitors.leader.executed(execution)
        self.replica.applied(Index(height))
        self.proposer.wake()
        self.transfers.policy.executed(execution.writes)
        self.growth.executed(execution)
        self.rounds.stir()

    @property
    def has_unfinished_work(self) -> bool:
        """Whether the periodic checks have something to retry or to time."""
        return (
            bool(self.pool)
            or self.replica.leadership is None
            or self.reconfigurer.is_under_way
            or self.monitors.refusal() is not None
            or bool(self.monitors.leader.callers())
        )

    def diallings_changed(self) -> None:
        """Passes new addresses or certificates to the parts that call other nodes."""
        current = diallings(self._resources)
        self.replica.transport.follow(current)
        self.holder_channels.follow(current)

    def _messages_lost(self, peer: NodeId) -> None:
        self.replica.lost(peer)

    def _peer_greeted(self, peer: NodeId) -> None:
        self.heads.greeted(peer)
        self.rounds.stir()

    def _is_needed(self, peer: NodeId) -> bool:
        """Returns whether the connected voters are no majority without this peer."""
        return bool(lacking_majority(self.replica, self._resources.folder.node_id, without=peer))

    def _leadership_changed(self) -> None:
        core = self.replica.core
        fields = {"term": core.term, "leader": core.leader, "role": str(core.role)}
        logger.info("leadership changed", extra=fields)
        self.proposer.wake()
        self.rounds.stir()

    def _read_answered(self, context: bytes, index: Index | None) -> None:
        self.reads.answered(context, index)

    def _snapshot_offered(self, offer: SnapshotToInstall) -> None:
        self.snapshot_fetcher.offered(offer)

    def _log_written(self) -> None:
        self.heads.written()

    async def _leader_refused(self, refused: Sequence[Pending]) -> None:
        await self.submission.recheck_refused(refused)

    def _refusal(self) -> LedgerError | None:
        """Returns why this node accepts no transactions now; None if it accepts them."""
        return LedgerError(Code.STOPPING) if self.stopping else self.monitors.refusal()

    def _certified_height(self) -> int:
        return max(self.notifier.certified_height, 0)

    # Construction.

    def _build_transport(self) -> Transport:
        resources = self._resources
        callbacks = PeerCallbacks(
            hello=resources.hello,
            check_greeting=resources.check_greeting,
            describe_certificate=resources.records.describe_certificate,
            lost=self._messages_lost,
            greeted=self._peer_greeted,
            is_needed=self._is_needed,
        )
        former = FormerAddresses(resources.folder.path / "former-addresses.json")
        transport = Transport(callbacks, former=former)
        transport.follow(diallings(resources))
        return transport

    def _build_replica(self, transport: Transport, keeper: HeadKeeper) -> Replica:
        resources = self._resources
        return Replica(
            core=_build_raft(resources),
            log=resources.stores.log,
            transport=transport,
            disk=self.threads.disk,
            tick_s=resources.configuration.consensus.tick_ms / 1000,
            heartbeat_ticks=resources.configuration.consensus.heartbeat_ticks,
            limits=resources.limits,
            callbacks=ReplicaCallbacks(
                leadership_changed=self._leadership_changed,
                read_answered=self._read_answered,
                snapshot_offered=self._snapshot_offered,
                written=self._log_written,
                agreed_size=keeper.gathering.agreed_size,
            ),
        )

    def _build_heads(self, keeper: HeadKeeper) -> Heads:
        resources = self._resources
        stores = self._resources.stores
        threads = self.threads
        transport = self.replica.transport
        queries = HeadQueries(transport, resources.hello, keeper.own.origin, threads.certificates)
        heads = Heads(
            keeper=keeper,
            stores=stores,
            witness=OwnWitness(
                name=witness_name(resources.member, resources.folder.node_id),
                signer=resources.keys.witness,
                mark=stores.head_mark,
            ),
            threads=HeadThreads(signing=threads.heads, checks=threads.certificates),
            network=HeadNetwork(
                transport=transport, queries=queries, leader=lambda: self.replica.core.leader
            ),
            notifier=self.notifier,
            sign_again_s=resources.configuration.heads.sign_again_s,
            set_number=load_consortium(stores.chain).set_number,
            diverged=DivergenceFinder(keeper.own, stores.chain, queries).examine,
        )
        epoch_start = opening_height(stores.chain, epoch_of(keeper.own.origin))
        if heads.certificate is not None:
            self.notifier.certify(heads.certificate.checkpoint.height)
        elif epoch_start is not None:
            self.notifier.certify(epoch_start - 1)  # by the witnesses of the previous epoch
        return heads

    def _build_screening(self) -> Screening:
        return Screening(
            chain=self._resources.stores.chain,
            pool=self.pool,
            preparation=self.preparation,
            notifier=self.notifier,
            replica=self.replica,
            reads=self.reads,
            takes_private_writes=self._resources.configuration.transport.takes_private_writes,
        )

    def _build_proposer(self) -> Proposer:
        return Proposer(
            pool=self.pool,
            replica=self.replica,
            limits=self._resources.limits,
            notifier=self.notifier,
            screening=self.screening,
            recheck_refused=self._leader_refused,
        )

    def _build_submission(self, parent: Parent) -> Submission:
        return Submission(
            chain=self._resources.stores.chain,
            pool=self.pool,
            preparation=self.preparation,
            notifier=self.notifier,
            proposer=self.proposer,
            screening=self.screening,
            limits=self._resources.limits,
            block_time_us=parent.time_us,
            current_refusal=self._refusal,
            allowance=self.allowance,
        )

    def _build_applier(self, parent: Parent, protocol_versions: Collection[int]) -> Applier:
        stores = self._resources.stores
        note_witnesses = note_changes(stores.chain, stores.heads)

        def before_store(execution: Execution) -> None:
            self._resources.folder.note_protocol(execution.writes.get(PROTOCOL_KEY))
            note_witnesses(execution)
            self.allowance.count(execution, stores.chain.parent_state)

        return Applier(
            chain=stores.chain,
            blocks=self.replica.blocks,
            preparation=self.preparation,
            thread=self.threads.execution,
            chain_id=self._resources.folder.chain_id,
            parent=parent,
            knows=protocol_versions,
            before_store=before_store,
            certified_height=self._certified_height,
            pace=self.proposer.pace,
        )

    def _build_monitors(self) -> Monitors:
        resources = self._resources
        folder = self._resources.folder
        replica = self.replica
        within_s = resources.configuration.consensus.order_within_s
        return Monitors(
            disk=DiskWatch(folder.disk, replica),
            clocks=ClockWatch(replica.clock),
            drain=Drain(folder.node_id, replica, self.pool, self.notifier),
            leader=LeaderWatch(
                node_id=folder.node_id,
                replica=replica,
                pool=self.pool,
                notifier=self.notifier,
                alarm=OrderAlarm(within_s),
                clock=ClockAlarm(int(within_s * 1_000_000)),
                heads=self.heads,
                starvation=StarvationAlarm(within_s),
                certification=CertificationAlarm(within_s),
            ),
            shutting_out=ShuttingOut(
                folder=folder.path,
                member=resources.member,
                records=resources.records,
                replica=replica,
                chain=resources.stores.chain,
            ),
            reachability=Reachability(
                replica.transport, lambda: resources.own_record().peer_address
            ),
            proposals=OpenProposals(resources.stores.chain),
        )

    def _build_holdings(self) -> Holdings:
        resources = self._resources
        return Holdings(
            chain=resources.stores.chain,
            chain_id=resources.folder.chain_id,
            member=resources.member,
            store=resources.configuration.content_store(resources.folder.chain_id),
            notifier=self.notifier,
            reads=self.reads,
            clock=self.replica.clock,
            threads=ReaderThreads(self.threads.content),
            takes_private_writes=resources.configuration.transport.takes_private_writes,
        )

    def _build_snapshot_taker(self) -> SnapshotTaker:
        threads, folder = self.threads, self._resources.folder
        settings = self._resources.configuration.storage
        newest = folder.snapshots.newest()
        return SnapshotTaker(
            stores=self._resources.stores,
            folder=folder.snapshots,
            chain_id=folder.chain_id,
            threads=SnapshotThreads(
                snapshots=threads.snapshots, disk=threads.disk, execution=threads.execution
            ),
            every=settings.snapshot_every,
            keep_blocks=settings.keep_blocks,
            archive=self.archive,
            oldest_needed=self.segments.policy.oldest_needed,
            certified=self._certified_height,
            newest=newest.manifest if newest else None,
        )


def diallings(resources: Resources) -> list[tuple[NodeId, Dialling]]:
    """Returns the current address and certificates for dialling each other node."""
    overrides, records = resources.configuration.peers.root, resources.records
    own = tuple(records.presentable_to_peers(resources.held.held))

    def dialling(node: Node) -> Dialling:
        address = overrides.get(node.node_id, node.peer_address)
        if records.insecure:
            return Dialling(address, None)
        return Dialling(address, usable_certificates(node), own)

    return [(node.node_id, dialling(node)) for node in records.peers]


def _hard_state(resources: Resources) -> HardState:
    """Returns the stored term and vote; after a recovery, at least the new epoch's first term."""
    stored, recovery = resources.stores.log.hard_state, resources.recovery
    first_term = opening_term(recovery) if recovery else stored.term
    return stored if stored.term >= first_term else HardState(first_term, None)


def _build_raft(resources: Resources) -> Raft:
    """Returns the consensus core, at the position that the stores have reached."""
    timing, log = resources.configuration.consensus, resources.stores.log
    applied = resources.stores.chain.applied_height or 0
    randomness = random.SystemRandom()
    recovery = resources.recovery
    if recovery:
        initial_voters = tuple(node.node_id for _, node in opened_nodes(recovery))
    else:
        initial_voters = resources.records.others_later
    settings = Settings(
        node=resources.folder.node_id,
        next_election_timeout=lambda shortest: randomness.randrange(shortest, 2 * shortest),
        election_ticks=timing.election_ticks,
        heartbeat_ticks=timing.heartbeat_ticks,
        initial_voters=initial_voters,
        follow_few=timing.follow_few,
    )
    return Raft(
        settings,
        log,
        hard_state=_hard_state(resources),
        commit=resources.stores.committed,
        applied=Index(applied),
        configuration=load_configuration(resources.stores.chain),
        verdict=ConfigurationCheck(resources.stores.chain, resources.folder.chain_id),
        signatures=NodeSignatures(
            resources.folder.chain_id, resources.records, lambda: resources.held.held
        ),
    )
