"""The operations on custody: a hand-over, the owner's report, and the part of a sale.

Nobody becomes a custodian without signing, and no access rule changes who must sign.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import read_reason
from twinledger.core.consortium.storing import is_removed
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.content.reference import FILE
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import PATH_DEPTH_MAX, Limits
from twinledger.core.ledger.names import MemberName, RelationshipName, TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft, StateView
from twinledger.core.ledger.wire import optional
from twinledger.core.twins import custody
from twinledger.core.twins.access import KEEPERS
from twinledger.core.twins.change import chained_salt, origin_of, store_update
from twinledger.core.twins.content.records import Content, content_key
from twinledger.core.twins.custody import CustodyEntry, CustodyKind, CustodyRecord
from twinledger.core.twins.operations.guard import has_keeper, require_keeper
from twinledger.core.twins.operations.kind import TwinOperationKind, disclose_whole
from twinledger.core.twins.private.legs import hand_over_series
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import relationship_key
from twinledger.v1.custody_pb2 import HandOver, ReportCustody

_ENTRY_WORK: Final = 300
"""The cost of a record and an entry, with their paths in the state tree."""
_TEXT_BYTES_PER_WORK: Final = 16


def _read_hand_over(message: HandOver, _limits: Limits) -> HandOver:
    names.twin_id(message.twin_id)
    if names.member(message.giver) == names.member(message.receiver):
        raise LedgerError(Code.BAD_HAND_OVER, f"{message.giver} is both giver and receiver")
    read_reason(message.note, is_required=False)
    if message.photo or message.photo_version:
        names.path(message.photo, PATH_DEPTH_MAX)
    if message.container or message.relationship:
        names.twin_id(message.container)
        names.relationship(message.relationship)
    return message


def hand_over(state: StateDraft, message: HandOver, context: Context) -> Event:
    """Makes the receiver the custodian.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED, NOT_CUSTODIAN, MEMBER_NOT_FOUND,
            BAD_HAND_OVER_TIME, BAD_HAND_OVER or CONTENT_NOT_FOUND.
    """
    twin = load_twin(state, TwinId(message.twin_id))
    before = custody.find_custody(state, twin.twin_id)
    giver = MemberName(message.giver)
    receiver = MemberName(message.receiver)
    # By member and not by role, which a reader who rebuilds the twin does not know.
    is_absent = all(author.member != giver for author in context.authors)
    is_take_over = before is not None and bool(before.report) and is_absent
    observed_at_us = optional(message, "observed_at_us")
    entry = CustodyEntry(
        CustodyKind.TAKE_OVER if is_take_over else CustodyKind.HAND_OVER,
        giver,
        receiver,
        _time_us(observed_at_us, context),
        origin_of(context, observed_at_us),
        message.note,
        photo=message.photo,
        photo_version=message.photo_version,
        container=message.container,
    )
    if not context.rebuilding:
        signer = twin.owner if is_take_over and has_keeper(context, twin.owner) else giver
        require_keeper(context, signer, f"handing over {twin.twin_id}")
        _require_custodian(twin, before, giver)
        if context.agreed.member(receiver) is None or is_removed(state, receiver):
            raise LedgerError(Code.MEMBER_NOT_FOUND, receiver)
        _check_time(twin, before, observed_at_us, context)
        if message.container:
            _check_part(state, message, entry)
        if message.photo:
            _check_photo(state, twin.twin_id, message)
        require_keeper(context, receiver, f"accepting {twin.twin_id}")
    hand_over_series(state, twin, entry, context)
    _append(state, twin.twin_id, before, _accepted(entry, context), context)
    return store_update(state, twin, context, EventKind.TWIN_HANDED_OVER)


def _require_custodian(twin: TwinRecord, record: CustodyRecord | None, member: str) -> None:
    """Its error does not name the custodian, since any member can sign as the giver."""
    if member != (twin.owner if record is None else record.custodian):
        raise LedgerError(Code.NOT_CUSTODIAN, f"{member} does not have {twin.twin_id}")


def _time_us(observed_at_us: int | None, context: Context) -> int:
    return context.time_us if observed_at_us is None else min(observed_at_us, context.time_us)


def _check_time(
    twin: TwinRecord, before: CustodyRecord | None, observed_at_us: int | None, context: Context
) -> None:
    if observed_at_us is None:
        return
    if observed_at_us > context.time_us + custody.CLOCK_LEAD_US_MAX:
        now = Timestamp(context.time_us).isoformat()
        raise LedgerError(Code.BAD_HAND_OVER_TIME, f"it is in the future; now it is {now}")
    if before is not None and observed_at_us < before.since_us:
        since = Timestamp(before.since_us).isoformat()
        detail = f"it is before {since}, when {before.custodian} took {twin.twin_id}"
        raise LedgerError(Code.BAD_HAND_OVER_TIME, detail)
    if observed_at_us < 0:
        raise LedgerError(Code.BAD_HAND_OVER_TIME, "it is before 1970")


def _check_part(state: StateView, message: HandOver, entry: CustodyEntry) -> None:
    """Checks that a part goes with its container, and is still in it."""
    container = TwinId(message.container)
    part = TwinId(message.twin_id)
    record = custody.find_custody(state, container)
    last = None if record is None else custody.load_entries(state, container, [record.entries])[0]
    if last is None or _passage(last) != _passage(entry):
        detail = f"{part} goes with {container}, which is not handed over in the same way"
        raise LedgerError(Code.BAD_HAND_OVER, detail)
    if state.get(relationship_key(container, RelationshipName(message.relationship), part)) is None:
        raise LedgerError(Code.BAD_HAND_OVER, f"{part} is not a part of {container} any more")


def _passage(entry: CustodyEntry) -> tuple[bytes, str, str, int]:
    return entry.origin.transaction_id, entry.giver, entry.receiver, entry.since_us


def _check_photo(state: StateView, twin_id: TwinId, message: HandOver) -> None:
    path = f"{FILE}/{message.photo}"
    raw = state.get(content_key(twin_id, path))
    if raw is None or (content := Content.decode(twin_id, path, raw)).erased:
        raise LedgerError(Code.CONTENT_NOT_FOUND, f"{path} of {twin_id}")
    if content.number != message.photo_version:
        raise LedgerError(Code.BAD_HAND_OVER, f"{path} of {twin_id} has another version")


def _accepted(entry: CustodyEntry, context: Context) -> CustodyEntry:
    """Returns an entry with the reservation of the receiver's signers, and what they could see."""
    answers = [
        answer
        for author, answer in zip(context.authors, context.answers, strict=False)
        if author.member == entry.receiver and author.role in KEEPERS
    ]
    reservation = next((text for _, text in answers if text), "")
    height = max((height for height, _ in answers), default=context.height)
    context.budget.charge(len(reservation.encode()) // _TEXT_BYTES_PER_WORK)
    return replace(entry, reservation=reservation, seen=height - 1)


def _append(
    state: StateDraft,
    twin_id: TwinId,
    before: CustodyRecord | None,
    entry: CustodyEntry,
    context: Context,
) -> None:
    key = custody.custody_key(twin_id)
    number = 1 + (0 if before is None else before.entries)
    previous = state.get(key)
    entry_key = custody.entry_key(twin_id, number)
    report = entry.kind.value if entry.kind.is_report else ""
    record = CustodyRecord(entry.receiver, number, report, entry.since_us)
    state.put(key, record.encode(chained_salt(context, key, previous)))
    state.put(entry_key, entry.encode(chained_salt(context, entry_key, previous)))
    if before is None:
        state.count(custody.CUSTODY_TALLY, 1)


def _read_report(message: ReportCustody, _limits: Limits) -> ReportCustody:
    names.twin_id(message.twin_id)
    names.member(message.custodian)
    read_reason(message.reason, is_required=True)
    return message


def report(state: StateDraft, message: ReportCustody, context: Context) -> Event:
    """Records that the custodian has lost a thing or does not answer, as its owner says.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED, NOT_CUSTODIAN or
            BAD_HAND_OVER_TIME.
    """
    twin = load_twin(state, TwinId(message.twin_id))
    before = custody.find_custody(state, twin.twin_id)
    member = MemberName(message.custodian)
    observed_at_us = optional(message, "observed_at_us")
    if not context.rebuilding:
        if not has_keeper(context, twin.owner):
            detail = f"only an admin or operator of its owner can report on {twin.twin_id}"
            raise LedgerError(Code.ACCESS_DENIED, detail)
        _require_custodian(twin, before, member)
        _check_time(twin, before, observed_at_us, context)
    entry = CustodyEntry(
        CustodyKind.LOST if message.lost else CustodyKind.UNANSWERED,
        member,
        member,
        _time_us(observed_at_us, context) if before is None else before.since_us,
        origin_of(context, observed_at_us),
        message.reason,
    )
    _append(state, twin.twin_id, before, entry, context)
    return store_update(state, twin, context, EventKind.CUSTODY_REPORTED)


def sell(
    state: StateDraft,
    twin: TwinRecord,
    buyer: MemberName,
    observed_at_us: int | None,
    context: Context,
    *,
    keeps_custody: bool,
) -> None:
    """Gives the buyer a thing that its seller has, unless the seller keeps it.

    A twin without a record is with its owner, so it needs one only if it stays with the seller.
    A sale's time is never refused, and counts only within what is possible.
    """
    before = (
        custody.find_custody(state, twin.twin_id) if state.tally(custody.CUSTODY_TALLY) else None
    )
    if keeps_custody and not context.rebuilding:
        _require_custodian(twin, before, twin.owner)
    is_with_seller = before is not None and before.custodian == twin.owner
    if not (before is None if keeps_custody else is_with_seller):
        return
    context.budget.charge(_ENTRY_WORK)
    since_us = max(_time_us(observed_at_us, context), 0 if before is None else before.since_us)
    receiver = twin.owner if keeps_custody else buyer
    origin = origin_of(context, observed_at_us)
    entry = CustodyEntry(CustodyKind.SALE, twin.owner, receiver, since_us, origin)
    _append(state, twin.twin_id, before, _accepted(entry, context), context)


def _text_work(text: str) -> int:
    return len(text.encode()) // _TEXT_BYTES_PER_WORK


KINDS: Final = (
    TwinOperationKind(
        message=HandOver,
        read=_read_hand_over,
        apply=hand_over,
        work=_ENTRY_WORK + 150,
        extra_work=lambda message, _: _text_work(message.note) + 300 * bool(message.photo),
        disclose=disclose_whole,
        protocol=Feature.CUSTODY.always,
    ),
    TwinOperationKind(
        message=ReportCustody,
        read=_read_report,
        apply=report,
        work=_ENTRY_WORK + 100,
        extra_work=lambda message, _: _text_work(message.reason),
        disclose=disclose_whole,
        protocol=Feature.CUSTODY.always,
    ),
)
