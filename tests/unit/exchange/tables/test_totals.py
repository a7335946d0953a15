"""Totals that have a time are no samples, and readings that look like them are."""

import pytest

from tests.support.exchange.tables import read


@pytest.fixture
def values(tmp_path):
    return lambda *lines: read(tmp_path, "\n".join(lines) + "\n", twin="p", zone="UTC").values


def period(start, end, value):
    return f"2026-03-14 0{start}:00,2026-03-14 0{end}:00,{value}"


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("position", [0, 3])
def test_a_period_that_spans_its_neighbours_is_a_total(values, position, order):
    rows = [period(n, n + 1, n) for n in range(1, 6)]
    rows.insert(position, period(1, 4, 6))
    assert values("Start,End,kWh", *rows[::order]) == [1, 2, 3, 4, 5][::order]


def test_periods_that_only_start_together_are_readings(values):
    assert values("Start,End,kWh", *(period(0, n, n) for n in (1, 2, 3))) == [1, 2, 3]


def day(number):
    return [f"2026-03-{number} 0{n}:00,,{n}" for n in range(1, 5)]


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("total", ["2026-03-{} 23:59,Total,10", "2026-03-{},,10"])
def test_marked_rows_that_add_up_are_totals(values, total, order):
    rows = [*day(14), total.format(14), *day(15), total.format(15)]
    assert values("time,remark,kWh", *rows[::order]) == [1, 2, 3, 4][::order] * 2


def test_midnights_without_a_clock_are_readings_although_one_equals_a_sum(values):
    rows = [*day(14), "2026-03-15,,10", *day(15), "2026-03-16,,7"]
    assert values("time,remark,kWh", *rows) == [1, 2, 3, 4, 10, 1, 2, 3, 4, 7]
