"""Changes a subtree whose pages the caller has read, and encodes the slots of pages.

Unlike `state_tree`, it names no heights and hashes each page once. Nodes are numbered as in a heap:
1 is the root, and n's children are 2 n and 2 n + 1. A slot holds a leaf or the hash of a branch.
"""

from __future__ import annotations

from typing import Final, TypeAlias

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.ledger.trees.state_proof import MAX_DEPTH
from twinledger.core.ledger.trees.state_tree_page import (
    EMPTY_PAGE,
    INNER_SIZE,
    LEAF_SIZE,
    LEVELS,
    NO_LEAVES,
    WIDTH,
    Page,
    Subtree,
    make_leaf,
    replace_slots,
)

Slots: TypeAlias = dict[int, Subtree]
Changes: TypeAlias = dict[int, Subtree | None]
"""New leaves by the `number_of` their paths. NO_LEAVES deletes, and None only visits a path."""

_ROOT_BIT: Final = b"\1"


def number_of(path: bytes) -> int:
    """Returns the node at the end of a path."""
    return int.from_bytes(_ROOT_BIT + path, "big")


def changed_pages(stored: dict[int, Slots], top: int, changes: Changes) -> dict[int, Page]:
    """Returns the pages on the paths of changes below a node, by node.

    Raises:
        ValueError: a stored leaf is not on its own path.
    """
    pages: dict[int, Page] = {}
    _change(stored, dict(changes), pages, top, list(changes))
    return pages


def _change(
    stored: dict[int, Slots], changes: Changes, pages: dict[int, Page], node: int, paths: list[int]
) -> Subtree:
    offer_interpreter_lock()
    shift = MAX_DEPTH + 1 - LEVELS - node.bit_length()
    slots: Slots = stored[node].copy() if node in stored else {}
    groups: dict[int, list[int]] = {}
    for path in paths:
        groups.setdefault(path >> shift, []).append(path)
    for child, group in groups.items():
        if child // WIDTH != node:  # this also bounds the recursion
            raise ValueError("a leaf is misplaced")
        previous = slots.get(child % WIDTH, NO_LEAVES)
        if len(previous) == LEAF_SIZE:
            path = number_of(previous[32:64])
            if path not in changes:
                group.append(path)
            if changes.get(path) is None:
                changes[path] = previous
        if len(group) > 1 or len(previous) == INNER_SIZE:
            slots[child % WIDTH] = _change(stored, changes, pages, child, group)
        else:
            slots[child % WIDTH] = changes[group[0]] or NO_LEAVES
    page = pages[node] = replace_slots(EMPTY_PAGE, slots)
    return page[1]


def differing_slots(page: Page, earlier: Slots) -> Slots:
    """Returns the slots of a page that differ from earlier ones."""
    return {at: page[WIDTH + at] for at in range(WIDTH) if page[WIDTH + at] != earlier.get(at, b"")}


def encode_slots(slots: Slots) -> bytes:
    """Returns an entry for each: a byte that is the slot plus the size, and then a content.

    That is nothing, the hash of a branch, or the path and the value hash of a leaf.
    """
    parts: list[bytes] = []
    for slot, subtree in slots.items():
        content = subtree[32:] if len(subtree) == LEAF_SIZE else subtree
        parts += [bytes([slot + len(content)]), content]
    return b"".join(parts)


def decode_slots(raw: bytes) -> Slots:
    """Returns the last entry of each slot."""
    slots: Slots = {}
    start = 0
    while start < len(raw):
        slot = raw[start] % WIDTH
        end = start + 1 + raw[start] - slot
        content = raw[start + 1 : end]
        start = end
        slots[slot] = (
            make_leaf(content[:32], content[32:]) if len(content) > INNER_SIZE else content
        )
    return slots
