"""SQL over `typed_values`, which holds the newest values of all twins in a comparable form.

The last samples of private series are compared in Python. The database gets only the twins' ids,
which `hidden_parameters` keeps out of its log.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from sqlalchemy import (
    FromClause,
    Select,
    and_,
    case,
    false,
    func,
    null,
    or_,
    select,
    true,
    tuple_,
)

from twinledger.core.ledger.escapes import segment_name
from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.deriving.typed_values import ORDERED_KINDS, Item, Kind
from twinledger.mirror.reading.answers import is_series
from twinledger.mirror.reading.filtering.filters import Operator, keys_of
from twinledger.mirror.reading.filtering.predicates import ORDERINGS, Comparison, Predicate
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.id_lists import listed_ids
from twinledger.mirror.reading.sql.lookups import Moment, Pick
from twinledger.mirror.reading.sql.private import latest
from twinledger.mirror.reading.view import View

_NEXT_KIND: Final = """SELECT sort_key FROM typed_values
    WHERE key = ? AND field = ? AND sort_key >= ? ORDER BY sort_key LIMIT 1"""
_ANY_KEY: Final = "SELECT key FROM typed_values WHERE key > ? AND key < ? ORDER BY key LIMIT 1"
PRIVATE_KEY: Final = "0"
"""Stands for the sort key of a private value that has an order. It is of no `Kind`."""


class Source(NamedTuple):
    """Where a path's value may be stored: at a key, or in a field of the object at a key."""

    key: str
    field: str

    def rows(self, table: FromClause) -> Sql:
        """Returns the condition that leaves its rows."""
        return and_(table.c.key == self.key, table.c.field == self.field)


def sources_of(path: str) -> list[Source]:
    """Returns where a path's value may be stored. The first that a twin has counts."""
    result = []
    for whole in keys_of(path):
        key = whole
        while "/" in key:
            field = whole.removeprefix(key)
            # The keys within a value are not escaped.
            own = "/".join(map(segment_name, field.split("/")))
            result += [Source(key, own_field) for own_field in dict.fromkeys((field, own))]
            key = key.rpartition("/")[0]
    return result


def private_items(view: View, source: Source) -> dict[str, list[Item]]:
    """Returns the readable private values at a source, by twin."""

    def load() -> dict[str, list[Item]]:
        return {
            twin_id: own
            for twin_id, items in latest.items(view, source.key).items()
            if (own := [item for item in items if item.field == source.field])
        }

    return view.once((private_items, source, view.height), load)


def in_use(view: View, path: str) -> dict[Source, list[Kind]]:
    """Returns `stored`, and the sources and kinds of the private values that the reader gets."""
    public = stored(view, path)
    if not view.has_private_series:
        return public

    def kinds(source: Source) -> list[Kind]:
        private = {
            item.value.sort_key[0] for own in private_items(view, source).values() for item in own
        }
        return sorted({*public.get(source, ()), *map(Kind, private)})

    used_by_source = {
        source: view.once((in_use, source, view.height), partial(kinds, source))
        for source in sources_of(path)
    }
    return {source: used for source, used in used_by_source.items() if used}


def is_public(view: View, twin_id: Sql, source: Source) -> Sql:
    """Returns the condition that no private series has superseded a twin's rows at a source."""
    superseded = latest.items(view, source.key) if stored(view, source.key) else ()
    return twin_id.not_in(listed_ids(view, [*superseded])) if superseded else true()


def stored(view: View, path: str) -> dict[Source, list[Kind]]:
    """Returns the sources of a path that have rows, each with their kinds. It ignores rights."""
    return {source: kinds for source in sources_of(path) if (kinds := _stored_kinds(view, source))}


def _stored_kinds(view: View, source: Source) -> list[Kind]:
    def load() -> list[Kind]:
        result = list[Kind]()
        start = ""
        while row := bulk.first_row(view.connection, _NEXT_KIND, (*source, start)):
            result.append(Kind(row[0][0]))
            start = result[-1].end
        return result

    return view.once(source, load)


def is_split(view: View, path: str) -> bool:
    """Returns whether any twin has the object at a path field by field. It ignores rights."""
    key = keys_of(path)[0]
    first = partial(bulk.first_row, view.connection, _ANY_KEY, (f"{key}/", f"{key}0"))
    return not is_series(key) and view.once(("split", key), first) is not None


def below(key: Sql, path: str) -> Sql:
    """Returns the condition that a key is a field of the object at a path."""
    outer = keys_of(path)[0]
    return false() if is_series(outer) else and_(key > f"{outer}/", key < f"{outer}0")


def greatest(
    view: View,
    twin_id: Sql,
    sources: Iterable[Source],
    pick: Pick,
    private: Callable[[Source], Mapping[Any, list[str]]],
) -> Sql:
    """Returns the greatest `pick` among the rows of a twin's first readable source, or NULL.

    `private` returns the twins with private values at a source, by what `pick` would be.
    """
    table = alias(schema.typed_values, "lookup")
    lookups = list[Sql]()
    for source in sources:
        query = select(func.max(pick(table))).where(table.c.twin_id == twin_id, source.rows(table))
        lookup: Sql = query.correlate_except(table).scalar_subquery()
        if not view.visibility.sees_all:
            lookup = case((rights.reads(view, twin_id, source.key), lookup))
        if latest.items(view, source.key):
            lookup = lookup if _stored_kinds(view, source) else null()  # and so has no operand
            known = (
                (twin_id.in_(listed_ids(view, ids)), value)
                for value, ids in private(source).items()
            )
            lookup = case(*known, (is_public(view, twin_id, source), lookup))
        lookups.append(lookup)
    return func.coalesce(*lookups) if len(lookups) > 1 else next(iter(lookups), null())


def sort_key(view: View, twin_id: Sql, sources: Iterable[Source]) -> Sql:
    """Returns the sort key of a twin's value; that of a list for the fields of its members."""

    def pick(table: FromClause) -> Sql:
        return case((table.c.position == 0, table.c.sort_key), else_=Kind.LIST.value)

    def private(source: Source) -> dict[str, list[str]]:
        return _grouped(view, source, sort_key, lambda _, items: masked(key_of(items)))

    return greatest(view, twin_id, sources, pick, private)


def key_of(items: Sequence[Item]) -> str:
    """Returns the sort key of a value's items; that of a list if there is not exactly one."""
    is_single = len(items) == 1 and not items[0].position
    return items[0].value.sort_key if is_single else Kind.LIST.value


def masked(key: str) -> str:
    """Returns what stands for the sort key of a private value."""
    return PRIVATE_KEY if key.startswith(ORDERED_KINDS) else Kind.LIST.value


def _grouped(
    view: View, source: Source, question: Hashable, judge: Callable[[str, list[Item]], Any]
) -> dict[Any, list[str]]:
    """Returns the twins with private values at a source, by ``judge(twin_id, items)``."""

    def load() -> dict[Any, list[str]]:
        result = dict[Any, list[str]]()
        for twin_id, items in private_items(view, source).items():
            result.setdefault(judge(twin_id, items), []).append(twin_id)
        return result

    return view.once((_grouped, source, question, view.height), load)


def _verdicts(
    view: View, comparisons: Sequence[Comparison], source: Source
) -> dict[int, list[str]]:
    """Returns the twins whose private values pass a comparison under 1, and the others under 0."""
    models = (
        private_models(view, source) if any(comparison.models for comparison in comparisons) else {}
    )

    def judge(twin_id: str, items: list[Item]) -> int:
        model = models.get(twin_id, "")
        return int(
            any(comparison.passes(item, model) for comparison in comparisons for item in items)
        )

    return _grouped(view, source, tuple(comparisons), judge)


def private_models(view: View, source: Source) -> dict[str, str]:
    """Returns the model of each twin with a private value at a source."""

    def load() -> dict[str, str]:
        ids = listed_ids(view, [*private_items(view, source)])
        model = Moment.of(view).field(ids.selected_columns[0], "model")
        return dict(view.rows(ids.add_columns(model)))

    return view.once((private_models, source, view.height), load)


def holds(view: View, twin_id: Sql, predicate: Predicate) -> Sql:
    """Returns the condition that a twin meets a predicate."""
    path, comparisons, negated = predicate
    sources = in_use(view, path)
    if not comparisons:
        present: Sql = sort_key(view, twin_id, sources).is_not(None)
        if is_split(view, path):
            present = or_(present, has_row(view, twin_id, lambda table: below(table.c.key, path)))
        return ~present if negated else present

    def verdict(table: FromClause) -> Sql:
        return case(
            (or_(*(passes(view, table, comparison) for comparison in comparisons)), 1), else_=0
        )

    result = greatest(view, twin_id, sources, verdict, partial(_verdicts, view, comparisons))
    return result == int(not negated) if sources else false()


def has_row(view: View, twin_id: Sql, test: Pick) -> Sql:
    """Returns the condition that any of a twin's readable rows passes a test."""
    table = alias(schema.typed_values, "has_row")
    query = select(table.c.position).where(table.c.twin_id == twin_id, test(table))
    query = query.where(rights.reads(view, twin_id, table.c.key))
    return query.limit(1).correlate_except(table).scalar_subquery().is_not(None)


def passes(view: View, table: FromClause, comparison: Comparison) -> Sql:
    """Returns the condition that a row passes a comparison."""
    kind, operator, operands, models, only_members, ignores_case = comparison
    tests = [index_range(table.c.sort_key, comparison)]
    if operator is Operator.CONTAINS:
        tests.append(table.c.folded.contains(operands[0].folded, autoescape=True))
    elif ignores_case:
        tests.append(table.c.folded.in_([operand.folded for operand in operands]))
    elif kind is Kind.TEXT and operator is Operator.EQ:
        tests.append(table.c.text.in_([operand.text for operand in operands]))
    elif kind is Kind.TEXT and operands:
        order = tuple_(table.c.folded, table.c.text)
        compare = ORDERINGS[operator]
        tests.append(or_(*(compare(order, (operand.folded, operand.text)) for operand in operands)))
    if only_members:
        tests.append(table.c.position > 0)
    if models is not None:
        model = Moment(view, from_history=False).field(table.c.twin_id, "model")
        tests.append(model.in_(sorted(models)))
    return and_(*tests)


def bounds(comparison: Comparison) -> tuple[str, str]:
    """Returns the least sort key that may pass a comparison, and a text after the greatest."""
    kind, operator = comparison.kind, comparison.operator
    keys = [operand.sort_key for operand in comparison.operands]
    low, high = kind.value, kind.end
    is_strict = operator in (Operator.GT, Operator.LT) and kind is not Kind.TEXT
    if operator in (Operator.EQ, Operator.GT, Operator.GTE):
        low = after(min(keys)) if is_strict else min(keys)
    if operator in (Operator.EQ, Operator.LT, Operator.LTE):
        high = max(keys) if is_strict else after(max(keys))
    return low, high


def after(key: str) -> str:
    """Returns the least storable text that follows a sort key."""
    return f"{key}\x01"


def index_range(key: Sql, comparison: Comparison) -> Sql:
    """Returns a condition on sort keys. It is exact, but for texts, whose keys are beginnings."""
    if comparison.operator is Operator.EQ:
        return key.in_([operand.sort_key for operand in comparison.operands])
    low, high = bounds(comparison)
    return and_(key >= low, key < high)


def indexed_ids(view: View, predicate: Predicate) -> Iterator[Select[Any]]:
    """Yields queries by index for all twins that meet a predicate which needs a value, and more."""
    table, (path, comparisons, negated) = alias(schema.typed_values, "indexed"), predicate
    ids = select(table.c.twin_id)
    for source in in_use(view, path):
        kinds = _stored_kinds(view, source)
        if private_items(view, source):
            wanted = int(bool(comparisons) and not negated)
            yield listed_ids(view, _verdicts(view, comparisons, source).get(wanted, []))
        if negated or not comparisons:
            yield ids.where(source.rows(table))
            continue
        for comparison in {
            comparison._replace(models=None): 0
            for comparison in comparisons
            if comparison.kind in kinds
        }:
            yield ids.where(source.rows(table), index_range(table.c.sort_key, comparison))
    if not comparisons and is_split(view, path):
        yield ids.where(below(table.c.key, path))
