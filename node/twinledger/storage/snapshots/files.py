"""Snapshots on the disk: a folder each, of a manifest and its chunks, whole or being gathered.

    snapshots/HEIGHT-ID/manifest, 00000000, 00000001, ...   whole, synced; a chunk that several
                                                            snapshots have is one file
    snapshots/HEIGHT-ID/certificates                        once its height is certified
    snapshots/HEIGHT-ID/damaged                             once a chunk of it was found to be
    snapshots/incoming/ID/...                               being fetched: what is there is right
    snapshots/making/...                                    being taken: worth nothing after a crash

They are served from here and not from LevelDB: whoever fetches one, however slowly, holds nothing
back that LevelDB wants to delete.
"""

import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from twinledger.files.durable import sync_directory
from twinledger.ledger.errors import Code, LedgerError
from twinledger.storage.disk.durable_file import share_file, write_durably
from twinledger.storage.disk.failure import os_failure
from twinledger.storage.snapshots.format import (
    Manifest,
    Pair,
    chunk_hash,
    decode_chunk,
    encode_chunks,
    kind_of,
    manifest_id,
    read_chunks,
    snapshot_invalid,
)
from twinledger.storage.snapshots.set_certificates import read_certificates

KEPT: Final = 2
"""Whole snapshots: the newest, and the one before it, which somebody may still be fetching."""
_MANIFEST: Final = "manifest"
_DAMAGED: Final = "damaged"
_DIGITS: Final = 8
_BLOCK_BYTES: Final = 4096
"""What the disk gives to a file at a time."""


@dataclass(frozen=True, slots=True)
class SnapshotFiles:
    """One snapshot, whole or not."""

    path: Path
    manifest: Manifest

    @classmethod
    def open(cls, path: Path) -> "SnapshotFiles":
        """Open a snapshot's folder.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
            StorageFailure: the disk refused.
        """
        return cls(path, Manifest.decode(_read(path / _MANIFEST)))

    @property
    def manifest_bytes(self) -> bytes:
        """The manifest as it was hashed."""
        return self.manifest.encode()

    def chunk(self, number: int) -> bytes:
        """Return a chunk.

        Raises:
            LedgerError: SNAPSHOT_INVALID, when it is not there or not what the manifest says.
            StorageFailure: the disk refused.
        """
        chunk = _read(self.path / _name(number))
        if chunk_hash(chunk) != self.manifest.chunks[number]:
            raise snapshot_invalid(f"chunk {number} of height {self.manifest.height} is another")
        return chunk

    def pairs(self) -> Iterator[Pair]:
        """Yield every record, in order, one chunk in memory at a time.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
            StorageFailure: the disk refused.
        """
        return read_chunks(self.chunk(number) for number in range(len(self.manifest.chunks)))

    def served_chunk(self, number: int) -> bytes:
        """Return a chunk to send it; one that is damaged is removed, and the snapshot marked.

        The next snapshot, which is due at once then, writes it anew and does not take it over.

        Raises:
            LedgerError: SNAPSHOT_GONE.
            StorageFailure: the disk refused.
        """
        try:
            return self.chunk(number)
        except LedgerError as error:
            (self.path / _name(number)).unlink(missing_ok=True)
            with suppress(FileNotFoundError):  # all of it went while it was being sent
                (self.path / _DAMAGED).touch()
            raise LedgerError(Code.SNAPSHOT_GONE, error.detail) from error

    # While it is being fetched.

    def has(self, number: int) -> bool:
        """Whether a chunk is there."""
        return (self.path / _name(number)).exists()

    @property
    def missing(self) -> tuple[int, ...]:
        """The chunks that are not there, ascending."""
        return tuple([n for n in range(len(self.manifest.chunks)) if not self.has(n)])

    @property
    def size_bytes(self) -> int:
        """What the chunks that are there take on the disk, or a little more."""
        return sum(path.stat().st_size + _BLOCK_BYTES for path in self.path.iterdir())

    def keep(self, number: int, chunk: bytes) -> None:
        """Keep a chunk that came.

        Raises:
            LedgerError: SNAPSHOT_INVALID, when it is not what the manifest says.
            StorageFailure: the disk refused.
        """
        if number >= len(self.manifest.chunks):
            raise snapshot_invalid(f"it has no chunk {number}")
        if chunk_hash(chunk) != self.manifest.chunks[number]:
            raise snapshot_invalid(f"chunk {number} of height {self.manifest.height} is another")
        write_durably(self.path / _name(number), chunk)


class Making:
    """A snapshot that is being written."""

    def __init__(self, folder: "SnapshotFolder", path: Path) -> None:
        """Use `SnapshotFolder.making`."""
        self._folder = folder
        self._path = path
        self._kinds = bytearray()
        self._hashes = list[bytes]()

    def take_over(self, earlier: SnapshotFiles | None, kind: bytes) -> bytes | None:
        """Take all chunks of a kind but the last from an earlier snapshot.

        Returns:
            The key to go on from; None when nothing was taken over.

        Raises:
            StorageFailure: the disk refused.
        """
        if earlier is None:
            return None
        kinds, hashes = earlier.manifest.kinds, earlier.manifest.chunks
        numbers = range(kinds.find(kind), kinds.rfind(kind) + 1)
        if kind not in kinds or not all(map(earlier.has, numbers)):
            return None
        try:
            following, _ = next(decode_chunk(earlier.chunk(numbers[-1])))
        except LedgerError:  # damaged, so all is written anew
            return None
        for number in numbers[:-1]:
            share_file(earlier.path / _name(number), self._next(kind, hashes[number]))
        return following

    def write(self, pairs: Iterable[Pair]) -> None:
        """Write records in chunks of their own.

        Raises:
            LedgerError: DISK_LOW.
            StorageFailure: the disk refused.
        """
        for chunk in encode_chunks(pairs):
            self._folder.check_room()
            write_durably(self._next(kind_of(chunk), chunk_hash(chunk)), chunk)

    def finish(self, manifest: Manifest) -> SnapshotFiles:
        """Make it a whole snapshot; the manifest still lacks the chunks.

        Raises:
            StorageFailure: the disk refused.
        """
        manifest = replace(manifest, kinds=bytes(self._kinds), chunks=tuple(self._hashes))
        write_durably(self._path / _MANIFEST, manifest.encode())
        return self._folder.adopt(SnapshotFiles(self._path, manifest))

    def _next(self, kind: bytes, found: bytes) -> Path:
        self._kinds += kind
        self._hashes.append(found)
        return self._path / _name(len(self._hashes) - 1)


class SnapshotFolder:
    """The folder `snapshots` of a node."""

    def __init__(self, path: Path, is_full: Callable[[], bool] = lambda: False) -> None:
        """The folder is made when it is needed; `is_full` tells whether the disk nearly is."""
        self._path = path
        self._is_full = is_full

    def check_room(self) -> None:
        """Refuse to write more on a disk that is nearly full, or the node would soon stop.

        Raises:
            LedgerError: DISK_LOW.
        """
        if self._is_full():
            raise LedgerError(Code.DISK_LOW, "there is no room for a snapshot")

    def newest(self) -> SnapshotFiles | None:
        """Return the newest whole snapshot whose manifest is sound.

        Raises:
            StorageFailure: the disk refused.
        """
        for path in reversed(self.whole()):
            with suppress(LedgerError):  # a spare one is no reason not to start; an audit tells
                return _opened(path)
        return None

    def check(self) -> Iterator[tuple[str, LedgerError]]:
        """Read every whole snapshot; yield the names of those that are damaged, and how.

        Raises:
            StorageFailure: the disk refused.
        """
        for path in self.whole():
            try:
                for _ in _opened(path).pairs():
                    pass
                read_certificates(path)
            except LedgerError as error:
                yield path.name, error

    def find(self, snapshot_id: bytes) -> SnapshotFiles:
        """Return a whole snapshot.

        Raises:
            LedgerError: SNAPSHOT_GONE; SNAPSHOT_INVALID.
            StorageFailure: the disk refused.
        """
        for path in self.whole():
            if path.name.endswith(f"-{snapshot_id.hex()}"):
                return _opened(path)
        raise LedgerError(Code.SNAPSHOT_GONE, snapshot_id.hex())

    def is_damaged(self, manifest: Manifest) -> bool:
        """Whether a chunk of a whole snapshot was found to be damaged."""
        return (self._place(manifest) / _DAMAGED).exists()

    def making(self) -> Making:
        """Begin to write a snapshot.

        Raises:
            StorageFailure: the disk refused.
        """
        self.drop_making()
        path = self._path / "making"
        _make(path)
        return Making(self, path)

    def copy(self, files: SnapshotFiles) -> SnapshotFiles:
        """Return a copy of another folder's snapshot, which is to be adopted.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
            StorageFailure: the disk refused.
        """
        copy = self.incoming(files.manifest_bytes)
        for number in copy.missing:
            copy.keep(number, files.chunk(number))
        return copy

    def incoming(self, manifest_bytes: bytes) -> SnapshotFiles:
        """Begin to fetch a snapshot, or go on with it.

        Chunks that another snapshot here has, whole or fetched in part, are there at once. The rest
        of what was fetched of others is dropped.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
            StorageFailure: the disk refused.
        """
        path = self._path / "incoming" / manifest_id(manifest_bytes).hex()
        files = SnapshotFiles(path, Manifest.decode(manifest_bytes))
        if not (path / _MANIFEST).exists():
            _make(path)
            others = [other for other in path.parent.iterdir() if other != path]
            for other in (*self.whole(), *others):
                with suppress(LedgerError):
                    _share(SnapshotFiles.open(other), files)
            for other in others:
                shutil.rmtree(other, ignore_errors=True)
            write_durably(path / _MANIFEST, manifest_bytes)
        return files

    def begun(self, snapshot_id: bytes) -> SnapshotFiles | None:
        """Return what was fetched of a snapshot before, if its manifest was."""
        path = self._path / "incoming" / snapshot_id.hex()
        return SnapshotFiles.open(path) if (path / _MANIFEST).exists() else None

    def adopt(self, snapshot: SnapshotFiles) -> SnapshotFiles:
        """Take a whole snapshot among those to serve; let older and damaged ones go.

        Raises:
            StorageFailure: the disk refused.
        """
        path = self._place(snapshot.manifest)
        try:
            if self.is_damaged(snapshot.manifest):
                shutil.rmtree(path)
            if not path.exists():
                snapshot.path.rename(path)
                sync_directory(self._path)
            whole = self.whole()
            for old in whole:
                if old in whole[:-KEPT] or (old / _DAMAGED).exists():
                    shutil.rmtree(old)
        except OSError as error:
            raise os_failure("keep a snapshot", error) from error
        return SnapshotFiles(path, snapshot.manifest)

    def _place(self, manifest: Manifest) -> Path:
        return self._path / f"{manifest.height:020d}-{manifest.id.hex()}"

    def drop_making(self) -> None:
        """Give back the room of a snapshot that is not written to its end."""
        shutil.rmtree(self._path / "making", ignore_errors=True)

    def drop_incoming(self) -> None:
        """Forget what was fetched: it was wrong, or is of no use any more."""
        shutil.rmtree(self._path / "incoming", ignore_errors=True)

    def whole(self) -> list[Path]:
        """The folders of whole snapshots, heights ascending."""
        return sorted(path for path in self._path.glob("[0-9]*-*") if path.is_dir())


def is_chunk(path: Path) -> bool:
    """Whether a file of a node's folder is a chunk of a snapshot, which never changes."""
    return "snapshots" in path.parts and path.name.isdecimal() and len(path.name) == _DIGITS


def _share(source: SnapshotFiles, target: SnapshotFiles) -> None:
    """Take the chunks over that both have, each held against its hash."""
    numbers = {found: number for number, found in enumerate(source.manifest.chunks)}
    for number, wanted in enumerate(target.manifest.chunks):
        if wanted in numbers and not target.has(number):
            with suppress(LedgerError):  # not fetched yet, or damaged
                source.chunk(numbers[wanted])
                share_file(source.path / _name(numbers[wanted]), target.path / _name(number))


def _opened(path: Path) -> SnapshotFiles:
    """A whole snapshot, which is the one its folder is named after."""
    files = SnapshotFiles.open(path)
    if not path.name.endswith(f"-{files.manifest.id.hex()}"):
        raise snapshot_invalid("its manifest is another")
    return files


def _name(number: int) -> str:
    return f"{number:0{_DIGITS}d}"


def _make(path: Path) -> None:
    try:
        path.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise os_failure(f"make the folder {path.name}", error) from error


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError as error:
        raise snapshot_invalid(f"its file {path.name} is missing") from error
    except OSError as error:
        raise os_failure(f"read {path.name} of a snapshot", error) from error
