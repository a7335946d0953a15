"""Approval files: the proof of an approval's record, and of each transaction that signed for it.

Like a trace, the file is a list of ordinary bundles. The record names the transactions, so the
sender can leave no answer out. The hash that each answer signed is computed again from the asker's
signed transaction, so it shows without the ledger's word that all agreed to the same content.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import combinations, islice
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import operation_json
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.core.ledger.transaction import operation_messages
from twinledger.core.ledger.wire import read_message
from twinledger.core.proofs import signed_transactions
from twinledger.core.proofs.bundle import MAX_BYTES
from twinledger.core.proofs.checking.result import CheckedClaim, Proven
from twinledger.core.proofs.checking.trust import TrustState, errors_as
from twinledger.core.proofs.claims import TransactionClaim
from twinledger.core.proofs.verify import verify
from twinledger.core.proofs.wording.catalogue import say, sentences
from twinledger.core.proofs.wording.summaries import approval_in
from twinledger.core.twins.approvals import Answer, ApprovalRecord, ApprovalStatus, approval_hash
from twinledger.core.twins.effects import EffectRecord
from twinledger.core.twins.operations.approvals import approval_salt
from twinledger.core.twins.tree import leaf_salt
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.transaction_pb2 import TransactionBody

FIRST_LINE: Final = b"twinledger-approval/v1\n"
_BUNDLES_MAX: Final = 260
_CHOICES_MAX: Final = 4_096


class _Signed(NamedTuple):
    """A verified transaction that took effect."""

    body: TransactionBody
    operations: Sequence[Operation]
    receipt: Receipt


def encode_approval(bundles: Sequence[bytes]) -> bytes:
    """Returns the file for the bundle of the record, followed by those of `transaction_ids`."""
    return FIRST_LINE + encode(list(bundles))


def decode_approval(raw: bytes) -> list[bytes]:
    """Returns the bundles of an approval file, unverified; or raises PROOF_MALFORMED."""
    if len(raw) <= MAX_BYTES and raw.startswith(FIRST_LINE):
        with errors_as(Code.PROOF_MALFORMED):
            items = decode(raw[len(FIRST_LINE) :])
        if isinstance(items, list) and 1 < len(items) <= _BUNDLES_MAX:
            bundles = [item for item in items if isinstance(item, bytes)]
            if len(bundles) == len(items):
                return bundles
    raise LedgerError(Code.PROOF_MALFORMED, f"an approval is a list of 2 to {_BUNDLES_MAX} proofs")


def verify_approval(
    raw: bytes, chain_id: bytes | None, trusted: TrustState | None = None
) -> Proven:
    """Verifies an approval file, whose bytes may be hostile; the arguments are those of `verify`.

    Raises:
        LedgerError: as `verify`, `decode_approval` and `check_approval`.
    """
    return check_approval([verify(proof, chain_id, trusted) for proof in decode_approval(raw)])


def record_of(proven: Proven) -> ApprovalRecord:
    """Returns the approval whose record is proven, or raises PROOF_INVALID."""
    record = approval_in(proven.disclosed)
    if record is None:
        raise _invalid("it does not begin with the record of one approval")
    return record


def transaction_ids(record: ApprovalRecord) -> list[bytes]:
    """Returns the transactions that a file must prove, in its order: the asking, then answers."""
    return list(dict.fromkeys(answer.origin.transaction_id for answer in _answers(record)))


def _answers(record: ApprovalRecord) -> list[Answer]:
    answers = [record.asked, *(seat.answer for seat in record.seats), record.closed]
    return list(dict.fromkeys(filter(None, answers)))


def check_approval(proofs: Sequence[Proven]) -> Proven:
    """Checks that verified proofs are those of an approval and of all who signed for it.

    Returns the first proof, with the fact `approval`.

    Raises:
        LedgerError: PROOF_INVALID.
    """
    start = proofs[0]
    record = record_of(proofs[0])
    transactions = [_signed(proof) for proof in proofs[1:]]
    if [transaction.receipt.transaction_id for transaction in transactions] != transaction_ids(
        record
    ):
        raise _invalid("its transactions are not exactly those that the approval names")
    by_id = {transaction.receipt.transaction_id: transaction for transaction in transactions}
    asked_hash = _asked_hash(record, transactions[0])
    if asked_hash != record.hash:
        raise _invalid("the record is not what was asked for")
    for answer in _answers(record):
        signed = by_id[answer.origin.transaction_id]
        author = signed.body.authors[0]
        if (author.identity, author.public_key) != (answer.identity, answer.public_key):
            raise _invalid("an answer has another author than its transaction")
        if answer is not record.asked and not _has_reply(signed, answer, record):
            raise _invalid("an answer did not sign the hash of what was asked for")
    statements = (
        *start.claim.statements,
        say("approval_statement", asked_hash),
        *(line for proof in proofs[1:] for line in proof.claim.statements),
    )
    facts = start.claim.facts | {"approval": _facts(record, start, transactions)}
    limits = tuple(sentences("limits[approval]", None))
    return replace(start, claim=CheckedClaim(start.claim.header, statements, limits, facts))


def _signed(proven: Proven) -> _Signed:
    claim = proven.disclosed
    if not isinstance(claim, TransactionClaim):
        raise _invalid("after the record, it may prove only transactions")
    body = signed_transactions.split(claim.transaction).body
    receipt = Receipt.decode(claim.receipt)
    if not receipt.committed:
        raise _invalid("one of its transactions had no effect")
    return _Signed(
        read_message(TransactionBody, body, newer=True), operation_messages(body), receipt
    )


def _asked_hash(record: ApprovalRecord, asking: _Signed) -> bytes:
    events = asking.receipt.events
    for index, (operation, event) in enumerate(zip(asking.operations, events, strict=False)):
        if (event.kind, event.subject) == (EventKind.APPROVAL_ASKED, str(record.number)):
            ask = operation.ask_approval
            return approval_hash(
                asking.body.authors[0].identity,
                ask.reason,
                ask.lifetime_us,
                ask.parties,
                ask.required,
                [operation.SerializeToString() for operation in ask.operations],
                approval_salt(asking.body.salt, index),
            )
    raise _invalid("its first transaction did not ask for this approval")


def _has_reply(signed: _Signed, answer: Answer, record: ApprovalRecord) -> bool:
    replies = [
        operation.approve if answer.approves else operation.decline
        for operation in signed.operations
    ]
    return (record.number, record.hash) in [(reply.approval, reply.hash) for reply in replies]


def _executed_by(record: ApprovalRecord, transactions: Sequence[_Signed]) -> list[str] | None:
    """Returns the approvers who counted, by finding the authors that give the first effect's id."""
    approvers = [
        seat.answer.identity for seat in record.seats if seat.answer and seat.answer.approves
    ]
    for transaction in transactions:
        receipt = transaction.receipt
        for index, event in enumerate(receipt.events[:-1], start=1):
            if (event.kind, event.subject) != (EventKind.APPROVAL_EXECUTED, str(record.number)):
                continue
            salt = leaf_salt(record.salt, index, b"effect")
            operation = record.operations[0]
            for counted in islice(_subsets(approvers), _CHOICES_MAX):
                authors = [record.asked.identity, *counted]
                effect = EffectRecord.of_approval(
                    receipt.transaction_id, index, authors, salt, operation, record.number
                )
                if effect.id == receipt.events[index].effect:
                    return [*counted]
            return None
    raise _invalid("none of its transactions executed the approval")


def _subsets(identities: Sequence[str]) -> Iterator[tuple[str, ...]]:
    for count in range(len(identities), 0, -1):
        yield from combinations(identities, count)


def _facts(
    record: ApprovalRecord, start: Proven, transactions: Sequence[_Signed]
) -> dict[str, Any]:
    is_executed = record.status is ApprovalStatus.EXECUTED
    return {
        "number": record.number,
        "status": str(record.status_at(start.claim.header.time_us)),
        "hash": record.hash.hex(),
        "reason": record.reason,
        "expires_at_us": record.expires_at_us,
        "operations": [operation_json(message) for message in record.messages()],
        "required": record.required,
        "asked": _answer_facts(record.asked),
        "seats": [
            {"party": seat.party, "answer": _answer_facts(seat.answer)} for seat in record.seats
        ],
        "closed": _answer_facts(record.closed),
        "executed_by": _executed_by(record, transactions) if is_executed else None,
    }


def _answer_facts(answer: Answer | None) -> dict[str, Any] | None:
    if answer is None:
        return None
    return {
        "identity": answer.identity,
        "approves": answer.approves,
        "reason": answer.reason,
        "public_key": answer.public_key.hex(),
        "transaction_id": answer.origin.transaction_id.hex(),
        "height": answer.origin.height,
        "block_time_us": answer.origin.block_time_us,
    }


def _invalid(detail: str) -> LedgerError:
    return LedgerError(Code.PROOF_INVALID, detail)
