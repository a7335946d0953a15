"""Writes, alters and installs the files of a snapshot."""

from collections.abc import Callable, Iterable
from pathlib import Path

from scripts.benchmark.chain import Chain
from twinledger.server.storage.chain.reader import NoBodies
from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.server.storage.snapshots.format import CHUNK_BYTES, Manifest, Pair
from twinledger.server.storage.snapshots.install import install_chain

Records = dict[bytes, bytes]
MANIFEST = Manifest(bytes(32), 1, 1, bytes(32), bytes(32), b"", b"", ())
PAIRS = [(b"h%03d" % n, bytes([n]) * (CHUNK_BYTES // 2)) for n in range(6)]


def installed(path: Path, files: SnapshotFiles, grown: Chain) -> ChainStore:
    install_chain(path, files, grown.stores.chain.header_bytes(0), NoBodies(), check_room=None)
    return ChainStore.open(path, grown.stores.log)


def written(folder: SnapshotFolder, pairs: Iterable[Pair], manifest: Manifest) -> SnapshotFiles:
    """Writes a snapshot of arbitrary records."""
    making = folder.start_writing()
    making.write(pairs)
    return making.finish(manifest)


def remade(taken: SnapshotFiles, folder: Path, change: Callable[[Records], None]) -> SnapshotFiles:
    """Returns the snapshot as a liar would remake it, with changed records and matching hashes."""
    records = dict(taken.pairs())
    change(records)
    return written(SnapshotFolder(folder / "snapshots"), sorted(records.items()), taken.manifest)


def flip(key: bytes, offset: int = -1) -> Callable[[Records], None]:
    def change(records: Records) -> None:
        value = bytearray(records[key])
        value[offset] ^= 1
        records[key] = bytes(value)

    return change
