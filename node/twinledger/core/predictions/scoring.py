"""Compares predictions with what happened.

A predictor chooses the times of its points, but not the height of its block. So the order of blocks
alone decides what was foreseen: an outcome that the ledger had by then is hindsight, and earns
nothing.
"""

import math
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterator, Sequence
from operator import attrgetter, mul
from statistics import fmean
from typing import Final, NamedTuple

from twinledger.core.ledger.frozen import frozen
from twinledger.core.predictions.form import Prediction

_time_of: Final = attrgetter("time_us")


class Recorded(NamedTuple):
    """A sample, with the height of the block that recorded it."""

    time_us: int
    number: float
    height: int


@frozen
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
    actual: Recorded | None
    baseline: float | None
    hindsight: bool


@frozen
class ForecastScore:
    """The errors of forecasts. Each is None until a point has been compared.

    Attributes:
        compared: The readings that reached the ledger after a point for them. Only these count,
            and each the same, so that many points for one easy reading do not drown all errors.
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
            nearest,
            None if newest is None else newest.number,
            hindsight=newest is not None and outcome_us <= newest.time_us,
        )


def _nearest(readings: Sequence[Recorded], time_us: int, window_us: int) -> Recorded | None:
    """Returns the nearest reading within a window; of several with one time, the first recorded."""
    after = bisect_left(readings, time_us, key=_time_of)
    neighbours = readings[max(0, after - 1) : after + 1]
    nearest = min(neighbours, key=lambda event: abs(event.time_us - time_us), default=None)
    if nearest is None or abs(nearest.time_us - time_us) > window_us:
        return None
    return readings[bisect_left(readings, nearest.time_us, key=_time_of)]


def score_forecasts(points: Sequence[ComparedPoint]) -> ForecastScore:
    """Returns the score of the points of one or more forecasts."""
    foreseen = [compared_point for compared_point in points if not compared_point.hindsight]
    outcomes = [
        (compared_point, compared_point.actual)
        for compared_point in foreseen
        if compared_point.actual is not None
    ]
    shared = Counter(actual for _, actual in outcomes)
    counts = len(shared), len(points) - len(foreseen), len(foreseen) - len(outcomes)
    if not outcomes:
        return ForecastScore(*counts)
    errors = [compared_point.predicted - actual.number for compared_point, actual in outcomes]
    weights = [1 / shared[actual] for _, actual in outcomes]
    own = naive = 0.0
    for (point, actual), error, weight in zip(outcomes, errors, weights, strict=True):
        if point.baseline is not None:
            own += weight * abs(error)
            naive += weight * abs(point.baseline - actual.number)
    # Squares could overflow.
    norm = math.hypot(*map(mul, errors, map(math.sqrt, weights), strict=False))
    return ForecastScore(
        *counts,
        mae=fmean([*map(abs, errors)], weights),
        rmse=norm / math.sqrt(len(shared)),
        bias=fmean(errors, weights),
        skill=1 - own / naive if naive and math.isfinite(own / naive) else None,
    )


@frozen
class ScoredEvent:
    """A real event, and whether an alarm announced it.

    Attributes:
        time_us: Its time.
        lead_us: The time since the first high score in the window before it; None without one.
            Only scores that reached the ledger before the event count.
        hindsight: Whether the ledger had it before the first of the predictions.
    """

    time_us: int
    lead_us: int | None
    hindsight: bool


@frozen
class AnomalyScore:
    """The record of anomaly scores. An alarm is a high score, with all others within one window.

    Attributes:
        events: The events from the first score to one window after the last.
        caught: The events that an alarm announced.
        missed: The others since the first prediction, also if their scores were late or left out.
        hindsight: The events that the ledger had before the first prediction.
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


class _HighScore(NamedTuple):
    time_us: int
    height: int


def score_anomalies(
    predictions: Sequence[tuple[int, Prediction]],
    events: Sequence[Recorded],
    window_us: int,
    until_us: int,
) -> AnomalyScore:
    """Returns the record of anomaly scores.

    Args:
        predictions: At least one, each with the height of its block.
        events: The real events in their period, ordered by time and then as recorded.
        window_us: How soon an event must follow an alarm.
        until_us: The time of the target's newest reading.
    """
    highs = sorted(
        _HighScore(time_us, height)
        for height, prediction in predictions
        for time_us, value in zip(prediction.times_us, prediction.values, strict=True)
        if prediction.threshold is not None and value >= prediction.threshold
    )
    began = min(height for height, _ in predictions)
    # An event that is recorded again is neither another event nor news.
    distinct = sorted({event.time_us: event for event in reversed(events)}.values())
    scored = tuple(
        ScoredEvent(event.time_us, _lead_us(event, highs, window_us), event.height <= began)
        for event in distinct
    )
    leads_us = [scored_event.lead_us for scored_event in scored if scored_event.lead_us is not None]
    hindsight = sum(scored_event.hindsight for scored_event in scored)
    alarms = _alarms(
        [score for score in highs if not _is_late(score, distinct, window_us)], window_us
    )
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


def _lead_us(event: Recorded, highs: Sequence[_HighScore], window_us: int) -> int | None:
    """Returns the time since the first high score that announced an event; None without one."""
    start = bisect_left(highs, event.time_us - window_us, key=_time_of)
    before = highs[start : bisect_right(highs, event.time_us, key=_time_of)]
    return next(
        (event.time_us - time_us for time_us, height in before if height < event.height), None
    )


def _is_late(high: _HighScore, events: Sequence[Recorded], window_us: int) -> bool:
    """Returns whether the ledger already had the last event that a high score warns of.

    Such a score is no alarm, or it could afterwards stretch a false alarm to reach the event.
    """
    end = bisect_right(events, high.time_us + window_us, key=_time_of)
    last = events[end - 1] if end else None
    return last is not None and last.time_us >= high.time_us and last.height <= high.height


def _alarms(highs: Sequence[_HighScore], window_us: int) -> dict[int, int]:
    """Returns the time of each alarm's last high score, by that of its first.

    An alarm lasts one window at most. Otherwise scores that are always high would be one true
    alarm.
    """
    alarms: dict[int, int] = {}
    first_us: int | None = None
    for time_us, _ in highs:
        if first_us is None or time_us > first_us + window_us:
            first_us = time_us
        alarms[first_us] = time_us
    return alarms
