"""The stored state tree of the checkpoints, and subtrees that are made from it and some changes.

Nodes are numbered as in a heap: 1 is the root, and n's children are 2 n and 2 n + 1. A page has the
16 subtrees four levels below its node. Its first row has them all. Later rows have only those that
a checkpoint changed, until so many have gathered that the page is stored whole again.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

from sqlalchemy import Connection

from twinledger.ledger.trees.state_proof import MAX_DEPTH
from twinledger.ledger.trees.state_tree_page import (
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
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.versions.lookups import for_keys, pages_of

Changes: TypeAlias = Mapping[int, Subtree | None]
"""New leaves by the `number_of` their paths. NO_LEAVES deletes, and None only visits a path."""

_ROWS_OF_A_PAGE_MAX: Final = 8
_ENTRIES_OF_A_PAGE_MAX: Final = 2 * WIDTH
_ROWS: Final = """SELECT node, whole_at, slots FROM wanted CROSS JOIN tree_pages
    WHERE node = wanted.key AND height <= ? AND height >= (
        SELECT whole_at FROM tree_pages WHERE node = wanted.key AND height BETWEEN ? AND ?
        ORDER BY height DESC LIMIT 1)
    ORDER BY node, height"""


class StoredTree(NamedTuple):
    """The tree whose rows are those from the height `first` to `last`."""

    first: int
    last: int


class _StoredPage(NamedTuple):
    """A page's subtrees by slot, and the height of its whole row if it has room for more rows."""

    slots: dict[int, Subtree]
    whole_at: int | None


_NEW_PAGE: Final = _StoredPage({}, None)


def number_of(path: bytes) -> int:
    """Returns the node at the end of a path."""
    return 1 << MAX_DEPTH | int.from_bytes(path)


class ChangedSubtree:
    """The subtree below a node that has a stored page or no stored leaf, after some changes.

    Attributes:
        pages: The pages on the paths of the changes, by node.
        subtree: The result.
    """

    def __init__(
        self, connection: Connection, tree: StoredTree | None, top: int, changes: Changes
    ) -> None:
        self.pages: dict[int, Page] = {}
        self._top, self._changes = top, dict(changes)
        self._stored = {} if tree is None else _read_paths(connection, tree, top, changes)
        self.subtree = self._changed(top, list(changes))

    def rows(self, height: int) -> list[Values]:
        """Returns the rows that make it a part of the stored tree from a height on."""
        rows: list[Values] = []
        for node, page in self.pages.items():
            stored, whole_at = self._stored.get(node, _NEW_PAGE)
            slots = [*enumerate(page[WIDTH:])]
            changed = [(slot, it) for slot, it in slots if it != stored.get(slot, NO_LEAVES)]
            if changed and (node == self._top or len(page[1]) == INNER_SIZE):
                if whole_at is None or len(changed) > WIDTH // 2:
                    whole_at, changed = height, [(slot, it) for slot, it in slots if it]
                rows.append((_key_of(node), height, whole_at, _encode(changed)))
        return rows

    def _changed(self, node: int, paths: list[int]) -> Subtree:
        slots = dict(self._stored.get(node, _NEW_PAGE).slots)
        shift, groups = MAX_DEPTH + 1 - LEVELS - node.bit_length(), dict[int, list[int]]()
        for path in paths:
            groups.setdefault(path >> shift, []).append(path)
        for child, group in groups.items():
            previous = slots.get(child % WIDTH, NO_LEAVES)
            if len(previous) == LEAF_SIZE:
                path = number_of(previous[32:64])
                if path not in self._changes:
                    group.append(path)
                if self._changes.get(path) is None:
                    self._changes[path] = previous
            if len(group) > 1 or len(previous) == INNER_SIZE:
                slots[child % WIDTH] = self._changed(child, group)
            else:
                slots[child % WIDTH] = self._changes[group[0]] or NO_LEAVES
        page = self.pages[node] = replace_slots(EMPTY_PAGE, slots)
        return page[1]


def _read_paths(
    connection: Connection, tree: StoredTree, top: int, paths: Iterable[int]
) -> dict[int, _StoredPage]:
    """Returns the stored pages on some paths, with one query for each level."""
    stored, nodes, shift = dict[int, _StoredPage](), [top], MAX_DEPTH + 1 - top.bit_length()
    while nodes:
        for page in pages_of(map(_key_of, nodes)):
            stored |= _read(connection, tree, page)
        shift -= LEVELS
        nodes = [
            node
            for node in {path >> shift for path in paths}
            if len(stored.get(node // WIDTH, _NEW_PAGE).slots.get(node % WIDTH, b"")) == INNER_SIZE
        ]
    return stored


def _read(
    connection: Connection, tree: StoredTree, keys: Sequence[bytes]
) -> dict[int, _StoredPage]:
    rows: dict[tuple[bytes, int], list[bytes]] = {}
    for key, whole_at, slots in for_keys(connection, keys, _ROWS, (tree.last, *tree)):
        rows.setdefault((key, whole_at), []).append(slots)
    pages = {}
    for (key, whole_at), parts in rows.items():
        slots, entries = _decode(b"".join(parts))
        has_room = len(parts) < _ROWS_OF_A_PAGE_MAX and entries < _ENTRIES_OF_A_PAGE_MAX
        pages[int.from_bytes(key)] = _StoredPage(slots, whole_at if has_room else None)
    return pages


def _key_of(node: int) -> bytes:
    return node.to_bytes((node.bit_length() + 7) // 8)


def _encode(slots: Iterable[tuple[int, Subtree]]) -> bytes:
    """Returns an entry for each: a byte that is the slot plus the size, and then a content.

    That is nothing, the hash of a branch, or the path and the value hash of a leaf.
    """
    contents = ((slot, each[32:] or each) for slot, each in slots)
    return b"".join([bytes([slot + len(content)]) + content for slot, content in contents])


def _decode(raw: bytes) -> tuple[dict[int, Subtree], int]:
    """Returns the last entry of each slot, and the number of all."""
    slots, start, entries = dict[int, Subtree](), 0, 0
    while start < len(raw):
        slot = raw[start] % WIDTH
        end = start + 1 + raw[start] - slot
        content, start, entries = raw[start + 1 : end], end, entries + 1
        is_leaf = len(content) > INNER_SIZE
        slots[slot] = make_leaf(content[:32], content[32:]) if is_leaf else content
    return slots, entries
