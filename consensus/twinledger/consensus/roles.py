"""The only place that writes term, vote, role and leader, and notes that they are to be saved.

    follower -> pre-candidate -> candidate -> leader
    any      -> follower        on a higher term, a leader of this term, or a lost quorum

Term and vote change together with the role, so that no caller can forget one of them.
"""

from dataclasses import replace
from typing import Final

from twinledger.consensus import distance
from twinledger.consensus.core import Candidacy, Core, Reads
from twinledger.consensus.invariant import invariant
from twinledger.consensus.mandate import Mandate
from twinledger.consensus.types import (
    CANDIDATE,
    FOLLOWER,
    LEADER,
    PRE_CANDIDATE,
    NodeId,
)

_COUNTED: Final = 8
"""A candidate's terms in a row are counted up to this, only to keep the numbers small."""


def enter_term(core: Core, mandate: Mandate) -> None:
    """Go on in a higher term that a quorum agreed to, without a vote or a leader yet."""
    invariant(mandate.term > core.term, "a term must never go back")
    core.term, core.vote, core.mandate = mandate.term, None, mandate
    core.unsaved = True
    core.refused = None
    _give_chance(core, mandate.candidate)
    become_follower(core, None)


def become_follower(core: Core, leader: NodeId | None) -> None:
    """Follow a leader, known or not, in this term."""
    core.role = FOLLOWER
    core.leader, core.last_leader = leader, leader or core.last_leader
    _begin(core)


def become_pre_candidate(core: Core) -> None:
    """Ask around, without touching term or vote (dissertation, section 9.6)."""
    invariant(core.role is not LEADER, "a leader has no reason to ask for votes")
    core.role = PRE_CANDIDATE
    core.leader = None
    _begin(core)
    hurry(core)


def hurry(core: Core) -> None:
    """Campaign within one election timeout instead of after one: up to all of it by chance.

    For whoever knows that no leader is there, and may ask again at no cost: asking raises no term.
    """
    core.election_timeout += 1 - core.election_ticks


def become_candidate(core: Core, consents: Mandate) -> None:
    """Enter the next term and vote for oneself. The vote counts only once it is durable."""
    invariant(core.role is not LEADER, "a leader has no reason to ask for votes")
    invariant(consents.term == core.term + 1, "terms are entered one by one")
    core.term, core.vote, core.mandate = consents.term, core.node, consents
    core.few_signed = False
    core.unsaved = True
    core.role = CANDIDATE
    core.leader = core.refused = None
    _give_chance(core, core.node)
    _begin(core)


def become_leader(core: Core, votes: Mandate) -> None:
    """Lead the current term."""
    invariant(core.role is CANDIDATE, "only a candidate becomes leader")
    core.role = LEADER
    core.leader, core.mandate = core.node, votes
    core.tried.clear()
    _begin(core)


def grant_vote(core: Core, candidate: NodeId) -> None:
    """Vote, for the only time in this term. Being asked again holds up nothing."""
    invariant(core.vote in (None, candidate), "one vote a term")
    if core.vote is None:
        core.vote = candidate
        core.unsaved = True
        core.election_elapsed = 0
        _give_chance(core, candidate)


def _give_chance(core: Core, candidate: NodeId) -> None:
    """Consent to no next term for a while, and for longer not to one of this candidate.

    Else a node that campaigns again and again, and wants to win or not, could keep everybody moving
    from term to term. Its wait doubles with each further term in a row, until it outlasts the
    slowest node's: by answering late it can slow down one whose consent the others need.
    """
    core.loyal_until = core.now + core.election_ticks // 2
    last = core.tried.get(candidate)
    in_a_row = 1 if last is None else min(last.in_a_row + (last.term < core.term), _COUNTED)
    wait_ticks = min(core.election_ticks << in_a_row, _longest_wait(core))
    core.tried = {
        node: each for node, each in core.tried.items() if core.configuration.is_voter(node)
    }
    core.tried[candidate] = Candidacy(core.term, in_a_row, core.now, wait_ticks)


def _longest_wait(core: Core) -> int:
    """Return the ticks within which even the slowest node campaigns."""
    return 2 * distance.longest(core)


def forget_candidates(core: Core, leader: NodeId) -> None:
    """Let all campaign again now that one leads, but not a leader of several short terms.

    Else it could win term after term, as it always knows first that one is over.
    """
    own = core.tried.get(leader)
    core.tried.clear()
    if own is not None and core.now < own.at + _longest_wait(core):
        core.tried[leader] = replace(own, wait_ticks=0) if own.in_a_row == 1 else own


def disown(core: Core, sender: NodeId) -> None:
    """Stop counting the sender as leader of this term (DESIGN, governed membership).

    The election timer goes on from where it is: the sender no longer resets it.
    """
    core.leader, core.refused = None, sender
    core.loyal_until = core.now
    abort_reads(core)


def _begin(core: Core) -> None:
    """Leave everything behind that belonged to the role before."""
    core.election_elapsed = core.heartbeat_elapsed = 0
    core.election_timeout = core.settings.next_election_timeout(core.election_ticks)
    core.ordered = False
    core.votes.clear()
    core.peers.clear()
    core.uncommitted.clear()
    core.uncommitted_bytes = 0
    core.transferee, core.transfer_elapsed = None, 0
    abort_reads(core)


def abort_reads(core: Core) -> None:
    """Give up the reads under way: whoever was to confirm them does not lead any more."""
    reads = core.reads
    if not (reads.rounds or reads.waiting or reads.forwarded):
        reads.round = 0
        return
    begun = (read for started in core.reads.rounds for read in started.reads)
    asked = (*begun, *core.reads.waiting)
    local = (read.context for read in asked if read.requester == core.node)
    aborted = [*core.reads.aborted, *local, *core.reads.forwarded]
    core.reads = Reads(ready=core.reads.ready, aborted=aborted)
