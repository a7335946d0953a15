"""Reads the columns of times of a table of samples."""

import re
from collections.abc import Callable, Hashable, Iterable, Sequence
from contextlib import suppress
from decimal import Decimal
from itertools import repeat
from operator import sub
from typing import Final, NamedTuple

from twinledger.exchange.questions import Doubts
from twinledger.exchange.records import advising
from twinledger.exchange.tables.cells import written
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.midnights import Midnights, midnight_option
from twinledger.exchange.tables.table import Block, Table, quoted
from twinledger.exchange.tables.zones import RepeatedHours, Zone, zone_in
from twinledger.inputs.dates import (
    CALENDAR_US,
    ORDERS,
    UnknownOrderError,
    check_pattern,
    date_in,
    iso_times,
    parse_date,
    parse_date_and_clock,
    patterned_time,
    spreadsheet_time,
)
from twinledger.inputs.times import UNITS_NS, Time, counted_ns
from twinledger.ledger.limits import DAY_US

NO_TIME: Final = advising(
    "times that cannot be read; --time-format takes their pattern", "time_format"
)
SKIPPED_TIME: Final = advising("times that the clocks skipped in spring; check --zone", "zone")
REPEATED_TIME: Final = (
    "times in the hour that autumn repeats, where the order of the rows does not tell which of the"
    " two is meant; add the offset to them"
)
EARLY_TIME: Final = advising(
    "numbers that give a time before 1973; check --time-format", "time_format"
)

_NUMBER: Final = re.compile(r"-?\d{1,20}([.,]\d{1,20})?([eE]\+?\d\d?)?", re.ASCII)
_MICROSECONDS: Final = re.compile(r"[1-9]\d{14,15}", re.ASCII)
"""From 1973 to 2286. No other unit and no compact date gives a likely time with these digits."""
_EARLIEST_US: Final = 10**14
_NANOSECONDS: Final = re.compile(r":\d\d[.,]\d{6}0*[1-9]")
_MIDNIGHT: Final = re.compile(r"[T ]00?:00(:00(\.0+)?)?$")


class Times(NamedTuple):
    """The times of a block's rows.

    Attributes:
        times_us: The time of each row; 0 where it has none.
        faults: The cause and the text for each row without a time, by its index.
    """

    times_us: list[int]
    faults: dict[int, tuple[str, str]]


class TimeReader:
    """Reads the times of a table, block by block.

    Attributes:
        has_local_times: Whether a time without an offset was read.
        has_nanoseconds: Whether a time was cut to microseconds.
    """

    def __init__(
        self,
        table: Table,
        columns: Sequence[int],
        mapping: TableMapping,
        doubts: Doubts,
        keys_of: Callable[[Block], Iterable[Hashable]],
        *,
        is_one_series: bool = False,
    ) -> None:
        """Takes the columns of times, and `keys_of`, which names the series of a block's rows.

        With `is_one_series`, times without a zone are UTC and long numbers are microseconds.
        """
        self._table, self._columns, self._doubts, self._keys_of = table, columns, doubts, keys_of
        self._format = mapping.time_format
        if self._format not in (None, "excel", *ORDERS, *UNITS_NS):
            check_pattern(self._format or "")
        self._order = self._format if self._format in ORDERS else None
        self._is_one_series = is_one_series
        above = [
            row[i] for row in (table.header, *table.units[:1]) for i in columns if i < len(row)
        ]
        self._stated = next(filter(None, map(zone_in, above)), None)
        self._is_zone_given = bool(mapping.zone)
        self._zone = Zone(mapping.zone or self._stated or "UTC")
        self._passes: dict[int, int] | None = None
        meanings = {midnight_option(table, each)[1] for each in mapping.time} - {""}
        self._midnight_ends_day = "end" in meanings
        is_open = len(columns) > 1 and not meanings
        self._midnights = Midnights(table, columns, doubts) if is_open else None
        self.has_local_times = self.has_nanoseconds = self._has_exact_times = False

    @property
    def is_utc_assumed(self) -> bool:
        """Whether a time was read as UTC although nothing says so."""
        return self.has_local_times and not (self._is_zone_given or self._stated)

    def remarks(self) -> list[str]:
        """Returns how the times were read so far, as parts of a sentence."""
        remarks = {"dmy": ["day first"], "mdy": ["month first"]}.get(self._order or "", [])
        if self._midnight_ends_day:
            remarks.append("00:00 ends its day")
        if self.has_local_times and not self.is_utc_assumed:
            remarks.append(f"times in {self._zone.name}")
            if self._stated and not self._is_zone_given:
                remarks.append("as the header says")
            elif self._stated and self._stated != self._zone.name:
                remarks.append(f"although the header says {self._stated}")
        elif self._is_zone_given and self._has_exact_times:
            remarks.append("times have their own offset, so --zone is not used for them")
        return remarks

    def read(self, block: Block) -> Times:
        """Returns the times of a block's rows."""
        times = self._times_of(block)
        if self._midnights:
            self._midnights.check(block, self._keys_of(block), times.times_us)
        return times

    def _times_of(self, block: Block) -> Times:
        texts = self._texts(block)
        exact, local, causes = self._parsed(texts, block.lines)
        self._has_exact_times |= bool(exact)
        if local:
            self._need_zone(next(iter(local)), texts, block.lines)
            changing = self._place(local, exact)
        else:
            changing = {}
        if not changing and not causes:
            return Times(list(map(exact.__getitem__, texts)), {})
        times = Times(list(map(exact.get, texts, repeat(0))), {})
        for index, text in enumerate(texts):
            if text in causes:
                times.faults[index] = causes[text], text
            elif text in changing:
                offsets = self._zone.offsets(changing[text])
                if offsets[0] < offsets[1]:
                    times.faults[index] = SKIPPED_TIME, text
                elif (which := self._pass_of(block.lines[index])) is None:
                    times.faults[index] = REPEATED_TIME, text
                else:
                    times.times_us[index] = changing[text] - offsets[which]
        return times

    def _texts(self, block: Block) -> Sequence[str]:
        columns = [block.columns[each] for each in self._columns]
        if len(columns) == 1:
            return columns[0] if self._table.separator else list(map(written, columns[0]))
        dates = {each: _MIDNIGHT.sub("", written(each)) for each in set(columns[0])}
        rest = map(" ".join, zip(*(map(written, each) for each in columns[1:]), strict=True))
        # A date whose time of day is missing must not pass for midnight.
        return [f"{dates[day]} {it or '?'}" for day, it in zip(columns[0], rest, strict=True)]

    def _parsed(
        self, texts: Sequence[str], lines: Sequence[int]
    ) -> tuple[dict[str, int], dict[str, int], dict[str, str]]:
        """Returns by text the times in UTC, the local times, and why the others are none."""
        distinct = list(dict.fromkeys(texts))
        may_be_iso = self._format in (None, *ORDERS) and not self._midnight_ends_day
        if may_be_iso and (iso := iso_times(distinct)):
            times, has_zone = iso
            return (times, {}, {}) if has_zone else ({}, times, {})
        exact: dict[str, int] = {}
        local: dict[str, int] = {}
        causes: dict[str, str] = {}
        self.has_nanoseconds |= bool(_NANOSECONDS.search("\n".join(distinct)))
        for text in distinct:
            try:
                time = self._time(text.strip())
            except _BareNumberError:
                causes[text] = NO_TIME
                self._ask_for_unit(text, lines[texts.index(text)] if len(causes) == 1 else 0)
            except (ValueError, ArithmeticError) as error:
                causes[text] = EARLY_TIME if error.args == (EARLY_TIME,) else NO_TIME
            else:
                if self._midnight_ends_day and not time.clock_us % DAY_US and "24:00" not in text:
                    time = Time(time.clock_us + DAY_US, time.offset_us)
                if time.clock_us not in CALENDAR_US:
                    causes[text] = NO_TIME
                elif time.offset_us is None:
                    local[text] = time.clock_us
                else:
                    exact[text] = time.clock_us - time.offset_us
        return exact, local, causes

    def _time(self, text: str) -> Time:
        form = self._format
        if form and "%" in form:
            return patterned_time(text, form)
        if not _NUMBER.fullmatch(text):
            try:
                return parse_date_and_clock(text, self._order)
            except UnknownOrderError:
                self._order = self._order_in_file()
                return parse_date_and_clock(text, self._order)
        if form == "excel":
            time = spreadsheet_time(Decimal(text.replace(",", ".")))
            if time.clock_us < _EARLIEST_US:
                raise ValueError(EARLY_TIME)
            return time
        if form in UNITS_NS:
            number = int(text) if text.isdigit() else Decimal(text.replace(",", "."))
            time_us, rest_ns = divmod(counted_ns(number, form), 1000)
            self.has_nanoseconds |= bool(rest_ns)
            if time_us < _EARLIEST_US and form != "us":
                raise ValueError(EARLY_TIME)
            return Time(time_us, 0)
        if self._is_one_series and _MICROSECONDS.fullmatch(text):
            return Time(int(text), 0)
        raise _BareNumberError

    def _ask_for_unit(self, text: str, line: int) -> None:
        text = text.strip()
        whole = re.split("[.,]", text)[0]
        by_length = {5: "excel", 8: "%Y%m%d", 10: "s", 13: "ms", 14: "%Y%m%d%H%M%S", 16: "us"}
        likely = (by_length | {19: "ns"}).get(len(whole))
        self._doubts.add(
            f"the time {quoted(text)} is a bare number, which may be a date, or count days or"
            " milliseconds instead of seconds: add --time-format with s, ms, us, ns, excel or a"
            " pattern" + (f", probably --time-format {likely}" if likely else ""),
            "time_format",
            topic="--time-format",
            line=line,
        )

    def _order_in_file(self) -> str:
        """Returns the only order of day and month that fits all dates, or adds a doubt."""
        fitting = {"dmy": 0, "mdy": 0}
        example = (0, "")
        for block in self._table.blocks():
            texts = self._texts(block)
            for day in dict.fromkeys(date_in(each.strip()) for each in dict.fromkeys(texts)):
                readings = _readings(day)
                is_short = bool(readings) and not re.search(r"\d{4}", day)
                if len(readings) == 1 and not is_short:
                    fitting[next(iter(readings))] += 1
                if is_short or (len(set(readings.values())) > 1 and not example[0]):
                    example = next(
                        it for it in zip(block.lines, texts, strict=True) if day in it[1]
                    )
                if is_short:
                    return self._ask_for_order(
                        example, "has a year of two digits", "dmy, mdy or ymd"
                    )
        if all(fitting.values()):
            problem = "is among dates with the day first and others with the month first"
            return self._ask_for_order(example, problem, "dmy or mdy")
        if example[0] and not any(fitting.values()):
            problem = "may have the day or the month first"
            return self._ask_for_order(example, problem, "dmy or --time-format mdy")
        return "mdy" if fitting["mdy"] else "dmy"

    def _ask_for_order(self, example: tuple[int, str], problem: str, orders: str) -> str:
        subject = quoted(example[1]) if example[0] else "each time"
        self._doubts.add(
            f"{subject} {problem}: add --time-format {orders}", "time_format", line=example[0]
        )
        return "dmy"  # to find the other doubts

    def _need_zone(self, text: str, texts: Sequence[str], lines: Sequence[int]) -> None:
        self.has_local_times = True
        if self.is_utc_assumed and not self._is_one_series:
            advice = "add --zone, such as --zone Europe/Berlin or --zone UTC"
            line = lines[texts.index(text)]
            self._doubts.add(
                f"{quoted(text)} has no zone: {advice}", "zone", topic="--zone", line=line
            )

    def _place(self, local: dict[str, int], exact: dict[str, int]) -> dict[str, int]:
        """Adds local times to `exact`, and returns those that the clocks skip or repeat."""
        days = self._zone.steady_offsets(local.values())
        changing = {}
        for text, clock_us in local.items():
            if (offset_us := days[clock_us // DAY_US]) is None:
                offset_us, other_us = self._zone.offsets(clock_us)
                if offset_us != other_us:
                    changing[text] = clock_us
                    continue
            exact[text] = clock_us - offset_us
        return changing

    def _pass_of(self, line: int) -> int | None:
        if self._passes is None:
            hours = RepeatedHours(self._table.name)
            for block in self._table.blocks():
                texts = self._texts(block)
                _, local, _ = self._parsed(texts, block.lines)
                rows = block.only(keep) if not all(keep := [it in local for it in texts]) else block
                changing = self._place(local, {}).values()
                repeated = {it for it in changing if sub(*self._zone.offsets(it)) > 0}
                clocks_us = [local[each] for each in texts if each in local]
                hours.add(self._keys_of(rows), rows.lines, clocks_us, repeated)
            self._passes = hours.passes()
        return self._passes.get(line)


class _BareNumberError(Exception):
    """A time is a number of an unknown unit."""


def _readings(day: str) -> dict[str, int]:
    """Returns the valid readings of a date whose order is open."""
    readings: dict[str, int] = {}
    try:
        if day:
            parse_date(day, None)
    except UnknownOrderError:
        for order in ("dmy", "mdy") if re.search(r"\d{4}", day) else ORDERS:
            with suppress(ValueError):
                readings[order] = parse_date(day, order)
    except ValueError:
        pass
    return readings
