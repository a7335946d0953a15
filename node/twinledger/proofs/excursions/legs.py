"""Who had the twin throughout a period: its entries of custody, and before those its owners."""

from __future__ import annotations

from typing import Final, NamedTuple

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.receipt import EventKind
from twinledger.proofs.checking.custody import run_of_entries
from twinledger.proofs.checking.trust import errors_as
from twinledger.proofs.claims import ExcursionClaim
from twinledger.proofs.excursions.records import Records, State
from twinledger.proofs.series.excerpts import require
from twinledger.twins.custody import CustodyEntry, CustodyRecord, custody_key, entry_key

OWNER: Final = "owner"


class Leg(NamedTuple):
    """A custodian from some time until the next leg.

    Attributes:
        custodian: The member.
        from_us: The beginning. That of the first leg is the period's.
        kind: `OWNER` for an owner before any entry of custody, or else the kind of its entry.
        giver: The custodian before it; empty for the first owner.
    """

    custodian: str
    from_us: int
    kind: str
    giver: str = ""


def check_legs(claim: ExcursionClaim, records: Records) -> tuple[list[Leg], list[CustodyEntry]]:
    """Returns the legs of the period, and the entries in the file; or raises PROOF_STATE."""
    with errors_as(Code.PROOF_STATE):
        entries = _entries(claim, records.last)
    legs = []
    if not entries or entries[0].since_us > claim.from_us:
        legs = _owners(claim, records, entries[0] if entries else None)
    for it in entries:
        if it.receiver != it.giver or not legs:
            legs.append(Leg(it.receiver, it.since_us, it.kind.value, it.giver))
    first = [it for it in legs if it.from_us <= claim.from_us][-1]
    later = [it for it in legs if claim.from_us < it.from_us < claim.to_us]
    return [first._replace(from_us=claim.from_us), *later], entries


def _entries(claim: ExcursionClaim, state: State) -> list[CustodyEntry]:
    """Times never fall, so a run from before the period until after it leaves none out."""
    raw = state.take(custody_key(claim.id))
    if raw is None:
        return []
    count, run = CustodyRecord.decode(raw).entries, run_of_entries(claim.id, state.values)
    require(run, "it lacks a hand-over of its period")
    (first, oldest), (last, newest) = run[0], run[-1]
    begins = first == 1 or (oldest.since_us < claim.from_us and not oldest.kind.is_report)
    ends = last == count or newest.since_us >= claim.to_us
    require(begins and ends, "it lacks a hand-over of its period")
    for number, _ in run:
        state.take(entry_key(claim.id, number))
    return [entry for _, entry in run]


def _owners(claim: ExcursionClaim, records: Records, entry: CustodyEntry | None) -> list[Leg]:
    """Returns the legs before the first entry.

    Each sale comes with the state before it, so that no change of the owner goes unexplained.
    """
    first, *later = records.states
    is_new = first.twin.version == 1 or any(
        it.event.version == 1 and it.header.height == first.header.height for it in records.events
    )
    require(is_new or first.header.time_us <= claim.from_us, "it lacks the owner at its beginning")
    until_us = min(entry.since_us, claim.to_us) if entry else claim.to_us
    end = entry.origin.height if entry else records.last.header.height + 1
    sales = [it for it in records.events if it.event.kind is EventKind.TWIN_TRANSFERRED]
    sales = [it for it in sales if first.header.height < it.header.height < end]
    legs = [Leg(first.twin.owner, claim.from_us, OWNER)]
    for state in later:
        while sales and sales[0].header.height <= state.header.height:
            header, _, _, applied = sales.pop(0)
            if applied is None or records.at(header.height - 1) is None:
                raise LedgerError(Code.PROOF_STATE, "it lacks a part of a sale")
            sale, time_us = applied.operation.transfer_twin, header.time_us
            if sale.HasField("observed_at_us"):
                time_us = min(sale.observed_at_us, time_us)
            if time_us >= until_us:
                return legs
            seller = legs[-1]
            legs.append(Leg(sale.new_owner, max(time_us, seller.from_us), OWNER, seller.custodian))
        if state.header.height < end:
            require(state.twin.owner == legs[-1].custodian, "it lacks a sale")
    require(entry is None or entry.giver == legs[-1].custodian, "it lacks a sale")
    return legs
