"""Single transactions that keep arriving share a block; a lone one never waits."""

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from tests.support.client.looped import looped, until
from tests.support.node_parts.ordering import CALLER, Leader, world
from twinledger.server.ordering import pacing
from twinledger.server.ordering.pacing import WAITS_MAX, Burst


class Timers(list[Callable[[], None]]):
    """Takes the timers of the running loop, and fires them when the test says so."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        def call_later(_: float, callback: Callable[..., None], *arguments: object) -> None:
            self.append(partial(callback, *arguments))

        monkeypatch.setattr(asyncio.get_running_loop(), "call_later", call_later)

    def fire(self) -> None:
        self.pop(0)()


@looped
async def test_calls_that_keep_coming_are_proposed_together_when_they_pause(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with world(tmp_path) as here:
        node, submit = here.node, here.submission.submit
        node.take_block(b"of the leader before")
        node.lead()
        node.execute(before := node.core.last_index)
        timers = Timers(monkeypatch)
        ((lone, _),) = await submit([here.transaction("lone")], CALLER)
        assert (node.core.last_index, timers) == (before + 1, [])
        await submit([here.transaction("second")], CALLER)
        node.execute(before + 1, lone)
        for name in "abc":
            await submit([here.transaction(name)], CALLER)
            timers.fire()
        assert node.core.last_index == before + 1
        timers.fire()
        assert (node.core.last_index, node.pool.waiting) == (before + 2, False)


@looped
async def test_a_caller_that_never_pauses_delays_others_for_a_bounded_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    timers, ended = Timers(monkeypatch), list[None]()
    burst = Burst(lambda: ended.append(None), lambda: False)
    burst.arrived()
    for _ in range(WAITS_MAX + 1):
        assert not ended
        burst.arrived()
        timers.fire()
    assert (len(ended), bool(burst), timers) == (1, False, [])


@looped
async def test_the_pause_that_execution_causes_does_not_end_a_burst(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    timers, executing = Timers(monkeypatch), [1]
    burst = Burst(lambda: None, lambda: bool(executing))
    burst.arrived()
    executing.clear()
    timers.fire()
    assert burst
    timers.fire()
    assert not burst


@looped
async def test_a_follower_forwards_although_each_burst_is_followed_by_the_next(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One transaction, repeated at every turn, kept all from the leader, which was then blamed."""
    monkeypatch.setattr(pacing, "QUIET_S", 0)
    with world(tmp_path) as here:
        leader, repeated = Leader(here.node, lambda _: []), here.transaction("repeated")
        await here.submission.submit([repeated], CALLER)
        forwarding = asyncio.create_task(here.node.proposer.run())
        await until(lambda: bool(leader.batches))
        here.node.add(b"of another caller")
        leader.now_s += 1
        async with asyncio.TaskGroup() as calls:
            for _ in range(5 * WAITS_MAX):
                # As with two streams: the next arrival is scheduled before this one wakes anybody.
                calls.create_task(here.submission.submit([repeated], CALLER))
                await here.submission.submit([repeated], CALLER)
                await asyncio.sleep(0)
            forwarding.cancel()
        assert leader.batches == [[repeated], [b"of another caller"]]
