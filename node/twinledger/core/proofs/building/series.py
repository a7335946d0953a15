"""Builds the claim of a private series from the state and a holder's files."""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from dataclasses import replace
from functools import cache
from itertools import groupby
from typing import Any, Final, NamedTuple, Protocol

from twinledger.core.ledger.canonical import decode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import StateView
from twinledger.core.proofs.building.builder import Builder
from twinledger.core.proofs.building.reads import parts_claim
from twinledger.core.proofs.bundle import MAX_BYTES
from twinledger.core.proofs.claims import (
    DayProof,
    RefusedLeaf,
    SegmentProof,
    SeriesClaim,
    SeriesState,
    ValueProof,
)
from twinledger.core.proofs.series.excerpts import MAKERS_CODES, checked_links
from twinledger.core.proofs.series.scope import DayScope, Scope, Span, day_scopes
from twinledger.core.segments import tree
from twinledger.core.segments.files import SegmentFile
from twinledger.core.segments.judge import Judge
from twinledger.core.segments.leaves import Leaf
from twinledger.core.twins.private import bindings
from twinledger.core.twins.private.collections import Collection, collection_key, first_kept_day
from twinledger.core.twins.private.days import Day, Seal, SegmentEntry, day_key
from twinledger.core.twins.private.keys import (
    DAY_PART,
    HOURS,
    MISSING_KEY,
    OMITTED_PART,
    PART_MASK,
    slot_of,
)
from twinledger.core.twins.series.totals import TotalsKey, periods_at

_FILES_MAX: Final = 20_000
_VALUES_MAX: Final = 5_000
"""These bound the work of one claim, where its size does not."""


class SeriesSource(Protocol):
    """A holder's files, for one caller and one call."""

    def reads(self, slot: int) -> bool:
        """Returns whether this holder may give a binding to the caller, by the newest state."""
        ...

    def first_kept_day(self, keep_days: int) -> int:
        """Returns the first day that has not expired by now."""
        ...

    def entries(self, collection: str, day: int, after: int) -> Sequence[SegmentEntry]:
        """Returns the known segments of a day with greater numbers than `after`, in order."""
        ...

    def seal(self, collection: str, day: int, record: Day) -> Seal | None:
        """Returns the seal of a record to answer from, if any."""
        ...

    def open(self, collection: str, day: int, of: SegmentEntry | Seal) -> SegmentFile | None:
        """Returns a file; None if it is not here or cannot be read."""
        ...

    def is_original(self, collection: str, day: int, entry: SegmentEntry) -> bool:
        """Returns whether a segment is here as its author committed it, with all its faults."""
        ...


class _Opened(NamedTuple):
    """A day's proof without the excerpt of its seal, and the keys with unsealed corrections."""

    scope: DayScope
    proof: DayProof
    seal: SegmentFile | None = None
    corrected: Sequence[int] = ()


class SeriesDraft:
    """Gathers one claim about a series, after the newest certified block or an earlier one.

    Attributes:
        record: The series' record.
        number: Its twin's number.
        bytes_max: The most that it may gather.
    """

    def __init__(
        self,
        builder: Builder,
        source: SeriesSource,
        newest: StateView,
        name: tuple[TwinId, str],
        height: int | None,
    ) -> None:
        """Starts from the newest state, a twin and the name of its series.

        Raises:
            LedgerError: SERIES_NOT_BOUND if it was not private then; HEIGHT_NOT_REACHED, PRUNED.
        """
        self._chain = builder.chain
        self.source = source
        self._newest = newest
        self._height, (self._twin_id, series) = builder.certified(height), name
        self._values: dict[bytes, ValueProof] = {}
        self._judge_of = cache(Judge)
        self.bytes_max = MAX_BYTES
        self._size = self._files = 0
        self._name = f"{series} of {self._twin_id}"
        key = bindings.private_leaf_key(series)
        self._parts = parts_claim(builder, {self._twin_id: [key.encode()]}, self._height)
        leaves = [leaf.leaf for twin in self._parts.twins for leaf in twin.leaves]
        twin = bindings.find_private_twin(newest, self._twin_id)
        if not leaves or twin is None:
            raise LedgerError(Code.SERIES_NOT_BOUND, f"{self._name} is no private series")
        record: Any = decode(leaves[0].record)
        self.record = bindings.PrivateSeries.read(self._twin_id, key, record)
        self.number = twin.number
        self.show(bindings.twin_number_key(twin.number))

    @property
    def state(self) -> SeriesState:
        """The series' record, and all values that were shown."""
        values = tuple([self._values[key] for key in sorted(self._values)])
        return SeriesState(self._parts.block, self._parts.twins[0], self.number, values)

    def read(self, key: bytes) -> bytes | None:
        """Returns a value of the state, without showing it."""
        return self._chain.state(key, self._height).value

    def show(self, key: bytes) -> bytes:
        """Adds a value of the state, or its absence, to the claim, and returns it."""
        entry = self._chain.state(key, self._height)
        self._values[key] = proof = ValueProof(key, entry.value, entry.proof.encode())
        self.spend([proof.proof, entry.value or b""])
        return entry.value or b""

    def claim(self, scope: Scope, hidden: Container[int], *, with_public: bool) -> SeriesClaim:
        """Returns the claim of a period, without the bindings whose numbers are `hidden`.

        Raises:
            LedgerError: SERIES_IS_PRIVATE or SERIES_ERASED if it could show nothing of the period;
                PROOF_TOO_LARGE, BAD_REQUEST.
        """
        scope.check()
        all_spans = list(scope.spans(self.record, self.number))
        kept = [span for span in all_spans if not span.binding.erased]
        spans = [
            span for span in kept if span.number not in hidden and self.source.reads(span.slot)
        ]
        withheld = tuple([span.number for span in kept if span not in spans])
        has_public = with_public and self._show_public(scope)
        if all_spans and not has_public and all(map(self._has_expired, spans)):
            hides = any(
                span.number in withheld and span.from_us < span.hides_to_us for span in kept
            )
            code = Code.SERIES_IS_PRIVATE if hides else Code.SERIES_ERASED
            raise LedgerError(code, self._name)
        ids = {span.binding.collection for span in spans}
        days = day_scopes(
            spans, [Collection.decode(self.show(collection_key(identifier))) for identifier in ids]
        )
        time_us = BlockHeader.decode(self._parts.block.header).time_us
        days = [day for day in days if day.day >= first_kept_day(day.keep_days, time_us)]
        proofs: list[DayProof] = []
        for _, alike in groupby(days, lambda day_scope: day_scope.day):
            proofs += self._with_seals(scope, list(map(self._open, alike)))
        return SeriesClaim(self.state, *scope, tuple(proofs), withheld)

    def _has_expired(self, span: Span) -> bool:
        return span.to_us <= self.source.first_kept_day(span.binding.keep_days) * DAY_US

    def _show_public(self, scope: Scope) -> bool:
        """Shows the fewest public totals that tell nothing of other hours; true if any exist."""
        time_us = scope.from_us
        has_any = False
        empty = dict[bytes, bool]()
        while time_us < scope.to_us:
            for period in periods_at(time_us):
                key = TotalsKey(self._twin_id, self.record.name, period).encode()
                if key not in empty:
                    empty[key] = self.read(key) is None
                if empty[key] or period.is_hour or scope.sums_up(period.from_us, period.to_us):
                    has_any = bool(self.show(key)) or has_any
                    time_us = period.to_us
                    break
        return has_any

    def _open(self, scope: DayScope) -> _Opened:
        day, collection, _ = scope
        record = Day.decode(self.show(day_key(collection, day)))
        if day < self.source.first_kept_day(scope.keep_days):
            return _Opened(scope, DayProof("expired", 0, b""))
        seal = self.source.seal(collection, day, record)
        file = None if seal is None else self.source.open(collection, day, seal)
        entries = None if file is None else self.entries(scope, record, seal)
        if entries is None:
            seal = None
            file = None
            entries = self.entries(scope, record, None)
        if entries is None:
            return _Opened(scope, DayProof("missing", 0, b""))
        segments = []
        corrected = list[int]()
        for entry in entries:
            if keys := scope.keys_in(entry.root, entry.hours):
                proof, counted = self._judged(scope, entry, keys)
                segments.append(proof)
                corrected += counted if entry.corrects else []
        links = b"".join([segment_entry.link for segment_entry in entries])
        whole = DayProof("", seal.number if seal else 0, links, (), tuple(segments))
        return _Opened(scope, whole, file, corrected)

    def entries(
        self, scope: DayScope, record: Day, seal: Seal | None
    ) -> Sequence[SegmentEntry] | None:
        """Returns the segments after a seal; None unless they lead to the day's digest."""
        after = seal.segments if seal else 0
        entries = self.source.entries(scope.collection, scope.day, after)[: record.segments - after]
        links = self.spend([entry.link for entry in entries])
        try:
            checked_links(record, seal, b"".join(links))
        except LedgerError:
            return None
        return entries

    def segment(self, scope: DayScope, entry: SegmentEntry, keys: list[int]) -> SegmentProof:
        """Returns a segment's leaves under `keys`. What is not here is cut off."""
        self._files += 1
        file = self.source.open(scope.collection, scope.day, entry)
        items = [tree.CUT + entry.root] if file is None else file.excerpt(keys, lambda _: True)
        return SegmentProof(entry.details, self.spend(items))

    def _judged(
        self, scope: DayScope, entry: SegmentEntry, keys: list[int]
    ) -> tuple[SegmentProof, list[int]]:
        """Returns a segment with its refusals, and the keys of the leaves that count."""
        proof, (day, collection, _) = self.segment(scope, entry, keys), scope
        excerpt = tree.Excerpt(entry.root, proof.excerpt)
        judge = self._judge_of(collection)
        counted, omitted = judge.leaves(self._newest, day, entry, excerpt.leaves.values())
        refused = [
            RefusedLeaf(omission.first_key, omission.code)
            for omission in omitted
            if omission.code in MAKERS_CODES
        ]
        if excerpt.hiding(keys) and self.source.is_original(collection, day, entry):
            refused.insert(0, RefusedLeaf(MISSING_KEY, Code.BAD_SEGMENT.value))
        return replace(proof, refused=tuple(refused)), [leaf.key for leaf in counted]

    def _with_seals(self, scope: Scope, opened: list[_Opened]) -> Iterator[DayProof]:
        """Yields the proofs of one day. A correction may concern another collection's sample."""
        groups = {
            span.slot: span.binding.from_us
            for opened_series in opened
            for span in opened_series.scope.spans
        }
        notes = {} if scope.detail == "samples" else dict(_sealed_notes(opened))
        keys = [key for opened_series in opened for key in opened_series.corrected]
        keys += [key for key, count in notes.items() if count and key & PART_MASK < HOURS]
        corrected = {(groups[slot_of(key)], key & PART_MASK) for key in keys}

        def shows_body(leaf: Leaf) -> bool:
            part = leaf.key & PART_MASK
            is_needed = scope.detail == "samples" or leaf.key == MISSING_KEY or part >= HOURS
            return is_needed or (groups[slot_of(leaf.key)], part) in corrected

        for (day, _, spans), proof, seal, _ in opened:
            wanted = [MISSING_KEY]
            for span in spans:
                is_plain = all(group != span.binding.from_us for group, _ in corrected)
                is_summed = is_plain and scope.sums_up_day(day) and span.slot | DAY_PART in notes
                wanted += [span.slot | DAY_PART] if is_summed else span.keys(day)
                wanted.append(span.slot | OMITTED_PART)
            items = [] if seal is None else seal.excerpt(wanted, shows_body)
            yield replace(proof, excerpt=self.spend(items))

    def spend(self, items: list[bytes]) -> tuple[bytes, ...]:
        """Counts bytes against the limits, and returns them. Raises PROOF_TOO_LARGE."""
        self._size += sum(map(len, items))
        is_long = self._files > _FILES_MAX or len(self._values) > _VALUES_MAX
        if is_long or self._size > self.bytes_max:
            detail = f"ask for a shorter period of {self._name}, or wait until its days are sealed"
            raise LedgerError(Code.PROOF_TOO_LARGE, detail)
        return tuple(items)


def _sealed_notes(opened: list[_Opened]) -> Iterator[tuple[int, int]]:
    """Yields the key of each sealed hour and day with its number of notes.

    A day is left out if one of its hours cannot be read, since that hour may be corrected.
    """
    for (day, _, spans), _, seal, _ in opened:
        for span in spans:
            keys = [*span.keys(day), span.slot | DAY_PART]
            is_whole = True
            for _, page in seal.pages(keys) if seal else ():
                leaves = [leaf for leaf in page.leaves if leaf.key in keys] if page else []
                is_whole = is_whole and page is not None and not any(leaf.blank for leaf in leaves)
                yield from [
                    (leaf.key, len(leaf.notes))
                    for leaf in leaves
                    if is_whole or leaf.key != keys[-1]
                ]
