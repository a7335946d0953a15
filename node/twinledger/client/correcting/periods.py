"""Finds the samples of a period, so that all of them can be withdrawn."""

from contextlib import aclosing
from typing import Final

from twinledger.client.correcting.corrector import SeriesCorrector, Wanted
from twinledger.client.correcting.hours import SeriesHours
from twinledger.client.reading.series.filled_hours import filled_hours, hour_of
from twinledger.client.samples import Samples
from twinledger.client.series_reads import SeriesReader
from twinledger.client.wire import Value
from twinledger.core.inputs.times import microseconds
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.series.gaps import GapKind
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.system.arguments.forms import Time

_HIDING: Final = {
    GapKind.PRIVATE: Code.SERIES_IS_PRIVATE,
    GapKind.MISSING: Code.CONTENT_UNAVAILABLE,
}
"""The gaps whose samples would still count."""


async def withdrawals(
    corrector: SeriesCorrector, time: Time, until: Time | None, old: Value
) -> list[Wanted]:
    """Returns the changes for the arguments of `Twins.withdraw`."""
    wanted = Wanted.of(time, old, withdrawn=True)
    if until is None:
        return [wanted]
    if old is not None:
        raise LedgerError(Code.BAD_REQUEST, "give either until or old")
    return await _of_period(corrector, microseconds(time), microseconds(until))


async def _of_period(corrector: SeriesCorrector, from_us: int, to_us: int) -> list[Wanted]:
    """Returns a withdrawal for each sample from one time until before another.

    Raises:
        LedgerError: BAD_REQUEST, SAMPLE_NOT_FOUND, SAMPLES_NEEDED, or an error of reading them.
    """
    if to_us <= from_us:
        raise LedgerError(Code.BAD_REQUEST, "the period ends before it begins")
    query = corrector.session, corrector.reads, corrector.twin_id, corrector.series
    subject = f"{corrector.series} of {corrector.twin_id}"
    start = Timestamp(from_us)
    try:
        reader = SeriesReader(*query, must_exist=True)
        samples = await reader.samples(start, Timestamp(to_us))
        pairs = [*zip(samples.times_us, samples.values, strict=True)]
    except LedgerError as error:
        twin = await corrector.reads.complete_twin(corrector.twin_id, corrector.timeout_seconds)
        is_private = any(series.name == corrector.series for series in twin.private_series)
        if error.code is not Code.PRUNED or is_private:
            raise
        hours = SeriesHours(*query, corrector.copy or Samples())
        pairs = []
        times_us = range(hour_of(from_us), hour_of(to_us - 1) + HOUR_US)
        async with aclosing(filled_hours(*query[1:], times_us)) as filled:
            async for totals in filled:
                own = (await hours.read(totals.from_us)).samples
                pairs += zip(own.times_us, own.values, strict=True)
    else:
        for gap in (gap for gap in samples.gaps if gap.kind in _HIDING):
            raise LedgerError(_HIDING[gap.kind], f"{subject}: {gap}".removesuffix("."))
    pairs = [(time_us, value) for time_us, value in pairs if from_us <= time_us < to_us]
    if not pairs:
        period = f"from {start.isoformat()} until {Timestamp(to_us).isoformat()}"
        raise LedgerError(Code.SAMPLE_NOT_FOUND, f"{subject} has no sample {period}")
    return [Wanted(SampleChange(time_us, value, None, True)) for time_us, value in pairs]
