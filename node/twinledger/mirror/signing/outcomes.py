"""Finds out what became of a stored transaction, however long ago it was signed.

Nearly always, sending the same bytes again tells. But a node forgets old blocks and, after a
restart, the transactions that have expired. The mirror's own certified blocks decide then.
"""

import asyncio
from contextlib import suppress
from typing import Final

from twinledger.client import operations
from twinledger.client.connection.failures import NoEffect
from twinledger.client.ledger import Ledger, sender_of, session_of
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.sending.sender import receipt_of
from twinledger.client.sending.transactions import OutcomeUnknown
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.mirror.reading import chain
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.view import View
from twinledger.mirror.signing.idempotency import Stored

_FOLLOWING_S: Final = 10.0


async def outcome_of(stored: Stored, ledger: Ledger, mirror: Mirror) -> TransactionReceipt | None:
    """Returns a transaction's receipt if it took effect, and None if it never will.

    Raises:
        OutcomeUnknown: that cannot be told now.
    """
    transaction, sender = stored.transaction, sender_of(ledger)
    try:
        return receipt_of(await sender.submit(transaction))
    except NoEffect:
        return None
    except OutcomeUnknown as error:
        unknown = error
    receipt, is_final = await mirror.ask(mirror.follower.identity, _in_blocks, stored)
    if not is_final and ledger.now_us > transaction.expires_at_us:
        # On an idle ledger, block time stands still. Request 0 never exists: nothing changes.
        try:
            await sender.submit(ledger.sign(operations.answer_command("none", "none", 0)))
        except NoEffect:
            await wait_for_block(mirror, session_of(ledger).seen.height, _FOLLOWING_S)
        receipt, is_final = await mirror.ask(mirror.follower.identity, _in_blocks, stored)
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
        return receipt, True
    has_expired = chain.block(view, view.height).time_us > stored.transaction.expires_at_us
    return None, has_expired and view.history_from <= stored.height + 1
