"""A node's data folder.

    folder            its identity: format version, node id, chain id, checksum
    boot              how often the node has started; peers refuse a lower number than before
    peers.json        the progress that the other nodes have reported
    shut-out          members that the operator shut out; absent until the first
    former-addresses.json  where peers answered before their records changed; mostly absent
    growth.json       readings of its size; only advice
    last-backup       when the node last sent a whole backup; absent until the first
    lock              held while a node runs
    genesis.json      the genesis file, byte for byte
    last_exit.json    why the node stopped last time
    reserve           space reserved for a full disk
    log/, log.marker  the replicated log, and how far it must reach
    chain/            blocks and state, derived from the log
    heads/            certificates, and the heads that other witnesses signed
    head.mark         the newest head this node signed, and its right to sign
    head.next         a new witness key and its right to sign; only during a rotation
    snapshots/        whole states of the chain, from which other nodes catch up
    chain.new/, installing  only while a snapshot replaces log and chain
    format-N.new/     only while the folder is migrated to format N

Only `create` makes a folder, never the start of a node: an empty folder that replaces a lost one
must not come up as a fresh voter. The file `folder` is written last and makes it valid.
"""

import fcntl
import os
import shutil
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from types import TracebackType
from typing import Self

from twinledger.consensus import Index, NodeId
from twinledger.core.consortium.files.genesis import Genesis, chain_id
from twinledger.core.consortium.governance.protocol import PROTOCOL_KEY, Protocol
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.chain.changed_records import KEPT_CHANGES_BYTES
from twinledger.server.storage.chain.holes import discard
from twinledger.server.storage.chain.store import KEPT_HEIGHTS, ChainStore
from twinledger.server.storage.disk.database import CheckRead
from twinledger.server.storage.disk.durable_file import write_durably
from twinledger.server.storage.disk.failure import as_storage_failure, damaged, os_failure
from twinledger.server.storage.disk.room import (
    MIN_FREE_BYTES,
    RESERVE_BYTES,
    DiskRoom,
    FreeBytes,
    free_bytes,
)
from twinledger.server.storage.folder.draft import Draft, drafting, settle
from twinledger.server.storage.folder.last_exit import (
    LastExit,
    prepare_last_exit,
    read_last_exit,
    write_last_exit,
)
from twinledger.server.storage.folder.migrations import FORMAT
from twinledger.server.storage.folder.peer_memory import PeerMemory
from twinledger.server.storage.folder.record import (
    FolderRecord,
    decode_boot,
    decode_folder,
    encode_boot,
    encode_folder,
)
from twinledger.server.storage.heads.book import HeadBook
from twinledger.server.storage.heads.mark import HeadMark, NextSigner
from twinledger.server.storage.log.store import LogStore
from twinledger.server.storage.snapshots.files import SnapshotFolder
from twinledger.server.storage.snapshots.format import first_visible_index, raft_snapshot
from twinledger.server.storage.snapshots.set_certificates import complete_book, read_certificates
from twinledger.server.storage.snapshots.switch import finish_switch, prepare_switch, swap_chain
from twinledger.system.files import paths
from twinledger.system.files.durable import sync_directory


@dataclass(frozen=True, slots=True)
class Stores:
    """The stores of a node, open and checked."""

    log: LogStore
    chain: ChainStore
    heads: HeadBook
    head_mark: HeadMark | None
    """The head that this node signed last; None if it may not sign in this folder."""

    @property
    def committed(self) -> Index:
        """The newest index in this node's log that it knows to be committed.

        The log's own commit index is written only with the next entries. But executed and signed
        entries were committed too, so this covers everything that the node acknowledged to a
        client.
        """
        signed = self.head_mark.mark.size - 1 if self.head_mark is not None else 0
        committed = max(self.log.commit, self.chain.applied_height or 0, signed)
        return min(Index(committed), self.log.last_index())

    def close(self) -> None:
        """Closes all stores. Closing twice is harmless."""
        if self.head_mark is not None:
            self.head_mark.close()
        self.heads.close()
        self.chain.close()
        self.log.close()


class DataFolder:
    """The folder of one node, locked until it is closed."""

    def __init__(
        self, path: Path, record: FolderRecord, genesis: bytes, lock: int, disk: DiskRoom
    ) -> None:
        """Use `create` and `open` instead."""
        self.path = path
        self.node_id = record.node_id
        self.chain_id = record.chain_id
        self.genesis = genesis
        self.disk = disk
        self.boot = 0
        """How often the stores were opened, this time included; 0 before `open_stores`."""
        self._lock = lock

    @classmethod
    def create(
        cls, path: Path, genesis: bytes, node_id: NodeId, *, reserve_bytes: int = RESERVE_BYTES
    ) -> None:
        """Durably creates a new node's folder. The path must be absent or an empty directory.

        Raises:
            LedgerError: CONFIG_INVALID, if something is there already; GENESIS_NOT_SIGNED and
                the other codes of a genesis file that is not complete.
            StorageFailure: the disk failed or is full.
        """
        with cls.creating(path, genesis, node_id, reserve_bytes):
            pass

    @staticmethod
    @contextmanager
    def creating(path: Path, genesis: bytes, node_id: NodeId, reserve_bytes: int) -> Iterator[None]:
        """Creates a folder as `create` does, and undoes that if the caller fails to fill it."""
        parsed = Genesis.parse(genesis)
        parsed.require_signed()
        existed = paths.exists(path)
        _make_directory(path)
        try:
            write_durably(path / "genesis.json", genesis)
            write_durably(path / "boot", encode_boot(0))
            prepare_last_exit(path / "last_exit.json")
            LogStore.create(path / "log", path / "log.marker", parsed.chain_id)
            ChainStore.create(path / "chain")
            HeadBook.create(path / "heads")
            HeadMark.create(path / "head.mark")
            DiskRoom(path, reserve_bytes=reserve_bytes).make_reserve()
            record = FolderRecord(node_id, parsed.chain_id, FORMAT.version)
            write_durably(path / "folder", encode_folder(record))
            yield
        except BaseException:
            for entry in path.iterdir():
                (shutil.rmtree if paths.is_dir(entry) else os.unlink)(entry)
            if not existed:  # else it is the operator's: perhaps a mount point, or a link
                path.rmdir()
            raise

    @classmethod
    def open(
        cls,
        path: Path,
        *,
        min_free_bytes: int = MIN_FREE_BYTES,
        reserve_bytes: int = RESERVE_BYTES,
        free: FreeBytes = free_bytes,
    ) -> Self:
        """Locks the folder and checks its identity and its genesis file.

        Raises:
            LedgerError: DATA_MISSING, FORMAT_UNKNOWN, DATA_IN_USE, DATA_DAMAGED.
            StorageFailure: the disk failed or is full.
        """
        cls.require_data(path)
        lock = _lock(path / "lock")
        try:
            record = decode_folder(_read(path / "folder"))
            genesis = _read_genesis(path / "genesis.json", record.chain_id)
        except BaseException:
            os.close(lock)
            raise
        disk = DiskRoom(path, min_free_bytes=min_free_bytes, reserve_bytes=reserve_bytes, free=free)
        return cls(path, record, genesis, lock, disk)

    @staticmethod
    def require_data(path: Path) -> None:
        """Raises DATA_MISSING if a data folder is absent or empty."""
        if not paths.is_dir(path) or not any(path.iterdir()):
            raise LedgerError(Code.DATA_MISSING, str(path))

    def open_stores(
        self,
        *,
        kept_heights: int = KEPT_HEIGHTS,
        kept_changes_bytes: int = KEPT_CHANGES_BYTES,
        check_read: CheckRead | None = None,
    ) -> Stores:
        """Opens and checks the log, then the stores derived from it. Works on a full disk too.

        A folder of an earlier release is migrated first, which needs room.
        `kept_heights` is the number of heights before the newest whose state can be proven.
        `kept_changes_bytes` is the budget for the records that the newest blocks changed.

        Raises:
            LedgerError: DATA_DAMAGED, DATA_IN_USE.
            StorageFailure: the disk failed or is full.
        """
        self.disk.prepare_opening()
        migrate_folder(self.path)
        self.boot = _count_boot(self.path / "boot")
        finish_switch(self.path, self.chain_id)
        with ExitStack() as opened:
            executed = ChainStore.height_in(self.path / "chain") or 0
            log = LogStore.open(
                self.path / "log", self.path / "log.marker", self.chain_id, executed=executed
            )
            opened.callback(log.close)
            head_mark = HeadMark.open(self.path / "head.mark")
            if head_mark is not None:
                opened.callback(head_mark.close)
                log.note_signed(head_mark.mark.size)
            if executed < log.oldest - 1:
                self._rebuild_chain(log)
            chain = ChainStore.open(
                self.path / "chain",
                log,
                kept_heights=kept_heights,
                kept_changes_bytes=kept_changes_bytes,
                check_read=check_read,
            )
            opened.callback(chain.close)
            heads = HeadBook.open(self.path / "heads")
            opened.callback(heads.close)
            self._complete_book(heads, chain)
            self.note_protocol(chain.get(PROTOCOL_KEY))
            opened.pop_all()
        self.disk.refill()
        self._compact(log, chain.applied_height or 0)
        return Stores(log, chain, heads, head_mark)

    def note_protocol(self, leaf: bytes | None) -> None:
        """Shuts out release 1.1.0 if the protocol's leaf says that version 3 has begun."""
        if leaf and Protocol.decode(leaf).reads_as_2:
            record = decode_folder(_read(file := self.path / "folder"))
            if not record.has_protocol_3:
                write_durably(file, encode_folder(replace(record, has_protocol_3=True)))

    @property
    def next_signer(self) -> NextSigner:
        """The file that allows a new witness key to succeed the old one."""
        return NextSigner(self.path / "head.next")

    @property
    def snapshots(self) -> SnapshotFolder:
        """The snapshots that this node can serve."""
        return SnapshotFolder(self.path / "snapshots", lambda: self.disk.nearly_full)

    def _rebuild_chain(self, log: LogStore) -> None:
        """Rebuilds the chain from a snapshot, if it is missing or too old to replay the log on."""
        newest = self.snapshots.newest()
        if newest is None or newest.manifest.height < log.oldest - 1:
            raise damaged("The chain is gone, and the log no longer reaches back to its beginning")
        prepare_switch(self.path, self.genesis, newest, check_room=None)
        if paths.exists(self.path / "chain"):
            discard(self.path / "chain")  # no intent is written, so half a chain must never remain
        swap_chain(self.path)

    def _complete_book(self, heads: HeadBook, chain: ChainStore) -> None:
        """Adds to the book the changes of witnesses in a chain that came from a snapshot."""
        if chain.applied_height is None:
            return
        certificates = tuple[bytes, ...]()
        newest = self.snapshots.newest()
        if newest is not None:
            with suppress(LedgerError):  # an audit reports it; other nodes have them too
                certificates = read_certificates(newest.path)
        complete_book(heads, chain, self.chain_id, certificates)

    def _compact(self, log: LogStore, applied: int) -> None:
        """Hides from consensus the entries that the newest snapshot replaces."""
        newest = self.snapshots.newest()
        if newest is not None:
            log.compact(
                first_visible_index(newest.manifest, applied), raft_snapshot(newest.manifest)
            )

    def peer_memory(self) -> PeerMemory:
        """Returns this node's memory of the other nodes."""
        return PeerMemory.open(self.path / "peers.json")

    def write_last_exit(self, last_exit: LastExit) -> None:
        """Records how this run ends.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        write_last_exit(self.path / "last_exit.json", last_exit)

    @staticmethod
    def last_exit(path: Path) -> LastExit | None:
        """Returns how the last run ended. Needs no lock: it is called while the node is down."""
        return read_last_exit(path / "last_exit.json")

    def close(self) -> None:
        """Unlocks the folder. Closing twice is harmless."""
        if self._lock >= 0:
            os.close(self._lock)
            self._lock = -1

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()


def migrate_folder(path: Path) -> None:
    """Brings a folder that nobody else has open to the current format.

    Raises:
        LedgerError: FORMAT_UNKNOWN, DATA_DAMAGED, CONFIG_INVALID.
        StorageFailure: the disk failed or is full.
    """
    record = decode_folder(_read(path / "folder"))
    settle(path, record.version)

    def transaction(version: int) -> AbstractContextManager[Draft]:
        # Finish the switch now, so that no chain of the old format comes in later.
        finish_switch(path, record.chain_id)
        return drafting(path, version, encode_folder(replace(record, version=version)))

    FORMAT.migrate(f"the data folder {path}", record.version, transaction)


def _make_directory(path: Path) -> None:
    """Creates the directory and its missing parents durably."""
    missing = [folder for folder in (path, *path.parents) if not paths.exists(folder)]
    with as_storage_failure(f"make the folder {path}"):
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        for folder in missing:
            sync_directory(folder.parent)
        occupied = any(path.iterdir())
    if occupied:
        detail = f"{path} is not empty"
        if _is_half_created(path):
            detail += "; an interrupted command left it: delete it and try again"
        raise LedgerError(Code.CONFIG_INVALID, detail)


def _is_half_created(path: Path) -> bool:
    """Returns whether a folder is half created. Only then may an error advise deleting it.

    A folder that was ever opened may hold a node's right to sign, however damaged it is.
    """
    boot = path / "boot"
    return (
        paths.is_file(path / "genesis.json")
        and not paths.exists(path / "folder")
        and (not paths.exists(boot) or boot.read_bytes() == encode_boot(0))
    )


def _count_boot(path: Path) -> int:
    boot = decode_boot(_read(path)) + 1
    write_durably(path, encode_boot(boot))
    return boot


def _lock(path: Path) -> int:
    with as_storage_failure("lock the data folder"):
        lock = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        os.close(lock)
        raise LedgerError(Code.DATA_IN_USE, f"another process runs in {path.parent}") from error
    except OSError as error:
        os.close(lock)
        raise os_failure("lock the data folder", error) from error
    return lock


def _read_genesis(path: Path, expected: bytes) -> bytes:
    genesis = _read(path)
    try:
        actual = chain_id(genesis)
    except LedgerError as error:
        raise damaged(f"The data folder's genesis.json: {error.detail}") from error
    if actual != expected:
        raise damaged("The data folder's genesis.json is not the one of its chain")
    return genesis


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError as error:
        raise damaged(
            f"The data folder has no file '{path.name}': "
            "it was lost, or the making of the folder was cut short"
        ) from error
    except OSError as error:
        raise os_failure(f"read {path.name}", error) from error
