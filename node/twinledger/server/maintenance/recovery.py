"""Reads a surviving node's stopped folder, and creates a fresh node's folder from it.

The survivor's folder is never written to; everything is read from a working copy. The fresh folder
gets the log up to the fork, followed by the block that opens the new epoch. It belongs to another
node, so it gets no vote, no head mark and no memory of peers. A fresh node without a survivor's
folder starts with an empty log and catches up from its peers.

Private content is in no data folder. The fresh node gets a copy from its member's old node, and is
not made without content unless the user says so, or the ledger shows that the member holds none.

A backup can stand for a survivor's folder: its working copy is restored from it and executed.
"""

import itertools
import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from twinledger.client import Identity
from twinledger.consensus import (
    Configuration,
    Entry,
    EntryKind,
    HardState,
    Index,
    NodeId,
    Persist,
    Term,
    make_entry,
)
from twinledger.core.consortium.configuration import agreed_nodes
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.governance.protocol import PROTOCOL_KEY
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.nodes import Node
from twinledger.core.consortium.recovery.file import Fork, RecoveryFile, draft
from twinledger.core.consortium.recovery.judging import judge, judge_content
from twinledger.core.consortium.recovery.opening import configuration_of
from twinledger.core.consortium.recovery.statement import (
    LOG_LINE,
    RecoveryStatement,
    SignedStatement,
    StatedHead,
    build_statement,
)
from twinledger.core.consortium.storing import check_new_node, find_endorsement
from twinledger.core.execution.results import Block, Parent
from twinledger.core.execution.step import genesis_block, step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import header_hash
from twinledger.core.ledger.heads.checkpoint import head_of, origin_of
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.ledger.names import MemberName, owner_of
from twinledger.core.proofs.building.builder import Builder
from twinledger.core.proofs.building.change_paths import ChangePaths
from twinledger.core.proofs.verify import at_fork, verify
from twinledger.server.configuration import Configuration as Settings
from twinledger.server.configuration import load
from twinledger.server.maintenance.auditing.content import is_holder, settings_of
from twinledger.server.maintenance.backup import batches, log_entries, restore_backup
from twinledger.server.maintenance.backup_folder import BackupFolder, backup_invalid
from twinledger.server.maintenance.content_backup import (
    copy_content,
    has_content,
    node_has_content,
    require_member,
    restore_content,
    unlock_content,
)
from twinledger.server.maintenance.joining import JOIN_FILE
from twinledger.server.maintenance.node_folder import config_text, new_config
from twinledger.server.maintenance.recovery_files import check_complete
from twinledger.server.services.proving import ProvenSnapshot
from twinledger.server.storage.chain.holes import discard
from twinledger.server.storage.chain.set_changes import check_certified, set_changes
from twinledger.server.storage.disk.room import RESERVE_BYTES
from twinledger.server.storage.folder.copy import opened_copy, work_folder
from twinledger.server.storage.folder.data_folder import DataFolder, Stores
from twinledger.server.storage.log.check import followers
from twinledger.server.storage.log.records import Position
from twinledger.server.storage.snapshots.files import SnapshotFiles
from twinledger.server.storage.snapshots.set_certificates import complete_book
from twinledger.server.storage.snapshots.switch import begin_with, prepare_switch, swap_chain
from twinledger.system.credentials.key_files import AskPassphrase
from twinledger.system.credentials.node_keys import check_public_keys
from twinledger.system.files import paths
from twinledger.system.files.signed_files import load_genesis, load_join
from twinledger.system.files.user_files import write_new_file

RECOVERY_FILE = "recovery.json"
_BACKUP_ID: Final = NodeId("restored-for-a-recovery")
"""The id in the working copy of a backup. No statement names it."""
_CONTENT: Final = "private values, files or series"
_NAME_CONTENT: Final = (
    "Nothing was made. Give --content the node.toml of your member's old node, or its backup. If"
    " it has neither, or no private data, use --no-content: the node then gets only what other"
    " members hold."
)


@dataclass(frozen=True, slots=True)
class Survivor:
    """An open working copy of a stopped node's folder, with all committed blocks executed."""

    folder: DataFolder
    stores: Stores
    is_backup: bool = False

    @property
    def consortium(self) -> Consortium:
        """The consortium after the newest block that it executed, or RECOVERY_OTHER_HISTORY."""
        applied = self.stores.chain.applied_height
        if applied is None:
            detail = (
                f"the folder of {self.folder.node_id} has executed no block; if it is a restored"
                " backup, name the backup itself"
            )
            raise LedgerError(Code.RECOVERY_OTHER_HISTORY, detail)
        return self.consortium_at(applied)

    def consortium_at(self, height: int) -> Consortium:
        """Returns the consortium as it was after the block at `height`."""
        return Consortium.decode(self.stores.chain.consortium_at(height))

    @property
    def certificate(self) -> bytes | None:
        """The survivor's newest certificate, or None unless it belongs to the newest epoch."""
        newest = self.stores.heads.newest
        if newest is None or head_of(newest).origin != self._origin:
            return None
        return newest

    @property
    def _origin(self) -> str:
        return origin_of(self.folder.chain_id, self.consortium.epoch)

    def statement(self, admin_of: MemberName | None = None) -> RecoveryStatement:
        """Returns the survivor's statement: the end of its log and its newest heads.

        A backup is of no node. Its statement names the node of the member whose admin signs it.

        Raises:
            LedgerError: RECOVERY_OTHER_HISTORY, when the ledger has no such node.
        """
        log, mark = self.stores.log, self.stores.head_mark
        signed = mark.mark if mark is not None else None
        in_epoch = signed is not None and signed.size > 0 and signed.origin == self._origin
        certificate = self.certificate
        newest = None if certificate is None else head_of(certificate)
        member, node_id = self._node_of(admin_of) if self.is_backup else self._own_node()
        return RecoveryStatement(
            chain_id=self.folder.chain_id,
            epoch=self.consortium.epoch,
            member=member,
            node_id=node_id,
            log_height=log.last_index(),
            committed_height=_committed_height(self.stores),
            signed=StatedHead(signed.size, signed.root)
            if signed is not None and in_epoch
            else None,
            certified=None if newest is None else StatedHead(newest.size, newest.root),
        )

    def fork(self) -> Fork:
        """Returns the fork of a recovery based on this survivor: its certified head, with proof.

        Raises:
            LedgerError: NOT_CERTIFIED if it has no certificate; any error of building the proof.
        """
        certificate = self.certificate
        if certificate is None:
            raise LedgerError(Code.NOT_CERTIFIED, f"{self.folder.node_id} holds no certificate")
        head = head_of(certificate)
        stores = self.stores
        with stores.chain.snapshot() as reader:
            genesis = Genesis.parse(self.folder.genesis).anchor
            changes = ChangePaths(stores.heads, genesis, partial(find_endorsement, reader))
            builder = Builder(ProvenSnapshot(reader), changes, certificate)
            proof = builder.bundle(builder.head_claim())
            return Fork(head.height, reader.header(head.height).hash(), head.root, proof)

    def check_unused(self, joins: Iterable[JoinFile]) -> None:
        """Checks that no fresh node reuses an id or a key; every node would refuse the recovery.

        Raises:
            LedgerError: NODE_ID_USED, KEY_USED.
        """
        for join in joins:
            for node in join.member.nodes:
                check_new_node(self.stores.chain, node)

    def configuration_at(self, height: int) -> Configuration:
        """Returns the Raft configuration after a block: the newest at or below its height."""
        logged = self.stores.log.configuration_at(Index(height))
        if logged is not None:
            return logged
        if self.stores.log.oldest > 1:  # it is in a pruned entry, and so in every later snapshot
            return Configuration.decode(_snapshot(self, height).manifest.configuration)
        first = Genesis.parse(self.folder.genesis).consortium
        return Configuration(tuple(sorted(agreed_nodes(first))))

    def _node_of(self, name: MemberName | None) -> tuple[MemberName, NodeId]:
        """Returns a member's node at the newest certified head, where a recovery judges it."""
        for member, node in self.consortium_at(_certified_height(self.stores)).nodes:
            if member == name:
                return member, node.node_id
        detail = f"{name} has no node in this backup: let another member's admin sign"
        raise LedgerError(Code.RECOVERY_OTHER_HISTORY, detail)

    def _own_node(self) -> tuple[MemberName, NodeId]:
        for member, node in self.consortium.nodes:
            if node.node_id == self.folder.node_id:
                return member, node.node_id
        detail = f"the ledger has no node {self.folder.node_id} at the height of this folder"
        raise LedgerError(Code.RECOVERY_OTHER_HISTORY, detail)


@contextmanager
def survivor(data: Path, scratch: Path | None = None) -> Iterator[Survivor]:
    """Opens a working copy of a stopped node's folder or of a backup, and removes it afterwards.

    Raises:
        LedgerError: DATA_IN_USE, CONFIG_INVALID, DATA_DAMAGED, BACKUP_INVALID.
        StorageFailure: the disk refused.
    """
    backup = BackupFolder(data.resolve())
    if backup.exists:
        with _restore_temporarily(backup, scratch) as old:
            yield old
    else:
        with opened_copy(data, scratch) as (folder, stores):
            if stores.chain.applied_height is not None:
                _execute_committed(folder, stores, _certified_height(stores))
            old = Survivor(folder, stores)
            if old.stores.chain.applied_height is None or not _lacks_certified_state(old):
                yield old
                return
            with closing(_executed_again(old)) as rebuilt:
                yield Survivor(folder, rebuilt)


def _lacks_certified_state(old: Survivor) -> bool:
    """Returns whether a power cut took the state that the fork's proof needs from the chain."""
    oldest = old.stores.chain.trees.oldest_height
    return old.certificate is not None and _certified_height(old.stores) < oldest


def _executed_again(old: Survivor) -> Stores:
    """Closes a working copy's stores, and returns them with a chain that is built anew."""
    folder = old.folder
    committed = _committed_height(old.stores)
    certified = _certified_height(old.stores)
    snapshot = folder.snapshots.newest(certified)
    if snapshot is not None and snapshot.manifest.height >= old.stores.log.oldest - 1:
        old.stores.close()
        prepare_switch(folder.path, folder.genesis, snapshot, check_room=None)
        swap_chain(folder.path)
    elif old.stores.log.oldest == 1:
        old.stores.close()
        discard(folder.path / "chain")
    else:
        return old.stores  # it can still make a statement, and another survivor the draft
    with ExitStack() as opened:
        stores = opened.enter_context(closing(folder.open_stores()))
        _execute_committed(folder, stores, certified, committed)
        opened.pop_all()
    return stores


@contextmanager
def _restore_temporarily(backup: BackupFolder, scratch: Path | None) -> Iterator[Survivor]:
    """Restores a backup into a temporary folder, executes it, and checks its certificates."""
    certificate = backup.newest_certificate
    if certificate is None:
        raise backup_invalid(f"{backup.path} holds no certified head")
    with work_folder(backup.path, scratch) as temporary:
        _restore(backup, head_of(certificate).height, temporary / "data")
        with (
            DataFolder.open(temporary / "data", min_free_bytes=1, reserve_bytes=1) as folder,
            closing(folder.open_stores()) as stores,
        ):
            stores.heads.note_newest(certificate)
            _execute_committed(folder, stores, _certified_height(stores))
            old = Survivor(folder, stores, is_backup=True)
            _check_certified(old, certificate)
            yield old


def _restore(backup: BackupFolder, certified: int, path: Path) -> None:
    """Restores a backup so that its log leads to the certified height."""
    # A backup that broke off has a snapshot above that height, and perhaps a gap before it.
    up_to = certified if backup.snapshot_height > certified else None
    try:
        restore_backup(backup.path, path, _BACKUP_ID, up_to=up_to, reserve_bytes=1)
    except LedgerError as error:
        if up_to is None:
            raise
        detail = f"its snapshot is newer than its newest certified head, and {error.detail}"
        raise backup_invalid(detail) from error


def _check_certified(old: Survivor, certificate: bytes) -> None:
    """Raises BACKUP_INVALID unless the head is of this very chain, and provable from genesis."""
    chain = old.stores.chain
    height = head_of(certificate).height
    certifiers = {change.height: change.certifier for change in set_changes(chain)}
    try:
        certifier = certifiers.get(height) or Consortium.decode(chain.consortium_at(height))
        check_certified(certificate, certifier, chain, old.folder.chain_id)
        verify(old.fork().proof, old.folder.chain_id)
    except LedgerError as error:
        raise backup_invalid(f"its certificates: {error.detail}") from error


def _execute_committed(folder: DataFolder, stores: Stores, certified: int, known: int = 0) -> None:
    """Executes the committed entries that the chain lacks, for example after a power cut.

    `known` is a height that was committed, although the stores may no longer show it.
    """
    chain = stores.chain
    if chain.applied_height is None:
        chain.apply(genesis_block(Genesis.parse(folder.genesis)))
    applied = chain.applied_height or 0
    parent = Parent.of(chain.header(applied))
    for entry in log_entries(stores, applied, max(known, _committed_height(stores))):
        execution = step(parent, chain.parent_state, Block.of(entry), folder.chain_id)
        folder.note_protocol(execution.writes.get(PROTOCOL_KEY))
        chain.apply(execution, certified)  # the fork's proof needs the certified state
        parent = execution.as_parent()
    complete_book(stores.heads, chain, folder.chain_id, ())


def _certified_height(stores: Stores) -> int:
    newest = stores.heads.newest
    return head_of(newest).height if newest is not None else 0


def _committed_height(stores: Stores) -> int:
    """Returns the newest height known to be committed; a certified height is committed too."""
    return max(stores.committed, min(_certified_height(stores), stores.log.last_index()))


def begin_folder(
    path: Path, genesis: bytes, node_id: NodeId, recovery: RecoveryFile, old: Survivor | None
) -> int:
    """Creates the data folder of a fresh node; returns the last height in its log.

    The log is executed here, so that no folder is left whose node would fail to open the epoch.

    Args:
        path: The folder, which must be absent or empty.
        genesis: The genesis file.
        node_id: The fresh node.
        recovery: A complete recovery that names it.
        old: A survivor; with None the log is empty.

    Raises:
        LedgerError: CONFIG_INVALID; the reason why the recovery is invalid; RECOVERY_OTHER_HISTORY
            if the survivor's history is not the one that the recovery continues.
        StorageFailure: the disk refused.
    """
    with DataFolder.creating(path, genesis, node_id, RESERVE_BYTES):
        return 0 if old is None else _inherit(path, old, recovery)


def _inherit(path: Path, old: Survivor, recovery: RecoveryFile) -> int:
    """Fills an empty data folder from a survivor, and executes it; returns its last height."""
    entries = _inherited_entries(old, recovery)
    fork = recovery.fork.height
    if old.stores.log.oldest > 1:
        begin_with(path, old.folder.genesis, _snapshot(old, fork))
    with (
        DataFolder.open(path, min_free_bytes=1, reserve_bytes=RESERVE_BYTES) as folder,
        closing(folder.open_stores()) as stores,
    ):
        log = stores.log
        last = stores.log.last_index()
        previous = Position(last, log.term(last), log.hash(last))
        for batch in batches(followers(previous, (e for e in entries if e.index > last))):
            _write(stores, batch)
        _execute_committed(folder, stores, fork)
        if log.last_index() > fork and Survivor(folder, stores).consortium.epoch != recovery.epoch:
            detail = f"block {fork + 1} was executed, and has not opened epoch {recovery.epoch}"
            raise LedgerError(Code.RECOVERY_OTHER_HISTORY, detail)
        return int(log.last_index())


def _inherited_entries(old: Survivor, recovery: RecoveryFile) -> Iterator[Entry]:
    """Returns the survivor's entries up to the fork and, if it has the fork, the opening one."""
    fork, log = recovery.fork.height, old.stores.log
    applied = old.stores.chain.applied_height or 0
    if old.folder.chain_id != recovery.chain_id:
        raise LedgerError(Code.RECOVERY_OTHER_HISTORY, "the folder is of another chain")
    if log.oldest - 1 > fork:
        detail = f"the folder's oldest block is {log.oldest}, above the fork at {fork}"
        raise LedgerError(Code.RECOVERY_OTHER_HISTORY, detail)
    if applied and old.consortium.epoch < recovery.epoch - 1:
        # Its last blocks may be ones that the earlier recovery cut off, and nothing here can tell.
        detail = f"the folder is from before the recovery into epoch {recovery.epoch - 1}"
        raise LedgerError(Code.RECOVERY_OTHER_HISTORY, detail)
    opening = []
    if applied >= fork:
        if header_hash(old.stores.chain.header_bytes(fork)) != recovery.fork.header_hash:
            raise LedgerError(Code.RECOVERY_OTHER_HISTORY, f"its block at height {fork} differs")
        judge(recovery, old.consortium_at(fork), recovery.chain_id)
        old.check_unused(recovery.members)
        configuration = configuration_of(old.configuration_at(fork), recovery)
        opening = [_opening_entry(old, fork, configuration)]
    return itertools.chain(log_entries(old.stores, log.oldest - 1, min(fork, applied)), opening)


def _opening_entry(old: Survivor, fork: int, configuration: Configuration) -> Entry:
    log = old.stores.log
    index = Index(fork)
    term = Term(log.term(index) + 1)
    kind = EntryKind.CONFIGURATION
    return make_entry(log.hash(index), Index(fork + 1), term, kind, configuration.encode())


def _write(stores: Stores, entries: tuple[Entry, ...]) -> None:
    """Writes entries as committed, which they are by the old quorum or the members' signatures."""
    newest = entries[-1]
    hard_state = HardState(newest.term, None)
    stores.log.write(Persist(1, hard_state, None, entries, newest.index, ()))


def _snapshot(old: Survivor, fork: int) -> SnapshotFiles:
    """Returns the newest snapshot from which the survivor's log leads to the fork."""
    newest = old.folder.snapshots.newest(fork)
    if newest is None or newest.manifest.height < old.stores.log.oldest - 1:
        detail = f"the folder's log begins late, and it has no snapshot up to the fork at {fork}"
        raise LedgerError(Code.RECOVERY_OTHER_HISTORY, detail)
    return newest


def make_statement(data: Path, signer: Identity | MessageSigner) -> SignedStatement:
    """Returns the statement of a survivor or a backup, signed by an admin or the node's log key.

    Raises:
        LedgerError: those of `survivor`; STATEMENT_INVALID if the key may not sign for the node.
    """
    signers: dict[str, MessageSigner]
    if isinstance(signer, Identity):
        signers = {signer.name: signer.key}
        member = MemberName(signer.name.partition("/")[0])
    else:
        signers = {LOG_LINE: signer}
        member = None
    with survivor(data) as old:
        statement = old.statement(member)
        signed = SignedStatement.parse(build_statement(statement, signers))
        judged = (
            old.consortium_at(_certified_height(old.stores)) if old.is_backup else old.consortium
        )
        signed.check(judged.member(statement.member))
    return signed


def make_draft(
    data: Path, statements: Sequence[SignedStatement], joins: Sequence[JoinFile]
) -> RecoveryFile:
    """Returns the unsigned recovery that continues from a survivor's newest certified head.

    Raises:
        LedgerError: CONFIG_INVALID, DATA_IN_USE, DATA_DAMAGED, NOT_CERTIFIED; the reason why the
            recovery is invalid.
    """
    with survivor(data) as old:
        old.check_unused(joins)
        fork = old.fork()
        epoch = old.consortium_at(fork.height).epoch + 1
        chain_id = old.folder.chain_id
    recovery = draft(chain_id, epoch, fork, statements, joins)
    judge_content(recovery, at_fork(recovery).consortium, chain_id)
    return recovery


def check_unused(recovery: RecoveryFile, data: Path) -> None:
    """Checks against a survivor's data folder that no fresh node reuses an id or a key.

    The recovery file alone cannot prove this, and the last member to add a join file may have lied.

    Raises:
        LedgerError: CONFIG_INVALID, DATA_IN_USE, DATA_DAMAGED; NODE_ID_USED, KEY_USED.
    """
    with survivor(data) as old:
        old.check_unused(recovery.members)


@dataclass(frozen=True, slots=True)
class FreshNode:
    """A fresh node, ready to run."""

    config: Path
    node_id: NodeId
    height: int
    """The last height in its log."""
    copied_items: int | None = None
    """The number of items copied from its member's old nodes; None without such a node."""
    restored_items: int | None = None
    """The number of items restored from its member's backup; None without such a backup."""


def apply_recovery(
    recovery: RecoveryFile,
    folder: Path,
    genesis: Path,
    data: Path | None,
    listen: tuple[str | None, str | None],
    *,
    content: Path | None,
    no_content: bool,
    ask: AskPassphrase,
) -> FreshNode:
    """Does what `make_folder` does, and gives the node the content of an old node or a backup."""
    source = content_source(content) if content else None
    unlocked = unlock_content(source, ask) if source and paths.is_dir(source) else None
    fresh = make_folder(
        recovery,
        folder,
        genesis,
        data,
        listen,
        old_config=None if unlocked else source,
        backup=source if unlocked else None,
        no_content=no_content,
    )
    if unlocked is None:
        return fresh
    return replace(fresh, restored_items=restore_content(unlocked, load(fresh.config)))


def content_source(content: Path) -> Path:
    """Returns the backup or the settings file that `--content` means. It may be a node's folder.

    Raises:
        LedgerError: BAD_REQUEST for any other folder.
    """
    if not paths.is_dir(content) or BackupFolder(content).exists or has_content(content):
        return content
    if paths.is_file(content / "node.toml"):
        return content / "node.toml"
    beside = content.parent / "node.toml"
    if paths.is_file(beside):
        step = f"Nothing was made. If that is your member's old node, use --content {beside}."
    else:
        step = "Nothing was made. Give --content the node.toml of your member's old node."
    detail = f"{content} is no backup, and has no node.toml"
    raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)


def make_folder(
    recovery: RecoveryFile,
    folder: Path,
    genesis: Path,
    data: Path | None,
    listen: tuple[str | None, str | None],
    *,
    old_config: Path | None = None,
    backup: Path | None = None,
    no_content: bool = False,
) -> FreshNode:
    """Writes node.toml, genesis.json, recovery.json and the data folder of a fresh node.

    Args:
        recovery: A complete recovery.
        folder: Holds the fresh node's keys and its join file, as `consortium join init` made them.
        genesis: The genesis file.
        data: A survivor's data folder, if one is available.
        listen: The client and peer addresses to listen on; None for the recorded ones.
        old_config: The settings of an old node of the member. Its content is copied, and so is that
            of the member's node beside `data`, since either may have what the other lacks.
        backup: A backup whose content the caller will restore too.
        no_content: Whether to copy nothing, and accept that the fresh node lacks content.

    Raises:
        LedgerError: CONFIG_INVALID, KEY_MISMATCH, GENESIS_MISMATCH; the reason why the recovery is
            invalid; BAD_REQUEST if content would be left behind.
    """
    config = new_config(folder)
    check_complete(recovery)
    record = _record(recovery, load_join(folder / JOIN_FILE))
    text = config_text(record, listen, f"recovery = {json.dumps(RECOVERY_FILE)}\n")
    settings = load(config, text)  # the environment may name other folders
    check_public_keys(settings.keys.folder, record)
    founding = load_genesis(genesis)
    raw = founding.raw
    if founding.chain_id != recovery.chain_id:
        raise LedgerError(Code.GENESIS_MISMATCH, f"{genesis} is not that of the recovery")
    member = owner_of(record.node_id)
    chain_id = recovery.chain_id
    if backup:
        require_member(backup, member)
    holders = [] if no_content else _holders(data, old_config, member, chain_id)
    # Before the data folder, so that the command can be repeated if the disk fills.
    counts = [copy_content(holder, settings, chain_id) for holder in holders]
    with survivor(data, folder) if data else nullcontext() as old:
        if not (no_content or backup or node_has_content(settings, chain_id)):
            _require_no_content(member, old, recovery.fork.height)
        height = begin_folder(settings.node.data_dir, raw, record.node_id, recovery, old)
    write_new_file(folder / "genesis.json", raw)
    write_new_file(folder / RECOVERY_FILE, recovery.raw)
    write_new_file(config, text.encode())
    return FreshNode(config, record.node_id, height, sum(counts) if holders else None)


def _holders(
    data: Path | None, config: Path | None, member: str, chain_id: bytes
) -> list[Settings]:
    """Returns the old nodes whose content is copied: the one beside `data`, and the named one."""
    beside = _holder_beside(data, member, chain_id) if data else None
    named = _named_holder(config, member, chain_id) if config else None
    if beside and named and beside.content.keys_folder.samefile(named.content.keys_folder):
        return [named]
    return [holder for holder in (beside, named) if holder]


def _named_holder(config: Path, member: str, chain_id: bytes) -> Settings:
    """Returns the settings in a file, or raises unless that node has content of the member."""
    settings = load(config)
    if owner_of(settings.node.id) != member:
        detail = f"{config} has the settings of {settings.node.id}, which is no node of {member}"
        raise LedgerError(Code.BAD_REQUEST, detail, next_step=_NAME_CONTENT)
    if not node_has_content(settings, chain_id):
        detail = f"{settings.content.keys_folder} has no private content of this ledger"
        raise LedgerError(Code.BAD_REQUEST, detail, next_step=_NAME_CONTENT)
    return settings


def _holder_beside(data: Path, member: str, chain_id: bytes) -> Settings | None:
    """Returns the settings beside a data folder, if that node has content of the member."""
    settings = settings_of(data, None)
    if settings is None or owner_of(settings.node.id) != member:
        return None
    return settings if node_has_content(settings, chain_id) else None


def _require_no_content(member: str, old: Survivor | None, fork: int) -> None:
    """Raises BAD_REQUEST unless a survivor's ledger shows that a member has no content to bring."""
    if old is None:
        detail = f"without --data, nothing shows whether {member} holds {_CONTENT}"
    elif is_holder(old.stores.chain, member):
        detail = f"{member} holds {_CONTENT}, which the fresh node would lack"
    elif (old.stores.chain.applied_height or 0) < fork and owner_of(old.folder.node_id) != member:
        detail = f"--data ends before the fork, so it cannot show whether {member} holds {_CONTENT}"
    else:
        return
    raise LedgerError(Code.BAD_REQUEST, detail, next_step=_NAME_CONTENT)


def _record(recovery: RecoveryFile, join: JoinFile) -> Node:
    for member in recovery.members:
        if member.raw == join.raw:
            return join.member.nodes[0]
    detail = f"it does not hold the join file of {join.member.nodes[0].node_id}"
    raise LedgerError(Code.RECOVERY_INVALID, detail)
