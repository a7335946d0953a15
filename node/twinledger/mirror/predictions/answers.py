"""The answers about predictions. Times are microseconds since 1970."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from twinledger.core.predictions.form import ModelHash, PredictionInput, PredictionTarget
from twinledger.core.predictions.scoring import AnomalyScore, ForecastScore
from twinledger.core.proofs.series.gaps import Gap
from twinledger.mirror.reading.answers import sparse_json


class InputCheck(StrEnum):
    """Whether the ledger had the samples that a prediction names as its input."""

    MATCHES = "matches"
    DIFFERS = "differs"
    UNCHECKED = "unchecked"
    """It names none, or they are hidden from the reader, pruned or too many."""


@dataclass(frozen=True, slots=True)
class ListedPrediction:
    """One prediction, without its points.

    Attributes:
        version: The predictor's version that holds it.
        height: Its block.
        authors: Its signers.
        model: The model that it names.
        inputs: The samples that it names.
        input_check: Whether the ledger had them.
        assumptions: The conditions on which it holds.
        threshold: The least anomaly score that is an alarm; None for a forecast.
        forecast: The score of this forecast alone; None for anomaly scores.
    """

    version: int
    height: int
    authors: tuple[str, ...]
    model: ModelHash
    inputs: tuple[PredictionInput, ...]
    input_check: InputCheck
    assumptions: str
    threshold: float | None
    forecast: ForecastScore | None


@dataclass(frozen=True, slots=True)
class Scorecard:
    """A predictor's predictions about the target of its newest one, and their score together.

    Attributes:
        predictor: The twin that holds them.
        owner: Its member.
        target: Their subject.
        readable: Whether the reader may read the target's series. If not, nothing is compared.
        unit: The series' unit at the newest prediction, to which earlier forecasts and all
            readings are converted; empty if there is none.
        predictions: The newest first.
        skipped: The values in between that are no predictions, or have another target or window.
        complete: Whether no older prediction was left out, and there is no missing block or gap.
        forecast: The score of forecasts; None for anomaly scores.
        anomaly: The record of anomaly scores; None for forecasts.
        points: Pairs of a time and a value, ordered by time. Of several for one time it is the
            newest forecast that was no hindsight, and otherwise the first value.
        gaps: The outcomes that it lacks of a private series; absent if none.
    """

    predictor: str
    owner: str
    target: PredictionTarget
    readable: bool
    unit: str
    predictions: tuple[ListedPrediction, ...]
    skipped: int
    complete: bool
    forecast: ForecastScore | None
    anomaly: AnomalyScore | None
    points: tuple[tuple[int, float], ...]
    gaps: tuple[Gap, ...] = ()

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return sparse_json(self)


@dataclass(frozen=True, slots=True)
class Predictors:
    """The twins that predict a twin.

    Attributes:
        predictors: The first 100 ids, those of the target's own member first.
    """

    predictors: tuple[str, ...]
