"""The bookkeeping of a pipeline: transactions that are queued, in flight or settled.

Nothing here sends anything or reads a clock: the pipeline passes times in and asks what to send.
Positions and deadlines both ascend in the order in which transactions were added.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass

from twinledger.client.connection.failures import NoEffect
from twinledger.client.connection.shared_streams import (
    MESSAGE_TRANSACTIONS_MAX,
    TRANSACTION_BYTES_MAX,
)
from twinledger.client.records.receipts import TransactionReceipt, TransactionStatus
from twinledger.client.sending.transactions import SignedTransaction, check_size
from twinledger.ledger.errors import Code, LedgerError


@dataclass(frozen=True, slots=True)
class TransactionResult:
    """The result of one transaction of `submit_many`.

    Attributes:
        position: Its position among the items, from 0.
        transaction: The signed transaction.
        status: Its status, if a node reported one.
        error: Why it had no effect, or that its outcome is unknown; None on success.
    """

    position: int
    transaction: SignedTransaction
    status: TransactionStatus | None
    error: LedgerError | None

    @property
    def receipt(self) -> TransactionReceipt:
        """The receipt of a committed transaction.

        Raises:
            LedgerError: `error`, when it has one; INTERNAL when the call did not wait for one.
        """
        if self.error is not None:
            raise self.error
        if self.status is None or self.status.receipt is None:
            raise LedgerError(Code.INTERNAL, "the call did not wait for receipts")
        return self.status.receipt


@dataclass(slots=True)
class Item:
    """A transaction that has no result yet.

    Attributes:
        queued: It is waiting to be written.
        in_flight: It was written to the current stream.
        sent_at: When it was first written to the current stream; 0 if it was not, or if that
            stream's node gave a final refusal.
        refusal: Its latest refusal.
    """

    position: int
    transaction: SignedTransaction
    deadline: float
    queued: bool = True
    in_flight: bool = False
    sent_at: float = 0.0
    refusal: LedgerError | None = None

    def seconds_left(self, now: float) -> float:
        """Returns the seconds until its deadline; never negative."""
        return max(0.0, self.deadline - now)


class Window:
    """Holds at most `size` entries: unsettled transactions and untaken results together."""

    def __init__(self, size: int) -> None:
        """`size` is the maximum number of transactions in flight."""
        if size < 1:
            raise LedgerError(Code.BAD_REQUEST, "window must be at least 1")
        self._size = size
        self._added = 0
        self._unsettled: dict[int, Item] = {}
        self._queue: deque[Item] = deque()
        self._results: list[TransactionResult] = []
        self.settled: int = 0

    @property
    def room(self) -> int:
        """How many transactions may be added now."""
        return max(0, self._size - len(self._unsettled) - len(self._results))

    @property
    def unsettled(self) -> int:
        """The number of transactions without a result."""
        return len(self._unsettled)

    @property
    def ready(self) -> int:
        """The number of results that have not been taken."""
        return len(self._results)

    @property
    def oldest_sent(self) -> Item | None:
        """The earliest added transaction that awaits an answer on the current stream."""
        return next((item for item in self._unsettled.values() if item.sent_at), None)

    def add(self, transactions: Sequence[SignedTransaction], deadline: float) -> None:
        """Adds transactions with a common deadline; oversized ones fail immediately."""
        for transaction in transactions:
            item = Item(self._added, transaction, deadline)
            self._unsettled[item.position] = item
            self._added += 1
            try:
                check_size(len(transaction.raw))
                self._queue.append(item)
            except LedgerError as error:
                self.settle(item, None, error)

    def take(self) -> list[TransactionResult]:
        """Removes and returns the results that are ready."""
        results, self._results = self._results, []
        return results

    def next_message(self) -> list[Item]:
        """Dequeues as many transactions as fit into one message, and marks them as in flight."""
        items: list[Item] = []
        size = 0
        while self._queue and len(items) < MESSAGE_TRANSACTIONS_MAX:
            item = self._queue[0]
            size += len(item.transaction.raw)
            if size > TRANSACTION_BYTES_MAX:
                break
            self._queue.popleft()
            item.queued = False
            if item.position in self._unsettled:
                item.transaction.deliveries.begin()
                item.in_flight = True
                items.append(item)
        return items

    def stream_lost(self, unread: LedgerError | None = None) -> None:
        """Queues all unsettled transactions again, oldest first.

        `unread` is the stream's failure, if it shows that the node read none of them.
        """
        self._queue.clear()
        for item in self._unsettled.values():
            if item.in_flight and unread is not None:
                item.transaction.deliveries.end(unread)
            item.in_flight = False
            item.sent_at = 0.0
            item.queued = True
            self._queue.append(item)

    def refused(self, item: Item, refusal: LedgerError) -> None:
        """Records a refusal; the item is no longer in flight, and the pipeline must resend it."""
        item.in_flight = False
        if isinstance(refusal, NoEffect):
            # One node's claim must not become the outcome if time runs out while others are asked.
            refusal = LedgerError(refusal.code, f"{refusal.detail}; only one node says so")
        item.refusal = refusal

    def queue_again(self, item: Item) -> None:
        """Queues an item again after its delay."""
        waits_already = item.queued or item.in_flight
        if item.position in self._unsettled and not waits_already:
            item.queued = True
            self._queue.append(item)

    def settle(
        self, item: Item, status: TransactionStatus | None, error: LedgerError | None
    ) -> None:
        """Records an item's result; a second one, from an abandoned stream, is ignored."""
        error = error and item.transaction.ended(error)
        item.sent_at = 0.0
        if self._unsettled.pop(item.position, None) is not None:
            self._results.append(TransactionResult(item.position, item.transaction, status, error))
            self.settled += 1

    def give_up(self, now: float, reason: LedgerError) -> None:
        """Settles overdue items with their latest refusal or, if they have none, with `reason`."""
        while self._unsettled:
            oldest = next(iter(self._unsettled.values()))
            if oldest.deadline > now:
                return
            self.settle(oldest, None, oldest.refusal or reason)

    def break_off(self, reason: LedgerError) -> None:
        """Settles all items with an error, because nothing can be sent any more."""
        for item in list(self._unsettled.values()):
            self.settle(item, None, item.refusal or reason)
