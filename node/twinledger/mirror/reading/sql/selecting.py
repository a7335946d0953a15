"""SQL for the twins that meet a filter and that the reader may see.

Whether a query should begin at an index of values or walk the twins in order depends on how many
match, which no planner knows for one path among many. So the matches in each index are counted up
to a bound first. Hidden values can sway that choice, and so the time of an answer, but not the
answer.
"""

import operator
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final, Self, TypeAlias

from sqlalchemy import (
    CompoundSelect,
    FromClause,
    Integer,
    Select,
    and_,
    case,
    func,
    literal_column,
    select,
    true,
    union_all,
)

from twinledger.mirror.database import schema
from twinledger.mirror.database.schema import TEXT_PREFIX
from twinledger.mirror.reading import model_scope
from twinledger.mirror.reading.filters import Condition, Filter, Operator, keys_of
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.lookups import Moment, Rows
from twinledger.mirror.reading.view import View

Ids: TypeAlias = Select[Any] | CompoundSelect[Any]
"""A query for twin ids."""

FEW: Final = 20_000
"""Fewer matches than this are best taken from their index."""

COMPARISONS: Final[dict[Operator, Callable[[Any, Any], Any]]] = {
    Operator.EQ: operator.eq,
    Operator.GT: operator.gt,
    Operator.GTE: operator.ge,
    Operator.LT: operator.lt,
    Operator.LTE: operator.le,
}
_OR_EQUAL: Final = {Operator.GT: Operator.GTE, Operator.LT: Operator.LTE}


def text_prefix(table: FromClause) -> Sql:
    """Returns the indexed part of a value's text. An index matches no bound parameters."""
    start, length = literal_column("1", Integer), literal_column(str(TEXT_PREFIX), Integer)
    return func.substr(table.c.text, start, length, type_=table.c.text.type)


@dataclass(frozen=True, slots=True)
class Selection:
    """The visible twins that meet a filter at a moment.

    Attributes:
        moment: The moment.
        where: The filter.
        changed: If not None, only the twins that were (True) or were not (False) updated after the
            view's height. The state tables and their indexes are right for the latter.
    """

    moment: Moment
    where: Filter
    changed: bool | None = None
    _keys: dict[str, tuple[str, ...]] = field(default_factory=dict)

    @classmethod
    def of(cls, view: View, where: Filter) -> Self:
        """Returns the selection at a view's height."""
        return cls(Moment.of(view), where)

    @classmethod
    def parts(cls, view: View, where: Filter) -> list[Self]:
        """Returns the same twins in one or two selections, which are faster in a recent past."""
        if not view.is_past:
            return [cls.of(view, where)]
        return [cls(Moment(view, changed), where, changed) for changed in (False, True)]

    @property
    def view(self) -> View:
        """The view of its moment."""
        return self.moment.view

    def keys(self, path: str) -> tuple[str, ...]:
        """Returns the keys of a path, without those that need not be looked up."""
        keys = keys_of(path)
        if self.moment.from_history or len(keys) == 1:
            return keys
        if path not in self._keys:
            used = tuple(key for key in keys if self._in_use(key))
            self._keys[path] = used or keys[:1]
        return self._keys[path]

    def ids(self) -> Select[Any]:
        """Returns a query for the ids."""
        twin = alias(schema.twins, "ids")
        return select(twin.c.twin_id).where(self.of_twins(twin, self.narrowest(FEW)))

    def of_twins(self, twin: FromClause, narrowest: Ids | None) -> Sql:
        """Returns the condition on a row of `twins`, given the result of `narrowest`."""
        if narrowest is not None:
            return and_(twin.c.twin_id.in_(narrowest), self.includes(twin.c.twin_id))
        if self.moment.from_history:
            return self.includes(twin.c.twin_id)
        rest = replace(self, where=replace(self.where, model=None, owner=None, retired=None))
        return and_(*self.by_fields(twin), rest.includes(twin.c.twin_id))

    def by_fields(self, twin: FromClause) -> list[Sql]:
        """Returns conditions on the columns of `twins`, whose indexes are in order of id."""
        fields = () if self.moment.from_history else self._fields()
        return [twin.c[name].in_(wanted) for name, wanted in fields]

    def includes(self, twin_id: Sql) -> Sql:
        """Returns the condition on a twin's id, by lookups alone."""
        moment = self.moment
        tests = [twin_id.icontains(part, autoescape=True) for part in self.where.id_parts]
        tests += [moment.field(twin_id, name).in_(wanted) for name, wanted in self._fields()]
        tests += [self._meets(twin_id, condition) for condition in self.where.conditions]
        if moment.from_history:
            tests.append(moment.field(twin_id, "owner").is_not(None))
        if self.changed is False:
            tests.append(self._last_update_height(twin_id) <= self.view.height)
        return and_(true(), *tests, rights.sees(self.view, twin_id))

    def narrowest(self, few: int) -> Ids | None:
        """Returns the shortest query by index that includes all, if it has under `few` rows."""
        if self.changed:
            update = alias(schema.updates, "narrowest")
            return select(update.c.twin_id).where(update.c.height > self.view.height)
        best, twin = None, alias(schema.twins, "narrowest")
        by_field = [
            select(twin.c.twin_id).where(twin.c[name].in_(wanted))
            for name, wanted in self._fields()
            if name != "retired" and not self.moment.from_history
        ]
        for superset in (*self.supersets(), *by_field):
            first = superset.limit(few).subquery()
            size = self.view.scalar(select(func.count()).select_from(first))
            if size < few:
                best, few = superset, size
        return best

    def supersets(self) -> list[Ids]:
        """Returns queries by rights and by values, each of which includes all selected twins."""
        queries: list[Ids] = [] if self.view.visibility.whole else [rights.candidates(self.view)]
        if self.moment.from_history:
            return queries
        for condition in self.where.conditions:
            if condition.operator is not Operator.EXISTS or condition.operand:
                rows = (Rows.current(key, "indexed") for key in self.keys(condition.path))
                queries.append(union_all(*(_indexed_ids(each, condition) for each in rows)))
        return queries

    def _fields(self) -> Sequence[tuple[str, Sequence[object]]]:
        wanted = {name: getattr(self.where, name) for name in ("owner", "retired")}
        fields = [(name, [value]) for name, value in wanted.items() if value is not None]
        models = model_scope.wanted(self.view, self.where)
        return fields if models is None else [("model", sorted(models)), *fields]

    def _meets(self, twin_id: Sql, condition: Condition) -> Sql:
        keys = self.keys(condition.path)
        if condition.operator is Operator.EXISTS:
            present = self.moment.has(twin_id, keys)
            return present if condition.operand else ~present
        return self.moment.value(twin_id, keys, partial(_verdict, condition)) == 1

    def _in_use(self, key: str) -> bool:
        table, where, _ = Rows.current(key)
        query = select(table.c.twin_id).where(where).order_by(table.c.number).limit(1)
        return self.view.row(query) is not None

    def _last_update_height(self, twin_id: Sql) -> Sql:
        update = alias(schema.updates, "last_update_height")
        query = select(update.c.height).where(update.c.twin_id == twin_id)
        query = query.order_by(update.c.version.desc()).limit(1).correlate_except(update)
        return func.coalesce(query.scalar_subquery(), 0)


def index_range(table: FromClause, condition: Condition) -> Sql:
    """Returns a range in an index of a state table that includes all values that pass a test."""
    compare, operand = COMPARISONS.get(condition.operator), condition.operand
    if compare is None:
        return true()
    if not isinstance(operand, bool | str):
        return and_(compare(table.c.number, float(operand)))
    prefix = _text_of(operand)[:TEXT_PREFIX]
    or_equal = COMPARISONS[_OR_EQUAL.get(condition.operator, condition.operator)]
    return and_(table.c.text.is_not(None), or_equal(text_prefix(table), prefix))


def _indexed_ids(rows: Rows, condition: Condition) -> Select[Any]:
    return select(rows.table.c.twin_id).where(rows.where, index_range(rows.table, condition))


def _verdict(condition: Condition, table: FromClause) -> Sql:
    """Returns 1 if a value passes a test, else 0."""
    negated, operand = condition.operator is Operator.NE, condition.operand
    compare = COMPARISONS.get(Operator.EQ if negated else condition.operator)
    if compare is None:
        passes = and_(table.c.type == "text", table.c.text.icontains(operand, autoescape=True))
    elif isinstance(operand, bool | str):
        kind = "bool" if isinstance(operand, bool) else "text"
        passes = and_(table.c.type == kind, compare(table.c.text, _text_of(operand)))
    else:
        passes = compare(table.c.number, float(operand))
    return case((passes, int(not negated)), else_=int(negated))


def _text_of(operand: bool | str) -> str:
    return str(operand).lower() if isinstance(operand, bool) else operand
