"""Reads all samples of a twin, a window at a time.

A window has the hours of all series, because one update usually adds to several: series by series,
the same history would be read once for each. The order does not depend on where windows end.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from itertools import groupby
from typing import Final

from twinledger.bulk.exporting.spool import SpooledTwin
from twinledger.bulk.writers.writer import HourOfSamples
from twinledger.client.connection.session import Session
from twinledger.client.reading import twin_requests
from twinledger.client.reading.series.corrected_hours import SeriesHour
from twinledger.client.reading.series.filled_hours import filled_hours
from twinledger.client.reading.series.recorded_samples import samples_of_hours
from twinledger.client.reading.twin_lists import READ_AHEAD
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.samples import Samples
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.twins.series.range_totals import Totals
from twinledger.system.rpc import cancel_and_wait

WINDOW_SAMPLES_MAX: Final = 100_000
"""An hour of one series is sorted and checked as a whole, so it alone may have more."""
_TOTALS_MAX: Final = 20_000
"""The most hours, of all series together, whose totals are in memory."""

_Hours = Mapping[SeriesHour, Totals]


class SampleWindows:
    """The samples of one twin, up to its version at the export's height.

    Attributes:
        pruned: How many of them no node has, once `read` has ended.
        corrected: How many samples of their hours were replaced or withdrawn; likewise.
    """

    def __init__(self, session: Session, reads: Reads, entry: SpooledTwin) -> None:
        self._session = session
        self._reads = reads
        self._twin_id = entry.twin.id
        self._version = entry.version
        self._series = entry.series
        self._pruned_version = 0
        """The newest version that begins an hour which is gone."""
        self.pruned: int = 0
        self.corrected: int = 0

    async def read(self) -> AsyncIterator[list[HourOfSamples]]:
        """Yields the windows, each ordered by hour and series.

        Raises:
            LedgerError: ANSWER_UNPROVEN if the samples are not as many as the twin says.
        """
        first = min(series.earliest_us for series in self._series) // HOUR_US
        last = max(series.latest_us for series in self._series) // HOUR_US
        missing = sum(series.samples for series in self._series)
        async for hours in self._filled_hours(range(first, last + 1)):
            for window in _windows(hours):
                samples = sorted(await self._available(window), key=_hour_and_series)
                missing -= sum(len(of_samples.values) for of_samples in samples)
                yield samples
        if missing < 0 or (missing and not self._pruned_version):
            detail = f"the samples of {self._twin_id} are not as many as its series say"
            raise LedgerError(Code.ANSWER_UNPROVEN, detail)
        self.pruned = missing

    async def _filled_hours(self, numbers: range) -> AsyncIterator[_Hours]:
        """Yields the totals of the hours that had samples at the height, as many as fit at once."""
        most = len(numbers) * len(self._series)
        if most > _TOTALS_MAX:
            most = sum((await self._of_each(self._hours_at_most, numbers)).values())
        if most > _TOTALS_MAX and len(numbers) > 1:
            for half in (numbers[: len(numbers) // 2], numbers[len(numbers) // 2 :]):
                async for hours in self._filled_hours(half):
                    yield hours
        elif most:
            totals = await self._of_each(self._hours, numbers)
            yield {(name, hour.from_us): hour for name, own in totals.items() for hour in own}

    async def _hours_at_most(self, series: str, times_us: range) -> int:
        request = twin_requests.totals(self._twin_id, series, times_us.start, times_us.stop)
        (totals,) = await self._reads.totals(request, None)
        return min(totals.count + totals.corrections, len(times_us) // HOUR_US)

    async def _hours(self, series: str, times_us: range) -> list[Totals]:
        hours = filled_hours(self._reads, self._twin_id, series, times_us)
        return [totals async for totals in hours if totals.first_version <= self._version]

    async def _of_each[Result](
        self, read: Callable[[str, range], Awaitable[Result]], numbers: range
    ) -> dict[str, Result]:
        """Calls `read` for each series that meets the hours `numbers`, and returns the results."""
        turns = asyncio.Semaphore(READ_AHEAD)
        tasks = dict[str, asyncio.Task[Result]]()

        async def in_turn(series: str, times_us: range) -> Result:
            async with turns:
                return await read(series, times_us)

        for span in self._series:
            start = max(numbers.start, span.earliest_us // HOUR_US)
            stop = min(numbers.stop, span.latest_us // HOUR_US + 1)
            if times_us := range(start * HOUR_US, stop * HOUR_US):
                tasks[span.name] = asyncio.create_task(in_turn(span.name, times_us))
        try:
            return dict(zip(tasks, await asyncio.gather(*tasks.values()), strict=True))
        finally:
            await cancel_and_wait(*tasks.values())

    async def _available(self, window: _Hours) -> list[HourOfSamples]:
        """Returns those hours of a window whose blocks some node has.

        A node lacks the oldest blocks. So once an hour is gone, so are all that began before it.
        """
        hours = {
            key: totals
            for key, totals in window.items()
            if totals.first_version > self._pruned_version
        }
        with suppress_codes(Code.PRUNED):
            series, corrected = await samples_of_hours(
                self._session, self._reads, self._twin_id, hours, self._version
            )
            self.corrected += corrected
            return [
                samples
                for name in series
                for samples in _by_hour(self._twin_id, name, series[name])
            ]
        by_age = sorted(hours.items(), key=lambda item: item[1].first_version)
        if len(by_age) == 1:
            self._pruned_version = by_age[0][1].first_version
            return []
        newer = await self._available(dict(by_age[len(by_age) // 2 :]))
        return newer + await self._available(dict(by_age[: len(by_age) // 2]))


def _windows(hours: _Hours) -> Iterator[_Hours]:
    window: dict[SeriesHour, Totals] = {}
    count = 0
    for key in sorted(hours, key=lambda key: key[::-1]):
        if window and count + hours[key].count > WINDOW_SAMPLES_MAX:
            yield window
            window = {}
            count = 0
        window[key] = hours[key]
        count += hours[key].count
    if window:
        yield window


def _by_hour(twin_id: str, series: str, samples: Samples) -> Iterator[HourOfSamples]:
    times_us, values = samples.times_us, samples.values
    order = sorted(range(len(times_us)), key=times_us.__getitem__)  # equal times keep their order
    for _, group in groupby(order, lambda index: times_us[index] // HOUR_US):
        indexes = [*group]
        yield HourOfSamples(
            twin_id, series, [times_us[i] for i in indexes], [values[i] for i in indexes]
        )


def _hour_and_series(samples: HourOfSamples) -> tuple[int, str]:
    return samples.times_us[0] // HOUR_US, samples.series
