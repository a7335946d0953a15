"""A node wakes up only for the ticks that matter, and its core still gets all of them."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from tests.support.client.looped import looped
from tests.support.node_parts.led import BEFORE, TICKS, Led
from tests.support.node_parts.timers import Timers
from twinledger.consensus import Role

HEARTBEAT = 3


@contextmanager
def ticking(*, leads: bool = False) -> Iterator[tuple[Led, Any]]:
    """A node whose ticks last a second, from the moment that it last heard the other node."""
    node, timers = Led(heartbeat_ticks=HEARTBEAT, tick_s=1.0), Timers()
    node.take_block(b"of the leader before")
    if leads:
        node.lead()
    node.core._core.now = 0
    with node.replica._ticker.running(timers):  # type: ignore[arg-type]
        node.replica.advance()
        yield node, timers


@looped
async def test_a_follower_that_hears_its_leader_gets_every_tick_and_never_wakes_for_one() -> None:
    with ticking() as (node, timers):
        for beat in range(1, 11):
            timers.run_until(beat * HEARTBEAT + 0.5)
            node.follow(1)
        assert (node.core._core.now, timers.woke_s) == (10 * HEARTBEAT, [])


@looped
async def test_a_follower_campaigns_exactly_one_election_timeout_after_the_last_heartbeat() -> None:
    with ticking() as (node, timers):
        timers.run_until(HEARTBEAT)
        node.follow(1)
        timers.run_until(HEARTBEAT + TICKS - 0.5)
        assert node.core.role is Role.FOLLOWER
        timers.run_until(HEARTBEAT + TICKS)
        assert node.core.role is Role.PRE_CANDIDATE


@looped
async def test_a_follower_whose_leader_disconnects_wakes_at_the_next_tick() -> None:
    with ticking() as (node, timers):
        timers.run_until(1.5)
        node.replica.disconnected(BEFORE)
        timers.run_until(2)
        assert (timers.woke_s, node.core.role) == ([2], Role.PRE_CANDIDATE)


@looped
async def test_a_leader_wakes_once_for_each_heartbeat_whatever_comes_in_between() -> None:
    with ticking(leads=True) as (node, timers):
        for half in range(1, 6 * HEARTBEAT + 1):
            timers.run_until(half / 2)
            node.replica.lost(BEFORE)
        assert (timers.woke_s, node.core._core.now) == ([3, 6, 9], 9)


@pytest.mark.parametrize(("leads", "counted"), [(False, HEARTBEAT + 1), (True, HEARTBEAT)])
@looped
async def test_a_pause_counts_only_as_the_ticks_that_were_planned(
    leads: bool, counted: int
) -> None:
    with ticking(leads=leads) as (node, timers):
        role, timers.now_s = node.core.role, 99
        node.replica.lost(BEFORE)
        timers.run_until(99)
        assert (node.core._core.now, node.core.role) == (counted, role)


@looped
async def test_a_stopped_replica_gets_no_more_ticks() -> None:
    with ticking() as (node, timers):
        pass
    timers.run_until(99)
    node.follow(1)
    assert (node.core._core.now, timers.woke_s) == (0, [])
