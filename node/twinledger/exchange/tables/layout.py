"""Decides what each column of a table of samples is for."""

import re
from collections import Counter
from dataclasses import dataclass, field
from typing import Final

from twinledger.exchange.questions import Doubts
from twinledger.exchange.tables.cells import Kind, kind_of
from twinledger.exchange.tables.columns import Columns, is_from_mirror
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.table import Block, Table, folded, listed, quoted
from twinledger.exchange.tables.time_columns import take_times
from twinledger.exchange.tables.time_parts import time_option
from twinledger.inputs.dates import looks_like_time
from twinledger.inputs.unit_names import read_unit

_NAMING: Final = re.compile(
    r"(sensor|tag|channel|device|meter|asset|kanal|gerät|zähler|messstelle|messpunkt)"
    r"[ -]?(id|no|nr|number|nummer)\.?|id|sensor|tag|channel|device|kanal|gerät|messstelle"
)
"""Matches the folded header of a column whose numbers may be names."""
_QUALITY: Final = re.compile(
    r"(data |daten|opc ?|signal)?(quality|qualität|qualitaet|qual|qc|güte|validity|valid"
    r"|gültigkeit|gültig|questionable|fraglich)[ -]?(code|flag|status|kennung)?"
)
_STATUS: Final = re.compile(r"(status|flags?)[ -]?(code)?")
"""A quality in a long table. In a wide one it is more often a machine's state."""
_VERDICT: Final = re.compile(
    r"(?i:good|bad|uncertain|questionable|(in)?valid|gut|schlecht|unsicher|(un)?gültig)(?![a-z])"
)
_OR_REGISTER: Final = "; a register of twins needs --id COL"
_ADVISED_MAX: Final = 8


@dataclass(slots=True)
class Layout:
    """The columns of a table of samples, by index.

    Attributes:
        times: The time, or its parts.
        values: The series' name for each column of values. A long table has one such column.
        twin: The column with each row's twin.
        series: The column with each row's series or tag, which makes the table long.
        quality: The column with each row's quality.
        unit: The column with each row's unit, beside a single column of values.
        unused: The columns that are left out although no option says so.
        notes: Sentences about the other columns that are left out.
    """

    times: list[int] = field(default_factory=list)
    values: dict[int, str] = field(default_factory=dict)
    twin: int | None = None
    series: int | None = None
    quality: int | None = None
    unit: int | None = None
    unused: list[int] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def find_layout(
    table: Table, first: Block, mapping: TableMapping, doubts: Doubts, one_series: str | None
) -> Layout:
    """Returns the layout, given the first block. It is incomplete if there are doubts.

    `one_series` is the name of the only series that is wanted.
    """
    columns = Columns(table, first, mapping, doubts)
    layout = Layout(
        times=[columns.take(time_option(table, each)[0], "--time") for each in mapping.time],
        twin=columns.take_optional(mapping.twin_column, "--twin-column"),
        series=columns.take_optional(mapping.series_column, "--series-column"),
        quality=columns.take_optional(mapping.quality, "--quality"),
        notes=columns.notes,
    )
    value = columns.take_optional(mapping.value_column, "--value-column")
    chosen = columns.take_chosen() | ({} if value is None else {value: table.header[value]})
    is_pair = one_series is not None and len(table.header) == len(("time", "value"))
    if is_pair and not layout.times and columns.mostly(looks_like_time, [0]):
        layout.times = [columns.take("1", "--time")]  # its values may look like times too
    advice = _OR_REGISTER if one_series is None else ""
    layout.times = layout.times or take_times(table, columns, mapping, doubts, advice)
    if not layout.times:
        return layout
    if not is_pair:
        _take_usual(table, columns, mapping, layout, chosen)
        _check_quality(table, columns, mapping, layout, doubts, has_values=bool(chosen))
    units = [it for it in columns.free if folded(table.header[it]) in ("unit", "units", "uom")]
    if layout.series is not None:
        _take_long_values(table, columns, layout, chosen, units, doubts)
    else:
        _take_wide_values(columns, layout, chosen, one_series)
        if not mapping.column and not (mapping.value_column and mapping.series):
            names = _naming_columns(table, columns, mapping, layout)
            if one_series is None or _may_be_long(table, first, layout):
                _check_not_long(table, names, doubts, is_one_series=one_series is not None)
            _check_own_times(table, layout, doubts)
        _name_series(table, columns, mapping, layout, doubts, one_series)
    if one_series is None:
        _check_twin(table, mapping, layout, doubts)
    if layout.series is None:  # in a wide table, a "unit" may be a part of a plant
        units = columns.mostly(_is_unit, (each for each in units if each not in layout.values))
    layout.unit = units[0] if units and len(layout.values) == 1 else None
    layout.unused += (each for each in columns.free if each != layout.unit)
    return layout


def _take_usual(
    table: Table, columns: Columns, mapping: TableMapping, layout: Layout, chosen: dict[int, str]
) -> None:
    """Takes the columns that their headers explain."""
    if layout.twin is None:
        layout.twin = columns.take_usual("twin", "twin id")
    has_value = mapping.value_column or any(
        folded(table.header[i]) == "value" for i in columns.free
    )
    if layout.series is None and (has_value or chosen):
        layout.series = columns.take_usual("series", "tag", "tagname", "tag name")
    if not chosen and (layout.series is not None or is_from_mirror(table)):
        value = columns.take_usual("value")
        chosen.update({} if value is None else {value: table.header[value]})


def _check_quality(
    table: Table,
    columns: Columns,
    mapping: TableMapping,
    layout: Layout,
    doubts: Doubts,
    *,
    has_values: bool,
) -> None:
    is_long = layout.series is not None
    if layout.quality is None:
        free = sorted(columns.free.keys() - columns.typed())
        headers = {each: folded(table.header[each]) for each in free}
        likely = [each for each in free if _QUALITY.fullmatch(headers[each])]
        likely += columns.mostly(_VERDICT.match, free)
        likely += [each for each in free if is_long and _STATUS.fullmatch(headers[each])]
        likely = list(dict.fromkeys(likely))
        if likely and (has_values or len(likely) < len(columns.free)):
            layout.quality = likely[0]
            del columns.free[likely[0]]
            if len(likely) > 1:
                doubts.add(
                    f"the columns {table.labels(likely)} may hold qualities: add --quality COL,"
                    " with --column COL for the series that it judges, or --ignore each",
                    "quality column ignore",
                )
    if layout.quality is not None and not mapping.good:
        label = table.label(layout.quality)
        qualities = listed(map(quoted, dict.fromkeys(columns.cells(layout.quality))))
        doubts.add(
            f"the column {label} has the qualities {qualities}: add --quality {label} --good VALUE,"
            f" or --ignore {label}" + ("" if is_long else f"; --column {label} makes it a series"),
            "quality good ignore column",
        )
    elif layout.quality is None and mapping.good:
        doubts.add("--good needs the column of qualities: add --quality COL", "good quality")


def _take_long_values(
    table: Table,
    columns: Columns,
    layout: Layout,
    chosen: dict[int, str],
    units: list[int],
    doubts: Doubts,
) -> None:
    candidates = list(chosen) or [
        each for each in columns.free if each not in units and columns.cells(each)
    ]
    if len(candidates) == 1:
        layout.values = {candidates[0]: ""}
        columns.free.pop(candidates[0], None)
    else:
        doubts.add(
            f"add --value-column with one of the columns {table.labels(candidates)}", "value_column"
        )


def _take_wide_values(
    columns: Columns, layout: Layout, chosen: dict[int, str], one_series: str | None
) -> None:
    if one_series is not None and not chosen:
        index = columns.take_usual(folded(one_series), "value")
        chosen = {} if index is None else {index: one_series}
    if not chosen and len(columns.free) > 1:
        layout.unused = columns.mostly(looks_like_time, columns.free)
        for each in layout.unused:
            del columns.free[each]
    layout.values = columns.take_rest(chosen)


def _naming_columns(
    table: Table, columns: Columns, mapping: TableMapping, layout: Layout
) -> list[int]:
    """Returns the columns that may say what each row measures, so that the rows are no series."""
    explained = {*layout.times, *layout.unused, *columns.ignored, layout.twin, layout.quality}
    others = [i for i in range(len(table.header)) if i not in explained and columns.cells(i)]
    if len(others) < len(("name", "value")) or is_from_mirror(table):
        return []
    gaps = {each.strip().lower() for each in mapping.gap}
    names = set(
        columns.mostly(
            lambda it: kind_of(it) is Kind.WORD and not (looks_like_time(it) or it.lower() in gaps),
            others,
        )
    )
    names.update(each for each in others if _NAMING.fullmatch(folded(table.header[each])))
    values = layout.values if mapping.value_column or "*" in mapping.text else ()
    return sorted(each for each in names - columns.typed() if each not in values)


def _may_be_long(table: Table, first: Block, layout: Layout) -> bool:
    """Returns whether the column of values is called just that, or most rows share their time."""
    rows = list(zip(*(first.columns[each] for each in layout.times), strict=True))
    shared = sum(count for count in Counter(rows).values() if count > 1)
    return 2 * shared > len(rows) or [folded(table.header[i]) for i in layout.values] == ["value"]


def _check_not_long(table: Table, names: list[int], doubts: Doubts, *, is_one_series: bool) -> None:
    if not names:
        return
    advice = "if they do not, choose the values with --column COL"
    if not is_one_series:
        texts = " ".join(f"--text {table.label(each)}" for each in names[:_ADVISED_MAX])
        advice = (
            "add --series-column COL, --twin-column COL and --value-column COL as needed. If they"
            f" hold values, add {texts} (or --number); else --ignore COL"
        )
    sentence = f"the columns {table.labels(names)} may say what each row measures"
    doubts.add(
        f"{sentence}: {advice}",
        "series_column twin_column value_column text number ignore",
        topic="no name",
    )


def _check_own_times(table: Table, layout: Layout, doubts: Doubts) -> None:
    """Adds a doubt if the table may be several side by side, each with its own times."""
    times = sorted((layout.times[0], *layout.unused))
    first = next((each for each in sorted(layout.values) if each > times[0]), None)
    if first is not None and any(first < each < max(layout.values) for each in times):
        doubts.add(
            f"each of the columns {table.labels(times)} may hold the times of the values beside it:"
            " import one at a time with --time COL and --column COL, or add --ignore"
            f" {table.label(layout.unused[0])}",
            "time column ignore",
        )


def _name_series(
    table: Table,
    columns: Columns,
    mapping: TableMapping,
    layout: Layout,
    doubts: Doubts,
    one_series: str | None,
) -> None:
    name = mapping.series if one_series is None else one_series
    if not layout.values and one_series is None:
        doubts.add("there is no column of values: check --separator", "separator")
    elif name is None:
        if len(layout.values) == 1 and not any(layout.values.values()):
            doubts.add("the column of values has no name: add --series NAME", "series")
        else:
            columns.check_names(layout.values)
    elif len(layout.values) > 1:
        sentence = f"one series cannot take the columns {table.labels(layout.values)}"
        doubts.add(f"{sentence}: choose one with --column COL", "column")
    else:
        layout.values = dict.fromkeys(layout.values, name)


def _check_twin(table: Table, mapping: TableMapping, layout: Layout, doubts: Doubts) -> None:
    if layout.twin is None and not mapping.twin and not mapping.tags:
        doubts.add(
            "nothing says whose samples these are: add --twin NAME, --twin-column COL or --tags"
            f" FILE{_OR_REGISTER}",
            "twin twin_column tags id",
        )
    for option, is_given, column in (
        ("--twin", mapping.twin, layout.twin),
        ("--tags", mapping.tags, layout.twin),
        ("--series", mapping.series, layout.series),
    ):
        if is_given and column is not None:
            label = table.label(column)
            doubts.add(
                f"{option} contradicts the column {label}: drop it, or add --ignore {label}",
                "ignore",
            )
    if mapping.twin and mapping.tags:
        doubts.add(
            "--twin contradicts --tags, which names each tag's twin: drop one of them", "twin tags"
        )


def _is_unit(cell: str) -> bool:
    """Next to A, the letter B is a part of a plant, and not the byte."""
    return cell not in ("B", "G", "H", "T") and bool(read_unit(cell))
