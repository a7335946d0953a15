"""The options that say how a table is read. They need no extra, since `verify` uses several."""

import functools
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final, cast

import click

from twinledger.bulk.option_kinds import OF_ONE_SERIES, REPEATABLE
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.cli.shell.options import EVERYDAY, FILE, TABLES, rare_option

_HELP: Final = {
    "sheet": ("NAME", "The sheet of a spreadsheet; import takes '*' for all."),
    "table": ("NAME", "Read only this file of a zip, tar or folder; * is any text. Repeatable."),
    "combine": ("HOW", "Series of one name from several tables or sensors: apart or join."),
    "encoding": ("NAME", "The encoding of a CSV file, such as cp1250."),
    "separator": ("CHAR", "What separates the cells, such as ';' or tab."),
    "decimal": ("CHAR", "The decimal mark: point or comma."),
    "header_row": ("N", "The line of the header, or 0 if there is none."),
    "parts": ("HOW", "If the heading changes within the file: join, apart or first."),
    "totals": ("HOW", "For dated rows that may sum up others: skip or keep."),
    "time": ("COL", "The times. Twice for date and time of day; COL=end if 00:00 ends a day."),
    "time_format": ("FORMAT", "s, ms, us, ns, excel, dmy, mdy, or a pattern like %Y%m%d."),
    "zone": (
        "ZONE",
        "The zone of times that have none, such as Europe/Berlin or UTC. [default: the profile's]",
    ),
    "start": ("TIME", "The start of a table without dates, such as 2026-03-14T08:00."),
    "step": ("LENGTH", "The time between the rows of a table without times, such as 5s."),
    "intervals": ("WHERE", "With an interval in each column: stamp its start or end, or none."),
    "twin": ("NAME", "The twin of all samples."),
    "twin_column": ("COL", "The column that names each row's twin."),
    "series": ("NAME", "The series of a table with one column of values."),
    "series_column": ("COL", "The column that names each row's series or tag."),
    "group_by": ("COL", "Give each sensor in this column series of its own. Repeatable."),
    "value_column": ("COL", "The column of values."),
    "column": ("COL[=NAME]", "Import only this column, and perhaps rename it. Repeatable."),
    "rename": (
        "COL=NAME",
        "Rename this column or series, or all of a sensor as in 'north *=*'. Repeatable.",
    ),
    "ignore": ("COL", "Leave this column out. Repeatable."),
    "text": ("COL", "Read this column or series as texts, such as 0071. Repeatable."),
    "number": ("COL", "Read this column or series as numbers. Repeatable."),
    "unit": ("COL=UNIT", "The unit of this column or series, whatever the file says. Repeatable."),
    "convert": ("COL=UNIT", "Convert the samples of a column or series to one unit. Repeatable."),
    "strip_units": ("", "Read 12 bar as a number with a unit."),
    "gap": ("TEXT", "A value that marks a missing reading, such as -9999. Repeatable."),
    "tags": ("FILE", "A table with the columns tag, twin and series."),
    "quality": ("COL", "The column with each reading's quality."),
    "good": ("VALUE", "A quality to import; others are left out. Repeatable."),
    "id": ("COL", "Read a register of twins, whose names are in this column."),
    "model": ("MODEL", "The model of a register's twins, or of new twins for samples."),
    "model_column": ("COL", "The column with each twin's model."),
    "label": ("TYPE", "Keep this type a free label, though a model has its name. Repeatable."),
    "sum": ("COL", "Add up this quantity over repeated rows, or none. Repeatable."),
    "relate": ("NAME=COL", "Relate each twin to the one in this column. Repeatable."),
    "split": ("CHAR", "What separates several targets in a cell, or none."),
    "source_column": ("COL", "In a table of relationships, the column of sources."),
    "name_column": ("COL", "In a table of relationships, the column of their names."),
    "target_column": ("COL", "In a table of relationships, the column of targets."),
    "relationship": ("NAME", "The name of all relationships in a table."),
}
_EVERYDAY: Final = ("twin", "column", "zone", "id", "model")
_TYPES: Final[dict[str, Any]] = {"header_row": click.IntRange(min=0), "tags": FILE}
_SAVED: Final = "twinledger.cli.mapping"


def placeholder(words: str) -> str:
    """Returns what stands in a printed command for something that its user must put there."""
    return f"<fill in {words}>"


def saved_mapping() -> TableMapping:
    """Returns the options that the running command has from `--mapping`."""
    return cast("TableMapping", click.get_current_context().meta[_SAVED])


def _refuse_placeholders(ctx: click.Context) -> None:
    for given in ctx.params.values():
        for value in given if isinstance(given, tuple) else [given]:
            if match := re.search(placeholder(r"[\w ]+"), str(value)):
                ctx.fail(f"replace '{match[0]}' with your answer")


def table_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Adds all options for tables and `--mapping`. The command gets them as `mapping`."""
    return _with_options(command, list(_HELP), {})


def series_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Adds the options for a table of one series, as `table_options` does."""
    own_help = {"column": ("COL", "The column of values, if there are several.")}
    return _with_options(command, OF_ONE_SERIES, own_help)


def _with_options[Command: Callable[..., Any]](
    command: Command, keys: Sequence[str], own_help: dict[str, tuple[str, str]]
) -> Command:
    @functools.wraps(command)
    def with_mapping(*arguments: Any, mapping: Path | None, **options: Any) -> Any:
        _refuse_placeholders(ctx := click.get_current_context())
        given = TableMapping.of({key: options.pop(key) for key in keys})
        saved = TableMapping() if mapping is None else TableMapping.load(mapping)
        ctx.meta[_SAVED] = saved
        return command(*arguments, mapping=saved.merged(given), **options)

    text = "Read the options for tables from this file. Those given here win."
    result: Callable[..., Any] = with_mapping
    result = rare_option("--mapping", type=FILE, heading=TABLES, help=text)(result)
    for key in reversed(keys):
        metavar, text = own_help.get(key, _HELP[key])
        settings: dict[str, Any] = {"is_flag": True}
        if metavar:
            settings = {"metavar": metavar, "multiple": key in REPEATABLE, "type": _TYPES.get(key)}
        settings["is_eager"] = key == "zone"  # a time among the arguments is read in it too
        settings["heading"] = EVERYDAY if key in _EVERYDAY else TABLES
        result = rare_option(f"--{key.replace('_', '-')}", help=text, **settings)(result)
    return cast("Command", result)
