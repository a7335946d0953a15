"""Lets the reads of twins that wait for one node at the same moment share a call.

A call costs both sides several times as much as reading a twin. Only the transport is shared: each
read keeps its own attempts, deadline and checks. A read that the shared call does not answer is
made again by itself, so every refusal comes from the call that a lone read would have made.

Once reads overlap, they gather for one turn of the event loop. Those of several threads arrive in
different turns, so while two calls are in flight, reads gather until one ends, for at most 5 ms.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

import grpc.aio

from twinledger.client.connection.failures import deadline_exceeded
from twinledger.system.rpc import RETRYABLE, from_rpc

READS_MAX: Final = 64
"""The most reads in one call. A node accepts 100."""
GATHER_SECONDS: Final = 0.005
"""The longest wait for a call in flight, which may be slow or far away."""
_CALLS_AT_ONCE: Final = 2
"""The node works on one call while the client works on the answer to the other."""
_SPLIT_FROM: Final = 16
"""So many reads are worth two calls, if there is no other in flight."""

type CallForMany[Request, Answer] = Callable[
    [Sequence[Request], float], Awaitable[Sequence[Answer | None]]
]
"""Takes requests and a timeout, and returns their answers in order; None for a missing one."""


@dataclass(slots=True, eq=False)
class _Call[Request, Answer]:
    """The reads of one call. A future's result is None if its read must be made by itself."""

    send: CallForMany[Request, Answer]
    reads: dict[asyncio.Future[Answer | None], Request] = field(default_factory=dict)
    ends_at: float = 0.0
    tasks: list[asyncio.Task[None]] = field(default_factory=list)


class SharedReads[Request, Answer]:
    """The reads of one kind at one node."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._gathering: dict[int, _Call[Request, Answer]] = {}
        self._timer: asyncio.Handle | None = None
        self._in_flight = 0
        self._is_crowded = False
        """Whether reads have overlapped lately. Otherwise a read does not even wait for a turn."""

    async def read(
        self,
        request: Request,
        seconds: float,
        alone: Callable[[float], Awaitable[Answer]],
        together: CallForMany[Request, Answer],
        head_size: int = 0,
    ) -> Answer:
        """Returns the node's answer to a request, or raises the error of its call.

        Args:
            request: The read, as `together` takes it.
            seconds: Its timeout.
            alone: Makes the read in a call of its own, given a timeout.
            together: Makes a shared call.
            head_size: The head under which it is proven. Only reads under one head share a call.
        """
        ends_at = time.monotonic() + seconds
        self._is_crowded |= bool(self._in_flight)
        if self._is_crowded:
            answer = await self._shared(request, seconds, together, head_size)
            if answer is not None:
                return answer
        self._in_flight += 1
        try:
            return await alone(max(0.0, ends_at - time.monotonic()))
        finally:
            self._ended()

    async def _shared(
        self,
        request: Request,
        seconds: float,
        together: CallForMany[Request, Answer],
        head_size: int,
    ) -> Answer | None:
        call = self._gathering.get(head_size) or _Call(together)
        future: asyncio.Future[Answer | None] = asyncio.get_running_loop().create_future()
        call.reads[future], call.ends_at = request, max(call.ends_at, time.monotonic() + seconds)
        self._gather(head_size, call)
        try:
            async with asyncio.timeout(seconds):
                return await future
        except TimeoutError:
            raise deadline_exceeded(self._address) from None
        finally:
            del call.reads[future]
            if future.cancelled() and not call.reads:
                for task in call.tasks:
                    task.cancel()

    def _gather(self, head_size: int, call: _Call[Request, Answer]) -> None:
        self._gathering[head_size] = call
        if len(call.reads) == READS_MAX:
            self._send_all()
        elif self._timer is None:
            self._send_after(GATHER_SECONDS if self._in_flight >= _CALLS_AT_ONCE else 0)

    def _ended(self, _: object = None) -> None:
        self._in_flight -= 1
        if self._gathering and self._in_flight < _CALLS_AT_ONCE:
            self._send_after(0)

    def _send_after(self, seconds: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        loop = asyncio.get_running_loop()
        send = self._send_all
        self._timer = loop.call_later(seconds, send) if seconds else loop.call_soon(send)

    def _send_all(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        calls = self._gathering.values()
        self._gathering = {}
        self._timer = None
        for call in calls:
            reads = {future: request for future, request in call.reads.items() if not future.done()}
            if len(reads) == 1:
                self._is_crowded = bool(self._in_flight) or len(calls) > 1
                next(iter(reads)).set_result(None)
                continue
            pairs = [*reads.items()]
            half = len(pairs) // 2 if len(pairs) >= _SPLIT_FROM and not self._in_flight else 0
            for part in filter(None, (pairs[:half], pairs[half:])):
                self._in_flight += 1
                call.tasks.append(asyncio.create_task(self._send(call, dict(part))))
                call.tasks[-1].add_done_callback(self._ended)

    async def _send(
        self, call: _Call[Request, Answer], reads: dict[asyncio.Future[Answer | None], Request]
    ) -> None:
        try:
            answers = iter(await self._answers(call, [*reads.values()]))
            for future in reads:
                answer = next(answers, None)
                if not future.done():
                    future.set_result(answer)
        except Exception as error:  # noqa: BLE001 - each read raises it
            for future in reads:
                if not future.done():
                    future.set_exception(error)
        finally:
            for future in reads:
                future.cancel()  # closing a channel cancels its calls

    async def _answers(
        self, call: _Call[Request, Answer], requests: Sequence[Request]
    ) -> Sequence[Answer | None]:
        """Returns the answers. Raises only if the node is busy or cannot be reached."""
        try:
            return await call.send(requests, max(0.0, call.ends_at - time.monotonic()))
        except grpc.aio.AioRpcError as error:
            if from_rpc(error, self._address).code in RETRYABLE:
                raise
            return ()
