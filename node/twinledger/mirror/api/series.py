"""Routes for values over time: samples, buckets, totals and rankings."""

from operator import attrgetter
from typing import Annotated, Final

from fastapi import APIRouter, Path, Query, Response

from twinledger.client.typed_times import hour_bound
from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.api.answering import ProofOptions, describe
from twinledger.mirror.api.asking import (
    FILTERS,
    Asker,
    At,
    FilteringAsker,
    From,
    To,
    TwinId,
    ValuePath,
)
from twinledger.mirror.api.exporting import Format, ListOptions, whole_answer
from twinledger.mirror.api.tables import Column, Kind, fields, time_columns
from twinledger.mirror.proofs import proving
from twinledger.mirror.reading import ranking, samples
from twinledger.mirror.reading.answers import Chart, Page, Ranking, Sample
from twinledger.mirror.reading.filters import time_of
from twinledger.mirror.reading.ranking import Statistic
from twinledger.mirror.reading.samples import SeriesTotals
from twinledger.proofs.checking.totals import totals_in
from twinledger.twins.range_totals import combined

router: Final = APIRouter(tags=["Series"])

_SAMPLE_COLUMNS: Final = (
    *time_columns("time", attrgetter("time_us")),
    *fields(value=Kind.VALUE, version=Kind.INTEGER),
    Column("authors", Kind.TEXT, lambda sample: " ".join(sample.authors)),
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


@router.get("/twins/{twin}/samples/{path:path}", **describe(Page[Sample] | Chart, files=True))
async def list_samples(
    asker: Asker,
    options: ListOptions,
    twin: TwinId,
    path: ValuePath,
    start: From = None,
    to: To = None,
    every: Annotated[
        str | None,
        Query(
            description="Send count, min, max, sum and mean for buckets of this length instead,"
            " such as `30s`, `5m`, `1h` or `1d`. They come in one answer, without pages."
        ),
    ] = None,
    at: At = None,
) -> Response:
    """Returns the samples of a series, or the values that a property has had, by time."""
    period, stem = {"from_us": time_of("from", start), "to_us": time_of("to", to)}, f"{twin}-{path}"
    if every is None:
        columns = _SAMPLE_COLUMNS
        return await options.answer(asker, stem, columns, samples.page, twin, path, at=at, **period)
    if options.limit or options.after:
        raise LedgerError(Code.BAD_REQUEST, "buckets have no pages: leave out limit and after")
    every_us = samples.parse_every(every)
    chart = await asker.ask(samples.chart, twin, path, at=at, every_us=every_us, **period)
    return await whole_answer(options.form, chart, stem, _BUCKET_COLUMNS, chart.buckets)


@router.get("/twins/{twin}/totals/{series:path}", **describe(SeriesTotals, proof=True))
async def get_totals(
    asker: Asker,
    options: ProofOptions,
    twin: TwinId,
    series: Annotated[str, Path(description="The name of a series.", examples=["flow"])],
    start: Annotated[
        str,
        Query(
            alias="from",
            description="A full hour of UTC. With `now-2h` the range grows to whole hours.",
            examples=["2027-03-01"],
        ),
    ],
    to: Annotated[
        str, Query(description="A later one, excluded.", examples=["2027-03-02"])
    ] = "now",
    hourly: Annotated[
        bool, Query(description="List every hour, so that samples can be checked against a proof.")
    ] = False,
) -> Response:
    """Returns count, minimum, maximum, sum and mean of a series over whole hours."""
    from_us = hour_bound(start, time_of("from", start) or 0, is_end=False)
    question = (twin, series, from_us, hour_bound(to, time_of("to", to) or 0, is_end=True))
    if not options.wanted:
        return await options.proven(await asker.ask(samples.totals, *question, hourly), twin, None)
    # The answer is taken from the proof, which agrees with the tables, so both are of one height.
    proof = await proving.prove_totals(asker.mirror, asker.identity, *question, hourly=hourly)
    proven = totals_in(proof.proven.disclosed)
    periods, height = tuple(proven.periods if proven else ()), proof.proven.claim.header.height
    totals = SeriesTotals(twin, series, combined(periods), periods, height)
    return await options.proven(totals, f"{twin}-{series}-totals", proof)


@router.get("/ranking/{path:path}", **describe(Ranking, files=True), openapi_extra=FILTERS)
async def rank_twins(
    asker: FilteringAsker,
    path: ValuePath,
    start: From = None,
    to: To = None,
    by: Annotated[Statistic, Query(description="The figure to rank by.")] = Statistic.MEAN,
    ascending: Annotated[bool, Query(description="Put the least first.")] = False,
    limit: Annotated[int, Query(ge=1, description="The most twins.")] = 20,
    form: Format = "json",
    at: At = None,
) -> Response:
    """Returns the twins with the greatest figure in a period, and who reported their values."""
    result = await asker.ask(
        ranking.rank,
        path,
        asker.where,
        at=at,
        from_us=time_of("from", start),
        to_us=time_of("to", to),
        by=by,
        ascending=ascending,
        limit=limit,
    )
    return await whole_answer(form, result, f"ranking-{path}", _RANKING_COLUMNS, result.twins)
