"""Nodes that are far from each other get the time that their messages take."""

import pytest

from tests.support.consensus.cluster import ELECTION_TICKS, PATIENCE, Cluster
from twinledger.consensus import Message, NodeId, ReadRequest, Role, TimeoutNow

A, B, C, D = map(NodeId, "abcd")
FAR = 2 * ELECTION_TICKS


def test_a_leader_that_lost_power_does_not_count_as_near() -> None:
    cluster = Cluster("abc")
    cluster.elect("b")
    cluster.crash("b")
    cluster.tick("a", times=PATIENCE, settle=False)
    assert cluster.role("a") is Role.PRE_CANDIDATE
    cluster["a"].set_round_trips({B: 1, C: FAR})  # nobody has found the connection to b broken yet
    assert cluster["a"]._core.election_ticks == 3 * FAR // 2


def test_the_last_leader_counts_where_no_majority_exists_without_it() -> None:
    cluster = Cluster("ab")
    cluster.elect("b")
    cluster["a"].set_round_trips({B: FAR})
    assert cluster["a"]._core.election_ticks == 3 * FAR // 2


def test_a_follower_waits_for_the_answer_of_a_leader_far_away() -> None:
    cluster = Cluster("abc")
    cluster.elect("a")
    cluster["b"].set_round_trips({A: FAR, C: 1})
    cluster.lost = lambda message: isinstance(message, ReadRequest)
    cluster["b"].read_index(b"read")
    cluster.tick(times=2 * FAR + ELECTION_TICKS)
    assert cluster.nodes["b"].aborted_reads == []
    cluster.tick(times=ELECTION_TICKS)
    assert cluster.nodes["b"].aborted_reads == [b"read"]


def test_a_transfer_to_a_node_far_away_has_three_round_trips() -> None:
    cluster = Cluster("abc")
    leader = cluster.elect("a")
    leader.set_round_trips({B: 1, C: ELECTION_TICKS})
    cluster.lost = lambda message: isinstance(message, TimeoutNow)
    leader.transfer_leadership(C)
    cluster.tick(times=3 * ELECTION_TICKS)
    assert leader.transferee == C
    cluster.tick(times=ELECTION_TICKS)
    assert leader.transferee is None


@pytest.mark.parametrize("measured", [1, FAR])
def test_a_learner_far_away_keeps_up_as_far_as_its_distance_allows(measured: int) -> None:
    cluster = Cluster("abc", learners="d")
    leader = cluster.elect("a")
    leader.set_round_trips({B: 1, C: 1, D: measured})

    def near(message: Message) -> bool:
        return D not in (message.sender, message.recipient)

    for _ in range(3):
        for _ in range(FAR):
            leader.propose(b"one more")
            cluster.tick(settle=False)
            while cluster.deliver(near):
                pass
        kept_up = leader.progress[D].caught_up
        cluster.settle()
    assert kept_up is (measured == FAR)
