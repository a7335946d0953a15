"""Chooses the totals of a series, its corrections, and the samples of a sparse one.

Totals come from the newest state, so that later corrections count. An empty period costs as much as
a full one, so only those with samples are divided.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, func, select

from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.wording.phrases import moment, name, plural
from twinledger.core.twins.series.corrections import correction_key
from twinledger.core.twins.series.range_totals import PERIODS_MAX
from twinledger.core.twins.series.totals import CALENDAR_END_US, Period, TotalsKey, periods_at
from twinledger.mirror.cases import readable
from twinledger.mirror.cases.draft import Draft, Piece, Queue
from twinledger.mirror.cases.events import AllowedExtras, update_queue
from twinledger.mirror.cases.scope import LARGER, LISTED_MAX, Scope
from twinledger.mirror.reading.sql.old_samples import (
    Need,
    Take,
)

SPARSE_MAX: Final = 20
"""A series with at most this many samples in the period is shown sample by sample."""

_MONTH, _DAY, _HOUR = range(3)
"""The positions in `periods_at`."""
_LAST_US: Final = CALENDAR_END_US - HOUR_US
_PERIOD_BYTES_MIN: Final = 150


class _Range(NamedTuple):
    from_us: int
    to_us: int


class SeriesTotals:
    """One series in a draft."""

    def __init__(self, scope: Scope, draft: Draft, series: str) -> None:
        self._scope = scope
        self._draft = draft
        self._series = series
        self._periods: Sequence[Period] = ()
        self._piece: Piece = {}
        self._is_cut = False
        self._totals = readable.totals(scope.view, scope.twin_id, series).c
        from_us, to_us = (
            max(0, min(time_us, _LAST_US)) for time_us in (scope.from_us, scope.to_us)
        )
        hours = _Range(from_us - from_us % HOUR_US, to_us + -to_us % HOUR_US)
        first_us, last_us = self._filled(hours)
        self._is_empty = first_us is None
        if first_us is None or last_us is None:  # an open range then has one hour
            first_us = last_us = hours.from_us if scope.request.from_us else hours.to_us - HOUR_US
        self._sampled = _Range(first_us, last_us + HOUR_US)
        self._asked = _Range(
            first_us if scope.request.from_us is None else hours.from_us,
            self._sampled.to_us if scope.request.to_us is None else hours.to_us,
        )
        self._corrections = self._correction_queue()
        self._samples = self._sample_queue()

    def add_coarsely(self, bytes_max: int) -> None:
        """Adds the fewest periods, the corrections, and the samples of a sparse series."""
        draft = self._draft
        floor = self._draft.room - bytes_max
        ranges = (self._widened(span, _MONTH) for span in (self._asked, self._sampled))
        if not self._is_empty or self._is_in_calendar():
            self._choose([(span, _MONTH) for span in ranges], bytes_max * 3 // 4)
        self._corrections.fill(draft, draft.room - floor)
        if self._has_all_corrections:
            self._samples.fill(draft, draft.room - floor)

    def add_rest(self) -> None:
        """Adds the corrections and samples for which there was no room at first."""
        self._corrections.fill(self._draft, self._draft.room)
        if self._has_all_corrections:
            self._samples.fill(self._draft, self._draft.room)

    @property
    def _has_all_corrections(self) -> bool:
        """Without them, a single sample might pass for what it no longer is."""
        return len(self._corrections.added) == self._corrections.total

    @property
    def is_chart(self) -> bool:
        """Whether shorter periods would show more."""
        return not self._is_empty and not 0 < len(self._samples.added) == self._samples.total

    def refine(self, bytes_max: int) -> None:
        """Replaces the periods by the shortest that fit."""
        room = self._draft.room
        self._draft.remove_values(self._piece)
        asked, sampled = self._asked, self._sampled
        plans = [(asked, _HOUR), (asked, _DAY), (sampled, _HOUR), (sampled, _DAY)]
        plans += [(asked, _MONTH), (sampled, _MONTH)]
        choices = [(variant, unit) for own, unit in plans for variant in self._variants(own, unit)]
        self._choose(choices, bytes_max + self._draft.room - room)
        if self._periods and not self._is_cut:
            self._divide(floor=room - bytes_max)

    def _divide(self, floor: int) -> None:
        """Spends the rest of the room on dividing the months and days whose values vary most."""
        draft = self._draft
        newest = self._scope.newest
        row = self._totals
        query = select(row.period, row.from_us, row.min, row.max).where(
            row.period != "hour",
            row.min < row.max,
            row.from_us >= self._periods[0].from_us,
            row.from_us < self._periods[-1].to_us,
        )
        spreads = {
            periods_at(from_us)[_MONTH if unit == "month" else _DAY]: greatest - least
            for unit, from_us, least, greatest in self._scope.view.rows(query)
        }
        while varied := [period for period in self._periods if period in spreads]:
            whole = max(varied, key=spreads.__getitem__)
            unit = periods_at(whole.from_us).index(whole) + 1
            shorter = [*self._cover(_Range(whole.from_us, whole.to_us), unit)]
            periods = sorted(
                {*self._periods, *shorter} - {whole}, key=lambda period: period.from_us
            )
            keys = sorted(self._key(period).encode() for period in shorter)
            if len(periods) > PERIODS_MAX or not draft.add(
                draft.values(newest, keys), draft.room - floor
            ):
                return
            draft.remove_values(draft.values(newest, [self._key(whole).encode()]))
            self._periods = periods

    def _variants(self, own: _Range, unit: int) -> Iterator[_Range]:
        """Yields a range that is widened only at an open end, and then at both."""
        request = self._scope.request
        wide = self._widened(own, unit)
        from_us = wide.from_us if request.from_us is None else own.from_us
        yield _Range(from_us, wide.to_us if request.to_us is None else own.to_us)
        yield wide

    def _choose(self, choices: Sequence[tuple[_Range, int]], bytes_max: int) -> None:
        """Adds the first choice that fits, or else the newest periods of the last."""
        bytes_max = min(bytes_max, self._draft.room)
        count_max = min(PERIODS_MAX, max(bytes_max, 0) // _PERIOD_BYTES_MIN)
        for own, unit in dict.fromkeys(choices):
            periods = [*islice(self._cover(own, unit), count_max + 1)]
            if len(periods) <= count_max and self._take(periods, bytes_max) == len(periods):
                self._is_cut = False
                break
        else:
            self._take([*self._cover(*choices[-1])][-PERIODS_MAX:], bytes_max)
            self._is_cut = True
        self._draft.insist(self._piece)

    def _take(self, periods: Sequence[Period], bytes_max: int) -> int:
        """Keeps the newest of `periods` that fit, and returns their number."""
        draft = self._draft
        piece = Piece()
        count = 0
        for period in reversed(periods):
            more = draft.values(self._scope.newest, [self._key(period).encode()])
            bytes_max -= draft.cost(
                {slot: record for slot, record in more.items() if slot not in piece}
            )
            if bytes_max < 0:
                break
            piece |= more
            count += 1
        self._piece, self._periods = piece, periods[len(periods) - count :]
        return count

    def _cover(self, own: _Range, unit: int) -> Iterator[Period]:
        """Yields the periods of a range. Those with samples are no longer than the unit."""
        time_us = own.from_us
        while time_us < own.to_us:
            period = next(
                period
                for position, period in enumerate(periods_at(time_us))
                if period.from_us == time_us
                and period.to_us <= own.to_us
                and (position >= unit or not self._has_totals(period))
            )
            yield period
            time_us = period.to_us

    def _widened(self, own: _Range, unit: int) -> _Range:
        """Returns a range rounded outwards to a unit, as far as that takes in no further sample."""
        starts = (period.from_us for period in periods_at(own.from_us)[unit:])
        ends = (period.to_us for period in periods_at(own.to_us - 1)[unit:])
        return _Range(
            next(start for start in starts if self._filled(_Range(start, own.from_us))[0] is None),
            next(end for end in ends if self._filled(_Range(own.to_us, end))[0] is None),
        )

    def _filled(self, own: _Range) -> tuple[int | None, int | None]:
        """Returns the first and the last hour of a range that ever had a sample."""
        hour_us = self._totals.from_us
        query = select(hour_us).where(self._totals.period == "hour").limit(1)
        query = query.where(hour_us >= own.from_us, hour_us < own.to_us)
        orders = (hour_us.asc(), hour_us.desc())
        first_us, last_us = (self._scope.view.scalar(query.order_by(order)) for order in orders)
        return first_us, last_us

    def _has_totals(self, period: Period) -> bool:
        return readable.has_totals(self._scope.view, self._key(period))

    def _is_in_calendar(self) -> bool:
        return 0 <= self._sampled.from_us < _LAST_US - HOUR_US

    def _key(self, period: Period) -> TotalsKey:
        return TotalsKey(self._scope.twin_id, self._series, period)

    def _correction_queue(self) -> Queue[Row[Any]]:
        scope = self._scope
        row = readable.corrections(scope.view, scope.twin_id, self._series).c
        correction = (row.hour_us, row.revision, row.authors, row.height)
        query = (
            select(*correction, func.max(row.time_us).label("last_us"))
            .where(row.hour_us >= self._sampled.from_us, row.hour_us < self._sampled.to_us)
            .where(row.height <= scope.newest)
            .group_by(*correction)
        )
        total = scope.view.scalar(select(func.count()).select_from(query.subquery()))
        rows = scope.view.rows(query.order_by(row.hour_us.desc(), row.revision).limit(LISTED_MAX))

        def piece_of(row: Row[Any]) -> Piece | str | None:
            if row.last_us >= scope.to_us:
                return "it has a sample from after the period"
            if not self._periods or row.hour_us < self._periods[0].from_us:
                return None
            key = correction_key(self._key(periods_at(row.hour_us)[_HOUR]), row.revision)
            return self._draft.values(scope.newest, [key])

        return Queue(rows, piece_of, total)

    def _sample_queue(self) -> Queue[Row[Any]]:
        """Returns the versions that recorded the samples of a sparse series, the newest first."""
        scope = self._scope
        period = (self._scope.from_us, self._scope.to_us)
        need = Need(scope.twin_id, period, Take.LAST, SPARSE_MAX + 1, height=scope.newest)
        row = readable.samples(scope.view, scope.twin_id, self._series, need).c
        query = select(row.version).where(
            row.time_us >= scope.from_us, row.time_us < scope.to_us, row.height <= scope.newest
        )
        rows = scope.view.rows(query.order_by(row.time_us.desc()).limit(SPARSE_MAX + 1))
        versions = [*dict.fromkeys(rows)] if len(rows) <= SPARSE_MAX else []
        return update_queue(scope, self._draft, versions, AllowedExtras.CHOSEN)

    def choices(self) -> Iterator[str]:
        """Yields a sentence if the totals or their corrections reach beyond the period."""
        added = self._corrections.added
        if any(self._scope.names_later_owner(row.authors, row.height) for row in added):
            yield f"A later owner corrected {name(self._series)}, so the file names that company."
        if not self._periods:
            return
        scope = self._scope
        from_us = self._periods[0].from_us
        to_us = self._periods[-1].to_us
        if from_us < scope.from_us or to_us > scope.to_us:
            extra = "That takes in no further sample."
            if self._has_samples(from_us, scope.from_us) or self._has_samples(scope.to_us, to_us):
                extra = "That takes in samples from outside the period, in its first or last hour."
            yield (
                f"The totals of {name(self._series)} are widened to whole hours, days or months:"
                f" from {moment(from_us)} to {moment(to_us)}. {extra}"
            )

    def _has_samples(self, from_us: int, to_us: int) -> bool:
        need = Need(self._scope.twin_id, (from_us, to_us), Take.ANY)
        row = readable.samples(self._scope.view, self._scope.twin_id, self._series, need).c
        query = select(row.version).where(row.time_us >= from_us, row.time_us < to_us)
        return self._scope.view.row(query.limit(1)) is not None

    def omissions(self) -> Iterator[str]:
        """Yields a sentence for each thing that is missing."""
        series = name(self._series)
        periods = self._periods
        if self._is_empty:
            yield f"{series}: {name(self._scope.twin_id)} has no such sample in the period."
        elif not periods:
            yield f"The totals of {series}: there is no room. {LARGER}"
        elif self._is_cut:
            start = moment(periods[0].from_us)
            yield f"The totals of {series} before {start}: there is no room. {LARGER}"
        elif periods[0].from_us > self._asked.from_us or periods[-1].to_us < self._asked.to_us:
            yield (
                f"The proof that {series} has no sample in the period before"
                f" {moment(periods[0].from_us)} or after {moment(periods[-1].to_us)}. {LARGER}"
            )
        if count := self._corrections.cut:
            corrections = plural(count, "correction")
            yield f"The details of {corrections} of {series}: there is no room. {LARGER}"
        for reason, count in self._corrections.refused.items():
            yield f"The details of {plural(count, 'correction')} of {series}: {reason}."
        if self._corrections.refused and self._samples.total:
            yield f"The single samples of {series}: they come only with all their corrections."
        else:
            yield from self._samples.omissions(f"recording of {series}", f"recordings of {series}")

    def resolution(self) -> Iterator[str]:
        """Yields a sentence if the totals are coarser than hours."""
        filled = filter(self._has_totals, self._periods)
        lengths_us = [period.to_us - period.from_us for period in filled]
        if max(lengths_us, default=0) > HOUR_US and self.is_chart:
            unit = "day" if max(lengths_us) == 24 * HOUR_US else "month"
            finer_us = HOUR_US if unit == "day" else 24 * HOUR_US
            share = "partly " if min(lengths_us) <= finer_us else ""
            series = name(self._series)
            yield f"The totals of {series} are {share}by {unit}, for lack of room. {LARGER}"
