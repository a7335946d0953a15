"""Tables with a day in each row and an interval in each column, and NEM12."""

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code

HOURS = [f"HE{n:02}" for n in range(1, 25)]


def reading(folder, *rows, **options):
    text = "".join(",".join(map(str, row)) + "\n" for row in rows)
    return read(folder, text, **{"twin": "p", "zone": "UTC"} | options)


@pytest.mark.parametrize(
    ("labels", "first", "last", "where"),
    [
        (
            ["00:00-06:00", "06:00-12:00", "12:00-18:00", "18:00-24:00"],
            "14T00:00",
            "14T18:00",
            "start",
        ),
        (["06:00-18:00", "18:00-02:00", "02:00-06:00"], "14T06:00", "15T02:00", "start"),
        ([f"[{n // 2 % 24}:{n % 2 * 3}0]" for n in range(1, 49)], "14T00:30", "15T00:00", "end"),
        ([f"{n:02}00" for n in range(24)], "14T00:00", "14T23:00", "start"),
        ([f"{n}-{n + 1}" for n in range(24)], "14T00:00", "14T23:00", "start"),
        ([f"HH{n}" for n in range(1, 49)], "14T00:00", "14T23:30", "start"),
        ([f"QH{n}" for n in range(1, 97)], "14T00:00", "14T23:45", "start"),
        (HOURS, "14T00:00", "14T23:00", "start"),
    ],
)
def test_the_intervals_of_a_day_are_one_series(tmp_path, labels, first, last, where):
    values = list(range(len(labels)))
    result = reading(tmp_path, ["Date", *labels, "Total"], ["14/03/2026", *values, 9])
    assert (list(result.series), result.values) == (["p value"], values)
    assert (result.times[0][8:16], result.times[-1][8:16]) == (first, last)
    assert any(f"at the {where} of its interval" in each for each in result.notes)
    assert any("left out: Total" in each for each in result.notes)


def test_each_meter_and_channel_has_its_series(tmp_path):
    rows = [["MPAN", "Flow", "Date", *HOURS]]
    rows += [[meter, flow, 20260314, *range(24)] for meter in (11, 12) for flow in ("in", "out")]
    assert list(reading(tmp_path, *rows).series) == ["p 11 in", "p 11 out", "p 12 in", "p 12 out"]
    by_twin = reading(tmp_path, *rows, twin=None, twin_column="MPAN")
    assert list(by_twin.series) == ["11 in", "11 out", "12 in", "12 out"]


def test_meters_that_follow_each_other_are_not_mixed(tmp_path):
    rows = [[it, f"2026-03-1{n}", *range(24)] for n, it in enumerate("aab")]
    with refused(Code.FILE_AMBIGUOUS, "Where may name each row's meter"):
        reading(tmp_path, ["Where", "Date", *HOURS], *rows)


@pytest.mark.parametrize("status", ["Status", "Status_{}"])
def test_columns_between_the_intervals_are_their_qualities(tmp_path, status):
    header = ["Date", *(it for n in range(1, 49) for it in (f"kWh_{n}", status.format(n)))]
    rows = header, ["2026-03-14", 7, "E", *[1, "A"] * 47]
    result = reading(tmp_path, *rows, good="A")
    assert (list(result.series), result.gaps, result.values) == (["p kWh"], 1, [1] * 47)
    assert reading(tmp_path, *rows, ignore="quality").values[0] == 7


@pytest.mark.parametrize(
    ("day", "cells", "first", "last"),
    [
        ("2025-03-30", [*range(23), "", ""], "29T23", "30T21"),
        ("2025-03-30", [0, 1, "", *range(2, 23), ""], "29T23", "30T21"),
        ("2025-10-26", range(25), "25T22", "26T22"),
        ("2025-10-27", ["", *range(23), ""], "27T00", "27T22"),
        ("2025-10-27", [*range(24), 0], "26T23", "27T22"),
    ],
)
def test_a_day_may_have_23_or_25_hours(tmp_path, day, cells, first, last):
    result = reading(tmp_path, ["Date", *HOURS, "HE25"], [day, *cells], zone="Europe/Berlin")
    assert (result.times[0][8:13], result.times[-1][8:13], result.refusals) == (first, last, [])
    assert result.values == list(range(len(set(result.times))))


def test_48_numbers_without_a_header_are_asked_about(tmp_path):
    rows = [[f"2026-03-1{n}", *range(48)] for n in (3, 4)]
    with refused(Code.FILE_AMBIGUOUS, "--intervals"):
        reading(tmp_path, *rows)
    assert len(reading(tmp_path, *rows, intervals="start").series["p value"]) == 96


def test_numbered_sensors_are_no_intervals(tmp_path):
    def series(name, time="2026-03-14", **options):
        header = ["Date", *(f"{name}{n}" for n in range(1, 25))]
        return len(reading(tmp_path, header, [time, *range(24)], **options).series)

    assert series("String ") == series("H", "2026-03-14 08:00") == 24
    with refused(Code.FILE_AMBIGUOUS, "--intervals"):
        series("")
    assert (series("V", intervals="none"), series("V", intervals="end")) == (24, 1)


@pytest.mark.parametrize(
    ("header", "row", "last"),
    [
        (["Year", "Jan", "Feb", "Mar"], [2026, 1, 2, 3], "03-01T00:00"),
        (
            ["Year", "Month", *(f"D{n}" for n in range(1, 32))],
            [2026, 2, *range(28), "", "", 0],
            "02-28T00:00",
        ),
        (["Time", "2026-03-13", "2026-03-14"], ["08:00", 1, 2], "03-14T08:00"),
    ],
)
def test_months_days_and_dates_may_stand_in_columns(tmp_path, header, row, last):
    result = reading(tmp_path, header, row, header_row=1)
    assert (len(result.series), result.times[-1][5:16], result.refusals) == (1, last, [])


NEM12 = [
    ["100,NEM12,202603160000,A,B"],
    ["200,N1,E1B1,1,E1,N1,S1,KWH,30,"],
    [300, 20260314, *[".5"] * 48, "V,,,20260316000000,"],
    ["400,1,2,N,,"],
    ["400,3,3,S14,1,"],
    ["400,4,48,A,,"],
    ["200,N1,E1B1,1,E1,N1,S1,kWh,15,"],
    [300, 20260315, *[1] * 96, "A"],
    ["200,N2,B1,1,B1,N1,S2,WH,30,"],
    [300, 20260314, *[2] * 48, "A"],
    [300, 20260315, *[2] * 47, "A,,,,"],
]


def test_nem12_has_a_series_for_each_channel_in_market_time(tmp_path):
    result = reading(tmp_path, *NEM12, zone="Australia/Sydney")
    assert {name: len(it) for name, it in result.series.items()} == {"p N1 E1": 142, "p N2 B1": 48}
    first, *_, last = result.series["p N1 E1"]
    assert (first, last) == (("2026-03-13T15:00:00Z", 0.5), ("2026-03-15T13:45:00Z", 1))
    assert (result.gaps, result.refused_lines) == (2, [11])
    for words in ("start of its interval", "1 substituted", "closing record 900"):
        assert any(words in each for each in result.notes)


def test_options_choose_the_twins_qualities_and_stamps_of_nem12(tmp_path):
    result = reading(tmp_path, *NEM12[1:], twin=None, twin_column="NMI", good="A", intervals="end")
    assert list(result.series) == ["N1 E1", "N2 B1"]
    assert (result.gaps, result.times[0]) == (3, "2026-03-13T16:00:00Z")


def test_nem13_gives_the_readings_of_a_register(tmp_path):
    record = "250,N1,11,1,11,11,S,E,0012.5,20260101100000,A,,,0020,20260401100000,A,,,7.5,KWH,,,"
    result = reading(tmp_path, ["100,NEM13,202604020000,A,B"], [record], [900])
    assert result.series == {
        "p N1 11": [("2026-01-01T00:00:00Z", 12.5), ("2026-04-01T00:00:00Z", 20)]
    }
