"""Making proofs from the stored pages of the state tree, or of a twin's."""

from __future__ import annotations

from twinledger.core.ledger.trees.state_proof import End, StateProof
from twinledger.core.ledger.trees.state_tree import PageReader, load_page, slot_of
from twinledger.core.ledger.trees.state_tree_page import (
    BRANCH_SIZE,
    EMPTY,
    INNER_SIZE,
    LEVELS,
    NO_LEAVES,
    WIDTH,
    Branch,
    Page,
    Subtree,
    leaf_path,
    page_key,
    path_of,
)


def prove(reader: PageReader, root: Branch, key: bytes) -> StateProof:
    """Returns the proof that a key of the state is present, or that it is absent.

    Args:
        reader: Reads the pages of the tree.
        root: The tree's root hash and height.
        key: The key of the state.

    Raises:
        LedgerError: DATA_DAMAGED, if a page does not match the hash in the page above it.
    """
    return prove_path(reader, root, path_of(key))


def prove_path(reader: PageReader, root: Branch, path: bytes, tree: bytes = b"") -> StateProof:
    """Returns the proof for a path in any tree, the state's or a twin's."""
    siblings: list[bytes] = []
    # A twin's empty tree has no page.
    subtree = NO_LEAVES if root.hash == EMPTY else root.pack()
    digits = 0
    while len(subtree) == BRANCH_SIZE:
        key = page_key(int.from_bytes(subtree[32:], "big"), path.hex()[:digits].encode(), tree)
        page = load_page(reader, key, subtree[:32])
        subtree = _descend(page, slot_of(path, digits), siblings)
        digits += 1
    return proof_ending_in(subtree, path, tuple(siblings))


def _descend(page: Page, slot: int, siblings: list[bytes]) -> Subtree:
    """Returns the subtree in a page's slot, or the one at which the branch ends inside the page."""
    for level in range(LEVELS):
        subtree = page[(WIDTH + slot) >> (LEVELS - level)]
        if len(subtree) != INNER_SIZE:
            return subtree
        sibling = page[(WIDTH + slot) >> (LEVELS - level - 1) ^ 1]
        siblings.append(sibling[:32] or EMPTY)
    return page[WIDTH + slot]


def proof_ending_in(subtree: Subtree, path: bytes, siblings: tuple[bytes, ...]) -> StateProof:
    """Returns the proof of a branch that ends in one leaf or none."""
    if not subtree:
        return StateProof(End.EMPTY, siblings)
    if leaf_path(subtree) == path:
        return StateProof(End.LEAF, siblings)
    return StateProof(End.OTHER_LEAF, siblings, (leaf_path(subtree), subtree[64:]))
