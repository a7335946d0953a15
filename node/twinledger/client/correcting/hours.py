"""Finds the samples that an hour has now: in its blocks, in the caller's copy, or by its totals.

Whatever their source, they are used only if they give the hour's digest.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from twinledger.client.connection.session import Session
from twinledger.client.reading import twin_requests
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.series.corrected_hours import corrections_of_hours
from twinledger.client.reading.series.filled_hours import hour_of
from twinledger.client.reading.series.recorded_samples import HourReading
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.samples import Samples, checked_samples
from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import HOUR_US, SECOND_US
from twinledger.core.proofs.checking.totals import order_for_digest
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.series.corrections import Correction, Corrector
from twinledger.core.twins.series.range_totals import Totals
from twinledger.core.twins.series.totals import chain_samples, hour_text, sample_bytes


@frozen
class Hour:
    """An hour of a series at one height.

    Attributes:
        totals: Its totals.
        samples: Its samples after the corrections, in the order of recording.
        corrections: The corrections of this hour, oldest first.
        sources: The version and the transaction that gave a sample its value, as far as known, by
            `sample_bytes`; only for the times that the caller named.
    """

    totals: Totals
    samples: Samples
    corrections: Sequence[Correction]
    sources: dict[bytes, tuple[int, bytes]]


@dataclass(slots=True)
class SeriesHours:
    """Reads the hours of one series.

    Attributes:
        copy: The caller's samples, of any hours, for those whose blocks are pruned.
        times_us: The times of the samples that are to be changed.
        is_compared: Whether the ledger judges a correction by its neighbours; None until known.
    """

    session: Session
    reads: Reads
    twin_id: str
    series: str
    copy: Samples = field(default_factory=Samples)
    times_us: frozenset[int] = frozenset()
    is_compared: bool | None = None

    async def read(self, hour_us: int) -> Hour:
        """Returns an hour.

        Raises:
            LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED or SAMPLES_NEEDED.
        """
        totals = await self._totals(self.reads, hour_us)
        key = (self.series, hour_us)
        corrections = (await corrections_of_hours(self.reads, self.twin_id, {key: totals}))[key]
        hour = Hour(totals, Samples(), corrections, {})
        if totals.count:
            try:
                samples = await self._recorded(hour, totals, corrections, ZERO_HASH)
            except LedgerError as error:
                if error.code is not Code.PRUNED:
                    raise
                samples = self._without_blocks(hour)
            hour = replace(hour, samples=samples)
        for correction in corrections:
            source = correction.version, correction.origin.transaction_id
            for change in (
                sample_change for sample_change in correction.changes if not sample_change.withdrawn
            ):
                hour.sources[sample_bytes(change.time_us, change.new)] = source
        return hour

    async def read_again(self, hour: Hour) -> Hour:
        """Returns an hour as it is by now. If it has only grown, only the new samples are read.

        The new ones may be unverified: the ledger checks them, and certification takes time in
        which a device sends more.
        """
        before = hour.totals
        now = await self._totals(PlainReads(self.session), before.from_us)
        if now.revisions != before.revisions:
            return await self.read(before.from_us)
        if now.count <= before.count:
            return hour
        added = replace(now, count=now.count - before.count, first_version=before.last_version + 1)
        new = await self._recorded(hour, added, (), before.digest)
        old = hour.samples
        samples = checked_samples(old.times_us + new.times_us, old.values + new.values)
        return replace(hour, totals=now, samples=samples)

    async def _totals(self, reads: Reads, hour_us: int) -> Totals:
        request = twin_requests.totals(self.twin_id, self.series, hour_us, hour_us + HOUR_US)
        return (await reads.totals(request, None))[0]

    async def _recorded(
        self, hour: Hour, totals: Totals, corrections: Sequence[Correction], digest: bytes
    ) -> Samples:
        def note(source: tuple[int, bytes], times_us: list[int], values: list[Any]) -> None:
            for sample in zip(times_us, values, strict=True):
                if sample[0] in self.times_us:
                    hour.sources.setdefault(sample_bytes(*sample), source)

        reading = HourReading(totals, corrections, digest, note)
        return await reading.alone(self.session, self.twin_id, self.series)

    def _without_blocks(self, hour: Hour) -> Samples:
        totals = hour.totals
        own = [i for i, at in enumerate(self.copy.times_us) if hour_of(at) == totals.from_us]
        copy_us = [self.copy.times_us[i] for i in own]
        copy_values = [self.copy.values[i] for i in own]
        for times_us, values in _versions(copy_us, copy_values, hour.corrections):
            order = order_for_digest(totals.digest, times_us, values, drops_repeats=True)
            if order is not None:
                return checked_samples([times_us[i] for i in order], [values[i] for i in order])
        if inferred := self._only_sample(totals):
            return inferred
        detail = (
            f"no node has the blocks with the {plural(totals.count, 'sample')} of {self.series} of"
            f" {self.twin_id} in the hour from {hour_text(totals.from_us)}"
        )
        if len(own) == totals.count:
            detail += ", and in the given ones a time, a value or the order differs"
        elif self.copy:
            detail += f", and {plural(len(own), 'given sample is', 'given samples are')} in it"
        raise LedgerError(Code.SAMPLES_NEEDED, detail)

    def _only_sample(self, totals: Totals) -> Samples | None:
        """Returns an hour's only number, if its time was named or is a whole second."""
        if totals.count == totals.numbers == 1:
            seconds_us = range(totals.from_us, totals.to_us, SECOND_US)
            named_us = [time_us for time_us in self.times_us if hour_of(time_us) == totals.from_us]
            for time_us in (*named_us, *seconds_us):
                if chain_samples(ZERO_HASH, [time_us], [totals.min]) == totals.digest:
                    return checked_samples([time_us], [totals.min])
        return None


def _versions(
    times_us: list[int], values: list[Any], corrections: Sequence[Correction]
) -> Iterator[tuple[list[int], list[Any]]]:
    """Yields a copy as it is, and with the corrections, since it may be older than they are."""
    yield times_us, values
    if corrections:
        for correction in corrections:
            times_us, values = Corrector(correction.changes).apply(times_us, values)
        yield times_us, values
