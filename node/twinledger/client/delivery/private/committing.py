"""Packs parcels, stages their files, and commits them in one transaction.

    stage --> sign --> journal --> send

The transaction expires before its staging, so no committed file is lost; and before any access rule
of its twins, so readers judge it by the rules that its writer saw.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Final, TypeAlias

from twinledger.client.connection.failures import Expired, Rejected
from twinledger.client.delivery.private.sorting import Parcel
from twinledger.client.operations import Operation
from twinledger.client.plans.plan import WritePlan
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.transport import SegmentTransport
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.sending.sender import receipt_of
from twinledger.client.sending.transactions import OutcomeUnknown, SignedTransaction
from twinledger.client.sending.trusted import trusted_answers
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import MINUTE_US, SECOND_US
from twinledger.core.segments.files import pack
from twinledger.v1.private_series_pb2 import CommitSegment
from twinledger.v1.write_terms_pb2 import FindSegmentRequest, FindSegmentResponse

Send: TypeAlias = Callable[[WritePlan, Iterator[float]], Awaitable[object]]
"""Commits a plan as ``delivery.journal.commit`` does, with the one lifetime that it is given."""

ATTEMPTS_MAX: Final = 24
_STAGED_US: Final = 15 * MINUTE_US
_MARGIN_US: Final = SECOND_US
"""More than passes between choosing a lifetime and signing."""
_LIFETIME_US_MIN: Final = 2 * SECOND_US


async def commit_parcels(
    writer: Writer,
    parcels: Sequence[Parcel],
    send: Send,
    copies: int,
    timeout_seconds: float | None,
) -> bool:
    """Returns True once they are in a block; False if they need newer terms and had no effect."""
    clock = writer.session.time
    transport = SegmentTransport(writer.session)
    staged_us = clock.now_us + _STAGED_US
    operations = []
    expires_at_us = 0
    until_us = min(staged_us - MINUTE_US, *(parcel.until_us for parcel in parcels))

    def lifetimes() -> Iterator[float]:
        nonlocal expires_at_us
        expires_at_us = min(clock.expiry_us(), until_us - _MARGIN_US)
        yield (expires_at_us - clock.now_us) / SECOND_US

    try:
        for parcel in parcels:
            message, raw = await asyncio.to_thread(_packed, parcel)
            readers = parcel.binding.readers
            await transport.stage(
                message, raw, readers, staged_us, copies=copies, timeout_seconds=timeout_seconds
            )
            operations.append(Operation(commit_segment=message))
        if (left_us := until_us - clock.now_us) < _LIFETIME_US_MIN + _MARGIN_US:
            await asyncio.sleep(max(left_us, _MARGIN_US) / SECOND_US)
            return False
        await send(WritePlan(tuple(operations)), lifetimes())
    except LedgerError as error:
        if error.code is Code.SERIES_ERASED and not expires_at_us:  # the terms will soon agree
            await asyncio.sleep(_MARGIN_US / SECOND_US)
            return False
        # A node's unverified answer is not enough to sign the same samples again.
        has_expired = isinstance(error, Expired) and clock.now_us > expires_at_us
        if has_expired or error.code is Code.COLLECTION_CHANGED:
            return False
        raise
    return True


async def submit_surely(
    writer: Writer, timeout_seconds: float | None, transaction: SignedTransaction
) -> TransactionReceipt:
    """Submits a segment's transaction. A node that invents a rejection cannot have it repeated."""
    try:
        return receipt_of(await writer.sender.submit(transaction, timeout_seconds=timeout_seconds))
    except Rejected as rejection:
        await require_sure(writer, transaction, rejection, timeout_seconds)
        raise


async def require_sure(
    writer: Writer,
    transaction: SignedTransaction,
    rejection: Rejected,
    timeout_seconds: float | None,
) -> None:
    """Raises OutcomeUnknown for a COLLECTION_CHANGED that is only the word of other members."""
    if rejection.code is Code.COLLECTION_CHANGED and not await writer.is_sure(
        rejection.receipt, timeout_seconds
    ):
        transaction.deliveries.leave_open()
        raise OutcomeUnknown(transaction, "its rejection is not proven")


async def is_committed(
    writer: Writer, segment: CommitSegment, transaction_id: bytes, after_height: int
) -> bool:
    """Returns whether a transaction that was signed after a height has added a segment by now."""
    request = FindSegmentRequest(
        collection=segment.collection,
        day=segment.day,
        transaction_id=transaction_id,
        after_height=after_height,
    )
    answers = await trusted_answers(
        writer.session,
        lambda node, seconds: node.segments.FindSegment(request, timeout=seconds),
        FindSegmentResponse.SerializeToString,
        None,
    )
    return answers[0].is_committed


def _packed(parcel: Parcel) -> tuple[CommitSegment, bytes]:
    packed, raw = pack(parcel.leaves)
    message = CommitSegment(
        collection=parcel.binding.collection,
        day=parcel.day,
        corrects=bool(parcel.leaves[0].notes),
        as_of=parcel.as_of,
        **packed._asdict(),
    )
    return message, raw
