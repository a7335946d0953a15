"""Compressed sparse Merkle trees, each updated once per block: the state's, and every twin's own.

``docs/formats``, "State tree", specifies the hashes. They depend only on the current keys and
values, not on history or heights. Pages, however, are stored by the height of the block that wrote
them, so that the trees of many heights share their unchanged pages. Every block writes the root
page, changed or not: the tree of height h begins at the root page of height h.

A twin's tree is stored likewise (``twins.tree``), but only by the blocks that change it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, Protocol, TypeAlias

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.trees.state_tree_page import (
    BRANCH_SIZE,
    EMPTY_PAGE,
    INNER_SIZE,
    NO_LEAVES,
    WIDTH,
    Branch,
    Page,
    PageKey,
    Subtree,
    hash_value,
    leaf_path,
    make_leaf,
    path_of,
)

_DIGITS: Final = tuple([b"%x" % slot for slot in range(WIDTH)])


class PageReader(Protocol):
    """Reads the stored pages of trees."""

    def tree_page(self, key: PageKey) -> Page:
        """Returns a stored page of the tree at any height that has not been pruned."""
        ...


@dataclass(frozen=True, slots=True)
class TreeUpdate:
    """The result of an update.

    Attributes:
        root: The hash of the new tree.
        pages: The pages to store.
        stale: The pages of the previous tree that are not part of the new one.
    """

    root: bytes
    pages: Mapping[PageKey, Page]
    stale: tuple[PageKey, ...]


Change: TypeAlias = tuple[bytes, Subtree]
"""A path and its new leaf, or NO_LEAVES to delete it."""


def update(
    reader: PageReader,
    parent: Branch | None,
    height: int,
    changes: Mapping[bytes, bytes | None],
) -> TreeUpdate:
    """Changes many leaves at once; the hashes and pages that they share are computed once.

    Args:
        reader: Reads the pages of the parent's tree.
        parent: Root and height of the tree that is changed; None when there is none yet.
        height: The block's height; greater than the parent's.
        changes: Keys of the state with their new values; None deletes, even an absent key.

    Raises:
        LedgerError: DATA_DAMAGED, if a page does not match the hash in the page above it.
    """
    leaves: list[Change] = [(path, leaf) for path, leaf in map(_change, changes.items())]
    return update_leaves(reader, parent, height, leaves)


def _change(item: tuple[bytes, bytes | None]) -> Change:
    key, value = item
    path = path_of(key)
    return path, NO_LEAVES if value is None else make_leaf(path, hash_value(value))


def update_leaves(
    reader: PageReader,
    parent: Branch | None,
    height: int,
    changes: list[Change],
    tree: bytes = b"",
) -> TreeUpdate:
    """Changes many leaves of any tree, as `update` does. Each path occurs at most once."""
    work = _Update(reader, height, tree)
    previous = EMPTY_PAGE
    if parent is not None:
        key = PageKey(parent.height, b"", tree)
        previous = load_page(reader, key, parent.hash)
        work.stale.append(key)
    page = work.changed(previous, changes, b"")
    work.pages[PageKey(height, b"", tree)] = page
    return TreeUpdate(page.hash, work.pages, tuple(work.stale))


def load_page(reader: PageReader, key: PageKey, expected: bytes) -> Page:
    """Returns the page under a key, after checking that it has the expected hash.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    page = reader.tree_page(key)
    if page.hash != expected:
        raise LedgerError(Code.DATA_DAMAGED, f"{key.description} has unexpected content")
    return page


def slot_of(path: bytes, digit: int) -> int:
    """Returns the slot that a path takes in a page: its hexadecimal digit at that position."""
    return path[digit >> 1] & 15 if digit & 1 else path[digit >> 1] >> 4


def prefix_of(path: bytes, digits: int) -> bytes:
    """Returns the prefix of the page that a path passes through after this many digits."""
    return path.hex()[:digits].encode()


class _Update:
    """Collects the pages of one update. A tree is at most 64 pages deep."""

    __slots__ = ("_height", "_reader", "_tree", "pages", "stale")

    def __init__(self, reader: PageReader, height: int, tree: bytes) -> None:
        self.pages: dict[PageKey, Page] = {}
        self.stale: list[PageKey] = []
        self._reader = reader
        self._height = height
        self._tree = tree

    def changed(self, page: Page, changes: list[Change], prefix: bytes) -> Page:
        """Returns the page of a prefix after changes below it; collects the changed subpages."""
        digits = len(prefix)
        if len(changes) == 1:  # as in most pages of most updates
            groups = {slot_of(changes[0][0], digits): changes}
        else:
            groups = {}
            for change in changes:
                groups.setdefault(slot_of(change[0], digits), []).append(change)
        below = {}
        for slot, group in groups.items():
            previous = page.subtrees[WIDTH + slot]
            below[slot] = self._subtree(previous, group, prefix + _DIGITS[slot])
        return page.replaced(below)

    def _subtree(self, previous: Subtree, changes: list[Change], prefix: bytes) -> Subtree:
        if len(previous) == BRANCH_SIZE:
            return self._branch(previous, changes, prefix)
        if previous:
            existing_path = leaf_path(previous)
            if not any(path == existing_path for path, _ in changes):
                changes.append((existing_path, previous))
        if len(changes) == 1:
            return changes[0][1]
        return self._stored(self.changed(EMPTY_PAGE, changes, prefix), prefix)

    def _branch(self, previous: Subtree, changes: list[Change], prefix: bytes) -> Subtree:
        key = PageKey(int.from_bytes(previous[32:], "big"), prefix, self._tree)
        expected = previous[:32]
        page = self.changed(load_page(self._reader, key, expected), changes, prefix)
        if page.hash == expected:
            return previous
        self.stale.append(key)
        return self._stored(page, prefix)

    def _stored(self, page: Page, prefix: bytes) -> Subtree:
        root = page.subtrees[1]
        if len(root) != INNER_SIZE:
            return root  # it has at most one leaf, so it is stored in the page above
        self.pages[PageKey(self._height, prefix, self._tree)] = page
        return root + self._height.to_bytes(8, "big")
