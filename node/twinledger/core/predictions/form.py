"""A prediction, and the value as which a predictor's property holds it.

Anybody can write anything into that property, so `Prediction.from_value` trusts nothing.
"""

import hashlib
import struct
from collections.abc import Iterable
from enum import StrEnum
from itertools import pairwise
from typing import Any, Final, NoReturn, Self

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import PATH_DEPTH_MAX
from twinledger.core.twins.records import SAMPLE_MAGNITUDE_MAX
from twinledger.core.twins.series.totals import CALENDAR_END_US

PROPERTY: Final = "prediction"
PEAK_PROPERTY: Final = "peak"
"""The greatest anomaly score of the newest prediction, as a plain number that a rule can read."""
RELATIONSHIP: Final = "predicts"

POINTS_MAX: Final = 5_000
"""They fit a transaction of the default size twice."""
INPUTS_MAX: Final = 32
TEXT_CHARACTERS_MAX: Final = 500

_SAMPLE: Final = struct.Struct(">qd")


class PredictionKind(StrEnum):
    """The meaning of a prediction's points."""

    FORECAST = "forecast"
    ANOMALY = "anomaly"


@frozen
class ModelHash:
    """Names the program or the weights that made a prediction. It is the predictor's own claim.

    Attributes:
        name: A name for people.
        sha256: The hash of the model's bytes.
    """

    name: str
    sha256: bytes

    @classmethod
    def of(cls, name: str, content: bytes) -> Self:
        """Returns the name with the hash of a model's file, source code or parameters."""
        return cls(name, hashlib.sha256(content).digest())


@frozen
class PredictionInput:
    """The numbers that a series had in a period after a block.

    Attributes:
        twin_id: The twin.
        series: The series.
        from_us: The period's beginning.
        to_us: Its end, which is excluded.
        height: The block.
        count: The number of samples.
        sha256: Their digest.
    """

    twin_id: str
    series: str
    from_us: int
    to_us: int
    height: int
    count: int
    sha256: bytes


def digest_of(samples: Iterable[tuple[int, float]]) -> bytes:
    """Returns the digest of samples that are ordered by time, and then as they were recorded."""
    # Adding 0.0 turns -0.0 into 0.0, as a mirror's column of numbers does.
    packed = b"".join(_SAMPLE.pack(time_us, number + 0.0) for time_us, number in samples)
    return hashlib.sha256(packed).digest()


@frozen
class PredictionTarget:
    """The subject of a prediction, and the terms on which it is scored.

    Attributes:
        kind: Whether the points are expected values or anomaly scores.
        twin_id: The target.
        series: The target's series that is forecast, or whose readings are scored.
        window_us: For a forecast, how far the time of a reading may be from that of its point.
            For anomaly scores, how soon an event must follow an alarm.
        events: For anomaly scores, the target's series whose samples mark real events.
    """

    kind: PredictionKind
    twin_id: str
    series: str
    window_us: int
    events: str = ""


@frozen
class Prediction:
    """One forecast, or one stretch of anomaly scores.

    Attributes:
        target: Its subject.
        model: The model that made it.
        inputs: The samples from which it was made.
        assumptions: The conditions on which it holds, in words.
        times_us: The times of its points, strictly ascending.
        values: The expected value or the score at each time.
        threshold: The least anomaly score that is an alarm; None for a forecast.
    """

    target: PredictionTarget
    model: ModelHash
    inputs: tuple[PredictionInput, ...]
    assumptions: str
    times_us: tuple[int, ...]
    values: tuple[float, ...]
    threshold: float | None = None

    def to_value(self) -> dict[str, Any]:
        """Returns the value of the property."""
        target = self.target
        value: dict[str, Any] = {
            "kind": target.kind.value,
            "twin": target.twin_id,
            "series": target.series,
            "window_us": target.window_us,
            "model": {"name": self.model.name, "sha256": self.model.sha256},
            "input": [
                {
                    "twin": source.twin_id,
                    "series": source.series,
                    "from_us": source.from_us,
                    "to_us": source.to_us,
                    "height": source.height,
                    "count": source.count,
                    "sha256": source.sha256,
                }
                for source in self.inputs
            ],
            "assumptions": self.assumptions,
            "times_us": list(self.times_us),
            "values": list(self.values),
        }
        if target.kind is PredictionKind.ANOMALY:
            value |= {"threshold": self.threshold, "events": target.events}
        return value

    @classmethod
    def from_value(cls, value: object) -> Self:
        """Reads the value of the property. Entries that it does not know are ignored.

        Raises:
            LedgerError: BAD_PREDICTION, or the error of a name that is not valid.
        """
        entries = _typed(value, dict, "it")
        target = _target(entries)
        model = _typed(entries.get("model"), dict, "model")
        times = _list(entries.get("times_us"), "times_us", POINTS_MAX)
        times_us = tuple(_natural(item, "a time") for item in times)
        numbers = _list(entries.get("values"), "values", POINTS_MAX)
        if not times_us or len(numbers) != len(times_us):
            _refuse("it needs at least one point, and a value for each time")
        if any(earlier >= later for earlier, later in pairwise(times_us)):
            _refuse("its times must ascend, and none may repeat")
        is_anomaly = target.kind is PredictionKind.ANOMALY
        return cls(
            target,
            ModelHash(_text(model.get("name"), "the model's name"), _hash(model)),
            tuple(map(_input, _list(entries.get("input"), "input", INPUTS_MAX))),
            _text(entries.get("assumptions", ""), "assumptions"),
            times_us,
            tuple(_number(item, "a value") for item in numbers),
            _number(entries.get("threshold"), "threshold") if is_anomaly else None,
        )


def _target(entries: dict[str, object]) -> PredictionTarget:
    if entries.get("kind") not in list(PredictionKind):
        _refuse("kind must be forecast or anomaly")
    kind = PredictionKind(str(entries["kind"]))
    return PredictionTarget(
        kind,
        names.twin_id(_text(entries.get("twin"), "twin")),
        _series(entries, "series"),
        _natural(entries.get("window_us"), "window_us"),
        _series(entries, "events") if kind is PredictionKind.ANOMALY else "",
    )


def _input(value: object) -> PredictionInput:
    entries = _typed(value, dict, "an input")
    from_us, to_us, height, count = (
        _natural(entries.get(key), f"an input's {key}")
        for key in ("from_us", "to_us", "height", "count")
    )
    twin_id = names.twin_id(_text(entries.get("twin"), "an input's twin"))
    series = _series(entries, "series")
    return PredictionInput(twin_id, series, from_us, to_us, height, count, _hash(entries))


def _series(entries: dict[str, object], key: str) -> str:
    return names.path(_typed(entries.get(key), str, key), PATH_DEPTH_MAX)


def _hash(entries: dict[str, object]) -> bytes:
    digest = _typed(entries.get("sha256"), bytes, "sha256")
    if len(digest) != hashlib.sha256().digest_size:
        _refuse("sha256 must have 32 bytes")
    return digest


def _text(value: object, name: str) -> str:
    text = _typed(value, str, name)
    if len(text) > TEXT_CHARACTERS_MAX:
        _refuse(f"{name} may have at most {TEXT_CHARACTERS_MAX} characters")
    return text


def _list(value: object, name: str, most: int) -> list[object]:
    items = _typed(value, list, name)
    if len(items) > most:
        _refuse(f"{name} has {len(items):,} entries, and may have at most {most:,}")
    return items


def _natural(value: object, name: str) -> int:
    number = _typed(value, int, name)
    if not 0 <= number <= CALENDAR_END_US:  # so that sums of two fit a database's integers
        _refuse(f"{name} must be between 0 and {CALENDAR_END_US}")
    return number


def _number(value: Any, name: str) -> float:
    if type(value) not in (int, float) or not abs(value) <= SAMPLE_MAGNITUDE_MAX:
        _refuse(f"{name} must be a number, and no greater than {SAMPLE_MAGNITUDE_MAX}")
    return float(value)


def _typed[Entry](value: object, kind: type[Entry], name: str) -> Entry:
    if type(value) is not kind:
        _refuse(f"{name} must be of the type {kind.__name__}")
    return value


def _refuse(problem: str) -> NoReturn:
    raise LedgerError(Code.BAD_PREDICTION, problem)
