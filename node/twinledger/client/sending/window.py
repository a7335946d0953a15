"""A pipeline's transactions: what waits, what is in flight, whose outcome is known.

Nothing here sends anything or reads a clock: times are handed in, and what is to be done is asked
for. Positions ascend with the order in which transactions were added, and so do their deadlines.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from twinledger.client.connection.failures import NoEffect
from twinledger.client.records.receipts import TransactionReceipt, TransactionStatus
from twinledger.client.sending.transactions import TRANSACTION_BYTES_MAX, SignedTransaction
from twinledger.ledger.errors import Code, LedgerError

MESSAGE_TRANSACTIONS_MAX: Final = 256
"""A message holds no more bytes than one transaction may have, either."""


@dataclass(frozen=True, slots=True)
class TransactionResult:
    """What became of one of many transactions.

    Attributes:
        position: Its place among those given, from 0.
        transaction: What was sent.
        status: Where it stands, when a node told.
        error: Why it had no effect, or that its outcome is not known; None when all is well.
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
    """A transaction without an outcome.

    Attributes:
        queued: It waits to be written.
        in_flight: It was written to the stream that is open now.
        sent_at: When it was first written to the stream that is open now; 0 when it was not, or the
            node there has refused it for good.
        refusal: Why it was refused last.
    """

    position: int
    transaction: SignedTransaction
    deadline: float
    queued: bool = True
    in_flight: bool = False
    sent_at: float = 0.0
    refusal: LedgerError | None = None

    def left(self, now: float) -> float:
        """Seconds until its deadline; never negative."""
        return max(0.0, self.deadline - now)


class Window:
    """Bounded: what is unsettled and what was not taken yet never exceed `size` together."""

    def __init__(self, size: int) -> None:
        """`size` is the most transactions in flight."""
        if size < 1:
            raise LedgerError(Code.BAD_REQUEST, "the window must be at least 1")
        self._size = size
        self._added = 0
        self._unsettled: dict[int, Item] = {}
        self._queue: deque[Item] = deque()
        self._outcomes: list[TransactionResult] = []
        self.settled: int = 0

    @property
    def room(self) -> int:
        """How many transactions may be added now."""
        return max(0, self._size - len(self._unsettled) - len(self._outcomes))

    @property
    def unsettled(self) -> int:
        """How many have no outcome yet."""
        return len(self._unsettled)

    @property
    def known(self) -> int:
        """How many outcomes have not been taken."""
        return len(self._outcomes)

    @property
    def oldest_sent(self) -> Item | None:
        """Of those that the open stream is to settle, the one that was added first."""
        return next((item for item in self._unsettled.values() if item.sent_at), None)

    def add(self, transactions: Sequence[SignedTransaction], deadline: float) -> None:
        """Takes transactions, given up at `deadline`; what no node would take is refused here."""
        for transaction in transactions:
            item = Item(self._added, transaction, deadline)
            self._unsettled[item.position] = item
            self._added += 1
            try:
                transaction.check_size()
                self._queue.append(item)
            except LedgerError as error:
                self.settle(item, None, error)

    def take(self) -> list[TransactionResult]:
        """The outcomes known so far, each once."""
        outcomes, self._outcomes = self._outcomes, []
        return outcomes

    def next_message(self) -> list[Item]:
        """What the next message carries: all that waits, within the limits of a message."""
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
        """Everything without an outcome waits to be written again, oldest first.

        `unread` is why the node has read nothing of it, when that is so.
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
        """It is to be sent again by other means: it neither waits nor is in flight."""
        item.in_flight = False
        if isinstance(refusal, NoEffect):
            # It must not become the outcome if time runs out while the others are asked.
            refusal = LedgerError(refusal.code, f"{refusal.detail}; only one node says so")
        item.refusal = refusal

    def queue_again(self, item: Item) -> None:
        """Its delay is over."""
        waits_already = item.queued or item.in_flight
        if item.position in self._unsettled and not waits_already:
            item.queued = True
            self._queue.append(item)

    def settle(
        self, item: Item, status: TransactionStatus | None, error: LedgerError | None
    ) -> None:
        """Its outcome is known; a second one, of a stream that was given up, changes nothing."""
        error = error and item.transaction.ended(error)
        item.sent_at = 0.0
        if self._unsettled.pop(item.position, None) is not None:
            self._outcomes.append(TransactionResult(item.position, item.transaction, status, error))
            self.settled += 1

    def give_up(self, now: float, why: LedgerError) -> None:
        """Settles those whose deadline has passed; `why` is said of those never refused."""
        while self._unsettled:
            oldest = next(iter(self._unsettled.values()))
            if oldest.deadline > now:
                return
            self.settle(oldest, None, oldest.refusal or why)

    def break_off(self, why: LedgerError) -> None:
        """Settles everything: nothing can be sent any more."""
        for item in list(self._unsettled.values()):
            self.settle(item, None, item.refusal or why)
