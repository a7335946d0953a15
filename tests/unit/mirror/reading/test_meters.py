"""Increases of meters that misbehave, against what they really counted."""

import random
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

import pytest

from tests.support.execution.chain import START_US
from tests.support.mirror.mirrored import Mirrored
from tests.support.servers.postgres import DATABASES, empty_database
from twinledger.client import operations as op
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.reading.series import ranking, samples
from twinledger.mirror.reading.sql.counters import CounterKind
from twinledger.mirror.reading.view import View

pytestmark = pytest.mark.slow

T0 = START_US // DAY_US * DAY_US - 100 * DAY_US
HOURS = 600
PLUG = [round(0.002 * (hour % 24 + 1) + 2.998 * (hour % 24 >= 18), 3) for hour in range(240)]
LATE_RUN = [round(0.002 * (hour % 24 + 1) + 2.998 * (hour % 24 == 23), 3) for hour in range(72)]


def total(misread: dict[int, float]) -> list[float]:
    return [misread.get(hour, 8200 + hour) for hour in range(60)]


CASES: dict[str, tuple[list[float], float, str]] = {
    "jitter": ([8215.5, 8215.7, 8215.6, 8215.9], 0.4, "stepped back slightly once"),
    "young": ([0.5, 0.7, 0.6, 0.9], 0.4, "stepped back"),
    "newest": ([8215.5, 8215.7, 8215.6], 0.2, "stepped back"),
    "idle": (([8215.7] * 20 + [8215.6] * 20) * 5 + [8215.7], 0, "stepped back"),
    "zero": ([8215, 8216, 0, 8218], 3, "far off its neighbours once"),
    "zeros": ([8215, 0, 8215, 0, 0, 8215, 8216], 1, "far off its neighbours 3 times"),
    "outage": ([8215, 8216, *[0] * 40, 8257, 8258], 43, "far off"),
    "brisk": ([8215, 8225, 8235, *[0] * 13, 8375, 8385], 170, "far off"),
    "still": ([*[8215.7] * 14, *[0] * 13, *[8215.7] * 14], 0, "far off"),
    "monthly": ([8000, 8400, 8800, 0, 9600, 10_000], 2000, "far off"),
    "unset": ([0, 8215, 8225, 8235, 8245], 8245, "counts in full"),
    "swap": ([8215, 8265, 8315, 30_000, 30_050], 21_835, "counts in full"),
    "dead": ([8215, 8216, *[0] * 300, 8517, 8518], 8519, "counts in full"),
    "plug": (PLUG, 30.458, "fell 9 times"),
    "late": (LATE_RUN, 9.136, "fell 2 times"),
    "shift": ([100, 200, 110, 205, 95, 200, 105, 210], 715, "fell 3 times"),
    "yield": ([114, 101, 96, 92, 112], 309, "fell 3 times"),
    "sunday": ([1000, 970, 990, 960, 0, 980, 975, 1010], 3940, "fell 4 times"),
    "resting": ([5.1, 5.1, 5.0, 5.1, 5.1], 0, "stepped back"),
    "drizzle": ([0.1, 0.2, 0.1, 0.2, 0.3], 0.4, "fell once"),
    "shaky": ([10, 12, 11.5, 14, 13.5, 16], 6, "stepped back"),
    "misread": (total({20: 7217, 21: 7100, 28: 8226.9}), 59, "far off"),
    "dips": (total({20: 5000, 21: 5001, 26: 5006, 27: 5007}), 59, "far off"),
    "peaks": (total({20: 65_535, 21: 70_000}), 59, "far off"),
    "high": (total({20: 8400, 23: 8403, 28: 8226.9}), 59, "far off"),
    "twice": ([4, 9, 3, 8, 7, 12, 2, 9, 3.5, 10], 44, "fell 4 times"),
    "fills": ([0, 249, 498, 746, 995] * 3, 2985, "fell 2 times"),
    "rain": ([0, 5, 5, 5, 0, 0, 5, 5.2, 5.4, 5.6, 5.8], 10.8, "fell once"),
    "batches": ([0, 500, 500] * 4, 2000, "fell 3 times"),
    "spikes": ([8215, 8315, 65535, 65535, 8615, 8715], 500, "far off"),
    "spike": ([8215, 8216, 65535, 8218, 8219], 4, "far off"),
    "reset": ([8215, 8216, 1, 2], 3, "fell once"),
    "daily": ([0, 30, 0, 31, 0, 29, 0, 33], 123, "fell 3 times"),
    "flag": ([0, 1, 0, 1, 0, 1], 3, "fell 2 times"),
    "decimal": ([9997, 9999, 1, 3], 6, "rolled over"),
    "binary": ([65_500, 65_530, 24, 54], 90, "rolled over"),
    "lower": ([8215, 8216, 3000, 3001], 2, "another count"),
    "higher": ([8215, 8216, 70_000, 70_001], 2, "another count"),
    "burst": ([8215, 8216, 10_000, 10_001], 1786, "counts in full"),
    "lone": ([8215], 0, "needs two readings"),
}


def simulated(seed: int) -> tuple[list[float], list[int]]:
    """Returns hourly readings, and the tenths that were really used until each."""
    chance = random.Random(seed)
    count, readings, used, next_fault = 80_000, [8000.0], [0], 20
    for hour in range(1, HOURS):
        step, shown = chance.randint(5, 15), None
        if hour == next_fault:
            next_fault += chance.randint(55, 70)
            match chance.choice(["jitter", "zero", "spike", "reset", "replaced", "roll"]):
                case "jitter":
                    step, shown = 0, count - 1
                case "zero" if count > 2_000:  # else it could be another reset
                    shown = 0
                case "spike":
                    shown = count + 500_000
                case "reset":
                    count = 0
                case "replaced" if count > 20_000:  # else it could be a leap after a reset
                    step, count = 0, 40_000 if count > 60_000 else 2 * count + 70_000
                case _ if count > 110_000:  # another meter, which is about to roll over
                    step, count = 0, 99_800
        count += step
        count -= 100_000 if count - step < 100_000 <= count else 0
        readings.append((count if shown is None else shown) / 10)
        used.append(used[-1] + step)
    return readings, used


def noise(seed: int) -> list[float]:
    chance = random.Random(seed)
    return [chance.choice([0, 3, 100, 100.5, 101, 999, 9e5, -4]) for _ in range(HOURS)]


def yields(spread: int) -> list[float]:
    chance = random.Random(spread)
    return [round(100 + chance.uniform(-spread, spread), 1) for _ in range(100)]


SERIES = {name: case[0] for name, case in CASES.items()}
SERIES |= {f"meter{seed}": simulated(seed)[0] for seed in range(8)}
SERIES |= {f"yields{spread}": yields(spread) for spread in (5, 10, 30)}
SERIES |= {f"noise{seed}": noise(seed) for seed in range(2)}


@pytest.fixture(scope="module", params=DATABASES)
def view(request: pytest.FixtureRequest) -> Iterator[View]:
    with Mirrored(empty_database(request, request.param)) as mirrored:
        mirrored.run(op.create_twin("m"))
        for name, readings in SERIES.items():
            pairs = [(T0 + hour * HOUR_US, float(each)) for hour, each in enumerate(readings)]
            for start in range(0, len(pairs), 100):
                mirrored.run(op.record("m", {name: pairs[start : start + 100]}))
        with mirrored.database.reading(None) as connection:
            yield View.open(connection, "utility/admin", 0)


def increase(view: View, name: str, first: int, last: int) -> float:
    period: dict[str, Any] = {"from_us": T0 + first * HOUR_US, "to_us": T0 + last * HOUR_US}
    chart = samples.chart(view, "m", name, steps=Steps(DAY_US), increase=True, **period)
    return sum(each.increase or 0 for each in chart.buckets)


@pytest.mark.parametrize("name", CASES)
def test_a_fall_is_explained_and_named(view: View, name: str):
    _, expected, warning = CASES[name]
    chart = samples.chart(view, "m", name, steps=Steps(HOUR_US), increase=True)
    assert sum(each.increase or 0 for each in chart.buckets) == pytest.approx(expected)
    assert name == "idle" or all((each.increase or 0) >= 0 for each in chart.buckets)
    result = ranking.rank(view, name, by=ranking.Statistic.INCREASE)
    assert result.twins[0].increase == expected
    assert any(warning in each for each in result.warnings)
    assert result.warnings == chart.warnings
    assert name == "lone" or "counter_kind=never_resets" in result.warnings[0]


@pytest.mark.parametrize(
    ("name", "kind", "expected"),
    [
        ("unset", CounterKind.NEVER_RESETS, 30),
        ("swap", CounterKind.NEVER_RESETS, 150),
        ("dead", CounterKind.NEVER_RESETS, 2),
        ("batches", CounterKind.NEVER_RESETS, 0),
        ("decimal", CounterKind.NEVER_RESETS, 6),
        ("jitter", CounterKind.NEVER_RESETS, 0.4),
        ("still", CounterKind.RESETS, 8215.7),
        ("lower", CounterKind.RESETS, 3002),
        ("higher", CounterKind.RESETS, 61_786),
    ],
)
def test_a_stated_kind_decides(view: View, name: str, kind: CounterKind, expected: float):
    chart = samples.chart(view, "m", name, steps=Steps(DAY_US), increase=True, counter_kind=kind)
    assert sum(each.increase or 0 for each in chart.buckets) == pytest.approx(expected)
    result = ranking.rank(view, name, by=ranking.Statistic.INCREASE, counter_kind=kind)
    assert result.twins[0].increase == expected
    assert not any("counter_kind" in each for each in result.warnings)


def test_no_fall_is_a_reset_of_a_counter_that_never_resets_and_keeps_falling(view: View):
    kind = CounterKind.NEVER_RESETS
    result = ranking.rank(view, "yield", by=ranking.Statistic.INCREASE, counter_kind=kind)
    assert not any("counts as a reset" in each for each in result.warnings)


@pytest.mark.parametrize("spread", [5, 10, 30])
def test_each_fall_of_a_counter_that_is_reset_between_readings_is_a_reset(view: View, spread: int):
    expected = sum(new if new < old else new - old for old, new in pairwise(yields(spread)))
    assert increase(view, f"yields{spread}", 0, HOURS) == pytest.approx(expected)


@pytest.mark.parametrize("seed", range(8))
def test_increases_are_what_a_simulated_meter_counted(view: View, seed: int):
    (readings, used), chance = simulated(seed), random.Random(seed)
    sound = [
        n
        for n in range(1, HOURS - 1)
        if readings[n] and readings[n] - max(readings[n - 1], readings[n + 1]) < 100
    ]
    for first, last in pairwise([0, *sorted(chance.sample(sound, 6)), sound[-1]]):
        expected = (used[last] - used[first]) / 10
        assert increase(view, f"meter{seed}", first, last) == pytest.approx(expected)


@pytest.mark.parametrize("name", ["meter0", "noise0", "noise1"])
def test_the_increases_of_any_parts_add_up_to_the_whole(view: View, name: str):
    borders = [0, *sorted(random.Random(name).sample(range(1, HOURS), 20)), HOURS]
    parts = sum(increase(view, name, *each) for each in pairwise(borders))
    (whole,) = ranking.rank(view, name, by=ranking.Statistic.INCREASE).twins
    assert parts == pytest.approx(whole.increase, abs=1e-6)
