"""Runs queries in a few threads, so that no query or caller can hold up the rest of the mirror."""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, asynccontextmanager, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Concatenate, Final

from twinledger.client import Ledger
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.catalogue import CATALOGUE, entry
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import member_of
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.following.follower import Follower
from twinledger.mirror.lake.engine import missing_library
from twinledger.mirror.lake.snapshot import Snapshot
from twinledger.mirror.reading import hidden_parameters
from twinledger.mirror.reading.concurrency_limiter import ConcurrencyLimiter
from twinledger.mirror.reading.view import LakeAccess, View
from twinledger.system.files import paths, platform

THREADS: Final = 4
LAKE_WAIT_S = 2.0
"""How long a query waits for the segments of its height. Then they are among its gaps."""
_RATE_SHARE: Final = 0.1
"""The part of the mirror's rate limit at the node that proofs and content get together;
transactions get as much. Each takes up to four calls, so following always keeps a fifth."""

_logger = logging.getLogger(__name__)


def node_calls_per_second(view: View) -> float:
    """Returns how many reads, or transactions, all principals together may ask of the node."""
    return load_consortium(view.state).limits.max_requests_per_s * _RATE_SHARE


def for_principal(error: LedgerError) -> LedgerError:
    """Rewords the node's refusal of the mirror, so that no caller takes it for its own."""
    if CATALOGUE[error.code].status not in (entry.UNKNOWN_CALLER, entry.DENIED):
        return error
    detail = f"the node refuses the mirror, not you: {error.summary}"
    return LedgerError(Code.CONNECTION_LOST, detail)


@contextmanager
def as_mirror() -> Iterator[None]:
    """Surrounds a call to the node, and raises its error as `for_principal` returns it."""
    try:
        yield
    except LedgerError as error:
        raise for_principal(error) from None


class Mirror:
    """A running mirror, as its REST interface and its explorer use it, from one event loop.

    Attributes:
        database: Its database.
        follower: Its connection to the node.
        member: The member that runs it.
        now_us: Returns this machine's time, by which logins and tokens expire.
        ledger_us: Returns the ledger's time, by which everything else expires.
        alarm_sequences: They change whenever an alarm does, also without a block.
        submissions: Limits the transactions that are on their way to the node.
        large_writes: Limits the plain writes with much JSON.
        jobs: Limits long work on the archive, which `past.jobs` runs.
        exports: Limits the whole lists that are being sent as files.
        downloads: Limits the files that are being passed on from the node.
        streams: Limits the open live streams.
    """

    def __init__(
        self, database: Database, follower: Follower, now_us: Callable[[], int] | None = None
    ) -> None:
        """`now_us` replaces both clocks."""
        self.database = database
        self.follower = follower
        self.now_us = now_us or platform.now_us
        self.ledger_us = now_us or follower.clock.now_us
        self.alarm_sequences: tuple[int, ...] = ()
        self._pool = ThreadPoolExecutor(THREADS, thread_name_prefix="question")
        self._closed = False
        self._stalled_height: int | None = None
        self.member = member_of(follower.identity)
        limiter = partial(ConcurrencyLimiter, own_member=self.member)
        self._threads = limiter("questions", THREADS, THREADS - 1)
        # The node runs one read of an identity at a time, so following waits behind each proof.
        self._node_reads = limiter("proofs", 2, 1)
        self.submissions = limiter("transactions", 64, 32)
        self.large_writes = limiter("large writes", 4, 2)
        self.jobs = limiter("proofs of the past", 2, 1, waiting_s=60)
        self.exports = limiter("exports", 8, 4)
        self.downloads = limiter("downloads", 4, 2)
        self.streams = limiter("live streams", 128, 32, waiting_s=0)

    async def ask[**Arguments, Answer](
        self,
        identity: str,
        query: Callable[Concatenate[View, Arguments], Answer],
        /,
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Answer:
        """Returns ``query(view, *args, **kwargs)`` for an identity's view of the newest height.

        Raises:
            LedgerError: As `ask_at` does.
        """
        return await self.ask_at(identity, None, query, *args, **kwargs)

    async def ask_at[**Arguments, Answer](
        self,
        identity: str,
        height: int | None,
        query: Callable[Concatenate[View, Arguments], Answer],
        /,
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Answer:
        """Like `ask`, for the view of a height. None means the newest.

        Raises:
            LedgerError: OVERLOADED; an error of `View.open`, `View.at` or `Database.reading`, which
                limits the time; or the query's own.
        """
        loop = asyncio.get_running_loop()

        def answer() -> Answer:
            with self.database.reading() as connection, ExitStack() as stack:
                opening = partial(self._open_lake, loop, stack)
                folder = self.follower.lake.folder.parent
                lake = LakeAccess(self.member, opening, not missing_library(), folder)
                view = View.open(connection, identity, self.ledger_us(), lake)
                if view.has_private_series and _may_exist(self.follower.lake.folder):
                    hidden_parameters.hide(connection)  # they may come from an earlier answer
                return query(view if height is None else view.at(height), *args, **kwargs)

        turn = await self._threads.take(identity)
        if self._closed:  # a page may still be loading when the mirror stops
            turn.close()
            raise LedgerError(Code.STOPPING, "it is the mirror that stops")
        running = loop.run_in_executor(self._pool, answer)
        # A thread cannot be cancelled, so it keeps its turn even if the asker has left.
        running.add_done_callback(partial(end_turn, turn))
        try:
            return await asyncio.shield(running)
        except LedgerError as error:
            if error.code is Code.INTERNAL:  # pages and streams only display it
                _logger.exception("a query failed")
            raise

    def _open_lake(self, loop: asyncio.AbstractEventLoop, stack: ExitStack, view: View) -> Snapshot:
        """Opens the lake in a query's thread. A segment comes a moment after its block.

        Once the lake stands still, queries wait no more: they would take all threads.
        """
        lake = self.follower.lake
        height = lake.head.height
        if height < view.height and height != self._stalled_height and not self._closed:
            waiting = asyncio.run_coroutine_threadsafe(lake.wait_for_height(view.height), loop)
            wait([waiting], LAKE_WAIT_S)
            if waiting.cancel():
                self._stalled_height = height
        return stack.enter_context(lake.snapshot(view.connection, view.visibility.time_us))

    @asynccontextmanager
    async def at_node(self, identity: str) -> AsyncIterator[Ledger]:
        """Waits for an identity's turn to read from the node, and yields the mirror's own client.

        Raises:
            LedgerError: as `ask`; CONNECTION_LOST while the node is silent or refuses the mirror.
        """
        rate = await self.ask(identity, node_calls_per_second)
        with await self._node_reads.take(identity, rate), as_mirror():
            yield await self.follower.ledger()

    async def require_ready(self) -> None:
        """Raises unless the mirror has caught up with its node, and a query is answered now."""
        if not self.follower.progress.caught_up:
            raise self.follower.progress.not_ready()
        await self.ask(self.follower.identity, lambda _view: None)

    def close(self) -> None:
        """Waits for the running queries. The database stays open."""
        self._closed = True
        self._pool.shutdown()


def end_turn(turn: ExitStack, running: asyncio.Future[Any]) -> None:
    """Gives back the turn of work in a thread, once that work is done."""
    turn.close()
    if not running.cancelled():
        running.exception()  # if the asker has left, asyncio would log its refusal as a fault


def _may_exist(folder: Path) -> bool:
    try:
        return paths.exists(folder)
    except OSError:
        return True  # a question that needs the lake fails by itself
