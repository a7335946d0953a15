"""The records that the newest blocks changed, kept for mirrors within a budget of bytes.

They are the journal `changed/`. A block's records are in parts of bounded size and already in their
wire format: the key is the part's number, and the value a ChangedRecords message. A block that
changed nothing has one empty part, so a missing first part always means that the block's records
are not kept.

Nothing else in a node reads them, and snapshots leave them out (docs/design/mirror.md).
"""

from collections.abc import Iterable, Mapping
from typing import Final

from google.protobuf.message import DecodeError

from twinledger.core.ledger.wire import encode_records
from twinledger.server.storage.disk.failure import REBUILD_CHAIN, damaged
from twinledger.server.storage.disk.journal import SEGMENT_BYTES, JournalReader
from twinledger.server.storage.disk.segment import Records
from twinledger.v1.mirror_service_pb2 import ChangedRecords

KEPT_CHANGES_BYTES: Final = 256 << 20
"""The default budget."""
PART_BYTES: Final = 256 << 10
"""A part ends with the record that brings its keys and values to this size."""
_SEGMENTS_MIN: Final = 8


def segment_bytes(budget_bytes: int) -> int:
    """Returns a size of segments at which dropping one still leaves most of a budget in use."""
    return min(SEGMENT_BYTES, budget_bytes // _SEGMENTS_MIN)


def read_part(changed: JournalReader, height: int, number: int) -> ChangedRecords | None:
    """Returns one part of a block's changed records, or None if there is no such part.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    record = changed.first_value(b"%d" % number, range(height, height + 1))
    try:
        return None if record is None else ChangedRecords.FromString(record)
    except DecodeError as error:
        detail = f"The records that block {height} changed are not readable"
        raise damaged(detail, REBUILD_CHAIN) from error


def numbered(parts: Iterable[bytes]) -> Records:
    """Returns the journal's records for the parts of a block."""
    return {b"%d" % number: part for number, part in enumerate(parts)}


def encoded_parts(writes: Mapping[bytes, bytes | None]) -> list[bytes]:
    """Returns at least one part."""
    return encode_records(dict(writes), PART_BYTES)
