"""The parts of a period that an answer about private series lacks."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.untrusted import first_few
from twinledger.core.proofs.series.gaps import (
    NEEDS_EXTRA,
    Gap,
    GapKind,
    merged,
    omission_gap,
    refuse_figures,
    refuse_missing,
)
from twinledger.core.twins.private.bindings import SeriesBinding
from twinledger.core.twins.private.collections import find_collection, first_kept_day
from twinledger.core.twins.private.keys import ALL_HOURS, slot_of
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX, Origin
from twinledger.mirror.reading.sql.bindings import ReadableSeries, lacks_lake, needs_extra
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.sql.private.fleet import in_calendar
from twinledger.mirror.reading.view import View

REFUSALS: Final = (Code.SERIES_IS_PRIVATE, Code.SERIES_ERASED, Code.MISSING_EXTRA)
_NAMED_MAX: Final = 10


def overlaps(binding: SeriesBinding, period: Period) -> bool:
    """Returns whether a binding has a part of a period."""
    return max(binding.from_us, period.from_us) < min(binding.reach_us, period.to_us)


def of_series(view: View, series: ReadableSeries, period: Period) -> tuple[Gap, ...]:
    """Returns the gaps of one series, by time."""
    return merged(of_fleet(view, [series], period))


def of_fleet(
    view: View, all_series: Collection[ReadableSeries], period: Period
) -> dict[Gap, set[str]]:
    """Returns each gap of `all_series` with the twins that have it."""
    period = in_calendar(period)
    result = defaultdict[Gap, set[str]](set)
    terms = cache(partial(_by_terms, view, period))
    held = defaultdict[str, dict[int, str]](dict)
    for series in all_series:
        for position, binding in enumerate(series.bindings):
            collection, gap = terms(binding, position in series.readable)
            if gap:
                result[gap].add(series.twin_id)
            if collection:
                held[collection][series.slot(position)] = series.twin_id
    for collection, twins in held.items():
        for gap, slots in _in_lake(view, collection, sorted(twins), period):
            if part := _within(gap, period):
                result[part].update(map(twins.__getitem__, slots))
    if view.must_be_whole:
        for gap, twin_ids in result.items():
            refuse_missing([gap], first_few(sorted(twin_ids), _NAMED_MAX))
    return dict(result)


def check_figures(view: View, gaps: Iterable[Gap], twin_ids: Collection[str]) -> None:
    """Raises ANSWER_INCOMPLETE if the view must be whole and figures of `twin_ids` lack samples."""
    if view.must_be_whole and twin_ids:
        refuse_figures(gaps, first_few(sorted(twin_ids), _NAMED_MAX))


def _by_terms(
    view: View, period: Period, binding: SeriesBinding, is_readable: bool
) -> tuple[str, Gap | None]:
    """Returns the collection in which the reader has a part of a period, and the binding's gap."""
    name = binding.collection
    record = view.once(("collection", name), partial(find_collection, view.state, name))
    if record is None or not record.day_bits:
        return "", None
    from_us = max(binding.from_us, record.first_day * DAY_US)
    end_us = (record.first_day + record.day_bits.bit_length()) * DAY_US
    to_us = min(binding.reach_us + SAMPLE_LEAD_US_MAX + 1, end_us)  # a clock may have been fast
    if needs_extra(view, [binding]):
        lacking = Gap(GapKind.MISSING, from_us, to_us, code=Code.MISSING_EXTRA.value)
        return "", _within(lacking, period)
    if not is_readable:
        kind = GapKind.ERASED if binding.erased else GapKind.PRIVATE
        return "", _within(Gap(kind, from_us, to_us), period)
    expired = Gap(GapKind.EXPIRED, from_us, min(to_us, _kept_from_us(view, binding)))
    return name if _is_open(view, binding, period) else "", _within(expired, period)


def _in_lake(
    view: View, collection: str, slots: list[int], period: Period
) -> Iterator[tuple[Gap, list[int]]]:
    ranges = {
        (omission_gap(omission, day, ALL_HOURS), slot_of(omission.first_key), omission.last_key)
        for day, omission in view.lake.omissions(collection, slots, *period)
    }
    for gap, first, last in ranges:
        yield gap, slots[bisect_left(slots, first) : bisect_left(slots, last + 1)]
    for gap in view.lake.doubts(collection, *period):
        yield gap, slots
    if view.lake.height < view.height:
        for day in view.lake.pending(collection, *period):
            yield Gap.of_hours(GapKind.MISSING, day, ALL_HOURS), slots


def omitted(
    view: View, all_series: Collection[ReadableSeries], heights: range
) -> Iterator[tuple[ReadableSeries, Origin, Gap]]:
    """Yields what the blocks in `heights` lack of a few series, each part with its transaction."""
    for series in all_series:
        for position in series.readable:
            slot = series.slot(position)
            collection = series.bindings[position].collection
            for day, omission in view.lake.omissions(collection, [slot], heights=heights):
                origin = view.lake.origin(slot, day * DAY_US, omission.segment)
                yield series, origin, omission_gap(omission, day, ALL_HOURS)


def doubted_days(view: View, series: ReadableSeries) -> list[Gap]:
    """Returns the days of a series that rest on a disputed or unconfirmed seal."""
    collections = {series.bindings[position].collection for position in series.readable}
    return [gap for collection in sorted(collections) for gap in view.lake.doubts(collection)]


def extra_warnings(view: View) -> tuple[str, ...]:
    """Returns the warning of a mirror without a lake, for an answer about no certain series."""
    is_due = view.has_private_series and lacks_lake(view)
    return (f"{NEEDS_EXTRA.capitalize()}.",) if is_due else ()


def extra_needed() -> LedgerError:
    """Returns the refusal of a mirror that lacks the libraries for private samples."""
    remedy = "Ask its operator, to whom the mirror's status shows the command. Or ask a node."
    return LedgerError(Code.MISSING_EXTRA, NEEDS_EXTRA, next_step=remedy)


def _within(gap: Gap, period: Period) -> Gap | None:
    from_us = max(gap.from_us, period.from_us)
    to_us = min(gap.to_us, period.to_us)
    return replace(gap, from_us=from_us, to_us=to_us) if from_us < to_us else None


def _kept_from_us(view: View, binding: SeriesBinding) -> int:
    return first_kept_day(binding.keep_days, view.visibility.time_us) * DAY_US


def _is_open(view: View, binding: SeriesBinding, period: Period) -> bool:
    """Returns whether a binding can have samples in a period that have not expired."""
    from_us = max(binding.from_us, period.from_us, _kept_from_us(view, binding))
    return from_us < min(binding.reach_us + SAMPLE_LEAD_US_MAX, period.to_us)


def is_closed(view: View, series: ReadableSeries, period: Period) -> bool:
    """Returns whether the reader may read no part of a period."""
    readable = (series.bindings[position] for position in series.readable)
    if any(overlaps(binding, period) and _is_open(view, binding, period) for binding in readable):
        return False
    return not series.readable or any(overlaps(binding, period) for binding in series.bindings)


def refusal(view: View, series: ReadableSeries, period: Period) -> LedgerError:
    """Returns why the reader gets nothing of a period, with one of the `REFUSALS`."""
    subject = f"{series.key} of {series.twin_id}"
    near = [binding for binding in series.bindings if overlaps(binding, period)] or series.bindings
    closed = [binding for binding in series.hidden if binding in near and not binding.erased]
    if needs_extra(view, closed):
        return extra_needed()
    if any(binding.is_read_by(view.reader) for binding in closed):
        subject += "; this mirror's member is no reader, so ask a mirror of your own"
    return LedgerError(Code.SERIES_IS_PRIVATE if closed else Code.SERIES_ERASED, subject)


def warnings(gaps: Sequence[Gap]) -> tuple[str, ...]:
    """Returns a sentence for each of the first gaps."""
    return _first([gap.sentence for gap in gaps[:_NAMED_MAX]], len(gaps))


def fleet_warnings(gaps: dict[Gap, set[str]]) -> tuple[str, ...]:
    """Returns a sentence for each of the newest gaps, with its twins."""
    newest = sorted(gaps, key=lambda gap: (-gap.to_us, gap.sentence))[:_NAMED_MAX]
    return _first(
        [f"{first_few(sorted(gaps[gap]), _NAMED_MAX)}: {gap}" for gap in newest], len(gaps)
    )


def _first(sentences: list[str], count: int) -> tuple[str, ...]:
    more = count - len(sentences)
    return (*sentences, f"And {more:,} more of such gaps.") if more else tuple(sentences)
