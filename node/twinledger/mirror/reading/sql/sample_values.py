"""The rows of `sample_rows` with the values that they had at a height or a version.

The table has the newest values, and keeps the rows of withdrawn samples. So queries read it through
this module. On a ledger without corrections they get the plain table.

Old samples may have moved to the lake, so each query states which it needs: see `old_samples`.
"""

from collections.abc import Iterable
from functools import cache
from typing import Final

from sqlalchemy import FromClause, Table, and_, func, literal, null, select, union_all

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.mirror.database import schema
from twinledger.mirror.database.sample_tables import same_sample, with_earlier_values
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.old_samples import (
    Need,
    table_for,
)
from twinledger.mirror.reading.view import View

_CORRECTIONS: Final = schema.corrections.c


def corrected_height(view: View) -> int:
    """Returns the height of the ledger's newest correction; 0 if it has none."""
    query = select(func.max(_CORRECTIONS.height))
    return view.once("corrected_height", lambda: view.scalar(query) or 0)


def at_height(
    view: View, role: str, needs: Iterable[Need], height: int | None = None
) -> FromClause:
    """Returns the samples as the corrections up to a height left them; by default the view's.

    It has later samples too. `role` is as for `alias`.
    """
    height = view.height if height is None else height
    table = table_for(view, needs)
    if corrected_height(view) > height:
        return _earlier(table, role, "height", height)
    return _newest(table, role) if corrected_height(view) else alias(table, role)


def at_version(view: View, role: str, need: Need, version: int) -> FromClause:
    """Returns one twin's samples as the corrections up to its version left them, as `at_height`."""
    table = table_for(view, [need])
    if corrected_height(view):
        return _earlier(table, role, "version", version)
    return alias(table, role)


def corrected_version(view: View, sample: FromClause) -> Sql:
    """Returns the version whose correction gave a row of `at_height` its value, or NULL."""
    if not corrected_height(view):
        return null().cast(_CORRECTIONS.version.type)
    replaced = alias(schema.replaced_samples, "corrected_version")
    query = select(func.max(replaced.c.corrected_version)).where(
        same_sample(replaced, sample), replaced.c.corrected_height <= view.height
    )
    return query.correlate_except(replaced).scalar_subquery()


def series_at_height(view: View, role: str) -> FromClause:
    """Returns `series`, and rows for those whose last sample was withdrawn after the view's height.

    Such a row has only its names, and a height that no moment covers. Do not correlate with it.
    """
    series = alias(schema.series, role)
    if corrected_height(view) <= view.height:
        return series
    known: dict[str, Sql] = {
        "twin_id": _CORRECTIONS.twin_id,
        "name": _CORRECTIONS.series,
        "height": literal(INT_MAX, _CORRECTIONS.height.type),
    }
    present = select(schema.series).filter_by(
        twin_id=_CORRECTIONS.twin_id, name=_CORRECTIONS.series
    )
    emptied = select(
        *(known.get(column.name, null().cast(column.type)) for column in series.c)
    ).where(_CORRECTIONS.height > view.height, ~present.exists())
    return union_all(select(series), emptied.distinct()).subquery()


@cache
def _newest(table: Table, role: str) -> FromClause:
    rows = alias(table, role)
    result = select(rows).where(_counts(rows.c.type)).subquery()
    len(result.c)  # as in `alias`
    return result


def _earlier(table: Table, role: str, clock: str, reading: int) -> FromClause:
    replaced = alias(schema.replaced_samples, role)
    held = and_(replaced.c[f"since_{clock}"] <= reading, replaced.c[f"corrected_{clock}"] > reading)
    query = with_earlier_values(alias(table, role), replaced, held)
    return query.where(_counts(query.selected_columns.type)).subquery()


def _counts(kind: Sql) -> Sql:
    return kind.is_distinct_from(schema.WITHDRAWN)
