from dataclasses import replace

import pytest

from tests.support.consensus.cluster import (
    ELECTION,
    ELECTION_TICKS,
    PATIENCE,
    PRE_VOTE,
    Cluster,
    quorum_proof,
    vote,
    vote_request,
)
from twinledger.consensus import (
    HardState,
    Index,
    NodeId,
    PreVoteRequest,
    PreVoteResponse,
    Role,
    Settings,
    StaleTerm,
    Term,
    VoteRequest,
    VoteResponse,
)

A, B, C = map(NodeId, "abc")


def answer(cluster: Cluster, request: VoteRequest | PreVoteRequest) -> bool:
    cluster[request.recipient].step(request)
    answers = cluster.nodes[request.recipient].work()
    (response,) = [m for m in answers if isinstance(m, VoteResponse | PreVoteResponse)]
    return response.granted


@pytest.mark.parametrize("names", ["a", "ab", "abc", "abcd", "abcde"])
def test_a_cluster_elects_one_leader(names: str) -> None:
    cluster = Cluster(names)
    cluster.elect("a")
    cluster.tick(times=2)
    assert cluster.leaders() == ["a"]
    assert {cluster[name].leader for name in names} == {A}
    assert {cluster[name].term for name in names} == {1}


@pytest.mark.parametrize(
    ("last_index", "last_term", "granted"),
    [(3, 2, True), (4, 2, True), (2, 3, True), (2, 2, False), (9, 1, False)],
)
def test_a_vote_goes_only_to_a_log_that_is_as_new_as_ours(
    last_index: int, last_term: int, granted: bool
) -> None:
    cluster = Cluster("abc")
    cluster.give_log("b", 1, 2, 2, term=2)
    question = PreVoteRequest(C, B, Term(3), Index(last_index), Term(last_term))
    assert answer(cluster, question) is granted
    assert answer(cluster, vote_request("c", "b", 3, last_index, last_term)) is granted


def test_one_vote_a_term() -> None:
    cluster = Cluster("abc")
    assert answer(cluster, vote_request("c", "b", 9))
    assert answer(cluster, vote_request("c", "b", 9))
    assert not answer(cluster, vote_request("a", "b", 9, 7, 7))
    assert answer(cluster, vote_request("a", "b", 10, 7, 7))


def test_a_follower_of_this_terms_leader_has_no_vote_left_for_others() -> None:
    cluster = Cluster("abc")
    cluster.crash("c")
    cluster.elect("a")
    cluster.restart("c")
    cluster.tick("a")
    assert (cluster["c"].leader, cluster["c"].vote) == (A, None)
    assert not answer(cluster, vote_request("b", "c", 1, 9, 1))


def test_a_pre_vote_promises_and_changes_nothing() -> None:
    cluster = Cluster("abc")
    cluster.nodes["b"].hold_syncs = True
    for sender in (A, C):
        assert answer(cluster, PreVoteRequest(sender, B, Term(1), Index(0), Term(0)))
    assert (cluster["b"].term, cluster["b"].vote) == (0, None)
    assert not cluster.nodes["b"].unsynced


def test_a_request_for_an_old_term_is_answered_with_the_current_term() -> None:
    cluster = Cluster("abc")
    cluster.give_log("b", 1, term=5)
    cluster.give_log("c", 1, term=4)
    cluster.crash("a")
    cluster.elect("c")
    assert (cluster["b"].term, cluster["c"].term) == (6, 6)


def test_a_lost_pre_vote_leaves_the_term_alone() -> None:
    cluster = Cluster("abc")
    for name, log in {"a": (1,), "b": (1, 1), "c": (1, 1)}.items():
        cluster.give_log(name, *log, term=1)
    cluster.campaign("a")
    cluster.settle()
    assert (cluster["a"].role, cluster["a"].term) == (Role.FOLLOWER, 1)
    assert {name: cluster.disk(name).hard_state.vote for name in "abc"} == dict.fromkeys("abc")


def test_a_candidate_that_is_refused_by_a_quorum_follows() -> None:
    candidate = Cluster("abc").stand("a")
    for voter in (B, C):
        candidate.step(VoteResponse(voter, A, Term(1), granted=False))
    assert candidate.role is Role.FOLLOWER


def test_a_voter_counts_once_however_often_it_answers() -> None:
    candidate = Cluster("abcde").stand("a")
    for _ in range(3):
        candidate.step(vote("b", "a", term=1))
    assert candidate.role is Role.CANDIDATE


def test_a_vote_of_an_older_term_does_not_count() -> None:
    cluster = Cluster("abc")
    for name in "abc":
        cluster.give_log(name, 1, term=1)
    candidate = cluster.stand("a")
    assert candidate.term == 2
    candidate.step(vote("b", "a", term=1))
    candidate.step(replace(vote("b", "a", term=1), term=Term(2)))
    assert candidate.role is Role.CANDIDATE


def test_a_candidate_follows_a_leader_of_its_own_term() -> None:
    cluster = Cluster("abc")
    for name in "ac":
        cluster.tick(name, times=PATIENCE, settle=False)
        while cluster.deliver(lambda m: isinstance(m, PRE_VOTE) and B in (m.sender, m.recipient)):
            pass
    while cluster.deliver(lambda m: isinstance(m, ELECTION) and C not in (m.sender, m.recipient)):
        pass
    assert (cluster["a"].role, cluster["c"].role) == (Role.LEADER, Role.CANDIDATE)
    cluster.settle()
    assert (cluster["c"].role, cluster["c"].leader) == (Role.FOLLOWER, A)


def test_a_message_of_a_past_term_is_answered_only_if_somebody_waits_for_it() -> None:
    cluster = Cluster("abc")
    cluster.give_log("b", 1, term=7)
    cluster["b"].step(PreVoteRequest(C, B, Term(3), Index(0), Term(0)))
    cluster["b"].step(VoteRequest(C, B, Term(3), Index(0), Term(0)))
    answers = cluster.nodes["b"].work()
    assert answers == [StaleTerm(B, C, Term(7), quorum_proof(7, "somebody", *"abc"))]
    assert cluster["b"].dropped == {"past_term": 2}


def test_a_stale_term_is_learnt() -> None:
    leader = Cluster("abc").elect("a")
    leader.step(StaleTerm(B, A, Term(8), quorum_proof(8, "c", *"bc")))
    assert (leader.role, leader.term) == (Role.FOLLOWER, Term(8))


def test_the_leader_counts_its_own_vote_only_when_it_is_synced() -> None:
    cluster = Cluster("abc")
    cluster.nodes["a"].hold_syncs = True
    cluster.stand("a").step(vote("b", "a", term=1))
    assert cluster.role("a") is Role.CANDIDATE
    cluster.nodes["a"].sync_one()
    assert cluster.role("a") is Role.LEADER


def test_each_role_draws_a_new_timeout() -> None:
    drawn: list[int] = []

    def draw(_: int) -> int:
        drawn.append(15 + len(drawn))
        return drawn[-1]

    cluster = Cluster("abc")
    node = cluster.nodes["a"]
    node.settings = Settings(node=A, next_election_timeout=draw)
    cluster.restart("a")
    assert drawn == [15]
    cluster.tick("a", times=15, settle=False)
    assert node.core.role is Role.PRE_CANDIDATE
    assert drawn == [15, 16]


def test_a_pre_candidate_asks_again_within_one_election_timeout() -> None:
    cluster = Cluster("abc")
    cluster.tick("a", times=PATIENCE, settle=False)
    assert len(cluster.waiting(PreVoteRequest)) == 2
    cluster.tick("a", times=ELECTION_TICKS - 1, settle=False)
    assert len(cluster.waiting(PreVoteRequest)) == 2
    cluster.tick("a", settle=False)
    assert len(cluster.waiting(PreVoteRequest)) == 4


def test_of_simultaneous_candidates_the_best_is_elected_without_another_round() -> None:
    cluster = Cluster("abcd")
    for name, entries in {"a": (1,), "b": (1,), "c": (1,), "d": ()}.items():
        cluster.give_log(name, *entries, term=1)
    cluster.tick(times=PATIENCE, settle=False)
    assert all(cluster.role(name) is Role.PRE_CANDIDATE for name in "abcd")
    cluster.settle()
    assert (cluster.leaders(), cluster["c"].term) == (["c"], 2)


def test_a_pre_candidate_yields_only_once_to_a_rival_that_may_never_win() -> None:
    cluster = Cluster("abc")
    question = PreVoteRequest(C, A, Term(1), Index(0), Term(0))
    cluster.tick("a", times=PATIENCE, settle=False)
    cluster["a"].step(question)
    assert cluster.role("a") is Role.FOLLOWER
    cluster.tick("a", times=PATIENCE, settle=False)
    cluster["a"].step(question)
    assert cluster.role("a") is Role.PRE_CANDIDATE
    cluster.follow("a", "b", term=1)
    cluster.tick("a", times=PATIENCE, settle=False)
    cluster["a"].step(replace(question, term=Term(2)))
    assert cluster.role("a") is Role.FOLLOWER


@pytest.mark.parametrize(
    ("round_trips", "expected"),
    [
        ({}, 10),
        ({"b": 1, "c": 1, "d": 1, "e": 1}, 10),
        ({"b": 20, "c": 20, "d": 20, "e": 20}, 30),
        ({"b": 1, "c": 20, "d": 200, "e": 200}, 30),  # the two nearest are enough for a majority
        ({"b": 20}, 30),
        ({"x": 20}, 10),  # no voter
        ({"b": 1_000, "c": 1_000}, 80),
    ],
)
def test_election_timeouts_suit_the_round_trip_to_a_majority(
    round_trips: dict[str, int], expected: int
) -> None:
    drawn: list[int] = []

    def draw(ticks: int) -> int:
        drawn.append(ticks)
        return ticks

    cluster = Cluster("abcde")
    cluster.nodes["a"].settings = Settings(node=A, next_election_timeout=draw)
    cluster.restart("a")
    cluster["a"].set_round_trips({NodeId(node): ticks for node, ticks in round_trips.items()})
    cluster.tick("a", times=ELECTION_TICKS, settle=False)
    assert drawn == [10, expected]


def test_the_leader_does_not_count_for_the_round_trip_to_a_majority() -> None:
    cluster = Cluster("abc")
    cluster.elect("b")
    cluster["a"].set_round_trips({B: 1, C: 20})
    assert cluster["a"]._core.election_ticks == 30


def test_a_leader_far_away_has_time_to_hear_the_first_answers() -> None:
    cluster = Cluster("abc")
    cluster["a"].set_round_trips({B: 2 * ELECTION_TICKS, C: 2 * ELECTION_TICKS})
    cluster.elect("a", quietly=True)
    cluster.tick("a", times=2 * ELECTION_TICKS, settle=False)
    cluster.settle()
    cluster.tick(times=ELECTION_TICKS)
    assert cluster.leaders() == ["a"]


def test_a_candidate_that_lost_asks_again_within_one_election_timeout() -> None:
    cluster = Cluster("abc")
    cluster.stand("a")
    for other in (B, C):
        cluster["a"].step(VoteResponse(other, A, Term(1), granted=False))
    assert (cluster.role("a"), cluster["a"].term) == (Role.FOLLOWER, 1)
    cluster.tick("a", times=ELECTION_TICKS, settle=False)
    assert cluster.role("a") is Role.PRE_CANDIDATE


def test_a_restarted_node_remembers_its_term_and_vote() -> None:
    cluster = Cluster("abc")
    cluster.disk("b").hard_state = HardState(Term(4), C)
    cluster.restart("b")
    assert (cluster["b"].term, cluster["b"].vote, cluster["b"].role) == (4, C, Role.FOLLOWER)
    assert cluster["b"].ready() is None
