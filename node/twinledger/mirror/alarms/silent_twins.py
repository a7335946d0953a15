"""Finds the watched twins that have a silence, in a fleet of any size.

`silences.of_twin` decides, but it takes several queries for each twin. So queries over the whole
fleet first name the *suspects*: they may name a twin that is not silent, but they miss none.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Final, NamedTuple

from sqlalchemy import Select, and_, false, or_, select, tuple_

from twinledger.core.twins.rules.definitions import FAMILY
from twinledger.core.twins.rules.expressions import RELATED, related_path
from twinledger.mirror.alarms import silences
from twinledger.mirror.alarms.conditions import TROUBLED_MAX
from twinledger.mirror.database import schema
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.filtering import model_scope
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.sql import bindings, rights, typed_lookups
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.id_lists import listed_ids
from twinledger.mirror.reading.sql.selecting import Selection
from twinledger.mirror.reading.view import View

_IN_VAIN_MAX: Final = 500
"""The most suspects that are examined and turn out not to be silent."""
_TWIN: Final = alias(schema.twins, "watched").c


class Outlook(NamedTuple):
    """How much the lack of alarms says about the twins that a reader sees.

    Attributes:
        has_rules: Whether the ledger has a rule that raises alarms, and that binds some twin.
        sees_all: Whether the reader may read everything.
        is_whole: Whether `silent` has every silent twin.
        silent: The twins with a stale or missing value that such a rule reads, by id.
    """

    has_twins: bool
    has_rules: bool
    sees_all: bool
    is_whole: bool
    silent: list[str]


class _Inputs(NamedTuple):
    """The paths that a rule reads. An `optional` one may be missing, but not stale."""

    needed: frozenset[str]
    optional: frozenset[str]


@dataclass(slots=True)
class _BindableTwins:
    """The twins that a set of rule versions may bind."""

    owners_and_models: set[tuple[str, str]] = field(default_factory=set)
    twin_ids: list[str] = field(default_factory=list)
    followed: list[tuple[str, int]] = field(default_factory=list)

    def query(self, view: View) -> Select[Any]:
        """Returns the ids of those that are not retired."""
        followed = schema.followed_rules.c
        following = select(followed.twin_id).where(
            tuple_(followed.rule, followed.version).in_(self.followed)
        )
        is_bound = or_(
            tuple_(_TWIN.owner, _TWIN.model).in_(sorted(self.owners_and_models)),
            _TWIN.twin_id.in_(listed_ids(view, self.twin_ids)),
            _TWIN.twin_id.in_(following),
        )
        return select(_TWIN.twin_id).where(is_bound, ~_TWIN.retired)


def outlook(view: View, where: Filter = EVERY_TWIN, limit: int = TROUBLED_MAX) -> Outlook:
    """Looks for the first `limit` silent twins that meet a filter."""
    is_selected = Selection.of(view, where).includes(_TWIN.twin_id)
    suspects = set[str]()
    has_rules = False
    for inputs, bindable in _watched(view).items():
        watched = bindable.query(view)
        has_rules = has_rules or view.row(watched.limit(1)) is not None
        for query in _suspect_queries(view, watched.where(is_selected), inputs):
            first = query.order_by(_TWIN.twin_id).limit(limit + _IN_VAIN_MAX + 1)
            suspects.update(twin_id for (twin_id,) in view.rows(first))
    silent = list[str]()
    examined = 0
    for twin_id in islice(sorted(suspects), limit + _IN_VAIN_MAX):
        if len(silent) == limit or examined - len(silent) == _IN_VAIN_MAX:
            break
        examined += 1
        twin = view.twin(twin_id)
        if silences.watching(view, twin) and silences.of_twin(view, twin):
            silent.append(twin_id)
    has_twins = bool(Selection.of(view, EVERY_TWIN).count(1))
    return Outlook(
        has_twins, has_rules, view.visibility.sees_all, examined == len(suspects), silent
    )


def _watched(view: View) -> dict[_Inputs, _BindableTwins]:
    """Groups the versions in force that raise alarms by what they read."""
    version, accepted = schema.rule_versions.c, schema.rule_acceptances.c
    is_accepted = and_(accepted.rule == version.rule, accepted.version == version.version)
    query = (
        select(version.rule, version.version, version.scope, version.follows, accepted.member)
        .outerjoin_from(schema.rule_versions, schema.rule_acceptances, is_accepted)
        .join(schema.twin_rules, schema.twin_rules.c.rule == version.rule)
        .where(version.version > schema.twin_rules.c.withdrawn, version.text.contains("raise "))
    )
    groups = defaultdict[_Inputs, _BindableTwins](_BindableTwins)
    for rule, number, scope, follows, member in view.rows(query):
        condition = condition_of(view, rule, number)
        if not condition.names:
            continue
        optional = silences.optional_paths(condition).intersection(condition.paths)
        bindable = groups[_Inputs(frozenset(condition.paths) - optional, frozenset(optional))]
        kind, _, subject = scope.partition("/")
        if follows:
            bindable.followed.append((rule, number))
        if member and kind == "twin":
            bindable.twin_ids.append(subject)
        elif member:
            models = model_scope.family_of(view, subject) if scope.startswith(FAMILY) else {subject}
            bindable.owners_and_models.update((member, model) for model in models)
    return groups


def _suspect_queries(view: View, watched: Select[Any], inputs: _Inputs) -> Iterator[Select[Any]]:
    """Yields queries for the watched twins that may have a silence."""
    needs_series = any(is_series(_own_part(path)) for path in inputs.needed)
    for path in inputs.needed | inputs.optional:
        is_needed = path in inputs.needed
        if is_series(_own_part(path)):
            # A rule whose series are all optional is blind if none of them is there.
            yield watched.where(_lacks(view, path, may_be_missing=needs_series and not is_needed))
        elif is_needed:
            yield watched.where(_lacks(view, path, may_be_missing=False))
    if not any(is_series(_own_part(path)) for path in inputs.needed | inputs.optional):
        yield watched.where(_has_only_stale_series(view, watched))


def _own_part(path: str) -> str:
    """Returns a path without the relationship through which a rule reads it."""
    return related_path(path)[1] if path.startswith(RELATED) else path


def _lacks(view: View, path: str, *, may_be_missing: bool) -> Sql:
    """Returns the condition that a watched twin may lack a recent value at a rule's path."""
    if not path.startswith(RELATED):
        return _lacks_own(view, _TWIN.twin_id, path, may_be_missing=may_be_missing)
    (name, rest), link = related_path(path), alias(schema.relationships, "watched").c
    links = select(link.target_id).where(link.source_id == _TWIN.twin_id, link.name == name)
    target_lacks = _lacks_own(view, link.target_id, rest, may_be_missing=may_be_missing)
    return or_(links.where(target_lacks).exists(), false() if may_be_missing else ~links.exists())


def _lacks_own(view: View, twin_id: Sql, path: str, *, may_be_missing: bool) -> Sql:
    readable = rights.reads(view, twin_id, path)
    sources = typed_lookups.sources_of(path)
    has_value = or_(*(typed_lookups.has_row(view, twin_id, source.rows) for source in sources))
    if not is_series(path):
        return and_(readable, ~has_value, ~_has_property(twin_id, path))
    series = alias(schema.series, "watched")
    keys = silences.with_parents(path)
    names = [key.removeprefix(SERIES_PREFIX) for key in keys]
    public = select(series.c.name).where(series.c.twin_id == twin_id, series.c.name.in_(names))
    public = public.correlate_except(series)
    is_whole_value = series.c.name == path.removeprefix(SERIES_PREFIX)
    recent = public.where(~silences.is_stale_row(view, series), or_(is_whole_value, has_value))
    private = [private_series for key in keys for private_series in bindings.of_key(view, key)]
    fields = (source for source in sources if source.field) if private else ()
    with_field = {item for source in fields for item in typed_lookups.private_items(view, source)}
    recent_ids = [
        private_series.twin_id
        for private_series in silences.recent_among(view, private)
        if private_series.key == path or private_series.twin_id in with_field
    ]
    lacks = and_(readable, ~recent.exists(), twin_id.not_in(listed_ids(view, recent_ids)))
    if not may_be_missing:
        return lacks
    is_private = twin_id.in_(
        listed_ids(view, [private_series.twin_id for private_series in private])
    )
    return and_(lacks, or_(public.exists(), is_private))


def _has_property(twin_id: Sql, path: str) -> Sql:
    (section, _, name), table = path.partition("/"), alias(schema.properties, "watched")
    is_at_or_below = or_(table.c.path == name, typed_lookups.below(table.c.path, name))
    query = select(table.c.path).where(table.c.twin_id == twin_id, table.c.section == section)
    return query.where(is_at_or_below).correlate_except(table).exists()


def _has_only_stale_series(view: View, watched: Select[Any]) -> Sql:
    """Returns the condition that a watched twin has series, of which none is recent."""
    series = alias(schema.series, "watched")
    is_readable = rights.reads(view, series.c.twin_id, SERIES_PREFIX + series.c.name)
    public = select(series.c.name).where(series.c.twin_id == _TWIN.twin_id, is_readable)
    owners = defaultdict[str, list[str]](list)
    for twin_id, key in bindings.keys_by_twin(view, watched):
        owners[key].append(twin_id)
    private = [
        private_series
        for key, ids in owners.items()
        for private_series in bindings.among(view, key, ids)
    ]
    private_ids = [private_series.twin_id for private_series in private]
    recent_ids = [private_series.twin_id for private_series in silences.recent_among(view, private)]
    return and_(
        or_(public.exists(), _TWIN.twin_id.in_(listed_ids(view, private_ids))),
        ~public.where(~silences.is_stale_row(view, series)).exists(),
        _TWIN.twin_id.not_in(listed_ids(view, recent_ids)),
    )
