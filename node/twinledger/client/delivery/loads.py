"""Packs samples into *loads*. A load is the content of one transaction: batches, or else changes.

A twin's series go forward in time together, so that a rule over several of them sees whole rows.
Each sample or change may have a *source*, such as a row of an outbox or a line of a file. It stays
with its sample through every cut, and tells the caller what was recorded or rejected.
"""

import heapq
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, groupby
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.client.delivery.dividing import Part, Series, Times, by_series, by_time
from twinledger.client.operations import Operation
from twinledger.client.samples import (
    Samples,
    are_batches_of_one_hour,
    batch_message,
    checked_samples,
    cut_into_batches,
)
from twinledger.client.sending.packing import PACKED_BYTES_MAX, Cost, Room, total
from twinledger.core.ledger.limits import HOUR_US, Limits
from twinledger.core.segments.scans import concatenated
from twinledger.v1 import telemetry_pb2

PER_BLOCK: Final = 4
"""A transaction takes at most a quarter of a block's work, so that others' are not held up."""
SAMPLES_PER_BLOCK: Final = 2
"""Samples are packed up to half of it, since their rules may take the other half. One sender's
transaction is alone in its block, and each block has a fixed cost."""
_SAMPLE_BYTES: Final = 18
"""The most that a time and a number take in a batch, until the year 4000."""
_SERIES_WORK: Final = 550
"""About the work of a batch without its samples."""
_FIXED_SHARE_MAX: Final = 0.85
"""If a twin's series take more of a transaction before any sample, its rows are cut."""


class Run(NamedTuple):
    """Samples of one series, with a source for each or for none."""

    twin_id: str
    series: str
    samples: Samples
    sources: Sequence[Any]

    @property
    def key(self) -> tuple[str, str]:
        """The twin's id and the name of the series."""
        return self.twin_id, self.series


class Batch(NamedTuple):
    """A run within one hour, with its message and its cost as an operation of its own."""

    twin_id: str
    series: str
    samples: Samples
    sources: Sequence[Any]
    message: telemetry_pb2.Batch
    cost: Cost


class Change(NamedTuple):
    """Operations without samples, which are never separated.

    Attributes:
        subject: Is the same for changes that are probably rejected alike; empty if none are.
        late_count: How many of its values have been left out as late.
        names: The paths of all values and fields that it sets, if its sender may declare them.
    """

    operations: list[Operation]
    source: Any
    subject: str = ""
    late_count: int = 0
    names: tuple[str, ...] = ()


Load: TypeAlias = Sequence[Batch | Change]
_Costs: TypeAlias = dict[tuple[str, int, int, int, int], Cost]
"""The cost of batches of numbers, by all that it depends on. A wide plant has few of them."""


def pack(samples: Mapping[str, Mapping[str, Samples]], limits: Limits) -> list[list[Batch]]:
    """Returns the loads for samples without sources, given by twin and series."""
    runs = (
        Run(twin_id, *named_samples, [])
        for twin_id, own in samples.items()
        for named_samples in own.items()
    )
    return [*packed(stretches(runs, limits), limits)]


def packed(
    whole: Iterable[list[Batch]], limits: Limits, per_block: int = SAMPLES_PER_BLOCK
) -> Iterator[list[Batch]]:
    """Packs whole stretches into loads."""
    items = (
        (batches[0].twin_id, total(batch.cost for batch in batches), batches) for batches in whole
    )
    return ([*chain(*group)] for group in Room.of(limits, per_block=per_block).pack(items))


def stretches(runs: Iterable[Run], limits: Limits) -> Iterator[list[Batch]]:
    """Yields each twin's batches for one stretch of time after another. Each fits a transaction.

    A series may have only one of the runs.
    """
    by_twin: dict[str, list[Run]] = {}
    for run in runs:
        by_twin.setdefault(run.twin_id, []).append(run)
    costs: _Costs = {}
    for own in by_twin.values():
        is_uncut = are_batches_of_one_hour([run.samples for run in own])
        for of_hour in [own] if is_uncut else in_hours(map(_by_hour, own)):
            yield from _fitted(of_hour, limits, costs)


def in_hours(columns: Iterable[Iterable[Run]]) -> Iterator[list[Run]]:
    """Merges the hourly runs of several series, and yields those of one hour after another."""
    return ([*runs] for _, runs in groupby(heapq.merge(*columns, key=hour_of), hour_of))


def hour_of(run: Run | Batch) -> int:
    """Returns the hour of the first sample, counted from 1970."""
    return run.samples.times_us[0] // HOUR_US


def _by_hour(run: Run) -> Iterator[Run]:
    end = 0
    for samples in cut_into_batches(run.samples):
        start = end
        end = end + len(samples)
        yield Run(run.twin_id, run.series, samples, run.sources[start:end])


def _fitted(runs: list[Run], limits: Limits, costs: _Costs) -> Iterator[list[Batch]]:
    """Cuts a twin's runs of one hour by time, until each stretch fits a transaction."""
    room = Room.of(limits, per_block=PER_BLOCK)
    width = len({run.series for run in runs})
    if width * _SERIES_WORK > room.work // 2:  # else very few rows would fit
        room = Room.of(limits, per_block=PER_BLOCK // 2)
    room = Room(min(room.size, PACKED_BYTES_MAX), room.work, room.operations)
    size = sum([len(run.samples.values) for run in runs]) * _SAMPLE_BYTES
    work = 0
    built: list[Batch] = []
    if size <= room.size:  # else the messages are not worth building
        built = [_batch(run, limits, costs) for run in runs]
        size, work = total(batch.cost for batch in built)
        if size <= room.size and work <= room.work:
            yield built
            return
    times = times_of(runs)
    parts = []
    fixed = width * _SERIES_WORK
    if fixed <= _FIXED_SHARE_MAX * room.work:  # each part repeats the fixed costs
        share = max(size / room.size, (work - fixed) / (room.work - fixed), 1)
        parts = by_time(times, math.ceil(1.05 * share))
    if not (parts := parts or by_series(times)):
        yield built  # one sample
    for part in cut(runs, parts):
        yield from stretches(part, limits)


def _batch(run: Run, limits: Limits, costs: _Costs) -> Batch:
    twin_id, series, samples, sources = run
    message = batch_message(series, samples)
    shape = series, len(twin_id), len(samples.values), len(message.doubles), message.ByteSize()
    is_numeric = type(samples.values[0]) in (int, float)
    if not (is_numeric and (cost := costs.get(shape))):
        cost = Cost.of(_record(twin_id, [message]), limits)
        if is_numeric:
            costs[shape] = cost
    return Batch(twin_id, series, samples, sources, message, cost)


def _record(twin_id: str, batches: list[telemetry_pb2.Batch]) -> Operation:
    operation = Operation()
    operation.record.twin_id = twin_id
    operation.record.batches.extend(batches)
    return operation


def operations_of(load: Iterable[Batch | Change]) -> list[Operation]:
    """Returns the operations of a load. Neighbouring batches of one twin share one."""
    operations = list[Operation]()
    record: telemetry_pb2.Record | None = None
    for item in load:
        if isinstance(item, Change):
            operations += item.operations
            record = None
            continue
        if record is None or record.twin_id != item.twin_id:
            operations.append(Operation())
            record = operations[-1].record
            record.twin_id, append = item.twin_id, record.batches.append
        append(item.message)
    return operations


def joined(pieces: Iterable[Run | Batch | Change]) -> dict[Series, Run]:
    """Returns one run for each series."""
    by_series: dict[Series, list[Run | Batch]] = {}
    for piece in pieces:
        if not isinstance(piece, Change):
            by_series.setdefault(piece[:2], []).append(piece)
    return {series: _joined(own) for series, own in by_series.items()}


def _joined(own: Sequence[Run | Batch]) -> Run:
    times_us = concatenated([item.samples.times_us for item in own])
    values = concatenated([item.samples.values for item in own])
    sources = [source for item in own for source in item.sources] if own[1:] else own[0].sources
    return Run(own[0].twin_id, own[0].series, checked_samples(times_us, values), sources)


def times_of(pieces: Iterable[Run | Batch | Change]) -> Times:
    """Returns the times of each series."""
    times: dict[Series, list[int]] = {}
    for piece in pieces:
        if not isinstance(piece, Change):
            times.setdefault(piece[:2], []).extend(piece.samples.times_us)
    return times


def cut(pieces: Iterable[Run | Batch | Change], parts: Sequence[Part]) -> Iterator[list[Run]]:
    """Yields the runs of each part."""
    runs = joined(pieces) if parts else {}
    for part in parts:
        yield [Run(*key, runs[key].samples[at], runs[key].sources[at]) for key, at in part.items()]
