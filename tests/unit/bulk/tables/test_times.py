"""The spellings of times, what is never guessed, and the changes of the clocks."""

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.bulk.tables.text import delimited
from twinledger.core.ledger.errors import Code


def table(*times, header="time"):
    return f"{header};a\n" + "".join(f"{time};{n}\n" for n, time in enumerate(times))


@pytest.mark.parametrize(
    ("text", "time_format"),
    [
        ("2026-03-14 20:50", None),
        ("2026-03-14T21:50:00+01:00", None),
        ("2026-03-14 21:50:00,000 UTC+1", None),
        ("20260314T205000Z", None),
        ("2026/3/14 20:50", None),
        ("14.03.2026 20:50:00", None),
        ("3/14/2026 8:50 PM", None),
        ("14 Mar 2026 20:50", None),
        ("14. März 2026 20:50", None),
        ("Sat, March 14, 2026 20:50 GMT", None),
        ("14-Mar-26 20:50:00", "dmy"),
        ("1773521400", "s"),
        ("1773521400000", "ms"),
        ("1773521400000000000", "ns"),
        ("46095,868056", "excel"),
        ("202603142050", "%Y%m%d%H%M"),
    ],
)
def test_the_usual_spellings_give_one_time(tmp_path, text, time_format):
    reading = read(tmp_path, table(text), twin="p", zone="UTC", time_format=time_format)
    assert reading.times == ["2026-03-14T20:50:00Z"]


def test_a_date_and_a_time_of_day_may_have_a_column_each(tmp_path):
    text = table("14.03.2026;08:50", "14.03.2026;24:00", "14.03.2026;", header="Datum;Uhrzeit")
    reading = read(tmp_path, text, twin="p", zone="+01:00")
    assert reading.times == ["2026-03-14T07:50:00Z", "2026-03-14T23:00:00Z"]
    assert reading.refused_lines == [4]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (table("1/2/2026", "2/2/2026"), "line 2: '1/2/2026' may have the day or the month first"),
        (table("13/2/2026", "2/13/2026"), "others with the month first"),
        (table("13.02.26"), "a year of two digits"),
        (table("01032026"), "--time-format %d%m%Y"),
        (table("1773521400", header="count"), "--time-format s"),
        (table("week 1", "week 2"), "not a time in a known form"),
        (table("1", header="row"), "no time column"),
        (table("2026-03-01;2026-03-09", header="made;sold"), "add --time COL"),
        (table("2026-03-01;5", header="date;time"), "--time time=hour, or else =hhmm"),
    ],
)
def test_a_doubtful_time_stops_and_names_the_option(tmp_path, text, words):
    with refused(Code.FILE_AMBIGUOUS, words):
        read(tmp_path, text, twin="p", zone="UTC")


def test_one_message_names_all_options(tmp_path):
    with refused(Code.FILE_AMBIGUOUS) as raised:
        read(tmp_path, "time;a;b\n1/2/2026;0071;12 NTU\n")
    for option in ("--twin", "--time-format", "--zone", "--text a", "--strip-units"):
        assert option in raised.value.detail


def test_the_last_row_may_decide_that_the_month_is_first(tmp_path, monkeypatch):
    monkeypatch.setattr(delimited, "_BLOCK_CHARACTERS", 30)
    reading = read(tmp_path, table(*["1/2/2026"] * 9, "1/13/2026"), twin="p", zone="UTC")
    assert reading.times[0] == "2026-01-02T00:00:00Z"


def test_seconds_that_are_read_as_milliseconds_are_refused(tmp_path):
    assert read(tmp_path, table("1773521400"), twin="p", time_format="ms").refused_lines == [2]


def test_an_offset_in_the_header_is_used_or_said_to_be_overruled(tmp_path):
    text = table("2026-07-01 08:50", header="Time (UTC+1)")
    assert read(tmp_path, text, twin="p").times == ["2026-07-01T07:50:00Z"]
    overruled = read(tmp_path, text, twin="p", zone="Europe/Berlin")
    assert overruled.times == ["2026-07-01T06:50:00Z"]
    assert "although the header says UTC+1" in overruled.notes[0]


@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize(
    ("clocks", "utc"),
    [
        ("02:30 02:30 03:30", "00:30 01:30 02:30"),
        ("02:00 02:30 02:00 02:30 03:00", "00:00 00:30 01:00 01:30 02:00"),
        ("02:10 02:50 02:20 03:05", "00:10 00:50 01:20 02:05"),
    ],
)
def test_the_order_of_rows_resolves_the_repeated_hour(tmp_path, monkeypatch, clocks, utc, step):
    monkeypatch.setattr(delimited, "_BLOCK_CHARACTERS", 30)
    text = table(*(f"2025-10-26 {each}" for each in clocks.split()[::step]))
    reading = read(tmp_path, text, twin="p", zone="Europe/Berlin")
    assert reading.times == [f"2025-10-26T{each}:00Z" for each in utc.split()[::step]]


def test_each_series_of_a_long_table_passes_the_repeated_hour_on_its_own(tmp_path):
    rows = [f"2025-10-26 {at},{tag},1\n" for tag in "ab" for at in ("02:30", "02:30", "03:30")]
    reading = read(tmp_path, "time,tag,value\n" + "".join(rows), twin="p", zone="Europe/Berlin")
    assert reading.times == [f"2025-10-26T0{hour}:30:00Z" for hour in (0, 1, 2)] * 2


def test_a_rare_series_follows_the_order_of_the_whole_table(tmp_path):
    rows = ("01:50,a", "02:40,a", "02:10,b", "02:20,a", "03:00,a")
    text = "time,tag,value\n" + "".join(f"2025-10-26 {each},1\n" for each in rows)
    reading = read(tmp_path, text, twin="p", zone="Europe/Berlin")
    assert reading.series["p b"] == [("2025-10-26T01:10:00Z", 1)]


def test_skipped_times_and_an_unresolved_repeated_hour_are_refused(tmp_path):
    text = table("2025-03-30 02:30", "2025-10-26 01:30", "2025-10-26 02:30", "2025-10-26 03:30")
    spring, autumn = read(tmp_path, text, twin="p", zone="Europe/Berlin").refusals
    assert (spring.position.line, autumn.position.line) == (2, 4)
    assert "spring" in spring.cause
    assert "autumn" in autumn.cause


@pytest.mark.parametrize("options", [{"zone": "Mars/Olympus"}, {"time_format": "%d.%m."}])
def test_an_unusable_option_is_refused(tmp_path, options):
    with refused(Code.BAD_REQUEST, "takes"):
        read(tmp_path, table("2026-03-01"), twin="p", **options)


@pytest.mark.parametrize(
    ("rows", "is_said"), [("2026-03-01T08:50:00Z,1\n", True), ("soon,1\n", False), ("", False)]
)
def test_only_times_with_an_offset_are_said_to_ignore_the_zone(tmp_path, rows, is_said):
    reading = read(tmp_path, f"Time,Temp\n{rows}", twin="p", zone="Europe/Berlin", time="Time")
    assert ("times have their own offset" in reading.notes[0]) == is_said


def test_empty_rows_in_springs_skipped_hour_are_gaps_although_they_name_their_meter(tmp_path):
    readings = {"01:30": 1, "02:00": "", "02:30": "", "03:00": 2}
    text = "time,ESIID,a\n" + "".join(
        f"2026-03-29 {t},10443720,{it}\n" for t, it in readings.items()
    )
    reading = read(tmp_path, text, twin="p", zone="Europe/Berlin")
    assert (len(reading.series["p a"]), reading.refusals) == (2, [])
