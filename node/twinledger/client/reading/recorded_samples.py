"""Reads the samples of a series back from its twin's history, and checks them by their digests.

Each hour's totals name the versions that added to it, and end a hash chain over its samples. So
the history is read without proofs, which would disclose whole transactions, and only where needed.
"""

from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Mapping
from itertools import compress
from typing import TypeAlias

from twinledger.arguments.forms import Time
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.samples import Samples
from twinledger.client.wire import PAGE_SIZE, batch_values, stated_microseconds
from twinledger.ledger.canonical import INT_MAX
from twinledger.ledger.domains import ZERO_HASH
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import HOUR_US
from twinledger.twins.series.range_totals import Totals
from twinledger.twins.series.totals import CALENDAR_END_US, chain_samples, hour_text
from twinledger.v1 import telemetry_pb2
from twinledger.v1 import twin_service_pb2 as pb

SeriesHour: TypeAlias = tuple[str, int]
"""A series, and the first microsecond of an hour."""


class _MismatchError(LedgerError):
    """The pages of a history do not add up to the totals."""

    def __init__(self, detail: str) -> None:
        super().__init__(Code.ANSWER_UNPROVEN, detail)


async def read_samples(
    session: Session,
    reads: Reads,
    twin_id: str,
    series: str,
    start: Time | None,
    end: Time | None,
    last_version: int = INT_MAX,
) -> Samples:
    """Returns the samples from one time until before another, in the order of recording.

    Those that came after the twin's `last_version` are checked, but left out.
    """
    from_us = 0 if start is None else stated_microseconds(start)
    to_us = CALENDAR_END_US if end is None else stated_microseconds(end)
    if to_us < from_us:
        raise LedgerError(Code.BAD_REQUEST, "the range ends before it begins")
    # No sample is ahead of the ledger by as much as an hour.
    end_us = min(to_us, session.time.now_us + HOUR_US)
    numbers = range(max(from_us, 0) // HOUR_US, -(-end_us // HOUR_US))
    if len(numbers) > PAGE_SIZE:  # proving that decades are empty costs more than one read
        for each in (await reads.twin(twin_id, None)).series:
            if each.name == series:
                first, last = each.earliest_us // HOUR_US, each.latest_us // HOUR_US
                numbers = range(max(numbers.start, first), min(numbers.stop, last + 1))
    hours = await _filled_hours(reads, twin_id, series, numbers) if numbers else {}
    wanted = {(series, hour_us): totals for hour_us, totals in hours.items()}
    samples = (await samples_of_hours(session, twin_id, wanted, last_version))[series]
    is_wanted = [from_us <= each < to_us for each in samples.times_us]
    samples.times_us = [*compress(samples.times_us, is_wanted)]
    samples.values = [*compress(samples.values, is_wanted)]
    return samples


async def _filled_hours(
    reads: Reads, twin_id: str, series: str, numbers: range
) -> dict[int, Totals]:
    """Returns the totals of the hours that have samples, by their first microsecond.

    Hours are numbered from 1970. A long range is halved, so that an empty decade costs one call.
    """
    request = pb.GetTotalsRequest(
        twin_id=twin_id,
        series=series,
        from_us=numbers.start * HOUR_US,
        to_us=numbers.stop * HOUR_US,
        hourly=len(numbers) <= PAGE_SIZE,
    )
    filled = {each.from_us: each for each in await reads.totals(request, None) if each.count}
    if request.hourly or not filled:
        return filled
    middle = len(numbers) // 2
    earlier = await _filled_hours(reads, twin_id, series, numbers[:middle])
    return earlier | await _filled_hours(reads, twin_id, series, numbers[middle:])


async def samples_of_hours(
    session: Session, twin_id: str, hours: Mapping[SeriesHour, Totals], last_version: int
) -> defaultdict[str, Samples]:
    """Returns all samples of some hours by series, from one pass over the twin's history.

    Raises:
        LedgerError: PRUNED; ANSWER_UNPROVEN if no node's samples match the totals.
    """
    tries = len(session.nodes.addresses)
    while True:
        reading = _Reading(session, twin_id, hours, last_version)
        try:
            return await reading.run()
        except _MismatchError:
            # An hour may span pages of several nodes, so it is not known which of them lied.
            for node in reading.sources:
                session.nodes.demote(node)
            tries -= 1
            if tries <= 0:
                raise


class _Reading:
    """One attempt to read the hours."""

    def __init__(
        self,
        session: Session,
        twin_id: str,
        hours: Mapping[SeriesHour, Totals],
        last_version: int,
    ) -> None:
        self._session = session
        self._twin_id = twin_id
        self._hours = hours
        self._last_version = last_version
        self._missing = {hour: totals.count for hour, totals in hours.items()}
        self._digests = dict.fromkeys(hours, ZERO_HASH)
        self._samples = defaultdict[str, Samples](Samples)
        self.sources = set[RemoteNode]()

    async def run(self) -> defaultdict[str, Samples]:
        for versions in _merged(self._hours.values()):
            async for update in self._updates(versions):
                for batch in update.operation.record.batches:
                    if batch.times_us:
                        self._add(update.version, batch)
        for hour, totals in self._hours.items():
            if self._digests[hour] != totals.digest:
                raise self._mismatch(hour)
        return self._samples

    async def _updates(self, versions: range) -> AsyncIterator[pb.TwinUpdate]:
        request = pb.GetHistoryRequest(twin_id=self._twin_id, after_version=versions.start - 1)

        async def attempt(node: RemoteNode, seconds: float) -> list[pb.TwinUpdate]:
            response = await node.twins.GetHistory(request, timeout=seconds)
            if response.current_version < versions[-1]:
                detail = f"{node.address} lacks version {versions[-1]} of {self._twin_id}"
                raise LedgerError(Code.HEIGHT_NOT_REACHED, detail)
            page = response.updates
            due = range(request.after_version + 1, versions.stop)[: len(page)]
            if not page or [each.version for each in page] != [*due]:
                detail = f"update {request.after_version + 1} of {self._twin_id} is missing"
                raise LedgerError(Code.ANSWER_UNPROVEN, detail)
            self.sources.add(node)
            return [*page]

        while request.after_version < versions[-1]:
            request.page_size = min(PAGE_SIZE, versions[-1] - request.after_version)
            try:
                page = await self._session.read(attempt)
            except LedgerError as error:
                if error.code is not Code.PRUNED:
                    raise
                raise self._pruned(error, request.after_version + 1) from error
            request.after_version = page[-1].version
            for update in page:
                yield update

    def _add(self, version: int, batch: telemetry_pb2.Batch) -> None:
        hour = batch.series, batch.times_us[0] // HOUR_US * HOUR_US
        totals = self._hours.get(hour)
        if totals is None or not totals.first_version <= version <= totals.last_version:
            return
        times_us = batch.times_us[:]
        self._missing[hour] -= len(times_us)
        if self._missing[hour] < 0:  # at once, so that a node cannot fill the memory
            raise self._mismatch(hour)
        try:
            values = batch_values(batch)
            self._digests[hour] = chain_samples(self._digests[hour], times_us, values)
        except (LedgerError, ValueError, OverflowError) as error:  # no block holds such a batch
            raise self._mismatch(hour) from error
        if version <= self._last_version:
            self._samples[batch.series].times_us += times_us
            self._samples[batch.series].values += values

    def _mismatch(self, hour: SeriesHour) -> LedgerError:
        series, hour_us = hour
        nodes = ", ".join(sorted(node.address for node in self.sources))
        samples = f"the samples of {series} in the hour {hour_text(hour_us)}"
        return _MismatchError(f"{samples}, from {nodes}, are not those that were recorded")

    def _pruned(self, error: LedgerError, version: int) -> LedgerError:
        series, hour_us = min(key for key, it in self._hours.items() if it.last_version >= version)
        detail = (
            f"the blocks with samples of {series} in the hour {hour_text(hour_us)} are gone;"
            f" their totals remain, and later hours may still have samples ({error.detail})"
        )
        return LedgerError(Code.PRUNED, detail)


def _merged(hours: Iterable[Totals]) -> list[range]:
    """Returns the versions that may have added to the hours, as ascending, disjoint ranges."""
    merged: list[range] = []
    for first, last in sorted((each.first_version, each.last_version) for each in hours):
        if merged and first <= merged[-1].stop:
            merged[-1] = range(merged[-1].start, max(merged[-1].stop, last + 1))
        else:
            merged.append(range(first, last + 1))
    return merged
