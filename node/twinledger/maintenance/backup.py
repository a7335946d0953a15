"""Backups: the chain of a stopped node put into a backup, and a new node's folder made of one.

What a backup holds proves itself: the chain id is the genesis file's hash, every entry has its
rolling hash, a snapshot its id. What it never holds is what a node may do: no term, no vote, no
boot number, no mark of what was signed, no keys. So a folder that is made of it belongs to a new
node, with a new id, and votes and signs nothing until the members say so.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from twinledger.consensus import Entry, Index, NodeId, Persist
from twinledger.consortium.files.genesis import Genesis
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import is_name, shown
from twinledger.maintenance.backup_folder import BackupFolder, backup_invalid, check_follows
from twinledger.storage.disk.failure import os_failure
from twinledger.storage.disk.room import RESERVE_BYTES
from twinledger.storage.folder.copy import opened_copy, refuse_within
from twinledger.storage.folder.data_folder import DataFolder, Stores
from twinledger.storage.heads.book import HeadBook
from twinledger.storage.heads.records import size_of
from twinledger.storage.log.records import Position, encode_entry, entry_key
from twinledger.storage.snapshots.files import SnapshotFolder
from twinledger.storage.snapshots.set_certificates import encode_certificates, read_certificates
from twinledger.storage.snapshots.switch import begin_with

_PAGE_BYTES: Final = 4 << 20
_WRITTEN_AT_ONCE: Final = 200


def write_backup(folder: Path, backup: Path) -> int:
    """Back up a stopped node, or add to a backup of it what came since; return the last height.

    A backup that was broken off is gone on with.

    Raises:
        LedgerError: DATA_IN_USE, CONFIG_INVALID, DATA_DAMAGED; BACKUP_INVALID, when what is there
            is no backup, damaged, of another chain, or of a history that a recovery cut off.
        StorageFailure: the disk refused.
    """
    target = BackupFolder(backup)
    refuse_within(folder, backup)
    with opened_copy(folder, _made_parent(backup.resolve())) as (copy, stores):
        target.begin(copy.genesis)
        target.take_certificates(encode_certificates(raw for _, raw in stores.heads.changes()))
        if stores.log.oldest > 1:
            _copy_snapshot(copy.snapshots, target)
        return target.take_entries(
            (entry_key(entry.index), encode_entry(entry)) for entry in _newer(stores, target.last)
        )


def _made_parent(backup: Path) -> Path:
    try:
        backup.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise os_failure(f"make the folder {backup.parent}", error) from error
    return backup.parent


def _newer(stores: Stores, last: Entry | None) -> Iterator[Entry]:
    """Yield the committed entries behind the last one of a backup, if that is of this history."""
    log, committed = stores.log, stores.committed
    is_known = last is not None and log.oldest - 1 <= last.index <= committed
    if last is not None and is_known and log.hash(last.index) != last.hash:
        raise backup_invalid(f"its block of height {last.index} is of another history")
    following = max(log.oldest, Index(last.index + 1 if last else 0))
    while following <= committed:
        page = log.entries(following, Index(committed + 1), _PAGE_BYTES)
        yield from page
        following = Index(page[-1].index + 1)


def _copy_snapshot(snapshots: SnapshotFolder, target: BackupFolder) -> None:
    newest = snapshots.newest()
    if newest is None:
        raise backup_invalid("the log does not reach back to genesis, and there is no snapshot")
    target.take_snapshot(newest)


def restore_backup(
    backup: Path, path: Path, node_id: NodeId, *, reserve_bytes: int = RESERVE_BYTES
) -> int:
    """Make a new node's data folder of a backup; return the height its log ends at.

    Raises:
        LedgerError: BACKUP_INVALID; CONFIG_INVALID, for a path or an id that is taken.
        StorageFailure: the disk refused.
    """
    try:
        genesis = (backup / "genesis.json").read_bytes()
    except OSError as error:
        raise backup_invalid(f"{backup} holds no genesis.json") from error
    if not (backup / "blocks").is_dir():
        raise backup_invalid(f"{backup} has a genesis.json, but no folder of blocks")
    if not is_name(node_id):
        raise LedgerError(Code.CONFIG_INVALID, f"{shown(node_id)} can name no node")
    if any(node.node_id == node_id for _, node in Genesis.parse(genesis).nodes):
        raise LedgerError(
            Code.CONFIG_INVALID, f"{node_id} is a node of the genesis file; a backup needs a new id"
        )
    DataFolder.create(path, genesis, node_id, reserve_bytes=reserve_bytes)
    try:
        (path / "head.mark").unlink()  # the right to sign is not made anew
        _note_certificates(backup, path)
        newest = SnapshotFolder(backup / "snapshots").newest()
        if newest is not None:
            begin_with(path, genesis, newest)
        return _fill_log(backup, path, reserve_bytes)
    except BaseException:
        shutil.rmtree(path)
        raise


def _note_certificates(backup: Path, path: Path) -> None:
    """Put them into the book; they are checked when the chain that they are of is there."""
    try:
        certificates = read_certificates(backup)
    except LedgerError as error:
        raise backup_invalid(error.detail) from error
    book = HeadBook.open(path / "heads")
    try:
        for raw in certificates:
            book.note_change(size_of(raw), raw)
    finally:
        book.close()


def _fill_log(backup: Path, path: Path, reserve_bytes: int) -> int:
    with DataFolder.open(path, reserve_bytes=reserve_bytes) as folder:
        stores = folder.open_stores()
        try:
            log = stores.log
            last = log.last_index()
            before = Position(last, log.term(last), log.hash(last))
            for entries in _batches(_followers(backup, before)):
                log.write(Persist(1, None, None, entries, entries[-1].index, ()))
            return int(log.last_index())
        finally:
            stores.close()


def _followers(backup: Path, before: Position) -> Iterator[Entry]:
    """Yield the entries behind a place, each held against its rolling hash."""
    for entry in BackupFolder(backup).entries():
        if entry.index <= before.index:
            continue
        check_follows(before, entry)
        before = Position(entry.index, entry.term, entry.hash)
        yield entry


def _batches(entries: Iterator[Entry]) -> Iterator[tuple[Entry, ...]]:
    batch = list[Entry]()
    for entry in entries:
        batch.append(entry)
        if len(batch) == _WRITTEN_AT_ONCE:
            yield tuple(batch)
            batch.clear()
    if batch:
        yield tuple(batch)
