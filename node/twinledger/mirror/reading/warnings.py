"""Warns where an answer about a filter's twins may not be what the caller meant.

A name that nothing has is refused, since it may be misspelt. No warning and no refusal depends on a
twin or a value that the reader may not see.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain, islice
from typing import Final

from sqlalchemy import literal, select, true

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt, first_few, printable
from twinledger.core.proofs.wording.phrases import capital
from twinledger.core.twins.models.naming import LABEL_PREFIX, unknown_model
from twinledger.mirror.database import schema
from twinledger.mirror.database.deriving.typed_values import ITEMS_MAX, ORDERED_KINDS, Kind, fold
from twinledger.mirror.reading import operand_checks
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.facets import MODELS_EXAMINED, twins_by_model
from twinledger.mirror.reading.filtering import declarations, model_scope
from twinledger.mirror.reading.filtering.filters import (
    CUSTODIAN,
    EVERY_TWIN,
    SEARCH,
    Filter,
    Operator,
    keys_of,
)
from twinledger.mirror.reading.filtering.predicates import Predicate
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.sql import bindings, rights, typed_lookups
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.id_lists import listed_ids
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.sql.private import gaps, latest
from twinledger.mirror.reading.sql.selecting import Selection, resolved
from twinledger.mirror.reading.view import View

_NAMED_MAX: Final = 10
_LENGTH_MAX: Final = 2_000
_GUESSED_OPERATOR: Final = re.compile(r"\.|_(?:[gl][te]e?|ne|in|like)$")
_NAME_IS_RIGHT: Final = "Check the name. If it is right, write reported/ or telemetry/ before it."
_HINTS: Final = {
    **dict.fromkeys(("q", "query", "search"), f"To search ids and texts, write {SEARCH}=TEXT."),
    "subtypes": "As a parameter it is true or false, and goes with model.",
}


def of_filter(
    view: View, where: Filter, *paths: str, is_empty: bool, within: Sequence[str] | None = None
) -> tuple[str, ...]:
    """Returns the warnings for an answer about a filter's twins.

    Args:
        view: The view.
        where: The filter.
        paths: The properties or series whose history the query reads, as a ranking does.
        is_empty: Whether the answer has no twin.
        within: If not None, the filter chose among these twins only.

    Raises:
        LedgerError: BAD_FILTER, SERIES_NOT_FOUND or UNIT_MISMATCH.
    """
    scope = _scope(view, where)
    notes = [*_of_filter(view, where, is_empty=is_empty, within=within)]
    for path in paths:
        if unknown := _unknown(scope, path):
            raise LedgerError(Code.SERIES_NOT_FOUND, unknown)
        notes += _of_private(scope, path)
        table = alias(schema.typed_values, "warnings")
        inside = [source.rows(table) for source in typed_lookups.stored(view, path) if source.field]
        if any(_has_row(scope, table.c.twin_id, table.c.key, condition) for condition in inside):
            notes.append(
                f"Twins are left out that have {path} inside an object that was written whole. "
                f"A list with sort=-{path} has their newest values."
            )
    return _finished(notes)


def of_list(
    view: View, where: Filter, sort: str, blank: Sequence[str], *, is_empty: bool
) -> tuple[str, ...]:
    """Like `of_filter`, for a list by `sort` in which twins may lack the columns `blank`."""
    scope = _scope(view, where)
    notes = [*_of_filter(view, where, is_empty=is_empty)]
    if sort != "id":
        _require_meant(scope, sort)
        notes += chain(
            _of_private(scope, sort), _of_private_series(scope, sort), _of_cut(scope, sort)
        )
        notes += _of_sorting(Selection.of(view, where), sort)
    for path in blank:
        if unknown := _unknown(scope, path):
            notes.append(f"{capital(unknown)}.")
        notes += chain(_of_private(scope, path), _of_split(scope, path))
    return _finished(notes)


def require_columns(view: View, where: Filter, paths: Iterable[str]) -> None:
    """Raises BAD_FILTER for an unknown column, as for the path of a filter."""
    for path in paths:
        _require_meant(_scope(view, where), path)


def of_bare_columns(view: View, where: Filter, paths: Iterable[str]) -> Iterator[str]:
    """Yields a warning for each column whose numbers mislead without their units."""
    for path in paths:
        if units := Selection.of(view, where).units(path):
            yield f"The column {path} mixes {' and '.join(units)}; all_columns=true adds the units."


def _finished(notes: Iterable[str]) -> tuple[str, ...]:
    return tuple(printable(note, _LENGTH_MAX) for note in dict.fromkeys(notes))


def _scope(view: View, where: Filter) -> Selection:
    return Selection.of(view, replace(resolved(view, where), conditions=()))


def require_members(view: View, *members: str | None) -> None:
    """Raises BAD_FILTER for a given name that no member has or had."""
    names = select(schema.members.c.name).union(select(schema.removed_members.c.name))
    for member in members:
        if member is not None and (member,) not in view.rows(names):
            raise LedgerError(Code.BAD_FILTER, f"there is no member {excerpt(member)}")


def _of_filter(
    view: View, where: Filter, *, is_empty: bool, within: Sequence[str] | None = None
) -> Iterator[str]:
    selection = Selection.of(view, where)
    scope = _scope(view, where)
    if where.model:
        yield from _of_model(view, where.model, subtypes=where.subtypes, is_empty=is_empty)
    if where.as_value and selection.where.custodian is None:
        where = replace(where, conditions=(*where.conditions, where.as_value))
        yield (
            "Twins have a value called custodian, so custodian= tests it. For the member that has"
            f" a twin, write {CUSTODIAN}=."
        )
    if is_empty:
        require_members(view, where.owner, selection.where.custodian)
    if is_empty and where.words:
        yield from islice(_of_enum_names(scope), 1)
        table = alias(schema.typed_values, "warnings").c
        if _has_row(
            _scope(view, replace(where, words=())), table.twin_id, table.key, table.position < 0
        ):
            yield f"Of a large list or object, at most the first {ITEMS_MAX:,} items are searched."
    operand_checks.require_units(replace(scope, within=within), selection)
    meanings = zip(where.conditions, selection.where.conditions, selection.predicates, strict=True)
    for written, condition, predicate in meanings:
        path = condition.path
        if path != written.path:
            yield f"{path} is read as a path, which twins have. The operator is {path}=[A,B]."
        yield from operand_checks.of_condition(scope, condition, predicate, is_empty=is_empty)
        yield from _of_cut(scope, path)
        yield from _of_private_series(replace(scope, within=within), path)
        if is_empty or (predicate.negated and not predicate.comparisons):
            _require_meant(scope, path)
        yield from _of_private(scope, path)
        if predicate.comparisons:
            yield from _of_split(scope, path)


def _of_enum_names(scope: Selection) -> Iterator[str]:
    """Yields the filter for each name of an enum's value that a search's words are in."""
    view = scope.view
    words = [fold(word) for word in scope.where.words]
    used = (m for m, _ in twins_by_model(view) if scope.models is None or m in scope.models)
    for model in islice(used, MODELS_EXAMINED):
        parts = models_of(view).parts(model)
        for path in parts:
            declaration = declarations.in_parts(parts, path)
            for name, _ in declaration.names if declaration else ():
                if all(word in name for word in words):
                    yield f'A search does not see the names of values. Filter with {path}="{name}".'


def _of_model(view: View, name: str, *, subtypes: bool, is_empty: bool) -> Iterator[str]:
    listed = model_scope.named(view, name, subtypes=False)
    others = model_scope.named(view, name, subtypes=True) - listed
    if not is_empty and (subtypes or not others):
        return
    used = dict(twins_by_model(view))
    registered = model_scope.parents(view)
    left_out = others if view.is_past else others & used.keys()
    is_meant = others or name.startswith(LABEL_PREFIX) or not listed.isdisjoint(registered)
    present = view.at(view.newest_height)
    if not (is_meant or Selection.of(present, Filter(model=name)).count(1)):
        raise unknown_model(name)
    if left_out and not subtypes:
        advice = "add subtypes=true to include them"
        yield f"Twins of subtypes and later versions are left out: {abridge(left_out)}; {advice}."


def _require_meant(scope: Selection, path: str) -> None:
    """Raises BAD_FILTER for an unknown path, unless its prefix shows that it is meant."""
    if len(keys_of(path)) > 1 and (unknown := _unknown(scope, path)):
        advice = _HINTS.get(path, _NAME_IS_RIGHT)
        if _GUESSED_OPERATOR.search(path):
            advice = f"A field follows a slash, and an operator a dot: {', '.join(Operator)}."
        raise LedgerError(Code.BAD_FILTER, unknown, next_step=advice)


def _unknown(scope: Selection, path: str) -> str:
    """Says so if neither models nor visible twins have a path, in public or in private."""
    view = scope.view
    of_models = replace(scope, where=EVERY_TWIN)
    present = Moment.of(view.at(view.newest_height))
    if (
        declarations.of_path(view, path, scope.models)
        or _is_held(of_models, path)
        or (view.is_past and _is_held(replace(of_models, moment=present), path))
        or _was_corrected(of_models, path)
        or any(_of_private(scope, path))
    ):
        return ""
    if scope.models is None:
        return f"no model and no twin that you may see has {path}"
    return f"neither this model nor a twin of it that you may see has {path}"


def _was_corrected(scope: Selection, path: str) -> bool:
    """A series leaves its twin when its last sample is withdrawn, but its corrections stay."""
    row = alias(schema.corrections, "warnings").c
    key = SERIES_PREFIX + row.series
    return _has_row(scope, row.twin_id, key, key.in_(keys_of(path)))


def _of_private(scope: Selection, path: str) -> Iterator[str]:
    content = alias(schema.contents, "warnings").c
    is_there = content.path.in_([key for key, _ in typed_lookups.sources_of(path)])
    if _has_row(scope, content.twin_id, content.path, is_there & ~content.erased):
        yield f"Some twins keep {path} private. Lists and filters do not see private values."


def of_private_columns(view: View, where: Filter, paths: Iterable[str]) -> Iterator[str]:
    """Yields the warnings about private series for a file, which cannot mark its empty cells."""
    for path in paths:
        yield from _of_private_series(_scope(view, where), path)


def of_last_samples(view: View, twin_ids: Sequence[str], paths: Iterable[str]) -> Iterator[str]:
    """Yields why the private values of `twin_ids` at `paths` may not be the last."""
    for key in {key: 0 for path in paths for key, _ in typed_lookups.sources_of(path)}:
        if series := bindings.among(view, key, twin_ids):
            yield from gaps.fleet_warnings(latest.doubts(Moment.of(view), series))


def _of_private_series(scope: Selection, path: str) -> Iterator[str]:
    """Yields the twins whose last samples at a path are hidden, or may not be the last."""
    view = scope.view
    for key in {key: 0 for key, _ in typed_lookups.sources_of(path) if bindings.holders(view, key)}:
        all_series = bindings.of_key(view, key)
        items = latest.items(view, key)
        hidden = [
            series.twin_id
            for series in all_series
            if series.hidden and not items.get(series.twin_id)
        ]
        if named := _selected(scope, hidden):
            yield (
                f"The series {path} is private or erased on some twins, so their values were not"
                f" considered: {abridge(named)}."
            )
        doubts = {
            gap: _selected(scope, ids)
            for gap, ids in latest.doubts(Moment.of(view), all_series).items()
        }
        yield from gaps.fleet_warnings({gap: ids for gap, ids in doubts.items() if ids})


def _selected(scope: Selection, twin_ids: Collection[str]) -> set[str]:
    """Returns the twins among `twin_ids` that are in a selection."""
    if scope.within is not None:
        twin_ids = {*twin_ids}.intersection(scope.within)
    if not twin_ids:
        return set()
    ids = listed_ids(scope.view, [*twin_ids])
    query = ids.where(scope.includes(ids.selected_columns[0]))
    return {twin_id for (twin_id,) in scope.view.rows(query)}


def _is_held(scope: Selection, path: str) -> bool:
    for key, _ in typed_lookups.sources_of(path):
        if holders := bindings.holders(scope.view, key):
            twin_id = listed_ids(scope.view, holders).selected_columns[0]
            if _has_row(scope, twin_id, literal(key), true()):
                return True
    if (
        scope.view.visibility.sees_all
        and scope.models is None
        and typed_lookups.in_use(scope.view, path)
    ):
        return True
    return bool(scope.having(Predicate(path)).count(1))


def _of_cut(scope: Selection, path: str) -> Iterator[str]:
    for outer, _ in typed_lookups.sources_of(path):
        may_be_cut = Kind.CUT in operand_checks.kinds_to_try(scope, outer, is_empty=False)
        if may_be_cut and scope.having(Predicate.of_kind(outer, Kind.CUT)).count(1):
            yield f"Some twins have so much at {outer} that at most {ITEMS_MAX:,} items are seen."


def _of_split(scope: Selection, path: str) -> Iterator[str]:
    table = alias(schema.typed_values, "warnings").c
    if typed_lookups.is_split(scope.view, path) and _has_row(
        scope, table.twin_id, table.key, typed_lookups.below(table.key, path)
    ):
        yield f"Some twins have the object {path} field by field; name a field, as in {path}/NAME."


def _of_sorting(scope: Selection, path: str) -> Iterator[str]:
    yield from operand_checks.of_order(scope, path)
    kinds = set(operand_checks.kinds_to_try(scope, path, is_empty=False)) - {Kind.NULL, Kind.CUT}
    if len(kinds) > 1 or not kinds.issubset(ORDERED_KINDS):
        kinds = {kind for kind in kinds if scope.having(Predicate.of_kind(path, kind)).count(1)}
    if len(kinds) > 1 or not kinds.issubset(ORDERED_KINDS):
        yield (
            f"The values at {path} have no common order. Numbers come first, then times, truth "
            "values and texts; lists and objects follow by id."
        )
    if units := scope.units(path):
        with_unit = frozenset(model for model_ids in units.values() for model in model_ids)
        if replace(scope, excluded=with_unit).having(Predicate.of_kind(path, Kind.NUMBER)).count(1):
            yield f"Numbers at {path} that have no unit are sorted as {min(units)}."


def _has_row(scope: Selection, twin_id: Sql, key: Sql, where: Sql) -> bool:
    """Returns whether a selected twin has a readable row in a state table."""
    query = select(twin_id).where(where, scope.includes(twin_id))
    return scope.view.row(query.where(rights.reads(scope.view, twin_id, key)).limit(1)) is not None


def abridge(names: Collection[str]) -> str:
    """Returns the first few `names`, and how many more there are."""
    return first_few(sorted(names), _NAMED_MAX)
