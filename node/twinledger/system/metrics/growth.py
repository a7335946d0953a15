"""Measures how fast a store grows, when its disk will be full, and who writes most.

A rate spans the last day, so a nightly import counts. Sizes also fall: again and again through
compactions, which offsets growth, or once through pruning, which must not hide it. The readings are
kept in a small file, which is only advice: without it, measuring starts over.
"""

import json
import logging
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import accumulate
from pathlib import Path
from typing import Any, Final, NamedTuple

from twinledger.system.files import durable
from twinledger.system.node_status import Growth

FILE_NAME: Final = "growth.json"
FIRST_READING_S: Final = 30.0
READING_S: Final = 300.0
WRITERS_NAMED: Final = 5
_DAY_S: Final = 86_400
_SPAN_S_MIN: Final = 600
_READINGS_MAX: Final = 600
_RATE_MAX: Final = (1 << 63) - 1
_WRITERS_KEPT: Final = 1000
_HALF_LIFE_S: Final = _DAY_S / 2

_Points = Sequence[tuple[int, int]]
"""Times in seconds, each with a size in bytes."""

_logger = logging.getLogger(__name__)


class Reading(NamedTuple):
    """A store's size at one time. `free_bytes` is None if its disk cannot be seen."""

    time_s: int
    stored_bytes: int
    free_bytes: int | None


class GrowthLog:
    """The readings of one store. It is for one thread, except for `save`."""

    def __init__(self, folder: Path, store: str) -> None:
        """Continues the readings in a folder, unless they are damaged or of another store."""
        self._path = folder / FILE_NAME
        self._store = store
        self._readings: list[Reading] = []
        self._writers: Counter[str] = Counter()
        self._written_bytes = 0
        with suppress(OSError, ValueError, TypeError, LookupError, OverflowError):
            self._load(json.loads(self._path.read_bytes()))

    def note_written(self, writer: str, size: int) -> None:
        """Counts the bytes of a writer. Among very many writers, the smallest are forgotten."""
        self._writers[writer] += size
        self._written_bytes += size
        if len(self._writers) > 2 * _WRITERS_KEPT:
            self._writers = Counter(dict(self._writers.most_common(_WRITERS_KEPT)))

    def note(self, reading: Reading) -> bytes:
        """Adds a reading, and returns the content for `save`."""
        earlier = [kept for kept in self._readings if kept.time_s < reading.time_s]
        weight = 0.5 ** ((reading.time_s - earlier[-1].time_s) / _HALF_LIFE_S) if earlier else 1
        self._writers = +Counter({name: int(size * weight) for name, size in self._writers.items()})
        self._written_bytes = int(self._written_bytes * weight)
        # One older reading stays, so that the rate spans a time in which the process was down.
        old = sum(kept.time_s <= reading.time_s - _DAY_S for kept in earlier)
        self._readings = [*earlier[max(0, old - 1) :], reading][-_READINGS_MAX:]
        content = {
            "store": self._store,
            "readings": self._readings,
            "writers": list(self._writers.items()),
            "written_bytes": self._written_bytes,
        }
        return json.dumps(content).encode()

    def save(self, content: bytes) -> None:
        """Writes the file. It blocks, and only logs a failure."""
        try:
            durable.replace(self._path, content, sole_writer=True, private=True)
        except OSError as error:
            _logger.warning("cannot save the readings of growth: %s", error.strerror)

    def growth(self) -> Growth:
        """Returns what the readings say."""
        top = self._writers.most_common(WRITERS_NAMED)
        writers = {name: size / max(size, self._written_bytes, 1) for name, size in top}
        if not self._readings:
            return Growth(writers=writers)
        _, stored, free = self._readings[-1]
        own, span_s = _rate([(reading.time_s, reading.stored_bytes) for reading in self._readings])
        days = None
        if own is not None and free is not None:
            # Snapshots, files and other programs fill the same disk.
            of_disk, _ = _rate(
                [(reading.time_s, -(reading.free_bytes or 0)) for reading in self._readings]
            )
            days = free / fastest if (fastest := max(own, of_disk or 0)) else None
        return Growth(stored, own, span_s, days, writers)

    def _load(self, content: Mapping[str, Any]) -> None:
        if content["store"] == self._store:
            self._writers = Counter({str(name): _count(size) for name, size in content["writers"]})
            self._written_bytes = _count(content["written_bytes"])
            self._readings = [
                Reading(_count(time_s), _count(stored), None if free is None else _count(free))
                for time_s, stored, free in content["readings"]
            ]


def _count(number: int) -> int:
    if not 0 <= number < 1 << 55:
        raise ValueError(number)
    return int(number)


def _rate(points: _Points) -> tuple[int | None, int]:
    """Returns the bytes a day, unless the time behind them is too short, and that time."""
    points = _without_lasting_drops(points)
    per_s = _trend(points)
    span_s = max(0, points[-1][0] - points[0][0])
    return None if per_s is None else min(max(0, round(per_s * _DAY_S)), _RATE_MAX), span_s


def _falls(points: _Points) -> list[tuple[int, int]]:
    """Returns the indexes of the peak and the trough of each run of falling sizes."""
    falls: list[tuple[int, int]] = []
    for index in range(1, len(points)):
        if points[index][1] < points[index - 1][1]:
            goes_on = falls and falls[-1][1] == index - 1
            falls.append((falls.pop()[0] if goes_on else index - 1, index))
    return falls


def _without_lasting_drops(points: _Points) -> _Points:
    """Cuts out each fall whose middle is below all earlier sizes and above all later ones."""
    sizes = [size for _, size in points]
    lowest = [*accumulate(sizes, min)]
    highest = [*accumulate(reversed(sizes), max)][::-1]
    for peak, trough in reversed(_falls(points)):
        if lowest[peak] > (sizes[peak] + sizes[trough]) / 2 > highest[trough]:
            took_s = points[trough][0] - points[peak][0]
            freed = sizes[peak] - sizes[trough]
            later = ((time_s - took_s, size + freed) for time_s, size in points[trough:])
            points = [*points[:peak], *later]
    return points


def _trend(points: _Points) -> float | None:
    """Returns the bytes a second, or None if the time is too short.

    The first and the last point may lie anywhere on a sawtooth, so their difference is off by up to
    the deepest fall. Within that margin, the deep falls decide.
    """
    if (span_s := points[-1][0] - points[0][0]) < _SPAN_S_MIN:
        return None
    net = _slope(points[0], points[-1])
    depths = {(peak, low): points[peak][1] - points[low][1] for peak, low in _falls(points)}
    if not depths:
        return net
    deepest = max(depths.values())
    (peak, trough), *later = (fall for fall, depth in depths.items() if 2 * depth >= deepest)
    if later:
        trend = max(_slope(points[trough], points[later[-1][1]]), net - deepest / span_s)
    else:  # one side has the rise of a passing file, or the recovery from a dip
        sides = _trend(points[: peak + 1]), _trend(points[trough:])
        trend = max(min((side for side in sides if side is not None), default=net), net)
    return min(trend, net + deepest / span_s)


def _slope(first: tuple[int, int], last: tuple[int, int]) -> float:
    return (last[1] - first[1]) / max(1, last[0] - first[0])
