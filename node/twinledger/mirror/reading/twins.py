"""Lists of twins, one twin, and one value of many twins."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Any, Final

from sqlalchemy import Select, and_, select

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database import schema
from twinledger.mirror.reading import path_values, warnings
from twinledger.mirror.reading.answers import ListedTwin, Page, Point, Value, is_series
from twinledger.mirror.reading.details import get
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter, keys_of
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.paging import Paging, check_limit, split
from twinledger.mirror.reading.series import units
from twinledger.mirror.reading.sql import bindings, fetching, large_values, rights, sorting
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.lookups import Moment, Pick
from twinledger.mirror.reading.sql.private import latest
from twinledger.mirror.reading.sql.selecting import Selection
from twinledger.mirror.reading.view import View

__all__ = ["COLUMNS_MAX", "POINTS_MAX", "among", "count", "following", "get", "page", "values_at"]

COLUMNS_MAX: Final = 20
POINTS_MAX: Final = 20_000
_IDS_PER_QUERY: Final = 500


def page(
    view: View,
    where: Filter = EVERY_TWIN,
    *,
    sort: str = "id",
    columns: Sequence[str] = (),
    limit: int = 100,
    after: str | None = None,
    shows_units: bool = True,
    is_file: bool = False,
    requires_columns: bool = False,
) -> Page[ListedTwin]:
    """Returns a page of twins.

    Args:
        view: The view.
        where: The filter.
        sort: ``id`` or a path; with ``-`` before it, descending. Numbers come first, then times,
            truth values, texts by their first 64 characters in any case, and all other twins.
        columns: The paths whose values are wanted.
        limit: The size of the page.
        after: The previous page's `next`.
        shows_units: Whether the reader gets the unit of each value.
        is_file: Whether the reader gets all pages, but no `ListedTwin.private`.
        requires_columns: Whether an unknown column is refused. Otherwise it gets a warning, so
            that a saved view outlives one of its columns.

    Raises:
        LedgerError: BAD_FILTER, BAD_CURSOR, BAD_REQUEST or UNIT_MISMATCH.
    """
    check_limit(limit)
    if len(columns) > COLUMNS_MAX:
        raise LedgerError(Code.BAD_REQUEST, f"at most {COLUMNS_MAX} columns")
    paging = Paging.resume(view, after, (where, sort), *sorting.POSITION_TYPES)
    start = sorting.Position(*paging.position) if paging.position else None
    positions = sorting.following(paging.view, where, sort, start, limit + 1)
    listed, last = split(positions, limit, tuple)
    items = [*_listed(paging.view, [entry.twin_id for entry in listed], columns)]
    if after:
        return paging.page(items, last)
    blank = [path for path in columns if not items or any(path not in t.values for t in items)]
    notes = warnings.of_list(view, where, sort.removeprefix("-"), blank, is_empty=not items)
    if requires_columns:
        warnings.require_columns(view, where, blank)
    notes += tuple(warnings.of_bare_columns(view, where, () if shows_units else columns))
    if is_file:
        notes = (*dict.fromkeys((*notes, *warnings.of_private_columns(view, where, columns))),)
    elif view.has_private_series:
        doubts = warnings.of_last_samples(view, [item.id for item in items], columns)
        notes = (*dict.fromkeys((*notes, *doubts)),)
    return replace(paging.page(items, last), warnings=(*notes, *_earlier_unit(view, items)))


def _earlier_unit(view: View, twins: Sequence[ListedTwin]) -> Iterator[str]:
    """Yields a warning if a migration left a listed value in the unit of an earlier model."""
    for twin in twins:
        for path, value in twin.values.items():
            if value.unit and value.unit != (unit := models_of(view).unit(twin.model, value.key)):
                yield (
                    f"{twin.id} has {path} in {value.unit}, from an earlier model. Filters and"
                    f" sorting read it as {unit} until it is written again."
                )
                return


def following(view: View, where: Filter, after_id: str, limit: int) -> list[ListedTwin]:
    """Returns the first twins whose ids follow a text, for a list with cursors of its own."""
    start = sorting.Position(sorting.UNORDERED, after_id)
    positions = sorting.following(view, where, "id", start, limit)
    return [*_listed(view, [position.twin_id for position in positions], ())]


def count(view: View, where: Filter = EVERY_TWIN, *, most: int = 10_000) -> int:
    """Returns the number of twins that meet a filter, but no more than `most`."""
    check_limit(most, INT_MAX, "most")
    return Selection.of(view, where).count(most)


def among(view: View, where: Filter, twin_ids: Sequence[str]) -> set[str]:
    """Returns the twins among `twin_ids` that meet a filter."""
    twin_id = alias(schema.twins, "among").c.twin_id
    query = select(twin_id).where(Selection.of(view, where, twin_ids).includes(twin_id))
    matching = set[str]()
    for first in range(0, len(twin_ids), _IDS_PER_QUERY):
        batch = twin_ids[first : first + _IDS_PER_QUERY]
        matching.update(match_id for (match_id,) in view.rows(query.where(twin_id.in_(batch))))
    return matching


def values_at(
    view: View,
    path: str,
    where: Filter = EVERY_TWIN,
    *,
    twin_ids: Sequence[str] | None = None,
    time_us: int | None = None,
    limit: int = 10_000,
) -> dict[str, Point]:
    """Returns the value at a path by twin id, for the first `limit` twins that have one.

    It is for maps: large values of properties, and those beyond the view's allowance, are left out.

    Args:
        view: The view.
        path: The path.
        where: A filter. It is applied at the view's height, whatever `time_us` is.
        twin_ids: If given, only these twins.
        time_us: An effective time; None for the newest values.
        limit: The most twins.
    """
    check_limit(limit, POINTS_MAX)
    selection = Selection.of(view, where, twin_ids)
    moment = Moment.of(view, time_us)
    twin = alias(schema.twins, "values_at")
    if twin_ids is None:
        chosen = selection.of_twins(twin, selection.narrowest(POINTS_MAX))
    else:
        check_limit(max(1, len(twin_ids)), POINTS_MAX, "the number of twins")
        ids = [names.twin_id(text) for text in twin_ids]
        chosen = and_(twin.c.twin_id.in_(ids), selection.includes(twin.c.twin_id))
    points: dict[str, Point] = {}
    for key in reversed(keys_of(path)):
        of_chosen = moment.among(select(twin.c.twin_id).where(chosen), key)
        columns = _point_columns(of_chosen, twin.c.twin_id, key)
        query = select(twin.c.twin_id, *columns).where(moment.has(twin.c.twin_id, [key]), chosen)
        if bindings.may_be_private(view, key):
            is_private = bindings.is_private(view, twin.c.twin_id, key)
            points |= _private_points(moment, key, select(twin.c.twin_id).where(chosen), limit)
            query = query.where(~is_private)
        for twin_id, number, json, *rest in view.rows(query.order_by(twin.c.twin_id).limit(limit)):
            if (number is not None or json is not None) and large_values.may_decode(view, json):
                points[twin_id] = Point(key, large_values.decode(view, json, number), *rest)
    return dict(sorted(points.items())[:limit])


def _private_points(moment: Moment, key: str, ids: Select[Any], limit: int) -> dict[str, Point]:
    """Returns the last samples of the first twins that keep a series private."""
    view, (twin_id,) = moment.view, ids.selected_columns
    query = ids.where(bindings.is_private(view, twin_id, key), rights.reads(view, twin_id, key))
    private = [private_id for (private_id,) in view.rows(query.order_by(twin_id).limit(POINTS_MAX))]
    points = dict[str, Point]()
    for first in range(0, len(private), size := max(limit, _IDS_PER_QUERY)):
        batch = private[first : first + size]
        public = fetching.readable_values(replace(moment, view=view.in_public()), batch, key)
        for chosen_id, sample in latest.chosen(
            moment, bindings.among(view, key, batch), public.items()
        ):
            if isinstance(sample, Value):
                points[chosen_id] = Point(key, sample.value, sample.time_us, sample.version)
            elif large_values.may_decode(view, sample.json):
                value = large_values.decode(view, sample.json, sample.number)
                points[chosen_id] = Point(key, value, sample.time_us, None, sample.height)
        if len(points) >= limit:
            break
    return points


def _point_columns(moment: Moment, twin_id: Sql, key: str) -> list[Sql]:
    """Returns the number, the JSON, the time and the version of a value that exists."""
    if not is_series(key):
        picks: list[Pick] = [
            attrgetter("c.number"),
            lambda change: large_values.small(change.c.json),
            attrgetter("c.time_us"),
            fetching.known_version,
        ]
        return [moment.change(twin_id, key, pick) for pick in picks]
    return fetching.last_sample_of(moment, twin_id, key)


def _listed(view: View, ids: Sequence[str], columns: Sequence[str]) -> Iterator[ListedTwin]:
    moment = Moment.of(view)
    twin = alias(schema.twins, "listed")
    models = models_of(view)
    fields = [
        moment.field(twin.c.twin_id, name) if view.is_past else twin.c[name]
        for name in ("model", "owner", "retired")
    ]
    fields.append(moment.custodian(twin.c.twin_id))
    query = select(twin.c.twin_id, moment.version(twin), *fields).where(twin.c.twin_id.in_(ids))
    rows = {twin_id: rest for twin_id, *rest in view.rows(query)}
    by_path = dict[str, dict[str, Value]]()
    hidden = dict[str, set[str]]()
    for path in columns:
        values = path_values.of_twins(moment, ids, path).items()
        described = {
            described_id: models.described(rows[described_id][1], value)
            for described_id, value in values
        }
        by_path[path] = units.as_written(view, described)
        private = path_values.private_series(view, [*{*ids} - {*described}], path)
        hidden[path] = {series.twin_id for series in private}
    for twin_id in ids:
        version, model, owner, retired, custodian = rows[twin_id]
        chosen = {path: values[twin_id] for path, values in by_path.items() if twin_id in values}
        rights.confirm(view, twin_id, (path_values.stored(value).key for value in chosen.values()))
        closed = tuple(path for path in columns if twin_id in hidden[path])
        yield ListedTwin(twin_id, model, owner, version, bool(retired), chosen, closed, custodian)
