"""Finds the hours of a series that have samples or corrections, without reading the empty ones.

The search descends from months to days to hours, and only into periods that were ever filled.
Most series keep a schedule, so it first reads the parts that were filled in the periods before.
If their samples add up to those of the whole period, its other parts are proven to be empty.
"""

from bisect import bisect_left
from collections.abc import AsyncGenerator, Callable, Sequence
from operator import attrgetter
from typing import Final

from twinledger.client.reading import twin_requests
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.twins.series.range_totals import Totals, check_range, covering_keys
from twinledger.core.twins.series.rollup import parts_of
from twinledger.core.twins.series.totals import TotalsKey, periods_at
from twinledger.v1.twin_service_pb2 import GetTotalsRequest

STRIDE_US: Final = 10_000 * DAY_US
"""So long a range has fewer periods than one page."""
_PAGE_US: Final = PAGE_SIZE * HOUR_US
_SHORT_US: Final = 8 * DAY_US
"""Proving every hour of so short a range costs about as much as a search."""
_FIRST_BATCH: Final = 3
_BATCH: Final = 100
"""So many periods are divided at once; fewer at first, when the schedule is not known."""
_FEW_STEPS: Final = 31
"""So many steps of a calendar are read one by one, however empty they are."""

ever_filled: Final[Callable[[Totals], int]] = attrgetter("first_version")
"""Also true of a period whose samples were all withdrawn."""


def hour_of(time_us: int) -> int:
    """Returns the first microsecond of a time's hour."""
    return time_us - time_us % HOUR_US


async def filled_hours(
    reads: Reads, twin_id: str, series: str, times_us: range
) -> AsyncGenerator[Totals]:
    """Yields the hours that ever had samples in a range of whole hours, in order."""
    short_us = _PAGE_US if isinstance(reads, PlainReads) else _SHORT_US
    for from_us in range(times_us.start, times_us.stop, STRIDE_US):
        stride_us = range(from_us, min(from_us + STRIDE_US, times_us.stop))
        async for page in _search(reads, twin_id, series, stride_us, short_us):
            for hour in filter(ever_filled, page):
                yield hour


async def _search(
    reads: Reads, twin_id: str, series: str, times_us: range, short_us: int
) -> AsyncGenerator[list[Totals]]:
    """Yields pages of hours that include all filled ones. Up to `short_us` are read at once."""
    if len(times_us) <= short_us:
        yield await _hours(reads, twin_id, series, times_us)
        return
    keys = covering_keys(twin_id, series, times_us.start, times_us.stop, hourly=False)
    if len(keys) == 1:  # the totals of its parts say more, for the same call
        keys = [keys[0]._replace(period=part) for part in parts_of(keys[0].period)]
    periods = await reads.period_totals(keys)
    if not (months := [*filter(ever_filled, periods)]):
        return
    if all(period.count * HOUR_US >= period.to_us - period.from_us for period in periods):
        for start in range(0, len(times_us), _PAGE_US):  # so dense that a search saves nothing
            yield await _hours(reads, twin_id, series, times_us[start:][:_PAGE_US])
        return
    to_days = _Divider(reads, keys[0], DAY_US)
    to_hours = _Divider(reads, keys[0], HOUR_US)
    while months:
        days = await to_days.take(months)
        while days:
            yield await to_hours.take(days)


async def _hours(reads: Reads, twin_id: str, series: str, times_us: range) -> list[Totals]:
    request = twin_requests.totals(twin_id, series, times_us.start, times_us.stop)
    request.hourly = True
    return await reads.totals(request, None)


class _Divider:
    """Divides the months of one series into days, or its days into hours."""

    def __init__(self, reads: Reads, key: TotalsKey, part_us: int) -> None:
        """`key` is any key of the series, and `part_us` the length of a day or an hour."""
        self._reads = reads
        self._key = key
        self._part_us = part_us
        self._usual_us = set[int]()
        """Where the filled parts of the last batch began within their periods."""

    async def take(self, periods: list[Totals]) -> list[Totals]:
        """Removes the first periods from a list, and returns their filled parts, oldest first.

        A period that is no longer than a part is returned as it is.
        """
        size = _BATCH if self._usual_us else _FIRST_BATCH
        short = list[Totals]()
        wholes = list[Totals]()
        while periods and len(wholes) < size:
            period = periods.pop(0)
            (wholes if period.to_us - period.from_us > self._part_us else short).append(period)
        parts = await self._read(wholes, is_usual=True)
        incomplete = [totals for totals in wholes if not _adds_up(totals, parts[totals.from_us])]
        for from_us, others in (await self._read(incomplete, is_usual=False)).items():
            parts[from_us] += others
        self._usual_us = {
            totals.from_us - from_us for from_us, own in parts.items() for totals in own
        }
        short += (totals for own in parts.values() for totals in own)
        return sorted(short, key=attrgetter("from_us"))

    async def _read(self, wholes: Sequence[Totals], *, is_usual: bool) -> dict[int, list[Totals]]:
        """Returns the filled ones among the usual or the other parts, by their period's start."""
        twin_id, series, _ = self._key
        level = -1 if self._part_us == HOUR_US else -2
        starts_us = {
            from_us: whole.from_us
            for whole in wholes
            for from_us in range(whole.from_us, whole.to_us, self._part_us)
            if (from_us - whole.from_us in self._usual_us) == is_usual
        }
        keys = [
            TotalsKey(twin_id, series, periods_at(start_us)[level])
            for start_us in sorted(starts_us)
        ]
        parts: dict[int, list[Totals]] = {totals.from_us: [] for totals in wholes}
        for start in range(0, len(keys), PAGE_SIZE):
            page = await self._reads.period_totals(keys[start : start + PAGE_SIZE])
            for part in filter(ever_filled, page):
                parts[starts_us[part.from_us]].append(part)
        return parts


def _adds_up(whole: Totals, parts: Sequence[Totals]) -> bool:
    """Returns whether `parts` are all the parts of a period that were ever filled.

    A count does not show a part whose samples were withdrawn. And the parts are read later than the
    whole, so a sample that one has gained meanwhile could stand in for that of another.
    """
    is_comparable = not whole.revisions and all(
        totals.last_version <= whole.last_version for totals in parts
    )
    return is_comparable and sum(totals.count for totals in parts) == whole.count


async def every_hour(
    reads: Reads, twin_id: str, series: str, from_us: int, to_us: int
) -> AsyncGenerator[list[Totals]]:
    """Yields the totals of all hours of a range, a page at a time. Raises BAD_REQUEST."""
    check_range(from_us, to_us)
    hours_us = range(from_us, to_us, HOUR_US)
    is_dense = True
    while hours_us:
        # The first page is read hour by hour, as is each after one that was mostly filled.
        size = PAGE_SIZE if is_dense else 10 * PAGE_SIZE
        page_us = hours_us[:size]
        hours_us = hours_us[size:]
        if is_dense:
            page = await _hours(reads, twin_id, series, page_us)
        else:
            filled = {
                totals.from_us: totals
                async for totals in filled_hours(reads, twin_id, series, page_us)
            }
            page = [
                filled.get(hour_us) or Totals(hour_us, hour_us + HOUR_US) for hour_us in page_us
            ]
        is_dense = 2 * sum(totals.count > 0 for totals in page) > len(page)
        yield page


async def every_step(reads: Reads, steps: Sequence[GetTotalsRequest]) -> AsyncGenerator[Totals]:
    """Yields the totals of adjacent ranges of one series, such as the days of a zone."""
    for start in range(0, len(steps), PAGE_SIZE):
        page = steps[start : start + PAGE_SIZE]
        empty_us = await _empty_steps(reads, page)
        for step in page:
            if step.from_us in empty_us:
                yield Totals(step.from_us, step.to_us)
            else:
                yield (await reads.totals(step, None))[0]


async def _empty_steps(reads: Reads, steps: Sequence[GetTotalsRequest]) -> set[int]:
    """Returns the starts of the empty ones among adjacent ranges; none if they may be few."""
    twin_id = steps[0].twin_id
    series = steps[0].series
    times_us = range(steps[0].from_us, steps[-1].to_us)
    if len(steps) <= _FEW_STEPS or len(times_us) > STRIDE_US:
        return set()
    request = twin_requests.totals(twin_id, series, times_us.start, times_us.stop)
    (whole,) = await reads.totals(request, None)
    if whole.count + whole.corrections >= len(steps):
        return set()
    filled_us = [totals.from_us async for totals in filled_hours(reads, twin_id, series, times_us)]
    return {
        step.from_us
        for step in steps
        if bisect_left(filled_us, step.from_us) == bisect_left(filled_us, step.to_us)
    }
