"""An anomaly score that learns as it goes. Every prediction names the hash of this file.

Short dips are normal for this machine, and a threshold cannot tell them from a bad day. So the
score says how unusual the mean of the last 24 hours is among all earlier ones. It never sees an
incident, or a later reading. docs/stories/machine.md says how its settings were chosen.
"""

from collections import deque
from collections.abc import Iterable
from pathlib import Path
from statistics import fmean
from typing import Any, Final

from river.anomaly import GaussianScorer

from twinledger.client import ModelHash
from twinledger.core.ledger.limits import HOUR_US

MODEL: Final = ModelHash.of("river GaussianScorer of the 24-hour mean", Path(__file__).read_bytes())
ALARM_SCORE: Final = 0.95
READINGS_A_DAY: Final = 24 * 12

_LEARNING_HOURS: Final = 5 * 24


class Detector:
    """Scores a machine at each full hour. The scores of its first five days are 0."""

    def __init__(self) -> None:
        self._last_day: deque[float] = deque(maxlen=READINGS_A_DAY)
        self._scorer: Any = GaussianScorer(grace_period=_LEARNING_HOURS)

    def scores(self, readings: Iterable[tuple[int, float]]) -> dict[int, float]:
        """Adds the next readings, and returns the score of each full hour by its time."""
        scores = {}
        for time_us, value in readings:
            self._last_day.append(value)
            if time_us % HOUR_US == 0:
                mean = fmean(self._last_day)
                scores[time_us] = float(self._scorer.score_one(None, mean))
                self._scorer.learn_one(None, mean)
        return scores
