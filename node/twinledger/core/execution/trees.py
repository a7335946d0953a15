"""Applies a block's changes to the state tree and to the trees of the changed twins.

The trees are updated once per block, after all transactions were judged, so a busy twin's tree is
not hashed again for each update. The twins' trees come first, because their roots are part of the
twins' records, which are leaves of the state tree.
"""

from __future__ import annotations

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import Overlay
from twinledger.core.ledger.trees.state_tree import (
    Change,
    PageReader,
    PageWriter,
    TreeUpdate,
    state_change,
)
from twinledger.core.ledger.trees.state_tree_page import Branch
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.state_keys import twin_key
from twinledger.core.twins.state_kinds import TwinLeafKind, kind_of
from twinledger.core.twins.tree import leaf_change, leaf_deletion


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
    writer = PageWriter(reader, height)
    own, leaves = _changes_by_tree(draft)
    for twin_id in sorted(leaves):
        twin = load_twin(draft, twin_id)
        previous = twin.property_root
        root = writer.change_twin(twin_id, previous, twin.property_height, leaves[twin_id])
        if root != previous:
            key = twin_key(twin_id)
            draft.put(key, twin.with_tree(root, height))
            own[key] = None
    return writer.finish(parent, [state_change(key, _encode_in(draft, key)) for key in own])


def _changes_by_tree(draft: Overlay) -> tuple[dict[bytes, None], dict[TwinId, list[Change]]]:
    """Returns the changed keys of the state tree, and the changes to each twin's tree."""
    own: dict[bytes, None] = {}
    leaves: dict[TwinId, list[Change]] = {}
    for key in draft.entries:
        offer_interpreter_lock()
        kind = kind_of(key, Code.INTERNAL)
        if not isinstance(kind, TwinLeafKind):
            own[key] = None
            continue
        twin_id, leaf_key = kind.position(key, Code.INTERNAL)
        raw = draft.get(key)
        if raw is None:
            change = leaf_deletion(leaf_key)
        else:
            salt, record = kind.take_salt(raw)
            change = leaf_change(leaf_key, salt, record)
        leaves.setdefault(twin_id, []).append(change)
    return own, leaves


def _encode_in(draft: Overlay, key: bytes) -> bytes | None:
    """Returns the bytes at a key and leaves them in the draft, so that they are encoded once."""
    raw = draft.get(key)
    if raw is not None:
        draft.put(key, raw)
    return raw
