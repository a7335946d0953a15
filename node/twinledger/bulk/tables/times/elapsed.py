"""Gives whole times to a table that has only elapsed times, times of day, or none at all."""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.columns import Columns
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import Block, Table, first_block, quoted
from twinledger.bulk.tables.time_headers import DATE_WORDS, ELAPSED_WORDS, part_named, words
from twinledger.bulk.tables.times.stated_zones import stated_zone
from twinledger.bulk.tables.times.time_choice import take_times
from twinledger.bulk.tables.times.time_columns import is_clock
from twinledger.bulk.tables.times.time_numbers import nearly_all, time_unit_in
from twinledger.bulk.tables.times.time_parts import (
    NO_DATE,
    clock_of,
    heading_of,
    time_option,
)
from twinledger.bulk.tables.times.titles import start_answers
from twinledger.bulk.tables.times.zones import Zone
from twinledger.core.inputs.cells import written
from twinledger.core.inputs.dates import (
    CALENDAR_US,
    check_pattern,
    looks_like_time,
    patterned_time,
)
from twinledger.core.inputs.times import MICROSECOND, UNITS_NS, WALL_EPOCH, Time, iso_time
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US, SECOND_US
from twinledger.core.ledger.patterns import lazy_pattern

_UNITS_NS: Final = UNITS_NS | {"min": 60 * 10**9, "h": HOUR_US * 1000, "d": DAY_US * 1000}
_NUMBER: Final = lazy_pattern(r"(?a)[-+]?(\d{1,20}([.,]\d{0,20})?|[.,]\d{1,20})([eE][-+]?\d{1,3})?")
_DURATION: Final = lazy_pattern(
    r"(?a)(?:(\d{1,4})(?: days?,? |d ?|[. ]))?(?:(\d{1,6}):)?(\d{1,4}):([0-5]\d(?:[.,]\d{1,9})?)"
)
_YEARLESS: Final = lazy_pattern(r"\d\d?([-/.])\d\d?(\.?) +\d\d?:\d\d(:\d\d)?")
_STEP: Final = lazy_pattern(r"(?a)(\d{1,9}(?:\.\d{1,9})?) ?(us|ms|s|m|min|h|d|Hz)")
_ELAPSED_MAX: Final = 30_000
"""A larger first number may be a date."""

_Reader = Callable[[int, str], Time]
"""Takes each row's line and cell in turn. It raises ValueError for one without a time."""


def ask_for_start(table: Table, first: Block, index: int, doubts: Doubts) -> None:
    """Adds a doubt if the only column of times lacks the date."""
    cells = _first_cells(first, index)
    header = heading_of(table, index)
    if not cells or looks_like_time(cells[0]):
        return
    formats: Sequence[str | None] = [None]
    if nearly_all(lambda cell: is_clock(cell) or _DURATION.fullmatch(cell), cells):
        problem, what = "has no date", "the first row's date, or the time from which it counts"
    elif match := _YEARLESS.fullmatch(cells[0]):
        problem, what = "has no year", "the first row's date"
        rest = f"{match[2]} %H:%M{':%S' if match[3] else ''}"
        formats = [f"%m{match[1]}%d{rest}", f"%d{match[1]}%m{rest}"][:: -1 if match[2] else 1]
    elif _NUMBER.fullmatch(cells[0]) and not DATE_WORDS.search(words(header)):
        unit = time_unit_in(header)
        if _number(cells[0]) > (10**8 if unit else _ELAPSED_MAX):
            return
        problem, what = "counts from an unknown start", "the time from which it counts"
        formats = [None] if unit else ["s", "ms", "min", "h"]
    else:
        return
    needs_clock = ":" not in cells[0] and part_named(header) != "hour"
    advice = "" if formats == [None] else f", and --time-format {' or '.join(map(quoted, formats))}"
    doubts.add(
        f"the time {quoted(cells[0])} {problem}: add --start with {what}{advice}",
        "start time_format",
        topic="--time-format",
        line=first.lines[0],
        answers=[
            answer._replace(
                label=answer.label + (f" (read as {form})" if form else ""),
                options={**answer.options, "time_format": form},
            )
            for answer in start_answers(table.titles, what, needs_clock=needs_clock)
            for form in formats
        ],
    )


def started(table: Table, mapping: TableMapping, doubts: Doubts) -> tuple[Table, TableMapping]:
    """Returns the table with the times that --start gives it, and its options.

    Raises:
        LedgerError: BAD_REQUEST if --start or --step does not fit; FILE_AMBIGUOUS.
    """
    if not (given := iso_time(mapping.start or "")) or Time.of(given).clock_us not in CALENDAR_US:
        detail = "--start takes a date or a time such as 2026-03-14T08:00"
        raise LedgerError(Code.BAD_REQUEST, detail if mapping.start else "--step needs --start")
    start = origin = Time.of(given)
    zone = mapping.zone or ("" if stated_zone(table.header, table.titles) else mapping.profile_zone)
    if start.offset_us is None and zone:  # elapsed time ignores a change of the clocks
        offsets_us = Zone(zone).offsets(start.clock_us)
        if offsets_us[0] != offsets_us[1]:
            choices = " or ".join(
                Time(start.clock_us, offset_us).isoformat() for offset_us in offsets_us
            )
            detail = f"the clocks of {zone} skip or repeat --start: write {choices}"
            raise LedgerError(Code.BAD_REQUEST, detail)
        origin = Time(start.clock_us, offsets_us[0])
    first = first_block(table)
    header = list(table.header)
    if mapping.step:
        index, step_ns = len(header), _step_ns(mapping.step)
        header.append("")
        note = f"the rows are {mapping.step} apart, from {mapping.start}"

        def reader() -> _Reader:  # a damaged or empty line takes its time too
            top = min(
                [*first.lines[:1], *(misfit_at for misfit_at, _ in first.misfits[:1])], default=0
            )
            return lambda line, _: _after(origin, (line - top) * step_ns)
    else:
        index = _time_column(table, first, mapping, doubts)
        note, reader = _column_reader(
            table, _first_cells(first, index), index, mapping, start, origin
        )

    def blocks() -> Iterator[Block]:
        read = reader()
        for block in table.blocks():
            columns = [*block.columns, [""] * len(block.lines)][: len(header)]
            cells = zip(block.lines, map(written, columns[index]), strict=True)
            columns[index] = [_text(read, line, cell) for line, cell in cells]
            yield block._replace(columns=columns)

    timed = replace(
        table,
        header=header,
        blocks=blocks,
        notes=[*table.notes, note],
        has_added_column=bool(mapping.step),
    )
    time = mapping.time if mapping.time and not mapping.step else (timed.reference(index),)
    return timed, replace(mapping, time=time, time_format=None)


def _first_cells(first: Block, index: int) -> list[str]:
    return list(filter(None, map(written, first.columns[index][:100])))


def _time_column(table: Table, first: Block, mapping: TableMapping, doubts: Doubts) -> int:
    times = [table.index(time_option(table, option)[0], "--time") for option in mapping.time]
    times = times or take_times(table, Columns(table, first, mapping, doubts), mapping, doubts, "")
    doubts.stop_if_any()
    cells = (NO_DATE.sub("", cell) for cell in _first_cells(first, times[0]))
    if len(times) > 1 or any(map(looks_like_time, cells)):
        detail = f"{table.name} has its own dates in {table.labels(times)}, so drop --start"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return times[0]


def _column_reader(
    table: Table, cells: Sequence[str], index: int, mapping: TableMapping, start: Time, origin: Time
) -> tuple[str, Callable[[], _Reader]]:
    """Returns a note on how a column is read, and what makes a reader for one pass."""
    label = table.label(index)
    header = heading_of(table, index)
    form = mapping.time_format or ""
    if "%" in form:
        check_pattern(f"%Y {form}")
        return f"{label} begins on {mapping.start}", lambda: _wall_clock(start, form)
    if nearly_all(_NUMBER.fullmatch, cells):
        if (unit := form or time_unit_in(header) or "") not in _UNITS_NS:
            doubts = Doubts(table.name)
            doubts.add(
                f"the column {label} has no unit: add --time-format with {', '.join(_UNITS_NS)}",
                "time_format",
                answers=[
                    FileAnswer(f"it counts {unit}", {"time_format": unit}) for unit in _UNITS_NS
                ],
            )
            raise doubts.error()
        note = f"{label} counts {unit} from {mapping.start}"
        return note, lambda: lambda _, cell: _after(origin, _number(cell) * _UNITS_NS[unit])
    is_seconds = bool(re.search(r"(?i)(?<![h:m])m+:s", header))
    clock = clock_of(cells[0]) if cells else None
    at_us = start.clock_us % DAY_US
    is_elapsed = is_seconds or ELAPSED_WORDS.search(words(header))
    if clock and not is_elapsed and clock.clock_us >= min(at_us, HOUR_US):
        day = (WALL_EPOCH + start.clock_us * MICROSECOND).date()
        return f"{label} has times of day, from {day} on", lambda: _wall_clock(start, "")
    note = f"{label} counts from {mapping.start}"
    return note, lambda: lambda _, cell: _after(origin, _duration_ns(cell, is_seconds))


def _wall_clock(start: Time, pattern: str) -> _Reader:
    """A time that falls back by half a day is the next day's; likewise a date without a year."""
    has_dates = bool(re.search("%[dj]", pattern))
    year = (WALL_EPOCH + start.clock_us * MICROSECOND).year
    day = start.clock_us // DAY_US
    turns, previous_us = 0, None

    def after_turns(cell: str) -> Time:
        if has_dates:
            return patterned_time(f"{year + turns} {cell}", f"%Y {pattern}")
        clock = patterned_time(f"1970 {cell}", f"%Y {pattern}") if pattern else clock_of(cell)
        clock = clock or Time(int(_duration_ns(cell, is_seconds=False)) // 1000)
        return Time((day + turns) * DAY_US + clock.clock_us, clock.offset_us)

    def read(_: int, cell: str) -> Time:
        nonlocal turns, previous_us
        time = after_turns(cell)
        half_us = DAY_US * (365 if has_dates else 1) // 2
        step_us = 0 if previous_us is None else time.clock_us - previous_us
        if step_us <= -half_us:
            turns += 1
            time = after_turns(cell)
        elif step_us < -HOUR_US or step_us > 2 * half_us - HOUR_US:
            raise ValueError(cell)  # rows out of order do not tell their day
        previous_us = time.clock_us
        return Time(time.clock_us, start.offset_us if time.offset_us is None else time.offset_us)

    return read


def _number(cell: str) -> Decimal:
    if not _NUMBER.fullmatch(cell):
        raise ValueError(cell)
    return Decimal(cell.replace(",", "."))


def _duration_ns(cell: str, is_seconds: bool) -> Decimal:
    """1:30 has hours and minutes, unless it has a fraction or `is_seconds`."""
    if not (match := _DURATION.fullmatch(NO_DATE.sub("", cell))):
        raise ValueError(cell)
    days, hours, minutes, seconds = map(_number, match.groups("0"))
    scale = 1 if match[2] or is_seconds or not match[4].isdigit() else 60
    return ((days * 24 + hours) * 3600 + (minutes * 60 + seconds) * scale) * SECOND_US * 1000


def _step_ns(text: str) -> Decimal:
    if not (match := _STEP.fullmatch(text)) or not (number := Decimal(match[1])):
        detail = f"--step takes a length such as 5s, 10min or 100Hz, not {quoted(text)}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    unit = "min" if match[2] == "m" else match[2]
    return _UNITS_NS["s"] / number if unit == "Hz" else number * _UNITS_NS[unit]


def _after(origin: Time, span_ns: Decimal) -> Time:
    return Time(origin.clock_us + round(span_ns / 1000), origin.offset_us)


def _text(read: _Reader, line: int, cell: str) -> str:
    try:
        return read(line, cell).isoformat()
    except ValueError, ArithmeticError:
        return cell and f"{cell} ?"
