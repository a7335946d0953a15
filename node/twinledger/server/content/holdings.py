"""The content store as the event loop uses it: its threads, its streams and its writers.

Content has threads of its own, so hashing and syncing a file never delay a block or a read of the
chain. A party uses one of them at a time, for one chunk. A stream holds one chunk in memory.
"""

import asyncio
import os
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Hashable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, TypeAlias
from weakref import WeakValueDictionary

from twinledger.core.ledger.content.reference import Reference, Staged
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.server.calls.admission_control import CallSender
from twinledger.server.calls.readers import ReaderThreads
from twinledger.server.clock import Clock
from twinledger.server.content.alarms import ContentAlarms
from twinledger.server.content.authorization import require_peer
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.reads import ReadHeights
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.content.store import ContentStore, Item

STREAMS_EACH: Final = 24
"""The open streams of content of one identity or one peer."""
STREAMS_OF_PARTY: Final = 48
"""Those of a member's admins together, and those of its other identities."""
FRESH_S: Final = 5.0
"""How long a stream to a peer goes on before this node confirms again that its state is fresh."""
_CATCH_UP_S: Final = 10.0
_RETRY_AFTER_US: Final = 500_000

Permit: TypeAlias = Callable[[ChainReader], object]
"""Raises a LedgerError unless a state allows something. It blocks, so it runs in a thread."""


@dataclass(slots=True, kw_only=True)
class Holdings:
    """The content of this node. Used by the event loop only, unless a method says otherwise.

    A `party` is a client's `CallSender`, a peer's member, or any name for the node's own work.
    """

    chain: ChainStore
    chain_id: bytes
    member: MemberName
    """The member that runs this node."""
    store: ContentStore
    notifier: CommitNotifier[Any]
    reads: ReadHeights
    clock: Clock
    threads: ReaderThreads
    takes_private_writes: bool = True
    alarms: ContentAlarms = field(default_factory=ContentAlarms)
    damaged: set[Reference] = field(default_factory=set)
    """The versions that did not read back, and must be fetched again."""
    wanted: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when `damaged` has grown."""
    _streams: Counter[Hashable] = field(default_factory=Counter)
    _writers: "WeakValueDictionary[Reference, asyncio.Lock]" = field(
        default_factory=WeakValueDictionary
    )
    is_restored: bool = field(init=False)
    """Whether content has come from a backup, and this node has not caught up since. Its state may
    still allow what was erased, so nothing may be read. Any thread may ask.
    """

    def __post_init__(self) -> None:
        self.is_restored = os.path.lexists(self.store.folders.restored)

    async def run[**Arguments, Result](
        self,
        party: Hashable,
        work: Callable[Arguments, Result],
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Result:
        """Runs blocking work in the party's turn. If cancelled, it waits for the work to end."""
        if self.is_restored:
            await self.fresh()
        try:
            return await self.threads.run(_sender(party), work, *args, **kwargs)
        except LedgerError as error:
            if error.code is not Code.CONTENT_MISMATCH:  # a client's wrong bytes are no alarm
                self.alarms.refused(error)
            raise

    async def check[Result](
        self, party: Hashable, permit: Callable[[ChainReader], Result]
    ) -> Result:
        """Calls a function with a snapshot of the newest state, in the party's turn."""
        return await self.run(party, self._on_state, permit)

    def check_private_write(self) -> None:
        """Raises PRIVACY_NEEDS_TLS if this node takes no new content."""
        if not self.takes_private_writes:
            raise LedgerError(Code.PRIVACY_NEEDS_TLS)

    async def fresh(self, min_height: int = 0) -> int:
        """Waits until this node has executed all that was acknowledged before; returns its height.

        Raises:
            LedgerError: NO_LEADER, OVERLOADED, HEIGHT_NOT_REACHED or STOPPING.
        """
        await self.notifier.reached_within(max(min_height, await self.reads.height()), _CATCH_UP_S)
        if self.is_restored:
            self.is_restored = False
            with suppress(OSError):  # then it catches up after its next start too
                self.store.folders.restored.unlink()
        return self.notifier.height

    @contextmanager
    def stream(self, party: Hashable) -> Iterator[None]:
        """Counts a stream of content while it is open, or raises OVERLOADED."""
        sender = _sender(party)
        limits = {
            ("caller", sender.caller): STREAMS_EACH,
            ("party", sender.party): STREAMS_OF_PARTY,
        }
        for account, most in limits.items():
            if self._streams[account] >= most:
                detail = f"{most} transfers of this {account[0]} are open"
                raise LedgerError(Code.OVERLOADED, detail, _RETRY_AFTER_US)
        self._streams.update(limits.keys())
        try:
            yield
        finally:
            self._streams -= Counter(limits.keys())

    @asynccontextmanager
    async def writing(self, reference: Reference) -> AsyncIterator[None]:
        """Waits to be the only task that downloads a version."""
        lock = self._writers.setdefault(reference, asyncio.Lock())
        async with lock:
            yield

    def permit_peer(self, reference: Reference, member: MemberName) -> Permit:
        """Returns the permit for sending a version from this node to a member's node."""

        def permit(state: ChainReader) -> None:
            listing = self.store.find(reference)
            staged = listing.staged if listing else None
            if staged is not None and staged.expires_at_us <= self.clock.now_us():
                staged = None
            for holder in (member, self.member):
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
                await self.fresh()
                fresh_s = clock()
            yield await self._read(party, reference, permit, partial(item.read, index))

    def begin(
        self, reference: Reference, header: bytes, staged: Staged | None, permit: Permit
    ) -> Item:
        """Begins or resumes an item, in a thread, if the state of that very moment permits it."""
        return self.store.begin(reference, header, staged, partial(self._on_state, permit))

    def complete_item(self, reference: Reference) -> Item:
        """Opens a version, in a thread. Raises CONTENT_UNAVAILABLE unless all of it is here."""
        listing = self.store.find(reference)
        if listing is None or not listing.complete:
            raise self.lacking(reference)
        return self.store.open(reference)

    def lacking(self, reference: Reference) -> LedgerError:
        """Returns the error for a version that this node may hold, and does not have."""
        detail = f"the node of {self.member} does not have {reference} yet"
        return LedgerError(Code.CONTENT_UNAVAILABLE, detail, _RETRY_AFTER_US)

    def note_damage(self, reference: Reference) -> None:
        """Raises the alarm for a version that did not read back, and has it fetched again."""
        self.alarms.refused(LedgerError(Code.CONTENT_DAMAGED))
        self.damaged.add(reference)
        self.wanted.set()

    async def _read[Result](
        self, party: Hashable, reference: Reference, permit: Permit, read: Callable[[], Result]
    ) -> Result:
        def permitted() -> Result:
            self._on_state(permit)
            return read()

        try:
            return await self.run(party, permitted)
        except LedgerError as error:
            if error.code is Code.CONTENT_DAMAGED:
                self.note_damage(reference)
            raise

    def _on_state[Result](self, work: Callable[[ChainReader], Result]) -> Result:
        with self.chain.snapshot() as state:
            return work(state)


def _sender(party: Hashable) -> CallSender:
    return party if isinstance(party, CallSender) else CallSender(party, party, lambda: None)
