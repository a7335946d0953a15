"""The folder of a backup, whether its parts come from a stopped node or a running one.

    genesis.json       the chain's genesis file
    certificates       the certificate of every change of the witnesses
    newest-certificate the newest certificate of a head in the backup, where a recovery can begin
    snapshots/...      the newest snapshots, if the log does not reach back to genesis
    blocks/INDEX       log entries from an index on, in the chunk format of snapshots
    behind             a height, and why the ledger may have been beyond it; absent if it was not
    private/...        content with its encrypted keys (`content_backup`)

Every file is written atomically and never changes, except that `behind` and the certificates are
replaced by newer ones. The blocks are linked by their rolling hashes; only a snapshot bridges a
gap.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Final

from twinledger.consensus import BadConfiguration, Configuration, Entry, EntryKind, entry_hash
from twinledger.core.consortium.files.genesis import chain_id
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import epoch_of, head_of
from twinledger.core.ledger.heads.cosignature import timestamp_s
from twinledger.core.ledger.heads.note import SignedNote
from twinledger.core.ledger.untrusted import printable
from twinledger.server.storage.disk.durable_file import write_durably
from twinledger.server.storage.disk.failure import as_storage_failure
from twinledger.server.storage.heads.records import size_of
from twinledger.server.storage.log.records import Position, entry_of
from twinledger.server.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.server.storage.snapshots.format import Pair, chunk_hash, decode_chunk, encode_chunks
from twinledger.server.storage.snapshots.set_certificates import (
    decode_certificates,
    read_certificates,
    write_certificates,
)
from twinledger.system.files import paths
from twinledger.system.files.user_files import read_file

_DIGITS: Final = 20
_DOUBT_LENGTH_MAX: Final = 500


class BackupFolder:
    """A new or existing backup, to which parts are added."""

    def __init__(self, path: Path) -> None:
        """The folder at `path` is created by `begin`."""
        self.path = path
        self._blocks = path / "blocks"
        self._newest_certificate = path / "newest-certificate"
        self._behind = path / "behind"
        self._snapshots = SnapshotFolder(path / "snapshots")
        self._copy: SnapshotFiles | None = None
        self._missing: dict[bytes, int] = {}
        """The numbers of the chunks that the snapshot's copy still lacks, by their hashes."""

    @property
    def exists(self) -> bool:
        """Whether the path holds a backup. `blocks` is created first; a node's folder has none."""
        return paths.is_dir(self._blocks)

    @property
    def newest_certificate(self) -> bytes | None:
        """The newest certificate, not verified; None if no node had one.

        Raises:
            LedgerError: BACKUP_INVALID.
        """
        if not paths.exists(self._newest_certificate):
            return None
        raw = read_file(self._newest_certificate, Code.BACKUP_INVALID)
        _certified_height(raw)
        return raw

    @property
    def last_index(self) -> int:
        """The last index that is backed up, 0 when none is.

        Raises:
            LedgerError: BACKUP_INVALID.
        """
        last = self.last
        return int(last.index) if last else 0

    @property
    def last(self) -> Entry | None:
        """The last entry in the backup; earlier ones were checked when they were written.

        Raises:
            LedgerError: BACKUP_INVALID.
        """
        files = self._files()
        return _entries(files[-1].read_bytes())[-1] if files else None

    @property
    def snapshot_id(self) -> bytes:
        """The id of the newest complete snapshot in the backup; empty if there is none."""
        newest = self._snapshots.newest()
        return newest.manifest.id if newest is not None else b""

    @property
    def snapshot_height(self) -> int:
        """The height of the newest complete snapshot in the backup; 0 if there is none."""
        newest = self._snapshots.newest()
        return newest.manifest.height if newest is not None else 0

    @property
    def ends_certified(self) -> bool:
        """Whether it has a certified head that is not older than its newest snapshot.

        Raises:
            LedgerError: BACKUP_INVALID.
        """
        certificate = self.newest_certificate
        return certificate is not None and _certified_height(certificate) >= self.snapshot_height

    @property
    def height(self) -> int:
        """The last height that it holds, as a block or as a snapshot."""
        return max(self.last_index, self.snapshot_height)

    @property
    def certified_at_us(self) -> int | None:
        """When its newest certificate was signed, not verified; None if it has none."""
        if (certificate := self.newest_certificate) is None:
            return None
        return 1_000_000 * min(map(timestamp_s, SignedNote.parse(certificate).lines), default=0)

    @property
    def doubt(self) -> str:
        """Why the ledger may have been beyond its end when it was taken; empty if none is known.

        A note counts only for its height, because older releases add blocks and leave it in place.

        Raises:
            LedgerError: BACKUP_INVALID.
        """
        if not paths.exists(self._behind):
            return ""
        note = read_file(self._behind, Code.BACKUP_INVALID).decode(errors="replace")
        height, _, reason = note.strip().partition(" ")
        return printable(reason, _DOUBT_LENGTH_MAX) if height == str(self.height) else ""

    def note_doubt(self, reason: str) -> None:
        """Records why it may be behind the ledger, or with an empty reason that it is not.

        Raises:
            StorageFailure: the disk refused.
        """
        if reason:
            write_durably(self._behind, f"{self.height} {reason}\n".encode())
            return
        with as_storage_failure(f"delete {self._behind}"):
            self._behind.unlink(missing_ok=True)

    def begin(self, genesis: bytes) -> None:
        """Creates the folder, or checks that it is a backup of the same chain.

        Raises:
            LedgerError: BACKUP_INVALID.
            StorageFailure: the disk refused.
        """
        with as_storage_failure(f"make the folder {self.path}"):
            if paths.exists(self.path) and not self.exists and any(self.path.iterdir()):
                raise backup_invalid(f"{self.path} holds something other than a backup")
            self._blocks.mkdir(parents=True, exist_ok=True)
            genesis_file = self.path / "genesis.json"
            if not paths.exists(genesis_file):
                write_durably(genesis_file, genesis)
            elif chain_id(genesis_file.read_bytes()) != chain_id(genesis):
                raise backup_invalid(f"{self.path} is of another chain")

    def add_certificates(self, raw: bytes) -> None:
        """Merges a file of certificates with those that the backup already has.

        Raises:
            LedgerError: SNAPSHOT_INVALID, BACKUP_INVALID.
            StorageFailure: the disk refused.
        """
        certificates = decode_certificates(raw)
        for certificate in certificates:
            self._check_not_cut_off(certificate)
        # A node that is behind the backup knows fewer witness changes than the backup's blocks
        # contain.
        by_size = {
            size_of(certificate): certificate for certificate in read_certificates(self.path)
        }
        by_size |= {size_of(certificate): certificate for certificate in certificates}
        write_certificates(self.path, [by_size[size] for size in sorted(by_size)])

    def add_newest_certificate(self, raw: bytes) -> None:
        """Stores a certificate, unless the backup has a newer one or lacks the certified blocks.

        Raises:
            LedgerError: BACKUP_INVALID.
            StorageFailure: the disk refused.
        """
        self._check_not_cut_off(raw)
        stored, reached = self.newest_certificate, self.height
        if (_certified_height(stored) if stored else -1) < _certified_height(raw) <= reached:
            write_durably(self._newest_certificate, raw)

    def begin_snapshot(self, manifest: bytes) -> None:
        """Starts or resumes copying a snapshot, reusing the chunks of those already stored.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
            StorageFailure: the disk refused.
        """
        self._copy = copy = self._snapshots.incoming(manifest)
        self._missing = {copy.manifest.chunks[number]: number for number in copy.missing}
        self._adopt_if_whole(copy)

    def add_chunk(self, chunk: bytes) -> None:
        """Stores a chunk of the snapshot that is being copied, unless it is already there.

        Raises:
            LedgerError: SNAPSHOT_INVALID, BACKUP_INVALID.
            StorageFailure: the disk refused.
        """
        if self._copy is None:
            raise backup_invalid("a chunk came without its manifest")
        number = self._missing.pop(chunk_hash(chunk), None)
        if number is not None:
            self._copy.keep(number, chunk)
            self._adopt_if_whole(self._copy)

    def add_snapshot(self, files: SnapshotFiles) -> None:
        """Stores a copy of a snapshot.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
            StorageFailure: the disk refused.
        """
        if files.manifest.id != self.snapshot_id:
            self._adopt(self._snapshots.copy(files))

    def add_blocks(self, chunk: bytes) -> int:
        """Stores log entries that follow the stored ones; returns the last index.

        Raises:
            LedgerError: BACKUP_INVALID, when they do not follow.
            StorageFailure: the disk refused.
        """
        entries = _entries(chunk)
        first = entries[0]
        last = self.last
        if last is not None:
            if first.index <= last.index:
                raise backup_invalid(f"the block of height {first.index} is there already")
            if first.index == last.index + 1:
                check_follows(last, first)
        write_durably(self._blocks / f"{first.index:0{_DIGITS}d}", chunk)
        return int(entries[-1].index)

    def add_entries(self, pairs: Iterable[Pair]) -> int:
        """Stores log records in chunks; returns the last index in the backup."""
        last = self.last_index
        for chunk in encode_chunks(pairs):
            last = self.add_blocks(chunk)
        return last

    def entries(self) -> Iterator[Entry]:
        """Yields the log entries in order.

        Raises:
            LedgerError: BACKUP_INVALID.
        """
        for path in self._files():
            yield from _entries(path.read_bytes())

    def _check_not_cut_off(self, certificate: bytes) -> None:
        """Refuses a certificate of a new epoch for a height at which the backup has an old block.

        Until the new epoch is longer than the backup, no block arrives that would reveal this.
        """
        height = _certified_height(certificate)
        stored = self.newest_certificate
        if stored is None or _epoch(certificate) <= _epoch(stored) or height > self.last_index:
            return
        after = _certified_height(stored)
        if after < self.snapshot_height:
            return  # the epoch may have opened in a gap
        opened = sum(after < entry.index <= height and _opens(entry) for entry in self.entries())
        if _epoch(stored) + opened < _epoch(certificate):
            detail = f"a recovery has cut off the last blocks of {self.path}; keep it as it is"
            raise backup_invalid(f"{detail}, and back up into a new folder")

    def _files(self) -> list[Path]:
        """Returns the block files in index order, without the leftovers of interrupted writes."""
        return sorted(self._blocks.glob("[0-9]" * _DIGITS))

    def _adopt_if_whole(self, copy: SnapshotFiles) -> None:
        if not self._missing:
            self._adopt(copy)

    def _adopt(self, copy: SnapshotFiles) -> None:
        """Keeps the snapshot that a recovery needs: the new one's certificate may never come."""
        stored = self.newest_certificate
        needed = self._snapshots.newest(_certified_height(stored)) if stored else None
        self._snapshots.adopt(copy, keep=needed)


def check_follows(previous: Entry | Position, entry: Entry) -> None:
    """Checks that an entry directly follows the previous one, by index and rolling hash.

    Raises:
        LedgerError: BACKUP_INVALID.
    """
    expected = entry_hash(previous.hash, entry.index, entry.term, entry.kind, entry.payload)
    if entry.index != previous.index + 1 or entry.hash != expected:
        detail = f"the block of height {previous.index + 1} is missing, or of another history"
        raise backup_invalid(detail)


def _certified_height(certificate: bytes) -> int:
    try:
        return size_of(certificate) - 1
    except LedgerError as error:
        raise backup_invalid(f"its newest certificate: {error.detail}") from error


def _epoch(certificate: bytes) -> int:
    return epoch_of(head_of(certificate).origin)


def _opens(entry: Entry) -> bool:
    """Returns whether an entry opens an epoch."""
    try:
        is_configuration = entry.kind is EntryKind.CONFIGURATION
        return is_configuration and bool(Configuration.decode(entry.payload).record)
    except BadConfiguration as error:
        raise backup_invalid(f"the block of height {entry.index}: {error}") from error


def _entries(chunk: bytes) -> Sequence[Entry]:
    """Decodes a chunk of at least one entry, and checks that the entries are consecutive."""
    try:
        entries = [entry_of(key, record) for key, record in decode_chunk(chunk)]
    except LedgerError as error:
        raise backup_invalid(error.detail) from error
    if not entries:
        raise backup_invalid("a file of its blocks is empty")
    for previous, entry in pairwise(entries):
        check_follows(previous, entry)
    return entries


def lacks_content(why: str) -> LedgerError:
    """Returns the refusal of a backup that would have no private content."""
    return LedgerError(Code.BACKUP_LACKS_CONTENT, why)


def backup_invalid(detail: str) -> LedgerError:
    """Returns a BACKUP_INVALID error."""
    return LedgerError(Code.BACKUP_INVALID, detail)
