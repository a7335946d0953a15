"""A late tick counts once for a follower, and up to a heartbeat's interval for a leader."""

import pytest

from tests.support.client.looped import looped
from tests.support.node_parts.led import Led


@pytest.mark.parametrize(
    ("leads", "passed", "counted"), [(False, 99, 1), (True, 0.9, 1), (True, 2.5, 2), (True, 99, 3)]
)
@looped
async def test_only_a_leader_makes_up_for_the_ticks_that_a_busy_loop_missed(
    leads: bool, passed: float, counted: int
) -> None:
    node = Led()
    node.replica.heartbeat_ticks = 3
    node.take_block(b"of the leader before")
    if leads:
        node.lead()
    before = node.core._core.now
    node.replica.tick(passed * node.replica.tick_s)
    assert node.core._core.now - before == counted
