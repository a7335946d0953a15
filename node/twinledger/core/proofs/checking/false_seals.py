"""Checks the claim that a seal is false. It needs nobody's word: seal and segments are compared."""

from __future__ import annotations

from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.checking.result import CheckedClaim, checked_claim
from twinledger.core.proofs.checking.series import Records
from twinledger.core.proofs.checking.trust import errors_as
from twinledger.core.proofs.claims import DayProof, FalseSealClaim
from twinledger.core.proofs.series import excerpts
from twinledger.core.proofs.series.excerpts import notes_at, require, require_only
from twinledger.core.proofs.series.scope import DayScope, Span
from twinledger.core.segments.leaves import Figures, Leaf, Omission
from twinledger.core.segments.merging import as_sealed, merge_hours
from twinledger.core.segments.tree import Excerpt
from twinledger.core.twins.private.bindings import SeriesBinding
from twinledger.core.twins.private.days import Day, Seal, chain_links, day_key
from twinledger.core.twins.private.keys import (
    DAY_PART,
    HOURS,
    MISSING_KEY,
    OMITTED_PART,
    PART_MASK,
    slot_of,
    split_key,
)


class Comparison:
    """One leaf of a seal, against what the seal must have there.

    Attributes:
        scope: Its day with its hour; without any hour for the figures of the day.
        keys: The keys for which the seal's excerpt must be complete.
        hours: After `fault`, the figures of the hour in the seal and in its segments.
    """

    def __init__(self, day: int, key: int, binding: SeriesBinding) -> None:
        self._key = key
        slot = slot_of(key)
        part = key & PART_MASK
        from_us = (day * HOURS + part) * HOUR_US
        to_us = from_us + HOUR_US
        span = Span(split_key(key).binding, slot, binding, from_us, to_us, to_us)
        self.scope = DayScope(day, binding.collection, [span])
        is_day = part == DAY_PART
        self.keys = [*range(slot, key + 1)] if is_day else [MISSING_KEY, key, slot | OMITTED_PART]
        self.hours = Figures(), Figures()

    def fault(self, seal: Seal, links: dict[int, bytes], proof: DayProof) -> str:
        """Returns what is false: ``digest``, ``day`` or ``hour``. Else it raises a LedgerError."""
        covered = {number: link for number, link in links.items() if number <= seal.segments}
        if chain_links(ZERO_HASH, covered.values()) != seal.digest:
            require(not proof.excerpt and not proof.segments, "it shows more than it needs")
            return "digest"
        excerpt = Excerpt(seal.root, proof.excerpt)
        require_only(excerpt, self.keys)
        require(not excerpt.hiding(self.keys), "its excerpt of the seal is not complete")
        notes = notes_at(excerpt, self._key)
        if self._key & PART_MASK == DAY_PART:
            has_samples = proof.segments or excerpt.leaves.keys() - {self._key}
            require(not has_samples, "it shows more than it needs")
            hours = [
                other_figures for key, other_figures in excerpt.figures.items() if key != self._key
            ]
            figures = [list(Figures.together(hours))] if hours else []
            require(encode(notes) != encode(figures), "the seal agrees with its hours")
            return "day"
        sealed = excerpt.leaves.get(self._key, Leaf(0))
        sent = self._sent(excerpt, covered, proof)
        require(sealed.body(b"") != sent.body(b""), "the seal agrees with its segments")
        self.hours = sealed.figures, sent.figures
        return "hour"

    def _sent(self, sealed: Excerpt, links: dict[int, bytes], proof: DayProof) -> Leaf:
        """Returns the leaf that the segments give, without those that the seal omits openly."""
        key, (day, _, [span]), leaves = self._key, self.scope, []
        notes = [*notes_at(sealed, MISSING_KEY), *notes_at(sealed, span.slot | OMITTED_PART)]
        omitted = {
            omission.segment
            for omission in map(Omission.read, notes)
            if omission.first_key <= key <= omission.last_key and omission.hours & span.hours(day)
        }
        for entry, excerpt, segment in excerpts.checked_segments(self.scope, links, proof.segments):
            require(not segment.refused, "a refusal fits no leaf")
            if entry.number not in omitted:
                require(not excerpt.hiding([key]), "its excerpt of a segment is not complete")
                leaf = excerpt.leaves.get(key)
                if leaf and not excerpts.evident_refusal(leaf, day, entry, span.binding):
                    leaves.append(as_sealed(leaf, entry))
        return next(merge_hours(leaves), Leaf(0))


def check_false_seal(claim: FalseSealClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim that a seal is false."""
    records = Records(claim.state, head)
    proof = claim.proof
    part = claim.key & PART_MASK
    with errors_as(Code.PROOF_STATE):
        slots = records.series.slots(claim.state.number)
        kept = {slot: binding for slot, binding in slots.items() if not binding.erased}
        is_named = slot_of(claim.key) in kept and part <= DAY_PART and not proof.lacks
        require(is_named, "it names no leaf that a seal must have")
        comparison = Comparison(claim.day, claim.key, kept[slot_of(claim.key)])
        record = Day.decode(records.take(day_key(comparison.scope.collection, claim.day)))
        records.finish()
        seal = excerpts.seal_in(record, proof.seal)
        fault = comparison.fault(seal, excerpts.checked_links(record, None, proof.links), proof)
    facts = {
        "twin_id": records.twin_id,
        "series": records.series.name,
        "day": claim.day,
        "hour": part if fault == "hour" else None,
        "fault": fault,
        "seal": seal.number,
        "sealer": seal.sealer,
        "vouchers": [
            *excerpts.seal_word(record, seal, claim.day, *comparison.scope.spans).vouchers
        ],
        "sealed": comparison.hours[0]._asdict(),
        "sent": comparison.hours[1]._asdict(),
        "disclosed": sum(figures.samples + figures.notes for figures in comparison.hours),
    }
    about = {"number": seal.number, "collection": comparison.scope.collection, "day": claim.day}
    return checked_claim("false_seal", records.header, facts, root=seal.root, **about)
