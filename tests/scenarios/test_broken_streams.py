"""A leader that is killed closes its streams, and its followers need not wait for its silence.

But a stream may break while its leader works: that must cost the leader nothing, as long as others
hear from it. The driver only tells what it saw; PreVote and stickiness decide.
"""

from itertools import product

from tests.support.consensus.cluster import ELECTION_TICKS, PATIENCE, Cluster
from twinledger.consensus import NodeId, Role

A, B, C, D = map(NodeId, "abcd")


def led_by_a(names: str = "abcd") -> Cluster:
    cluster = Cluster(names)
    cluster.elect("a")
    cluster.tick()
    assert all(cluster[name].leader == A for name in names)
    return cluster


def test_the_followers_of_a_killed_leader_elect_another_before_the_election_timeout() -> None:
    cluster = led_by_a()
    cluster.propose("a", b"acknowledged")
    cluster.crash("a")
    for name in "bcd":
        cluster[name].disconnected(A)

    cluster.tick("b", times=ELECTION_TICKS)

    assert cluster.leaders() == ["b"]
    assert cluster.payloads("b") == [b"acknowledged"]


def test_a_leader_whose_stream_to_one_follower_broke_stays() -> None:
    cluster = led_by_a()
    cluster["b"].disconnected(A)
    assert cluster["b"].leader is None

    cluster.tick("b", times=ELECTION_TICKS)
    assert cluster.role("b") is Role.PRE_CANDIDATE
    assert {cluster[name].dropped["leader_alive"] for name in "acd"} == {1}

    cluster.tick()
    assert {cluster[name].leader for name in "abcd"} == {A}
    assert {cluster[name].term for name in "abcd"} == {1}


def test_a_follower_that_lost_its_leader_gets_no_votes_while_others_still_hear_it() -> None:
    cluster = led_by_a()
    cluster.cuts.add(("a", "b"))
    cluster["b"].disconnected(A)
    cluster.tick(times=5 * PATIENCE)

    assert cluster.leaders() == ["a"]
    assert {cluster[name].term for name in "abcd"} == {1}

    cluster.heal()
    cluster.tick()
    assert cluster["b"].leader == A


def test_two_of_five_that_lost_their_leader_cannot_depose_it() -> None:
    cluster = led_by_a("abcde")
    cluster.cuts |= set(product("a", "bc"))
    for name in "bc":
        cluster[name].disconnected(A)
    cluster.tick(times=5 * PATIENCE)

    assert cluster.leaders() == ["a"]
    assert {cluster[name].term for name in "abcde"} == {1}


def test_a_quorum_that_lost_its_leader_elects_another_which_holds_what_was_committed() -> None:
    cluster = led_by_a()
    cluster.propose("a", b"acknowledged")
    cluster.cuts |= set(product("a", "bcd"))
    for name in "bcd":
        cluster[name].disconnected(A)
    cluster.tick("b", times=ELECTION_TICKS)
    assert (cluster.role("b"), cluster["b"].term) == (Role.LEADER, 2)

    cluster.heal()
    cluster.tick(times=2)
    assert cluster.leaders() == ["b"]
    assert [cluster.payloads(name) for name in "abcd"] == [[b"acknowledged"]] * 4


def test_reads_under_way_are_given_up_when_the_stream_of_the_leader_breaks() -> None:
    cluster = led_by_a()
    cluster["b"].read_index(b"b1")
    cluster["b"].disconnected(A)
    cluster.nodes["b"].work()
    assert cluster.nodes["b"].aborted_reads == [b"b1"]


def test_a_broken_stream_from_a_non_leader_is_ignored() -> None:
    cluster = led_by_a()
    for name, other in product("abcd", "bcd"):
        cluster[name].disconnected(NodeId(other))
    assert {cluster[name].leader for name in "abcd"} == {A}
    assert cluster.leaders() == ["a"]


def test_a_leader_is_not_unseated_by_itself() -> None:
    cluster = led_by_a()
    cluster["a"].disconnected(A)
    assert cluster.leaders() == ["a"]
