"""SQL for the twins that meet a filter and that the reader may see.

Whether a query should begin at an index of values or walk the twins in order depends on how many
match, which no planner knows for one path among many. So the matches in each index are counted up
to a bound first. Hidden values can sway that choice, and so the time of an answer, but not the
answer.
"""

from collections.abc import Generator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import islice
from typing import Any, Final, Self, TypeAlias

from sqlalchemy import (
    CompoundSelect,
    FromClause,
    Select,
    and_,
    false,
    func,
    or_,
    select,
    true,
    union_all,
)

from twinledger.mirror.database import schema
from twinledger.mirror.database.deriving.typed_values import Kind
from twinledger.mirror.reading.filtering import declarations, model_scope
from twinledger.mirror.reading.filtering.filters import Condition, Filter
from twinledger.mirror.reading.filtering.predicates import Predicate, predicate_of
from twinledger.mirror.reading.sql import changed_twins, rights, search_words, typed_lookups
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.changed_twins import ChangedTwin
from twinledger.mirror.reading.sql.id_lists import listed_ids
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.view import View

Ids: TypeAlias = Select[Any] | CompoundSelect[Any]
"""A query for twin ids."""

FEW: Final = 20_000
"""Fewer matches than this are best taken from their index."""
_RANGES_MAX: Final = 100
"""SQLite refuses a union of many queries."""


@dataclass(frozen=True)
class Selection:
    """The visible twins that meet a filter at a moment.

    Attributes:
        moment: The moment.
        where: The filter. `predicates` and `models` stand for its conditions and its model.
        predicates: The conditions on values.
        models: If not None, only twins of these models.
        excluded: No twins of these models.
        changed: If not None, only the twins that were (True) or were not (False) updated after the
            view's height. The state tables and their indexes are right for the latter.
        within: If not None, no other twins will be asked about.
    """

    moment: Moment
    where: Filter
    predicates: tuple[Predicate, ...] = ()
    models: frozenset[str] | None = None
    excluded: frozenset[str] = frozenset()
    changed: bool | None = None
    within: Sequence[str] | None = None

    @classmethod
    def of(cls, view: View, where: Filter, within: Sequence[str] | None = None) -> Self:
        """Returns the selection at a view's height."""
        where, models = resolved(view, where), model_scope.wanted(view, where)
        predicates = tuple(
            predicate_of(condition, declarations.of_path(view, condition.path, models))
            for condition in where.conditions
        )
        return cls(Moment.of(view), where, predicates, models, within=within)

    @property
    def view(self) -> View:
        """The view of its moment."""
        return self.moment.view

    @cached_property
    def parts(self) -> list["Selection"]:
        """The same twins in one or two selections, which are faster in a recent past."""
        if not self.view.is_past or self.changed is not None:
            return [replace(self)]
        return [
            replace(self, moment=Moment(self.view, is_changed), changed=is_changed)
            for is_changed in (False, True)
        ]

    def having(self, *predicates: Predicate) -> Self:
        """Returns those of its twins that meet more conditions."""
        return replace(self, predicates=(*self.predicates, *predicates))

    def count(self, most: int) -> int:
        """Returns the number of its twins, but no more than `most`."""
        total = 0
        for part in self.parts:
            if total == most:
                break
            if part.changed and part.predicates:
                with closing(part.past_twins()) as twins:
                    total += sum(1 for _ in islice(twins, most - total))
            else:
                ids = part.ids().limit(most - total).subquery()
                total += self.view.scalar(select(func.count()).select_from(ids))
        return total

    def units(self, path: str) -> dict[str, frozenset[str]]:
        """Returns the units of its twins' numbers at a path, with their models, if they differ."""
        declared = declarations.by_unit(declarations.of_path(self.view, path, self.models))
        if len(declared) <= 1:
            return {}
        holders = self.having(Predicate.of_kind(path, Kind.NUMBER))
        used = {unit: m for unit, m in declared.items() if replace(holders, models=m).count(1)}
        return used if len(used) > 1 else {}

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
        rest = replace(self, where=replace(self.where, owner=None, retired=None), models=None)
        return and_(*self.by_fields(twin), rest.includes(twin.c.twin_id))

    def by_fields(self, twin: FromClause) -> list[Sql]:
        """Returns conditions on the columns of `twins`, whose indexes are in order of id."""
        fields = () if self.moment.from_history else self._fields()
        return [twin.c[name].in_(wanted) for name, wanted in fields]

    def includes(self, twin_id: Sql) -> Sql:
        """Returns the condition on a twin's id, by lookups alone."""
        moment, view = self.moment, self.view
        if moment.from_history and not self.changed and (self.predicates or self.where.words):
            return or_(*(part.includes(twin_id) for part in self.parts))
        if self.changed and self.predicates:
            return twin_id.in_(listed_ids(view, self._past_ids))
        tests = [search_words.is_in_id(view, twin_id, part) for part in self.where.id_parts]
        tests += [search_words.is_in_name(view, twin_id, part) for part in self.where.name_parts]
        tests += [moment.field(twin_id, name).in_(wanted) for name, wanted in self._fields()]
        if self.where.custodian is not None:
            tests.append(moment.custodian(twin_id) == self.where.custodian)
        if self.where.twin_ids is not None:
            tests.append(twin_id.in_(listed_ids(view, self.where.twin_ids)))
        if self.excluded:
            tests.append(moment.field(twin_id, "model").not_in(sorted(self.excluded)))
        tests += [typed_lookups.holds(view, twin_id, predicate) for predicate in self.predicates]
        tests += [search_words.has_word(moment, twin_id, word) for word in self.where.words]
        if moment.from_history:
            tests.append(moment.field(twin_id, "owner").is_not(None))
        if self.changed is False:
            tests.append(self._last_update_height(twin_id) <= view.height)
        return and_(true(), *tests, rights.sees(view, twin_id))

    def past_twins(self, *paths: str) -> Generator[ChangedTwin]:
        """Yields the twins of a selection of changed ones, with their values at `paths`."""
        view = self.view
        plain = replace(self, predicates=())
        candidates = changed_twins.ids(view)
        if self.within is not None:
            candidates = listed_ids(view, self.within)
        wanted = [*paths, *(predicate.path for predicate in self.predicates)]
        objects = [predicate.path for predicate in self.predicates if not predicate.comparisons]
        with closing(
            changed_twins.read(view, candidates, plain.includes, wanted, objects)
        ) as twins:
            yield from (twin for twin in twins if all(map(twin.meets, self.predicates)))

    def narrowest(self, few: int) -> Ids | None:
        """Returns the shortest query by index that includes all, if it has under `few` rows."""
        if self.changed:
            return changed_twins.ids(self.view)
        if self.within is not None:
            return listed_ids(self.view, self.within)
        best = None
        twin = alias(schema.twins, "narrowest")
        by_field = [
            select(twin.c.twin_id).where(twin.c[name].in_(wanted))
            for name, wanted in self._fields()
            if name != "retired" and not self.moment.from_history
        ]
        for superset in (*self.supersets, *by_field):
            first = superset.limit(few).subquery()
            size = self.view.scalar(select(func.count()).select_from(first))
            if size < few:
                best, few = superset, size
        if not self.moment.from_history:
            for word in self.where.words:
                if best is None:
                    best = search_words.candidates(self.view, word, FEW)
        return best

    @cached_property
    def supersets(self) -> list[Ids]:
        """Queries by rights and by values, each of which includes all selected twins."""
        queries: list[Ids] = [] if self.view.visibility.sees_all else [rights.candidates(self.view)]
        if self.where.twin_ids is not None:
            queries.append(listed_ids(self.view, self.where.twin_ids))
        if self.where.custodian is not None and not self.moment.from_history:
            queries.append(ever_with(self.where.custodian))
        if self.moment.from_history:
            return queries
        for predicate in self.predicates:
            if predicate.comparisons or not predicate.negated:
                ranges = [*typed_lookups.indexed_ids(self.view, predicate)]
                if not ranges:
                    return [select(schema.twins.c.twin_id).where(false())]
                if len(ranges) <= _RANGES_MAX:
                    queries.append(union_all(*ranges))
        return queries

    @cached_property
    def _past_ids(self) -> list[str]:
        return [twin.twin_id for twin in self.past_twins()]

    def _fields(self) -> Sequence[tuple[str, Sequence[object]]]:
        wanted = {name: getattr(self.where, name) for name in ("owner", "retired")}
        fields = [(name, [value]) for name, value in wanted.items() if value is not None]
        return fields if self.models is None else [("model", sorted(self.models)), *fields]

    def _last_update_height(self, twin_id: Sql) -> Sql:
        update = alias(schema.updates, "last_update_height")
        query = select(update.c.height).where(update.c.twin_id == twin_id)
        query = query.order_by(update.c.version.desc()).limit(1).correlate_except(update)
        return func.coalesce(query.scalar_subquery(), 0)


def ever_with(member: str) -> Ids:
    """Returns a query for the twins that a member owns, or of which it has an entry of custody."""
    twin = alias(schema.twins, "ever_with").c
    entry = alias(schema.custody_entries, "ever_with").c
    return union_all(
        select(twin.twin_id).where(twin.owner == member),
        select(entry.twin_id).where(entry.receiver == member),
    )


def resolved(view: View, where: Filter) -> Filter:
    """Returns a filter in which ``flow.in=5`` or ``custodian=a`` tests a path that twins have."""
    if (value := where.as_value) is not None:
        scope = replace(where, conditions=(), custodian=None, as_value=None)
        is_value = view.once(
            (resolved, scope, view.height),
            lambda: Selection.of(view, scope).having(Predicate(value.path)).count(1),
        )
        where = replace(where, as_value=None)
        if is_value:
            where = replace(where, conditions=(*where.conditions, value), custodian=None)

    def meant(condition: Condition) -> Condition:
        if (other := condition.as_path) is None:
            return condition
        holders = Selection.of(view, replace(where, conditions=())).having(Predicate(other.path))
        return other if holders.count(1) else condition

    return replace(where, conditions=tuple(map(meant, where.conditions)))
