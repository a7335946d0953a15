"""Backs up a stopped node's chain, and restores a backup as the data folder of a new node.

A backup can be verified by itself: the chain id is the genesis file's hash, every entry has its
rolling hash, and a snapshot has its id. It never contains what lets a node vote or sign: no term,
vote, boot number, head mark or keys. So a restored folder belongs to a new node with a new id,
which neither votes nor signs until the members admit it.
"""

from collections.abc import Iterator
from contextlib import closing
from itertools import islice, takewhile
from pathlib import Path
from typing import Final

from twinledger.consensus import Entry, Index, NodeId, Persist
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import is_name
from twinledger.core.ledger.untrusted import excerpt
from twinledger.server.maintenance.auditing.content import should_hold_content
from twinledger.server.maintenance.backup_folder import (
    BackupFolder,
    backup_invalid,
    check_follows,
    lacks_content,
)
from twinledger.server.snapshots.backup import snapshot_to_back_up
from twinledger.server.storage.disk.failure import as_storage_failure
from twinledger.server.storage.disk.room import RESERVE_BYTES
from twinledger.server.storage.folder.copy import opened_copy, refuse_within
from twinledger.server.storage.folder.data_folder import DataFolder, Stores
from twinledger.server.storage.heads.book import HeadBook
from twinledger.server.storage.heads.records import size_of
from twinledger.server.storage.log.records import Position, encode_entry, entry_key
from twinledger.server.storage.snapshots.files import SnapshotFolder
from twinledger.server.storage.snapshots.set_certificates import (
    encode_certificates,
    read_certificates,
)
from twinledger.server.storage.snapshots.switch import begin_with

_PAGE_BYTES: Final = 4 << 20
_WRITTEN_AT_ONCE: Final = 200


def write_backup(folder: Path, backup: Path, *, refuse_holder: bool = False) -> int:
    """Backs up a stopped node, or extends an earlier backup; returns the last height.

    An interrupted backup is resumed. Content is not in the data folder: a caller that will not add
    it passes `refuse_holder`, so that a node which holds some gets BACKUP_LACKS_CONTENT.

    Raises:
        LedgerError: DATA_IN_USE, CONFIG_INVALID, DATA_DAMAGED; BACKUP_INVALID if `backup` is not a
            backup, is damaged, or belongs to another chain or to a history that a recovery cut off.
        StorageFailure: the disk refused.
    """
    target = BackupFolder(backup)
    refuse_within(folder, backup)
    with opened_copy(folder, _create_parent(backup.resolve())) as (copy, stores):
        if refuse_holder:
            _refuse_holder(copy.node_id, stores)
        target.begin(copy.genesis)
        target.add_certificates(encode_certificates(raw for _, raw in stores.heads.changes()))
        if stores.log.oldest > 1:
            _copy_snapshot(stores, copy.snapshots, target)
        height = target.add_entries(
            (entry_key(entry.index), encode_entry(entry))
            for entry in _newer_entries(stores, target.last)
        )
        if (newest := stores.heads.newest) is not None:
            target.add_newest_certificate(newest)
        return height


def _refuse_holder(node_id: NodeId, stores: Stores) -> None:
    if stores.chain.applied_height is None:
        if stores.committed:
            raise lacks_content(f"{node_id} may hold some, but has no chain that would tell")
    elif should_hold_content(stores.chain, node_id):
        raise lacks_content(f"{node_id} holds some, but not beside its data folder")


def _create_parent(backup: Path) -> Path:
    with as_storage_failure(f"make the folder {backup.parent}"):
        backup.parent.mkdir(parents=True, exist_ok=True)
    return backup.parent


def _newer_entries(stores: Stores, last: Entry | None) -> Iterator[Entry]:
    """Yields the committed entries after a backup's last one, which must be of this history."""
    log, committed = stores.log, stores.committed
    is_known = last is not None and log.oldest - 1 <= last.index <= committed
    if last is not None and is_known and log.hash(last.index) != last.hash:
        raise backup_invalid(f"its block of height {last.index} is of another history")
    yield from log_entries(stores, max(log.oldest - 1, last.index if last else 0), committed)


def log_entries(stores: Stores, after: int, last: int) -> Iterator[Entry]:
    """Yields the log's entries after one index up to another, a page at a time."""
    while after < last:
        page = stores.log.entries(Index(after + 1), Index(last + 1), _PAGE_BYTES)
        yield from page
        after = page[-1].index


def _copy_snapshot(stores: Stores, snapshots: SnapshotFolder, target: BackupFolder) -> None:
    newest = snapshot_to_back_up(snapshots, stores.log.oldest, stores.heads.newest)
    if newest is None:
        raise backup_invalid("the log does not reach back to genesis, and there is no snapshot")
    target.add_snapshot(newest)


def restore_backup(
    backup: Path,
    path: Path,
    node_id: NodeId,
    *,
    up_to: int | None = None,
    reserve_bytes: int = RESERVE_BYTES,
) -> int:
    """Creates a new node's data folder from a backup; returns the last height in its log.

    Snapshots and blocks above the height `up_to` are left out.

    Raises:
        LedgerError: BACKUP_INVALID; CONFIG_INVALID, for a path or an id that is taken.
        StorageFailure: the disk refused.
    """
    try:
        genesis = (backup / "genesis.json").read_bytes()
    except OSError as error:
        raise backup_invalid(f"{backup} holds no genesis.json") from error
    if not BackupFolder(backup).exists:
        raise backup_invalid(f"{backup} has a genesis.json, but no folder of blocks")
    if not is_name(node_id):
        raise LedgerError(Code.CONFIG_INVALID, f"{excerpt(node_id)} is not a valid node id")
    if any(node.node_id == node_id for _, node in Genesis.parse(genesis).nodes):
        raise LedgerError(
            Code.CONFIG_INVALID, f"{node_id} is a node of the genesis file; a backup needs a new id"
        )
    with DataFolder.creating(path, genesis, node_id, reserve_bytes):
        (path / "head.mark").unlink()  # a restored node has no right to sign
        _restore_certificates(backup, path)
        newest = SnapshotFolder(backup / "snapshots").newest(up_to)
        if newest is not None:
            begin_with(path, genesis, newest)
        entries = BackupFolder(backup).entries()
        if up_to is not None:
            entries = takewhile(lambda entry: entry.index <= up_to, entries)
        return _fill_log(entries, path, reserve_bytes)


def _restore_certificates(backup: Path, path: Path) -> None:
    """Stores the backup's certificates; they are checked later, once their chain is executed."""
    try:
        certificates = read_certificates(backup)
    except LedgerError as error:
        raise backup_invalid(error.detail) from error
    with closing(HeadBook.open(path / "heads")) as book:
        for raw in certificates:
            book.note_change(size_of(raw), raw)


def _fill_log(stored: Iterator[Entry], path: Path, reserve_bytes: int) -> int:
    with (
        DataFolder.open(path, reserve_bytes=reserve_bytes) as folder,
        closing(folder.open_stores()) as stores,
    ):
        log = stores.log
        last = log.last_index()
        previous = Position(last, log.term(last), log.hash(last))
        for entries in batches(_entries_after(stored, previous)):
            log.write(Persist(1, None, None, entries, entries[-1].index, ()))
        return int(log.last_index())


def _entries_after(stored: Iterator[Entry], previous: Position) -> Iterator[Entry]:
    """Yields the entries after a position, each checked against its rolling hash."""
    for entry in stored:
        if entry.index <= previous.index:
            continue
        check_follows(previous, entry)
        previous = Position(entry.index, entry.term, entry.hash)
        yield entry


def batches(entries: Iterator[Entry]) -> Iterator[tuple[Entry, ...]]:
    """Yields the entries in batches of a size for one write to the log."""
    while batch := tuple(islice(entries, _WRITTEN_AT_ONCE)):
        yield batch
