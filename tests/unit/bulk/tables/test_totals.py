"""Totals that have a time are no samples, and readings that look like them are."""

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.bulk.tables.text import delimited
from twinledger.core.ledger.errors import Code


@pytest.fixture(params=[150, 2**20], ids=["small blocks", "one block"])
def values(request, tmp_path, monkeypatch):
    monkeypatch.setattr(delimited, "_BLOCK_CHARACTERS", request.param)
    return lambda *lines, **options: (
        read(tmp_path, "\n".join(lines) + "\n", twin="p", zone="UTC", **options).values
    )


def skipping(values, *lines, **options):
    with refused(Code.FILE_AMBIGUOUS, "--totals skip"):
        values(*lines, **options)
    return values(*lines, **options, totals="skip")


def period(start, end, value):
    return f"2026-03-14 0{start}:00,2026-03-14 0{end}:00,{value}"


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("position", [0, 3])
def test_a_period_that_spans_its_neighbours_is_a_total(values, position, order):
    rows = [period(n, n + 1, n) for n in range(1, 6)]
    rows.insert(position, period(1, 4, 6))
    assert skipping(values, "Start,End,kWh", *rows[::order]) == [1, 2, 3, 4, 5][::order]


def test_periods_that_only_start_together_are_readings(values):
    assert values("Start,End,kWh", *(period(0, n, n) for n in (1, 2, 3))) == [1, 2, 3]


def day(number):
    return [f"2026-03-{number} 0{n}:00,,{n}" for n in range(1, 5)]


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    "total",
    [
        "2026-03-{} 23:59,Total,10",
        "2026-03-{},,10",
        "2026-03-{} 23:59,Total for day,10",
        "2026-03-{0} 23:59,Total 2026-03-{0},10",
    ],
)
def test_marked_rows_that_add_up_are_totals(values, total, order):
    rows = [*day(14), total.format(14), *day(15), total.format(15)]
    assert skipping(values, "time,remark,kWh", *rows[::order]) == [1, 2, 3, 4][::order] * 2


def test_midnights_without_a_clock_are_readings_although_one_equals_a_sum(values):
    rows = [it for n in (14, 15, 16, 17) for it in (*day(n), f"2026-03-{n + 1},,{n - 4}")]
    assert len(values("time,remark,kWh", *rows)) == len(rows)


def test_one_total_that_does_not_add_up_makes_no_readings_of_the_others(values):
    lines = "time,remark,kWh", *day(14), "2026-03-14,,10", *day(15), "2026-03-15,,19"
    assert sum(skipping(values, *lines)) == 20
    assert sum(values(*lines, totals="keep")) == 49


def test_a_longer_period_of_another_series_is_a_reading(values):
    rows = period(0, 2, "1,50"), period(0, 1, "2,7"), period(1, 2, "2,8")
    assert values("Start,End,Room,kWh", *rows, group_by="Room") == [50, 7, 8]
    rows = period(0, 2, "50,"), period(0, 1, ",7"), period(1, 2, ",8")
    assert values("Start,End,Gas,Power", *rows) == [50, 7, 8]


def test_each_of_many_meters_may_have_a_total(values):
    rows = [period(a, b, f"M{n},{b - a}") for n in range(120) for a, b in ((0, 1), (1, 2), (0, 2))]
    assert skipping(values, "Start,End,Meter,kWh", *rows, group_by="Meter") == [1] * 240


@pytest.mark.parametrize("word", ["Total", "Total for day"])
def test_a_reading_whose_remark_has_the_word_stays(values, word):
    lines = "time,remark,kWh", *day(14), "2026-03-14 09:00,Total power failure,5"
    assert values(*lines) == ["Total power failure", 1, 2, 3, 4, 5]
    assert skipping(values, *lines, f"2026-03-14 23:59,{word},15") == values(*lines)


@pytest.mark.parametrize("word", ["Daily total", "Total for day"])
@pytest.mark.parametrize(("last", "kept"), [(20, []), (7, [7])])
def test_a_date_below_daily_totals_is_a_total_if_it_adds_them_up(values, word, last, kept):
    march = [it for n in (14, 15) for it in (*day(n), f"2026-03-{n} 23:59,{word},10")]
    april = [it.replace("-03-", "-04-") for it in march]
    lines = "time,remark,kWh", *march, "2026-03-31,,20", *april, f"2026-04-30,,{last}"
    assert skipping(values, *lines) == [1, 2, 3, 4] * 4 + kept


def test_a_series_that_adds_up_others_is_no_total(values):
    rows = [f"2026-03-14 0{n}:00,{it}" for n in (1, 2) for it in ("A,1", "B,2", "Total power,3")]
    assert len(values("time,series,value", *rows)) == 6


def test_one_of_many_columns_that_adds_up_once_makes_no_total(values):
    rows = (f"{it},7,7,7,7" for it in (*day(14), "2026-03-14 09:00,Total power failure,10"))
    assert 10 in values("time,remark,a,b,c,d,e", *rows)


def test_a_spanning_period_may_have_a_longer_remark(values):
    rows = period(0, 1, "1,"), period(1, 2, "2,"), period(0, 2, "3,Total for day")
    assert skipping(values, "Start,End,kWh,Note", *rows) == [1, 2]


def test_a_remark_beyond_the_examined_ones_is_refused_and_not_recorded(values, monkeypatch):
    lines = "time,remark,kWh", *day(14), "2026-03-14 23:59,Total for day,10", *day(15)
    monkeypatch.setattr("twinledger.bulk.tables.samples.totals._SUMS_MAX", 6)
    assert values(*lines, "2026-03-15 23:59,Total for day,10", totals="skip") == [1, 2, 3, 4] * 2
    with refused(Code.FILE_TOO_LARGE, "too many rows that may be totals"):
        values(*lines, "2026-03-15 23:59,Total for year,20", totals="skip")
