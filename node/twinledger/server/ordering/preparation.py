"""Parses transactions and checks their signatures, in threads, once per transaction and node.

libsodium releases the interpreter lock while it verifies, so the checks overlap with other work. A
transaction is prepared when it first arrives, from a client or in a leader's entry, and collected
when its block is executed. The cache is bounded; an evicted transaction is prepared again.

Submitters take turns at the threads, as they do in the pool. So the transactions of a block wait
for at most one turn of each submitter, however much that submitter sends. A transaction that nobody
waits for any more is not prepared; otherwise callers could leave more behind than fits in memory.
"""

import asyncio
import threading
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Executor, Future
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final
from weakref import ref

from twinledger.core.execution.prepare import Prepared, prepare_all
from twinledger.core.ledger.limits import Limits
from twinledger.server.ordering.fair_queue import Account, FairQueue

CHUNK = 32
"""The most transactions that a thread takes at a time: enough to make the hand-over cheap."""
MAX_INLINE = 2
"""Up to this many are prepared inline by the caller, which is cheaper than using a thread."""
MAX_INLINE_BYTES = 2 << 10
"""The size limit for inline work: parsing 1 KiB may block the event loop for over 1 ms."""
MAX_KEPT_BYTES = 128 << 20
READ_FACTOR = 20
"""A parsed transaction takes up to this many times its bytes, as a value of empty lists does."""

BLOCKS: Final = Account((), ())
"""The account for the transactions of blocks. It is charged nothing, so its turn never ends."""
_TURN_BYTES: Final = 64 << 10
"""The bytes that are prepared for one party per turn."""
_CHECK_BYTES: Final = 1 << 10
"""Verifying a signature takes about as long as parsing this many bytes."""

Handle = tuple[Future[list[Prepared]], int]
"""The future that will hold a prepared transaction, and its position in the result."""


@dataclass(slots=True, eq=False, weakref_slot=True)
class _Chunk:
    """Transactions that one thread prepares, one after the other."""

    raws: Sequence[bytes]
    limits: Limits
    account: Account
    prepared: Future[list[Prepared]] = field(default_factory=Future)
    callers: int = 0
    """The number of callers that wait for it, not counting blocks."""


def fits_inline(raws: Sequence[bytes]) -> bool:
    """Returns whether transactions are so few and small that a thread would cost more."""
    return len(raws) <= MAX_INLINE and sum(map(len, raws)) <= MAX_INLINE_BYTES


def _chunks(raws: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Splits transactions so that nobody waits long for a thread: a large one may take 0.1 s."""
    chunk = list[bytes]()
    size = 0
    for raw in raws:
        if chunk and (len(chunk) == CHUNK or size + len(raw) > _TURN_BYTES):
            yield chunk
            chunk = []
            size = 0
        chunk.append(raw)
        size += len(raw)
    if chunk:
        yield chunk


def _futures(handles: Iterable[Handle]) -> Iterable[Future[list[Prepared]]]:
    """Returns the futures of transactions, each once and in order."""
    return dict(handles)


def _results(handles: Sequence[Handle]) -> list[Prepared]:
    """Returns the prepared transactions, blocking as needed."""
    chunks = {future: future.result() for future in _futures(handles)}
    return [chunks[future][position] for future, position in handles]


@dataclass(slots=True)
class Preparation:
    """Prepared transactions by their bytes. Called from the event loop and the executing thread."""

    executor: Executor
    limits: Callable[[], Limits]
    chain_id: bytes
    _lock: threading.Lock = field(default_factory=threading.Lock)
    _kept: OrderedDict[bytes, Handle] = field(default_factory=OrderedDict)
    """The cache: the transactions that are prepared or being prepared, the oldest first."""
    _kept_bytes: int = 0
    """An upper bound of their memory once they are parsed."""
    _queued: dict[bytes, Handle] = field(default_factory=dict)
    """The transactions that wait for a thread. They take only their raw bytes, which open calls and
    blocks hold anyway. They are never evicted. Otherwise they would be prepared twice.
    """
    _turns: FairQueue[_Chunk] = field(default_factory=lambda: FairQueue(_TURN_BYTES))
    _waiting_chunks: dict[Future[list[Prepared]], _Chunk] = field(default_factory=dict)
    """The chunks that wait for a thread, by their future."""
    _unstarted_tasks: int = 0
    """Tasks submitted to the executor and not yet started: at least one per waiting chunk."""

    def start(self, raws: Iterable[bytes], account: Account = BLOCKS) -> list[Handle]:
        """Starts preparing the transactions that are new, and returns a handle for each of `raws`.

        `account` identifies the submitter.
        """
        wanted = list(raws)
        with self._lock:
            kept, queued = self._kept, self._queued
            new = [raw for raw in dict.fromkeys(wanted) if raw not in kept and raw not in queued]
            if fits_inline(new):
                self._prepare_inline(new)
            else:
                limits = self.limits()
                for chunk in _chunks(new):
                    self._start_chunk(_Chunk(chunk, limits, account))
            handles = [kept.get(raw) or queued[raw] for raw in wanted]
            if account == BLOCKS and self._waiting_chunks:
                self._prioritize(_futures(handles))
            self._evict()
        return handles

    @contextmanager
    def awaited(self, handles: Iterable[Handle]) -> Iterator[None]:
        """Keeps these transactions queued while the caller waits for them. For the event loop.

        A chunk that has not started when its last caller leaves is abandoned, unless a block needs
        it. No finished result is referenced here: a parsed transaction may take fifty times its
        size.
        """
        with self._lock:
            futures = _futures(handles)
            chunks = [
                ref(self._waiting_chunks[future])
                for future in futures
                if future in self._waiting_chunks
            ]
            self._count_callers(chunks, 1)
        del handles, futures
        try:
            yield
        finally:
            with self._lock:
                self._count_callers(chunks, -1)

    async def prepared(self, raws: Sequence[bytes], account: Account) -> list[Prepared]:
        """Returns the prepared transactions of a submitter. For the event loop."""
        # Keep the handles until all are done: large transactions evict each other from the cache,
        # and the event loop must not block on a thread.
        handles = self.start(raws, account)
        futures = [future for future in _futures(handles) if not future.done()]
        if futures:
            with self.awaited(handles):
                for future in reversed(futures):  # the last first, to be woken only once
                    if not future.done():
                        # Other callers and execution may wait for it too, so do not cancel it.
                        await asyncio.shield(asyncio.wrap_future(future))
        return _results(handles)

    def collect(self, raws: Iterable[bytes]) -> list[Prepared]:
        """Returns the prepared transactions, blocking as needed. Not for the event loop."""
        return _results(self.start(raws))

    def forget(self, raws: Iterable[bytes]) -> None:
        """Drops transactions whose block has been executed, or which nobody will propose."""
        with self._lock:
            for raw in raws:
                self._queued.pop(raw, None)
                if self._kept.pop(raw, None):
                    self._kept_bytes -= READ_FACTOR * len(raw)

    def _prepare_inline(self, new: list[bytes]) -> None:
        for raw in new:
            done: Future[list[Prepared]] = Future()
            done.set_result(prepare_all((raw,), self.limits(), self.chain_id))
            self._keep({raw: (done, 0)})

    def _start_chunk(self, chunk: _Chunk) -> None:
        self._waiting_chunks[chunk.prepared] = chunk
        self._turns.add(chunk.account, chunk)
        for position, raw in enumerate(chunk.raws):
            self._queued[raw] = (chunk.prepared, position)
        if self._unstarted_tasks < len(self._waiting_chunks):
            self._unstarted_tasks += 1
            self.executor.submit(self._prepare_next)

    def _count_callers(self, chunks: Iterable[ref[_Chunk]], change: int) -> None:
        """Changes the number of callers of chunks, and abandons those that nobody needs now."""
        for reference in chunks:
            chunk = reference()
            if chunk is None:
                continue
            chunk.callers += change
            is_needed = chunk.callers != 0 or chunk.account == BLOCKS
            if not is_needed and chunk.prepared in self._waiting_chunks:
                self._abandon(chunk)

    def _abandon(self, chunk: _Chunk) -> None:
        del self._waiting_chunks[chunk.prepared]
        self._turns.remove(chunk.account, chunk)
        self._dequeue(chunk)

    def _dequeue(self, chunk: _Chunk) -> dict[bytes, Handle]:
        """Dequeues and returns the transactions of a chunk that have not been dropped meanwhile."""
        queued, future = self._queued, chunk.prepared
        own = [raw for raw in chunk.raws if raw in queued and queued[raw][0] is future]
        return {raw: queued.pop(raw) for raw in own}

    def _prioritize(self, futures: Iterable[Future[list[Prepared]]]) -> None:
        """Gives queued chunks the priority of blocks, because a block needs their transactions."""
        for future in futures:
            chunk = self._waiting_chunks.get(future)
            if chunk is not None and chunk.account != BLOCKS:
                self._turns.remove(chunk.account, chunk)
                chunk.account = BLOCKS
                self._turns.add(BLOCKS, chunk)

    def _prepare_next(self) -> None:
        """Prepares the chunk whose turn it is, if any is left. Runs in a thread."""
        with self._lock:
            self._unstarted_tasks -= 1
            if not self._turns:
                return
            chunk = self._turns.next()
            del self._waiting_chunks[chunk.prepared]
            self._keep(self._dequeue(chunk))
            self._evict()
            cost = _CHECK_BYTES * len(chunk.raws) + sum(map(len, chunk.raws))
            self._turns.take(chunk.account, chunk, 0 if chunk.account == BLOCKS else cost)
        try:
            chunk.prepared.set_result(prepare_all(chunk.raws, chunk.limits, self.chain_id))
        except BaseException as error:  # passed on to those who wait for the chunk
            chunk.prepared.set_exception(error)
            raise

    def _keep(self, handles: dict[bytes, Handle]) -> None:
        self._kept.update(handles)
        self._kept_bytes += READ_FACTOR * sum(map(len, handles))

    def _evict(self) -> None:
        while self._kept_bytes > MAX_KEPT_BYTES:
            raw, _ = self._kept.popitem(last=False)
            self._kept_bytes -= READ_FACTOR * len(raw)
