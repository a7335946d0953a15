"""Settles a stored request. If the nodes have forgotten it, the mirror's own blocks decide."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from twinledger.client import Expired, Ledger, Operation, Rejected, TransactionReceipt
from twinledger.client.internal.connection import NoEffect
from twinledger.client.internal.reading import approval_runs
from twinledger.client.internal.writing import receipt_of, sender_of, settle
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.names import IdentityName, member_of
from twinledger.core.twins.content.records import find_content
from twinledger.core.twins.private.bindings import find_binding
from twinledger.core.twins.private.collections import first_kept_day
from twinledger.core.twins.private.keys import key_range
from twinledger.mirror.reading import chain
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.view import View
from twinledger.portal import access_log
from twinledger.portal.signing.idempotency import Stored
from twinledger.v1 import transaction_pb2

_BLOCK_S: Final = 10.0


async def outcome_of(
    stored: Stored, identity: str, ledger: Ledger, mirror: Mirror
) -> TransactionReceipt | None:
    """Returns the receipt of an identity's transaction if it took effect; None if it never will.

    Raises:
        OutcomeUnknown: that cannot be told now.
    """
    transaction = stored.transaction

    async def submit() -> TransactionReceipt:
        return receipt_of(await sender_of(ledger).submit(transaction))

    async def make_block(operation: Operation) -> None:
        own = await mirror.follower.ledger()
        nudge = await sender_of(own).sign([operation])
        access_log.record("signed", identity=mirror.follower.identity, transaction=nudge.id.hex())
        try:
            await sender_of(own).submit(nudge)
        except Rejected as rejection:
            await wait_for_block(mirror, rejection.receipt.height, _BLOCK_S)

    with suppress(NoEffect):
        receipt = await settle(
            submit(),
            look_up=lambda: mirror.ask(identity, _in_blocks, stored),
            has_aged=lambda: ledger.now_us > transaction.expires_at_us,
            make_block=make_block,
        )
        return receipt if receipt.committed else None
    return None


async def wait_for_block(mirror: Mirror, height: int, timeout_seconds: float) -> bool:
    """Waits until the mirror has a block, and returns whether it came in time."""
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_seconds):
            await mirror.follower.wait_beyond(height - 1)
            return True
    return False


def _in_blocks(view: View, stored: Stored) -> TransactionReceipt | None:
    """Returns the receipt in the mirror's blocks, if any; raises Expired if none can come."""
    with suppress_codes(Code.TRANSACTION_NOT_FOUND):
        transaction = chain.transaction(view, stored.transaction.id)
        receipt = TransactionReceipt(
            transaction_id=transaction.transaction_id,
            height=transaction.height,
            index=transaction.index,
            outcome=transaction.outcome,
            events=tuple(transaction.events),
            block_time_us=transaction.block_time_us,
            firings=transaction.firings,
        )
        return replace(receipt, approvals=approval_runs(transaction.events, ()))
    has_expired = chain.block(view, view.height).time_us > stored.transaction.expires_at_us
    if has_expired and view.history_from <= stored.height + 1:
        raise Expired(f"transaction {stored.transaction.id.hex()}")
    return None


def is_erased(view: View, signed: bytes) -> bool:
    """Returns whether a request's transaction has private values that its member had to destroy."""
    body = transaction_pb2.SignedTransaction.FromString(signed).body
    transaction = transaction_pb2.TransactionBody.FromString(body)
    operations = transaction.operations
    for put in (
        operation.put_content for operation in operations if operation.HasField("put_content")
    ):
        if content := find_content(view.state, put.twin_id, put.path):
            holder = content.holder(member_of(IdentityName(transaction.authors[0].identity)))
            if content.erased_through > put.erased_through or (holder and not holder.since):
                return True
    for segment in (
        operation.commit_segment for operation in operations if operation.HasField("commit_segment")
    ):
        key = key_range(segment.root)[1]  # it has one series of one owner
        if named := view.once((is_erased, key), partial(find_binding, view.state, key)):
            first_day = first_kept_day(named[2].keep_days, view.visibility.time_us)
            if named[2].erased or segment.day < first_day:
                return True
    return False
