"""Completes the days of the collections that this node holds, and records what they still lack.

A new segment costs one fetch, however many its day has. Only a seal, a fault or a pass has a whole
day reviewed. A day's entries are stored first, because they say which files it should have.
"""

from dataclasses import replace
from functools import partial
from typing import Final

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.private.days import Day, Seal, SegmentEntry, find_day
from twinledger.server.calls.readers import lift_limits
from twinledger.server.replication.fetching import fetch_missing
from twinledger.server.replication.retry_queue import succeeds
from twinledger.server.segments.exchange import Exchange
from twinledger.server.segments.held import Source, file_id
from twinledger.server.segments.reviewing import BACKDATING_US, Obstacle, Review
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.segment_files import CopyLabel, DayId, FileId

_TIMERS_MAX: Final = 65_536


class Days:
    """The condition of each held day. Used by the event loop only.

    Attributes:
        missing: The number of files that each day lacks.
        obstacles: Why days keep their segments.
        suspect: The days whose stored entries must be read through.
        review_at_us: When to review a day again, for its own sake or for a staged file.
    """

    def __init__(self, exchange: Exchange) -> None:
        self._exchange = exchange
        self._held = exchange.held
        self._holdings = exchange.holdings
        self._unlisted: dict[DayId, range] = {}
        """For each day, the heights whose entries may be in blocks only."""
        self.missing: dict[DayId, int] = {}
        self.obstacles: dict[DayId, Obstacle] = {}
        self.suspect = set[DayId]()
        self.review_at_us: dict[DayId | FileId, int] = {}

    def note_staged(self, label: CopyLabel) -> None:
        """Has a file reviewed when its staging expires. A pass finds those beyond the limit."""
        if len(self.review_at_us) < _TIMERS_MAX:
            self.review_at_us[label.id] = label.expires_at_us + BACKDATING_US

    def note_committed(
        self, day: DayId, record: Day, new: list[SegmentEntry], height: int
    ) -> list[SegmentEntry]:
        """Notes the segments that a block has added to a day. Returns them with their numbers."""
        first_number = record.segments - len(new) + 1
        entries = [replace(entry, number=number) for number, entry in enumerate(new, first_number)]
        for entry in entries:
            self._held.lists.executed(day, entry)
            self.note_unlisted(day, height, height)
            self.review_at_us.pop(file_id(day, entry), None)
        return entries

    def take_due(self, now_us: int) -> list[DayId]:
        """Returns the days whose time for a review has come, and clears those times."""
        due = [key for key, at_us in self.review_at_us.items() if at_us < now_us]
        for key in due:
            del self.review_at_us[key]
        return [key if isinstance(key, DayId) else key.day for key in due]

    def forget(self, day: DayId) -> None:
        """Drops what is known of a day that has expired."""
        for table in (self.missing, self.obstacles, self._unlisted, self._held.unobtainable):
            table.pop(day, None)
        self.suspect.discard(day)

    # Entries.

    def oldest_unlisted(self) -> int:
        """Returns the oldest block that has entries which are not stored yet."""
        kept = self._holdings.chain.receipts_from  # a day whose blocks are gone needs no others
        starts = (heights.start for heights in self._unlisted.values() if heights.stop > kept)
        return min(starts, default=INT_MAX)

    def note_unlisted(self, day: DayId, first: int, last: int) -> None:
        """Notes that the blocks between two heights may have entries which are not stored."""
        known = self._unlisted.get(day, range(first, last + 1))
        self._unlisted[day] = range(min(first, known.start), max(last + 1, known.stop))

    def _note_listed(self, day: DayId, height: int) -> None:
        known = self._unlisted.pop(day, range(0))
        if later := range(max(known.start, height + 1), known.stop):
            self._unlisted[day] = later

    def _store_entries(self, day: DayId, state: ChainReader) -> int:
        """Stores a day's newest entries. Returns the state's height, or 0 if some are lacking."""
        self._held.require(state, day)
        record = find_day(state, *day)
        if record is not None and not self._held.lists.catch_up(state, day, record):
            return 0
        return state.applied_height or 0

    async def _require_entries(self, party: str, day: DayId) -> None:
        height = await self._holdings.check(party, partial(self._store_entries, day))
        if height and day not in self.suspect:
            self._note_listed(day, height)
            return
        height = self._holdings.notifier.height
        if not await self._exchange.restore_entries(day):
            raise self._held.lacking("the list of that day's segments")
        self._note_listed(day, height)
        self.suspect.discard(day)

    # One file.

    async def fetch(self, party: str, day: DayId, source: Source) -> bool:
        """Tries once for a file. Returns False if its day must be reviewed."""
        has_arrived = await succeeds(self._fetch(party, day, source))
        if isinstance(source, Seal):
            return False  # it may replace segments
        unobtainable = self._held.unobtainable.get(day, frozenset())
        if has_arrived and source.number in unobtainable:
            self._held.unobtainable[day] = unobtainable - {source.number}
            return False
        if not has_arrived and source.number not in unobtainable:
            self._held.unobtainable[day] = unobtainable | {source.number}
            return day in self.missing  # then its review is being retried anyway
        return True

    async def _fetch(self, party: str, day: DayId, source: Source) -> bool:
        held = self._held

        def look(state: ChainReader) -> tuple[int, bool, bool]:
            height = self._store_entries(day, state)
            if not height:
                held.lacks(day, None)
            if held.is_whole(held.store.find(file_id(day, source))):
                return height, True, False
            is_replaced = isinstance(source, SegmentEntry) and held.replaced(day).covers(source)
            return height, False, is_replaced

        height, is_stored, is_replaced = await self._holdings.check(party, look)
        self._note_listed(day, height)
        if is_stored or is_replaced:
            return is_stored
        return await self._exchange.fetch(day, source)

    # A whole day.

    async def repair(self, party: str, day: DayId) -> bool:
        """Reviews a day, and fetches what it lacks. Returns False if it must be tried again."""
        try:
            await self._require_entries(party, day)
            review = await self._review(party, day)
            while await self._fetch_some(day, review.lacking):
                review = await self._review(party, day)
        except LedgerError as error:
            if error.code is not Code.SERIES_ERASED:
                self.missing.setdefault(day, 1)
                raise
            self.forget(day)
            return True
        self._record(day, review)
        return review.is_done

    async def _review(self, party: str, day: DayId) -> Review:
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
        is_due = any(at_us < now_us for at_us in review.again_at_us)
        if is_due and await succeeds(self._holdings.fresh()):
            return await self._holdings.check(party, partial(compare, now_us))
        return review

    async def _fetch_some(self, day: DayId, lacking: list[Source]) -> bool:
        """Returns whether a file has arrived. It ends after a seal, which may replace the rest."""
        for source in lacking:
            if isinstance(source, Seal) and await self._exchange.fetch(day, source):
                return True
        segments = [source for source in lacking if isinstance(source, SegmentEntry)]
        return await fetch_missing(segments, partial(self._exchange.fetch, day)) > 0

    def _record(self, day: DayId, review: Review) -> None:
        lacking_segments = frozenset(
            source.number for source in review.lacking if isinstance(source, SegmentEntry)
        )
        covered_by_seal = sum(number <= review.covered for number in lacking_segments)
        missing = len(review.lacking) - covered_by_seal
        for table in (self.missing, self.obstacles, self.review_at_us):
            table.pop(day, None)
        if lacking_segments:
            self._held.unobtainable[day] = lacking_segments
        else:
            self._held.unobtainable.pop(day, None)
        if missing:
            self.missing[day] = missing
        if review.obstacle:
            self.obstacles[day] = review.obstacle
        if review.again_at_us:
            self.review_at_us[day] = min(review.again_at_us)
