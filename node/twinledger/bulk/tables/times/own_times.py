"""Tells which values belong to each of several columns of times."""

import re
from bisect import bisect
from collections.abc import Collection, Iterable
from typing import Final

from twinledger.bulk.questions import FileAnswer
from twinledger.bulk.tables.columns import Columns
from twinledger.bulk.tables.table import Table
from twinledger.bulk.tables.time_headers import (
    words,
)
from twinledger.bulk.tables.times.stated_zones import (
    stated_zone,
)
from twinledger.bulk.tables.times.time_columns import is_clock
from twinledger.bulk.tables.times.time_parts import (
    heading_of,
)
from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.ledger.patterns import lazy_pattern

_NUMBERING: Final = lazy_pattern(r"(.* )?(id|no|nr|index|row|record|scan)|")


def stem(header: str) -> str:
    """Returns a header without the digits and letters that tell "Time 1" from "Time B"."""
    text = words(header)
    return re.sub(r"\d|\b[a-z]\b| ", "", text) or re.sub(r"\d| [a-z]$| ", "", text)


def have_alike_headers(table: Table, indexes: Iterable[int]) -> bool:
    """Returns whether some columns have headers, all with one stem."""
    stems = {stem(table.header[index]) for index in indexes}
    return len(stems) == 1 and all(stems)


def side_of_values(
    table: Table, columns: Columns, times: list[list[int]], among: Iterable[int]
) -> str:
    """Returns "before" or "after" if each time has values on that side; else nothing.

    Measured numbers decide if they can, since a note or a row's number may stand at either end.
    """
    starts = [time[0] for time in times]
    values = {*among}.difference(*times)
    named = (value for value in values if not _NUMBERING.fullmatch(words(table.header[value])))
    for indexes in (columns.mostly(numeral_of, named), filter(columns.cells, values), values):
        sections = {bisect(starts, index) for index in indexes}
        if sections == {*range(len(starts))}:
            return "before"
        if sections >= {*range(1, len(starts) + 1)}:
            return "after"
    return ""


def own_answer(
    table: Table, times: list[list[int]], side: str, unused: Collection[int] = ()
) -> FileAnswer:
    """Returns the answer that imports all tables at once, each with its own times."""
    options = {"time": [f"{table.reference(time[0])}=own" for time in times]}
    if unused:
        options["ignore"] = [*map(table.reference, sorted(unused))]
    return FileAnswer(f"each has the times of the values {side} it", options)


def can_stack(table: Table, columns: Columns, times: list[list[int]]) -> bool:
    """Returns whether --time COL=own reads these times: whole or with a clock, and of one zone."""
    zones = {stated_zone([heading_of(table, index) for index in time]) for time in times}
    return len(zones) == 1 and all(
        time[1:] in ([], [time[0] + 1]) and columns.mostly(is_clock, time) == time[1:]
        for time in times
    )
