"""Parsing and signature checks, in threads, ahead of need, once for each transaction and node.

libsodium gives up the interpreter lock while it checks, so checks overlap with everything else. A
transaction is prepared when a client brings it or when a leader's entry brings it, whichever comes
first, and collected when its block is executed. What is kept is bounded; what was pushed out is
prepared again.

Those who bring transactions take turns at the threads, as they do in the pool. What stands in a
block waits for one turn of each of them at most, however much they bring. What nobody waits for any
more is not prepared: callers could else leave more behind than there is memory for.
"""

import threading
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Executor, Future
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final
from weakref import ref

from twinledger.execution.prepare import Prepared, prepare
from twinledger.ledger.limits import Limits
from twinledger.node.ordering.turns import Account, Turns

CHUNK = 32
"""Transactions a thread takes at a time at most: enough to make the hand-over cheap."""
MAX_INLINE = 2
"""So few are prepared at once by whoever asks: handing them to a thread costs more than they do."""
MAX_INLINE_BYTES = 2 << 10
"""And so small: reading 1 KiB may take more than a millisecond, in which the event loop stands."""
MAX_KEPT_BYTES = 128 << 20
READ_FACTOR = 20
"""A transaction that was read takes up to so many times its bytes: a value of empty lists does."""

BLOCKS: Final = Account((), ())
"""For whom the transactions of blocks are prepared. That costs nothing: its turn does not end."""
_TURN: Final = 64 << 10
"""Bytes that are prepared for one party before it is the next one's turn."""
_CHECK_BYTES: Final = 1 << 10
"""A signature takes about as long to check as so many bytes to read."""

Begun = tuple[Future[list[Prepared]], int]
"""What holds a prepared transaction once it is done, and its position there."""


@dataclass(slots=True, eq=False, weakref_slot=True)
class _Chunk:
    """Transactions that one thread prepares, one after the other."""

    raws: Sequence[bytes]
    limits: Limits
    account: Account
    prepared: Future[list[Prepared]] = field(default_factory=Future)
    callers: int = 0
    """Who wait for it, beside blocks."""


def _chunks(raws: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Split transactions so that nobody waits long for a thread: a large one may take 0.1 s."""
    chunk, size = list[bytes](), 0
    for raw in raws:
        if chunk and (len(chunk) == CHUNK or size + len(raw) > _TURN):
            yield chunk
            chunk, size = [], 0
        chunk.append(raw)
        size += len(raw)
    if chunk:
        yield chunk


def _prepare_all(raws: Sequence[bytes], limits: Limits, chain_id: bytes) -> list[Prepared]:
    return [prepare(raw, limits, chain_id) for raw in raws]


@dataclass(slots=True)
class Preparation:
    """Prepared transactions by their bytes. Called from the event loop and the executing thread."""

    executor: Executor
    limits: Callable[[], Limits]
    chain_id: bytes
    _lock: threading.Lock = field(default_factory=threading.Lock)
    _kept: "OrderedDict[bytes, Begun]" = field(default_factory=OrderedDict)
    """Those that are done or under way."""
    _kept_bytes: int = 0
    """At most what they take once they are read."""
    _begun: dict[bytes, Begun] = field(default_factory=dict)
    """Those that have not had their turn. They take no more than their bytes, which open calls and
    blocks hold; pushed out, they would be prepared twice."""
    _turns: Turns[_Chunk] = field(default_factory=lambda: Turns(_TURN))
    _waiting: dict[Future[list[Prepared]], _Chunk] = field(default_factory=dict)
    """The same, by what will hold them."""
    _called: int = 0
    """Calls of threads that are to come: one for each of those, or more."""

    def start(self, raws: Iterable[bytes], account: Account = BLOCKS) -> list[Begun]:
        """Begin preparing those that are not prepared or under way; return where each will be.

        `account` is whoever brings them.
        """
        wanted = list(raws)
        with self._lock:
            fresh = [raw for raw in dict.fromkeys(wanted) if not self._knows(raw)]
            if len(fresh) <= MAX_INLINE and sum(map(len, fresh)) <= MAX_INLINE_BYTES:
                self._prepare_here(fresh)
            else:
                limits = self.limits()
                for chunk in _chunks(fresh):
                    self._start_chunk(_Chunk(chunk, limits, account))
            begun = [self._kept.get(raw) or self._begun[raw] for raw in wanted]
            if account == BLOCKS:
                self._hurry(future for future, _ in begun)
            self._push_out()
        return begun

    @contextmanager
    def awaited(self, begun: Iterable[Begun]) -> Iterator[None]:
        """Have these prepared for a caller as long as it waits; for the event loop.

        Whatever has not had its turn when its last caller leaves is given up, unless a block holds
        it. Nothing that is done is held here: read, a transaction may take fifty times its size.
        """
        with self._lock:
            futures = {future for future, _ in begun}
            chunks = [ref(self._waiting[future]) for future in futures if future in self._waiting]
            self._count(chunks, 1)
        del begun, futures
        try:
            yield
        finally:
            with self._lock:
                self._count(chunks, -1)

    def collect(self, raws: Iterable[bytes]) -> list[Prepared]:
        """Return the prepared transactions, waiting for them as needed; not for the event loop."""
        return [future.result()[position] for future, position in self.start(raws)]

    def forget(self, raws: Iterable[bytes]) -> None:
        """Drop those whose block has been executed, or which nobody will propose."""
        with self._lock:
            for raw in raws:
                self._begun.pop(raw, None)
                if raw in self._kept:
                    self._drop(raw)

    def _knows(self, raw: bytes) -> bool:
        return raw in self._kept or raw in self._begun

    def _prepare_here(self, fresh: list[bytes]) -> None:
        for raw in fresh:
            done: Future[list[Prepared]] = Future()
            done.set_result(_prepare_all([raw], self.limits(), self.chain_id))
            self._keep(raw, done, 0)

    def _start_chunk(self, chunk: _Chunk) -> None:
        self._waiting[chunk.prepared] = chunk
        self._turns.add(chunk.account, chunk)
        for position, raw in enumerate(chunk.raws):
            self._begun[raw] = (chunk.prepared, position)
        if self._called < len(self._waiting):
            self._called += 1
            self.executor.submit(self._prepare_next)

    def _count(self, chunks: "Iterable[ref[_Chunk]]", callers: int) -> None:
        for chunk in filter(None, (each() for each in chunks)):
            chunk.callers += callers
            if not chunk.callers and chunk.account != BLOCKS and chunk.prepared in self._waiting:
                self._give_up(chunk)

    def _give_up(self, chunk: _Chunk) -> None:
        del self._waiting[chunk.prepared]
        self._turns.remove(chunk.account, chunk)
        self._end_waiting(chunk)

    def _end_waiting(self, chunk: _Chunk) -> list[bytes]:
        """Return those of a chunk that nobody has forgotten meanwhile."""
        own = [raw for raw in chunk.raws if self._begun.get(raw, (None,))[0] is chunk.prepared]
        for raw in own:
            del self._begun[raw]
        return own

    def _hurry(self, futures: Iterable[Future[list[Prepared]]]) -> None:
        """Have what somebody brought and a block holds wait as the block does."""
        for future in futures:
            chunk = self._waiting.get(future)
            if chunk is not None and chunk.account != BLOCKS:
                self._turns.remove(chunk.account, chunk)
                chunk.account = BLOCKS
                self._turns.add(BLOCKS, chunk)

    def _prepare_next(self) -> None:
        """Prepare the chunk whose turn it is, if any is left, in a thread."""
        with self._lock:
            self._called -= 1
            if not self._turns:
                return
            chunk = self._turns.next()
            del self._waiting[chunk.prepared]
            positions = {raw: position for position, raw in enumerate(chunk.raws)}
            for raw in self._end_waiting(chunk):
                self._keep(raw, chunk.prepared, positions[raw])
            self._push_out()
            cost = sum(_CHECK_BYTES + len(raw) for raw in chunk.raws)
            self._turns.take(chunk.account, chunk, 0 if chunk.account == BLOCKS else cost)
        try:
            chunk.prepared.set_result(_prepare_all(chunk.raws, chunk.limits, self.chain_id))
        except BaseException as error:  # whoever waits for it is told
            chunk.prepared.set_exception(error)
            raise

    def _keep(self, raw: bytes, future: Future[list[Prepared]], position: int) -> None:
        self._kept[raw] = (future, position)
        self._kept_bytes += READ_FACTOR * len(raw)

    def _push_out(self) -> None:
        while self._kept_bytes > MAX_KEPT_BYTES:
            self._drop(next(iter(self._kept)))

    def _drop(self, raw: bytes) -> None:
        del self._kept[raw]
        self._kept_bytes -= READ_FACTOR * len(raw)
