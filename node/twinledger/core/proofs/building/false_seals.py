"""Looks for a leaf of one series in which a day's seal is false, and builds the claim of it."""

from collections.abc import Container, Iterator, Sequence
from contextlib import suppress

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.building.series import SeriesDraft
from twinledger.core.proofs.checking.false_seals import Comparison
from twinledger.core.proofs.claims import DayProof, FalseSealClaim
from twinledger.core.proofs.series.scope import DayScope
from twinledger.core.twins.private.bindings import SeriesBinding
from twinledger.core.twins.private.days import Day, Seal, SegmentEntry, day_key
from twinledger.core.twins.private.keys import DAY_PART, HOURS, PART_MASK


def false_seal_claim(draft: SeriesDraft, day: int, hidden: Container[int]) -> FalseSealClaim:
    """Returns the claim of the first fault, in any binding whose number is not `hidden`.

    Raises:
        LedgerError: SERIES_IS_PRIVATE, PROOF_TOO_LARGE; BAD_REQUEST if no fault can be shown.
    """
    source = draft.source
    slots = draft.record.slots(draft.number)
    readable = [
        slot for number, slot in enumerate(slots) if number not in hidden and source.reads(slot)
    ]
    if not readable:
        raise LedgerError(Code.SERIES_IS_PRIVATE, draft.record.name)
    for slot in readable:
        binding = slots[slot]
        raw = draft.read(record_key := day_key(binding.collection, day))
        if raw and day >= source.first_kept_day(binding.keep_days):
            for key, proof in _faults(draft, day, Day.decode(raw), slot, binding):
                draft.show(record_key)
                return FalseSealClaim(draft.state, day, key, proof)
    detail = f"no seal of that day is false in {draft.record.name}, as far as this node can show"
    raise LedgerError(Code.BAD_REQUEST, f"{detail} from the seals and segments that it has")


def _faults(
    draft: SeriesDraft, day: int, record: Day, slot: int, binding: SeriesBinding
) -> Iterator[tuple[int, DayProof]]:
    """Yields the faults that disclose no sample before the others, the newest seal first."""
    entries = draft.entries(DayScope(day, binding.collection, []), record, None) or ()
    links = {entry.number: entry.link for entry in entries}
    for seal in reversed(record.seals) if entries else ():
        for key in (slot | DAY_PART, *range(slot, slot + HOURS)):
            comparison = Comparison(day, key, binding)
            for proof in _candidates(
                draft, comparison, key, seal, entries, b"".join(links.values())
            ):
                with suppress(LedgerError):
                    comparison.fault(seal, links, proof)
                    yield key, proof


def _candidates(
    draft: SeriesDraft,
    comparison: Comparison,
    key: int,
    seal: Seal,
    entries: Sequence[SegmentEntry],
    links: bytes,
) -> Iterator[DayProof]:
    scope = comparison.scope
    is_day = key & PART_MASK == DAY_PART
    if is_day:
        yield DayProof("", seal.number, links)  # enough if its digest is false
    if file := draft.source.open(scope.collection, scope.day, seal):
        items = file.excerpt(comparison.keys, lambda leaf: not is_day or leaf.key == key)
        needed = [
            entry for entry in entries[: seal.segments] if scope.keys_in(entry.root, entry.hours)
        ]
        segments = tuple([draft.segment(scope, entry, [key]) for entry in needed])
        yield DayProof("", seal.number, links, draft.spend(items), segments)
