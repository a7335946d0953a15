"""Transfers the files and entries of segments between their holders.

A holder may lie, or have less than this one may hold. Nothing is kept before all of it is checked,
so that costs only time, and the next holder is asked.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Hashable
from contextlib import aclosing, closing, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import IdentityName, MemberName, member_of
from twinledger.core.segments.files import SEAL, SEGMENT, erased_limits
from twinledger.core.twins.private.days import Day, Seal, find_day
from twinledger.server.calls.readers import lift_limits
from twinledger.server.replication.channels import HolderChannels, Lane
from twinledger.server.replication.fetching import Attempt, fetch_from_holders
from twinledger.server.replication.holdings import FRESH_S, Holdings
from twinledger.server.segments.copies import Copies
from twinledger.server.segments.entries import BLOCKS_AT_ONCE, search_blocks
from twinledger.server.segments.held import HeldSegments, Source, file_id, holders
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.segment_files import Copy, CopyLabel, DayId, Draft, FileId
from twinledger.v1 import holder_service_pb2 as pb
from twinledger.v1.peer_service_pb2 import PeerHello

_ENTRIES: Final = "/entries"
_ENTRIES_AT_ONCE: Final = 256
_REMEMBERED_MAX: Final = 16_384
_SEARCH_S: Final = 600.0
"""How long one peer may take for the entries of a day."""


def party_of(label: CopyLabel) -> str:
    """Returns the party in whose turn a file is received. No segment waits behind a seal."""
    return "/seals" if label.id.is_seal else f"segments/{label.payer}"


@dataclass(slots=True, kw_only=True)
class Exchange:
    """The transfers of one node. Used by the event loop only."""

    holdings: Holdings
    held: HeldSegments
    copies: Copies
    channels: HolderChannels
    hello: Callable[[], PeerHello]
    in_vain: set[tuple[FileId, MemberName | int]] = field(default_factory=set)
    """The copies that were partial or false. They are not fetched again until this is cleared.
    The own copy is named by the newest loss, since the next may be all that it lacks.
    """
    _fetching: "WeakValueDictionary[FileId, asyncio.Lock]" = field(
        default_factory=WeakValueDictionary
    )

    # Files.

    async def fetch(self, day: DayId, source: Source) -> bool:
        """Asks the holders for a committed file; returns whether all of it is here now."""
        holdings = self.holdings
        held = self.held
        file = file_id(day, source)
        as_of = 0 if isinstance(source, Seal) else source.origin.height - 1
        label = CopyLabel(file, member_of(file.author), as_of)
        party = party_of(label)
        async with self._fetching.setdefault(file, asyncio.Lock()):
            present = await holdings.run(party, held.store.find, file)
            if held.is_whole(present):
                return True
            if present is not None:
                lost = await holdings.run(party, self.copies.lost, day)
                if (file, lost.height) not in self.in_vain:
                    if await holdings.run(party, self.copies.recheck, present):
                        return True
                    self._remember(file, lost.height)
            others = await holdings.check(party, partial(self.other_holders, day))
            return await fetch_from_holders(
                self.channels,
                [member for member in others if (file, member) not in self.in_vain],
                partial(self._ask, label),
                author=label.payer,
                lane=Lane.FETCH_FILE if file.is_seal else Lane.FETCH_VALUE,
            )

    def other_holders(self, day: DayId, state: ChainReader) -> list[MemberName]:
        """Returns the other members that hold a day, in a thread."""
        members = holders(state, self.held.require(state, day))
        return [member for member in members if member != self.holdings.member]

    async def _ask(self, label: CopyLabel, member: MemberName) -> Attempt:
        holdings = self.holdings
        party = party_of(label)
        try:
            with closing(await holdings.run(party, self.held.store.draft, label)) as draft:
                copy = await self.download(member, label, draft)
                if await holdings.run(party, self.copies.accept, copy):
                    return Attempt.COMPLETE
        except LedgerError as error:
            if error.code is not Code.CONTENT_MISMATCH:
                return Attempt.UNAVAILABLE
            holdings.alarms.refused(error)
        self._remember(label.id, member)
        return Attempt.FAULTY

    def _remember(self, file: FileId, whose: MemberName | int) -> None:
        if len(self.in_vain) < _REMEMBERED_MAX:
            self.in_vain.add((file, whose))

    async def download(self, member: MemberName, label: CopyLabel, draft: Draft) -> Copy:
        """Writes one holder's copy into a draft, and returns it unchecked."""
        holdings = self.holdings
        file = label.id
        party = party_of(label)
        height = holdings.chain.applied_height or 0
        request = pb.FetchSegmentRequest(
            hello=self.hello(),
            collection=file.day.collection,
            day=file.day.day,
            author=file.author,
            root=file.root,
            file=file.file,
            seal=file.is_seal,
            min_height=height,
        )
        room = erased_limits(SEAL if file.is_seal else SEGMENT).file_bytes
        stream = self.channels.stream(member, request, pb.FetchSegmentResponse)
        async with aclosing(stream) as parts:
            await anext(parts, None)
            async for part in parts:
                if not part.chunk or room < 0 or (draft.size % CHUNK_BYTES and not file.is_seal):
                    raise LedgerError(Code.CONTENT_MISMATCH, f"{member} sent something else")
                room -= max(len(part.chunk), CHUNK_BYTES)  # so that a trickle ends too
                await holdings.run(party, draft.write, part.chunk)
        return await holdings.run(
            party, draft.finish, label._replace(height=label.height or height)
        )

    async def send(self, party: Hashable, copy: Copy, member: str) -> AsyncGenerator[bytes]:
        """Yields the chunks of a file for a member. For another, the state must be fresh."""
        holdings = self.holdings
        clock = asyncio.get_running_loop().time
        chunks = self.copies.chunks_for(copy, member)
        fresh_s = clock()
        while chunk := await holdings.run(party, lambda: next(chunks, b"")):
            yield chunk
            if len(chunk) < CHUNK_BYTES and not copy.label.id.is_seal:
                return
            if member != holdings.member and clock() - fresh_s > FRESH_S:
                await holdings.fresh()
                fresh_s = clock()

    def copy_for(self, request: pb.FetchSegmentRequest, member: str, state: ChainReader) -> Copy:
        """Returns the copy that another holder asks for, in a thread."""
        day = DayId(request.collection, request.day)
        self.held.require(state, day, member)
        file = FileId(day, IdentityName(request.author), request.root, request.file, request.seal)
        if (copy := self.held.store.find(file)) is None:
            raise self.held.lacking("that file")
        return copy

    # Entries.

    async def restore_entries(self, day: DayId) -> bool:
        """Completes a day's entries from the holders, the own blocks, or those of any node.

        Returns False if none of them helps. Raises a LedgerError if this node's disk refuses.
        """

        def examine(state: ChainReader) -> tuple[Day | None, int, list[MemberName]]:
            lift_limits()
            record = find_day(state, *day)
            others = self.other_holders(day, state)
            return record, self.held.lists.intact(day, record) if record else 0, others

        record, intact, others = await self.holdings.check(_ENTRIES, examine)
        if record is None or intact == record.segments:
            return True
        everyone = [member.name for member in self.channels.consortium().members]
        in_order = [*self.channels.reliable_first(others), self.holdings.member, *everyone]
        for member in dict.fromkeys(in_order):
            with suppress(TimeoutError):
                async with asyncio.timeout(None if member == self.holdings.member else _SEARCH_S):
                    if await self._collect(day, record, intact, member):
                        return True
        return False

    async def _collect(self, day: DayId, record: Day, intact: int, member: MemberName) -> bool:
        """Gathers entries from the last backwards, until they join the stored ones."""
        entries = list[bytes]()
        height = record.height
        count = record.segments - intact
        extend = partial(self.held.lists.extend, day, record, entries)
        while len(entries) < record.segments and height >= record.first_height:
            request = pb.FetchEntriesRequest(
                hello=self.hello(),
                collection=day.collection,
                day=day.day,
                last=record.segments - len(entries),
                height=height,
                count=count - len(entries),
            )
            page = await self._page(member, request)
            if page is None or (not page.entries and page.height > height - BLOCKS_AT_ONCE):
                break
            entries[:0], height = page.entries, min(height, page.height)
            if len(entries) >= count:
                if await self.holdings.run(_ENTRIES, extend):
                    return True
                count = 2 * len(entries)  # a recovery has cut off some that are stored
        return len(entries) >= record.segments - intact and await self.holdings.run(
            _ENTRIES, extend
        )

    async def _page(
        self, member: MemberName, request: pb.FetchEntriesRequest
    ) -> pb.FetchEntriesResponse | None:
        if member == self.holdings.member:
            with suppress_codes(Code.PRUNED):
                return await self.holdings.check(_ENTRIES, partial(_from_blocks, request))
            return None
        with suppress(LedgerError):
            async with self.channels.lane(member, Lane.STATEMENT):
                return await self.channels.ask(member, request, pb.FetchEntriesResponse)
        return None

    def entries_for(
        self, request: pb.FetchEntriesRequest, state: ChainReader
    ) -> pb.FetchEntriesResponse:
        """Answers another node, in a thread. Entries are no secret: they follow from blocks."""
        day = DayId(request.collection, request.day)
        after = max(request.last - min(request.count, _ENTRIES_AT_ONCE), 0)
        if (record := find_day(state, *day)) is None:
            raise self.held.lacking("that day")
        if entries := self.held.lists.between(day, record, after, request.last):
            encoded = [entry.encode() for entry in entries]
            return pb.FetchEntriesResponse(entries=encoded, height=entries[0].origin.height)
        return _from_blocks(request, state)


def _from_blocks(request: pb.FetchEntriesRequest, state: ChainReader) -> pb.FetchEntriesResponse:
    day = DayId(request.collection, request.day)
    count = min(request.count, _ENTRIES_AT_ONCE)
    entries, height = search_blocks(state, day, request.height, count)
    return pb.FetchEntriesResponse(entries=entries, height=height)
