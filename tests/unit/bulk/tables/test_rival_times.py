"""Which of several columns is the time, and of which values."""

from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.bulk.questions import FileAmbiguous
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.reading import open_table
from twinledger.bulk.tables.samples.reader import SampleReader
from twinledger.core.ledger.errors import Code


@pytest.fixture
def table(tmp_path):
    return lambda *lines, **options: read(
        tmp_path, "\n".join(lines) + "\n", twin="p", zone="UTC", **options
    )


def count(minutes):
    return 1773446400 + 60 * minutes


def at(minutes):
    return f"{datetime.fromtimestamp(count(minutes), UTC):%F %T}"


def clock(minutes):
    return at(minutes)[11:]


def starts(reading):
    return {name[2:]: samples[0][0][11:19] for name, samples in reading.series.items()}


def answered(table, *lines):
    with pytest.raises(FileAmbiguous) as caught:
        table(*lines)
    return [starts(table(*lines, **it.options)) for it in caught.value.questions[0].answers]


def test_a_minute_that_repeats_does_not_change_the_column_unasked(table):
    lines = "Time,a,epoch time,b", *(f"{at(1)[:16]},1.5,{count(1) + n},2.5" for n in (4, 24))
    assert [it["b"] for it in answered(table, *lines)] == ["00:01:04", "00:01:00"]


def test_a_count_is_asked_about_if_few_dates_repeat(table):
    rows = (f"{at(n)[:10]},{count(n)},1.5" for n in (60, 1500, 2940, 3000))
    assert [it["a"] for it in answered(table, "Date,Epoch,a", *rows)] == ["00:00:00", "01:00:00"]


def test_hours_are_asked_about_if_few_dates_repeat(table):
    lines = "Date,Hour,a", *(f"2026-03-{it},1.5" for it in ("14,8", "15,9", "16,8", "16,15"))
    assert [it["a"] for it in answered(table, *lines)] == ["08:00:00", "00:00:00"]
    rows = (f"2026-03-{14 + n // 24},{n % 24},1.5" for n in range(23, 49))
    assert starts(table("Date,Hour,a", *rows)) == {"a": "23:00:00"}


@pytest.mark.parametrize(
    ("header", "row"),
    [
        ("a,Time A,b,Time B", "1.5,{},2.5,{}"),
        ("a,Time,b,Time B", "1.5,{},2.5,{}"),
        ("a,Inside,b,Outside", "1.5,{},2.5,{}"),
        ("a,Time,b,Time,Note", "1.5,{},2.5,{},ok"),
        ("No,Time,a,Time,b", "1,{},2.5,{},open"),
    ],
)
def test_measured_numbers_decide_the_side_of_the_values(table, header, row):
    results = answered(table, header, row.format(at(0), at(200)))
    assert ("00:00:00", "03:20:00") in [(it["a"], it["b"]) for it in results]


def test_an_own_time_without_values_is_refused(table):
    with refused(Code.BAD_REQUEST, "values of its own"):
        table("Time A,Time B,a,b", f"{at(0)},{at(200)},1,2", time=["1=own", "2=own"])


@pytest.mark.parametrize("lag", [0, 2])
def test_adjacent_times_must_stay_together_to_the_last_row(table, lag):
    lines = "Received,Measured,a", *(f"{at(n + lag)},{at(n)},1" for n in range(3000))
    assert starts(table(*lines)) == {"a": clock(lag)}
    assert len(answered(table, *lines, f"{at(3300)},{at(3000)},1")) == 2


@pytest.mark.parametrize(
    ("name", "spell"), [("v", at), ("v", count), ("v", clock), ("gps ", count)]
)
def test_more_rivals_need_no_more_passes(tmp_path, name, spell):
    def passes(rivals):
        header = "Time,v" + "".join(f",{name}{n} time,v{n}" for n in range(rivals))
        rows = (f"{at(n)},1.5" + f",{spell(n)},1.5" * rivals for n in range(5))
        (path := tmp_path / "a.csv").write_text("\n".join([header, *rows, ""]))
        opened = open_table(path, "a", mapping := TableMapping(zone="UTC"))
        opened.blocks = Mock(wraps=opened.blocks)
        SampleReader(opened, mapping, None, f"v{rivals - 1}")
        return opened.blocks.call_count

    assert passes(12) == passes(3)


@pytest.mark.parametrize(("name", "first", "step"), [("Batch", 0, 2), ("Heating", 133, 1)])
def test_the_clock_of_an_activity_is_a_value(table, name, first, step):
    rows = (f"{at(600 + n)},1.5,{clock(first + n * step)},2.5" for n in range(5))
    assert starts(table(f"Timestamp,a,{name} time,b", *rows, column="b")) == {"b": "10:00:00"}


def test_the_first_answer_about_a_bare_clock_keeps_all_columns(table):
    rows = (f"{at(600 + n)},1.5,{clock(133 + 5 * n)},2.5" for n in range(5))
    lines = "Timestamp,a,Engine time,b", *rows
    with pytest.raises(FileAmbiguous) as caught:
        table(*lines)
    assert len(table(*lines, **caught.value.questions[0].answers[0].options).series) == 3


def test_a_second_clock_is_compared_in_the_given_zone(table):
    rows = [f"{at(n)},1.5,{count(200 + 5 * n)},2.5" for n in range(5)]
    assert any("has other times" in it for it in table("Time,a,Server time,b", *rows).notes)
    assert {"a 2": "03:20:00"} in answered(table, "Time,a,Logger 2 time,a 2", *rows)
