"""Asks whose times a column has, if values stand between it and the time that was chosen."""

import re
from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import groupby
from operator import sub

from twinledger.exchange.questions import Doubts, FileAnswer
from twinledger.exchange.tables.cells import written
from twinledger.exchange.tables.columns import Columns
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.table import Block, Table, first_block
from twinledger.exchange.tables.time_headers import names_time, part_named, words
from twinledger.exchange.tables.times.reader import TimeReader
from twinledger.exchange.tables.times.time_columns import can_stack, is_clock
from twinledger.exchange.tables.times.time_numbers import date_format
from twinledger.inputs.dates import looks_like_time
from twinledger.inputs.numerals import numeral_of
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.limits import HOUR_US, SECOND_US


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
    others = {*unused, *spare, *alike} - {*(values if is_chosen else ())}
    clocks = columns.mostly(is_clock, rest & {*others, *(it + 1 for it in others)})
    others.update(clocks)
    between = sorted(
        {*values, *columns.mostly(numeral_of, rest if is_chosen and others else ())} - others
    )
    if not others or not between:
        return
    places = sorted({*times, *others, *between})
    groups = [[*it] for is_value, it in groupby(places, {*between}.__contains__) if not is_value]
    rivals = []
    for group in (it for it in groups if {*it}.isdisjoint(times)):
        left, right = sorted((group[0], times[0]))
        may_follow = between[0] < left and group[0] in spare | alike
        if may_follow or right < max(values, default=0) or (is_chosen and left < times[0]):
            is_parts = group[0] in alike and part_named(table.header[group[0]])
            rivals.append(group if is_parts else group[: 1 + (group[0] + 1 in clocks)])
    if all(_agree(table, columns, mapping, times, it) for it in rivals):
        return

    def names(indexes: Collection[int]) -> list[str]:
        return list(map(table.reference, sorted(indexes)))

    tables = sorted([times, *rivals])
    starts = [it[0] for it in tables]
    kept = others.intersection(values)
    options = {"ignore": names(others - kept), "time": names(times if kept else ())}
    label = f"all values are of the time in {table.label(times[0])}"
    shared = FileAnswer(label, {name: it for name, it in options.items() if it})
    if can_stack(table, columns, tables):
        own = {"time": [f"{it}=own" for it in names(starts)]}
        own |= {"ignore": names(more)} if (more := others.difference(*tables)) else {}
        apart = [FileAnswer("each value is of the last time before it", own)]
    else:
        apart = [
            FileAnswer(
                f"only {table.labels(after)}, at the times before",
                {
                    "time": names([*times[:-1], *it] if it[0] in clocks else it),
                    "column": names(after),
                },
            )
            for it, end in zip(tables, [*starts[1:], len(table.header)], strict=True)
            if (after := [i for i in between if it[0] < i < end and i in values])
        ]
    doubts.add(
        f"each of the columns {table.labels(starts)} may hold the times of the values beside it:"
        " add --time COL=own for each, import one with --time COL and --column COL, or add"
        f" --ignore {table.label(rivals[0][0])}",
        "time column ignore",
        answers=[*apart, shared] if alike else [shared, *apart],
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


def _agree(
    table: Table, columns: Columns, mapping: TableMapping, times: list[int], other: list[int]
) -> bool:
    """Returns whether other columns repeat the time, its date or its clock in every row."""

    def texts(block: Block, indexes: Sequence[int]) -> list[str]:
        rows = zip(*(map(written, block.columns[it]) for it in indexes), strict=True)
        return [f" {' '.join(it).replace('T', ' ')} " for it in rows]

    def reader(indexes: list[int]) -> TimeReader:
        form = None if indexes[1:] else date_format("date", columns.cells(indexes[0]))
        options = replace(mapping, time=(), time_format=form or mapping.time_format)
        first = first_block(table)
        return TimeReader(
            table, first, indexes, options, Doubts(""), lambda it: [0] * len(it.lines)
        )

    if all(all(map(str.__contains__, texts(it, times), texts(it, other))) for it in table.blocks()):
        return True
    # Spreadsheet days are rounded.
    is_rounded = date_format("date", columns.cells(other[0])) == "excel"
    gaps_us: set[int] = set()
    allowed_us = range(-SECOND_US, SECOND_US + 1) if is_rounded else range(1)
    own, others = ({*words(table.header[it[0]]).split()} for it in (times, other))
    if own != others and own ^ others <= {"local", "lst", "utc", "gmt"}:
        allowed_us = range(-14 * HOUR_US, 14 * HOUR_US + 1, HOUR_US // 4)
    try:
        readers = reader(times), reader(other)
        for block in table.blocks():
            gaps_us.update(map(sub, *(it.read(block).times_us for it in readers)))
            if not all(it in allowed_us for it in gaps_us):
                return False
    except LedgerError:
        return False
    return is_rounded or {it - min(gaps_us) for it in gaps_us} <= {0, HOUR_US}
