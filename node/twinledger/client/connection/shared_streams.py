"""Carries the transactions of concurrent calls and of `submit_many` over one stream to each node.

A gRPC call costs both sides several times as much as the transaction in it. So a busy client writes
whatever is waiting into one message, and hands each result to the call that waits for it. Nothing
here retries: a stream is only another means for one attempt, and its failure is that of each
attempt on it.

A node reserves room for a stream as long as it is open, so only a busy client has one. If the
node has no room for a stream, concurrent calls are made singly for a while.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable
from itertools import chain, count, islice
from typing import TYPE_CHECKING, Final

import grpc.aio

from twinledger.client.connection.attempts import ATTEMPT_SECONDS
from twinledger.client.connection.failures import deadline_exceeded
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.slow_keys import started
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import RANGES
from twinledger.system.rpc import (
    FinalStatus,
    NotAccepted,
    NotReached,
    cancel_and_wait,
    from_answer,
    from_message,
    is_unread,
)
from twinledger.v1 import ledger_service_pb2 as pb

if TYPE_CHECKING:
    Call = grpc.aio.StreamStreamCall[pb.SubmitStreamRequest, pb.SubmitStreamResponse]

MESSAGE_TRANSACTIONS_MAX: Final = 256
"""The most transactions in a message; its bytes are also limited to one transaction's maximum."""
TRANSACTION_BYTES_MAX: Final = RANGES["max_transaction_bytes"][1]
"""The largest transaction that any consortium can permit."""

BUSY_CALLS: Final = 4
"""With this many submissions at once a client uses a stream. Fewer each make their own call."""

RAPID_CALLS: Final = 16
RAPID_SECONDS: Final = 0.5
"""A client also uses a stream after `RAPID_CALLS` submissions in this time, even in a row. A
node serves few clients at that rate, so their streams take little of its room.
"""

SLOW_SECONDS: Final = 1.0
"""How long a call waits for its answer without a timer of its own."""

CHECK_SECONDS: Final = 0.1
"""How often a stream looks for slow answers. It is closed when it was unused for so long."""

_SINGLE_CALLS_SECONDS: Final = 5.0
"""How long no stream is opened after a node had no room for one."""


class Streamed:
    """One attempt to submit a transaction over a stream. It ends with `status` or `forget`.

    Attributes:
        answer: The node's result or the stream's failure, once there is one.
        woken: Done when there is an answer, or when none came within SLOW_SECONDS.
        sequence: Its number on the stream; None until it is written.
        message: The number of the message that carries it, once it is written.
        on_answer: If set, it gets the answer instead, so that no task has to wait for it.
    """

    __slots__ = (
        "answer",
        "message",
        "on_answer",
        "raw",
        "sent_at",
        "sequence",
        "stream",
        "wait_for",
        "woken",
    )

    def __init__(self, stream: "_Stream", raw: bytes, wait_for: pb.WaitFor.ValueType) -> None:
        self.stream: _Stream = stream
        self.raw: bytes = raw
        self.wait_for: pb.WaitFor.ValueType = wait_for
        self.sent_at: float = time.monotonic()
        self.sequence: int | None = None
        self.message: int = 0
        self.answer: pb.SubmitResult | LedgerError | None = None
        self.woken: asyncio.Future[None] = stream.loop.create_future()
        self.on_answer: Callable[[pb.SubmitResult | LedgerError], None] | None = None

    def set_answer(self, answer: pb.SubmitResult | LedgerError) -> None:
        """Hands the answer to whoever waits for it."""
        if self.on_answer is not None:
            self.on_answer(answer)
        else:
            self.answer = answer
            self.wake()

    def wake(self) -> None:
        """Wakes the caller, unless it is awake or was cancelled."""
        if not self.woken.done():
            self.woken.set_result(None)

    async def status(self, seconds: float) -> pb.TransactionStatus:
        """Waits for the transaction's status, as `Submit` would.

        Raises:
            LedgerError: the node refused it, the stream failed, or the time has passed.
        """
        try:
            async with asyncio.timeout(seconds):
                while self.answer is None:
                    self.woken = self.stream.loop.create_future()
                    await self.woken
        except TimeoutError:
            raise deadline_exceeded(self.stream.node.address) from None
        finally:
            self.forget()
        if isinstance(self.answer, LedgerError):
            raise self.answer
        return status_in(self.answer)

    def forget(self) -> None:
        """Ends the attempt. The transaction is not written any more, and its answer is ignored."""
        if self.sequence is None:
            self.stream.unwritten.pop(self, None)
        else:
            self.stream.written.pop(self.sequence, None)


def status_in(result: pb.SubmitResult) -> pb.TransactionStatus:
    """Returns the status in a node's result, or raises the node's refusal."""
    if result.HasField("error"):
        raise from_message(result.error)
    return result.status


def _failure_of(streamed: Streamed, failure: LedgerError) -> LedgerError:
    """Returns a stream's failure for one attempt: a refusal only if the node has not read it."""
    is_unwritten = streamed.sequence is None
    if is_unwritten and not isinstance(failure, NotAccepted):
        return NotReached(Code.CONNECTION_LOST, failure.detail)
    kind = type(failure) if is_unwritten or is_unread(failure, streamed.message) else LedgerError
    return kind(failure.code, failure.detail, failure.retry_after_us, fields=failure.fields)


class _Stream:
    """One stream to one node, from its first transaction until it is idle or fails.

    It holds only attempts whose callers still wait, so it needs no bound of its own.

    Attributes:
        unwritten: The attempts that wait for the next message, oldest first.
        written: The attempts that wait for an answer, by sequence number.
    """

    def __init__(self, node: RemoteNode, had_no_room: Callable[[], None]) -> None:
        self.node: RemoteNode = node
        self._had_no_room = had_no_room
        self.loop: asyncio.AbstractEventLoop = asyncio.get_running_loop()
        self.unwritten: dict[Streamed, None] = {}
        self.written: dict[int, Streamed] = {}
        self.has_ended: bool = False
        self._to_write = asyncio.Event()
        self._heard_at = self._checked_at = time.monotonic()

    def add(self, raw: bytes, wait_for: pb.WaitFor.ValueType) -> Streamed:
        """Queues a transaction for the next message."""
        streamed = Streamed(self, raw, wait_for)
        if not self.unwritten:
            self._to_write.set()
        self.unwritten[streamed] = None
        return streamed

    async def run(self) -> None:
        """Opens the stream, and keeps it until it is of no more use."""
        final_status = FinalStatus()
        tasks = list[asyncio.Task[None]]()
        try:
            # The type stubs only know the variant that takes an iterator.
            call = await started(self.node.ledger.SubmitStream())  # type: ignore[call-arg]
            final_status.of(call)
            reader = asyncio.create_task(self._read(call))
            reader.add_done_callback(lambda _: call.cancel())
            tasks = [reader, asyncio.create_task(self._write(call))]
            while not reader.done() and self._check():
                await asyncio.wait([reader], timeout=CHECK_SECONDS)
            if reader.done() and not reader.cancelled():
                reader.result()
        except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
            self.end(from_answer(final_status.instead_of(error), self.node.address))
        finally:
            self.end()
            await cancel_and_wait(*tasks)

    def end(self, failure: LedgerError | None = None) -> None:
        """Takes no more transactions, and fails the attempts that have no answer."""
        self.has_ended = True
        failure = failure or LedgerError(Code.CONNECTION_LOST, f"{self.node.address} hung up")
        if failure.code is Code.OVERLOADED:
            self._had_no_room()
        for streamed in chain(self.written.values(), self.unwritten):
            streamed.set_answer(_failure_of(streamed, failure))
        self.written.clear()
        self.unwritten.clear()

    def _check(self) -> bool:
        """Wakes the callers whose answers became slow; returns whether the stream is still of use.

        A stream that answers nothing for as long as an attempt may take is given up, because new
        transactions would keep it open for ever.
        """
        before = self._checked_at
        now = time.monotonic()
        self._checked_at = now
        for streamed in chain(self.written.values(), self.unwritten):
            if streamed.sent_at > now - SLOW_SECONDS:
                break
            if streamed.sent_at > before - SLOW_SECONDS:
                streamed.wake()
        is_awaited = self.written or self.unwritten
        return now - self._heard_at < (ATTEMPT_SECONDS if is_awaited else CHECK_SECONDS)

    async def _write(self, call: "Call") -> None:
        sequence = 0
        for number in count():
            while not self.unwritten:
                self._to_write.clear()
                await self._to_write.wait()
            message = self._next_message()
            for streamed in message:
                del self.unwritten[streamed]
                self.written[sequence], streamed.sequence = streamed, sequence
                streamed.message = number
                sequence += 1
            raws = [encoded.raw for encoded in message]
            wait_for = message[0].wait_for
            await call.write(pb.SubmitStreamRequest(transactions=raws, wait_for=wait_for))

    def _next_message(self) -> list[Streamed]:
        """Returns the oldest transactions that fit one message and wait for the same stage."""
        message = list[Streamed]()
        size = 0
        for streamed in islice(self.unwritten, MESSAGE_TRANSACTIONS_MAX):
            size += len(streamed.raw)
            if message and (
                size > TRANSACTION_BYTES_MAX or streamed.wait_for != message[0].wait_for
            ):
                break
            message.append(streamed)
        return message

    async def _read(self, call: "Call") -> None:
        async for response in call:
            now = time.monotonic()
            for result in response.results:
                streamed = self.written.pop(result.sequence, None)
                if streamed is not None:
                    self._heard_at = now
                    streamed.set_answer(result)


class SharedStreams:
    """The streams of one client, at most one for each node.

    Attributes:
        calls: The number of submissions that are running; `Sender` counts them.
    """

    def __init__(self) -> None:
        self.calls: int = 0
        self._begun_at = deque[float](maxlen=RAPID_CALLS)
        self._single_until = 0.0
        self._newest: dict[str, _Stream] = {}
        self._running: dict[asyncio.Task[None], _Stream] = {}

    def note_submission(self) -> None:
        """Notes that a submission begins."""
        self._begun_at.append(time.monotonic())

    @property
    def is_busy(self) -> bool:
        """Whether there are enough submissions, at once or in a row, to share streams."""
        now = time.monotonic()
        begun_at = self._begun_at
        is_rapid = len(begun_at) == RAPID_CALLS and now - begun_at[0] < RAPID_SECONDS
        return (is_rapid or self.calls >= BUSY_CALLS) and now >= self._single_until

    def _pause(self) -> None:
        self._single_until = time.monotonic() + _SINGLE_CALLS_SECONDS

    def send(self, node: RemoteNode, raw: bytes, wait_for: pb.WaitFor.ValueType) -> Streamed:
        """Queues a transaction for `node`, and opens a stream to it if there is none."""
        stream = self._newest.get(node.address)
        if stream is None or stream.has_ended or stream.node is not node:
            stream = self._newest[node.address] = _Stream(node, self._pause)
            task = asyncio.create_task(stream.run())
            self._running[task] = stream
            task.add_done_callback(self._running.pop)
        return stream.add(raw, wait_for)

    async def close(self) -> None:
        """Ends all streams, and fails the attempts on them."""
        for stream in self._running.values():
            stream.end()  # its task may not have started
        await cancel_and_wait(*self._running)
        self._newest.clear()  # a channel that stays referenced makes gRPC unusable after a fork
