"""Finds the columns that hold the times of a table of samples."""

import re

from twinledger.exchange.questions import Doubts
from twinledger.exchange.tables.columns import Columns, is_from_mirror
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.table import Table, folded
from twinledger.exchange.tables.time_headers import TIME_HEADER
from twinledger.inputs.dates import CLOCK, date_in, looks_like_time


def take_times(
    table: Table, columns: Columns, mapping: TableMapping, doubts: Doubts, advice: str
) -> list[int]:
    """Returns the columns of the time or of its parts, or adds a doubt."""
    named = [each for each in columns.free if TIME_HEADER.fullmatch(folded(table.header[each]))]
    dates = columns.mostly(looks_like_time, columns.free)
    clocks = columns.mostly(CLOCK.fullmatch, columns.free)
    times = [each for each in dates if each in named] or dates or named
    if is_from_mirror(table):
        times = [0]
    elif not times and 0 in columns.free:
        has_format = mapping.time_format or not any(table.header)
        digits = re.compile(r"-?\d|.*\b\d{4}\b.*\d" if has_format else r"\d{8,}(\.\d+)?$")
        times = columns.mostly(digits.match, [0])
    if (
        len(times) == 1
        and dates
        and all(map(_is_day, filter(looks_like_time, columns.cells(times[0]))))
    ):
        # The time of day must not be taken for a series, or all samples would be at midnight.
        times += (
            [each for each in clocks if each in named]
            or clocks
            or [it for it in named if it not in times]
        )
        is_clear = len(times) == 1 or (len(times) == len(("date", "clock")) and times[1] in clocks)
    else:
        is_clear = len(times) == 1
    if not times:
        doubts.add(
            f"there is no time column among {table.labels(columns.free)}: add --time COL with"
            f" --time-format{advice}",
            "time time_format id",
        )
    elif not is_clear:
        doubts.add(
            f"the time may be in the columns {table.labels(times)}: add --time COL, or twice for a"
            " date and a time of day; if they belong to different values, also choose those with"
            f" --column COL{advice}",
            "time column id",
        )
        return []
    for each in times:
        columns.free.pop(each, None)
    return times


def _is_day(text: str) -> bool:
    return bool(re.fullmatch(r"([T ]00?:00(:00(\.0+)?)?)?", text.removeprefix(date_in(text))))
