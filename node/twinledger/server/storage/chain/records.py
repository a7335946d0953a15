"""The layout of the chain's records in LevelDB. Big endian; a key's first byte is its kind.

a                           applied height: u64
b                           the oldest height whose receipts are kept: u64, nothing for 0
c height u64                the consortium's leaf after a block that changed it
e                           not before the expiry of any executed transaction: u64 (``id_filter``)
h height u64                header: its 185 bytes
k KEY                       the count of ``twins.tallies`` at KEY: unsigned, nothing for 0
r height u64                receipts: for each one its length u32 and its bytes; last, in the same
                            form, the refusals, which no hash covers
s KEY                       agreed state: the canonical value at KEY
t transaction id 32         where its id was consumed: height u64, index u32
u TWIN 0x00 version u64     the update to that version: height u64, transaction u32, operation u32,
                            the id of the transaction or of a rule's effect 32: with it a history is
                            proven without its blocks
v height u64                the same updates by their block, for snapshots: for each one its length
                            u32, version u64, transaction u32, operation u32, that id 32,
                            TWIN; nothing for a block without any

The indexes of ``twins.state_kinds``, each under its own tag, with empty values:

i TARGET / NAME / SOURCE    the relationships that point to a twin

The Merkle trees:

m level u8, number u64      history tree: the hash of a complete subtree
p                           the oldest height whose state may be proven: u64
q TWIN, 0x00, hex digits    the newest page at a path of the state tree (without TWIN) or of a
                            twin's tree: the height that wrote it u64, and the page

Short-lived records are not in LevelDB, but in two journals in its folder. ``changed_records``
describes `changed/`. In `replaced/` each block has the records that it overwrote or deleted:

q height u64, TWIN, 0x00, hex digits   the page that the block of that height had written
s KEY                       the value at KEY of the agreed state
"""

import struct
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.errors import Code, invariant
from twinledger.core.ledger.receipt import encode_refusals
from twinledger.core.ledger.trees.history_tree import SubtreeId
from twinledger.core.ledger.trees.state_tree_page import HEIGHT_SIZE, Page, PageKey, encode_page
from twinledger.core.proofs.building.sources import (
    Location,
    UpdateLocation,
)
from twinledger.core.twins.state_kinds import StateIndex, kind_of
from twinledger.server.storage.disk.failure import REBUILD_CHAIN, damaged

APPLIED_KEY: Final = b"a"
RECEIPTS_FROM_KEY: Final = b"b"
EXPIRY_KEY: Final = b"e"
OLDEST_KEY: Final = b"p"
PAGE_PREFIX: Final = b"q"
STATE_PREFIX: Final = b"s"
_OWN_TAGS: Final = b"abcehkmpqrstuv"

_HEIGHT: Final = struct.Struct(">Q")
_NUMBERED: Final = struct.Struct(">cQ")
_LOCATION: Final = struct.Struct(">QI")
_UPDATE: Final = struct.Struct(">QII32s")
"""The first field is the height in a twin's record, and the version in a block's."""
_POSITION: Final = struct.Struct(">II32s")
"""An update without its first field."""
_LENGTH: Final = struct.Struct(">I")
_SUBTREE: Final = struct.Struct(">cBQ")

Change = tuple[bytes, bytes | None]


def header_key(height: int) -> bytes:
    """Returns the key of a header."""
    return _NUMBERED.pack(b"h", height)


def consortium_key(height: int) -> bytes:
    """Returns the key of the consortium's leaf after a block that changed it."""
    return _NUMBERED.pack(b"c", height)


def receipts_key(height: int) -> bytes:
    """Returns the key of a block's receipts."""
    return _NUMBERED.pack(b"r", height)


def transaction_key(transaction_id: bytes) -> bytes:
    """Returns the key of a transaction's location."""
    return b"t" + transaction_id


def index_key(index: StateIndex, key: bytes) -> bytes:
    """Returns the key under which the database keeps a key of an index."""
    invariant(index.tag not in _OWN_TAGS, "an index has the tag of other records of the chain")
    return index.tag + key


def index_changes(key: bytes, previous: bytes | None, value: bytes | None) -> list[Change]:
    """Returns the changes to all indexes when a record of the state changes; None is no record.

    Raises:
        LedgerError: INTERNAL, if the key is of no known state kind.
    """
    changes: list[Change] = []
    for index in kind_of(key, Code.INTERNAL).indexes:
        # A batch is written in order, so a key that both values have stays.
        for record, entry in ((previous, None), (value, b"")):
            if record is not None:
                changes += [
                    (index_key(index, record_key), entry) for record_key in index.keys(key, record)
                ]
    return changes


def tally_key(key: bytes) -> bytes:
    """Returns the key of a tally."""
    return b"k" + key


def tally_changes(tallies: Mapping[bytes, int]) -> Iterator[Change]:
    """Yields the records of tallies."""
    for key, count in tallies.items():
        yield tally_key(key), count.to_bytes((count.bit_length() + 7) // 8) if count else None


def updates_prefix(twin_id: str) -> bytes:
    """Returns the key prefix of a twin's updates. No id contains a zero byte."""
    return f"u{twin_id}\0".encode()


def update_key(twin_id: str, version: int) -> bytes:
    """Returns the key of one update of a twin."""
    return updates_prefix(twin_id) + _HEIGHT.pack(version)


def block_updates_key(height: int) -> bytes:
    """Returns the key of all updates that a block made."""
    return _NUMBERED.pack(b"v", height)


def after_prefix(prefix: bytes) -> bytes:
    """Returns the least key above all keys with a prefix, whose first byte must be ASCII."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1])


def changes_of(execution: Execution) -> list[Change]:
    """Returns the records that follow from a block alone: all but those of trees and indexes."""
    height, writes = execution.header.height, execution.writes
    refusals = encode_refusals(execution.refusals)
    changes: list[Change] = [
        (APPLIED_KEY, _HEIGHT.pack(height)),
        (header_key(height), execution.header_bytes),
        (receipts_key(height), encode_list([*execution.receipts, refusals])),
    ]
    changes += [(STATE_PREFIX + key, value) for key, value in writes.items()]
    if CONSORTIUM_KEY in writes:
        changes.append((consortium_key(height), writes[CONSORTIUM_KEY]))
    changes += tally_changes(execution.tallies)
    ids = {consumed.transaction_index: consumed.transaction_id for consumed in execution.consumed}
    changes += [(transaction_key(ids[index]), _LOCATION.pack(height, index)) for index in ids]
    listed: list[bytes] = []
    at_height = _HEIGHT.pack(height)
    for twin_id, version, index, operation_index, effect_id in execution.updates:
        twin = twin_id.encode()
        number = _HEIGHT.pack(version)
        position = _POSITION.pack(index, operation_index, effect_id or ids[index])
        changes.append((b"u" + twin + b"\0" + number, at_height + position))  # its `update_key`
        listed.append(number + position + twin)
    if listed:
        changes.append((block_updates_key(height), encode_list(listed)))
    return changes


def update_change(twin_id: str, location: UpdateLocation) -> Change:
    """Returns the record of an update under its twin."""
    version, *rest = location
    return update_key(twin_id, version), _UPDATE.pack(*rest)


def encode_list(items: Iterable[bytes]) -> bytes:
    """Returns byte strings as one record."""
    return b"".join([_LENGTH.pack(len(item)) + item for item in items])


def decode_list(record: bytes) -> tuple[bytes, ...]:
    """Returns the items of a record. Damage yields wrong items, which their root reveals."""
    items = list[bytes]()
    start = 0
    while start + _LENGTH.size <= len(record):
        (length,) = _LENGTH.unpack_from(record, start)
        start += _LENGTH.size
        items.append(record[start : start + length])
        start += length
    return tuple(items)


def decode_receipts(record: bytes) -> tuple[tuple[bytes, ...], bytes]:
    """Splits a record into a block's receipts and its encoded refusals."""
    *receipts, refusals = decode_list(record) or (b"",)
    return tuple(receipts), refusals


def encode_height(height: int) -> bytes:
    """Returns a height as a record."""
    return _HEIGHT.pack(height)


def decode_height(record: bytes) -> int:
    """Returns the height of a record.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    return _unpacked(_HEIGHT, record)[0]


def encode_location(location: Location) -> bytes:
    """Returns a transaction's location as a record."""
    return _LOCATION.pack(*location)


def decode_location(record: bytes) -> Location:
    """Returns the location of a record.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    return Location(*_unpacked(_LOCATION, record))


def decode_update(key: bytes, record: bytes) -> UpdateLocation:
    """Decodes the location of an update.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    (version,) = _unpacked(_HEIGHT, key[-_HEIGHT.size :])
    try:
        height, index, operation, transaction_id = _UPDATE.unpack(record)
    except struct.error as error:
        raise damaged("The location of an update is not readable", REBUILD_CHAIN) from error
    return UpdateLocation(version, height, index, operation, transaction_id)


def encode_block_updates(updates: Iterable[tuple[str, UpdateLocation]]) -> bytes:
    """Returns the updates of one block as a record."""
    return encode_list(
        _UPDATE.pack(version, *rest) + twin_id.encode() for twin_id, (version, _, *rest) in updates
    )


def decode_block_updates(height: int, record: bytes) -> list[tuple[str, UpdateLocation]]:
    """Returns the updates of a block, each with its twin.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    updates = list[tuple[str, UpdateLocation]]()
    try:
        for item in decode_list(record):
            version, *rest = _UPDATE.unpack_from(item)
            updates.append((item[_UPDATE.size :].decode(), UpdateLocation(version, height, *rest)))
    except (struct.error, UnicodeDecodeError) as error:
        raise damaged("The updates of a block are not readable", REBUILD_CHAIN) from error
    return updates


def _unpacked(layout: struct.Struct, record: bytes) -> tuple[int, ...]:
    try:
        return layout.unpack(record)
    except struct.error as error:
        raise damaged("A record of the chain is not readable", REBUILD_CHAIN) from error


def history_key(subtree: SubtreeId) -> bytes:
    """Returns the key of a complete subtree of the history tree."""
    return _SUBTREE.pack(b"m", subtree.level, subtree.number)


def newest_page_key(key: PageKey) -> bytes:
    """Returns the key of the newest page at the same path as a page."""
    return PAGE_PREFIX + key[HEIGHT_SIZE:]


def page_changes(pages: Mapping[PageKey, Page], stale: Iterable[PageKey] = ()) -> list[Change]:
    """Returns the changes that store new pages, and delete the stale ones that none replaces."""
    changes: dict[bytes, bytes | None] = {PAGE_PREFIX + key[HEIGHT_SIZE:]: None for key in stale}
    for key, page in pages.items():
        changes[PAGE_PREFIX + key[HEIGHT_SIZE:]] = key[:HEIGHT_SIZE] + encode_page(page)
    return list(changes.items())
