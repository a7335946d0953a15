"""Waits for a key in an agent or a token without holding up the event loop.

Such a key may take as long as a person does, or never answer. Only the calls that need its
signature wait for it, so a mirror keeps answering and a connector keeps taking readings.
"""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Generator
from concurrent.futures import Future
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Any, cast

from twinledger.system.credentials.external.key import ExternalKey
from twinledger.system.credentials.identity import Identity


def is_slow(identity: Identity) -> bool:
    """Returns whether another program or a device holds its key."""
    return isinstance(identity.key, ExternalKey)


def turn_of(identity: Identity) -> AbstractContextManager[object]:
    """Waits for the signatures that were asked for earlier, so that a token is dated after them."""
    return identity.key.turn if isinstance(identity.key, ExternalKey) else nullcontext()


def in_thread[Result](signing: Callable[[], Result]) -> asyncio.Future[Result]:
    """Starts a thread of its own, which neither takes one of a pool nor delays the exit."""
    result = Future[Result]()

    def run() -> None:
        if result.set_running_or_notify_cancel():
            try:
                result.set_result(signing())
            except Exception as error:  # noqa: BLE001 - it is raised where the result is awaited
                result.set_exception(error)

    threading.Thread(target=run, name="signing", daemon=True).start()
    return asyncio.wrap_future(result)


class LateCall:
    """Stands for a gRPC call of any kind, which starts once its token is signed.

    Whatever waits for the call raises the key's error. Cancelling it leaves the signing to the
    other calls that need the same token.
    """

    def __init__(self, token: "asyncio.Future[Any]", start: Callable[[Any], Any]) -> None:
        """`start` makes the call with the token."""
        self._call: asyncio.Future[Any] = token.get_loop().create_future()
        token.add_done_callback(partial(self._start, start))

    def _start(self, start: Callable[[Any], Any], token: "asyncio.Future[Any]") -> None:
        if token.cancelled():
            self._call.cancel()
        if not self._call.done():
            try:
                self._call.set_result(start(token.result()))
            except Exception as error:  # noqa: BLE001 - it is raised by `started`
                self._call.set_exception(error)
                # Retrieve the exception, so that asyncio does not log a call that nobody awaits.
                self._call.exception()

    async def started(self) -> Any:
        """Returns the call itself."""
        try:
            return await self._call
        except asyncio.CancelledError:
            self.cancel()  # it may have started in the same turn of the loop
            raise

    def cancel(self) -> bool:
        """Ends the call, or keeps it from starting."""
        return self._call.cancel() or (self._has_started() and self._call.result().cancel())

    def add_done_callback(self, callback: Callable[[Any], object]) -> None:
        """Passes the call itself to `callback` when it ends, unless it never starts."""
        self._call.add_done_callback(
            lambda call: self._has_started() and call.result().add_done_callback(callback)
        )

    def _has_started(self) -> bool:
        return not self._call.cancelled() and self._call.exception() is None

    async def read(self) -> Any:
        """Returns the next response."""
        return await (await self.started()).read()

    async def write(self, request: Any) -> None:
        """Sends a request."""
        await (await self.started()).write(request)

    async def done_writing(self) -> None:
        """Ends the requests."""
        await (await self.started()).done_writing()

    async def __aiter__(self) -> AsyncIterator[Any]:
        async for response in await self.started():
            yield response

    def __await__(self) -> Generator[Any, None, Any]:
        call = yield from self.started().__await__()
        return (yield from call.__await__())


async def started[Result](call: Result) -> Result:
    """Returns a call once it has its token, for a caller that must know whether it was made."""
    return cast("Result", await call.started()) if isinstance(call, LateCall) else call
