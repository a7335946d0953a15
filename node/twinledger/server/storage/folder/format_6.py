"""The migration from format 5, whose chain has its short-lived records in LevelDB.

    g height u64                the keys of the records that the block made stale, as a list
    n height u64, TWIN, 0x00, hex digits   a page, under the height that wrote it
    o KEY 0x00 height u64       the value at KEY until the block of that height
    w height u64, part u32      a part of the records that the block changed
    x                           the oldest height of those: u64, and their size: u64

Stale pages and replaced values move to the journal `replaced`, the changed records to `changed`,
and the pages of the newest trees to keys without a height.
"""

import logging
import struct
from collections.abc import Iterator
from contextlib import closing
from itertools import count, islice
from pathlib import Path
from typing import Final

from twinledger.server.storage.chain.changed_records import numbered, segment_bytes
from twinledger.server.storage.chain.holes import first_missing_height
from twinledger.server.storage.chain.records import (
    APPLIED_KEY,
    OLDEST_KEY,
    PAGE_PREFIX,
    STATE_PREFIX,
    Change,
    after_prefix,
    decode_height,
    decode_list,
    encode_height,
)
from twinledger.server.storage.chain.store import CHANGED, REPLACED, open_database
from twinledger.server.storage.disk.database import Database
from twinledger.server.storage.disk.failure import REBUILD_CHAIN, StorageFailure, damaged
from twinledger.server.storage.disk.journal import Journal
from twinledger.server.storage.disk.room import free_bytes
from twinledger.server.storage.folder.draft import Draft
from twinledger.system.files import paths
from twinledger.system.files.migration import Progress

_STALE, _PAGE, _REPLACED, _CHANGED, _KEPT = b"g", b"n", b"o", b"w", b"x"
_HEIGHT_BYTES: Final = 8
_BATCH_RECORDS: Final = 4_096

logger = logging.getLogger(__name__)


def move_short_lived_records(draft: Draft, progress: Progress) -> None:
    """Migrates the chain, unless it is missing or has a hole: then the node rebuilds it."""
    path = draft.edit("chain")
    if not paths.exists(path):
        return
    with closing(open_database(path)) as chain:
        record = chain.get(APPLIED_KEY)
        if record is None or first_missing_height(chain, decode_height(record)) is not None:
            return
        applied = decode_height(record)
        _require_room(draft.original)
        logger.info("migration step 1 of 3: moving the records of recent blocks")
        _move_replaced(chain, path / REPLACED, applied)
        _move_changed(chain, path / CHANGED, applied)
        logger.info("migration step 2 of 3: moving the pages of the trees")
        _move_pages(chain, applied, progress)
        logger.info("migration step 3 of 3: freeing their space")
        for prefix in (_STALE, _REPLACED, _CHANGED, _KEPT):
            keys = (key for key, _ in chain.scan(prefix, after_prefix(prefix)))
            while batch := list(islice(keys, _BATCH_RECORDS)):
                chain.write([(key, None) for key in batch], sync=False)
        for first, last in ((_STALE, _STALE), (_PAGE, _REPLACED), (_CHANGED, _KEPT)):
            chain.reclaim(first, after_prefix(last))
        chain.write([], sync=True)  # raises if a compaction has failed


def _require_room(folder: Path) -> None:
    """Refuses to begin without room for a second chain: each restart would fill the disk again."""
    needed = sum(path.stat().st_size for path in (folder / "chain").iterdir())
    if (free := free_bytes(folder)) < needed:
        raise StorageFailure(
            f"Migrating {folder} needs {(needed >> 20) + 1:,} MiB of free space, and its disk has "
            f"{free >> 20:,}. Nothing was changed.",
            full=True,
        )


def _move_replaced(chain: Database, folder: Path, applied: int) -> None:
    """Writes the journal, and deletes the stale pages."""
    first = decode_height(chain.get(OLDEST_KEY) or b"") + 1
    with closing(Journal(folder, first)) as journal:
        for height in range(first, applied + 1):
            stale = decode_list(_stored(chain, _STALE + encode_height(height), height))
            journal.append(height, dict(_replaced(chain, key, height) for key in stale))
            chain.write([(key, None) for key in stale if key.startswith(_PAGE)], sync=False)


def _replaced(chain: Database, key: bytes, height: int) -> tuple[bytes, bytes]:
    value = _stored(chain, key, height)
    if key.startswith(_PAGE):
        return PAGE_PREFIX + key[1:], value
    return STATE_PREFIX + key[1 : -1 - _HEIGHT_BYTES], value


def _stored(chain: Database, key: bytes, height: int) -> bytes:
    value = chain.get(key)
    if value is None:
        raise damaged(f"A record that height {height} made stale is missing", REBUILD_CHAIN)
    return value


def _move_changed(chain: Database, folder: Path, applied: int) -> None:
    kept = chain.get(_KEPT)
    if kept is None:
        return
    first = decode_height(kept[:_HEIGHT_BYTES])
    size_bytes = decode_height(kept[_HEIGHT_BYTES:])
    with closing(Journal(folder, first, segment_bytes(max(size_bytes, 1 << 20)))) as journal:
        for height in range(first, applied + 1):
            journal.append(height, numbered(_parts(chain, height)))


def _parts(chain: Database, height: int) -> Iterator[bytes]:
    for number in count():
        part = chain.get(_CHANGED + struct.pack(">QI", height, number))
        if part is None:
            return
        yield part


def _move_pages(chain: Database, applied: int, progress: Progress) -> None:
    pages = chain.scan(_PAGE, after_prefix(_PAGE))
    while batch := list(islice(pages, _BATCH_RECORDS)):
        changes = list[Change]()
        for key, page in batch:
            height = key[1 : 1 + _HEIGHT_BYTES]
            path = key[1 + _HEIGHT_BYTES :]
            changes += [(key, None), (PAGE_PREFIX + path, height + page)]
        chain.write(changes, sync=False)
        progress(decode_height(height), applied)
