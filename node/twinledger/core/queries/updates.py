"""Reads the updates of twins back from a block.

A block's receipts say which operations took effect. The operations themselves are decoded from the
signed transactions, and those of rules from the effects in the receipts.
"""

from collections.abc import Container, Iterator, Sequence
from typing import Final

from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.ledger.transaction import operation_messages
from twinledger.core.twins.effects import applied_operations
from twinledger.core.twins.operations import registry
from twinledger.v1 import transaction_pb2
from twinledger.v1 import twin_service_pb2 as pb

WHOLE_BLOCK: Final = 2**32 - 1
"""The index of a cursor after every transaction of its block."""


def updates_of(
    header: BlockHeader,
    transactions: Sequence[bytes],
    receipts: Sequence[bytes],
    indexes: Container[int] | None = None,
) -> Iterator[pb.TwinUpdate]:
    """Yields the updates of a block's transactions, or of those at `indexes`, in chain order."""
    for index, (raw, receipt_bytes) in enumerate(zip(transactions, receipts, strict=True)):
        if indexes is not None and index not in indexes:
            continue
        receipt = Receipt.decode(receipt_bytes)
        if receipt.committed:
            yield from transaction_updates(raw, receipt, header, index)


def transaction_updates(
    raw: bytes, receipt: Receipt, header: BlockHeader, index: int
) -> Iterator[pb.TwinUpdate]:
    """Yields the updates of a committed transaction, and of the effects that its receipt holds."""
    body = transaction_pb2.SignedTransaction.FromString(raw).body
    authors = [a.identity for a in transaction_pb2.TransactionBody.FromString(body).authors]
    origin = pb.Origin(
        transaction_id=receipt.transaction_id,
        block_time_us=header.time_us,
        cursor=pb.Cursor(height=header.height, index=index),
    )
    signed = operation_messages(body)
    for number, event, operation, by, effect in applied_operations(receipt, signed, authors):
        if event.version:
            update = pb.TwinUpdate(
                twin_id=event.subject,
                version=event.version,
                operation=operation,
                operation_index=number,
                origin=origin,
                effect_id=event.effect,
                approval=effect.approval if effect else 0,
            )
            update.origin.authors.extend(by)
            observed_at_us = registry.observed_at_us(operation)
            if observed_at_us is not None:
                update.origin.observed_at_us = observed_at_us
            yield update
