"""Applies a block's changes to the state tree and to the trees of the changed twins.

The trees are updated once per block, after all transactions were judged, so a busy twin's tree is
not hashed again for each update. The twins' trees come first, because their roots are part of the
twins' records, which are leaves of the state tree.
"""

from __future__ import annotations

from collections.abc import Mapping

from twinledger.ledger.errors import Code
from twinledger.ledger.names import TwinId
from twinledger.ledger.state import Overlay
from twinledger.ledger.trees.state_tree import PageReader, TreeUpdate, update
from twinledger.ledger.trees.state_tree_page import Branch, Page, PageKey
from twinledger.twins.reading import load_twin
from twinledger.twins.state_keys import twin_key
from twinledger.twins.state_kinds import leaf_position, twin_leaf
from twinledger.twins.tree import TwinLeaf, update_tree


def update_trees(
    reader: PageReader, parent: Branch | None, height: int, draft: Overlay
) -> TreeUpdate:
    """Applies the draft's changes to the trees, and puts the twins' new roots into the draft.

    Args:
        reader: Reads the pages of the parent's trees.
        parent: Root and height of the parent's state tree; None for genesis.
        height: The block's height.
        draft: The changes of the block's transactions.

    Returns:
        The state tree's root, with the pages of all the trees.

    Raises:
        LedgerError: DATA_DAMAGED if a page does not match the hash in the page above it; INTERNAL
            if an operation wrote a key of no known state kind.
    """
    pages: dict[PageKey, Page] = {}
    stale: list[PageKey] = []
    own, leaves = _changes_by_tree(draft)
    for twin_id, changes in sorted(leaves.items()):
        tree_update = _update_twin(reader, twin_id, height, changes, draft)
        if tree_update is not None:
            pages.update(tree_update.pages)
            stale += tree_update.stale
            own.append(twin_key(twin_id))
    state = update(reader, parent, height, {key: _encode_in(draft, key) for key in own})
    return TreeUpdate(state.root, {**pages, **state.pages}, (*stale, *state.stale))


def _changes_by_tree(
    draft: Overlay,
) -> tuple[list[bytes], dict[TwinId, dict[bytes, TwinLeaf | None]]]:
    """Returns the changed keys of the state tree, and the changes to each twin's tree."""
    own: list[bytes] = []
    leaves: dict[TwinId, dict[bytes, TwinLeaf | None]] = {}
    for key in draft.entries:
        position = leaf_position(key, Code.INTERNAL)
        if position is None:
            own.append(key)
        else:
            raw = draft.get(key)
            leaf = None if raw is None else twin_leaf(position.key, raw)
            leaves.setdefault(position.twin_id, {})[position.key] = leaf
    return own, leaves


def _encode_in(draft: Overlay, key: bytes) -> bytes | None:
    """Returns the bytes at a key and leaves them in the draft, so that they are encoded once."""
    raw = draft.get(key)
    if raw is not None:
        draft.put(key, raw)
    return raw


def _update_twin(
    reader: PageReader,
    twin_id: TwinId,
    height: int,
    changes: Mapping[bytes, TwinLeaf | None],
    draft: Overlay,
) -> TreeUpdate | None:
    twin = load_twin(draft, twin_id)
    tree_update = update_tree(reader, twin_id, twin.tree, height, changes)
    if tree_update is not None:
        after = twin.with_tree(Branch(tree_update.root, height))
        draft.put(twin_key(twin_id), after)
    return tree_update
