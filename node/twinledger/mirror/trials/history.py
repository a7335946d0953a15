"""The readings and the episodes of one twin in a period, within a trial's limit of work."""

import time
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.limits import HOUR_US
from twinledger.mirror.episodes import readings
from twinledger.mirror.episodes.pieces import END_US, Episode, Piece, State, episodes_of
from twinledger.mirror.episodes.readings import Request
from twinledger.mirror.episodes.scanner import Reading, Scanner
from twinledger.mirror.episodes.sources import Inputs
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View

ROW_WORK: Final = 5
QUERY_WORK: Final = 250
_ROWS_AT_ONCE: Final = 5_000
_WIDENING: Final = 8
_OF_EPISODES: Final = (State.HELD, State.DROPOUT)


@dataclass(slots=True)
class Work:
    """The remaining budget of a trial. A step of an expression is 1."""

    left: int
    deadline_s: float

    @property
    def is_spent(self) -> bool:
        """Whether the work or the time has run out."""
        return self.left <= 0 or time.monotonic() > self.deadline_s

    def charge_for(self, value: Any) -> None:
        """Counts the size of a value that was decoded, or that will be written out."""
        if isinstance(value, str | bytes):
            self.left -= len(value) // 2
        elif isinstance(value, list | dict):
            self.left -= 4 * len(repr(value))


class Written(NamedTuple):
    """A value with the update that wrote it. A private sample has the version 0."""

    value: object
    twin_id: str
    version: int


def load(view: View, request: Request, work: Work) -> tuple[list[Reading], int]:
    """Returns what `readings.load` does, in as many parts as the work allows."""
    result = list[Reading]()
    from_us = request.from_us
    sources = len(request.inputs.sources) or 1
    spared = work.left * 3 // 4  # for judging them
    while from_us < request.to_us and not work.is_spent and work.left > spared:
        count = max(2, min(_ROWS_AT_ONCE, (work.left - spared) // ROW_WORK) // sources)
        ((part, to_us),) = readings.load(view, [request._replace(from_us=from_us)], count)
        work.left -= QUERY_WORK * sources + ROW_WORK * len(part)
        for _, _, value, _ in part:
            work.charge_for(value.value if type(value) is Written else value)
        if from_us + 1 < to_us < request.to_us:
            to_us -= 1  # the readings of the last time may be there twice
        first_us = -1 if from_us == request.from_us else from_us
        result += [reading for reading in part if first_us <= reading[0] < to_us]
        from_us = to_us
    return result, from_us


def episodes(view: View, inputs: Inputs, period: Period, work: Work) -> tuple[list[Episode], bool]:
    """Returns the episodes and unchecked stretches that touch a period, and whether they are whole.

    One that begins before the period or ends after it is followed there.
    """
    condition, now_us = inputs.condition, view.visibility.time_us

    def scanned(from_us: int, to_us: int) -> tuple[list[Piece], int]:
        own, to_us = load(view, Request(inputs, from_us, to_us), work)
        scanner = Scanner(condition)
        result = scanner.scan(own, from_us, to_us, now_us, max(work.left, 0))
        work.left -= scanner.budget.used
        return result

    def later(time_us: int) -> int:
        return time_us if time_us <= now_us else END_US

    # A silence that begins in the period is known to be one only after its duration.
    from_us, reach_us = period.from_us, max(HOUR_US, condition.duration_us)
    wanted_us = later(period.to_us + condition.duration_us * bool(condition.silent))
    pieces, to_us = scanned(from_us, wanted_us)
    while True:
        overlapping = [
            episode for episode in episodes_of(condition, pieces) if episode.overlaps(*period)
        ]
        if to_us < wanted_us:
            return [episode for episode in overlapping if episode.to_us < to_us], False
        if (
            overlapping
            and overlapping[-1].to_us == to_us < END_US
            and overlapping[-1].state == State.HELD
        ):
            wanted_us = later(to_us + reach_us)
            more, to_us = scanned(to_us, wanted_us)
            pieces += more
        elif (
            overlapping
            and overlapping[0].start_us == from_us > 0
            and overlapping[0].state in _OF_EPISODES
        ):
            more, reached_us = scanned(start_us := max(from_us - reach_us, 0), from_us)
            if reached_us < from_us:
                return overlapping[1:], False
            pieces = more + pieces
            from_us = start_us
        else:
            return overlapping, True
        reach_us *= _WIDENING
