"""Proofs from one node's chain: of its state and twins at a height, and of its history."""

from collections.abc import Iterator
from contextlib import contextmanager

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.trees.history_tree import consistency_proof, inclusion_proof, root
from twinledger.core.ledger.trees.state_proof import End, verify_presence
from twinledger.core.ledger.trees.state_prover import prove
from twinledger.core.ledger.trees.state_tree_page import Branch
from twinledger.core.proofs.building.sources import (
    ProvenLeaf,
    ProvenTwin,
    ProvenValue,
)
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import twin_key
from twinledger.core.twins.state_kinds import (
    LeafPosition,
    leaf_record_key,
    state_leaf_kind,
    twin_leaf,
    twin_leaves,
)
from twinledger.core.twins.tree import TwinLeaf, prove_leaf
from twinledger.core.twins.tree_proof import property_root, verify_leaf, verify_leaves
from twinledger.server.storage.chain.past import PastLeaves, check_kept
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.disk.failure import REBUILD_CHAIN, damaged


class ChainProofs:
    """Builds proofs. Pass it a snapshot, because all its reads must be at one height."""

    def __init__(self, chain: ChainReader) -> None:
        """`chain` is the chain to prove things about."""
        self._chain = chain
        self._state_roots: dict[int, bytes] = {}

    @property
    def size(self) -> int:
        """The number of leaves in the history tree."""
        applied = self._chain.applied_height
        return 0 if applied is None else applied + 1

    def state(self, key: bytes, height: int) -> ProvenValue:
        """Proves the value of a key after a block, under that block's state root.

        Raises:
            LedgerError: HEIGHT_NOT_REACHED; PRUNED, naming the oldest height that can be proven;
                BAD_REQUEST for a key of a twin's own tree or of no known kind; DATA_DAMAGED.
        """
        state_leaf_kind(key, Code.BAD_REQUEST)
        state_root = self._state_roots.get(height)
        if state_root is None:
            check_kept(self._chain, height)
            state_root = self._state_roots[height] = self._chain.header(height).state_root
        proof = prove(self._chain, Branch(state_root, height), key)
        if proof.end is not End.LEAF:
            return ProvenValue(None, proof)
        value = self._chain.trees.value_at(key, height)
        with _failure_is_damage(f"The state at height {height} does not match its root"):
            verify_presence(state_root, key, value or b"", proof)
        return ProvenValue(value, proof)

    def twin(self, twin_id: TwinId, height: int) -> ProvenTwin:
        """Proves a whole twin after a block: its record and all leaves of its tree.

        Raises:
            LedgerError: HEIGHT_NOT_REACHED, PRUNED, DATA_DAMAGED.
        """
        proven = self.state(twin_key(twin_id), height)
        if proven.value is None:
            return ProvenTwin(proven, ())
        # The record has the root of its leaves. If it is unchanged, no older values are needed.
        chain = self._chain
        is_unchanged = height == chain.applied_height or proven.value == chain.get(
            twin_key(twin_id)
        )
        with _failure_is_damage(_leaves_mismatch(twin_id, height)):
            expected = TwinRecord.decode(twin_id, proven.value).property_root
            leaves = _leaves(chain, twin_id) if is_unchanged else ()
            if property_root(leaves) != expected:  # also if a block has been stored meanwhile
                leaves = _leaves(PastLeaves(chain, height), twin_id)
                verify_leaves(expected, leaves)
        return ProvenTwin(proven, leaves)

    def twin_property(self, twin_id: TwinId, key: bytes, height: int) -> ProvenLeaf:
        """Proves one leaf of a twin's tree, or its absence, after a block.

        `key` is that of the leaf: `reported/PATH`, `desired/PATH` or `relationship/NAME/TARGET`.

        Raises:
            LedgerError: HEIGHT_NOT_REACHED, PRUNED, DATA_DAMAGED; BAD_REQUEST for a key of no
                known kind.
        """
        record_key = leaf_record_key(LeafPosition(twin_id, key), Code.BAD_REQUEST)
        twin = self.state(twin_key(twin_id), height)
        if twin.value is None:
            return ProvenLeaf(twin, None, None)
        tree = TwinRecord.decode(twin_id, twin.value).tree
        proof = prove_leaf(self._chain, twin_id, tree, key)
        if proof.end is not End.LEAF:
            return ProvenLeaf(twin, None, proof)
        with _failure_is_damage(_leaves_mismatch(twin_id, height)):
            leaf = twin_leaf(key, self._chain.trees.value_at(record_key, height) or b"")
            verify_leaf(tree.hash, leaf, proof)
        return ProvenLeaf(twin, leaf, proof)

    def history_root(self, size: int) -> bytes:
        """Returns the root of the history tree of a size.

        Raises:
            LedgerError: HEIGHT_NOT_REACHED, BAD_REQUEST.
        """
        self._check_sizes(0, size)
        return root(self._chain.trees, size)

    def inclusion(self, height: int, size: int) -> tuple[bytes, ...]:
        """Proves that the history tree of a size contains the header of a height.

        Raises:
            LedgerError: HEIGHT_NOT_REACHED, BAD_REQUEST.
        """
        self._check_sizes(height + 1, size)
        if height < 0:
            raise LedgerError(Code.BAD_REQUEST, "heights begin at 0")
        return inclusion_proof(self._chain.trees, height, size)

    def consistency(self, first: int, second: int) -> tuple[bytes, ...]:
        """Proves that the history tree of the second size extends that of the first.

        Raises:
            LedgerError: HEIGHT_NOT_REACHED, BAD_REQUEST.
        """
        self._check_sizes(first, second)
        if first == 0:
            raise LedgerError(Code.BAD_REQUEST, "the history tree always has a leaf")
        return consistency_proof(self._chain.trees, first, second)

    def _check_sizes(self, first: int, second: int) -> None:
        if second > self.size:
            raise LedgerError(Code.HEIGHT_NOT_REACHED, f"size {second} of {self.size}")
        if not 0 <= first <= second:
            raise LedgerError(Code.BAD_REQUEST, f"no tree of size {second} holds {first} leaves")


def _leaves(state: ChainReader | PastLeaves, twin_id: TwinId) -> tuple[TwinLeaf, ...]:
    return tuple(sorted(twin_leaves(state.scan, twin_id).values()))


def _leaves_mismatch(twin_id: TwinId, height: int) -> str:
    return f"The properties of {twin_id} at height {height} do not match their root"


@contextmanager
def _failure_is_damage(detail: str) -> Iterator[None]:
    """Reports a failed verification as damage on the disk."""
    try:
        yield
    except LedgerError as error:
        raise damaged(detail, REBUILD_CHAIN) from error
