"""Message dispatch: first by the message's term, then by its class."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from twinledger.consensus.core import Core, Reason
from twinledger.consensus.messages import (
    Append,
    AppendAccepted,
    AppendRejected,
    Heartbeat,
    HeartbeatResponse,
    Message,
    PreVoteRequest,
    PreVoteResponse,
    ReadRequest,
    ReadResponse,
    SnapshotOffer,
    SnapshotStatus,
    StaleTerm,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from twinledger.consensus.progress import Progress
from twinledger.consensus.quorum_proof import QuorumProof
from twinledger.consensus.transitions import (
    election,
    following,
    proof_checks,
    reads,
    replication,
    roles,
    snapshots,
    validation,
)
from twinledger.consensus.types import LEADER, Term


def step(core: Core, message: Message) -> None:
    """Handles one message, or drops it and counts the reason."""
    reason = validation.fault(core.node, message)
    if reason is None and message.sender in core.configurations[0][1].removed:
        reason = _removed_fault(core, message)
    if reason is None and (message.term != core.term or isinstance(message, PreVoteRequest)):
        reason = _reconcile_terms(core, message)
    if reason is None:
        HANDLERS[type(message)](core, message)
    elif reason is Reason.UNPROVEN_TERM:
        core.drop_unproven(reason, message.sender)
    else:
        core.drop(reason)


def _removed_fault(core: Core, message: Message) -> Reason | None:
    """Returns a reason to drop a removed node's message, unless we still replicate to it.

    Unknown senders are accepted: a configuration that names them may be in every log but ours
    (dissertation, section 4.1). So is a node removed so long ago that the configuration has
    forgotten it: it can neither win nor delay an election. The transport authenticates senders and
    checks that the ledger names them.
    """
    return None if message.sender in core.peers else Reason.REMOVED_SENDER


def _reconcile_terms(core: Core, message: Message) -> Reason | None:
    """Adopts a higher term or answers a lower one. Returns any reason to drop the message."""
    term = message.term
    if isinstance(message, PreVoteRequest):
        term = Term(term - 1)  # the request names the term after the sender's own
    if term < core.term:
        _answer_past_term(core, message)
        return Reason.PAST_TERM
    if isinstance(message, PreVoteRequest):
        if election.is_sticky(core) and not proof_checks.is_successor(core, message):
            return Reason.LEADER_ALIVE
    elif isinstance(message, PreVoteResponse) and message.granted:
        return None  # it names the term that we would campaign in
    if term == core.term:
        return None
    reason = _enter(core, term, message)
    if isinstance(message, PreVoteRequest):
        return reason or Reason.LEADER_ALIVE  # let the term just entered finish its election
    return reason


def _enter(core: Core, term: Term, message: Message) -> Reason | None:
    """Enters a higher term if the message proves that a quorum agreed to it."""
    proof: QuorumProof | None = getattr(message, "proof", None)
    same_term = proof is not None and proof.term == term
    if proof is None or not same_term or not proof_checks.is_valid(core, message.sender, proof):
        return Reason.UNPROVEN_TERM
    roles.enter_term(core, proof)
    return None


def _answer_past_term(core: Core, message: Message) -> None:
    """Sends our term to a sender in a past term, which might otherwise wait for us for ever.

    A leader of a past term then steps down, and this node, stuck in a higher term that it cannot
    win, rejoins in a term that everybody shares.
    """
    if isinstance(message, PreVoteRequest | Append | Heartbeat | SnapshotOffer):
        core.send(StaleTerm(core.node, message.sender, core.term, core.proof))
    if isinstance(message, PreVoteRequest):
        election.pre_vote_for_own_term(core, message)


def _from_follower(
    handler: Callable[[Core, Progress, Any], None],
) -> Callable[[Core, Any], None]:
    """Wraps a handler so that it runs only on a leader, and only for a tracked follower."""

    def handle(core: Core, message: Any) -> None:
        if core.role is not LEADER:
            core.drop(Reason.NOT_LEADER)
            return
        progress = core.peers.get(message.sender)
        if progress is None:
            core.drop(Reason.UNKNOWN_SENDER)
            return
        handler(core, progress, message)

    return handle


def _on_heartbeat_response(core: Core, progress: Progress, message: HeartbeatResponse) -> None:
    replication.on_heartbeat_response(core, progress, message)
    reads.confirm(core)


def _on_stale_term(_core: Core, _message: StaleTerm) -> None:
    """Does nothing: the message carries only its term, which is already handled."""


HANDLERS: Final[Mapping[type[Message], Callable[[Core, Any], None]]] = {
    # From a leader.
    Append: following.on_append,
    Heartbeat: following.on_heartbeat,
    SnapshotOffer: snapshots.on_offer,
    TimeoutNow: election.on_timeout_now,
    # From a follower.
    AppendAccepted: _from_follower(replication.on_accepted),
    AppendRejected: _from_follower(replication.on_rejected),
    HeartbeatResponse: _from_follower(_on_heartbeat_response),
    SnapshotStatus: _from_follower(snapshots.on_status),
    # Elections.
    PreVoteRequest: election.on_pre_vote_request,
    PreVoteResponse: election.on_pre_vote_response,
    VoteRequest: election.on_vote_request,
    VoteResponse: election.on_vote_response,
    # Reads and terms.
    ReadRequest: reads.on_request,
    ReadResponse: reads.on_response,
    StaleTerm: _on_stale_term,
}
"""The handler of each message class, called after the term has been checked."""
