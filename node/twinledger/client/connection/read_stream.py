"""Carries reads that follow one another rapidly over a stream that stays open.

Opening a call costs both sides more than reading a twin. A stream carries one read at a time, so no
read waits for another, and one that is cancelled or late takes only the stream with it. If the
stream fails, the read is made again in a call of its own, and its caller gets that call's error.
The same happens when the stream's token expires, and at a node that lacks the method.

A node reserves room for a stream as long as it is open, so an idle one is closed.
"""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any, Final, cast

import grpc.aio
from google.protobuf.message import Message

from twinledger.client.connection.failures import deadline_exceeded
from twinledger.system.rpc import end_if_cancelled

RAPID_READS: Final = 16
RAPID_SECONDS: Final = 0.5
"""A stream opens after `RAPID_READS` answered reads in this time, and closes at a lower rate."""

_SINGLE_CALLS_SECONDS: Final = 5.0
"""How long no stream is opened after one has answered nothing."""


class ReadStream[Request, Answer]:
    """The lone reads of one method at one node."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._answered_at = deque[float](maxlen=RAPID_READS)
        self._single_until = 0.0
        self._call: grpc.aio.StreamStreamCall[Request, Answer] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._is_busy = False

    async def read(
        self,
        request: Request,
        seconds: float,
        unary: Callable[..., Awaitable[Answer]],
        streaming: Callable[..., Any],
    ) -> Answer:
        """Returns or raises what the stub's method `unary` does; `streaming` is its stream."""
        answer = None
        if not self._is_busy and self._is_rapid():
            call = self._call or streaming()
            ends_at = time.monotonic() + seconds
            try:
                async with asyncio.timeout(seconds):
                    answer = await self._streamed(request, call)
            except TimeoutError:
                raise deadline_exceeded(self._address) from None
            seconds = max(0.0, ends_at - time.monotonic())
        if answer is None:
            answer = await unary(request, timeout=seconds)
        self._answered_at.append(time.monotonic())
        return answer

    def close(self) -> None:
        """Ends the stream, if there is one. Only further rapid reads open another."""
        if self._call is not None:
            self._call.cancel()
        if self._timer is not None:
            self._timer.cancel()
        self._call = self._timer = None
        self._answered_at.clear()

    def _is_rapid(self) -> bool:
        now = time.monotonic()
        times = self._answered_at
        return len(times) == RAPID_READS and self._single_until <= now < times[0] + RAPID_SECONDS

    async def _streamed(
        self, request: Request, call: "grpc.aio.StreamStreamCall[Request, Answer]"
    ) -> Answer | None:
        """Returns the stream's answer, or closes it: a late answer must not reach the next read."""
        is_first = self._call is None
        answer = None
        self._call, self._is_busy = call, True
        try:
            if is_first:
                self._close_when_idle()
            await call.write(request)
            response = await call.read()
            # A response that is no message is the end of the stream.
            answer = cast("Answer", response) if isinstance(response, Message) else None
        except grpc.aio.AioRpcError, grpc.aio.BaseError, asyncio.InvalidStateError:
            end_if_cancelled()
        finally:
            self._is_busy = False
            if answer is None:
                self.close()
        if answer is None and is_first:
            self._single_until = time.monotonic() + _SINGLE_CALLS_SECONDS
        return answer

    def _close_when_idle(self) -> None:
        if self._is_busy or self._is_rapid():
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(RAPID_SECONDS, self._close_when_idle)
        else:
            self.close()
