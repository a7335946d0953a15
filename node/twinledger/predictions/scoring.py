"""Compares predictions with what happened.

A predictor chooses the times of its points, but not the height of its block. So the order of blocks
alone decides what was foreseen: an outcome that the ledger had by then is hindsight, and earns
nothing.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from operator import attrgetter
from statistics import fmean
from typing import Final, NamedTuple

from twinledger.predictions.form import Prediction

_time_of: Final = attrgetter("time_us")


class Recorded(NamedTuple):
    """A sample, with the height of the block that recorded it."""

    time_us: int
    number: float
    height: int


@dataclass(frozen=True, slots=True)
class ComparedPoint:
    """A point of a forecast beside its outcome.

    Attributes:
        time_us: Its time.
        predicted: The value that was expected.
        actual: The nearest reading within the window; None if there is none yet.
        baseline: The newest reading that the ledger had when it got the forecast, if any.
        hindsight: Whether the ledger then had a reading of that time, or of a later one.
    """

    time_us: int
    predicted: float
    actual: float | None
    baseline: float | None
    hindsight: bool


@dataclass(frozen=True, slots=True)
class ForecastScore:
    """The errors of forecasts. Each is None until a point has been compared.

    Attributes:
        compared: The points whose outcome reached the ledger after them. Only these count.
        hindsight: The points that came too late to count.
        waiting: The points without a reading.
        mae: The mean absolute error.
        rmse: The root of the mean squared error.
        bias: The mean error; above 0 if the forecasts were too high.
        skill: The share of the error of "it stays as it is" that the forecasts avoided: 1 is
            perfect, and below 0 is worse. None if that guess had no reading, or no error.
    """

    compared: int
    hindsight: int
    waiting: int
    mae: float | None = None
    rmse: float | None = None
    bias: float | None = None
    skill: float | None = None


def compare(
    forecast: Prediction, newest: Recorded | None, readings: Sequence[Recorded]
) -> Iterator[ComparedPoint]:
    """Yields a forecast's points beside their outcomes.

    Args:
        forecast: The forecast.
        newest: The reading with the latest time in the blocks up to the forecast's own.
        readings: The series, ordered by time and then as recorded.
    """
    window_us = forecast.target.window_us
    for time_us, predicted in zip(forecast.times_us, forecast.values, strict=True):
        nearest = _nearest(readings, time_us, window_us)
        # A later reading gives the outcome away too. An earlier one does if it is the outcome.
        outcome_us = time_us if nearest is None else min(time_us, nearest.time_us)
        yield ComparedPoint(
            time_us,
            predicted,
            None if nearest is None else nearest.number,
            None if newest is None else newest.number,
            hindsight=newest is not None and outcome_us <= newest.time_us,
        )


def _nearest(readings: Sequence[Recorded], time_us: int, window_us: int) -> Recorded | None:
    """Returns the nearest reading within a window; of several with one time, the first recorded."""
    after = bisect_left(readings, time_us, key=_time_of)
    neighbours = readings[max(0, after - 1) : after + 1]
    nearest = min(neighbours, key=lambda each: abs(each.time_us - time_us), default=None)
    if nearest is None or abs(nearest.time_us - time_us) > window_us:
        return None
    return readings[bisect_left(readings, nearest.time_us, key=_time_of)]


def score_forecasts(points: Sequence[ComparedPoint]) -> ForecastScore:
    """Returns the score of the points of one or more forecasts."""
    foreseen = [each for each in points if not each.hindsight]
    outcomes = [(each, each.actual) for each in foreseen if each.actual is not None]
    counts = len(outcomes), len(points) - len(foreseen), len(foreseen) - len(outcomes)
    if not outcomes:
        return ForecastScore(*counts)
    errors = [each.predicted - actual for each, actual in outcomes]
    pairs = [
        (abs(each.predicted - actual), abs(each.baseline - actual))
        for each, actual in outcomes
        if each.baseline is not None
    ]
    own, naive = sum(pair[0] for pair in pairs), sum(pair[1] for pair in pairs)
    return ForecastScore(
        *counts,
        mae=fmean(map(abs, errors)),
        rmse=math.hypot(*errors) / math.sqrt(len(errors)),  # squares could overflow
        bias=fmean(errors),
        skill=1 - own / naive if naive and math.isfinite(own / naive) else None,
    )


@dataclass(frozen=True, slots=True)
class ScoredEvent:
    """A real event, and whether an alarm announced it.

    Attributes:
        time_us: Its time.
        lead_us: The time since the first high score in the window before it; None without one.
            Only scores that reached the ledger before the event count.
        hindsight: Whether all scores in that window reached the ledger after the event.
    """

    time_us: int
    lead_us: int | None
    hindsight: bool


@dataclass(frozen=True, slots=True)
class AnomalyScore:
    """The record of anomaly scores. An alarm is a high score, with all others within one window.

    Attributes:
        events: The events that have a score in the window before them.
        caught: Those that an alarm announced.
        missed: Those that none announced, although scores came in time.
        hindsight: Those that the ledger had before their scores.
        mean_lead_us: The mean lead of the caught ones; None if there are none.
        alarms_us: The beginning of each alarm.
        false_alarms: The alarms that no event followed within the window.
        waiting: The alarms without an event whose window the readings have not passed yet.
    """

    events: tuple[ScoredEvent, ...]
    caught: int
    missed: int
    hindsight: int
    mean_lead_us: int | None
    alarms_us: tuple[int, ...]
    false_alarms: int
    waiting: int


class _Score(NamedTuple):
    time_us: int
    height: int
    is_high: bool


def score_anomalies(
    predictions: Iterable[tuple[int, Prediction]],
    events: Sequence[Recorded],
    window_us: int,
    until_us: int,
) -> AnomalyScore:
    """Returns the record of anomaly scores.

    Args:
        predictions: Each with the height of its block.
        events: The real events, ordered by time and then as recorded.
        window_us: How soon an event must follow an alarm.
        until_us: The time of the target's newest reading.
    """
    scores = sorted(
        _Score(time_us, height, each.threshold is not None and value >= each.threshold)
        for height, each in predictions
        for time_us, value in zip(each.times_us, each.values, strict=True)
    )
    # An event that is recorded again is neither another event nor news.
    distinct = sorted({each.time_us: each for each in reversed(events)}.values())
    judged = (_judged(event, scores, window_us) for event in distinct)
    scored = tuple(each for each in judged if each is not None)
    leads_us = [each.lead_us for each in scored if each.lead_us is not None]
    hindsight = sum(each.hindsight for each in scored)
    alarms = _alarms(scores, window_us)
    unanswered_us = [
        last_us + window_us
        for first_us, last_us in alarms.items()
        if bisect_left(distinct, first_us, key=_time_of)
        == bisect_right(distinct, last_us + window_us, key=_time_of)
    ]
    waiting = sum(end_us > until_us for end_us in unanswered_us)
    return AnomalyScore(
        scored,
        caught=len(leads_us),
        missed=len(scored) - len(leads_us) - hindsight,
        hindsight=hindsight,
        mean_lead_us=sum(leads_us) // len(leads_us) if leads_us else None,
        alarms_us=tuple(alarms),
        false_alarms=len(unanswered_us) - waiting,
        waiting=waiting,
    )


def _judged(event: Recorded, scores: Sequence[_Score], window_us: int) -> ScoredEvent | None:
    """Returns an event's verdict; None if there is no score in the window before it."""
    start = bisect_left(scores, event.time_us - window_us, key=_time_of)
    before = scores[start : bisect_right(scores, event.time_us, key=_time_of)]
    if not before:
        return None
    timely = [each for each in before if each.height < event.height]
    lead_us = next((event.time_us - each.time_us for each in timely if each.is_high), None)
    return ScoredEvent(event.time_us, lead_us, hindsight=not timely)


def _alarms(scores: Sequence[_Score], window_us: int) -> dict[int, int]:
    """Returns the time of each alarm's last high score, by that of its first.

    An alarm lasts one window at most, or scores that are always high would be one true alarm.
    """
    alarms: dict[int, int] = {}
    first_us: int | None = None
    for time_us in (each.time_us for each in scores if each.is_high):
        if first_us is None or time_us > first_us + window_us:
            first_us = time_us
        alarms[first_us] = time_us
    return alarms
