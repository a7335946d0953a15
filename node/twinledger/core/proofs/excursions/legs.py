"""Who had the twin throughout a period: its entries of custody, and before those its owners."""

from __future__ import annotations

from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.proofs.checking.custody import run_of_entries
from twinledger.core.proofs.checking.trust import errors_as
from twinledger.core.proofs.claims import ExcursionClaim
from twinledger.core.proofs.excursions.records import Happened, Records, State
from twinledger.core.proofs.series.excerpts import require
from twinledger.core.twins.custody import (
    CustodyEntry,
    CustodyKind,
    CustodyRecord,
    custody_key,
    entry_key,
)

OWNER: Final = "owner"
EVENT_KINDS: Final = {
    CustodyKind.HAND_OVER: EventKind.TWIN_HANDED_OVER,
    CustodyKind.SALE: EventKind.TWIN_TRANSFERRED,
    CustodyKind.LOST: EventKind.CUSTODY_REPORTED,
    CustodyKind.UNANSWERED: EventKind.CUSTODY_REPORTED,
    CustodyKind.TAKE_OVER: EventKind.TWIN_HANDED_OVER,
}
"""The event that comes with each kind of entry."""
_SALE_AND_BACK: Final = 2
"""The updates that it takes. A single sale would show in the next state."""


class Leg(NamedTuple):
    """The period in which one custodian has the twin. It lasts until the next leg.

    Attributes:
        custodian: The member.
        from_us: The beginning. That of the first leg is the period's.
        kind: `OWNER` for an owner before any entry of custody, or else the kind of its entry.
        giver: The custodian before it; empty for the first owner.
        is_taken: Whether it ends with a take-over, which its custodian did not sign.
        is_proven: False for an owner if the file could hide a sale and a sale back.
    """

    custodian: str
    from_us: int
    kind: str
    giver: str = ""
    is_taken: bool = False
    is_proven: bool = True


def check_legs(claim: ExcursionClaim, records: Records) -> tuple[list[Leg], list[CustodyEntry]]:
    """Returns the legs of the period, and the entries in the file; or raises PROOF_STATE."""
    with errors_as(Code.PROOF_STATE):
        entries = _entries(claim, records.last)
    legs = []
    if not entries or entries[0].since_us > claim.from_us:
        owners, until_version = _owners(claim, records, entries[0] if entries else None)
        is_proven = _is_shown(records, until_version)
        is_proven &= not (entries and _is_unordered(records, entries[0], until_version))
        legs = [owner._replace(is_proven=is_proven) for owner in owners]
        end_us = entries[0].since_us if entries else claim.to_us
        legs = [
            leg for leg in _since_creation(records, legs, until_version) if leg.from_us < end_us
        ]
    for entry in entries:
        if not legs or entry.receiver != legs[-1].custodian:
            if legs and entry.kind is CustodyKind.TAKE_OVER:
                legs[-1] = legs[-1]._replace(is_taken=True)
            legs.append(Leg(entry.receiver, entry.since_us, entry.kind.value, entry.giver))
    first = [leg for leg in legs if leg.from_us <= claim.from_us][-1]
    later = [leg for leg in legs if claim.from_us < leg.from_us < claim.to_us]
    return [first._replace(from_us=claim.from_us), *later], entries


def _entries(claim: ExcursionClaim, state: State) -> list[CustodyEntry]:
    """Times never fall, so a run from before the period until after it leaves none out."""
    raw = state.take(custody_key(claim.id))
    if raw is None:
        return []
    count = CustodyRecord.decode(raw).entries
    run = run_of_entries(claim.id, state.values)
    require(run, "it lacks a hand-over of its period")
    (first, oldest), (last, newest) = run[0], run[-1]
    begins = first == 1 or (oldest.since_us < claim.from_us and not oldest.kind.is_report)
    ends = last == count or newest.since_us >= claim.to_us
    require(begins and ends, "it lacks a hand-over of its period")
    for number, _ in run:
        state.take(entry_key(claim.id, number))
    return [entry for _, entry in run]


def _unshown(records: Records, state: State, until_version: int) -> int:
    """Returns how many updates after a state, and before a version, have no receipt."""
    first = state.twin.version
    versions = {event.event.version for event in records.events}
    return until_version - first - 1 - sum(first < version < until_version for version in versions)


def _is_shown(records: Records, until_version: int) -> bool:
    """Returns whether no sale can be hidden. Another in its block would mask a single one."""
    sales = (event for event in records.events if event.event.kind is EventKind.TWIN_TRANSFERRED)
    return _unshown(records, records.states[0], until_version) < _SALE_AND_BACK and not any(
        _unshown(records, state, sale.event.version) > 0
        for sale in sales
        if sale.event.version <= until_version and (state := records.at(sale.header.height - 1))
    )


def _is_unordered(records: Records, entry: CustodyEntry, until_version: int) -> bool:
    """Returns whether a sale of an entry's block may precede it, since its receipt is lacking."""
    return _own_event(records, entry) is None and any(
        event.event.kind is EventKind.TWIN_TRANSFERRED and event.event.version < until_version
        for event in records.events
        if event.header.height == entry.origin.height
    )


def _since_creation(records: Records, legs: list[Leg], until_version: int) -> list[Leg]:
    """Marks the owners before the first state as unproven, if its block can have a sale."""
    first = records.states[0]
    time_us = first.header.time_us
    end = min(first.twin.version + 1, until_version)
    others = (
        event.event
        for event in records.events
        if event.event.kind is not EventKind.TWIN_TRANSFERRED
    )
    shown = {other.version for other in others if 1 < other.version < end}
    earlier = [leg for leg in legs if leg.from_us < time_us]
    if not earlier or len(shown) + 2 >= end:
        return legs
    rest = [earlier[-1]._replace(from_us=time_us), *legs[len(earlier) :]]
    return [*(leg._replace(is_proven=False) for leg in earlier), *rest]


def _own_event(records: Records, entry: CustodyEntry) -> int | None:
    """Returns the position of an entry's event, if the file has its receipt."""
    own = entry.origin.transaction_id, EVENT_KINDS[entry.kind]
    events = enumerate(records.events)
    return next(
        (at for at, happened in events if (happened.transaction_id, happened.event.kind) == own),
        None,
    )


def _before(records: Records, entry: CustodyEntry) -> list[Happened]:
    """Returns the events before an entry's own; without its receipt, those of earlier blocks."""
    if (own := _own_event(records, entry)) is not None:
        return records.events[:own]
    return [event for event in records.events if event.header.height < entry.origin.height]


def _owners(
    claim: ExcursionClaim, records: Records, entry: CustodyEntry | None
) -> tuple[list[Leg], int]:
    """Returns the legs before the first entry, and a version from which no sale changes them.

    Each sale comes with the state before it, so that no change of the owner goes unexplained.
    """
    first, *later = records.states
    is_new = first.twin.version == 1 or any(
        happened.event.version == 1 and happened.header.height == first.header.height
        for happened in records.events
    )
    require(is_new or first.header.time_us <= claim.from_us, "it lacks the owner at its beginning")
    until_us = min(entry.since_us, claim.to_us) if entry else claim.to_us
    end = entry.origin.height if entry else records.last.header.height + 1
    earlier = _before(records, entry) if entry else records.events
    sales = [happened for happened in earlier if happened.event.kind is EventKind.TWIN_TRANSFERRED]
    sales = [sale for sale in sales if first.header.height < sale.header.height]
    owner = entry.giver if entry and end <= first.header.height else first.twin.owner
    legs = [Leg(owner, claim.from_us, OWNER)]
    for state in later:
        while sales and sales[0].header.height <= state.header.height:
            header, _, event, applied = sales.pop(0)
            if applied is None or records.at(header.height - 1) is None:
                raise LedgerError(Code.PROOF_STATE, "it lacks a part of a sale")
            sale, time_us = applied.operation.transfer_twin, header.time_us
            if sale.HasField("observed_at_us"):
                time_us = min(sale.observed_at_us, time_us)
            if time_us >= until_us:
                return legs, event.version
            seller = legs[-1]
            legs.append(Leg(sale.new_owner, max(time_us, seller.from_us), OWNER, seller.custodian))
        if state.header.height < end:
            require(state.twin.owner == legs[-1].custodian, "it lacks a sale")
    require(entry is None or entry.giver == legs[-1].custodian, "it lacks a sale")
    own = _own_event(records, entry) if entry else None
    if own is not None:
        return legs, records.events[own].event.version
    states = [state for state in records.states if state.header.height >= end] or [records.last]
    versions = [state.twin.version + 1 for state in states]
    versions += [
        happened.event.version for happened in records.events if happened.header.height > end
    ]
    return legs, min(versions)
