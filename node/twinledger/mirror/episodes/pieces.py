"""Stretches of sample time, and how pieces of them add up to episodes.

An episode's figures do not depend on where it was cut into pieces. So a late sample costs the
readings of one piece, however long its episode is.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, fields
from enum import StrEnum
from operator import attrgetter
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.limits import MINUTE_US
from twinledger.mirror.episodes.conditions import Condition

END_US: Final = 1 << 62
"""The end of a stretch that has not ended. A duration can be added to it."""
GAP_US: Final = 15 * MINUTE_US
"""A longer time between two readings is a gap, as is one with a null in it."""
MOMENTS_MAX = 500
"""The moments of one piece."""


class State(StrEnum):
    """The outcome of a condition. Where it is false there is no stretch."""

    HELD = "held"
    DROPOUT = "dropout"
    """It fails on a null. After `HELD`, the last value holds."""
    FAILED = "failed"
    UNKNOWN = "unknown"
    """The mirror lacks the readings."""
    ARMED = "armed"
    """A silence's condition is true, but something was written within its duration."""


COUNTED: Final = frozenset({State.HELD, State.DROPOUT, State.FAILED})
"""The states whose pieces have figures."""


@dataclass(slots=True)
class Piece:
    """A stretch with one state, without its end.

    Attributes:
        basis_us: The time of the oldest private sample on which it rests.
        moments: The times at which something was written. The last is `moment_us`.
        readings: The moments that confirm it, from `first_us` to `last_us`.
        is_dropped: Whether a null has come since the last reading.
        score: How bad the peak is.
        height: The greatest of all moments. The other heights are those of single moments.
    """

    start_us: int
    end_us: int
    state: str
    reason: str = ""
    basis_us: int = END_US
    moments: int = 0
    moment_us: int = -1
    readings: int = 0
    first_us: int = -1
    last_us: int = -1
    is_dropped: bool = False
    gaps: int = 0
    gap_us: int = 0
    score: float = 0.0
    peak: float | None = None
    peak_us: int | None = None
    peak_height: int = 0
    first_height: int = 0
    last_height: int = 0
    height: int = 0

    def copy(self) -> "Piece":
        """Returns an equal one, several times as fast as `copy.copy`."""
        return Piece(*FIELDS(self))

    def note_moments(self, count: int, last_us: int, first: int, last: int, greatest: int) -> None:
        """Adds later moments, with their heights."""
        self.moments += count
        self.moment_us, self.last_height = last_us, last or self.last_height
        self.first_height, self.height = self.first_height or first, max(self.height, greatest)

    def note_readings(self, count: int, first_us: int, last_us: int) -> None:
        """Adds later readings."""
        if not self.readings:
            self.first_us = first_us
        elif self.is_dropped or first_us - self.last_us > GAP_US:
            self.gaps += 1
            self.gap_us += first_us - self.last_us
        self.readings += count
        self.last_us, self.is_dropped = last_us, False

    def note_peak(self, score: float, peak: float, time_us: int | None, height: int) -> None:
        """Adds a later value."""
        if self.peak is None or score > self.score:
            self.score = score
            self.peak = peak
            self.peak_us = time_us
            self.peak_height = height

    def is_continued_by(self, later: "Piece") -> bool:
        """Returns whether the next piece belongs to the same episode."""
        is_alike = (self.state, self.reason) == (later.state, later.reason)
        is_gap = (self.state, later.state) == (State.HELD, State.DROPOUT)
        return self.end_us == later.start_us and (is_alike or is_gap)

    def extend(self, later: "Piece") -> None:
        """Adds the piece that continues it."""
        self.end_us, self.basis_us = later.end_us, min(self.basis_us, later.basis_us)
        if later.state != self.state:
            self.is_dropped = True
            return
        if later.moments:
            self.note_moments(
                later.moments, later.moment_us, later.first_height, later.last_height, later.height
            )
        if later.readings:
            self.note_readings(later.readings, later.first_us, later.last_us)
        if later.peak is not None:
            self.note_peak(later.score, later.peak, later.peak_us, later.peak_height)
        self.gaps += later.gaps
        self.gap_us += later.gap_us


FIELDS: Final[Callable[[Piece], tuple[Any, ...]]] = attrgetter(
    *(field.name for field in fields(Piece))
)


class Episode(NamedTuple):
    """A whole stretch in which a condition held, or else was not checked. See also `Piece`.

    Attributes:
        end_us: None while the last value holds.
        held_us: Its length up to `counted_us`: its end, or else its last reading, `moment_us`.
        confirmed: Whether readings, and not only a value that holds, span the rule's duration.
        lasted: Whether `held_us` reaches that duration.
    """

    start_us: int
    end_us: int | None
    held_us: int
    counted_us: int
    peak: float | None = None
    peak_us: int | None = None
    gaps: int = 0
    gap_us: int = 0
    confirmed: bool = False
    lasted: bool = False
    readings: int = 0
    state: str = State.HELD
    reason: str = ""
    basis_us: int = END_US
    moment_us: int = -1
    score: float = 0.0
    peak_height: int = 0
    first_height: int = 0
    last_height: int = 0
    height: int = 0

    @property
    def to_us(self) -> int:
        """Its end, or `END_US`."""
        return END_US if self.end_us is None else self.end_us

    @property
    def span(self) -> tuple[int, int]:
        """Its start and `to_us`."""
        return self.start_us, self.to_us

    @property
    def may_last(self) -> bool:
        """Whether it reaches the rule's duration, or will if its last value holds."""
        return self.lasted or self.end_us is None

    @property
    def heard_height(self) -> int:
        """The first block of its ends and its peak, which one late sample cannot move; or 0."""
        return min(filter(None, (self.first_height, self.peak_height, self.last_height)), default=0)

    def up_to_last_reading(self) -> "Episode":
        """Returns it without the time from its last reading until it was cut off."""
        episode = self
        tail_us = self.counted_us - self.moment_us
        if episode.gaps and GAP_US < tail_us <= episode.gap_us:
            episode = episode._replace(gaps=episode.gaps - 1, gap_us=episode.gap_us - tail_us)
        return episode._replace(held_us=episode.held_us - tail_us, counted_us=episode.moment_us)

    def overlaps(self, from_us: int, to_us: int) -> bool:
        """Returns whether it has a part of a period."""
        return self.start_us < to_us and from_us < self.to_us


def among(episodes: Sequence[Episode], from_us: int, to_us: int) -> slice:
    """Returns the positions of those that have a part of a period, given episodes in order."""
    first = bisect_right(episodes, from_us, key=attrgetter("to_us"))
    return slice(first, bisect_left(episodes, to_us, key=attrgetter("start_us")))


def within(episodes: list[Episode], from_us: int, to_us: int) -> list[Episode]:
    """Returns the episodes at those positions."""
    return episodes[among(episodes, from_us, to_us)]


def hull(periods: Sequence[tuple[int, int]]) -> tuple[int, int]:
    """Returns the shortest period that contains all `periods`."""
    return min(periods)[0], max(period[1] for period in periods)


def joined(pieces: Iterable[Piece]) -> list[Piece]:
    """Returns one piece for each stretch, given pieces in order."""
    result: list[Piece] = []
    for piece in pieces:
        if result and result[-1].is_continued_by(piece):
            result[-1].extend(piece)
        else:
            result.append(piece.copy())
    return result


def episodes_of(condition: Condition, pieces: Iterable[Piece]) -> Iterator[Episode]:
    """Yields the episodes of pieces in order, and the stretches that were not checked."""
    armed = None
    for piece in joined(pieces):
        if piece.state == State.ARMED:
            armed = piece
            continue
        if armed and armed.end_us == piece.start_us and piece.state == State.HELD:
            piece.moment_us = max(piece.moment_us, piece.start_us)
            piece.start_us = max(armed.start_us, piece.start_us - condition.duration_us)
        yield _episode(condition, piece)


def _episode(condition: Condition, piece: Piece) -> Episode:
    end_us = None if piece.end_us == END_US else piece.end_us
    moment_us = max(piece.start_us, piece.last_us if condition.has_samples else piece.moment_us)
    counted_us = moment_us if end_us is None else end_us
    held_us = counted_us - piece.start_us
    last_us = max(piece.start_us, piece.last_us)
    gaps = 0
    gap_us = 0
    confirmed = piece.state == State.HELD
    if condition.has_samples and confirmed:
        head_us = piece.first_us - piece.start_us
        tail_us = counted_us - last_us
        ends = [head_us] if head_us > GAP_US else []
        if piece.is_dropped or tail_us > GAP_US:
            ends.append(tail_us)
        gaps = piece.gaps + len(ends)
        gap_us = piece.gap_us + sum(ends)
        confirmed = last_us - piece.start_us >= (1 if condition.in_total else condition.duration_us)
    return Episode(
        start_us=piece.start_us,
        end_us=end_us,
        held_us=held_us,
        counted_us=counted_us,
        peak=piece.peak,
        peak_us=piece.peak_us,
        gaps=gaps,
        gap_us=gap_us,
        confirmed=confirmed,
        lasted=held_us >= condition.duration_us,
        readings=piece.readings,
        state=piece.state,
        reason=piece.reason,
        basis_us=min(piece.basis_us, piece.start_us),
        moment_us=moment_us,
        score=piece.score,
        peak_height=piece.peak_height,
        first_height=piece.first_height,
        last_height=piece.last_height,
        height=piece.height,
    )
