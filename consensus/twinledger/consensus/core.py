"""The state of one node. It only holds data; the modules of `transitions` change it.

Only `roles` writes term, vote, role, leader and refused_leader. Only `membership` writes the
configurations and the set of peers. Only `progress` changes the state of a follower.
"""

from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import StrEnum

from twinledger.consensus.configuration import Configuration
from twinledger.consensus.log import Log
from twinledger.consensus.messages import Message
from twinledger.consensus.progress import Progress
from twinledger.consensus.quorum_proof import QuorumProof, Signatures
from twinledger.consensus.ready import SnapshotToInstall
from twinledger.consensus.settings import Settings
from twinledger.consensus.types import (
    FOLLOWER,
    HardState,
    Index,
    NodeId,
    ReadState,
    Role,
    Term,
    Verdict,
)


@dataclass(slots=True)
class Ticket:
    """One Persist that the driver has received and not yet reported.

    When the log is truncated below a ticket's end, that end is lowered: the entries it wrote were
    overwritten, and even if the same entries come back, only the later write counts (etcd's append
    race, ABA).
    """

    sequence: int
    end: Index
    """Everything up to here is durable once this Persist is synced; 0 if it carried no entry."""
    own_vote: Term | None
    """The term in which this Persist makes the node's vote for itself durable."""


class Outbox:
    """The queued messages and outstanding persists of one node."""

    __slots__ = ("after_sync", "messages", "sequence", "tickets")

    def __init__(self) -> None:
        self.messages: list[Message] = []
        self.after_sync: list[Message] = []
        self.tickets: deque[Ticket] = deque()
        self.sequence = 0

    def take_messages(self) -> tuple[Message, ...]:
        """Returns and clears the messages that may be sent at once."""
        if not self.messages:
            return ()
        messages = tuple(self.messages)
        self.messages.clear()
        return messages

    def take_after_sync(self) -> tuple[Message, ...]:
        """Returns and clears the messages that may be sent once all earlier writes are durable."""
        if not self.after_sync:
            return ()
        after_sync = tuple(self.after_sync)
        self.after_sync.clear()
        return after_sync

    def issue(self, end: Index, own_vote: Term | None) -> int:
        """Records a new Persist and returns its sequence number."""
        self.sequence += 1
        self.tickets.append(Ticket(self.sequence, end, own_vote))
        return self.sequence

    def settle(self, sequence: int) -> list[Ticket]:
        """Removes and returns the tickets up to this sequence number."""
        settled: list[Ticket] = []
        while self.tickets and self.tickets[0].sequence <= sequence:
            settled.append(self.tickets.popleft())
        return settled

    def supersede(self, from_index: Index) -> None:
        """Lowers the ends of the outstanding persists below this truncated index."""
        for ticket in self.tickets:
            ticket.end = min(ticket.end, Index(from_index - 1))


class Reason(StrEnum):
    """One reason a message was dropped."""

    WRONG_RECIPIENT = "wrong_recipient"
    UNKNOWN_SENDER = "unknown_sender"
    REMOVED_SENDER = "removed_sender"
    PAST_TERM = "past_term"
    IMPOSSIBLE_TERM = "impossible_term"
    UNPROVEN_TERM = "unproven_term"
    UNPROVEN_LEADER = "unproven_leader"
    FORGED_VOTE = "forged_vote"
    IMPOSSIBLE_INDEX = "impossible_index"
    BROKEN_ENTRIES = "broken_entries"
    BAD_CONFIGURATION = "bad_configuration"
    LEADER_ALIVE = "leader_alive"
    SECOND_LEADER = "second_leader"
    REFUSED_LEADER = "refused_leader"
    CONFIGURATION_WAITS = "configuration_waits"
    CONFIGURATION_REFUSED = "configuration_refused"
    TOO_MUCH_UNCOMMITTED = "too_much_uncommitted"
    CONTENT_DIFFERS = "content_differs"
    NOT_LEADER = "not_leader"
    LATE_VOTE = "late_vote"
    NOT_ASKED = "not_asked"
    READS_FULL = "reads_full"


@dataclass(frozen=True, slots=True)
class PendingRead:
    """A read that the leader must confirm."""

    context: bytes
    requester: NodeId


@dataclass(frozen=True, slots=True)
class ReadRound:
    """Reads that one heartbeat round confirms."""

    number: int
    index: Index
    """The commit index when the round began."""
    reads: tuple[PendingRead, ...]


@dataclass(slots=True)
class Reads:
    """Reads in progress, on a leader or a follower."""

    round: int = 0
    """The last heartbeat round begun in this term."""
    waiting: list[PendingRead] = field(default_factory=list)
    """Reads that have no round yet."""
    rounds: deque[ReadRound] = field(default_factory=deque)
    """Rounds begun and not acknowledged by a quorum yet, oldest first."""
    pending: Counter[NodeId] = field(default_factory=Counter)
    """The number of these reads per requesting node, so that no node crowds out the others."""
    forwarded: dict[bytes, int] = field(default_factory=dict)
    """Contexts sent to the leader, with the ticks they have waited."""
    ready: list[ReadState] = field(default_factory=list)
    aborted: list[bytes] = field(default_factory=list)

    def take_answers(self) -> tuple[tuple[ReadState, ...], tuple[bytes, ...]]:
        """Returns and clears the confirmed reads and the aborted ones."""
        answers = tuple(self.ready), tuple(self.aborted)
        self.ready.clear()
        self.aborted.clear()
        return answers


@dataclass(frozen=True, slots=True)
class Candidacy:
    """A node's latest attempt to be elected."""

    term: Term
    in_a_row: int
    began_at: int
    wait_ticks: int
    """For this many ticks after `began_at` the node gets no pre-vote, so others have a turn."""


@dataclass(slots=True)
class Core:
    """The whole state of one node."""

    settings: Settings
    log: Log
    verdict: Callable[[Configuration, Configuration], Verdict]
    signatures: Signatures
    term: Term
    vote: NodeId | None
    proof: QuorumProof | None
    """A quorum's signatures for this term: the pre-votes of its candidate, or the votes."""
    configurations: list[tuple[Index, Configuration]]
    """Ascending. The first is committed, those after it may still be truncated away."""

    unsaved: bool = False
    """Whether term or vote changed since they were last handed to the driver."""
    role: Role = FOLLOWER
    leader: NodeId | None = None
    last_leader: NodeId | None = None
    """The leader that this node followed most recently."""
    refused_leader: NodeId | None = None
    """The leader of this term whose configuration entry our ledger refused."""
    election_elapsed: int = 0
    heartbeat_elapsed: int = 0
    election_timeout: int = 0

    election_ticks: int = field(init=False)
    """The minimum election timeout: that of the settings, or more on a slow network."""
    round_trips: dict[NodeId, int] = field(default_factory=dict)
    """Round-trip times to the peers in ticks, where known."""
    now: int = 0
    """Ticks since start."""
    sticky_until: int = 0
    """Until this tick the node ignores pre-vote requests (leader stickiness)."""
    followed_at: int = 0
    """The tick at which this node last heard from a leader, or led."""
    candidacies: dict[NodeId, Candidacy] = field(default_factory=dict)
    """Nodes that began a term or got our vote; cleared when another leads or one led for long."""
    yielded: set[NodeId] = field(default_factory=set)
    """The rival pre-candidates that this node has yielded to since it last heard from a leader."""
    unchecked_until: dict[NodeId, int] = field(default_factory=dict)
    """After a peer's invalid signature: the tick until which its others are rejected unchecked."""
    unproven: dict[NodeId, int] = field(default_factory=dict)
    """How often each node claimed a term, leadership or a vote without valid signatures."""
    few_signed: bool = False
    """Whether this term was accepted on fewer signatures than any quorum known here. The node
    follows such a leader, but grants pre-votes to replace it.
    """
    double_voters: set[NodeId] = field(default_factory=set)
    """The nodes that signed votes for two leaders of one term."""
    transfer_requested: bool = False
    """Whether the leader sent TimeoutNow to this follower."""

    votes: dict[NodeId, bytes] = field(default_factory=dict)
    """The signatures that this candidate or pre-candidate received; empty bytes for a refusal."""
    asked_configuration: Configuration | None = None
    """The configuration whose voters this candidate or leader last asked for votes."""
    peers: dict[NodeId, Progress] = field(default_factory=dict)
    """Leader only: the other nodes that it replicates to, sorted."""
    uncommitted: deque[tuple[Index, int]] = field(default_factory=deque)
    """Leader only: sizes of entries above commit."""
    uncommitted_bytes: int = 0
    """On a follower: the bytes that this leader sent since the commit index last rose."""
    transferee: NodeId | None = None
    transfer_elapsed: int = 0

    reads: Reads = field(default_factory=Reads)
    offered: SnapshotToInstall | None = None
    """A snapshot that is to be installed."""
    offer_is_new: bool = False
    outbox: Outbox = field(default_factory=Outbox)
    dropped: dict[str, int] = field(default_factory=dict)
    node: NodeId = field(init=False)
    """This node's id, copied from the settings because every message needs it."""

    def __post_init__(self) -> None:
        self.node = self.settings.node
        self.election_ticks = self.settings.election_ticks

    @property
    def configuration(self) -> Configuration:
        """The configuration in force: the newest appended one (dissertation, section 4.1)."""
        return self.configurations[-1][1]

    @property
    def elected(self) -> NodeId | None:
        """The winner of this term's election, if this node has seen a quorum's votes."""
        return self.proof.candidate if self.proof and self.proof.elected else None

    @property
    def hard_state(self) -> HardState:
        """Term and vote, which must be durable before any message that depends on them is sent."""
        return HardState(self.term, self.vote, self.proof.encode() if self.proof else b"")

    @property
    def committed_in_own_term(self) -> bool:
        """Whether the commit index is of the current term: only then is it known to be fresh."""
        return self.log.term(self.log.commit) == self.term

    def send(self, message: Message) -> None:
        """Queues a message to be sent at once."""
        self.outbox.messages.append(message)

    def send_after_sync(self, message: Message) -> None:
        """Queues a message to be sent once all state changes made so far are durable."""
        waits = self.outbox.tickets or self.unsaved or self.log.has_unstable
        (self.outbox.after_sync if waits else self.outbox.messages).append(message)

    def drop(self, reason: Reason) -> None:
        """Counts a dropped message."""
        self.dropped[reason] = self.dropped.get(reason, 0) + 1

    def drop_unproven(self, reason: Reason, sender: NodeId) -> None:
        """Counts a message dropped for lack of valid signatures, by reason and by sender."""
        self.drop(reason)
        self.unproven[sender] = self.unproven.get(sender, 0) + 1
