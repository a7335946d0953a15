"""The content of a snapshot: five kinds of the chain's records, unchanged and in key order.

The rest of a chain is derived from them and rebuilt at installation: the trees, the locations of
transactions, the updates by twin, the indexes and the tallies.

Consortiums, headers and updates are in block order and never change. So all their chunks except the
last are identical in every later snapshot, which reuses them. Only the state and the receipts are
written again.
"""

from bisect import bisect_left
from collections.abc import Iterator
from typing import Final

from twinledger.core.consortium.configuration import load_configuration
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger.errors import invariant
from twinledger.core.ledger.limits import RANGES
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.records import (
    after_prefix,
    block_updates_key,
    consortium_key,
    decode_height,
    header_key,
    receipts_key,
)
from twinledger.server.storage.log.records import Position
from twinledger.server.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.server.storage.snapshots.format import (
    CHUNK_BYTES,
    FORMAT,
    FORMAT_OF_PROTOCOL_3,
    Manifest,
)

CONSORTIUMS: Final = b"c"
HEADERS: Final = b"h"
RECEIPTS: Final = b"r"
STATE: Final = b"s"
UPDATES: Final = b"v"
KINDS: Final = frozenset({CONSORTIUMS, HEADERS, RECEIPTS, STATE, UPDATES})
_APPEND_ONLY: Final = frozenset({CONSORTIUMS, HEADERS, UPDATES})
"""Kinds whose records never change and are only appended."""
_REUSE_BYTES: Final = 1024
"""The cost of reusing a chunk: its hash in the manifest, and a link to its file."""


def _ranges(window: range) -> Iterator[tuple[bytes, bytes]]:
    """Yields the key range that a snapshot carries of each kind.

    `window` is the blocks whose receipts it carries; it ends at the snapshot's height.
    """
    yield consortium_key(0), consortium_key(window.stop)
    yield header_key(0), header_key(window.stop)
    yield receipts_key(window.start), receipts_key(window.stop)
    yield STATE, after_prefix(STATE)
    yield block_updates_key(0), block_updates_key(window.stop)


def renewed_bytes(manifest: Manifest) -> int:
    """Estimates the bytes that the next snapshot writes besides the new data."""
    renewed = len(manifest.kinds) - sum(map(manifest.kinds.count, _APPEND_ONLY))
    return renewed * CHUNK_BYTES + len(manifest.kinds) * _REUSE_BYTES


def remembered_blocks(chain: ChainReader, height: int) -> range:
    """Returns the blocks up to a height whose transaction ids must still be remembered after it.

    A transaction expires at most `max_lifetime_us` after the time of its block, by the limit that
    the block's parent left. So raising the limit does not bring back ids that other nodes have
    forgotten, and lowering it leaves the higher limit in force for earlier blocks.
    """
    now_us = chain.header(height).time_us
    first = _first_since(chain, range(height), now_us - RANGES["max_lifetime_us"][1])
    for last, lifetime_us in _lifetimes(chain, max(0, first - 1), height):
        if last == height or chain.header(last).time_us >= now_us - lifetime_us:
            first = _first_since(chain, range(first, last), now_us - lifetime_us)
            break
        first = last + 1
    return range(first, height + 1)


def _lifetimes(chain: ChainReader, start: int, height: int) -> Iterator[tuple[int, int]]:
    """Yields each lifetime limit after block `start`, with the last block that it applied to."""
    lifetime_us = _lifetime_us(chain.consortium_at(start))
    for key, leaf in chain.view.scan(consortium_key(start + 1), consortium_key(height)):
        following_us = _lifetime_us(leaf)
        if following_us != lifetime_us:
            yield decode_height(key[1:]), lifetime_us
            lifetime_us = following_us
    yield height, lifetime_us


def _lifetime_us(leaf: bytes) -> int:
    return Consortium.decode(leaf).limits.max_lifetime_us


def _first_since(chain: ChainReader, blocks: range, since_us: int) -> int:
    """Returns the first of these blocks that is not older than a time, or the one after them."""
    return blocks.start + bisect_left(  # block times never decrease
        blocks, since_us, key=lambda height: chain.header(height).time_us
    )


def take_snapshot(
    folder: SnapshotFolder, chain: ChainReader, chain_id: bytes, position: Position
) -> SnapshotFiles:
    """Takes a snapshot of a chain that is pinned at one height.

    Args:
        folder: The folder to store it in.
        chain: The pinned chain.
        chain_id: The chain's id.
        position: The log position of its newest block.

    Raises:
        LedgerError: DISK_LOW.
        StorageFailure: the disk failed or is full.
    """
    height = position.index
    invariant(chain.applied_height == height, "a snapshot must match its declared height")
    manifest = Manifest(
        chain_id=chain_id,
        height=height,
        term=position.term,
        entry_hash=position.hash,
        header_hash=chain.header(height).hash(),
        configuration=load_configuration(chain).encode(),
        kinds=b"",
        chunks=(),
        format=FORMAT_OF_PROTOCOL_3 if load_protocol(chain).reads_as_2 else FORMAT,
    )
    earlier = _earlier(folder, chain)
    writer = folder.start_writing()
    for start, stop in _ranges(remembered_blocks(chain, height)):
        following = writer.reuse(earlier, start[:1]) if start[:1] in _APPEND_ONLY else None
        writer.write(chain.view.scan(following or start, stop))
    return writer.finish(manifest)


def _earlier(folder: SnapshotFolder, chain: ChainReader) -> SnapshotFiles | None:
    """Returns the newest snapshot, if it belongs to this chain's history."""
    newest = folder.newest()
    if newest is None or newest.manifest.height > (chain.applied_height or 0):
        return None
    header = chain.header(newest.manifest.height)
    return newest if header.hash() == newest.manifest.header_hash else None
