"""An event loop in a thread of its own, for callers that block."""

import asyncio
import inspect
import os
import sys
import threading
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterable, Iterator
from concurrent.futures import CancelledError, Future
from contextlib import AbstractAsyncContextManager, ExitStack, closing, contextmanager
from itertools import islice
from typing import Any, Final, NoReturn, Self, cast

from twinledger.client.connection.failures import client_closed
from twinledger.client.delivery.pipeline import Pipeline
from twinledger.client.delivery.window import TransactionResult
from twinledger.client.sending.signing import Draft
from twinledger.client.sending.transactions import SignedTransaction, TransactionInput
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.arguments.forks import forked
from twinledger.system.files import platform
from twinledger.system.rpc import cancel_and_wait
from twinledger.system.warning import from_this_line

_CHUNK: Final = 64
_CHUNK_SECONDS: Final = 0.02
"""Bound on reading one chunk: a slow source must not delay the outcomes of earlier items."""
_ENDING_SECONDS: Final = 5.0
_INTERRUPTED: Final = "this client has been closed; what it was sending may have taken effect"
"""The text of a `CancelledError`. A plain `LedgerError` would mean that a write had no effect."""


def _run_loop(created: Future[asyncio.AbstractEventLoop]) -> None:
    """On Windows, a loop that the main thread creates or closes takes over its signal socket."""
    try:
        loop = asyncio.new_event_loop()
    except Exception as error:  # noqa: BLE001 - the caller raises it
        created.set_exception(error)
        return
    with closing(loop):
        created.set_result(loop)
        loop.run_forever()
        if tasks := asyncio.all_tasks(loop):  # such as that of another thread's batcher
            for task in tasks:
                task.cancel()
            loop.run_until_complete(asyncio.wait(tasks, timeout=_ENDING_SECONDS))
        loop.run_until_complete(loop.shutdown_asyncgens())


class LoopThread:
    """An event loop in a background thread, which any other thread may call into."""

    def __init__(self) -> None:
        created = Future[asyncio.AbstractEventLoop]()
        self._thread = threading.Thread(
            target=_run_loop, args=(created,), name="twinledger-client", daemon=True
        )
        self._thread.start()
        self._loop = created.result()
        self._streams: set[AsyncGenerator[Any]] = set()
        self._waiting: dict[asyncio.Task[Any], AsyncGenerator[Any]] = {}
        """The tasks in which threads wait for a stream's next item."""
        self._calls: set[Future[Any]] = set()
        self._is_closed = False
        self._process_id = os.getpid()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._is_inherited:
            return
        self._is_closed = True
        for call in self._calls.copy():  # other threads would wait for a loop that has stopped
            call.cancel()
        self._loop.call_soon_threadsafe(self._loop.stop)
        if self._is_reachable:
            self._thread.join()

    @property
    def _is_inherited(self) -> bool:
        """Whether this is a forked process. The thread and all its work stay with the parent."""
        return os.getpid() != self._process_id

    @property
    def _is_reachable(self) -> bool:
        """Whether waiting for the loop can end. A finalizer may run in its thread, or after it."""
        if self._is_inherited or sys.is_finalizing():
            return False
        return threading.get_ident() != self._thread.ident

    @contextmanager
    def enter[Result](self, context: AbstractAsyncContextManager[Result]) -> Iterator[Result]:
        """Enters an asynchronous context on the loop, and leaves it when the `with` ends."""
        result = self.run(context.__aenter__())
        try:
            yield result
        finally:
            if self._is_reachable:
                try:
                    self.run(self._close_streams())
                finally:
                    self.run(context.__aexit__(None, None, None))

    def leave(self, context: AbstractAsyncContextManager[Any], *exception: Any) -> None:
        """Leaves a context that was entered with `run`, unless a parent process entered it."""
        if not self._is_inherited:
            self.run(context.__aexit__(*exception))

    async def _close_streams(self) -> None:
        """Closes the streams that callers left unfinished, while their connections are open."""
        streams = self._streams.copy()
        self._streams.clear()
        await cancel_and_wait(*self._waiting)
        for stream in streams:
            await stream.aclose()

    def run[Result](self, awaitable: Awaitable[Result]) -> Result:
        """Runs an awaitable on the loop and returns its result; BAD_REQUEST once it is closed."""
        if self._is_closed or not self._is_reachable:
            if inspect.iscoroutine(awaitable):
                awaitable.close()
            if self._is_closed:
                raise client_closed()
            if self._is_inherited:
                raise forked()
            raise LedgerError(Code.BAD_REQUEST, "a callback or finalizer cannot use its client")
        with from_this_line():
            future = asyncio.run_coroutine_threadsafe(_awaited(awaitable), self._loop)
        try:
            self._calls.add(future)
            if self._is_closed:  # since the check above
                future.cancel()
            return platform.result_of(future)
        except CancelledError:  # another thread has closed the client
            raise CancelledError(_INTERRUPTED) from None
        except BaseException:
            # Ctrl-C ends the wait; the task must end too.
            future.cancel()
            raise
        finally:
            self._calls.discard(future)

    def iterate[Item](self, items: AsyncGenerator[Item]) -> Generator[Item]:
        """Yields the items of an asynchronous generator that runs on the loop."""
        self._streams.add(items)
        reader = threading.get_ident()
        try:
            while True:
                try:
                    item = self.run(self._next(items))
                except StopAsyncIteration:
                    return
                except CancelledError:  # another thread has closed the client
                    raise client_closed() from None
                yield item
        finally:
            if items in self._streams and not self._is_closed:
                self._streams.discard(items)
                # The garbage collector gets here in any thread, also in one that the loop needs.
                # Those must not wait for the loop, which closes a dropped stream itself.
                if threading.get_ident() == reader and self._is_reachable:
                    self.run(self._close(items))

    async def _close(self, items: AsyncGenerator[Any]) -> None:
        """After Ctrl-C the stream may still be ending, and then refuses to be closed."""
        for task in [task for task, stream in self._waiting.items() if stream is items]:
            if not task.cancelling():
                task.cancel()
            await asyncio.wait([task])
        await items.aclose()

    async def _next[Item](self, items: AsyncGenerator[Item]) -> Item:
        """Calls `anext` in the loop's thread; only then does the loop know the generator."""
        if items not in self._streams:
            raise client_closed()  # an end would pass for a complete list
        task = cast("asyncio.Task[Any]", asyncio.current_task())
        self._waiting[task] = items
        try:
            return await anext(items)
        finally:
            del self._waiting[task]

    def pump(
        self, pipeline: Pipeline, window: int, source: Iterable[TransactionInput]
    ) -> Iterator[TransactionResult]:
        """Feeds a pipeline from a source that is read in the caller's thread, and yields outcomes.

        An exception of the source or of a key is raised after the outcomes of all that was sent.
        """
        failure: Exception | None = None

        def until_it_fails() -> Iterator[Draft | SignedTransaction]:
            nonlocal failure
            try:
                for item in source:
                    yield pipeline.draft(item)
            except Exception as error:  # noqa: BLE001 - it is raised below
                failure = error

        drafts = until_it_fails()
        room = window
        with self._sending(pipeline):
            while chunk := _chunk(drafts, room):
                try:
                    outcomes, room = self.run(_exchange(pipeline, chunk))
                except Exception as error:  # noqa: BLE001 - a key may fail, or a warning be an error
                    failure = error
                    break
                yield from outcomes
            while outcomes := self.run(_rest(pipeline)):
                yield from outcomes
        if failure is not None:
            raise failure

    @contextmanager
    def _sending(self, pipeline: Pipeline) -> Iterator[None]:
        with closing(self.iterate(stream := _running(pipeline))) as running:
            next(running)
            try:
                yield
            except LedgerError as error:
                if stream in self._streams:
                    raise
                raise CancelledError(_INTERRUPTED) from error


async def _awaited[Result](awaitable: Awaitable[Result]) -> Result:
    return await awaitable


async def _running(pipeline: Pipeline) -> AsyncGenerator[None]:
    """Runs a pipeline as a stream, so that it ends as streams do if its caller abandons it."""
    async with pipeline:
        yield


def _chunk[Item](source: Iterator[Item], room: int) -> list[Item]:
    ends_at = time.monotonic() + _CHUNK_SECONDS
    chunk = []
    for item in islice(source, min(room, _CHUNK)):
        chunk.append(item)
        if time.monotonic() > ends_at:
            break
    return chunk


async def _exchange(
    pipeline: Pipeline, chunk: list[Draft | SignedTransaction]
) -> tuple[list[TransactionResult], int]:
    """Adds a chunk; returns the finished outcomes and the free room, which is at least one."""
    pipeline.add(await pipeline.signed(chunk))
    outcomes = pipeline.take_ready()
    while not pipeline.room:
        outcomes += await pipeline.take()
    return await pipeline.finished(outcomes), pipeline.room


async def _rest(pipeline: Pipeline) -> list[TransactionResult]:
    pipeline.end()
    return await pipeline.finished(await pipeline.take())


class BlockingConnector[Item, Result]:
    """Opens an asynchronous client on a thread of its own, and wraps it for callers that block."""

    def __init__(
        self,
        connector: AbstractAsyncContextManager[Item],
        wrap: Callable[[Item, LoopThread], Result],
    ) -> None:
        self._connector = connector
        self._wrap = wrap
        self._opened = ExitStack()

    def __enter__(self) -> Result:
        with ExitStack() as stack:
            thread = stack.enter_context(LoopThread())
            client = self._wrap(stack.enter_context(thread.enter(self._connector)), thread)
            self._opened = stack.pop_all()
        return client

    def __exit__(self, *_: object) -> None:
        self._opened.close()

    def __getattr__(self, name: str) -> NoReturn:
        raise AttributeError(f"{name}: write `with connect_sync(...) as ledger:`")
