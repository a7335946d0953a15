"""Packs the samples that the ledger lacks into transactions, all series of a twin by time."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, zip_longest
from typing import Any, Final, NamedTuple

from twinledger.bulk.importing.comparison import Write
from twinledger.bulk.importing.routes import PRESENT
from twinledger.bulk.importing.spool import Hour
from twinledger.bulk.importing.staging import StagedSeries, Staging, samples_at
from twinledger.bulk.records import Position
from twinledger.client.delivery.loads import (
    Batch,
    Run,
    in_hours,
    packed,
    stretches,
)
from twinledger.client.samples import checked_samples
from twinledger.core.ledger.limits import DAY_US, Limits

PER_BLOCK: Final = 10
"""A transaction takes about a tenth of a block's work, so that others' writes are not held up."""
_FLUSH_SAMPLES: Final = 500_000
_LANES: Final = 8
"""The number of groups of twins that take turns, since one twin's transactions wait in line."""


class _Sources(Sequence[Any]):
    """The file and line of each sample. Only a rejection needs a pair for each."""

    def __init__(self, names: Sequence[str], files: Sequence[int], lines: Sequence[int]) -> None:
        self._names = names
        self._files = files
        self._lines = lines

    def __len__(self) -> int:
        return len(self._lines)

    def __getitem__(self, at: int | slice) -> Any:
        if isinstance(at, slice):
            return _Sources(self._names, self._files[at], self._lines[at])
        return self._names[self._files[at]], self._lines[at]


class SamplePacker(NamedTuple):
    """The samples of one import, in one stage of their twins' routes."""

    staging: Staging
    limits: Limits
    stage: int = PRESENT

    def stretches(self, lane: int = 0, lanes: int = 1) -> Iterator[list[Batch]]:
        """Yields the public batches of each twin for one stretch of time after another."""
        by_twin = defaultdict[str, list[StagedSeries]](list)
        for key, series in self.staging.series.items():
            if key not in self.staging.private:
                by_twin[series.twin_id].append(series)
        for own in [*by_twin.values()][lane::lanes]:
            columns = (
                self._runs(staged_series, self.staging.spool.outgoing(staged_series.number))
                for staged_series in own
            )
            for runs in in_hours(columns):
                yield from stretches(runs, self.limits)

    def private_flushes(self, keep_days: int | None) -> Iterator[list[Run]]:
        """Yields the private hours of one retention, whole days together where they fit."""
        staging = self.staging
        runs = list[Run]()
        count = 0
        day = 0
        private = (staging.series[key] for key in staging.private)
        by_number = {series.number: series for series in private if series.keep_days == keep_days}
        for number, hour in staging.spool.outgoing_by_day(by_number):
            previous = day
            day = hour.times_us[0] // DAY_US
            if runs and count + len(hour.lines) > _FLUSH_SAMPLES // (1 if day == previous else 8):
                yield runs
                runs = []
                count = 0
            runs += self._runs(by_number[number], [hour])
            count += len(hour.lines)
        yield from filter(None, [runs])

    def _runs(self, series: StagedSeries, hours: Iterable[Hour]) -> Iterator[Run]:
        for hour in self._outgoing(series, hours):
            sources = _Sources(self.staging.files, hour.files, hour.lines)
            samples = checked_samples(hour.times_us, hour.values)
            yield Run(series.twin_id, series.path, samples, sources)

    def _outgoing(self, series: StagedSeries, hours: Iterable[Hour]) -> Iterator[Hour]:
        if route := self.staging.routes.get(series.twin_id):
            for hour in hours:
                stages = enumerate(route.stages(series.path, hour))
                if indexes := [index for index, stage in stages if stage == self.stage]:
                    yield samples_at(hour, indexes)
        elif self.stage == PRESENT:
            yield from hours

    def transactions(self, *, in_turns: bool) -> Iterator[list[Batch]]:
        """Yields all transactions; with `in_turns`, neighbours have other twins if they can."""
        lanes = _LANES if in_turns else 1
        turns = zip_longest(*(self.packed(self.stretches(lane, lanes)) for lane in range(lanes)))
        return filter(None, chain.from_iterable(turns))

    def packed(self, whole: Iterable[list[Batch]]) -> Iterator[list[Batch]]:
        """Packs whole stretches into transactions."""
        return packed(whole, self.limits, PER_BLOCK)


def position_of(write: Write | Batch) -> Position:
    """Returns where its data begins."""
    return Position(*write.sources[0]) if isinstance(write, Batch) else write.position
