"""Decides what each column of a table of samples is for."""

from dataclasses import dataclass, field
from typing import Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import advising
from twinledger.bulk.tables.columns import Columns, is_from_mirror
from twinledger.bulk.tables.headings.shapes import (
    NUMBER,
    TIME,
    TIME_OF_DAY,
    UNIT_HEADER,
    form_of,
    is_unit,
)
from twinledger.bulk.tables.headings.titles import (
    possible_units,
    stated_sensor,
    stated_units,
    unit_titles,
)
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.samples.other_times import check_other_times
from twinledger.bulk.tables.samples.qualities import take_quality
from twinledger.bulk.tables.samples.sensors import (
    QUANTITY,
    STATE,
    VALUE,
    SensorSearch,
    ask_for_sensors,
)
from twinledger.bulk.tables.table import Block, Table, folded, listed, quoted
from twinledger.bulk.tables.time_headers import words
from twinledger.bulk.tables.times.intervals import LongTable
from twinledger.bulk.tables.times.time_choice import take_times
from twinledger.bulk.tables.times.time_parts import time_option
from twinledger.core.inputs.cells import Kind, kind_of
from twinledger.core.inputs.dates import looks_like_time
from twinledger.core.inputs.digits import SAMPLE_CODE
from twinledger.core.inputs.findings import Weight
from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.ledger.patterns import lazy_pattern

_OR_REGISTER: Final = "; a register of twins needs --id COL"
_OF_NUMBERED_SENSORS: Final = lazy_pattern(
    r"(sensor|tag|channel|device|meter|asset|kanal|gerät|zähler|messstelle|messpunkt)"
    r"[ -]?(id|no|nr|number|nummer)\.?|id|sensor|tag|channel|device|kanal|gerät|messstelle"
)
_KIND: Final = lazy_pattern(r"(read(ing)?|value|measurement) type")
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
        groups: The columns whose cells come before the name of each series.
        units: The column with each row's unit, by its column of values.
        stated_units: The units that the titles give to columns of values.
        possible_units: The units in the titles, which may be those of any other column too.
        sensor: The columns that name one sensor in all rows, each with that name.
        new_names: What --rename calls the series that are no columns.
        unused: The columns that are left out although no option says so.
        notes: Sentences about the other columns that are left out.
    """

    times: list[int] = field(default_factory=list)
    values: dict[int, str] = field(default_factory=dict)
    twin: int | None = None
    series: int | None = None
    quality: int | None = None
    groups: list[int] = field(default_factory=list)
    units: dict[int, int] = field(default_factory=dict)
    stated_units: dict[int, str] = field(default_factory=dict)
    possible_units: str = ""
    sensor: tuple[tuple[str, str], ...] = ()
    new_names: dict[str, str] = field(default_factory=dict)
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
        times=[columns.take(time_option(table, option)[0], "--time") for option in mapping.time],
        twin=columns.take_optional(mapping.twin_column, "--twin-column"),
        series=columns.take_optional(mapping.series_column, "--series-column"),
        quality=columns.take_optional(mapping.quality, "--quality"),
        groups=[columns.take(reference, "--group-by") for reference in mapping.group_by],
        new_names=columns.series_names,
        notes=columns.notes,
    )
    value = columns.take_optional(mapping.value_column, "--value-column")
    chosen = columns.take_chosen() | ({} if value is None else {value: columns.name(value)})
    is_pair = one_series is not None and len(table.header) == len(("time", "value"))
    if is_pair and not layout.times and columns.mostly(looks_like_time, [0]):
        layout.times = [columns.take("1", "--time")]  # its values may look like times too
    advice = _OR_REGISTER if one_series is None else ""
    layout.times = layout.times or take_times(table, columns, mapping, doubts, advice)
    if not layout.times:
        return layout
    if not is_pair:
        _take_usual(table, columns, mapping, layout, chosen)
        layout.quality = take_quality(
            table,
            columns,
            mapping,
            doubts,
            is_long=layout.series is not None,
            has_values=bool(chosen),
        )
    units = _take_units(table, columns, layout)
    if one_series is not None and not chosen and layout.series is None:
        index = columns.take_usual(folded(one_series), "value")
        chosen = {} if index is None else {index: one_series}
    # For one series, its column comes first: no answer about sensors may choose another.
    if not is_from_mirror(table) and (chosen or one_series is None):
        _take_sensors(table, first, columns, mapping, layout, doubts, chosen, one_series)
    if layout.series is not None:
        _take_long_values(table, columns, layout, chosen, doubts)
        check_other_times(table, columns, mapping, doubts, layout.times, layout.values, ())
    else:
        _take_wide_values(columns, layout, chosen)
        check_other_times(
            table, columns, mapping, doubts, layout.times, layout.values, layout.unused
        )
        _name_series(table, columns, mapping, layout, doubts, one_series)
        renamed_columns = () if layout.groups else layout.new_names
        for wanted in renamed_columns:
            table.index(wanted, "--rename")
    if one_series is None:
        _check_twin(table, mapping, layout, doubts)
    layout.units = _units_by_value(table, columns, layout, units)
    _read_titles(table, columns, layout)
    if kinds := _kinds_of_readings(table, columns):
        layout.possible_units = possible_units([*table.general_titles, *kinds], {})
    layout.unused += sorted({*columns.free, *units} - {*layout.units.values(), *layout.groups})
    return layout


def names_its_sensor(layout: Layout, mapping: TableMapping) -> bool:
    """Returns `Origin.names_sensor`. It is False for all that release 1.1.0 imported unasked."""
    if layout.series is not None or mapping.column or (mapping.value_column and mapping.series):
        return False
    return any(
        header and (kind_of(name) is Kind.WORD or _OF_NUMBERED_SENSORS.fullmatch(folded(header)))
        for header, name in layout.sensor
    )


def rows_name_sensors(table: Table, layout: Layout) -> bool:
    """Returns `Origin.rows_name_sensors`. A column such as Parameter names only quantities."""
    if isinstance(table, LongTable):  # its column of series is not the file's
        return any(affixes.groups for affixes in table.affixes.values())
    keys = {layout.series, *layout.groups} - {*layout.units.values()}
    return any(key is not None and not QUANTITY.fullmatch(words(table.header[key])) for key in keys)


def _read_titles(table: Table, columns: Columns, layout: Layout) -> None:
    """Takes the sensor and the units that the titles state, whichever columns are chosen."""
    if not table.titles:
        return
    layout.sensor += (("", name),) if (name := stated_sensor(table.titles)) else ()
    others = sorted({*range(len(table.header))} - {*layout.times})
    numeric = (
        columns.mostly(numeral_of, others) if layout.series is None and not layout.groups else []
    )
    plain = [index for index in numeric if VALUE.fullmatch(words(table.header[index]))]
    headers = {index: table.header[index] for index in plain or numeric}
    stated = stated_units(table.general_titles, headers)
    bare = [value for value in layout.values if not table.unit(value) and value not in layout.units]
    layout.stated_units = {index: stated[index][0] for index in bare if index in stated}
    layout.possible_units = possible_units(table.general_titles, headers)
    used = [f"{table.label(unit)} by {quoted(stated[unit][1])}" for unit in layout.stated_units]
    layout.notes += [f"the titles give units to {listed(used)}"] if used else []
    placed = {title for _, title in stated.values()}
    unplaced = [unit_title for unit_title in unit_titles(table.titles) if unit_title not in placed]
    if unplaced and len(used) < len(bare):
        note = f"the title {quoted(unplaced[0])} names no column; --unit COL=UNIT applies it"
        layout.notes.append(advising(note, "unit", weight=Weight.NOTE))


def _kinds_of_readings(table: Table, columns: Columns) -> list[str]:
    """Returns cells such as "Import (kW)" under "Read type", which serve as titles."""
    kinds = (i for i, header in enumerate(table.header) if _KIND.fullmatch(words(header)))
    return [*dict.fromkeys(cell for kind in kinds for cell in columns.cells(kind))]


def _is_time(cell: str) -> bool:
    return form_of(cell) in (TIME, TIME_OF_DAY)


def _take_units(table: Table, columns: Columns, layout: Layout) -> list[int]:
    """Takes the columns of units. A "unit" may also be a part of a plant."""
    free = sorted({*columns.free, *layout.groups} - columns.typed())
    named = [index for index in free if UNIT_HEADER.fullmatch(table.header[index])]
    units = columns.mostly(lambda cell: is_unit(cell) and form_of(cell) != NUMBER, named)
    is_long = (
        bool(units)
        or layout.series is not None
        or any(VALUE.fullmatch(words(header)) for header in table.header)
    )
    for index in named:
        cells = {*columns.cells(index)}
        # Next to A, the letter B is a part of a plant, and not the byte.
        if cells & {*"BDEGHT"} and all(len(cell) == 1 for cell in cells):
            units = [other for other in units if other != index]
        elif is_long and index not in units and not any(cell[-1].isdigit() for cell in cells):
            units.append(index)
    for unit in units:
        columns.free.pop(unit, None)
    return sorted(units)


def _units_by_value(
    table: Table, columns: Columns, layout: Layout, units: list[int]
) -> dict[int, int]:
    """A column of units belongs to the values that it names, or else to those beside it."""
    if not units:
        return {}
    headers = list(map(words, table.header))
    numeric = columns.mostly(numeral_of, {*range(len(headers))} - {*layout.times, *units})
    is_before = units[0] - 1 not in numeric
    result: dict[int, int] = {}
    for unit in units:
        owners = [
            i for i in numeric if headers[i] and headers[i] == headers[unit].rpartition(" ")[0]
        ]
        if not units[1:]:
            owners += [
                i for i in layout.values if VALUE.fullmatch(headers[i]) or len(layout.values) == 1
            ]
        result.setdefault(owners[0] if owners else unit + 1 if is_before else unit - 1, unit)
    return {value: unit for value, unit in result.items() if value in layout.values}


def _take_sensors(
    table: Table,
    first: Block,
    columns: Columns,
    mapping: TableMapping,
    layout: Layout,
    doubts: Doubts,
    chosen: dict[int, str],
    one_series: str | None,
) -> None:
    is_chosen = bool(mapping.column or mapping.series or one_series or layout.series is not None)
    values = sorted({*columns.free, *chosen} - {*columns.mostly(_is_time, columns.free)})
    keys = [index for index in (layout.twin, layout.series, *layout.groups) if index is not None]
    declared = {*columns.typed(), *chosen, *(values if "*" in mapping.text and not chosen else ())}
    # A column called "value" does not say of what, so a series' name is no choice of it.
    is_named = one_series and all(folded(table.header[index]) != "value" for index in chosen)
    is_given = mapping.column or (mapping.value_column and mapping.series)
    search = SensorSearch(
        table,
        columns,
        values,
        is_chosen=is_chosen or bool(layout.groups),
        trusts_choice=bool(is_given or is_named or layout.series is not None),
    )
    sensors = search.find(first, layout.times, keys, declared)
    has_twin = mapping.twin or layout.twin is not None
    if sensors.columns and (is_chosen or not (sensors.is_certain and has_twin)):
        ask_for_sensors(table, sensors, mapping, doubts, is_one_series=one_series is not None)
    layout.groups += sensors.columns
    if layout.groups:
        layout.notes.append(f"each name in {table.labels(layout.groups)} has series of its own")
    layout.sensor = tuple((table.reference(i), name) for i, name in sensors.constant.items())
    # A plain number stays a series, which growing files already have in the ledger.
    texts = {
        i: text
        for i, text in sensors.constant.items()
        if not text.isdecimal() or SAMPLE_CODE.fullmatch(text)
    }
    if texts:
        names = listed(f"{table.label(i)} = {quoted(text)}" for i, text in texts.items())
        layout.notes.append(f"the same in every row, and left out: {names}")
    for used_index in (*sensors.columns, *texts):
        del columns.free[used_index]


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
        chosen.update({} if value is None else {value: columns.name(value)})


def _take_long_values(
    table: Table,
    columns: Columns,
    layout: Layout,
    chosen: dict[int, str],
    doubts: Doubts,
) -> None:
    candidates = list(chosen) or [index for index in columns.free if columns.cells(index)]
    if len(candidates) == 1:
        layout.values = {candidates[0]: ""}
        columns.free.pop(candidates[0], None)
    else:
        series = table.reference(layout.series or 0)
        all_columns_answer = FileAnswer(
            "all of them", {"series_column": None, "group_by": series}, is_safe=True
        )
        doubts.add(
            f"the values may be in the columns {table.labels(candidates)}: add --value-column with"
            " one of them, or take all with --group-by in place of --series-column",
            "value_column group_by series_column",
            answers=[
                all_columns_answer,
                *(
                    FileAnswer(
                        f"only {quoted(table.header[i])}", {"value_column": table.reference(i)}
                    )
                    for i in candidates[:_ADVISED_MAX]
                ),
            ],
        )


def _take_wide_values(columns: Columns, layout: Layout, chosen: dict[int, str]) -> None:
    if not chosen and len(columns.free) > 1:
        layout.unused = columns.mostly(looks_like_time, columns.free)
        for unused_index in layout.unused:
            del columns.free[unused_index]
    layout.values = columns.take_rest(chosen)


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
            doubts.add(
                "the column of values has no name: add --series NAME",
                "series",
                answers=[FileAnswer("name the series", {"series": "NAME"}, "NAME")],
            )
        else:
            columns.number_equal_names(layout.values)
            columns.check_names(layout.values)
        plain = [i for i, name in layout.values.items() if VALUE.fullmatch(words(name))]
        if (
            layout.groups
            and plain
            and (len(layout.values) == 1 or not STATE.search(words(layout.values[plain[0]])))
        ):
            layout.values[plain[0]] = ""  # the sensor's name says more
    elif len(layout.values) > 1:
        sentence = f"one series cannot take the columns {table.labels(layout.values)}"
        doubts.add(
            f"{sentence}: choose one with --column COL",
            "column",
            answers=[
                FileAnswer(quoted(table.header[i] or i + 1), {"column": table.reference(i)})
                for i in list(layout.values)[:_ADVISED_MAX]
            ],
        )
    else:
        layout.values = dict.fromkeys(layout.values, name)


def _check_twin(table: Table, mapping: TableMapping, layout: Layout, doubts: Doubts) -> None:
    if layout.twin is None and not mapping.twin and not mapping.tags:
        doubts.add(
            "nothing says whose samples these are: add --twin NAME, --twin-column COL or --tags"
            f" FILE{_OR_REGISTER}",
            "twin twin_column tags id",
            answers=[FileAnswer("those of one twin", {"twin": "NAME"}, "NAME")],
        )
    for option, is_given, column in (
        ("--twin", mapping.twin, layout.twin),
        ("--tags", mapping.tags, layout.twin),
        ("--series", mapping.series, layout.series),
    ):
        if is_given and column is not None:
            label = table.label(column)
            doubts.add(
                f"{option} contradicts the column {label}: drop it, or add --group-by {label}",
                "group_by",
                answers=[
                    FileAnswer(f"the column {label} decides", {option[2:]: None}),
                    FileAnswer(
                        "each name in it has series of its own",
                        {
                            "group_by": table.reference(column),
                            "series_column" if option == "--series" else "twin_column": None,
                        },
                    ),
                ],
            )
    if mapping.twin and mapping.tags:
        doubts.add(
            "--twin contradicts --tags, which names each tag's twin: drop one of them",
            "twin tags",
            answers=[FileAnswer("the tags decide", {"twin": None})],
        )
