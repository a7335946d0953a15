"""The segments and seals that this node holds, as its readers see them."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple, TypeAlias

from twinledger.core.consortium.identities import find_identity
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName, member_of
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateView
from twinledger.core.segments.files import SEAL, SEGMENT, SegmentFile
from twinledger.core.twins.private.collections import (
    Collection,
    find_collection,
    first_kept_day,
    is_holder,
)
from twinledger.core.twins.private.days import Day, Seal, SegmentEntry, chain_links, find_day
from twinledger.server.calls.readers import check_read
from twinledger.server.replication.holdings import Holdings
from twinledger.server.segments.entries import Entries
from twinledger.server.segments.lone_clock import LoneClock
from twinledger.server.segments.losses import Losses
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.segment_files import (
    BLOCK_BYTES,
    Copy,
    CopyLabel,
    DayId,
    FileId,
)
from twinledger.server.storage.content.segment_store import SegmentStore

Source: TypeAlias = SegmentEntry | Seal


class OpenFile(NamedTuple):
    """A file, and whether it has the hash that its author committed to."""

    file: SegmentFile
    is_original: bool


class Replaced(NamedTuple):
    """The seal for which a day's first segments were given up, and those that it lacks."""

    root: bytes = b""
    segments: int = 0
    omitted: Sequence[int] = ()

    def covers(self, entry: SegmentEntry) -> bool:
        """Returns whether a segment was given up."""
        return entry.number <= self.segments and entry.number not in self.omitted


def file_id(day: DayId, source: Source) -> FileId:
    """Returns the file of a committed segment or seal."""
    author = source.sealer if isinstance(source, Seal) else source.origin.authors[0]
    return FileId(day, author, source.root, source.file, isinstance(source, Seal))


def open_copy(label: CopyLabel, read: Callable[[int, int], bytes]) -> SegmentFile:
    """Reads a copy's directory. Raises BAD_SEGMENT, and what `read` raises."""
    root = label.id.root
    limits = SEAL if label.id.is_seal else SEGMENT
    # Without this, each read of a small file would decrypt all of it again.
    if 0 < label.size <= BLOCK_BYTES:
        return SegmentFile.of(read(0, label.size), root, limits, is_original=label.is_original)
    return SegmentFile(read, label.size, root, limits, is_original=label.is_original)


def holders(state: StateView, collection: Collection) -> list[MemberName]:
    """Returns the holders that are still members."""
    members = load_consortium(state).members
    return [member.name for member in members if is_holder(collection.readers, member.name)]


@dataclass(slots=True, kw_only=True)
class HeldSegments:
    """Thread-safe, and every method may block. The caller decides who may read which binding."""

    holdings: Holdings
    store: SegmentStore
    lists: Entries
    lone_clock: LoneClock
    mirrors: frozenset[str]
    """The identities that the operator has named as this member's mirrors."""
    lacks: Callable[[DayId, Source | None], None]
    """Called in any thread with a file that a reader missed; with None for the whole day."""
    losses: Losses = field(default_factory=Losses)
    damaged: set[bytes] = field(default_factory=set)
    """The tags of the copies that did not read back."""
    unobtainable: dict[DayId, frozenset[int]] = field(default_factory=dict)
    """The numbers of the segments that no holder has sent."""

    def entries(
        self, state: ChainReader, collection: str, day: int, after: int = 0, last: int = INT_MAX
    ) -> Sequence[SegmentEntry]:
        """Returns the entries of a state's day, or only those after one number up to another.

        Raises:
            LedgerError: CONTENT_UNAVAILABLE; as `require`.
        """
        record = find_day(state, collection, day)
        day_id = DayId(collection, day)
        if record is None or after >= record.segments:
            return []
        self.require(state, day_id)
        entries = self.lists.between(day_id, record, after, last)
        if entries is None and self.lists.catch_up(state, day_id, record):
            entries = self.lists.between(day_id, record, after, last)
        if entries is None:
            self.lacks(day_id, None)
            raise self.lacking("the list of that day's segments")
        return entries

    def seal(self, state: ChainReader, collection: str, day: int) -> Seal | None:
        """Returns the seal to answer from, together with the later segments."""
        record = find_day(state, collection, day)
        day_id = DayId(collection, day)
        if record is None or not record.seals:
            return None
        copies = {
            seal: copy
            for seal in self.usable_seals(state, day_id, record)
            if (copy := self.store.find(file_id(day_id, seal)))
        }
        trusted = [
            seal
            for seal in copies
            if self.trusts(state, seal) or seal.root == self.replaced(day_id).root
        ]
        best = next((seal for seal in trusted if self.is_whole(copies[seal])), None)
        covered = best.segments if best else 0
        lacking = self.unobtainable.get(day_id, frozenset())
        gap = min((number for number in lacking if number > covered), default=INT_MAX)
        # Another member's word never stands for a segment that is here.
        others = [
            seal for seal in copies if lacking.issuperset(range(covered + 1, seal.segments + 1))
        ]
        return next((seal for seal in (*trusted, *others) if seal.segments >= gap), best)

    def open(self, collection: str, day: int, source: Source) -> OpenFile:
        """Opens a committed file. It may still have leaves that were erased a moment ago.

        Raises:
            LedgerError: BAD_SEGMENT, the author's fault; CONTENT_UNAVAILABLE, also from its pages.
        """
        copy = self.copy(DayId(collection, day), source)
        return OpenFile(self.opened(copy), copy.label.is_original)

    def first_kept_day(self, collection: Collection) -> int:
        """Returns the first day that has not expired."""
        return collection.keep_days and first_kept_day(collection.keep_days, self.time_us())

    def time_us(self) -> int:
        """Returns a time that the clocks of most nodes have reached. Days expire by it."""
        state, clock = self.holdings.chain, self.holdings.clock
        if (nodes := len(load_consortium(state).nodes)) == 1:  # its blocks have the same clock
            return self.lone_clock.believed_us(clock.real_us()) + clock.skipped_us
        return max(state.header(state.applied_height or 0).time_us, clock.reached_us(nodes))

    def require(self, state: ChainReader, day: DayId, member: str = "") -> Collection:
        """Returns a day's collection, if this node and any other named member may have the day.

        Raises:
            LedgerError: SERIES_NOT_BOUND, NOT_A_READER or SERIES_ERASED.
        """
        collection = self.collection(state, day.collection)
        if member and member not in holders(state, collection):
            raise LedgerError(Code.NOT_A_READER, f"{member} is no holder of that collection")
        if day.day < self.first_kept_day(collection):
            raise LedgerError(Code.SERIES_ERASED, "the day has expired")
        return collection

    def collection(self, state: StateView, name: str) -> Collection:
        """Returns a collection that this node holds, or raises SERIES_NOT_BOUND or NOT_A_READER."""
        collection = find_collection(state, name)
        own = self.holdings.member
        if collection is None:
            raise LedgerError(Code.SERIES_NOT_BOUND, "there is no such collection")
        if not is_holder(collection.readers, own):
            raise LedgerError(Code.NOT_A_READER, f"{own} is no holder of that collection")
        return collection

    # Seals.

    def usable_seals(self, state: ChainReader, day: DayId, record: Day) -> list[Seal]:
        """Returns the seals with a true digest that this member does not dispute, newest first."""

        def is_usable(seal: Seal) -> bool:
            if self.holdings.member in map(member_of, seal.disputed):
                return False
            later = self.entries(state, *day, seal.segments)
            return chain_links(seal.digest, (entry.link for entry in later)) == record.digest

        return list(filter(is_usable, reversed(record.seals)))

    def trusts(self, state: StateView, seal: Seal) -> bool:
        """Returns whether this node prefers a seal to its segments."""
        is_vouched = self.holdings.member in seal.vouchers
        return is_vouched and (not self.mirrors or self.relies_on(state, seal))

    def relies_on(self, state: StateView, seal: Seal) -> bool:
        """Returns whether an admin or a named mirror of this member has made or confirmed it."""
        own = [
            identity
            for identity in (seal.sealer, *seal.confirmed)
            if member_of(identity) == self.holdings.member
        ]
        mirrors = self.mirrors or {f"{self.holdings.member}/mirror"}
        records = filter(None, (find_identity(state, identity) for identity in own))
        return any(record.role is Role.ADMIN or record.identity in mirrors for record in records)

    def replaced(self, day: DayId) -> Replaced:
        """Returns what this node has given up of a day. It trusts that seal for good."""
        return Replaced(*self.store.note(f"{day.collection}/{day.day}/replaced") or ())

    def note_replaced(self, day: DayId, replaced: Replaced) -> None:
        """Durably notes that, before any segment is destroyed."""
        with self.store.locked(day):
            self.store.write_note(f"{day.collection}/{day.day}/replaced", [*replaced])

    # Copies.

    def copy(self, day: DayId, source: Source) -> Copy:
        """Returns a committed file's copy, or has it fetched and raises CONTENT_UNAVAILABLE."""
        if copy := self.store.find(file_id(day, source)):
            return copy
        self.lacks(day, source)
        raise self.lacking(f"{'seal' if isinstance(source, Seal) else 'segment'} {source.number}")

    def is_whole(self, copy: Copy | None) -> bool:
        """Returns whether a copy has all that this member may hold, as far as the node knows."""
        return copy is not None and not copy.label.is_partial and copy.tag not in self.damaged

    def opened(self, copy: Copy, *, salvage: bool = False) -> SegmentFile:
        """Reads a copy's directory. Raises as `open`."""
        return open_copy(copy.label, partial(self.read, copy, salvage=salvage))

    def read(self, copy: Copy, start: int, length: int, *, salvage: bool = False) -> bytes:
        """Returns a range of a copy's bytes, or raises CONTENT_UNAVAILABLE. Damage gets mended."""
        check_read(0)
        try:
            return copy.read(start, length, salvage=salvage)
        except LedgerError as error:
            is_new = error.code is Code.CONTENT_DAMAGED and copy.tag not in self.damaged
            if is_new and self.store.find(copy.label.id) == copy:
                self.damaged.add(copy.tag)
                self.lacks(copy.label.id.day, None)
            raise self.lacking("a readable copy of that file") from error

    def lacking(self, what: str) -> LedgerError:
        """Returns the error for something that this node may hold, and does not have."""
        detail = f"the node of {self.holdings.member} does not have {what}"
        return LedgerError(Code.CONTENT_UNAVAILABLE, detail)
