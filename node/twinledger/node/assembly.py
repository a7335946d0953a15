"""Puts the working parts of a node together. The only file that knows all of them."""

import os
import random
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, fields
from typing import Any

from twinledger.consensus import HardState, Index, NodeId, Raft, Settings
from twinledger.consortium.governed import load_configuration
from twinledger.consortium.members import load_consortium
from twinledger.consortium.nodes import Node, witness_name
from twinledger.consortium.protocol import KNOWN_VERSIONS
from twinledger.execution.results import Parent
from twinledger.ledger.heads.checkpoint import epoch_of
from twinledger.node.calls.readers import THREADS as READERS
from twinledger.node.calls.readers import Readers, check_read
from twinledger.node.certifying.asking import HeadAsking
from twinledger.node.certifying.divergence import Autopsy
from twinledger.node.certifying.heads import Heads
from twinledger.node.certifying.start import note_changes, opening_height, restore_keeper
from twinledger.node.monitoring.clock_alarm import ClockAlarm
from twinledger.node.monitoring.disk_watch import DiskWatch
from twinledger.node.monitoring.duties import Duties
from twinledger.node.monitoring.leader_watch import LeaderWatch
from twinledger.node.monitoring.order_alarm import OrderAlarm
from twinledger.node.monitoring.shutting_out import ShuttingOut
from twinledger.node.ordering.applier import Applier
from twinledger.node.ordering.feed import Feed
from twinledger.node.ordering.governor import Governor, Judge
from twinledger.node.ordering.pool import Pool
from twinledger.node.ordering.preparation import Preparation
from twinledger.node.ordering.proposer import Proposer
from twinledger.node.ordering.reads import ReadHeights
from twinledger.node.ordering.replica import Replica
from twinledger.node.ordering.submission import Submission
from twinledger.node.peers.dialling import Dialling
from twinledger.node.peers.node_records import usable_certificates
from twinledger.node.peers.transport import Peer, Transport
from twinledger.node.peers.vote_signatures import NodeSignatures
from twinledger.node.resources import Resources, opened_nodes, opening_term
from twinledger.node.services.watchers import Watchers
from twinledger.node.snapshots.fetching import SnapshotFetcher
from twinledger.node.snapshots.taking import SnapshotTaker


@dataclass(frozen=True, slots=True)
class Threads:
    """What works beside the event loop."""

    disk: ThreadPoolExecutor
    """One thread: the log is written in order."""
    execution: ThreadPoolExecutor
    """One thread: blocks are executed in order."""
    checks: ThreadPoolExecutor
    """A thread for each core: signatures of transactions."""
    certificates: ThreadPoolExecutor
    """A few threads: signatures of heads, which wait for nothing that clients bring."""
    snapshots: ThreadPoolExecutor
    """One thread: snapshots are taken, and made a chain of, one after the other."""
    heads: ThreadPoolExecutor
    """One thread: heads are signed and kept in order."""
    peers: ThreadPoolExecutor
    """One thread: large messages of other nodes are read."""
    reads: ThreadPoolExecutor
    """A few threads: what callers ask for."""

    def shutdown(self) -> None:
        """End all threads when their work is done."""
        for each in fields(self):
            getattr(self, each.name).shutdown()


@dataclass(frozen=True, slots=True)
class Parts:
    """The working parts of a node."""

    threads: Threads
    feed: Feed[Any]
    pool: Pool
    replica: Replica
    reads: ReadHeights
    readers: Readers
    watchers: Watchers
    governor: Governor
    disk_watch: DiskWatch
    duties: Duties
    leader_watch: LeaderWatch
    shutting_out: ShuttingOut
    preparation: Preparation
    proposer: Proposer
    submission: Submission
    applier: Applier
    snapshot_taking: SnapshotTaker
    snapshot_fetching: SnapshotFetcher
    heads: Heads


def assemble(resources: Resources, knows: Collection[int] = KNOWN_VERSIONS) -> Parts:
    """Make the parts of a node that knows these protocol versions and join them; nothing runs."""
    chain, limits = resources.stores.chain, resources.limits
    settings, chain_id = resources.configuration, resources.folder.chain_id
    parent = Parent.of(chain.header(chain.applied_height or 0))
    threads = Threads(
        ThreadPoolExecutor(1, "disk"),
        ThreadPoolExecutor(1, "execution"),
        ThreadPoolExecutor(max(2, os.cpu_count() or 1), "signatures"),
        ThreadPoolExecutor(2, "certificates"),
        ThreadPoolExecutor(1, "snapshots"),
        ThreadPoolExecutor(1, "heads"),
        ThreadPoolExecutor(1, "peers"),
        ThreadPoolExecutor(READERS, "reads"),
    )
    feed: Feed[Any] = Feed(parent.height)
    pool = Pool(settings.pool.max_transactions, settings.pool.max_bytes)
    replica = _replica(resources, threads)
    preparation = Preparation(threads.checks, limits, chain_id)
    proposer = Proposer(
        pool, replica, replica.transport, limits, feed, settings.consensus.max_blocks_in_flight
    )
    submission = Submission(chain, pool, preparation, feed, proposer, limits, parent.time_us)
    reads = ReadHeights(replica)
    heads = _heads(resources, replica, threads, feed)
    chain.check_read = check_read
    chain.certified_height = lambda: max(feed.certified_height, 0)
    proposer.judge, replica.read_answered = submission.judge, reads.answered
    fetching = SnapshotFetcher(replica, resources.folder, threads.snapshots, threads.disk)
    replica.snapshot_offered = fetching.offered
    within_s = settings.consensus.order_within_s
    leader_watch = LeaderWatch(
        resources.folder.node_id,
        replica,
        pool,
        feed,
        OrderAlarm(within_s),
        ClockAlarm(int(within_s * 1_000_000)),
    )
    return Parts(
        threads=threads,
        feed=feed,
        pool=pool,
        replica=replica,
        reads=reads,
        readers=Readers(threads.reads),
        watchers=Watchers(),
        governor=Governor(
            Judge(chain, chain_id), replica, lambda: feed.certified_height, leader_watch.call
        ),
        disk_watch=DiskWatch(resources.folder.disk, replica),
        duties=Duties(resources.folder.node_id, replica, pool, feed),
        leader_watch=leader_watch,
        shutting_out=ShuttingOut(
            resources.folder.path, resources.member, resources.records, replica, chain
        ),
        preparation=preparation,
        proposer=proposer,
        submission=submission,
        applier=Applier(
            chain,
            preparation,
            threads.execution,
            chain_id,
            parent,
            knows,
            note_changes(chain, resources.stores.heads),
            pace=proposer.pace,
        ),
        heads=heads,
        snapshot_taking=_snapshot_taking(resources, threads, feed),
        snapshot_fetching=fetching,
    )


def _snapshot_taking(resources: Resources, threads: Threads, feed: Feed[Any]) -> SnapshotTaker:
    chain, folder = resources.stores.chain, resources.folder
    settings, newest = resources.configuration.storage, folder.snapshots.newest()
    return SnapshotTaker(
        chain=chain,
        log=resources.stores.log,
        book=resources.stores.heads,
        folder=folder.snapshots,
        chain_id=folder.chain_id,
        thread=threads.snapshots,
        disk=threads.disk,
        execution=threads.execution,
        every=settings.snapshot_every,
        keep_blocks=settings.keep_blocks,
        certified=lambda: max(feed.certified_height, 0),
        newest=newest.manifest if newest else None,
    )


def _heads(resources: Resources, replica: Replica, threads: Threads, feed: Feed[Any]) -> Heads:
    stores, keeper = resources.stores, restore_keeper(resources, replica.clock.now_us)
    asking = HeadAsking(replica.transport, resources.hello, keeper.own.origin, threads.certificates)
    heads = Heads(
        keeper=keeper,
        book=stores.heads,
        mark=stores.head_mark,
        name=witness_name(resources.member, resources.folder.node_id),
        signer=resources.keys.witness,
        log=stores.log,
        transport=replica.transport,
        leader=lambda: replica.core.leader,
        feed=feed,
        thread=threads.heads,
        checks=threads.certificates,
        sign_again_s=resources.configuration.heads.sign_again_s,
        asking=asking,
        set_number=load_consortium(stores.chain).set_number,
        diverged=Autopsy(keeper.own, stores.chain, asking).examine,
    )
    opening = opening_height(stores.chain, epoch_of(keeper.own.origin))
    if heads.certificate is not None:
        feed.certify(heads.certificate.checkpoint.height)
    elif opening is not None:
        feed.certify(opening - 1)  # by those who were there before
    replica.written, replica.transport.greeted = heads.written, heads.greeted
    replica.agreed_size = keeper.gathering.agreed_size
    return heads


def _replica(resources: Resources, threads: Threads) -> Replica:
    replica = Replica(
        core=_core(resources),
        log=resources.stores.log,
        transport=_transport(resources),
        disk=threads.disk,
        tick_s=resources.configuration.consensus.tick_ms / 1000,
        limits=resources.limits,
    )
    replica.transport.lost = replica.lost
    return replica


def _transport(resources: Resources) -> Transport:

    def peer(node_id: NodeId, dialling: Dialling) -> Peer:
        return Peer(
            node_id,
            dialling,
            hello=resources.hello,
            check=lambda hello: resources.check_greeting(node_id, hello),
        )

    transport = Transport(peer)
    transport.follow(diallings(resources))
    return transport


def diallings(resources: Resources) -> list[tuple[NodeId, Dialling]]:
    """How every other node is dialled now."""
    elsewhere, records = resources.configuration.peers.root, resources.records
    own = tuple(records.shown_to_peers(resources.held.held))

    def dialling(node: Node) -> Dialling:
        address = elsewhere.get(node.node_id, node.peer_address)
        if records.insecure:
            return Dialling(address, None)
        return Dialling(address, usable_certificates(node), own, records.whose)

    return [(node.node_id, dialling(node)) for node in records.peers]


def _hard_state(resources: Resources) -> HardState:
    stored, arriving = resources.stores.log.hard_state, resources.arriving
    opening = opening_term(arriving) if arriving else stored.term
    return stored if stored.term >= opening else HardState(opening, None)


def _core(resources: Resources) -> Raft:
    ticks, log = resources.configuration.consensus, resources.stores.log
    applied = resources.stores.chain.applied_height or 0
    draw, arriving = random.SystemRandom(), resources.arriving
    settings = Settings(
        node=resources.folder.node_id,
        next_election_timeout=lambda shortest: draw.randrange(shortest, 2 * shortest),
        election_ticks=ticks.election_ticks,
        heartbeat_ticks=ticks.heartbeat_ticks,
        initial_voters=tuple(node.node_id for _, node in opened_nodes(arriving))
        if arriving
        else resources.records.others_later,
        follow_few=ticks.follow_few,
    )
    return Raft(
        settings,
        log,
        hard_state=_hard_state(resources),
        commit=resources.stores.committed,
        applied=Index(applied),
        configuration=load_configuration(resources.stores.chain),
        verdict=Judge(resources.stores.chain, resources.folder.chain_id),
        signatures=NodeSignatures(
            resources.folder.chain_id, resources.records, lambda: resources.held.held
        ),
    )
