"""Buckets, totals and marks of random samples, against plain Python and its calendar."""

import random
from collections import defaultdict
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from itertools import pairwise
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from tests.support.mirror.mirrored import Mirrored
from tests.support.servers.postgres import DATABASES, empty_database
from tests.unit.mirror.reading.world import walk
from twinledger.client import operations as op
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.limits import DAY_US, MINUTE_US, SECOND_US
from twinledger.mirror.reading.series import plots, ranking, samples, totals
from twinledger.mirror.reading.view import View

ZONES = ("UTC", "Europe/Berlin", "America/Santiago", "Asia/Kathmandu", "Australia/Lord_Howe")
"""Santiago changes its clocks at midnight, and Lord Howe by half an hour."""
CHANGES_US = [
    int(datetime(2025, month, day, tzinfo=UTC).timestamp()) * SECOND_US
    for month, day in ((1, 1), (3, 30), (4, 6), (9, 7), (10, 5), (10, 26))
]
NAMES: dict[str, Callable[[datetime], object]] = {
    "12h": lambda time: (time.date(), time.hour // 12),
    "1d": datetime.date,
    "1w": lambda time: time.isocalendar()[:2],
    "1mo": lambda time: (time.year, time.month),
    "1y": lambda time: time.year,
}


def any_time(chance: random.Random) -> int:
    quarters_us = chance.randint(-150, 150) * 15 * MINUTE_US
    return chance.choice(CHANGES_US) + quarters_us - chance.choice((0, 0, 1))


def drawn(seed: int, values: list[Any]) -> list[tuple[int, int, Any]]:
    """Returns times, versions and values in order. Some times are in several versions."""
    chance = random.Random(seed)
    keys = {(any_time(chance), chance.randint(2, 4)) for _ in range(400)}
    return [(*key, chance.choice(values)) for key in sorted(keys)]


def counting(rows: list[tuple[int, int, Any]]) -> list[tuple[int, int, Any]]:
    """Returns steps as the readings of a meter that is reset before every thirtieth."""
    count, result = 0.0, []
    for number, (time_us, version, step) in enumerate(rows):
        count = step + (count if number % 30 else 0)
        result.append((time_us, version, count))
    return result


SERIES = {"meter": counting(drawn(1, [1, 1.25, 1.5, 2])), "running": drawn(2, [False, True])}


@pytest.fixture(scope="module", params=DATABASES)
def view(request: pytest.FixtureRequest) -> Iterator[View]:
    with Mirrored(empty_database(request, request.param)) as mirrored:
        mirrored.run(op.create_twin("p"))
        for version in (2, 3, 4):
            batch = {n: [(t, x) for t, v, x in rows if v == version] for n, rows in SERIES.items()}
            mirrored.run(op.record("p", batch))
        with mirrored.database.reading(None) as connection:
            yield View.open(connection, "utility/admin", 0)


def reference(series: str, every: str, zone: ZoneInfo, from_us: int, to_us: int) -> list[Any]:
    """Returns each bucket's count, min, max, sum, first, last and increase."""
    latest = {time_us: float(value) for time_us, _, value in SERIES[series]}
    numbers, increases, name_at = defaultdict(list), defaultdict[object, float](float), {}

    def name(time_us: int) -> object:
        return NAMES[every](datetime.fromtimestamp(time_us // SECOND_US, zone))

    for time_us, _, value in SERIES[series]:
        if from_us <= time_us < to_us:
            name_at[time_us] = name(time_us)
            numbers[name(time_us)].append(float(value))
    lag_us, closing = series == "meter", {}
    for (_, old), (time_us, new) in pairwise(latest.items()):
        if from_us <= time_us - lag_us < to_us:
            bucket = name(time_us - lag_us)
            name_at[time_us - lag_us], closing[bucket] = bucket, new
            increases[bucket] += new - old if new >= old else new
    return [
        (len(n), min(n), max(n), sum(n), n[0], n[-1], increases[k])
        if (n := numbers[k])
        else (0, closing[k], closing[k], 0, None, None, increases[k])
        for k in dict.fromkeys(name_at[each] for each in sorted(name_at))
    ]


@pytest.mark.slow
@pytest.mark.parametrize("zone", [*map(ZoneInfo, ZONES)], ids=str)
def test_buckets_follow_the_calendar_of_their_zone(view: View, zone: ZoneInfo):
    chance = random.Random(zone.key)
    for every in NAMES:
        part = sorted((any_time(chance), any_time(chance)))
        for series, (start, end) in (("meter", (0, 2**62)), (chance.choice([*SERIES]), part)):
            steps = Steps.parse(every, zone)
            chart = samples.chart(
                view, "p", series, from_us=start, to_us=end, steps=steps, increase=True
            )
            assert [
                (b.count, b.min, b.max, b.sum, b.first, b.last, b.increase) for b in chart.buckets
            ] == reference(series, every, zone, start, end), (series, every)


@pytest.mark.parametrize("zone", [*map(ZoneInfo, ZONES)], ids=str)
def test_totals_and_a_ranking_agree_with_the_local_days(view: View, zone: ZoneInfo):
    steps = Steps.parse("1d", zone)
    start, end = steps.around(CHANGES_US[1])[0], steps.around(CHANGES_US[2] + DAY_US)[0]
    days = reference("meter", "1d", zone, start, end)
    result = totals.of_series(view, "p", "meter", start, end, steps=steps)
    figures = [(b.count, b.min, b.max, b.sum) for b in result.buckets if b.count]
    assert figures == [day[:4] for day in days if day[0]]
    by = ranking.Statistic.INCREASE
    (twin,) = ranking.rank(view, "meter", from_us=start, to_us=end, by=by).twins
    assert twin.sum == result.totals.sum == sum(day[3] for day in days)
    assert twin.increase == sum(day[6] for day in days)


def test_pages_and_plots_mark_what_an_earlier_update_overtook_or_had(view: View):
    rows = SERIES["meter"]
    marks = [
        (
            any(t > time_us and v < version for t, v, _ in rows),
            any(t == time_us and v < version for t, v, _ in rows),
        )
        for time_us, version, _ in rows
    ]
    listed = walk(samples.page, view, "p", "meter", limit=23)
    assert [(each.out_of_order, each.repeated) for each in listed] == marks
    assert [each[3:] for each in plots.plot(view, "p", "meter").points] == marks
