"""The questions about alarms. Each is for those who may read event/NAME of its twin.

Their work follows the number of groups in `alarm_counts` and the size of the page, and not the
number of events.
"""

from dataclasses import dataclass, replace
from typing import Any, Final

from sqlalchemy import BigInteger, FromClause, Row, Select, func, literal, select, tuple_

from twinledger.ledger import names
from twinledger.ledger.limits import PATH_DEPTH_MAX
from twinledger.ledger.untrusted import excerpt
from twinledger.mirror.alarms.answers import NOTICES, AlarmClosing, AlarmGroup, RaisedAlarm
from twinledger.mirror.database import schema
from twinledger.mirror.database.values import origin_of
from twinledger.mirror.reading import rules, warnings
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.filtering import filters, model_scope
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.paging import Paging, check_limit, split
from twinledger.mirror.reading.sql import large_values, rights
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.view import View
from twinledger.twins.access_rules import EVENTS

PAGE_MAX: Final = 200
GROUPS_COUNTED: Final = 10_000
FEW = 5_000
"""Up to so many alarms are sorted. More are common enough to be found by going back in time."""

_ALARMS: Final = schema.alarms.c
_COUNTS: Final = schema.alarm_counts.c
_GROUP: Final = ("twin_id", "name", "closed", "rule")
_ORDER: Final = ("height", "twin_id", "version")


@dataclass(frozen=True, slots=True)
class AlarmFilter:
    """The alarms that meet all of some requirements. Make it with `of`."""

    closed: bool = False
    twin_id: str | None = None
    name: str | None = None
    rule: str | None = None
    twins: Filter = EVERY_TWIN

    @classmethod
    def of(
        cls,
        *,
        closed: bool = False,
        twin_id: str | None = None,
        name: str | None = None,
        rule: str | None = None,
        model: str | None = None,
        owner: str | None = None,
    ) -> "AlarmFilter":
        """Takes an empty text as no requirement. Raises BAD_PATH or BAD_FILTER.

        A model may be a short name, and includes its subtypes and later versions.
        """
        pairs = [("model", model), ("subtypes", "true")] if model else []
        twins = filters.parse([*pairs, *([("owner", owner)] if owner else [])])
        name = names.path(name, PATH_DEPTH_MAX) if name else None
        return cls(closed, twin_id or None, name, rule or None, twins)


OPEN: Final = AlarmFilter()


def page(
    view: View, where: AlarmFilter = OPEN, *, limit: int = 100, after: str | None = None
) -> Page[RaisedAlarm]:
    """Returns alarms, those of the newest block first.

    Raises:
        LedgerError: TWIN_NOT_FOUND, INVALID_RULE, UNKNOWN_RULE, BAD_CURSOR or BAD_REQUEST.
    """
    paging = _resume(view, where, "alarms", limit, after)
    counted = _readable(view, where, schema.alarm_counts, select(_COUNTS["count"]))
    counts = counted.limit(FEW + 1).subquery().c["count"]
    query = select(*(_ALARMS[each] for each in _ORDER))
    if view.scalar(select(func.coalesce(func.sum(counts), 0))) <= FEW:
        keys = select(*(_COUNTS[each] for each in _GROUP))
        wanted = _readable(view, where, schema.alarm_counts, keys).cte().prefix_with("MATERIALIZED")
        few = query.where(*(_ALARMS[each] == wanted.c[each] for each in _GROUP))
        table: FromClause = few.cte().prefix_with("MATERIALIZED")
        query = select(table)
    else:
        table = schema.alarms
        query = _readable(view, where, table, query)
    rows, last = _newest(paging, table, query, limit)
    return _warned(paging, where, paging.page([_alarm(view, row) for row in rows], last))


def groups(
    view: View, where: AlarmFilter = OPEN, *, limit: int = 100, after: str | None = None
) -> Page[AlarmGroup]:
    """Returns alarms by twin and name, the group with the newest first. It raises as `page` does.

    A group that gets a new alarm moves to the first page.
    """
    paging = _resume(view, where, "alarm groups", limit, after)
    other = alias(schema.alarm_counts, "of_group").c
    alike = [other[each] == _COUNTS[each] for each in _GROUP[: None if where.rule else -1]]
    newer = select(other.rule).where(*alike, other.version > _COUNTS.version)
    count = select(func.sum(other["count"])).where(*alike).scalar_subquery()
    query = select(*(_COUNTS[each] for each in _ORDER), count.label("total"))
    query = _readable(view, where, schema.alarm_counts, query.where(~newer.exists()))
    rows, last = _newest(paging, schema.alarm_counts, query, limit)
    items = [AlarmGroup(int(row.total), _alarm(view, row)) for row in rows]
    return _warned(paging, where, paging.page(items, last))


def open_count(view: View) -> tuple[int, bool]:
    """Returns the number of readable open alarms, and whether there are more than were counted."""
    query = _readable(view, OPEN, schema.alarm_counts, select(_COUNTS["count"]))
    counts = query.limit(GROUPS_COUNTED).subquery().c["count"]
    total, counted = view.row(select(func.coalesce(func.sum(counts), 0), func.count()))
    return int(total), counted == GROUPS_COUNTED


def _resume(view: View, where: AlarmFilter, what: str, limit: int, after: str | None) -> Paging:
    check_limit(limit, PAGE_MAX)
    if where.twin_id:
        view.twin(where.twin_id)
    if where.rule:
        rules.require_rule(view, where.rule)
    return Paging.resume(view, after, (what, where), int, str, int)


def _readable(view: View, where: AlarmFilter, table: FromClause, query: Select[Any]) -> Select[Any]:
    """Restricts a query of `alarms` or `alarm_counts` to what is wanted and may be read."""
    row = table.c
    # As an expression, the id does not draw the database to sort a twin's million alarms.
    twin_id: Sql = row.twin_id + "" if table is schema.alarms else row.twin_id
    wanted = ((twin_id, where.twin_id), (row.name, where.name), (row.rule, where.rule))
    query = query.where(row.closed == where.closed, *(it == text for it, text in wanted if text))
    if where.twins != EVERY_TWIN:
        twin = alias(schema.twins, "alarms").c
        of_twin = select(twin.twin_id).where(twin.twin_id == row.twin_id)
        if (models := model_scope.wanted(view, where.twins)) is not None:
            of_twin = of_twin.where(twin.model.in_(sorted(models)))
        if where.twins.owner:
            of_twin = of_twin.where(twin.owner == where.twins.owner)
        query = query.where(of_twin.exists())
    return query.where(rights.reads(view, row.twin_id, f"{EVENTS}/" + row.name))


def _newest(paging: Paging, table: FromClause, query: Select[Any], limit: int) -> tuple[Any, Any]:
    order = [table.c[each] for each in _ORDER]
    if paging.position:
        height, twin_id, version = paging.position
        start = tuple_(literal(height, BigInteger), literal(twin_id), literal(version, BigInteger))
        query = query.where(order[0] <= height, tuple_(*order) < start)
    rows = paging.view.rows(query.order_by(*(each.desc() for each in order)).limit(limit + 1))
    return split(rows, limit, lambda row: row[: len(_ORDER)])


def _warned(paging: Paging, where: AlarmFilter, answer: Page[Any]) -> Page[Any]:
    if paging.position:
        return answer
    view, notes = paging.view, []
    if where.twins != EVERY_TWIN:
        notes += warnings.of_filter(view, where.twins, is_empty=not answer.items)
    if where.name and not answer.items:
        anywhere = (AlarmFilter(closed, name=where.name) for closed in (False, True))
        queries = (
            _readable(view, it, schema.alarm_counts, select(_COUNTS.name)) for it in anywhere
        )
        if not any(view.row(each.limit(1)) for each in queries):
            notes.append(f"No event that you may read is named {excerpt(where.name)}.")
    if view.history_from > 1:
        notes.append(
            f"The mirror lacks some blocks before {view.history_from:,}. Their alarms are missing,"
            " and those that they closed count as open."
        )
    return replace(answer, warnings=tuple(notes))


def _alarm(view: View, key: Row[Any]) -> RaisedAlarm:
    columns = (each for each in _ALARMS if each.name not in ("text", "json"))
    json = large_values.small(_ALARMS.json).label("json")
    row = view.row(select(*columns, json).filter_by(twin_id=key.twin_id, version=key.version))
    rights.confirm(view, row.twin_id, [f"{EVENTS}/{row.name}"])
    has_value = row.json is not None and large_values.may_decode(view, row.json)
    value = large_values.decode(view, row.json) if has_value else None
    origin, closing = origin_of(row), None
    if row.closed:
        query = select(schema.alarm_closings)
        closer = view.row(query.filter_by(twin_id=row.twin_id, version=row.closed_version))
        closing = AlarmClosing(closer.version, closer.reason, origin_of(closer))
    is_notice = row.rule and value == row.authors  # a device could raise the same name
    return RaisedAlarm(
        twin_id=row.twin_id,
        name=row.name,
        version=row.version,
        value=value,
        value_left_out=row.type is not None and not has_value,
        time_us=origin.effective_time_us,
        rule=row.authors if row.rule else None,
        explanation=NOTICES.get(row.name, "").format(row.authors) if is_notice else "",
        origin=origin,
        closing=closing,
    )
