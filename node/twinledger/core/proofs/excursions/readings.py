"""The readings of an excursion's period, checked to be all, with their corrections and devices."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.ledger.trees.state_proof import StateProof
from twinledger.core.proofs.checking.series import read_series
from twinledger.core.proofs.checking.totals import ProvenTotals, check_samples, totals_in
from twinledger.core.proofs.checking.trust import errors_as
from twinledger.core.proofs.claims import ExcursionClaim, StateClaim
from twinledger.core.proofs.clauses import SERIES
from twinledger.core.proofs.excursions.records import Records
from twinledger.core.proofs.excursions.withheld import (
    overhang_keys,
    own_gaps,
    shown_period,
    withheld_gaps,
)
from twinledger.core.proofs.series.excerpts import require
from twinledger.core.proofs.series.gaps import Gap, GapKind
from twinledger.core.proofs.series.result import ProvenSeries
from twinledger.core.twins.numbers import double_if_equal
from twinledger.core.twins.private.bindings import narrowed, private_leaf_key, private_twin_key
from twinledger.core.twins.records import Origin
from twinledger.core.twins.series.corrections import CORRECTIONS, Correction
from twinledger.core.twins.series.range_totals import Totals
from twinledger.core.twins.series.totals import TOTALS, sample_bytes
from twinledger.core.twins.tree_proof import verify_no_leaf

READINGS_MAX: Final = 100_000

Reading = tuple[int, Any]
"""A time and a value."""


class Recording(NamedTuple):
    """An update that recorded public samples. Its authors are empty unless they are proven."""

    height: int
    authors: tuple[str, ...]


@dataclass(slots=True)
class Readings:
    """All samples of a series in a period, unless it has `gaps`.

    Attributes:
        from_us: The start of the file's period, or later if the time until then has other readers.
        to_us: The end of the file's period, or earlier if the time after has other readers.
        current: The samples as they are after all corrections.
        corrections: The public corrections by hour and revision, then the private ones.
        hours: The totals of each hour with public samples.
        recordings: The recordings that the file proves, by the twin's version.
        other_versions: The versions that a receipt shows to have recorded no sample of the series.
        private: The private part.
        gaps: The gaps of the private part. The file lists the public samples by themselves.
        withheld: The gaps that are periods of other readers.
        other_days: How many days of other readers have their record in the file.
    """

    from_us: int
    to_us: int
    current: list[Reading] = field(default_factory=list)
    corrections: list[Correction] = field(default_factory=list)
    hours: list[Totals] = field(default_factory=list)
    recordings: dict[int, Recording] = field(default_factory=dict)
    other_versions: set[int] = field(default_factory=set)
    private: ProvenSeries | None = None
    gaps: list[Gap] = field(default_factory=list)
    withheld: tuple[Gap, ...] = ()
    other_days: int = 0

    @property
    def is_only_withheld(self) -> bool:
        """Whether every gap only says that its period has other readers."""
        return all(gap.kind is GapKind.PRIVATE for gap in self.gaps)

    @property
    def holes(self) -> list[Gap]:
        """The gaps in which readings may be missing. The others only put readings in doubt."""
        return [gap for gap in self.gaps if gap.kind not in (GapKind.REFUSED, GapKind.DISPUTED)]

    def as_recorded(self) -> list[Reading]:
        """Returns the samples before all corrections, in no particular order."""
        alike = defaultdict[bytes, list[Reading]](list)
        for sample in self.current:
            alike[sample_bytes(*sample)].append(sample)
        for change in reversed(
            [
                sample_change
                for correction in self.corrections
                for sample_change in correction.changes
            ]
        ):
            if not change.withdrawn:
                del alike[sample_bytes(change.time_us, change.new)][-1:]
            alike[sample_bytes(change.time_us, change.old)].append((change.time_us, change.old))
        return [sample for same in alike.values() for sample in same]

    def height_before(self, from_us: int, to_us: int) -> int | None:
        """Returns a block before which the hours of a period had no sample, if it is proven."""
        hours = [
            totals for totals in self.hours if totals.from_us < to_us and from_us < totals.to_us
        ]
        if hours:
            first = self.recordings.get(min(totals.first_version for totals in hours))
            return first.height if first else None
        bindings = self.private.record.bindings if self.private else ()
        own = [
            binding.begun
            for binding in bindings
            if binding.from_us < to_us and from_us <= binding.to_us
        ]
        return min(own, default=None)


def encode_readings(readings: Sequence[Reading]) -> bytes:
    """Returns the field `readings`. As in a digest, an int stands as the double that equals it."""
    pairs = (
        (us, double_if_equal(value) if type(value) is int else value) for us, value in readings
    )
    return encode([item for pair in pairs for item in pair])


def check_readings(claim: ExcursionClaim, records: Records, head: Checkpoint) -> Readings:
    """Returns the readings, or raises PROOF_STATE or PROOF_INCLUSION."""
    with errors_as(Code.PROOF_STATE):
        current = _decoded(claim)
        if not claim.series:
            require(not (current or claim.private or claim.public), "it has readings of no series")
            return Readings(claim.from_us, claim.to_us)
        totals = _totals(claim, records)
        try:
            check_samples(totals, [us for us, _ in current], [value for _, value in current])
        except LedgerError:
            raise LedgerError(
                Code.PROOF_STATE, "its readings are not those of the ledger"
            ) from None
        hours = [period for period in totals.periods if period.count or period.corrections]
        recordings = dict(_recordings(records, SERIES + claim.series))
    readings = Readings(
        claim.from_us, claim.to_us, current, [*totals.corrections], hours, recordings
    )
    readings.other_versions = {event.event.version for event in records.events} - {*recordings}
    if private := _private(claim, records, head):
        readings.private = private
        readings.current += [(sample.time_us, sample.value) for sample in private.samples]
        readings.corrections += private.corrections
        with errors_as(Code.PROOF_STATE):
            _add_gaps(readings, private, claim, records)
    return readings


def _add_gaps(
    readings: Readings, private: ProvenSeries, claim: ExcursionClaim, records: Records
) -> None:
    recorded = private.record.bindings
    numbers = claim.private[0].withheld
    withheld = [binding for number, binding in enumerate(narrowed(recorded)) if number in numbers]
    whole = (claim.from_us, claim.to_us)
    values = records.last.values
    either = [*withheld, *(recorded[number] for number in numbers)]
    keys = {key for binding in either for key in overhang_keys(binding, whole)}
    days = {key: values.pop(key) for key in keys if key in values}
    readings.from_us, readings.to_us = shown = shown_period(
        withheld, whole, [us for us, _ in readings.current]
    )
    faults = [gap for gap in private.gaps if gap.kind not in (GapKind.PUBLIC, GapKind.PRIVATE)]
    readings.gaps = sorted(
        [*faults, *withheld_gaps(withheld, shown, days)], key=lambda at: at.from_us
    )
    readings.withheld, readings.other_days = own_gaps(withheld, shown), len(days)


def _decoded(claim: ExcursionClaim) -> list[Reading]:
    flat: Any = decode(claim.readings)
    require(type(flat) is list and len(flat) % 2 == 0, "its readings are no times and values")
    readings = [*zip(flat[::2], flat[1::2], strict=True)]
    is_within = all(type(us) is int and claim.from_us <= us < claim.to_us for us, _ in readings)
    require(is_within, "a reading is not of its period")
    require(len(readings) <= READINGS_MAX, f"it has over {READINGS_MAX:,} readings")
    ordered = sorted(readings, key=lambda sample: sample[0] // HOUR_US)
    require(encode_readings(ordered) == claim.readings, "its readings have another form")
    return readings


def _totals(claim: ExcursionClaim, records: Records) -> ProvenTotals:
    state = claim.states[-1]
    own = tuple(
        [
            value_proof
            for value_proof in state.values
            if value_proof.key.startswith((TOTALS, CORRECTIONS))
        ]
    )
    for proof in own:
        records.last.take(proof.key)
    totals = totals_in(StateClaim(state.block, own))
    if totals is None:
        raise LedgerError(Code.PROOF_STATE, "it lacks the totals of its period")
    period = totals.periods[0].from_us, totals.periods[-1].to_us
    is_own = (*totals[:2], *period) == (claim.id, claim.series, claim.from_us, claim.to_us)
    require(is_own, "its totals are not those of its series and period")
    require(not totals.not_detailed, "it lacks a correction of its period")
    is_hourly = all(
        period.to_us - period.from_us == HOUR_US for period in totals.periods if period.corrections
    )
    require(is_hourly, "it lacks the totals of a corrected hour")
    return totals


def _recordings(records: Records, key: str) -> Iterator[tuple[int, Recording]]:
    """A series' record names the transaction that wrote it last, and a receipt has its versions."""
    for header, transaction_id, event, _ in records.events:
        state = records.at(header.height)
        if event.kind is EventKind.SAMPLES_RECORDED:
            authors: tuple[str, ...] = ()
            if state and key in state.leaves and not event.effect:
                origin = Origin.read(state.leaves[key]["origin"])
                if origin.height < header.height:  # it recorded another series
                    continue
                authors = origin.authors if origin.transaction_id == transaction_id else ()
            yield event.version, Recording(header.height, authors)


def _private(claim: ExcursionClaim, records: Records, head: Checkpoint) -> ProvenSeries | None:
    """Without a private part, the file must prove that the series has none."""
    last = records.last
    require(len(claim.private) + bool(claim.public) <= 1, "it has its series twice")
    if not claim.private:
        with errors_as(Code.PROOF_STATE):
            if claim.public:
                key = private_leaf_key(claim.series).encode()
                verify_no_leaf(last.twin.property_root, key, StateProof.decode(claim.public))
            else:
                require(last.take(private_twin_key(claim.id)) is None, "it lacks private readings")
        return None
    proven = read_series(claim.private[0], head)
    shown = (
        proven.twin_id,
        proven.record.name,
        proven.totals.from_us,
        proven.totals.to_us,
        proven.detail,
    )
    wanted = (claim.id, claim.series, claim.from_us, claim.to_us, "samples")
    is_own = shown == wanted and proven.header.height == last.header.height
    require(is_own, "its private readings are not those of its series and period")
    return proven
