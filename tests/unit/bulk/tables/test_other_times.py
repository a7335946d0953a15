"""Tables with more than one time in a row, and times that need no question."""

import pytest

from tests.support.bulk.tables import read
from twinledger.bulk.questions import FileAmbiguous

PAIR = "2026-03-{0},10:{1:02}"
WHOLE = "2026-03-{0} 10:{1:02}"


@pytest.fixture
def table(tmp_path):
    return lambda *lines, **options: read(
        tmp_path, "\n".join(lines) + "\n", **{"twin": "p", "zone": "UTC", **options}
    )


@pytest.mark.parametrize("options", [{}, {"column": "b"}])
@pytest.mark.parametrize(("equal_rows", "left_rows"), [(0, 30), (29, 30), (30, 25)])
@pytest.mark.parametrize(
    ("left", "right", "form"),
    [
        ("DATE_FROM,DATE_TO", "DATE_FROM,DATE_TO", f"{WHOLE},{WHOLE}:59"),
        ("From,To", "Start UTC,End UTC", f"{WHOLE},{WHOLE}:59"),
        ("Start", "End", WHOLE),
        ("Stamp UTC", "Local stamp", WHOLE),
        ("Date,Time", "Date,Time", PAIR),
        ("Date,Time", "Date 2,Time 2", PAIR),
        ("Startdatum,Startzeit", "Enddatum,Endzeit", PAIR),
        ("Date (UTC),Time (UTC)", "Date (LST),Time (LST)", PAIR),
        ("Period", "Period", WHOLE + " - 11:00"),
        ("timestamp", "timestamp 2", "1773{0}{1:02}00"),
        ("start time", "end time", "1773{0}{1:02}00"),
        ("Year,Month,Day,Hour,Minute", "Year,Month,Day,Hour,Minute", "2026,3,{0},10,{1}"),
    ],
)
def test_no_table_gets_the_times_of_its_neighbour(
    table, left, right, form, equal_rows, left_rows, options
):
    lefts = [f"{left},a", *(f"{form.format(14, n)},{n}.5" for n in range(left_rows))]
    lefts += ["," * lefts[0].count(",")] * (30 - left_rows)
    rights = [
        f"{right},b",
        *(f"{form.format(14 + (n >= equal_rows), n)},{n}.25" for n in range(30)),
    ]
    lines = list(map(",".join, zip(lefts, rights, strict=True)))
    try:
        readings = [table(*lines, **options)]
    except FileAmbiguous as error:
        answers = [
            it for it in error.questions[0].answers if it.label.startswith(("each", "only b"))
        ]
        readings = [table(*lines, **{**options, **it.options}) for it in answers]
    assert table(*rights).series["p b"] in [it.series["p b"] for it in readings]


@pytest.mark.parametrize(
    ("header", "form"),
    [
        ("Startdatum,Startuhrzeit,Enddatum,Enduhrzeit", f"{PAIR},{PAIR}:59"),
        ("Date (LST),Time (LST),Date (UTC),Time (UTC)", "2026-03-13,23:{1:02}," + PAIR),
        ("timestamp,a,timestamp_local", WHOLE + "Z,1.5,2026-03-14 05:{1:02}Z"),
        ("datetime_utc,date,time", WHOLE + ",te:2026.03.14,10:{1:02}:28"),
        ("Date / time local,a,Date local (y/M/d),Time local (hh:mm)", f"{WHOLE},1.5,{PAIR}"),
    ],
)
def test_a_second_date_and_clock_of_the_same_row_need_no_question(table, header, form):
    reading = table(f"{header},b", *(f"{form.format(14, n)},2.5" for n in range(3)))
    assert reading.series["p b"][0] == ("2026-03-14T10:00:00Z", 2.5)


def test_evenly_rising_counts_without_a_header_are_times(table):
    assert table(",a", *(f"{1660315243 + 10 * n},1.5" for n in range(20))).times[0][:4] == "2022"
    with pytest.raises(FileAmbiguous):
        table(",a", *(f"{1660315243 + n * n},1.5" for n in range(20)))


def test_headers_from_00_to_23_are_hours(table):
    reading = table("date" + "".join(f",{n:02}" for n in range(24)), "2026-03-14" + ",1.5" * 24)
    assert reading.times[-1] == "2026-03-14T23:00:00Z"


def test_bills_of_over_a_year_show_the_order_of_their_dates(table):
    rows = [f"{n % 12 + 1}/{8 + n % 4}/{2020 + n // 12},1" for n in range(14)]
    assert table("date,a", *rows).times[0][:10] == "2020-01-08"


def test_a_date_without_a_clock_is_refused_only_with_readings(table):
    rows = [f"2026-03-14,{n},1.5" for n in range(1, 25)]
    reading = table("Date,Hour,a", *rows, "2026-03-15,,", "2026-03-15,,7", "2026-03-15,1,2")
    assert reading.refused_lines == [27]


def test_an_autumn_hour_that_is_written_once_can_be_kept(table):
    lines = "time,a", *(f"2025-10-26 0{n}:30,{n}" for n in (1, 2, 3))
    assert table(*lines, zone="Europe/Berlin").refused_lines == [3]
    assert table(*lines, zone="Europe/Berlin", time="time=once").times[1][11:16] == "00:30"


def answered(table, *lines, **options):
    with pytest.raises(FileAmbiguous) as caught:
        table(*lines, **options)
    answers = [it.options for it in caught.value.questions[0].answers]
    return (table(*lines, **{**options, **it}) for it in answers)


@pytest.mark.parametrize(("part", "last"), [("minute", "01:39:00"), ("second", "00:01:39")])
def test_minutes_and_seconds_count_through_the_day(table, part, last):
    rows = [f"2024,1,10,{n},1.5" for n in range(100)]
    assert table(f"y,m,d,{part},a", *rows).times[-1] == f"2024-01-10T{last}Z"
    assert next(answered(table, f"p,q,r,{part},a", *rows)).times[-1] == f"2024-01-10T{last}Z"


def test_a_count_that_contradicts_the_spelled_time_is_asked_about(table):
    def lines(hour):
        rows = (f"{1504432800 + 3600 * n},2017-09-03T{hour + n}:00Z,1.5" for n in range(3))
        return "UNIX time,ISO time,a", *rows

    assert [it.series["p a"][0][0][11:13] for it in answered(table, *lines(13))] == ["10", "13"]
    assert table(*lines(10)).series["p a"]


def test_a_time_stamp_does_not_overrule_a_time_in_gmt(table):
    rows = [f"{WHOLE.format(14, n)},1.5,{WHOLE.format(14, n + 4)}" for n in range(3)]
    assert next(answered(table, "Date/Time/GMT,a,TimeStamp", *rows)).times[0][11:16] == "10:00"


@pytest.mark.parametrize("options", [{}, {"column": "b"}])
@pytest.mark.parametrize("cell", [lambda n: f"10:{n:02}:00", lambda n: 1773482400 + 60 * n])
def test_a_rising_clock_or_count_may_time_the_values_after_it(table, cell, options):
    def lines(name, lag):
        rows = (f"{PAIR.format(14, n)},1.5,{cell(n + lag)},2.5" for n in range(5))
        return f"Date,Time,a,{name},b", *rows

    found = [it.series.get("p b") for it in answered(table, *lines("Level time", 7), **options)]
    assert sorted(it[0][0][11:16] for it in found if it) == ["10:00", "10:07"]
    for each in (("Level time", 0), ("run time", 7), ("time of max", 7)):
        assert table(*lines(*each), **options).series["p b"][0][0][11:16] == "10:00"


def test_a_start_with_its_end_is_preferred_to_a_trailing_time(table):
    rows = [f"1,{WHOLE},{WHOLE}:30,1.5,2026-04-01 00:54".format(14, n) for n in range(3)]
    assert table("n,StartTime,EndTime,a,RunTime", *rows).series["p a"][0][0][5:16] == "03-14T10:00"


def test_an_empty_time_is_no_matter_of_its_format(table):
    reading = table("time,a", "2026-03-14 10:00,1", ",2", "2026-03-14 10:02,3")
    assert [it.cause for it in reading.refusals] == ["rows without a time"]


def test_hours_count_from_the_date_in_a_title(table):
    lines = "2017-11-04 Output", "Hour,a,b", *(f"{n},1.5,2" for n in range(1, 25))
    assert next(answered(table, *lines)).series["p a"][-1][0] == "2017-11-05T00:00:00Z"


@pytest.mark.parametrize(
    ("header", "cell"),
    [("Measured at", "2026-03-14 0{}:00"), ("Sample date,Sample time", "2026-03-14,0{}:00")],
)
def test_a_time_of_measuring_far_from_the_time_stamp_is_asked_about(table, header, cell):
    rows = [f"2026-03-18 0{n}:03,{cell.format(n)},1.5" for n in (1, 2, 3)]
    readings = answered(table, f"Timestamp,{header},a", *rows)
    assert [it.series["p a"][0][0][8:16] for it in readings] == ["14T01:00", "18T01:03"]


@pytest.mark.parametrize(
    ("header", "cell"),
    [
        ("Measured at", "2026-03-18 0{}:20"),
        ("Measured at", "2026-03-18 1{}:00"),
        ("Measurement date", "2026-03-14 08:00"),
        ("Last measured at", "2026-03-14 0{}:00"),
        ("Sample time", "{}"),
    ],
    ids=["a delay", "a zone", "the start", "an event", "a duration"],
)
def test_the_time_stamp_stands_beside_a_time_that_does_not_contradict_it(table, header, cell):
    rows = [f"2026-03-18 0{n}:03,{cell.format(n)},1.5" for n in (1, 2, 3)]
    assert table(f"Timestamp,{header},a", *rows).series["p a"][0][0] == "2026-03-18T01:03:00Z"
