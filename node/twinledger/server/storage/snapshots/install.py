"""Builds a chain from a snapshot, trusting only what follows from its head.

The manifest has the hash of the head's header, and the caller checks that against a certified head
or against the offer from consensus. That hash pins all headers. The headers pin the receipts and
the state. The twins' records in the state pin their trees and histories. Anything else in the
snapshot is refused.
"""

from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

from twinledger.core.consortium.configuration import load_configuration
from twinledger.core.consortium.members import CONSORTIUM_KEY, consortium_hash
from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader, header_hash
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import (
    FAILURE_KINDS,
    EventKind,
    Receipt,
    decode_refusals,
    receipts_match,
)
from twinledger.core.ledger.state import Overlay
from twinledger.core.ledger.trees.history_tree import SubtreeId, append
from twinledger.core.ledger.trees.state_tree import PageWriter, update
from twinledger.core.ledger.trees.state_tree_page import (
    EMPTY,
    HEIGHT_SIZE,
    Branch,
    Page,
    PageKey,
    decode_page,
)
from twinledger.core.proofs.building.sources import Location, UpdateLocation
from twinledger.core.twins.history import next_head
from twinledger.core.twins.reading import twins
from twinledger.core.twins.state_kinds import (
    StateKind,
    StateLeafKind,
    TwinLeafKind,
    kind_of,
    leaf_records,
    twin_leaf,
)
from twinledger.core.twins.tree import leaf_change
from twinledger.server.storage.chain.reader import Bodies, ChainReader, Companions
from twinledger.server.storage.chain.records import (
    APPLIED_KEY,
    OLDEST_KEY,
    RECEIPTS_FROM_KEY,
    Change,
    after_prefix,
    consortium_key,
    decode_block_updates,
    decode_height,
    decode_receipts,
    decode_update,
    encode_block_updates,
    encode_height,
    encode_location,
    header_key,
    history_key,
    index_changes,
    newest_page_key,
    page_changes,
    receipts_key,
    tally_changes,
    transaction_key,
    update_change,
    update_key,
    updates_prefix,
)
from twinledger.server.storage.chain.store import open_database
from twinledger.server.storage.disk.database import Database, View
from twinledger.server.storage.disk.failure import FileLimitReached, OutOfFiles
from twinledger.server.storage.snapshots.content import (
    CONSORTIUMS,
    HEADERS,
    KINDS,
    RECEIPTS,
    UPDATES,
    remembered_blocks,
)
from twinledger.server.storage.snapshots.files import SnapshotFiles
from twinledger.server.storage.snapshots.format import Manifest, Pair, snapshot_invalid

_BATCH_BYTES: Final = 1 << 20
"""The size of one batch of written records, or of leaves added to a tree."""
_RECORD_BYTES: Final = 256
"""The approximate overhead of a record."""


def install_chain(
    path: Path,
    files: SnapshotFiles,
    genesis_header: bytes,
    bodies: Bodies,
    check_room: Callable[[], None] | None,
) -> None:
    """Builds a chain in a folder that does not exist yet. It is synced when this returns.

    `check_room`, if given, is called before each write and may raise DISK_LOW.

    Raises:
        LedgerError: SNAPSHOT_INVALID, DISK_LOW.
        StorageFailure: the disk failed or is full.
    """
    database = open_database(path, create=True)
    try:
        installation = _Installation(database, files.manifest, bodies, check_room)
        installation.run(files.pairs(), genesis_header)
    except LedgerError as error:
        if error.code in (Code.SNAPSHOT_INVALID, Code.DISK_LOW):
            raise
        raise snapshot_invalid(error.detail) from error
    except ValueError as error:
        raise snapshot_invalid("a record is not readable") from error
    except FileLimitReached as failure:  # the next attempt makes a new store
        raise OutOfFiles(failure.sentence) from failure
    finally:
        database.close()


class _Installation:
    def __init__(
        self,
        database: Database,
        manifest: Manifest,
        bodies: Bodies,
        check_room: Callable[[], None] | None,
    ) -> None:
        self._database = database
        self._manifest = manifest
        self._check_room = check_room
        self._chain = ChainReader(database, Companions(bodies))
        self._updates_listed = 0
        self._pages = _Pages(database)

    def run(self, pairs: Iterable[Pair], genesis_header: bytes) -> None:
        self._write(self._checked(pairs))
        height = self._manifest.height
        self._write([(APPLIED_KEY, encode_height(height)), (OLDEST_KEY, encode_height(height))])
        self._write(self._history(genesis_header))
        head = self._chain.header(height)
        if self._chain.get(CONSORTIUM_KEY) != self._chain.consortium_at(height):
            raise snapshot_invalid("the consortium is not that of its header")
        self._build_state_tree(head)
        if load_configuration(self._chain).encode() != self._manifest.configuration:
            raise snapshot_invalid("its configuration does not match its state")
        self._build_twin_trees()
        self._write(self._updates_by_twin())
        self._check_histories()
        self._write(self._window())
        self._derive_from_state()
        self._database.write([], sync=True)

    def _write(self, changes: Iterable[Change]) -> None:
        for batch in _batches(changes):
            self._put(batch)

    def _put(self, changes: Iterable[Change]) -> None:
        if self._check_room is not None:
            self._check_room()
        self._database.write(changes, sync=False)

    def _checked(self, pairs: Iterable[Pair]) -> Iterator[Change]:
        """Yields the records, checking that their kinds are known and their keys ascend."""
        previous = b""
        for key, value in pairs:
            if key[:1] not in KINDS or key <= previous:
                raise snapshot_invalid(f"the record {key[:64].hex()} is unknown or out of order")
            previous = key
            yield key, value

    # Headers.

    def _history(self, genesis_header: bytes) -> Iterator[Change]:
        """Checks that the headers form a chain from genesis to the head, and builds their tree."""
        tree = _HistoryBuilder()
        size = 0
        parent = previous = b""
        for key, raw in self._database.scan(HEADERS, after_prefix(HEADERS)):
            header = _header(raw)
            follows = raw == genesis_header if size == 0 else header.parent_hash == parent
            if key != header_key(size) or header.height != size or not follows:
                raise snapshot_invalid(f"the header of height {size} does not follow its parent")
            self._check_consortium(header, previous)
            parent = header_hash(raw)
            previous = header.consortium_hash
            yield from tree.append(size, raw)
            size += 1
        surplus = self._database.scan(consortium_key(size), after_prefix(CONSORTIUMS))
        if next(surplus, None) is not None:
            raise snapshot_invalid("it has consortiums of unknown blocks")
        manifest = self._manifest
        if size != manifest.height + 1 or parent != manifest.header_hash:
            raise snapshot_invalid(f"its headers do not lead to height {manifest.height}")
        if header.term != manifest.term:
            raise snapshot_invalid("its log entry is of another term than its header")

    def _check_consortium(self, header: BlockHeader, previous: bytes) -> None:
        """Checks that a block which changed the consortium comes with the new leaf."""
        leaf = self._database.get(consortium_key(header.height))
        actual = previous if leaf is None else consortium_hash(leaf)
        if actual != header.consortium_hash:
            raise snapshot_invalid(f"the consortium of height {header.height} is wrong")

    # State.

    def _build_state_tree(self, head: BlockHeader) -> None:
        """Builds the state tree in batches, and checks its root against the head."""
        parent: Branch | None = None
        for part in _batches(self._state_of(StateLeafKind)):
            done = update(self._pages, parent, head.height, dict(part))
            self._put(page_changes(done.pages, done.stale))
            parent = Branch(done.root, head.height)
        if parent is None or parent.hash != head.state_root:
            raise snapshot_invalid(f"its state is not that of height {head.height}")

    def _build_twin_trees(self) -> None:
        """Builds each twin's tree, and checks its root against the twin's record."""
        leaf_count = 0
        for twin in twins(self._chain):
            # One record at a time: a writer can give a twin gigabytes of values.
            records = leaf_records(self._chain.scan, twin.twin_id)
            changes = [leaf_change(*twin_leaf(key, raw)) for key, raw in records]
            writer = PageWriter(self._pages, twin.property_height)
            if writer.change_twin(twin.twin_id, EMPTY, 0, changes) != twin.property_root:
                raise snapshot_invalid(f"the properties of twin {twin.twin_id} are wrong")
            self._put(page_changes(writer.pages))
            leaf_count += len(changes)
        if leaf_count != sum(1 for _ in self._state_of(TwinLeafKind)):
            raise snapshot_invalid("it has properties of unknown twins")

    def _state_of(self, sort: type[StateKind]) -> Iterator[Pair]:
        """Yields the records of the state whose kinds are of one sort. Refuses unknown kinds."""
        for key, raw in self._chain.scan(b""):
            if isinstance(kind_of(key, Code.SNAPSHOT_INVALID), sort):
                yield key, raw

    def _derive_from_state(self) -> None:
        """Checks the form of each record, and builds indexes and tallies as if all were new."""
        for part in _batches(self._chain.scan(b"")):
            draft = Overlay(self._chain)
            entries = list[Change]()
            for key, raw in part:
                kind = kind_of(key, Code.SNAPSHOT_INVALID)
                if isinstance(kind, StateLeafKind):
                    kind.decode(key[len(kind.prefix) :].decode(), raw)
                if kind.count is not None:
                    kind.count(draft, key, raw)
                entries += index_changes(key, None, raw)
            self._put([*entries, *tally_changes(draft.tallies)])

    # Receipts.

    def _window(self) -> Iterator[Change]:
        """Checks the receipts of the remembered blocks; yields transactions' locations."""
        height = self._manifest.height
        window = remembered_blocks(self._chain, height)
        checked = 0
        for expected, (key, record) in zip(
            window, self._database.scan(RECEIPTS, after_prefix(RECEIPTS)), strict=False
        ):
            if key != receipts_key(expected):
                break
            receipts, refusals = decode_receipts(record)
            if not receipts_match(receipts, self._chain.header(expected).receipts_root):
                raise snapshot_invalid(f"the receipts of height {expected} are wrong")
            checked += 1
            failures = list[int]()
            fired = set[tuple[int, int | None]]()
            for index, receipt in enumerate(map(Receipt.decode, receipts)):
                if receipt.consumed:
                    yield _location_change(receipt.transaction_id, expected, index)
                if not receipt.committed:
                    failures.append(index)
                failures += [index for event in receipt.events if event.kind in FAILURE_KINDS]
                kinds = enumerate(event.kind for event in receipt.events)
                fired |= {(index, at) for at, kind in kinds if kind is EventKind.RULE_FIRED}
            reasons = (
                (refusal.index, refusal.failed_operation) for refusal in decode_refusals(refusals)
            )
            # A rule that fired has a reason only because it left something out.
            refused = [index for index, at in reasons if (index, at) not in fired]
            if refused != failures[: len(refused)]:
                raise snapshot_invalid(
                    f"the refusals of height {expected} do not match its receipts"
                )
        surplus = next(self._database.scan(receipts_key(window.stop), after_prefix(RECEIPTS)), None)
        if checked != len(window) or surplus is not None:
            raise snapshot_invalid(f"it lacks receipts of blocks from {window.start} on")
        if window.start:
            yield RECEIPTS_FROM_KEY, encode_height(window.start)

    # Twins.

    def _updates_by_twin(self) -> Iterator[Change]:
        """Yields the updates of each block, keyed by twin, and their transactions' locations."""
        for key, record in self._database.scan(UPDATES, after_prefix(UPDATES)):
            height = decode_height(key[1:])
            updates = decode_block_updates(height, record)
            order = [
                (location.transaction_index, location.operation_index) for _, location in updates
            ]
            in_order = bool(updates) and order == sorted(set(order))
            if not in_order or encode_block_updates(updates) != record:
                raise snapshot_invalid(f"the updates of height {height} are malformed")
            self._updates_listed += len(updates)
            previous = -1
            for twin_id, location in updates:
                yield update_change(twin_id, location)
                # Later updates may have the ids of effects. So may the first, of an approval or a
                # trigger, which does no harm: no transaction has such an id.
                if location.transaction_index != previous:
                    previous = location.transaction_index
                    yield _location_change(location.history_id, height, previous)

    def _check_histories(self) -> None:
        """Checks each twin's updates against its history head."""
        expected = 0
        for twin in twins(self._chain):
            expected += twin.version
            head, version = domains.ZERO_HASH, 0
            prefix = updates_prefix(twin.twin_id)
            for key, record in self._database.scan(prefix, after_prefix(prefix)):
                version += 1
                if key != update_key(twin.twin_id, version):
                    raise snapshot_invalid(f"the history of twin {twin.twin_id} has a gap")
                location = decode_update(key, record)
                head = self._next_head(twin.twin_id, head, location)
            if (version, head) != (twin.version, twin.history_head):
                raise snapshot_invalid(f"the history of twin {twin.twin_id} is wrong")
        if expected != self._updates_listed:
            raise snapshot_invalid("it has updates of unknown twins")

    def _next_head(self, twin_id: TwinId, head: bytes, location: UpdateLocation) -> bytes:
        return next_head(
            head,
            twin_id,
            location.version,
            location.history_id,
            location.operation_index,
            location.height,
            Timestamp(self._chain.header(location.height).time_us),
        )


class _Pages:
    """Reads the pages written so far. They are not cached, because here they are overwritten."""

    def __init__(self, view: View) -> None:
        self._view = view

    def tree_page(self, key: PageKey) -> Page:
        return decode_page(key, (self._view.get(newest_page_key(key)) or b"")[HEIGHT_SIZE:])


class _HistoryBuilder:
    """The history tree while it is built. Appending reads only the last hash of each level."""

    def __init__(self) -> None:
        self._last: dict[int, tuple[int, bytes]] = {}

    def history_hash(self, subtree: SubtreeId) -> bytes:
        number, subtree_hash = self._last[subtree.level]
        if number != subtree.number:
            raise snapshot_invalid("the history tree does not grow in order")
        return subtree_hash

    def append(self, size: int, raw: bytes) -> Iterator[Change]:
        for subtree, subtree_hash in append(self, size, raw).items():
            self._last[subtree.level] = (subtree.number, subtree_hash)
            yield history_key(subtree), subtree_hash


def _batches[C: (Change, Pair)](changes: Iterable[C]) -> Iterator[list[C]]:
    """Yields records in batches of bounded size, whether they are many or large."""
    batch = list[C]()
    size = 0
    for change in changes:
        key, value = change
        batch.append(change)
        size += len(key) + len(value or b"") + _RECORD_BYTES
        if size >= _BATCH_BYTES:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch


def _header(raw: bytes) -> BlockHeader:
    try:
        return BlockHeader.decode(raw)
    except LedgerError as error:
        raise snapshot_invalid("a header is not readable") from error


def _location_change(transaction_id: bytes, height: int, index: int) -> Change:
    return transaction_key(transaction_id), encode_location(Location(height, index))
