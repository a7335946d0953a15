"""Threads that read for callers, so that no read holds the event loop.

They take turns: one identity is read for by one thread at a time, and one party by half of them.
Whoever waits for a thread waits behind one read of each other identity of its party, and behind two
of each other party, however many calls those have open.

Work ends soon after its caller has left, and when it takes more than one read may take: every read
of a snapshot of the chain asks for that.
"""

import asyncio
import threading
import time
from collections.abc import Callable, Hashable
from concurrent.futures import Executor
from typing import Final, ParamSpec, TypeVar
from weakref import WeakValueDictionary

from google.protobuf.message import Message

from twinledger.credentials.channels import ANSWER_BYTES_MAX
from twinledger.ledger.errors import Code, LedgerError
from twinledger.node.calls.intake import Sender

THREADS: Final = 4
SECONDS_MAX: Final = 10.0
"""Of the processor's time, for one read."""

Arguments = ParamSpec("Arguments")
Result = TypeVar("Result")


class ReadEnded(Exception):  # noqa: N818 - nothing went wrong
    """A read is not to go on. No LedgerError: to the store those mean that it is damaged.

    Attributes:
        refusal: What the caller is told; None when it does not wait any more.
    """

    def __init__(self, refusal: LedgerError | None = None) -> None:
        super().__init__(refusal)
        self.refusal = refusal


class _Read(threading.local):
    """What the present thread reads."""

    left: threading.Event | None = None
    """Set when the caller has left; None in threads that read for nobody."""
    seconds: float = 0.0
    """What it may take."""
    ends_s: float = 0.0
    """In the processor's time of the thread."""
    scanned_bytes: int = 0


_read: Final = _Read()


def take_at_most(seconds: float) -> None:
    """Have the present read end after so much more of the processor's time."""
    _read.seconds, _read.ends_s = seconds, time.thread_time() + seconds


def check_read(scanned_bytes: int) -> None:
    """End the present read if it is not wanted any more, or takes too much.

    `scanned_bytes` came of a scan: what is scanned becomes part of an answer.

    Raises:
        ReadEnded: nobody waits for the answer, or with ANSWER_TOO_LARGE.
    """
    if _read.left is None:
        return
    if _read.left.is_set():
        raise ReadEnded
    _read.scanned_bytes += scanned_bytes
    if _read.scanned_bytes > ANSWER_BYTES_MAX:
        raise ReadEnded(_too_large())
    if time.thread_time() > _read.ends_s:
        detail = f"it takes more than {_read.seconds:g} s to make"
        raise ReadEnded(LedgerError(Code.ANSWER_TOO_LARGE, detail))


class Readers:
    """Gives callers turns at the threads. Used by the event loop only."""

    def __init__(self, threads: Executor) -> None:
        """`threads` has THREADS threads."""
        self._threads = threads
        self._free = asyncio.Semaphore(THREADS)
        self._turns: WeakValueDictionary[Hashable, asyncio.Semaphore] = WeakValueDictionary()

    async def run(
        self,
        sender: Sender,
        work: Callable[Arguments, Result],
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Result:
        """Run work in a thread when it is the caller's turn, and return its result.

        Raises:
            LedgerError: ANSWER_TOO_LARGE, and what the work raises.
        """
        # Each is held while the next is waited for, so that every queue has few of one caller.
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
                return await asyncio.shield(reading)
            except asyncio.CancelledError:
                left.set()
                await asyncio.wait([reading])  # the thread is the caller's until then
                reading.exception()  # asyncio logs, with a traceback, what nobody asked for
                raise


def serialized(answer: Message) -> bytes:
    """Return an answer as it travels, which takes long for a large one.

    Raises:
        LedgerError: ANSWER_TOO_LARGE.
    """
    raw = answer.SerializeToString()
    if len(raw) > ANSWER_BYTES_MAX:
        raise _too_large()
    return raw


def _too_large() -> LedgerError:
    return LedgerError(Code.ANSWER_TOO_LARGE, f"more than {ANSWER_BYTES_MAX} bytes")
