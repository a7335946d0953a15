"""Elections: starting a campaign, answering requests and counting the responses.

PreVote keeps a node that was cut off from raising terms; CheckQuorum makes a leader that was cut
off step down. Both are needed (a partial partition took etcd clusters down for hours in 2020).
Pre-votes and votes are signed so that a candidate can present them; `quorum_proof` explains why.
"""

from twinledger.consensus import quorum
from twinledger.consensus.core import Core, Reason
from twinledger.consensus.messages import (
    PreVoteRequest,
    PreVoteResponse,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from twinledger.consensus.quorum import LOST, WON
from twinledger.consensus.quorum_proof import QuorumProof, Statement, statement
from twinledger.consensus.transitions import (
    appending,
    heartbeats,
    membership,
    proof_checks,
    roles,
    transfer,
)
from twinledger.consensus.types import BLOCK, CANDIDATE, LEADER, PRE_CANDIDATE, NodeId, Term

_RENEWED_AFTER = 100
"""Election timeouts after which a leader renews its votes: half a minute."""


def promotable(core: Core) -> bool:
    """Returns whether this node may campaign: a voter whose log is not about to be replaced.

    A voter that is being removed may, until its removal is committed: it can be the only one whose
    log is new enough to win, and then nobody else could commit it (dissertation, Figure 4.6).
    """
    return _may_vote(core, core.node) and core.offered is None


def _may_vote(core: Core, node: NodeId) -> bool:
    """Returns whether a node votes in a configuration that may be in force."""
    return any(configuration.is_voter(node) for _, configuration in core.configurations)


def is_sticky(core: Core) -> bool:
    """Returns whether we heard from a leader too recently to help replace it (dissertation, 4.2.3).

    Also true shortly after entering this term or voting in it, so that its election can finish
    before the next one begins.
    """
    return core.role is LEADER or core.now < core.sticky_until


def timed_out(core: Core) -> None:
    """Starts a campaign after an election timeout, if this node may campaign.

    A pending snapshot offer is dropped: the next leader offers it again, or a better one.
    """
    core.offered, core.offer_is_new = None, False
    if promotable(core):
        roles.become_pre_candidate(core)
        _ask_for_pre_votes(core)


def leader_disconnected(core: Core) -> None:
    """Forgets the leader, because its stream to us broke and it may have crashed.

    If it is alive, the nodes that still hear from it refuse our pre-vote request and nothing
    changes.
    """
    roles.become_follower(core, None)
    roles.shorten_timeout(core)
    core.sticky_until = core.now


def _ask_for_pre_votes(core: Core, transfer_signature: bytes = b"") -> None:
    """Requests pre-votes; `transfer_signature` is the leader's, if it is handing over to us."""
    term = Term(core.term + 1)
    for voter in _other_voters(core):
        core.send(
            PreVoteRequest(
                core.node,
                voter,
                term,
                core.log.last_index,
                core.log.last_term,
                core.proof,
                transfer_signature,
            )
        )
    _record_vote(core, core.node, _sign(core, Statement.PRE_VOTE, term, core.node))


def renew_votes(core: Core) -> None:
    """Requests all votes again as leader, periodically and whenever the voters change.

    A term may last for months. A node that returns or joins in that time knows neither the keys nor
    the nodes that voted when it began.
    """
    same_voters = core.configuration is core.asked_configuration
    if same_voters and core.now % (_RENEWED_AFTER * core.settings.election_ticks):
        return
    _record_vote(core, core.node, _sign(core, Statement.VOTE, core.term, core.node))
    _ask_for_votes(core, None)


def _ask_for_votes(core: Core, pre_votes: QuorumProof | None) -> None:
    core.asked_configuration = core.configuration
    for voter in _other_voters(core):
        core.send_after_sync(
            VoteRequest(
                core.node, voter, core.term, core.log.last_index, core.log.last_term, pre_votes
            )
        )


def _campaign(core: Core) -> None:
    """Enters the next term and requests votes; the requests leave once our own vote is durable."""
    pre_votes = _proof(core, Term(core.term + 1), elected=False)
    roles.become_candidate(core, pre_votes)
    _ask_for_votes(core, pre_votes)


def own_vote_durable(core: Core, term: Term) -> None:
    """Counts our own vote, now that it survives a crash."""
    if core.role is CANDIDATE and core.term == term:
        _record_vote(core, core.node, _sign(core, Statement.VOTE, term, core.node))


def on_pre_vote_request(core: Core, request: PreVoteRequest) -> None:
    """Answers whether we would vote for the sender. Term and vote do not change."""
    granted = _up_to_date(core, request) and not _is_backed_off(core, request.sender)
    term = request.term if granted else core.term
    signature = _sign(core, Statement.PRE_VOTE, term, request.sender) if granted else b""
    core.send(PreVoteResponse(core.node, request.sender, term, granted, signature))
    if granted:
        _yield_to(core, request)


def pre_vote_for_own_term(core: Core, request: PreVoteRequest) -> None:
    """Grants a pre-vote for the term that we are already in, if we hear no leader in it.

    The sender may be unable to verify our proof of this term, because a key that signed it may no
    longer be valid. If it also needs our pre-vote, neither node could ever reach the other's term.
    This raises no term beyond ours.
    """
    sender, term = request.sender, request.term
    if core.role is PRE_CANDIDATE and term == core.term and not _is_backed_off(core, sender):
        signature = _sign(core, Statement.PRE_VOTE, term, sender)
        core.send(PreVoteResponse(core.node, sender, term, granted=True, signature=signature))


def _yield_to(core: Core, request: PreVoteRequest) -> None:
    """Yields to a better pre-candidate that campaigns at the same time, to avoid a split vote.

    Both nodes agree on which one is better, and on slow networks they often campaign together. A
    node yields only once to each rival, because the rival may never win, or not want to.
    """
    ours = (core.log.last_term, core.log.last_index, core.node)
    better = (request.last_term, request.last_index, request.sender) > ours
    if core.role is PRE_CANDIDATE and better and request.sender not in core.yielded:
        core.yielded.add(request.sender)
        roles.become_follower(core, None)


def _is_backed_off(core: Core, candidate: NodeId) -> bool:
    """Returns whether a candidate must still let others go first; `roles` sets for how long."""
    last = core.candidacies.get(candidate)
    return last is not None and core.now < last.began_at + last.wait_ticks


def on_vote_request(core: Core, request: VoteRequest) -> None:
    """Grants or refuses a vote (dissertation, sections 3.4 and 3.6.1).

    The leader we follow is already elected. It asks again only to get votes that can be verified
    with the current keys.
    """
    follows = core.leader == request.sender
    proof = request.proof
    if not follows and (proof is None or not _allows_campaign(core, proof, request)):
        core.drop_unproven(Reason.UNPROVEN_TERM, request.sender)
        return
    free = core.vote is None and (follows or core.leader is None)
    granted = (free or core.vote == request.sender) and (follows or _up_to_date(core, request))
    signature = b""
    if granted:
        roles.grant_vote(core, request.sender)
        signature = _sign(core, Statement.VOTE, core.term, request.sender)
    core.send_after_sync(VoteResponse(core.node, request.sender, core.term, granted, signature))


def _allows_campaign(core: Core, proof: QuorumProof, request: VoteRequest) -> bool:
    """Returns whether a quorum granted the sender pre-votes for this term."""
    named = (proof.candidate, proof.term, proof.elected)
    return named == (request.sender, core.term, False) and proof_checks.is_valid(
        core, request.sender, proof
    )


def on_pre_vote_response(core: Core, response: PreVoteResponse) -> None:
    """Counts a response to our pre-vote request."""
    expected_term = Term(core.term + 1) if response.granted else core.term
    expected = (
        core.role is PRE_CANDIDATE or core.transfer_requested
    ) and response.term == expected_term
    _count_vote(core, response, Statement.PRE_VOTE, expected=expected)


def on_vote_response(core: Core, response: VoteResponse) -> None:
    """Counts a vote. A leader adds late and renewed votes to its proof, replacing older ones."""
    if core.role is LEADER and not response.granted:
        _transfer_if_vote_needed(core, response.sender)
    else:
        expected = core.role in (CANDIDATE, LEADER)
        _count_vote(core, response, Statement.VOTE, expected=expected)


def _transfer_if_vote_needed(core: Core, voter: NodeId) -> None:
    """Transfers leadership to a voter that voted for another node, if its vote is now needed.

    When too many of the nodes or keys that elected a leader are gone, new nodes cannot verify its
    proof. In the next term all voters can vote again.
    """
    may_lead = voter in core.peers and core.configuration.is_voter(voter)
    if may_lead and core.transferee is None and not proof_checks.has_votes(core):
        transfer.begin(core, voter)


def _count_vote(
    core: Core, response: PreVoteResponse | VoteResponse, kind: Statement, *, expected: bool
) -> None:
    """Counts a response, if it answers our current request and its signature is valid."""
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
    """Campaigns at once at the leader's request, and follows it until there is a new one."""
    if core.leader != message.sender or not promotable(core):
        core.drop(Reason.NOT_ASKED)
        return
    core.transfer_requested = True
    core.votes.clear()
    _ask_for_pre_votes(core, message.transfer_signature)


def _record_vote(core: Core, voter: NodeId, signature: bytes) -> None:
    core.votes[voter] = signature
    if core.role is LEADER:
        core.proof = _proof(core, core.term, elected=True)
        return
    answers = {node: bool(signature) for node, signature in core.votes.items()}
    configuration = core.configuration
    result = quorum.joint_vote(configuration.voters, configuration.outgoing, answers)
    if result is WON and core.role is CANDIDATE:
        _lead(core)
    elif result is WON:
        _campaign(core)
    elif result is LOST and core.transfer_requested:
        core.transfer_requested = False
    elif result is LOST:
        roles.become_follower(core, None)
        roles.shorten_timeout(core)


def _lead(core: Core) -> None:
    """Becomes leader and appends the no-op that is needed to commit entries of earlier terms."""
    votes = dict(core.votes)
    roles.become_leader(core, _proof(core, core.term, elected=True))
    core.votes.update(votes)  # late votes are added to these
    membership.track_peers(core)
    heartbeats.broadcast(core)  # before any entry: followers accept none without the votes
    appending.count_uncommitted(core)
    appending.append_own(core, BLOCK, b"")


def _proof(core: Core, term: Term, *, elected: bool) -> QuorumProof:
    """Returns the proof made of the signatures that voters gave this candidate."""
    signed = [(node, signature) for node, signature in sorted(core.votes.items()) if signature]
    signatures = tuple([(node, signature) for node, signature in signed if _may_vote(core, node)])
    return QuorumProof(term, core.node, elected, signatures)


def _sign(core: Core, kind: Statement, term: Term, candidate: NodeId) -> bytes:
    return core.signatures.sign(statement(kind, term, candidate))


def _up_to_date(core: Core, request: PreVoteRequest | VoteRequest) -> bool:
    ours = (core.log.last_term, core.log.last_index)
    return (request.last_term, request.last_index) >= ours


def _other_voters(core: Core) -> list[NodeId]:
    configuration = core.configuration
    return sorted({*configuration.voters, *configuration.outgoing} - {core.node})
