"""Derives the rows of the tables about approvals, from their records and receipts. It is pure."""

from collections.abc import Iterable

from twinledger.core.ledger.json_form import operation_json
from twinledger.core.ledger.receipt import (
    APPROVAL_KINDS,
    EventKind,
    Receipt,
    Refusal,
    stored_detail,
)
from twinledger.core.twins.approvals import Answer, ApprovalRecord
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.values import json_text, storable


def approval(key: Values, raw: bytes) -> list[Values]:
    """Returns a record's row of `approvals`, without the number."""
    record = ApprovalRecord.decode(key[0], raw)
    asked, closed = record.asked.origin, record.closed
    operations = json_text([*map(operation_json, record.messages())])
    ending: Values = (None, None, None)
    if closed is not None:
        ending = (closed.identity, closed.origin.height, storable(closed.reason) or None)
    return [
        (
            *(record.status.value, record.asked.identity, storable(record.reason), record.required),
            *(record.hash.hex(), operations, asked.block_time_us),
            *(record.expires_at_us, asked.height, asked.transaction_id.hex(), *ending),
        )
    ]


def seats(key: Values, raw: bytes) -> list[Values]:
    """Returns a record's rows of `approval_seats`, without the number."""
    return [
        (seat.party, *_answer(seat.answer)) for seat in ApprovalRecord.decode(key[0], raw).seats
    ]


def _answer(answer: Answer | None) -> Values:
    if answer is None:
        return (None,) * 6
    origin = answer.origin
    source = (origin.block_time_us, origin.height, origin.transaction_id.hex())
    return answer.identity, answer.approves, storable(answer.reason) or None, *source


def twins(key: Values, raw: bytes) -> list[Values]:
    """Returns a record's rows of `approval_twins`, without the number."""
    record = ApprovalRecord.decode(key[0], raw)
    buyers = {
        message.transfer_twin.twin_id: message.transfer_twin.new_owner
        for message in record.messages()
    }
    return [(twin_id, buyers.get(twin_id)) for twin_id in record.twins]


def hand_overs(key: Values, raw: bytes) -> list[Values]:
    """Returns a record's rows of `approval_hand_overs`, without the number."""
    messages = (message.hand_over for message in ApprovalRecord.decode(key[0], raw).messages())
    return [
        (position, message.twin_id, message.giver, message.receiver, message.container or None)
        for position, message in enumerate(messages)
        if message.twin_id
    ]


def attempts(
    receipt: Receipt, refusals: Iterable[Refusal], transaction: Values, time_us: int
) -> list[Values]:
    """Returns the rows of `approval_attempts` for a transaction, given its height and index."""
    reasons = {
        refusal.failed_operation: (
            stored_detail(refusal.code),
            stored_detail(refusal.detail) or None,
        )
        for refusal in refusals
    }
    rows: list[Values] = []
    for position, event in enumerate(receipt.events):
        if event.kind in APPROVAL_KINDS:
            executed = event.kind is EventKind.APPROVAL_EXECUTED
            reason = (not executed and reasons.get(position)) or (None, None)
            rows.append((*transaction, position, int(event.subject), executed, time_us, *reason))
    return rows
