"""Finds series without recent readings, for which having no alarm does not mean all is well.

A series is *stale* once it has missed five readings, and at least an hour. Its interval is its mean
one, or that of its last day if this is shorter, and at most a week.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from sqlalchemy import Double, FromClause, and_, case, cast, or_, select

from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules.binding import binding_rules
from twinledger.core.twins.rules.expressions import RELATED, Node, related_path
from twinledger.core.twins.rules.records import split_version_name
from twinledger.mirror.database import schema
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading import path_values
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX, is_series
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.bindings import ReadableSeries
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.sql.periods import ALWAYS, Period
from twinledger.mirror.reading.sql.private import fleet
from twinledger.mirror.reading.view import View

_MISSED_READINGS: Final = 5
_INTERVAL_US_MAX: Final = 7 * DAY_US
_INPUTS_MAX: Final = 50
_SERIES_MAX: Final = 200


class Silence(NamedTuple):
    """A value that is stale, with the time of its last reading; None if it is missing."""

    twin_id: str
    key: str
    since_us: int | None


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
        if self.samples < _MISSED_READINGS:  # too few for a rhythm, as of a door that opened once
            interval_us = max(interval_us, DAY_US // _MISSED_READINGS)
        return self.latest_us + max(_MISSED_READINGS * min(interval_us, _INTERVAL_US_MAX), HOUR_US)


def watching(view: View, twin: TwinRecord) -> dict[str, Condition]:
    """Returns the versions that bind a twin and raise alarms, with their conditions."""
    rules = view.once((watching, twin.twin_id), lambda: binding_rules(view.state, twin))
    conditions = {
        rule: condition_of(view, *split_version_name(rule)) for rule in rules if not twin.retired
    }
    return {version: condition for version, condition in conditions.items() if condition.names}


def of_twin(view: View, twin: TwinRecord) -> Silence | None:
    """Returns a value that the twin's rules watch and that is missing or stale, or None.

    If the rules watch no series, the twin counts as silent once the last of its series is stale.
    """
    if twin.retired:
        return None
    rules = watching(view, twin).values()
    needed = {
        source
        for rule in rules
        for source in _inputs(view, twin, {*rule.paths} - optional_paths(rule))
    }
    inputs = sorted({source for rule in rules for source in _inputs(view, twin, rule.paths)})[
        :_INPUTS_MAX
    ]
    series = [source for source in inputs if is_series(source[1])]
    silent = {source: silence for source in inputs if (silence := _silence(view, *source))}
    is_blind = all(source in silent for source in series)
    for source, silence in silent.items():  # an optional value may be missing, but not stale
        if source in needed or silence.since_us is not None or (is_blind and source in series):
            return silence
    if series:
        return None
    last = max(_spans(view, twin.twin_id, []), key=lambda span: span.stale_us, default=None)
    return Silence(*last[:2], last.latest_us) if last and _is_stale(view, last) else None


def _inputs(view: View, twin: TwinRecord, paths: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yields the twins and paths that a rule's paths stand for, as far as they may be read."""
    for path in paths:
        pairs = [(str(twin.twin_id), path)]
        if path.startswith(RELATED):
            name, rest = related_path(path)
            links = select(schema.relationships.c.target_id).limit(_INPUTS_MAX)
            targets = [
                target_id
                for (target_id,) in view.rows(links.filter_by(source_id=twin.twin_id, name=name))
            ]
            pairs = [
                (target, rest)
                for target in targets
                if view.visibility.follows(twin.twin_id, name, target)
            ]
            if not targets:
                pairs = [(twin.twin_id, RELATIONSHIP_PREFIX + name)]
        yield from (
            (twin_id, key) for twin_id, key in pairs if view.visibility.reads(TwinId(twin_id), key)
        )


def optional_paths(rule: Condition) -> set[str]:
    """Returns the paths whose absence a rule expects."""
    return {*rule.silent, *_tested(rule.node)}


def _tested(node: Node) -> Iterator[str]:
    """Yields the paths in `has(...)`, and the properties in tests such as `fault == true`."""
    if node.name in ("has", "=="):
        yield from (path for path in node.paths if node.name == "has" or not is_series(path))
    for argument in node.arguments:
        yield from _tested(argument)


def _silence(view: View, twin_id: str, path: str) -> Silence | None:
    if path.startswith(RELATIONSHIP_PREFIX):
        return Silence(twin_id, path, None)
    if not is_series(path):
        (section, _, name), columns = path.partition("/"), schema.properties.c
        own = select(columns.path).filter_by(twin_id=twin_id, section=section).limit(1)
        is_part = (columns.path > f"{name}/") & (columns.path < f"{name}0")
        has_parts = view.row(own.where(is_part | (columns.path == name))) is not None
        return (
            None if has_parts or _has_value(view, twin_id, path) else Silence(twin_id, path, None)
        )
    span = max(
        _spans(view, twin_id, with_parents(path)), key=lambda span: span.stale_us, default=None
    )
    if span and _is_stale(view, span):
        return Silence(twin_id, span.key, span.latest_us)
    is_there = span and (span.key == path or _has_value(view, twin_id, path))
    return None if is_there else Silence(twin_id, path, None)


def _has_value(view: View, twin_id: str, path: str) -> bool:
    return bool(path_values.of_twins(Moment.of(view), [twin_id], path))


def _is_stale(view: View, span: _Span) -> bool:
    """Looks at the last day too, since one old sample can make the mean interval long."""
    age_us = view.visibility.time_us - span.latest_us
    day_us = span.latest_us // DAY_US * DAY_US
    if age_us <= HOUR_US or span.stale_us < view.visibility.time_us:
        return age_us > HOUR_US
    if series := bindings.find(view, span.twin_id, span.key):
        sums = fleet.sums(view, [series], Period.of(day_us, day_us + DAY_US)).values()
        count = sum(part.samples for part in sums)
    else:
        day = {"twin_id": span.twin_id, "period": "day", "from_us": day_us}
        query = select(schema.totals.c["count"]).filter_by(**day)
        count = view.scalar(query.filter_by(series=span.key.removeprefix(SERIES_PREFIX))) or 0
    return _misses_its_rhythm(age_us, count)


def _misses_its_rhythm(age_us: int, count_of_last_day: int) -> bool:
    return count_of_last_day > 1 and age_us > _MISSED_READINGS * DAY_US // count_of_last_day


def with_parents(path: str) -> list[str]:
    """Returns the series that a path can be in, since a rule may read a field of a sample."""
    return [path.rsplit("/", cuts)[0] for cuts in range(path.count("/"))]


def _spans(view: View, twin_id: str, keys: Sequence[str]) -> Iterator[_Span]:
    """Yields the twin's readable series that have one of `keys`, or all if `keys` is empty.

    A private one whose newest period is hidden may have later readings, so it is not stale.
    """
    series = schema.series.c
    key = SERIES_PREFIX + series.name
    query = select(series.twin_id, key, series["count"], series.earliest_us, series.latest_us)
    query = query.where(series.twin_id == twin_id)
    if keys:
        query = query.where(key.in_(sorted(keys)))
    rows = view.rows(query.order_by(series.latest_us.desc()).limit(_SERIES_MAX))
    yield from (_Span(*row) for row in rows if view.visibility.reads(TwinId(twin_id), row[1]))
    names = [key for key in bindings.keys_of_twin(view, twin_id) if key in keys or not keys]
    private = filter(None, (bindings.find(view, twin_id, name) for name in names[:_SERIES_MAX]))
    yield from _private_spans(view, [*private])


def _private_spans(view: View, private: Sequence[ReadableSeries]) -> Iterator[_Span]:
    known = [series for series in private if len(series.bindings) - 1 in series.readable]
    sums = fleet.sums(view, known, ALWAYS) if known else {}
    now_us = view.visibility.time_us
    for series in private:
        if own := sums.get(series.number):
            yield _Span(series.twin_id, series.key, own.samples, own.earliest_us, own.latest_us)
        elif len(series.bindings) - 1 not in series.readable:
            yield _Span(series.twin_id, series.key, 1, now_us, now_us)
        elif any(not stretch.erased for stretch in series.hidden):
            # There may be hidden readings up to the start of the period that the reader may read.
            from_us = series.bindings[-1].from_us
            yield _Span(series.twin_id, series.key, 1, from_us, from_us)


def recent_among(view: View, private: Sequence[ReadableSeries]) -> list[ReadableSeries]:
    """Returns those of many private series that have readings, and are not stale."""
    now_us = view.visibility.time_us
    by_name = {(series.twin_id, series.key): series for series in private}
    recent = list[ReadableSeries]()
    by_day = defaultdict[int, list[_Span]](list)
    for span in _private_spans(view, private):
        if now_us - span.latest_us <= HOUR_US:
            recent.append(by_name[span.twin_id, span.key])
        elif span.stale_us >= now_us:
            by_day[span.latest_us // DAY_US * DAY_US].append(span)
    for day_us, spans in by_day.items():
        series = [by_name[span.twin_id, span.key] for span in spans]
        sums = fleet.sums(view, series, Period.of(day_us, day_us + DAY_US))
        for span, private_series in zip(spans, series, strict=True):
            count = sums[private_series.number].samples if private_series.number in sums else 0
            if not _misses_its_rhythm(now_us - span.latest_us, count):
                recent.append(private_series)
    return recent


def is_stale_row(view: View, series: FromClause) -> Sql:
    """Returns a condition on a row of the table `series` that holds whenever it is stale."""
    row = series.c
    totals = alias(schema.totals, "stale")
    # As doubles, since the difference of two stated times may not fit in 64 bits.
    age_us = view.visibility.time_us - cast(row.latest_us, Double)
    length_us = cast(row.latest_us, Double) - row.earliest_us
    mean_us = case((row["count"] > 1, length_us / (row["count"] - 1)), else_=float(DAY_US))
    has_rhythm = or_(row["count"] >= _MISSED_READINGS, age_us > DAY_US)
    last_day = select(totals.c["count"]).where(
        totals.c.twin_id == row.twin_id,
        totals.c.series == row.name,
        totals.c.period == "day",
        totals.c.from_us.between(row.latest_us - DAY_US + 1, row.latest_us),
        totals.c["count"] > 1,
        (age_us + 1) * totals.c["count"] > _MISSED_READINGS * DAY_US,
    )
    return and_(
        row.latest_us < view.visibility.time_us - HOUR_US,
        or_(
            and_(has_rhythm, age_us > _MISSED_READINGS * (mean_us - 1)),
            age_us > _MISSED_READINGS * _INTERVAL_US_MAX,
            last_day.correlate_except(totals).exists(),
        ),
    )
