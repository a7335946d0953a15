"""Decides whether the day, the month or the year comes first in a table's dates.

The evidence, the strongest first: dates that only one order can read, the steps between the rows,
a pattern or a date that the file states, and the custom that 1.2.2026 and 1-Feb-26 begin with
the day.
"""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.table import quoted
from twinledger.bulk.tables.time_headers import order_in
from twinledger.bulk.tables.times.titles import certain_days
from twinledger.core.inputs.dates import (
    ORDERS,
    YEAR_MONTHS,
    UnknownOrderError,
    clock_in,
    date_in,
    parse_clock,
    parse_date,
)
from twinledger.core.inputs.times import MICROSECOND, WALL_EPOCH
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.patterns import lazy_pattern

FIRST: Final = {"dmy": "day first", "mdy": "month first", "ymd": "year first"}
_HALF_DAY: Final = lazy_pattern(r"(?i)\d\s?[ap]\.? ?m\b")
_DATES_MAX: Final = 100_000
_BILL_DAYS_MIN: Final = 20
_MONTH_DAYS: Final = range(28, 32)


@dataclass(slots=True)
class _Date:
    """A date's first row, its number of days since 1970 in each order, and its rows' hours."""

    line: int
    text: str
    days: dict[str, int]
    hours: set[int] = field(default_factory=set)


def find_order(
    blocks: Iterable[tuple[Sequence[int], Sequence[str]]],
    heading: str,
    titles: Sequence[str],
    doubts: Doubts,
) -> tuple[str, str]:
    """Returns the order and its reason, given all lines and times. It may add a doubt."""
    by_text = _dates_in(blocks)
    dates = [date for date in by_text.values() if date.days]
    is_short = any(date.days and not re.search(r"\d{4}", text) for text, date in by_text.items())
    fitting = [order for order in ORDERS if all(order in date.days for date in dates)]
    if fitting and all(len({date.days[order] for order in fitting}) == 1 for date in dates):
        return fitting[0], ""
    if proven := _by_steps(dates, fitting):
        return proven, "as the steps between the rows show"
    example = date_in(dates[0].text)
    if (stated := order_in(heading, example) or order_in(" ".join(titles), example)) in fitting:
        return stated or "", "as the file says"
    days = {day // DAY_US for day in certain_days(titles)}
    ends = [date for date in (dates[0], dates[-1]) if len({*date.days.values()}) == len(date.days)]
    if (
        len(titled := [order for order in fitting if any(end.days[order] in days for end in ends)])
        == 1
    ):
        return titled[0], "as a date in the titles shows"
    if "dmy" in fitting and not _oppose_day_first(dates, fitting):
        texts = [text for text, date in by_text.items() if date.days]
        has_dots = not is_short and all("." in text for text in texts)
        has_names = all(any(map(str.isalpha, text)) for text in texts)
        if has_names or (has_dots and not _HALF_DAY.search(dates[0].text)):
            return "dmy", f"as is usual with {'named months' if has_names else 'dots'}"
    return _ask(dates, fitting, doubts, is_short=is_short), ""


def _oppose_day_first(dates: Sequence[_Date], fitting: Sequence[str]) -> bool:
    """Returns whether the dates lie closer in another order, and are not just monthly."""
    days = {order: [date.days[order] for date in dates] for order in fitting}
    spans = {order: max(order_days) - min(order_days) for order, order_days in days.items()}
    is_monthly = _are_firsts(days["dmy"]) and all(len(date.hours) <= 1 for date in dates)
    return min(spans.values()) < spans["dmy"] and not is_monthly


def _are_firsts(days: Iterable[int]) -> bool:
    return {(WALL_EPOCH + day * DAY_US * MICROSECOND).day for day in days} == {1}


def _dates_in(blocks: Iterable[tuple[Sequence[int], Sequence[str]]]) -> dict[str, _Date]:
    dates: dict[str, _Date] = {}
    is_open = True
    for lines, texts in blocks:
        for line, text in zip(lines, map(str.strip, texts), strict=True):
            if (day := date_in(text)) not in dates and len(dates) < _DATES_MAX:
                dates[day] = _Date(line, text, _readings(day))
                is_open = is_open and len(dates[day].days) != 1
            if is_open and day in dates and (clock := parse_clock(clock_in(text))):
                dates[day].hours.add(clock.clock_us // HOUR_US)
    return dates


def _readings(day: str) -> dict[str, int]:
    """Returns the valid readings of a date whose order is open."""
    readings: dict[str, int] = {}
    try:
        if day:
            parse_date(day, None)
    except UnknownOrderError:
        may_begin_with_year = day[:2].isdigit() and not re.search(r"\d{4}", day)
        for order in ORDERS if may_begin_with_year else ("dmy", "mdy"):
            if order != "mdy" or not any(map(str.isalpha, day)):
                with suppress(ValueError):
                    readings[order] = parse_date(day, order) // DAY_US
    except ValueError:
        pass
    return readings


def _by_steps(dates: Sequence[_Date], fitting: Sequence[str]) -> str | None:
    """Returns the only order in which the dates follow each other as a logger writes them."""
    if len(dates) == 1:
        return None
    steps = {
        order: [b.days[order] - a.days[order] for a, b in pairwise(dates)] for order in fitting
    }
    daily = [
        order
        for order in fitting
        if 5 * sum(abs(n) == 1 for n in steps[order]) >= 4 * len(steps[order])
    ]
    monthly = [order for order in fitting if all(abs(n) in _MONTH_DAYS for n in steps[order])]
    if len(monthly) == 1 and len(dates) > YEAR_MONTHS:
        return monthly[0]
    # Bills come weeks apart. Closer dates may be in order only because they were sorted as texts.
    ordered = [order for order in fitting if min(steps[order]) > 0 or max(steps[order]) < 0]
    are_bills = len(ordered) == 1 and min(map(abs, steps[ordered[0]])) >= _BILL_DAYS_MIN
    if are_bills and len(dates) > YEAR_MONTHS and not daily:
        return ordered[0]
    if len(daily) != 1:
        return None
    # Whole days may be a typical day of each month, or the first of each since January.
    if _runs_through_midnight(dates, steps[daily[0]]):
        are_firsts = any(_are_firsts(date.days[order] for date in dates) for order in monthly)
        are_whole = all(date.hours == dates[0].hours for date in dates)
        has_new_year = any(_are_firsts([date.days[daily[0]]]) for date in dates)
        is_open = len(dates) == YEAR_MONTHS or (are_firsts and are_whole and has_new_year)
        return None if monthly and is_open else daily[0]
    # Days in a row may be months or years in another order, unless they pass a month's end.
    months = {(WALL_EPOCH + date.days[daily[0]] * DAY_US * MICROSECOND).month for date in dates}
    is_continuous = max(map(abs, steps[daily[0]])) < _MONTH_DAYS.start
    return daily[0] if len(months) > 1 and is_continuous else None


def _runs_through_midnight(dates: Sequence[_Date], steps: Sequence[int]) -> bool:
    for pair, step in zip(pairwise(dates), steps, strict=True):
        if abs(step) == 1 and all(date.hours for date in pair):
            before, after = (sorted(date.hours) for date in pair[::step])
            usual = max(
                (b - a for day_numbers in (before, after) for a, b in pairwise(day_numbers)),
                default=1,
            )
            if after[0] + 24 - before[-1] <= min(usual, 6):
                return True
    return False


def _ask(dates: Sequence[_Date], fitting: list[str], doubts: Doubts, *, is_short: bool) -> str:
    example = next((date for date in dates if len(set(date.days.values())) > 1), dates[0])
    problem = "has a year of two digits" if is_short else "may have the day or the month first"
    if not fitting:
        problem = "is among dates with the day first and others with the month first"
    orders = fitting or ["dmy", "mdy"]
    is_american = bool(_HALF_DAY.search(example.text))

    def unlikelihood(order: str) -> tuple[int, bool, int, bool]:
        days = [date.days[order] for date in dates if order in date.days] or [0]
        is_monthly = _are_firsts(days) and len(days) > 1 and len(example.hours) <= 1
        return -len(days), not is_monthly, max(days) - min(days), is_american and order != "mdy"

    def label(order: str) -> str:
        if order not in example.days:
            return FIRST[order]
        return f"{FIRST[order]}: {(WALL_EPOCH + example.days[order] * DAY_US * MICROSECOND).date()}"

    ranked = sorted(orders, key=unlikelihood)
    doubts.add(
        f"{quoted(example.text)} {problem}: add --time-format {' or --time-format '.join(orders)}",
        "time_format",
        line=example.line,
        answers=[FileAnswer(label(order), {"time_format": order}) for order in ranked],
    )
    return ranked[0]  # to find the other doubts
