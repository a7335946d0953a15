"""The bookkeeping of a pipeline: transactions that await a result, and results not yet taken.

Nothing here sends anything or reads a clock: the pipeline passes times in.
Positions and deadlines both ascend in the order in which transactions were added.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from twinledger.client.connection.failures import NoEffect
from twinledger.client.connection.shared_streams import Streamed
from twinledger.client.records.receipts import TransactionReceipt, TransactionStatus
from twinledger.client.sending.transactions import SignedTransaction, check_size
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.system.rpc import NotReached


@frozen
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
        streamed: Its attempt, while that has no answer.
        sent_at: When it was first sent to the current node; 0 if it was not, or if that node gave
            a final refusal.
        refusal: Its latest refusal.
    """

    position: int
    transaction: SignedTransaction
    deadline: float
    streamed: Streamed | None = None
    sent_at: float = 0.0
    refusal: LedgerError | None = None

    def seconds_left(self, now: float) -> float:
        """Returns the seconds until its deadline; never negative."""
        return max(0.0, self.deadline - now)

    def withdraw(self) -> None:
        """Ends its attempt. The node may have the transaction, unless it was never written."""
        if self.streamed is not None:
            self.streamed.forget()
            if self.streamed.sequence is None:
                self.transaction.deliveries.end(NotReached(Code.CONNECTION_LOST))
        self.streamed, self.sent_at = None, 0.0

    def note_refusal(self, refusal: LedgerError) -> None:
        """Records the error to report if its time runs out."""
        if isinstance(refusal, NoEffect):
            # One node's claim must not become the outcome if time runs out while others are asked.
            refusal = LedgerError(refusal.code, f"{refusal.detail}; only one node says so")
        self.refusal = refusal


class Window:
    """Holds at most `size` entries: unsettled transactions and untaken results together.

    Attributes:
        unsettled: The transactions without a result, by position.
        settled: How many have had their result.
    """

    def __init__(self, size: int) -> None:
        """`size` is the maximum number of transactions in flight."""
        if size < 1:
            raise LedgerError(Code.BAD_REQUEST, "window must be at least 1")
        self._size = size
        self._added = 0
        self.unsettled: dict[int, Item] = {}
        self._results: list[TransactionResult] = []
        self.settled: int = 0

    @property
    def room(self) -> int:
        """How many transactions may be added now."""
        return max(0, self._size - len(self.unsettled) - len(self._results))

    @property
    def ready(self) -> int:
        """The number of results that have not been taken."""
        return len(self._results)

    @property
    def oldest_sent(self) -> Item | None:
        """The earliest added transaction that awaits an answer from the current node."""
        return next((item for item in self.unsettled.values() if item.sent_at), None)

    def add(self, transactions: Sequence[SignedTransaction], deadline: float) -> list[Item]:
        """Adds transactions and returns those to send; oversized ones fail immediately."""
        items = []
        for transaction in transactions:
            item = Item(self._added, transaction, deadline)
            self.unsettled[item.position] = item
            self._added += 1
            try:
                check_size(len(transaction.raw))
                items.append(item)
            except LedgerError as error:
                self.settle(item, None, error)
        return items

    def take(self) -> list[TransactionResult]:
        """Removes and returns the results that are ready."""
        results = self._results
        self._results = []
        return results

    def settle(
        self, item: Item, status: TransactionStatus | None, error: LedgerError | None
    ) -> None:
        """Records an item's result; a second one, from another node, is ignored."""
        item.withdraw()
        error = error and item.transaction.ended(error)
        if self.unsettled.pop(item.position, None) is not None:
            self._results.append(TransactionResult(item.position, item.transaction, status, error))
            self.settled += 1

    def give_up(self, now: float, reason: LedgerError) -> None:
        """Settles overdue items with their latest refusal or, if they have none, with `reason`."""
        while self.unsettled:
            oldest = next(iter(self.unsettled.values()))
            if oldest.deadline > now:
                return
            self.settle(oldest, None, oldest.refusal or reason)

    def break_off(self, reason: LedgerError) -> None:
        """Settles all items with an error, because nothing can be sent any more."""
        for item in list(self.unsettled.values()):
            self.settle(item, None, item.refusal or reason)
