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

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.trees.state_tree_page import (
    BRANCH_SIZE,
    EMPTY,
    EMPTY_PAGE,
    HEIGHT_SIZE,
    INNER_SIZE,
    NO_LEAVES,
    WIDTH,
    Branch,
    Page,
    PageKey,
    Subtree,
    describe_page,
    hash_value,
    hashed_above,
    leaf_path,
    make_leaf,
    page_hash,
    page_key,
    path_of,
    replace_slot,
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
    stale: Mapping[PageKey, Page]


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
    leaves = [state_change(key, value) for key, value in changes.items()]
    return PageWriter(reader, height).finish(parent, leaves)


def state_change(key: bytes, value: bytes | None) -> Change:
    """Returns the change that gives a key of the state a value; None deletes it."""
    offer_interpreter_lock()
    path = path_of(key)
    return path, NO_LEAVES if value is None else make_leaf(path, hash_value(value))


def load_page(reader: PageReader, key: PageKey, expected: bytes) -> Page:
    """Returns the page under a key, after checking that it has the expected hash.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    page = reader.tree_page(key)
    if page_hash(page) != expected:
        raise LedgerError(Code.DATA_DAMAGED, f"{describe_page(key)} has unexpected content")
    return page


def slot_of(path: bytes, digit: int) -> int:
    """Returns the slot that a path takes in a page: its hexadecimal digit at that position."""
    return path[digit >> 1] & 15 if digit & 1 else path[digit >> 1] >> 4


class PageWriter:
    """Collects the pages of all trees that one block changes. A tree is at most 64 pages deep.

    A page's `position` is its key without the height. Among the changes of one tree each path
    occurs at most once. Any method raises LedgerError DATA_DAMAGED if a page does not match the
    hash in the page above it.
    """

    __slots__ = ("_height", "_reader", "pages", "stale")

    def __init__(self, reader: PageReader, height: int) -> None:
        """`height` is the block's; it is greater than those of the trees that it changes."""
        self.pages: Final[dict[PageKey, Page]] = {}
        self.stale: Final[dict[PageKey, Page]] = {}
        self._reader: Final = reader
        self._height: Final = height.to_bytes(HEIGHT_SIZE, "big")

    def change_twin(self, twin_id: str, root: bytes, height: int, changes: list[Change]) -> bytes:
        """Changes a twin's tree, which the block of `height` left with `root`; returns its root.

        An unchanged tree keeps its pages, and an empty one has none.
        """
        offer_interpreter_lock()
        position = twin_id.encode() + b"\0"
        key = height.to_bytes(HEIGHT_SIZE, "big") + position
        previous = EMPTY_PAGE if root == EMPTY else load_page(self._reader, key, root)
        page = self._changed(previous, changes, position, 0)
        new_root = page_hash(page)
        if new_root != root:
            if root != EMPTY:
                self.stale[key] = previous
            if new_root != EMPTY:
                self.pages[self._height + position] = page
        return new_root

    def finish(self, parent: Branch | None, changes: list[Change]) -> TreeUpdate:
        """Changes the state tree, and returns its root with the pages of all trees."""
        previous = EMPTY_PAGE
        if parent is not None:
            key = page_key(parent.height, b"")
            previous = load_page(self._reader, key, parent.hash)
            self.stale[key] = previous
        page = self.pages[self._height + b"\0"] = self._changed(previous, changes, b"\0", 0)
        return TreeUpdate(page_hash(page), self.pages, self.stale)

    def _changed(self, page: Page, changes: list[Change], position: bytes, digit: int) -> Page:
        """Returns a page after changes below it; collects the changed pages below it."""
        if len(changes) == 1:  # as in most pages of most blocks
            slot = slot_of(changes[0][0], digit)
            subtree = self._subtree(
                page[WIDTH + slot], changes, position + _DIGITS[slot], digit + 1
            )
            return replace_slot(page, slot, subtree)
        offer_interpreter_lock()
        groups: list[list[Change] | None] = [None] * WIDTH
        for change in changes:
            slot = slot_of(change[0], digit)
            group = groups[slot]
            if group is None:
                groups[slot] = [change]
            else:
                group.append(change)
        subtrees = list(page)
        nodes: list[int] = []
        for slot, group in enumerate(groups):  # ascending, which LevelDB also inserts faster
            if group is not None:
                node = WIDTH + slot
                below = position + _DIGITS[slot]
                subtrees[node] = self._subtree(page[node], group, below, digit + 1)
                nodes.append(node)
        return hashed_above(subtrees, nodes)

    def _subtree(
        self, previous: Subtree, changes: list[Change], position: bytes, digit: int
    ) -> Subtree:
        """Returns what a slot holds after changes below it."""
        if len(previous) == BRANCH_SIZE:
            key = previous[32:] + position
            expected = previous[:32]
            stored = load_page(self._reader, key, expected)
            page = self._changed(stored, changes, position, digit)
            if page_hash(page) == expected:
                return previous
            self.stale[key] = stored
        else:
            if previous:
                _keep_leaf(previous, changes)
            if len(changes) == 1:
                return changes[0][1]
            page = self._changed(EMPTY_PAGE, changes, position, digit)
        if len(page[1]) != INNER_SIZE:
            return page[1]  # it has at most one leaf, so it is stored in the page above
        self.pages[self._height + position] = page
        return page[1] + self._height


def _keep_leaf(leaf: Subtree, changes: list[Change]) -> None:
    """Adds an existing leaf to the changes, unless one of them replaces it."""
    path = leaf_path(leaf)
    for change in changes:
        if change[0] == path:
            return
    changes.append((path, leaf))
