"""Writes generated days into a stopped mirror's own files, as it leaves a day that is over.

The mirror has taken in one real send of all series. Each generated send has the same slots, author
and division into segments. Queries ignore heights that the ledger lacks, so each day draws its
ascending heights anew from the real blocks. Files store their differences, so that saves no room.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, NamedTuple

import numpy as np
import pyarrow as pa

from scripts.benchmark.machine import cores
from scripts.benchmark.plant.shapes import START_SECONDS
from twinledger.core.ledger.limits import DAY_US, SECOND_US
from twinledger.mirror.lake.keeping import figures
from twinledger.mirror.lake.keeping.rows import SCHEMAS
from twinledger.mirror.lake.keeping.store import Store
from twinledger.mirror.lake.manifest import FOLDER_NAME, DayId, DayRow, File, Kind

FIRST_DAY: Final = START_SECONDS * SECOND_US // DAY_US
_THREADS_MAX: Final = 4


class History(NamedTuple):
    """So many twins with one series each, which are read `daily` times on so many days."""

    series: int
    days: int
    daily: int
    together: int = 5
    """So many series share their times, which are up to 200 ms late."""

    @property
    def samples(self) -> int:
        """The number of all samples."""
        return self.series * self.days * self.daily

    def readings(self, day: int) -> tuple[Any, Any]:
        """Returns a day's times and values, with a row for each series. Each call agrees."""
        chance, shape = np.random.default_rng(day), (self.series, self.daily)
        walks = chance.normal(0, 0.2, shape).cumsum(1) + chance.uniform(10, 90, (self.series, 1))
        due_ms = np.arange(self.daily) * (DAY_US // 1000 // self.daily)
        late_ms = chance.integers(0, 200, (-(-self.series // self.together), self.daily))
        times = (day * DAY_US + 1000 * (due_ms + late_ms)).repeat(self.together, 0)[: self.series]
        return times, walks.round(2) + 0.0  # without -0.0, which is stored as text


class Expected(NamedTuple):
    """The sum of all generated values, and the samples of the middle series."""

    total: float
    times_us: Any
    values: Any


class _Writer:
    def __init__(self, store: Store, history: History) -> None:
        self._store, self._history, manifest = store, history, store.manifest
        files = manifest.files("kind = ?", Kind.SAMPLES)
        real = pa.concat_tables(store.read(files)).sort_by("slot")
        self._slots, self._segments = real["slot"].to_numpy(), real["segment"].to_numpy()
        self._rows = real["number"].to_numpy().astype(int)  # each twin has sent its own number
        self._entries = [manifest.entry(files[0].at, it + 1) for it in range(max(self._segments))]
        self._blocks = np.arange(self._entries[-1].origin.height, manifest.head.height) + 1
        self.collection = files[0].collection

    def _heights(self, day: int) -> Any:
        count = len(self._entries) * self._history.daily
        return np.sort(np.random.default_rng(day).choice(self._blocks, count))

    def write(self, at: DayId) -> tuple[list[File], Expected]:
        """Writes a day's samples and totals, in any thread."""
        (times, values), (series, _, daily, _) = self._history.readings(at.day), self._history
        segments = (self._segments[:, None] + np.arange(daily) * len(self._entries)).ravel()
        address = [self._slots.repeat(daily), times[self._rows].ravel(), segments]
        address += [np.zeros_like(segments), self._heights(at.day)[segments - 1]]
        nothing = pa.nulls(len(segments), pa.string())
        columns = [*address, nothing, values[self._rows].ravel(), nothing, nothing]
        table = pa.table(columns, schema=SCHEMAS[Kind.SAMPLES])
        files = self._store.write(Kind.SAMPLES, at, [table])
        files += figures.write_totals(self._store, at, [], files)
        return files, Expected(values.sum(), times[series // 2].copy(), values[series // 2].copy())

    def register(self, at: DayId, files: list[File]) -> None:
        """Lists a day with its files and segments."""
        manifest, heights = self._store.manifest, self._heights(at.day).tolist()
        self._store.replace([], files)
        manifest.insert("days", (*at, *DayRow(len(heights), sealed=len(heights))))
        for index, height in enumerate(heights):
            real = self._entries[index % len(self._entries)]
            entry = replace(real, origin=replace(real.origin, height=height)).encode()
            known = index + 1, height, real.origin.authors[0], entry, manifest.next_version()
            manifest.insert("segments", (*at, *known, None, None))


def write_history(mirror_folder: Path, history: History) -> Expected:
    """Adds the days from `FIRST_DAY` on, and returns what to check answers against."""
    with (
        closing(Store(mirror_folder / FOLDER_NAME)) as store,
        store.manifest.transaction(),
        ThreadPoolExecutor(min(cores(), _THREADS_MAX)) as pool,
    ):
        writer, parts = _Writer(store, history), []
        days = [DayId(writer.collection, FIRST_DAY + each) for each in range(history.days)]
        for at, (files, expected) in zip(days, pool.map(writer.write, days), strict=True):
            writer.register(at, files)
            parts.append(expected)
        for span in figures.SPANS:
            for start in {at._replace(day=at.day - at.day % span) for at in days}:
                figures.sum_span(store, start, span)
    totals, times, values = zip(*parts, strict=True)
    return Expected(sum(totals), np.concatenate(times), np.concatenate(values))
