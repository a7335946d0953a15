"""The messages between nodes: one immutable class per message, each with a single meaning.

Acceptance and rejection of AppendEntries are different classes on purpose: one field that served
both once let a rejection advance the commit index (CCF, NSDI 2025).
"""

from twinledger.consensus.configuration import Configuration
from twinledger.consensus.quorum_proof import QuorumProof
from twinledger.consensus.types import Entry, Index, NodeId, Term, value


@value
class PreVoteRequest:
    """Asks whether the recipient would vote in `term`. Raises no term (dissertation, 9.6)."""

    sender: NodeId
    recipient: NodeId
    term: Term
    """The term the sender would campaign in, one above its own."""
    last_index: Index
    last_term: Term
    proof: QuorumProof | None = None
    """The proof of the sender's current term."""
    transfer_signature: bytes = b""
    """The signature of a leader that hands over to the sender; otherwise empty."""


@value
class PreVoteResponse:
    """Answers a PreVoteRequest. Not binding."""

    sender: NodeId
    recipient: NodeId
    term: Term
    """Granted: the term that was asked about. Refused: the sender's own term."""
    granted: bool
    signature: bytes = b""
    """The signature of the pre-vote, if granted."""


@value
class VoteRequest:
    """Asks for a vote (dissertation, section 3.4). Sent after the candidate's own sync."""

    sender: NodeId
    recipient: NodeId
    term: Term
    last_index: Index
    last_term: Term
    proof: QuorumProof | None = None
    """A quorum's pre-votes for this candidacy."""


@value
class VoteResponse:
    """Answers a VoteRequest. A grant is sent only after (term, vote) is synced."""

    sender: NodeId
    recipient: NodeId
    term: Term
    granted: bool
    signature: bytes = b""
    """The signature of the vote, if granted."""


@value
class Append:
    """AppendEntries: entries that follow the one at `previous_index` (dissertation, 3.5)."""

    sender: NodeId
    recipient: NodeId
    term: Term
    previous_index: Index
    previous_term: Term
    previous_hash: bytes
    """The rolling hash at `previous_index`: logs match by content, not only by term."""
    entries: tuple[Entry, ...]
    commit: Index


@value
class AppendAccepted:
    """The sender's log durably matches the leader's up to `index`."""

    sender: NodeId
    recipient: NodeId
    term: Term
    index: Index
    """The last index of the Append, not of the log."""


@value
class AppendRejected:
    """The log does not match at `previous_index`. Never advances anything."""

    sender: NodeId
    recipient: NodeId
    term: Term
    previous_index: Index
    """Copied from the rejected Append, to recognise stale rejections."""
    hint_index: Index
    """The highest index at which the logs may still match."""
    hint_term: Term
    """The term at `hint_index` in the sender's log, so that a probe skips a whole term."""


@value
class Heartbeat:
    """The leader's heartbeat. Its acknowledgement proves leadership after its round began."""

    sender: NodeId
    recipient: NodeId
    term: Term
    commit: Index
    """At most the recipient's match index."""
    round: int
    proof: QuorumProof | None = None
    """A quorum's votes; omitted while the recipient responds."""


@value
class HeartbeatResponse:
    """Acknowledges one Heartbeat, by its round."""

    sender: NodeId
    recipient: NodeId
    term: Term
    round: int


@value
class StaleTerm:
    """Answers a message of a past term with our term. Frees a node stuck in a higher term."""

    sender: NodeId
    recipient: NodeId
    term: Term
    proof: QuorumProof | None = None
    """The proof of that term."""


@value
class TimeoutNow:
    """Makes the recipient campaign at once, to transfer leadership (dissertation, section 3.10)."""

    sender: NodeId
    recipient: NodeId
    term: Term
    transfer_signature: bytes = b""
    """The leader's signature, which proves to others that it chose the recipient."""


@value
class Snapshot:
    """A replacement for the log up to `index`. `data` belongs to the driver."""

    index: Index
    term: Term
    hash: bytes
    configuration: Configuration
    """In force after the entry at `index`."""
    data: bytes
    """Opaque: what the driver needs to fetch, verify and install the state."""


@value
class SnapshotOffer:
    """Offers a snapshot in place of compacted entries (dissertation, section 5.3)."""

    sender: NodeId
    recipient: NodeId
    term: Term
    snapshot: Snapshot


@value
class SnapshotStatus:
    """The recipient of an offer gave up on it. Success is an AppendAccepted instead."""

    sender: NodeId
    recipient: NodeId
    term: Term
    index: Index
    """The offered snapshot's index."""


@value
class ReadRequest:
    """A follower asks from which index it may serve a read (dissertation, section 6.4)."""

    sender: NodeId
    recipient: NodeId
    term: Term
    context: bytes


@value
class ReadResponse:
    """Answers a ReadRequest after the leader confirmed that it still led."""

    sender: NodeId
    recipient: NodeId
    term: Term
    context: bytes
    index: Index


Message = (
    PreVoteRequest
    | PreVoteResponse
    | VoteRequest
    | VoteResponse
    | Append
    | AppendAccepted
    | AppendRejected
    | Heartbeat
    | HeartbeatResponse
    | StaleTerm
    | TimeoutNow
    | SnapshotOffer
    | SnapshotStatus
    | ReadRequest
    | ReadResponse
)
