"""Times that a table spreads over columns, counts, or leaves to its header and its steps."""

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.core.inputs.dates import looks_like_time, patterned_time
from twinledger.core.ledger.errors import Code


def reading(folder, header, *rows, zone="UTC", **options):
    text = f"{header};a\n" + "".join(f"{row};{n}\n" for n, row in enumerate(rows))
    return read(folder, text, twin="p", zone=zone, **options)


def times(folder, *lines, **options):
    result = reading(folder, *lines, **options)
    assert (list(result.series), result.refusals) == (["p a"], [])
    return [each.removesuffix(":00Z") for each in result.times]


@pytest.mark.parametrize("pattern", [None, "%Y-%m-%d %H%M", "%Y-%m-%d"])
def test_a_clock_may_have_lost_its_zeros(tmp_path, pattern):
    rows = [f"2026-03-14;{each}" for each in (0, 5, 45, 130, 2400)]
    result = times(tmp_path, "Date;Time", *rows, time_format=pattern)
    assert [it[8:] for it in result] == ["14T00:00", "14T00:05", "14T00:45", "14T01:30", "15T00:00"]


@pytest.mark.parametrize(
    ("text", "pattern"),
    [
        ("2026111 01:30", "%Y%m%d %H:%M"),
        ("20260314130", "%Y%m%d%H%M"),
        ("2026 2430", "%Y %H%M"),
        ("2026 175", "%Y %H%M"),
    ],
)
def test_a_pattern_never_guesses_where_adjacent_fields_meet(text, pattern):
    with pytest.raises(ValueError, match=r"\d"):
        patterned_time(text, pattern)


@pytest.mark.parametrize(
    ("header", "row"),
    [
        ("Year;Month;Day;Hour;Minute", "2026;3;14;20;30"),
        ("YY;MM;DD;hh;mm", "26;03;14;20;30"),
        ("Tag;Monat;Jahr;Uhrzeit", "14;März;2026;20:30"),
        ("Año;Mes;Día;Hora", "2026;3;14;20:30"),
        ("Year;DOY;Time", "2026;73;2030"),
        ("Year;DoY;Hour", "2026;73;20.5"),
        ("Year;DOY", "2026;73.8542"),
        ("Date;Time", "20260314;203000"),
        ("Date;Time", "14/03/2026;20.30.00"),
        ("Date;Time", "14/03/2026;20.30"),
        ("Date;Time", "46095;20:30"),
        ("Date;Time", "2026-03-14;1899-12-30 20:30:00"),
        ("Date;Time", "2026-03-14;20:30-20:45"),
        ("Date;Time;Half", "2026-03-14;8:30;PM"),
        ("Date (DDMMYY);Time", "140326;8:30p"),
        ("Datum;von;bis", "14.03.2026;20:30;20:45"),
        ("Date;Time;DateTime", "2026-03-14;20:30;2026-03-14 20:30"),
        ("End;Start", "2026-03-14 21:00;2026-03-14 20:30"),
        ("Start date;Start time;End date;End time", "2026-03-14;20:30;2026-03-15;01:00"),
        ("datetime;tz_cd", "2026-03-14 16:30;EDT"),
        ("TIMESTAMP_START;TIMESTAMP_END", "202603142030;202603142100"),
        ("timestamp", "1773520200"),
        ("unix_ms", "1773520200000"),
        ("Date", "46095.854167"),
        ("time", "20260314:2030"),
        ("time", "2026.03.14 20:30:00:000"),
        ("time", "2026-03-14_20-30-00"),
        ("time", "2026年3月14日 20:30"),
        ("time", "samedi 14 mars 2026 20h30"),
        ("time", "14 de marzo de 2026 8:30 p. m."),
        ("time", "Sat Mar 14 13:30:00 PDT 2026"),
        ("time", "14MAR2026:20:30:00"),
        ("time", "20:30 14/03/2026"),
        ("time", "2026-03-14 20:30:00 +0000 UTC"),
        ("time", "2026-03-14 13:30-07:00"),
        ("time", "14.03.2026 20:30 - 14.03.2026 20:45"),
        ("time", "3/14/26 20:30"),
    ],
)
def test_a_time_that_the_file_proves_needs_no_option(tmp_path, header, row):
    assert times(tmp_path, header, row) == ["2026-03-14T20:30"]


@pytest.mark.parametrize("text", ["20260314", "2026.03", "Pump 2026", "12 bar 20", "10.0.12.15"])
def test_numbers_and_names_do_not_look_like_times(text):
    assert not looks_like_time(text)


@pytest.mark.parametrize(
    "lines",
    [
        ["Time", "2026-03-14 0", "2026-03-14 100"],
        ["Date;Time", "2026-03-14T00:00:00Z;00:00", "2026-03-14T00:00:00Z;01:00"],
        ["Date;Hours", "2026-03-14;00 - 01", "2026-03-14;01 - 02"],
        ["Data;Hora UTC", "2026-03-14;0000 UTC", "2026-03-14;0100 UTC"],
        ["Date;Hour", "2026-03-14;12 AM", "2026-03-14;1 AM"],
        ["Date;Minute", "2026-03-14;0", "2026-03-14;60"],
    ],
)
def test_a_rare_time_of_day_is_no_series(tmp_path, lines):
    assert times(tmp_path, *lines) == ["2026-03-14T00:00", "2026-03-14T01:00"]


def test_the_ends_of_ranges_are_no_offsets(tmp_path):
    rows = ("2026-03-14;06:00-07:00", "2026-03-14;07:00-08:00")
    assert times(tmp_path, "Date;Time", *rows) == ["2026-03-14T06:00", "2026-03-14T07:00"]


@pytest.mark.parametrize(
    ("header", "day", "count", "first", "last"),
    [
        ("Hour", "2025-01-14", 24, "14T00:00", "14T23:00"),
        ("Hora", "2025-03-30", 23, "30T00:00", "30T22:00"),
        ("Hora", "2025-10-26", 25, "25T23:00", "26T23:00"),
        ("Settlement Period", "2025-10-26", 50, "25T22:00", "26T22:30"),
    ],
)
def test_numbered_hours_and_periods_follow_the_length_of_their_day(
    tmp_path, header, day, count, first, last
):
    rows = [f"{day};{n + 1}" for n in range(count)]
    result = times(tmp_path, f"Date;{header}", *rows, zone="Europe/Madrid")
    assert (result[0][8:], result[-1][8:], len(set(result))) == (first, last, count)


def test_daily_values_that_are_named_like_parts_stay_series(tmp_path):
    result = reading(tmp_path, "Date;Min;HR;Run time", "2026-03-14;3;20;130", "2026-03-15;4;21;5")
    assert list(result.series) == ["p Min", "p HR", "p Run time", "p a"]


def test_an_unknown_column_that_counts_through_the_day_is_asked_about(tmp_path):
    with refused(Code.FILE_AMBIGUOUS, "the time may be in the columns Date, X"):
        reading(tmp_path, "Date;X", *(f"2026-03-14;{n}" for n in range(24)))


def test_parts_with_unknown_names_are_proposed(tmp_path):
    lines = "A;B;C;D", "2026;3;14;19", "2026;3;14;20"
    with refused(Code.FILE_AMBIGUOUS, "--time A=year --time B=month --time C=day --time D=hour"):
        reading(tmp_path, *lines)
    option = ["A=year", "B=month", "C=day", "D=hour"]
    assert times(tmp_path, *lines, time=option)[1] == "2026-03-14T20:00"


@pytest.mark.parametrize(
    ("lines", "first"),
    [
        (["time", "1/2/2026 23:50", "1/3/2026 00:00"], "2026-01-02T23:50"),
        (["time", "13/02/21 00:00", "12/02/21 23:50"], "2021-02-13T00:00"),
        (["time", "30.01.26", "31.01.26", "01.02.26"], "2026-01-30T00:00"),
        (["time", "01.02.2026"], "2026-02-01T00:00"),
        (["Date (MM/DD/YY)", "01/02/26"], "2026-01-02T00:00"),
        (["Date format dd/MM/yyyy\ntime", "01/02/2026"], "2026-02-01T00:00"),
        (["time", *(f"1/{n % 12 + 1}/{2024 + n // 12}" for n in range(1, 15))], "2024-02-01T00:00"),
        (["Month", "2026-02"], "2026-02-01T00:00"),
    ],
)
def test_steps_and_statements_decide_the_order_of_a_date(tmp_path, lines, first):
    assert times(tmp_path, *lines)[0] == first


@pytest.mark.parametrize(
    "rows",
    [
        ["1/2/2026 08:00", "1/2/2026 09:00"],
        [f"1/{n}/2026 08:00" for n in range(1, 9)],
        [f"1/{n}/2026 {hour}:00" for n in range(1, 13) for hour in range(24)],
        ["1603141200", "1603141210"],
        ["46095", "46096"],
    ],
    ids=["one day", "monthly", "typical days", "epoch or date", "days or seconds"],
)
def test_what_has_two_plausible_readings_is_asked(tmp_path, rows):
    with refused(Code.FILE_AMBIGUOUS, "--time-format"):
        reading(tmp_path, "time", *rows)


@pytest.mark.parametrize(
    ("header", "row", "zone"),
    [
        ("Time (local);Time (GMT)", "2026-07-01 12:00;2026-07-01 10:00", "Europe/Berlin"),
        ("Time;Time zone", "2026-07-01 12:00;Europe/Berlin", None),
        ("Time (LST)", "2026-07-01 11:00", "Europe/Berlin"),
        ("Time (CET/CEST)", "2026-07-01 12:00", None),
        ("Time Zone: UTC-5:00\nTime", "2026-07-01 05:00", None),
        ("Time", "2026-07-01 18:00 CST", "Asia/Shanghai"),
    ],
)
def test_a_stated_zone_is_used(tmp_path, header, row, zone):
    assert times(tmp_path, header, row, zone=zone) == ["2026-07-01T10:00"]


def test_a_zone_that_shifts_stated_times_is_announced(tmp_path):
    for month, is_shifted in (1, False), (7, True):
        result = reading(tmp_path, "Time (GMT)", f"2026-0{month}-01 12:00", zone="Europe/London")
        assert any("shifts the times" in each for each in result.notes) == is_shifted


def test_a_clock_that_runs_through_the_skipped_hour_is_not_moved_all_summer(tmp_path):
    lines = ["time", *(f"2025-03-30 0{n}:00" for n in range(5))]
    with refused(Code.FILE_AMBIGUOUS, "--zone UTC+01:00 if it keeps standard time"):
        reading(tmp_path, *lines, zone="Europe/Berlin")
    assert reading(tmp_path, *lines, zone="Europe/Berlin", time="time=local").refused_lines == [4]


@pytest.mark.parametrize(
    ("lines", "options"),
    [
        (["Time", "23:50", "00:10"], {"start": "2025-12-31"}),
        (["Time (s)", "0", "1.2e3"], {"start": "2025-12-31 23:50"}),
        (["Elapsed", "0", "20"], {"start": "2025-12-31 23:50", "time_format": "min"}),
        (["Time", "0:00:00", "0:20:00"], {"start": "2025-12-31 23:50"}),
        (
            ["Time", "12/31 23:50", "01/01 00:10"],
            {"start": "2025-12-31", "time_format": "%m/%d %H:%M"},
        ),
        (["b", "1", "2"], {"start": "2025-12-31 23:50", "step": "20min", "ignore": "b"}),
    ],
)
def test_a_table_without_dates_takes_its_start(tmp_path, lines, options):
    with refused(Code.FILE_AMBIGUOUS, "--start"):
        reading(tmp_path, *lines)
    assert times(tmp_path, *lines, **options) == ["2025-12-31T23:50", "2026-01-01T00:10"]
