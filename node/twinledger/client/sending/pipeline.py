"""Sends many transactions at once: a bounded window over `SubmitStream`, many per message.

`add` puts transactions in, and `take` returns their results, in any order. A lost stream is
reopened at the next node, and every transaction without a result is sent again, byte for byte.
After a temporary refusal a transaction is sent again when its delay has passed. A message carries
whatever is queued when the stream becomes writable; no timer sets its size.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterable, Coroutine, Iterable, Sequence
from typing import TYPE_CHECKING, Annotated, Final, Self, TypeAlias

import grpc.aio

from twinledger.arguments.checking import checked
from twinledger.arguments.forms import READ_LATER
from twinledger.client.connection.attempts import LATE_SECONDS, Pauses, Refusals
from twinledger.client.connection.failures import (
    RETRYABLE,
    FinalStatus,
    Rejected,
    cancel_and_wait,
    from_answer,
    from_message,
    is_unread,
)
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.records.receipts import ProveReceipt, Stage, TransactionStatus, Wait
from twinledger.client.sending.sender import Sender, receipt_of, status_of
from twinledger.client.sending.signing import Draft, sign_together
from twinledger.client.sending.transactions import SignedTransaction, TransactionInput
from twinledger.client.sending.window import Item, TransactionResult, Window
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.trees.signed_group import TRANSACTIONS_MAX
from twinledger.v1 import ledger_service_pb2

if TYPE_CHECKING:
    Call = grpc.aio.StreamStreamCall[
        ledger_service_pb2.SubmitStreamRequest, ledger_service_pb2.SubmitStreamResponse
    ]

_CHECK_SECONDS: Final = 0.25
"""How often deadlines and late nodes are checked, and so how late they may be noticed."""

_GRACE_SECONDS: Final = 1.0
"""How much later than another node the stream's node may report an outcome."""

_SEND_AGAIN_SECONDS_MIN: Final = 0.05

_NODE_UNAVAILABLE: Final = frozenset({Code.STOPPING, Code.DRAINING, Code.DISK_LOW})
"""Refusals that concern only this node, so that another may accept the transaction at once."""

_PROVEN_AT_ONCE: Final = 8
"""How many receipts are proven concurrently, each with its own call."""

Source: TypeAlias = Annotated[Iterable[TransactionInput], READ_LATER]
"""The items of `submit_many`, which may be endless."""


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
        self._wait = wait
        self._timeout_seconds = (
            session.timeout_seconds if timeout_seconds is None else timeout_seconds
        )
        self._ended = False
        self._broken: BaseException | None = None
        self._last_failure = LedgerError(Code.CONNECTION_LOST, "no node answered")
        self._probing = False
        self._node: RemoteNode | None = None
        self._leave_node = asyncio.Event()
        self._to_send = asyncio.Event()
        self._changed = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    async def __aenter__(self) -> Self:
        self._tasks = [asyncio.create_task(each()) for each in (self._run, self._watch_deadlines)]
        for task in self._tasks:
            task.add_done_callback(self._note_end)
        return self

    async def __aexit__(self, *_: object) -> None:
        # `_wait_for_change` has already raised any task's error to the caller.
        await cancel_and_wait(*self._tasks)
        for task in self._settling:
            task.cancel()

    @property
    def room(self) -> int:
        """How many transactions may be added now."""
        return self._window.room

    @checked
    def draft(self, item: TransactionInput) -> Draft | SignedTransaction:
        """Checks an item of `submit_many`, and returns it ready for `sign_together`."""
        return self._sender.draft_of(item)

    def add(self, transactions: Sequence[SignedTransaction]) -> None:
        """Adds transactions; the caller must not add more than `room`."""
        self._window.add(transactions, time.monotonic() + self._timeout_seconds)
        self._to_send.set()
        if self._window.ready:
            self._changed.set()

    def end(self) -> None:
        """Declares that nothing more will be added."""
        self._ended = True
        self._to_send.set()
        self._changed.set()

    async def wait_room(self) -> None:
        """Waits until there is room for another transaction.

        Raises:
            LedgerError: nothing can be sent any more.
        """
        while self._broken or not self._window.room:
            await self._wait_for_change()

    async def take(self) -> list[TransactionResult]:
        """Waits for at least one result and returns all that are ready; empty once all are taken.

        Raises:
            LedgerError: nothing can be sent any more. Every added transaction has had its result.
        """
        while not self._window.ready and not self._complete:
            await self._wait_for_change()
        return self.take_ready()

    def take_ready(self) -> list[TransactionResult]:
        """Returns the results that are ready, without waiting."""
        results = self._window.take()
        self._changed.set()
        return results

    @property
    def _complete(self) -> bool:
        return self._ended and not self._window.unsettled

    async def _wait_for_change(self) -> None:
        if self._broken is not None:
            raise self._broken
        self._changed.clear()
        await self._changed.wait()

    def _note_end(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (broken := task.exception()) is not None:
            self._broken = broken
            # Nodes may have some of them, so each gets a result: a caller that saw only the error
            # would sign them again.
            reason = broken if isinstance(broken, LedgerError) else None
            self._window.break_off(reason or LedgerError(Code.INTERNAL, repr(broken)))
            self._changed.set()

    async def _watch_deadlines(self) -> None:
        """Gives up on transactions whose deadline has passed, and probes a node that is late."""
        while True:
            await asyncio.sleep(_CHECK_SECONDS)
            now = time.monotonic()
            settled = self._window.settled
            self._window.give_up(now, self._last_failure)
            if self._window.settled != settled:
                self._note_settled()
            oldest = self._window.oldest_sent
            if oldest and now - oldest.sent_at > LATE_SECONDS and not self._probing:
                self._probing = True
                self._spawn(self._probe(oldest))

    async def _probe(self, item: Item) -> None:
        """Leaves the stream's node if it withholds an outcome that is available.

        To find out, one transaction is sent on its own. If it is pending elsewhere too, moving all
        transactions to another node would only add load.
        """
        sent_at = item.sent_at
        try:
            await self._sender.submit(
                item.transaction, self._wait, item.seconds_left(time.monotonic())
            )
            await asyncio.sleep(_GRACE_SECONDS)
        except LedgerError as failure:
            if failure.code in RETRYABLE:
                return
        finally:
            self._probing = False
        if item.sent_at == sent_at:
            self._leave_node.set()

    def _note_settled(self) -> None:
        self._changed.set()
        if self._complete:
            # Wake the writer, so that it closes the stream.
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
            self._session.nodes.demote(node)
            await asyncio.sleep(pauses.next(failure))

    async def _one_stream(self, node: RemoteNode) -> LedgerError | None:
        """Uses one stream until it fails, and returns the failure; None once all are settled."""
        final_status = FinalStatus()
        # The type stubs only know the variant that takes an iterator.
        call = final_status.of(node.ledger.SubmitStream())  # type: ignore[call-arg]
        sent: dict[int, Item] = {}
        self._node = node
        self._leave_node.clear()
        reader = asyncio.create_task(self._read(call, sent, node))
        writer = asyncio.create_task(self._write(call, sent))
        leaving = asyncio.create_task(self._leave_node.wait())
        try:
            await asyncio.wait((reader, leaving), return_when=asyncio.FIRST_COMPLETED)
        finally:
            end, *_ = await cancel_and_wait(reader, writer, leaving)
            call.cancel()
            failure = None
            if isinstance(end, Exception):
                failure = from_answer(final_status.instead_of(end), node.address)
            self._window.stream_lost(failure if failure and is_unread(failure) else None)
            self._to_send.set()
        if failure is not None:
            return failure
        if self._complete:
            return None
        reason = (
            "was abandoned: it accepts no transactions, or withholds outcomes"
            if self._leave_node.is_set()
            else "hung up"
        )
        return LedgerError(Code.CONNECTION_LOST, f"{node.address} {reason}")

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
                self._spawn(self._ask_others(item, node, failure, ends_delivery=True))
            return
        if self._prove_receipt is not None:
            self._spawn(self._prove(item, node, status, self._prove_receipt))
        else:
            self._take_status(item, node, status)

    def _take_status(self, item: Item, node: RemoteNode, status: TransactionStatus) -> None:
        self._session.note(status.receipt, node)
        try:
            if status.receipt is not None:
                receipt_of(status)
            self._settle(item, status, None)
        except LedgerError as rejection:
            self._spawn(self._ask_others(item, node, rejection))

    def _spawn(self, settling: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(settling)
        self._settling.add(task)
        task.add_done_callback(self._settling.discard)

    async def _prove(
        self, item: Item, node: RemoteNode, status: TransactionStatus, prove_receipt: ProveReceipt
    ) -> None:
        """Settles a transaction by its receipt's proof or, failing that, by asking other nodes."""
        try:
            async with self._at_once:
                status = await prove_receipt(status, item.seconds_left(time.monotonic()))
        except LedgerError as failure:
            await self._ask_others(item, node, failure)
            return
        self._take_status(item, node, status)

    async def _ask_others(
        self, item: Item, node: RemoteNode, refusal: LedgerError, *, ends_delivery: bool = False
    ) -> None:
        """Settles a transaction that one node refused, by asking other nodes.

        `ends_delivery` means that the transaction itself was refused, not its proof. The refusal
        counts only once the others are being asked: a deadline or cancellation before then leaves
        the outcome open.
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
                    item.seconds_left(time.monotonic()),
                    prove_receipt=self._prove_receipt,
                    refused=(node, refusal),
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
        if refusal.code in _NODE_UNAVAILABLE:
            self._leave_node.set()
        delay = max(refusal.retry_after_us / 1e6, _SEND_AGAIN_SECONDS_MIN)
        asyncio.get_running_loop().call_later(delay, self._queue_again, item)

    def _queue_again(self, item: Item) -> None:
        self._window.queue_again(item)
        self._to_send.set()


# Feeds a pipeline from the items of `submit_many`, which are signed in groups as they come.

Items = Iterable[TransactionInput] | AsyncIterable[TransactionInput]


async def results_of(pipeline: Pipeline, items: Items) -> AsyncGenerator[TransactionResult, None]:
    """Feeds `items` into the pipeline, and yields each result when known, in any order.

    An error of the source or of a key is raised after the results of all that was sent.

    Raises:
        LedgerError: nothing can be sent at all.
    """
    async with pipeline:
        feeder = _Feeder(pipeline, items)
        try:
            while results := await pipeline.take():
                for result in results:
                    yield result
            if feeder.signing_error is not None:
                raise feeder.signing_error
            await feeder.task
        finally:
            # Its error has been raised above, or the caller has gone away.
            await cancel_and_wait(feeder.task)


class _Feeder:
    """Reads items until they fill a group or the source makes it wait, and then adds them."""

    def __init__(self, pipeline: Pipeline, items: Items) -> None:
        self._pipeline = pipeline
        self._waiting: list[Draft | SignedTransaction] = []
        self._room = 0
        self.signing_error: Exception | None = None
        self.task = asyncio.create_task(self._read(items))
        # This runs after `_add_waiting`, which was scheduled before the task ended.
        self.task.add_done_callback(lambda _: pipeline.end())

    async def _read(self, items: Items) -> None:
        if isinstance(items, AsyncIterable):
            async for item in items:
                await self._take(item)
        else:
            for item in items:
                await self._take(item)

    async def _take(self, item: TransactionInput) -> None:
        if not self._waiting:
            await self._pipeline.wait_room()
            self._room = min(self._pipeline.room, TRANSACTIONS_MAX)
            asyncio.get_running_loop().call_soon(self._add_waiting)
        self._waiting.append(self._pipeline.draft(item))
        if len(self._waiting) == self._room:
            await asyncio.sleep(0)

    def _add_waiting(self) -> None:
        waiting, self._waiting = self._waiting, []
        try:
            self._pipeline.add(sign_together(waiting))
        except Exception as error:  # noqa: BLE001 - a key that is kept elsewhere may fail
            self.signing_error = error
            self.task.cancel()
