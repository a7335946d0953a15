"""Adds the private part of a series to what a read has found in public."""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Final

from twinledger.client.private_series.reading.pages import SeriesPages
from twinledger.client.reading import twin_requests
from twinledger.client.reading.series.filled_hours import hour_of
from twinledger.client.samples import Samples
from twinledger.core.inputs.findings import findings
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.series.gaps import ABSENCES, Gap, merged, refuse_figures, refuse_missing
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.series.corrections import Correction
from twinledger.core.twins.series.range_totals import Totals, combined
from twinledger.system.warning import warn

_WARNINGS_MAX: Final = 5


def warn_of_gaps(twin_id: str, series: str, gaps: Sequence[Gap], *, may_raise: bool = True) -> None:
    """Warns of the first few gaps of an answer."""
    texts = [
        f"{series} of {twin_id}: {replace(gap, is_makers_word=False).sentence}" for gap in gaps
    ]
    if rest := texts[_WARNINGS_MAX:]:
        texts[_WARNINGS_MAX:] = [f"{series} of {twin_id} has {plural(len(rest), 'more gap')}."]
    warn(findings("SERIES_HAS_GAPS", texts, twin=twin_id, name=series), may_raise=may_raise)


def _within(gaps: Iterable[Gap], from_us: int, to_us: int) -> tuple[Gap, ...]:
    return tuple([gap for gap in gaps if gap.from_us < to_us and from_us < gap.to_us])


def _whole_hours(times_us: range) -> tuple[int, int]:
    return hour_of(max(times_us.start, 0)), hour_of(times_us.stop + HOUR_US - 1)


def _sum(public: Totals, parts: Iterable[Totals], gaps: tuple[Gap, ...]) -> Totals:
    whole = public
    if filled := [totals for totals in parts if totals.count or totals.corrections]:
        whole = combined([public, *filled, Totals(public.from_us, public.to_us)])
    return replace(whole, first_version=public.first_version, gaps=gaps)


class PrivatePart:
    """One read. Each method raises SERIES_IS_PRIVATE or SERIES_ERASED if it can read nothing."""

    def __init__(self, pages: SeriesPages, *, must_be_whole: bool) -> None:
        self._pages = pages
        self._names = (pages.twin_id, pages.record.name)
        self._subject = f"{pages.record.name} of {pages.twin_id}"
        self._must_be_whole = must_be_whole

    async def add_samples(self, samples: Samples, times_us: range) -> None:
        """Appends the private samples of a range to its public ones."""
        async for page in self._pages.read(*_whole_hours(times_us), "samples"):
            wanted = [sample for sample in page.samples if sample.time_us in times_us]
            samples.times_us += [sample.time_us for sample in wanted]
            samples.values += [sample.value for sample in wanted]
        samples.gaps = self._gaps_of_list(times_us, has_public=bool(samples))

    async def corrections(self, public: list[Correction], times_us: range) -> list[Correction]:
        """Returns all corrections of a range by hour, each with only its changes in the range."""
        all_corrections = [*public]
        async for page in self._pages.read(*_whole_hours(times_us), "totals"):
            all_corrections += [
                replace(correction, changes=changes)
                for correction in page.corrections
                if (
                    changes := tuple(
                        [change for change in correction.changes if change.time_us in times_us]
                    )
                )
            ]
        self._gaps_of_list(times_us, has_public=bool(public))
        return sorted(
            all_corrections, key=lambda correction: hour_of(correction.changes[0].time_us)
        )

    async def totals(self, public: Totals) -> Totals:
        """Returns the totals of the same range as the public ones."""
        period = public.from_us, public.to_us
        parts = [page.totals async for page in self._pages.read(*period, "totals")]
        gaps = self._gaps_of_figures(range(*period), has_public=bool(public.count))
        return _sum(public, parts, gaps)

    async def by_hour(self, from_us: int, to_us: int) -> Callable[[Totals], Totals]:
        """Returns a function that does what `totals` does, for any part of a range."""
        pages = self._pages.read(from_us, to_us, "hours")
        public = 0
        hours = [hour async for page in pages for hour in page.hours]
        if self._pages.refusal:
            request = twin_requests.totals(*self._names, from_us, to_us)
            public = (await self._pages.calls.reads.totals(request, None))[0].count
        gaps = self._gaps_of_figures(range(from_us, to_us), has_public=bool(public))

        def completed(row: Totals) -> Totals:
            period = row.from_us, row.to_us
            first, end = (
                bisect_left(hours, end_us, key=attrgetter("from_us")) for end_us in period
            )
            return _sum(row, hours[first:end], _within(gaps, *period))

        return completed

    def _gaps_of_list(self, times_us: range, *, has_public: bool) -> tuple[Gap, ...]:
        gaps = self._gaps(times_us, has_public=has_public)
        if self._must_be_whole:
            refuse_missing(gaps, self._subject)
        warn_of_gaps(*self._names, gaps)
        return gaps

    def _gaps_of_figures(self, times_us: range, *, has_public: bool) -> tuple[Gap, ...]:
        gaps = self._gaps(times_us, has_public=has_public)
        if self._must_be_whole:
            refuse_figures(gaps, self._subject)
        warn_of_gaps(*self._names, [gap for gap in gaps if gap.kind not in ABSENCES])
        return gaps

    def _gaps(self, times_us: range, *, has_public: bool) -> tuple[Gap, ...]:
        if self._pages.refusal and not has_public:
            raise self._pages.refusal
        return _within(merged(self._pages.gaps), times_us.start, times_us.stop)
