"""The hashes of the history tree that tiles hold: of 1, 256, 65,536... consecutive headers.

The hashes of single headers are computed when they are read. The others are stored, one row for
each 256 of the level below, so that a tile costs 256 rows however long the chain is.
"""

from collections.abc import Iterator
from typing import Final

from sqlalchemy import Connection, insert, select

from twinledger.core.ledger.trees.merkle import leaf_hash, node_hash
from twinledger.mirror.database.schema import Values, blocks, subtrees

WIDTH: Final = 256
"""The number of hashes that one hash of the next level covers."""


def headers(connection: Connection, heights: range) -> list[bytes]:
    """Returns the headers of consecutive blocks, as they were hashed."""
    wanted = blocks.c.height.between(heights.start, heights.stop - 1)
    return list(connection.scalars(select(blocks.c.header).where(wanted).order_by(blocks.c.height)))


def hashes(connection: Connection, level: int, numbers: range) -> list[bytes]:
    """Returns consecutive hashes of a level; level 0 has the leaves."""
    if level == 0:
        return [leaf_hash(header) for header in headers(connection, numbers)]
    row = subtrees.c
    wanted = row.level == level, row.number.between(numbers.start, numbers.stop - 1)
    return list(connection.scalars(select(row.hash).where(*wanted).order_by(row.number)))


def grow(connection: Connection, previous_size: int, size: int) -> None:
    """Stores the hashes that became complete when `blocks` grew from one size to another."""
    for row in completed_rows(connection, previous_size, size):
        connection.execute(insert(subtrees).values(row))


def completed_rows(connection: Connection, previous_size: int, size: int) -> Iterator[Values]:
    """Yields the rows of those hashes, each computed from the stored level below it."""
    level = 1
    while completed := range(previous_size // WIDTH**level, size // WIDTH**level):
        for number in completed:
            below = hashes(connection, level - 1, range(number * WIDTH, (number + 1) * WIDTH))
            while len(below) > 1:
                below = list(map(node_hash, below[::2], below[1::2], strict=False))
            yield level, number, below[0], (number + 1) * WIDTH**level - 1
        level += 1
