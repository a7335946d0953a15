"""Reads the hours of a private series that are to be corrected, and checks the result.

The ledger cannot see whether a private correction meets its sample. So the hours are read again
afterwards: of two corrections of one sample, only the first has an effect.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Sequence
from itertools import groupby

from twinledger.client.correcting.hours import Hour
from twinledger.client.private_series.reading.pages import SeriesPages
from twinledger.client.reading.series.filled_hours import hour_of
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.samples import Samples
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.series.gaps import GapKind
from twinledger.core.twins.private.keys import KeyParts
from twinledger.core.twins.series.corrections import Correction, SampleChange
from twinledger.core.twins.series.range_totals import Totals
from twinledger.core.twins.series.totals import sample_bytes
from twinledger.system.warning import warn

_CODES = {
    GapKind.PRIVATE: Code.SERIES_IS_PRIVATE,
    GapKind.ERASED: Code.SERIES_ERASED,
    GapKind.EXPIRED: Code.SERIES_ERASED,
    GapKind.MISSING: Code.CONTENT_UNAVAILABLE,
}


class PrivateHours:
    """The hours of one series that hold the times to be corrected.

    Attributes:
        absent_us: The requested times that have no private sample.
    """

    def __init__(self, pages: SeriesPages) -> None:
        self._pages = pages
        self._name = f"{pages.record.name} of {pages.twin_id}"
        self._samples = defaultdict[int, Samples](Samples)
        self._corrections = defaultdict[int, list[Correction]](list)
        self._bindings = defaultdict[bytes, list[int]](list)
        self.absent_us: set[int] = set()

    async def read(self, times_us: Collection[int]) -> None:
        """Reads the hours."""
        self.absent_us = set(times_us)
        for period in _periods(times_us):
            async for page in self._pages.read(*period, "samples"):
                for time_us, value, binding, *_ in page.samples:
                    self._samples[hour_of(time_us)].times_us.append(time_us)
                    self._samples[hour_of(time_us)].values.append(value)
                    if time_us in times_us:
                        self.absent_us.discard(time_us)
                        self._bindings[sample_bytes(time_us, value)].append(binding)
                for correction in page.corrections:
                    self._corrections[hour_of(correction.changes[0].time_us)].append(correction)

    def hour(self, from_us: int) -> Hour:
        """Returns an hour, or raises if a gap may hide one of the samples."""
        for gap in self._pages.gaps:
            if gap.kind in _CODES and any(
                gap.from_us <= time_us < gap.to_us for time_us in self.absent_us
            ):
                raise LedgerError(_CODES[gap.kind], f"{self._name}: {gap}".removesuffix("."))
        totals = Totals(from_us, from_us + HOUR_US)
        return Hour(totals, self._samples[from_us], self._corrections[from_us], {})

    def take_slot(self, change: SampleChange) -> int:
        """Returns the binding of the first sample that fits a change and that none has taken."""
        binding = self._bindings[sample_bytes(change.time_us, change.old)].pop(0)
        return KeyParts(0, self._pages.record.number, binding).key

    async def check(
        self, changes: Sequence[SampleChange], receipts: Iterable[TransactionReceipt]
    ) -> None:
        """Raises HOUR_CHANGED if a change of these transactions has not met its sample."""
        try:
            lost = await self._lost(changes, {receipt.transaction_id for receipt in receipts})
        except LedgerError as error:
            text = (
                f"The correction of {self._name} is recorded, but its effect could not be read"
                f" ({error.code}). List the corrections to see whether another came first."
            )
            warn([Finding("NOT_CHECKED", text)])
            return
        if lost:
            detail = (
                f"somebody else changed {self._name} at {Timestamp(min(lost)).isoformat()} first;"
                f" {lost.total():,} of {len(changes):,} changes had no effect"
            )
            raise LedgerError(Code.HOUR_CHANGED, detail)

    async def _lost(self, changes: Sequence[SampleChange], ids: set[bytes]) -> Counter[int]:
        """Counts, by time, the changes that the transactions did not make. Raises in doubt."""
        lost = Counter(sample_change.time_us for sample_change in changes)
        earlier = len(self._pages.gaps)
        for period in _periods(lost):
            async for page in self._pages.read(*period, "totals"):
                own = (
                    correction
                    for correction in page.corrections
                    if correction.origin.transaction_id in ids
                )
                lost -= Counter(
                    change.time_us for correction in own for change in correction.changes
                )
        gaps = (gap for gap in self._pages.gaps[earlier:] if gap.kind is GapKind.MISSING)
        if any(gap.from_us <= time_us < gap.to_us for gap in gaps for time_us in lost):
            raise LedgerError(Code.CONTENT_UNAVAILABLE, self._name)
        return lost


def _periods(times_us: Iterable[int]) -> list[tuple[int, int]]:
    """Returns the hours that hold `times_us`, with neighbours joined."""
    hours = enumerate(sorted({time_us // HOUR_US for time_us in times_us}))
    runs = (
        [hour for _, hour in run]
        for _, run in groupby(hours, lambda numbered: numbered[1] - numbered[0])
    )
    return [(run[0] * HOUR_US, (run[-1] + 1) * HOUR_US) for run in runs]
