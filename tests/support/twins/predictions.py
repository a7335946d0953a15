"""Small predictions for tests."""

from typing import Any

from twinledger.core.predictions.form import ModelHash, Prediction, PredictionKind, PredictionTarget

MODEL = ModelHash.of("guess", b"weights")


def forecast(points: dict[int, float], *inputs: Any, twin="tank", window_us=0) -> Prediction:
    target = PredictionTarget(PredictionKind.FORECAST, twin, "level", window_us)
    return Prediction(target, MODEL, inputs, "", tuple(points), tuple(points.values()))


def anomaly(scores: dict[int, float], twin="tank") -> Prediction:
    """Returns scores of which 0.5 is an alarm, which an event must follow within 10 µs."""
    target = PredictionTarget(PredictionKind.ANOMALY, twin, "level", 10, "burst")
    return Prediction(target, MODEL, (), "", tuple(scores), tuple(scores.values()), 0.5)
