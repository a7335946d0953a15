"""Finds out what became of a stored transaction, however long ago it was signed.

Nearly always, sending the same bytes again tells. But a node forgets old blocks and, after a
restart, the transactions that have expired. The mirror's own certified blocks decide then.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Final

from twinledger.client import operations
from twinledger.client.connection.failures import NoEffect, Rejected
from twinledger.client.ledger import Ledger, sender_of
from twinledger.client.records.receipts import TransactionReceipt, approval_runs
from twinledger.client.sending.sender import receipt_of
from twinledger.client.sending.transactions import OutcomeUnknown
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.mirror.reading import chain
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.view import View
from twinledger.portal import access_log
from twinledger.portal.signing.idempotency import Stored

_BLOCK_S: Final = 10.0


async def outcome_of(
    stored: Stored, identity: str, ledger: Ledger, mirror: Mirror
) -> TransactionReceipt | None:
    """Returns the receipt of an identity's transaction if it took effect; None if it never will.

    Raises:
        OutcomeUnknown: that cannot be told now.
    """
    transaction = stored.transaction
    try:
        return receipt_of(await sender_of(ledger).submit(transaction))
    except NoEffect:
        return None
    except OutcomeUnknown as error:
        unknown = error
    receipt, is_final = await mirror.ask(identity, _in_blocks, stored)
    if not is_final and ledger.now_us > transaction.expires_at_us:
        # On an idle ledger, block time stands still. Request 0 never exists: nothing changes.
        own = await mirror.follower.ledger()
        nudge = own.sign(operations.answer_command("none", "none", 0))
        access_log.record("signed", identity=mirror.follower.identity, transaction=nudge.id.hex())
        try:
            await sender_of(own).submit(nudge)
        except Rejected as rejection:
            await wait_for_block(mirror, rejection.receipt.height, _BLOCK_S)
        receipt, is_final = await mirror.ask(identity, _in_blocks, stored)
    if not is_final:
        raise unknown
    return receipt if receipt and receipt.committed else None


async def wait_for_block(mirror: Mirror, height: int, seconds: float) -> bool:
    """Waits until the mirror has a block, and returns whether it came in time."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await mirror.follower.wait_beyond(height - 1)
            return True
    return False


def _in_blocks(view: View, stored: Stored) -> tuple[TransactionReceipt | None, bool]:
    """Returns the receipt in the mirror's blocks, and whether that, or its absence, is final."""
    with suppress_codes(Code.TRANSACTION_NOT_FOUND):
        it = chain.transaction(view, stored.transaction.id)
        position = it.transaction_id, it.height, it.index
        receipt = TransactionReceipt(
            *position, it.outcome, tuple(it.events), it.block_time_us, firings=it.firings
        )
        return replace(receipt, approvals=approval_runs(it.events, ())), True
    has_expired = chain.block(view, view.height).time_us > stored.transaction.expires_at_us
    return None, has_expired and view.history_from <= stored.height + 1
