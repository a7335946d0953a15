"""Ranks twins by the numbers of a series or property in a period."""

from collections.abc import Iterator
from dataclasses import replace
from enum import StrEnum
from typing import Any, Final

from sqlalchemy import Double, Select, case, cast, func, literal, select, union_all

from twinledger.mirror.reading import samples
from twinledger.mirror.reading.answers import RankedTwin, Ranking
from twinledger.mirror.reading.filters import EVERY_TWIN, Condition, Filter, Operator, keys_of
from twinledger.mirror.reading.menus import refuse_short_model_name
from twinledger.mirror.reading.paging import check_limit
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.fetching import Models
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.sql.periods import Period, pieces
from twinledger.mirror.reading.sql.selecting import Selection
from twinledger.mirror.reading.view import View

RANKED_MAX: Final = 1_000
_TINY: Final = 1e-280
"""A sum below this is not divided: PostgreSQL refuses a quotient that underflows."""


class Statistic(StrEnum):
    """The figure by which twins are ranked."""

    COUNT = "count"
    MIN = "min"
    MAX = "max"
    MEAN = "mean"
    SUM = "sum"


def rank(
    view: View,
    path: str,
    where: Filter = EVERY_TWIN,
    *,
    from_us: int | None = None,
    to_us: int | None = None,
    by: Statistic = Statistic.MEAN,
    ascending: bool = False,
    limit: int = 20,
) -> Ranking:
    """Returns the twins with the greatest statistic in a period, or with the least.

    A twin takes part if it meets the filter and has the path at the view's height. Ties go by id.
    """
    check_limit(limit, RANKED_MAX)
    period = Period.of(from_us, to_us)
    queries = [*_statistics(view, path, where, period)]
    if not queries:
        return Ranking((), 0, view.height)
    twin_id, key, counts, minima, maxima, sums = union_all(*queries).subquery().c
    count, total = func.sum(counts), func.sum(sums)
    least, greatest = func.min(minima), func.max(maxima)
    mean = case((func.abs(total) < _TINY, total), else_=total / cast(count, Double))
    figure = dict(zip(Statistic, (count, least, greatest, mean, total), strict=True))[by]
    rows = view.rows(
        select(twin_id, key, count, least, greatest, total, func.count().over())
        .group_by(twin_id, key)
        .having(count > 0)
        .order_by(figure if ascending else figure.desc(), twin_id)
        .limit(limit)
    )
    if not rows:
        refuse_short_model_name(view, where)
    models = Models(view)
    ranked = tuple(_ranked(view, models, period, row) for row in rows)
    return Ranking(ranked, rows[0][-1] if rows else 0, view.height)


def _statistics(view: View, path: str, where: Filter, period: Period) -> Iterator[Select[Any]]:
    """Yields queries for each twin's id, key, count, min, max and sum in a piece of the period."""
    keys = keys_of(path)
    for index, key in enumerate(keys):
        holds = [Condition(each, Operator.EXISTS, each == key) for each in keys[: index + 1]]
        holders = Selection.of(view, replace(where, conditions=(*where.conditions, *holds)))
        ids = select(holders.ids().cte().prefix_with("MATERIALIZED"))
        for piece in pieces(view, key, period):
            twin_id = piece.rows.table.c.twin_id
            yield (
                select(twin_id, literal(key), *piece.statistics)
                .where(twin_id.in_(ids), piece.rows.where, piece.period.includes(piece.time_us))
                .group_by(twin_id)
            )


def _ranked(view: View, models: Models, period: Period, row: Any) -> RankedTwin:
    twin_id, key, count, least, greatest, total, _ = row
    rights.confirm(view, twin_id, [key])
    fields = (Moment.of(view).field(literal(twin_id), name) for name in ("model", "owner"))
    ((model, owner),) = view.rows(select(*fields))
    return RankedTwin(
        id=twin_id,
        model=model,
        owner=owner,
        key=key,
        unit=models.unit(model, key),
        count=int(count),
        min=least,
        max=greatest,
        sum=total,
        mean=total / int(count),
        span=samples.span_in(view, twin_id, key, period),
        reporters=samples.reporters_in(view, twin_id, key, period),
    )
