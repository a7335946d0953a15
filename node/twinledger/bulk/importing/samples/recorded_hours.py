"""Finds the samples that the ledger has in the hours of an import.

The ledger has a proven digest of each hour. If that is the digest of the file's first samples, as
after an earlier or interrupted import, no sample needs to be fetched, and pruning does no harm.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, Final, TypeAlias

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.lookups import as_complete_twin
from twinledger.bulk.importing.spool import Hour
from twinledger.bulk.importing.staging import (
    StagedSeries,
)
from twinledger.client.connection.session import Session
from twinledger.client.reading import twin_requests
from twinledger.client.reading.series.corrected_hours import (
    FormerSamples,
    corrections_of_hours,
    hour_key,
)
from twinledger.client.reading.series.filled_hours import hour_of
from twinledger.client.reading.series.recorded_samples import samples_of_hours
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.twins.series.range_totals import Totals
from twinledger.core.twins.series.totals import chain_samples

Recorded: TypeAlias = Sequence[tuple[int, Any]]

_WINDOW_SAMPLES: Final = 100_000
"""The approximate number of samples that are compared at a time."""


class RecordedHours:
    """Reads the ledger's side of the series of an import."""

    def __init__(
        self, comparison: Comparison, session: Session, reads: Reads, has_corrections: bool
    ) -> None:
        """`has_corrections` says whether the ledger's protocol has them."""
        self._comparison = comparison
        self._session = session
        self._reads = reads
        self._has_corrections = has_corrections

    async def samples(
        self, series: StagedSeries, hours: list[Hour], totals: dict[int, Totals]
    ) -> dict[int, Recorded | None]:
        """Returns the samples by the start of their hour; None for one whose blocks are pruned."""
        totals = {start: hour for start, hour in totals.items() if hour.count}
        recorded: dict[int, Recorded | None] = {}
        for hour in hours:
            if (known := totals.get(start_of(hour))) and known.count <= len(hour.lines):
                times_us = hour.times_us[: known.count]
                values = hour.values[: known.count]
                if chain_samples(ZERO_HASH, times_us, values) == known.digest:
                    recorded[known.from_us] = [*zip(times_us, values, strict=True)]
        differing = [
            start_us
            for start_us in map(start_of, hours)
            if start_us in totals and start_us not in recorded
        ]
        return recorded | await self._fetched(series, differing, totals)

    async def former(self, series: StagedSeries, totals: dict[int, Totals]) -> FormerSamples:
        """Returns the samples that corrections have taken out of the hours in `totals`."""
        hours = {(series.path, start): hour for start, hour in totals.items() if hour.revisions}
        corrections = await corrections_of_hours(self._reads, series.twin_id, hours)
        return self._comparison.staging.former(chain.from_iterable(corrections.values()))

    async def totals(self, series: StagedSeries, hours: list[Hour]) -> dict[int, Totals]:
        """Returns the totals of the hours in a window that ever had samples in the ledger."""
        twin = as_complete_twin(self._comparison.existing.get(series.twin_id))
        if twin is None or not hours:
            return {}
        from_us = start_of(hours[0])
        to_us = start_of(hours[-1]) + HOUR_US
        spans = [
            (stored.earliest_us, stored.latest_us)
            for stored in twin.series
            if stored.name == series.path
        ]
        request = twin_requests.totals(series.twin_id, series.path, from_us, to_us)
        # A series that this identity may not read is not listed. Asking then fails, as it should.
        if not twin.partial and not any(first < to_us and last >= from_us for first, last in spans):
            if not self._has_corrections:
                return {}
            # It may have had samples here. A range has fewer periods than a dense window has hours.
            is_dense = to_us - from_us <= len(hours) * DAY_US
            if is_dense and not (await self._reads.totals(request, None))[0].corrections:
                return {}
        keys = [hour_key(series.twin_id, series.path, start_of(hour)) for hour in hours]
        return {
            hour.from_us: hour
            for hour in await self._reads.period_totals(keys)
            if hour.first_version
        }

    async def _fetched(
        self, series: StagedSeries, starts: list[int], totals: dict[int, Totals]
    ) -> dict[int, Recorded | None]:
        """Returns the recorded samples of the hours at `starts`; None where blocks are pruned."""
        if not starts:
            return {}
        hours = {(series.path, start): totals[start] for start in starts}
        if len(starts) == 1 or sum(hour.count for hour in hours.values()) <= _WINDOW_SAMPLES:
            try:
                samples, _ = await samples_of_hours(
                    self._session, self._reads, series.twin_id, hours, INT_MAX
                )
            except LedgerError as error:
                if error.code is not Code.PRUNED:
                    raise
                if len(starts) == 1:
                    return {starts[0]: None}
            else:
                by_hour = defaultdict[int, list[tuple[int, Any]]](list)
                for sample in samples[series.path]:
                    by_hour[hour_of(sample[0])].append(sample)
                return {start: by_hour[start] for start in starts}
        earlier = await self._fetched(series, starts[: len(starts) // 2], totals)
        return earlier | await self._fetched(series, starts[len(starts) // 2 :], totals)


def start_of(hour: Hour) -> int:
    """Returns the time at which an hour begins."""
    return hour_of(hour.times_us[0])


def windows(hours: Iterable[Hour]) -> Iterator[list[Hour]]:
    """Groups hours so that one call returns the totals of each group."""
    window: list[Hour] = []
    count = 0
    for hour in hours:
        if len(window) == PAGE_SIZE or count >= _WINDOW_SAMPLES:
            yield window
            window = []
            count = 0
        window.append(hour)
        count += len(hour.lines)
    if window:
        yield window
