"""The context that all jobs of the lake's writer share."""

import traceback
from collections.abc import Awaitable, Callable, Iterable, Iterator
from concurrent.futures import Future, wait
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Concatenate, Final, NamedTuple

from sqlalchemy import Connection, select

from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US, SECOND_US
from twinledger.core.ledger.names import IdentityName, MemberName, member_of
from twinledger.core.ledger.state import StateView
from twinledger.core.twins.private.collections import Collection, first_kept_day
from twinledger.mirror.database import schema
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.versions.lookups import query_rows
from twinledger.mirror.lake.holding import is_on_chain
from twinledger.mirror.lake.keeping.quotas import Quotas
from twinledger.mirror.lake.keeping.store import Store
from twinledger.mirror.lake.manifest import DayId, Head, lake_errors
from twinledger.mirror.lake.node_calls import NodeCalls
from twinledger.mirror.lake.report import day_text

Caller = Callable[[str, tuple[object, ...]], Future[Any]]
"""Starts a method of `NodeCalls` in the mirror."""

WAIT_SECONDS: Final = 0.1
_PASSING_RETRY_US_MAX: Final = 8 * SECOND_US
_RECORDS_CACHED: Final = 1_024
_NEWEST: Final = select(*schema.blocks.c["height", "hash", "time_us"]).where(
    schema.blocks.c.height == schema.mirror.c.height
)


class ChainChanged(Exception):  # noqa: N818 - no fault
    """The database no longer has a block on which the lake rests. It ends every job."""


class Failure(NamedTuple):
    """Why a job waits, for how long, and until when."""

    problem: str
    delay_us: int
    retry_us: int


class QuickState:
    """Reads past SQLAlchemy, because a first segment needs a record for each of its series."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._records: dict[bytes, bytes | None] = {}

    def get(self, key: bytes) -> bytes | None:
        """Returns a record, or None."""
        if key not in self._records:
            if len(self._records) >= _RECORDS_CACHED:
                self._records.clear()
            rows = query_rows(self._connection, "SELECT value FROM records WHERE key = ?", (key,))
            self._records[key] = rows[0][0] if rows else None
        return self._records[key]


@dataclass(slots=True)
class Work:
    """The lake, the ledger and the node.

    Attributes:
        pause: Lets urgent work run. Never call it in a transaction or with a state open.
        seen: The newest block whose state was read.
        expiry_us: The time by which days expire.
        collections: The collections that the member holds.
        changed: The days whose record or files have changed since the keeper looked.
        borrowed: The day that is being taken from its seal.
        arrived: The segments that the node has got since a seal stood in for them.
    """

    store: Store
    quotas: Quotas
    database: Database
    caller: Caller
    identity: IdentityName
    clock_us: Callable[[], int]
    pause: Callable[[], None]
    seen: Head
    block_time_us: int = 0
    expiry_us: int = 0
    collections: dict[str, Collection] = field(default_factory=dict)
    changed: set[DayId] = field(default_factory=set)
    borrowed: DayId | None = None
    arrived: dict[DayId, set[int]] = field(default_factory=dict)
    failures: dict[tuple[str, DayId | None], Failure] = field(default_factory=dict)

    @property
    def member(self) -> MemberName:
        """The mirror's member."""
        return member_of(self.identity)

    @property
    def now_us(self) -> int:
        """The time, which is never before the newest block's."""
        return max(self.clock_us(), self.block_time_us)

    def holds(self, at: DayId) -> bool:
        """Returns whether the member holds a collection, and its day has not expired."""
        record = self.collections.get(at.collection)
        return record is not None and at.day >= first_kept_day(record.keep_days, self.expiry_us)

    @contextmanager
    def reading(self) -> Iterator[Connection]:
        """Yields a snapshot that continues all earlier ones, or raises `ChainChanged`."""
        with self.database.reading(None) as connection:
            if (newest := connection.execute(_NEWEST).first()) is None:
                raise LedgerError(Code.MIRROR_NOT_READY)
            if newest[1] != self.seen.block_hash and not is_on_chain(connection, self.seen):
                raise ChainChanged
            self.seen = Head(block_height=newest[0], block_hash=newest[1])
            self.block_time_us = newest[2]
            yield connection

    @contextmanager
    def state(self) -> Iterator[StateView]:
        """Yields the newest state, as `reading` does."""
        with self.reading() as connection:
            yield QuickState(connection)

    def start[**Arguments, Result](
        self,
        method: Callable[Concatenate[NodeCalls, Arguments], Awaitable[Result]],
        /,
        *arguments: Arguments.args,
        **_none: Arguments.kwargs,
    ) -> Future[Result]:
        """Starts a call to the node."""
        return self.caller(method.__name__, arguments)

    def finish[Result](self, call: Future[Result]) -> Result:
        """Returns the result of a long job's call, and does urgent work meanwhile."""
        while wait([call], WAIT_SECONDS).not_done:
            self.pause()
        return call.result()

    def paced[Result](self, items: Iterable[Result]) -> Iterator[Result]:
        """Yields a long job's items, and pauses after each."""
        for item in items:
            yield item
            self.pause()

    def may_try(self, job: str, at: DayId | None = None) -> bool:
        """Returns whether a job has not failed, or has waited long enough."""
        failure = self.failures.get((job, at))
        return failure is None or not 0 < failure.retry_us - self.clock_us() <= failure.delay_us

    @contextmanager
    def attempt(self, job: str, at: DayId | None = None) -> Iterator[None]:
        """Keeps the failure of a job from all others, and makes it wait ever longer."""
        began_us = self.clock_us()
        try:
            with lake_errors(self.store.folder):
                yield
        except ChainChanged:
            raise
        except Exception as raised:  # noqa: BLE001 - another member's bytes can provoke any
            error = without_values(raised)
            earlier = self.failures.get((job, at))
            passes = CATALOGUE[error.code].waiting_helps or error.code is Code.CONTENT_UNAVAILABLE
            most_us = max(_PASSING_RETRY_US_MAX, 10 * (self.clock_us() - began_us))
            delay_us = 2 * earlier.delay_us if earlier else SECOND_US // 2
            delay_us = min(delay_us, most_us if passes else max(most_us, HOUR_US // 4))
            problem = f"Cannot {job} {day_text(at) if at else 'private samples'}: {error.summary}"
            self.failures[job, at] = Failure(problem, delay_us, self.clock_us() + delay_us)
        else:
            self.failures.pop((job, at), None)


def without_values(raised: Exception) -> LedgerError:
    """Returns an error for the log. The text of an unforeseen one might quote a sample."""
    if isinstance(raised, LedgerError):
        return raised
    frames = traceback.extract_tb(raised.__traceback__)[-3:]
    lines = ", ".join(f"{frame.name}:{frame.lineno}" for frame in frames)
    return LedgerError(Code.INTERNAL, f"{type(raised).__name__} in {lines}")
