"""What a snapshot carries of a chain: records as they stand in it, of five kinds, in their order.

All else in a chain follows from them and is made again by whoever installs it: the trees, the
positions of transactions, the updates of each twin, and who points to a twin.

Consortiums, headers and updates are in the order of their blocks and never change. So all of their
chunks but the last are the same in every later snapshot, which takes them over. Only the state and
the receipts are written anew.
"""

from bisect import bisect_left
from collections.abc import Iterator
from typing import Final

from twinledger.consortium.configuration import load_configuration
from twinledger.consortium.members import Consortium
from twinledger.ledger.errors import invariant
from twinledger.ledger.limits import RANGES
from twinledger.storage.chain.reader import ChainReader
from twinledger.storage.chain.records import (
    after_prefix,
    block_updates_key,
    consortium_key,
    decode_height,
    header_key,
    receipts_key,
)
from twinledger.storage.log.records import Position
from twinledger.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.storage.snapshots.format import CHUNK_BYTES, Manifest

CONSORTIUMS: Final = b"c"
HEADERS: Final = b"h"
RECEIPTS: Final = b"r"
STATE: Final = b"s"
UPDATES: Final = b"v"
KINDS: Final = frozenset({CONSORTIUMS, HEADERS, RECEIPTS, STATE, UPDATES})
_GROWING: Final = frozenset({CONSORTIUMS, HEADERS, UPDATES})
"""Kinds whose records never change, and to which more are only added behind the last."""
_TAKEN_OVER_BYTES: Final = 1024
"""What it costs to take a chunk over: its hash in the manifest, and another name for its file."""


def _ranges(window: range) -> Iterator[tuple[bytes, bytes]]:
    """Yield from which key to which a snapshot carries the records of each kind.

    `window` is the blocks whose receipts it carries; it ends at the snapshot's height.
    """
    yield consortium_key(0), consortium_key(window.stop)
    yield header_key(0), header_key(window.stop)
    yield receipts_key(window.start), receipts_key(window.stop)
    yield STATE, after_prefix(STATE)
    yield block_updates_key(0), block_updates_key(window.stop)


def renewed_bytes(manifest: Manifest) -> int:
    """Return about how many bytes the next snapshot writes besides what is new."""
    renewed = sum(bytes([kind]) not in _GROWING for kind in manifest.kinds)
    return renewed * CHUNK_BYTES + len(manifest.kinds) * _TAKEN_OVER_BYTES


def remembered(chain: ChainReader, height: int) -> range:
    """Return the blocks up to a height whose transactions' ids must be remembered after it.

    A transaction expires at most `max_lifetime_us` after the time of its block, as that limit was
    for this block: as its parent left it. A limit that is raised brings nothing back that others
    have forgotten by then, and what it was lowered from holds for the blocks before.
    """
    now_us = chain.header(height).time_us
    first = _first_since(chain, range(height), now_us - RANGES["max_lifetime_us"][1])
    for last, lifetime_us in _lifetimes(chain, max(0, first - 1), height):
        if last == height or chain.header(last).time_us >= now_us - lifetime_us:
            first = _first_since(chain, range(first, last), now_us - lifetime_us)
            break
        first = last + 1
    return range(first, height + 1)


def _lifetimes(chain: ChainReader, before: int, height: int) -> Iterator[tuple[int, int]]:
    """Yield up to which block each limit was in force, from the one that a block left on."""
    lifetime_us = _lifetime_us(chain.consortium_at(before))
    for key, leaf in chain.view.scan(consortium_key(before + 1), consortium_key(height)):
        following_us = _lifetime_us(leaf)
        if following_us != lifetime_us:
            yield decode_height(key[1:]), lifetime_us
            lifetime_us = following_us
    yield height, lifetime_us


def _lifetime_us(leaf: bytes) -> int:
    return Consortium.decode(leaf).limits.max_lifetime_us


def _first_since(chain: ChainReader, blocks: range, since_us: int) -> int:
    """Return the first of these blocks that is not older, or the one after them."""
    return blocks.start + bisect_left(  # block times never fall
        blocks, since_us, key=lambda height: chain.header(height).time_us
    )


def take_snapshot(
    folder: SnapshotFolder, chain: ChainReader, chain_id: bytes, place: Position
) -> SnapshotFiles:
    """Take a snapshot of a chain that is held fast at one height.

    Args:
        folder: Where it is kept.
        chain: The chain, pinned.
        chain_id: Its id.
        place: Of the log entry of its newest block.

    Raises:
        LedgerError: DISK_LOW.
        StorageFailure: the disk refused.
    """
    height = place.index
    invariant(chain.applied_height == height, "a snapshot is of the height it says")
    manifest = Manifest(
        chain_id,
        height,
        place.term,
        place.hash,
        chain.header(height).hash(),
        load_configuration(chain).encode(),
        b"",
        (),
    )
    earlier = _earlier(folder, chain)
    making = folder.making()
    for start, stop in _ranges(remembered(chain, height)):
        following = making.take_over(earlier, start[:1]) if start[:1] in _GROWING else None
        making.write(chain.view.scan(following or start, stop))
    return making.finish(manifest)


def _earlier(folder: SnapshotFolder, chain: ChainReader) -> SnapshotFiles | None:
    """Return the newest snapshot, if it is of this chain's history."""
    newest = folder.newest()
    if newest is None or newest.manifest.height > (chain.applied_height or 0):
        return None
    header = chain.header(newest.manifest.height)
    return newest if header.hash() == newest.manifest.header_hash else None
