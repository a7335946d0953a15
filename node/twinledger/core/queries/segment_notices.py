"""A notice tells a watch that a segment was committed. It is an update that names no twin."""

from collections.abc import Iterator

from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.v1 import transaction_pb2
from twinledger.v1 import twin_service_pb2 as pb

_EVENT = EventKind.SEGMENT_COMMITTED.name.encode()


def may_commit_segments(receipt: bytes) -> bool:
    """Returns False for nearly every receipt without a segment, and does not decode it."""
    return _EVENT in receipt


def segment_notices(
    raw: bytes, receipt: Receipt, header: BlockHeader, index: int
) -> Iterator[pb.TwinUpdate]:
    """Yields a notice for each segment that a transaction has committed."""
    if not receipt.committed:
        return
    signed = transaction_pb2.SignedTransaction.FromString(raw)
    body = transaction_pb2.TransactionBody.FromString(signed.body)
    origin = pb.Origin(
        transaction_id=receipt.transaction_id,
        authors=[author.identity for author in body.authors],
        block_time_us=header.time_us,
        cursor=pb.Cursor(height=header.height, index=index),
    )
    for number, operation in enumerate(body.operations):
        if operation.HasField("commit_segment"):
            yield pb.TwinUpdate(operation=operation, operation_index=number, origin=origin)
