"""Ranks twins by their numbers while a member had them, and members by their twins' numbers.

Each share of a twin's time gets its figures as `ranking` gives them for one period. Then those of
one twin, and of one member, are added up.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import astuple, replace
from functools import reduce
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.series.gaps import Gap, GapKind, merged
from twinledger.mirror.reading.answers import (
    Bucket,
    RankedMember,
    RankedTwin,
    Ranking,
    Reporters,
    Span,
    Unconverted,
    UnrankedReason,
)
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.holding import ANYBODY, SHARES_MAX, Holding, Share, check_count
from twinledger.mirror.reading.paging import check_limit
from twinledger.mirror.reading.series import arrivals, corrections, ranking, samples
from twinledger.mirror.reading.series.ranking import Entry, Figures, Statistic
from twinledger.mirror.reading.series.unranked import Absentees
from twinledger.mirror.reading.sql import buckets, windows
from twinledger.mirror.reading.sql.counters import CounterKind
from twinledger.mirror.reading.sql.periods import Numbers, Period
from twinledger.mirror.reading.sql.private import gaps
from twinledger.mirror.reading.sql.private.rankings import Entrants
from twinledger.mirror.reading.sql.selecting import Selection
from twinledger.mirror.reading.view import View
from twinledger.mirror.reading.warnings import of_filter

_CLOSED: Final = (GapKind.PRIVATE, GapKind.ERASED)
"""The kinds of gaps for which a twin without a figure counts as private."""


def rank(
    view: View,
    path: str,
    where: Filter = EVERY_TWIN,
    holding: Holding = ANYBODY,
    *,
    from_us: int | None = None,
    to_us: int | None = None,
    by: Statistic = Statistic.MEAN,
    ascending: bool = False,
    limit: int = 20,
    unit: str = "",
    counter_kind: CounterKind | None = None,
) -> Ranking:
    """Does what `ranking.rank` does, with only those numbers that a holding lets count."""
    if not holding:
        return ranking.rank(
            view, path, where, from_us=from_us, to_us=to_us, by=by, ascending=ascending,
            limit=limit, unit=unit, counter_kind=counter_kind,
        )  # fmt: skip
    check_limit(limit, ranking.RANKED_MAX)
    period = Period.of(from_us, to_us)
    shares, warnings = holding.cut(view, _candidates(view, where, holding), period)
    held = replace(where, twin_ids=tuple({share.twin_id: None for share in shares}))
    holders = dict(ranking.holders_of(view, path, held))
    figures = Figures(view, holders, period, False, counter_kind, Entrants.of(view, holders))
    if not (entries := _entries(figures, shares, is_counter=by is Statistic.INCREASE)):
        booleans = figures._replace(boolean=True)
        figures = booleans if (entries := _entries(booleans, shares)) else figures
    entries, unit, notes = _in_one_unit(figures, entries, unit, by is Statistic.INCREASE)
    warnings += (*of_filter(view, where, path, is_empty=not entries), *notes)
    warnings += ranking.present_warnings(view, where, period)
    if not shares and holding.words:
        warnings += (holding.nothing_warning("No such twin that you may see was"),)
    if entries and (twin_id := figures.twin_with_others()):
        warnings += (samples.others_warning(twin_id, path, boolean=figures.boolean),)
    ranked = {entry.twin_id for entry in entries}
    lacking = _gaps(figures, shares)
    for gap, twin_ids in lacking.items():  # a member's figures are of all its twins
        gaps.check_figures(view, [gap], twin_ids if holding.group_by else twin_ids & ranked)
    absentees = Absentees(
        view=view,
        path=path,
        where=held,
        period=period,
        holders=holders,
        boolean=figures.boolean,
        ranked_among=ranked.intersection,
        private=figures.private,
        known=_without_figures(figures, ranked, lacking),
    )
    unranked = absentees.find(len(ranked))
    warnings += (*absentees.warnings(unranked), *absentees.renamed_warning())
    warnings += (*arrivals.missing_in(view, period), *gaps.fleet_warnings(lacking))

    def order(name: tuple[str, ...], own: Sequence[Share]) -> tuple[float, tuple[str, ...]]:
        figure = getattr(_total(entries[share].figures for share in own), by) or 0
        return figure if ascending else -figure, name

    twins = _grouped(entries, lambda share: (share.twin_id, share.member))
    members = _grouped(entries, lambda share: (share.member,)) if holding.group_by else {}
    shares_by_group = _grouped(shares, lambda share: (share.twin_id, share.member))
    first = sorted(twins, key=lambda group_key: order(group_key, twins[group_key]))[:limit]
    leading = sorted(members, key=lambda group_key: order(group_key, members[group_key]))
    return Ranking(
        twins=tuple(_twin(view, shares_by_group[group_key], entries) for group_key in first),
        total=len(twins),
        height=view.height,
        unit=unit,
        warnings=warnings,
        unranked=unranked,
        gaps=merged(lacking),
        members=tuple(
            _member({share: entries[share] for share in members[group_key]})
            for group_key in leading
        ),
    )


def _candidates(view: View, where: Filter, holding: Holding) -> list[str]:
    ids = Selection.of(view, where).ids()
    query = ids.where(*holding.may_include(ids.selected_columns[0])).limit(SHARES_MAX + 1)
    twin_ids = sorted(twin_id for (twin_id,) in view.rows(query))
    check_count(len(twin_ids))
    return twin_ids


def _grouped[Key: Hashable](
    shares: Iterable[Share], key: Callable[[Share], Key]
) -> dict[Key, list[Share]]:
    groups = defaultdict[Key, list[Share]](list)
    for share in shares:
        groups[key(share)].append(share)
    return groups


def _entries(
    figures: Figures, shares: Sequence[Share], *, is_counter: bool = False
) -> dict[Share, Entry]:
    """Returns the shares that have numbers, or a counter's closing one, as they were recorded."""
    view = figures.view
    result = dict[Share, Entry]()
    private = figures.private.series
    for key, ids in figures.holders.items():
        numbers = Numbers(view, key, figures.boolean)
        holders = {twin_id for (twin_id,) in view.rows(ids)}
        own = {(share.twin_id, share.period): share for share in shares if share.twin_id in holders}
        inside = windows.figures(numbers, [*own], private)
        result |= {
            own[twin_id, period]: Entry(twin_id, key, bucket)
            for (twin_id, period), bucket in inside.items()
        }
        if is_counter:
            _check_counters(len(own))
            ends = {
                (window[0], ranking.end_of(window[1])): own[window]
                for window in own
                if window not in inside
            }
            for end, bucket in windows.figures(numbers, [*ends], private).items():
                if buckets.has_numbers(numbers, end[0], Period.of(None, end[1].from_us)):
                    result[ends[end]] = Entry(end[0], key, replace(bucket, count=0))
    return result


def _check_counters(count: int) -> None:
    if count > ranking.COUNTERS_MAX:
        most = f"{ranking.COUNTERS_MAX:,} legs"
        detail = f"a ranking by increase takes at most {most}; choose a model or a shorter period"
        raise LedgerError(Code.BAD_REQUEST, detail)


def _in_one_unit(
    figures: Figures, entries: dict[Share, Entry], wanted: str, is_counter: bool
) -> tuple[dict[Share, Entry], str, tuple[str, ...]]:
    """Returns converted entries with their increases, the unit and warnings."""
    in_use = ranking.units_in_use(figures.view, figures.holders)
    if len(in_use) <= 1 and wanted in ("", *in_use) and not is_counter:
        unit = min(in_use, default=wanted)
        return {share: entry._replace(unit=unit) for share, entry in entries.items()}, unit, ()
    if is_counter:
        _check_counters(len(entries))
        buckets.check_counter_samples(sum(entry.figures.count for entry in entries.values()))
    histories = []
    for period, shares in _grouped(entries, lambda share: share.period).items():
        part = figures._replace(period=period)
        by_twin = {share.twin_id: share for share in shares}
        of_period = part.histories([entries[share] for share in shares], is_counter=is_counter)
        histories += [(by_twin[history[0].twin_id], part, history) for history in of_period]
    units = {(share.twin_id, own[0].unit) for share, _, own in histories}
    unit, notes = ranking.common_unit(Counter(unit for _, unit in units), wanted, may_differ=False)
    result = dict[Share, Entry]()
    doubts = defaultdict[str, buckets.Doubts](buckets.Doubts)
    for share, part, own in histories:
        result[share], new = part.converted(*own, unit)
        old = doubts[share.twin_id]
        doubts[share.twin_id] = buckets.Doubts(
            (*old.events, *new.events),
            old.overreaches or new.overreaches,
            old.is_lone or new.is_lone,
        )
    return result, unit, (*notes, *samples.counter_warnings(doubts, figures.counter_kind))


def _gaps(figures: Figures, shares: Sequence[Share]) -> dict[Gap, set[str]]:
    """Returns what the reader lacks of private series within the shares."""
    by_twin = _grouped(shares, lambda share: share.twin_id)
    result = defaultdict[Gap, set[str]](set)
    lacking = gaps.of_fleet(figures.view, figures.private.series.values(), figures.period)
    for gap, twin_ids in lacking.items():
        for share in (share for twin_id in twin_ids for share in by_twin[twin_id]):
            if part := share.period.within(Period(gap.from_us, gap.to_us)):
                result[replace(gap, from_us=part.from_us, to_us=part.to_us)].add(share.twin_id)
    return result


def _without_figures(
    figures: Figures, ranked: set[str], lacking: Mapping[Gap, set[str]]
) -> list[tuple[UnrankedReason, list[str]]]:
    absent = {
        twin_id for ids in figures.holders.values() for (twin_id,) in figures.view.rows(ids)
    } - ranked
    closed = {
        twin_id for gap, twin_ids in lacking.items() if gap.kind in _CLOSED for twin_id in twin_ids
    }
    return [
        (UnrankedReason.PRIVATE, sorted(absent & closed)),
        (UnrankedReason.NO_VALUES, sorted(absent - closed)),
    ]


def _total(parts: Iterable[Bucket]) -> Bucket:
    """Adds up figures. A counter's closing reading adds only its increase."""
    all_parts = [*parts]
    whole = reduce(
        buckets.joined, [bucket for bucket in all_parts if bucket.count] or all_parts[:1]
    )
    increases = [bucket.increase for bucket in all_parts if bucket.increase is not None]
    return replace(whole, increase=sum(increases) if increases else None)


def _twin(view: View, shares: Sequence[Share], entries: Mapping[Share, Entry]) -> RankedTwin:
    own = {share: entries[share] for share in shares if share in entries}
    parts = [ranking.ranked_twin(view, share.period, entry) for share, entry in own.items()]
    first = parts[0]
    whole = _total(entry.figures for entry in own.values())
    times = [time_us for span in (twin.span for twin in parts) if span for time_us in astuple(span)]
    authors = sorted({name for twin in parts for name in twin.reporters.authors})
    return replace(
        first,
        **{name: getattr(whole, name) for name in ("count", "min", "max", "sum", "mean")},
        increase=whole.increase,
        span=Span(min(times), max(times)) if times else None,
        reporters=Reporters(tuple(authors), all(twin.reporters.complete for twin in parts)),
        unconverted=_as_recorded(parts, whole.count),
        corrections=sum(
            corrections.count_in(view, first.id, first.key, share.period) for share in shares
        ),
        member=shares[0].member,
    )


def _as_recorded(parts: Sequence[RankedTwin], count: int) -> Unconverted | None:
    if len(parts) == 1 or not any(twin.unconverted for twin in parts):
        return parts[0].unconverted
    own = [
        twin.unconverted
        or Unconverted(units=(twin.unit,), min=twin.min, max=twin.max, sum=twin.sum, mean=twin.mean)
        for twin in parts
    ]
    units = {name: None for part in own for name in part.units}
    total = sum(part.sum for part in own)
    return Unconverted(
        units=tuple(units),
        min=min(part.min for part in own),
        max=max(part.max for part in own),
        sum=total,
        mean=total / max(count, 1),
    )


def _member(entries: Mapping[Share, Entry]) -> RankedMember:
    whole = _total(entry.figures for entry in entries.values())
    return RankedMember(
        member=min(entries).member,
        twins=len({entry.twin_id for entry in entries}),
        count=whole.count,
        min=whole.min,
        max=whole.max,
        sum=whole.sum,
        mean=whole.mean,
        increase=whole.increase,
        min_twin=min(entry.twin_id for entry in entries.values() if entry.figures.min == whole.min),
        max_twin=min(entry.twin_id for entry in entries.values() if entry.figures.max == whole.max),
    )
