"""Reads the samples of a series back from its twin's history, and checks them by their digests.

Each hour's totals name the versions that added to it, and end a hash chain over its samples. So
the history is read without proofs, which would disclose whole transactions, and only where needed.
The chain is that of the corrected samples, so the proven corrections are applied as samples pass.
"""

from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import compress
from typing import Any

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.series.corrected_hours import (
    SeriesHour,
    corrections_of_hours,
    read_corrections,
)
from twinledger.client.reading.series.filled_hours import filled_hours, hour_of
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.samples import Samples
from twinledger.client.wire import PAGE_SIZE, batch_values
from twinledger.core.inputs.times import stated_microseconds
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.twins.series.corrections import Correction, Corrector
from twinledger.core.twins.series.range_totals import Totals
from twinledger.core.twins.series.totals import CALENDAR_END_US, chain_samples, hour_text
from twinledger.system.arguments.forms import Time
from twinledger.v1 import telemetry_pb2
from twinledger.v1 import twin_service_pb2 as pb


class _MismatchError(LedgerError):
    """The pages of a history do not add up to the totals."""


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

    Samples and corrections that came after the twin's `last_version` are checked, but left out.
    """
    from_us, to_us = bounds(session, start, end)
    numbers = range(max(from_us, 0) // HOUR_US, -(-to_us // HOUR_US))
    if len(numbers) > PAGE_SIZE:  # proving that decades are empty costs more than one read
        twin = await reads.twin(twin_id, None)
        for twin_series in (
            twin.series if twin.version <= last_version else ()
        ):  # it may have shrunk
            if twin_series.name == series:
                first = twin_series.earliest_us // HOUR_US
                last = twin_series.latest_us // HOUR_US
                numbers = range(max(numbers.start, first), min(numbers.stop, last + 1))
    times_us = range(numbers.start * HOUR_US, numbers.stop * HOUR_US)
    wanted = {
        (series, totals.from_us): totals
        async for totals in filled_hours(reads, twin_id, series, times_us)
    }
    samples = (await samples_of_hours(session, reads, twin_id, wanted, last_version))[0][series]
    is_wanted = [from_us <= time_us < to_us for time_us in samples.times_us]
    samples.times_us = [*compress(samples.times_us, is_wanted)]
    samples.values = [*compress(samples.values, is_wanted)]
    return samples


async def corrections_between(
    reads: Reads, twin_id: str, series: str, times_us: range
) -> list[Correction]:
    """Returns the corrections of a range's samples, each with only its changes in the range."""
    corrections = []
    await reads.twin(twin_id, None)  # a twin that does not exist has none either
    async for _, correction in read_corrections(reads, twin_id, series, times_us):
        if changes := tuple(change for change in correction.changes if change.time_us in times_us):
            corrections.append(replace(correction, changes=changes))
    return corrections


def bounds(session: Session, start: Time | None, end: Time | None) -> tuple[int, int]:
    """Returns the microseconds of a range whose ends may be open; raises BAD_REQUEST."""
    from_us = 0 if start is None else stated_microseconds(start)
    to_us = CALENDAR_END_US if end is None else stated_microseconds(end)
    if to_us < from_us:
        raise LedgerError(Code.BAD_REQUEST, "the range ends before it begins")
    # No sample is ahead of the ledger by as much as an hour.
    return from_us, min(to_us, hour_of(session.time.now_us) + 2 * HOUR_US)


async def samples_of_hours(
    session: Session,
    reads: Reads,
    twin_id: str,
    hours: Mapping[SeriesHour, Totals],
    last_version: int,
) -> tuple[defaultdict[str, Samples], int]:
    """Returns all samples of the given hours by series, from one pass over the twin's history.

    With them comes the number of corrections of samples up to `last_version`.

    Raises:
        LedgerError: PRUNED; ANSWER_UNPROVEN if no node's samples match the totals.
    """
    corrections = await corrections_of_hours(reads, twin_id, hours)
    readings = {
        hour: HourReading(totals, corrections[hour])
        for hour, totals in hours.items()
        # An hour that was empty by then needs no blocks.
        if totals.count
        or any(correction.version > last_version for correction in corrections[hour])
    }
    made = (
        correction
        for hour_corrections in corrections.values()
        for correction in hour_corrections
        if correction.version <= last_version
    )
    count = sum(len(correction.changes) for correction in made)
    return await _read(session, twin_id, readings, last_version), count


@frozen
class HourReading:
    """The samples that are to be read of one hour.

    Attributes:
        totals: Their number and digest after the corrections, and the versions that added them.
        corrections: The hour's corrections, oldest first.
        digest: The digest before the first of them.
        note: If given, it gets each batch as it was recorded, after its version and transaction.
    """

    totals: Totals
    corrections: Sequence[Correction]
    digest: bytes = ZERO_HASH
    note: Callable[[tuple[int, bytes], list[int], list[Any]], None] | None = None

    async def alone(self, session: Session, twin_id: str, series: str) -> Samples:
        """Returns these samples; raises as `samples_of_hours`."""
        hours = {(series, self.totals.from_us): self}
        return (await _read(session, twin_id, hours, INT_MAX))[series]


async def _read(
    session: Session, twin_id: str, hours: Mapping[SeriesHour, HourReading], last_version: int
) -> defaultdict[str, Samples]:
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
        hours: Mapping[SeriesHour, HourReading],
        last_version: int,
    ) -> None:
        self._session = session
        self._twin_id = twin_id
        self._readings = hours
        self._hours = {hour: reading.totals for hour, reading in hours.items()}
        self._last_version = last_version
        self._missing = {hour: totals.count for hour, totals in self._hours.items()}
        self._digests = {hour: reading.digest for hour, reading in hours.items()}
        self._correctors = {
            hour: [
                (correction.version, Corrector(correction.changes))
                for correction in reading.corrections
            ]
            for hour, reading in hours.items()
        }
        self._samples = defaultdict[str, Samples](Samples)
        self.sources = set[RemoteNode]()

    async def run(self) -> defaultdict[str, Samples]:
        for versions in merged_versions(self._hours.values()):
            async for update in self._updates(versions):
                for batch in update.operation.record.batches:
                    if batch.times_us:
                        self._add(update, batch)
        for hour, totals in self._hours.items():
            lacks_old_value = any(corrector.pending for _, corrector in self._correctors[hour])
            if self._digests[hour] != totals.digest or lacks_old_value:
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
            if not page or [twin_update.version for twin_update in page] != [*due]:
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

    def _add(self, update: pb.TwinUpdate, batch: telemetry_pb2.Batch) -> None:
        hour = (batch.series, hour_of(batch.times_us[0]))
        version = update.version
        totals = self._hours.get(hour)
        if totals is None or not totals.first_version <= version <= totals.last_version:
            return
        try:
            recorded = wanted = newest = batch.times_us[:], batch_values(batch)
            for corrected_at, corrector in self._correctors[hour]:
                newest = corrector.apply(*newest)
                wanted = newest if corrected_at <= self._last_version else wanted
            self._digests[hour] = chain_samples(self._digests[hour], *newest)
        except (LedgerError, ValueError, OverflowError) as error:  # no block holds such a batch
            raise self._mismatch(hour) from error
        self._missing[hour] -= len(newest[0])
        if self._missing[hour] < 0:  # at once, so that a node cannot fill the memory
            raise self._mismatch(hour)
        if note := self._readings[hour].note:
            note((version, update.origin.transaction_id), *recorded)
        if version <= self._last_version:
            self._samples[batch.series].times_us += wanted[0]
            self._samples[batch.series].values += wanted[1]

    def _mismatch(self, hour: SeriesHour) -> LedgerError:
        series, hour_us = hour
        nodes = ", ".join(sorted(node.address for node in self.sources))
        samples = f"the samples of {series} in the hour {hour_text(hour_us)}"
        detail = f"{samples}, from {nodes}, are not those that were recorded"
        return _MismatchError(Code.ANSWER_UNPROVEN, detail)

    def _pruned(self, error: LedgerError, version: int) -> LedgerError:
        series, hour_us = min(
            key for key, totals in self._hours.items() if totals.last_version >= version
        )
        detail = (
            f"the blocks with samples of {series} in the hour {hour_text(hour_us)} are gone;"
            f" their totals remain, and later hours may still have samples ({error.detail})"
        )
        return LedgerError(Code.PRUNED, detail)


def merged_versions(hours: Iterable[Totals]) -> list[range]:
    """Returns the versions that may have added to the hours, as ascending, disjoint ranges."""
    merged: list[range] = []
    for first, last in sorted((totals.first_version, totals.last_version) for totals in hours):
        if merged and first <= merged[-1].stop:
            merged[-1] = range(merged[-1].start, max(merged[-1].stop, last + 1))
        else:
            merged.append(range(first, last + 1))
    return merged
