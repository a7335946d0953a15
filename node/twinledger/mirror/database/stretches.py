"""Records which samples have left `sample_rows` for the lake, and decides which may leave.

Samples leave in stretches. A stretch is consecutive samples of one series, hour and kind, which
were recorded in the order of their times and were never corrected. Its first and last sample stay.
So each moved sample lies between two stored ones in time, version and height. A query for a first
or last sample thus needs the lake only where its bounds cut through a stretch.

A late sample stays out of the stretch around it, because it has a later version. Late samples can
form a stretch inside another one. So the stretches of an hour always return together.
"""

from collections.abc import Container, Iterable, Iterator, Sequence
from typing import Final, NamedTuple, Self

from sqlalchemy import Connection, func, select

from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.database import schema

MOVED_MIN = 2
"""The row of a stretch is as large as that of a sample, so moving one would free nothing."""
_VERSION_STEP_MAX: Final = 10_000
"""Bringing a stretch back reads all of its twin's updates in between."""

BOUNDARY: Final = select(func.max(schema.moved_days.c.from_us) + DAY_US)
"""The time from which `sample_rows` has every sample; NULL if it has all."""


class SampleRow(NamedTuple):
    """A row of `sample_rows`."""

    series_id: int
    time_us: int
    version: int
    position: int
    type: str | None
    number: float | None
    text: str | None
    json: str | None
    height: int


class Stretch(NamedTuple):
    """A row of `moved_stretches`: the two samples that stay, and the number of those between."""

    series_id: int
    first_us: int
    last_us: int
    first_version: int
    last_version: int
    first_height: int
    last_height: int
    samples: int
    type: str | None

    @classmethod
    def of(cls, rows: Sequence[SampleRow]) -> Self:
        """Returns the stretch that `rows` cover. They include both of its ends."""
        first = rows[0]
        last = rows[-1]
        return cls(
            first.series_id,
            first.time_us,
            last.time_us,
            first.version,
            last.version,
            first.height,
            last.height,
            len(rows) - 2,
            _kind(first),
        )

    @property
    def hour_us(self) -> int:
        """The beginning of its hour."""
        return self.first_us - self.first_us % HOUR_US

    @property
    def day_us(self) -> int:
        """The beginning of its day."""
        return self.first_us - self.first_us % DAY_US


def boundary_us(connection: Connection) -> int | None:
    """Returns the time from which `sample_rows` has every sample; None if it has all."""
    result: int | None = connection.scalar(BOUNDARY)
    return result


def divide(
    rows: Iterable[SampleRow], staying: Container[int], height: int
) -> Iterator[list[SampleRow]]:
    """Yields the rows of each stretch, with both ends.

    Args:
        rows: Consecutive rows of one series.
        staying: The times that no stretch may touch.
        height: The last height that the lake has.
    """
    current: list[SampleRow] = []
    for row in rows:
        may_move = row.height <= height and row.time_us not in staying
        if may_move and current and _continues(current[-1], row):
            current.append(row)
            continue
        if len(current) - 2 >= MOVED_MIN:
            yield current
        current = [row] if may_move else []
    if len(current) - 2 >= MOVED_MIN:
        yield current


def _continues(previous: SampleRow, row: SampleRow) -> bool:
    return (
        row.time_us > previous.time_us
        and row.time_us // HOUR_US == previous.time_us // HOUR_US
        and 0 <= row.version - previous.version <= _VERSION_STEP_MAX
        and _kind(row) == _kind(previous)
    )


def _kind(row: SampleRow) -> str | None:
    return row.type if row.number is None else None
