"""Approves an approval that holds corrections, whose hours may have changed while it waited."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.correcting.hours import SeriesHours
from twinledger.client.correcting.recounting import Recounting
from twinledger.client.operations import Operation
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.approvals import RECOUNT_NEEDED
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.twins import sample_changes
from twinledger.core.ledger.errors import Code, LedgerError

_ATTEMPTS: Final = 3


async def recountings_for(
    session: Session, reads: Reads, waiting: Iterable[Operation]
) -> list[Recounting]:
    """Reads the hour of each correction among the `waiting` operations.

    Raises:
        LedgerError: SAMPLE_NOT_FOUND if an old value is gone; HOUR_CHANGED for a pruned hour.
    """
    recountings = []
    for message in (
        operation.correct_samples for operation in waiting if operation.HasField("correct_samples")
    ):
        changes = sample_changes(message)
        times_us = frozenset(change.time_us for change in changes)
        hours = SeriesHours(session, reads, message.twin_id, message.series, times_us=times_us)
        try:
            recountings.append(await Recounting.of(hours, changes))
        except LedgerError as error:
            if error.code is not Code.SAMPLES_NEEDED:
                raise
            detail = f"{error.detail}, so whoever has a copy of them must ask for approval anew"
            raise LedgerError(Code.HOUR_CHANGED, detail) from error
    for recounting in recountings:
        recounting.others_us = frozenset(
            other.hour.totals.from_us
            for other in recountings
            if (other.hours.twin_id, other.hours.series)
            == (recounting.hours.twin_id, recounting.hours.series)
        )
    return recountings


def lacks_recount(receipt: TransactionReceipt) -> bool:
    """Returns whether an approval had all answers, and was deferred for want of a recount."""
    return any(run.code in RECOUNT_NEEDED for run in receipt.approvals)


async def approve_with(
    recountings: Sequence[Recounting],
    answer: Operation,
    commit: Callable[[Sequence[Operation]], Awaitable[TransactionReceipt]],
) -> TransactionReceipt:
    """Presents the hours, sends an approver's answer with the last part; returns its receipt."""
    *others, last = recountings
    for attempt in range(_ATTEMPTS):
        for recounting in recountings if attempt else ():
            await recounting.catch_up()
        for other in others:
            await other.send([], commit)
        await last.send([answer], commit)
        if not lacks_recount(last.receipts[-1]):
            break
    return last.receipts[-1]
