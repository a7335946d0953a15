"""Writes and reads the rows of an archive's samples.csv, a whole column at a time."""

import csv
import json
import re
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Any, Final

from twinledger.bulk.records import Position, SampleRun
from twinledger.core.inputs.cells import cell_text
from twinledger.core.inputs.dates import iso_times
from twinledger.core.inputs.durations import keep_days
from twinledger.core.inputs.times import microseconds, read_iso
from twinledger.core.inputs.values import json_value
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, CanonicalValue, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import MINUTE_US, SECOND_US
from twinledger.core.ledger.untrusted import excerpt

COLUMNS: Final = ("time", "twin", "series", "value")
_NUMBERS: Final = re.compile(r"[-+.0-9eE,]+")


def time_cells(times_us: Sequence[int]) -> list[str]:
    """Returns times as `Timestamp.isoformat` writes them, but several times as fast."""
    cells = []
    for minute, times in groupby(times_us, lambda time_us: time_us // MINUTE_US):
        start = Timestamp(minute * MINUTE_US).isoformat().removesuffix("00Z")
        for time_us in times:
            seconds, rest = divmod(time_us % MINUTE_US, SECOND_US)
            cells.append(f"{start}{seconds:02}.{rest:06}Z" if rest else f"{start}{seconds:02}Z")
    return cells


def rows_text(
    twin_id: str, series: str, times_us: Sequence[int], values: Sequence[CanonicalValue]
) -> str:
    """Returns the CSV lines of samples. Each value is JSON, whatever its neighbours are."""
    # Of all ids and paths, only a path that begins with a minus could pass for a formula.
    name = _quoted(json.dumps(series)) if series.startswith("-") else series
    cells = [_quoted(cell_text(value, among_numbers=True)) for value in values]
    return "".join(
        [
            f"{time},{twin_id},{name},{cell}\n"
            for time, cell in zip(time_cells(times_us), cells, strict=True)
        ]
    )


def _quoted(cell: str) -> str:
    return '"' + cell.replace('"', '""') + '"' if '"' in cell or "," in cell else cell


def runs_of(file: str, first_line: int, lines: Sequence[str]) -> Iterator[SampleRun]:
    """Yields the samples in `lines`, one run for each series.

    Raises:
        LedgerError: FILE_UNREADABLE, with the first line that is wrong.
    """
    try:
        twins, series, times_us, values = _columns(lines)
    except ValueError:
        for number, line in enumerate(lines, first_line):
            try:
                _columns([line])
            except ValueError as error:
                detail = f"{Position(file, number)}: {error}: {excerpt(line)}"
                raise LedgerError(Code.FILE_UNREADABLE, detail) from None
        raise
    runs: dict[tuple[str, str], SampleRun] = {}
    start = 0
    for key, rows in groupby(zip(twins, series, strict=True)):
        stop = start + len([*rows])
        if key not in runs:
            runs[key] = SampleRun(file, key[0], key[1].strip('"'), [], [], [], is_from_ledger=True)
            runs[key].has_typed_id = False
        run = runs[key]
        run.times_us += times_us[start:stop]
        run.values += values[start:stop]
        run.lines += range(first_line + start, first_line + stop)
        start = stop
    yield from runs.values()


def kept_runs_of(file: str, first_line: int, lines: Sequence[str]) -> Iterator[SampleRun]:
    """Yields the runs of samples in `lines` that each end with a retention."""
    for cell, alike in groupby(
        (line.rpartition(",") for line in lines), lambda row: row[2].strip()
    ):
        try:
            days = keep_days(cell)
        except LedgerError:
            detail = f"{Position(file, first_line)}: a retention is written like 30d or forever"
            raise LedgerError(Code.FILE_UNREADABLE, detail) from None
        rows = [row for row, _comma, _retention in alike]
        for run in runs_of(file, first_line, rows):
            run.keep_days = days
            yield run
        first_line += len(rows)


def _columns(lines: Sequence[str]) -> tuple[Sequence[str], Sequence[str], list[int], list[Any]]:
    """Returns the twins, series, times and values. Raises ValueError if any line is wrong."""
    flat: list[str] = []  # keeping a list for each row would occupy the garbage collector
    try:
        for row in csv.reader(lines, strict=True):
            if len(row) != len(COLUMNS):
                raise ValueError(f"a row has the cells {', '.join(COLUMNS)}")
            flat += row
    except csv.Error:
        raise ValueError("it is not a row of CSV") from None
    if len(flat) != len(lines) * len(COLUMNS):
        raise ValueError("a row takes one line")
    times, twins, series, cells = (flat[start :: len(COLUMNS)] for start in range(len(COLUMNS)))
    return twins, series, _times_us(times), _numbers(cells) or _values(cells)


def _times_us(cells: list[str]) -> list[int]:
    by_cell, has_zone = iso_times(cells) or ({}, False)
    try:
        return [by_cell[cell] if has_zone else microseconds(read_iso(cell)) for cell in cells]
    except LedgerError, ValueError:
        raise ValueError("a time is written like 2026-03-01T08:00:00Z") from None


def _numbers(cells: Sequence[str]) -> list[Any]:
    """Returns a column of ordinary numbers with one call of the parser; nothing for any other."""
    text = ",".join(cells)
    try:
        numbers: list[Any] = json.loads(f"[{text}]") if _NUMBERS.fullmatch(text) else []
    except ValueError:
        return []
    is_valid = len(numbers) == len(cells) and INT_MIN <= min(numbers) <= max(numbers) <= INT_MAX
    return numbers if is_valid else []


def _values(cells: Sequence[str]) -> list[Any]:
    # Each different text is read once: a series of states repeats a few words.
    values: dict[str, Any] = {}
    for cell in set(cells):
        try:
            values[cell] = (_numbers([cell]) or [json_value(cell)])[0]
        except LedgerError as error:
            raise ValueError(f"the value is not valid ({error.detail})") from None
    return [values[cell] for cell in cells]
