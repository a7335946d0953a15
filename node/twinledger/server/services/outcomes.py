"""Collects the outcomes of the transactions of one call.

A call may carry one transaction or an endless stream. Both are handled alike: each transaction has
a sequence number and an outcome, and outcomes are delivered in the order they become known.

A stream is read as fast as it arrives: each transaction either gets room in the pool and is queued
for admission, or is refused unparsed. So an overload does not pile up in the client's connection,
and whatever has queued meanwhile is admitted as one batch.

Reserved room must be freed soon. Otherwise the leader would refuse what followers forward, and be
blamed. So while a call holds any, it waits for nothing that its caller can drag out.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from itertools import islice
from typing import Final, Self

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.proofs.building.sources import Location
from twinledger.server.ordering.fair_queue import Account
from twinledger.server.ordering.statuses import Outcome, Settled, SubmissionStatus, Waiting
from twinledger.server.ordering.submission import Submission
from twinledger.v1 import ledger_service_pb2 as pb

Settle = Callable[[Sequence[Location]], Awaitable[Sequence[Settled]]]
"""Reads the outcomes of transactions from their blocks."""

Result = tuple[int, TransactionId, SubmissionStatus | LedgerError]
"""A sequence number, the transaction's id (empty if the bytes did not parse), and its status."""

_Offered = tuple[int, bytes, int, int]
"""A sequence number, the transaction, the stage to wait for, and its reserved part of the pool."""

_UNREAD: Final = TransactionId(b"")
_AHEAD: Final = 1000
_AHEAD_BYTES: Final = 1 << 20
"""The most of one call that is prepared at a time: more would crowd others out of the cache."""
_TOGETHER: Final = 256
"""So many are looked up and passed to the proposer together."""
MESSAGE_PARTS: Final = 600
"""The results and events in one message of a stream: a few milliseconds of rendering."""


class Outcomes:
    """Collects the outcomes of one call's transactions; forgets them when the call ends."""

    def __init__(self, submission: Submission, settle: Settle, caller: Account) -> None:
        self._submission = submission
        self._notifier = submission.notifier
        self._settle = settle
        self._caller = caller
        self._offered = deque[_Offered]()
        self._unadmitted = 0
        """The number of transactions that are queued, being admitted, or in `_in_blocks`."""
        self._in_blocks = list[tuple[int, TransactionId, int, Location]]()
        """The transactions that are on the ledger, and whose outcomes are yet to be read."""
        self._subscribed: dict[int, tuple[TransactionId, Callable[[Outcome], None]]] = {}
        self._certifying: dict[int, tuple[int, Callable[[], None]]] = {}
        self._results: list[Result] = []
        self._queued = asyncio.Event()
        """Wakes the task that admits."""
        self._changed = asyncio.Event()
        """Wakes the tasks that wait for outcomes or for room."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self._submission.pool.release(self._caller, sum(part for *_, part in self._offered))
        self._offered.clear()
        for transaction_id, notify in self._subscribed.values():
            self._notifier.unsubscribe(transaction_id, notify)
        for height, certified in self._certifying.values():
            self._notifier.forget_certified(height, certified)

    def offer(self, raws: Sequence[bytes], first: int, wait_for: int) -> None:
        """Queues for `admit` the transactions that get room in the pool, and refuses the rest.

        Their sequence numbers begin at `first`. One that is pending already needs no room, and
        without room it is not queued either.
        """
        pool = self._submission.pool
        parts = pool.reserve(self._caller, raws)
        self._offered += [(first + n, raws[n], wait_for, part) for n, part in enumerate(parts)]
        self._unadmitted += len(parts)
        if len(parts) < len(raws):
            full = pool.refuse(self._caller)
            for sequence, raw in enumerate(raws[len(parts) :], first + len(parts)):
                if (pending := pool.with_bytes(raw)) is not None:
                    self._follow((sequence, pending.id, Waiting()), wait_for)
                else:
                    self._results.append((sequence, _UNREAD, full))
            self._changed.set()
        self._queued.set()

    async def admit(self) -> None:
        """Submits the queued transactions, until none is left."""
        while self._offered:
            raws = self._ahead()
            if len(raws) == len(self._offered) <= _TOGETHER:
                await self._admit_piece(len(raws))
                continue
            with self._submission.preparing(raws, self._caller):
                for begin in range(0, len(raws), _TOGETHER):
                    await self._admit_piece(min(_TOGETHER, len(raws) - begin))
        while self._in_blocks:
            await self._read_stored(self._in_blocks[:_TOGETHER])

    async def admit_always(self) -> None:
        """Submits transactions as they are offered, until it is cancelled."""
        while True:
            await self._queued.wait()
            self._queued.clear()
            await self.admit()

    def _ahead(self) -> list[bytes]:
        """Returns the queued transactions to prepare next: at least one."""
        raws = list[bytes]()
        size = 0
        for _, raw, _, _ in islice(self._offered, _AHEAD):
            size += len(raw)
            if raws and size > _AHEAD_BYTES:
                break
            raws.append(raw)
        return raws

    async def _admit_piece(self, count: int) -> None:
        piece = [self._offered.popleft() for _ in range(count)]
        sequences, raws, stages, parts = zip(*piece, strict=True)
        statuses = await self._submission.submit(raws, self._caller, parts)
        for sequence, wait_for, (transaction_id, status) in zip(
            sequences, stages, statuses, strict=True
        ):
            if isinstance(status, Location):
                self._in_blocks.append((sequence, transaction_id, wait_for, status))
            else:
                self._follow((sequence, transaction_id, status), wait_for)
                self._unadmitted -= 1
        if self._results:
            self._changed.set()

    async def _read_stored(self, first: Sequence[tuple[int, TransactionId, int, Location]]) -> None:
        """Delivers the outcomes of the first of `_in_blocks`, after the caller's other reads."""
        try:
            outcomes = await self._settle([location for *_, location in first])
        except LedgerError as error:
            # They are in a block, so this must not look like their refusal.
            raise LedgerError(Code.OUTCOME_UNKNOWN, error.summary, error.retry_after_us) from error
        for (sequence, transaction_id, wait_for, _), settled in zip(first, outcomes, strict=True):
            self._deliver((sequence, transaction_id, settled), wait_for)
        del self._in_blocks[: len(first)]
        self._unadmitted -= len(first)
        self._changed.set()

    def refuse(self, first: int, count: int, error: LedgerError) -> None:
        """Records that transactions were refused without being parsed."""
        self._results += [(sequence, _UNREAD, error) for sequence in range(first, first + count)]
        self._changed.set()

    async def next(self) -> Result:
        """Waits for the next outcome and returns it."""
        while not self._results:
            self._changed.clear()
            await self._changed.wait()
        return self._results.pop(0)

    async def batch(
        self, reader: "asyncio.Task[None]", admitter: "asyncio.Task[None]"
    ) -> list[Result] | None:
        """Returns the outcomes for one message, or None when there will be no more.

        More can come while `reader` runs or a transaction is pending, unless `admitter` has failed.
        """
        while not self._results:
            is_read = reader.done() and not self._unadmitted
            if admitter.done() or (is_read and not self._waiting):
                return None
            self._changed.clear()
            await self._changed.wait()
        count = parts = 0
        while count < len(self._results) and parts < MESSAGE_PARTS:
            _, _, outcome = self._results[count]
            parts += 1 + (len(outcome.receipt.events) if isinstance(outcome, Settled) else 0)
            count += 1
        known = self._results[:count]
        self._results = self._results[count:]
        self._changed.set()
        return known

    async def room(self, most: int) -> None:
        """Waits until fewer than `most` transactions are pending or have undelivered outcomes.

        It also waits until stored outcomes are read: no room may be reserved meanwhile.
        """
        while self._in_blocks or self._waiting + len(self._results) >= most:
            self._changed.clear()
            await self._changed.wait()

    def wake(self, _: object) -> None:
        """Wakes the waiters, because a task that reads or admits transactions has ended."""
        self._changed.set()

    @property
    def _waiting(self) -> int:
        return self._unadmitted + len(self._subscribed) + len(self._certifying)

    def _follow(self, result: Result, wait_for: int) -> None:
        """Subscribes to a pending transaction if the caller waits for it; delivers all else."""
        sequence, transaction_id, status = result
        if isinstance(status, Waiting) and wait_for != pb.WAIT_FOR_NONE:
            self._subscribe(sequence, transaction_id, wait_for)
        else:
            self._deliver(result, wait_for)

    def _deliver(self, result: Result, wait_for: int) -> None:
        """Delivers an outcome, after its certification if the caller asked for that."""
        sequence, _, outcome = result
        certified = self._notifier.certified_height
        if (
            wait_for != pb.WAIT_FOR_CERTIFIED
            or not isinstance(outcome, Settled)
            or outcome.height <= certified
        ):
            self._results.append(result)
            return

        def notify() -> None:
            del self._certifying[sequence]
            self._results.append(result)
            self._changed.set()

        self._certifying[sequence] = outcome.height, notify
        self._notifier.when_certified(outcome.height, notify)

    def _subscribe(self, sequence: int, transaction_id: TransactionId, wait_for: int) -> None:
        def notify(outcome: Outcome) -> None:
            del self._subscribed[sequence]
            self._deliver((sequence, transaction_id, outcome), wait_for)
            self._changed.set()

        self._subscribed[sequence] = (transaction_id, notify)
        self._notifier.subscribe(transaction_id, notify)
