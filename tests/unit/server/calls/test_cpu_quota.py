"""A peer that has used its share of CPU time is delayed, and no other peer is."""

import pytest

from tests.support.client.looped import looped
from tests.support.node_parts.clock import Clock
from twinledger.consensus import NodeId
from twinledger.server.calls.cpu_quota import BURST_S, SHARE

BUSY, QUIET = NodeId("busy-1"), NodeId("quiet-1")


@looped
async def test_a_node_gets_its_share_however_much_it_asks_for() -> None:
    clock = Clock()
    quota = clock.quota()
    for _ in range(1000):
        await quota.turn(BUSY, 0.01)
    assert clock.waited_s == pytest.approx((10 - 0.01 - BURST_S) / SHARE)
    assert not await quota.turn(QUIET, 0.01)


@looped
async def test_an_overestimated_cost_is_refunded() -> None:
    clock = Clock()
    quota = clock.quota()
    for _ in range(1000):
        assert not await quota.turn(BUSY, BURST_S)
        quota.take(BUSY, -BURST_S)


def test_unused_share_accumulates_only_up_to_the_burst_size() -> None:
    clock = Clock()
    quota = clock.quota()
    clock.now_s = 1e6
    quota.take(BUSY, 2 * BURST_S)
    assert quota.take(BUSY, 0) == pytest.approx(BURST_S / SHARE)
