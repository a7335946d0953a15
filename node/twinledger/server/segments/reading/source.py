"""Gives one call access to this node's segment files, as far as the caller may read them.

The newest state decides, whatever height is asked for. So nothing is served that was erased,
unshared or has expired, although a file may still hold it.
"""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Final

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import TwinId
from twinledger.core.segments.files import SegmentFile
from twinledger.core.twins.private.bindings import SeriesBinding, find_binding
from twinledger.core.twins.private.collections import Collection
from twinledger.core.twins.private.days import Day, Seal, SegmentEntry
from twinledger.core.twins.visibility import Visibility
from twinledger.server.calls.authentication import Caller, visibility_of
from twinledger.server.calls.readers import ReaderThreads, check_read
from twinledger.server.segments.held import HeldSegments, OpenFile
from twinledger.server.segments.keeping import Segments
from twinledger.server.storage.chain.reader import ChainReader

_OBTAINED_DAYS_MAX: Final = 4
_TAIL: Final = 16
_NOT_HERE: Final = (Code.CONTENT_UNAVAILABLE, Code.CONTENT_DAMAGED)


@dataclass
class ReadableFiles:
    """Implements `SeriesSource`.

    Attributes:
        lacking: The collections and days of which something was needed, and is not here.
        sealed_later: The collections and days whose seal is newer than the requested state.
    """

    held: HeldSegments
    visibility: Visibility[ChainReader]
    lacking: set[tuple[str, int]] = field(default_factory=set)
    sealed_later: set[tuple[str, int]] = field(default_factory=set)
    _originals: set[tuple[str, int, int]] = field(default_factory=set)

    def gives(self, twin_id: TwinId, series: str, binding: SeriesBinding) -> bool:
        """Returns whether this node may give a binding of the newest state to the caller."""
        return (
            binding.is_held_by(self.held.holdings.member)
            and binding.is_read_by(self.visibility.reader)
            and self.visibility.reads_series(twin_id, series)
        )

    def reads(self, slot: int) -> bool:
        """Returns what `gives` does, for the binding that a key names."""
        named = find_binding(self.visibility.state, slot)
        return named is not None and self.gives(*named)

    def first_kept_day(self, keep_days: int) -> int:
        """Returns the first day that has not expired."""
        return self.held.first_kept_day(Collection(self.held.holdings.member, (), keep_days))

    def entries(
        self, collection: str, day: int, after: int, last: int = INT_MAX
    ) -> Sequence[SegmentEntry]:
        """Returns a day's segments above `after` up to `last`; none unless all are known here."""
        with suppress_codes(*_NOT_HERE):
            return self.held.entries(self.visibility.state, collection, day, after, last)
        self.lacking.add((collection, day))
        return ()

    def newest_first(
        self, collection: str, day: int, after: int, last: int
    ) -> Iterator[SegmentEntry]:
        """Yields what `entries` returns, backwards, and reads little more than is taken."""
        size = _TAIL
        while last > after and (
            part := self.entries(collection, day, max(after, last - size), last)
        ):
            yield from reversed(part)
            last = last - size
            size = 4 * size

    def seal(self, collection: str, day: int, record: Day) -> Seal | None:
        """Returns the seal that this node answers from, if the day's `record` lists it."""
        used = None
        with suppress_codes(*_NOT_HERE):
            used = self.held.seal(self.visibility.state, collection, day)
        if used and all(seal.number < used.number for seal in record.seals):
            self.sealed_later.add((collection, day))
        return next((seal for seal in record.seals if used and seal.number == used.number), None)

    def require_unsealed(self, height: int | None) -> None:
        """Raises if a later seal has replaced what a claim lacks, so that its gap would be untrue.

        `height` is the block that the caller has named, if any.
        """
        if self.lacking & self.sealed_later:
            if height is not None:
                raise LedgerError(Code.PRUNED, f"a day was sealed after block {height}")
            raise LedgerError(Code.OVERLOADED, "a day was sealed while it was read")

    def open(self, collection: str, day: int, of: SegmentEntry | Seal) -> SegmentFile | None:
        """Returns a file; None if it is not here or cannot be read."""
        check_read(0)
        opened: OpenFile | None = None
        try:
            opened = self.held.open(collection, day, of)
        except LedgerError as error:
            if error.code in _NOT_HERE:
                self.lacking.add((collection, day))
                return None
            if error.code is not Code.BAD_SEGMENT:
                raise
        if isinstance(of, SegmentEntry) and (opened is None or opened.is_original):
            self._originals.add((collection, day, of.number))
        return opened.file if opened else None

    def is_original(self, collection: str, day: int, entry: SegmentEntry) -> bool:
        """Returns whether a segment was here as its author committed it, when it was opened."""
        return (collection, day, entry.number) in self._originals


@dataclass(frozen=True, slots=True)
class SeriesReads:
    """Runs reads of files in the threads of the chain's readers, where they delay no staging."""

    segments: Segments
    threads: ReaderThreads

    async def run[Result](
        self, caller: Caller, read: Callable[[ReadableFiles], Result], min_height: int = 0
    ) -> Result:
        """Runs a read. If it lacks a file, it runs again after an attempt to fetch that."""
        await self.segments.held.holdings.notifier.reached(min_height)
        held = self.segments.held
        lacking = set[tuple[str, int]]()

        def on_state() -> Result:
            with held.holdings.chain.snapshot() as state:
                return read(ReadableFiles(held, visibility_of(caller, state), lacking))

        if caller.record.member != held.holdings.member or held.holdings.is_restored:
            # A former reader must not be able to read from a node that lags.
            await held.holdings.fresh()
        with suppress_codes(*_NOT_HERE):  # a file was replaced while it was read
            result = await self.threads.run(caller.sender, on_state)
            if not lacking:
                return result
        days = sorted(lacking, key=itemgetter(1))[-_OBTAINED_DAYS_MAX:]
        await asyncio.gather(*(self.segments.obtain(*pair) for pair in days))
        return await self.threads.run(caller.sender, on_state)
