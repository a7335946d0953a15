"""Reads a claim of state values as the totals of a series, and checks samples against them.

The periods of a claim with any totals follow one another without a gap. So it proves the range from
the first to the last completely: no period can be left out or counted twice. Besides them it has
only corrections of that range. Those may be left out, but the totals count them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from operator import itemgetter
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.untrusted import quoted
from twinledger.core.proofs.claims import Claim, StateClaim
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.series.corrections import CORRECTIONS, Correction, split_hour_record_key
from twinledger.core.twins.series.range_totals import Totals, combined, of_periods
from twinledger.core.twins.series.totals import TOTALS, TotalsKey, chain_samples, hour_text

_HOURS_NAMED_MAX: Final = 10


class ProvenTotals(NamedTuple):
    """The periods of one series that a claim proves, in order, and the disclosed corrections."""

    twin_id: str
    series: str
    periods: list[Totals]
    corrections: Sequence[Correction] = ()

    @property
    def corrected(self) -> int:
        """The number of samples that were replaced or withdrawn, counted at each correction."""
        return sum(totals.corrections for totals in self.periods)

    @property
    def not_detailed(self) -> int:
        """How many of them are in none of `corrections`."""
        return self.corrected - sum(len(correction.changes) for correction in self.corrections)

    def to_json(self) -> Any:
        """Returns the totals of the whole range, with those of each period."""
        whole = to_json(combined(self.periods))
        return {
            "twin": self.twin_id,
            "series": self.series,
            **whole,
            "periods": to_json(self.periods),
            "correction_records": to_json(list(self.corrections)),
            "corrections_not_detailed": self.not_detailed,
        }


def totals_in(claim: Claim) -> ProvenTotals | None:
    """Returns the totals in a claim whose hashes were checked, or None if it has none.

    Raises:
        LedgerError: PROOF_STATE unless they are one series' range; another code for a bad key.
    """
    values = (
        {proof.key: proof.value for proof in claim.values} if isinstance(claim, StateClaim) else {}
    )
    texts = [
        key[len(TOTALS) :].decode("ascii", "replace") for key in values if key.startswith(TOTALS)
    ]
    if not texts:
        return None
    keys = sorted(map(TotalsKey.parse, texts))
    records = {key: raw for key, raw in values.items() if key.startswith(CORRECTIONS)}
    if len(keys) + len(records) < len(values) or keys[0][:2] != keys[-1][:2]:
        raise LedgerError(Code.PROOF_STATE, "it mixes the totals of a series with other records")
    for period, other in pairwise(key.period for key in keys):
        if period.to_us != other.from_us:
            detail = f"its periods {period.name} and {other.name} overlap, or leave a gap"
            raise LedgerError(Code.PROOF_STATE, detail)
    corrections = sorted(
        (_correction(key, record, keys) for key, record in records.items()), key=itemgetter(0)
    )
    periods = of_periods(keys, values.get)
    return ProvenTotals(
        keys[0].twin_id, keys[0].series, periods, [correction for _, correction in corrections]
    )


def _correction(
    key: bytes, raw: bytes | None, periods: Sequence[TotalsKey]
) -> tuple[tuple[int, int], Correction]:
    """Returns a correction after its hour and version, unless it is none of these periods'."""
    hour, _ = split_hour_record_key(key[len(CORRECTIONS) :].decode("ascii", "replace"))
    is_within = periods[0].period.from_us <= hour.period.from_us < periods[-1].period.to_us
    if raw is None or hour[:2] != periods[0][:2] or not is_within:
        raise LedgerError(Code.PROOF_STATE, f"{quoted(key)} is no correction of its totals")
    correction = Correction.decode(raw)
    return (hour.period.from_us, correction.version), correction


def check_samples(
    claim: Claim | ProvenTotals, times_us: Sequence[int], values: Sequence[CanonicalValue]
) -> int:
    """Checks that the samples in a verified claim's range are exactly those that were recorded.

    They must be corrected as on the ledger, and within each hour in the order of recording.

    Returns:
        The number of samples outside the range, which are not checked.

    Raises:
        LedgerError: SAMPLES_DIFFER, naming the hours; NO_HOURLY_TOTALS.
    """
    totals = claim if isinstance(claim, ProvenTotals) else totals_in(claim)
    if totals is None or any(p.count and p.to_us - p.from_us > HOUR_US for p in totals.periods):
        raise LedgerError(Code.NO_HOURLY_TOTALS)
    recorded = {
        period.from_us: period for period in totals.periods if period.count or period.digest
    }
    from_us = totals.periods[0].from_us
    to_us = totals.periods[-1].to_us
    given: dict[int, list[int]] = {hour_us: [] for hour_us in recorded}
    for index, time_us in enumerate(times_us):
        if from_us <= time_us < to_us:
            given.setdefault(time_us - time_us % HOUR_US, []).append(index)
    faults = []
    for hour_us, indexes in sorted(given.items()):
        hour = recorded.get(hour_us) or Totals(hour_us, hour_us + HOUR_US)
        times = [times_us[i] for i in indexes]
        contents = [values[i] for i in indexes]
        if chain_samples(ZERO_HASH, times, contents) != hour.digest:
            fault = f"in the hour from {hour_text(hour_us)} {_difference(len(times), hour.count)}"
            corrected = plural(hour.corrections, "sample")
            faults.append(
                fault + (f" (the ledger has {corrected} corrected)" if hour.corrections else "")
            )
    if faults:
        more = len(faults) - _HOURS_NAMED_MAX
        rest = [f"{more:,} more hours differ"] if more > 0 else []
        raise LedgerError(Code.SAMPLES_DIFFER, "; ".join(faults[:_HOURS_NAMED_MAX] + rest))
    return len(times_us) - sum(map(len, given.values()))


def order_of_recording(
    claim: Claim | ProvenTotals,
    times_us: Sequence[int],
    values: Sequence[CanonicalValue],
    *,
    drops_repeats: bool,
) -> tuple[list[int], int]:
    """Puts each hour's samples in the order that fits its digest, if sorting them by time does.

    An import sorts each hour and drops exact repeats, so its file need not be in that order.

    Returns:
        The indexes of the samples for `check_samples`, and the number of hours that were changed.
    """
    totals = claim if isinstance(claim, ProvenTotals) else totals_in(claim)
    digests = (
        {period.from_us: period.digest for period in totals.periods if period.count}
        if totals
        else {}
    )
    hours: dict[int, list[int]] = {}
    for index, time_us in enumerate(times_us):
        hours.setdefault(time_us - time_us % HOUR_US, []).append(index)
    changed = 0
    for hour_us in hours.keys() & digests.keys():
        indexes = hours[hour_us]
        order = order_for_digest(
            digests[hour_us],
            [times_us[i] for i in indexes],
            [values[i] for i in indexes],
            drops_repeats=drops_repeats,
        )
        if order is not None:
            hours[hour_us] = [indexes[position] for position in order]
            changed += hours[hour_us] != indexes
    return [index for indexes in hours.values() for index in indexes], changed


def order_for_digest(
    digest: bytes, times_us: Sequence[int], values: Sequence[CanonicalValue], *, drops_repeats: bool
) -> list[int] | None:
    """Returns the indexes of an hour's samples, as they are or sorted, that give a digest."""

    def digest_of(indexes: Sequence[int]) -> bytes:
        return chain_samples(
            ZERO_HASH, [times_us[i] for i in indexes], [values[i] for i in indexes]
        )

    def orders() -> Iterator[list[int]]:
        yield [*range(len(times_us))]
        yield (by_time := sorted(range(len(times_us)), key=times_us.__getitem__))
        if drops_repeats:
            yield list({digest_of([sample]): sample for sample in by_time}.values())

    return next((order for order in orders() if digest_of(order) == digest), None)


def _difference(given: int, recorded: int) -> str:
    if given == recorded:
        return "a time, a value or the order was altered"
    count = plural(abs(given - recorded), "sample is", "samples are")
    fault = "missing" if given < recorded else "too many"
    return f"{count} {fault} ({given} instead of {recorded})"
