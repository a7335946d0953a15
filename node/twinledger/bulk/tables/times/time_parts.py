"""Joins the columns that hold the parts of a time, such as a year, a day and a clock, to a text."""

import re
from collections import defaultdict
from collections.abc import Callable, Sequence
from datetime import date, timedelta
from decimal import Decimal
from itertools import repeat
from typing import Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import Block, Table, argument
from twinledger.bulk.tables.time_headers import END_WORDS, fraction_digits, part_named, words
from twinledger.bulk.tables.times.time_numbers import (
    DAY_MINUTES,
    PLAIN_NUMBER,
    YEAR,
    clock_meanings,
    date_format,
    fits_pattern,
    nearly_all,
    number_in,
    seconds_of,
)
from twinledger.bulk.tables.times.zones import offset_name
from twinledger.core.inputs.cells import written
from twinledger.core.inputs.dates import (
    MONTHS,
    ORDERS,
    full_year,
    looks_like_time,
    parse_clock,
    patterned_time,
    spreadsheet_time,
)
from twinledger.core.inputs.times import MICROSECOND, WALL_EPOCH, Time
from twinledger.core.ledger.limits import HOUR_US, SECOND_US
from twinledger.core.ledger.patterns import lazy_pattern

CALENDAR_PARTS: Final = ("year", "month", "day", "doy")
MIDNIGHT: Final = lazy_pattern(
    r"(?i)[T ]+(00?:00(:00(\.0+)?)?|12:00(:00)? ?am)(?P<utc>Z| ?\+00(:?00)?)?$"
)
"""What a program adds to a date that has no time of day."""
ODD_DAY: Final = lazy_pattern(r"(.+) (\S+) \(minute (\d{1,4}) of (2[35]) hours\)")
"""A date and a clock on a day that has values for 23 or 25 hours. See `on_odd_day`."""
NEXT_DAY: Final = " on the next day"
RANGE_END: Final = lazy_pattern(
    r"(?i)(:\d\d(?: ?[ap]m)?(?: \(\w+\))?)(?: ?[-\u2013/~] ?| to | bis )(?:\S+[ T])?\d\d?:\d\d.*"
)
NO_DATE: Final = lazy_pattern(r"^(1899-12-3[01]|1900-01-01|1970-01-01)[T ]")
"""What a program adds to a time of day that has no date."""
OFFSET_HOURS: Final = lazy_pattern(r"[-+]?(0?[0-9]|1[0-4])(\.(0|5|75)0*)?")
WITHIN_HOUR: Final = frozenset(f"{month:0{width}}" for month in range(1, 13) for width in (1, 2))
"""The numbers that the intervals of an hour may have."""

_CLOCK_NUMBERS: Final = {
    "hour": "hours",
    "minute": "minutes",
    "second": "seconds",
    "millisecond": "milliseconds",
    "hhmm": "clock times (130 is 01:30)",
    "hhmmss": "clock times (13000 is 01:30:00)",
    "hh.mm": "clock times (1.30 is 01:30)",
    "fraction": "fractions of a day",
} | {
    f"{minutes}min": f"periods of {minutes} minutes (1 starts at 00:00)"
    for minutes in (5, 10, 15, 30, 60)
}
_RARE_CLOCKS: Final = [
    (lazy_pattern(f"(?i){pattern}"), usual)
    for pattern, usual in (
        (r"(\d\d?)\.(\d\d)\.(\d\d)", r"\1:\2:\3"),
        (r"(\d\d)(\d\d) ?(utc|gmt|z)", r"\1:\2 \3"),
        (r"(\d\d?) ?([ap]m|uhr)", r"\1:00 \2"),
        (r"(\d\d?)\s?[-\u2013]\s?(\d\d?)", r"\1:00 - \2:00"),
        (r"he? ?(\d\d?)", r"\1:00"),
    )
]
_NUMBER_AFTER_DATE: Final = lazy_pattern(r"(\d+[-/.]\w+[-/.]\d+) +(\d\d?\.\d\d|\d{1,4})")
_SECONDS: Final = lazy_pattern(r":\d\d:\d\d(?![.,:\d])")
_PARTS: Final = (*CALENDAR_PARTS, *_CLOCK_NUMBERS)
_COUNTS: Final = {"s": "seconds", "ms": "milliseconds", "us": "microseconds", "ns": "nanoseconds"}
_FRACTIONS: Final = {3: "milliseconds", 6: "microseconds"}
_CELLS_EXAMINED: Final = 200
_DISTINCT_MAX: Final = 100_000


def time_option(table: Table, option: str) -> tuple[str, str]:
    """Splits a value of --time into its column and its meanings, such as "end" or "hour,end"."""
    column, _, meaning = option.rpartition("=")
    is_known = {"start", "end", "local", "own", "paired", "once", *_PARTS}.issuperset(
        meaning.split(",")
    )
    return (column, meaning) if column and is_known and table.find(option) is None else (option, "")


def heading_of(table: Table, index: int) -> str:
    """Returns a column's header with what stands below it."""
    rows = (table.header, *table.units[:1])
    return " (".join(row[index] for row in rows if index < len(row) and row[index])


def parts_named(table: Table, indexes: Sequence[int]) -> dict[int, str]:
    """Returns the part that each header names. "mm" is the minute if an hour precedes it."""
    parts: dict[int, str] = {}
    has_hour = False
    for index in indexes:
        part = part_named(table.header[index])
        parts[index] = part if part != "mm" else "minute" if has_hour else "month"
        has_hour |= part == "hour"
    letters = "".join(word if len(word := words(table.header[i])) == 1 else " " for i in indexes)
    if run := re.search("ymd(h(ms?)?)?", letters):
        names = "year", "month", "day", "hour", "minute", "second"
        parts.update(zip(indexes[run.start() : run.end()], names, strict=False))
    return parts


def clock_of(cell: str) -> Time | None:
    """Returns the time of day in a cell, or the start of its range."""
    return parse_clock(RANGE_END.sub(r"\1", NO_DATE.sub("", cell[:100])))


def rare_clock(cell: str) -> str:
    """Returns the usual form of a time of day such as 18.00.00 or 6 PM; empty for other cells."""
    return next(
        (match.expand(to) for form, to in _RARE_CLOCKS if (match := form.fullmatch(cell))), ""
    )


def on_odd_day(clock: str, minute: int, hours: int) -> str:
    """Adds the minutes since midnight to a clock. They count if the zone's day is that long."""
    return f"{clock} (minute {minute} of {hours} hours)"


class TimeParts:
    """Spells the time of each row.

    Attributes:
        format: The value of --time-format that reads the texts.
        remarks: What was decided, as parts of a sentence.
        date_columns: The columns of the date.
        clock_columns: Those of the time of day, and of its zone.
    """

    def __init__(
        self,
        table: Table,
        first: Block,
        columns: Sequence[int],
        mapping: TableMapping,
        doubts: Doubts,
    ) -> None:
        self._table = table
        self._columns = columns
        self._doubts = doubts
        self.format = mapping.time_format
        self.remarks = list[str]()
        options = (time_option(table, option) for option in mapping.time)
        self._meanings = {
            table.index(reference, "--time"): meaning.split(",")
            for reference, meaning in options
            if meaning
        }
        self.date_columns = list(columns[:1])
        self.clock_columns = list(columns[1:])
        self._parts: dict[int, str] = {}
        self._date_format: str | None = None
        self._odd_days: dict[str, list[int]] = {}
        self._step_minutes = 0
        self._has_ranges = False
        self._after_date = ""
        self._zones = [
            column for column in columns[1:] if part_named(table.header[column]) == "zone"
        ]
        self._has_only_zone = len(self._zones) == len(columns[1:]) == 1
        self._fraction: tuple[int, int] | None = None
        """The column with the parts of a second, and their number of digits."""
        cells = {
            column: list(filter(None, map(written, first.columns[column][:_CELLS_EXAMINED])))
            for column in columns
        }
        # A pattern is for all the columns together, or else for the date alone.
        self._is_verbatim = "%" in (self.format or "") and (
            bool(re.search("%[HIX]", self.format or ""))
            or not fits_pattern(self.format, cells[columns[0]])
        )
        if not self._is_verbatim:
            self._examine_dates(cells)
            self._examine_refinement(cells)
            self._examine_clocks(cells)
        elif not self.clock_columns:
            self._date_format = self.format

    @property
    def has_numbers(self) -> bool:
        """Whether a column holds a part as a number, such as the year."""
        return bool(self._parts)

    def option(self, index: int, meaning: str) -> list[str]:
        """Returns the values of --time that give one of the columns a meaning."""
        return self._option({index: [*self._meanings.get(index, ()), meaning]})

    def _option(self, changed: dict[int, list[str]]) -> list[str]:
        meanings = self._meanings | changed
        endings = {index: f"={','.join(marks)}" for index, marks in meanings.items()}
        return [self._table.reference(column) + endings.get(column, "") for column in self._columns]

    def is_marked(self, meaning: str) -> bool:
        """Returns whether --time gives a column this meaning."""
        return any(meaning in marks for marks in self._meanings.values())

    def texts(self, block: Block) -> Sequence[str]:
        """Returns the time of each row."""
        texts: Sequence[str]
        if self.clock_columns:
            texts = list(map(" ".join, zip(*self.dates_and_clocks(block), strict=True)))
        elif self._parts:
            texts = self.dates(block)
        else:
            cells = block.columns[self._columns[0]]
            texts = cells if self._table.separator else list(map(written, cells))
        if self._fraction:
            column, digits = self._fraction
            return list(map(_with_fraction, texts, block.columns[column], repeat(digits)))
        if self._after_date:
            return list(map(self._with_clock, texts))
        return [RANGE_END.sub(r"\1", text[:200]) for text in texts] if self._has_ranges else texts

    def dates(self, block: Block) -> list[str]:
        """Returns the date of each row."""
        return _spelled(block, self.date_columns, self._date)

    def dates_and_clocks(self, block: Block) -> tuple[list[str], list[str]]:
        """Returns the date and the time of day of each row."""
        dates = self.dates(block)
        clocks = _spelled(block, self.clock_columns, self._clock)
        for index, day in enumerate(dates if self._odd_days else ()):
            numbers = self._odd_days.get(day)
            cell = written(block.columns[self.clock_columns[0]][index])
            if numbers and cell.isdecimal() and len(cell) <= len("300"):
                is_end = self._parts[self.clock_columns[0]] == "hour"
                minute = (numbers.index(int(cell)) + is_end) * self._step_minutes
                if self.clock_columns[1:] and (clock := parse_clock(f"0{clocks[index][2:8]}")):
                    minute += clock.clock_us // (60 * SECOND_US)
                hours = len(numbers) * self._step_minutes // 60
                clocks[index] = on_odd_day(clocks[index], minute, hours)
        return dates, clocks

    def _examine_dates(self, cells: dict[int, list[str]]) -> None:
        named = parts_named(self._table, self._columns)
        given = {
            index: meaning
            for index, marks in self._meanings.items()
            for meaning in marks
            if meaning in _PARTS
        }
        parts = {index: part for index, part in (named | given).items() if part in CALENDAR_PARTS}
        if set(parts.values()) == {"year", "day"}:
            parts = {index: "doy" if part == "day" else part for index, part in parts.items()}
        years = [index for index, part in parts.items() if part == "year"]
        if years and (len(parts) > 1 or nearly_all(YEAR.fullmatch, cells[years[0]])):
            self._parts, self.date_columns, self.format = parts, list(parts), None
        else:
            dated = (
                column for column in self._columns if any(map(looks_like_time, cells[column][:5]))
            )
            self.date_columns = [next(dated, self._columns[0])] if self.clock_columns else [*cells]
            (index,) = self.date_columns
            if self.format in (None, *ORDERS) and (
                form := date_format(heading_of(self._table, index), cells[index])
            ):
                self.format = form
                words = f"{_COUNTS[form]} since 1970" if form in _COUNTS else form
                self.remarks.append(f"times read as {words.replace('excel', 'spreadsheet days')}")
            if self.format == "excel" or "%" in (self.format or ""):
                self._date_format = self.format
                self.format = None if self.clock_columns else self.format
        self.clock_columns = [column for column in self._columns if column not in self.date_columns]
        self._parts |= {
            column: given[column]
            for column in self.clock_columns
            if given.get(column) in _CLOCK_NUMBERS
        }

    def _examine_refinement(self, cells: dict[int, list[str]]) -> None:
        """Finds parts of a second beside a whole time, and intervals numbered in each hour."""
        named = parts_named(self._table, self.clock_columns)
        has_seconds = nearly_all(_SECONDS.search, cells[self._columns[0]])
        headers = {
            column: self._table.header[column] for column in self.clock_columns
        } | self._parts
        if has_seconds and len(headers) == 1 and (digits := fraction_digits(*headers.values())):
            self._fraction = (self.clock_columns.pop(), digits)
            self._parts = {}
            label = self._table.label(self._fraction[0])
            self.remarks.append(f"{label} has the {_FRACTIONS[digits]}")
        elif [*named.values()][:2] == ["hour", "period"]:
            hour, interval = self.clock_columns[:2]
            if hour not in self._parts or interval not in self._parts:
                self._number_intervals(hour, interval)
            if self._parts.get(hour) == "60min":
                self._find_odd_days(hour, "60min")

    def _number_intervals(self, hour: int, interval: int) -> None:
        pairs: set[tuple[int, int]] = set()
        for block in self._table.blocks():
            cells = set(
                zip(
                    *(map(written, block.columns[index]) for index in (hour, interval)), strict=True
                )
            )
            pairs |= {
                (int(a), int(b)) for a, b in cells if re.fullmatch(r"\d\d? \d{1,3}", f"{a} {b}")
            }
        hours = {hour_text for hour_text, _ in pairs}
        count = max((number for _, number in pairs), default=0)
        if str(count) not in WITHIN_HOUR:  # they are numbered through the day
            self.clock_columns.remove(hour)
            return
        is_end = max(hours) >= DAY_MINUTES // 60 or END_WORDS.search(
            words(self._table.header[hour])
        )
        firsts = ["hour"] if 0 in hours else ["60min"] if is_end else ["60min", "hour"]
        lengths = [minutes for minutes in (15, 5, 30, 10) if minutes * count <= 60]  # noqa: PLR2004
        if len(pairs) > len(hours) > 1 and 60 / count in lengths:
            lengths = [60 // count]
        choices = [{hour: a, interval: f"{b}min"} for b in lengths for a in firsts]
        self._parts |= choices[0]
        answers = [
            FileAnswer(
                f"intervals of {choice[interval]}, and hours from {int(choice[hour] != 'hour')}",
                {"time": self._option({index: [part] for index, part in choice.items()})},
            )
            for choice in choices
        ]
        if choices[1:]:
            self._doubts.add(
                f"the rows do not show how {self._table.labels((hour, interval))} are numbered:"
                " add --time for each column, with =60min for hours from 1, =hour for hours from"
                " 0, and a length such as =15min for the intervals",
                "time",
                answers=answers,
            )

    def _examine_clocks(self, cells: dict[int, list[str]]) -> None:
        named = parts_named(self._table, self._columns)
        for position, index in enumerate(self.clock_columns):
            if index in self._parts or not nearly_all(PLAIN_NUMBER.fullmatch, cells[index]):
                continue
            if not position and index not in self._zones:
                self._parts[index] = self._clock_meaning(index)
            elif named[index] in _CLOCK_NUMBERS:
                self._parts[index] = named[index]
        index = (self.clock_columns or self.date_columns)[0]
        if len(self.date_columns) > 1 or len(self.clock_columns) > 1 or self._has_only_zone:
            self.remarks.append(f"the time is in the columns {self._table.labels(self._columns)}")
        if (part := self._parts.get(index, "")) in _CLOCK_NUMBERS and len(self.clock_columns) == 1:
            self.remarks.append(f"{self._table.label(index)} has {_CLOCK_NUMBERS[part]}")
            if part == "hour" or part.endswith("min"):
                self._find_odd_days(index, part)
        elif "%" not in (self.format or ""):
            self._examine_texts(cells[index])

    def _examine_texts(self, cells: list[str]) -> None:
        if nearly_all(_NUMBER_AFTER_DATE.fullmatch, cells):
            numbers = {cell.split()[-1] for cell in cells if _NUMBER_AFTER_DATE.fullmatch(cell)}
            meaning, *others = clock_meanings("", numbers)
            if not others:
                self._after_date = meaning
                self.remarks.append(f"the dates are followed by {_CLOCK_NUMBERS[meaning]}")
        elif _are_ranges([rare_clock(cell) or cell for cell in cells]):
            self._has_ranges = True
            self.remarks.append("each sample stands at the start of its interval")

    def _clock_meaning(self, index: int) -> str:
        numbers: set[str] = set()
        for block in self._table.blocks():
            numbers.update(filter(PLAIN_NUMBER.fullmatch, map(written, set(block.columns[index]))))
            if len(numbers) > _DISTINCT_MAX:
                break
        meanings = clock_meanings(heading_of(self._table, index), numbers)
        if len(meanings) > 1:
            likeliest = " ".join(
                f"--time {argument(value)}" for value in self.option(index, meanings[0])
            )
            self._doubts.add(
                f"the numbers in the column {self._table.label(index)} may give the time of day in"
                f" several ways: add {likeliest}, or else ={' or ='.join(meanings[1:])}",
                "time",
                topic="--time-format",
                answers=[
                    FileAnswer(
                        f"they are {_CLOCK_NUMBERS[meaning]}", {"time": self.option(index, meaning)}
                    )
                    for meaning in meanings
                ],
            )
        return meanings[0]

    def _find_odd_days(self, index: int, part: str) -> None:
        """Finds the days of 23 or 25 hours among intervals that are numbered from 1."""
        self._step_minutes = step = 60 if part == "hour" else int(part.removesuffix("min"))
        days: dict[str, int] = defaultdict(int)  # a bit for each number
        for block in self._table.blocks():
            for day, cell in set(zip(self.dates(block), block.columns[index], strict=True)):
                if (text := written(cell)).isdecimal() and len(text) <= len("300"):
                    if not int(text):
                        return
                    if day in days or len(days) < _DISTINCT_MAX:
                        days[day] |= 1 << int(text)
        self._odd_days = {
            day: [bit for bit in range(bits.bit_length()) if bits >> bit & 1]
            for day, bits in days.items()
            if abs(bits.bit_count() * step - DAY_MINUTES) == 60  # noqa: PLR2004
        }
        if part != "hour":
            self.remarks.append("each sample stands at the start of its interval")
        elif any(bits >> 24 for bits in days.values()):
            self.remarks.append("each sample stands at the end of its hour (1 is 01:00)")

    def _with_clock(self, text: str) -> str:
        if not (match := _NUMBER_AFTER_DATE.fullmatch(text.strip())):
            return text
        try:
            return f"{match[1]} {_clock_text(int(seconds_of(match[2], self._after_date)))}"
        except ValueError:
            return f"{text}?"

    def _date(self, cells: list[str]) -> str:
        try:
            if self.date_columns[0] in self._parts:
                parts = {
                    self._parts[column]: cells[i] for i, column in enumerate(self.date_columns)
                }
                return _calendar_date(parts, has_clock=bool(self.clock_columns))
            if self._date_format == "excel":
                time = spreadsheet_time(number_in(cells[0]))
            elif self._date_format:
                time = patterned_time(cells[0], self._date_format)
            else:
                return cells[0] if self._has_only_zone else MIDNIGHT.sub("", cells[0][:200])
            return (WALL_EPOCH + time.clock_us * MICROSECOND).date().isoformat()
        except ValueError, ArithmeticError:
            return f"{' '.join(cells)} ?"

    def _clock(self, cells: list[str]) -> str:
        """Returns "?" for a missing time of day, which must not pass for midnight."""
        if self._is_verbatim or (len(cells) == 1 and ":" in cells[0][:3]):
            return " ".join(cells) or "?"
        if self.clock_columns[-1] in self._zones and OFFSET_HOURS.fullmatch(cells[-1]):
            cells = [*cells[:-1], offset_name(int(float(cells[-1]) * HOUR_US))]
        parts = [self._parts.get(column, "") for column in self.clock_columns]
        texts = [NO_DATE.sub("", cell) for cell, part in zip(cells, parts, strict=True) if not part]
        try:
            addends = [seconds_of(*pair) for pair in zip(cells, parts, strict=True) if pair[1]]
        except ValueError, ArithmeticError:
            return f"{' '.join(cells)}?"
        seconds = sum(addends, Decimal(0))
        if parts[0]:
            # Only a clock ends the day with 24:00; no period starts then.
            is_valid = 0 <= seconds <= DAY_MINUTES * 60 - parts[0].endswith("min")
            if not is_valid and self._odd_days and parts[1:]:  # the 25th hour keeps its minutes
                return f"{_clock_text(int(seconds))}?"
            if not is_valid or any(addend >= 3600 for addend in addends[1:]):  # noqa: PLR2004
                return f"{' '.join(cells)}?"
            whole = int(seconds)
            texts.insert(0, _clock_text(whole))
            seconds -= whole
        else:
            texts[0] = rare_clock(texts[0]) or texts[0]
        if seconds:
            fraction = f"{seconds:.6f}"[1:] if seconds < 1 else "?"
            texts[0] = re.sub(r"^[\d:]+", lambda match: match[0] + fraction, texts[0])
        return " ".join(texts).strip() or "?"


def _with_fraction(text: str, cell: object, length: int) -> str:
    digits = written(cell)
    if re.fullmatch(f"[0-9]{{1,{length}}}", digits) and (match := _SECONDS.search(text)):
        return f"{text[: match.end()]}.{digits.zfill(length)}{text[match.end() :]}"
    return text and f"{text} {digits}?"


def _clock_text(seconds: int) -> str:
    return f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}"


def _spelled(block: Block, columns: Sequence[int], spell: Callable[[list[str]], str]) -> list[str]:
    """Spells each row's cells in some columns, and equal ones only once."""
    if len(columns) == 1:
        rows = block.columns[columns[0]]
        texts = {row: spell([written(row)]) for row in set(rows)}
    else:
        rows = list(zip(*(block.columns[column] for column in columns), strict=True))
        texts = {row: spell(list(map(written, row))) for row in set(rows)}
    return list(map(texts.__getitem__, rows))


def _are_ranges(cells: Sequence[str]) -> bool:
    """Returns whether times are like 06:00-07:00, whose end could also be an offset."""
    matches = [match for match in (RANGE_END.search(cell[:200]) for cell in cells) if match]
    ends = {match[0].removeprefix(match[1]) for match in matches}
    if not all(re.fullmatch(r" ?-(0?\d|1[0-2]):[03]0( ?[A-Z\[(].*)?", end) for end in ends):
        return 2 * len(matches) > len(cells)
    starts = {match.string[: match.end(1)][-5:].strip() for match in matches}
    return (
        len(ends) > 1
        and sum(end.lstrip(" -") not in starts for end in ends) <= 1
        and (len(ends) == len(starts))
    )


def _calendar_date(parts: dict[str, str], *, has_clock: bool) -> str:
    def whole(part: str) -> int:
        return int(re.sub(r"\.0*$", "", parts.get(part, "1")[:20]))

    year = full_year(whole("year")) if len(parts["year"]) <= len("yy") else whole("year")
    if "doy" not in parts:
        month = MONTHS.get(parts.get("month", "").lower().rstrip(".")) or whole("month")
        return date(year, month, whole("day")).isoformat()
    days, fraction = divmod(number_in(parts["doy"]), 1)
    day = date(year, 1, 1) + timedelta(int(days) - 1)
    if day.year != year:
        raise ValueError(day)
    if fraction and not has_clock:
        return f"{day} {timedelta(seconds=int(seconds_of(f'{fraction:f}', 'fraction')))}"
    return day.isoformat()
