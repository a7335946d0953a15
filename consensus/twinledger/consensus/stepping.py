"""Where each message goes: first what its term says, then what its class says."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from twinledger.consensus import (
    believing,
    election,
    following,
    reads,
    replication,
    roles,
    snapshots,
    validation,
)
from twinledger.consensus.core import Core
from twinledger.consensus.dropped import Reason
from twinledger.consensus.mandate import Mandate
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
from twinledger.consensus.types import LEADER, Term


def step(core: Core, message: Message) -> None:
    """Take one message, or drop it and count why."""
    reason = validation.fault(core.node, message)
    if reason is None and message.sender in core.configurations[0][1].removed:
        reason = _removed_fault(core, message)
    if reason is None and (message.term != core.term or isinstance(message, PreVoteRequest)):
        reason = _settle_terms(core, message)
    if reason is None:
        HANDLERS[type(message)](core, message)
    elif reason is Reason.UNPROVEN_TERM:
        core.drop_unproven(reason, message.sender)
    else:
        core.drop(reason)


def _removed_fault(core: Core, message: Message) -> Reason | None:
    """Refuse to hear a node whose removal is committed, unless we still bring it that news.

    Senders that are merely unknown are heard: a configuration that names them may be in the log of
    everyone but us (dissertation, section 4.1). So is one that was removed so long ago that the
    configuration has forgotten it: it can win no election and holds none up. That senders are who
    they say, and nodes of the ledger, is the transport's task.
    """
    return None if message.sender in core.peers else Reason.REMOVED_SENDER


def _settle_terms(core: Core, message: Message) -> Reason | None:
    """Adopt a higher term, answer a lower one. Return why the message goes no further, if so."""
    term = message.term
    if isinstance(message, PreVoteRequest):
        term = Term(term - 1)  # it asks about the one after its own
    if term < core.term:
        _answer_past_term(core, message)
        return Reason.PAST_TERM
    if isinstance(message, PreVoteRequest):
        if election.loyal(core) and not believing.is_successor(core, message):
            return Reason.LEADER_ALIVE
    elif isinstance(message, PreVoteResponse) and message.granted:
        return None  # of a term that we might campaign in
    if term == core.term:
        return None
    reason = _enter(core, term, message)
    if isinstance(message, PreVoteRequest):
        return reason or Reason.LEADER_ALIVE  # the term that it brings gets its chance first
    return reason


def _enter(core: Core, term: Term, message: Message) -> Reason | None:
    """Go on in a higher term if the message shows that a quorum agreed to it."""
    mandate: Mandate | None = getattr(message, "mandate", None)
    shown = mandate is not None and mandate.term == term
    if mandate is None or not shown or not believing.holds(core, message.sender, mandate):
        return Reason.UNPROVEN_TERM
    roles.enter_term(core, mandate)
    return None


def _answer_past_term(core: Core, message: Message) -> None:
    """Tell a sender of the past about our term, for it may wait for us for ever otherwise.

    So a leader of the past steps down and we, who are stuck in a higher term and cannot win, come
    back in one that everybody shares.
    """
    if isinstance(message, PreVoteRequest | Append | Heartbeat | SnapshotOffer):
        core.send(StaleTerm(core.node, message.sender, core.term, core.mandate))
    if isinstance(message, PreVoteRequest):
        election.consent_to_own_term(core, message)


def _from_follower(
    take: Callable[[Core, Progress, Any], None],
) -> Callable[[Core, Any], None]:
    """Let only a leader hear this, and only from whom it replicates to."""

    def hear(core: Core, message: Any) -> None:
        if core.role is not LEADER:
            core.drop(Reason.NOT_LEADER)
            return
        progress = core.peers.get(message.sender)
        if progress is None:
            core.drop(Reason.UNKNOWN_SENDER)
            return
        take(core, progress, message)

    return hear


def _on_heartbeat_response(core: Core, progress: Progress, message: HeartbeatResponse) -> None:
    replication.on_heartbeat_response(core, progress, message)
    reads.confirm(core)


def _has_said_all(_core: Core, _message: StaleTerm) -> None:
    """Do nothing: all it had to say was its term."""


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
    # About elections.
    PreVoteRequest: election.on_pre_vote_request,
    PreVoteResponse: election.on_pre_vote_response,
    VoteRequest: election.on_vote_request,
    VoteResponse: election.on_vote_response,
    # Of reads, and of terms.
    ReadRequest: reads.on_request,
    ReadResponse: reads.on_response,
    StaleTerm: _has_said_all,
}
"""What each class of message sets off, once its term is settled."""
