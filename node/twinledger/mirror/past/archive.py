"""Reads blocks and states from the mirror's tables, for the node's own builders of claims.

No value gets a proof before the tree of its height has the root in that block's header. So a
damaged table gives an error, and never a wrong claim. No rights apply here.
"""

import logging
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property
from itertools import groupby
from operator import itemgetter
from typing import Final

from sqlalchemy import select

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Receipt, receipts_match
from twinledger.core.ledger.trees import history_tree
from twinledger.core.ledger.trees.merkle import node_hash, tree_hash
from twinledger.core.ledger.trees.state_proof import End, StateProof, verify_presence
from twinledger.core.ledger.trees.state_tree_page import path_of
from twinledger.core.proofs.building.sources import (
    Location,
    ProvenLeaf,
    ProvenTwin,
    ProvenValue,
    UpdateLocation,
)
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import twin_key
from twinledger.core.twins.state_kinds import (
    LeafPosition,
    leaf_record_key,
    leaf_records,
    state_leaf_kind,
    twin_leaf,
    twin_leaves,
)
from twinledger.core.twins.tree import leaf_change
from twinledger.core.twins.tree import path_of as twin_path_of
from twinledger.core.twins.tree_proof import verify_leaf, verify_leaves
from twinledger.mirror.database import schema, subtrees
from twinledger.mirror.database.blocks import Body
from twinledger.mirror.database.versions.buckets import Tree
from twinledger.mirror.database.versions.checkpoints import Base, base_of
from twinledger.mirror.database.versions.lookups import covered_ranges
from twinledger.mirror.database.versions.states import Derivations, PastState
from twinledger.mirror.past.advice import uncovered, with_members
from twinledger.mirror.past.progress import OnProgress, no_progress
from twinledger.mirror.past.trees import Trees
from twinledger.mirror.reading.view import View

_LEVELS_IN_A_TILE: Final = subtrees.WIDTH.bit_length() - 1
_TREES_KEPT: Final = 64
"""Of states, and of twins. A large one takes 300 kB."""

_logger = logging.getLogger(__name__)


class ArchiveChain:
    """A `ProvenChain` over one view, for one thread. It keeps the trees that it has built.

    A method that takes a height raises HEIGHT_NOT_REACHED, the error of `uncovered` if it needs a
    state that the mirror lacks, and DATABASE_DAMAGED for rows that differ from their header.
    """

    def __init__(self, view: View, progress: OnProgress = no_progress) -> None:
        """`progress` is called while trees are built, and may raise to cancel that."""
        self._view, self._progress = view, progress
        self._derivations = Derivations(view.connection)
        self._state_trees: dict[int, Tree] = {}
        self._twin_trees: dict[bytes, Tree] = {}
        self._history_hashes: dict[history_tree.SubtreeId, bytes] = {}
        self._last_body: tuple[int, Body] | None = None

    @property
    def size(self) -> int:
        """The number of blocks."""
        return self._view.newest_height + 1

    @cached_property
    def _trees(self) -> Trees:
        return Trees(self._view.connection, self._derivations, self._progress)

    @cached_property
    def _covered(self) -> list[range]:
        return covered_ranges(self._view.connection)

    # The state, without proofs.

    def state_at(self, height: int) -> PastState:
        """Returns the state after a block. It builds no tree, so nothing in it is verified."""
        return PastState(self._view.connection, self._range_of(height), height, self._derivations)

    def get(self, key: bytes, height: int) -> bytes | None:
        """Returns the unverified value of any key after a block, or None."""
        with _checking("the records", height):
            return self.state_at(height).get(key)

    # The state, with proofs.

    def state(self, key: bytes, height: int) -> ProvenValue:
        """Proves a value after a block; raises BAD_REQUEST unless it is of the state tree."""
        state_leaf_kind(key, Code.BAD_REQUEST)
        with _checking("the records", height):
            proof = self._prove(path_of(key), height)
            if proof.end is not End.LEAF:
                return ProvenValue(None, proof)
            value = self.get(key, height) or b""
            verify_presence(self._state_trees[height].root, key, value, proof)
        return ProvenValue(value, proof)

    def twin(self, twin_id: TwinId, height: int) -> ProvenTwin:
        """Proves a whole twin after a block."""
        twin = self.state(twin_key(twin_id), height)
        if twin.value is None:
            return ProvenTwin(twin, ())
        with _checking(f"the records of {twin_id}", height):
            leaves = tuple(sorted(twin_leaves(self.state_at(height).scan, twin_id).values()))
            verify_leaves(TwinRecord.decode(twin_id, twin.value).property_root, leaves)
        return ProvenTwin(twin, leaves)

    def twin_property(self, twin_id: TwinId, key: bytes, height: int) -> ProvenLeaf:
        """Proves a leaf of a twin's tree, or its absence; raises BAD_REQUEST for no such kind."""
        record_key = leaf_record_key(LeafPosition(twin_id, key), Code.BAD_REQUEST)
        twin = self.state(twin_key(twin_id), height)
        if twin.value is None:
            return ProvenLeaf(twin, None, None)
        tree = self._twin_tree(TwinRecord.decode(twin_id, twin.value), height)
        proof = self._trees.prove(tree, twin_path_of(key))
        if proof.end is not End.LEAF:
            return ProvenLeaf(twin, None, proof)
        with _checking(f"the records of {twin_id}", height):  # the tree may be of another height
            leaf = twin_leaf(key, self.get(record_key, height) or b"")
            verify_leaf(tree.root, leaf, proof)
        return ProvenLeaf(twin, leaf, proof)

    def _prove(self, path: bytes, height: int) -> StateProof:
        """Proves a path from the last checkpoint, or from the whole state if that fails."""
        with suppress_codes(Code.DATA_DAMAGED):
            if tree := self._state_trees.get(height):
                return self._trees.prove(tree, path)
            if base := base_of(self._view.connection, self._range_of(height), height):
                return self._trees.prove(self._state_tree(height, base), path)
        if tree or base:
            text = (
                "block %d has a damaged checkpoint; repair the mirror (docs/operations/mirror.md)"
            )
            _logger.warning(text, height)
        return self._trees.prove(self._state_tree(height, None), path)

    def _state_tree(self, height: int, base: Base | None) -> Tree:
        tree = self._trees.state_tree(self._range_of(height), height, base)
        if tree.root != self.header(height).state_root:
            raise LedgerError(Code.DATA_DAMAGED, f"the state of block {height}")
        _keep(self._state_trees, height, tree)
        return tree

    def _twin_tree(self, twin: TwinRecord, height: int) -> Tree:
        if twin.property_root not in self._twin_trees:
            records = leaf_records(self.state_at(height).scan, twin.twin_id)
            with _checking(f"the records of {twin.twin_id}", height):
                tree = self._trees.twin_tree(leaf_change(*twin_leaf(*record)) for record in records)
            if tree.root != twin.property_root:
                raise _mismatch(f"the records of {twin.twin_id}", height)
            _keep(self._twin_trees, tree.root, tree)
        return self._twin_trees[twin.property_root]

    def _range_of(self, height: int) -> range:
        self._require_sizes(height, height + 1)
        for heights in self._covered:
            if height in heights:
                return heights
        raise uncovered(self._view, height)

    # Headers and their tree.

    def header(self, height: int) -> BlockHeader:
        """Returns a block's header."""
        return BlockHeader.decode(self.header_bytes(height))

    def header_bytes(self, height: int) -> bytes:
        """Returns a block's header as it was hashed."""
        self._require_sizes(height, height + 1)
        headers = subtrees.headers(self._view.connection, range(height, height + 1))
        if not headers:
            raise LedgerError(Code.DATABASE_DAMAGED, f"block {height} is missing")
        return headers[0]

    def history_hash(self, subtree: history_tree.SubtreeId) -> bytes:
        """Returns the hash over a complete subtree of headers."""
        if subtree not in self._history_hashes:
            stored_level, levels_above = divmod(subtree.level, _LEVELS_IN_A_TILE)
            numbers = range(subtree.number << levels_above, subtree.number + 1 << levels_above)
            hashes = subtrees.hashes(self._view.connection, stored_level, numbers)
            if len(hashes) != len(numbers):
                raise LedgerError(Code.DATABASE_DAMAGED, "rows of blocks or subtrees are missing")
            while len(hashes) > 1:
                hashes = list(map(node_hash, hashes[::2], hashes[1::2], strict=False))
            self._history_hashes[subtree] = hashes[0]
        return self._history_hashes[subtree]

    def history_root(self, size: int) -> bytes:
        """Returns the root of the history tree at a size."""
        self._require_sizes(0, size)
        return history_tree.root(self, size)

    def inclusion(self, height: int, size: int) -> tuple[bytes, ...]:
        """Returns the inclusion path of a header in the head of a size."""
        self._require_sizes(height, size)
        return history_tree.inclusion_proof(self, height, size)

    def consistency(self, first: int, second: int) -> tuple[bytes, ...]:
        """Returns the consistency path between two sizes."""
        self._require_sizes(first - 1, second)
        return history_tree.consistency_proof(self, first, second)

    def _require_sizes(self, height: int, size: int) -> None:
        """Raises unless the mirror has a tree of a size, and that has a leaf for the height."""
        if size > self.size:
            detail = f"block {size - 1}; the mirror's newest is {self.size - 1}"
            raise LedgerError(Code.HEIGHT_NOT_REACHED, detail)
        if not 0 <= height < size:
            raise LedgerError(Code.BAD_REQUEST, f"block {height} is not among the first {size}")

    # Bodies.

    def transactions(self, height: int) -> Sequence[bytes]:
        """Returns a block's transactions, or raises PRUNED."""
        return self._body(height).transactions

    def receipts(self, height: int) -> Sequence[bytes]:
        """Returns a block's receipts, or raises PRUNED."""
        return self._body(height).receipts

    def updates(self, twin_id: str, after_version: int, limit: int) -> Sequence[UpdateLocation]:
        """Returns the locations of a twin's updates after a version; PRUNED if it lacks one."""
        update, twins = schema.updates.c, schema.twins.c
        newest = self._view.scalar(select(twins.version).where(twins.twin_id == twin_id)) or 0
        count = min(limit, newest - after_version)
        if count <= 0:
            return ()
        versions = update.version.between(after_version + 1, after_version + count)
        columns = (update.version, update.height, update.transaction_index, update.operation_index)
        query = select(*columns).where(update.twin_id == twin_id, versions)
        rows = self._view.rows(query.order_by(update.version))
        if len(rows) < count:
            detail = f"it lacks updates of {twin_id} before block {self._view.history_from:,}"
            raise with_members(self._view, max(self._view.history_from - 1, 0), detail)
        locations = []
        for (height, index), of_transaction in groupby(rows, itemgetter(1, 2)):
            receipt = self._receipt(height, index)
            for version, _, _, operation in of_transaction:
                history_id = receipt.events[operation].effect or receipt.transaction_id
                locations.append(UpdateLocation(version, height, index, operation, history_id))
        return locations

    def location(self, transaction_id: bytes) -> Location | None:
        """Returns the location of the transaction that consumed an id, if the mirror has it."""
        stored = schema.transactions.c
        query = select(stored.height, stored.transaction_index)
        row = self._view.row(query.where(stored.transaction_id == transaction_id.hex()))
        return None if row is None else Location(*row)

    def _receipt(self, height: int, index: int) -> Receipt:
        stored = schema.transactions.c
        position = stored.height == height, stored.transaction_index == index
        raw = self._view.scalar(select(stored.receipt).where(*position))
        if raw is None:
            raise _mismatch("the transactions", height)
        return Receipt.decode(raw)

    def _body(self, height: int) -> Body:
        if self._last_body is None or self._last_body[0] != height:
            self._last_body = height, self._read_body(height)
        return self._last_body[1]

    def _read_body(self, height: int) -> Body:
        header = self.header(height)
        stored = schema.transactions.c
        blocks = schema.blocks.c
        query = select(stored.signed, stored.receipt).where(stored.height == height)
        rows = self._view.rows(query.order_by(stored.transaction_index))
        count = select(blocks.transactions).where(blocks.height == height)
        if not rows and self._view.scalar(count) is None:
            raise LedgerError(Code.PRUNED, f"block {height} was pruned before the mirror read it")
        body = Body(tuple([row.signed for row in rows]), tuple([row.receipt for row in rows]))
        if tree_hash(body.transactions) != header.transactions_root or not receipts_match(
            body.receipts, header.receipts_root
        ):
            raise _mismatch("the transactions", height)
        return body


def _keep[Key](trees: dict[Key, Tree], key: Key, tree: Tree) -> None:
    if len(trees) >= _TREES_KEPT:
        del trees[next(iter(trees))]
    trees[key] = tree


@contextmanager
def _checking(subject: str, height: int) -> Iterator[None]:
    """Blames the database for a leaf that cannot be read, or that is not in its tree."""
    try:
        yield
    except LedgerError as error:
        if error.code in (Code.DATA_DAMAGED, Code.PROOF_INVALID):
            raise _mismatch(subject, height) from None
        raise


def _mismatch(subject: str, height: int) -> LedgerError:
    detail = f"{subject} that it has for block {height} are not those that the members signed"
    return LedgerError(Code.DATABASE_DAMAGED, detail)
