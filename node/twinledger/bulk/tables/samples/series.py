"""The type and the unit of each series of a table, from its options, its header and its rows."""

from collections.abc import Sequence
from functools import cache, lru_cache
from itertools import groupby
from operator import itemgetter
from typing import Any, NamedTuple

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import (
    SampleRun,
)
from twinledger.bulk.tables.columns import is_from_mirror
from twinledger.bulk.tables.headings.titles import or_possible
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.samples.layout import Layout
from twinledger.bulk.tables.samples.sensors import STATE
from twinledger.bulk.tables.surveys import Subject
from twinledger.bulk.tables.table import (
    Block,
    Table,
    argument,
    quoted,
)
from twinledger.bulk.tables.time_headers import part_named, words
from twinledger.bulk.tables.values import ValueReader
from twinledger.core.inputs.cells import (
    Kind,
    written,
)
from twinledger.core.inputs.headers import beyond_name, may_be_label, unit_under
from twinledger.core.inputs.unit_names import read_unit
from twinledger.core.inputs.units import SAME, conversion, converted, quoted_unit
from twinledger.core.ledger.errors import Code, LedgerError


class SeriesKey(NamedTuple):
    """A series as the table names it: with tags, the series is a tag and the twin is empty."""

    twin: str
    series: str
    column: int


class SeriesTypes:
    """Knows what each series of one table holds.

    Attributes:
        has_texts: Whether --text names a series.
    """

    def __init__(
        self,
        table: Table,
        layout: Layout,
        mapping: TableMapping,
        doubts: Doubts,
        one_series: str | None,
    ) -> None:
        self._table = table
        self._layout = layout
        self._doubts = doubts
        self._one_series = one_series
        self._has_tags = bool(mapping.tags)
        self._forced = self._by_subject("--number", dict.fromkeys(mapping.number, Kind.NUMBER))
        self._forced |= self._by_subject("--text", dict.fromkeys(mapping.text, Kind.WORD))
        self._given_units = self._by_subject("--unit", mapping.units())
        self._wanted_units = self._by_subject("--convert", mapping.units("convert"))
        is_wide = len(layout.values) > 1 and not mapping.column
        self._takes_loose = is_wide if one_series is None else mapping.strip_units
        self._units: dict[SeriesKey, str] = {}
        self._unit_above = cache(
            lambda index: table.unit(index) or layout.stated_units.get(index, "")
        )
        self.subject = lru_cache(maxsize=65_536)(self._subject)
        self.has_texts = Kind.WORD in self._forced.values()

    def with_unit(
        self, run: SampleRun, key: SeriesKey, beside: str, values: ValueReader
    ) -> SampleRun:
        """Gives a run its unit, and converts it if --convert says so."""
        if given := self._given_units.get(key.series) or self._given_units.get(key.column):
            unit = unit_under(self._table.header[key.column], given)
        else:
            unit = values.unit(key, beside, self._unit_above(key.column))
        if wanted := self._wanted_unit(key):
            run.values = self._converted(key, run.values, unit_under(key.series, unit), wanted)
            unit = wanted
            run.texts = ()
        run.unit = unit_under(key.series, beyond_name(self._one_series or run.series, unit))
        possible = self._layout.possible_units, self._table.group_units.get(key.column, "")
        if any(possible) and not (given or wanted):
            run.unit = or_possible(run.unit, *possible, own=unit)
        if run.unit:
            run.column = self.subject(key).name or self._table.reference(key.column)
        run.sensor = self._layout.sensor
        return run

    def check_given_units(self, keys: set[SeriesKey]) -> None:
        """A series may be absent, but its name may be a typo while another has no unit given."""
        given = self._given_units.keys()
        absent = given - {part for key in keys for part in key[1:]}
        if absent and any(given.isdisjoint(key[1:]) for key in keys):
            name = min(absent, key=str)
            label = quoted(name) if isinstance(name, str) else self._table.label(name)
            advice = "correct it, remove it, or give each series its unit"
            self._doubts.add(f"--unit names {label}, which has no samples: {advice}", "unit")

    def row_units(self, key: SeriesKey, block: Block, rows: list[int] | None) -> list[str]:
        """Returns a series' cells in the column of units. An empty one repeats the one before."""
        if (column := self._layout.units.get(key.column)) is None:
            return []
        units: list[str] = []
        for cell, equal in groupby(picked(block.columns[column], rows)):
            previous = self._units.get(key, "")
            is_gap = written(cell) in ("", "-", "--", "N/A")
            unit = self._units[key] = previous if is_gap else written(cell)
            # The mirror's export of a series has each unit that the twin's models have had.
            if (
                conversion(previous, unit) is not SAME
                and not is_from_mirror(self._table)
                and not self._wanted_unit(key)
            ):
                self._ask_for_unit(key, column, previous, unit)
            units += [unit] * len(list(equal))
        return units

    def _ask_for_unit(self, key: SeriesKey, column: int, first: str, second: str) -> None:
        apart = {"group_by": self._table.reference(column)}
        answers = [
            FileAnswer("each unit has a series of its own", apart, is_safe=not self._has_tags)
        ]
        advice = f"--group-by {self._table.label(column)} to keep them apart"
        if conversion(second, first):
            choice = f"{self._subject(key).name or '*'}={first}"
            answers.append(FileAnswer(f"convert all to {quoted(first)}", {"convert": choice}))
            advice += f", or --convert {argument(choice)}"
        self._doubts.add(
            f"{quoted(key.series)} has the units {quoted(first)} and {quoted(second)}:"
            f" add {advice}",
            "group_by convert",
            topic=key,
            answers=answers,
        )

    def _by_subject[Choice](self, option: str, given: dict[str, Choice]) -> dict[int | str, Choice]:
        """Returns an option's choices by column, and in a long table also by series."""
        choices: dict[int | str, Choice] = {}
        for name, choice in given.items():
            if name == "*":
                choices |= {value: choice for value in self._layout.values if value not in choices}
            elif self._layout.series is None and not self._layout.groups:
                named = [
                    i
                    for i, header in self._layout.values.items()
                    if name in (header, self._one_series)
                ]
                is_series = named and self._table.find(name) is None
                choices[named[0] if is_series else self._table.index(name, option)] = choice
            else:
                index = self._table.find(name)
                is_column = index in self._layout.values
                choices[index if is_column and index is not None else name] = choice
        return choices

    def _subject(self, key: SeriesKey) -> Subject:
        forced = self._forced.get(key.series) or self._forced.get(key.column)
        is_long = bool(key.series) and not self._layout.values[key.column]
        name = key.series if is_long else self._table.reference(key.column)
        header = self._table.header[key.column]
        unit = self._unit_above(key.column)
        return Subject(
            name if self._one_series is None else "",
            forced,
            is_quantity=bool(part_named(header) or (unit and not may_be_label(unit))),
            is_state=not is_long and bool(STATE.search(words(header))),
            unit=self._wanted_unit(key),
            takes_loose=self._takes_loose or bool(self._wanted_unit(key)),
        )

    def _wanted_unit(self, key: SeriesKey) -> str:
        wanted = self._wanted_units.get(key.series) or self._wanted_units.get(key.column)
        return unit_under(key.series, wanted) if wanted else ""

    def _converted(self, key: SeriesKey, values: list[Any], unit: str, wanted: str) -> list[Any]:
        name = read_unit(wanted) or wanted
        if not unit or conversion(unit, name) is None:
            stated = f"is in {quoted_unit(unit)}" if unit else "has no unit"
            detail = f"{quoted(key.series)} {stated}, so --convert cannot make it {name}"
            raise LedgerError(Code.BAD_REQUEST, f"{self._table.name}: {detail}")
        return [converted(value, unit, name) for value in values]


def picked(cells: Sequence[Any], rows: list[int] | None) -> list[Any]:
    """Returns the cells of some rows; None stands for all."""
    if rows is None:
        return list(cells)
    if rows[-1] - rows[0] == len(rows) - 1:
        return list(cells[rows[0] : rows[-1] + 1])
    return list(itemgetter(*rows)(cells))
