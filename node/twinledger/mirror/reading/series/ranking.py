"""Ranks twins by the numbers of a series or property in a period.

The database computes each twin's figures, and also orders them where they compare as they are.
Figures that need a conversion, increases, and those of private series are ordered here.
"""

import heapq
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from enum import StrEnum
from functools import partial
from typing import Any, Final, NamedTuple

from sqlalchemy import Double, Select, case, cast, func, literal, or_, select, union_all

from twinledger.core.inputs.units import conversion
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.series.gaps import merged
from twinledger.core.proofs.wording.phrases import listing
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import (
    Bucket,
    RankedTwin,
    Ranking,
    Unconverted,
    Unranked,
    UnrankedReason,
    is_series,
)
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter, keys_of
from twinledger.mirror.reading.filtering.predicates import Predicate
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.paging import check_limit
from twinledger.mirror.reading.series import arrivals, corrections, samples, units
from twinledger.mirror.reading.series.unranked import Absentees
from twinledger.mirror.reading.sql import bindings, buckets, rights
from twinledger.mirror.reading.sql.counters import CounterKind
from twinledger.mirror.reading.sql.id_lists import listed_ids
from twinledger.mirror.reading.sql.lookups import Moment, Rows
from twinledger.mirror.reading.sql.old_samples import (
    STORED,
    Need,
    Take,
)
from twinledger.mirror.reading.sql.periods import TINY, Numbers, Period, pieces
from twinledger.mirror.reading.sql.private import fleet, gaps
from twinledger.mirror.reading.sql.private.rankings import Entrants
from twinledger.mirror.reading.sql.selecting import Selection, resolved
from twinledger.mirror.reading.view import View
from twinledger.mirror.reading.warnings import of_filter

RANKED_MAX: Final = 1_000
CONVERTED_MAX: Final = 50_000
"""The most twins in a ranking that converts units."""
COUNTERS_MAX: Final = 2_000
"""The most twins in a ranking by increase."""


class Statistic(StrEnum):
    """The figure by which twins are ranked."""

    COUNT = "count"
    MIN = "min"
    MAX = "max"
    MEAN = "mean"
    SUM = "sum"
    INCREASE = "increase"


class Entry(NamedTuple):
    """A twin's figures, in `unit`."""

    twin_id: str
    key: str
    figures: Bucket
    unit: str = ""
    unconverted: Unconverted | None = None


class _Order(NamedTuple):
    """The first entries, the number of all, and the warnings about them.

    Attributes:
        closing: The twins that have a figure only through a reading at the period's end.
    """

    entries: Sequence[Entry]
    total: int
    warnings: tuple[str, ...] = ()
    closing: frozenset[str] = frozenset()


def rank(
    view: View,
    path: str,
    where: Filter = EVERY_TWIN,
    *,
    from_us: int | None = None,
    to_us: int | None = None,
    by: Statistic = Statistic.MEAN,
    ascending: bool = False,
    limit: int = 20,
    unit: str = "",
    counter_kind: CounterKind | None = None,
) -> Ranking:
    """Returns the twins with the greatest statistic in a period, or with the least.

    A twin takes part if it meets the filter and has the path at the view's height. Ties go by id.
    Booleans count as 1 and 0 if no twin has numbers. All figures are converted to `unit`, by
    default that of most twins. Only a ranking by count may keep units that do not convert.

    Raises:
        LedgerError: BAD_FILTER, UNIT_MISMATCH; BAD_REQUEST for too many twins or samples.
    """
    check_limit(limit, RANKED_MAX)
    period = Period.of(from_us, to_us)
    holders = dict(holders_of(view, path, where))
    in_use = units_in_use(view, holders)
    private = Entrants.of(view, holders)
    is_comparable = not unit and (by is Statistic.COUNT or len(in_use - {""}) <= 1)
    as_they_are = len(in_use) <= 1 and unit in ("", *in_use) and by is not Statistic.INCREASE
    for boolean in (False, True):
        figures = Figures(view, holders, period, boolean, counter_kind, private)
        if as_they_are:
            order = figures.first(by, limit, ascending=ascending, unit=min(in_use, default=""))
        else:
            order = figures.first_converted(
                by, limit, ascending=ascending, wanted=unit, is_comparable=is_comparable
            )
        if order.total:
            break
    warnings = (*of_filter(view, where, path, is_empty=not order.total), *order.warnings)
    warnings += present_warnings(view, where, period)
    if not order.total and latest_us(view, path, where, from_us, to_us) is not None:
        warnings += (f"{path} has values in this period, but no numbers or booleans to rank.",)
    if order.total and (twin_id := figures.twin_with_others()):
        warnings += (samples.others_warning(twin_id, path, boolean=boolean),)
    ranked_among = partial(figures.ranked_among, order.closing)
    boolean &= order.total > 0
    absentees = Absentees(view, path, where, period, holders, boolean, ranked_among, private)
    unranked = absentees.find(order.total)
    warnings += (*absentees.warnings(unranked), *absentees.renamed_warning())
    bounds = (time_us for time_us in (from_us, to_us) if time_us is not None)
    needs_values = by is Statistic.INCREASE or boolean or view.is_past
    needs_values |= any(not is_series(entry.key) for entry in order.entries)
    needs_values |= any(twin.reason is UnrankedReason.NO_VALUES for twin in unranked)
    if needs_values or not order.total or any(bound % HOUR_US for bound in bounds):
        warnings += arrivals.missing_in(view, period)
    return _answer(figures, order._replace(warnings=warnings), unit, unranked)


def present_warnings(view: View, where: Filter, period: Period) -> tuple[str, ...]:
    """Returns a warning for each filter by who has a twin, if twins changed hands since a period.

    Only visible twins that meet the rest of the filter count.
    """
    where = resolved(view, where)
    notes = list[str]()
    if where.owner is None and where.custodian is None:
        return ()
    change, entry = schema.changes.c, schema.custody_entries.c
    sold = select(change.twin_id).where(change.key == "owner", change.version > 1)
    sold = sold.where(change.height <= view.height, change.block_time_us > period.from_us)
    moved = select(entry.twin_id).where(entry.height <= view.height)
    moved = moved.where(entry.since_us > period.from_us)
    ids = Selection.of(view, replace(where, owner=None, custodian=None)).ids()
    (twin_id,) = ids.selected_columns
    was_sold = sold.where(change.twin_id == twin_id).exists()
    was_moved = or_(was_sold, moved.where(entry.twin_id == twin_id).exists())
    for name, other, condition in (("owner", "owned", was_sold), ("custodian", "held", was_moved)):
        if (member := printable(getattr(where, name) or "", 64)) and view.row(
            ids.where(condition).limit(1)
        ):
            notes.append(
                f"The filter means today's {name}, and twins have changed hands since the period"
                f" began. Ask for the time while {other} by {member} instead ({other}_by={member})."
            )
    return tuple(notes)


def _answer(
    figures: "Figures", order: _Order, unit: str, unranked: tuple[Unranked, ...]
) -> Ranking:
    view = figures.view
    period = figures.period
    private = figures.private
    private.among(entry.twin_id for entry in order.entries).load_details(period)
    lacking = gaps.of_fleet(view, private.series.values(), period)
    if view.must_be_whole and lacking:  # a twin without any figure is named as unranked instead
        with_figures = figures.ranked_among(order.closing, sorted(set().union(*lacking.values())))
        for gap, twin_ids in lacking.items():
            gaps.check_figures(view, [gap], twin_ids & with_figures)
    warnings = order.warnings + gaps.fleet_warnings(lacking)
    if private.series and not lacking:
        warnings += gaps.extra_warnings(view)
    ranked = tuple(ranked_twin(view, period, entry) for entry in order.entries)
    named = {twin.unit for twin in ranked} - {""} or {unit}
    common = "" if len(named) > 1 else min(named)
    return Ranking(ranked, order.total, view.height, common, warnings, unranked, merged(lacking))


def latest_us(
    view: View, path: str, where: Filter, from_us: int | None, to_us: int | None
) -> int | None:
    """Returns the last time in a period at which one of a filter's twins has a value, or None."""
    times = []
    for key, ids in holders_of(view, path, where):
        need = Need(ids, Period.of(from_us, to_us), Take.LAST)
        rows, (twin_id,) = Rows.logged(view, key, need), ids.selected_columns
        time_us = rows.table.c.time_us
        own = rows.of(twin_id, time_us).where(Period.of(from_us, to_us).includes(time_us))
        last = own.order_by(time_us.desc()).limit(1).scalar_subquery().label("last")
        times.append(view.scalar(select(func.max(ids.add_columns(last).subquery().c.last))))
        private = Entrants.of(view, {key: ids}).sums(Period.of(from_us, to_us))
        times += [sums.latest_us for sums in private.values()]
    return max((time for time in times if time is not None), default=None)


def is_a_value(view: View, name: str, where: Filter) -> bool:
    """Returns whether any twin that meets a filter has a readable value called `name`."""
    return bool(Selection.of(view, where).having(Predicate(name)).count(1))


def holders_of(view: View, path: str, where: Filter) -> Iterator[tuple[str, Select[Any]]]:
    """Yields each key that a path may mean, with a query for the twins of which it means that."""
    keys = keys_of(path)
    for index, key in enumerate(keys):
        selection = Selection.of(view, where)
        is_unindexed = view.is_past or bindings.holders(view, key)
        ids = (selection if is_unindexed else selection.having(Predicate(key))).ids()
        has = partial(selection.moment.has, ids.selected_columns[0])
        ids = ids.where(has([key]), *(~has([earlier_key]) for earlier_key in keys[:index]))
        yield key, select(ids.cte().prefix_with("MATERIALIZED"))


def units_in_use(view: View, holders: dict[str, Select[Any]]) -> set[str]:
    """Returns the units of all models that the twins have had; "" stands for none."""
    change = schema.changes.c
    models = models_of(view)
    query = select(change.text).where(change.key == "model", change.height <= view.height)
    return {
        models.unit(model, key)
        for key, ids in holders.items()
        for (model,) in view.rows(query.where(change.twin_id.in_(ids)).distinct())
    }


class Figures(NamedTuple):
    """The figures of a set of twins in a period."""

    view: View
    holders: dict[str, Select[Any]]
    period: Period
    boolean: bool
    counter_kind: CounterKind | None
    private: Entrants

    def first(self, by: Statistic, limit: int, *, ascending: bool, unit: str = "") -> _Order:
        """Returns the first twins by their figures as they were recorded."""
        private = self.private.figures(self.period, self.boolean)
        both = public = self.stored(by, limit + len(private), ascending, unit)
        if not private:
            return public
        if public.total:
            both = self._among([*private]).stored(by, len(private), ascending, unit)
        for entry in both.entries:
            private[entry.twin_id] = buckets.joined(entry.figures, private[entry.twin_id])
        series = self.private.series
        sign = 1 if ascending else -1
        entries = [Entry(name, series[name].key, bucket, unit) for name, bucket in private.items()]
        entries += [entry for entry in public.entries if entry.twin_id not in private]
        first = heapq.nsmallest(
            limit, entries, key=lambda entry: (sign * getattr(entry.figures, by), entry.twin_id)
        )
        return _Order(first, public.total - both.total + len(private))

    def stored(self, by: Statistic, limit: int, ascending: bool, unit: str) -> _Order:
        """Returns the first twins by the figures that the database has."""
        queries = [*self._statistics()]
        if not queries:
            return _Order((), 0)
        twin_id, key, counts, minima, maxima, sums = union_all(*queries).subquery().c
        count = func.sum(counts)
        total = func.sum(sums)
        least = func.min(minima)
        greatest = func.max(maxima)
        mean = case((func.abs(total) < TINY, total), else_=total / cast(count, Double))
        figure = dict(zip(Statistic, (count, least, greatest, mean, total), strict=False))[by]
        rows = self.view.rows(
            select(twin_id, key, count, least, greatest, total, func.count().over())
            .group_by(twin_id, key)
            .order_by(figure if ascending else figure.desc(), twin_id)
            .limit(limit)
        )
        entries = [
            Entry(name, at, Bucket(*self.period, int(n), low, high, whole, whole / int(n)), unit)
            for name, at, n, low, high, whole, _ in rows
        ]
        return _Order(entries, rows[0][-1] if rows else 0)

    def first_converted(
        self, by: Statistic, limit: int, *, ascending: bool, wanted: str, is_comparable: bool
    ) -> _Order:
        """Returns the first twins by their figures in one unit.

        If the figure `is_comparable` as it was recorded, any number of twins can be ordered.
        """
        is_counter = by is Statistic.INCREASE
        most = COUNTERS_MAX if is_counter else CONVERTED_MAX
        entries, total, *_ = self.first(Statistic.COUNT, most, ascending=True)
        closing = list[Entry]()
        if is_counter and not self.boolean and total <= most:
            closing = self._only_closing({entry.twin_id for entry in entries}, most + 1)
            entries = [*entries, *closing]
            total = total + len(closing)
        if total > most:
            if is_counter or not is_comparable:
                kind = "by increase" if is_counter else "across units"
                detail = (
                    f"a ranking {kind} takes at most {most:,} twins; choose a model or an owner"
                )
                raise LedgerError(Code.BAD_REQUEST, detail)
            entries = self.first(by, limit, ascending=ascending).entries
        if is_counter:
            buckets.check_counter_samples(sum(entry.figures.count for entry in entries))
            counters = self.private.among(entry.twin_id for entry in entries).series.values()
            fleet.readings(self.view, counters, self.period, boolean=self.boolean)
        histories = [*self.histories(entries, is_counter=is_counter)]
        counts = Counter(entry.unit for entry, _, _ in histories)
        unit, warnings = common_unit(counts, wanted, may_differ=is_comparable)
        results = [self.converted(*history, unit or history[0].unit) for history in histories]
        converted = sorted((entry for entry, _ in results), key=lambda entry: entry.twin_id)
        converted.sort(key=lambda entry: getattr(entry.figures, by) or 0, reverse=not ascending)
        doubts = {entry.twin_id: doubts for entry, doubts in results}
        warnings += tuple(samples.counter_warnings(doubts, self.counter_kind))
        return _Order(
            converted[:limit], total, warnings, frozenset(entry.twin_id for entry in closing)
        )

    def ranked_among(self, closing: frozenset[str], twin_ids: Sequence[str]) -> frozenset[str]:
        """Returns the twins among `twin_ids` that have a figure, and the `closing` ones."""
        order = self._among(twin_ids).first(Statistic.COUNT, len(twin_ids), ascending=True)
        return closing.union(entry.twin_id for entry in order.entries)

    def _among(self, twin_ids: Sequence[str]) -> "Figures":
        listed = listed_ids(self.view, twin_ids)
        holders = {
            key: ids.where(ids.selected_columns[0].in_(listed)) for key, ids in self.holders.items()
        }
        return self._replace(holders=holders, private=self.private.among(twin_ids))

    def _only_closing(self, others: set[str], limit: int) -> list[Entry]:
        """Returns further counters whose increase ends with a reading at the period's end."""
        end = self._replace(period=end_of(self.period))
        earlier = Period.of(None, self.period.to_us)
        return [
            entry._replace(figures=replace(entry.figures, count=0))
            for entry in end.first(Statistic.COUNT, limit, ascending=True).entries
            if entry.twin_id not in others
            and buckets.has_numbers(Numbers(self.view, entry.key), entry.twin_id, earlier)
        ]

    def twin_with_others(self) -> str | None:
        """Returns a twin that has values in the period which do not count, or None."""
        for key, ids in self.holders.items():
            (twin_id,) = ids.selected_columns
            has_others = Numbers(self.view, key, self.boolean).has_others(twin_id, ids, self.period)
            if first := self.view.scalar(ids.where(has_others).order_by(twin_id).limit(1)):
                return str(first)
        return self.private.twin_with_others(self.period, self.boolean)

    def _statistics(self) -> Iterator[Select[*tuple[Any, ...]]]:
        """Yields queries for each twin's id, key, count, min, max and sum in a piece."""
        for key, ids in self.holders.items():
            numbers = Numbers(self.view, key, self.boolean)
            for name, part in pieces(self.period, totals=numbers.have_totals()):
                rows, time_us, statistics = numbers.source(name, Need(ids, part))
                twin_id, of_key = rows.named()
                yield (
                    select(twin_id, literal(key), *statistics)
                    .where(twin_id.in_(ids), of_key, part.includes(time_us))
                    .group_by(twin_id)
                )

    def histories(
        self, entries: Sequence[Entry], *, is_counter: bool
    ) -> Iterator[tuple[Entry, Sequence[units.Era], buckets.Reach | None]]:
        """Yields each entry with its own unit, the eras of its numbers, and a counter's reach."""
        for key in self.holders:
            numbers = Numbers(self.view, key, self.boolean)
            of_key = {entry.twin_id: entry for entry in entries if entry.key == key}
            if is_counter:  # so that the lake is read once for all, and not for each twin
                numbers.logged(*buckets.counter_needs((*of_key,), self.period, STORED.versions))
            by_twin = units.eras_by_twin(self.view, [*of_key], key)
            for twin_id, entry in of_key.items():
                eras = by_twin.get(twin_id) or units.eras_of(self.view, twin_id, key)
                reach = buckets.reach_of(numbers, twin_id, self.period) if is_counter else None
                used = units.eras_in(numbers, twin_id, eras, reach or self.period)
                known = reach and buckets.Reach(
                    reach, units.versions_of(eras, used), self.counter_kind
                )
                yield entry._replace(unit=units.own_unit(eras, used)), used, known

    def converted(
        self, entry: Entry, used: Sequence[units.Era], reach: buckets.Reach | None, unit: str
    ) -> tuple[Entry, buckets.Doubts]:
        """Returns an entry in a unit, and the doubts about its increase."""
        twin_id, key, figures, own, unconverted = entry
        if {era.unit for era in used} - {"", unit}:
            unconverted = Unconverted(
                units=tuple(era.unit for era in used),
                min=figures.min,
                max=figures.max,
                sum=figures.sum,
                mean=figures.mean,
            )
        period = self.period
        doubts = buckets.Doubts()
        numbers = Numbers(self.view, key, self.boolean)
        numbers, change = units.numbers_in(unit, numbers, twin_id, used)
        if numbers.conversions:
            figures = next(buckets.buckets_of(numbers, twin_id, period, lambda _: period), figures)
        if reach:
            inside = [figures] if figures.count else []
            (figures,), doubts = buckets.with_increases(
                numbers, twin_id, reach, inside, period, lambda _: period
            )
        figures = buckets.in_unit(figures, change)
        return Entry(twin_id, key, figures, own and unit, unconverted), doubts


def common_unit(
    counts: Counter[str], wanted: str, *, may_differ: bool
) -> tuple[str, tuple[str, ...]]:
    """Returns the unit for twins that have these, and warnings. Raises UNIT_MISMATCH."""
    names = sorted(counts.keys() - {""})
    unit = wanted or max(names, key=counts.__getitem__, default="")
    warnings = list[str]()
    if not all(conversion(name, unit) for name in names):
        if may_differ:
            return "", (f"The twins have {listing(names)}; each one's figures are in its `unit`.",)
        detail = f"the twins have values in {listing(names)}, and not all convert to {unit}"
        raise LedgerError(Code.UNIT_MISMATCH, detail)
    if wanted and counts[""]:
        detail = f"the models of {counts['']:,} of the twins give no unit to convert to {wanted}"
        raise LedgerError(Code.UNIT_MISMATCH, detail)
    if len(names) > 1 and not wanted:
        warnings.append(f"The twins have {listing(names)}; all figures are in {unit}.")
    if unit and counts[""]:
        warnings.append(
            f"The models of {counts['']:,} of the twins give no unit. Their numbers are ranked as"
            f" they are, and may not be in {unit}."
        )
    return unit, tuple(warnings)


def end_of(period: Period) -> Period:
    """Returns the instant at which a reading closes a counter's period."""
    return Period.of(period.to_us, period.to_us + 1)


def ranked_twin(view: View, period: Period, entry: Entry) -> RankedTwin:
    """Returns an entry with its twin's fields, and the span and authors of its values."""
    twin_id, key, figures, unit, unconverted = entry
    rights.confirm(view, twin_id, [key])
    corrected = corrections.count_in(view, twin_id, key, period)
    if not figures.count:
        period = end_of(period)
    fields = (Moment.of(view).field(literal(twin_id), n) for n in ("model", "owner", "retired"))
    ((model, owner, retired),) = view.rows(select(*fields))
    return RankedTwin(
        id=twin_id,
        model=model,
        owner=owner,
        key=key,
        unit=unit,
        count=figures.count,
        min=figures.min,
        max=figures.max,
        sum=figures.sum,
        mean=figures.mean,
        span=samples.span_in(view, twin_id, key, period),
        reporters=samples.reporters_in(view, twin_id, key, period),
        retired=bool(retired),
        increase=figures.increase,
        unconverted=unconverted,
        corrections=corrected,
    )
