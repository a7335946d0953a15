"""Who was left by a majority is neither elected nor followed for a while, unless it takes it."""

from tests.unit.node.led import BEFORE, ME
from twinledger.consensus import Heartbeat, Index, NodeId, PreVoteRequest, Term, VoteResponse
from twinledger.node.ordering.bans import Defiance

OTHER = NodeId("other")
HEARTBEAT = Heartbeat(BEFORE, ME, Term(9), Index(0), 1)
CAMPAIGN = PreVoteRequest(BEFORE, ME, Term(9), Index(7), Term(8))
VOTE = VoteResponse(BEFORE, ME, Term(9), granted=True)


def length(defiance: Defiance) -> int:
    """For how many ticks a node is defied while another leads."""
    defiance.begin(BEFORE)
    ticks = 0
    while defiance.refuses(HEARTBEAT):
        defiance.tick(OTHER)
        ticks += 1
    return ticks


def test_a_node_that_was_left_leads_in_no_term_but_its_vote_counts():
    defiance = Defiance()
    defiance.begin(BEFORE)
    assert defiance.refuses(HEARTBEAT)
    assert defiance.refuses(CAMPAIGN)
    assert not defiance.refuses(VOTE)
    assert not defiance.refuses(Heartbeat(OTHER, ME, Term(9), Index(0), 1))


def test_a_node_is_defied_for_longer_each_time_up_to_a_bound():
    defiance = Defiance()
    lengths = [length(defiance) for _ in range(7)]
    assert lengths[:3] == [3_000, 6_000, 12_000]
    assert lengths[-1] == lengths[-2] == 48_000


def test_all_are_heard_again_when_nobody_leads_for_long():
    defiance = Defiance()
    defiance.begin(BEFORE)
    for _ in range(59):
        defiance.tick(None)
    assert defiance.refuses(CAMPAIGN)
    defiance.tick(None)
    assert not defiance.refuses(CAMPAIGN)


def test_a_moment_without_a_leader_ends_nothing():
    defiance = Defiance()
    defiance.begin(BEFORE)
    for _ in range(10):
        for _ in range(50):
            defiance.tick(None)
        defiance.tick(OTHER)
    assert defiance.refuses(CAMPAIGN)
