"""What a table proves about its times, and what only looks like proof."""

import zipfile

import pyarrow as pa
import pytest

from tests.support.bulk.tables import Reading, read
from tests.support.ledger.refusals import refused
from twinledger.bulk.questions import FileAmbiguous
from twinledger.bulk.sources import read_source
from twinledger.bulk.tables.asking.remedies import Remedies
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.reading import read_arrow
from twinledger.bulk.tables.times.reader import NO_CLOCK, NO_DAY
from twinledger.core.ledger.errors import Code


@pytest.fixture
def table(tmp_path):
    return lambda *lines, **options: read(
        tmp_path, "\n".join(lines) + "\n", **{"twin": "p", "zone": "UTC", **options}
    )


def answers(table, *lines, **options):
    with pytest.raises(FileAmbiguous) as caught:
        table(*lines, **options)
    return [each.options for each in caught.value.questions[0].answers]


def clocks(reading):
    assert not reading.refusals
    return [each[8:16] for each in reading.times]


@pytest.mark.parametrize(
    "names", [[f"{n + 1}" for n in range(48)], [f"kWh{n + 1}" for n in range(24)]]
)
def test_numbered_columns_may_be_sensors(table, names):
    lines = ",".join(["date", *names]), "2026-03-14" + ",1.5" * len(names)
    start, none = answers(table, *lines)
    assert len(table(*lines, **none).series) == len(set(table(*lines, **start).times)) == len(names)
    assert len(table(*lines, ignore=names[-1]).series) == len(names) - 1
    frame = pa.table({"date": ["2026-03-14"]} | {it: [1] for it in names})
    assert len(
        Reading.of(read_arrow(frame, "f", TableMapping(twin="p", zone="UTC"))).series
    ) == len(names)


def test_accounts_beside_intervals_stay_apart(table):
    result = table("Date,Account,00:00,12:00", "2026-03-14,1001,1,2", "2026-03-15,1002,3,4")
    assert list(result.series) == ["p 1001", "p 1002"]


@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("He (ppm)", {}),
        ("hr", {}),
        ("HR (bpm)", {}),
        ("HR (avg)", {}),
        ("hour", {"number": "hour"}),
    ],
)
def test_daily_values_are_no_hours(table, name, options):
    result = table(f"date,{name},a", "2026-03-14,5,410", "2026-03-15,8,420", **options)
    assert (result.values, clocks(result)) == ([5, 8, 410, 420], ["14T00:00", "15T00:00"] * 2)


@pytest.mark.parametrize("header", ["time,a,time,b", "Time,a,Time B,b", "a time,a,b time,b"])
def test_tables_side_by_side_keep_their_times(table, header):
    lines = header, "2026-03-14 08:00,1,2026-03-14 16:40,3", "2026-03-14 08:10,2,,"
    result = table(*lines)
    assert (list(result.series), result.values, result.gaps) == (["p a", "p b"], [1, 2, 3], 0)
    assert clocks(result) == ["14T08:00", "14T08:10", "14T16:40"]
    assert clocks(table(*lines[:2], column="b")) == ["14T16:40"]


def test_the_time_of_a_maximum_may_not_be_that_of_the_next_column(table):
    lines = "time,gust,gust time,rain", "2026-03-14 08:00,1,2026-03-14 07:41,3"
    results = [clocks(table(*lines, **it))[1] for it in answers(table, *lines)]
    assert results == ["14T08:00", "14T07:41"]


@pytest.mark.parametrize(
    "lines",
    [
        ["date,a", *(f"03.0{n}.2025,1" for n in range(1, 9))],
        ["date,a", "03.01.2025 8:00 AM,1"],
        ["date,a", *(f"0{n}/01/2025 {hour}:00,1" for n in (1, 2, 3) for hour in range(24))],
        ["date [DD-MM-YYYY],a", "5/2/2016 17:50,1"],
        ["date,a", "26-Mar-14,1", "26-Mar-15,1"],
    ],
)
def test_an_order_that_the_dates_oppose_is_asked(table, lines):
    assert {"time_format": "dmy"} in answers(table, *lines)


@pytest.mark.parametrize(
    "lines",
    [
        ["time,a", "14-Mar-26 8:00,1"],
        ["Start: Sat Mar 14 08:00:00 CET 2026", "time,a", "14.03.26 08:00,1"],
        ["timestamp_local,timestamp,a", "2026-03-14T03:00Z,2026-03-14T08:00Z,1"],
    ],
)
def test_a_clear_time_is_neither_asked_about_nor_a_series(table, lines):
    assert table(*lines).series == {"p a": [("2026-03-14T08:00:00Z", 1)]}


def test_an_offset_may_have_a_dash_or_a_column(table):
    assert clocks(table("Time (UTC\u22125),a", "2026-03-14 08:00,1", zone=None)) == ["14T13:00"]
    lines = "time,utc_offset,a", "2026-03-14 08:00,5.5,1", "2026-03-14 08:00,-5,1"
    assert clocks(table(*lines, **answers(table, *lines)[0])) == ["14T02:30", "14T13:00"]


def test_a_clock_that_goes_back_is_announced(table):
    result = table("time,a", *(f"2026-03-14 {n}:00,1" for n in (11, 12, 1)))
    assert "goes back by 11 hours at line 4" in result.notes[-1]


def test_milliseconds_refine_a_whole_time(table):
    result = table("time,ms,a", "2026-03-14 08:00:00,0,1", "2026-03-14 08:00:00,50,2")
    assert [float(it[17:-1]) for it in result.times] == [0, 0.05]


@pytest.mark.parametrize(
    ("day", "hours", "ends"),
    [
        ("01-14", range(24), ("13T23:00", "14T22:45")),
        ("01-14", range(1, 25), ("13T23:00", "14T22:45")),
        ("10-26", range(1, 26), ("25T22:00", "26T22:45")),
    ],
)
def test_intervals_may_be_numbered_within_each_hour(table, day, hours, ends):
    rows = [f"2025-{day},{hour},{n},1" for hour in hours for n in (1, 2, 3, 4)]
    times = clocks(table("Date,Hour,Interval,a", *rows, zone="Europe/Rome"))
    assert (times[0], times[-1], len(set(times))) == (*ends, len(rows))


def test_an_interval_that_ends_before_its_start_orders_the_pairs_of_autumn(table):
    spans = "01:30,02:00", "02:00,02:30", "02:00,02:30", "02:30,02:00", "02:30,03:00"
    rows, zone = [f"2025-10-26,{it},1" for it in spans], "Europe/Rome"
    times = ["25T23:30", "26T00:00", "26T01:00", "26T00:30", "26T01:30"]
    assert clocks(table("Date,From,Until,a", *rows, zone=zone)) == times
    lines = "time,a", *(f"2025-10-26 {it[:5]},1" for it in spans)
    assert table(*lines, zone=zone).refused_lines == [3, 4, 5, 6]
    assert clocks(table(*lines, zone=zone, time="time=paired")) == times


def test_a_reading_may_end_at_the_moment_of_the_change_in_spring(table):
    rows = [f"2025-03-30 {it}" for it in ("01:30,1", "02:00,2", "02:30,", "03:30,3")]
    assert clocks(table("time,a", *rows, zone="Europe/Rome")) == [
        "30T00:30",
        "30T01:00",
        "30T01:30",
    ]


@pytest.mark.parametrize(
    "text",
    [
        "Date,Time,a|14.03.2026,08:00,1|,09:00,2|15.03.2026,08:00,3|,01:00,4",
        "Time,a|Date: 14.03.2026,|08:00,1|09:00,2|Date: 15.03.2026,|08:00,3|01:00,4",
        "Time HHMM,a|Date (MMDDYY) : 031426,|800,1|900,2|Date (MMDDYY) : 031526,|800,3|100,4",
    ],
)
def test_a_date_holds_for_the_rows_below_until_the_clock_goes_back(text):
    header, *rows = (it.split(",") for it in text.split("|"))
    frame = pa.table(list(map(list, zip(*rows, strict=True))), names=header)
    result = Reading.of(read_arrow(frame, "f", TableMapping(twin="p", zone="UTC")))
    assert [it[5:13] for it in result.times] == ["03-14T08", "03-14T09", "03-15T08"]
    assert result.refused_lines == [len(rows)]


def test_a_column_of_added_times_is_not_expected_of_the_file(table):
    result = table("a,b", "1,2", "1,2", "1,2,3", "1,2", start="2026-03-14", step="1s")
    assert [each.detail for each in result.refusals] == ["3 instead of 2"]


def test_a_start_in_the_titles_is_proposed(table):
    lines = "Start Time 21:35:00", "Start Date 8/15/2016", "Time (s),a", "0,1", "60,2"
    result = table(*lines, **answers(table, *lines)[0])
    assert clocks(result) == ["15T21:35", "15T21:36"]
    assert "own offset" not in result.notes[0]


@pytest.mark.parametrize("start", [None, "2026-03-14"])
def test_one_start_is_not_used_for_several_tables(tmp_path, start):
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as package:
        for name in "ab":
            package.writestr(f"{name}.csv", f"Time (s),{name}\n0,1\n1,2\n")
    with refused(Code.FILE_AMBIGUOUS, "--table NAME"):
        list(read_source(tmp_path / "a.zip", TableMapping(twin="p", zone="UTC", start=start)))


@pytest.mark.parametrize(
    "day", ["17 - 六月 - 2025", "17 / 06 / 2025", "2025 - 06 - 17", "17 июня 2025", "17-iun-2025"]
)
def test_a_date_may_have_spaced_marks_and_a_foreign_month(table, day):
    assert table("time,a", f"{day} 12:00:00,1", separator=",").times == ["2025-06-17T12:00:00Z"]


def test_a_time_in_an_unknown_form_is_answered_by_a_pattern(table):
    assert answers(table, "time,a", "2025~06~17,1", "2025~06~18,2") == [{"time_format": "PATTERN"}]


def test_the_first_of_two_clocks_is_taken_only_if_they_nearly_agree(table):
    def lines(tens):
        rows = (f"2026-03-14 08:0{n}:00,2026-03-14 07:{tens}{n + 4}:4{n},1" for n in range(3))
        return "Data_Time,Raw_Time,a", *rows

    result = table(*lines(5))
    assert clocks(result) == ["14T08:00", "14T08:01", "14T08:02"]
    assert "nearly agree" in result.notes[-1]
    assert len(answers(table, *lines(1))) == 2


def test_the_answer_for_the_pairs_of_autumn_names_all_columns_of_the_time(table):
    times = "01:30", "02:00", "02:00", "02:30", "02:30"
    lines, remedies = ("Data,Hora,a", *(f"2025-10-26,{it},1" for it in times)), Remedies()
    remedies.add(refusal := table(*lines, zone="Europe/Rome").refusals[0])
    result = table(*lines, zone="Europe/Rome", **remedies.answers({refusal.cause: 4}, 1)[0].options)
    assert clocks(result) == ["25T23:30", "26T00:00", "26T01:00", "26T00:30", "26T01:30"]


@pytest.mark.parametrize(
    "text",
    [
        "Date,Time,a|2025-03-14,08:00,1|,09:00,2|2025-03-15,10:00,3,open|,11:00,4|,12:00,5",
        "Time,a|2025-03-14,|08:00,1|09:00,2|2025-03-15,42|10:00,3|11:00,4",
        "Time,a|2025-03-14|08:00,1|09:00,2|Saturday 15 March|10:00,3|11:00,4",
    ],
)
def test_a_date_does_not_hold_past_a_line_that_may_begin_another_day(table, text):
    result = table(*text.split("|"))
    assert (result.values, [it.cause for it in result.refusals[-2:]]) == ([1, 2], [NO_DAY] * 2)


def test_a_word_in_place_of_a_clock_is_quoted_as_written(table):
    rows = (f"14.03.2026,{it},1" for it in ("08:00", "09:00", "Pause", "10:00"))
    assert [it[1:3] for it in table("Date,Time,a", *rows).refusals] == [(NO_CLOCK, "'Pause'")]


@pytest.mark.parametrize(
    ("header", "row"), [("a,time,b,time", "1,{},2,{}"), ("time,a,max,time,b", "{},1,2,{},3")]
)
def test_times_that_may_follow_their_values_are_asked_about(table, header, row):
    lines = header, row.format("2026-03-14 08:00", "2026-03-14 09:00")
    results = [clocks(table(*lines, **it)) for it in answers(table, *lines)]
    assert [(it[0], it[-1]) for it in results] == [("14T08:00", "14T09:00"), ("14T08:00",) * 2]


def test_sensors_stay_apart_in_tables_side_by_side(table):
    rows = (
        f"2026-03-14 08:{n:02},{n % 2 + 1},{(20, -18)[n % 2]},2026-03-14 10:{n:02},2,3"
        for n in range(30)
    )
    lines = "time,node,a,time,b,c", *rows
    apart, values = (table(*lines, **it).series for it in answers(table, *lines))
    assert (list(apart), len(values)) == (["p 1/a", "p 2/a", "p b", "p c"], 4)
    assert {value for _, value in apart["p 2/a"]} == {-18}


def test_a_single_date_holds_to_the_end_of_a_short_table(table):
    result = table("Date,Time,a", "2025-03-14,08:00,1", ",08:10,2", ",07:55,3")
    assert clocks(result) == ["14T08:00", "14T08:10", "14T07:55"]


def test_a_reading_that_is_flagged_as_a_fault_is_not_taken_unasked(table):
    flags = ["{ok}", "{alarm}", "{fault}"]
    lines = ["time,Status,v", *(f"2026-03-14 0{n}:00,{it},{n}" for n, it in enumerate(flags))]
    assert table(*lines[:-1], column="v").values == [0, 1]
    assert table(*lines, **answers(table, *lines)[0]).values == [0, 1]


@pytest.mark.parametrize("header", ["日時(μs)", "Date/Time (µs)"])
def test_microseconds_may_have_a_column_of_their_own(table, header):
    reading = table(f"Time,{header},a", "2026-03-14 08:00:01,57000,1")
    assert reading.series == {"p a": [("2026-03-14T08:00:01.057000Z", 1)]}


def test_a_latency_is_no_part_of_its_time(table):
    assert table("Date,time (ms),a", "2026-03-14 08:00:01,57,1").values == [57, 1]


def test_a_comma_between_date_and_clock_is_not_the_separator(table):
    reading = table("date,time;T;RH", "14.03.2026,00:20:00;22;55;", "14.03.2026,00:40:00;23;56;")
    assert reading.series["p RH"] == [("2026-03-14T00:20:00Z", 55), ("2026-03-14T00:40:00Z", 56)]


def test_a_last_timestamp_may_be_that_of_the_export(table):
    lines = "Measured,a,TimeStamp", *(f"2026-03-14 0{n}:00,1,2026-04-01 09:00:0{n}" for n in "12")
    assert clocks(table(*lines, **answers(table, *lines)[0])) == ["14T01:00", "14T02:00"]


def test_a_version_and_a_name_with_gaps_are_neither_times_nor_sensors(table):
    rows = (f"2026-03-14 08:{n},{n},2.20.30,{'Kitt' * (n % 5 > 0)},1" for n in range(11, 31))
    assert len(table("Date,a,version,vehicle name,b", *rows).series["p b"]) == 20


def test_a_file_name_in_each_row_names_no_sensor(table):
    rows = (f"2026-03-14 08:{n},S{n}.spx,{n}" for n in range(11, 23))
    assert len(table("Date,Spectrum,a", *rows).series["p a"]) == 12
