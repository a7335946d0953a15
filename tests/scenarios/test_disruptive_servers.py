"""Nodes that time out again and again must not disturb a leader that works (dissertation, 4.2.3).

One was removed and does not know it; one was cut off and returns. PreVote keeps both from raising
terms, and followers that hear from a leader do not answer them.
"""

from dataclasses import replace
from functools import partial

from tests.support.consensus.cluster import (
    ELECTION_TICKS,
    PATIENCE,
    Cluster,
    quorum_proof,
    vote_request,
)
from twinledger.consensus import (
    Index,
    NodeId,
    PreVoteRequest,
    PreVoteResponse,
    QuorumProof,
    Role,
    StaleTerm,
    Term,
    VoteRequest,
)

A, B, C, D = map(NodeId, "abcd")


def test_a_removed_node_that_does_not_know_it_disturbs_nobody() -> None:
    cluster = Cluster("abcd")
    leader = cluster.elect("a")
    cluster.isolate("d")
    leader.propose_configuration((A, B, C), (), Index(0))
    cluster.settle()
    assert leader.configuration.removed == (D,)
    cluster.tick("a", "b", "c", times=ELECTION_TICKS)
    cluster.heal()

    for _ in range(3):
        cluster.tick("d", times=PATIENCE)
        cluster.tick("a", "b", "c", times=3)

    assert cluster["d"].role is Role.PRE_CANDIDATE
    assert (leader.role, leader.term) == (Role.LEADER, Term(1))
    assert leader.dropped["removed_sender"] == len(cluster.sent(PreVoteRequest, recipient="a")) > 3


def test_a_node_that_raises_terms_without_permission_disturbs_nobody() -> None:
    cluster = Cluster("abc")
    leader = cluster.elect("a")
    for term in map(Term, range(2, 30)):
        own = quorum_proof(term, "c", "c")
        for other in (A, B):
            cluster[other].step(VoteRequest(C, other, term, Index(9), Term(1), own))
            cluster[other].step(StaleTerm(C, other, term, own))
        cluster.tick()

    assert (leader.role, leader.term) == (Role.LEADER, Term(1))
    assert cluster["b"].leader == A


def test_a_node_that_was_cut_off_returns_without_raising_the_term() -> None:
    cluster = Cluster("abc")
    leader = cluster.elect("a")
    cluster.isolate("c")
    cluster.tick(times=4 * PATIENCE)
    assert cluster["c"].role is Role.PRE_CANDIDATE
    assert cluster["c"].term == 1

    cluster.heal()
    cluster.tick(times=3)

    assert (leader.role, leader.term) == (Role.LEADER, Term(1))
    assert cluster["c"].leader == "a"


def test_followers_that_hear_from_the_leader_do_not_answer_a_pre_vote() -> None:
    cluster = Cluster("abc")
    cluster.elect("a")
    cluster["b"].step(PreVoteRequest(C, B, Term(2), Index(9), Term(1)))

    assert cluster.nodes["b"].work() == []
    assert cluster["b"].dropped == {"leader_alive": 1}


def test_a_leader_without_a_quorum_steps_down_within_an_election_timeout() -> None:
    cluster = Cluster("abcde")
    cluster.elect("a")
    cluster.isolate("a", "b")

    cluster.tick("a", "b", times=9)
    assert cluster.role("a") is Role.LEADER
    cluster.tick("a", "b", times=1)

    assert cluster.role("a") is Role.FOLLOWER
    assert cluster["a"].term == 1


def test_a_leader_with_a_bare_quorum_stays() -> None:
    cluster = Cluster("abcde")
    cluster.elect("a")
    cluster.isolate("a", "b", "c")

    cluster.tick("a", "b", "c", times=3 * PATIENCE)

    assert cluster.role("a") is Role.LEADER


def test_a_node_that_campaigns_repeatedly_without_wanting_votes_blocks_no_election() -> None:
    """It claims the newest log in its pre-vote requests, and the oldest in its vote requests."""
    cluster = Cluster("abcd")
    cluster.crash("d")
    for name in "abc":
        cluster.give_log(name, 1, term=1)
    time_out_one_after_another(cluster)

    for _ in range(4 * ELECTION_TICKS):
        pre_votes = pre_votes_to_d(cluster)
        if pre_votes is not None:
            for name in (A, B, C):
                request = VoteRequest(D, name, pre_votes.term, Index(0), Term(0), pre_votes)
                cluster[name].step(request)
        cluster.tick("a", "b", "c")

    assert cluster.leaders()
    assert cluster["a"].term < 5


def test_nobody_pre_votes_to_the_term_after_one_that_has_just_begun() -> None:
    """Else d, who is asked for its vote, could be let campaign before the others are asked."""
    cluster = Cluster("abcd")
    for name in "abc":
        cluster.give_log(name, 1, term=1)
    cluster.stand("a")
    begun = cluster.waiting(VoteRequest, recipient=D)[0].proof
    cluster.crash("d")

    assert pre_votes_to_d(cluster, begun) is None


def test_a_node_that_repeats_its_vote_requests_delays_nobody() -> None:
    cluster = Cluster("abc")
    time_out_one_after_another(cluster)
    cluster.crash("c")

    for _ in range(2 * PATIENCE):
        for name in "ab":
            cluster[name].step(vote_request("c", name, 1))
        cluster.tick("a", "b")

    assert cluster.leaders()


def time_out_one_after_another(cluster: Cluster) -> None:
    """Have the nodes campaign at different times, as they do mostly."""
    for name, ticks in zip("abc", (10, 14, 18), strict=True):
        node = cluster.nodes[name]
        node.settings = replace(node.settings, next_election_timeout=partial(max, ticks))
        cluster.restart(name)


def pre_votes_to_d(cluster: Cluster, begun: QuorumProof | None = None) -> QuorumProof | None:
    """Ask the others to let d campaign in the next term. Return the pre-votes of a quorum, if any.

    `begun` shows them the present term; by default it is what their disks hold.
    """
    stored = [QuorumProof.decode(cluster.disk(name).hard_state.proof) for name in "abc"]
    begun = begun or max(stored, key=lambda each: each.term)
    term = Term(begun.term + 1)
    for name in (A, B, C):
        cluster[name].step(PreVoteRequest(D, name, term, Index(99), begun.term, begun))
    granted = cluster.waiting(PreVoteResponse, recipient=D, term=term, granted=True)
    signatures = {each.sender: each.signature for each in granted}
    signatures |= dict(quorum_proof(term, "d", "d").signatures)
    pre_votes = QuorumProof(term, D, False, tuple(sorted(signatures.items())))
    return pre_votes if len(signatures) >= 3 else None
