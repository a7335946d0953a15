"""Asks again for the segments that a watch has reported as missing, while that watch goes on."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from twinledger.client.records.receipts import Cursor
from twinledger.client.records.twins import TwinUpdate
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.system.rpc import cancel_and_wait
from twinledger.system.warning import warn

_SEGMENTS_MAX: Final = 256
_SERIES_MAX: Final = 200_000
_PAUSE_SECONDS: Final = 0.25
_PAUSE_SECONDS_MAX: Final = 10.0


class Missed(NamedTuple):
    """A segment's notice, and the series of which it still owes the samples, with their twins."""

    notice: TwinUpdate
    series: set[tuple[str, str]]


class LateSegments:
    """The missing segments of one watch. It warns of those that it gives up."""

    def __init__(self, read: Callable[[Missed], Awaitable[list[TwinUpdate]]]) -> None:
        """`read` returns what has arrived, and takes that out of the owed series."""
        self._read = read
        self._missed = deque[Missed]()
        self._late = deque[TwinUpdate]()
        self._asking: asyncio.Task[None] | None = None
        self._next: asyncio.Task[TwinUpdate | None] | None = None

    def add(self, missed: Missed) -> None:
        """Notes a segment. It is asked for first, since a new one is the likeliest to arrive."""
        self._missed.appendleft(missed)
        while len(self._missed) > _SEGMENTS_MAX or (
            sum(len(missed.series) for missed in self._missed) > _SERIES_MAX
        ):
            _give_up("misses too much, and stops waiting for", [self._missed.pop().notice])

    async def next_of(
        self, updates: AsyncIterator[TwinUpdate], reached: Cursor
    ) -> TwinUpdate | None:
        """Returns the next update, or None at their end; or a late one, if that is first."""
        if self._late:
            return replace(self._late.popleft(), cursor=reached)
        if not (self._missed or self._asking or self._next):
            return await _next(updates)
        following = self._next = self._next or asyncio.create_task(_next(updates))
        if self._missed or self._asking:
            asking = self._asking = self._asking or asyncio.create_task(self._ask())
            await asyncio.wait([following, asking], return_when=asyncio.FIRST_COMPLETED)
            if asking.done():
                self._asking = None
                asking.result()
                return await self.next_of(updates, reached)
        self._next = None
        return await following

    async def _ask(self) -> None:
        pause = _PAUSE_SECONDS
        while self._missed and not self._late:
            missed = self._missed.popleft()
            try:
                await asyncio.sleep(pause)
                with suppress(LedgerError):  # its gap is reported, and its turn comes again
                    self._late += await self._read(missed)
            finally:
                if missed.series:
                    self._missed.append(missed)
                    pause = min(2 * pause, _PAUSE_SECONDS_MAX)

    async def aclose(self) -> None:
        """Ends its tasks."""
        await cancel_and_wait(*filter(None, [self._asking, self._next]))
        if owed := [*(missed.notice for missed in self._missed), *self._late]:
            _give_up("ends without the samples of", owed)


def _give_up(verb: str, owed: list[TwinUpdate]) -> None:
    """Names the cursor of the first notice, which is the one before its transaction."""
    count = len({(update.cursor, update.operation_index) for update in owed})
    cursor = str(min(update.cursor for update in owed))
    text = (
        f"The watch {verb} {plural(count, 'segment')}, which its later cursors skip. Read the"
        f" periods of the gaps, or watch after {cursor}, which repeats the updates since."
    )
    warn([Finding("SERIES_HAS_GAPS", text, cursor=cursor)], may_raise=False)


async def _next(updates: AsyncIterator[TwinUpdate]) -> TwinUpdate | None:
    return await anext(updates, None)
