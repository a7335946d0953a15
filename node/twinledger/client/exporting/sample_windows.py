"""Reads all samples of a twin, a window at a time.

A window has the hours of all series, because one update usually adds to several: series by series,
the same history would be read once for each. The order does not depend on where windows end.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from itertools import groupby
from typing import Final

from twinledger.client.connection.failures import cancel_and_wait
from twinledger.client.connection.session import Session
from twinledger.client.exporting.spool import SeriesSpan, SpooledTwin
from twinledger.client.reading import twin_requests
from twinledger.client.reading.series.corrected_hours import SeriesHour
from twinledger.client.reading.series.recorded_samples import samples_of_hours
from twinledger.client.reading.twin_lists import READ_AHEAD
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.samples import Samples
from twinledger.client.wire import PAGE_SIZE
from twinledger.exchange.writers.writer import HourOfSamples
from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.ledger.limits import HOUR_US
from twinledger.twins.series.range_totals import Totals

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
        first = min(each.earliest_us for each in self._series) // HOUR_US
        last = max(each.latest_us for each in self._series) // HOUR_US
        missing = sum(each.samples for each in self._series)
        async for hours in self._filled_hours(self._series, range(first, last + 1)):
            for window in _windows(hours):
                samples = sorted(await self._available(window), key=_hour_and_series)
                missing -= sum(len(each.values) for each in samples)
                yield samples
        if missing < 0 or (missing and not self._pruned_version):
            detail = f"the samples of {self._twin_id} are not as many as its series say"
            raise LedgerError(Code.ANSWER_UNPROVEN, detail)
        self.pruned = missing

    async def _filled_hours(
        self, series: Sequence[SeriesSpan], numbers: range
    ) -> AsyncIterator[_Hours]:
        """Yields the totals of the hours with samples. Halving makes an empty decade one call."""
        hourly = len(numbers) <= min(PAGE_SIZE, max(_TOTALS_MAX // len(series), 1))
        totals = await self._totals(series, numbers, hourly=hourly)
        if hourly:
            yield totals
        elif names := {name for name, _ in totals}:
            filled, middle = [each for each in series if each.name in names], len(numbers) // 2
            for half in (numbers[:middle], numbers[middle:]):
                async for hours in self._filled_hours(filled, half):
                    yield hours

    async def _totals(
        self, series: Sequence[SeriesSpan], numbers: range, *, hourly: bool
    ) -> _Hours:
        """Returns the totals that had samples at the height, of each hour or of the whole range."""
        turns = asyncio.Semaphore(READ_AHEAD)

        async def of_series(span: SeriesSpan) -> list[Totals]:
            start = max(numbers.start, span.earliest_us // HOUR_US)
            stop = min(numbers.stop, span.latest_us // HOUR_US + 1)
            if start >= stop:
                return []
            request = twin_requests.totals(
                self._twin_id, span.name, start * HOUR_US, stop * HOUR_US
            )
            request.hourly = hourly
            async with turns:
                return await self._reads.totals(request, None)

        tasks = [asyncio.create_task(of_series(each)) for each in series]
        try:
            answers = await asyncio.gather(*tasks)
        finally:
            await cancel_and_wait(*tasks)
        return {
            (span.name, each.from_us): each
            for span, answer in zip(series, answers, strict=True)
            for each in answer
            if 0 < each.first_version <= self._version
        }

    async def _available(self, window: _Hours) -> list[HourOfSamples]:
        """Returns those hours of a window whose blocks some node has.

        A node lacks the oldest blocks. So once an hour is gone, so are all that began before it.
        """
        hours = {key: it for key, it in window.items() if it.first_version > self._pruned_version}
        with suppress_codes(Code.PRUNED):
            series, corrected = await samples_of_hours(
                self._session, self._reads, self._twin_id, hours, self._version
            )
            self.corrected += corrected
            return [it for name in series for it in _by_hour(self._twin_id, name, series[name])]
        by_age = sorted(hours.items(), key=lambda item: item[1].first_version)
        if len(by_age) == 1:
            self._pruned_version = by_age[0][1].first_version
            return []
        newer = await self._available(dict(by_age[len(by_age) // 2 :]))
        return newer + await self._available(dict(by_age[: len(by_age) // 2]))


def _windows(hours: _Hours) -> Iterator[_Hours]:
    window: dict[SeriesHour, Totals] = {}
    count = 0
    for key in sorted(hours, key=lambda each: each[::-1]):
        if window and count + hours[key].count > WINDOW_SAMPLES_MAX:
            yield window
            window, count = {}, 0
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
