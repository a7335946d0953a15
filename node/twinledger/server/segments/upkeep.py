"""The background work: fetches what is lacking, and destroys what is erased, expired or replaced.

A new segment costs one task, whatever its day has. Only a seal, a fault or a pass has a whole day
reviewed. A pass at the start, and then now and again, finds what no block has announced. Erasing
has workers of its own, so no transfer delays it.
"""

import asyncio
import random
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache, partial
from typing import Final, NamedTuple

from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import member_of
from twinledger.core.twins.private.bindings import TWIN_COUNT_KEY
from twinledger.core.twins.private.collections import (
    CHANGES,
    COLLECTIONS,
    Change,
    Collection,
    find_collection,
    is_holder,
)
from twinledger.core.twins.private.days import (
    DAYS,
    Day,
    Seal,
    SegmentEntry,
    find_day,
    split_day_key,
)
from twinledger.server.calls.readers import lift_limits
from twinledger.server.content.reconciling import SCRUB_EVERY_S
from twinledger.server.content.retry_queue import RetryQueue, succeeds
from twinledger.server.segments.entries import entries_in
from twinledger.server.segments.exchange import Exchange
from twinledger.server.segments.held import Source, file_id
from twinledger.server.segments.reviewing import BACKDATING_US, Obstacle, Review
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.segment_files import CopyLabel, DayId, FileId

_TICK_S: Final = 60.0
_SWEEP_S: Final = 3_600.0
_OBTAIN_S: Final = 3.0
_SCRUB_BYTES_PER_S: Final = 5 << 20
_BACKLOG_MAX: Final = 8_192
_BATCH: Final = 256
_FAILURES_MAX: Final = 8
"""After so many files of a day have failed, the others wait for the next attempt."""
_DAYS: Final = "/days"
_ALL: Final = "/all days"
_SCRUB: Final = "/scrub"
_ERASING: Final = "/erasing"


class Erased(NamedTuple):
    """The height up to which lost bindings are destroyed, and the first day that may remain."""

    height: int = 0
    first_day: int = 0

    def covers(self, due: "Erased") -> bool:
        """Returns whether it is at least as far in both."""
        return self.height >= due.height and self.first_day >= due.first_day


class Upkeep:
    """The work on this node's own segments. Used by the event loop only.

    Attributes:
        erased: How far each collection is that this node holds.
        unerased: The collections whose last erasure failed.
        missing: The number of files that each day lacks.
        obstacles: Why days keep their segments.
        has_passed: Whether all days were looked at since the start.
    """

    def __init__(self, exchange: Exchange, changed: Callable[[str], None]) -> None:
        """`changed` is called with each collection in which holders may owe a confirmation."""
        self._exchange, self._held, self._holdings = exchange, exchange.held, exchange.holdings
        self._changed = changed
        self._files = RetryQueue(self._take, workers_each=4)
        self._reviews = RetryQueue(self._review, workers_each=2)
        self._erasures = RetryQueue(self._erase, workers_each=2)
        self._holds = lru_cache(_BACKLOG_MAX)(self._is_holder)
        self._pending: dict[DayId, dict[Source | None, asyncio.Event]] = {}
        self._unlisted: dict[DayId, range] = {}
        """The heights whose entries may be in blocks only."""
        self._suspect = set[DayId]()
        """The days whose stored entries must be read through."""
        self._due_us: dict[DayId | FileId, int] = {}
        self._ticked_us, self._tick = 0, asyncio.Event()
        self.erased: dict[str, Erased] = {}
        self.unerased = set[str]()
        self.missing: dict[DayId, int] = {}
        self.obstacles: dict[DayId, Obstacle] = {}
        self._is_used = self._holdings.chain.newest.get(TWIN_COUNT_KEY) is not None
        """Whether the ledger has any private series."""
        self.has_passed = not self._is_used

    async def run(self) -> None:
        """Works until it is cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                for work in (self._make_passes, self._keep_time, self._scrub, self._sweep):
                    group.create_task(work())
        finally:
            await asyncio.gather(self._files.close(), self._reviews.close(), self._erasures.close())

    def oldest_needed(self) -> int:
        """Returns the oldest block that must not be pruned, since its entries are not stored."""
        kept = self._holdings.chain.receipts_from  # a day whose blocks are gone needs no others
        oldest = min(
            (it.start for it in self._unlisted.values() if it.stop > kept), default=INT_MAX
        )
        return oldest if self.has_passed else 0

    def lacking(self, collection: str) -> int:
        """Returns how many files of a collection are lacking, or not looked for yet."""
        counts = {day: len(tasks) for day, tasks in self._pending.items()} | self.missing
        total = sum(count for day, count in counts.items() if day.collection == collection)
        return total or int(not self.has_passed)

    # Finding the work.

    def executed(self, execution: Execution) -> None:
        """Notes what a block means for the collections that this node holds."""
        writes, days = execution.writes, dict[DayId, Day]()
        self._is_used |= TWIN_COUNT_KEY in writes
        if not self._is_used:
            return
        for key in [key for key in writes if key.startswith((DAYS, CHANGES, COLLECTIONS))]:
            name, value = key.split(b"/")[1].decode(), writes[key] or b""
            if not self._holds(name):
                continue
            if name not in self.erased or (key.startswith(CHANGES) and Change.decode(value).erases):
                self.erase(name)
            if key.startswith(DAYS):
                days[DayId(*split_day_key(key))] = Day.decode(value)
        if days:
            self._follow(execution, days)
        if CONSORTIUM_KEY in writes:  # a holder may have left, or may sign with another key
            self._ticked_us = 0
        if self.erased and execution.header.time_us > self._ticked_us + _TICK_S * 1e6:
            self._tick.set()

    def _follow(self, execution: Execution, days: dict[DayId, Day]) -> None:
        height = execution.header.height
        entries = entries_in(execution.header, execution.transactions, execution.receipts)
        has_seals = any(b"SEAL" in each for each in execution.receipts)  # all three events do
        for day, record in days.items():
            new = entries.get(day, [])
            for number, each in enumerate(new, record.segments - len(new) + 1):
                entry = replace(each, number=number)
                self._held.lists.executed(day, entry)
                self._note_unlisted(day, height, height)
                self._due_us.pop(file_id(day, entry), None)
                self.want(day, entry)
            if record.seals and has_seals:
                self.review(day)
            self._due_us.setdefault(day, execution.header.time_us + DAY_US)

    def _is_holder(self, name: str) -> bool:
        collection = find_collection(self._holdings.chain.newest, name)
        return collection is not None and is_holder(collection.readers, self._holdings.member)

    def _note_unlisted(self, day: DayId, first: int, last: int) -> None:
        known = self._unlisted.get(day, range(first, last + 1))
        self._unlisted[day] = range(min(first, known.start), max(last + 1, known.stop))

    def _note_listed(self, day: DayId, height: int) -> None:
        known = self._unlisted.pop(day, range(0))
        if later := range(max(known.start, height + 1), known.stop):
            self._unlisted[day] = later

    def staged(self, label: CopyLabel) -> None:
        """Has a file looked at when its staging expires. A pass finds those beyond the limit."""
        if len(self._due_us) < 8 * _BACKLOG_MAX:
            self._due_us[label.id] = label.expires_at_us + BACKDATING_US

    def want(self, day: DayId, source: Source | None) -> None:
        """Has a committed file fetched soon; without one, has all of its day checked."""
        if source is None:
            if day not in self._suspect:
                self._suspect.add(day)
                self.review(day)
            return
        file = file_id(day, source)
        party = f"{'seals' if file.is_seal else 'segments'}/{member_of(file.author)}"
        if self._files.queued(party) >= _BACKLOG_MAX:
            self.review(day)
        elif source not in (pending := self._pending.setdefault(day, {})):
            pending[source] = asyncio.Event()
            self._files.add(party, (day, source))

    def review(self, day: DayId, party: str = _DAYS) -> None:
        """Has a day's files compared with the state."""
        if self._reviews.add(party, day):
            self._pending.setdefault(day, {}).setdefault(None, asyncio.Event())

    def erase(self, collection: str) -> None:
        """Has destroyed what is lost or has expired in a collection."""
        self.erased.setdefault(collection, Erased())
        self._erasures.add(_ERASING, collection)

    async def obtain(self, day: DayId) -> None:
        """Waits briefly for the work that is now queued for a day."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_OBTAIN_S):
                for done in list(self._pending.get(day, {}).values()):
                    await done.wait()

    def _finish(self, day: DayId, source: Source | None) -> None:
        pending = self._pending.get(day, {})
        if source in pending:
            pending.pop(source).set()
        if not pending:
            self._pending.pop(day, None)

    async def _keep_time(self) -> None:
        while True:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._tick.wait(), _TICK_S)
            self._tick.clear()
            if self.erased:
                await succeeds(self._start_due_work())

    async def _start_due_work(self) -> None:
        now_us = await self._holdings.run(_ALL, self._held.time_us)
        await self._holdings.run(_ALL, self._held.lone_clock.save)
        if now_us // DAY_US != self._ticked_us // DAY_US:
            for collection in self.erased:
                self.erase(collection)
        self._ticked_us = now_us
        for key in [key for key, due_us in self._due_us.items() if due_us < now_us]:
            del self._due_us[key]
            self.review(key if isinstance(key, DayId) else key.day)

    async def _make_passes(self) -> None:
        while True:
            is_done = await succeeds(self._pass())
            self.has_passed |= is_done
            await asyncio.sleep(SCRUB_EVERY_S if is_done else _OBTAIN_S)
            self._exchange.in_vain.clear()

    async def _pass(self) -> None:
        holdings, after = self._holdings, b""
        await holdings.run(_ALL, self._held.store.drop_old_drafts)
        while page := await holdings.check(_ALL, partial(_collections, after)):
            for collection in page.values():
                if is_holder(collection.readers, holdings.member):
                    self.erase(collection.id)
            after = max(page)
        for name in list(self.erased):
            for day, record in await holdings.check(_ALL, partial(self._kept_days, name)):
                if record is not None:
                    self._note_unlisted(day, record.first_height, record.height)
                self.review(day, _ALL)
                while self._reviews.queued(_ALL) > _BATCH:  # noqa: ASYNC110 - a queue has no event
                    await asyncio.sleep(0.1)

    def _kept_days(self, name: str, state: ChainReader) -> list[tuple[DayId, Day | None]]:
        lift_limits()
        collection = self._held.collection(state, name)
        first = self._held.first_kept_day(collection)
        days = {*self._held.store.days(name), *(DayId(name, each) for each in collection.days)}
        return [(it, find_day(state, *it)) for it in sorted(days, reverse=True) if it.day >= first]

    async def _scrub(self) -> None:
        """Reads everything slowly, to find damage while other holders still have a good copy."""
        while True:
            await asyncio.sleep(SCRUB_EVERY_S)
            for collection in list(self.erased):
                await succeeds(self.scrub(collection))

    async def scrub(self, collection: str) -> None:
        """Reads a collection's entries and files once, and has those mended that are damaged."""
        run, store = self._holdings.run, self._held.store
        for day in await run(_SCRUB, store.days, collection):
            await succeeds(self._exchange.restore_entries(day))
            for name in await run(_SCRUB, store.names, day):
                if (copy := await run(_SCRUB, store.named, day, name)) is None:
                    continue
                with suppress_codes(Code.CONTENT_UNAVAILABLE):
                    for start in range(0, copy.label.size, CHUNK_BYTES):
                        chunk = await run(_SCRUB, self._held.read, copy, start, CHUNK_BYTES)
                        await asyncio.sleep(max(len(chunk), 64 << 10) / _SCRUB_BYTES_PER_S)

    # Fetching.

    async def _take(self, party: str, task: tuple[DayId, Source]) -> bool:
        """Tries once for a file. If that fails, its day's review takes over."""
        day, source = task
        is_here = await succeeds(self._fetch(party, day, source))
        if isinstance(source, SegmentEntry):
            known = self._held.unobtainable.get(day, frozenset())
            if is_here == (source.number in known):
                self._held.unobtainable[day] = known ^ {source.number}
                if is_here or day not in self.missing:  # or it is being retried anyway
                    self.review(day)
        else:
            self.review(day)
        self._finish(day, source)
        return True

    async def _fetch(self, party: str, day: DayId, source: Source) -> bool:
        held = self._held

        def look(state: ChainReader) -> tuple[int, bool | None]:
            height = self._list(day, state)
            if held.is_whole(held.store.find(file_id(day, source))):
                return height, True
            is_gone = not isinstance(source, Seal) and held.replaced(day).covers(source)
            return height, False if is_gone else None

        height, is_here = await self._holdings.check(party, look)
        self._note_listed(day, height)
        if not height:
            self.want(day, None)
        return await self._exchange.fetch(day, source) if is_here is None else is_here

    def _list(self, day: DayId, state: ChainReader) -> int:
        """Stores a day's newest entries. Returns the state's height, or 0 if some are lacking."""
        self._held.require(state, day)
        record = find_day(state, *day)
        is_listed = record is None or self._held.lists.catch_up(state, day, record)
        return state.applied_height or 0 if is_listed else 0

    async def _review(self, party: str, day: DayId) -> bool:
        try:
            await self._require_entries(party, day)
            review = await self._compare(party, day)
            while await self._fetch_some(day, review.lacking):
                review = await self._compare(party, day)
        except LedgerError as error:
            if error.code is not Code.SERIES_ERASED:
                self.missing.setdefault(day, 1)
                raise
            self._forget(day)
            return True
        else:
            self._record(day, review)
            return review.is_done
        finally:
            self._finish(day, None)

    async def _require_entries(self, party: str, day: DayId) -> None:
        height = await self._holdings.check(party, partial(self._list, day))
        if height and day not in self._suspect:
            self._note_listed(day, height)
            return
        height = self._holdings.notifier.height
        if not await self._exchange.restore_entries(day):
            raise self._held.lacking("the list of that day's segments")
        self._note_listed(day, height)
        self._suspect.discard(day)

    async def _compare(self, party: str, day: DayId) -> Review:
        def compare(fresh_at_us: int, state: ChainReader) -> Review:
            lift_limits()
            review = Review(self._held, state, day)
            review.run(fresh_at_us)
            for seal in review.inherited:
                self._exchange.copies.erase_cut_off(state, seal)
            return review

        now_us = await self._holdings.run(party, self._held.time_us)
        review = await self._holdings.check(party, partial(compare, 0))
        # On an idle ledger, no block shows that a staging has expired.
        is_due = any(each < now_us for each in review.again_at_us)
        if is_due and await succeeds(self._holdings.fresh()):
            return await self._holdings.check(party, partial(compare, now_us))
        return review

    async def _fetch_some(self, day: DayId, lacking: list[Source]) -> bool:
        """Returns whether a file has arrived. It ends after a seal, which may replace the rest."""
        for seal in [each for each in lacking if isinstance(each, Seal)]:
            if await self._exchange.fetch(day, seal):
                return True
        entries, failures, arrived = [it for it in lacking if not isinstance(it, Seal)], 0, 0
        # In random order, so that segments which are lost hide no others.
        for entry in random.sample(entries, len(entries)):
            if await self._exchange.fetch(day, entry):
                arrived += 1
            elif (failures := failures + 1) >= _FAILURES_MAX + arrived:
                break
        return arrived > 0

    def _record(self, day: DayId, review: Review) -> None:
        numbers = frozenset(it.number for it in review.lacking if isinstance(it, SegmentEntry))
        count = len(review.lacking) - sum(each <= review.covered for each in numbers)
        for table in (self.missing, self.obstacles, self._due_us):
            table.pop(day, None)
        if numbers:
            self._held.unobtainable[day] = numbers
        else:
            self._held.unobtainable.pop(day, None)
        if count:
            self.missing[day] = count
        if review.obstacle:
            self.obstacles[day] = review.obstacle
        if review.again_at_us:
            self._due_us[day] = min(review.again_at_us)

    def _forget(self, day: DayId) -> None:
        for table in (self.missing, self.obstacles, self._unlisted, self._held.unobtainable):
            table.pop(day, None)
        self._suspect.discard(day)

    # Destroying.

    async def _sweep(self) -> None:
        while True:
            await asyncio.sleep(_SWEEP_S)  # first, so that a mistaken recovery can be undone
            if await succeeds(self.sweep()):
                return

    async def sweep(self) -> None:
        """Destroys the collections that a recovery has cut out. No erasure could name them."""
        holdings, store = self._holdings, self._held.store

        def destroy(day: DayId) -> None:
            with store.locked(day):
                if find_collection(holdings.chain, day.collection) is None:
                    store.destroy_day(day)

        for name in set(await holdings.run(_ALL, store.collections)) - self.erased.keys():
            for day in await holdings.run(_ALL, store.days, name):
                await holdings.fresh()
                await holdings.run(_ALL, destroy, day)

    def due(self, name: str, member: str, state: ChainReader) -> Erased:
        """Returns how far a member must have erased a collection, in a thread."""
        lift_limits()
        collection = self._held.collection(state, name)
        lost = self._held.losses.of(state, collection, member)
        return Erased(lost.height, self._held.first_kept_day(collection))

    async def _erase(self, party: str, name: str) -> bool:
        holdings, store, done = self._holdings, self._held.store, self.erased[name]
        self._changed(name)
        due, failures = await holdings.check(party, partial(self.due, name, holdings.member)), 0
        for day in await holdings.run(party, store.days, name) if due != done else ():
            if day.day < due.first_day:
                failures += not await succeeds(holdings.run(party, store.destroy_day, day))
                self._forget(day)
            elif due.height > done.height:
                failures += not await succeeds(
                    holdings.run(party, self._exchange.copies.erase, day)
                )
        if failures:
            self.unerased.add(name)
            return False
        self.unerased.discard(name)
        self.erased[name] = due
        for day in self.missing if due.height > done.height else ():
            if day.collection == name:  # it may lack only what is erased now
                self.review(day)
        return True


def _collections(after: bytes, state: ChainReader) -> dict[bytes, Collection]:
    keys = state.keys_after(COLLECTIONS, after, _BATCH)
    return {key: Collection.decode(state.get(key) or b"") for key in keys}
