"""Recognizes headers that are times, such as 00:30, 00:00-06:00, HH48, Jan or 2026-03-14."""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from enum import Enum
from itertools import groupby, pairwise
from typing import Final, NamedTuple

from twinledger.bulk.tables.time_headers import HOUR_NAMES, part_named, words
from twinledger.bulk.tables.times.time_numbers import DAY_MINUTES, INTERVAL_MINUTES
from twinledger.bulk.tables.times.time_parts import NO_DATE
from twinledger.core.inputs.dates import MONTHS, YEAR_MONTHS, looks_like_time, parse_clock
from twinledger.core.ledger.limits import SECOND_US
from twinledger.core.ledger.patterns import lazy_pattern

_CLOCK: Final = r"\d\d?[:h]\d\d(?::\d\d)?(?: ?[ap]m\b)?"
_TO: Final = r" ?(?:[-\u2013~]|to|bis) ?"
_CLOCKS: Final = lazy_pattern(rf"(?i)(\D*)({_CLOCK})(?:{_TO}({_CLOCK}))?(?: ?uhr| ?[ab]$)?(.*)")
_LOOSE_CLOCKS: Final = lazy_pattern(
    rf"(?i)(\D*)(\d\d?(?:[._]?\d\d)?(?: ?[ap]m)?)(?:{_TO}(\d\d?(?:[._]?\d\d)?(?: ?[ap]m)?))?(\D*)"
)
_NUMBERED: Final = lazy_pattern(r"(\D*)(\d{1,3})(\D*|\W.*)")
_INTERVAL_WORD: Final = lazy_pattern(
    rf"(?i)(?<![^\W_])(hour ending|{HOUR_NAMES}|h|half.?hour|qh|sp|tp|int|interval+|period[eo]?"
    r"|slot)(?![^\W_])"
)
_VAGUE_WORD: Final = lazy_pattern(r"(?i)|[km]?(wh?|varh?|vah?)|[pqvd]|val(ue)?|wert|read(ing)?")
_HALF_HOURS: Final = 48
_MONTH_DAYS: Final = 31


class Span(Enum):
    """What the columns of a row stand for."""

    CLOCKS = "times of day"
    INTERVALS = "intervals of a day"
    DAYS = "days of a month"
    MONTHS = "months"
    DATES = "dates"


class Run(NamedTuple):
    """The columns of one quantity.

    Attributes:
        name: What their headers have besides the time, such as "kWh".
        span: What they stand for.
        columns: Their indexes.
        starts: For each, the minute of the day at which it starts, or its day or month.
        ends: The minute at which each ends, if the headers show it.
        is_end: Whether the headers are the ends.
        is_sure: False if numbers could count sensors just as well.
    """

    name: str
    span: Span
    columns: Sequence[int]
    starts: Sequence[int] = ()
    ends: Sequence[int] = ()
    is_end: bool = False
    is_sure: bool = True

    @property
    def is_plausible(self) -> bool:
        """Whether it is worth a question. Sensor1 to Sensor24 are not."""
        return self.is_sure or bool(_VAGUE_WORD.fullmatch(self.name.strip("()[]")))


def runs_in(headers: Mapping[int, str]) -> list[Run]:
    """Returns the runs among some headers, given by their indexes."""
    headers = {i: NO_DATE.sub("", header[:100]) for i, header in headers.items()}
    months = {
        i: MONTHS[word]
        for i, header in headers.items()
        if (word := header.lower().rstrip(".")) in MONTHS
    }
    if len(set(months.values())) == len(months) >= YEAR_MONTHS // 4:
        return [Run("", Span.MONTHS, list(months), list(months.values()))]
    headers = {i: header for i, header in headers.items() if any(map(str.isdigit, header))}
    if len(headers) <= 1:
        return []
    if len(dates := [i for i, header in headers.items() if looks_like_time(header)]) > 1:
        return [Run("", Span.DATES, dates)]
    for pattern, read in (
        (_CLOCKS, _clock_run),
        (_NUMBERED, _numbered_run),
        (_LOOSE_CLOCKS, _loose_run),
    ):
        groups: dict[str, dict[int, Sequence[str]]] = defaultdict(dict)
        for index, header in headers.items():
            if match := pattern.fullmatch(header):
                before, *times, after = match.groups("")
                name = re.sub(r"[(\[] [)\]]", "", f"{before.rstrip(' _-')} {after.lstrip(' _-')}")
                groups[name.strip(" _-.:#")][index] = times
        if runs := [run for group in groups.items() if (run := read(*group))]:
            return runs
    return []


def unnamed_runs(numeric: Sequence[int]) -> list[Run]:
    """Returns the run that some columns of numbers may be, in a table without a header."""
    stretches = groupby(enumerate(numeric), lambda pair: pair[1] - pair[0])
    labels = (
        {i: [str(n)] for n, (_, i) in enumerate(stretch, start=1)} for _, stretch in stretches
    )
    runs = filter(None, (_numbered_run("", label) for label in labels))
    return [run._replace(is_sure=False) for run in runs if run.span is Span.INTERVALS]


def _quantity(name: str) -> str:
    return _INTERVAL_WORD.sub("", name).strip(" _-")


def _minute(text: str) -> int:
    clock = parse_clock(text)
    return clock.clock_us // (60 * SECOND_US) if clock else -1


def _clock_run(name: str, labels: Mapping[int, Sequence[str]]) -> Run | None:
    starts, ends = ([_minute(label[side]) for label in labels.values()] for side in (0, 1))
    if min(starts) < 0 or len(set(starts)) < (4 if name else 2):
        return None
    # A last 00:00 ends the day, and a gas day runs until 06:00 of the next date.
    for index in range(1, len(starts)):
        if starts[index - 1] - starts[index] >= DAY_MINUTES // 2:
            starts[index] += DAY_MINUTES
    run = Run(_quantity(name), Span.CLOCKS, list(labels), starts)
    if min(ends) >= 0:
        ends = [a + (b - a) % DAY_MINUTES for a, b in zip(starts, ends, strict=True)]
        return run._replace(span=Span.INTERVALS, ends=ends)
    if starts[-1] == DAY_MINUTES - 1 and starts[-2] != starts[-1] - 1:
        starts[-1] += 1  # 23:59 stands for midnight
    steps = {b - a for a, b in pairwise(sorted(set(starts)))}
    if len(steps) > 1 or (step := steps.pop()) * len(set(starts)) != DAY_MINUTES:
        return run
    if starts[0] == step:
        earlier = [start - step for start in starts]
        return run._replace(span=Span.INTERVALS, starts=earlier, ends=starts, is_end=True)
    return (
        run
        if starts[0]
        else run._replace(span=Span.INTERVALS, ends=[start + step for start in starts])
    )


def _loose_run(name: str, labels: Mapping[int, Sequence[str]]) -> Run | None:
    """Reads 0030, 0.30, 1 AM and 0-6 as clocks if they divide a whole day."""

    def clock(text: str) -> str:
        text = text.zfill(4) if is_hhmm and text else text
        return re.sub(
            r"^(\d\d??)[._]?(\d\d)?(?!\d)", lambda match: f"{match[1]}:{match[2] or '00'}", text
        )

    is_hhmm = any(re.fullmatch(r"\d{4}", label[0]) for label in labels.values())
    if not is_hhmm and all(label[0].isdigit() and not label[1] for label in labels.values()):
        return None
    run = _clock_run(name, {index: list(map(clock, label)) for index, label in labels.items()})
    if not run or not run.ends or run.ends[-1] - run.starts[0] != DAY_MINUTES:
        return None
    return run._replace(is_sure=not run.name or len(labels) >= DAY_MINUTES // 60)


def _numbered_run(name: str, labels: Mapping[int, Sequence[str]]) -> Run | None:
    numbers = [int(label[0]) for label in labels.values()]
    count = len(labels)
    first = min(numbers)
    if first > 1 or sorted(numbers) != list(range(first, first + count)):
        return None
    columns = [index for _, index in sorted(zip(numbers, labels, strict=True))]
    if first and count in (YEAR_MONTHS, _MONTH_DAYS):
        span, part = (Span.MONTHS, "month") if count == YEAR_MONTHS else (Span.DAYS, "day")
        is_named = part_named(name) == part or words(name) in ("", part[0], "value")
        return Run("" if is_named else name, span, columns, sorted(numbers), is_sure=is_named)
    if not (step := INTERVAL_MINUTES.get(count)):
        return None
    is_meter = count >= _HALF_HOURS and re.fullmatch(r"(?i).*(wh|arh)\W?", name)
    is_sure = bool(is_meter or (_INTERVAL_WORD.search(name) and not re.match(r"(?i)h\b", name)))
    is_sure &= count >= _HALF_HOURS or name.lower() not in ("sp", "tp", "int", "slot")
    is_sure |= not name and labels[columns[0]][0] == "00" and count == DAY_MINUTES // 60
    starts = range(0, (count + 1) * step, step)
    return Run(_quantity(name), Span.INTERVALS, columns, starts[:-1], starts[1:], is_sure=is_sure)
