"""Finds out what became of a transaction in a journal, however long ago it was signed.

Nearly always, sending the same bytes again tells. But a node forgets old blocks. It confirms an
expiry only by a later block, and only if it has been running since. Then certified records decide:
a twin's history for an outbox, and the mirror's blocks for the portal.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from twinledger.client.connection.failures import NoEffect
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation, answer_command
from twinledger.client.reading.plain_reads import PlainReads, get_transaction
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.rpc import RETRYABLE

_POLL_SECONDS: Final = 0.2
_PASSING: Final = RETRYABLE - {Code.OUTCOME_UNKNOWN} | {Code.ALLOWANCE_USED}


async def settle[Result](
    submission: Awaitable[Result],
    look_up: Callable[[], Awaitable[Result | None]],
    has_aged: Callable[[], bool],
    make_block: Callable[[Operation], Awaitable[object]],
) -> Result:
    """Returns the result of a transaction that took effect.

    Args:
        submission: Sends its bytes.
        look_up: Gives the same answer from the records; None if they cannot tell yet.
        has_aged: Returns whether this client's clock has passed its expiry.
        make_block: Submits an operation, and waits until the records have its block.

    Raises:
        NoEffect: it has none, and never will.
        LedgerError: that cannot be told now.
    """
    try:
        return await submission
    except LedgerError as error:
        # After a restart a refusal proves nothing, and one of a revoked key would last for ever.
        if isinstance(error, NoEffect) or error.code in _PASSING:
            raise
        if (result := await look_up()) is None and has_aged():
            # On an idle ledger, block time stands still. Request 0 never exists: nothing changes.
            with suppress(NoEffect):  # which must not pass for the outcome in question
                await make_block(answer_command("none", "none", 0))
            result = await look_up()
        if result is None:
            raise
        return result


async def wait_out(
    session: Session, transaction_id: bytes, expires_at_us: int, waiting: Callable[[], object]
) -> None:
    """Waits until a transaction that must not be sent again is in a block or has expired."""
    prove = PlainReads(session).prove_receipt
    # Clocks differ, and the leader's decides.
    while session.time.now_us <= expires_at_us + session.limits.max_clock_lead_us:
        if (await get_transaction(session, transaction_id, None, prove)).receipt is not None:
            return
        waiting()
        await asyncio.sleep(_POLL_SECONDS)
