"""Compares an archive's private values and files with the ledger, and stores the missing ones.

They stay private. Sharing cannot be undone, and a name may mean another company in this ledger. So
unless the user names readers, they keep only those of their readers that the importer's member has.
"""

import asyncio
import io
from collections import defaultdict
from collections.abc import Iterable
from functools import partial
from typing import IO, Final, NamedTuple

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.delivery import Delivery
from twinledger.bulk.importing.designs.ownership import author_of
from twinledger.bulk.importing.findings import TWIN_REFUSED
from twinledger.bulk.importing.format_planner import Client
from twinledger.bulk.importing.lookups import as_complete_twin
from twinledger.bulk.importing.plan import Choices
from twinledger.bulk.records import PrivateEntry
from twinledger.client.content.opening import Opener
from twinledger.client.content.staging import Source, Stager, StagingOptions
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.reading.twin_lists import for_each
from twinledger.client.records.twins import Twin
from twinledger.core.inputs.fitting import Slot
from twinledger.core.ledger import canonical
from twinledger.core.ledger.content.header import CHUNK_BYTES, Header
from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.names import member_of, overlap
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.content.rights import holders_of

_IS_PUBLIC: Final = "a private value is a public property in the ledger"
_ERASED: Final = "a private value or file was erased in the ledger, and does not come back"
_UNREADABLE: Final = "the ledger has this private value or file, and you cannot read it"
_RETIRED: Final = "a retired twin takes no private value or file"
_DIFFERS: Final = "the ledger has another private value or file"
_TWO_VERSIONS: Final = "the import has two versions of a private value or file"


class PrivateWrite(NamedTuple):
    """A value or a file to store. Without readers, it keeps those that the ledger has."""

    entry: PrivateEntry
    readers: tuple[str, ...]


class ContentComparison:
    """Finds the private values and files that one import has to store."""

    def __init__(
        self,
        client: Client,
        comparison: Comparison,
        choices: Choices,
        timeout_seconds: float | None,
    ) -> None:
        self._comparison = comparison
        self._choices = choices
        self._timeout_seconds = timeout_seconds
        self._opener = Opener(client.session)
        self._stager = Stager(client.writer, self._opener)
        self._author = author_of(client)
        self._dropped_readers: set[str] = set()

    async def run(self) -> list[PrivateWrite]:
        """Returns the writes, and notes all else in the comparison."""
        comparison = self._comparison
        writes = []
        seen: dict[tuple[str, str], bytes] = {}
        for entry in comparison.staging.private_entries:
            hashes = await _hashes(entry)
            if (entry.twin, entry.path) not in seen:
                seen[entry.twin, entry.path] = hashes
                if write := await self._compare(entry, hashes):
                    comparison.new[_kind(entry)] += 1
                    writes.append(write)
            elif seen[entry.twin, entry.path] != hashes:
                self._refuse(entry, _TWO_VERSIONS)
        if readers := sorted({reader for write in writes for reader in write.readers}):
            comparison.notes.append(
                f"private values and files stay private, for {abbreviated_list(readers)}"
            )
        if dropped := sorted(self._dropped_readers):
            comparison.notes.append(
                f"they are not shared with their earlier readers {abbreviated_list(dropped)}"
            )
        return writes

    async def _compare(self, entry: PrivateEntry, hashes: bytes) -> PrivateWrite | None:
        comparison = self._comparison
        twin = as_complete_twin(comparison.existing.get(entry.twin))
        contents = twin.contents if twin else ()
        stored = next((content for content in contents if content.path == entry.path), None)
        if stored is not None and not await self._replaces(entry, hashes, stored):
            return None
        if obstacle := self._obstacle(entry, twin):
            self._refuse(entry, obstacle)
            return None
        return PrivateWrite(entry, () if stored else await self._readers(entry))

    async def _replaces(self, entry: PrivateEntry, hashes: bytes, stored: Content) -> bool:
        """Returns whether an entry is to replace the version that the ledger has."""
        if stored.erased:
            self._refuse(entry, _ERASED)
            return False
        (opened,) = await self._opener.records([stored], self._timeout_seconds, is_past=False)
        if opened.error is not None:
            self._refuse(entry, f"{_UNREADABLE} ({opened.error.code})")
            return False
        if Header.decode(opened.header).chunks == hashes:
            self._comparison.present[_kind(entry)] += 1
            return False
        return self._comparison.conflict(entry.position, _DIFFERS, _described(entry))

    def _obstacle(self, entry: PrivateEntry, twin: Twin | None) -> str:
        """Returns why an entry cannot be stored; empty if it can. It never quotes the value."""
        comparison = self._comparison
        if entry.twin not in comparison.models:
            return TWIN_REFUSED
        if comparison.is_retired(entry.twin):
            return _RETIRED
        public = (f"{stored.section}/{stored.path}" for stored in (twin.properties if twin else ()))
        if any(overlap(entry.path, public_path) for public_path in public):
            return _IS_PUBLIC
        if not is_file(entry.path) and (model := comparison.model_of(entry.twin)):
            section, _, path = entry.path.partition("/")
            try:
                model.fit(Slot(section), path, entry.value)
            except LedgerError as error:
                return f"a private value does not fit the twin's model ({error.code})"
        return ""

    async def _readers(self, entry: PrivateEntry) -> tuple[str, ...]:
        if self._choices.readers is not None:
            named = self._choices.readers or [f"member:{member_of(self._author)}"]
            return await self._stager.readers(named)
        own = member_of(self._author)
        kept = {reader for reader in entry.readers if holders_of([reader]) == {own}}
        self._dropped_readers.update(set(entry.readers) - kept)
        if not kept or f"member:{own}" in kept:
            return await self._stager.readers(kept | {f"member:{own}"})
        # The author must be a reader. Otherwise the whole member would be made one.
        return await self._stager.readers(kept | {f"identity:{self._author}"})

    def _refuse(self, entry: PrivateEntry, cause: str) -> None:
        self._comparison.refuse(entry.position, cause, _described(entry))


async def send_private_content(
    client: Client,
    writes: Iterable[PrivateWrite],
    choices: Choices,
    delivery: Delivery,
    timeout_seconds: float | None,
) -> None:
    """Stores values and files, for several twins at a time."""
    stager = Stager(client.writer, Opener(client.session))
    by_twin = defaultdict[str, list[PrivateWrite]](list)
    for write in writes:
        by_twin[write.entry.twin].append(write)

    async def send(twin_id: str) -> None:
        for entry, readers in by_twin[twin_id]:
            if delivery.leaves_out_twin(twin_id, entry.position):
                continue
            with _open(entry) as file:
                size = file.seek(0, io.SEEK_END)
                source = Source(entry.path, file, size, entry.media_type, entry.name)
                options = StagingOptions(readers, choices.copies, None, None, timeout_seconds)
                puts = await stager.stage(twin_id, [source], options)
            receipt = await client.writer.commit_all(puts, timeout_seconds)
            delivery.note_recorded(_kind(entry), 1, [receipt])

    await for_each(by_twin, send)


def _kind(entry: PrivateEntry) -> str:
    return "files" if is_file(entry.path) else "private_values"


def _described(entry: PrivateEntry) -> str:
    return f"{entry.path} of {twin_name(entry.twin)}"


def _open(entry: PrivateEntry) -> IO[bytes]:
    return entry.file.open("rb") if entry.file else io.BytesIO(canonical.encode(entry.value))


async def _hashes(entry: PrivateEntry) -> bytes:
    """Returns the hashes of an entry's chunks, as the header of a stored version has them."""

    def read() -> bytes:
        with _open(entry) as file:
            return Header.describe(iter(partial(file.read, CHUNK_BYTES), b"")).chunks

    return await asyncio.to_thread(read) if entry.file else read()
