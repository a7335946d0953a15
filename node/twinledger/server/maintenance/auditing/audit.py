"""The audit of one folder: its files, its log, and everything that is derived from the log.

The log and the genesis file are trusted once their own hashes match; the chain is compared with the
result of executing them. So a wrong byte in the log ends the execution at its height, while every
wrong record in the chain is reported.
"""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import Final

from twinledger.consensus import Entry
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.configuration import Configuration
from twinledger.server.maintenance.auditing.comparison import differences, journal_differences
from twinledger.server.maintenance.auditing.content import ContentAudit
from twinledger.server.maintenance.auditing.findings import Finding, Findings, Report
from twinledger.server.maintenance.auditing.heads import (
    certificate_faults,
    head_faults,
    mark_faults,
)
from twinledger.server.maintenance.auditing.replay import Replay
from twinledger.server.maintenance.auditing.tolerance import Tolerance
from twinledger.server.storage.chain.records import (
    APPLIED_KEY,
    OLDEST_KEY,
    RECEIPTS_FROM_KEY,
    decode_height,
    receipts_key,
)
from twinledger.server.storage.chain.store import CHANGED, KEPT_HEIGHTS, REPLACED, open_journals
from twinledger.server.storage.disk.database import Database, View
from twinledger.server.storage.disk.failure import REBUILD_CHAIN, REPLACE_NODE, Remedy
from twinledger.server.storage.folder.copy import held, work_folder
from twinledger.server.storage.folder.data_folder import migrate_folder
from twinledger.server.storage.folder.draft import copy_folder
from twinledger.server.storage.folder.record import FolderRecord, decode_boot, decode_folder
from twinledger.server.storage.heads.records import MOVE_HEADS
from twinledger.server.storage.log.check import BEYOND_EVERY_INDEX, check_mark, checked_entries
from twinledger.server.storage.log.marker import Marker
from twinledger.server.storage.log.records import LogState, Position
from twinledger.server.storage.log.store import read_fixed_records
from twinledger.server.storage.snapshots.files import SnapshotFolder
from twinledger.server.storage.snapshots.format import Manifest
from twinledger.server.storage.snapshots.set_certificates import read_certificates
from twinledger.system.files import paths

Progress = Callable[[int, int], None]
"""Called from time to time with the height reached and the last height."""


_CACHE_BYTES: Final = 8 << 20
_UNCHANGING: Final = frozenset({b"h", b"m", b"r", b"t", b"u", b"v"})
"""The key prefixes of records that no later block changes."""


def audit_folder(
    folder: Path,
    *,
    scratch: Path | None = None,
    progress: Progress | None = None,
    settings: Configuration | None = None,
) -> Report:
    """Audits the folder of a stopped node, or a copy of one.

    Args:
        folder: The data folder; nothing in it is changed.
        scratch: The working directory, with room for another chain; by default beside the folder.
        progress: Receives the progress, if the caller wants it.
        settings: The node's settings. Without them its content cannot be found, and is left out.

    Raises:
        LedgerError: DATA_IN_USE, CONFIG_INVALID. Damage is reported, not raised.
        StorageFailure: the disk refused.
    """
    folder = folder.resolve()
    with held(folder), work_folder(folder, scratch) as work:
        copy_folder(folder, work / "data")
        return _Audit(work / "data", work, progress, settings).run()


@dataclass(slots=True)
class _Audit:
    folder: Path
    """A copy of the audited folder, which may be opened."""
    scratch: Path
    progress: Progress | None
    settings: Configuration | None
    findings: Findings = field(default_factory=Findings)
    notes: list[str] = field(default_factory=list)
    _node_id: str = ""
    _log_end: Position | None = None
    _first_snapshot: Manifest | None = None

    def run(self) -> Report:
        started = time.monotonic()
        record = self._file_content("folder", decode_folder)
        self._node_id = record.node_id if record else ""
        self._file_content("boot", decode_boot)
        genesis = self._genesis(record)
        if record is not None:
            self._migrate()
        self._snapshots()
        replay = None
        if genesis is not None:
            with ThreadPoolExecutor() as checks:
                replay = self._stores(genesis, checks)
        return Report(
            node_id=self._node_id,
            chain_id=record.chain_id if record else b"",
            start=replay.start if replay else 0,
            height=replay.height if replay else 0,
            transactions=replay.transactions if replay else 0,
            seconds=time.monotonic() - started,
            findings=self.findings,
            notes=tuple(self.notes),
        )

    # The files beside the stores.

    def _file_content[T](self, name: str, read: Callable[[bytes], T]) -> T | None:
        try:
            return read((self.folder / name).read_bytes())
        except FileNotFoundError:
            self._report(None, name, "the file", "is missing")
        except OSError as error:
            self._report(None, name, "the file", f"cannot be read: {error.strerror}")
        except LedgerError as error:
            self._report(None, name, "the file", error.detail)
        return None

    def _genesis(self, record: FolderRecord | None) -> Genesis | None:
        raw: bytes | None = self._file_content("genesis.json", lambda content: content)
        if raw is None or record is None:
            return None
        try:
            genesis = Genesis.parse(raw)
            genesis.require_signed()
        except LedgerError as error:
            self._report(0, "genesis.json", "the file", error.message)
            return None
        if genesis.chain_id != record.chain_id:
            self._report(0, "genesis.json", "the file", "is not the one whose hash is the chain id")
            return None
        return genesis

    def _migrate(self) -> None:
        """Brings the copy to the format that the other checks read."""
        try:
            migrate_folder(self.folder)
        except LedgerError as error:
            self._report_damage(None, "folder", "its migration", error)

    def _snapshots(self) -> None:
        for name, error in SnapshotFolder(self.folder / "snapshots").check():
            self._report(None, f"snapshots/{name}", "the snapshot", error.detail)

    # The stores.

    def _stores(self, genesis: Genesis, checks: ThreadPoolExecutor) -> Replay | None:
        log = self._open_store("log", REPLACE_NODE)
        if log is None:
            return None
        chain = (
            self._open_store("chain", REBUILD_CHAIN)
            if paths.exists(self.folder / "chain")
            else None
        )
        try:
            begun = chain is not None and _has_records(chain)
            if not begun:
                self.notes.append("There is no chain: the node will rebuild it from its log.")
            return self._replay(genesis, checks, log, chain if begun else None)
        finally:
            for store in (log, chain):
                if store is not None:
                    store.close()

    def _open_store(self, name: str, remedy: Remedy) -> Database | None:
        try:
            return Database(self.folder / name, remedy, cache_bytes=_CACHE_BYTES)
        except LedgerError as error:
            self._report_damage(None, name, "the store", error)
            return None

    def _replay(
        self, genesis: Genesis, checks: ThreadPoolExecutor, log: View, chain: View | None
    ) -> Replay | None:
        try:
            anchor, state = read_fixed_records(log, genesis.chain_id)
        except LedgerError as error:
            self._report_damage(None, "log", "its first records", error)
            return None
        self._log_end = anchor
        applied, oldest = self._extent(chain, state)
        kept_heights = max(1, applied - oldest)
        replay = self._start_replay(genesis, anchor, kept_heights, checks)
        if replay is None:
            return None
        with closing(replay):
            if chain is not None:
                self._watch_journals(replay, applied)
            self._execute(replay, self._entries(log, anchor, state), applied)
            if chain is not None:
                self._compare(replay, chain, applied)
            self._heads(replay, applied if chain is not None else -1)
            if replay.height >= applied:  # an older state would ask for what is rightly destroyed
                content = ContentAudit(replay.chain, genesis.chain_id, self.findings, self.notes)
                content.run(self._node_id, self.settings)
        return replay

    def _watch_journals(self, replay: Replay, applied: int) -> None:
        """Has the chain's journals compared with each block as the replay stores it."""
        try:
            filled = {path.parent.name for path in (self.folder / "chain").glob("*/*.data")}
            journals = open_journals(self.folder / "chain", applied)
            for journal in journals:
                journal.check()
        except LedgerError as error:
            self._report_damage(None, "chain", "its recent records", error)
            return

        for name, journal in zip((REPLACED, CHANGED), journals, strict=True):
            if not journal.heights and name in filled:
                self.notes.append(
                    f"chain/{name} has lost data, as in a power cut. The node will start it anew; "
                    "no block is lost. If there was no power cut, check the disk."
                )

        def compare(execution: Execution) -> None:
            for finding in journal_differences(replay, execution, journals):
                self.findings.add(finding)

        replay.applied = compare

    def _start_replay(
        self, genesis: Genesis, anchor: Position, kept_heights: int, checks: ThreadPoolExecutor
    ) -> Replay | None:
        """Returns a replay that starts at genesis, or at the snapshot where the log begins."""
        if anchor.index == 0:
            return Replay.create(self.scratch, genesis, kept_heights, checks)
        try:
            files = SnapshotFolder(self.folder / "snapshots").newest()
            if files is None or files.manifest.height < anchor.index:
                problem = f"is missing, and the log begins at height {anchor.index + 1}"
                self._report(anchor.index, "snapshots", "the snapshot to begin with", problem)
                return None
            self._first_snapshot = files.manifest
            return Replay.upon(self.scratch, genesis, files, kept_heights, checks)
        except LedgerError as error:
            self._report(anchor.index, "snapshots", "the newest snapshot", error.detail)
            return None

    def _extent(self, chain: View | None, state: LogState) -> tuple[int, int]:
        """Returns the chain's applied height and the oldest height whose state it keeps."""
        applied = self._height(chain, APPLIED_KEY, "applied height", state.commit)
        default = max(0, applied - KEPT_HEIGHTS)
        oldest = self._height(chain, OLDEST_KEY, "oldest height whose state is kept", default)
        if oldest > applied:
            problem = f"is beyond the applied height {applied}"
            self._report(None, "chain", f"oldest height whose state is kept, {oldest},", problem)
            oldest = default
        return applied, oldest

    def _height(self, chain: View | None, key: bytes, description: str, default: int) -> int:
        if chain is None:
            return default
        try:
            return decode_height(chain.get(key) or b"")
        except LedgerError as error:
            self._report_damage(None, "chain", description, error)
            return default

    def _execute(self, replay: Replay, entries: Iterator[Entry], applied: int) -> None:
        """Executes the log up to the chain's height, and checks the remaining entries."""
        try:
            self._skip(entries, replay.start)
            for height in replay.run(islice(entries, max(0, applied - replay.start))):
                if self.progress is not None:
                    self.progress(height, applied)
            for _ in entries:
                pass
        except LedgerError as error:
            reached = self._log_end.index + 1 if self._log_end else 1
            self._report_damage(reached, "log", f"entry {reached}", error)
        if replay.height < applied:
            problem = f"says it is of height {applied}, but the log ends at {replay.height}"
            self._report(replay.height + 1, "chain", "applied height", problem)

    def _skip(self, entries: Iterator[Entry], start: int) -> None:
        """Checks the entries up to the snapshot, and that the snapshot belongs to this log."""
        manifest = self._first_snapshot
        if manifest is None or self._log_end is None:
            return
        for _ in islice(entries, max(0, start - self._log_end.index)):
            pass
        if (self._log_end.index, self._log_end.hash) != (start, manifest.entry_hash):
            self._report(start, "snapshots", "the newest snapshot", "is not of this log")

    def _compare(self, replay: Replay, chain: View, applied: int) -> None:
        receipts_from = self._receipts_from(chain)
        tolerance = Tolerance(replay.database, replay.start, receipts_from, replay.latest_expiry_us)
        faults = differences(replay.database, chain, replay.written, tolerance)
        if replay.height < applied:
            self.notes.append(
                f"The chain was compared up to height {replay.height}, where the log ends: its "
                "headers, receipts, history and indexes, not its state."
            )
            faults = (finding for finding in faults if _applies_at(finding, replay.height))
        elif replay.start:
            self.notes.append(
                f"It was executed from height {replay.start} on, where its newest snapshot stands: "
                "the blocks before it are not all there. What older blocks left in its indexes, "
                "and the trees of older heights, were not made again."
            )
        for finding in faults:
            self.findings.add(finding)

    def _heads(self, replay: Replay, applied: int) -> None:
        """Checks the certified and the signed heads against the executed chain."""
        chain, chain_id = replay.chain, replay.genesis.chain_id
        for snapshot in SnapshotFolder(self.folder / "snapshots").complete_folders():
            with suppress(LedgerError):  # already reported
                certificates = read_certificates(snapshot)
                store = f"snapshots/{snapshot.name}"
                for finding in certificate_faults(store, certificates, chain, chain_id):
                    self.findings.add(finding)
        for finding in mark_faults(self.folder / "head.mark", chain, chain_id):
            self.findings.add(finding)
        if not paths.exists(self.folder / "heads"):
            return
        book = self._open_store("heads", MOVE_HEADS)
        if book is None:
            return
        with closing(book):
            for finding in head_faults(book, chain, chain_id, min(applied, replay.height)):
                self.findings.add(finding)

    def _receipts_from(self, chain: View) -> int:
        """Returns the oldest height with receipts as the node records it, and checks it."""
        description, recorded = "oldest height whose receipts are kept", 0
        if chain.get(RECEIPTS_FROM_KEY) is not None:
            recorded = self._height(chain, RECEIPTS_FROM_KEY, description, 0)
        with suppress(LedgerError):  # the comparison reports unreadable records
            for key, _ in chain.scan(receipts_key(0), receipts_key(BEYOND_EVERY_INDEX)):
                if key != receipts_key(recorded):
                    problem = (
                        f"says {recorded}, but the oldest stored receipts are at another height"
                    )
                    self._report(None, "chain", description, problem)
                break
        return recorded

    def _entries(self, log: View, anchor: Position, state: LogState) -> Iterator[Entry]:
        """Yields the log's entries, each checked; at the end checks the log against its marker."""
        marker = Marker.open(self.folder / "log.marker")
        marker.close()
        marked = anchor
        for entry in checked_entries(log, anchor):
            self._log_end = Position(entry.index, entry.term, entry.hash)
            if entry.index == marker.mark.index:
                marked = self._log_end
            yield entry
        check_mark(marker.mark, marked, self._log_end or anchor, state)

    # Recording findings.

    def _report(self, height: int | None, store: str, record: str, problem: str) -> None:
        self.findings.add(Finding(height, store, record, problem))

    def _report_damage(
        self, height: int | None, store: str, record: str, error: LedgerError
    ) -> None:
        if error.code is not Code.DATA_DAMAGED and error.code is not Code.FORMAT_UNKNOWN:
            raise error
        self._report(height, store, record, error.detail)


def _has_records(chain: View) -> bool:
    try:
        return chain.last_key(b"", b"\xff") is not None
    except LedgerError:  # damaged, so not empty; the comparison will report it
        return True


def _applies_at(finding: Finding, height: int) -> bool:
    """Returns whether a finding concerns a record that a chain of this lower height has too."""
    unchanging = finding.key is not None and finding.key[:1] in _UNCHANGING
    return unchanging and finding.height is not None and finding.height <= height
