"""Finds the dates that a table states above its header."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from twinledger.bulk.questions import FileAnswer
from twinledger.bulk.tables.time_headers import START_WORDS, TIME_HEADER, order_in, words
from twinledger.core.inputs.dates import CALENDAR_US, CLOCK, dates_within, parse_clock, parse_date
from twinledger.core.inputs.times import Time
from twinledger.core.ledger.patterns import lazy_pattern

_LABEL: Final = lazy_pattern(r"[^\d:=]*")
_CHARACTERS_MAX: Final = 300


def certain_days(titles: Sequence[str]) -> set[int]:
    """Returns the midnight of each date that can be read in only one way."""
    dates = (date for title in titles for date in dates_within(title[:_CHARACTERS_MAX]))
    readings = (_days(date, ("dmy", "mdy", "ymd")) for date in dates)
    return {reading[0] for reading in readings if len(reading) == 1}


def start_answers(
    titles: Sequence[str], what: str, *, needs_clock: bool = True
) -> list[FileAnswer]:
    """Returns the answers for --start: what the titles state, and a blank for `what`."""
    titles = [title[:_CHARACTERS_MAX] for title in titles]
    labels = {title: words(_LABEL.findall(title)[0]) for title in titles}
    starts = [title for title in titles if START_WORDS.search(labels[title])]
    plain = [title for title in titles if TIME_HEADER.fullmatch(labels[title]) or not labels[title]]
    text = " ; ".join(starts if any(map(dates_within, starts)) else starts + plain)
    match = CLOCK.search(text)
    order = order_in(" ".join(titles))
    clock = parse_clock(match[0].strip()) if match else None if needs_clock else Time(0)
    times = [
        Time(day_us + clock.clock_us, clock.offset_us).isoformat()
        for date in dates_within(text)[:1]
        for day_us in _days(date, [order] if order else ("dmy", "mdy"))
        if clock
    ]
    stated = [
        FileAnswer(f"it starts at {start}, as a title says", {"start": start}) for start in times
    ]
    return [*stated, FileAnswer(what, {"start": "TIME"}, "TIME")]


def _days(date: str, orders: Sequence[str]) -> list[int]:
    days = dict[int, None]()
    for order in orders:
        with suppress(ValueError):
            if (day_us := parse_date(date, order)) in CALENDAR_US:
                days[day_us] = None
    return list(days)
