"""Series without recent readings. No alarm about such a series does not mean that all is well.

A series is *stale* once it has missed five readings at its mean interval, and at least an hour.
"""

from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import Any, Final, NamedTuple

from sqlalchemy import Double, Select, case, cast, select, tuple_

from twinledger.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.alarms import coverage
from twinledger.mirror.database import episode_schema, schema
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.filtering import model_scope
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN
from twinledger.mirror.reading.sql import bindings, rights
from twinledger.mirror.reading.sql.bindings import Bound
from twinledger.mirror.reading.sql.periods import ALWAYS
from twinledger.mirror.reading.sql.private import fleet
from twinledger.mirror.reading.sql.selecting import Selection
from twinledger.mirror.reading.view import View
from twinledger.twins.records import TwinRecord
from twinledger.twins.rules.binding import binding_rules
from twinledger.twins.rules.definitions import FAMILY

_MISSED_READINGS: Final = 5
_SERIES_MAX: Final = 200
_SUSPECTS_MAX: Final = 30
_SILENT_MAX: Final = 6
_PRIVATE_MAX: Final = 2_000
_TRACK: Final = episode_schema.tracks.c


class Silence(NamedTuple):
    """A series that is stale, with the time of its last reading; None if it never had one."""

    key: str
    since_us: int | None


class Outlook(NamedTuple):
    """How much the lack of alarms says about all twins that a reader sees.

    Attributes:
        has_rules: Whether the ledger has a rule that raises alarms, and that binds some twin.
        sees_all: Whether the reader may read everything.
        silent: The first few twins with a stale or empty series that such a rule reads.
    """

    has_twins: bool
    has_rules: bool
    sees_all: bool
    silent: list[str]


class _Span(NamedTuple):
    twin_id: str
    key: str
    samples: int
    earliest_us: int
    latest_us: int

    @property
    def stale_us(self) -> int:
        length_us = self.latest_us - self.earliest_us
        interval_us = length_us // (self.samples - 1) if self.samples > 1 else DAY_US
        return self.latest_us + max(_MISSED_READINGS * interval_us, HOUR_US)


def condition_named(view: View, version: str) -> Condition:
    """Returns the condition of a rule's version, such as `acme/cold@2`."""
    rule, _, number = version.partition("@")
    return condition_of(view, rule, int(number))


def watching(view: View, twin: TwinRecord) -> dict[str, Condition]:
    """Returns the versions that bind a twin and raise alarms, with their conditions."""
    rules = view.once((watching, twin.twin_id), lambda: binding_rules(view.state, twin))
    conditions = {it: condition_named(view, it) for it in rules if not twin.retired}
    return {version: it for version, it in conditions.items() if it.names}


def of_twin(view: View, twin: TwinRecord) -> Silence | None:
    """Returns a watched series that is empty or stale; if none is watched, the last if stale."""
    paths = {path for it in watching(view, twin).values() for path in it.paths}
    watched = sorted(filter(is_series, paths))
    spans = sorted(_spans(view, twin, watched), key=lambda it: -it.stale_us)
    for path in () if twin.retired else watched or [it.key for it in spans[:1]]:
        span = next((it for it in spans if it.key in _with_parents(path)), None)
        if span and span.stale_us < view.visibility.time_us:
            return Silence(span.key, span.latest_us)
        if not span and view.visibility.reads(twin.twin_id, path):
            return Silence(path, None)
    return None


def _with_parents(path: str) -> list[str]:
    """Returns the series that a path can be in, since a rule may read a field of a sample."""
    return [path.rsplit("/", cuts)[0] for cuts in range(path.count("/"))]


def _spans(view: View, twin: TwinRecord, paths: Sequence[str]) -> Iterator[_Span]:
    """Yields the readable series at some paths, or else any.

    A private one whose newest period is hidden may have later readings, so it is not stale.
    """
    series, keys = schema.series.c, {key for path in paths for key in _with_parents(path)}
    key = SERIES_PREFIX + series.name
    query = select(series.twin_id, key, series["count"], series.earliest_us, series.latest_us)
    query = query.where(series.twin_id == twin.twin_id, *[key.in_(sorted(keys))] * bool(keys))
    rows = view.rows(query.order_by(series.latest_us.desc()).limit(_SERIES_MAX))
    yield from (_Span(*it) for it in rows if view.visibility.reads(twin.twin_id, it[1]))
    names = [it for it in bindings.keys_of_twin(view, twin.twin_id) if it in keys or not keys]
    private = filter(None, (bindings.find(view, twin.twin_id, it) for it in names[:_SERIES_MAX]))
    yield from _private_spans(view, [*private])


def _private_spans(view: View, private: Sequence[Bound]) -> Iterator[_Span]:
    known = [it for it in private if len(it.bindings) - 1 in it.readable]
    sums, now_us = fleet.sums(view, known, ALWAYS) if known else {}, view.visibility.time_us
    for it in private:
        if own := sums.get(it.number):
            yield _Span(it.twin_id, it.key, own.samples, own.earliest_us, own.latest_us)
        elif len(it.bindings) - 1 not in it.readable:
            yield _Span(it.twin_id, it.key, 1, now_us, now_us)


def outlook(view: View) -> Outlook:
    """Returns the outlook. Queries name the suspects, and `of_twin` decides."""
    version = schema.rule_versions.c
    raising = select(version.rule, version.version).where(version.text.contains("raise "))
    tracks = select(_TRACK.twin_id, _TRACK.peak_path).where(_TRACK.until_height == 0)
    with coverage.opened_stores(view) as stores:
        files = (it.connection for it in stores if it.is_private)
        private = [row for it in files for row in it.execute(tracks.limit(_PRIVATE_MAX))]
    tracks = tracks.where(tuple_(_TRACK.rule, _TRACK.rule_version).in_(raising))
    first = view.row(tracks.limit(1))
    suspects = chain(_stale(view, tracks), _stale_in_private(view, private), _empty(view, raising))
    twins = (view.twin(it) for it in dict.fromkeys(suspects))
    silent = (str(it.twin_id) for it in twins if watching(view, it) and of_twin(view, it))
    named = [*islice(silent, _SILENT_MAX)]
    has_twins = bool(Selection.of(view, EVERY_TWIN).count(1))
    return Outlook(has_twins, bool(first or private or named), view.visibility.whole, named)


def _stale(view: View, tracks: Select[Any]) -> list[str]:
    series = schema.series.c
    key, gaps = SERIES_PREFIX + series.name, series["count"] - 1
    # As doubles, since the difference of two stated times may not fit in 64 bits.
    age_us = view.visibility.time_us - cast(series.latest_us, Double)
    length_us = cast(series.latest_us, Double) - series.earliest_us
    query = select(series.twin_id).where(
        series.latest_us < view.visibility.time_us - HOUR_US,
        age_us > _MISSED_READINGS * case((gaps > 0, length_us / gaps), else_=float(DAY_US)),
        tracks.where(_TRACK.twin_id == series.twin_id, _TRACK.peak_path == key).exists(),
        ~select(schema.twins).filter_by(twin_id=series.twin_id, retired=True).exists(),
        rights.reads(view, series.twin_id, key),
    )
    return [it for (it,) in view.rows(query.limit(_SUSPECTS_MAX))]


def _stale_in_private(view: View, tracks: Sequence[Any]) -> list[str]:
    by_key = dict[str, list[str]]()
    for twin_id, key in tracks:
        by_key.setdefault(key, []).append(twin_id)
    private = [it for key, twin_ids in by_key.items() for it in bindings.among(view, key, twin_ids)]
    spans = _private_spans(view, private)
    return [it.twin_id for it in spans if it.stale_us < view.visibility.time_us][:_SUSPECTS_MAX]


def _empty(view: View, raising: Select[Any]) -> Iterator[str]:
    """Yields twins that lack a series which a rule for their model or for themselves reads."""
    twin, series, version = schema.twins.c, schema.series.c, schema.rule_versions.c
    newest = raising.add_columns(version.scope).order_by(version.height.desc())
    rows = view.rows(newest.limit(_SUSPECTS_MAX))
    wanted = {(scope, condition_of(view, *it).peak_path) for *it, scope in rows}
    for scope, path in sorted(it for it in wanted if is_series(it[1])):
        sort, _, subject = scope.partition("/")
        models = model_scope.family_of(view, subject) if scope.startswith(FAMILY) else {subject}
        names = [it.removeprefix(SERIES_PREFIX) for it in _with_parents(path)]
        own = select(series.name).where(series.twin_id == twin.twin_id, series.name.in_(names))
        query = select(twin.twin_id).where(
            twin.twin_id == subject if sort == "twin" else twin.model.in_(sorted(models)),
            *(~twin.retired, ~own.exists(), ~bindings.is_private(view, twin.twin_id, path)),
            rights.sees(view, twin.twin_id),
        )
        yield from (it for (it,) in view.rows(query.limit(_SUSPECTS_MAX)))
