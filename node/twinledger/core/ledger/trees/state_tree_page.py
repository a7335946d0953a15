"""The parts of the state tree and of each twin's tree: leaves, branches and stored pages.

The tree is binary and hashed as such: ``docs/formats``, "State tree" defines it without a word of
pages. A page only holds four levels of it together, because a database reads and writes one record
of 16 subtrees far faster than 15 records of two.

Subtrees and the keys of pages are plain bytes, and a page is a plain tuple of them. A node keeps
a hundred thousand pages in memory, and as objects of a class the garbage collector would walk over
them again and again. A subtree begins with its hash:

====================  =====================================================================
bytes                 subtree
====================  =====================================================================
0                     without leaves
32 hash, 32, 32       with one leaf: its path and its value hash; whatever the subtree's depth
32 hash, 8            with more, below a page: the height of the block that wrote its page
32 hash               with more, inside a page
====================  =====================================================================
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple, TypeAlias

from librt.strings import BytesWriter

from twinledger.core.ledger import domains
from twinledger.core.ledger.domains import sha256_of
from twinledger.core.ledger.errors import Code, LedgerError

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
INNER_SIZE: Final = 32

Page: TypeAlias = tuple[Subtree, ...]
"""Four levels of the tree, as in a heap: 1 is the page's root, n's children are 2 n and 2 n + 1,
and the slots of the subtrees below the page start at 16. 0 is not used."""
EMPTY_PAGE: Final[Page] = (NO_LEAVES,) * (2 * WIDTH)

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
    return sha256_of(domains.STATE_PATH, key)


def hash_value(value: bytes) -> bytes:
    """Returns the hash by which a leaf commits to its value."""
    return sha256_of(domains.STATE_VALUE, value)


def leaf_hash(path: bytes, value_hash: bytes) -> bytes:
    """Returns the hash of a subtree with one leaf."""
    return sha256_of(domains.STATE_LEAF, path, value_hash)


def node_hash(left: bytes, right: bytes) -> bytes:
    """Returns the hash of a subtree with two leaves or more, from the hashes of its halves."""
    return sha256_of(domains.STATE_NODE, left, right)


def make_leaf(path: bytes, value_hash: bytes) -> Subtree:
    """Returns the subtree of one leaf."""
    content = path + value_hash
    return sha256_of(_LEAF, content) + content


def leaf_path(leaf: Subtree) -> bytes:
    """Returns the path of a subtree's one leaf."""
    return leaf[32:64]


def page_hash(page: Page) -> bytes:
    """Returns the hash of a page's subtree."""
    return _hash_of(page[1])


def _hash_of(subtree: Subtree) -> bytes:
    size = len(subtree)
    if size == INNER_SIZE:  # compiled, even a slice of the whole is a copy
        return subtree
    return subtree[:32] if size else EMPTY


def replace_slots(page: Page, below: dict[int, Subtree]) -> Page:
    """Returns the page with the subtrees of `below` in their slots, of which it has 16."""
    subtrees = list(page)
    nodes: list[int] = []
    for slot, subtree in below.items():
        subtrees[WIDTH + slot] = subtree
        nodes.append(WIDTH + slot)
    nodes.sort()
    return hashed_above(subtrees, nodes)


def hashed_above(subtrees: list[Subtree], nodes: list[int]) -> Page:
    """Returns the page after computing, once each, the nodes above these ascending ones."""
    previous = 0
    for child in nodes:  # grows meanwhile, level by level: children come before their parents
        node = child >> 1
        if node == previous:
            continue
        previous = node
        subtrees[node] = _parent_of(subtrees[2 * node], subtrees[2 * node + 1])
        if node > 1:
            nodes.append(node)
    return tuple(subtrees)


def replace_slot(page: Page, slot: int, subtree: Subtree) -> Page:
    """Returns the page with another subtree in one slot."""
    subtrees = list(page)
    node = WIDTH + slot
    subtrees[node] = subtree
    while node > 1:
        node >>= 1
        subtrees[node] = _parent_of(subtrees[2 * node], subtrees[2 * node + 1])
    return tuple(subtrees)


def _parent_of(left: Subtree, right: Subtree) -> Subtree:
    size = len(left) + len(right)
    if size == 2 * INNER_SIZE:
        return sha256_of(_NODE, left, right)
    if size == 0 or size == LEAF_SIZE:  # noqa: PLR1714 - a lone leaf replaces its parent
        return left or right
    return sha256_of(_NODE, _hash_of(left), _hash_of(right))


def rename_branches(page: Page, height: Callable[[int], int]) -> Page:
    """Returns the page with other heights for the pages below it; no hash depends on them."""
    below = {
        slot: Branch(subtree[:32], height(int.from_bytes(subtree[32:], "big"))).pack()
        for slot, subtree in enumerate(page[WIDTH:])
        if len(subtree) == BRANCH_SIZE
    }
    return replace_slots(page, below)


def encode_page(page: Page) -> bytes:
    """Returns the stored form: 16 sizes, then the bytes that cannot be recomputed."""
    out = BytesWriter()
    for node in range(WIDTH, 2 * WIDTH):
        out.append(len(page[node]))
    for node in range(WIDTH, 2 * WIDTH):
        subtree = page[node]
        if len(subtree):
            out.write(subtree[32:] if len(subtree) == LEAF_SIZE else subtree)
    return out.getvalue()


def decode_page(key: PageKey, raw: bytes) -> Page:
    """Reads a stored page and hashes it again, so that its hash covers its subtrees.

    A leaf could move to a free slot nearby without changing any hash, so its slot is checked.

    Raises:
        LedgerError: MALFORMED, when it is no page.
    """
    digit = len(split_page_key(key)[1])
    byte, shift = digit >> 1, 0 if digit & 1 else 4  # as `slot_of`, once for all leaves
    subtrees = list(EMPTY_PAGE)
    nodes: list[int] = []
    offset = WIDTH
    for slot in range(min(WIDTH, len(raw))):
        size = raw[slot]
        if not size:
            continue
        if size == LEAF_SIZE:
            content = raw[offset : offset + 64]
            if len(content) <= byte or content[byte] >> shift & 15 != slot:
                raise LedgerError(Code.MALFORMED, "a page of the state tree has a misplaced leaf")
            subtrees[WIDTH + slot] = sha256_of(_LEAF, content) + content
            offset += 64
        elif size == BRANCH_SIZE:
            subtrees[WIDTH + slot] = raw[offset : offset + BRANCH_SIZE]
            offset += BRANCH_SIZE
        else:
            raise LedgerError(Code.MALFORMED, "a page of the state tree has an unknown subtree")
        nodes.append(WIDTH + slot)
    if offset != len(raw):
        raise LedgerError(Code.MALFORMED, "a page of the state tree has another size")
    return hashed_above(subtrees, nodes)
