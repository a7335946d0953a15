"""Turns a wide or long table into samples."""

import re
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from functools import cache, lru_cache
from itertools import chain, compress, groupby
from operator import itemgetter
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

from twinledger.exchange.questions import Answer, Doubts
from twinledger.exchange.records import (
    Fate,
    Gaps,
    Item,
    Loss,
    Note,
    Record,
    SampleRun,
    Tally,
    advising,
)
from twinledger.exchange.tables.cells import (
    FORMULA_SIGN,
    OWN_TIME,
    Kind,
    name_in,
    value_label,
    written,
)
from twinledger.exchange.tables.columns import is_from_mirror
from twinledger.exchange.tables.elapsed import started
from twinledger.exchange.tables.intervals import LongTable, unfolded
from twinledger.exchange.tables.layout import find_layout
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.row_counts import SampleRows
from twinledger.exchange.tables.sensors import STATE
from twinledger.exchange.tables.table import (
    Block,
    Table,
    argument,
    first_block,
    listed,
    quoted,
    unused_cells,
)
from twinledger.exchange.tables.time_headers import words
from twinledger.exchange.tables.times import NO_TIME, TimeReader, Times
from twinledger.exchange.tables.values import GAP, Fault, Style, Subject, ValueReader
from twinledger.inputs.findings import Weight
from twinledger.inputs.headers import beyond_name, may_be_label, unit_under
from twinledger.inputs.unit_names import read_unit
from twinledger.inputs.units import SAME, conversion, converted, quoted_unit
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import printable

SERIES_MAX: Final = 1_000_000
NO_NAME: Final = "rows that name no twin or no series"
_OWN_HEADERS: Final = (["time", "value"], ["time", "twin", "series", "value"])
_MIRROR_GUARD: Final = re.compile(rf"(?:^|(?<=[;\t\r\n]))'(?=[\s\"]*{FORMULA_SIGN})")
"""The apostrophe with which the mirror keeps a text from running as a formula."""
_NAMED_MAX: Final = 10

Tags: TypeAlias = Mapping[str, tuple[str, str]]
"""The twin and the series of each tag."""


_Choice = TypeVar("_Choice")


class _Key(NamedTuple):
    """A series as the table names it: with tags, the series is a tag and the twin is empty."""

    twin: str
    series: str
    column: int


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
        reshape = started if mapping.start or mapping.step else unfolded
        table, mapping = reshape(table, mapping, doubts)
        if one_series is not None and isinstance(table, LongTable):
            detail = f"{table.name} has many samples in each row; only an import reads such a table"
            raise LedgerError(Code.BAD_REQUEST, detail)
        self._table, self._mapping, self._tags = table, mapping, tags
        self._one_series, self._is_one_series = one_series, one_series is not None
        first = first_block(table)
        self.layout = layout = find_layout(table, first, mapping, doubts, one_series)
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
        is_own = is_own and all(OWN_TIME.fullmatch(written(it)) for it in first.columns[0][:100])
        style = Style.EXACT if is_own or self._is_one_series else Style.SAMPLES
        self._values = ValueReader(table, mapping, style, doubts, self._all_cells, self._subject)
        self._forced = self._by_subject("--number", dict.fromkeys(mapping.number, Kind.NUMBER))
        self._forced |= self._by_subject("--text", dict.fromkeys(mapping.text, Kind.WORD))
        self._given_units = self._by_subject("--unit", mapping.units())
        self._wanted_units = self._by_subject("--convert", mapping.units("convert"))
        self._good = {each.strip().casefold() for each in mapping.good}
        self._name_in = lru_cache(maxsize=65_536, typed=True)(name_in)
        self._keys: set[_Key] = set()
        self._units: dict[_Key, str] = {}
        self._unit_above = cache(table.unit)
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
        self._check_given_units()
        self._check_new_names()
        self._doubts.stop_if_any()
        yield from self._notes(example)

    def _check_given_units(self) -> None:
        """A series may be absent, but its name may be a typo while another has no unit given."""
        given = self._given_units.keys()
        absent = given - {it for key in self._keys for it in key[1:]}
        if absent and any(given.isdisjoint(key[1:]) for key in self._keys):
            name = min(absent, key=str)
            label = quoted(name) if isinstance(name, str) else self._table.label(name)
            advice = "correct it, remove it, or give each series its unit"
            self._doubts.add(f"--unit names {label}, which has no samples: {advice}", "unit")

    def _check_new_names(self) -> None:
        """Raises BAD_REQUEST if --rename joins two series, and notes a name that it does not find."""
        new_names, sources = self.layout.new_names, dict[tuple[str, str], str]()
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
        if len(block.lines) > 1 and causes.count(NO_TIME) == len(block.lines):
            self._doubts.add(
                f"{quoted(times.faults[0][1])} is not a time in a known form: add --time COL, or"
                " --time-format with a pattern such as '%d.%m.%Y %H:%M'",
                "time time_format",
                topic="--time-format",
                line=block.lines[0],
            )
        return len(causes) < len(block.lines)

    def _records_of(self, block: Block, times: Times) -> Iterator[Record]:
        table, times_us = self._table, times.times_us
        yield from unused_cells(table, block, self.layout.unused)
        keep = self._good_rows(block)
        if keep is not None and self.layout.quality is not None:
            bad = compress(block.columns[self.layout.quality], (not each for each in keep))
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
            block, times_us = block.only(keep), list(compress(times_us, keep))
        plain: dict[int, list[Any] | None] = {}
        for key, rows in self._series_in(block):
            if key.column not in plain:
                is_free = rows is not None and Kind.WORD not in self._forced.values()
                cells = block.columns[key.column]
                plain[key.column] = self._values.read_plain(cells) if is_free else None
            yield from self._run(key, block, rows, times_us, plain[key.column])

    def _good_rows(self, block: Block) -> list[bool] | None:
        if self.layout.quality is None:
            return None
        cells = block.columns[self.layout.quality]
        is_good = {each: written(each).casefold() in self._good for each in set(cells)}
        return list(map(is_good.__getitem__, cells))

    def _row_keys(self, block: Block) -> Iterator[Hashable]:
        """Returns the cells that name each row's twin and series."""
        empty = [""] * len(block.lines)
        indexes = (self.layout.twin, self.layout.series, *self.layout.groups)
        return zip(*(empty if i is None else block.columns[i] for i in indexes), strict=True)

    def _series_in(self, block: Block) -> Iterator[tuple[_Key, list[int] | None]]:
        """Yields each series of a block with the indexes of its rows; None stands for all."""
        layout, twin = self.layout, self._mapping.twin or ""
        groups: dict[Any, Any] = {("", ""): None} if block.lines else {}
        if layout.twin is not None or layout.series is not None or layout.groups:
            groups = defaultdict(list)
            for index, cells in enumerate(self._row_keys(block)):
                groups[cells].append(index)
        for (twin_cell, series_cell, *group), rows in groups.items():
            names = self._name_in(twin_cell) or twin, self._name_in(series_cell)
            sensor = [self._name_in(each) or "-" for each in group]
            for column, series in layout.values.items():
                key = _Key(names[0], "/".join(filter(None, (*sensor, series or names[1]))), column)
                self._keys.add(key)
                yield key, rows
        if len(self._keys) > SERIES_MAX:
            detail = f"{self._table.name} has more than the limit of {SERIES_MAX:,} series"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)

    def _all_cells(self) -> Iterator[tuple[_Key, Sequence[int], Sequence[Any]]]:
        for whole in self._table.blocks():
            keep = self._good_rows(whole)
            block = whole if keep is None else whole.only(keep)
            for key, rows in self._series_in(block):
                if self._tags is None or key.series in self._tags:
                    yield key, _picked(block.lines, rows), _picked(block.columns[key.column], rows)

    def _by_subject(self, option: str, given: dict[str, _Choice]) -> dict[int | str, _Choice]:
        """Returns an option's choices by column, and in a long table also by series."""
        choices: dict[int | str, _Choice] = {}
        for name, choice in given.items():
            if name == "*":
                choices |= {it: choice for it in self.layout.values if it not in choices}
            elif self.layout.series is None and not self.layout.groups:
                named = [
                    i for i, it in self.layout.values.items() if name in (it, self._one_series)
                ]
                is_series = named and self._table.find(name) is None
                choices[named[0] if is_series else self._table.index(name, option)] = choice
            else:
                index = self._table.find(name)
                is_column = index in self.layout.values
                choices[index if is_column and index is not None else name] = choice
        return choices

    def _subject(self, key: _Key) -> Subject:
        forced = self._forced.get(key.series) or self._forced.get(key.column)
        is_long = not self.layout.values[key.column]
        name = key.series if is_long else self._table.reference(key.column)
        header = self._table.header[key.column]
        return Subject(
            "" if self._is_one_series else name,
            forced,
            is_quantity=not may_be_label(unit := self._unit_above(key.column)) and bool(unit),
            is_state=not is_long and bool(STATE.search(words(header))),
            unit=self._wanted_unit(key),
        )

    def _run(
        self,
        key: _Key,
        block: Block,
        rows: list[int] | None,
        times_us: list[int],
        numbers: list[Any] | None,
    ) -> Iterator[Record]:
        """Yields one series of a block. `numbers` are the values of all rows, if they are known."""
        cells = _picked(numbers or block.columns[key.column], rows)
        own = key.twin, self.layout.new_names.get(key.series, key.series)
        names = own if self._tags is None else self._tags.get(key.series)
        if rows and not self._is_one_series and (not key.series or (names and not names[0])):
            yield from (self._table.refusal(block.row(each), NO_NAME) for each in rows)
            yield Tally(Item.READINGS, Fate.REFUSED, len(rows))
            return
        if names is None:
            yield self._unlisted_tag(key.series, len(cells))
            yield Tally(Item.READINGS, Fate.LEFT_OUT, len(cells))
            return
        units = self._row_units(key, block, rows)
        values, has_faults = (cells, False) if numbers else self._values.read(key, cells)
        times_us, lines = _picked(times_us, rows), _picked(block.lines, rows)
        texts = _picked(block.columns[key.column], rows) if numbers else cells
        if not self._table.separator or key in self._values.cell_units:
            texts = self._digits(key, texts)
        if has_faults:
            keep = [type(each) is not Fault for each in values]
            faults = [(i, values[i]) for i, is_kept in enumerate(keep) if not is_kept]
            for index, fault in faults:
                if fault is not GAP:
                    row = block.row(index if rows is None else rows[index])
                    where = "" if self._is_one_series else f" in {printable(key.series, 100)}"
                    yield self._table.refusal(row, fault.cause, quoted(cells[index]) + where)
                    yield Tally(Item.READINGS, Fate.REFUSED)
            if gaps := sum(fault is GAP for _, fault in faults):
                yield Gaps(gaps)
            columns = times_us, values, lines, texts, units
            times_us, values, lines, texts, units = (list(compress(it, keep)) for it in columns)
            if is_from_mirror(self._table) and self._table.separator:
                values = [_MIRROR_GUARD.sub("", it) if type(it) is str else it for it in values]
        start = 0
        counts = [(unit, len(list(equal))) for unit, equal in groupby(units)]
        for beside, count in counts or [("", len(values))] if values else ():
            part = slice(start, start := start + count)
            unit = unit_under(
                key.series, beyond_name(self._one_series or names[1], self._unit(key, beside))
            )
            if wanted := self._wanted_unit(key):
                values[part], unit, texts = (
                    self._converted(key, values[part], unit, wanted),
                    wanted,
                    [],
                )
            samples = times_us[part], values[part], lines[part]
            yield SampleRun(self._table.name, *names, *samples, unit=unit, texts=texts[part])

    def _wanted_unit(self, key: _Key) -> str:
        wanted = self._wanted_units.get(key.series) or self._wanted_units.get(key.column)
        return unit_under(key.series, wanted) if wanted else ""

    def _converted(self, key: _Key, values: list[Any], unit: str, wanted: str) -> list[Any]:
        name = read_unit(wanted) or wanted
        if not unit or conversion(unit, name) is None:
            stated = f"is in {quoted_unit(unit)}" if unit else "has no unit"
            detail = f"{quoted(key.series)} {stated}, so --convert cannot make it {name}"
            raise LedgerError(Code.BAD_REQUEST, f"{self._table.name}: {detail}")
        return [converted(each, unit, name) for each in values]

    def _unit(self, key: _Key, beside: str) -> str:
        if given := self._given_units.get(key.series) or self._given_units.get(key.column):
            return unit_under(self._table.header[key.column], given)
        return self._values.unit(key, beside, self._unit_above(key.column))

    def _unlisted_tag(self, tag: str, count: int) -> Loss:
        if len(self._unlisted) < _NAMED_MAX:
            self._unlisted.add(tag)
        which = f"the tag {quoted(tag)}" if tag in self._unlisted else "further tags"
        return Loss(f"readings of {which}, which the file of tags does not list", count)

    def _digits(self, key: _Key, cells: Sequence[Any]) -> list[str]:
        """Returns the digits of the cells that are texts. A typed number has no spelling."""
        if str not in map(type, cells):
            return []
        return [self._values.digits(key, it) if type(it) is str else "" for it in cells]

    def _row_units(self, key: _Key, block: Block, rows: list[int] | None) -> list[str]:
        """Returns a series' cells in the column of units. An empty one repeats the one before."""
        if (column := self.layout.units.get(key.column)) is None:
            return []
        units: list[str] = []
        for cell, equal in groupby(_picked(block.columns[column], rows)):
            previous = self._units.get(key, "")
            unit = self._units[key] = written(cell) or previous
            # The mirror's export of a series has each unit that the twin's models have had.
            if (
                conversion(previous, unit) is not SAME
                and not is_from_mirror(self._table)
                and not self._wanted_unit(key)
            ):
                self._ask_for_unit(key, column, previous, unit)
            units += [unit] * len(list(equal))
        return units

    def _ask_for_unit(self, key: _Key, column: int, first: str, second: str) -> None:
        apart = {"group_by": self._table.reference(column)}
        answers = [Answer("each unit has a series of its own", apart, is_safe=not self._tags)]
        advice = f"--group-by {self._table.label(column)} to keep them apart"
        if conversion(second, first):
            choice = f"{self._subject(key).name or '*'}={first}"
            answers.append(Answer(f"convert all to {quoted(first)}", {"convert": choice}))
            advice += f", or --convert {argument(choice)}"
        self._doubts.add(
            f"{quoted(key.series)} has the units {quoted(first)} and {quoted(second)}: add {advice}",
            "group_by convert",
            topic=key,
            answers=answers,
        )

    def _example(self, records: Sequence[Record]) -> str | None:
        runs = [each for each in records if isinstance(each, SampleRun)]
        if not runs:
            return None
        run = min(runs, key=lambda each: each.lines[0])
        name = run.series if self._mapping.twin else f"{run.twin}   {run.series}"
        time, value = Timestamp(run.times_us[0]).isoformat(), value_label(run.values[0], 100)
        if run.texts and type(run.values[0]) is int and re.match(r"0\d", str(run.texts[0])):
            value += f" ({value_label(run.texts[0], 100)} if its model wants a text)"
        return f"line {run.lines[0]} is read as   {time}   {printable(name, 200)} = {value}"

    def _notes(self, example: str | None) -> Iterator[Note]:
        table = self._table
        yield from table.summary(self._values.remarks, self.times.remarks())
        yield from [Note(example, is_routine=True)] if example else []
        notes = list(chain(table.notes, self.layout.notes, self._values.notes))
        if self._bad_qualities:
            counts = listed(f"{quoted(it)} ({n:,})" for it, n in self._bad_qualities.most_common())
            notes.append(f"rows of these qualities are left out as gaps: {counts}")
        notes += self.times.notes()
        if self._values.has_nulls:
            note = "null is read as a value; --gap null leaves it out"
            notes.append(advising(note, "gap", weight=Weight.NOTE))
        yield from map(table.note, notes)


def _picked(cells: Sequence[Any], rows: list[int] | None) -> list[Any]:
    if rows is None:
        return list(cells)
    if rows[-1] - rows[0] == len(rows) - 1:
        return list(cells[rows[0] : rows[-1] + 1])
    return list(itemgetter(*rows)(cells))
