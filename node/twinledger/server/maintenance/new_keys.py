"""Submits a newly made key, and deletes it only when the ledger can never name it.

A refusal proves nothing: the node may have passed the transaction on, or may keep it for later. Nor
does a receipt that says "rejected", until it is proven.
"""

from collections.abc import Awaitable, Callable
from typing import Final

from twinledger.client import Ledger, Rejected, TransactionReceipt
from twinledger.core.ledger.errors import LedgerError

_PROOF_SECONDS: Final = 10.0

Submit = Callable[[Ledger], Awaitable[TransactionReceipt]]


def submit_new_key(
    run: Callable[[Submit], TransactionReceipt],
    submit: Submit,
    *,
    delete: Callable[[], None],
    advice: str,
) -> TransactionReceipt:
    """Submits the transaction that names a new key, and returns its receipt.

    Args:
        run: Connects, and calls its argument.
        submit: Submits the transaction.
        delete: Deletes the key. Called if no node was reached, or a rejection is proven.
        advice: Added to any other error; it says where the key is kept.
    """
    may_count = False

    async def watched(ledger: Ledger) -> TransactionReceipt:
        nonlocal may_count
        may_count = True
        try:
            return await submit(ledger)
        except Rejected as rejected:
            may_count = not await _is_proven(ledger, rejected)
            raise

    try:
        return run(watched)
    except LedgerError as error:
        if may_count:
            raise LedgerError(error.code, f"{error.detail}; {advice}".lstrip("; ")) from error
        delete()
        raise


async def _is_proven(ledger: Ledger, rejected: Rejected) -> bool:
    transaction_id = rejected.receipt.transaction_id
    try:
        status = await ledger.transaction(transaction_id, timeout_seconds=_PROOF_SECONDS)
    except LedgerError:
        return False  # the caller reports the rejection, and that the key is kept
    return status.receipt is not None and not status.receipt.committed
