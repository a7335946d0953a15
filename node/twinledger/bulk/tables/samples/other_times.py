"""Asks whose times a column has, if values stand between it and the time that was chosen."""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, partial
from itertools import groupby, pairwise
from operator import sub
from statistics import median
from typing import Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import advising
from twinledger.bulk.tables.columns import Columns
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import Block, Table, first_block
from twinledger.bulk.tables.time_headers import ELAPSED_WORDS, names_time, part_named, words
from twinledger.bulk.tables.times.own_times import (
    can_stack,
    own_answer,
    side_of_values,
    stem,
)
from twinledger.bulk.tables.times.reader import TimeReader
from twinledger.bulk.tables.times.time_columns import is_clock, lacks_seconds
from twinledger.bulk.tables.times.time_numbers import (
    PLAIN_NUMBER,
    date_format,
    nearly_all,
    number_in,
)
from twinledger.bulk.tables.times.time_parts import clock_of
from twinledger.bulk.tables.times.zones import Zone
from twinledger.core.inputs.cells import written
from twinledger.core.inputs.dates import clock_in, looks_like_time
from twinledger.core.inputs.findings import Weight
from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US, SECOND_US
from twinledger.core.ledger.patterns import lazy_pattern

_ROWS_MIN: Final = 10
_OF_EVENT: Final = lazy_pattern(
    r"\b(run\w*|up|down|on|off|idle|operating|total|remaining|cycle|lap|step|test|since|last|next"
    r"|max\w*|min\w*|peak|gust|hi|high|lo|low|sun\w*|moon\w*|of(?! day))\b"
)
"""Matches the header of a time that is itself a value."""
_OF_ACTIVITY: Final = lazy_pattern(
    r"\b(batch|process|engine|motor|(dis)?charge|exposure|cpu|phase|program|job|hold|dwell|soak"
    r"|(heat|cool|dry|mix|process|(dis)?charg)ing)\b"
)
"""Matches the header of a clock that may say how long something has run."""
_NEAR_ZERO_US: Final = 600 * SECOND_US
_DELAY_US_MAX: Final = 300 * SECOND_US
_OFFSET_US_MAX: Final = 14 * HOUR_US
_OTHER_CLOCK: Final = lazy_pattern(
    r"\b(server|host|pc|system|gateway|device|logger|rtc|plc|gps|ntp|local|solar|sent"
    r"|(receiv|creat|updat|upload|ingest|insert|arriv)\w*)\b"
)
"""Matches the header of a second clock for the same row, which need not agree with the first."""
_OF_MEASURING: Final = lazy_pattern(
    r"((measured|sampled|observed)( at| on)?|mess(zeit(punkt)?|datum)"
    r"|(measure(d|ment)|sampl(ed?|ing)|observation|reading) (date|(date ?)?time( ?stamp)?)"
    r"|(date|(date ?)?time) (measured|sampled|of (measurement|sampling|observation|reading)))"
    r"( utc| gmt| local)?"
)


def check_other_times(
    table: Table,
    columns: Columns,
    mapping: TableMapping,
    doubts: Doubts,
    times: list[int],
    values: Collection[int],
    unused: Collection[int],
) -> None:
    """Adds a doubt if the table may be several side by side, each with its own times."""
    is_chosen = bool(mapping.column or mapping.value_column)
    rest = {*range(len(table.header))} - {*times, *columns.ignored[: len(mapping.ignore)]}
    spare = {
        index for index in rest.intersection(columns.ignored) if not part_named(table.header[index])
    }
    alike: set[int] = set()
    rising: list[int] = []
    chosen = _ChosenTime(table, columns, mapping, times)
    if not mapping.time:
        alike = _like_times(table, columns, times, rest - columns.typed())
        rising = [
            index
            for index in sorted(rest - columns.typed() - alike)
            if _rises(table, columns, index)
        ]
        same_row = _second_clocks(table, columns, chosen, rising)
        rising = [
            index for index in rising if index not in same_row and not chosen.is_duration(index)
        ]
        numbers = columns.mostly(
            numeral_of, (index for index in rest if rising and index > max(times))
        )
        alike.update(
            index
            for index in rising
            if min(numbers, default=index) < index < max(values, default=0)
        )
        is_last = bool(values) and max(values) < min(times)
        leading = (rest - spare - columns.typed()) & {*range(min(values) if is_last else 0)}
        better = chosen.far_counts({*rising} - alike - spare, trusts_zone=False)
        better = better or [*filter(chosen.is_overruled_by, sorted(leading)[:2])]
        if rival := better[:1] or chosen.far_time_of_measuring(rest - columns.typed()):
            _ask_which_is_right(table, times, rival, doubts)
            return
    others = {*unused, *spare, *alike} - {*(values if is_chosen else ())}
    clocks = columns.mostly(is_clock, rest & {*others, *(other + 1 for other in others)})
    others.update(clocks)
    between = sorted(
        {*values, *columns.mostly(numeral_of, rest if is_chosen and others else ())} - others
    )
    if not others or not between:
        return
    ordered = sorted({*times, *others, *between})
    groups = [
        [*group] for is_value, group in groupby(ordered, {*between}.__contains__) if not is_value
    ]
    rivals = []
    for group in (group for group in groups if {*group}.isdisjoint(times)):
        left, right = sorted((group[0], times[0]))
        may_follow = between[0] < left and group[0] in spare | alike
        if may_follow or right < max(values, default=0) or (is_chosen and left < times[0]):
            is_parts = group[0] in alike and part_named(table.header[group[0]])
            rivals.append(group if is_parts else group[: 1 + (group[0] + 1 in clocks)])
    rivals = [
        rival for rival in rivals if rival[0] in alike or not _stands_still(columns, rival, times)
    ]
    if not rivals or chosen.agrees_with(rivals):
        return
    tables = sorted([times, *rivals])
    starts = [time_columns[0] for time_columns in tables]
    forms = {date_format("date", columns.cells(start)) for start in starts}
    side = side_of_values(table, columns, tables, between)
    if side and len(forms) == 1 and can_stack(table, columns, tables):
        answers = [own_answer(table, tables, side, others.difference(*tables))]
    else:
        answers = [*_single_answers(table, tables, times[:-1], clocks, {*values} - others)]
    are_tables = alike - {*rising}.intersection(clocks)  # a bare clock is rather a value
    answers.insert(len(answers) if are_tables else 0, _sharing_answer(table, times, others, values))
    _ask_whose_times(table, starts, rivals[0][0], answers, doubts)


def _stands_still(columns: Columns, other: list[int], times: list[int]) -> bool:
    """Returns whether columns stay the same while time passes, as the version 2.20.30 does."""
    own, others = ([*zip(*map(columns.cells, indexes), strict=False)] for indexes in (times, other))
    return len({*others}) == 1 and min(len(others), len({*own})) >= _ROWS_MIN


def _references(table: Table, indexes: Collection[int]) -> list[str]:
    return list(map(table.reference, sorted(indexes)))


def _sharing_answer(
    table: Table, times: list[int], others: set[int], values: Collection[int]
) -> FileAnswer:
    """Returns the answer that all values have the chosen time, and none of the `others`."""
    kept = others.intersection(values)
    options = {"ignore": sorted(others - kept), "time": times if kept else []}
    label = f"all values are of the time in {table.label(times[0])}"
    return FileAnswer(
        label, {name: _references(table, indexes) for name, indexes in options.items() if indexes}
    )


def _single_answers(
    table: Table, tables: list[list[int]], date: list[int], clocks: list[int], values: set[int]
) -> Iterator[FileAnswer]:
    """Yields for each table the answer that imports only it. A time of day borrows the `date`."""
    ends = [*(time_columns[0] for time_columns in tables[1:]), len(table.header)]
    for own, end in zip(tables, ends, strict=True):
        if after := sorted(value for value in values if own[0] < value < end):
            time = [*date, *own] if own[0] in clocks else own
            options = {"time": _references(table, time), "column": _references(table, after)}
            yield FileAnswer(f"only {table.labels(after)}, at the times before", options)


def _ask_whose_times(
    table: Table, starts: list[int], rival: int, answers: list[FileAnswer], doubts: Doubts
) -> None:
    doubts.add(
        f"each of the columns {table.labels(starts)} may hold the times of the values beside it:"
        " add --time COL=own for each, import one with --time COL and --column COL, or add"
        f" --ignore {table.label(rival)}",
        "time column ignore",
        answers=answers,
    )


def _like_times(table: Table, columns: Columns, times: list[int], among: set[int]) -> set[int]:
    """Returns the columns that repeat the time's headers, or count in the same way."""
    stems = [*map(stem, table.header)]
    wanted = {stems[time] for time in times} - {""}
    alike = {index for index in among if stems[index] in wanted}
    # Alone, "Min" or "T1" is a value.
    if not (times[1:] and wanted == {stems[index] for index in alike}):
        empty = {index for index in alike if not columns.cells(index) and stems[index] != "t"}
        alike = {
            *columns.mostly(lambda cell: looks_like_time(cell) or is_clock(cell), alike),
            *empty,
        }
    if form := date_format("date", columns.cells(times[0])):
        timely = (
            index for index in among if names_time(stems[index]) or names_time(table.header[index])
        )
        alike.update(index for index in timely if date_format("date", columns.cells(index)) == form)
    return alike


def _rises(table: Table, columns: Columns, index: int) -> bool:
    """Returns whether times of day or counts advance under a header that may name a row's time."""
    header = words(table.header[index])
    if not names_time(header) or _OF_EVENT.search(header) or ELAPSED_WORDS.search(header):
        return False
    cells = columns.cells(index)
    if (date_format(header, cells) or "").endswith("s"):
        numbers = [float(number_in(cell)) for cell in cells if PLAIN_NUMBER.fullmatch(cell)]
    else:
        numbers = [time.clock_us for time in map(clock_of, filter(is_clock, cells)) if time]
    ups = sum(a < b for a, b in pairwise(numbers))
    return ups > 0 and 4 * ups >= 3 * (len(cells) - 1)


def _second_clocks(
    table: Table, columns: Columns, chosen: "_ChosenTime", among: list[int]
) -> set[int]:
    """Returns the columns whose header names a second clock, with a note for each that disagrees.

    One that disagrees and shares a number with the next header may be another logger's instead.
    """
    clocks = {index for index in among if _OTHER_CLOCK.search(words(table.header[index]))}
    for index in chosen.far_counts(clocks, trusts_zone=True):
        own, *following = (re.findall(r"\d+", header) for header in table.header[index : index + 2])
        if own and own in following:
            clocks.remove(index)
        note = f"{table.label(index)} has other times; --time takes them instead"
        columns.notes.append(advising(note, "time", weight=Weight.NOTE))
    return clocks


def _ask_which_is_right(table: Table, times: list[int], rival: list[int], doubts: Doubts) -> None:
    doubts.add(
        f"the times in {table.labels(rival)} contradict those in {table.labels(times)}: add --time"
        " COL for the right ones",
        "time",
        answers=[
            FileAnswer(
                f"it is in {table.labels(indexes)}", {"time": [*map(table.reference, indexes)]}
            )
            for indexes in (rival, times)
        ],
    )


def _texts(block: Block, indexes: Sequence[int]) -> list[str]:
    rows = zip(*(map(written, block.columns[index]) for index in indexes), strict=True)
    return [f" {' '.join(row).replace('T', ' ')} " for row in rows]


class _ChosenTime:
    """Compares the chosen time with other columns. A pass through the file serves all of them."""

    def __init__(
        self, table: Table, columns: Columns, mapping: TableMapping, times: list[int]
    ) -> None:
        self._table = table
        self._columns = columns
        self._mapping = mapping
        self._times = times

    def far_counts(self, among: set[int], *, trusts_zone: bool) -> list[int]:
        """Returns the counts since 1970 that lie hours from a time with an offset, or a zone."""
        counts = among.difference(self._columns.mostly(is_clock, among))
        distant: set[int] = set()
        with suppress(LedgerError):  # the reader of samples reports it
            readers = {count: self._reader([count]) for count in counts}
            for block in self._table.blocks() if counts else ():
                own_us = self._own.read(block).times_us
                if self._own.is_utc_assumed if trusts_zone else self._own.has_local_times:
                    break
                for index in counts - distant:
                    pairs = zip(own_us, readers[index].read(block).times_us, strict=True)
                    far = [abs(a - b) > HOUR_US // 2 for a, b in pairs if a and b]
                    if 2 * sum(far) > len(far):
                        distant.add(index)
        return sorted(distant)

    def is_duration(self, index: int) -> bool:
        """Returns whether an activity's clock starts near zero, or keeps pace with the time."""
        is_named = _OF_ACTIVITY.search(words(self._table.header[index]))
        if not is_named or not self._columns.mostly(is_clock, [index]):
            return False
        clocks = [clock_of(written(cell)) for cell in self._first.columns[index]]
        if next((clock.clock_us for clock in clocks if clock), DAY_US) <= _NEAR_ZERO_US:
            return True
        gaps_us = [a - b.clock_us for a, b in zip(self._first_us, clocks, strict=False) if a and b]
        steady = [abs(a - b) <= SECOND_US for a, b in pairwise(gaps_us)]
        return 2 * sum(steady) > len(steady)  # it may pause, or begin again

    def is_overruled_by(self, index: int) -> bool:
        """Returns whether the rows begin with other times, and the chosen may date the export."""
        cells = self._columns.cells(index)
        header = words(self._table.header[index])
        own = [*zip(*map(self._columns.cells, self._times), strict=False)]
        return (
            not _OF_EVENT.search(header)
            and len({*cells}) >= max(2, len({*own}))
            and nearly_all(looks_like_time, cells)
            and self._is_long_after(index)
        )

    def far_time_of_measuring(self, among: set[int]) -> list[int]:
        """Returns the columns whose header says when a row was measured, if they disagree."""
        columns, own = self._columns, self._times
        named = [
            i
            for i, header in enumerate(self._table.header)
            if _OF_MEASURING.fullmatch(words(header))
        ]
        for index in sorted(among.intersection(named))[:2] if {*own}.isdisjoint(named) else ():
            cells = columns.cells(index)
            if not cells or not (date_format("date", cells) or nearly_all(looks_like_time, cells)):
                continue
            rival = [index, *columns.mostly(is_clock, among.intersection(named, [index + 1]))]
            # One time for all rows is rather the start of the measurement.
            is_fixed = len({*_texts(self._first, rival)}) == 1 < len({*self._first_us})
            if not is_fixed and self._is_far_from(rival):
                return rival
        return []

    def agrees_with(self, rivals: list[list[int]]) -> bool:
        """Returns whether all rivals repeat the time, its date or its clock in every row."""
        copies = rivals
        for block in self._table.blocks():
            own = _texts(block, self._times)
            copies = [
                copy
                for copy in copies
                if all(map(str.__contains__, own, _texts(block, copy), strict=False))
            ]
            if not copies:
                break
        copied = {copy[0] for copy in copies}
        try:
            checks = [self._check_of(rival) for rival in rivals if rival[0] not in copied]
            for block in self._table.blocks() if checks else ():
                own_us = self._own.read(block).times_us
                if not all(agrees(block, own_us) for agrees in checks):
                    return False
        except LedgerError:
            return False
        return True

    @cached_property
    def _first(self) -> Block:
        return first_block(self._table)

    @cached_property
    def _own(self) -> TimeReader:
        return self._reader(self._times)

    @cached_property
    def _first_us(self) -> list[int]:
        return self._first_times(self._times)

    def _first_times(self, times: list[int]) -> list[int]:
        try:
            return self._reader(times).read(self._first).times_us
        except LedgerError:
            return []

    def _reader(self, times: list[int]) -> TimeReader:
        form = None if times[1:] else date_format("date", self._columns.cells(times[0]))
        options = replace(self._mapping, time=(), time_format=form or self._mapping.time_format)
        return TimeReader(
            self._table,
            self._first,
            times,
            options,
            Doubts(""),
            lambda block: [0] * len(block.lines),
        )

    def _gaps_us(self, rival: list[int]) -> list[int]:
        pairs = zip(self._first_us, self._first_times(rival), strict=False)
        return [a - b for a, b in pairs if a and b] or [0]

    def _is_far_from(self, rival: list[int]) -> bool:
        """Returns whether most rows differ by more than a delay, a zone or a missing clock."""
        gaps_us = self._gaps_us(rival)
        half_hour_us = HOUR_US // 2
        gap_us = median(map(abs, gaps_us))
        if any(":" not in _texts(self._first, indexes)[0] for indexes in (self._times, rival)):
            return gap_us > DAY_US + _OFFSET_US_MAX
        delay_us = median(min(gap_us % half_hour_us, -gap_us % half_hour_us) for gap_us in gaps_us)
        return gap_us > (half_hour_us if delay_us > _DELAY_US_MAX else _OFFSET_US_MAX)

    def _is_long_after(self, index: int) -> bool:
        """Returns whether the chosen times are later by more than a zone or a short delay."""
        gaps_us = self._gaps_us([index])
        is_shift = all(abs(gap_us) <= DAY_US and not gap_us % (HOUR_US // 4) for gap_us in gaps_us)
        is_shift &= max(gaps_us) - min(gaps_us) in (0, HOUR_US)
        has_clock = clock_in(self._columns.cells(index)[0])
        return not is_shift and median(gaps_us) > (HOUR_US // 2 if has_clock else DAY_US)

    def _repeats_clock(self, other: int, block: Block, own_us: list[int]) -> bool:
        """Returns whether a column has each row's time of day: as written, in UTC or the zone."""
        zone = Zone(self._mapping.zone or self._mapping.profile_zone or "UTC")
        texts = (map(written, block.columns[index]) for index in (self._times[-1], other))
        for time_us, own, text in zip(own_us, *texts, strict=True):
            if (clock := clock_of(text)) and clock != (clock_of(own) or clock_of(clock_in(own))):
                gaps_us = (
                    time_us + offset_us - clock.clock_us
                    for offset_us in (0, *zone.offsets(time_us))
                )
                if all(SECOND_US <= gap_us % DAY_US <= DAY_US - SECOND_US for gap_us in gaps_us):
                    return False
        return True

    def _check_of(self, other: list[int]) -> Callable[[Block, list[int]], bool]:
        """Returns a test of whether a rival agrees so far, given the next block and its times."""
        columns, times = self._columns, self._times
        if columns.mostly(is_clock, other) == other:
            return partial(self._repeats_clock, other[0])
        # Spreadsheet days are rounded, and so is a spelled time beside a count.
        own_form, form = (
            date_format("date", columns.cells(indexes[0])) for indexes in (times, other)
        )
        margin_us = SECOND_US if form == "excel" or (form and not own_form) else 0
        if bool(form) != bool(own_form) and lacks_seconds(
            columns.cells((times if form else other)[0])
        ):
            margin_us = 60 * SECOND_US
        allowed_us = range(-margin_us, margin_us + 1)
        own, others = (
            {*words(self._table.header[indexes[0]]).split()} for indexes in (times, other)
        )
        if own != others and own ^ others <= {"local", "lst", "utc", "gmt"}:
            allowed_us = range(-_OFFSET_US_MAX, _OFFSET_US_MAX + 1, HOUR_US // 4)
        reader = self._reader(other)
        spelled, counted = (self._own, reader) if form else (reader, self._own)
        shifts_us: set[int] = set()

        def agrees(block: Block, own_us: list[int]) -> bool:
            gaps_us = {*map(sub, own_us, reader.read(block).times_us, strict=False)}
            if spelled.is_utc_assumed and not counted.has_local_times and (form or own_form):
                # Without the zone, only the minutes can be compared.
                gaps_us = {(gap_us + margin_us) % (HOUR_US // 4) - margin_us for gap_us in gaps_us}
            if not all(gap_us in allowed_us for gap_us in gaps_us):
                return False
            shifts_us.update(() if margin_us else gaps_us)
            return {shift_us - min(shifts_us) for shift_us in shifts_us} <= {0, HOUR_US}

        return agrees
