"""Many transactions at once: a bounded window over `SubmitStream`, many to a message.

Transactions go in by `add`, outcomes come out by `take`, in any order. A lost stream is opened
again at the next node and everything without an outcome is sent again, the same bytes; a refusal
that waiting helps is sent again after its delay. Messages carry what is waiting when one can be
written; their size is never set by a timer.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Coroutine, Iterable, Sequence
from typing import TYPE_CHECKING, Final, Self, TypeAlias

import grpc.aio

from twinledger.client.connection.attempts import LATE_SECONDS, Pauses, Refusals
from twinledger.client.connection.failures import (
    RETRYABLE,
    FinalStatus,
    Rejected,
    from_answer,
    from_message,
    is_unread,
)
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.records.receipts import ProveReceipt, Stage, TransactionStatus, Wait
from twinledger.client.sending.batches import Batches
from twinledger.client.sending.sender import Sender, receipt_of, status_of
from twinledger.client.sending.transactions import SignedTransaction
from twinledger.client.sending.window import Item, TransactionResult, Window
from twinledger.ledger.errors import Code, LedgerError
from twinledger.v1 import ledger_service_pb2

if TYPE_CHECKING:
    Call = grpc.aio.StreamStreamCall[
        ledger_service_pb2.SubmitStreamRequest, ledger_service_pb2.SubmitStreamResponse
    ]

_CHECK_SECONDS: Final = 0.25
"""How often deadlines and silence are looked for, and so how late they may be noticed."""

_GRACE_SECONDS: Final = 1.0
"""How much later than another node one may give an outcome."""

_SEND_AGAIN_SECONDS_MIN: Final = 0.05

_LEAVE: Final = frozenset({Code.STOPPING, Code.DRAINING, Code.DISK_LOW})
"""Refusals that concern the node, not the moment: another node may take the transaction at once."""

_PROVEN_AT_ONCE: Final = 8
"""Transactions whose receipts are proven at the same time, each by a call of its own."""

_SIGNED_AT_ONCE: Final = 32
"""Transactions signed in one turn of the event loop, about two milliseconds."""

TransactionInput: TypeAlias = Operation | Sequence[Operation] | SignedTransaction
"""One transaction of many: its operations, or what `sign` returned."""

Signing = Callable[[TransactionInput], SignedTransaction]


class Pipeline:
    """One run of many transactions; used from one event loop, as an async context manager."""

    def __init__(
        self,
        session: Session,
        prove_receipt: ProveReceipt,
        *,
        window: int,
        wait: Wait,
        timeout_seconds: float | None,
    ) -> None:
        """The timeout applies to each transaction; `prove_receipt` is used only with CERTIFIED."""
        self._session = session
        self._sender = Sender(session)
        self._prove_receipt = prove_receipt if wait is Wait.CERTIFIED else None
        self._refusals = Refusals(session.nodes)
        self._settling: set[asyncio.Task[None]] = set()
        self._window = Window(window)
        self._at_once = asyncio.Semaphore(_PROVEN_AT_ONCE if self._prove_receipt else window)
        self._batches = Batches(wait, self._begin)
        self._wait = wait
        self._timeout_seconds = (
            session.timeout_seconds if timeout_seconds is None else timeout_seconds
        )
        self._ended = False
        self._broken: BaseException | None = None
        self._last_failure = LedgerError(Code.CONNECTION_LOST, "no node answered")
        self._doubting = False
        self._node: RemoteNode | None = None
        self._leave_node = asyncio.Event()
        self._to_send = asyncio.Event()
        self._changed = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    async def __aenter__(self) -> Self:
        self._tasks = [asyncio.create_task(each()) for each in (self._run, self._keep_time)]
        for task in self._tasks:
            task.add_done_callback(self._note_end)
        return self

    async def __aexit__(self, *_: object) -> None:
        for task in self._tasks:
            task.cancel()
        # Whatever broke a task has been raised to the caller by _change.
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for task in self._settling:
            task.cancel()

    @property
    def room(self) -> int:
        """How many transactions may be added now."""
        return self._window.room

    def add(self, transactions: Sequence[SignedTransaction]) -> None:
        """Takes transactions, no more than there is room for."""
        self._window.add(transactions, time.monotonic() + self._timeout_seconds)
        self._to_send.set()
        if self._window.known:
            self._changed.set()

    def end(self) -> None:
        """Says that nothing will be added any more."""
        self._ended = True
        self._to_send.set()
        self._changed.set()

    async def wait_room(self) -> None:
        """Returns when something may be added.

        Raises:
            LedgerError: nothing can be sent any more.
        """
        while self._broken or not self._window.room:
            await self._change()

    async def take(self) -> list[TransactionResult]:
        """The outcomes known so far, at least one; none when all have been taken.

        Raises:
            LedgerError: nothing can be sent any more. All that was added has had its outcome.
        """
        while not self._window.known and not self._complete:
            await self._change()
        return self.take_known()

    def take_known(self) -> list[TransactionResult]:
        """The outcomes known so far, perhaps none."""
        outcomes = self._window.take()
        self._changed.set()
        return outcomes

    @property
    def _complete(self) -> bool:
        return self._ended and not self._window.unsettled

    async def _change(self) -> None:
        if self._broken is not None:
            raise self._broken
        self._changed.clear()
        await self._changed.wait()

    def _note_end(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (broken := task.exception()) is not None:
            self._broken = broken
            # Nodes may have some of them: whoever only heard of the error would send those anew.
            why = broken if isinstance(broken, LedgerError) else None
            self._window.break_off(why or LedgerError(Code.INTERNAL, repr(broken)))
            self._changed.set()

    async def _keep_time(self) -> None:
        """Gives up on transactions whose deadline passed, and doubts a node that is late."""
        while True:
            await asyncio.sleep(_CHECK_SECONDS)
            now = time.monotonic()
            settled = self._window.settled
            self._window.give_up(now, self._last_failure)
            if self._window.settled != settled:
                self._note_settled()
            oldest = self._window.oldest_sent
            if oldest and now - oldest.sent_at > LATE_SECONDS and not self._doubting:
                self._doubting = True
                self._begin(self._doubt(oldest))

    async def _doubt(self, item: Item) -> None:
        """Leaves a node that keeps an outcome back which can be had.

        One transaction is sent by itself to find out: when it waits elsewhere too, sending all of
        them to another node would only add to the load.
        """
        sent_at = item.sent_at
        try:
            await self._sender.submit(item.transaction, self._wait, item.left(time.monotonic()))
            await asyncio.sleep(_GRACE_SECONDS)
        except LedgerError as failure:
            if failure.code in RETRYABLE:
                return
        finally:
            self._doubting = False
        if item.sent_at == sent_at:
            self._leave_node.set()

    def _note_settled(self) -> None:
        self._changed.set()
        if self._complete:
            # The writer sleeps; it is to close the stream.
            self._to_send.set()

    async def _run(self) -> None:
        pauses = Pauses(self._session.nodes)
        while not self._complete:
            node = self._refusals.next()
            settled = self._window.settled
            failure = await self._one_stream(node)
            if failure is None:
                return
            self._refusals.note(node, failure)
            if self._window.settled > settled:
                pauses.reset()
            self._last_failure = failure
            self._session.nodes.leave(node)
            await asyncio.sleep(pauses.next(failure))

    async def _one_stream(self, node: RemoteNode) -> LedgerError | None:
        """Works over one stream until it fails; None when everything has its outcome."""
        ending = FinalStatus()
        # The stubs know only the style that hands over an iterator.
        call = ending.of(node.ledger.SubmitStream())  # type: ignore[call-arg]
        sent: dict[int, Item] = {}
        self._node = node
        self._leave_node.clear()
        reader = asyncio.create_task(self._read(call, sent, node))
        writer = asyncio.create_task(self._write(call, sent))
        leaving = asyncio.create_task(self._leave_node.wait())
        try:
            await asyncio.wait((reader, leaving), return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in (reader, writer, leaving):
                task.cancel()
            end, *_ = await asyncio.gather(reader, writer, leaving, return_exceptions=True)
            call.cancel()
            failure = None
            if isinstance(end, Exception):
                failure = from_answer(ending.instead_of(end), node.address)
            self._window.stream_lost(failure if failure and is_unread(failure) else None)
            self._to_send.set()
        if failure is not None:
            return failure
        if self._complete:
            return None
        why = (
            "was left: it takes no transactions, or keeps outcomes back"
            if self._leave_node.is_set()
            else "hung up"
        )
        return LedgerError(Code.CONNECTION_LOST, f"{node.address} {why}")

    async def _write(self, call: "Call", sent: dict[int, Item]) -> None:
        sequence = 0
        while not self._complete:
            items = self._window.next_message()
            if not items:
                self._to_send.clear()
                await self._to_send.wait()
                continue
            for item in items:
                item.sent_at = item.sent_at or time.monotonic()
                sent[sequence] = item
                sequence += 1
            request = ledger_service_pb2.SubmitStreamRequest(
                transactions=[item.transaction.raw for item in items],
                wait_for=self._wait.to_message(),
            )
            await call.write(request)
        await call.done_writing()

    async def _read(self, call: "Call", sent: dict[int, Item], node: RemoteNode) -> None:
        async for response in call:
            self._refusals.overrule(node)
            for result in response.results:
                item = sent.pop(result.sequence, None)
                if item is not None:
                    self._take_result(item, result, node)
            self._note_settled()

    def _take_result(
        self, item: Item, result: ledger_service_pb2.SubmitResult, node: RemoteNode
    ) -> None:
        try:
            if result.WhichOneof("result") == "error":
                raise from_message(result.error)
            status = status_of(item.transaction, result.status, self._wait)
        except LedgerError as failure:
            if failure.code in RETRYABLE:
                item.transaction.deliveries.end(failure)
                self._send_again(item, failure)
            else:
                self._begin(self._ask_others(item, node, failure, ends_delivery=True))
            return
        if self._prove_receipt is not None:
            self._begin(self._prove(item, node, status, self._prove_receipt))
        else:
            self._take_status(item, node, status)

    def _take_status(self, item: Item, node: RemoteNode, status: TransactionStatus) -> None:
        self._session.note(status.receipt, node)
        try:
            if status.receipt is not None:
                receipt_of(status)
            self._settle(item, status, None)
        except LedgerError as rejection:
            self._begin(self._ask_others(item, node, rejection))

    def _begin(self, settling: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(settling)
        self._settling.add(task)
        task.add_done_callback(self._settling.discard)

    async def _prove(
        self, item: Item, node: RemoteNode, status: TransactionStatus, prove_receipt: ProveReceipt
    ) -> None:
        """Settles what is certified by its proof, or by the others' answers when there is none."""
        try:
            async with self._at_once:
                status = await prove_receipt(status, item.left(time.monotonic()))
        except LedgerError as failure:
            await self._ask_others(item, node, failure)
            return
        self._take_status(item, node, status)

    async def _ask_others(
        self, item: Item, node: RemoteNode, refusal: LedgerError, *, ends_delivery: bool = False
    ) -> None:
        """Settles what one node refused by the others' answers.

        `ends_delivery` says that the transaction itself was refused, not its proof. That counts
        only once the others are asked: a deadline or cancellation before leaves the outcome open.
        """
        self._window.refused(item, refusal)
        item.sent_at = 0.0
        try:
            async with self._at_once:
                if ends_delivery:
                    item.transaction.deliveries.end(refusal)
                status = await self._sender.submit(
                    item.transaction,
                    self._wait,
                    item.left(time.monotonic()),
                    prove_receipt=self._prove_receipt,
                    refused=(node, refusal),
                    send=self._batches.submit,
                )
            self._settle(item, status, None)
            if node is self._node and refusal.code not in RETRYABLE:
                self._leave_node.set()
        except Rejected as error:
            status = TransactionStatus(item.transaction.id, Stage.REJECTED, error.receipt)
            self._settle(item, status, error)
        except LedgerError as error:
            self._settle(item, None, error)

    def _settle(
        self, item: Item, status: TransactionStatus | None, error: LedgerError | None
    ) -> None:
        self._window.settle(item, status, error)
        self._note_settled()

    def _send_again(self, item: Item, refusal: LedgerError) -> None:
        self._window.refused(item, refusal)
        if refusal.code in _LEAVE:
            self._leave_node.set()
        delay = max(refusal.retry_after_us / 1e6, _SEND_AGAIN_SECONDS_MIN)
        asyncio.get_running_loop().call_later(delay, self._queue_again, item)

    def _queue_again(self, item: Item) -> None:
        self._window.queue_again(item)
        self._to_send.set()


async def outcomes_of(
    pipeline: Pipeline,
    signed: Signing,
    items: Iterable[TransactionInput] | AsyncIterable[TransactionInput],
) -> AsyncGenerator[TransactionResult, None]:
    """Each item's outcome when it is known, in any order.

    Raises:
        LedgerError: nothing can be sent at all.
    """
    async with pipeline:
        feeding = asyncio.create_task(_feed(pipeline, signed, items))
        feeding.add_done_callback(lambda _: pipeline.end())
        try:
            while outcomes := await pipeline.take():
                for outcome in outcomes:
                    yield outcome
            await feeding
        finally:
            feeding.cancel()
            # What broke it has been raised above, or the caller has gone away.
            await asyncio.gather(feeding, return_exceptions=True)


async def _feed(
    pipeline: Pipeline,
    signed: Signing,
    items: Iterable[TransactionInput] | AsyncIterable[TransactionInput],
) -> None:
    if isinstance(items, AsyncIterable):
        async for item in items:
            await pipeline.wait_room()
            pipeline.add([signed(item)])
        return
    for count, item in enumerate(items, 1):
        await pipeline.wait_room()
        pipeline.add([signed(item)])
        if count % _SIGNED_AT_ONCE == 0:
            await asyncio.sleep(0)
