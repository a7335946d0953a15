"""Checks the claim of a private series: every part of its period is shown, or named as a gap."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import groupby
from typing import Any, Final

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.proofs.checking.reads import (
    check_values,
    checked_part,
)
from twinledger.core.proofs.checking.result import CheckedClaim, checked_claim
from twinledger.core.proofs.checking.totals import ProvenTotals
from twinledger.core.proofs.checking.trust import check_included, errors_as
from twinledger.core.proofs.claims import SeriesClaim, SeriesState
from twinledger.core.proofs.series.excerpts import DayContent, require
from twinledger.core.proofs.series.gaps import Gap, GapKind, merged
from twinledger.core.proofs.series.result import ProvenSample, ProvenSeries
from twinledger.core.proofs.series.scope import Scope, Span, day_scopes
from twinledger.core.proofs.wording.shapes import of_series
from twinledger.core.segments.leaves import Figures, Leaf
from twinledger.core.segments.merging import corrected
from twinledger.core.twins.private.bindings import PrivateSeries, private_leaf_key, twin_number_key
from twinledger.core.twins.private.collections import Collection, collection_key, first_kept_day
from twinledger.core.twins.private.days import Day, day_key
from twinledger.core.twins.private.keys import DAY_PART, HOURS, split_key
from twinledger.core.twins.series.corrections import Correction
from twinledger.core.twins.series.range_totals import Totals, combined, of_periods
from twinledger.core.twins.series.totals import TOTALS, TotalsKey, chain_samples, periods_at

_COUNT_END: Final = 2**53


class Records:
    """The checked state of a claim. Each value is taken once, and none may be left over.

    Attributes:
        header: Its block.
        twin_id: The twin.
        series: The series' record.
        values: The values that were not taken yet.
    """

    def __init__(self, state: SeriesState, head: Checkpoint | None) -> None:
        """Raises PROOF_INCLUSION, PROOF_STATE or PROOF_PROPERTY."""
        block = state.block
        self.header = check_included(head, block) if head else BlockHeader.decode(block.header)
        check_values(self.header, state.values)
        checked_part(self.header, state.twin)
        self.twin_id = names.twin_id(state.twin.id)
        self.values = {proof.key: proof.value for proof in state.values}
        keys = [leaf.leaf.key.decode() for leaf in state.twin.leaves]
        require(len(keys) == 1 and keys[0].startswith(private_leaf_key("")), "it has no series")
        with errors_as(Code.PROOF_STATE):
            record: Any = decode(state.twin.leaves[0].leaf.record)
            self.series = PrivateSeries.read(self.twin_id, keys[0], record)
        numbered = self.take(twin_number_key(state.number))
        require(numbered == encode(state.twin.id), "it has the number of another twin")

    def take(self, key: bytes) -> bytes:
        """Returns a value that must be there, or raises PROOF_STATE."""
        raw = self.values.pop(key, None)
        require(raw, f"it lacks the record {key.decode()}")
        return raw or b""

    def finish(self) -> None:
        """Raises PROOF_STATE if a value was not taken."""
        require(not self.values, "it has a record that it does not need")


def check_series(claim: SeriesClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim of a private series."""
    proven = read_series(claim, head)
    facts = proven.to_json()
    return replace(checked_claim("series", proven.header, facts, **of_series(facts)), series=proven)


def digests_of(series: ProvenSeries) -> ProvenTotals:
    """Returns its hours, for checking a file of samples; or raises NO_HOURLY_TOTALS."""
    if series.detail != "samples":
        detail = "for a private series that takes a proof of its samples"
        raise LedgerError(Code.NO_HOURLY_TOTALS, detail)
    bounds = Totals(series.totals.from_us, series.totals.to_us)
    return ProvenTotals(series.twin_id, series.record.name, [bounds, *series.hours, bounds])


def read_series(claim: SeriesClaim, head: Checkpoint | None) -> ProvenSeries:
    """Checks the claim of a private series under a trusted head, and returns what it proves.

    A plain read has no head, and believes the node that the block is the ledger's.

    Raises:
        LedgerError: PROOF_INCLUSION, PROOF_STATE, PROOF_PROPERTY.
    """
    records = Records(claim.state, head)
    scope = Scope(claim.from_us, claim.to_us, claim.detail)
    gaps: list[Gap] = []
    try:
        scope.check()
    except LedgerError:
        raise LedgerError(Code.PROOF_STATE, "its period or detail is wrong") from None
    with errors_as(Code.PROOF_STATE):
        spans = disclosed_spans(claim, scope.spans(records.series, claim.state.number), gaps)
        public = list(_public_totals(records, scope, gaps))
        contents = day_contents(claim, records, scope, spans, gaps)
        records.finish()
        tally = _Tally(scope, public)
        for content in contents:
            for group in _groups(spans):
                tally.add(content, group)
        totals, hours = tally.totals()
    lacking = merged(gaps + [gap for day in contents for gap in day.gaps])
    return ProvenSeries(
        header=records.header,
        twin_id=records.twin_id,
        record=records.series,
        detail=claim.detail,
        totals=replace(totals, gaps=lacking),
        hours=hours,
        samples=tuple([sample for _, hour in sorted(tally.samples.items()) for sample in hour]),
        corrections=tuple(tally.corrections),
        authors=tuple(sorted({name for day in contents for name in day.authors})),
        unproven_rights=tuple(sorted({name for day in contents for name in day.unproven_rights})),
        seals=tuple([seal for day in contents for seal in day.seals]),
        gaps=lacking,
        public=sum(period_totals.count for period_totals in public),
        disclosed=sum(day_content.disclosed for day_content in contents),
        leaves={day_content.day: dict(day_content.leaves) for day_content in contents},
    )


def disclosed_bindings(claim: SeriesClaim) -> set[int]:
    """Returns the numbers of the bindings of which a checked claim can show anything."""
    scope = Scope(claim.from_us, claim.to_us, claim.detail)
    spans = scope.spans(Records(claim.state, None).series, claim.state.number)
    return {span.number for span in disclosed_spans(claim, spans, [])}


def disclosed_spans(claim: SeriesClaim, spans: Iterable[Span], gaps: list[Gap]) -> list[Span]:
    """Returns the spans that are neither erased nor withheld, and adds a gap for each other."""
    disclosed = []
    withheld = []
    for span in spans:
        if span.binding.erased:
            gaps.append(Gap(GapKind.ERASED, span.from_us, span.to_us))
        elif span.number in claim.withheld:
            withheld.append(span.number)
            if span.from_us < span.hides_to_us:
                gap = Gap(GapKind.PRIVATE, span.from_us, span.hides_to_us, is_makers_word=True)
                gaps.append(gap)
        else:
            disclosed.append(span)
    require(tuple(withheld) == claim.withheld, "it withholds a binding that its period lacks")
    return disclosed


def _groups(spans: list[Span]) -> list[list[Span]]:
    """Returns the spans of the bindings with one beginning, in the order of their beginnings."""
    ordered = sorted(spans, key=lambda span: span.binding.from_us)
    return [[*group] for _, group in groupby(ordered, lambda span: span.binding.from_us)]


def _public_totals(records: Records, scope: Scope, gaps: list[Gap]) -> Iterator[Totals]:
    """Yields the totals of the periods with public samples."""
    if not any(key.startswith(TOTALS) for key in records.values):
        gaps.append(Gap(GapKind.PUBLIC, scope.from_us, scope.to_us))
        return
    time_us = scope.from_us
    while time_us < scope.to_us:
        keys = [
            TotalsKey(records.twin_id, records.series.name, period)
            for period in periods_at(time_us)
        ]
        keys = [totals_key for totals_key in keys if totals_key.encode() in records.values]
        require(keys, "it lacks the public totals of a part of its period")
        [totals], period = of_periods(keys[:1], records.values.pop), keys[0].period
        time_us = period.to_us
        if totals.count or totals.corrections:
            fits = period.is_hour or scope.sums_up(period.from_us, period.to_us)
            require(fits, "its public totals are not those of its period")
            if scope.detail == "samples" and totals.count:
                gaps.append(Gap(GapKind.PUBLIC, period.from_us, period.to_us))
            yield totals


def day_contents(
    claim: SeriesClaim, records: Records, scope: Scope, spans: list[Span], gaps: list[Gap]
) -> list[DayContent]:
    """Checks every day of `spans`, and adds a gap for each that has expired."""
    ids = sorted({span.binding.collection for span in spans})
    collections = [
        Collection.decode(records.take(collection_key(identifier))) for identifier in ids
    ]
    kept = []
    for day_scope in day_scopes(spans, collections):
        if day_scope.day >= first_kept_day(day_scope.keep_days, records.header.time_us):
            kept.append(day_scope)
        else:
            gaps += [
                Gap.of_hours(GapKind.EXPIRED, day_scope.day, span.hours(day_scope.day))
                for span in day_scope.spans
            ]
    require(len(kept) == len(claim.days), "it has other days than its period needs")
    contents = {day_scope.day: DayContent(scope, day_scope.day) for day_scope in kept}
    for day_scope, proof in zip(kept, claim.days, strict=True):
        contents[day_scope.day].add(
            day_scope, Day.decode(records.take(day_key(day_scope.collection, day_scope.day))), proof
        )
    return list(contents.values())


class _Tally:
    """Applies the corrections, and adds up: first each hour, then each day, then the period."""

    def __init__(self, scope: Scope, public: list[Totals]) -> None:
        self.samples = defaultdict[int, list[ProvenSample]](list)
        self.corrections: list[Correction] = []
        self._scope = scope
        self._parts = list(public)

    def add(self, content: DayContent, group: list[Span]) -> None:
        """Adds a day of the bindings with one beginning."""
        day_us = content.day * DAY_US
        has_days = self._add_figures(
            content, [span.slot | DAY_PART for span in group], day_us, DAY_US
        )
        for hour in range(HOURS):
            keys = [span.slot | hour for span in group]
            from_us = day_us + hour * HOUR_US
            is_summed = self._add_figures(content, keys, from_us, HOUR_US) or has_days
            if leaves := [leaf for key in keys for leaf in content.leaves.get(key, ())]:
                is_corrected = any(leaf.notes for leaf in leaves)
                require(not (is_summed and is_corrected), "a corrected hour lacks its samples")
                self._add_leaves(content, leaves, from_us)

    def _add_figures(
        self, content: DayContent, keys: list[int], from_us: int, length_us: int
    ) -> bool:
        figures = [content.figures[key] for key in keys if key in content.figures]
        require(
            not any(period_figures.notes for period_figures in figures),
            "a corrected hour lacks its samples",
        )
        self._parts += [_totals(period_figures, from_us, length_us) for period_figures in figures]
        return bool(figures)

    def _add_leaves(self, content: DayContent, leaves: list[Leaf], from_us: int) -> None:
        hour = corrected(leaves)
        records = [
            Correction(tuple([correction.change for correction in alike]), reason, 0, origin)
            for (reason, origin), alike in groupby(hour.corrections, lambda c: (c.reason, c.origin))
        ]
        self.corrections += records
        totals = _totals(Leaf(0, hour.times_us, hour.values).figures, from_us, HOUR_US)
        changes = len(hour.corrections)
        self._parts.append(replace(totals, corrections=changes, revisions=len(records)))
        if self._scope.detail == "samples":
            numbers = {leaf.key: split_key(leaf.key).binding for leaf in leaves}
            sources = [(leaf.key, segment) for leaf in leaves for segment in leaf.segments]
            kept = zip(
                hour.times_us, hour.values, map(sources.__getitem__, hour.positions), strict=True
            )
            self.samples[from_us] += [
                ProvenSample(
                    time_us, value, numbers[key], segment, content.origins.get((key, segment))
                )
                for time_us, value, (key, segment) in kept
            ]

    def totals(self) -> tuple[Totals, tuple[Totals, ...]]:
        """Returns the totals of the period, and those of its hours if they were asked for."""
        scope = self._scope
        periods = []
        filled = sorted(
            (part for part in self._parts if part.count or part.corrections), key=_period
        )
        for (from_us, _), alike in groupby(filled, _period):
            parts = list(alike)
            digest = b""
            if scope.detail == "samples":
                own = self.samples[from_us]
                times_us = [sample.time_us for sample in own]
                values = [sample.value for sample in own]
                digest = chain_samples(parts[0].digest or ZERO_HASH, times_us, values)
            periods.append(replace(combined(parts), first_version=0, last_version=0, digest=digest))
        days = [
            combined([*of_day])
            for _, of_day in groupby(periods, lambda period_totals: period_totals.from_us // DAY_US)
        ]
        empty = Totals(scope.from_us, scope.to_us)
        whole = combined([empty, *days, empty])
        require(math.isfinite(whole.sum) and whole.count < _COUNT_END, "its totals overflow")
        return whole, () if scope.detail == "totals" else tuple(periods)


def _period(totals: Totals) -> tuple[int, int]:
    return totals.from_us, totals.to_us


def _totals(figures: Figures, from_us: int, length_us: int) -> Totals:
    return Totals(
        from_us,
        from_us + length_us,
        figures.samples,
        figures.numbers,
        figures.min,
        figures.max,
        figures.sum,
    )
