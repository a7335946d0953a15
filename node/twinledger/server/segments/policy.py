"""The replicator's policy for private series.

An item is a segment or a seal, a group is a day, and a subject is a collection. The state has only
a day's digest, an erasure packs files again, and a seal replaces other files. An erasure can take
long, so a statement does not wait for it: it says how far the last complete erasure came, at this
node and at each of its member's mirrors.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from typing import Final, NamedTuple

from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.content.collection_statement import CollectionStatement
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import MemberName, member_of
from twinledger.core.twins.private.bindings import TWIN_COUNT_KEY
from twinledger.core.twins.private.collections import (
    CHANGES,
    COLLECTIONS,
    Change,
    Collection,
    find_collection,
    is_holder,
    named_holders,
)
from twinledger.core.twins.private.days import DAYS, Day, find_day, split_day_key
from twinledger.server.calls.readers import lift_limits
from twinledger.server.replication.replicator import Replicator, Route
from twinledger.server.replication.retry_queue import succeeds
from twinledger.server.replication.statements import STATEMENTS_PARTY, Erased
from twinledger.server.segments.entries import entries_in
from twinledger.server.segments.exchange import Exchange
from twinledger.server.segments.held import Source, file_id, holders
from twinledger.server.segments.mirrors import Mirrors
from twinledger.server.segments.repairing import Days
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.segment_files import DayId
from twinledger.v1.content_pb2 import HolderStatement
from twinledger.v1.holder_service_pb2 import (
    GetCollectionStatementRequest,
    GetCollectionStatementResponse,
)

_TICK_S: Final = 60.0
_SWEEP_S: Final = 3_600.0
_OBTAIN_S: Final = 3.0
_REMEMBERED_MAX: Final = 8_192
_BATCH: Final = 256
_DAYS: Final = "/days"
_ALL_DAYS: Final = "/all days"
_SCRUB: Final = "/scrub"
_ERASING: Final = "/erasing"
"""The parties of the work that is charged to no member. No member has such a name."""


class DayFile(NamedTuple):
    """A committed segment or seal of a day."""

    day: DayId
    source: Source


class SegmentPolicy:
    """Implements `replicator.Policy`, which documents the methods. Used by the event loop only.

    Attributes:
        erased: For each collection that this node holds, how far its last complete erasure came.
        unerased: The collections whose last erasure failed.
        late_mirrors: For each collection, the mirrors for which this member's confirmation waits.
        has_passed: Whether a pass over all days has ended since the start.
    """

    pass_every_s: Final = 6 * 3600.0

    def __init__(self, exchange: Exchange, witness_key: MessageSigner) -> None:
        self._exchange = exchange
        self._held = exchange.held
        self._holdings = exchange.holdings
        self._holds = lru_cache(_REMEMBERED_MAX)(self._is_holder)
        self._tick = asyncio.Event()
        self._ticked_us = 0
        self._has_series = self._holdings.chain.newest.get(TWIN_COUNT_KEY) is not None
        """Whether the ledger has any private series."""
        self.days = Days(exchange)
        self.mirrors = Mirrors(exchange.held.store)
        self.erased: dict[str, Erased] = {}
        self.unerased = set[str]()
        self.late_mirrors: dict[str, list[str]] = {}
        self.has_passed = not self._has_series
        self.replicator: Replicator[str, DayId, DayFile] = Replicator(
            self, exchange.holdings, exchange.channels, witness_key
        )

    async def run(self) -> None:
        """Does all background work until it is cancelled."""
        await self.replicator.run(self._follow_clock, self._sweep_once)

    def oldest_needed(self) -> int:
        """Returns the oldest block that must not be pruned, since its entries are not stored."""
        return self.days.oldest_unlisted() if self.has_passed else 0

    def lacking(self, collection: str) -> int:
        """Returns how many files of a collection are lacking, or not looked for yet."""
        counts = self.replicator.pending_counts() | self.days.missing
        total = sum(count for day, count in counts.items() if day.collection == collection)
        return total if self.has_passed else max(total, 1)

    # Finding the work.

    def executed(self, execution: Execution) -> None:
        """Schedules the work that a block causes for the collections that this node holds."""
        writes = execution.writes
        days = dict[DayId, Day]()
        self._has_series |= TWIN_COUNT_KEY in writes
        if not self._has_series:
            return
        for key in [key for key in writes if key.startswith((DAYS, CHANGES, COLLECTIONS))]:
            name = key.split(b"/")[1].decode()
            value = writes[key] or b""
            if not self._holds(name):
                continue
            if name not in self.erased or (key.startswith(CHANGES) and Change.decode(value).erases):
                self._schedule_erasure(name)
            if key.startswith(DAYS):
                days[DayId(*split_day_key(key))] = Day.decode(value)
        if days:
            self._schedule_new_files(execution, days)
        if CONSORTIUM_KEY in writes:  # a holder may have left, or may sign with another key
            self._ticked_us = 0
        if self.erased and execution.header.time_us > self._ticked_us + _TICK_S * 1e6:
            self._tick.set()

    def _is_holder(self, name: str) -> bool:
        collection = find_collection(self._holdings.chain.newest, name)
        return collection is not None and is_holder(collection.readers, self._holdings.member)

    def _schedule_new_files(self, execution: Execution, days: dict[DayId, Day]) -> None:
        header = execution.header
        entries = entries_in(header, execution.transactions, execution.receipts)
        # The names of all three events about seals have this word.
        concerns_seals = any(b"SEAL" in receipt for receipt in execution.receipts)
        for day, record in days.items():
            for entry in self.days.note_committed(day, record, entries.get(day, []), header.height):
                self.replicator.schedule_fetch(DayFile(day, entry))
            if record.seals and concerns_seals:
                self.replicator.schedule_repair(_DAYS, day)
            self.days.review_at_us.setdefault(day, header.time_us + DAY_US)

    def want(self, day: DayId, source: Source | None) -> None:
        """Has a committed file fetched soon; without one, has all of its day checked."""
        if source is not None:
            self.replicator.schedule_fetch(DayFile(day, source))
        elif day not in self.days.suspect:
            self.days.suspect.add(day)
            self.replicator.schedule_repair(_DAYS, day)

    async def obtain(self, day: DayId) -> None:
        """Waits briefly for the work that is now queued for a day."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_OBTAIN_S):
                await self.replicator.wait_for_attempts(day)

    async def _follow_clock(self) -> None:
        while True:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._tick.wait(), _TICK_S)
            self._tick.clear()
            if self.erased:
                await succeeds(self.schedule_due_work())

    async def schedule_due_work(self) -> None:
        """Schedules what time alone causes: days and stagings expire, and seals come into force."""
        now_us = await self._holdings.run(_ALL_DAYS, self._held.time_us)
        await self._holdings.run(_ALL_DAYS, self._held.lone_clock.save)
        if now_us // DAY_US != self._ticked_us // DAY_US:
            for name in self.erased:
                self._schedule_erasure(name)
        self._ticked_us = now_us
        for day in self.days.take_due(now_us):
            self.replicator.schedule_repair(_DAYS, day)

    async def make_pass(self) -> None:
        """Schedules the erasure of every held collection, and the review of each of its days."""
        holdings, after = self._holdings, b""
        self._exchange.in_vain.clear()
        await holdings.run(_ALL_DAYS, self._held.store.drop_old_drafts)
        while page := await holdings.check(_ALL_DAYS, partial(_next_collections, after)):
            for collection in page.values():
                if is_holder(collection.readers, holdings.member):
                    self._schedule_erasure(collection.id)
            after = max(page)
        for name in list(self.erased):
            for day, record in await holdings.check(_ALL_DAYS, partial(self._kept_days, name)):
                if record is not None:
                    self.days.note_unlisted(day, record.first_height, record.height)
                self.replicator.schedule_repair(_ALL_DAYS, day)
                await self.replicator.wait_for_room(_ALL_DAYS)
        self.has_passed = True

    def _kept_days(self, name: str, state: ChainReader) -> list[tuple[DayId, Day | None]]:
        """Returns the unexpired days in the store or the state, the newest first."""
        lift_limits()
        collection = self._held.collection(state, name)
        first = self._held.first_kept_day(collection)
        days = {*self._held.store.days(name), *(DayId(name, day) for day in collection.days)}
        kept = sorted((day for day in days if day.day >= first), reverse=True)
        return [(day, find_day(state, *day)) for day in kept]

    async def stored_copies(self) -> AsyncIterator[AsyncIterator[bytes]]:
        """Yields the chunks of every file. It also checks and restores each day's entries."""
        run, store = self._holdings.run, self._held.store
        for collection in list(self.erased):
            with suppress(LedgerError):  # `run` raises the alarm; the other collections go on
                for day in await run(_SCRUB, store.days, collection):
                    await succeeds(self._exchange.restore_entries(day))
                    for name in await run(_SCRUB, store.names, day):
                        yield self._read_back(day, name)

    async def _read_back(self, day: DayId, name: str) -> AsyncIterator[bytes]:
        run = self._holdings.run
        if copy := await run(_SCRUB, self._held.store.named, day, name):
            for start in range(0, copy.label.size, CHUNK_BYTES):
                yield await run(_SCRUB, self._held.read, copy, start, CHUNK_BYTES)

    # Fetching.

    def route(self, item: DayFile) -> Route[DayId]:
        """Charges a file to the member of its author. No segment waits behind a seal."""
        file = file_id(*item)
        party = f"{'seals' if file.is_seal else 'segments'}/{member_of(file.author)}"
        return Route(item.day, party, _DAYS)

    async def fetch(self, party: str, item: DayFile) -> bool:
        """Tries once for a file."""
        return await self.days.fetch(party, *item)

    async def repair(self, party: str, day: DayId) -> bool:
        """Reviews a day, and fetches what it lacks."""
        return await self.days.repair(party, day)

    # Erasing.

    def _schedule_erasure(self, name: str) -> None:
        self.erased.setdefault(name, Erased())
        self.replicator.schedule_erasure(_ERASING, name)

    async def erase(self, party: str, name: str) -> bool:
        """Destroys a collection's expired days, and removes lost bindings from the others."""
        holdings = self._holdings
        store = self._held.store
        done = self.erased[name]
        self.schedule_collection(name)
        due = await holdings.check(party, partial(self.due, name, holdings.member))
        has_new_losses = due.up_to > done.up_to
        days = await holdings.run(party, store.days, name) if due != done else []
        is_complete = True
        for day in days:
            if day.day < due.first_day:
                is_complete &= await succeeds(holdings.run(party, store.destroy_day, day))
                self.days.forget(day)
            elif has_new_losses:
                is_complete &= await succeeds(holdings.run(party, self._exchange.copies.erase, day))
        if not is_complete:
            self.unerased.add(name)
            return False
        self.unerased.discard(name)
        self.erased[name] = due  # statements claim this, so it is set only here
        if has_new_losses:
            for day in self.days.missing:
                if day.collection == name:  # it may lack only what is erased now
                    self.replicator.schedule_repair(_DAYS, day)
        return True

    async def _sweep_once(self) -> None:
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

        for name in set(await holdings.run(_ALL_DAYS, store.collections)) - self.erased.keys():
            for day in await holdings.run(_ALL_DAYS, store.days, name):
                await holdings.fresh()
                await holdings.run(_ALL_DAYS, destroy, day)

    # Statements.

    def schedule_collection(self, name: str) -> None:
        """Has a collection's confirmations collected. The own one refreshes `late_mirrors`."""
        members = [member.name for member in self._exchange.channels.consortium().members]
        self.replicator.statements.schedule_collection(name, members)

    async def own_statement(self, name: str) -> CollectionStatement:
        """Claims the least that this node and all its mirrors have erased.

        Raises:
            LedgerError: SERIES_NOT_BOUND or NOT_A_READER.
        """
        holdings = self._holdings

        def read(state: ChainReader) -> tuple[Collection, Erased, int]:
            due = self.due(name, holdings.member, state)
            return self._held.collection(state, name), due, state.applied_height or 0

        collection, due, height = await holdings.check(STATEMENTS_PARTY, read)
        claim = self.erased.get(name, Erased()).limited_to(due)
        if claim != due:
            self._schedule_erasure(name)
        mirrors = await holdings.run(
            STATEMENTS_PARTY, self.mirrors.progress, collection, self._held.mirrors
        )
        for erased in mirrors.values():
            claim = claim.limited_to(erased)
        late = [mirror for mirror, erased in mirrors.items() if not erased.covers(due)]
        self.late_mirrors[name] = late
        return CollectionStatement(
            chain_id=holdings.chain_id,
            collection=name,
            destroyed=min(claim.up_to, height),
            first_day=claim.first_day,
            height=height,
            late_mirrors=len(late),
            member=holdings.member,
            mirrors=len(mirrors),
            missing=self.lacking(name),
            time_us=holdings.clock.now_us(),
        )

    def holders(self, name: str, state: ChainReader) -> list[MemberName]:
        """Returns a collection's holders, also those that have left the consortium."""
        collection = self._held.collection(state, name)
        return sorted({*holders(state, collection), *named_holders(collection.readers)})

    def due(self, name: str, member: MemberName, state: ChainReader) -> Erased:
        """Returns the height of a member's newest loss, and the first day that has not expired."""
        lift_limits()
        collection = self._held.collection(state, name)
        lost = self._held.losses.of(state, collection, member)
        return Erased(lost.height, self._held.first_kept_day(collection))

    def collects_from(self, name: str, member: MemberName, state: ChainReader) -> bool:
        """Every holder collects from each holder that has lost a binding or a day."""
        collection = self._held.collection(state, name)
        if member not in holders(state, collection):
            return False
        due = self.due(name, member, state)
        has_expired_days = bool(collection.day_bits) and collection.first_day < due.first_day
        return due.up_to > 0 or has_expired_days

    async def request_statement(self, name: str, member: MemberName) -> HolderStatement:
        """Calls GetCollectionStatement."""
        request = GetCollectionStatementRequest(
            hello=self._exchange.hello(), collection=name, min_height=self._holdings.notifier.height
        )
        channels = self._exchange.channels
        return (await channels.ask(member, request, GetCollectionStatementResponse)).statement

    def verify(
        self, signed: HolderStatement, name: str, member: MemberName, keys: Sequence[bytes]
    ) -> Erased:
        """Checks a statement on a collection."""
        statement = CollectionStatement.verify(
            signed, keys, chain_id=self._holdings.chain_id, member=member, collection=name
        )
        return Erased(statement.destroyed, statement.first_day)

    def stored_under(self, name: str) -> tuple[str, str]:
        """Returns no twin, and the collection's id as the path."""
        return "", name


def _next_collections(after: bytes, state: ChainReader) -> dict[bytes, Collection]:
    keys = state.keys_after(COLLECTIONS, after, _BATCH)
    return {key: Collection.decode(state.get(key) or b"") for key in keys}
