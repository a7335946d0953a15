"""Turns a wide or long table into samples."""

import re
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import chain, compress, groupby
from typing import Any, Final, TypeAlias

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import (
    NO_AFFIXES,
    Affixes,
    Fate,
    Gaps,
    Item,
    Loss,
    Note,
    Origin,
    Record,
    SampleRun,
    Tally,
    advising,
)
from twinledger.bulk.tables.columns import is_from_mirror
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.row_counts import SampleRows
from twinledger.bulk.tables.samples.layout import (
    find_layout,
    names_its_sensor,
    rows_name_sensors,
)
from twinledger.bulk.tables.samples.reshaping import reshaped
from twinledger.bulk.tables.samples.series import SeriesKey, SeriesTypes, picked
from twinledger.bulk.tables.surveys import Style
from twinledger.bulk.tables.table import (
    Block,
    Table,
    listed,
    quoted,
    unused_cells,
)
from twinledger.bulk.tables.times.intervals import LongTable
from twinledger.bulk.tables.times.reader import (
    EMPTY_TIME,
    NO_CLOCK,
    NO_DAY,
    NO_TIME,
    TimeReader,
    Times,
)
from twinledger.bulk.tables.values import GAP, Fault, ValueReader
from twinledger.core.inputs.cells import (
    FORMULA_SIGN,
    OWN_TIME,
    name_in,
    value_label,
    written,
)
from twinledger.core.inputs.findings import Weight
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.ledger.untrusted import printable

SERIES_MAX: Final = 1_000_000
NO_NAME: Final = "rows that name no twin or no series"
_OWN_HEADERS: Final = (["time", "value"], ["time", "twin", "series", "value"])
_MIRROR_GUARD: Final = lazy_pattern(rf"(?:^|(?<=[;\t\r\n]))'(?=[\s\"]*{FORMULA_SIGN})")
"""The apostrophe with which the mirror keeps a text from running as a formula."""
_NAMED_MAX: Final = 10

Tags: TypeAlias = Mapping[str, tuple[str, str]]
"""The twin and the series of each tag."""


class SampleReader:
    """Reads a table of samples once.

    Attributes:
        layout: What its columns are for.
        times: The reader of its times.
    """

    def __init__(
        self,
        table: Table,
        mapping: TableMapping,
        tags: Tags | None = None,
        one_series: str | None = None,
    ) -> None:
        """With `one_series`, reads the table as `twin record` does for the series of this name."""
        self._doubts = doubts = Doubts(table.name)
        sheet = table.sheet
        headers = frozenset(table.header)
        table, first, mapping = reshaped(table, mapping, doubts, one_series)
        if one_series is not None and isinstance(table, LongTable):
            detail = f"{table.name} has many samples in each row; only an import reads such a table"
            raise LedgerError(Code.BAD_REQUEST, detail)
        self._table = table
        self._mapping = mapping
        self._tags = tags
        self._is_one_series = one_series is not None
        self.layout = layout = find_layout(table, first, mapping, doubts, one_series)
        self._origin = Origin(
            "", sheet, headers, names_its_sensor(layout, mapping), rows_name_sensors(table, layout)
        )
        if not layout.times:
            raise doubts.error()
        self.times = TimeReader(
            table,
            first,
            layout.times,
            mapping,
            doubts,
            self._row_keys,
            values=layout.values,
            is_one_series=self._is_one_series,
        )
        is_own = list(table.header) in _OWN_HEADERS and table.separator == ","
        is_own = is_own and all(
            OWN_TIME.fullmatch(written(cell)) for cell in first.columns[0][:100]
        )
        style = Style.EXACT if is_own or self._is_one_series else Style.SAMPLES
        self._types = types = SeriesTypes(table, layout, mapping, doubts, one_series)
        self._values = ValueReader(table, mapping, style, doubts, self._all_cells, types.subject)
        self._good = {quality.strip().casefold() for quality in mapping.good}
        self._name_in = lru_cache(maxsize=65_536, typed=True)(name_in)
        self._keys: set[SeriesKey] = set()
        self._affixes = table.affixes if isinstance(table, LongTable) else {}
        self._rows = SampleRows(table)
        self._unlisted: set[str] = set()
        self._bad_qualities: Counter[str] = Counter()

    def records(self) -> Iterator[Record]:
        """Yields the samples, and then the notes on how they were read.

        Raises:
            LedgerError: FILE_AMBIGUOUS, perhaps after some records.
        """
        example, has_times = None, False
        for block in self._table.blocks():
            times = self.times.read(block)
            has_times = has_times or self._check_times(block, times)
            records = list(self._records_of(block, times))
            self._doubts.stop_if_any()
            example = example or self._example(records)
            yield from records
        self._types.check_given_units(self._keys)
        self._check_new_names()
        self._doubts.stop_if_any()
        yield from self._notes(example)

    def _check_new_names(self) -> None:
        """Raises BAD_REQUEST if --rename joins two series, and notes a name that is absent."""
        new_names = self.layout.new_names
        sources = dict[tuple[str, str], str]()
        for twin, series, _ in sorted(self._keys) if new_names else ():
            other = sources.setdefault((twin, new_names.get(series, series)), series)
            if other != series:
                detail = f"--rename would mix the series {quoted(other)} and {quoted(series)}"
                raise LedgerError(Code.BAD_REQUEST, f"{self._table.name}: {detail}")
        if absent := new_names.keys() - sources.values():
            names = listed(map(quoted, sorted(absent)))
            self.layout.notes.append(f"there is no series to rename that is called {names}")

    def _check_times(self, block: Block, times: Times) -> bool:
        """Returns whether a row has a time. Many rows without one need an option, not refusals."""
        causes = [cause for cause, _ in times.faults.values()]
        untimed = sum(map(causes.count, (EMPTY_TIME, NO_TIME, NO_DAY, NO_CLOCK)))
        if len(block.lines) > 1 and untimed == len(block.lines):
            self._doubts.add(
                f"{quoted(times.faults[0][1])} is not a time in a known form: add --time COL, or"
                " --time-format with a pattern such as '%d.%m.%Y %H:%M'",
                "time time_format",
                topic="--time-format",
                line=block.lines[0],
                answers=[FileAnswer("its pattern", {"time_format": "PATTERN"}, "PATTERN")],
            )
        return len(causes) < len(block.lines)

    def _records_of(self, block: Block, times: Times) -> Iterator[Record]:
        table, times_us = self._table, times.times_us
        yield from unused_cells(table, block, self.layout.unused)
        keep = self._good_rows(block)
        if keep is not None and self.layout.quality is not None:
            bad = compress(block.columns[self.layout.quality], (not is_kept for is_kept in keep))
            for quality, count in Counter(map(written, bad)).items():
                is_named = quality in self._bad_qualities or len(self._bad_qualities) < _NAMED_MAX
                self._bad_qualities[quality if is_named else "others"] += count
                yield Gaps(count * len(self.layout.values))
        dropped = {
            index: Fate.GAPS if self.times.is_padding(block, index, cause) else Fate.REFUSED
            for index, (cause, _) in times.faults.items()
            if keep is None or keep[index]
        }
        yield from self._rows.count(block, len(self.layout.values), dropped)
        for index, (cause, text) in times.faults.items():
            keep = keep or [True] * len(times_us)
            if dropped.get(index) is Fate.REFUSED:
                yield table.refusal(block.row(index), cause, quoted(text))
            keep[index] = False
        if keep is not None:
            block = block.only(keep)
            times_us = list(compress(times_us, keep))
        plain: dict[int, list[Any] | None] = {}
        for key, rows in self._series_in(block):
            if key.column not in plain:
                is_free = rows is not None and not self._types.has_texts
                is_free = is_free and not self._types.subject(key).is_state
                cells = block.columns[key.column]
                plain[key.column] = self._values.read_plain(cells) if is_free else None
            yield from self._run(key, block, rows, times_us, plain[key.column])

    def _good_rows(self, block: Block) -> list[bool] | None:
        if self.layout.quality is None:
            return None
        cells = block.columns[self.layout.quality]
        is_good = {cell: written(cell).casefold() in self._good for cell in set(cells)}
        return list(map(is_good.__getitem__, cells))

    def _row_keys(self, block: Block) -> Iterator[Hashable]:
        """Returns the cells that name each row's twin and series."""
        empty = [""] * len(block.lines)
        indexes = (self.layout.twin, self.layout.series, *self.layout.groups)
        return zip(*(empty if i is None else block.columns[i] for i in indexes), strict=True)

    def _series_in(self, block: Block) -> Iterator[tuple[SeriesKey, list[int] | None]]:
        """Yields each series of a block with the indexes of its rows; None stands for all."""
        layout = self.layout
        twin = self._mapping.twin or ""
        groups: dict[Any, Any] = {("", ""): None} if block.lines else {}
        if layout.twin is not None or layout.series is not None or layout.groups:
            groups = defaultdict(list)
            for index, cells in enumerate(self._row_keys(block)):
                groups[cells].append(index)
        for (twin_cell, series_cell, *group), rows in groups.items():
            names = self._name_in(twin_cell) or twin, self._name_in(series_cell)
            labels = dict(zip(layout.groups, map(self._name_in, group), strict=True))
            for column, series in layout.values.items():
                name = series or names[1]
                key = SeriesKey(
                    names[0], self._grouped(name, column, labels) if group else name, column
                )
                self._keys.add(key)
                yield key, rows
        if len(self._keys) > SERIES_MAX:
            detail = f"{self._table.name} has more than the limit of {SERIES_MAX:,} series"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)

    def _grouped(self, name: str, column: int, labels: Mapping[int, str]) -> str:
        """Returns a series' name for one sensor; empty if the row names none."""
        units = self.layout.units
        sensor = [label for index, label in labels.items() if index not in units.values()]
        if sensor and not any(sensor):
            return ""
        unit = labels.get(units.get(column, -1))
        header = self._table.header[column]
        before = tuple(f"{part or '-'}/" for part in sensor)
        implied = header if before and not name else ""
        affixes = Affixes(before, f" [{unit}]" if unit else "", len(before), implied)
        return affixes.noted_in(self._affixes, name or header)

    def _all_cells(self) -> Iterator[tuple[SeriesKey, Sequence[int], Sequence[Any]]]:
        for whole in self._table.blocks():
            keep = self._good_rows(whole)
            block = whole if keep is None else whole.only(keep)
            for key, rows in self._series_in(block):
                if self._tags is None or key.series in self._tags:
                    yield key, picked(block.lines, rows), picked(block.columns[key.column], rows)

    def _run(
        self,
        key: SeriesKey,
        block: Block,
        rows: list[int] | None,
        times_us: list[int],
        numbers: list[Any] | None,
    ) -> Iterator[Record]:
        """Yields one series of a block. `numbers` are the values of all rows, if they are known."""
        cells = picked(numbers or block.columns[key.column], rows)
        own = key.twin, self.layout.new_names.get(key.series, key.series)
        names = own if self._tags is None else self._tags.get(key.series)
        if rows and not self._is_one_series and (not key.series or (names and not names[0])):
            yield from (self._table.refusal(block.row(index), NO_NAME) for index in rows)
            yield Tally(Item.READINGS, Fate.REFUSED, len(rows))
            return
        if names is None:
            yield self._unlisted_tag(key.series, len(cells))
            yield Tally(Item.READINGS, Fate.LEFT_OUT, len(cells))
            return
        units = self._types.row_units(key, block, rows)
        values, has_faults = (cells, False) if numbers else self._values.read(key, cells)
        times_us = picked(times_us, rows)
        lines = picked(block.lines, rows)
        texts = picked(block.columns[key.column], rows) if numbers else cells
        if not self._table.separator or key in self._values.cell_units:
            texts = self._digits(key, texts)
        if has_faults:
            keep = [type(value) is not Fault for value in values]
            faults = [(i, values[i]) for i, is_kept in enumerate(keep) if not is_kept]
            for index, fault in faults:
                if fault is not GAP:
                    row = block.row(index if rows is None else rows[index])
                    where = "" if self._is_one_series else f" in {printable(key.series, 100)}"
                    refusal = self._table.refusal(row, fault.cause, quoted(cells[index]) + where)
                    yield refusal._replace(cell=written(cells[index]), column=key.series)
                    yield Tally(Item.READINGS, Fate.REFUSED)
            if gaps := sum(fault is GAP for _, fault in faults):
                yield Gaps(gaps)
            columns: Sequence[Sequence[Any]] = times_us, values, lines, texts, units
            times_us, values, lines, texts, units = (
                list(compress(column, keep)) for column in columns
            )
            if is_from_mirror(self._table) and self._table.separator:
                values = [
                    _MIRROR_GUARD.sub("", value) if type(value) is str else value
                    for value in values
                ]
        start = 0
        counts = [(unit, len(list(equal))) for unit, equal in groupby(units)]
        for beside, count in counts or [("", len(values))] if values else ():
            part = slice(start, start := start + count)
            run = SampleRun(
                self._table.name,
                *names,
                times_us[part],
                values[part],
                lines[part],
                texts=texts[part],
                origin=self._origin,
            )
            is_renamed = self._tags is not None or key.series in self.layout.new_names
            run.affixes = NO_AFFIXES if is_renamed else self._affixes.get(key.series, NO_AFFIXES)
            yield self._types.with_unit(run, key, beside, self._values)

    def _unlisted_tag(self, tag: str, count: int) -> Loss:
        if len(self._unlisted) < _NAMED_MAX:
            self._unlisted.add(tag)
        which = f"the tag {quoted(tag)}" if tag in self._unlisted else "further tags"
        return Loss(f"readings of {which}, which the file of tags does not list", count)

    def _digits(self, key: SeriesKey, cells: Sequence[Any]) -> list[str]:
        """Returns the digits of the cells that are texts. A typed number has no spelling."""
        if str not in map(type, cells):
            return []
        return [self._values.digits(key, cell) if type(cell) is str else "" for cell in cells]

    def _example(self, records: Sequence[Record]) -> str | None:
        runs = [record for record in records if isinstance(record, SampleRun)]
        if not runs:
            return None
        run = min(runs, key=lambda sample_run: sample_run.lines[0])
        name = run.series if self._mapping.twin else f"{run.twin}   {run.series}"
        time = Timestamp(run.times_us[0]).isoformat()
        value = value_label(run.values[0], 100)
        if run.texts and type(run.values[0]) is int and re.match(r"0\d", str(run.texts[0])):
            value += f" ({value_label(run.texts[0], 100)} if its model wants a text)"
        return f"line {run.lines[0]} is read as   {time}   {printable(name, 200)} = {value}"

    def _notes(self, example: str | None) -> Iterator[Note]:
        table = self._table
        yield from table.summary(self._values.remarks, self.times.remarks())
        yield from [Note(example, is_routine=True)] if example else []
        notes = list(chain(table.notes, self.layout.notes, self._values.notes))
        if self._bad_qualities:
            counts = listed(
                f"{quoted(quality)} ({n:,})" for quality, n in self._bad_qualities.most_common()
            )
            notes.append(f"rows of these qualities are left out as gaps: {counts}")
        notes += self.times.notes()
        if self._values.has_nulls:
            note = "null is read as a value; --gap null leaves it out"
            notes.append(advising(note, "gap", weight=Weight.NOTE))
        yield from map(table.note, notes)
