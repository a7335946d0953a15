"""Reads the columns of times of a table of samples."""

import re
from collections.abc import Callable, Hashable, Iterable, Sequence
from decimal import Decimal
from itertools import repeat
from operator import sub
from typing import Final, NamedTuple

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import advising
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import Block, Table, argument, quoted
from twinledger.bulk.tables.time_headers import END_WORDS, words
from twinledger.bulk.tables.times.date_order import FIRST, find_order
from twinledger.bulk.tables.times.elapsed import ask_for_start
from twinledger.bulk.tables.times.intervals import LongTable
from twinledger.bulk.tables.times.local_clocks import LocalClocks
from twinledger.bulk.tables.times.midnights import Midnights
from twinledger.bulk.tables.times.stated_zones import NAME_AFTER_TIME
from twinledger.bulk.tables.times.time_numbers import likely_formats
from twinledger.bulk.tables.times.time_parts import (
    NEXT_DAY,
    NO_DATE,
    ODD_DAY,
    TimeParts,
    clock_of,
    heading_of,
)
from twinledger.bulk.tables.times.zones import RepeatedHours, offset_name
from twinledger.core.inputs.cells import GAPS_AMONG_NUMBERS, written
from twinledger.core.inputs.dates import (
    CALENDAR_US,
    ORDERS,
    UnknownOrderError,
    check_pattern,
    clock_in,
    iso_times,
    looks_like_time,
    parse_date_and_clock,
    patterned_time,
    spreadsheet_time,
)
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.inputs.times import SECONDS_OR_MILLISECONDS, UNITS_NS, Time, counted_ns
from twinledger.core.ledger.limits import DAY_US, HOUR_US, SECOND_US
from twinledger.core.ledger.patterns import lazy_pattern

NO_TIME: Final = advising(
    "times that cannot be read; --time-format takes their pattern", "time_format"
)
EMPTY_TIME: Final = "rows without a time"
NO_DAY: Final = "rows whose date is not certain; write it into each of them"
NO_CLOCK: Final = "rows with something else in place of the time of day"
SKIPPED_TIME: Final = advising("times that the clocks skipped in spring; check --zone", "zone")
REPEATED_TIME: Final = advising(
    "times in the hour that autumn repeats, where the order of the rows does not tell which of the"
    " two is meant; add the offset to them, or give --zone an offset if the clock never changes",
    "zone",
)
BEYOND_DAY: Final = advising("intervals after the end of their day; check --zone", "zone")
EARLY_TIME: Final = advising(
    "numbers that give a time before 1973; check --time-format, or import them with --start",
    "time_format start",
)

_NUMBER: Final = lazy_pattern(r"-?\d{1,20}([.,]\d{1,20})?([eE]\+?\d\d?)?", re.ASCII)
_MICROSECONDS: Final = lazy_pattern(r"[1-9]\d{14,15}", re.ASCII)
"""From 1973 to 2286. No other unit and no compact date gives a likely time with these digits."""
_NAME: Final = lazy_pattern(r"\d{8,}|[^\W\d].*")
_NEIGHBOURS: Final = 20
_CHARACTERS_MAX: Final = 200
_SETBACK_US: Final = range(9 * HOUR_US, DAY_US)
_SPRINGS_MAX: Final = 50
_EARLIEST_US: Final = 10**14
_NANOSECONDS: Final = lazy_pattern(r":\d\d[.,]\d{6}0*[1-9]")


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
        first: Block,
        columns: Sequence[int],
        mapping: TableMapping,
        doubts: Doubts,
        keys_of: Callable[[Block], Iterable[Hashable]],
        *,
        values: Iterable[int] = (),
        is_one_series: bool = False,
    ) -> None:
        """Prepares to read the columns of times. `keys_of` names the series of a block's rows.

        `first` is the table's first block, and `values` are its columns of values.
        With `is_one_series`, long numbers are microseconds.
        """
        self._table = table
        self._columns = columns
        self._doubts = doubts
        self._keys_of = keys_of
        if mapping.time_format not in (None, "excel", *ORDERS, *UNITS_NS):
            check_pattern(mapping.time_format or "")
        self._parts = parts = TimeParts(table, first, columns, mapping, doubts)
        self._format = parts.format
        self._values = list(values)
        self._order = self._format if self._format in ORDERS else None
        self._order_reason = ""
        if len(columns) == 1 and not (self._format or parts.has_numbers or is_one_series):
            ask_for_start(table, first, columns[0], doubts)
        self._is_one_series = is_one_series
        self._clocks = LocalClocks(table, first, columns, mapping, doubts)
        self._zone = self._clocks.zone
        self._passes: dict[Hashable, int] | None = None
        self._open_causes: dict[Hashable, str] = {}
        self._pairs_cause = ""
        self._is_started = bool(mapping.start)
        self._setback = ""
        self._midnight_ends_day = parts.is_marked("end")
        is_open = parts.clock_columns and not (parts.is_marked("start") or parts.is_marked("end"))
        self._midnights = Midnights(parts, doubts) if is_open else None
        self.has_local_times = self.has_nanoseconds = self._has_exact_times = False

    @property
    def is_utc_assumed(self) -> bool:
        """Whether a time was read as UTC although nothing says so."""
        return self.has_local_times and not self._clocks.is_known

    @property
    def is_profile_zone_used(self) -> bool:
        """Whether a time was read in the zone of the profile."""
        return self.has_local_times and self._clocks.is_of_profile

    def remarks(self) -> list[str]:
        """Returns how the times were read so far, as parts of a sentence."""
        order = [FIRST.get(self._order or "", ""), self._order_reason]
        remarks = [*self._parts.remarks, *filter(None, order), *self._clocks.abbreviations]
        if self._midnight_ends_day:
            remarks.append("00:00 ends its day")
        if self.has_local_times and not self.is_utc_assumed:
            remarks += self._clocks.remarks()
        elif self._clocks.is_given and self._has_exact_times and not self._is_started:
            remarks.append("times have their own offset, so --zone is not used for them")
        return remarks

    def notes(self) -> list[str]:
        """Returns what else the user should know, as sentences."""
        cut = ["times are cut to whole microseconds"] if self.has_nanoseconds else []
        return [*cut, *self._clocks.warnings, *filter(None, [self._setback])]

    def is_padding(self, block: Block, index: int, cause: str) -> bool:
        """Returns whether a row without a time has at most a date, or only fills up its day."""
        if cause not in (SKIPPED_TIME, REPEATED_TIME, BEYOND_DAY, self._pairs_cause):
            clocks = self._parts.clock_columns
            dates = {*self._columns} - {*clocks} if clocks else ()
            cells_at = enumerate(map(written, block.row(index)[1]))
            return all(not cell or (i in dates and looks_like_time(cell)) for i, cell in cells_at)
        cells = self._readings(block, index)
        zeros = "0.," if cause is BEYOND_DAY else ""
        return all(cell.strip(zeros) in GAPS_AMONG_NUMBERS for cell in cells)

    def _readings(self, block: Block, index: int) -> list[str]:
        """Returns a row's values, without its end and the names that its neighbours have too."""
        near = slice(max(0, index - _NEIGHBOURS), index + _NEIGHBOURS)
        cells = {value: written(block.columns[value][index]).lower() for value in self._values}
        names = {
            column
            for column, cell in cells.items()
            if clock_of(cell)
            or (_NAME.fullmatch(cell) and len({*block.columns[column][near]}) == 1)
        }
        return [cell for column, cell in cells.items() if column not in names] or [*cells.values()]

    def read(self, block: Block) -> Times:
        """Returns the times of a block's rows."""
        times = self._times_of(block)
        if self._midnights:
            self._midnights.check(block, self._keys_of(block), times.times_us)
        if not self._setback and times.times_us != sorted(times.times_us):
            self._check_setback(block, times.times_us)
        return times

    def _check_setback(self, block: Block, times_us: Sequence[int]) -> None:
        """Warns if a series' rising times go back as they do without PM, or with a stale date."""
        if not any(
            map(_SETBACK_US.__contains__, set(map(sub, times_us, times_us[1:], strict=False)))
        ):
            return
        previous: dict[Hashable, tuple[int, int]] = {}
        for line, key, time_us in zip(block.lines, self._keys_of(block), times_us, strict=True):
            before_us, last_us = previous.get(key, (0, 0))
            if 0 < before_us < last_us and last_us - time_us in _SETBACK_US:
                sentence = (
                    f"the time goes back by {round((last_us - time_us) / HOUR_US)} hours at line"
                    f" {line}, and is taken as written; check that no PM or new date is missing"
                )
                self._setback = advising(sentence, "time", weight=Weight.WARN)
                return
            previous[key] = last_us, time_us

    def _times_of(self, block: Block) -> Times:
        texts = self._parts.texts(block)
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
        for index, (text, key) in enumerate(zip(texts, self._keys_of(block), strict=True)):
            if text in causes:
                times.faults[index] = self._fault(block, index, causes[text], text)
            elif text in changing:
                offsets = self._zone.offsets(changing[text])
                if offsets[0] < offsets[1]:
                    times.faults[index] = SKIPPED_TIME, text
                elif (which := self._pass_of(block.lines[index], key)) is None:
                    cause = self._open_causes.get((block.lines[index], key), REPEATED_TIME)
                    times.faults[index] = cause, text
                else:
                    times.times_us[index] = changing[text] - offsets[which]
        if changing and not self._parts.is_marked("local"):
            self._check_spring(block, [local.get(text) for text in texts], times)
        return times

    def _fault(self, block: Block, index: int, cause: str, text: str) -> tuple[str, str]:
        """Returns the cause and the cell of a row without a time, which no pattern may cure."""
        if not any(written(block.columns[column][index]) for column in self._columns):
            return EMPTY_TIME, ""
        if clock_of(text.strip()):
            return NO_DAY, text
        for column in self._parts.clock_columns[:1] if cause is NO_TIME else ():
            cell = written(block.columns[column][index])
            if not cell:
                return EMPTY_TIME, ""
            if cell[:3].isalpha() or looks_like_time(NO_DATE.sub("", cell)):
                return NO_CLOCK, cell
        return cause, text

    def _check_spring(self, block: Block, clocks_us: Sequence[int | None], times: Times) -> None:
        """Adds a doubt if readings run through a skipped hour: all summer would be an hour off."""
        skipped = {
            clocks_us[index] or 0: index
            for index, (cause, _) in times.faults.items()
            if cause is SKIPPED_TIME and any(map(numeral_of, self._readings(block, index)))
        }
        firsts_us = {
            clock_us // DAY_US: clock_us for clock_us in sorted(skipped, reverse=True)
        }.values()
        for first_us in sorted(firsts_us)[:_SPRINGS_MAX]:
            self._check_skipped_hour(block, clocks_us, times, skipped, first_us)

    def _check_skipped_hour(
        self,
        block: Block,
        clocks_us: Sequence[int | None],
        times: Times,
        skipped: dict[int, int],
        first_us: int,
    ) -> None:
        near = {
            clock_us for clock_us in clocks_us if clock_us and abs(clock_us - first_us) <= HOUR_US
        }
        before_us, after_us = self._zone.offsets(first_us - 1)
        is_alone = len(near & skipped.keys()) == 1
        if (
            is_alone
            and before_us == after_us
            and any(0 < first_us - change_us < HOUR_US for change_us in near)
        ):
            # The last interval of winter ends at the very moment of the change.
            for index in [fault for fault in times.faults if clocks_us[fault] == first_us]:
                times.times_us[index] = first_us - before_us
                del times.faults[index]
        elif not is_alone or min(near) < first_us < max(near):
            offsets = list(map(offset_name, self._zone.offsets(first_us)))
            local = self._parts.option(self._columns[0], "local")
            local_options = " ".join(f"--time {argument(option)}" for option in local)
            self._doubts.add(
                f"the readings go on through the hour that {self._zone.name} skips, so this clock"
                f" does not change in spring: use --zone {offsets[0]} if it keeps standard time, or"
                f" add {local_options} if it does change",
                "zone time",
                topic="--zone",
                line=block.lines[skipped[first_us]],
                answers=[
                    FileAnswer("the clock keeps standard time all year", {"zone": offsets[0]}),
                    FileAnswer("the clock keeps summer time all year", {"zone": offsets[1]}),
                    FileAnswer("the clock changes, and these rows are wrong", {"time": local}),
                ],
            )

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
        has_asked = False
        for text in distinct:
            try:
                time = self._time(text.strip())
            except _BareNumberError:
                causes[text] = NO_TIME
                if not has_asked:
                    self._ask_for_unit(text, lines[texts.index(text)])
                has_asked = True
            except (ValueError, ArithmeticError) as error:
                causes[text] = next(
                    (finding for finding in (EARLY_TIME, BEYOND_DAY) if finding in error.args),
                    NO_TIME,
                )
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
            return self._spelled_time(text)
        if form == "excel":
            time = spreadsheet_time(Decimal(text.replace(",", ".")))
            if time.clock_us < _EARLIEST_US:
                raise ValueError(EARLY_TIME)
            return time
        if form in UNITS_NS:
            number = int(text) if text.isdigit() else Decimal(text.replace(",", "."))
            time_us, rest_ns = divmod(counted_ns(number, form), 1000)
            self.has_nanoseconds |= bool(rest_ns)
            if time_us < _EARLIEST_US and (form != "us" or time_us in SECONDS_OR_MILLISECONDS):
                raise ValueError(EARLY_TIME)
            return Time(time_us, 0)
        if self._is_one_series and _MICROSECONDS.fullmatch(text):
            return Time(int(text), 0)
        raise _BareNumberError

    def _spelled_time(self, text: str) -> Time:
        if ":" not in text[-3:] and len(text) < _CHARACTERS_MAX:
            if text.endswith(NEXT_DAY):
                return Time(self._spelled_time(text.removesuffix(NEXT_DAY)).clock_us + DAY_US)
            if odd := ODD_DAY.fullmatch(text):
                return self._time_on_odd_day(odd[1], odd[2], int(odd[3]), int(odd[4]))
            if named := NAME_AFTER_TIME.search(text):
                time = self._spelled_time(text[: named.start()] + (named[2] or ""))
                return self._clocks.named(time, named[1])
        try:
            return parse_date_and_clock(text, self._order)
        except UnknownOrderError:
            table = self._table
            headings = " ".join(heading_of(table, column) for column in self._columns)
            blocks = ((block.lines, self._parts.texts(block)) for block in table.blocks())
            self._order, self._order_reason = find_order(
                blocks, headings, table.titles, self._doubts
            )
            return parse_date_and_clock(text, self._order)

    def _time_on_odd_day(self, day: str, clock: str, minute: int, hours: int) -> Time:
        start_us = self._spelled_time(day).clock_us
        before_us, after_us = (
            self._zone.offsets(clock_us)[0] for clock_us in (start_us, start_us + DAY_US)
        )
        if DAY_US + before_us - after_us == hours * HOUR_US:
            self.has_local_times = True
            return Time(start_us + minute * 60 * SECOND_US, before_us)
        if clock.endswith("?"):
            raise ValueError(BEYOND_DAY)
        return self._spelled_time(f"{day} {clock}")

    def _ask_for_unit(self, text: str, line: int) -> None:
        text = text.strip()
        likely = likely_formats(text)
        self._doubts.add(
            f"the time {quoted(text)} is a bare number, which may be a date, or count days or"
            " milliseconds instead of seconds: add --time-format with s, ms, us, ns, excel or a"
            " pattern"
            + "".join(
                f", probably --time-format {time_format}" for time_format in list(likely)[:1]
            ),
            "time_format",
            topic="--time-format",
            line=line,
            answers=[
                FileAnswer(f"it is {time}", {"time_format": time_format})
                for time_format, time in likely.items()
            ]
            or [FileAnswer("its unit or pattern", {"time_format": "PATTERN"}, "PATTERN")],
        )

    def _need_zone(self, text: str, texts: Sequence[str], lines: Sequence[int]) -> None:
        self.has_local_times = True
        if self.is_utc_assumed:
            self._clocks.ask_for_zone(text, lines[texts.index(text)])

    def _place(self, local: dict[str, int], exact: dict[str, int]) -> dict[str, int]:
        """Adds local times to `exact`, and returns those that the clocks skip or repeat."""
        days = self._clocks.steady_offsets(local.values())
        changing = {}
        for text, clock_us in local.items():
            if (offset_us := days[clock_us // DAY_US]) is None:
                offset_us, other_us = self._zone.offsets(clock_us)
                if offset_us != other_us:
                    changing[text] = clock_us
                    continue
            exact[text] = clock_us - offset_us
        return changing

    def _pass_of(self, line: int, key: Hashable) -> int | None:
        if self._passes is None:
            hours = RepeatedHours(self._table.name)
            firsts = list[Hashable]()
            for block in self._table.blocks():
                texts = self._parts.texts(block)
                _, local, _ = self._parsed(texts, block.lines)
                rows = (
                    block.only(keep)
                    if not all(keep := [text in local for text in texts])
                    else block
                )
                changing = self._place(local, {}).values()
                repeated = {
                    clock_us for clock_us in changing if sub(*self._zone.offsets(clock_us)) > 0
                }
                clocks_us = [local[text] for text in texts if text in local]
                hours.add(self._keys_of(rows), rows.lines, clocks_us, repeated)
                firsts += self._ending_earlier(rows, clocks_us, repeated) if repeated else ()
            self._passes = hours.passes()
            if self._parts.is_marked("paired") or {*map(hours.paired.get, firsts)} == {0}:
                self._passes = hours.paired | self._passes
                self._parts.remarks.append(
                    "the pairs of the repeated hour are in the order of time"
                )
            elif not isinstance(self._table, LongTable):  # whose columns no option can name
                self._pairs_cause = self._cause_of_pairs()
                self._open_causes = dict.fromkeys(hours.paired, self._pairs_cause)
            if self._parts.is_marked("once"):
                self._passes = dict.fromkeys(hours.once, 0) | self._passes
                self._parts.remarks.append("a repeated hour that is written once is summer time")
            elif not isinstance(self._table, LongTable):
                option = self._parts.option(self._columns[-1], "once")
                time = "\n".join(option[self._table.has_added_column :])
                cause = Finding("", REPEATED_TIME, Weight.STOP, options="zone time", time=time)
                self._open_causes |= dict.fromkeys(hours.once, cause)
        return self._passes.get((line, key))

    def _cause_of_pairs(self) -> Finding:
        """Its field `time` has the values of --time that keep these rows, one in each line."""
        option = self._parts.option(self._columns[-1], "paired")[self._table.has_added_column :]
        text = (
            "times that come in pairs in the hour that autumn repeats; if each pair is in the order"
            f" of time, add {' '.join(f'--time {argument(value)}' for value in option)}"
        )
        return Finding("", text, Weight.STOP, options="time", time="\n".join(option))

    def _ending_earlier(
        self, rows: Block, clocks_us: Sequence[int], repeated: set[int]
    ) -> Iterable[Hashable]:
        """Yields the rows of an interval such as 02:45 to 02:00, which starts in summer time."""
        ends = [i for i, header in enumerate(self._table.header) if END_WORDS.search(words(header))]
        for index, (key, clock_us) in enumerate(zip(self._keys_of(rows), clocks_us, strict=True)):
            for column in ends if clock_us in repeated else ():
                cell = written(rows.columns[column][index])
                end = clock_of(cell) or clock_of(clock_in(cell))
                if end and 0 < clock_us % DAY_US - end.clock_us < HOUR_US:
                    yield rows.lines[index], key


class _BareNumberError(Exception):
    """A time is a number of an unknown unit."""
