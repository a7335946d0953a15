"""Searches a series for single hours, such as the corrected ones, and reads their corrections.

Totals count the corrections of each month, day and hour. So the search descends only where there
are some, and the proven counts show that none is missing.
"""

from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple, TypeAlias

from twinledger.client.reading.series.filled_hours import STRIDE_US, hour_of
from twinledger.client.reading.verified_reads import Reads
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.series.corrections import Correction, correction_key
from twinledger.core.twins.series.range_totals import Totals, covering_keys, of_periods
from twinledger.core.twins.series.rollup import parts_of
from twinledger.core.twins.series.totals import TotalsKey, periods_at, sample_bytes

SeriesHour: TypeAlias = tuple[str, int]
"""A series, and the first microsecond of an hour."""

_RECORDS_PER_CALL: Final = 200


def hour_key(twin_id: str, series: str, time_us: int) -> TotalsKey:
    """Returns the key of the totals of a time's hour."""
    return TotalsKey(TwinId(twin_id), series, periods_at(time_us)[-1])


async def hours_where(
    reads: Reads,
    twin_id: str,
    series: str,
    times_us: range,
    has_any: Callable[[Totals], int],
    *,
    backwards: bool = False,
) -> AsyncGenerator[Totals]:
    """Yields the hours that meet a range of times and have what `has_any` counts, in order.

    It reads nothing ahead. To get all hours with samples, `filled_hours` needs fewer calls.
    """
    step = -1 if backwards else 1

    async def among(keys: Sequence[TotalsKey]) -> AsyncGenerator[Totals]:
        records = await reads.state_records([key.encode() for key in keys])
        for key, totals in [*zip(keys, of_periods(keys, records.get), strict=True)][::step]:
            if has_any(totals) and key.period.is_hour:
                yield totals
            elif has_any(totals):
                parts = [key._replace(period=period) for period in parts_of(key.period)]
                async with aclosing(among(parts)) as inner:
                    async for hour in inner:
                        yield hour

    end_us = hour_of(times_us.stop - 1) + HOUR_US if times_us else 0
    for from_us in range(hour_of(max(times_us.start, 0)), end_us, STRIDE_US)[::step]:
        to_us = min(from_us + STRIDE_US, end_us)
        periods = covering_keys(twin_id, series, from_us, to_us, hourly=False)
        async with aclosing(among(periods)) as hours:
            async for hour_totals in hours:
                yield hour_totals


async def corrections_of_hours(
    reads: Reads, twin_id: str, hours: Mapping[SeriesHour, Totals]
) -> dict[SeriesHour, list[Correction]]:
    """Returns the corrections that the totals of each hour count, oldest first."""
    keys = {
        (series, hour_us): [
            correction_key(hour_key(twin_id, series, hour_us), number)
            for number in range(1, totals.revisions + 1)
        ]
        for (series, hour_us), totals in hours.items()
    }
    wanted = [key for hour_keys in keys.values() for key in hour_keys]
    records: dict[bytes, Correction] = {}
    for start in range(0, len(wanted), _RECORDS_PER_CALL):
        records |= await _records(reads, wanted[start : start + _RECORDS_PER_CALL])
    return {hour: [records[key] for key in hour_keys] for hour, hour_keys in keys.items()}


async def _records(reads: Reads, keys: Sequence[bytes]) -> dict[bytes, Correction]:
    try:
        records = await reads.state_records(keys)
    except LedgerError as error:
        if error.code is not Code.PROOF_TOO_LARGE or len(keys) == 1:
            raise
        middle = len(keys) // 2
        return await _records(reads, keys[:middle]) | await _records(reads, keys[middle:])
    if not all(map(records.get, keys)):
        raise LedgerError(Code.HEIGHT_NOT_REACHED, "a correction is not certified yet")
    return {key: Correction.decode(records[key] or b"") for key in keys}


async def read_corrections(
    reads: Reads, twin_id: str, series: str, times_us: range
) -> AsyncGenerator[tuple[bytes, Correction]]:
    """Yields the corrections of the hours that meet a range, with their state keys, by hour."""
    corrected = hours_where(reads, twin_id, series, times_us, lambda totals: totals.revisions)
    async with aclosing(corrected) as hours:
        async for totals in hours:
            hour = (series, totals.from_us)
            key = hour_key(twin_id, series, totals.from_us)
            corrections = (await corrections_of_hours(reads, twin_id, {hour: totals}))[hour]
            for number, correction in enumerate(corrections, start=1):
                yield correction_key(key, number), correction


def sample_identity(time_us: int, value: CanonicalValue) -> bytes:
    """Returns what two equal samples share: 5 equals 5.0 and 0 equals -0.0, but 1 is not true."""
    return sample_bytes(time_us, 0 if type(value) is float and not value else value)


class FormerSamples(NamedTuple):
    """The samples that corrections have taken away, as `sample_identity`.

    Attributes:
        every: All of them.
        withdrawn: The former samples of the times at which a sample was withdrawn.
    """

    every: frozenset[bytes] = frozenset()
    withdrawn: frozenset[bytes] = frozenset()


def former_samples(corrections: Iterable[Correction]) -> FormerSamples:
    """Returns the old values of corrections, which an old file would bring back."""
    changes = [change for correction in corrections for change in correction.changes]
    times_us = {sample_change.time_us for sample_change in changes if sample_change.withdrawn}
    old = {
        sample_identity(sample_change.time_us, sample_change.old): sample_change.time_us
        for sample_change in changes
    }
    withdrawn = (sample for sample, time_us in old.items() if time_us in times_us)
    return FormerSamples(frozenset(old), frozenset(withdrawn))
