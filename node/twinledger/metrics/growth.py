"""Measures how fast a store grows, when its disk will be full, and who writes most.

A rate runs from the lowest reading of the last day to the newest. So a nightly import counts, and
space that pruning has freed does not hide the growth after it. The readings are kept in a small
file, which is only advice: without it, measuring starts over.
"""

import json
import logging
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from twinledger.client import Growth
from twinledger.files import durable

FILE_NAME: Final = "growth.json"
FIRST_READING_S: Final = 30.0
READING_S: Final = 300.0
WRITERS_NAMED: Final = 5
_DAY_S: Final = 86_400
_SPAN_S_MIN: Final = 600
_READINGS_MAX: Final = 600
_WRITERS_KEPT: Final = 1000
_HALF_LIFE_S: Final = _DAY_S / 2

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
        self._path, self._store = folder / FILE_NAME, store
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
        earlier = [each for each in self._readings if each.time_s < reading.time_s]
        weight = 0.5 ** ((reading.time_s - earlier[-1].time_s) / _HALF_LIFE_S) if earlier else 1
        self._writers = +Counter({name: int(size * weight) for name, size in self._writers.items()})
        self._written_bytes = int(self._written_bytes * weight)
        # One older reading stays, so that the rate spans a time in which the process was down.
        old = sum(each.time_s <= reading.time_s - _DAY_S for each in earlier)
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
        own, span_s = _rate([(each.time_s, each.stored_bytes) for each in self._readings])
        days = None
        if own is not None and free is not None:
            # Snapshots, files and other programs fill the same disk.
            of_disk, _ = _rate([(it.time_s, -(it.free_bytes or 0)) for it in self._readings])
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
    if not 0 <= number < 1 << 55:  # so that a rate fits 64 bits
        raise ValueError(number)
    return int(number)


def _rate(points: Sequence[tuple[int, int]]) -> tuple[int | None, int]:
    """Returns the bytes a day since the lowest point, unless that is too recent, and its age."""
    (first_s, lowest), (last_s, newest) = min(points, key=lambda each: each[1]), points[-1]
    span_s = max(0, last_s - first_s)
    return (None if span_s < _SPAN_S_MIN else (newest - lowest) * _DAY_S // span_s), span_s
