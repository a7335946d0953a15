"""The versions that this node holds, as readers, peers and downloads use them."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Hashable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from weakref import WeakValueDictionary

from twinledger.core.ledger.content.reference import Reference, Staged
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.server.content.authorization import require_peer
from twinledger.server.replication.holdings import FRESH_S, RETRY_AFTER_US, Holdings
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.store import Item

type Permit = Callable[[ChainReader], object]
"""Raises a LedgerError unless a state allows something. It blocks, so it runs in a thread."""


@dataclass(slots=True)
class HeldVersions:
    """Used by the event loop only, unless a method says otherwise."""

    holdings: Holdings
    on_damage: Callable[[Reference], None]
    """Called with a version that must be fetched again."""
    damaged: set[Reference] = field(default_factory=set)
    """The versions that did not read back, and have not been repaired yet."""
    _writers: WeakValueDictionary[Reference, asyncio.Lock] = field(
        default_factory=WeakValueDictionary
    )

    @asynccontextmanager
    async def writing(self, reference: Reference) -> AsyncIterator[None]:
        """Waits to be the only task that downloads a version."""
        lock = self._writers.setdefault(reference, asyncio.Lock())
        async with lock:
            yield

    def permit_peer(self, reference: Reference, member: MemberName) -> Permit:
        """Returns the permit for sending a version from this node to a member's node."""

        def permit(state: ChainReader) -> None:
            listing = self.holdings.store.find(reference)
            staged = listing.staged if listing else None
            if staged is not None and staged.expires_at_us <= self.holdings.clock.now_us():
                staged = None
            for holder in (member, self.holdings.member):
                require_peer(state, reference, holder, staged)

        return permit

    async def parts(
        self,
        party: Hashable,
        reference: Reference,
        first_chunk: int,
        permit: Permit,
        *,
        stay_fresh: bool = True,
    ) -> AsyncGenerator[bytes]:
        """Yields a version's header, then its chunks. The permit is checked before each of them.

        Raises:
            LedgerError: what the permit raises; CONTENT_UNAVAILABLE, CONTENT_DAMAGED or
                BAD_REQUEST; with `stay_fresh`, as `fresh`.
        """
        clock = asyncio.get_running_loop().time
        fresh_s = clock()
        item = await self._read(party, reference, permit, lambda: self.complete_item(reference))
        if first_chunk > item.header.chunk_count:
            raise LedgerError(Code.BAD_REQUEST, "first_chunk is beyond the end")
        yield item.raw_header
        for index in range(first_chunk, item.header.chunk_count):
            if stay_fresh and clock() - fresh_s > FRESH_S:
                await self.holdings.fresh()
                fresh_s = clock()
            yield await self._read(party, reference, permit, partial(item.read, index))

    async def read_back(self, party: Hashable, reference: Reference) -> AsyncGenerator[bytes]:
        """Yields a version's chunks for this node's own check. Raises as `parts`."""
        open_item = partial(self.holdings.store.open, reference)
        item = await self._read(party, reference, None, open_item)
        for index in range(item.header.chunk_count):
            yield await self._read(party, reference, None, partial(item.read, index))

    def begin(
        self, reference: Reference, header: bytes, staged: Staged | None, permit: Permit
    ) -> Item:
        """Begins or resumes an item, in a thread, if the state of that very moment permits it."""
        return self.holdings.store.begin(
            reference, header, staged, partial(self.holdings.on_state, permit)
        )

    def complete_item(self, reference: Reference) -> Item:
        """Opens a version, in a thread. Raises CONTENT_UNAVAILABLE unless all of it is here."""
        listing = self.holdings.store.find(reference)
        if listing is None or not listing.complete:
            raise self.lacking(reference)
        return self.holdings.store.open(reference)

    def lacking(self, reference: Reference) -> LedgerError:
        """Returns the error for a version that this node may hold, and does not have."""
        detail = f"the node of {self.holdings.member} does not have {reference} yet"
        return LedgerError(Code.CONTENT_UNAVAILABLE, detail, RETRY_AFTER_US)

    def note_damage(self, reference: Reference) -> None:
        """Raises the alarm for a version that did not read back, and has it fetched again."""
        self.holdings.alarms.refused(LedgerError(Code.CONTENT_DAMAGED))
        self.damaged.add(reference)
        self.on_damage(reference)

    async def _read[Result](
        self,
        party: Hashable,
        reference: Reference,
        permit: Permit | None,
        read: Callable[[], Result],
    ) -> Result:
        def permitted() -> Result:
            if permit is not None:
                self.holdings.on_state(permit)
            return read()

        try:
            return await self.holdings.run(party, permitted)
        except LedgerError as error:
            if error.code is Code.CONTENT_DAMAGED:
                self.note_damage(reference)
            raise
