"""The threads that read for callers, so that no read blocks the event loop.

Callers take turns: one identity uses one thread at a time, and one party half of the threads. A
read waits behind at most one read of each other identity of its party and two of each other party,
however many calls those have open.

A read ends soon after its caller has left, or when it exceeds its limits. Every read of a chain
snapshot calls `check_read` for that, and so must long work between two such reads.
"""

import asyncio
import math
import sys
import threading
import time
from collections.abc import Callable, Hashable
from concurrent.futures import Executor
from typing import Final, ParamSpec, TypeVar
from weakref import WeakValueDictionary

from google.protobuf.message import Message

from twinledger.credentials.channels import ANSWER_BYTES_MAX
from twinledger.ledger.errors import Code, LedgerError
from twinledger.node.calls.admission_control import CallSender

THREADS: Final = 4
SECONDS_MAX: Final = 10.0
"""The most CPU time for one read."""

Arguments = ParamSpec("Arguments")
Result = TypeVar("Result")


class ReadEnded(Exception):  # noqa: N818 - nothing went wrong
    """Ends a read. It is not a LedgerError, because the store treats those as damage.

    Attributes:
        refusal: The error for the caller; None if the caller has left.
    """

    def __init__(self, refusal: LedgerError | None = None) -> None:
        super().__init__(refusal)
        self.refusal = refusal


class _Read(threading.local):
    """The state of the current thread's read."""

    left: threading.Event | None = None
    """Set when the caller has left; None in a thread that is not reading for a caller."""
    seconds: float = 0.0
    """The CPU time that the read may use."""
    ends_s: float = 0.0
    """The deadline, in the thread's CPU time."""
    scanned_bytes: int = 0


_read: Final = _Read()


def take_at_most(seconds: float) -> None:
    """Limits the current read to `seconds` more of CPU time."""
    _read.seconds, _read.ends_s = seconds, time.thread_time() + seconds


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
    if _read.left.is_set():
        raise ReadEnded
    _read.scanned_bytes += scanned_bytes
    if _read.scanned_bytes > ANSWER_BYTES_MAX:
        raise ReadEnded(_too_large())
    if time.thread_time() > _read.ends_s:
        detail = f"it takes more than {_read.seconds:g} s to compute"
        raise ReadEnded(LedgerError(Code.ANSWER_TOO_LARGE, detail))


class ReaderThreads:
    """Gives callers turns at the threads. Used by the event loop only."""

    def __init__(self, threads: Executor) -> None:
        """Uses `threads`, which must have THREADS threads."""
        self._threads = threads
        self._free = asyncio.Semaphore(THREADS)
        self._turns: WeakValueDictionary[Hashable, asyncio.Semaphore] = WeakValueDictionary()

    async def run(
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
        of_caller = self._turns.setdefault(("caller", sender.caller), asyncio.Semaphore(1))
        of_party = self._turns.setdefault(("party", sender.party), asyncio.Semaphore(THREADS // 2))
        async with of_caller, of_party, self._free:
            left = threading.Event()

            def read() -> Result:
                _read.left, _read.scanned_bytes = left, 0
                take_at_most(SECONDS_MAX)
                try:
                    return work(*args, **kwargs)
                except ReadEnded as ended:
                    raise ended.refusal or ended from None
                finally:
                    _read.left = None

            reading = asyncio.get_running_loop().run_in_executor(self._threads, read)
            try:
                await asyncio.wait([reading])  # `shield` logs what it raises after a cancellation
            except asyncio.CancelledError:
                left.set()
                await asyncio.wait([reading])  # the thread counts for this caller until it ends
                reading.exception()  # or asyncio would log an exception that was never retrieved
                raise
            return reading.result()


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
