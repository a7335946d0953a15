"""Says which heights a mirror can prove, which it is replaying, and which it never will."""

from dataclasses import dataclass
from enum import StrEnum

from sqlalchemy import Connection, select

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database import schema
from twinledger.mirror.database.position import read_position
from twinledger.mirror.database.versions.lookups import covered_ranges, gaps


class Coverage(StrEnum):
    """Whether the state of a height can be put together."""

    COVERED = "covered"
    REPLAYING = "replaying"
    """Not yet. A running mirror executes the blocks up to it."""
    LACKING = "lacking"
    """Never, because its node had pruned a block on the way to it."""
    FAILED = "failed"
    """The replay stopped on the way to it, and is tried again now and then."""


@dataclass(frozen=True, slots=True)
class Span:
    """Consecutive heights with one coverage. A replay shortens its span from the front.

    Attributes:
        problem: The reason why the replay failed at `first_height`; None unless it has.
    """

    first_height: int
    last_height: int
    coverage: Coverage
    problem: str | None = None

    @property
    def heights(self) -> range:
        """All its heights."""
        return range(self.first_height, self.last_height + 1)

    @property
    def is_fillable(self) -> bool:
        """Whether it is a gap of which the mirror has all blocks."""
        return self.coverage in (Coverage.REPLAYING, Coverage.FAILED)


def replay_failure(height: int, problem: str) -> LedgerError:
    """Returns the error of a replay that cannot get past a block."""
    return LedgerError(Code.REPLAY_FAILED, f"at block {height}, {problem}")


def spans(connection: Connection) -> list[Span]:
    """Returns the coverage of all stored blocks, ascending."""
    result = [
        Span(heights[0], heights[-1], Coverage.COVERED) for heights in covered_ranges(connection)
    ]
    failures = schema.replay_failures.c
    for gap in gaps(connection):
        stop = first_without_body(connection, gap)
        if stop > gap.start:
            problem = connection.scalar(
                select(failures.problem).where(failures.height == gap.start)
            )
            coverage = Coverage.REPLAYING if problem is None else Coverage.FAILED
            result.append(Span(gap.start, stop - 1, coverage, problem))
        if stop < gap.stop:
            result.append(Span(stop, gap[-1], Coverage.LACKING))
    return sorted(result, key=lambda span: span.first_height)


def first_without_body(connection: Connection, gap: range) -> int:
    """Returns the first height of a gap whose transactions are missing, or else its stop."""
    blocks = schema.blocks.c
    history_from = read_position(connection).history_from
    heights = blocks.height.between(gap.start, min(gap.stop, history_from) - 1)
    query = select(blocks.height).where(heights, blocks.transactions.is_(None))
    height: int | None = connection.scalar(query.order_by(blocks.height).limit(1))
    return gap.stop if height is None else height


def span_at(connection: Connection, height: int) -> Span:
    """Returns the span that has a height, or raises BLOCK_NOT_FOUND."""
    for span in spans(connection):
        if height in span.heights:
            return span
    raise LedgerError(Code.BLOCK_NOT_FOUND, f"the mirror has no block {height}")
