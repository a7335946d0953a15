"""The records that the newest blocks changed, kept for mirrors within a budget of bytes.

A block's records are stored in the batch that applies it, in parts of bounded size and already in
their wire format. A block that changed nothing has one empty part, so a missing first part always
means that the block's records are not kept. The kept blocks are consecutive and end at the newest.

Nothing else in a node reads them, and snapshots leave them out (docs/design/mirror.md).
"""

import struct
from collections.abc import Iterator, Mapping
from itertools import count
from typing import Final, NamedTuple

from google.protobuf.message import DecodeError

from twinledger.storage.chain.records import KEPT_CHANGES_KEY, Change, changed_records_key
from twinledger.storage.disk.database import View
from twinledger.storage.disk.failure import REBUILD_CHAIN, damaged
from twinledger.v1.mirror_service_pb2 import ChangedRecords

KEPT_CHANGES_BYTES: Final = 256 << 20
"""The default budget."""
PART_BYTES: Final = 256 << 10
"""A part ends with the record that brings its keys and values to this size."""
_PART_OVERHEAD_BYTES: Final = 64
"""Counted for each part besides its content, so that the budget also bounds empty blocks."""
_CATCH_UP_BYTES: Final = 64 << 10
"""A block stops dropping old ones when it has freed twice its own size, and this much more."""
_KEPT: Final = struct.Struct(">QQ")


class Kept(NamedTuple):
    """The oldest block whose changed records are kept, and the bytes of all that are kept."""

    oldest: int
    size_bytes: int


def read_kept(view: View) -> Kept | None:
    """Returns the extent of the kept records, or None if there are none.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    record = view.get(KEPT_CHANGES_KEY)
    try:
        return None if record is None else Kept(*_KEPT.unpack(record))
    except struct.error as error:
        raise damaged("The extent of the changed records is not readable", REBUILD_CHAIN) from error


def read_part(view: View, height: int, number: int) -> ChangedRecords | None:
    """Returns one part of a block's changed records, or None if there is no such part.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    record = view.get(changed_records_key(height, number))
    try:
        return None if record is None else ChangedRecords.FromString(record)
    except DecodeError as error:
        detail = f"The records that block {height} changed are not readable"
        raise damaged(detail, REBUILD_CHAIN) from error


def keeping_changes(
    view: View, height: int, writes: Mapping[bytes, bytes | None], budget_bytes: int
) -> Iterator[Change]:
    """Yields the changes that keep the next block's writes and drop the oldest beyond the budget.

    A lowered budget is reached over many blocks, so that the work for each stays bounded.
    """
    kept = read_kept(view)
    if kept is None and not budget_bytes:
        return
    oldest, kept_bytes = kept or Kept(height, 0)
    parts = list(_encoded_parts(writes))
    own_bytes = sum(map(_size, parts))
    kept_bytes += own_bytes
    target_bytes = max(budget_bytes, kept_bytes - 2 * own_bytes - _CATCH_UP_BYTES)
    while kept_bytes > target_bytes and oldest < height:
        for key, part in _stored_parts(view, oldest):
            kept_bytes -= _size(part)
            yield key, None
        oldest += 1
    if oldest == height and own_bytes > budget_bytes:
        yield KEPT_CHANGES_KEY, None
        return
    for number, part in enumerate(parts):
        yield changed_records_key(height, number), part
    yield KEPT_CHANGES_KEY, _KEPT.pack(oldest, kept_bytes)


def _encoded_parts(writes: Mapping[bytes, bytes | None]) -> Iterator[bytes]:
    """Yields at least one part."""
    part, size = ChangedRecords(), 0
    for key, value in writes.items():
        if size >= PART_BYTES:
            yield part.SerializeToString()
            part, size = ChangedRecords(), 0
        part.records.add(key=key, value=value)
        size += len(key) + len(value or b"")
    yield part.SerializeToString()


def _stored_parts(view: View, height: int) -> Iterator[tuple[bytes, bytes]]:
    # Not a scan: it would step over every dropped part that LevelDB has not compacted yet.
    for number in count():
        key = changed_records_key(height, number)
        part = view.get(key)
        if part is None:
            return
        yield key, part


def _size(part: bytes) -> int:
    return len(part) + _PART_OVERHEAD_BYTES
