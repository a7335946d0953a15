"""Finds the columns that hold the times of a table of samples."""

import re
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from itertools import islice, pairwise, product
from typing import Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import advising
from twinledger.bulk.tables.columns import Columns
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import Table, argument, folded
from twinledger.bulk.tables.time_headers import (
    DATE_WORDS,
    ELAPSED_WORDS,
    END_WORDS,
    HOUR_NAMES,
    START_WORDS,
    TIME_HEADER,
    fraction_digits,
    names_time,
    words,
)
from twinledger.bulk.tables.times.stated_zones import (
    NAME_AFTER_TIME,
    ZONE_CELL,
    is_utc,
)
from twinledger.bulk.tables.times.time_numbers import (
    PLAIN_NUMBER,
    YEAR,
    clock_meanings,
    date_format,
    nearly_all,
    number_in,
    time_unit_in,
)
from twinledger.bulk.tables.times.time_pairs import differ_by_steps, keep_pace, stay_together
from twinledger.bulk.tables.times.time_parts import (
    MIDNIGHT,
    NO_DATE,
    OFFSET_HOURS,
    RANGE_END,
    WITHIN_HOUR,
    heading_of,
    parts_named,
    rare_clock,
)
from twinledger.bulk.tables.times.titles import start_answers
from twinledger.bulk.tables.times.zones import Zone
from twinledger.core.inputs.dates import (
    CLOCK,
    MONTHS,
    ORDERS,
    clock_in,
    looks_like_time,
    parse_clock,
    parse_date_and_clock,
)
from twinledger.core.inputs.findings import Weight
from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.inputs.times import UNITS_NS
from twinledger.core.inputs.unit_names import read_unit
from twinledger.core.ledger.limits import DAY_US, HOUR_US, SECOND_US
from twinledger.core.ledger.patterns import lazy_pattern

_RANGES: Final = {
    "year": range(2100),
    "month": range(1, 13),
    "day": range(1, 32),
    "doy": range(1, 367),
    "hour": range(25),
    "minute": range(60),
    "second": range(61),
    "millisecond": range(1000),
}
_SHORT_NUMBER: Final = lazy_pattern(r"-?\d{1,4}([.,]\d+)?")
_HOUR_WORDS: Final = lazy_pattern(rf"^({HOUR_NAMES})[sn]?( ending)?$")
_OFFSET_WORDS: Final = lazy_pattern(r"utc|gmt|tz|time|zeit")
_LOCAL_WORDS: Final = lazy_pattern(r"\b(lo[ck]al|ortszeit)")
_CLOCK_NOTE: Final = lazy_pattern(r"2[34]|utc|gmt|lo[ck]al|end|begin|\b(h+|\w{1,3}t)\b")
_OF_DAY: Final = lazy_pattern(r"^minute|^sec(ond)?s?( of (the )?day)?$")
_RATE: Final = lazy_pattern(r"\b(bpm|beats)\b")
_KEY_HEADER: Final = lazy_pattern(r"twin( id)?|series|tag( ?name)?")
_OPTIONS_OF_LONG_TABLES: Final = ("twin_column", "series_column", "group_by")


def is_clock(text: str) -> bool:
    """Returns whether a cell is a time of day, or a range of two."""
    if ":" not in text and "h" not in text:
        return False
    text = NAME_AFTER_TIME.sub("", NO_DATE.sub("", text[:100]))
    return bool(CLOCK.fullmatch(RANGE_END.sub(r"\1", text)))


def lacks_seconds(times: Sequence[str]) -> bool:
    """Returns whether some dates all have a time of day that ends with the minute."""
    return nearly_all(
        lambda cell: looks_like_time(cell) and clock_in(cell)[:6].count(":") == 1, times
    )


class TimeFinder:
    """Examines the headers and first cells of a table's free columns.

    Attributes:
        clocks: The columns with times of day.
        spare: The columns that give the chosen time again, or the end of its interval.
        reason: Why the chosen one was preferred to those.
    """

    def __init__(self, table: Table, columns: Columns, mapping: TableMapping) -> None:
        self._table = table
        self._columns = columns
        self._mapping = mapping
        self._free = free = list(columns.free)
        self._parts = parts_named(table, free)
        self._parts |= {
            index: "" for index in free if self._parts[index] and self._holds_values(index)
        }
        self._named = [
            index for index in free if TIME_HEADER.fullmatch(folded(table.header[index]))
        ]
        self._timely = [
            index for index in free if index in self._named or names_time(table.header[index])
        ]
        dates = columns.mostly(looks_like_time, free)
        self.clocks = columns.mostly(is_clock, free)
        if set(dates) <= set(self.clocks):  # times of 1 January 1970
            self.clocks = [clock for clock in self.clocks if clock not in dates]
        hourly = [
            index for index in free if index in self._timely or self._says(_HOUR_WORDS, index)
        ]
        hourly = [
            index
            for index in hourly
            if index not in dates[:1] and not self._says(DATE_WORDS, index)
        ]
        self.clocks += columns.mostly(rare_clock, hourly)
        self._dates = [date for date in dates if date not in self.clocks]
        self._formats: dict[int, str] = {}
        self.spare: set[int] = set()
        self.reason = ""

    def choices(self) -> list[list[int]]:
        """Returns each set of columns that may be the time. There is one if the file decides."""
        choices = self._dated() or self._from_calendar() or self._undated()
        if len(choices) == 1:
            times = choices[0] = choices[0] + self._additions(choices[0])
            return [*([*times, offset] for offset in self._other_offsets(times)), times]
        return choices

    def dates(self) -> list[int]:
        """Returns the columns of the likeliest date, without those of a time of day."""
        dates = self._dates or self._numbered_dates(self._timely)
        if not dates and (parts := self._calendar() or self._part("year")):
            return parts
        dates = dates or self._numbered_dates(self._free)
        dates = dates or [index for index in self._timely if self._mapping.time_format]
        return sorted(
            dates, key=lambda index: (not self.is_day([index]), index not in self._named)
        )[:1]

    def has_clock(self, date: list[int]) -> bool:
        """Returns whether a column gives the rows of one date different times."""
        clocks = [
            clock for clock in self._clocks_for(date) if len(set(self._columns.cells(clock))) > 1
        ]
        return bool(clocks) and self._repeats(date)

    def is_day(self, times: Sequence[int]) -> bool:
        """Returns whether some columns give a date without a time of day."""
        cells = self._columns.cells(times[0])
        form = self._formats.get(times[0])
        if len(times) > 1 or self._parts.get(times[0]) == "year":
            return all(self._parts.get(time) in ("year", "month", "day", "doy") for time in times)
        if times[0] in self._dates:
            return not any(
                clock_in(MIDNIGHT.sub("", cell)) for cell in cells if looks_like_time(cell)
            )
        form = form or self._mapping.time_format or ""
        if form == "excel":
            return all(map(str.isdigit, cells))
        return "%" in form and not re.search("%[HIX]", form)

    def ask_for_times(self, doubts: Doubts, advice: str) -> None:
        """Adds the doubt for a table in which no time was found."""
        labels = self._table.labels(self._free)
        if parts := self._unnamed_parts():
            option = [
                f"{self._table.reference(index)}={part}".removesuffix("=")
                for index, part in parts.items()
            ]
            doubts.add(
                f"the columns {self._table.labels(parts)} may be the parts of a time: if so, add"
                f" {' '.join(f'--time {argument(value)}' for value in option)}{advice}",
                "time id",
                answers=[
                    FileAnswer(
                        f"they are {', '.join(part or 'clock' for part in parts.values())}",
                        {"time": option},
                    )
                ],
            )
            return
        sentence = f"there is no time column among {labels}: add --time COL with --time-format"
        numbers = self._columns.mostly(numeral_of, self._free)
        answers = []
        if self._mapping.start:
            sentence = "the time between the rows is unknown: add --step LENGTH, or --time COL"
            answers = [
                FileAnswer("the time between the rows, such as 5s", {"step": "LENGTH"}, "LENGTH")
            ]
        elif advice and numbers and numbers == list(filter(self._columns.cells, self._free)):
            sentence += ", or --start TIME and --step LENGTH if the rows are evenly spaced"
            answers = start_answers(self._table.titles, "the time of the first row")
        options = "time time_format id start step" if answers else "time time_format id"
        doubts.add(sentence + advice, options, answers=answers or self._as_register(advice))

    def _as_register(self, advice: str) -> list[FileAnswer]:
        """Returns an answer for each of the first columns whose cells could name twins."""
        if not advice or self._mapping.given().keys() & {"twin", "twin_column", "tags", "zone"}:
            return []
        cells = {
            self._table.reference(index): self._columns.cells(index) for index in [*self._free][:4]
        }
        return [
            FileAnswer(f"each row is a twin, whose name is in the column {name}", {"id": name})
            for name, texts in cells.items()
            if texts and len(texts) == len({*texts})
        ]

    def _says(self, pattern: re.Pattern[str], index: int) -> bool:
        return bool(pattern.search(words(self._table.header[index])))

    def _holds_values(self, index: int) -> bool:
        """Returns whether an option or a unit shows that a column such as "He" is no time."""
        unit = self._table.unit(index) if self._parts[index] in ("hour", "millisecond") else ""
        has_unit = self._says(_RATE, index) or bool(read_unit(unit) and not time_unit_in(unit))
        return has_unit or index in self._columns.typed()

    def _first_times(self, index: int) -> list[int]:
        """Returns each reading of a column's first date."""
        times = []
        for cell, order in product(self._columns.cells(index)[:1], ORDERS):
            with suppress(ValueError):
                times.append(parse_date_and_clock(NAME_AFTER_TIME.sub("", cell), order).clock_us)
        return times

    def _other_offsets(self, times: list[int]) -> list[int]:
        """Returns a column of hours from UTC that --zone lacks. It may be only the site's."""
        zones = [
            index for index in self._free if self._parts[index] == "zone" and index not in times
        ]
        zones = [index for index in zones if self._says(_OFFSET_WORDS, index)]
        zones = self._columns.mostly(OFFSET_HOURS.fullmatch, zones)[:1]
        if (
            not zones
            or times[0] not in self._dates
            or self.is_day(times)
            or self._is_exact(times[-1])
        ):
            return []
        cells = filter(OFFSET_HOURS.fullmatch, self._columns.cells(zones[0]))
        zone = self._mapping.zone
        firsts = self._first_times(times[0])
        known = Zone(zone).seasons(firsts[0]) if zone and firsts else []
        return [] if all(int(float(cell) * HOUR_US) in known for cell in cells) else zones

    def _dated(self) -> list[list[int]]:
        """Returns the choices among the columns that hold whole dates."""
        dates = self._dates
        if not any(
            date in self._timely or len(set(self._columns.cells(date))) > 1 for date in dates
        ):
            dates = self._numbered_dates(self._timely) or dates
        elif not self.clocks and all(
            self.is_day([date]) and self._repeats([date]) for date in dates
        ):
            finer = [date for date in self._numbered_dates(self._timely) if not self.is_day([date])]
            if finer and self._seldom_repeats(dates[0]):
                return [[index] for index in (*dates, *finer)]
            dates = finer or dates
        if not dates and not self._calendar():
            dates = self._numbered_dates(self._free[:1])
        named = [date for date in dates if date in self._named]
        full = [date for date in dates if not self.is_day([date])]
        days = [index for index in named or dates if index not in full]
        if len(named) == 1 and (not days or self._clocks_for(named) or not self._repeats(named)):
            dates = named
        elif full and days and all(self._are_close(day, full[0], 1) for day in days):
            self.spare.update(days, (clock for clock in self.clocks if clock in self._timely))
            dates, self.reason = full, "which has the time of day"
        else:
            dates = named or dates
        choices = [
            choice
            for index in self._preferred(dates)
            for choice in (self._with_clocks([index]) if self.is_day([index]) else [[index]])
        ]
        # Of several dates, each goes with the time of day beside it.
        pairs = [choice for choice in choices if choice[1:2] == [choice[0] + 1]]
        return (
            self._in_utc(pairs)
            if len(pairs) == len({choice[0] for choice in choices}) > 1
            else choices
        )

    def finer_count(self, times: list[int]) -> list[int]:
        """Returns a count since 1970 that tells the rows of one minute apart in a wide table."""
        is_long = self._mapping.given().keys() & _OPTIONS_OF_LONG_TABLES or any(
            _KEY_HEADER.fullmatch(folded(header)) for header in self._table.header
        )
        if is_long or times[1:] or times != self._dates or not self._repeats(times):
            return []
        for index in self._timely if lacks_seconds(self._columns.cells(self._dates[0])) else ():
            cells = self._columns.cells(index)
            unit_ns = UNITS_NS.get(date_format("date", cells) or "")
            if unit_ns and not self._repeats([index]) and PLAIN_NUMBER.fullmatch(cells[0]):
                time_us = int(number_in(cells[0]) * unit_ns) // 1000
                gaps_us = (time_us - time for time in self._first_times(self._dates[0]))
                if any(
                    abs(gap_us) < DAY_US and gap_us % (HOUR_US // 4) < 60 * SECOND_US
                    for gap_us in gaps_us
                ):
                    return [index]
        return []

    def _in_utc(self, pairs: list[list[int]]) -> list[list[int]]:
        """Narrows two dates with their clocks to those in UTC, if the others are the local ones."""
        exact = [pair for pair in pairs if all(is_utc(heading_of(self._table, i)) for i in pair)]
        if len(exact) != 1 or pairs[2:]:
            return pairs
        texts = (
            map(" ".join, zip(*map(self._columns.cells, pair), strict=False)) for pair in pairs
        )
        rows = list(zip(*texts, strict=False))
        for order in ORDERS:
            with suppress(ValueError):
                times = (
                    [parse_date_and_clock(text, order).clock_us for text in two] for two in rows
                )
                (gap_us,) = {a - b for a, b in times}
                if abs(gap_us) < DAY_US and not gap_us % (HOUR_US // 4):
                    self.spare.update(*pairs)
                    self.reason = "which states its zone"
                    return exact
        return pairs

    def _numbered_dates(self, among: Sequence[int]) -> list[int]:
        if self._mapping.time_format not in (None, *ORDERS):
            return []
        for index in among:
            if form := date_format(heading_of(self._table, index), self._columns.cells(index)):
                self._formats[index] = form
        return list(self._formats)

    def _preferred(self, rivals: list[int]) -> list[int]:
        """Narrows several times to one: an interval's start, in UTC, or the first of equals."""
        if len(rivals) <= 1:
            return rivals
        left = rivals
        reasons = []
        ends = [
            index
            for index in left
            if self._says(END_WORDS, index) and not self._says(START_WORDS, index)
        ]
        if 0 < len(ends) < len(left):
            left = [index for index in left if index not in ends]
            reasons.append("the start of each interval")
        exact = [index for index in left if self._is_exact(index)]
        is_same = all(self._are_close(left[0], index, HOUR_US // 4) for index in left[1:])
        if is_same and 0 < len(exact) < len(left):
            left = exact
            reasons.append("which states its zone")
        others = [index for index in left if not self._says(_LOCAL_WORDS, index)]
        if is_same and 0 < len(others) < len(left):
            if exact:  # some programs write a Z after the local time too
                left = others
                reasons.append("which is not the local one")
            else:  # --zone may be meant for either
                is_same = len({self._columns.cells(index)[0] for index in left}) == 1
        # Times with values between them may belong to different tables.
        are_adjacent = len(left) > 1 and all(b - a == 1 for a, b in pairwise(left))
        if (
            are_adjacent
            and (is_same or all(keep_pace(self._columns, left[0], index) for index in left[1:]))
            and stay_together(self._table, left)
        ):
            left = left[:1]
            reasons.append(f"the first of the columns that {'' if is_same else 'nearly '}agree")
        if len(left) > 1:
            starts = [index for index in left if self._says(START_WORDS, index)]
            are_last = left[1:] == self._free[1 - len(left) :] and left[1] - 1 not in ends
            if not (are_last and starts == left[:1] and ends == [left[0] + 1]):
                return rivals
            left, rivals = starts, [rival for rival in rivals if rival not in left[1:]]
        self.spare.update(rivals)
        self.reason = ", ".join(reasons)
        return left

    def _is_exact(self, index: int) -> bool:
        if is_utc(heading_of(self._table, index)):
            return True
        cell = self._columns.cells(index)[0]
        clock = parse_clock(cell if index in self.clocks else clock_in(cell))
        is_epoch = self._formats.get(index, "").endswith("s")
        return is_epoch or bool(clock and clock.offset_us is not None)

    def _are_close(self, one: int, other: int, step_us: int) -> bool:
        """Returns whether two columns differ by whole steps, and by a day at most, in each row."""
        if one not in self._dates or other not in self._dates:
            return self._is_exact(one) != self._is_exact(other)
        return differ_by_steps(self._columns, one, other, step_us)

    def _repeats(self, indexes: Sequence[int]) -> bool:
        rows = list(zip(*map(self._columns.cells, indexes), strict=False))
        return len(set(rows)) < len(rows)

    def _seldom_repeats(self, date: int) -> bool:
        """Returns whether most dates have one row, so that the file may have begun as daily."""
        rows = [*Counter(self._columns.cells(date)).values()]  # the last day may be incomplete
        return rows[:-1].count(1) > sum(row > 1 for row in rows)

    def _part(self, part: str) -> list[int]:
        """Returns the first column whose header names a part, if its cells fit."""
        named = (index for index in self._free if self._parts[index] == part)
        return [index for index in named if self._fits(index, part)][:1]

    def _fits(self, index: int, part: str) -> bool:
        def fits(cell: str) -> bool:
            match = PLAIN_NUMBER.fullmatch(cell)
            if not match:
                return part == "month" and cell.lower().rstrip(".") in MONTHS
            is_whole = part in ("doy", "hour", "second") or not (match[1] or "").strip(".,0")
            return is_whole and int(cell.removesuffix(match[1] or "")) in _RANGES[part]

        return nearly_all(fits, self._columns.cells(index))

    def _calendar(self) -> list[int]:
        year, month, day, doy = map(self._part, ("year", "month", "day", "doy"))
        if not year:
            return []
        if month and day:
            return year + month + day
        if doy or month:
            return year + (doy or month)
        has_years = nearly_all(YEAR.fullmatch, self._columns.cells(year[0]))
        return year if has_years and not self._repeats(year) and not self._named else []

    def _from_calendar(self) -> list[list[int]]:
        if self._mapping.time_format not in (None, *ORDERS) or not (date := self._calendar()):
            return []
        if self._parts[date[-1]] == "month" and len(self._unnamed_parts()) > len(date):
            return []
        self.spare.update(self._part("doy"), self._part("month"))
        self.reason = "which give the whole date"
        return self._with_clocks(date) if self._parts[date[-1]] in ("day", "doy") else [date]

    def _undated(self) -> list[list[int]]:
        """Returns the columns that only their header or position suggests."""
        times = self._named or self.clocks[:1]
        if not self._mapping.time_format and len(self._unnamed_parts()) > len(("year", "day")):
            return []
        if not times and 0 in self._free and not self._unnamed_parts():
            has_format = self._mapping.time_format or not any(self._table.header)
            digits = re.compile(r"-?\d|.*\b\d{4}\b.*\d" if has_format else r"\d{8,}(\.\d+)?$")
            times = self._columns.mostly(digits.match, [0])
            cells = self._columns.cells(0)
            if not self._mapping.time_format and all(map(_SHORT_NUMBER.fullmatch, cells)):
                numbers = [float(cell.replace(",", ".")) for cell in cells]
                times = times if numbers == sorted(numbers) else []  # else they are values
        if not times and not self._unnamed_parts():
            elapsed = [index for index in self._free[:1] if self._says(ELAPSED_WORDS, index)]
            filled = [*islice(filter(self._columns.cells, self._free), 1)]
            if filled and filled == self._part("hour") and self._counts_up(filled[0]):
                return [filled]
            months = [
                index
                for index in self._free[:1]
                if self._parts[index] in ("month", "day", "period")
            ]
            months = self._columns.mostly(lambda cell: not cell.isdigit(), months)
            times = self._columns.mostly(
                re.compile(r"\d").search, elapsed or self._timely or months
            )
            times = [time for time in times if not time or self._says(DATE_WORDS, time)]
        dates = [time for time in times if self._says(DATE_WORDS, time)]
        if len(dates) == 1 and (len(times) > 1 or self.is_day(dates)):
            return self._with_clocks(dates)
        return [[time] for time in times]

    def _counts_up(self, index: int) -> bool:
        return self._rises([], index) and not self._repeats([index])

    def _with_clocks(self, date: list[int]) -> list[list[int]]:
        """The time of day must not be taken for a series.

        Otherwise all samples would be at midnight.
        """
        clocks = self._clocks_for(date)
        midnight = MIDNIGHT.search("".join(self._columns.cells(date[0])[:1]))
        if midnight and midnight["utc"]:  # a whole time, unless the rows share it
            is_time = [clock for clock in clocks if clock in self._named or self._parts[clock]]
            return [[*date, *is_time[:1]] if self._repeats(date) else date]
        if len(clocks) > 1 and self.spare.intersection(self._dates) and date[-1] + 1 in clocks:
            self.spare.update(clocks)  # each date has its own
            clocks = [date[-1] + 1]
        elif (
            len({is_utc(self._table.header[index]) for index in clocks}) <= 1
        ):  # else: whose date is it?
            clocks = self._preferred(clocks)
        if not clocks and self._counts_through_day(date):
            return [[*date, date[-1] + 1], date]
        if len(clocks) == len(date) == 1 and self._may_be_values(date, clocks[0]):
            name, _, rest = words(self._table.header[clocks[0]]).partition(" ")
            if self._repeats(date) or names_time(rest) or _CLOCK_NOTE.search(rest):
                return [[*date, *clocks], date]
            if len(name) > len("hr"):
                day, hour = map(self._table.label, (*date, *clocks))
                note = f"if {hour} is the time of day, add --time {day} --time {hour}"
                self._columns.notes.append(advising(note, "time", weight=Weight.NOTE))
            return [date]
        return [[*date, clock] for clock in clocks] or [date]

    def _may_be_values(self, date: list[int], index: int) -> bool:
        """Returns whether a column of hours could as well say how long something ran."""
        if (
            self._parts[index] != "hour"
            or index in self.clocks
            or index + 1 in self._part("minute")
        ):
            return False
        if not self._repeats(date) or self._seldom_repeats(date[0]):
            return True
        cells = self._columns.cells(index)
        hours = sorted({number_in(cell) for cell in cells if PLAIN_NUMBER.fullmatch(cell)})
        is_even = len({b - a for a, b in pairwise(hours)}) <= 1
        return not is_even and words(self._table.header[index]) in ("he", "hr")

    def _within_hour(self) -> list[int]:
        """Returns the column that may number the intervals of each hour."""
        cells = {
            index: {*self._columns.cells(index)}
            for index in self._free
            if self._parts[index] == "period"
        }
        lengths = ({"5"}, {"10"})
        return [
            i
            for i, texts in cells.items()
            if texts and texts <= WITHIN_HOUR and texts not in lengths
        ][:1]

    def _clocks_for(self, date: list[int]) -> list[int]:
        clocks = [clock for clock in self.clocks if clock not in date]
        if named := [clock for clock in clocks if clock in self._named]:
            return named
        others = [
            index for index in self._free if index not in (*date, *self._dates, *self._formats)
        ]
        repeats = self._repeats(date)
        hours = [other for other in others if self._parts[other] == "hour"]
        # Beside one row for each day, "HR" is rather a humidity or a heart rate.
        hours = [
            hour
            for hour in hours
            if self._fits(hour, "hour") or (repeats and self._rises(date, hour))
        ]
        hours = [hour for hour in hours if repeats or hour == date[-1] + 1]
        periods = [
            other for other in others if self._parts[other] == "period" or other in self._timely
        ]
        periods += [other for other in others if self._says(_OF_DAY, other)]
        periods = [
            period
            for period in periods
            if repeats and (self._rises(date, period) or self._is_period(period))
        ]
        named = [
            other
            for other in others
            if other in self._named and folded(self._table.header[other]) != "t"
        ]
        named = [index for index in named if self._columns.cells(index)]
        if (
            hours
            and periods
            and self._parts[periods[0]] == "period"
            and self._repeats(date + hours)
            and not self._within_hour()
        ):
            hours = []
        return clocks or hours[:1] or named or periods

    def _is_period(self, index: int) -> bool:
        """With many meters, all the first rows may be of one period."""
        is_named = self._parts[index] == "period" and "period" in words(self._table.header[index])
        return is_named and nearly_all(re.compile(r"\d\d?").fullmatch, self._columns.cells(index))

    def _rises(self, date: list[int], index: int) -> bool:
        """Returns whether a column's numbers go one way during each day."""
        rows = list(zip(*map(self._columns.cells, (index, *date)), strict=False))
        if not nearly_all(PLAIN_NUMBER.fullmatch, [row[0] for row in rows]):
            return False
        numbers = [
            (float(row[0].replace(",", ".")), row[1:])
            for row in rows
            if PLAIN_NUMBER.fullmatch(row[0])
        ]
        ups = [b > a for (a, day), (b, same) in pairwise(numbers) if day == same and a != b]
        return bool(ups) and 10 * max(sum(ups), len(ups) - sum(ups)) >= 9 * len(ups)

    def _counts_through_day(self, date: list[int]) -> bool:
        index = date[-1] + 1
        if index not in self._free[:-1] or index in self._columns.typed():
            return False
        numbers = set(self._columns.cells(index))
        is_many = len(numbers) >= len(_RANGES["hour"]) - 1 and all(map(str.isdigit, numbers))
        return is_many and self._rises(date, index)

    def _additions(self, times: list[int]) -> list[int]:
        """Returns the columns that refine a time of day: smaller parts, AM or PM, and a zone."""
        last = times[-1]
        more = []
        if self._mapping.time_format not in (None, *ORDERS) or self.is_day(times):
            return []
        if len(times) > 1:
            if last not in self.clocks and self._fits(last, "hour"):
                more += self._part("minute")
                if not more and self._parts[last] == "hour" and self._repeats(times):
                    more += self._within_hour()
            if last not in self.clocks and (more or self._repeats(times)):
                more += self._part("second")
            if self._repeats(times + more):
                fine = self._part("millisecond")
                more += [index for index in fine if len(set(self._columns.cells(index))) > 1]
            half = [index for index in self._free if index == max(times + more) + 1]
            more += self._columns.mostly(re.compile(r"(?i)[ap]\.?m\.?").fullmatch, half)
        elif last in self._dates and last + 1 in self._free[:-1] and self._is_fraction(last + 1):
            return [last + 1]
        if self._columns.cells(last) and not self._is_exact(last) and (times[1:] or self._dates):
            zones = {
                index for index in self._free if self._parts[index] == "zone"
            } - self._columns.typed()
            more += self._columns.mostly(self._is_zone, sorted(zones))[:1]
        return [index for index in more if index not in times]

    def _is_fraction(self, index: int) -> bool:
        """Returns whether a column has the parts of a second for the time before it."""
        digits = fraction_digits(self._table.header[index])
        cells = self._columns.cells(index)
        return (
            nearly_all(lambda cell: cell.isdecimal() and len(cell) <= digits, cells)
            and not self._holds_values(index)
            and (self._says(DATE_WORDS, index) or self._rises([index - 1], index))
        )

    def _is_zone(self, cell: str) -> bool:
        """A region may be only that of the site, so --zone overrules it."""
        is_overruled = "/" in cell and self._mapping.zone not in (None, cell)
        return bool(ZONE_CELL.fullmatch(cell)) and not is_overruled

    def _unnamed_parts(self) -> dict[int, str]:
        """Returns the likely parts of a time in the columns that follow a column of years."""
        years = self._columns.mostly(YEAR.fullmatch, self._free[:4])
        if not years:
            return {}
        following = [index for index in self._free if index > years[0]][:-1]

        def fitting(*parts: str) -> dict[int, str]:
            pairs = dict(zip(following, parts, strict=False))
            is_fit = len(pairs) == len(parts) and all(self._fits(*pair) for pair in pairs.items())
            return pairs if is_fit else {}

        date = fitting("doy", "month", "day")
        steps = {len(set(self._columns.cells(index))) for index in list(date)[::2]}
        date = date if len(steps) == 1 else fitting("month", "day")
        date = date or fitting("month")
        if following and self._parts[following[0]] == "day":
            date = {}
        parts = {years[0]: "year"} | (date or fitting("doy"))
        clock = ("hour", "minute", "second")
        for index, part in zip(following[len(parts) - 1 :], clock, strict=False):
            if len(parts) == 1 or not self._repeats(list(parts)):
                break
            if index in self.clocks:
                parts[index] = ""
                break
            if part == "hour" and (self._says(_OF_DAY, index) or not self._fits(index, part)):
                if numbers := [*filter(PLAIN_NUMBER.fullmatch, self._columns.cells(index))]:
                    parts[index] = clock_meanings(self._table.header[index], numbers)[0]
                break
            parts[index] = part
        return parts if len(parts) > 1 and not self._repeats(list(parts)) else {}
