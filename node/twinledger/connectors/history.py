"""Finds the outcome of an outbox's pending transaction, from the nodes or from a twin's history.

That history is proven to be complete. A segment is in no history, so its day's list decides.
"""

from contextlib import aclosing

from twinledger.client import (
    Expired,
    Ledger,
    Operation,
    Rejected,
    SignedTransaction,
    TwinUpdate,
    Wait,
)
from twinledger.client.internal.writing import (
    is_committed,
    read_body,
    receipt_of,
    settle,
    writer_of,
)
from twinledger.connectors.store import Pending
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes

_UNREADABLE = frozenset({Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED, Code.PRUNED})


async def settled_height(ledger: Ledger, pending: Pending) -> int:
    """Returns a certified height once it is proven that the transaction took effect.

    Raises:
        NoEffect: it did not, and never will.
        LedgerError: READING_UNCERTAIN if this identity can never find out; any other if it may
            find out later.
    """
    writer = writer_of(ledger)

    async def submit(transaction: SignedTransaction) -> int:
        # Certified, or one node could have readings deleted from the file, or recorded twice.
        status = await writer.relay(transaction, Wait.CERTIFIED, None)
        return (await writer.warn_after(receipt_of(status))).height

    async def make_block(operation: Operation) -> None:
        await submit(await writer.sender.sign([operation]))

    async def look_up() -> int | None:
        try:
            return await _look_up(ledger, pending)
        except LedgerError as error:
            if error.code is Code.READING_UNCERTAIN:
                # Block time may have passed its expiry only just now. Then a node can confirm that.
                try:
                    return await submit(pending.transaction)
                except Expired, Rejected:
                    raise
                except LedgerError:
                    pass
            raise

    return await settle(
        submit(pending.transaction),
        look_up=look_up,
        has_aged=lambda: ledger.now_us > pending.transaction.expires_at_us,
        make_block=make_block,
    )


async def _look_up(ledger: Ledger, pending: Pending) -> int | None:
    if (height := await _height_after_expiry(ledger, pending)) is None:
        return None
    label = f"transaction {pending.transaction.id.hex()}"
    if (first := read_body(pending.transaction).operations[0]).HasField("commit_segment"):
        with suppress_codes(Code.NOT_A_READER, Code.SERIES_ERASED, Code.CONTENT_UNAVAILABLE):
            if await is_committed(
                writer_of(ledger), first.commit_segment, pending.transaction.id, pending.height
            ):
                return height
            raise Expired(label)
        raise LedgerError(Code.READING_UNCERTAIN, label)
    for twin_id in dict.fromkeys(row.twin for row in pending.rows):
        with suppress_codes(*_UNREADABLE):
            if await _is_in_history(ledger, twin_id, pending, height):
                return height
            raise Expired(label)
    raise LedgerError(Code.READING_UNCERTAIN, label)


async def _height_after_expiry(ledger: Ledger, pending: Pending) -> int | None:
    """Returns a certified height from which the transaction cannot take effect, if there is one."""
    expires_at_us = pending.transaction.expires_at_us
    if ledger.now_us <= expires_at_us:
        return None
    header = (await ledger.head()).header
    return header.height if header.time_us > expires_at_us else None


async def _is_in_history(ledger: Ledger, twin_id: str, pending: Pending, height: int) -> bool:
    """Returns whether the transaction updated a twin; raises ACCESS_DENIED if that is withheld."""
    twin = await ledger.twins.get(twin_id)
    if twin.height < height:
        raise LedgerError(Code.HEIGHT_NOT_REACHED, f"{twin.height} of {height}")
    # Finds a version from before the signing. A withheld update proves nothing about its height.
    before = 0
    after = twin.version + 1
    while after - before > 1:
        middle = (before + after) // 2
        update = await _update(ledger, twin_id, middle)
        if not update.withheld and update.origin.height <= pending.height:
            before = middle
        else:
            after = middle
    is_withheld = False
    async with aclosing(ledger.twins.history(twin_id, after_version=before)) as updates:
        async for update in updates:
            if update.withheld:
                is_withheld = True
            elif update.origin.transaction_id == pending.transaction.id:
                return True
            elif update.origin.block_time_us > pending.transaction.expires_at_us:
                break
    if is_withheld:
        raise LedgerError(Code.ACCESS_DENIED, f"updates of {twin_id} are withheld")
    return False


async def _update(ledger: Ledger, twin_id: str, version: int) -> TwinUpdate:
    async with aclosing(ledger.twins.history(twin_id, after_version=version - 1)) as updates:
        return await anext(updates)
