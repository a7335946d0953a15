"""The periods of a private series that a reader cannot have, or that the mirror has lost.

A binding can have samples after its end: a hand-over that states an earlier time leaves some, and
so does a fast clock. That time is its *overhang*. The next binding has its own samples there too.

An erased period can be *reopened* by a later binding, as a shortening does. Its readings are then
checked, so the erasure counts like a lost overhang: it takes what rests on that time once.
"""

from collections.abc import Iterator
from functools import partial
from typing import Final, NamedTuple

from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.proofs.series.gaps import Gap, GapKind, merged, omission_gap
from twinledger.core.twins.private.bindings import SeriesBinding
from twinledger.core.twins.private.collections import find_collection, first_kept_day, is_holder
from twinledger.core.twins.private.keys import ALL_HOURS
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.mirror.episodes.stores import Head
from twinledger.mirror.reading.sql.bindings import ReadableSeries
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View

ERASED: Final = "the readings are erased"
EXPIRED: Final = "the readings have expired"


class Overhang(NamedTuple):
    """One that the mirror has lost: with the block of `height`, or by expiry at `expired_us`."""

    from_us: int
    to_us: int
    reason: str
    height: int = 0
    expired_us: int = 0

    def is_after(self, height: int, time_us: int) -> bool:
        """Returns whether it was lost after a block and a time. The time 0 is before all losses."""
        return height < self.height or time_us < max(self.expired_us, 1)

    def is_unchecked(self, head: Head) -> bool:
        """Returns whether it may have been lost after a store last looked for losses."""
        # A step reads the clock after it has opened its view, so a head can be ahead of its check.
        return self.is_after(head.height, head.time_us - HOUR_US)


def lost_periods(view: View, series: ReadableSeries) -> Iterator[tuple[int, int, str]]:
    """Yields the periods of a private series that a view's reader cannot have, with the reason."""
    return (period for _, period in _losses(view, series))


def possibly_used(view: View, series: ReadableSeries | None) -> list[tuple[int, int, str]]:
    """Returns those of a series' lost periods whose samples the mirror may have used.

    A carrier's mirror never had the other legs, so a total over two of its own tells nothing.
    """
    losses = _losses(view, series) if series else ()
    return [period for binding, period in losses if _may_have_used(view, binding)]


def _losses(
    view: View, series: ReadableSeries
) -> Iterator[tuple[SeriesBinding, tuple[int, int, str]]]:
    for position, binding in enumerate(series.bindings):
        if position not in series.readable:
            for from_us, to_us in _hidden_parts(series, binding):
                yield binding, (from_us, to_us, _why_hidden(binding))
        elif to_us := _end_of_expired_us(view, binding, binding.from_us, binding.reach_us):
            yield binding, (binding.from_us, to_us, EXPIRED)


def reopened_periods(series: ReadableSeries) -> tuple[Period, ...]:
    """Returns the erased periods in which the reader has a later binding's samples, by time.

    The ledger does not say whether those are all that were erased there.
    """
    parts = (part for binding in series.hidden for part in _reopened_parts(series, binding))
    gaps = merged(Gap(GapKind.ERASED, *part) for part in parts)
    return tuple(Period(gap.from_us, gap.to_us) for gap in gaps)


def _reopened_parts(series: ReadableSeries, binding: SeriesBinding) -> list[Period]:
    """Returns the parts of an erased binding's period that later, readable bindings have."""
    if not binding.erased:
        return []
    period = Period(binding.from_us, binding.to_us)
    readable = (series.bindings[position] for position in series.readable)
    later = (Period(new.from_us, new.to_us) for new in readable if new.begun >= binding.erased)
    return sorted(filter(None, map(period.within, later)))


def _hidden_parts(series: ReadableSeries, binding: SeriesBinding) -> Iterator[Period]:
    """Yields the period of an unreadable binding, without the parts that are reopened."""
    from_us = binding.from_us
    for reopened in _reopened_parts(series, binding):
        if from_us < reopened.from_us:
            yield Period(from_us, reopened.from_us)
        from_us = max(from_us, reopened.to_us)
    if from_us < binding.to_us:
        yield Period(from_us, binding.to_us)


def _may_have_used(view: View, binding: SeriesBinding) -> bool:
    return view.lake_access is None or is_holder(binding.readers, view.lake_access.member)


def holes(view: View, series: ReadableSeries | None, head: Head) -> list[tuple[int, int]]:
    """Returns the periods that the mirror had wholly lost when a store last looked for losses.

    A total around one of them was made without it.
    """
    return [
        period[:2]
        for binding, period in (_losses(view, series) if series else ())
        if (overhang := _lost_overhang(view, binding)) and not overhang.is_unchecked(head)
    ]


def lost_overhangs(view: View, series: ReadableSeries) -> Iterator[Overhang]:
    """Yields the overhangs whose samples the mirror may have used, and may keep no longer.

    That of a binding whose period is reopened includes this period.
    """
    for binding in series.bindings:
        if overhang := _lost_overhang(view, binding):
            is_reopened = bool(_reopened_parts(series, binding))
            yield overhang._replace(from_us=binding.from_us) if is_reopened else overhang


def _lost_overhang(view: View, binding: SeriesBinding) -> Overhang | None:
    member = view.lake_access.member if view.lake_access else ""
    if not (binding.ended and member):
        return None
    if height := binding.lost_by(member):
        return Overhang(binding.to_us, overhang_end_us(binding), _why_hidden(binding), height)
    if binding.is_held_by(member) and (
        to_us := _end_of_expired_us(view, binding, binding.to_us, overhang_end_us(binding))
    ):
        expired_us = ((to_us - 1) // DAY_US + binding.keep_days + 1) * DAY_US
        return Overhang(binding.to_us, to_us, EXPIRED, expired_us=expired_us)
    return None


def hidden_overhangs(view: View, series: ReadableSeries) -> Iterator[tuple[int, int, str]]:
    """Yields those in which the mirror may hold samples that are not for the view's reader.

    Their ends follow from the ledger, so they tell no sample's time.
    """
    if (lake := view.lake_access) is None or not lake.is_installed:
        return
    used = [period for period in possibly_used(view, series) if period[2] != EXPIRED]
    for position, binding in enumerate(series.bindings):
        if position in series.readable or not (binding.ended and binding.is_held_by(lake.member)):
            continue
        end_us = overhang_end_us(binding)
        is_covered = any(from_us <= binding.to_us and end_us <= to_us for from_us, to_us, _ in used)
        if not (is_covered or _is_surely_empty(view, binding, series.slot(position))):
            yield binding.to_us, end_us, _why_hidden(binding)


def _is_surely_empty(view: View, binding: SeriesBinding, slot: int) -> bool:
    """Episodes outlast a lake that is repaired or made anew, so it must lack nothing there."""
    lake = view.lake
    period = (binding.to_us, overhang_end_us(binding))
    if lake.height < binding.ended:
        return False
    for day, omission in lake.omissions(binding.collection, [slot], *period):
        if omission_gap(omission, day, ALL_HOURS).kind is GapKind.MISSING:
            return False
    samples = lake.samples([slot], *period, as_recorded=True)
    return not lake.rows(f"SELECT 1 FROM {samples} LIMIT 1")  # noqa: S608 - numbers, quoted paths


def overhang_end_us(binding: SeriesBinding) -> int:
    """Returns the end of the time in which a binding can have samples."""
    return binding.reach_us + SAMPLE_LEAD_US_MAX + 1


def _why_hidden(binding: SeriesBinding) -> str:
    return ERASED if binding.erased else "the readings are private"


def _end_of_expired_us(view: View, binding: SeriesBinding, from_us: int, to_us: int) -> int:
    """Returns up to when a binding's samples of a period have expired; 0 if none can have."""
    if not binding.keep_days:
        return 0
    kept_from_us = first_kept_day(binding.keep_days, view.visibility.time_us) * DAY_US
    to_us = min(to_us, kept_from_us)
    name = binding.collection
    record = view.once(("collection", name), partial(find_collection, view.state, name))
    has_any = record and record.day_bits and max(from_us, record.first_day * DAY_US) < to_us
    return to_us if has_any else 0
