"""Repairs the versions that a check has found unsound, and keeps every correct version.

A false row spoils every height up to the next version of its key, but the rows around it are true,
and may be the only copy left. So the rows of a height are replaced only by its replayed writes, and
removed only if the running mirror can replay them. All others stay: no proof relies on them without
checking its root.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import zip_longest
from typing import Final

from sqlalchemy import Connection, func, select

from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.mirror.database import schema
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.position import read_position
from twinledger.mirror.database.roots import scratch_database
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.database.versions.checking import unsound_heights
from twinledger.mirror.database.versions.lookups import covered_ranges
from twinledger.mirror.database.versions.states import PastState
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.past.replay.coverage import first_without_body
from twinledger.mirror.past.replay.worker import replayed

_GROWTH: Final = 16
"""Mostly one height is false. Each round checks all again, so later ones replay ever more."""
_BLOCKS_AT_ONCE_MAX: Final = 1 << 16
_VERSIONS: Final = schema.record_versions.c


@dataclass(frozen=True, slots=True)
class RepairResult:
    """The heights whose versions a repair has replaced, has removed, and has left unsound."""

    replaced: tuple[range, ...] = ()
    removed: tuple[range, ...] = ()
    kept: tuple[range, ...] = ()


def mend(database: Database, writer: Writer, unsound: Sequence[range]) -> RepairResult:
    """Repairs what it can, given sound blocks. After a removal the state must be copied again."""
    replaced = list[range]()
    tried = set[int]()
    count = 1
    while windows := _windows(
        database, [heights for heights in unsound if heights.start not in tried], count
    ):
        for heights in windows:
            tried.add(heights.start)
            with suppress_codes(Code.REPLAY_FAILED, Code.MIRROR_NOT_READY):
                writer.replace_versions(heights, replayed(database, heights))
                replaced.append(heights)
        with database.reading(None) as connection, scratch_database() as scratch:
            unsound = unsound_heights(connection, scratch, read_position(connection).next_height)
        count = min(_GROWTH * count, _BLOCKS_AT_ONCE_MAX)
    with database.reading(None) as connection:
        removed = [
            heights
            for heights in unsound
            if not _has_rows(connection, heights)
            or (heights.start not in tried and _is_replayable(connection, heights, unsound))
        ]
    if removed:
        writer.forget_state(removed)
    kept = (heights for heights in unsound if heights not in removed)
    return RepairResult(tuple(replaced), tuple(removed), tuple(kept))


def spoils_the_present(connection: Connection) -> bool:
    """Returns whether the versions fail to give the sound state, and so every later one too."""
    height = read_position(connection).height
    if height is None:
        return False
    covered = next((span for span in covered_ranges(connection) if height in span), None)
    if covered is None:
        return True
    states = PastState(connection, covered, height), StoredState(connection)
    with suppress_codes(Code.DATA_DAMAGED):
        return any(
            entry != other for entry, other in zip_longest(*(state.scan(b"") for state in states))
        )
    return True


def has_past(connection: Connection) -> bool:
    """Returns whether it has earlier states, which an empty mirror must replay from the genesis."""
    return _has_rows(connection, range(read_position(connection).next_height - 1))


def oldest_body(connection: Connection) -> int:
    """Returns the first block that a node must have, to give all stored transactions again."""
    newest = read_position(connection).next_height - 1
    blocks = schema.blocks.c
    queries = (  # an empty block needs no body
        select(func.min(blocks.height)).where(blocks.transactions > 0),
        select(func.min(schema.transactions.c.height)),
    )
    return min(connection.scalar(query) or newest for query in queries)


def _windows(database: Database, unsound: Sequence[range], count: int) -> list[range]:
    """Returns the first heights of each that can be replayed inside their covered range."""
    with database.reading(None) as connection:
        covered = covered_ranges(connection)
        size = read_position(connection).next_height
        candidates = [
            range(heights.start, min(heights.start + count, heights.stop, size))
            for heights in unsound
            if any(heights.start in span and max(heights.start - 1, 0) in span for span in covered)
        ]
        windows = (
            range(candidate.start, first_without_body(connection, candidate))
            for candidate in candidates
        )
        return list(filter(None, windows))


def _has_rows(connection: Connection, heights: range) -> bool:
    summaries = schema.version_summaries.c
    bounds = (heights.start, heights.stop - 1)
    queries = (
        select(summaries.height).where(summaries.height.between(*bounds), summaries.twins != b""),
        select(_VERSIONS.height).where(_VERSIONS.height.between(*bounds)),
    )
    return any(connection.scalar(query.limit(1)) is not None for query in queries)


def _is_replayable(connection: Connection, heights: range, unsound: Sequence[range]) -> bool:
    """Returns whether stored blocks lead there, from the genesis or from a sound height."""
    if heights.start >= read_position(connection).next_height:
        return True  # no block has written these rows
    below = (span for span in covered_ranges(connection) if span.start < heights.start)
    first = max((min(span.stop, heights.start) for span in below), default=0)
    failures = schema.replay_failures.c
    has_failed = select(failures.height).where(failures.height.between(first, heights[-1]))
    return (
        not any(first - 1 in span for span in unsound)
        and first_without_body(connection, range(first, heights.stop)) == heights.stop
        and connection.scalar(has_failed.limit(1)) is None
    )
