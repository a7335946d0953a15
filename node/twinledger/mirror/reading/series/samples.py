"""The values of one twin's series or property over time.

A period includes `from_us` and excludes `to_us`; None leaves it open. A hidden series or property
is answered like one that does not exist: without values. A private series says what it lacks.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, tzinfo
from functools import partial
from itertools import islice
from operator import attrgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, Select, func, literal, null, select, tuple_

from twinledger.core.inputs.steps import Steps
from twinledger.core.inputs.zones import zone_name
from twinledger.core.ledger.canonical import INT_MAX, CanonicalValue, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US, UNITS_US
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.proofs.series.gaps import Gap
from twinledger.core.twins.records import TwinRecord
from twinledger.mirror.database import schema
from twinledger.mirror.database.connecting import planning_once
from twinledger.mirror.reading.answers import (
    SERIES_PREFIX,
    Bucket,
    Chart,
    Page,
    Reporters,
    Sample,
    Span,
    is_series,
)
from twinledger.mirror.reading.filtering import declarations
from twinledger.mirror.reading.filtering.filters import keys_of
from twinledger.mirror.reading.paging import Paging, check_limit, split, sql_position
from twinledger.mirror.reading.series import arrivals, corrections, units
from twinledger.mirror.reading.sql import bindings, large_values, sample_values, typed_lookups
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.buckets import (
    Doubts,
    Reach,
    buckets_of,
    in_unit,
    reach_of,
    with_increases,
)
from twinledger.mirror.reading.sql.counters import CounterKind, Event
from twinledger.mirror.reading.sql.lookups import Moment, Rows
from twinledger.mirror.reading.sql.old_samples import (
    STORED,
    Need,
    Take,
    first_and_last,
    moved_extent,
)
from twinledger.mirror.reading.sql.periods import ALWAYS, Numbers, Period
from twinledger.mirror.reading.sql.private import fleet, gaps, latest
from twinledger.mirror.reading.sql.private.log import Log, PrivateSample
from twinledger.mirror.reading.view import View
from twinledger.mirror.reading.warnings import abridge

EMPTY_BUCKETS: Final = "Buckets without values are left out"
PAGE_MAX: Final = 10_000
BUCKETS_MAX: Final = 10_000
REPORTS_EXAMINED: Final = 10_000
"""The most values whose authors are looked up for one twin."""

_EVENTS: Final = {
    Event.RESET: "A value fell {times}; a fall counts as a reset to 0",
    Event.ROLL_OVER: "A counter rolled over {times}; what it rose up to its limit counts",
    Event.REPLACEMENT: (
        "A counter went on from another count {times}, as a replaced meter does; what rose in that"
        " step is not counted"
    ),
    Event.LEAP: "A counter rose far more in one step than around it {times}; that counts in full",
    Event.BAD_READING: "A reading was far off its neighbours {times}; it is skipped",
    Event.STEP_BACK: "A counter stepped back slightly {times}; that is no reset",
}
_STATE_KIND: Final = (
    "If that is wrong, state the kind of counter: counter_kind=resets or counter_kind=never_resets."
)

_ROUND_LENGTHS_US: Final[tuple[int, ...]] = tuple(
    count * UNITS_US[unit]
    for unit, counts in {
        "ms": (1, 2, 5, 10, 20, 50, 100, 200, 500),
        "s": (1, 2, 5, 10, 15, 30),
        "m": (1, 2, 5, 10, 15, 30),
        "h": (1, 2, 3, 6, 12),
        "d": [2**power for power in range(28)],
    }.items()
    for count in counts
)


def page(
    view: View,
    twin_id: str,
    path: str,
    *,
    from_us: int | None = None,
    to_us: int | None = None,
    limit: int = 1_000,
    after: str | None = None,
) -> Page[Sample]:
    """Returns samples, or the values that a property was given, by time and then as recorded."""
    check_limit(limit, PAGE_MAX)
    question = (twin_id, path, from_us, to_us, *_losses(view, twin_id, path))
    paging = Paging.resume(view, after, question, int, int, int)
    twin = view.twin(twin_id)
    period = Period.of(from_us, to_us)
    key = readable_key(paging.view, twin, path)
    if key is None:
        return replace(paging.page([], None), warnings=(*in_objects(view, twin, path),))
    lacking = gaps_in(paging.view, twin_id, key, period)
    pruned = arrivals.missing_in(view, period, twin_id)
    eras = units.eras_of(paging.view, twin_id, key)
    entries = [*_public_entries(paging, twin_id, key, period, limit + 1)]
    if log := Log.of(paging.view, twin_id, key):
        rows = log.first(period, limit + 1, paging.position)
        entries += [
            _Entry(row.cursor, row.arrival, partial(_private_sample, log, row)) for row in rows
        ]
        entries.sort(key=attrgetter("position"))
    listed, last = split(entries, limit, attrgetter("position"))
    previous_us = (paging.position or [None])[0]
    marks = arrivals.marks(
        paging.view, twin_id, key, [entry.arrival for entry in listed], previous_us
    )
    samples = [entry.sample(eras, mark) for entry, mark in zip(listed, marks, strict=True)]
    result = replace(paging.page(samples, last), gaps=lacking)
    if after:
        return result
    changes = units.change_warning(twin_id, eras, "each value is in its own `unit`")
    changes += corrections.warning(view, twin_id, key, period)
    warnings = (*gaps.warnings(lacking), *pruned, *changes, *in_objects(view, twin, path))
    return replace(result, warnings=warnings)


class _Entry(NamedTuple):
    """A sample's position, its row for `arrivals.marks`, and what makes it from eras and marks."""

    position: tuple[int, int, int]
    arrival: Sequence[Any]
    sample: Callable[[Sequence[units.Era], tuple[bool, bool]], Sample]


def _losses(view: View, twin_id: str, path: str) -> list[int]:
    """Returns the erased and unshared bindings, so that a list fails if it loses a part."""
    series = bindings.find(view.at(view.newest_height), twin_id, keys_of(path)[-1])
    return [binding.begun for binding in series.hidden if binding.closed] if series else []


def gaps_in(view: View, twin_id: str, key: str, period: Period) -> tuple[Gap, ...]:
    """Returns what the reader lacks of a period, if a key is a private series.

    Raises:
        LedgerError: SERIES_IS_PRIVATE or SERIES_ERASED if that is all of it.
    """
    if (series := bindings.find(view, twin_id, key)) is None:
        return ()
    if gaps.is_closed(view, series, period) and not span_in(view, twin_id, key, period):
        hours, time_us, _ = Numbers(view, key).source("hour")  # the mirror may have only totals
        whole = Period.of(period.from_us, period.to_us - HOUR_US + 1)
        if not view.row(hours.of(twin_id, time_us).where(whole.includes(time_us)).limit(1)):
            raise gaps.refusal(view, series, period)
    return gaps.of_series(view, series, period)


def _public_entries(
    paging: Paging, twin_id: str, key: str, period: Period, limit: int
) -> Iterator[_Entry]:
    rest = max([period.from_us, *(paging.position or ())[:1]]), period.to_us
    need = Need(twin_id, rest, Take.FIRST, limit + 1)  # the previous page may have the first time
    view = paging.view
    rows = Rows.logged(paging.view, key, need)
    table = rows.table
    order = rows.order()
    query = _with_values_and_authors(view, rows, twin_id, key)
    query = query.where(period.includes(table.c.time_us))
    if paging.position:
        start = sql_position(*paging.position[: len(order)])
        query = query.where(table.c.time_us >= paging.position[0], tuple_(*order) > start)

    def value_of(row: Row[Any]) -> CanonicalValue:
        if not row.large:
            return large_values.decode(view, row.json, row.number)
        whole = rows.of(twin_id, table.c.json).where(table.c.version == row.version)
        return large_values.decode(view, large_values.fetch(view, row.large, whole))

    def sample(row: Row[Any], eras: Sequence[units.Era], marks: tuple[bool, bool]) -> Sample:
        return Sample(
            row.time_us,
            value_of(row),
            row.version,
            tuple(row.authors.split()),
            row.block_time_us,
            row.block_time_us - row.time_us > arrivals.LATE_US,
            *marks,
            unit=units.unit_at(eras, row.version),
            corrected_version=row.corrected,
        )

    for row in view.rows(query.order_by(*order).limit(limit)):
        position = row.time_us, row.version, row.position if is_series(key) else 0
        yield _Entry(position, row[:3], partial(sample, row))


def _private_sample(
    log: Log, row: PrivateSample, eras: Sequence[units.Era], marks: tuple[bool, bool]
) -> Sample:
    value = latest.value_of(log.view, log.series, row)
    recorded_us = log.origin(row).block_time_us
    return Sample(
        row.time_us,
        value.value,
        0,
        value.origin.authors,
        recorded_us,
        recorded_us - row.time_us > arrivals.LATE_US,
        *marks,
        unit=units.unit_at(eras, None, row.height),
        segment_height=row.height,
        corrected_height=value.corrected_height,
    )


def _with_values_and_authors(view: View, rows: Rows, twin_id: str, key: str) -> Select[Any]:
    table = rows.table
    update = alias(schema.updates, "page")

    def of_update(name: str) -> Sql:
        looked_up = (
            select(update.c[name])
            .where(update.c.twin_id == twin_id, update.c.version == table.c.version)
            .scalar_subquery()
        )
        return (looked_up if is_series(key) else table.c[name]).label(name)

    json: Sql = table.c.json
    large: Sql = null()
    if not is_series(key):  # a sample is never much larger than a small value
        json, large = large_values.small(json), large_values.length(json)
    authors: Sql = of_update("authors")
    corrected: Sql = null().label("corrected")
    if is_series(key) and sample_values.corrected_height(view):
        version = sample_values.corrected_version(view, table)
        correctors = select(schema.corrections.c.authors).filter_by(
            twin_id=twin_id, version=version, position=0
        )
        authors = func.coalesce(correctors.scalar_subquery(), authors).label("authors")
        corrected = version.label("corrected")
    return rows.of(
        twin_id,
        *arrivals.columns(rows),
        *rows.order()[2:],
        table.c.number,
        json.label("json"),
        large.label("large"),
        authors,
        of_update("block_time_us"),
        corrected,
    )


def chart(
    view: View,
    twin_id: str,
    path: str,
    *,
    from_us: int | None = None,
    to_us: int | None = None,
    steps: Steps | None = None,
    points: int = 300,
    zone: tzinfo = UTC,
    unit: str = "",
    increase: bool = False,
    counter_kind: CounterKind | None = None,
) -> Chart:
    """Returns the buckets of `steps`, or else at most `points` buckets of a round length in `zone`.

    The first and last may reach beyond the period. Only values within it count: its numbers, or
    its booleans if it has none. They are converted to `unit`, by default that of the twin's model.
    An `increase` takes every sample, so it is computed only when asked for.

    Raises:
        LedgerError: TWIN_NOT_FOUND, BAD_FILTER, UNIT_MISMATCH, ANSWER_INCOMPLETE; BAD_REQUEST for
            too many buckets.
    """
    check_limit(points, BUCKETS_MAX, "points")
    twin = view.twin(twin_id)
    period = Period.of(from_us, to_us)
    key = readable_key(view, twin, path)
    span = span_in(view, twin_id, key, period) if key else None
    are_days = steps is not None and steps.length_us >= DAY_US
    steps = steps or _round_steps(span, points, zone)
    check_limit(steps.length_us, INT_MAX, "the length of a bucket")
    named = key or keys_of(path)[0]
    tz = zone_name(steps.zone)
    empty = Chart(twin_id, named, "", steps.length_us, (), view.height, tz)
    if key is None:
        return replace(empty, warnings=(*in_objects(view, twin, path),))
    empty = replace(empty, gaps=gaps_in(view, twin_id, key, period))
    gaps.check_figures(view, empty.gaps, [twin_id])
    pruned = arrivals.missing_in(view, period, twin_id)
    empty = replace(empty, corrections=corrections.count_in(view, twin_id, key, period))
    result = _filled(
        empty, Numbers(view, key), period, steps, unit, counter_kind, increase=increase
    )
    if span and not result.buckets:
        booleans = Numbers(view, key, boolean=True)
        result = _filled(empty, booleans, period, steps, unit, counter_kind, increase=increase)
    if span and not result.buckets:
        text = f"{key} of {twin_id} has values in this period, but no numbers or booleans."
        return replace(
            empty, warnings=(*gaps.warnings(empty.gaps), f"{text} Leave out `every` to list them.")
        )
    warnings = (*gaps.warnings(empty.gaps), *result.warnings, *pruned)
    if span and _has_others(Numbers(view, key, result.boolean), twin_id, period):
        warnings += (others_warning(twin_id, path, boolean=result.boolean),)
    if are_days and _is_cut_short(view, result, period):
        warnings += ("The period begins or ends inside a bucket, whose other values do not count.",)
    if unlisted := result.corrections - sum(bucket.corrections for bucket in result.buckets):
        warnings += (f"{EMPTY_BUCKETS}, with {unlisted} of the corrections.",)
    return replace(result, warnings=(*warnings, *in_objects(view, twin, path)))


def _has_others(numbers: Numbers, twin_id: str, period: Period) -> bool:
    if (log := Log.of_numbers(numbers, twin_id)) and log.has_others(period):
        return True
    return bool(numbers.view.scalar(select(numbers.has_others(twin_id, twin_id, period))))


def _is_cut_short(view: View, chart: Chart, period: Period) -> bool:
    """Returns whether the first or the last bucket has values outside a period."""
    rests = (
        *(Period.of(bucket.from_us, period.from_us) for bucket in chart.buckets[:1]),
        *(Period.of(period.to_us, bucket.to_us) for bucket in chart.buckets[-1:]),
    )
    return any(span_in(view, chart.twin_id, chart.key, rest) for rest in rests)


def _filled(
    empty: Chart,
    numbers: Numbers,
    period: Period,
    steps: Steps,
    wanted: str,
    kind: CounterKind | None,
    *,
    increase: bool,
) -> Chart:
    twin_id = empty.twin_id
    reach = reach_of(numbers, twin_id, period) if increase else period
    eras = units.eras_of(numbers.view, twin_id, numbers.key)
    used = units.eras_in(numbers, twin_id, eras, reach)
    own = units.own_unit(eras, used)
    if wanted and not own:
        detail = f"the model of {twin_id} gives {numbers.key} no unit to convert to {wanted}"
        raise LedgerError(Code.UNIT_MISMATCH, detail)
    numbers, change = units.numbers_in(wanted or own, numbers, twin_id, used)
    with planning_once(numbers.view.connection):  # planning a bucket takes longer than reading it
        buckets = [*islice(buckets_of(numbers, twin_id, period, steps.around), BUCKETS_MAX + 1)]
    if len(buckets) > BUCKETS_MAX:
        detail = f"more than {BUCKETS_MAX:,} buckets; make them longer or the period shorter"
        raise LedgerError(Code.BAD_REQUEST, detail)
    warnings = units.change_warning(twin_id, used, f"all values were converted to {wanted or own}")
    if increase:
        known = Reach(reach, units.versions_of(eras, used), kind)
        buckets, doubts = with_increases(numbers, twin_id, known, buckets, period, steps.around)
        warnings += tuple(counter_warnings({twin_id: doubts}, kind))
    if empty.corrections:
        buckets = [_with_corrections(numbers, twin_id, bucket, period) for bucket in buckets]
    converted = tuple(in_unit(bucket, change) for bucket in buckets)
    return replace(
        empty, unit=wanted or own, buckets=converted, boolean=numbers.boolean, warnings=warnings
    )


def _with_corrections(numbers: Numbers, twin_id: str, bucket: Bucket, period: Period) -> Bucket:
    part = Period(max(bucket.from_us, period.from_us), min(bucket.to_us, period.to_us))
    count = corrections.count_in(numbers.view, twin_id, numbers.key, part)
    return replace(bucket, corrections=count)


def counter_warnings(doubts: Mapping[str, Doubts], kind: CounterKind | None) -> Iterator[str]:
    """Yields the warnings about the increases of the counters in `doubts`."""
    for event, text in _EVENTS.items():
        cases = {
            name: doubt
            for name, case in doubts.items()
            for doubt in case.events
            if doubt[0] is event
        }
        if count := sum(number for _, number, _ in cases.values()):
            times = "once" if count == 1 else f"{count:,} times"
            first = Timestamp(min(time_us for *_, time_us in cases.values())).isoformat()
            advice = "" if kind else f" {_STATE_KIND}"
            yield f"{text.format(times=times)} ({abridge(cases)}, first at {first}).{advice}"
    if twin_ids := [twin_id for twin_id, doubt in doubts.items() if doubt.is_lone]:
        yield f"An increase needs two readings, so 0 is given for {abridge(twin_ids)}."
    if twin_ids := [twin_id for twin_id, doubt in doubts.items() if doubt.overreaches]:
        yield (
            f"The readings of {abridge(twin_ids)} are far apart, so an increase includes what rose"
            " outside its bucket or period."
        )


def others_warning(twin_id: str, path: str, *, boolean: bool) -> str:
    """Returns the warning that a twin has values which are in no figure."""
    kind = "booleans" if boolean else "numbers"
    return f"{twin_id} has values of {path} that are not {kind}; such values do not count."


def in_objects(view: View, twin: TwinRecord, path: str) -> Iterator[str]:
    """Yields a warning if a path is a field of an object that was written whole."""
    for source in typed_lookups.sources_of(path):
        has_field = typed_lookups.has_row(view, literal(twin.twin_id), source.rows)
        if source.field and view.scalar(select(has_field)):
            yield (
                f"Values of {path} inside an object that was written whole are left out;"
                f" ask for the samples of {source.key}."
            )


def reporters_in(view: View, twin_id: str, key: str, period: Period) -> Reporters:
    """Returns the authors of a key's values in a period, ignoring rights."""
    texts, count = _last_reports(view, twin_id, key, period, STORED)
    need = Need(twin_id, period, Take.LAST, REPORTS_EXAMINED + 1, key.removeprefix(SERIES_PREFIX))
    if is_series(key) and (moved := moved_extent(view, replace(need, height=view.height))):
        # Mostly one device records for a twin. Then the lake would add nobody.
        are_all = count + moved.most <= REPORTS_EXAMINED
        count += moved.least
        is_clear = are_all or (count > REPORTS_EXAMINED and len(texts) == 1)
        if not (is_clear and _were_recorded_by(view, twin_id, moved.versions, texts)):
            texts, count = _last_reports(view, twin_id, key, period, need)
    authors = {author for text in texts for author in text.split()}
    authors |= corrections.authors_in(view, twin_id, key, period)
    series = bindings.find(view, twin_id, key)
    private = fleet.reporters(view, [series], period).values() if series else ()
    authors.update(*(part.authors for part in private))
    is_complete = count <= REPORTS_EXAMINED and all(part.complete for part in private)
    return Reporters(tuple(sorted(authors)), is_complete)


def _last_reports(
    view: View, twin_id: str, key: str, period: Period, need: Need
) -> tuple[list[str], int]:
    """Returns the authors of the values that are examined, and their number, plus 1 for more."""
    rows = Rows.logged(view, key, need)
    update = alias(schema.updates, "reporters_in")
    time_us = rows.table.c.time_us
    source = rows.table.c.version if is_series(key) else rows.table.c.authors
    newest = rows.of(twin_id, source).where(period.includes(time_us)).order_by(time_us.desc())
    (column,) = newest.limit(REPORTS_EXAMINED).subquery().c
    query = select(column)
    if is_series(key):
        query = select(update.c.authors).where(
            update.c.twin_id == twin_id, update.c.version.in_(query)
        )
    counted = select(func.count()).select_from(newest.limit(REPORTS_EXAMINED + 1).subquery())
    return [text for (text,) in view.rows(query.distinct())], view.scalar(counted)


def _were_recorded_by(view: View, twin_id: str, versions: range, authors: list[str]) -> bool:
    """Returns whether nobody else recorded samples in `versions`; False for too many."""
    update = schema.updates.c
    others = select(update.version).filter_by(
        twin_id=twin_id, kind=EventKind.SAMPLES_RECORDED.value
    )
    others = others.where(
        update.version.between(versions[0], versions[-1]), update.authors.not_in(authors)
    )
    return len(versions) <= 10 * REPORTS_EXAMINED and not view.row(others.limit(1))


def span_in(view: View, twin_id: str, key: str, period: Period) -> Span | None:
    """Returns the first and last time of a key's values in a period, ignoring rights."""
    rows = Rows.logged(view, key, *first_and_last(twin_id, period))
    time_us = rows.table.c.time_us
    times = rows.of(twin_id, time_us).where(period.includes(time_us)).limit(1)
    ends = (times.order_by(order).scalar_subquery() for order in (time_us, time_us.desc()))
    known = [end_us for end_us in view.row(select(*ends)) if end_us is not None]
    if (log := Log.of(view, twin_id, key)) and (sums := log.sums(period)):
        known += sums.earliest_us, sums.latest_us
    return Span(min(known), max(known)) if known else None


def readable_key(view: View, twin: TwinRecord, path: str) -> str | None:
    """Returns the key that has a value, or else one that had values; None if there is neither."""
    keys = [key for key in keys_of(path) if view.visibility.reads(twin.twin_id, key)]
    moment = Moment.of(view)
    twin_id = literal(twin.twin_id)
    present = (key for key in keys if view.scalar(select(moment.has(twin_id, [key]))))
    former = (
        key
        for key in keys
        if span_in(view, twin.twin_id, key, ALWAYS)
        or corrections.count_in(view, twin.twin_id, key, ALWAYS)
    )
    return next(present, None) or next(former, None)


def _round_steps(span: Span | None, points: int, zone: tzinfo) -> Steps:
    first_us, last_us = (0, 0) if span is None else (span.earliest_us, span.latest_us)
    for length_us in _ROUND_LENGTHS_US:
        steps = Steps(length_us, zone)
        between_us = steps.around(last_us)[0] - steps.around(first_us)[0]
        if -(-between_us // length_us) < points:
            break
    return steps


def require_known(view: View, twin_id: str, path: str) -> None:
    """Raises SERIES_NOT_FOUND unless a twin has or had a value at a path, or its model has it.

    A hidden value is answered like one that does not exist.
    """
    twin = view.twin(twin_id)
    if readable_key(view, twin, path) is not None:
        return
    if not declarations.of_path(view, path, frozenset([twin.model])):
        unknown = f"{twin_id} has no values of {path} that this identity may read"
        detail = next(in_objects(view, twin, path), unknown)
        raise LedgerError(Code.SERIES_NOT_FOUND, detail.removesuffix("."))
