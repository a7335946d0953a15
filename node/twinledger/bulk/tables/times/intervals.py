"""Unfolds a table with a day in each row and an interval in each column into a long table.

Rows of a month with a day in each column, and of a year with a month in each, unfold likewise.
The rows that come from one line all keep that line's number.
"""

import calendar
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import accumulate, islice
from typing import Any, Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import Affixes, Refusal, advising
from twinledger.bulk.tables.columns import Columns, column_in
from twinledger.bulk.tables.headings.shapes import SUMMARY, UNIT_HEADER
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import Block, Row, Table, first_block, quoted
from twinledger.bulk.tables.time_headers import names_time, part_named, words
from twinledger.bulk.tables.times.interval_headers import Run, Span, runs_in, unnamed_runs
from twinledger.bulk.tables.times.time_columns import TimeFinder
from twinledger.bulk.tables.times.time_numbers import DAY_MINUTES
from twinledger.bulk.tables.times.time_parts import (
    MIDNIGHT,
    NEXT_DAY,
    TimeParts,
    heading_of,
    on_odd_day,
    time_option,
)
from twinledger.core.inputs.cells import GAPS_AMONG_NUMBERS, Kind, kind_of, name_in, written
from twinledger.core.inputs.dates import (
    ORDERS,
    UnknownOrderError,
    date_in,
    looks_like_time,
    parse_date,
)
from twinledger.core.inputs.findings import Weight
from twinledger.core.inputs.headers import OR, unit_in
from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.inputs.times import MICROSECOND, WALL_EPOCH
from twinledger.core.inputs.unit_names import read_unit
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.patterns import lazy_pattern

METER: Final = lazy_pattern(
    r"(mpan|mprn?|msn|nmi|icp|ean|cups|pod|prm|esiid|meter(ing)?|zahl(er|punkt)|(mess|markt)lokation"
    r"|customer|station|estacion|sensor|device|series|tag|channel|kanal|register|suffix|obis"
    r"|account|contract|direction|(consumption )?category|element|parameter|magnitud|pollutant)"
    r"( ?(id|no|nr|number|nummer|code|core|point|serial|ref|reference|name))*"
)
"""Matches the words of a header whose cells name a meter or one of its channels."""
_SUPPLY_POINTS: Final = frozenset({"mpan", "mprn", "nmi", "icp", "cups", "esiid"})
"""Beside one of these, a row is of one meter, so that numbered columns are no sensors."""
_ABOUT_DAY: Final = lazy_pattern(
    r"\b(annual|week\w*|wochentag|dow|day|holiday|season|comments?|notes?)\b"
)
_STATUS: Final = lazy_pattern(r"status|flag|qualit|valid|estimat")
_SERIES_NAME: Final = lazy_pattern(r"(?i)(?![km]?(wh|v?arh|vah))[a-z]")
"""Matches the start of a header that is more than a number and a unit of energy."""
_QUALITY: Final = "quality"
_ROWS_EXAMINED: Final = 100_000
_ANSWERS_MAX: Final = 8


@dataclass(slots=True, kw_only=True)
class LongTable(Table):
    """A table that has several rows for each line of its file.

    Attributes:
        misfit: Returns the refusal of a line that could not be unfolded.
        affixes: Those of the series in the blocks that were read so far.
    """

    misfit: Callable[[Row], Refusal]
    affixes: dict[str, Affixes] = field(default_factory=dict)

    @classmethod
    def of(
        cls,
        table: Table,
        header: Sequence[str],
        unfold: Callable[[Block], Block],
        times: Sequence[int],
        notes: Sequence[str],
    ) -> "LongTable":
        """Returns a table with unfolded blocks, whose first column comes from those of `times`."""
        return cls(
            table.name,
            header,
            lambda: map(unfold, table.blocks()),
            remarks=table.remarks,
            heading_remarks=table.heading_remarks,
            notes=[*table.notes, *notes],
            units=[[" ".join(heading_of(table, time) for time in times)]],
            titles=table.titles,
            group_units=dict.fromkeys(
                range(len(header)), OR.join(sorted({*table.group_units.values()}))
            ),
            separator=table.separator,
            is_encoding_assumed=table.is_encoding_assumed,
            misfit=lambda row: next(table.misfits(Block([], [], [row]))),
        )

    def misfits(self, block: Block) -> Iterator[Refusal]:
        """Yields a refusal for each line of a block that could not be unfolded."""
        return map(self.misfit, block.misfits)


def unfolded(table: Table, mapping: TableMapping, doubts: Doubts) -> tuple[Table, TableMapping]:
    """Returns the long table with its options, or else its arguments. It may add doubts.

    Raises:
        LedgerError: BAD_REQUEST if --intervals does not fit.
    """
    if mapping.intervals not in (None, "start", "end", "none"):
        detail = f"--intervals takes start, end or none, not {quoted(mapping.intervals)}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if mapping.intervals == "none" or isinstance(table, LongTable):
        return table, mapping
    runs = [] if mapping.column or mapping.value_column else _runs(table)
    likely = [run for run in runs if mapping.intervals or _may_unfold(table, mapping, run)]
    if likely:
        model = max(likely, key=lambda run: (run.is_sure, len(run.columns)))
        rows = _Rows(table, mapping, doubts, model)
        if rows.take_dates():
            if rows.are_series():
                table.notes += {rows.note_on_series()}.difference(table.notes)
                return table, mapping
            return rows.unfold([run for run in runs if run.starts == model.starts])
        if model.span is Span.INTERVALS and ":" in table.header[model.columns[0]]:
            doubts.add(
                f"the columns {table.labels(model.columns)} are intervals of a day, but no column"
                " has plain dates: add --time COL with --time-format, or --intervals none if each"
                " is a series",
                "time time_format intervals",
                answers=[
                    FileAnswer("the pattern of the dates", {"time_format": "PATTERN"}, "PATTERN"),
                    FileAnswer("each is a series", {"intervals": "none"}),
                ],
            )
    if mapping.intervals:
        detail = f"{table.name} has no dates with intervals in its columns, which --intervals needs"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return table, mapping


def _may_unfold(table: Table, mapping: TableMapping, run: Run) -> bool:
    """Numbered columns are series in a DataFrame, and if an option treats one of them as such."""
    if table.has_typed_columns and (not run.is_sure or table.header[run.columns[0]].isdigit()):
        return False
    options = (*mapping.ignore, *mapping.text, *mapping.number, *mapping.unit, *mapping.rename)
    named = (table.find(column_in(table, option)[0]) for option in options)
    return run.is_sure or (run.is_plausible and set(run.columns).isdisjoint(named))


def _runs(table: Table) -> list[Run]:
    if any(table.header) or len(table.header) <= DAY_MINUTES // 60:
        return runs_in(dict(enumerate(table.header)))
    columns = enumerate(first_block(table).columns)
    return unnamed_runs(
        [i for i, cells in columns if any(numeral_of(written(c)) for c in cells[:20])]
    )


class _Rows:
    """Finds out what stands beside the intervals, and unfolds the rows."""

    def __init__(self, table: Table, mapping: TableMapping, doubts: Doubts, model: Run) -> None:
        self._table = table
        self._mapping = mapping
        self._doubts = doubts
        self._model = model
        self._first = first_block(table)
        own = tuple(reference for reference in mapping.ignore if reference != _QUALITY)
        self._columns = Columns(table, self._first, replace(mapping, ignore=own, rename=()), doubts)
        self._is_end = mapping.intervals == "end" if mapping.intervals else model.is_end
        self._minutes = model.ends if self._is_end and model.ends else model.starts
        self._clocks = list(map(_clock, self._minutes))
        self._step = model.ends[0] - model.starts[0] if model.ends and not model.starts[0] else 0
        for position, start in enumerate(model.starts if self._step else ()):
            if start >= DAY_MINUTES:
                self._clocks[position] = "?"
        self._gaps = GAPS_AMONG_NUMBERS | {gap_mark.strip().lower() for gap_mark in mapping.gap}
        self._times: list[int] = []
        self._parts: TimeParts | None = None

    def take_dates(self) -> bool:
        """Takes the columns of each row's date. Returns whether they leave room for the headers."""
        table = self._table
        columns = self._columns
        span = self._model.span
        for index in self._model.columns:
            columns.free.pop(index, None)
        finder = TimeFinder(table, columns, self._mapping)
        given = [
            table.index(time_option(table, option)[0], "--time") for option in self._mapping.time
        ]
        if span is Span.DATES:
            self._times = given or finder.clocks[:1]
            if not self._times and finder.dates():
                return False
        else:
            dates = finder.dates()
            self._times = dates if given in ([], dates[:1]) else given
            has_pattern = "%" in (self._mapping.time_format or "")
            is_clocks = ":" in table.header[self._model.columns[0]]
            if not self._times or not (finder.is_day(self._times) or (has_pattern and is_clocks)):
                return False
        if self._times:
            self._parts = TimeParts(table, self._first, self._times, self._mapping, self._doubts)
        for index in self._times:
            columns.free.pop(index, None)
        if span in (Span.DAYS, Span.MONTHS):
            firsts = list(filter(None, map(_month_of, self._dates(self._first))))
            is_yearly = span is Span.DAYS or all(month == 1 for _, month in firsts)
            return is_yearly and 2 * len(firsts) > len(self._first.lines)
        # Beside a time of day, numbered columns are channels.
        is_numbered = ":" not in table.header[self._model.columns[0]] and span is not Span.DATES
        return not (is_numbered and finder.has_clock(self._times))

    def unfold(self, runs: Sequence[Run]) -> tuple[Table, TableMapping]:
        """Returns the long table with its options."""
        table = self._table
        mapping = self._mapping
        columns = self._columns
        self._ask_if_unsure()
        twin = columns.take_optional(mapping.twin_column, "--twin-column")
        twin = columns.take_usual("twin", "twin id") if twin is None else twin
        values = self._take_values(runs)
        units = [index for index in columns.free if UNIT_HEADER.fullmatch(table.header[index])][:1]
        keys = self._take_keys(twin, units)
        has_qualities = any(qualities for _, qualities in values)
        time = table.reference(self._times[0]) if self._times else "time"
        header = [time, "series", "value", "unit"]
        if has_qualities:
            header.append(_QUALITY)
        if twin is not None:
            header.append("twin")
        stated = [run.name if read_unit(run.name) else unit_in(run.name) for run, _ in values]
        if table.units:
            stated = [
                unit or table.unit(run.columns[0])
                for unit, (run, _) in zip(stated, values, strict=True)
            ]

        def block_of(block: Block) -> Block:
            lines: list[int] = []
            long: list[list[Any]] = [[] for _ in header]
            rows = zip(*block.columns, strict=True)
            for line, day, row in zip(block.lines, self._dates(block), rows, strict=True):
                names = tuple(f"{name} " for key in keys if (name := name_in(row[key])))
                for (run, qualities), unit in zip(values, stated, strict=True):
                    cells = [row[index] for index in run.columns]
                    times = self._times_of(day, cells)
                    count = len(times)
                    own = run.name if len(values) > 1 or not mapping.series else ""
                    bare = " ".join(filter(None, (mapping.series, own)))
                    affixes = Affixes(names, "", len(names), "value" if names and not bare else "")
                    series = affixes.noted_in(long_table.affixes, bare or "value")
                    more = [times, [series] * count, cells[:count]]
                    more += [[row[units[0]] if units and not unit else unit] * count]
                    if has_qualities:
                        more.append([row[quality] for quality in qualities[:count]])
                    if twin is not None:
                        more.append([row[twin]] * count)
                    lines += [line] * count
                    for column, added in zip(long, more, strict=True):
                        column.extend(added)
            return block._replace(lines=lines, columns=long)

        unused = [index for index in columns.free if index not in units and columns.cells(index)]
        notes = list(self._notes(keys, unused))
        long_table = LongTable.of(
            table, header, lambda block: block_of(self._padded(block)), self._times, notes
        )
        return long_table, replace(
            mapping,
            time=(f"{time}=local" if self._parts and self._parts.is_marked("local") else time,),
            time_format=mapping.time_format if mapping.time_format in ORDERS else None,
            series=None,
            series_column="series",
            value_column="value",
            twin_column=None if twin is None else "twin",
            quality=_QUALITY if has_qualities and mapping.quality else None,
            ignore=(),
            group_by=(),
        )

    def _range(self) -> str:
        first, *_, last = self._model.columns
        return f"the columns {self._table.label(first)} to {self._table.label(last)}"

    def are_series(self) -> bool:
        """Returns whether columns such as P1 to P24 lose nothing as series: a row for each date."""
        columns = self._columns
        header = self._table.header[self._model.columns[0]]
        if self._is_sure() or len(self._times) != 1 or not _SERIES_NAME.match(header):
            return False
        twin = self._table.find(self._mapping.twin_column or "twin")
        keys = [*self._times, *([] if twin is None else [twin])]
        rows = list(zip(*map(columns.cells, keys), strict=False))
        others = columns.free.keys() - columns.typed() - {twin}
        return len({*rows}) == len(rows) and not any(self._has_words([other]) for other in others)

    def note_on_series(self) -> str:
        """Returns the note that names the other reading."""
        note = f"each of {self._range()} is a series; if they are the {self._model.span.value},"
        return advising(f"{note} add --intervals start", "intervals", weight=Weight.NOTE)

    def _is_sure(self) -> bool:
        is_meter = any(
            _SUPPLY_POINTS.intersection(words(header).split()) for header in self._table.header
        )
        return bool(self._model.is_sure or is_meter or self._mapping.intervals)

    def _ask_if_unsure(self) -> None:
        if not self._is_sure():
            span = self._model.span.value
            self._doubts.add(
                f"{self._range()} may be the {span}: add --intervals start (or end) to read them"
                " as one series, or --intervals none if each is a series",
                "intervals",
                answers=[
                    FileAnswer(f"they are the {span}", {"intervals": "start"}),
                    FileAnswer("each is a series", {"intervals": "none"}),
                ],
            )

    def _notes(self, keys: Sequence[int], unused: Sequence[int]) -> Iterator[str]:
        span = self._model.span
        where = f"the {'end' if self._is_end and self._model.ends else 'start'} of its interval"
        where = "the time in its header" if span in (Span.CLOCKS, Span.DATES) else where
        yield f"{self._range()} are {span.value}; each sample stands at {where}"
        if keys:
            yield f"the series are named by {self._table.labels(keys)}"
        if left_out := [*self._columns.ignored, *unused]:
            yield f"columns left out: {self._table.labels(left_out)}"

    def _take_values(self, runs: Sequence[Run]) -> list[tuple[Run, Sequence[int]]]:
        """Returns each run of values with the columns of its qualities, if it has any."""
        table = self._table
        columns = self._columns
        given = self._mapping.quality
        flags = [
            run for run in runs if _STATUS.search(words(run.name)) or self._has_words(run.columns)
        ]
        values = [run for run in runs if run not in flags] or [self._model]
        for index in (column for run in values for column in run.columns):
            columns.free.pop(index, None)
        if any(column in columns.ignored for run in values for column in run.columns):
            detail = f"--ignore cannot leave out one of {self._range()}, which are one series"
            raise LedgerError(Code.BAD_REQUEST, f"{table.name}: {detail}")
        between = [[column + 1 for column in run.columns] for run in values]
        of_row = [index for index in columns.free if _STATUS.search(words(table.header[index]))]
        choices: list[Sequence[int]] = [flag.columns for flag in flags if flag not in values]
        choices = choices or [indexes for indexes in between if columns.free.keys() >= set(indexes)]
        if given and given != _QUALITY:
            of_row = [table.index(given, "--quality")]
            choices = [choice for choice in choices if of_row[0] in choice]
        choices = choices or [[index] * len(self._model.columns) for index in of_row]
        choices = [
            choice
            for choice in choices
            if _QUALITY not in self._mapping.ignore and self._is_filled(choice)
        ]
        if len(choices) != len(values):
            choices = (choices[:1] or [()]) * len(values)
        for index in (index for choice in choices for index in choice):
            columns.free.pop(index, None)
        return list(zip(values, choices, strict=True))

    def _has_words(self, indexes: Sequence[int]) -> bool:
        cells = [cell for index in indexes for cell in self._columns.cells(index)[:20]]
        return bool(cells) and all(kind_of(cell) is Kind.WORD for cell in set(cells))

    def _is_filled(self, indexes: Sequence[int]) -> bool:
        columns = (block.columns[index] for block in self._table.blocks() for index in set(indexes))
        return any(any(map(written, column)) for column in columns)

    def _take_keys(self, twin: int | None, units: Sequence[int]) -> list[int]:
        """Returns the columns that name a row's series: by their headers, or as dates repeat."""
        table, columns = self._table, self._columns
        given = columns.take_optional(self._mapping.series_column, "--series-column")
        keys = [columns.take(reference, "--group-by") for reference in self._mapping.group_by]
        keys += [] if given is None else [given]
        headers = {
            index: words(table.header[index]) for index in columns.free if columns.cells(index)
        }
        keys = keys or [index for index in headers if METER.fullmatch(headers[index])]
        others = [
            index
            for index, header in headers.items()
            if not (index in keys or _ABOUT_DAY.search(header) or _STATUS.search(header))
            and not any(map(SUMMARY.match, header.split()))
            and not (names_time(header) or part_named(header) not in ("", "zone"))
            and not any(
                looks_like_time(cell) or re.fullmatch(r"-?\d*[.,]\d+", cell)
                for cell in columns.cells(index)
            )
        ][: 2 * _ANSWERS_MAX]
        used = [*keys, *others, *([] if twin is None else [twin])]
        rows = (
            row
            for block in table.blocks()
            for row in zip(
                self._dates(block), *(block.columns[index] for index in used), strict=True
            )
        )
        days, *rest = list(zip(*islice(rows, _ROWS_EXAMINED), strict=True)) or [()] * (
            1 + len(used)
        )
        cells = dict(zip(used, rest, strict=True))
        owner = [] if twin is None else [twin]

        def count(*indexes: int, per_day: bool = True) -> int:
            parts = [cells[index] for index in (*owner, *keys, *indexes)] + [days] * per_day
            return len(set(zip(*parts, strict=True))) or 1

        def is_row_id(index: int) -> bool:
            is_number = all(map(str.isdigit, columns.cells(index))) and len(set(days)) > 1
            return is_number or headers[index] in ("id", "uuid", "guid", "row", "index", "")

        others = [
            other
            for other in others
            if len(set(cells[other])) < len(days) or not is_row_id(other) or len(set(days)) == 1
        ]
        others.sort(key=is_row_id)
        while others and count(best := max(others, key=count)) > count():
            keys.append(best)
        varying = [other for other in others if count(other, per_day=False) > count(per_day=False)]
        if varying and not keys and twin is None and varying != units:
            self._ask_for_key(varying)
        for index in keys:
            columns.free.pop(index, None)
        return keys

    def _ask_for_key(self, indexes: Sequence[int]) -> None:
        names = list(map(self._table.reference, indexes))
        self._doubts.add(
            f"the columns {self._table.labels(indexes)} may name each row's meter: add"
            " --series-column COL or --twin-column COL, or else --ignore each",
            "series_column twin_column ignore",
            answers=[
                *(
                    FileAnswer(f"{name} names it", {"series_column": name})
                    for name in names[:_ANSWERS_MAX]
                ),
                FileAnswer("all rows are of one meter", {"ignore": names}),
            ],
        )

    def _dates(self, block: Block) -> list[str]:
        return self._parts.dates(block) if self._parts else [""] * len(block.lines)

    def _padded(self, block: Block) -> Block:
        """Takes in the rows that end after 23 or 24 hours, where the header has room for more."""
        columns = self._model.columns
        width = len(self._table.header)
        if not (block.misfits and self._step and columns[0] + len(columns) == width):
            return block
        widths = {min(width, columns[0] + hours * 60 // self._step) for hours in (23, 24)}
        rows = list(map(block.row, range(len(block.lines))))
        rows += [
            (at, [*row, *[""] * width][:width]) for at, row in block.misfits if len(row) in widths
        ]
        misfits = [misfit for misfit in block.misfits if len(misfit[1]) not in widths]
        return Block.of(sorted(rows), width, misfits)._replace(remarks=block.remarks)

    def _times_of(self, day: str, cells: Sequence[Any]) -> list[str]:
        """Returns the time of each cell of a run, without the spare cells at its end."""
        model = self._model
        if model.span is Span.DATES:
            return [
                f"{MIDNIGHT.sub('', self._table.header[index])} {day}".strip()
                for index in model.columns
            ]
        if model.span in (Span.DAYS, Span.MONTHS):
            return self._dates_of(day, cells)
        if self._step:
            filled = [written(cell).lower() not in self._gaps for cell in cells]
            hours, rest = divmod(sum(filled) * self._step, 60)
            if hours in (23, 25) and not rest:
                minutes = (
                    (filled_count - 1 + self._is_end) * self._step
                    for filled_count in accumulate(filled)
                )
                pairs = zip(self._clocks, minutes, strict=True)
                return [
                    f"{day} {on_odd_day(clock, max(minutes, 0), hours)}" for clock, minutes in pairs
                ]
            if not any(filled[(count := len(cells) - self._clocks.count("?")) :]):
                return [f"{day} {clock}" for clock in self._clocks[:count]]
        return [f"{day} {clock}" for clock in self._clocks]

    def _dates_of(self, first: str, cells: Sequence[Any]) -> list[str]:
        if not (start := _month_of(first)):
            return [f"{first} ?"] * len(cells)
        if self._model.span is Span.MONTHS:
            return [f"{start[0]:04}-{month:02}-01" for month in self._model.starts]
        count = calendar.monthrange(*start)[1]
        spare = {written(cell).lower() for cell in cells[count:]} - self._gaps
        is_padding = all(re.fullmatch(r"[0.,]+|-?99[9.,0]*", cell) for cell in spare)
        days = self._model.starts[: count if is_padding else None]
        return [f"{start[0]:04}-{start[1]:02}-{day:02}" for day in days]


def _clock(minute: int) -> str:
    if minute > DAY_MINUTES:
        return _clock(minute - DAY_MINUTES) + NEXT_DAY
    return f"{minute // 60:02}:{minute % 60:02}"


def _month_of(text: str) -> tuple[int, int] | None:
    """Returns the year and the month if a date is the first of a month."""
    with suppress(ValueError, UnknownOrderError):
        if day := date_in(text):
            date = WALL_EPOCH + parse_date(day, None) * MICROSECOND
            return (date.year, date.month) if date.day == 1 else None
    return None
