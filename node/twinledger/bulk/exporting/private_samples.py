"""Writes the private samples of a twin that this identity may read, and counts what it lacks."""

from collections.abc import Iterator, Mapping
from functools import partial
from itertools import groupby
from operator import itemgetter
from typing import Final

from twinledger.bulk.archive.manifest import Omission, Source
from twinledger.bulk.exporting.private_content import undecided
from twinledger.bulk.exporting.spool import SpooledTwin
from twinledger.bulk.writers.writer import HourOfSamples, Writer
from twinledger.client.private_series.reading.holder_calls import HolderCalls
from twinledger.client.private_series.reading.pages import SeriesPages
from twinledger.client.reading.series.filled_hours import hour_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.checking.several_series import SERIES_MAX, SeveralSeries
from twinledger.core.proofs.series.gaps import GapKind, refuse_missing
from twinledger.core.twins.private.bindings import PrivateSeries

_OMISSIONS: Final = {
    GapKind.PRIVATE: Omission.OTHERS_SAMPLES,
    GapKind.ERASED: Omission.ERASED_SAMPLES,
    GapKind.EXPIRED: Omission.ERASED_SAMPLES,
}


async def write_private_samples(
    calls: HolderCalls, entry: SpooledTwin, writer: Writer, *, may_write: bool, is_partial: bool
) -> None:
    """Reads at the export's height for as long as nodes keep it, and then at the newest.

    Without `may_write`, the first sample raises `undecided`. Unless the export `is_partial`, a
    missing segment raises ANSWER_INCOMPLETE.
    """
    records = sorted(entry.private, key=lambda series: series.number)
    omissions = set[Omission]()
    to_us = end_of(writer.source)
    retention = partial(_keep_days, {record.name: record for record in records})
    for start in range(0, len(records), SERIES_MAX):
        first, *others = records[start : start + SERIES_MAX]
        pages = SeriesPages(calls, entry.twin.id, first, writer.source.height)
        while pages.reached_us < to_us:
            try:
                async for page in pages.read_with(others, pages.reached_us, to_us):
                    if not may_write:
                        _refuse_samples(entry.twin.id, page)
                    for days, hours in groupby(_hours(entry.twin.id, page), retention):
                        writer.write_samples(hours, is_private=True, keep_days=days)
                    changes = sum(len(hour.corrections) for _, hour in page.hours)
                    writer.left_out[Omission.CORRECTED_VALUES] += changes
            except LedgerError as error:
                if error.code is not Code.PRUNED or pages.height is None:
                    raise
                pages.height = None
                omissions.add(Omission.LATER_SAMPLES)
        if not is_partial:
            refuse_missing(pages.gaps, entry.twin.id)
        omissions.update(_OMISSIONS.get(gap.kind, Omission.FAULTY_SAMPLES) for gap in pages.gaps)
    writer.left_out.update(omissions)


def _refuse_samples(twin_id: str, page: SeveralSeries) -> None:
    if (hour := next(_hours(twin_id, page), None)) is not None:
        raise undecided(f"the series {hour.series}", twin_id)


def end_of(source: Source) -> int:
    """Returns a full hour that lies after every sample of an export."""
    return hour_of(source.block_time_us) + 2 * HOUR_US


def _keep_days(records: Mapping[str, PrivateSeries], hour: HourOfSamples) -> int:
    """Returns the shortest retention of the periods that the samples of `hour` touch."""
    _, name, times_us, _ = hour
    limited = (
        binding for binding in records[name].bindings if binding.keep_days and not binding.erased
    )
    touched = (
        binding
        for binding in limited
        if binding.from_us <= times_us[-1] and times_us[0] < binding.to_us
    )
    return min((binding.keep_days for binding in touched), default=0)


def _hours(twin_id: str, page: SeveralSeries) -> Iterator[HourOfSamples]:
    filled = (hour for hour in page.hours if hour[1].values)
    for (name, _), alike in groupby(
        filled, lambda update: (update[0], hour_of(update[1].times_us[0]))
    ):
        pairs = (pair for _, hour in alike for pair in zip(hour.times_us, hour.values, strict=True))
        times_us, values = zip(*sorted(pairs, key=itemgetter(0)), strict=True)
        yield HourOfSamples(twin_id, name, times_us, values)
