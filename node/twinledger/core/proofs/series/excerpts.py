"""Checks one day of a claim: the chain of its links, its seal and its later segments."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import member_of
from twinledger.core.proofs.claims import DayProof, SegmentProof
from twinledger.core.proofs.series.gaps import Gap, GapKind, omission_gap
from twinledger.core.proofs.series.result import SealWord
from twinledger.core.proofs.series.scope import DayScope, Scope, Span
from twinledger.core.segments.judge import check_form
from twinledger.core.segments.leaves import Figures, Leaf, Omission, SealedCorrection
from twinledger.core.segments.merging import as_sealed
from twinledger.core.segments.tree import Excerpt
from twinledger.core.twins.private import days
from twinledger.core.twins.private.bindings import SeriesBinding
from twinledger.core.twins.private.days import LINK_BYTES, Day, Seal, SegmentEntry
from twinledger.core.twins.private.keys import (
    DAY_PART,
    HOURS,
    MISSING_KEY,
    OMITTED_PART,
    PART_MASK,
    key_range,
    slot_of,
)
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX, Origin

MAKERS_CODES: Final = ("TWIN_RETIRED", "ACCESS_DENIED", "SIGN_OFF_MISSING", "MODEL_VIOLATION")
"""The refusals that need a twin's terms, which no proof shows."""


def require(condition: object, fault: str) -> None:
    """Raises PROOF_STATE unless a condition holds."""
    if not condition:
        raise LedgerError(Code.PROOF_STATE, fault)


def seal_in(record: Day, number: int) -> Seal:
    """Returns the seal with a number, or raises PROOF_STATE."""
    seals = [seal for seal in record.seals if seal.number == number]
    require(seals, "it names a seal that the ledger does not have")
    return seals[0]


def checked_links(record: Day, seal: Seal | None, raw: bytes) -> dict[int, bytes]:
    """Returns the links after a seal by their numbers, or raises PROOF_STATE unless all are."""
    sealed, digest = (seal.segments, seal.digest) if seal else (0, ZERO_HASH)
    links = [raw[start : start + LINK_BYTES] for start in range(0, len(raw), LINK_BYTES)]
    is_whole = len(raw) == (record.segments - sealed) * LINK_BYTES
    is_chained = is_whole and days.chain_links(digest, links) == record.digest
    require(is_chained, "its segments are not those of their day")
    return dict(enumerate(links, sealed + 1))


def checked_segments(
    scope: DayScope, links: dict[int, bytes], segments: Sequence[SegmentProof]
) -> Iterator[tuple[SegmentEntry, Excerpt, SegmentProof]]:
    """Yields each segment that could hold a key of the scope, or raises a LedgerError."""
    needed = [number for number, link in links.items() if scope.keys_in(*days.split_link(link))]
    require(len(needed) == len(segments), "it has other segments than its period needs")
    for number, proof in zip(needed, segments, strict=True):
        root, hours = days.split_link(links[number])
        entry = SegmentEntry(number, root, hours, *days.read_details(proof.details))
        require(entry.link == links[number], "the details of a segment were altered")
        excerpt = Excerpt(root, proof.excerpt)
        require_only(excerpt, scope.keys_in(root, hours))
        require(len(excerpt.leaves) == len(excerpt.figures), "an unsealed leaf has no body")
        yield entry, excerpt, proof


def require_only(excerpt: Excerpt, keys: Iterable[int]) -> None:
    """Raises PROOF_STATE if an excerpt has a leaf with another key."""
    require(excerpt.figures.keys() <= set(keys), "it shows a leaf outside its series or period")


def notes_at(excerpt: Excerpt, key: int) -> list[object]:
    """Returns the notes of a leaf, if there is one. Raises PROOF_STATE for a mere summary."""
    require(key in excerpt.leaves or key not in excerpt.figures, "a leaf lacks its notes")
    return excerpt.leaves[key].notes if key in excerpt.leaves else []


def evident_refusal(leaf: Leaf, day: int, entry: SegmentEntry, binding: SeriesBinding) -> str:
    """Returns the code of a leaf whose form or period is wrong; else nothing."""
    try:
        first_us, last_us, _ = check_form(leaf, day, entry)
    except LedgerError:
        return Code.BAD_SEGMENT.value
    height = entry.origin.height
    end_us = binding.reach_us + SAMPLE_LEAD_US_MAX if entry.corrects else binding.to_us
    is_late = 0 < binding.ended < height and last_us >= end_us
    if (
        binding.begun >= height
        or 0 < binding.closed < height
        or first_us < binding.from_us
        or is_late
    ):
        return Code.SERIES_NOT_BOUND.value
    is_early = last_us > entry.origin.block_time_us + SAMPLE_LEAD_US_MAX
    return Code.BAD_SAMPLE_TIME.value if is_early else ""


def seal_word(record: Day, seal: Seal, day: int, span: Span) -> SealWord:
    """Returns who stands for a seal and who against it. Sealing again ends no dispute."""
    vouchers = seal.vouchers
    against = {
        identity
        for seal in record.seals
        for identity in seal.disputed
        if member_of(identity) not in vouchers
    }
    holders = sorted(filter(span.binding.is_held_by, vouchers))
    return SealWord(day, span.number, seal.number, tuple(holders), tuple(sorted(against)))


class DayContent:
    """All that counts of one day, from each collection that is added.

    Attributes:
        leaves: The leaves with bodies, in a seal's form, by key and then in the order of segments.
        figures: The figures of the sealed hours and days that come without samples, by key.
        origins: The origins of the unsealed leaves, by key and segment.
        seals: As in `ProvenSeries`; so are `authors`, `unproven_rights`, `gaps` and `disclosed`.
    """

    def __init__(self, scope: Scope, day: int) -> None:
        self.day, self._scope = day, scope
        self.leaves = defaultdict[int, list[Leaf]](list)
        self.figures: dict[int, Figures] = {}
        self.origins: dict[tuple[int, int], Origin] = {}
        self.authors = set[str]()
        self.unproven_rights = set[str]()
        self.seals: list[SealWord] = []
        self.gaps: list[Gap] = []
        self.disclosed = 0

    def add(self, scope: DayScope, record: Day, proof: DayProof) -> None:
        """Checks and adds a collection's day, or raises a LedgerError."""
        if proof.lacks:
            kinds = ("missing", "expired") if scope.keep_days else ("missing",)
            is_empty = proof == DayProof(proof.lacks, 0, b"")
            require(is_empty and proof.lacks in kinds, "a day is left out for no known reason")
            for span in scope.spans:
                self._lack(GapKind(proof.lacks), span.keys(self.day))
            return
        seal = seal_in(record, proof.seal) if proof.seal or proof.excerpt else None
        links = checked_links(record, seal, proof.links)
        if seal is not None:
            excerpt = Excerpt(seal.root, proof.excerpt)
            keys = []
            for span in scope.spans:
                keys += self._add_sealed(span, excerpt)
                self.seals.append(word := seal_word(record, seal, self.day, span))
                for disputer in word.disputers:
                    hours = span.hours(self.day)
                    self.gaps.append(Gap.of_hours(GapKind.DISPUTED, self.day, hours, disputer))
            require_only(excerpt, keys)
        for segment in checked_segments(scope, links, proof.segments):
            self._add_segment(scope, *segment)

    def _add_sealed(self, span: Span, excerpt: Excerpt) -> list[int]:
        """Adds a binding's part of a seal, and returns the keys that it may show."""
        keys = span.keys(self.day)
        hours = span.hours(self.day)
        whole = span.slot | DAY_PART
        lists = [MISSING_KEY, span.slot | OMITTED_PART]
        if excerpt.hiding(lists):
            self._lack(GapKind.MISSING, keys)
        for omission in [Omission.read(note) for key in lists for note in notes_at(excerpt, key)]:
            if omission.concerns(span.slot, hours):
                self.gaps.append(omission_gap(omission, self.day, hours))
        if self._scope.sums_up_day(self.day) and whole in excerpt.figures:
            require(len(notes := notes_at(excerpt, whole)) == 1, "a sealed day is malformed")
            self.figures[whole] = Figures.read(notes[0])
            return [*lists, whole]
        self._lack(GapKind.MISSING, _hidden(excerpt, keys))
        for key in keys:
            if leaf := excerpt.leaves.get(key):
                _check_sealed(leaf, self.day)
                self.leaves[key].append(leaf)
                self.disclosed += len(leaf.values) + len(leaf.notes)
            elif key in excerpt.figures:
                require(self._scope.detail != "samples", "an hour lacks its samples")
                self.figures[key] = excerpt.figures[key]
        return [*lists, *keys]

    def _add_segment(
        self, scope: DayScope, entry: SegmentEntry, excerpt: Excerpt, proof: SegmentProof
    ) -> None:
        author = entry.origin.authors[0]
        refused = {refusal.key: refusal.code for refusal in proof.refused}
        require(
            [refusal.key for refusal in proof.refused] == sorted(refused),
            "refusals are out of order",
        )
        hidden = _hidden(excerpt, scope.keys_in(entry.root, entry.hours))
        if hidden and refused.get(MISSING_KEY) == Code.BAD_SEGMENT.value:
            self._lack(GapKind.REFUSED, hidden, author, refused.pop(MISSING_KEY))
        else:
            self._lack(GapKind.MISSING, hidden, author)
        bindings = {span.slot: span.binding for span in scope.spans}
        for key, leaf in excerpt.leaves.items():
            self.disclosed += len(leaf.values) + len(leaf.notes)
            if code := evident_refusal(leaf, self.day, entry, bindings[slot_of(key)]):
                gap = Gap.of_hours(GapKind.REFUSED, self.day, 1 << (key & PART_MASK), author)
                self.gaps.append(replace(gap, code=code))
            elif refused.get(key) in MAKERS_CODES:
                self._lack(GapKind.REFUSED, [key], author, refused.pop(key))
            else:
                self.leaves[key].append(as_sealed(leaf, entry))
                self.origins[key, entry.number] = entry.origin
                self.authors.update(entry.origin.authors)
                # The ledger has checked the authors' right only for the two keys of the root.
                if slot_of(key) not in map(slot_of, key_range(entry.root)):
                    self.unproven_rights.update(entry.origin.authors)
        require(not refused, "a refusal fits no leaf")

    def _lack(self, kind: GapKind, keys: list[int], author: str = "", code: str = "") -> None:
        """Notes a gap on the maker's word, in the hour of each key."""
        for key in keys:
            from_us = (self.day * HOURS + (key & PART_MASK)) * HOUR_US
            gap = Gap(kind, from_us, from_us + HOUR_US, author, code, is_makers_word=True)
            self.gaps.append(gap)


def _hidden(excerpt: Excerpt, keys: list[int]) -> list[int]:
    return [key for key in keys if excerpt.hiding([key])] if excerpt.hiding(keys) else []


def _check_sealed(leaf: Leaf, day: int) -> None:
    times_us = leaf.times_us + [SealedCorrection.read(note).change.time_us for note in leaf.notes]
    is_within = {time_us // HOUR_US for time_us in times_us} <= {
        day * HOURS + (leaf.key & PART_MASK)
    }
    require(is_within and len(leaf.segments) == len(leaf.values), "a sealed hour is malformed")
