"""Asks whose times a column has, if values stand between it and the time that was chosen."""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from itertools import groupby, pairwise
from operator import sub
from statistics import median
from typing import Final

from twinledger.exchange.questions import Doubts, FileAnswer
from twinledger.exchange.records import advising
from twinledger.exchange.tables.cells import written
from twinledger.exchange.tables.columns import Columns
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.table import Block, Table, first_block
from twinledger.exchange.tables.time_headers import ELAPSED_WORDS, names_time, part_named, words
from twinledger.exchange.tables.times.reader import TimeReader
from twinledger.exchange.tables.times.time_columns import can_stack, is_clock, lacks_seconds
from twinledger.exchange.tables.times.time_numbers import (
    PLAIN_NUMBER,
    date_format,
    nearly_all,
    number_in,
)
from twinledger.exchange.tables.times.time_parts import clock_of
from twinledger.exchange.tables.times.zones import Zone
from twinledger.inputs.dates import clock_in, looks_like_time
from twinledger.inputs.findings import Weight
from twinledger.inputs.numerals import numeral_of
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.limits import DAY_US, HOUR_US, SECOND_US
from twinledger.ledger.patterns import lazy_pattern

_ROWS_MIN: Final = 10
_OF_EVENT: Final = lazy_pattern(
    r"\b(run\w*|up|down|on|off|idle|operating|total|remaining|cycle|lap|step|test|since|last|next"
    r"|max\w*|min\w*|peak|gust|hi|high|lo|low|sun\w*|moon\w*|of(?! day))\b"
)
"""Matches the header of a time that is itself a value."""
_OTHER_CLOCK: Final = lazy_pattern(
    r"\b(server|host|pc|system|gateway|device|logger|rtc|plc|gps|ntp|local|solar|sent"
    r"|(receiv|creat|updat|upload|ingest|insert|arriv)\w*)\b"
)
"""Matches the header of a second clock for the same row, which need not agree with the first."""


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
    spare = {it for it in rest.intersection(columns.ignored) if not part_named(table.header[it])}
    alike: set[int] = set()
    if not mapping.time:
        alike = _like_times(table, columns, times, rest - columns.typed())
        rising = [it for it in sorted(rest - columns.typed() - alike) if _rises(table, columns, it)]
        rising = [it for it in rising if not _is_other_clock(table, columns, mapping, times, it)]
        numbers = columns.mostly(numeral_of, (it for it in rest if rising and it > max(times)))
        alike.update(it for it in rising if min(numbers, default=it) < it < max(values, default=0))
        is_last = bool(values) and max(values) < min(times)
        leading = (rest - spare - columns.typed()) & {*range(min(values) if is_last else 0)}
        checks = [(_contradicts, it) for it in sorted({*rising} - alike - spare)]
        checks += [(_is_overruled, it) for it in sorted(leading)[:2]]
        for disagrees, index in checks:
            if disagrees(table, columns, mapping, times, index):
                _ask_which_is_right(table, times, index, doubts)
                return
    others = {*unused, *spare, *alike} - {*(values if is_chosen else ())}
    clocks = columns.mostly(is_clock, rest & {*others, *(it + 1 for it in others)})
    others.update(clocks)
    between = sorted(
        {*values, *columns.mostly(numeral_of, rest if is_chosen and others else ())} - others
    )
    if not others or not between:
        return
    ordered = sorted({*times, *others, *between})
    groups = [[*it] for is_value, it in groupby(ordered, {*between}.__contains__) if not is_value]
    rivals = []
    for group in (it for it in groups if {*it}.isdisjoint(times)):
        left, right = sorted((group[0], times[0]))
        may_follow = between[0] < left and group[0] in spare | alike
        if may_follow or right < max(values, default=0) or (is_chosen and left < times[0]):
            is_parts = group[0] in alike and part_named(table.header[group[0]])
            rivals.append(group if is_parts else group[: 1 + (group[0] + 1 in clocks)])
    rivals = [it for it in rivals if it[0] in alike or not _stands_still(columns, it, times)]
    if all(_agree(table, columns, mapping, times, it) for it in rivals):
        return
    tables = sorted([times, *rivals])
    starts = [it[0] for it in tables]
    forms = {date_format("date", columns.cells(it)) for it in starts}
    if len(forms) == 1 and can_stack(table, columns, tables):
        answers = [_stacking_answer(table, tables, others)]
    else:
        answers = [*_single_answers(table, tables, times[:-1], clocks, {*values} - others)]
    answers.insert(len(answers) if alike else 0, _sharing_answer(table, times, others, values))
    _ask_whose_times(table, starts, rivals[0][0], answers, doubts)


def _stands_still(columns: Columns, other: list[int], times: list[int]) -> bool:
    """Returns whether columns stay the same while time passes, as the version 2.20.30 does."""
    own, others = ([*zip(*map(columns.cells, it), strict=False)] for it in (times, other))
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
    return FileAnswer(label, {name: _references(table, it) for name, it in options.items() if it})


def _stacking_answer(table: Table, tables: list[list[int]], others: set[int]) -> FileAnswer:
    """Returns the answer that imports all tables at once, each with its own times."""
    options = {"time": [f"{table.reference(it[0])}=own" for it in tables]}
    if unused := others.difference(*tables):
        options["ignore"] = _references(table, unused)
    return FileAnswer("each value is of the last time before it", options)


def _single_answers(
    table: Table, tables: list[list[int]], date: list[int], clocks: list[int], values: set[int]
) -> Iterator[FileAnswer]:
    """Yields for each table the answer that imports only it. A time of day borrows the `date`."""
    ends = [*(it[0] for it in tables[1:]), len(table.header)]
    for own, end in zip(tables, ends, strict=True):
        if after := sorted(it for it in values if own[0] < it < end):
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
    stems = [re.sub(r"\d| [a-z]$| ", "", words(it)) for it in table.header]
    wanted = {stems[it] for it in times} - {""}
    alike = {it for it in among if stems[it] in wanted}
    # Alone, "Min" or "T1" is a value.
    if not (times[1:] and wanted == {stems[it] for it in alike}):
        empty = {it for it in alike if not columns.cells(it) and stems[it] != "t"}
        alike = {*columns.mostly(lambda it: looks_like_time(it) or is_clock(it), alike), *empty}
    if form := date_format("date", columns.cells(times[0])):
        timely = (it for it in among if names_time(stems[it]) or names_time(table.header[it]))
        alike.update(it for it in timely if date_format("date", columns.cells(it)) == form)
    return alike


def _rises(table: Table, columns: Columns, index: int) -> bool:
    """Returns whether times of day or counts advance under a header that may name a row's time."""
    header = words(table.header[index])
    if not names_time(header) or _OF_EVENT.search(header) or ELAPSED_WORDS.search(header):
        return False
    cells = columns.cells(index)
    if (date_format(header, cells) or "").endswith("s"):
        numbers = [float(number_in(it)) for it in cells if PLAIN_NUMBER.fullmatch(it)]
    else:
        numbers = [it.clock_us for it in map(clock_of, filter(is_clock, cells)) if it]
    ups = sum(a < b for a, b in pairwise(numbers))
    return ups > 0 and 4 * ups >= 3 * (len(cells) - 1)


def _reader(table: Table, columns: Columns, mapping: TableMapping, times: list[int]) -> TimeReader:
    form = None if times[1:] else date_format("date", columns.cells(times[0]))
    options = replace(mapping, time=(), time_format=form or mapping.time_format)
    first = first_block(table)
    return TimeReader(table, first, times, options, Doubts(""), lambda it: [0] * len(it.lines))


def _contradicts(
    table: Table, columns: Columns, mapping: TableMapping, times: list[int], index: int
) -> bool:
    """Returns whether a count since 1970 lies hours from a time that has its own offset."""
    if columns.mostly(is_clock, [index]):
        return False
    readers = [_reader(table, columns, mapping, it) for it in (times, [index])]
    for block in table.blocks():
        pairs = zip(*(it.read(block).times_us for it in readers), strict=True)
        far = [abs(a - b) > HOUR_US // 2 for a, b in pairs if a and b]
        if readers[0].has_local_times or 2 * sum(far) > len(far):
            return not readers[0].has_local_times
    return False


def _is_overruled(
    table: Table, columns: Columns, mapping: TableMapping, times: list[int], index: int
) -> bool:
    """Returns whether the rows begin with other times, and the chosen ones may date the export."""
    cells, header = columns.cells(index), words(table.header[index])
    own = [*zip(*map(columns.cells, times), strict=False)]
    return (
        not _OF_EVENT.search(header)
        and len({*cells}) >= max(2, len({*own}))
        and nearly_all(looks_like_time, cells)
        and _are_far_apart(table, columns, mapping, times, index)
    )


def _are_far_apart(
    table: Table, columns: Columns, mapping: TableMapping, times: list[int], index: int
) -> bool:
    """Returns whether the chosen times are later by more than a zone or a short delay."""
    first = first_block(table)
    try:
        both = [
            _reader(table, columns, mapping, it).read(first).times_us for it in (times, [index])
        ]
    except LedgerError:
        return False
    gaps_us = [a - b for a, b in zip(*both, strict=True) if a and b] or [0]
    is_shift = max(map(abs, gaps_us)) <= DAY_US and not any(it % (HOUR_US // 4) for it in gaps_us)
    is_shift &= max(gaps_us) - min(gaps_us) in (0, HOUR_US)
    has_clock = clock_in(columns.cells(index)[0])
    return not is_shift and median(gaps_us) > (HOUR_US // 2 if has_clock else DAY_US)


def _is_other_clock(
    table: Table, columns: Columns, mapping: TableMapping, times: list[int], index: int
) -> bool:
    """Returns whether a header names a second clock, and adds a note if that disagrees."""
    is_other = bool(_OTHER_CLOCK.search(words(table.header[index])))
    if is_other and _contradicts(table, columns, mapping, times, index):
        note = f"{table.label(index)} has other times; --time takes them instead"
        columns.notes.append(advising(note, "time", weight=Weight.NOTE))
    return is_other


def _ask_which_is_right(table: Table, times: list[int], index: int, doubts: Doubts) -> None:
    doubts.add(
        f"the times in {table.label(index)} contradict those in {table.labels(times)}: add --time"
        " COL for the right ones",
        "time",
        answers=[
            FileAnswer(f"it is in {table.labels(it)}", {"time": [*map(table.reference, it)]})
            for it in ([index], times)
        ],
    )


def _repeats_clock(
    table: Table, reader: TimeReader, mapping: TableMapping, time: int, other: int
) -> bool:
    """Returns whether a column has each row's time of day: as written, in UTC or in the zone."""
    zone = Zone(mapping.zone or "UTC")
    for block in table.blocks():
        texts = (map(written, block.columns[it]) for it in (time, other))
        for time_us, own, text in zip(reader.read(block).times_us, *texts, strict=True):
            if (clock := clock_of(text)) and clock != (clock_of(own) or clock_of(clock_in(own))):
                gaps_us = (time_us + it - clock.clock_us for it in (0, *zone.offsets(time_us)))
                if all(SECOND_US <= it % DAY_US <= DAY_US - SECOND_US for it in gaps_us):
                    return False
    return True


def _agree(
    table: Table, columns: Columns, mapping: TableMapping, times: list[int], other: list[int]
) -> bool:
    """Returns whether other columns repeat the time, its date or its clock in every row."""

    def texts(block: Block, indexes: Sequence[int]) -> list[str]:
        rows = zip(*(map(written, block.columns[it]) for it in indexes), strict=True)
        return [f" {' '.join(it).replace('T', ' ')} " for it in rows]

    if all(all(map(str.__contains__, texts(it, times), texts(it, other))) for it in table.blocks()):
        return True
    # Spreadsheet days are rounded, and so is a spelled time beside a count.
    own_form, form = (date_format("date", columns.cells(it[0])) for it in (times, other))
    is_rounded = form == "excel" or bool(form and not own_form)
    gaps_us: set[int] = set()
    margin_us = SECOND_US * is_rounded
    if bool(form) != bool(own_form) and lacks_seconds(columns.cells((times if form else other)[0])):
        is_rounded, margin_us = True, 60 * SECOND_US
    allowed_us = range(-margin_us, margin_us + 1)
    own, others = ({*words(table.header[it[0]]).split()} for it in (times, other))
    if own != others and own ^ others <= {"local", "lst", "utc", "gmt"}:
        allowed_us = range(-14 * HOUR_US, 14 * HOUR_US + 1, HOUR_US // 4)
    try:
        readers = [_reader(table, columns, mapping, it) for it in (times, other)]
        if columns.mostly(is_clock, other) == other:
            return _repeats_clock(table, readers[0], mapping, times[-1], other[0])
        for block in table.blocks():
            gaps_us.update(map(sub, *(it.read(block).times_us for it in readers)))
            spelled, counted = readers if form else readers[::-1]
            if spelled.is_utc_assumed and not counted.has_local_times and (form or own_form):
                # Without the zone, only the minutes can be compared.
                gaps_us = {(it + margin_us) % (HOUR_US // 4) - margin_us for it in gaps_us}
            if not all(it in allowed_us for it in gaps_us):
                return False
    except LedgerError:
        return False
    return is_rounded or {it - min(gaps_us) for it in gaps_us} <= {0, HOUR_US}
