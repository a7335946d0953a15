"""Which options of `TableMapping` can be repeated, and which are for only one kind of table."""

from typing import Final

ADDED_UP: Final = frozenset(
    {
        *("convert", "gap", "good", "group_by", "ignore", "label"),
        *("number", "relate", "rename", "sum", "text", "unit"),
    }
)
"""An answer adds to the values of these, and replaces those of the others."""
REPEATABLE: Final = ADDED_UP | {"time", "column", "table"}
"""These three select, so an answer must be able to narrow them."""
BY_KIND_OF_TABLE: Final = {
    "samples": (
        *("time", "twin", "twin_column", "series", "series_column", "value_column"),
        *("tags", "quality", "good", "group_by", "convert", "start", "step", "intervals", "totals"),
    ),
    "registers": ("id", "model", "model_column", "relate"),
    "relationships": ("source_column", "name_column", "target_column", "relationship"),
}
OF_ONE_SERIES: Final = (
    *("column", "time", "time_format", "zone", "sheet", "encoding", "separator", "decimal"),
    *("header_row", "unit", "strip_units", "gap", "quality", "good", "table", "ignore"),
    *("convert", "totals"),
)
"""The options that a table of one series takes."""
