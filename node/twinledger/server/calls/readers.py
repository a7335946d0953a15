"""The threads that read for callers, so that no read blocks the event loop.

Callers take turns: one identity uses one thread at a time, and one party half of the threads. A
read waits behind at most one read of each other identity of its party and two of each other party,
however many calls those have open.

A read ends soon after its caller has left, or when it exceeds its limits. Every read of a chain
snapshot calls `check_read` for that, and so must long work between two such reads.

The event loop itself answers a read only if that very read has just proved to be small. Nothing
else shows it: a scan of LevelDB may step over any number of deleted records, or wait for the disk.
"""

import asyncio
import math
import sys
import threading
import time
from collections.abc import Callable, Hashable, Iterable
from concurrent.futures import Executor
from contextlib import suppress
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

from google.protobuf.message import Message

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.calls.admission_control import CallSender
from twinledger.system.credentials.channels import ANSWER_BYTES_MAX

THREADS: Final = 4
SECONDS_MAX: Final = 10.0
"""The most CPU time for one read."""

SHARED_MAX: Final = 100
"""The most reads that may share a call."""
SHARED_BYTES: Final = 1 << 20
SHARED_SECONDS: Final = 0.1
"""A shared call starts no further read once it has this many bytes or has used this CPU time."""
_PARTS: Final = 4
"""One read may use this fraction of either, so that a large twin does not delay the others."""

SMALL_BYTES: Final = 8 << 10
SMALL_SECONDS: Final = 0.002
"""A small read scans and returns at most these bytes, and takes at most this time."""
_SMALL_KEPT: Final = 16_384
_SMALL_KEPT_SECONDS: Final = 30.0
"""How long the records of a small read are assumed to stay in the system's cache."""
_PAUSE_AFTER_SLOW: Final = 100
"""A read that was slow on the event loop keeps all others off it for this multiple of its time."""


class ReadEnded(Exception):  # noqa: N818 - nothing went wrong
    """Ends a read. It is not a LedgerError, because the store treats those as damage.

    Attributes:
        refusal: The error for the caller; None if the caller has left.
    """

    def __init__(self, refusal: LedgerError | None = None) -> None:
        super().__init__(refusal)
        self.refusal = refusal


class _Flag:
    """Set by one thread and polled by another. Nobody waits for it, so it needs no lock."""

    is_set = False


class _Read(threading.local):
    """The state of the current thread's read."""

    left: _Flag | None = None
    """Set when the caller has left; None in a thread that is not reading for a caller."""
    seconds: float = 0.0
    """The CPU time that the read may use."""
    ends_s: float = 0.0
    """The deadline, in the thread's CPU time."""
    safe_until_s: float = 0.0
    """The monotonic time before which it cannot have passed. The CPU clock costs a system call."""
    scanned_bytes: int = 0


_read: Final = _Read()
_NEVER: Final = _Flag()
"""No caller can leave during a read on the event loop."""


def take_at_most(seconds: float) -> None:
    """Limits the current read to `seconds` more of CPU time."""
    _read.seconds, _read.ends_s = seconds, time.thread_time() + seconds
    _read.safe_until_s = time.monotonic() + seconds


def lift_limits() -> None:
    """Lets the current read go on until its caller leaves. Its caller must pace such reads."""
    take_at_most(math.inf)
    _read.scanned_bytes = -sys.maxsize


def check_read(scanned_bytes: int) -> None:
    """Ends the current read if its caller has left or it has exceeded its limits.

    `scanned_bytes` are the bytes that a scan has just returned. They count towards the answer's
    size.

    Raises:
        ReadEnded: without a refusal if the caller has left, else with ANSWER_TOO_LARGE.
    """
    if _read.left is None:
        return
    if _read.left.is_set:
        raise ReadEnded
    _read.scanned_bytes += scanned_bytes
    if _read.scanned_bytes > ANSWER_BYTES_MAX:
        raise ReadEnded(_too_large())
    if time.monotonic() >= _read.safe_until_s and time.thread_time() > _read.ends_s:
        detail = f"it takes more than {_read.seconds:g} s to compute"
        raise ReadEnded(LedgerError(Code.ANSWER_TOO_LARGE, detail))


def read_each[Request](
    requests: Iterable[Request], read: Callable[[Request], bytes]
) -> list[bytes]:
    """Returns the answers to reads that share a call, within the limits of such a call.

    An answer is empty if its read was refused or did not fit. The caller then makes that read in a
    call of its own, where it has the usual limits and errors.
    """
    answers = list[bytes]()
    size = 0
    ends_s = time.thread_time() + SHARED_SECONDS
    for request in requests:
        answer = b""
        if size < SHARED_BYTES and time.thread_time() < ends_s:
            take_at_most(SHARED_SECONDS / _PARTS)
            _read.scanned_bytes = ANSWER_BYTES_MAX - SHARED_BYTES // _PARTS
            try:
                answer = read(request)
            except ReadEnded as ended:
                if ended.refusal is None:
                    raise
            except LedgerError:
                pass
        answers.append(answer if len(answer) <= SHARED_BYTES // _PARTS else b"")
        size += len(answer)
    return answers


class ReaderThreads:
    """Gives callers turns at the threads. Used by the event loop only."""

    def __init__(self, threads: Executor) -> None:
        """Uses `threads`, which must have THREADS threads."""
        self._threads = threads
        self._free = asyncio.Semaphore(THREADS)
        self._turns: WeakValueDictionary[Hashable, asyncio.Semaphore] = WeakValueDictionary()
        self._last_turns: tuple[Hashable, asyncio.Semaphore, asyncio.Semaphore] | None = None
        self._open = 0
        """The reads that run in a thread or wait for one."""
        self._small = set[int]()
        """The hashes of the reads that were small at `_small_height`."""
        self._small_height: int | None = None
        self._small_until_s = 0.0
        self._loop_free_at_s = 0.0

    async def run_small(
        self, sender: CallSender, request: Message, height: int | None, read: Callable[[], bytes]
    ) -> bytes:
        """Runs a read as `run` does, but on the event loop if it is known to be small.

        Args:
            sender: The caller.
            request: The read's request. The same request of the same caller is the same work.
            height: The newest executed height. Any block may make any read large.
            read: The read, which may be run twice.
        """
        key = hash((sender.caller, height, type(request), request.SerializeToString()))
        now_s = time.monotonic()
        if height != self._small_height or now_s >= self._small_until_s:
            self._small.clear()
            self._small_height = height
            self._small_until_s = now_s + _SMALL_KEPT_SECONDS
        # Only while nobody waits for a turn, which is never the case under a flood of reads.
        if key in self._small and not self._open and now_s >= self._loop_free_at_s:
            with suppress(ReadEnded):
                return self._on_loop(read)
            self._small.remove(key)
        answer, is_small = await self.run(sender, _measured, read)
        if is_small and len(self._small) < _SMALL_KEPT:
            self._small.add(key)
        return answer

    def _on_loop(self, read: Callable[[], bytes]) -> bytes:
        """Runs a read within the limits of a small one; such reads get half the loop at most."""
        began_s = time.monotonic()
        _read.left = _NEVER
        _read.scanned_bytes = ANSWER_BYTES_MAX - SMALL_BYTES
        # Waiting counts too: each call of LevelDB may hand the interpreter to a busy thread.
        _read.safe_until_s = began_s + SMALL_SECONDS
        _read.ends_s = -math.inf
        try:
            return read()
        finally:
            _read.left, took_s = None, time.monotonic() - began_s
            pause_s = took_s if took_s < SMALL_SECONDS else took_s * _PAUSE_AFTER_SLOW
            self._loop_free_at_s = began_s + took_s + pause_s

    async def run[**Arguments, Result](
        self,
        sender: CallSender,
        work: Callable[Arguments, Result],
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Result:
        """Runs work in a thread when it is the caller's turn, and returns its result.

        Raises:
            LedgerError: ANSWER_TOO_LARGE, and what the work raises.
        """
        # Each is held while waiting for the next, so no caller can fill a queue.
        of_caller, of_party = self._turns_of(sender)
        self._open += 1
        try:
            async with of_caller, of_party, self._free:
                return await self._in_thread(partial(work, *args, **kwargs))
        finally:
            self._open -= 1

    def _turns_of(self, sender: CallSender) -> tuple[asyncio.Semaphore, asyncio.Semaphore]:
        """Returns the turns of a caller and of its party. The last are kept for its next read."""
        if self._last_turns is None or self._last_turns[0] != sender[:2]:
            turn = self._turns.setdefault
            of_caller = turn(("caller", sender.caller), asyncio.Semaphore(1))
            of_party = turn(("party", sender.party), asyncio.Semaphore(THREADS // 2))
            self._last_turns = sender[:2], of_caller, of_party
        return self._last_turns[1:]

    async def _in_thread[Result](self, work: Callable[[], Result]) -> Result:
        left = _Flag()

        def read() -> Result:
            _read.left, _read.scanned_bytes = left, 0
            take_at_most(SECONDS_MAX)
            try:
                return work()
            except ReadEnded as ended:
                raise ended.refusal or ended from None
            finally:
                _read.left = None

        reading = asyncio.get_running_loop().run_in_executor(self._threads, read)
        try:
            await asyncio.wait([reading])  # `shield` logs what it raises after a cancellation
        except asyncio.CancelledError:
            left.is_set = True
            await asyncio.wait([reading])  # the thread counts for this caller until it ends
            # Retrieve the exception, so that asyncio does not log it.
            reading.exception()
            raise
        return reading.result()


def _measured(read: Callable[[], bytes]) -> tuple[bytes, bool]:
    """Returns the answer of the current read, and whether that read was small."""
    answer = read()
    took_s = time.thread_time() - (_read.ends_s - _read.seconds)
    return answer, took_s < SMALL_SECONDS and max(len(answer), _read.scanned_bytes) <= SMALL_BYTES


def serialized(answer: Message) -> bytes:
    """Serializes an answer, which is slow for a large one.

    Raises:
        LedgerError: ANSWER_TOO_LARGE.
    """
    raw = answer.SerializeToString()
    if len(raw) > ANSWER_BYTES_MAX:
        raise _too_large()
    return raw


def _too_large() -> LedgerError:
    return LedgerError(Code.ANSWER_TOO_LARGE, f"more than {ANSWER_BYTES_MAX} bytes")
