"""The only place that writes term, vote, role and leader, and notes that they are to be saved.

    follower -> pre-candidate -> candidate -> leader
    any      -> follower        on a higher term, a leader of this term, or a lost quorum

Term and vote change together with the role, so that no caller can forget one of them.
"""

from dataclasses import replace
from typing import Final

from twinledger.consensus.core import Candidacy, Core, Reads
from twinledger.consensus.errors import invariant
from twinledger.consensus.quorum_proof import QuorumProof
from twinledger.consensus.transitions import latency
from twinledger.consensus.types import (
    CANDIDATE,
    FOLLOWER,
    LEADER,
    PRE_CANDIDATE,
    NodeId,
)

_MAX_IN_A_ROW: Final = 8
"""A candidate's consecutive terms are counted up to this, only to keep the numbers small."""


def enter_term(core: Core, proof: QuorumProof) -> None:
    """Enters a higher term that a quorum agreed to, without a vote or a leader yet."""
    invariant(proof.term > core.term, "a term must never go back")
    core.term = proof.term
    core.vote = None
    core.proof = proof
    core.unsaved = True
    core.refused_leader = None
    _start_backoff(core, proof.candidate)
    become_follower(core, None)


def become_follower(core: Core, leader: NodeId | None) -> None:
    """Becomes a follower in this term; the leader may be unknown."""
    core.role = FOLLOWER
    core.leader, core.last_leader = leader, leader or core.last_leader
    _reset(core)


def become_pre_candidate(core: Core) -> None:
    """Becomes a pre-candidate, without changing term or vote (dissertation, section 9.6)."""
    invariant(core.role is not LEADER, "a leader has no reason to ask for votes")
    core.role = PRE_CANDIDATE
    core.leader = None
    _reset(core)
    shorten_timeout(core)


def shorten_timeout(core: Core) -> None:
    """Shortens the drawn timeout so that the node campaigns within one election timeout.

    For a node that knows that there is no leader. Retrying is harmless: pre-votes raise no term.
    """
    core.election_timeout += 1 - core.election_ticks


def become_candidate(core: Core, pre_votes: QuorumProof) -> None:
    """Enters the next term and votes for itself. The vote counts only once it is durable."""
    invariant(core.role is not LEADER, "a leader has no reason to ask for votes")
    invariant(pre_votes.term == core.term + 1, "terms are entered one by one")
    core.term, core.vote, core.proof = pre_votes.term, core.node, pre_votes
    core.few_signed = False
    core.unsaved = True
    core.role = CANDIDATE
    core.leader = core.refused_leader = None
    _start_backoff(core, core.node)
    _reset(core)


def become_leader(core: Core, votes: QuorumProof) -> None:
    """Becomes leader of the current term."""
    invariant(core.role is CANDIDATE, "only a candidate becomes leader")
    core.role = LEADER
    core.leader, core.proof = core.node, votes
    core.candidacies.clear()
    _reset(core)


def grant_vote(core: Core, candidate: NodeId) -> None:
    """Casts this term's only vote. A repeated request resets no timer."""
    invariant(core.vote in (None, candidate), "one vote a term")
    if core.vote is None:
        core.vote = candidate
        core.unsaved = True
        core.election_elapsed = 0
        _start_backoff(core, candidate)


def _start_backoff(core: Core, candidate: NodeId) -> None:
    """Withholds pre-votes from all nodes for a while, and from this candidate for longer.

    Otherwise a node that campaigns again and again, whether it wants to win or not, could keep
    everybody moving from term to term. Its back-off doubles with each consecutive term until it
    outlasts the slowest node's timeout: by responding late, it can slow down a node whose pre-vote
    the others need.
    """
    core.sticky_until = core.now + core.election_ticks // 2
    last = core.candidacies.get(candidate)
    in_a_row = 1 if last is None else min(last.in_a_row + (last.term < core.term), _MAX_IN_A_ROW)
    wait_ticks = min(core.election_ticks << in_a_row, _longest_wait(core))
    core.candidacies = {
        node: candidacy
        for node, candidacy in core.candidacies.items()
        if core.configuration.is_voter(node)
    }
    core.candidacies[candidate] = Candidacy(core.term, in_a_row, core.now, wait_ticks)


def _longest_wait(core: Core) -> int:
    """Returns the ticks within which even the slowest node campaigns."""
    return 2 * latency.max_ticks(core)


def forget_candidates(core: Core, leader: NodeId) -> None:
    """Clears all back-offs now that there is a leader, except for a leader of several short terms.

    Otherwise that node could win term after term, as it always knows first that its term is over.
    """
    own = core.candidacies.get(leader)
    core.candidacies.clear()
    if own is not None and core.now < own.began_at + _longest_wait(core):
        core.candidacies[leader] = replace(own, wait_ticks=0) if own.in_a_row == 1 else own


def refuse_leader(core: Core, sender: NodeId) -> None:
    """Stops accepting the sender as leader of this term (docs/consensus.md, "Membership").

    The election timer keeps running: the sender no longer resets it.
    """
    core.leader, core.refused_leader = None, sender
    core.sticky_until = core.now
    abort_reads(core)


def _reset(core: Core) -> None:
    """Resets all state that belonged to the previous role."""
    core.election_elapsed = core.heartbeat_elapsed = 0
    core.election_timeout = core.settings.next_election_timeout(core.election_ticks)
    core.transfer_requested = False
    core.votes.clear()
    core.peers.clear()
    core.uncommitted.clear()
    core.uncommitted_bytes = 0
    core.transferee, core.transfer_elapsed = None, 0
    abort_reads(core)


def abort_reads(core: Core) -> None:
    """Aborts the pending reads, because the node that was to confirm them no longer leads."""
    reads = core.reads
    if not (reads.rounds or reads.waiting or reads.forwarded):
        reads.round = 0
        return
    begun = (read for started in core.reads.rounds for read in started.reads)
    pending = (*begun, *core.reads.waiting)
    local = (read.context for read in pending if read.requester == core.node)
    aborted = [*core.reads.aborted, *local, *core.reads.forwarded]
    core.reads = Reads(ready=core.reads.ready, aborted=aborted)
