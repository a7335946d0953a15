"""A banned leader is neither elected nor followed for a while, unless nobody else leads."""

from tests.support.node_parts.led import BEFORE, ME
from twinledger.consensus import Heartbeat, Index, NodeId, PreVoteRequest, Term, VoteResponse
from twinledger.server.ordering.bans import LeaderBans

OTHER = NodeId("other")
HEARTBEAT = Heartbeat(BEFORE, ME, Term(9), Index(0), 1)
CAMPAIGN = PreVoteRequest(BEFORE, ME, Term(9), Index(7), Term(8))
VOTE = VoteResponse(BEFORE, ME, Term(9), granted=True)


def length(bans: LeaderBans) -> int:
    """For how many ticks a node is banned while another leads."""
    bans.begin(BEFORE)
    ticks = 0
    while bans.refuses(HEARTBEAT):
        bans.tick(OTHER)
        ticks += 1
    return ticks


def test_a_banned_node_leads_in_no_term_but_its_vote_counts():
    bans = LeaderBans()
    bans.begin(BEFORE)
    assert bans.refuses(HEARTBEAT)
    assert bans.refuses(CAMPAIGN)
    assert not bans.refuses(VOTE)
    assert not bans.refuses(Heartbeat(OTHER, ME, Term(9), Index(0), 1))


def test_a_node_is_banned_for_longer_each_time_up_to_a_bound():
    bans = LeaderBans()
    lengths = [length(bans) for _ in range(7)]
    assert lengths[:3] == [3_000, 6_000, 12_000]
    assert lengths[-1] == lengths[-2] == 48_000


def test_all_bans_are_lifted_when_nobody_leads_for_long():
    bans = LeaderBans()
    bans.begin(BEFORE)
    for _ in range(59):
        bans.tick(None)
    assert bans.refuses(CAMPAIGN)
    bans.tick(None)
    assert not bans.refuses(CAMPAIGN)


def test_a_moment_without_a_leader_lifts_no_ban():
    bans = LeaderBans()
    bans.begin(BEFORE)
    for _ in range(10):
        for _ in range(50):
            bans.tick(None)
        bans.tick(OTHER)
    assert bans.refuses(CAMPAIGN)
