"""Snapshots on disk: one folder each, with a manifest and its chunks.

    snapshots/HEIGHT-ID/manifest, 00000000, ...   complete and synced; a chunk that several
                                                  snapshots share is one file
    snapshots/HEIGHT-ID/certificates              once its height is certified
    snapshots/HEIGHT-ID/damaged                   once a chunk of it proved damaged
    snapshots/incoming/ID/...                     being fetched: the chunks present are verified
    snapshots/making/...                          being taken: worthless after a crash

Snapshots are served from these files and not from LevelDB, so that a slow fetcher does not keep
LevelDB from deleting anything.
"""

import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.disk.durable_file import share_file, write_durably
from twinledger.server.storage.disk.failure import as_storage_failure, os_failure
from twinledger.server.storage.snapshots.format import (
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
from twinledger.server.storage.snapshots.set_certificates import read_certificates
from twinledger.system.files import paths
from twinledger.system.files.durable import sync_directory

KEPT: Final = 2
"""Complete snapshots to keep: the newest, and the previous one, which may still be fetched."""
_MANIFEST: Final = "manifest"
_DAMAGED: Final = "damaged"
_DIGITS: Final = 8
_BLOCK_BYTES: Final = 4096
"""The unit in which the disk allocates space."""


@dataclass(frozen=True, slots=True)
class SnapshotFiles:
    """One snapshot, complete or not."""

    path: Path
    manifest: Manifest

    @classmethod
    def open(cls, path: Path) -> "SnapshotFiles":
        """Opens a snapshot's folder.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
            StorageFailure: the disk failed or is full.
        """
        return cls(path, Manifest.decode(_read(path / _MANIFEST)))

    @property
    def manifest_bytes(self) -> bytes:
        """The manifest as it was hashed."""
        return self.manifest.encode()

    def chunk(self, number: int) -> bytes:
        """Returns a chunk.

        Raises:
            LedgerError: SNAPSHOT_INVALID, if it is missing or does not match the manifest.
            StorageFailure: the disk failed or is full.
        """
        chunk = _read(self.path / _name(number))
        if chunk_hash(chunk) != self.manifest.chunks[number]:
            raise snapshot_invalid(
                f"chunk {number} of height {self.manifest.height} has a wrong hash"
            )
        return chunk

    def pairs(self) -> Iterator[Pair]:
        """Yields every record, in order, one chunk in memory at a time.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
            StorageFailure: the disk failed or is full.
        """
        return read_chunks(self.chunk(number) for number in range(len(self.manifest.chunks)))

    def served_chunk(self, number: int) -> bytes:
        """Returns a chunk for sending. A damaged chunk is removed, and the snapshot is marked.

        The next snapshot is then due at once, and writes the chunk again instead of reusing it.

        Raises:
            LedgerError: SNAPSHOT_GONE.
            StorageFailure: the disk failed or is full.
        """
        try:
            return self.chunk(number)
        except LedgerError as error:
            (self.path / _name(number)).unlink(missing_ok=True)
            with suppress(FileNotFoundError):  # the whole snapshot was deleted meanwhile
                (self.path / _DAMAGED).touch()
            raise LedgerError(Code.SNAPSHOT_GONE, error.detail) from error

    # While it is being fetched.

    def has(self, number: int) -> bool:
        """Returns whether a chunk is there."""
        return paths.exists(self.path / _name(number))

    @property
    def missing(self) -> tuple[int, ...]:
        """The numbers of the missing chunks, ascending."""
        return tuple([n for n in range(len(self.manifest.chunks)) if not self.has(n)])

    @property
    def size_bytes(self) -> int:
        """The size on disk of the chunks that are present, or a little more."""
        return sum(path.stat().st_size + _BLOCK_BYTES for path in self.path.iterdir())

    def keep(self, number: int, chunk: bytes) -> None:
        """Stores a fetched chunk.

        Raises:
            LedgerError: SNAPSHOT_INVALID, if it does not match the manifest.
            StorageFailure: the disk failed or is full.
        """
        if number >= len(self.manifest.chunks):
            raise snapshot_invalid(f"it has no chunk {number}")
        if chunk_hash(chunk) != self.manifest.chunks[number]:
            raise snapshot_invalid(
                f"chunk {number} of height {self.manifest.height} has a wrong hash"
            )
        write_durably(self.path / _name(number), chunk)


class SnapshotWriter:
    """A snapshot that is being written."""

    def __init__(self, folder: "SnapshotFolder", path: Path) -> None:
        """Use `SnapshotFolder.start_writing` instead."""
        self._folder = folder
        self._path = path
        self._kinds = bytearray()
        self._hashes = list[bytes]()

    def reuse(self, earlier: SnapshotFiles | None, kind: bytes) -> bytes | None:
        """Reuses all chunks of a kind except the last from an earlier snapshot.

        Returns:
            The key to continue from; None if nothing was reused.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        if earlier is None:
            return None
        kinds, hashes = earlier.manifest.kinds, earlier.manifest.chunks
        numbers = range(kinds.find(kind), kinds.rfind(kind) + 1)
        if kind not in kinds or not all(map(earlier.has, numbers)):
            return None
        try:
            following, _ = next(decode_chunk(earlier.chunk(numbers[-1])))
        except LedgerError:  # damaged, so all chunks are written again
            return None
        for number in numbers[:-1]:
            share_file(earlier.path / _name(number), self._next(kind, hashes[number]))
        return following

    def write(self, pairs: Iterable[Pair]) -> None:
        """Writes records in chunks of their own.

        Raises:
            LedgerError: DISK_LOW.
            StorageFailure: the disk failed or is full.
        """
        for chunk in encode_chunks(pairs):
            self._folder.check_room()
            write_durably(self._next(kind_of(chunk), chunk_hash(chunk)), chunk)

    def finish(self, manifest: Manifest) -> SnapshotFiles:
        """Completes the snapshot. Adds the chunks to `manifest`, which comes without them.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        manifest = replace(manifest, kinds=bytes(self._kinds), chunks=tuple(self._hashes))
        write_durably(self._path / _MANIFEST, manifest.encode())
        return self._folder.adopt(SnapshotFiles(self._path, manifest))

    def _next(self, kind: bytes, digest: bytes) -> Path:
        self._kinds += kind
        self._hashes.append(digest)
        return self._path / _name(len(self._hashes) - 1)


class SnapshotFolder:
    """The folder `snapshots` of a node."""

    def __init__(self, path: Path, is_full: Callable[[], bool] | None = None) -> None:
        """Creates nothing yet. `is_full`, if given, reports whether the disk is nearly full."""
        self._path = path
        self._is_full = is_full

    def check_room(self) -> None:
        """Refuses further writes on a nearly full disk, because they would soon stop the node.

        Raises:
            LedgerError: DISK_LOW.
        """
        if self._is_full is not None and self._is_full():
            raise LedgerError(Code.DISK_LOW, "there is no room for a snapshot")

    def newest(self, up_to: int | None = None) -> SnapshotFiles | None:
        """Returns the newest complete snapshot with a valid manifest, up to a height if given.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        for path in reversed(self.complete_folders()):
            with suppress(LedgerError):  # a damaged one must not prevent a start; audits report it
                files = _opened(path)
                if up_to is None or files.manifest.height <= up_to:
                    return files
        return None

    def check(self) -> Iterator[tuple[str, LedgerError]]:
        """Reads every complete snapshot, and yields the name and error of each damaged one.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        for path in self.complete_folders():
            try:
                for _ in _opened(path).pairs():
                    pass
                read_certificates(path)
            except LedgerError as error:
                yield path.name, error

    def find(self, snapshot_id: bytes) -> SnapshotFiles:
        """Returns the complete snapshot with an id.

        Raises:
            LedgerError: SNAPSHOT_GONE; SNAPSHOT_INVALID.
            StorageFailure: the disk failed or is full.
        """
        for path in self.complete_folders():
            if path.name.endswith(f"-{snapshot_id.hex()}"):
                return _opened(path)
        raise LedgerError(Code.SNAPSHOT_GONE, snapshot_id.hex())

    def is_damaged(self, manifest: Manifest) -> bool:
        """Returns whether a complete snapshot is marked as having a damaged chunk."""
        return paths.exists(self._path_of(manifest) / _DAMAGED)

    def start_writing(self) -> SnapshotWriter:
        """Begins to write a snapshot.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        self.drop_unfinished()
        path = self._path / "making"
        _make(path)
        return SnapshotWriter(self, path)

    def copy(self, files: SnapshotFiles) -> SnapshotFiles:
        """Copies a snapshot from another folder. The caller then adopts the copy.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
            StorageFailure: the disk failed or is full.
        """
        copy = self.incoming(files.manifest_bytes)
        for number in copy.missing:
            copy.keep(number, files.chunk(number))
        return copy

    def incoming(self, manifest_bytes: bytes) -> SnapshotFiles:
        """Begins or resumes fetching a snapshot.

        Chunks that another local snapshot has, complete or partly fetched, are reused at once. The
        other partly fetched snapshots are then deleted.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
            StorageFailure: the disk failed or is full.
        """
        path = self._path / "incoming" / manifest_id(manifest_bytes).hex()
        files = SnapshotFiles(path, Manifest.decode(manifest_bytes))
        if not paths.exists(path / _MANIFEST):
            _make(path)
            others = [other for other in path.parent.iterdir() if other != path]
            for other in (*self.complete_folders(), *others):
                with suppress(LedgerError):
                    _share(SnapshotFiles.open(other), files)
            for other in others:
                shutil.rmtree(other, ignore_errors=True)
            write_durably(path / _MANIFEST, manifest_bytes)
        return files

    def begun(self, snapshot_id: bytes) -> SnapshotFiles | None:
        """Returns a partly fetched snapshot, or None if its manifest was not fetched."""
        path = self._path / "incoming" / snapshot_id.hex()
        return SnapshotFiles.open(path) if paths.exists(path / _MANIFEST) else None

    def adopt(self, snapshot: SnapshotFiles, keep: SnapshotFiles | None = None) -> SnapshotFiles:
        """Adds a complete snapshot to those that are served, and deletes old and damaged ones.

        `keep` is not deleted for being old.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        path = self._path_of(snapshot.manifest)
        with as_storage_failure("keep a snapshot"):
            if self.is_damaged(snapshot.manifest):
                shutil.rmtree(path)
            if not paths.exists(path):
                snapshot.path.rename(path)
                sync_directory(self._path)
            whole = self.complete_folders()
            sound = [path for path in whole if not paths.exists(path / _DAMAGED)]
            for old in whole:
                if old not in sound[-KEPT:] and (keep is None or old != keep.path):
                    shutil.rmtree(old)
        return SnapshotFiles(path, snapshot.manifest)

    def _path_of(self, manifest: Manifest) -> Path:
        return self._path / f"{manifest.height:020d}-{manifest.id.hex()}"

    def drop_unfinished(self) -> None:
        """Deletes an unfinished snapshot that was being taken."""
        shutil.rmtree(self._path / "making", ignore_errors=True)

    def drop_incoming(self) -> None:
        """Deletes all partly fetched snapshots: they were invalid, or are no longer needed."""
        shutil.rmtree(self._path / "incoming", ignore_errors=True)

    def complete_folders(self) -> list[Path]:
        """Returns the folders of the complete snapshots, heights ascending."""
        return sorted(path for path in self._path.glob("[0-9]*-*") if paths.is_dir(path))


def is_chunk(path: Path) -> bool:
    """Returns whether a file of a node's folder is a chunk of a snapshot, which never changes."""
    return "snapshots" in path.parts and path.name.isdecimal() and len(path.name) >= _DIGITS


def _share(source: SnapshotFiles, target: SnapshotFiles) -> None:
    """Reuses the chunks that both have, checking each against its hash."""
    numbers = {digest: number for number, digest in enumerate(source.manifest.chunks)}
    for number, wanted in enumerate(target.manifest.chunks):
        if wanted in numbers and not target.has(number):
            with suppress(LedgerError):  # not fetched yet, or damaged
                source.chunk(numbers[wanted])
                share_file(source.path / _name(numbers[wanted]), target.path / _name(number))


def _opened(path: Path) -> SnapshotFiles:
    """Opens a complete snapshot and checks that it is the one its folder is named after."""
    files = SnapshotFiles.open(path)
    if not path.name.endswith(f"-{files.manifest.id.hex()}"):
        raise snapshot_invalid("its manifest does not match its name")
    return files


def _name(number: int) -> str:
    return f"{number:0{_DIGITS}d}"


def _make(path: Path) -> None:
    with as_storage_failure(f"make the folder {path.name}"):
        path.mkdir(parents=True, exist_ok=True)


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError as error:
        raise snapshot_invalid(f"its file {path.name} is missing") from error
    except OSError as error:
        raise os_failure(f"read {path.name} of a snapshot", error) from error
