"""The core's public interface: every call that the driver makes."""

from collections.abc import Callable, Mapping
from types import MappingProxyType

from twinledger.consensus.configuration import Configuration, Nodes
from twinledger.consensus.core import Core
from twinledger.consensus.errors import NotLeader, ProposalsFull, TransferInProgress, invariant
from twinledger.consensus.log import Log, LogReader
from twinledger.consensus.messages import Message, Snapshot
from twinledger.consensus.progress import Progress
from twinledger.consensus.quorum_proof import QuorumProof, Signatures
from twinledger.consensus.ready import Persist, Ready
from twinledger.consensus.settings import Settings
from twinledger.consensus.transitions import (
    appending,
    committing,
    election,
    heartbeats,
    latency,
    membership,
    reads,
    replication,
    roles,
    snapshots,
    stepping,
    transfer,
)
from twinledger.consensus.types import (
    BLOCK,
    CANDIDATE,
    ENTRY_OVERHEAD_BYTES,
    FOLLOWER,
    LEADER,
    START,
    HardState,
    Index,
    NodeId,
    Role,
    Term,
    Verdict,
)


class Raft:
    """One node's consensus state machine. Not thread-safe; call it from one place.

    Args:
        settings: limits and this node's id.
        log: the durable log.
        hard_state: as last persisted; HardState(Term(0), None) at first.
        commit: the greater of the stored commit and applied indexes.
        applied: the last index whose effects are durable in the driver's state.
        configuration: in force after the entry at `applied` (genesis or snapshot at first). The
            core reads configuration entries above it from the log itself.
        verdict: asked before a configuration entry is appended here; given the configuration in
            force before it and the one it brings.
        signatures: signs this node's votes and verifies those of others.

    Raises:
        InvariantViolation: the log ends below `commit`: the disk lost what it had acknowledged, and
            a node in that state must not vote again.
    """

    def __init__(
        self,
        settings: Settings,
        log: LogReader,
        *,
        hard_state: HardState,
        commit: Index,
        applied: Index,
        configuration: Configuration,
        verdict: Callable[[Configuration, Configuration], Verdict],
        signatures: Signatures,
    ) -> None:
        self._core = Core(
            settings=settings,
            log=Log(log, commit, applied, settings.max_cached_bytes),
            verdict=verdict,
            signatures=signatures,
            term=hard_state.term,
            vote=hard_state.vote,
            proof=QuorumProof.decode(hard_state.proof) if hard_state.proof else None,
            configurations=[(applied, configuration)],
        )
        membership.read_from_log(self._core)
        roles.become_follower(self._core, None)

    # Inputs from the driver.

    def tick(self) -> None:
        """Advances time by one tick."""
        core = self._core
        core.now += 1
        if core.role is not LEADER:
            core.election_elapsed += 1
            if core.election_elapsed >= core.election_timeout:
                election.timed_out(core)
        else:
            transfer.tick(core)
            heartbeats.tick(core)
            replication.tick(core)
            membership.tick(core)
            if core.role is LEADER:
                election.renew_votes(core)
        if core.reads.forwarded:
            reads.tick(core)

    def set_round_trips(self, round_trips: Mapping[NodeId, int]) -> None:
        """Adapts the timeouts to the round-trip times of the other nodes, given in ticks."""
        latency.adapt(self._core, round_trips)

    def step(self, message: Message) -> None:
        """Handles a message from a peer. Never raises because of its content: see `dropped`."""
        stepping.step(self._core, message)

    def propose(self, payload: bytes) -> Index:
        """Appends a BLOCK entry and returns its index, which is not committed yet.

        Raises:
            NotLeader, TransferInProgress, ProposalsFull.
        """
        self._check_may_propose()
        if not appending.fits(self._core, len(payload) + ENTRY_OVERHEAD_BYTES):
            raise ProposalsFull("too much waits to be committed")
        return appending.append_own(self._core, BLOCK, payload)

    def propose_configuration(self, voters: Nodes, learners: Nodes, warrant: Index) -> Index:
        """Appends a CONFIGURATION entry that moves to these sets, through a joint one if needed.

        Nodes that are in neither set are removed for ever. The leader leaves a joint configuration
        by itself. Raises NotLeader, TransferInProgress or ConfigurationError.
        """
        self._check_may_propose()
        return membership.propose(self._core, voters, learners, warrant)

    def _check_may_propose(self) -> None:
        if self._core.role is not LEADER:
            raise NotLeader(self._core.leader)
        if self._core.transferee is not None:
            raise TransferInProgress(self._core.transferee)

    def transfer_leadership(self, to: NodeId) -> None:
        """Hands leadership to a voter. Times out after an election timeout, later if it is far.

        Raises:
            NotLeader, TransferRefused.
        """
        transfer.begin(self._core, to)

    def read_index(self, context: bytes) -> None:
        """Requests the index from which a read may be served; the answer comes in Ready.reads.

        `context` is unique among this node's reads, across restarts too. Works on followers.

        Raises:
            NotLeader: no leader is known. ReadsFull.
        """
        reads.ask(self._core, context)

    # Reports from the driver.

    def persisted(self, sequence: int) -> None:
        """Called when the persist with this sequence number, and all before it, are synced."""
        core = self._core
        invariant(sequence <= core.outbox.sequence, "a persist that was never issued is synced")
        for ticket in core.outbox.settle(sequence):
            core.log.stable_to(ticket.end)
            if ticket.own_vote is not None:
                election.own_vote_durable(core, ticket.own_vote)
        if core.role is LEADER:
            committing.advance(core)

    def applied(self, index: Index) -> None:
        """Called when everything up to `index` is applied."""
        self._core.log.applied_to(index)
        membership.leave_joint(self._core)

    def snapshot_installed(self, snapshot: Snapshot) -> None:
        """Called when the snapshot has replaced the log, which is empty above it.

        Before it replaces the log, and without stepping in between, the driver must check that
        `pending_snapshot` is still this one, that `ready` holds no persist and none is outstanding,
        and that no page of `committed` is being applied: its effects would land on the installed
        state.

        Raises:
            InvariantViolation: one of these conditions is not met.
        """
        snapshots.installed(self._core, snapshot)

    def snapshot_failed(self, snapshot: Snapshot) -> None:
        """Called when the snapshot was refused or could not be fetched."""
        snapshots.failed(self._core, snapshot)

    def unreachable(self, peer: NodeId) -> None:
        """Called when sending to this peer failed, so that messages were lost."""
        progress = self._core.peers.get(peer)
        if progress is not None:
            replication.messages_lost(progress)

    def disconnected(self, peer: NodeId) -> None:
        """Called when this peer's connection to us broke and no other is open.

        If the peer was our leader, an election begins sooner than after a timeout. A false alarm
        does not harm a working leader.
        """
        if self._core.role is FOLLOWER and self._core.leader == peer:
            election.leader_disconnected(self._core)

    # Work for the driver.

    def ready(self) -> Ready | None:
        """Returns all pending work, each item once, or None if there is none."""
        core = self._core
        log = core.log
        outbox = core.outbox
        answers = core.reads
        if core.role is LEADER:
            if answers.waiting:
                reads.begin_round(core)
            replication.send_appends(core)
        # Fast path: this runs after every event of every node, and usually there is no work.
        unstable = log.taken < log.last_index or log.truncated_from is not None
        writes = core.unsaved or outbox.after_sync or unstable
        applies = log.commit > log.applying and log.has_committed
        answered = answers.ready or answers.aborted
        if not (outbox.messages or writes or applies or answered or core.offer_is_new):
            return None
        offered = core.offered if core.offer_is_new else None
        core.offer_is_new = False
        return Ready(
            outbox.take_messages(),
            self._take_persist() if writes else None,
            log.take_committed(core.settings.max_committed_bytes_per_ready) if applies else (),
            *(answers.take_answers() if answered else ((), ())),
            offered,
        )

    def _take_persist(self) -> Persist:
        core = self._core
        truncate_from, entries = core.log.take_unstable()
        own_vote = core.term if core.unsaved and core.role is CANDIDATE else None
        sequence = core.outbox.issue(entries[-1].index if entries else START, own_vote)
        hard_state = core.hard_state if core.unsaved else None
        core.unsaved = False
        after_sync = core.outbox.take_after_sync()
        return Persist(sequence, hard_state, truncate_from, entries, core.log.commit, after_sync)

    # Read-only state.

    @property
    def status(self) -> tuple[Term, Role, Index, Index]:
        """Term, role, commit index and last index in one call, for callers that poll them."""
        core = self._core
        log = core.log
        return core.term, core.role, log.commit, log.last_index

    @property
    def ticks_until_due(self) -> int:
        """The number of ticks up to the next one that must come on time; at least 1.

        A driver may sleep through the others, if it makes up for them before any other input. A
        leader is due at its next heartbeat, and a follower as soon as a heartbeat is late.
        """
        core = self._core
        interval = core.settings.heartbeat_ticks
        if core.leader is None or core.transferee is not None:
            return 1
        if core.role is LEADER:
            return interval - core.heartbeat_elapsed
        return max(1, min(interval + 1, core.election_timeout) - core.election_elapsed)

    @property
    def role(self) -> Role:
        """This node's role."""
        return self._core.role

    @property
    def leader(self) -> NodeId | None:
        """The leader of the current term, as far as known."""
        return self._core.leader

    @property
    def candidate(self) -> NodeId | None:
        """The node that began or won the current term; None if there is no proof of either."""
        return self._core.proof.candidate if self._core.proof else None

    @property
    def unproven(self) -> Mapping[NodeId, int]:
        """How often each node claimed a term, leadership or a vote without valid signatures."""
        return MappingProxyType(self._core.unproven)

    @property
    def double_voters(self) -> frozenset[NodeId]:
        """The nodes seen to have signed votes for two leaders of one term."""
        return frozenset(self._core.double_voters)

    @property
    def elected(self) -> NodeId | None:
        """The winner of the current term, if known. Only its entries are accepted."""
        return self._core.elected

    @property
    def term(self) -> Term:
        """The current term (maybe not durable yet)."""
        return self._core.term

    @property
    def vote(self) -> NodeId | None:
        """The vote in the current term (maybe not durable yet)."""
        return self._core.vote

    @property
    def commit(self) -> Index:
        """The highest index known to be committed."""
        return self._core.log.commit

    @property
    def last_index(self) -> Index:
        """The last index of the log (maybe not durable yet)."""
        return self._core.log.last_index

    @property
    def configuration(self) -> Configuration:
        """The configuration in force: the newest appended one."""
        return self._core.configuration

    @property
    def progress(self) -> Mapping[NodeId, Progress]:
        """A leader's view of its followers; empty on other nodes. Must not be modified."""
        return MappingProxyType(self._core.peers)

    @property
    def transferee(self) -> NodeId | None:
        """The node leadership is being handed to."""
        return self._core.transferee

    @property
    def pending_snapshot(self) -> Snapshot | None:
        """The snapshot that is to be installed, if it is still wanted."""
        return self._core.offered.snapshot if self._core.offered is not None else None

    @property
    def dropped(self) -> Mapping[str, int]:
        """How many messages were dropped, by reason."""
        return MappingProxyType(self._core.dropped)
