"""The periodic checks run briskly after an event, and slowly on an idle node."""

import asyncio
from types import SimpleNamespace

import pytest

from tests.support.client.looped import looped
from tests.support.node_parts.timers import Timers
from twinledger.server import rounds as rounds_module
from twinledger.server.rounds import BRISK_S, IDLE_S, LINGERING_ROUNDS, Rounds


@pytest.fixture
def timers(monkeypatch: pytest.MonkeyPatch) -> Timers:
    made = Timers()
    monkeypatch.setattr(rounds_module, "asyncio", SimpleNamespace(get_running_loop=lambda: made))
    return made


async def pause_s(rounds: Rounds, timers: Timers, stir_after_s: float | None = None) -> float:
    """How long two checks wait for the next round, which wakes the loop once."""
    began_s, timers.woke_s = timers.now_s, []
    checks = asyncio.gather(rounds.next(), rounds.next())
    await asyncio.sleep(0)
    if stir_after_s is not None:
        timers.run_until(began_s + stir_after_s)
        rounds.stir()
    timers.run_until(began_s + 10)
    await checks
    (woke_s,) = timers.woke_s
    return round(woke_s - began_s, 3)


@looped
async def test_rounds_slow_down_until_something_happens(timers: Timers) -> None:
    rounds = Rounds()
    for _ in range(2):
        pauses_s = [await pause_s(rounds, timers) for _ in range(LINGERING_ROUNDS + 2)]
        assert pauses_s == [BRISK_S] * LINGERING_ROUNDS + [IDLE_S] * 2
        rounds.stir()


@pytest.mark.parametrize(("stir_after_s", "lasts_s"), [(0.1, 0.1 + BRISK_S), (0.7, IDLE_S)])
@looped
async def test_an_event_shortens_an_idle_round_and_never_prolongs_it(
    timers: Timers, stir_after_s: float, lasts_s: float
) -> None:
    rounds = Rounds()
    for _ in range(LINGERING_ROUNDS):
        await pause_s(rounds, timers)
    assert await pause_s(rounds, timers, stir_after_s) == pytest.approx(lasts_s)
