"""Buckets follow a zone's clocks, as one who reads them minute by minute would cut them."""

from datetime import UTC, date, datetime, timedelta
from itertools import pairwise

import pytest

from twinledger.client import LedgerError
from twinledger.core.inputs.dates import parse_date_and_clock
from twinledger.core.inputs.steps import Steps
from twinledger.core.inputs.times import iso_time, microseconds, parse_time, rfc_3339
from twinledger.core.inputs.zones import local_microseconds, local_text, zone_name, zone_named
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.ledger.limits import HOUR_US

CHANGES = [
    ("Europe/Berlin", "2025-03-30"),
    ("Europe/Berlin", "2025-10-26"),
    ("Australia/Lord_Howe", "2025-04-06"),  # back by half an hour
    ("Australia/Lord_Howe", "2025-10-05"),
    ("Pacific/Chatham", "2025-09-28"),  # at :45
    ("America/Havana", "2025-03-09"),  # midnight is skipped
    ("America/Havana", "2025-11-02"),  # and repeated
    ("Pacific/Apia", "2011-12-30"),  # a whole day is skipped
    ("Asia/Kathmandu", "2025-01-01"),
    ("-03:30", "2024-02-29"),
]
LABELS = {
    "30m": lambda t: (t.date(), t.hour, t.minute // 30),
    "1h": lambda t: (t.date(), t.hour),
    "6h": lambda t: (t.date(), t.hour // 6),
    "1d": lambda t: t.date(),
    "1w": lambda t: t.isocalendar()[:2],
    "1mo": lambda t: (t.year, t.month),
    "3mo": lambda t: (t.year, (t.month - 1) // 3),
    "1y": lambda t: t.year,
}


@pytest.mark.slow
@pytest.mark.parametrize(("name", "day"), CHANGES)
def test_a_bucket_begins_where_the_clocks_show_another_hour_day_week_or_month(name, day) -> None:
    zone, middle = zone_named(name), datetime.fromisoformat(day).replace(tzinfo=UTC)
    times = [(middle + timedelta(minutes=15 * n)).astimezone(zone) for n in range(-200, 200)]
    for every, label in LABELS.items():
        steps = Steps.parse(every, zone)
        for before, time in pairwise(times):
            past_us = (time.hour * 60 + time.minute) * 60_000_000
            repeats = steps.length_us < 24 * HOUR_US and past_us % steps.length_us == 0
            previous, bucket = steps.around(microseconds(before)), steps.around(microseconds(time))
            if label(before) != label(time) or repeats:
                assert previous[1] == bucket[0] == microseconds(time), (every, time)
            else:
                assert previous == bucket, (every, time)


@pytest.mark.parametrize("every", LABELS)
def test_times_beyond_the_calendar_have_buckets_too(every: str) -> None:
    for time_us in (INT_MIN, -1, INT_MAX):
        from_us, to_us = Steps.parse(every, zone_named("Europe/Berlin")).around(time_us)
        assert from_us <= time_us < to_us


@pytest.mark.parametrize("name", ["", "Berlin", "Europe", "../etc", "localtime", "+24:00", "\0"])
def test_what_names_no_zone_is_refused(name: str) -> None:
    with pytest.raises(LedgerError, match="not a time zone like Europe/Berlin"):
        zone_named(name)


def test_a_local_time_that_is_skipped_or_repeated_is_refused_but_every_day_begins() -> None:
    berlin, havana = zone_named("Europe/Berlin"), zone_named("America/Havana")
    for text in ("2025-03-30T02:30", "2025-10-26T02:30"):
        with pytest.raises(LedgerError, match="skip or repeat"):
            local_microseconds(datetime.fromisoformat(text), berlin)
    day_us = local_microseconds(date(2025, 3, 9), havana)
    assert local_text(day_us, havana) == "2025-03-09T01:00-04:00"
    with pytest.raises(LedgerError, match="skip or repeat"):
        local_microseconds(datetime.fromisoformat("2025-03-09T00:00"), havana)
    assert [zone_name(zone_named(n)) for n in ("Z", "+0530", "-03")] == ["UTC", "+05:30", "-03:00"]


def test_totals_are_cut_only_at_whole_hours_of_utc() -> None:
    start = microseconds(datetime(2025, 3, 29, 12, tzinfo=UTC))
    days = Steps.parse("1d", zone_named("Europe/Berlin"))
    ranges = days.whole_hours(start, start + 48 * HOUR_US, 3)
    assert [(end - first) // HOUR_US for first, end in ranges] == [11, 23, 14]
    with pytest.raises(LedgerError, match="more than 2 periods"):
        days.whole_hours(start, start + 48 * HOUR_US, 2)
    with pytest.raises(LedgerError, match=r"2025-03-30T00:00\+05:30 is not .* tz="):
        Steps.parse("1d", zone_named("Asia/Kolkata")).whole_hours(start, start + 48 * HOUR_US, 3)
    with pytest.raises(LedgerError, match="must divide a day"):
        Steps.parse("7h", days.zone)


@pytest.mark.parametrize("clock", ["08.5", "08,5", "08:30.5", "0830.5", "08.30"])
def test_a_fraction_of_an_hour_or_minute_is_not_taken_for_one_of_a_second(clock):
    text = f"2026-11-22T{clock}Z"
    assert (iso_time(text), rfc_3339(text)) == (None, None)
    with pytest.raises(ValueError, match="fraction"):
        parse_time(text)
    with pytest.raises(ValueError, match="fraction"):
        parse_date_and_clock(text, None)


@pytest.mark.parametrize("text", ["2026-11-22T08:30:00.5Z", "20261122T093000,5+01"])
def test_a_fraction_of_a_second_is_read(text):
    assert rfc_3339(text) == "2026-11-22T08:30:00.500000Z"
