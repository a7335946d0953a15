"""The stored state tree of the checkpoints, and the subtrees that later changes make of it.

A page has the 16 subtrees four levels below its node. Its first row has them all. Later rows have
only those that a checkpoint changed, until so many have gathered that it is stored whole again.
"""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from sqlalchemy import Connection, delete, func, select, true

from twinledger.core.ledger.trees.state_proof import MAX_DEPTH
from twinledger.core.ledger.trees.state_tree_page import INNER_SIZE, LEVELS, WIDTH
from twinledger.core.ledger.trees.subtrees import (
    Changes,
    Slots,
    changed_pages,
    decode_slots,
    differing_slots,
    encode_slots,
)
from twinledger.mirror.database import bulk
from twinledger.mirror.database.schema import Values, tree_pages
from twinledger.mirror.database.versions.lookups import for_keys, pages_of

_ROWS_OF_A_PAGE_MAX: Final = 8
_BYTES_OF_A_PAGE_MAX: Final = 1_200
_ROWS_IN_A_STEP: Final = 20_000
_AT_HEIGHT: Final = """SELECT 1 FROM wanted CROSS JOIN tree_pages
    WHERE node = wanted.key AND height = ? LIMIT 1"""
_ROWS: Final = """SELECT node, height, slots FROM wanted CROSS JOIN tree_pages
    WHERE node = wanted.key AND height <= ? AND height >= (
        SELECT whole_at FROM tree_pages WHERE node = wanted.key AND height BETWEEN ? AND ?
        ORDER BY height DESC LIMIT 1)"""


class StoredTree(NamedTuple):
    """The tree whose rows are those from the height `first` to `last`."""

    first: int
    last: int


class ChangedSubtree:
    """The subtree below a node that has a stored page or no stored leaf, with changes applied.

    Attributes:
        pages: The pages on the paths of the changes, by node.
        subtree: The result.
    """

    def __init__(
        self, connection: Connection, tree: StoredTree | None, top: int, changes: Changes
    ) -> None:
        self._top = top
        self._stored: dict[int, Slots] = {}
        self._whole_at: dict[int, int] = {}
        """The height of the last whole row of each page that has room for another row."""
        if tree is not None:
            self._read_paths(connection, tree, changes)
        self.pages = changed_pages(self._stored, top, changes)
        self.subtree = self.pages[top][1]

    def rows(self, height: int) -> list[Values]:
        """Returns the rows that make it a part of the stored tree from a height on."""
        rows: list[Values] = []
        for node, page in self.pages.items():
            slots = differing_slots(page, self._stored.get(node, {}))
            if slots and (node == self._top or len(page[1]) == INNER_SIZE):
                whole_at = self._whole_at.get(node)
                if whole_at is None or len(slots) > WIDTH // 2:
                    whole_at = height
                    slots = differing_slots(page, {})
                rows.append((_key_of(node), height, whole_at, encode_slots(slots)))
        return rows

    def _read_paths(self, connection: Connection, tree: StoredTree, paths: Iterable[int]) -> None:
        """Reads the stored pages on `paths`, with one query for each level."""
        stored = self._stored
        nodes = [self._top]
        shift = MAX_DEPTH + 1 - self._top.bit_length()
        while nodes:
            for keys in pages_of(map(_key_of, sorted(nodes))):
                self._add(for_keys(connection, keys, _ROWS, (tree.last, *tree)))
            shift -= LEVELS
            nodes = [
                node
                for node in {path >> shift for path in paths}
                if len(stored.get(node // WIDTH, {}).get(node % WIDTH, b"")) == INNER_SIZE
            ]

    def _add(self, rows: Iterable[Values]) -> None:
        pages: dict[bytes, tuple[int, list[bytes]]] = {}
        for key, height, slots in sorted(rows):
            if key in pages:
                pages[key][1].append(slots)
            else:
                pages[key] = height, [slots]
        for key, (whole_at, parts) in pages.items():
            node = int.from_bytes(key)
            raw = b"".join(parts)
            self._stored[node] = decode_slots(raw)
            if len(parts) < _ROWS_OF_A_PAGE_MAX and len(raw) < _BYTES_OF_A_PAGE_MAX:
                self._whole_at[node] = whole_at


def remove_pages(connection: Connection, tops: range, height: int) -> Iterator[None]:
    """Removes the rows that an unfinished tree left at a height, and yields after each step.

    Those of the top nodes show that there are any, so they go last.
    """
    pages = list(pages_of(map(_key_of, tops)))
    if not any(for_keys(connection, keys, _AT_HEIGHT, (height,)) for keys in pages):
        return
    node = tree_pages.c.node
    size = len(pages[0][0])
    is_top = (func.length(node) == size) & node.between(pages[0][0], pages[-1][-1])
    below = delete(tree_pages).where(tree_pages.c.height == height, ~is_top)
    start: bytes | None = b""
    while start is not None:  # no index has the height first
        later = select(node).where(node > start).order_by(node)
        stop = connection.scalar(later.offset(_ROWS_IN_A_STEP).limit(1))
        connection.execute(below.where(node > start, true() if stop is None else node <= stop))
        start = stop
        yield
    bulk.delete(connection, tree_pages, [(_key_of(top), height) for top in tops])


def _key_of(node: int) -> bytes:
    return node.to_bytes((node.bit_length() + 7) // 8)
