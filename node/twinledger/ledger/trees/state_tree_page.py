"""The parts of the state tree and of each twin's tree: leaves, branches and stored pages.

The tree is binary and hashed as such: ``docs/formats``, "State tree" defines it without a word of
pages. A page only holds four levels of it together, because a database reads and writes one record
of 16 subtrees far faster than 15 records of two.

Subtrees, pages and their keys are plain bytes. A node keeps a hundred thousand pages in memory, and
as objects of a class the garbage collector would walk over them again and again. A subtree below a
page is one of these:

====================  =====================================================================
bytes                 subtree
====================  =====================================================================
0                     without leaves
32 hash, 32, 32       with one leaf: its path and its value hash; whatever the subtree's depth
32 hash, 8            with more: the height of the block that wrote its page
====================  =====================================================================

A page's nodes are numbered as in a heap: 1 is its root, n's children are 2 n and 2 n + 1, and the
16 slots for the subtrees below it start at 16. A page consists of:

====================  =====================================================================
32                    for each node its number of leaves: 0, 1, or 2 for more; 0 is no node
31 times 32           the hash of each node
16                    the size of each slot's subtree
the rest              these subtrees, leaves without their hashes
====================  =====================================================================

Only the last two parts are stored. The first two are computed when a page is read from the disk, so
that its root's hash covers all of it, and then let a change hash only the nodes above its slot.
"""

from __future__ import annotations

from collections.abc import Callable
from hashlib import sha256
from typing import Final, NamedTuple, TypeAlias

from twinledger.ledger import domains
from twinledger.ledger.errors import Code, LedgerError

EMPTY: Final = domains.ZERO_HASH
"""The hash of a subtree without leaves."""
LEVELS: Final = 4
"""The levels in a page; each consumes one bit of a path."""
WIDTH: Final = 16
"""The number of subtrees below a page."""

Subtree: TypeAlias = bytes
NO_LEAVES: Final[Subtree] = b""
LEAF_SIZE: Final = 96
BRANCH_SIZE: Final = 40

Page: TypeAlias = bytes
_SIZES: Final = 1024
"""The offset of the sizes in a page, where its stored form begins."""
_SUBTREES: Final = 1040
EMPTY_PAGE: Final[Page] = bytes(_SUBTREES)
_MANY: Final = 2
_SUBTREE_SIZES: Final = bytes([0, BRANCH_SIZE, LEAF_SIZE])
_STORED_SIZES: Final = bytes([64 if size == LEAF_SIZE else size for size in range(256)])
"""Translates the size of a subtree to the number of its bytes that are stored."""

PageKey: TypeAlias = bytes
"""The name of a page: see `page_key`."""
HEIGHT_SIZE: Final = 8

_NODE: Final = domains.STATE_NODE
_LEAF: Final = domains.STATE_LEAF


class Branch(NamedTuple):
    """A subtree of two leaves or more, or the root: its hash, and which block wrote its page."""

    hash: bytes
    height: int

    def pack(self) -> Subtree:
        """Returns the branch as it is stored in the page above."""
        return self.hash + self.height.to_bytes(HEIGHT_SIZE, "big")


def page_key(height: int, prefix: bytes, tree: bytes = b"") -> PageKey:
    """Returns the name of a page: the height, the tree, a zero byte and the prefix.

    Pages are named by height and not by content. So a page whose content recurs is another page,
    and the older one can be pruned without counting references.

    Args:
        height: The height of the block that wrote it.
        prefix: The path to the page, in hexadecimal digits.
        tree: The id of the twin whose tree it belongs to; empty for the state tree.
    """
    return height.to_bytes(HEIGHT_SIZE, "big") + tree + b"\0" + prefix


def split_page_key(key: PageKey) -> tuple[int, bytes, bytes]:
    """Returns the arguments from which `page_key` makes this name."""
    tree, _, prefix = key[HEIGHT_SIZE:].partition(b"\0")
    return int.from_bytes(key[:HEIGHT_SIZE], "big"), prefix, tree


def describe_page(key: PageKey) -> str:
    """Returns a description of a page for error messages."""
    height, prefix, tree = split_page_key(key)
    owner = f"twin {tree.decode()}" if tree else "the state tree"
    return f"{owner}'s page '{prefix.decode()}' of height {height}"


def path_of(key: bytes) -> bytes:
    """Returns the 256 turns, left for 0, that lead from the root to a key of the state."""
    return sha256(domains.STATE_PATH + key).digest()


def hash_value(value: bytes) -> bytes:
    """Returns the hash by which a leaf commits to its value."""
    return sha256(domains.STATE_VALUE + value).digest()


def leaf_hash(path: bytes, value_hash: bytes) -> bytes:
    """Returns the hash of a subtree with one leaf."""
    return sha256(domains.STATE_LEAF + path + value_hash).digest()


def node_hash(left: bytes, right: bytes) -> bytes:
    """Returns the hash of a subtree with two leaves or more, from the hashes of its halves."""
    return sha256(domains.STATE_NODE + left + right).digest()


def make_leaf(path: bytes, value_hash: bytes) -> Subtree:
    """Returns the subtree of one leaf."""
    content = path + value_hash
    return sha256(_LEAF + content).digest() + content


def leaf_path(leaf: Subtree) -> bytes:
    """Returns the path of a subtree's one leaf."""
    return leaf[32:64]


def hash_at(page: Page, node: int) -> bytes:
    """Returns the hash of a page's node; that of node 1 is the page's."""
    return page[32 * node : 32 * node + 32]


def has_many_leaves(page: Page, node: int) -> bool:
    """Returns whether there are two leaves or more below a page's node."""
    return page[node] == _MANY


def subtree_at(page: Page, slot: int) -> Subtree:
    """Returns the subtree in one of a page's 16 slots."""
    size = page[_SIZES + slot]
    if not size:
        return NO_LEAVES
    start = _offset(page, slot)
    if size == BRANCH_SIZE:
        return page[start : start + BRANCH_SIZE]
    return hash_at(page, WIDTH + slot) + page[start : start + 64]


def lone_leaf(page: Page, node: int) -> Subtree:
    """Returns the leaf below a node that has at most one, or NO_LEAVES."""
    while node < WIDTH:
        node = 2 * node if page[2 * node] else 2 * node + 1
    return subtree_at(page, node - WIDTH)


def _offset(page: Page, slot: int) -> int:
    return _SUBTREES + sum(page[_SIZES : _SIZES + slot].translate(_STORED_SIZES))


def replace_slots(page: Page, below: dict[int, Subtree]) -> Page:
    """Returns the page with other subtrees in some of its slots."""
    changed = bytearray(page)
    nodes: list[int] = []
    for slot in sorted(below, reverse=True):  # from the end, so that earlier offsets stay valid
        subtree, node, start = below[slot], WIDTH + slot, _offset(page, slot)
        is_leaf = len(subtree) == LEAF_SIZE
        stop = start + _STORED_SIZES[page[_SIZES + slot]]
        changed[start:stop] = subtree[32:] if is_leaf else subtree
        changed[_SIZES + slot] = len(subtree)
        changed[node] = 1 if is_leaf else _MANY if subtree else 0
        changed[32 * node : 32 * node + 32] = subtree[:32] or EMPTY
        nodes.append(node)
    return _hashed_above(changed, nodes)


def _hashed_above(page: bytearray, nodes: list[int]) -> Page:
    """Returns the page after computing all nodes above the given slots' nodes, which descend."""
    previous = 0
    for child in nodes:  # grows meanwhile, level by level: children come before their parents
        node = child >> 1
        if node == previous:
            continue
        previous = node
        left, at = page[2 * node], 64 * node
        leaves = left + page[2 * node + 1]
        if leaves >= _MANY:
            page[node] = _MANY
            page[32 * node : 32 * node + 32] = sha256(_NODE + page[at : at + 64]).digest()
        else:  # a lone leaf replaces its parent
            page[node] = leaves
            page[32 * node : 32 * node + 32] = (
                page[at : at + 32] if left else page[at + 32 : at + 64]
            )
        if node > 1:
            nodes.append(node)
    return bytes(page)


def rename_branches(page: Page, height: Callable[[int], int]) -> Page:
    """Returns the page with other heights for the pages below it; no hash depends on them."""
    below: dict[int, Subtree] = {}
    for slot in range(WIDTH):
        subtree = subtree_at(page, slot)
        if len(subtree) == BRANCH_SIZE:
            below[slot] = Branch(subtree[:32], height(int.from_bytes(subtree[32:], "big"))).pack()
    return replace_slots(page, below)


def encode_page(page: Page) -> bytes:
    """Returns the stored form: 16 sizes, then the bytes that cannot be recomputed."""
    return page[_SIZES:]


def decode_page(raw: bytes) -> Page:
    """Reads a stored page and hashes it again.

    Raises:
        LedgerError: MALFORMED, when it is no page.
    """
    sizes = raw[:WIDTH]
    stored_size = WIDTH + sum(sizes.translate(_STORED_SIZES))
    if len(raw) != stored_size or sizes.translate(None, _SUBTREE_SIZES):
        raise LedgerError(Code.MALFORMED, "a page of the state tree has another size")
    page = bytearray(_SIZES) + raw
    nodes: list[int] = []
    stop = len(raw)
    for slot in range(WIDTH - 1, -1, -1):
        size = sizes[slot]
        if not size:
            continue
        node = WIDTH + slot
        if size == LEAF_SIZE:
            stop -= 64
            page[node] = 1
            page[32 * node : 32 * node + 32] = sha256(_LEAF + raw[stop : stop + 64]).digest()
        else:
            stop -= BRANCH_SIZE
            page[node] = _MANY
            page[32 * node : 32 * node + 32] = raw[stop : stop + 32]
        nodes.append(node)
    return _hashed_above(page, nodes)
