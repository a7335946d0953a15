"""The cost of calls between whole nodes that are far apart, counted in virtual round trips."""

import asyncio
from collections.abc import Awaitable, Iterator
from functools import partial

import pytest

from tests.support.lengths import only_full
from tests.support.walks.simulated import TWIN, SimulatedWorld, simulated
from twinledger.client import Ledger
from twinledger.client.plans.planner import Planner


@pytest.fixture(params=[*only_full([0.15, 0.3]), 0.6])
def world(request: pytest.FixtureRequest) -> Iterator[SimulatedWorld]:
    with simulated(round_trip_s=request.param, tick_ms=20) as made:
        made.run(asyncio.sleep(15))  # all have measured the distance by then
        made.check()
        yield made


def round_trips(world: SimulatedWorld, work: Awaitable[object]) -> float:
    began_s = world.loop.now_s
    world.run(work)
    return (world.loop.now_s - began_s) / world.network.round_trip_s


@pytest.mark.slow
def test_each_call_takes_only_the_round_trips_that_it_needs(world: SimulatedWorld) -> None:
    about = partial(pytest.approx, abs=0.3)
    with world.connected(world.leader) as leader, world.connected(world.follower) as follower:
        assert round_trips(world, follower.twins.get(TWIN)) == about(0)
        assert round_trips(world, world.write(leader)) == about(1)
        assert round_trips(world, world.write(leader, certified=True)) == about(2)
        assert round_trips(world, world.write(follower)) == about(2)
        assert round_trips(world, follower.linearize()) == about(2)


@pytest.mark.slow
def test_a_follower_forwards_a_write_while_another_is_under_way(world: SimulatedWorld) -> None:
    with world.connected(world.follower) as ledger:
        first = world.loop.create_task(world.write(ledger))
        world.run(asyncio.sleep(world.network.round_trip_s / 5))
        assert round_trips(world, world.write(ledger)) < 2.3
        world.run(first)


@pytest.mark.slow
@pytest.mark.parametrize("what", ["twins", "governed"])
def test_a_client_reads_while_it_keeps_writing(what: str) -> None:
    """A read waits for what was written before it began, not for the receipts that keep coming."""

    async def read_while_writing(world: SimulatedWorld, ledger: Ledger) -> None:
        async def read() -> None:
            await asyncio.sleep(1.5)
            async with asyncio.timeout(10 * world.network.round_trip_s):
                if what == "governed":
                    await ledger.consortium(allow_uncertified=True)
                else:
                    await asyncio.gather(*(ledger.twins.get(TWIN) for _ in range(20)))

        async with asyncio.TaskGroup() as group:
            reading = group.create_task(read())
            while not reading.done():
                group.create_task(world.write(ledger))
                await asyncio.sleep(0.05)

    with simulated(round_trip_s=0.3, tick_ms=20) as world:
        world.check()
        with world.connected(world.leader) as ledger:
            world.run(read_while_writing(world, ledger))


def failovers(world: SimulatedWorld) -> list[float]:
    """Kills the leader three times, and returns the round trips of each first write."""
    took = []
    for _ in range(3):
        leader = world.leader
        with world.connected(world.follower) as ledger:
            world.end(leader, killed=True)
            took.append(round_trips(world, world.write(ledger)))
        world.start(leader)
        world.check()
    return took


@pytest.mark.slow
def test_the_same_kills_take_the_same_time_in_every_run() -> None:
    runs = []
    for _ in range(2):
        with simulated(round_trip_s=0.6, tick_ms=20) as world:
            world.check()
            runs.append(failovers(world))
    assert runs[0] == runs[1]


@pytest.mark.slow
def test_writes_go_on_six_round_trips_and_a_timeout_after_the_leader_died(world) -> None:
    timeout = max(0.3 / world.network.round_trip_s, 1.5)
    _, usual, longest = sorted(failovers(world))
    assert usual <= 6 + timeout
    assert longest <= 7 + timeout  # election timeouts are drawn at random


@pytest.mark.slow
def test_busy_near_nodes_hold_nothing_back_from_a_caller_who_waits_for_it(monkeypatch) -> None:
    """A plain write takes three of these units, a held commit five more, and a pause fifty."""
    monkeypatch.setattr(Planner, "_may_be_thorough", lambda _: False)  # such a write reads first

    def after_other_writes(world: SimulatedWorld, work: Awaitable[object]) -> float:
        world.run(asyncio.sleep(2))  # nobody hurries any more
        for _ in range(3):
            world.run(world.write(leader))
        return round_trips(world, work)

    with simulated(round_trip_s=0.004, tick_ms=20) as world:
        world.check()
        with world.connected(world.leader) as leader, world.connected(world.follower) as follower:
            world.run(world.write(follower))  # it learns the twin's model and the rules
            assert after_other_writes(world, world.write(follower)) < 5.5
            assert after_other_writes(world, world.write(leader, certified=True)) < 6.5
            assert after_other_writes(world, leader.twins.get(TWIN)) < 3.5
            assert after_other_writes(world, follower.linearize()) < 5.5
