"""Routes for values over time: samples, buckets, totals, rankings and corrections."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, tzinfo
from functools import partial
from operator import attrgetter
from typing import Annotated, Final, Literal, NamedTuple

from fastapi import APIRouter, Depends, Path, Query, Response

from twinledger.client import Proof
from twinledger.core.inputs.durations import FROM_NOW
from twinledger.core.inputs.steps import Steps, check_hours, hour_bound
from twinledger.core.inputs.times import iso_time, wall_time
from twinledger.core.inputs.zones import local_text, offset_us, zone_named
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_path, escape_twin_id, twin_name
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.proofs.checking.totals import totals_in
from twinledger.core.proofs.series.gaps import refuse_figures
from twinledger.core.twins.series.range_totals import check_range, combined
from twinledger.mirror.proofs import proving, response_verification
from twinledger.mirror.reading.answers import SERIES_PREFIX, Chart, Page, Ranking, Sample
from twinledger.mirror.reading.filtering import filters
from twinledger.mirror.reading.filtering.filters import time_of
from twinledger.mirror.reading.holding import Holding
from twinledger.mirror.reading.series import (
    corrections,
    held_ranking,
    ranking,
    recorded_hours,
    samples,
    totals,
    units,
    unranked,
)
from twinledger.mirror.reading.series.corrections import CorrectedSample
from twinledger.mirror.reading.series.ranking import Statistic
from twinledger.mirror.reading.series.recorded_hours import RecordedSample
from twinledger.mirror.reading.series.samples import require_known
from twinledger.mirror.reading.series.totals import SeriesTotals
from twinledger.mirror.reading.sql.counters import CounterKind
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View
from twinledger.mirror.reading.warnings import abridge
from twinledger.portal.api.dependencies import (
    FILTERS,
    AllColumns,
    Asker,
    At,
    FilteringAsker,
    From,
    GroupBy,
    HeldBy,
    OwnedBy,
    Partial,
    To,
    TwinId,
    ValuePath,
    escaping,
)
from twinledger.portal.api.exporting import Format, ListOptions, whole_answer
from twinledger.portal.api.responses import ProofOptions, describe
from twinledger.portal.api.tables import OWN_NAME, Column, Kind, fields, time_columns

router: Final = APIRouter(tags=["Series"])

_SAMPLE_COLUMNS: Final = (
    *time_columns("time", attrgetter("time_us")),
    *fields(value=Kind.VALUE, version=Kind.INTEGER),
    Column("authors", Kind.TEXT, lambda sample: " ".join(sample.authors)),
)
_MARK_COLUMNS: Final = (
    *time_columns("recorded", attrgetter("recorded_us")),
    *fields(late=Kind.BOOLEAN, out_of_order=Kind.BOOLEAN, repeated=Kind.BOOLEAN, unit=Kind.TEXT),
    *fields(corrected_version=Kind.INTEGER),
)
_FIGURES: Final = fields(
    count=Kind.INTEGER, min=Kind.DOUBLE, max=Kind.DOUBLE, sum=Kind.DOUBLE, mean=Kind.DOUBLE
)
_BUCKET_COLUMNS: Final = (*time_columns("time", attrgetter("from_us")), *_FIGURES)
_RANKING_COLUMNS: Final = (
    *fields(id=Kind.TEXT, model=Kind.TEXT, owner=Kind.TEXT, unit=Kind.TEXT),
    *_FIGURES,
    Column("authors", Kind.TEXT, lambda twin: " ".join(twin.reporters.authors)),
)
_MEMBER_COLUMNS: Final = fields(
    member=Kind.TEXT, twins=Kind.INTEGER, min_twin=Kind.TEXT, max_twin=Kind.TEXT
)
_INCREASE: Final = fields(increase=Kind.DOUBLE)
_CORRECTIONS: Final = fields(corrections=Kind.INTEGER)
"""The last column of figures of which any were corrected."""
_CHANGE_COLUMNS: Final = (
    *fields(twin_id=Kind.TEXT, series=Kind.TEXT),
    *time_columns("time", attrgetter("time_us")),
    *fields(old=Kind.VALUE, new=Kind.VALUE, withdrawn=Kind.BOOLEAN, reason=Kind.TEXT),
    Column("authors", Kind.TEXT, lambda change: " ".join(change.origin.authors)),
    *time_columns("corrected", attrgetter("origin.block_time_us")),
    Column("height", Kind.INTEGER, attrgetter("origin.height")),
    *fields(version=Kind.INTEGER),
    Column("transaction_id", Kind.TEXT, lambda change: change.origin.transaction_id.hex()),
    *fields(unit=Kind.TEXT),
)

Zone = Annotated[
    str | None,
    Query(
        description="A time zone, such as `Europe/Berlin` or `+05:30`. Buckets follow its clocks,"
        " and need it unless their length divides an hour. `from` and `to` are read in it unless"
        " they have a zone."
    ),
]
Unit = Annotated[
    str | None,
    Query(description="Convert the figures to this unit of DTDL, such as `kilowatt` or `kW`."),
]


def _zone(tz: str | None) -> tzinfo:
    return UTC if tz is None else zone_named(tz)


def _time(name: str, text: str | None, tz: str | None) -> int | None:
    if tz is None and text and wall_time(text):
        detail = f"{name}: {excerpt(text)} has no zone; name it, as in tz=Europe/Berlin or tz=UTC"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return time_of(name, text, _zone(tz))


def _period(start: str | None, to: str | None, tz: str | None) -> tuple[int | None, int | None]:
    from_us = _time("from", start, tz)
    to_us = _time("to", to, tz)
    if from_us is not None and to_us is not None and from_us > to_us:
        raise LedgerError(Code.BAD_REQUEST, "from is later than to")
    return from_us, to_us


def _steps(every: str, tz: str | None, *bounds: str | None) -> Steps:
    """Returns the buckets that were asked for, or raises BAD_REQUEST if they need a zone.

    Hours and their fractions need none, unless a bound's offset shows that local ones differ.
    """
    steps = Steps.parse(every, _zone(tz))
    if tz is not None:
        return steps
    times = [time for text in bounds if (time := iso_time(text or ""))]
    offsets_us = [offset_us(0, time.tzinfo or UTC) for time in times]
    if any(length_us % steps.length_us for length_us in (HOUR_US, *offsets_us)):
        detail = (
            f"where buckets of {excerpt(every)} begin depends on the zone; name it, as in"
            " tz=Europe/Berlin or tz=UTC"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)
    return steps


def _local_time(tz: str | None, field: str) -> tuple[Column, ...]:
    """Returns the column with a time as a zone's clocks show it, if a zone was named."""
    zone = _zone(tz)
    column = Column("local_time", Kind.TEXT, lambda item: local_text(getattr(item, field), zone))
    return () if tz is None else (column,)


_Every = Annotated[
    str | None,
    Query(
        description="Send count, min, max, sum, mean, first and last for buckets of this length"
        " instead, such as `30s`, `5m`, `1h`, `1d`, `1w`, `1mo` or `1y`. They come in one"
        " answer, without pages."
    ),
]
_Increase = Annotated[
    bool, Query(description="Add how much a counter rose in each bucket, across resets.")
]
_CounterKind = Annotated[
    str | None,
    Query(
        description="For an increase: `resets` if every fall is a reset to 0, or `never_resets` for"
        " a meter's total. Without it, each fall is judged by the readings around it."
    ),
]


def _counter_kind(text: str | None, *, increase: bool) -> CounterKind | None:
    if text is None:
        return None
    if not increase or text not in [*CounterKind]:
        detail = "counter_kind is resets or never_resets, and only for an increase"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return CounterKind(text)


_Order = Annotated[
    Literal["time", "recorded"],
    Query(
        description="`recorded` sends the one hour of UTC that begins at `from`, in the order of"
        " recording. A correction needs that file if the nodes have pruned the hour."
    ),
]


@router.get(
    "/twins/{twin}/samples/{path:path}",
    **describe(Page[Sample] | Chart | Page[RecordedSample], files=True),
)
async def list_samples(
    asker: Asker,
    options: ListOptions,
    twin: TwinId,
    path: ValuePath,
    start: From = None,
    to: To = None,
    every: _Every = None,
    tz: Zone = None,
    to_unit: Unit = None,
    all_columns: AllColumns = False,
    increase: _Increase = False,
    counter_kind: _CounterKind = None,
    order: _Order = "time",
    at: At = None,
    is_partial: Partial = False,
) -> Response:
    """Returns the samples of a series, or the values that a property has had, by time."""
    from_us, to_us = _period(start, to, tz)
    stem = f"{twin}-{path}"
    kind = _counter_kind(counter_kind, increase=increase)
    if order == "recorded":
        if any((every, to_unit, increase, all_columns, at)):
            raise LedgerError(Code.BAD_REQUEST, "order=recorded takes only from, to and format")
        return await _recorded_hour(asker, options, twin, path, _one_hour(from_us, to_us))
    await asker.ask(require_known, twin, path)
    asker = replace(asker, must_be_whole=not is_partial)
    if every is None:
        if to_unit is not None or increase:
            raise LedgerError(Code.BAD_REQUEST, "to_unit and increase are for buckets: add every")
        marks = _MARK_COLUMNS if all_columns else ()
        columns = (*_SAMPLE_COLUMNS, *marks, *_local_time(tz, "time_us"))
        ends = zip(("from", "to"), (start, to), (from_us, to_us), strict=True)
        pinned = {name: us for name, text, us in ends if us and FROM_NOW.fullmatch(text or "")}
        asker = replace(asker, pinned=pinned)
        page = partial(samples.page, twin_id=twin, path=path, from_us=from_us, to_us=to_us)
        return await options.answer(asker, stem, columns, page, at)
    if options.limit or options.after:
        raise LedgerError(Code.BAD_REQUEST, "buckets have no pages: leave out limit and after")
    chart = await asker.ask_at(
        at,
        samples.chart,
        twin,
        path,
        from_us=from_us,
        to_us=to_us,
        steps=_steps(every, tz, start, to),
        unit=units.parse_unit(to_unit),
        increase=increase,
        counter_kind=kind,
    )
    columns = _bucket_columns(chart, tz, all_columns=all_columns, increase=increase)
    return await whole_answer(options.form, chart, stem, columns, chart.buckets)


def _bucket_columns(
    chart: Chart, tz: str | None, *, all_columns: bool, increase: bool
) -> tuple[Column, ...]:
    outer = fields(first=Kind.DOUBLE, last=Kind.DOUBLE)
    return (
        *_BUCKET_COLUMNS,
        *((*outer, Column("unit", Kind.TEXT, lambda _: chart.unit)) if all_columns else ()),
        *(_INCREASE if increase else ()),
        *_local_time(tz, "from_us"),
        *(_CORRECTIONS if chart.corrections else ()),
    )


def _one_hour(from_us: int | None, to_us: int | None) -> int:
    if from_us is None or from_us % HOUR_US or to_us not in (None, from_us + HOUR_US):
        detail = "order=recorded is for one hour: give its start in UTC as from, and leave out to"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return from_us


async def _recorded_hour(
    asker: Asker, options: ListOptions, twin: str, path: str, hour_us: int
) -> Response:
    series = path.removeprefix(SERIES_PREFIX)
    page = partial(recorded_hours.page, twin_id=twin, series=series, hour_us=hour_us)
    columns = (_SAMPLE_COLUMNS[0], *fields(value=Kind.VALUE))
    return await options.answer(asker, f"{twin}-{series}-hour", columns, page)


@router.get("/corrections", **describe(Page[CorrectedSample], files=True))
async def list_corrections(
    asker: Asker,
    options: ListOptions,
    twin: Annotated[
        str | None,
        escaping(escape_twin_id, "twin", Query(None, description="Only this twin."), str | None),
    ],
    series: Annotated[
        str | None,
        escaping(escape_path, "series", Query(None, description="Only this series."), str | None),
    ],
    start: From = None,
    to: To = None,
    at: At = None,
    is_partial: Partial = False,
) -> Response:
    """Returns the samples that were replaced or withdrawn, the newest correction first.

    You get those of the series that you may read. `from` and `to` are times of samples.
    """
    period = Period.of(time_of("from", start), time_of("to", to))
    ends = zip(("from", "to"), (start, to), period, strict=True)
    asker = replace(
        asker, pinned={name: us for name, text, us in ends if FROM_NOW.fullmatch(text or "")}
    )
    if twin and series:
        await asker.ask(require_known, twin, SERIES_PREFIX + series.removeprefix(SERIES_PREFIX))
    asker = replace(asker, must_be_whole=not is_partial)
    page = partial(corrections.page, twin_id=twin, series=series, period=period)
    return await options.answer(asker, "corrections", _CHANGE_COLUMNS, page, at)


_SeriesName = Annotated[
    str,
    escaping(escape_path, "series", Path(description="The name of a series.", examples=["flow"])),
]
_FromHour = Annotated[
    str,
    Query(
        alias="from",
        description="A full hour of UTC or of `tz`. With `now-2h` it grows to whole hours.",
        examples=["2027-03-01T00:00Z"],
    ),
]
_ToHour = Annotated[
    str, Query(description="A later one, excluded.", examples=["2027-03-02T00:00Z"])
]
_Hourly = Annotated[
    bool, Query(description="List every hour, so that samples can be checked against a proof.")
]
_EveryTotal = Annotated[
    str | None,
    Query(description="Add `buckets` with the totals of each `1d`, `1w`, `1mo` or `1y` of `tz`."),
]


@router.get("/twins/{twin}/totals/{series:path}", **describe(SeriesTotals, proof=True))
async def get_totals(
    asker: Asker,
    options: ProofOptions,
    twin: TwinId,
    series: _SeriesName,
    start: _FromHour,
    to: _ToHour = "now",
    hourly: _Hourly = False,
    every: _EveryTotal = None,
    tz: Zone = None,
    held_by: HeldBy = None,
    owned_by: OwnedBy = None,
    is_partial: Partial = False,
) -> Response:
    """Returns count, minimum, maximum, sum and mean of a series over whole hours.

    `held_by` and `owned_by` cut those hours exactly where the twin changed hands.
    """
    period = _whole_hours(start, to, tz)
    holding = Holding.of(held_by, owned_by)
    query = (twin, series, period.from_us, period.to_us)
    await asker.ask(totals.require_series, twin, series)
    if not options.wanted:
        steps = None if every is None else _steps(every, tz, start, to)
        result = await replace(asker, must_be_whole=not is_partial).ask(
            totals.of_series, *query, hourly=hourly, steps=steps, holding=holding
        )
        return await options.proven(result, twin, None)
    _require_provable(period, tz, every, holding)
    # The answer is taken from the proof, which agrees with the tables, so both are of one height.
    proof = await proving.prove_totals(asker.mirror, asker.identity, *query, hourly=hourly)
    result = await asker.ask(_proven_totals, twin, series, proof, hourly=hourly)
    if proof.series is not None and not is_partial:
        refuse_figures(proof.series.gaps, f"{series} of {twin}")
    return await options.proven(result, f"{twin}-{series}-totals", proof)


def _whole_hours(start: str, to: str, tz: str | None) -> Period:
    """Returns a period between full hours of UTC or of `tz`, or raises BAD_REQUEST."""
    zone = _zone(tz)
    from_us = hour_bound(start, _time("from", start, tz) or 0, is_end=False)
    to_us = hour_bound(to, _time("to", to, tz) or 0, is_end=True)
    not_of_utc = [time_us for time_us in (from_us, to_us) if time_us % HOUR_US]
    if from_us >= to_us or any((us + offset_us(us, zone)) % HOUR_US for us in not_of_utc):
        check_range(from_us, to_us)
    return Period(from_us, to_us)


def _require_provable(period: Period, tz: str | None, every: str | None, holding: Holding) -> None:
    if holding:
        detail = "a proof of totals is of whole hours; for a member's time, ask for evidence"
        raise LedgerError(Code.BAD_REQUEST, detail)
    check_hours(period.from_us, period.to_us, _zone(tz))
    if every is not None:
        raise LedgerError(Code.BAD_REQUEST, "a proof is of one range: leave out every")


def _proven_totals(
    view: View, twin: str, series: str, proof: Proof, *, hourly: bool
) -> SeriesTotals:
    if proof.series is not None:
        return response_verification.private_totals(view, proof.series, hourly=hourly)
    proven = totals_in(proof.proven.disclosed)
    periods = tuple(proven.periods if proven else ())
    height = proof.proven.claim.header.height
    warnings = totals.warnings(view, twin, series, combined(periods))
    return SeriesTotals(twin, series, combined(periods), periods, height, warnings=warnings)


class _Either(NamedTuple):
    """Parameters by their plain names, which may mean values, and by those with `twin:`."""

    given: dict[str, str | None]
    certain: dict[str, str]


async def _holding(
    held_by: HeldBy = None,
    owned_by: OwnedBy = None,
    group_by: GroupBy = None,
    held: Annotated[str | None, Query(alias="twin:held_by", include_in_schema=False)] = None,
    owned: Annotated[str | None, Query(alias="twin:owned_by", include_in_schema=False)] = None,
    group: Annotated[str | None, Query(alias="twin:group_by", include_in_schema=False)] = None,
) -> _Either:
    given = {"held_by": held_by, "owned_by": owned_by, "group_by": group_by}
    certain = zip(given, (held, owned, group), strict=True)
    return _Either(given, {name: text for name, text in certain if text is not None})


@router.get("/ranking/{path:path}", **describe(Ranking, files=True), openapi_extra=FILTERS)
async def rank_twins(
    asker: FilteringAsker,
    path: ValuePath,
    holders: Annotated[_Either, Depends(_holding)],
    start: From = None,
    to: To = None,
    by: Annotated[Statistic, Query(description="The figure to rank by.")] = Statistic.MEAN,
    ascending: Annotated[bool, Query(description="Put the least first.")] = False,
    limit: Annotated[int, Query(ge=1, description="The most twins.")] = 20,
    tz: Zone = None,
    to_unit: Unit = None,
    counter_kind: _CounterKind = None,
    all_columns: AllColumns = False,
    form: Format = "json",
    at: At = None,
    is_partial: Partial = False,
) -> Response:
    """Returns the twins with the greatest figure in a period, and who reported their values."""
    where = asker.where
    warnings = list[str]()
    given = {"tz": tz, "to_unit": to_unit, "counter_kind": counter_kind, **holders.given}
    for name, text in given.items():
        # Any other parameter is a condition, and programs may test a value of this name.
        if text is not None and await asker.ask_at(at, ranking.is_a_value, name, asker.where):
            conditions = (*where.conditions, *filters.parse([(name, text)]).conditions)
            where, given[name] = replace(where, conditions=conditions), None
            warnings.append(f"Twins have a value called {name}, so {name}= tests it, as a filter.")
            if name in holders.given:
                warnings.append(f"For its other meaning, write twin:{name}=.")
    holding = Holding.of(**{name: given[name] for name in holders.given} | holders.certain)
    unit = units.parse_unit(given["to_unit"])
    from_us, to_us = _period(start, to, given["tz"])
    result = await replace(asker, must_be_whole=not is_partial).ask_at(
        at,
        held_ranking.rank,
        path,
        where,
        holding,
        from_us=from_us,
        to_us=to_us,
        by=by,
        ascending=ascending,
        limit=limit,
        unit=unit,
        counter_kind=_counter_kind(given["counter_kind"], increase=by is Statistic.INCREASE),
    )
    result = replace(result, warnings=(*warnings, *result.warnings))
    increase = _INCREASE if by is Statistic.INCREASE else ()
    if holding.group_by:
        unit_column = Column("unit", Kind.TEXT, lambda _: result.unit)
        columns = (*_MEMBER_COLUMNS, unit_column, *_FIGURES, *increase)
        return await whole_answer(form, result, f"ranking-{path}", columns, result.members)
    if form != "json":
        notes = _file_warnings(result, path, all_columns=all_columns)
        others = result.warnings[len(warnings) :]
        result = replace(result, warnings=(*warnings, *notes, *others))
    retired = fields(retired=Kind.BOOLEAN) if all_columns else ()
    columns = (*_RANKING_COLUMNS, *retired, *increase)
    if any(twin_name(twin.id) != twin.id for twin in result.twins):
        columns = (*columns, OWN_NAME)
    if any(twin.corrections for twin in result.twins):
        columns = (*columns, *_CORRECTIONS)
    return await whole_answer(form, result, f"ranking-{path}", columns, result.twins)


def _file_warnings(result: Ranking, path: str, *, all_columns: bool) -> Iterator[str]:
    """Yields what a file cannot say: it has neither `unranked` nor `total`."""
    if unmarked := [twin.id for twin in result.twins if twin.retired and not all_columns]:
        yield f"Retired twins are ranked: {abridge(unmarked)}; all_columns=true marks them."
    yield from unranked.other_kinds_warning(result, path)
    if result.total > len(result.twins):
        yield f"These are the first {len(result.twins):,} of {result.total:,} twins; raise limit."
