"""Converts verified claims to the records that reads return, without verifying them again.

A claim leaves one thing open: a transaction's index in its block. That comes from the node, and is
checked against the proven audit path.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import pairwise
from typing import TYPE_CHECKING

from twinledger.client.records.chain import Block
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.twins import Twin, TwinSummary
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader, header_hash
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.proofs.block_paths import fits_index
from twinledger.core.proofs.claims import (
    BlockClaim,
    DisclosedLeaf,
    OutcomeProof,
    PartsClaim,
    TransactionClaim,
    TransactionsClaim,
    TwinClaim,
)
from twinledger.core.twins import records
from twinledger.core.twins.state_kinds import twin_content
from twinledger.core.twins.tree import TwinLeaf
from twinledger.v1 import twin_service_pb2

if TYPE_CHECKING:
    from twinledger.core.queries import segment_notices
    from twinledger.core.queries import updates as update_queries
else:
    segment_notices = deferred("twinledger.core.queries.segment_notices")
    update_queries = deferred("twinledger.core.queries.updates")

_HASH_BYTES = 32


def twin_of(claim: TwinClaim | PartsClaim, height: int) -> Twin:
    """Returns the twin of a claim; a claim of kind parts gives a `partial` twin."""
    if isinstance(claim, TwinClaim):
        record = _record(claim.id, claim.twin.record)
        return twin_with_leaves(record, claim.leaves, height, partial=False)
    (twin,) = twins_of(claim, height).values()
    return twin


def summaries_of(claim: PartsClaim, height: int) -> dict[str, TwinSummary]:
    """Returns the summaries of a claim's twins by id."""
    return {twin.id: _summary(_record(twin.id, twin.record), height) for twin in claim.twins}


def twins_of(claim: PartsClaim, height: int) -> dict[str, Twin]:
    """Returns the twins of a claim by id, each with the leaves that the claim discloses."""
    return {
        part.id: twin_with_leaves(
            _record(part.id, part.record), [leaf.leaf for leaf in part.leaves], height, partial=True
        )
        for part in claim.twins
    }


def twin_with_leaves(
    record: records.TwinRecord,
    leaves: Iterable[DisclosedLeaf | TwinLeaf],
    height: int,
    *,
    partial: bool,
) -> Twin:
    """Returns the twin of a record and its leaves, which are in order of key."""
    content = twin_content(record.twin_id, [(leaf.key, leaf.record) for leaf in leaves])
    return _summary(record, height).with_content(**content, partial=partial)


def _record(twin_id: str, raw: bytes) -> records.TwinRecord:
    return records.TwinRecord.decode(TwinId(twin_id), raw)


def _summary(twin: records.TwinRecord, height: int) -> TwinSummary:
    return TwinSummary(
        id=twin.twin_id,
        model=twin.model,
        owner=twin.owner,
        version=twin.version,
        history_head=twin.history_head,
        retired=twin.retired,
        successor=twin.successor_id,
        height=height,
    )


def block_of(claim: BlockClaim) -> Block:
    """Returns the block of a claim, without its kind, which the header does not record."""
    raw = claim.block.header
    receipts = tuple(Receipt.decode(receipt) for receipt in claim.receipts)
    header = BlockHeader.decode(raw)
    return Block(header, header_hash(raw), raw, None, claim.transactions, receipts)


def check_receipt(claim: TransactionClaim, reported: TransactionReceipt) -> None:
    """Checks a receipt that a node reported against the claim that proves it.

    The index and the reason (code, failed operation, detail) come from the node. A committed
    transaction has no reason.

    Raises:
        LedgerError: ANSWER_UNPROVEN if the claim proves another receipt.
    """
    _check_index(claim, reported.index)
    header = BlockHeader.decode(claim.block.header)
    receipt = _receipt(claim)
    proven = TransactionReceipt(
        transaction_id=receipt.transaction_id,
        height=header.height,
        index=reported.index,
        outcome=receipt.outcome,
        events=receipt.events,
        block_time_us=header.time_us,
        code=None if receipt.committed else reported.code,
        failed_operation=None if receipt.committed else reported.failed_operation,
        detail=None if receipt.committed else reported.detail,
        firings=reported.firings,  # they follow from the events, apart from their reasons
        approvals=reported.approvals,
        _fields=reported.fields,
    )
    if proven != reported:
        raise LedgerError(Code.ANSWER_UNPROVEN, "the receipt does not match its proof")


@dataclass(frozen=True)
class ProvenTransaction:
    """A proven transaction, with its block's header and its receipt."""

    header: BlockHeader
    outcome_proof: OutcomeProof
    receipt: Receipt

    @cached_property
    def updates(self) -> Mapping[tuple[str, int], twin_service_pb2.TwinUpdate]:
        """Its updates by twin and version, decoded once. Their cursors lack the index."""
        if not self.receipt.committed:
            return {}
        receipt = replace(self.receipt, effects=self.outcome_proof.effects)
        updates = update_queries.transaction_updates(
            self.outcome_proof.transaction, receipt, self.header, 0
        )
        return {(update.twin_id, update.version): update for update in updates}

    def notices(self, index: int) -> list[twin_service_pb2.TwinUpdate]:
        """Returns the notices of its segments, given its position in its block."""
        raw = self.outcome_proof.transaction
        return [*segment_notices.segment_notices(raw, self.receipt, self.header, index)]

    def withholds(self, twin_id: str, version: int) -> bool:
        """Returns whether an effect that the proof does not disclose made this version."""
        return (twin_id, version) not in self.updates and (twin_id, version) in self._of_effects

    @cached_property
    def _of_effects(self) -> set[tuple[str, int]]:
        return {(event.subject, event.version) for event in self.receipt.events if event.effect}


def transactions_of(claim: TransactionsClaim) -> Mapping[bytes, ProvenTransaction]:
    """Returns the transactions of a claim by id."""
    transactions = {}
    for block in claim.blocks:
        header = BlockHeader.decode(block.block.header)
        for outcome_proof in block.transactions:
            receipt = _receipt(outcome_proof)
            transactions[receipt.transaction_id] = ProvenTransaction(header, outcome_proof, receipt)
    return transactions


def proven_update(
    reported: twin_service_pb2.TwinUpdate, proven: Mapping[bytes, ProvenTransaction]
) -> twin_service_pb2.TwinUpdate:
    """Rebuilds a reported update from its proven transaction; withheld if that is undisclosed.

    Raises:
        LedgerError: ANSWER_UNPROVEN if the transaction made no such update.
    """
    transaction = proven.get(reported.origin.transaction_id)
    if transaction is None or transaction.withholds(reported.twin_id, reported.version):
        position = twin_service_pb2.Origin(cursor=reported.origin.cursor)
        return twin_service_pb2.TwinUpdate(
            twin_id=reported.twin_id, version=reported.version, origin=position, withheld=True
        )
    index = reported.origin.cursor.index
    if transaction.header.height == reported.origin.cursor.height:
        _check_index(transaction.outcome_proof, index)
        if not reported.twin_id and reported in transaction.notices(index):
            return reported
        if made := transaction.updates.get((reported.twin_id, reported.version)):
            update = twin_service_pb2.TwinUpdate()
            update.CopyFrom(made)
            update.origin.cursor.index = index
            return update
    detail = f"transaction {reported.origin.transaction_id.hex()} made no such update"
    raise LedgerError(Code.ANSWER_UNPROVEN, detail)


def _receipt(outcome_proof: TransactionClaim | OutcomeProof) -> Receipt:
    return Receipt.decode(outcome_proof.receipt)


def _check_index(outcome_proof: TransactionClaim | OutcomeProof, index: int) -> None:
    if not fits_index(index, outcome_proof.sides, len(outcome_proof.receipt_path) // _HASH_BYTES):
        detail = f"its path in the block leads to another position than {index}"
        raise LedgerError(Code.ANSWER_UNPROVEN, detail)


def check_ascending(after: str, names: Sequence[str], next_start: str) -> None:
    """Raises if a page goes backwards, which would repeat items or never end."""
    order = [text.encode() for text in (after, *names)]
    if any(first >= other for first, other in pairwise(order)):
        raise LedgerError(Code.ANSWER_UNPROVEN, "a page is not in order")
    if next_start and (next_start == after or next_start.encode() < order[-1]):
        raise LedgerError(Code.ANSWER_UNPROVEN, "the next page does not start after this one")
