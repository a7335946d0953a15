"""Compares a node's segments and seals with what the ledger says that it holds.

A file is checked against its author's hash or, after an erasure, against its root. Findings name
collection, day and number, which are public.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Final

from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import member_of
from twinledger.core.segments.files import SegmentFile
from twinledger.core.twins.private.collections import (
    COLLECTIONS,
    Collection,
    first_kept_day,
    is_holder,
)
from twinledger.core.twins.private.days import DAYS, Day, Seal, split_day_key
from twinledger.core.twins.private.keys import slot_of
from twinledger.server.maintenance.auditing.findings import Finding, Findings
from twinledger.server.segments.entries import Entries
from twinledger.server.segments.held import Source, file_id, open_copy
from twinledger.server.segments.losses import Losses, Lost
from twinledger.server.segments.reviewing import missing_segments
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.segment_files import Copy, DayId
from twinledger.server.storage.content.segment_store import SegmentStore

_DAMAGED: Final = "is damaged or altered"
_ERASED: Final = "has samples that should have been destroyed"
_INCOMPLETE: Final = "is incomplete"


def held_collections(chain: ChainReader, member: str) -> Iterator[Collection]:
    """Yields the collections of which a member is a holder."""
    collections = (Collection.decode(raw) for _, raw in chain.scan(COLLECTIONS))
    return (collection for collection in collections if is_holder(collection.readers, member))


@dataclass(slots=True)
class SegmentAudit:
    """Adds the faults of one node's private series to an audit. It changes no file."""

    chain: ChainReader
    store: SegmentStore
    findings: Findings
    checked: int = 0
    _lost: Lost = field(default_factory=Lost)
    """The bindings of the present collection that the member may no longer hold."""

    def run(self, now_us: int) -> None:
        """Checks every day. One that has expired by `now_us` alone may be there or not."""
        chain, member = self.chain, self.store.member
        time_us = chain.header(chain.applied_height or 0).time_us
        for collection in held_collections(chain, member):
            self._lost = Losses().of(chain, collection, member)
            first_due = first_kept_day(collection.keep_days, max(now_us, time_us))
            first_allowed = first_kept_day(collection.keep_days, time_us)
            for day in self.store.days(collection.id):
                if day.day < first_allowed and self.store.names(day):
                    self._report("the folder", day, "has expired, and should have been destroyed")
            for key, raw in chain.scan(DAYS + f"{collection.id}/".encode()):
                if (day := DayId(*split_day_key(key))).day >= first_due:
                    self._check_day(day, Day.decode(raw))

    def _check_day(self, day: DayId, record: Day) -> None:
        entries = Entries(self.store).between(day, record, 0, record.segments)
        if entries is None:
            self._report("the list of segments", day, "is incomplete or altered")
        sources: list[Source] = [*record.seals, *(entries or ())]
        titles = {file_id(day, source).name: _title(source) for source in sources}
        sound = dict[str, Copy]()
        present = self.store.names(day)
        for name in sorted(present):
            title = titles.get(name)
            copy = self.store.named(day, name)
            problem = self._problem(copy, name) if copy else "lacks its key or its bytes"
            if copy and problem in ("", _ERASED):
                sound[name] = copy
            if (title and problem) or problem == _ERASED:
                self._report(title or "a file without a transaction", day, problem)
            self.checked += 1
        replaced = set[int]()
        for seal in record.seals:
            is_disputed = self.store.member in {member_of(identity) for identity in seal.disputed}
            if not is_disputed and (copy := sound.get(file_id(day, seal).name)):
                with suppress_codes(Code.BAD_SEGMENT):
                    omitted = missing_segments(open_copy(copy.label, copy.read))
                    replaced |= set(range(1, seal.segments + 1)) - omitted
        for entry in entries or ():
            if entry.number not in replaced and file_id(day, entry).name not in present:
                self._report(_title(entry), day, "is missing, and no seal here replaces it")

    def _problem(self, copy: Copy, name: str) -> str:
        """Returns what is wrong with a copy, unless its author made it so."""
        label, is_original = copy.label, False
        slots = self._lost.slots(label.id.root)
        try:
            digest = sha256()
            for start in range(0, label.size, CHUNK_BYTES):
                digest.update(copy.read(start, CHUNK_BYTES))
            is_original = digest.digest() == label.id.file
            if label.id.name != name:
                return _DAMAGED
            file = open_copy(label, copy.read)
            if slots and file.holds_any(slots):
                return _ERASED
            return "" if is_original else _lack(file, set(slots), is_partial=label.is_partial)
        except LedgerError as error:
            if error.code is Code.CONTENT_UNAVAILABLE:
                raise
            # An erasure empties a file that its author made unreadable.
            return "" if is_original or (slots and not label.size) else _DAMAGED

    def _report(self, title: str, day: DayId, problem: str) -> None:
        date = Timestamp(day.day * DAY_US).isoformat().partition("T")[0]
        record = f"{title} of {date} in collection {day.collection}"
        self.findings.add(Finding(None, "content", record, problem))


def _title(source: Source) -> str:
    return f"{'seal' if isinstance(source, Seal) else 'segment'} {source.number}"


def _lack(file: SegmentFile, lost: set[int], *, is_partial: bool) -> str:
    """Says if a file that was packed again lacks more than the lost bindings."""
    for _, page in file.pages():
        if page is None:
            if is_partial:  # otherwise it was unreadable in its author's file too
                return _INCOMPLETE
        elif any(leaf.blank and slot_of(leaf.key) not in lost for leaf in page.leaves):
            return _INCOMPLETE
    return ""
