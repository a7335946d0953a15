"""Turns tables that stand side by side, each with its own times, into one long table."""

import re
from bisect import bisect
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import groupby, pairwise
from typing import Final, NamedTuple

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import Affixes
from twinledger.bulk.tables.columns import Columns, column_in
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.samples.sensors import SensorSearch
from twinledger.bulk.tables.table import Block, Row, Table, folded, listed
from twinledger.bulk.tables.time_headers import END_WORDS, TIME_HEADER, words
from twinledger.bulk.tables.times.intervals import METER, LongTable
from twinledger.bulk.tables.times.own_times import (
    have_alike_headers,
    own_answer,
    side_of_values,
)
from twinledger.bulk.tables.times.stated_zones import stated_zone
from twinledger.bulk.tables.times.time_columns import is_clock
from twinledger.bulk.tables.times.time_parts import MIDNIGHT, heading_of, time_option
from twinledger.core.inputs.cells import name_in, written
from twinledger.core.inputs.dates import looks_like_time
from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.ledger.errors import Code, LedgerError

_OF_ONE_TABLE: Final = frozenset(
    {"twin_column", "series", "series_column", "value_column", "quality", "good"}
)
_AFTER_TIME: Final = ("series", "value", "unit")


class _Values(NamedTuple):
    """A column of values, with the columns of its times and of its sensors' names."""

    column: int
    name: str
    unit: str | None
    times: Sequence[int]
    keys: Sequence[int]


def stacked(
    table: Table, first: Block, mapping: TableMapping, doubts: Doubts, one_series: str | None
) -> tuple[Table, TableMapping]:
    """Returns the long table with its options, or else its arguments.

    If the wanted values are all of one table, only the options change.

    Raises:
        LedgerError: BAD_REQUEST if --time COL=own does not fit; FILE_AMBIGUOUS.
    """
    options = [time_option(table, option) for option in mapping.time]
    own = sorted(
        {table.index(reference, "--time") for reference, marks in options if "own" in marks}
    )
    dated = [
        i
        for i, column in enumerate(first.columns)
        if column and looks_like_time(written(column[0]))
    ]
    if not own and (mapping.time or mapping.group_by or not dated[1:]):
        return table, mapping
    columns = Columns(table, first, mapping, doubts)
    times, left_out = _take_times(table, columns, own, dated)
    starts = [time[0] for time in times]
    zones = {stated_zone([heading_of(table, index) for index in time]) for time in times}
    needs_runs = len(zones) > 1 or one_series is not None or _OF_ONE_TABLE & mapping.given().keys()
    groups = [columns.take(reference, "--group-by") for reference in mapping.group_by]
    side = side_of_values(table, columns, times, columns.free)
    if not own and not _are_alike(table, columns, times):
        _ask_whose_times(table, times, "" if needs_runs else side, doubts)
        return table, mapping
    if not side:
        detail = f"{table.name}: not each of {table.labels(starts)} has values of its own beside it"
        raise LedgerError(Code.BAD_REQUEST, f"{detail}; give --time COL=own only for those that do")
    owners = _times_by_column(sorted([*columns.free, *groups]), times, side)
    wanted = table.find(mapping.value_column or one_series or "?")
    chosen = columns.take_chosen() or ({} if wanted is None else {wanted: ""})
    is_chosen = bool(chosen)
    names = columns.take_rest(chosen)
    times_of = {name: owners[name] for name in names}
    if is_chosen and len({time_columns[0] for time_columns in times_of.values()}) == 1:
        return table, replace(mapping, time=tuple(map(table.reference, times_of[min(names)])))
    if needs_runs:
        if not own:
            return table, mapping
        detail = f"{table.name}: these zones or options need a run for each column of times"
        raise LedgerError(Code.BAD_REQUEST, f"{detail}; choose its values with --column COL")
    shared = [group for group in groups if side != "before" and group < starts[0]]
    keys = {time[0]: [i for i in groups if owners[i] == time or i in shared] for time in times}
    declared = {*columns.typed(), *(names if is_chosen else ())}
    _check_sensors(table, first, columns, owners, keys, declared, doubts)
    renamed = {table.find(column_in(table, rename)[0]) for rename in mapping.rename}
    columns.check_names({i: name for i, name in names.items() if i not in renamed})
    doubts.stop_if_any()
    sentences = {
        f"each of the columns {{}} has the times of the values {side} it": starts,
        "each name in {} has series of its own": groups,
        **left_out,
    }
    notes = [text.format(table.labels(indexes)) for text, indexes in sentences.items() if indexes]
    values = [
        _Values(i, names[i], table.unit(i), time_columns, keys[time_columns[0]])
        for i, time_columns in times_of.items()
    ]
    header = [table.reference(starts[0]), *_AFTER_TIME]
    affixes: dict[str, Affixes] = {}
    long = LongTable.of(
        table, header, partial(_stack, values, affixes), times[0], notes + columns.notes
    )
    long.affixes = affixes
    return long, _long_mapping(table, mapping, header[0], names)


def _take_times(
    table: Table, columns: Columns, own: list[int], dated: list[int]
) -> tuple[list[list[int]], dict[str, list[int]]]:
    """Returns each table's columns of times, and the columns to leave out, by their note."""
    starts = own or [index for index in dated if index in columns.free]
    clocks = columns.mostly(is_clock, (start + 1 for start in starts if start + 1 in columns.free))
    ends = [end for end in _ends(table, columns, starts, clocks) if end not in own]
    starts = [start for start in starts if start not in ends]
    times = [[start, start + 1] if start + 1 in clocks else [start] for start in starts]
    counters = _counters(table, columns, starts)
    columns.free = dict.fromkeys(sorted({*columns.free} - {*starts, *clocks, *ends, *counters}))
    return times, {"row numbers left out: {}": counters, "ends of intervals left out: {}": ends}


def _times_by_column(indexes: list[int], times: list[list[int]], side: str) -> dict[int, list[int]]:
    """Gives each column the last time before it, or the next if values stand "before"."""
    starts = [time[0] for time in times]
    borders = starts[:-1] if side == "before" else starts[1:]
    return {index: times[bisect(borders, index)] for index in indexes}


def _stack(values: Sequence[_Values], affixes: dict[str, Affixes], block: Block) -> Block:
    """Returns a row for each value. A line without any becomes an empty row."""
    rows: list[Row] = []
    for column in values:
        times = _texts(block, column.times)
        series = _names(block, column.keys, column.name, affixes)
        cells = zip(block.lines, times, series, block.columns[column.column], strict=True)
        rows += [
            (line, (time, name, cell, column.unit))
            for line, time, name, cell in cells
            if time or written(cell)
        ]
    width = 1 + len(_AFTER_TIME)
    rows += [(line, [""] * width) for line in {*block.lines} - {line for line, _ in rows}]
    return Block.of(rows, width, block.misfits)._replace(remarks=block.remarks)


def _long_mapping(
    table: Table, mapping: TableMapping, time: str, names: Mapping[int, str]
) -> TableMapping:
    """Returns the options for the long table. Those that named a column now name its series."""

    def by_series(option: str) -> str:
        column, rest = column_in(table, option)
        index = table.find(column)
        return option if index is None else f"{names.get(index, column)}={rest}".removesuffix("=")

    is_local = any("local" in time_option(table, option)[1] for option in mapping.time)
    return replace(
        mapping,
        time=(f"{time}=local" if is_local else time,),
        series_column="series",
        value_column="value",
        column=(),
        group_by=(),
        ignore=(),
        rename=(),
        text=tuple(map(by_series, mapping.text)),
        number=tuple(map(by_series, mapping.number)),
        unit=tuple(map(by_series, mapping.unit)),
        convert=tuple(map(by_series, mapping.convert)),
    )


def _ends(
    table: Table, columns: Columns, starts: Sequence[int], clocks: Sequence[int]
) -> list[int]:
    """Returns the columns right after a time that hold the end of its interval."""
    after = [start + 1 + (start + 1 in clocks) for start in starts]
    named = [
        index
        for index in after
        if index in columns.free and END_WORDS.search(words(table.header[index]))
    ]
    ends = columns.mostly(lambda cell: looks_like_time(cell) or is_clock(cell), named)
    return ends + columns.mostly(is_clock, (end + 1 for end in ends if end + 1 in columns.free))


def _ask_whose_times(table: Table, times: list[list[int]], side: str, doubts: Doubts) -> None:
    """A single column called just "Time" is taken, and `other_times` compares the rest with it."""
    starts = [time[0] for time in times]
    named = [start for start in starts if TIME_HEADER.fullmatch(folded(table.header[start]))]
    if not (side and starts[1:] and have_alike_headers(table, starts)) or len(named) == 1:
        return
    first, *others = ([*map(table.reference, time)] for time in times)
    labels = listed(table.label(time_columns[0]) for time_columns in times)
    doubts.add(
        f"the time may be in the columns {labels}: add --time"
        f" COL=own for each if it has the times of the values {side} it, or else choose one with"
        " --time COL, and its values with --column COL",
        "time column ignore",
        answers=[
            own_answer(table, times, side),
            FileAnswer(
                f"all values are of the time in column {first[0]}",
                {"time": first, "ignore": [index for other in others for index in other]},
            ),
        ],
    )
    raise doubts.error()


def _check_sensors(
    table: Table,
    first: Block,
    columns: Columns,
    owners: Mapping[int, list[int]],
    keys: Mapping[int, list[int]],
    declared: set[int | None],
    doubts: Doubts,
) -> None:
    """Asks about columns that may name sensors. `keys` do so already, by their column of times."""
    own = [f"{table.reference(key)}=own" for key in keys]
    for time, indexes in groupby(owners, owners.__getitem__):
        values = [index for index in indexes if index not in keys[time[0]]]
        search = SensorSearch(table, columns, values, is_chosen=True, trusts_choice=False)
        sensors = search.find(first, time, keys[time[0]], declared)
        if names := list(map(table.reference, sensors.columns)):
            kind = "number" if sensors.are_numbers else "text"
            doubts.add(
                f"{table.labels(sensors.columns)} may say what each row measures: add --group-by"
                f" COL and --time COL=own for sensors, or --{kind} COL for values",
                f"group_by time {kind}",
                answers=[
                    FileAnswer("names of sensors", {"group_by": names, "time": own}),
                    FileAnswer("values, and all rows are of one sensor", {kind: names}),
                ],
            )
    doubts.stop_if_any()


def _names(block: Block, keys: Sequence[int], name: str, affixes: dict[str, Affixes]) -> list[str]:
    """Returns the series of each row, after the names of its sensor."""
    if not keys:
        return [name] * len(block.lines)
    sensors = ([f"{name_in(cell) or '-'}/" for cell in block.columns[key]] for key in keys)
    return [
        Affixes(parts, "", len(keys)).noted_in(affixes, name)
        for parts in zip(*sensors, strict=True)
    ]


def _texts(block: Block, time: Sequence[int]) -> list[str]:
    dates = list(map(written, block.columns[time[0]]))
    if len(time) == 1:
        return dates
    pairs = zip(dates, map(written, block.columns[time[1]]), strict=True)
    return [
        f"{MIDNIGHT.sub('', day[:100])} {clock or '?'}" if day else clock for day, clock in pairs
    ]


def _counters(table: Table, columns: Columns, starts: Sequence[int]) -> list[int]:
    """Returns the columns of row numbers, if each table begins with one."""
    before = [start - 1 for start in starts]
    if -1 in before or len({table.header[index] for index in before}) > 1:
        return []
    pairs = [pair for index in before for pair in pairwise(columns.cells(index))]
    counts = all(re.fullmatch(r"\d{2,20}", a + b) and int(b) - int(a) == 1 for a, b in pairs)
    return before if pairs and counts else []


def _are_alike(table: Table, columns: Columns, times: Sequence[Sequence[int]]) -> bool:
    """Returns whether numbers follow each time, and the times' headers have one pattern.

    A column such as "Time of maximum" says nothing about the values after it.
    """
    values = [index for index in columns.free if columns.cells(index)]
    starts = [time[0] for time in times]
    if not starts[1:] or {bisect(starts, value) - 1 for value in values} != {*range(len(starts))}:
        return False
    headers = list(map(words, table.header))
    if columns.mostly(numeral_of, values) != values or any(
        METER.fullmatch(headers[value]) or headers[value] == "id" for value in values
    ):
        return False
    if len({headers[start] for start in starts}) == 1:
        counts = Counter(bisect(starts, value) for value in values)
        return bool(headers[starts[0]]) and len({*counts.values()}) == 1
    widths = {b - a for a, b in pairwise([*starts, len(headers)])}
    if len(widths) > 1 or any(headers[start - 1] in headers[start].split() for start in starts[1:]):
        return False
    if have_alike_headers(table, starts):
        return True
    pairs = [({*headers[time[0]].split()}, {*headers[time[-1] + 1].split()}) for time in times]
    return all(a & b for a, b in pairs) and len({frozenset(a - b) for a, b in pairs}) == 1
