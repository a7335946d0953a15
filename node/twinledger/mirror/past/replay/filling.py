"""Replays the gaps while the mirror runs, and stores the results between new blocks."""

import asyncio
import logging
import time
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from typing import Final, NoReturn

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror import children
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.versions.storing import ReplayedBlock
from twinledger.mirror.following.progress import PastReport, Tracker
from twinledger.mirror.following.replay_messages import WORKER, ReplayRequest, next_answer, pack
from twinledger.mirror.following.storing import Store
from twinledger.mirror.past.replay.coverage import Coverage, Span, replay_failure, spans

PAUSE_SECONDS_MIN: Final = 5.0
_PAUSE_SECONDS_MAX: Final = 6 * 3600.0
_REST_FACTOR: Final = 2.0
"""It rests this many times as long as a batch took to store, which leaves the writer to others."""
_OVERTAKEN: Final = (Code.BLOCK_OUT_OF_ORDER, Code.MIRROR_NOT_READY)
"""A cut or a copy of the state came between. That is no failure: the gaps are others now."""

_logger = logging.getLogger(__name__)


class GapFiller:
    """Replays one gap after the other. It belongs to the event loop that serves the mirror."""

    def __init__(
        self, database: Database, database_url: str, store: Store, tracker: Tracker
    ) -> None:
        self._database, self._database_url = database, database_url
        self._store, self._tracker = store, tracker

    async def run(self) -> NoReturn:
        """Runs until it is cancelled. Without a gap it sleeps until a state is copied."""
        pause_seconds = PAUSE_SECONDS_MIN
        while True:
            await self._tracker.has_new_state.wait()
            self._tracker.has_new_state.clear()
            while not await self.fill():
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._tracker.has_new_state.wait(), pause_seconds)
                self._tracker.has_new_state.clear()
                pause_seconds = min(4 * pause_seconds, _PAUSE_SECONDS_MAX)
            pause_seconds = PAUSE_SECONDS_MIN

    async def fill(self) -> bool:
        """Tries each gap once. Returns whether none is left that the mirror has the blocks of."""
        try:
            for span in await self._survey():
                if span.is_fillable and self._tracker.progress.height is not None:
                    await self._fill(span)
            return not any(span.is_fillable for span in await self._survey())
        except LedgerError as error:
            _logger.warning("cannot replay history now: %s", error.summary)
        except Exception:  # the mirror must go on following and serving
            _logger.exception("cannot replay history")
        return False

    async def _fill(self, span: Span) -> None:
        height, last = span.first_height, span.last_height
        _logger.info("replaying the blocks %d to %d, to be able to prove them", height, last)
        request = ReplayRequest(self._database_url, span.heights)
        try:
            async with aclosing(_batches(request)) as batches:
                async for batch in batches:
                    started = time.monotonic()
                    await self._store.store_replayed(batch)
                    height += len(batch)
                    await self._survey()
                    await asyncio.sleep(_REST_FACTOR * (time.monotonic() - started))
        except LedgerError as error:
            if error.code not in _OVERTAKEN:
                problem = error.detail if error.code is Code.REPLAY_FAILED else error.summary
                failure = replay_failure(height, problem)
                _logger.warning("%s", failure, extra={"code": failure.code})
                await self._store.note_replay_failure(height, problem)
        else:
            _logger.info("replayed the blocks %d to %d", span.first_height, last)

    async def _survey(self) -> list[Span]:
        """Returns the spans, and reports them for the metrics."""
        current = await asyncio.to_thread(self._read_spans)
        covered = [span.first_height for span in current if span.coverage is Coverage.COVERED]
        report = PastReport(
            provable_from=max(covered, default=None),
            blocks_to_replay=sum(len(span.heights) for span in current if span.is_fillable),
            has_failed=any(span.coverage is Coverage.FAILED for span in current),
        )
        self._tracker.note_past(report)
        return current

    def _read_spans(self) -> list[Span]:
        with self._database.reading(None) as connection:
            return spans(connection)


async def _batches(request: ReplayRequest) -> AsyncGenerator[list[ReplayedBlock]]:
    """Yields the results of a child, which waits while its socket is full; raises its error."""
    try:
        async with children.running("replay", WORKER) as child:
            child.writer.write(pack(request))
            left = len(request.heights)
            while left:
                answer = await next_answer(child)
                if isinstance(answer, LedgerError):
                    raise answer
                left -= len(answer)
                yield answer
    except OSError as error:
        raise LedgerError(Code.REPLAY_FAILED, f"its process cannot start: {error}") from None
