"""Gives the heights that release 1.1.0 stored their summaries, and frees their passing rows.

A row is removed only after the same bytes were derived from the samples, and only when the next
version of its key has been. So the versions are whole after every block, and so after a kill.
"""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Final, NamedTuple, TypeAlias

from sqlalchemy import Connection, func, select

from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.connecting import streamed
from twinledger.mirror.database.deriving.changes import Writes
from twinledger.mirror.database.failures import typed_errors
from twinledger.mirror.database.roots import SCRATCH_NAME, scratch_database
from twinledger.mirror.database.versions import lookups
from twinledger.mirror.database.versions.checkpoints import effort_at, store_checkpoint
from twinledger.mirror.database.versions.derivation import Derivation
from twinledger.mirror.database.versions.passing import Passing, last_passing
from twinledger.mirror.database.versions.summaries import Division, divide, undivided

Transactions: TypeAlias = Callable[[], AbstractContextManager[Connection]]
Progress: TypeAlias = Callable[[str, int, int], None]

_VERSIONS: Final = schema.record_versions.c
_BLOCKS: Final = schema.blocks.c
_RANGES: Final = schema.version_ranges.c
_UNSUMMARIZED: Final = select(_BLOCKS.height).where(
    _BLOCKS.height.between(_RANGES.first_height + 1, _RANGES.last_height),
    ~select(1).where(schema.version_summaries.c.height == _BLOCKS.height).exists(),
)


class CompactionResult(NamedTuple):
    """The blocks that got a summary, the rows that were removed, and the blocks that differed."""

    blocks: int = 0
    rows: int = 0
    differing_blocks: int = 0


def compact(transaction: Transactions, progress: Progress) -> CompactionResult:
    """Compacts all heights without a summary, with one transaction for each checkpoint."""
    result = CompactionResult()
    with scratch_database() as scratch:
        with transaction() as connection:
            total = _list_keys(connection, scratch, progress)
        while result.blocks < total:
            with transaction() as connection:
                for rows, differs in _compact_to_checkpoint(connection, scratch):
                    result = CompactionResult(
                        *map(sum, zip(result, (1, rows, differs), strict=True))
                    )
                    progress("Compacting blocks", result.blocks, total)
    return result


def _list_keys(connection: Connection, scratch: sqlite3.Connection, progress: Progress) -> int:
    """Lists the heights to be compacted and the keys of their rows; returns how many heights."""
    heights = _UNSUMMARIZED.subquery().c.height
    bounds = select(func.count(), func.min(heights), func.max(heights))
    total, first, last = connection.execute(bounds).one()
    if not total:
        return 0
    keys = select(_VERSIONS.height, _VERSIONS.key).where(_VERSIONS.height.between(first, last))
    with typed_errors(SCRATCH_NAME):
        scratch.execute("CREATE TABLE heights (height INTEGER PRIMARY KEY)")
        scratch.execute("CREATE TABLE keys (height INTEGER, key BLOB)")
    for query, statement in (
        (_UNSUMMARIZED, "INSERT INTO heights VALUES (?)"),
        (keys, "INSERT INTO keys VALUES (?, ?)"),
    ):
        for rows in streamed(connection, query):
            with typed_errors(SCRATCH_NAME):
                scratch.executemany(statement, map(tuple, rows))
            progress("Listing versions", scratch.total_changes, 0)
    with typed_errors(SCRATCH_NAME):
        scratch.execute("CREATE INDEX keys_by_height ON keys (height)")
    return int(total)


def _compact_to_checkpoint(
    connection: Connection, scratch: sqlite3.Connection
) -> Iterator[tuple[int, bool]]:
    """Compacts the next consecutive heights. Yields each one's removed rows, and if it differed."""
    with typed_errors(SCRATCH_NAME):
        (height,) = scratch.execute("SELECT min(height) FROM heights").fetchone()
    covered = lookups.range_with(connection, height)
    effort = effort_at(connection, height - 1)
    start = last_passing(connection, covered, height - 1)
    last_rows = start.heights() if start.height == height - 1 else {}
    while (writes := _take_writes(connection, scratch, height)) is not None:
        verified = _verified_division(connection, covered, height, writes)
        block = verified or undivided(height, writes)
        effort = effort.after(block)
        bulk.insert(connection, schema.version_summaries, [(*block.summary, *effort)])
        replaced = [(key, last_rows.pop(key)) for key in writes if key in last_rows]
        bulk.delete(connection, schema.record_versions, replaced)
        last_rows |= {key: height for key in writes if key not in block.kept}
        yield len(replaced), verified is None
        if lookups.checkpoint_height(connection, covered, height) == height:
            return
        if effort.is_due:
            store_checkpoint(connection, height)
            return
        height += 1


def _take_writes(connection: Connection, scratch: sqlite3.Connection, height: int) -> Writes | None:
    """Returns the rows of a height and takes it off the list; None if it is not on it."""
    with typed_errors(SCRATCH_NAME):
        if not scratch.execute("DELETE FROM heights WHERE height = ?", (height,)).rowcount:
            return None
        keys = list(scratch.execute("SELECT key, height FROM keys WHERE height = ?", (height,)))
    return {key: raw for key, _, raw in bulk.rows_by_key(connection, schema.record_versions, keys)}


def _verified_division(
    connection: Connection, covered: range, height: int, writes: Writes
) -> Division | None:
    """Divides a block's rows; returns None unless exactly the passing ones can be derived."""
    with suppress_codes(Code.DATA_DAMAGED):
        block = divide(connection, height, writes)
        derivation = Derivation(connection, covered, Passing(height - 1))  # it still has its rows
        derived = {key: derivation.value(key) for key in derivation.add_block(block.summary)}
        if derived == {key: raw for key, raw in writes.items() if key not in block.kept}:
            return block
    return None
