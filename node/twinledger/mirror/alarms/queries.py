"""The questions about alarms. Each is for those who may read event/NAME of its twin.

Filters and rights apply to the groups in `alarm_counts`, and a page merges the newest alarms of
those. So the work follows the number of groups and the size of the page, not the number of events.
"""

import heapq
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import Any, Final, TypeAlias

from sqlalchemy import BigInteger, Row, Select, Table, and_, func, literal, select, tuple_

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
from twinledger.twins.access_rules import EVENTS, Permission

PAGE_MAX: Final = 200
GROUPS_COUNTED: Final = 10_000
_CLOSABLE_EXAMINED: Final = 300

_ALARMS: Final = schema.alarms.c
_COUNTS: Final = schema.alarm_counts.c
_GROUP: Final = ("twin_id", "name", "closed", "rule")
_ORDER: Final = ("height", "twin_id", "version")
_Key: TypeAlias = tuple[Any, ...]
"""The columns of `_ORDER`."""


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
    columns = (*(_COUNTS[each] for each in _ORDER), _COUNTS.name, _COUNTS.rule)
    heads = [*_newest_groups(paging, _readable(view, where, select(*columns)), limit)]
    if paging.position:
        heads += _begun_groups(view, where, paging.position, limit)
    merged = heapq.merge(*(_keys_from(view, where, each, limit) for each in heads), reverse=True)
    keys, last = split([*islice(merged, limit + 1)], limit, list)
    return _warned(paging, where, paging.page([_alarm(view, each) for each in keys], last))


def _begun_groups(view: View, where: AlarmFilter, position: _Key, limit: int) -> Sequence[Row[Any]]:
    """Returns the groups that earlier pages have reached, each with the key of its next alarm."""
    rest = _before(position, *(_ALARMS[each] == _COUNTS[each] for each in _GROUP)).limit(1)
    height, version = (
        rest.with_only_columns(_ALARMS[it]).label(it) for it in ("height", "version")
    )
    query = select(height, _COUNTS.twin_id, version, _COUNTS.name, _COUNTS.rule)
    query = query.where(_COUNTS.height >= position[0], ~_is_before(schema.alarm_counts, position))
    heads = _readable(view, where, query).subquery()
    ordered = select(heads).order_by(*(heads.c[each].desc() for each in _ORDER))
    return view.rows(ordered.where(heads.c.height.is_not(None)).limit(limit + 1))


def _keys_from(view: View, where: AlarmFilter, head: Row[Any], limit: int) -> Iterator[_Key]:
    """Yields the keys of a group's alarms from one on. It reads only once that one is taken."""
    key = tuple(head[: len(_ORDER)])
    yield key
    group = (head.twin_id, head.name, where.closed, head.rule)
    alike = (_ALARMS[name] == each for name, each in zip(_GROUP, group, strict=True))
    yield from map(tuple, view.rows(_before(key, *alike).limit(limit)))


def _before(position: _Key, *of_group: Sql) -> Select[Any]:
    """Returns the query for the keys of one group's alarms below a position, the newest first."""
    query: Select[Any] = select(*(_ALARMS[each] for each in _ORDER))
    query = query.where(*of_group, _is_before(schema.alarms, position))
    return query.order_by(_ALARMS.height.desc(), _ALARMS.version.desc())


def _is_before(table: Table, position: _Key) -> Sql:
    height, twin_id, version = position
    start = tuple_(literal(height, BigInteger), literal(twin_id), literal(version, BigInteger))
    return and_(table.c.height <= height, tuple_(*(table.c[each] for each in _ORDER)) < start)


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
    query: Select[Any] = select(*(_COUNTS[each] for each in _ORDER), count.label("total"))
    rows = _newest_groups(paging, _readable(view, where, query.where(~newer.exists())), limit)
    rows, last = split(rows, limit, lambda row: row[: len(_ORDER)])
    items = [AlarmGroup(int(row.total), _alarm(view, row[: len(_ORDER)])) for row in rows]
    return _warned(paging, where, paging.page(items, last))


def get(view: View, twin_id: str, version: int) -> RaisedAlarm:
    """Returns the alarm that gave a twin a version. It must exist, and be readable."""
    return _alarm(view, (None, twin_id, version))


def open_count(view: View) -> tuple[int, bool]:
    """Returns the number of readable open alarms, and whether there are more than were counted."""
    query = _readable(view, OPEN, select(_COUNTS["count"]))
    counts = query.limit(GROUPS_COUNTED).subquery().c["count"]
    total, counted = view.row(select(func.coalesce(func.sum(counts), 0), func.count()))
    return int(total), counted == GROUPS_COUNTED


def closable(view: View, limit: int) -> tuple[list[tuple[str, str]], bool]:
    """Returns twin and name of the newest groups that the reader may close, and if more may be."""
    query = select(_COUNTS.twin_id, _COUNTS.name).where(
        rights.may_be_written(view, _COUNTS.twin_id)
    )
    query = _readable(view, OPEN, query).order_by(*(_COUNTS[each].desc() for each in _ORDER))
    rows = view.rows(query.limit(_CLOSABLE_EXAMINED))
    keys = dict.fromkeys((row.twin_id, row.name) for row in rows)
    result = [*islice((each for each in keys if may_close(view, *each)), limit + 1)]
    return result[:limit], len(result) > limit or len(rows) == _CLOSABLE_EXAMINED


def may_close(view: View, twin_id: str, name: str) -> bool:
    """Returns whether the reader has the right to close alarms, if perhaps only with others."""
    access = view.visibility.access(view.twin(twin_id))
    return access.decide(view.reader, Permission.WRITE, f"{EVENTS}/{name}").allowed


def is_open(view: View, alarm: RaisedAlarm) -> bool:
    """Returns whether an alarm that the reader was shown is still open."""
    query = select(_ALARMS.closed).filter_by(twin_id=alarm.twin_id, version=alarm.version)
    return not view.scalar(query)


def _resume(view: View, where: AlarmFilter, what: str, limit: int, after: str | None) -> Paging:
    check_limit(limit, PAGE_MAX)
    if where.twin_id:
        view.twin(where.twin_id)
    if where.rule:
        rules.require_rule(view, where.rule)
    return Paging.resume(view, after, (what, where), int, str, int)


def _readable(view: View, where: AlarmFilter, query: Select[Any]) -> Select[Any]:
    """Restricts a query of `alarm_counts` to the groups that are wanted and may be read."""
    row = _COUNTS
    wanted = ((row.twin_id, where.twin_id), (row.name, where.name), (row.rule, where.rule))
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


def _newest_groups(paging: Paging, query: Select[Any], limit: int) -> Sequence[Row[Any]]:
    """Returns the first groups whose newest alarm is below the position, and one more."""
    if paging.position:
        query = query.where(_is_before(schema.alarm_counts, paging.position))
    query = query.order_by(*(_COUNTS[each].desc() for each in _ORDER))
    return paging.view.rows(query.limit(limit + 1))


def _warned(paging: Paging, where: AlarmFilter, answer: Page[Any]) -> Page[Any]:
    if paging.position:
        return answer
    view, notes = paging.view, list[str]()
    if where.twins != EVERY_TWIN:
        notes += warnings.of_filter(view, where.twins, is_empty=not answer.items)
    if where.name and not answer.items:
        anywhere = (AlarmFilter(closed, name=where.name) for closed in (False, True))
        queries = (_readable(view, it, select(_COUNTS.name)) for it in anywhere)
        if not any(view.row(each.limit(1)) for each in queries):
            notes.append(f"No event that you may read is named {excerpt(where.name)}.")
    if view.history_from > 1:
        notes.append(
            f"The mirror lacks some blocks before {view.history_from:,}. Their alarms are missing,"
            " and those that they closed count as open."
        )
    return replace(answer, warnings=tuple(notes))


def _alarm(view: View, key: Sequence[Any]) -> RaisedAlarm:
    columns = (each for each in _ALARMS if each.name not in ("text", "json"))
    json = large_values.small(_ALARMS.json).label("json")
    row = view.row(select(*columns, json).filter_by(twin_id=key[1], version=key[2]))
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
