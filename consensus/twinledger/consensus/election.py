"""Elections: when to ask, whom to answer, what to make of the answers.

PreVote keeps a node that was cut off from raising terms; CheckQuorum makes a leader that was cut
off step down; both are needed (a partial cut took etcd clusters down for hours in 2020). Consents
and votes are signed, so that a candidate can show them: `mandate` says why.
"""

from twinledger.consensus import (
    appending,
    believing,
    heartbeats,
    membership,
    quorum,
    roles,
    transfer,
)
from twinledger.consensus.core import Core
from twinledger.consensus.dropped import Reason
from twinledger.consensus.mandate import Mandate, Statement, statement
from twinledger.consensus.messages import (
    PreVoteRequest,
    PreVoteResponse,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from twinledger.consensus.quorum import LOST, WON
from twinledger.consensus.types import BLOCK, CANDIDATE, LEADER, PRE_CANDIDATE, NodeId, Term

_RENEWED_AFTER = 100
"""Election timeouts: half a minute."""


def promotable(core: Core) -> bool:
    """Whether this node may campaign: a voter whose log is not about to be replaced.

    A voter that is being removed may, until its removal is committed: it can be the only one whose
    log is new enough to win, and then nobody else could commit it (dissertation, Figure 4.6).
    """
    return _may_vote(core, core.node) and core.offered is None


def _may_vote(core: Core, node: NodeId) -> bool:
    """Whether a node votes in a configuration that may be in force."""
    return any(configuration.is_voter(node) for _, configuration in core.configurations)


def loyal(core: Core) -> bool:
    """Whether we heard from a leader too lately to help replace it (dissertation, 4.2.3).

    Or entered this term, or voted in it, too lately: it gets its chance before the next one begins.
    """
    return core.role is LEADER or core.now < core.loyal_until


def timed_out(core: Core) -> None:
    """Campaign if we may: nobody led for as long as we were to wait.

    What was offered to us counts no more: whoever leads next offers it again, or something better.
    """
    core.offered, core.offer_is_new = None, False
    if promotable(core):
        roles.become_pre_candidate(core)
        _ask_for_consents(core)


def leader_hung_up(core: Core) -> None:
    """Take it that nobody leads: the stream our leader spoke on is gone, and maybe the leader.

    If it lives, those who still hear from it refuse our question, and it comes to nothing.
    """
    roles.become_follower(core, None)
    roles.hurry(core)
    core.loyal_until = core.now


def _ask_for_consents(core: Core, order: bytes = b"") -> None:
    """Ask who would let us campaign; `order` is the leader's, if it wants that."""
    term = Term(core.term + 1)
    for voter in _other_voters(core):
        newest = (core.log.last_index, core.log.last_term)
        core.send(PreVoteRequest(core.node, voter, term, *newest, core.mandate, order))
    _record_vote(core, core.node, _sign(core, Statement.CONSENT, term, core.node))


def renew_votes(core: Core) -> None:
    """As leader, ask for all votes anew now and then, and when others are to vote.

    A term may last for months. Whoever comes back or joins meanwhile knows neither the keys nor the
    nodes of those who voted when it began.
    """
    same_voters = core.configuration is core.asked
    if same_voters and core.now % (_RENEWED_AFTER * core.settings.election_ticks):
        return
    _record_vote(core, core.node, _sign(core, Statement.VOTE, core.term, core.node))
    _ask_for_votes(core, None)


def _ask_for_votes(core: Core, consents: Mandate | None) -> None:
    core.asked = core.configuration
    newest = (core.log.last_index, core.log.last_term)
    for voter in _other_voters(core):
        core.promise(VoteRequest(core.node, voter, core.term, *newest, consents))


def _campaign(core: Core) -> None:
    """Ask for votes in the next term, once our own vote is durable."""
    consents = _mandate(core, Term(core.term + 1), elected=False)
    roles.become_candidate(core, consents)
    _ask_for_votes(core, consents)


def own_vote_durable(core: Core, term: Term) -> None:
    """Count our own vote, now that no crash can make us forget it."""
    if core.role is CANDIDATE and core.term == term:
        _record_vote(core, core.node, _sign(core, Statement.VOTE, term, core.node))


def on_pre_vote_request(core: Core, request: PreVoteRequest) -> None:
    """Say whether we would vote for the sender. Changes nothing here."""
    granted = _up_to_date(core, request) and not _had_its_chance(core, request.sender)
    term = request.term if granted else core.term
    signature = _sign(core, Statement.CONSENT, term, request.sender) if granted else b""
    core.send(PreVoteResponse(core.node, request.sender, term, granted, signature))
    if granted:
        _yield_to(core, request)


def consent_to_own_term(core: Core, request: PreVoteRequest) -> None:
    """Let the sender begin the term that we are in already, if we hear no leader in it.

    It may be unable to verify how we came here, for a key that signed may count no more. If it
    needs our consent, neither could ever reach the other's term. No term rises beyond ours by this.
    """
    sender, term = request.sender, request.term
    if core.role is PRE_CANDIDATE and term == core.term and not _had_its_chance(core, sender):
        signature = _sign(core, Statement.CONSENT, term, sender)
        core.send(PreVoteResponse(core.node, sender, term, granted=True, signature=signature))


def _yield_to(core: Core, request: PreVoteRequest) -> None:
    """Stand back before the better of two who ask at once, else they split the votes.

    Each knows which one that is, and far from each other they often ask at once. Only once before
    each candidate: it may never win, nor want to.
    """
    ours = (core.log.last_term, core.log.last_index, core.node)
    better = (request.last_term, request.last_index, request.sender) > ours
    if core.role is PRE_CANDIDATE and better and request.sender not in core.yielded:
        core.yielded.add(request.sender)
        roles.become_follower(core, None)


def _had_its_chance(core: Core, candidate: NodeId) -> bool:
    """Whether a candidate must still let others go first; `roles` sets for how long."""
    last = core.tried.get(candidate)
    return last is not None and core.now < last.at + last.wait_ticks


def on_vote_request(core: Core, request: VoteRequest) -> None:
    """Vote for the sender, or not (dissertation, sections 3.4 and 3.6.1).

    Whom we follow is elected, and asks again only to have votes that can be verified now.
    """
    follows, mandate = core.leader == request.sender, request.mandate
    if not follows and (mandate is None or not _lets_campaign(core, mandate, request)):
        core.drop_unproven(Reason.UNPROVEN_TERM, request.sender)
        return
    free = core.vote is None and (follows or core.leader is None)
    granted = (free or core.vote == request.sender) and (follows or _up_to_date(core, request))
    signature = b""
    if granted:
        roles.grant_vote(core, request.sender)
        signature = _sign(core, Statement.VOTE, core.term, request.sender)
    core.promise(VoteResponse(core.node, request.sender, core.term, granted, signature))


def _lets_campaign(core: Core, mandate: Mandate, request: VoteRequest) -> bool:
    """Whether a quorum let the sender campaign in this term."""
    named = (mandate.candidate, mandate.term, mandate.elected)
    return named == (request.sender, core.term, False) and believing.holds(
        core, request.sender, mandate
    )


def on_pre_vote_response(core: Core, response: PreVoteResponse) -> None:
    """Count an answer to our question."""
    asked = Term(core.term + 1) if response.granted else core.term
    expected = (core.role is PRE_CANDIDATE or core.ordered) and response.term == asked
    _take_vote(core, response, Statement.CONSENT, expected=expected)


def on_vote_response(core: Core, response: VoteResponse) -> None:
    """Count a vote. A leader shows those that come late, or anew, in the place of older ones."""
    if core.role is LEADER and not response.granted:
        _make_up_for(core, response.sender)
    else:
        expected = core.role in (CANDIDATE, LEADER)
        _take_vote(core, response, Statement.VOTE, expected=expected)


def _make_up_for(core: Core, voter: NodeId) -> None:
    """Have a voter lead that voted for another in this term, if its vote is needed by now.

    Nobody new believes a leader when too many of those who elected it are gone, or their keys. In
    the next term all can vote.
    """
    may_lead = voter in core.peers and core.configuration.is_voter(voter)
    if may_lead and core.transferee is None and not believing.has_votes(core):
        transfer.begin(core, voter)


def _take_vote(
    core: Core, response: PreVoteResponse | VoteResponse, kind: Statement, *, expected: bool
) -> None:
    """Count an answer, if it is one to what was asked, and can be shown to others."""
    voter = response.sender
    counted = voter in core.votes and core.role is not LEADER
    if not expected or not core.configuration.is_voter(voter) or counted:
        core.drop(Reason.LATE_VOTE)
        return
    signed = statement(kind, response.term, core.node)
    if response.granted and not core.signatures.verify(voter, signed, response.signature):
        core.drop_unproven(Reason.FORGED_VOTE, voter)
        return
    _record_vote(core, voter, response.signature if response.granted else b"")


def on_timeout_now(core: Core, message: TimeoutNow) -> None:
    """Campaign at once: the leader itself wants it. It is followed until there is a next one."""
    if core.leader != message.sender or not promotable(core):
        core.drop(Reason.NOT_ASKED)
        return
    core.ordered = True
    core.votes.clear()
    _ask_for_consents(core, message.order)


def _record_vote(core: Core, voter: NodeId, signature: bytes) -> None:
    core.votes[voter] = signature
    if core.role is LEADER:
        core.mandate = _mandate(core, core.term, elected=True)
        return
    answers = {node: bool(each) for node, each in core.votes.items()}
    configuration = core.configuration
    result = quorum.joint_vote(configuration.voters, configuration.outgoing, answers)
    if result is WON and core.role is CANDIDATE:
        _lead(core)
    elif result is WON:
        _campaign(core)
    elif result is LOST and core.ordered:
        core.ordered = False
    elif result is LOST:
        roles.become_follower(core, None)
        roles.hurry(core)


def _lead(core: Core) -> None:
    """Lead, and append the no-op without which nothing older can be known to be committed."""
    votes = dict(core.votes)
    roles.become_leader(core, _mandate(core, core.term, elected=True))
    core.votes.update(votes)  # more may come
    membership.track_peers(core)
    heartbeats.broadcast(core)  # the votes come before the entries, which nobody takes without them
    appending.count_uncommitted(core)
    appending.append_own(core, BLOCK, b"")


def _mandate(core: Core, term: Term, *, elected: bool) -> Mandate:
    """What voters signed for this candidate."""
    signed = [(node, each) for node, each in sorted(core.votes.items()) if each]
    signatures = tuple([(node, each) for node, each in signed if _may_vote(core, node)])
    return Mandate(term, core.node, elected, signatures)


def _sign(core: Core, kind: Statement, term: Term, candidate: NodeId) -> bytes:
    return core.signatures.sign(statement(kind, term, candidate))


def _up_to_date(core: Core, request: PreVoteRequest | VoteRequest) -> bool:
    ours = (core.log.last_term, core.log.last_index)
    return (request.last_term, request.last_index) >= ours


def _other_voters(core: Core) -> list[NodeId]:
    configuration = core.configuration
    return sorted({*configuration.voters, *configuration.outgoing} - {core.node})
