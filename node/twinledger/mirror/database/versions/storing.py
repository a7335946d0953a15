"""Stores versions, and keeps the covered ranges true. Each call is part of a transaction."""

from collections.abc import Iterable, Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from sqlalchemy import BigInteger, Connection, delete, insert, literal, select, update

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.mirror.database import bulk, subtrees
from twinledger.mirror.database.blocks import CertifiedBlock
from twinledger.mirror.database.deriving.changes import Writes
from twinledger.mirror.database.schema import (
    VERSION_TABLES,
    record_versions,
    records,
    replay_failures,
    version_checkpoints,
    version_ranges,
    version_summaries,
)
from twinledger.mirror.database.versions import checkpoints
from twinledger.mirror.database.versions.lookups import (
    AFTER_ALL_HEIGHTS,
    covered_ranges,
    gaps,
    key_pages,
    values_at,
)
from twinledger.mirror.database.versions.summaries import divide, undivided

_RANGE: Final = version_ranges.c


class ReplayedBlock(NamedTuple):
    """A block, and the records that it changed, where None deletes."""

    header: BlockHeader
    writes: Writes


def store_appended(
    connection: Connection, blocks: Sequence[CertifiedBlock], *, has_state: bool
) -> None:
    """Stores the writes of new blocks, as long as each follows a covered height.

    Their history must be stored. `has_state` says that `records` is the state after them.
    """
    complete = takewhile(lambda block: block.writes is not None, blocks)
    if writes := [block.writes or {} for block in complete]:
        _extend(connection, blocks[0].header.height, writes, is_present=has_state)


def store_replayed(connection: Connection, blocks: Sequence[ReplayedBlock]) -> None:
    """Stores the writes of consecutive blocks at the start of a gap; ignores those beyond it."""
    first = blocks[0].header.height
    gap = next((gap for gap in gaps(connection) if gap.start == first), range(0))
    blocks = blocks[: len(gap)]
    stored = subtrees.headers(connection, range(first, first + len(blocks)))
    if not gap or stored != [block.header.encode() for block in blocks]:
        detail = f"the replayed blocks from {first} on are not those at the start of a gap"
        raise LedgerError(Code.BLOCK_OUT_OF_ORDER, detail)
    _extend(connection, first, [block.writes for block in blocks])
    _join_at(connection, first + len(blocks))
    store_failure(connection, first, None)


def replace(connection: Connection, heights: range, blocks: Iterable[ReplayedBlock]) -> None:
    """Replaces the rows of covered heights, of which none begins a range with a copied state."""
    bounds = heights.start, heights.stop - 1
    connection.execute(delete(record_versions).where(record_versions.c.height.between(*bounds)))
    checkpoint = update(version_checkpoints).where(version_checkpoints.c.height.between(*bounds))
    connection.execute(checkpoint.values(passing=None))
    for height, block in zip(heights, blocks, strict=True):
        rows = [(key, height, raw) for key, raw in block.writes.items()]
        bulk.insert(connection, record_versions, rows)
        summary = undivided(height, block.writes).summary._asdict()
        of_height = version_summaries.c.height == height
        connection.execute(update(version_summaries).where(of_height).values(summary))


def store_failure(connection: Connection, height: int, problem: str | None) -> None:
    """Stores why a block cannot be replayed; None removes that."""
    connection.execute(delete(replay_failures).where(replay_failures.c.height == height))
    if problem is not None:
        connection.execute(insert(replay_failures).values(height=height, problem=problem))


def store_state(connection: Connection, height: int) -> None:
    """Stores `records` as the state of the newest height, in place of what was known of that."""
    cut(connection, height - 1)  # a damaged database may have rows of a height that is not covered
    state = select(records.c.key, literal(height, BigInteger), records.c.value)
    connection.execute(insert(record_versions).from_select(list(record_versions.columns), state))
    connection.execute(insert(version_ranges).values(first_height=height, last_height=height))
    _join_at(connection, height)
    checkpoints.store_checkpoint(connection, height)


def cut(connection: Connection, height: int) -> None:
    """Removes all that is known of the heights above one."""
    forget(connection, range(height + 1, AFTER_ALL_HEIGHTS))
    connection.execute(delete(replay_failures).where(replay_failures.c.height > height))


def forget(connection: Connection, heights: range) -> None:
    """Removes the versions of `heights`. No range may go on after them."""
    bounds = heights.start, heights.stop - 1
    for table in VERSION_TABLES:
        connection.execute(delete(table).where(table.c.height.between(*bounds)))
    connection.execute(delete(version_ranges).where(_RANGE.first_height.between(*bounds)))
    shortening = update(version_ranges).where(_RANGE.last_height.between(*bounds))
    connection.execute(shortening.values(last_height=heights.start - 1))


def _extend(
    connection: Connection, first: int, writes: Sequence[Writes], *, is_present: bool = False
) -> None:
    """Stores the writes of blocks from a height on, unless the height before it is not covered."""
    last = first + len(writes) - 1
    if first == 0:  # the first block writes the whole state
        connection.execute(insert(version_ranges).values(first_height=0, last_height=0))
        _store_blocks(connection, 0, writes[:1], checkpoints.Effort(0, 0))
        checkpoints.store_checkpoint(connection, 0)
        first = 1
        writes = writes[1:]
    extension = update(version_ranges).where(_RANGE.last_height == first - 1)
    if connection.execute(extension.values(last_height=last)).rowcount:
        effort = checkpoints.effort_at(connection, first - 1)
        if _store_blocks(connection, first, writes, effort).is_due:
            checkpoints.store_checkpoint(connection, last, is_present=is_present)


def _store_blocks(
    connection: Connection, first: int, writes: Sequence[Writes], effort: checkpoints.Effort
) -> checkpoints.Effort:
    rows = []
    summaries = []
    for height, of_block in enumerate(writes, first):
        block = divide(connection, height, of_block)
        effort = effort.after(block)
        rows += [(key, height, raw) for key, raw in block.kept.items()]
        summaries.append((*block.summary, *effort))
    rows.sort()  # neighbours in the order of keys share pages
    bulk.insert(connection, record_versions, rows)
    bulk.insert(connection, version_summaries, summaries)
    return effort


def _join_at(connection: Connection, height: int) -> None:
    """Joins the range that begins at a height to one that ends just before it, if both exist.

    The whole state with which it began shrinks to what its first block changed.
    """
    covered = covered_ranges(connection)
    lower = next((heights for heights in covered if heights.stop == height), None)
    upper = next((heights for heights in covered if heights.start == height), None)
    if lower is None or upper is None:
        return
    checkpoints.settle_all(connection, lower, height - 1)
    for keys in key_pages(connection):
        before = values_at(connection, keys, lower, height - 1)
        after = values_at(connection, keys, upper, height)
        existing = [key for key in keys if before[key] is not None]
        unchanged = [(key, height) for key in existing if after[key] == before[key]]
        deleted = [(key, height, None) for key in existing if after[key] is None]
        bulk.delete(connection, record_versions, unchanged)
        bulk.insert(connection, record_versions, deleted)
    connection.execute(delete(version_ranges).where(_RANGE.first_height == height))
    connection.execute(
        update(version_ranges)
        .where(_RANGE.first_height == lower.start)
        .values(last_height=upper[-1])
    )
