"""Turns a watch's notices of segments into updates with samples.

Any node may send the notices. The samples come from a holder, and are checked against the root in
the notice, so the watch keeps its order and its cursors whichever nodes fail.
"""

from collections import defaultdict
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from twinledger.client import operations
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.private_series.reading.answers import warn_of_gaps
from twinledger.client.private_series.reading.excerpts import Segment, check_number, gap_of
from twinledger.client.private_series.reading.holder_calls import HolderCalls
from twinledger.client.private_series.reading.late_segments import LateSegments, Missed
from twinledger.client.private_series.reading.pages import SeriesPages, require
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import TwinUpdate
from twinledger.client.samples import Samples, batch_message, cut_into_batches
from twinledger.core.proofs.series.gaps import Gap, GapKind, merged
from twinledger.core.segments.tree import Excerpt
from twinledger.core.twins.private.bindings import PrivateSeries
from twinledger.core.twins.private.collections import EVERY_MEMBER
from twinledger.core.twins.private.keys import HOURS, key_range, slot_of, split_key
from twinledger.core.twins.series.corrections import Correction
from twinledger.v1 import segment_service_pb2 as pb

_KNOWN_SERIES_MAX: Final = 200_000


@dataclass(slots=True)
class _Arrived:
    """The contents of one segment for one twin, by series."""

    samples: defaultdict[str, Samples] = field(default_factory=lambda: defaultdict(Samples))
    corrections: dict[str, list[Correction]] = field(default_factory=dict)
    gaps: defaultdict[str, list[Gap]] = field(default_factory=lambda: defaultdict(list))

    def missing(self) -> set[str]:
        """Returns the series of which nothing has arrived yet."""
        return {
            name
            for name, gaps in self.gaps.items()
            if any(gap.kind is GapKind.MISSING for gap in gaps)
            and not (self.samples.get(name) or self.corrections.get(name))
        }

    def keep(self, names: set[str]) -> None:
        """Drops all other series."""
        for by_series in (self.samples, self.corrections, self.gaps):
            for name in by_series.keys() - names:
                del by_series[name]

    def updates(self, notice: TwinUpdate, twin_id: str) -> Iterator[TwinUpdate]:
        record = Operation()
        record.record.twin_id = twin_id
        for name, samples in self.samples.items():
            record.record.batches.extend(
                batch_message(name, batch) for batch in cut_into_batches(samples)
            )
        gaps = {name: merged(gaps) for name, gaps in self.gaps.items() if gaps}
        if gaps:
            all_gaps = merged(gap for series_gaps in gaps.values() for gap in series_gaps)
            warn_of_gaps(twin_id, abbreviated_list(gaps), all_gaps, may_raise=False)
        if record.record.batches or gaps:
            yield replace(notice, twin_id=twin_id, operation=record, _gaps=gaps)
        for name, corrections in self.corrections.items():
            for correction in corrections:
                operation = operations.correct_samples(
                    twin_id, name, correction.changes, correction.reason
                )
                yield replace(notice, twin_id=twin_id, operation=operation, _gaps={})


class SegmentWatch:
    """The private part of one watch."""

    def __init__(
        self, session: Session, reads: Reads, twin_ids: Sequence[str], prefix: str
    ) -> None:
        self._calls = HolderCalls(session, reads)
        self._twin_ids = twin_ids
        self._prefix = prefix
        self._numbers: dict[str, int] = {}
        self._records: dict[tuple[str, str], PrivateSeries] = {}
        self._last = (0, 0, 0)
        self.late: LateSegments = LateSegments(self._late_updates)

    async def updates(self, notice: TwinUpdate) -> AsyncIterator[TwinUpdate]:
        """Yields the updates of a segment, all with the notice's cursor."""
        origin = notice.origin
        position = origin.height, origin.index, notice.operation_index
        if position <= self._last:  # no version would show that a node has repeated it
            return
        self._last = position
        self._calls.session.seen.prove(origin.height)
        missed = Missed(notice, set())
        async for twin_id, arrived in self._twins(notice):
            missed.series.update((twin_id, name) for name in arrived.missing())
            for update in arrived.updates(notice, twin_id):
                yield update
        if missed.series:
            self.late.add(missed)

    async def _late_updates(self, missed: Missed) -> list[TwinUpdate]:
        updates = list[TwinUpdate]()
        owed = set[tuple[str, str]]()
        async for twin_id, arrived in self._twins(missed.notice):
            names = {gap for gap in arrived.gaps if (twin_id, gap) in missed.series}
            owed.update((twin_id, name) for name in arrived.missing())
            arrived.keep(names - arrived.missing())
            updates += arrived.updates(missed.notice, twin_id)
        missed.series.intersection_update(owed)
        return updates

    async def _twins(self, notice: TwinUpdate) -> AsyncIterator[tuple[str, _Arrived]]:
        origin = notice.origin
        request = pb.ReadExcerptRequest(
            segment=notice.operation.commit_segment,
            height=origin.height,
            index=origin.index,
            twin_ids=self._twin_ids,
            prefix=self._prefix,
        )
        while True:
            read = partial(self._read, Segment.of(notice), request)
            twins, request.first_twin = await self._calls.best([EVERY_MEMBER], read)
            for twin_id, arrived in twins.items():
                yield twin_id, arrived
            if not request.first_twin:
                return

    async def _read(
        self,
        segment: Segment,
        request: pb.ReadExcerptRequest,
        node: RemoteNode,
        seconds: float,
    ) -> tuple[tuple[dict[str, _Arrived], int], int]:
        response = await node.segments.ReadExcerpt(request, timeout=seconds)
        last = split_key(key_range(segment.entry.root)[1]).twin
        numbers = range(request.first_twin, response.next_twin or last + 1)
        require(numbers and numbers.stop <= last + 1, "its pages never end")
        leaves = Excerpt(segment.entry.root, response.excerpt).leaves if response.excerpt else {}
        by_slot = defaultdict[int, list[int]](list)
        twins = defaultdict[str, _Arrived](_Arrived)
        for key in sorted(set(response.counted)):
            by_slot[slot_of(key)].append(key)
        for slot, series in {
            watched_series.slot: watched_series for watched_series in response.series
        }.items():
            require(split_key(slot).twin in numbers, "it repeats a twin")
            record = await self._record(series, node, seconds)
            arrived = twins[series.twin_id]
            arrived.gaps[series.series] += map(gap_of, series.omitted)
            if response.sealed_number or (segment.entry.corrects and by_slot[slot]):
                pages = SeriesPages(self._calls, series.twin_id, record)
                await _add_from_claim(arrived, pages, segment, slot, response.sealed_number)
                continue
            for leaf in map(leaves.__getitem__, by_slot[slot]):
                segment.check(leaf, record)
                arrived.samples[series.series].times_us += leaf.times_us
                arrived.samples[series.series].values += leaf.values
        gaps = [
            gap
            for twin in twins.values()
            for series_gaps in twin.gaps.values()
            for gap in series_gaps
        ]
        return (twins, response.next_twin), sum(gap.kind is GapKind.MISSING for gap in gaps)

    async def _record(
        self, watched: pb.WatchedSeries, node: RemoteNode, seconds: float
    ) -> PrivateSeries:
        """Returns the record of a series, once it is proven that the slot is its own."""
        name = (watched.twin_id, watched.series)
        parts = split_key(watched.slot)
        has_prefix = watched.twin_id.startswith(self._prefix or "\0")
        is_watched = watched.twin_id in self._twin_ids or has_prefix
        require(is_watched or not (self._twin_ids or self._prefix), "a twin is not watched")
        if name not in self._records or parts.binding >= len(self._records[name].bindings):
            if len(self._records) > _KNOWN_SERIES_MAX:
                self._records = {}
                self._numbers = {}
            twin = await self._calls.reads.complete_twin(watched.twin_id, seconds)
            self._records |= {(twin.id, series.name): series for series in twin.private_series}
        record = self._records[name]
        if self._numbers.get(watched.twin_id) != parts.twin:
            await check_number(self._calls, node, seconds, name, parts.twin)
            self._numbers[watched.twin_id] = parts.twin
        return record


async def _add_from_claim(
    arrived: _Arrived, pages: SeriesPages, segment: Segment, slot: int, number: int
) -> None:
    """Reads the segment's hours. Only they show a sealed segment, or whether a correction won."""
    (_, day, entry), name = segment, pages.record.name
    period = Gap.of_hours(GapKind.MISSING, day, entry.hours)
    samples = arrived.samples[name]
    arrived.corrections[name] = []
    async for page in pages.read(period.from_us, period.to_us, "samples"):
        arrived.corrections[name] += [
            correction for correction in page.corrections if correction.origin == entry.origin
        ]
        leaves = page.leaves.get(day, {})
        for leaf in (leaf for hour in range(HOURS) for leaf in leaves.get(slot | hour, ())):
            own = [at for at, segment in enumerate(leaf.segments) if segment == number]
            samples.times_us += [leaf.times_us[index] for index in own]
            samples.values += [leaf.values[index] for index in own]
    if not (samples or arrived.corrections[name]):
        lost = (gap for gap in pages.gaps if gap.kind in (GapKind.MISSING, GapKind.REFUSED))
        arrived.gaps[name] += [gap for gap in lost if gap.author in ("", entry.origin.authors[0])]
