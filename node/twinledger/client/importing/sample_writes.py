"""Packs the samples that the ledger lacks into transactions, all series of a twin by time."""

import heapq
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, groupby, repeat, zip_longest
from typing import Final, NamedTuple

from twinledger.client.delivery.dividing import Part, Series
from twinledger.client.delivery.recording import in_rows
from twinledger.client.importing.routes import PRESENT
from twinledger.client.importing.spool import Hour
from twinledger.client.importing.staging import StagedSeries, Staging, selected
from twinledger.client.samples import checked_samples
from twinledger.client.sending.packing import Cost, Room, total
from twinledger.exchange.records import Position
from twinledger.ledger.limits import HOUR_US, Limits
from twinledger.v1 import telemetry_pb2

PER_BLOCK: Final = 10
"""A transaction takes about a tenth of a block's work, so that others' writes are not held up."""
_LANES: Final = 8
"""So many groups of twins take turns, since the transactions of one twin wait for each other."""


class SampleWrite(NamedTuple):
    """A batch of samples, which is sent like a `Write`. `samples` has their lines."""

    batch: telemetry_pb2.Batch
    cost: Cost
    kind: str
    number: int
    twins: tuple[str, ...]
    position: Position
    samples: Hour


class SamplePacker(NamedTuple):
    """The samples of one import, in one stage of their twins' routes."""

    staging: Staging
    limits: Limits
    stage: int = PRESENT

    def stretches(self, lane: int = 0, lanes: int = 1) -> Iterator[list[SampleWrite]]:
        """Yields the batches of each twin for one stretch of time after another."""
        by_twin = defaultdict[str, list[StagedSeries]](list)
        for series in self.staging.series.values():
            by_twin[series.twin_id].append(series)
        for twin_id, own in [*by_twin.items()][lane::lanes]:
            columns = [zip(repeat(it.path), self._outgoing(it)) for it in own]
            for _, hours in groupby(heapq.merge(*columns, key=_hour), _hour):
                yield from self._stretches(twin_id, dict(hours))

    def _outgoing(self, series: StagedSeries) -> Iterator[Hour]:
        hours = self.staging.spool.outgoing(series.number)
        if route := self.staging.routes.get(series.twin_id):
            for hour in hours:
                stages = enumerate(route.stages(series.path, hour))
                if indexes := [index for index, stage in stages if stage == self.stage]:
                    yield selected(hour, indexes)
        elif self.stage == PRESENT:
            yield from hours

    def transactions(self, *, in_turns: bool) -> Iterator[list[SampleWrite]]:
        """Yields all transactions; with `in_turns`, neighbours have other twins if they can."""
        lanes = _LANES if in_turns else 1
        turns = zip_longest(*(self.packed(self.stretches(lane, lanes)) for lane in range(lanes)))
        return filter(None, chain.from_iterable(turns))

    def packed(self, stretches: Iterable[list[SampleWrite]]) -> Iterator[list[SampleWrite]]:
        """Packs whole stretches into transactions."""
        items = ((each[0].twins[0], total(it.cost for it in each), each) for each in stretches)
        return ([*chain(*it)] for it in Room.of(self.limits, per_block=PER_BLOCK).pack(items))

    def divided(self, samples: Mapping[Series, Hour], part: Part) -> Iterator[list[SampleWrite]]:
        """Yields the transactions for a part of the samples from `samples_of`."""
        by_twin = defaultdict[str, dict[str, Hour]](dict)
        for (twin_id, path), chosen in part.items():
            by_twin[twin_id][path] = _sliced(samples[twin_id, path], chosen)
        return self.packed(it for each in by_twin.items() for it in self._stretches(*each))

    def _stretches(self, twin_id: str, hours: Mapping[str, Hour]) -> Iterator[list[SampleWrite]]:
        samples = {path: checked_samples(it.times_us, it.values) for path, it in hours.items()}
        taken = dict.fromkeys(hours, 0)
        for batches in in_rows(twin_id, samples, self.limits):
            writes = []
            for each in batches:
                path, count = each.message.series, len(each.samples)
                own = _sliced(hours[path], slice(taken[path], taken[path] + count))
                taken[path] += count
                position = Position(self.staging.files[own.files[0]], own.lines[0])
                writes.append(
                    SampleWrite(
                        each.message, each.cost, "samples", count, (twin_id,), position, own
                    )
                )
            yield writes


def samples_of(writes: Sequence[SampleWrite]) -> dict[Series, Hour]:
    """Returns the samples of a transaction by series. They may span several hours."""
    joined = defaultdict[Series, Hour](lambda: Hour([], [], [], []))
    for each in writes:
        for column, more in zip(
            joined[each.twins[0], each.batch.series], each.samples, strict=True
        ):
            column.extend(more)
    return dict(joined)


def _sliced(hour: Hour, chosen: slice) -> Hour:
    return Hour._make([column[chosen] for column in hour])


def _hour(item: tuple[str, Hour]) -> int:
    return item[1].times_us[0] // HOUR_US
