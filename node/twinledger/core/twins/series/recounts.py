"""Recounts: an hour's samples, presented again so that its totals can be computed anew.

The state has only a digest of an hour's samples. A recount chains the presented samples as they are
and, beside that, as they will be. If the first chain ends in the hour's digest, the presenter has
changed, added and left out nothing. A dense hour is presented in parts, so the progress is a record
of the state. Each identity has its own, and so nobody can spoil another's.

Under protocol 3 a recount also keeps an *outline*: the samples at and next to the changed times,
and those at the hour's ends. Rules find the neighbours of a correction there.
"""

from __future__ import annotations

from bisect import bisect, bisect_left
from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, MapForm, encode
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.state import decode_leaf, split_leaf
from twinledger.core.twins.models import CompiledModel
from twinledger.core.twins.numbers import double_if_equal
from twinledger.core.twins.records import SeriesSpan
from twinledger.core.twins.series.corrections import (
    Corrector,
    SampleChange,
    encode_changes,
    hour_record_key,
)
from twinledger.core.twins.series.totals import PeriodRecord, TotalsKey, chain_samples

RECOUNTS: Final[bytes] = b"recount/"
_OUTLINE_BYTES_MAX: Final = 65_536
_TOO_LONG: Final = encode(None)

Sample: TypeAlias = tuple[int, bytes]
"""A time, and a value as it was signed, encoded."""

_FORM: Final = MapForm(
    changes=bytes,
    digest=bytes,
    earliest_us=int,
    latest_us=int,
    pending=bytes,
    presented=int,
    salt=bytes,
    totals=bytes,
    value=bytes,
)
_NO_SAMPLES: Final = PeriodRecord(b"", 0, 0, None, None, 0.0, 0, 0, domains.ZERO_HASH)


class Recount(NamedTuple):
    """The samples of an hour that were presented so far.

    Attributes:
        changes: The hash of the changes that it applies.
        presented: The number of presented samples.
        digest: Their digest.
        pending: One byte for each change: 1 while it has not found its sample, else 0.
        totals: Their totals and digest after the changes, without versions.
        span: Their times and last value after the changes; None if there is no sample.
    """

    changes: bytes
    presented: int
    digest: bytes
    pending: bytes
    totals: PeriodRecord
    span: SeriesSpan | None

    @classmethod
    def begin(cls, changes: Sequence[SampleChange], protocol: int) -> Recount:
        """Returns a recount without samples."""
        outline = encode([]) if Feature.CORRECTION_OUTLINES.is_in(protocol) else b""
        totals = _NO_SAMPLES._replace(salt=outline)
        return cls(changes_hash(changes), 0, domains.ZERO_HASH, b"\1" * len(changes), totals, None)

    @property
    def outline(self) -> bytes:
        """The encoded outline; empty if it has none.

        It lies in the unused salt of the totals, so that programs of protocol 2 read the record.
        """
        return b"" if self.totals.salt == _TOO_LONG else self.totals.salt

    @property
    def is_outlined(self) -> bool:
        """Whether it began with an outline. If so, a new recount would have no better one."""
        return len(self.totals.salt) > 0

    def outlined_samples(self) -> list[Sample]:
        """Returns the samples of its outline, in the order of time."""
        items: Any = decode_leaf(self.outline) if self.outline else []
        return [*zip(items[::2], items[1::2], strict=True)]

    def continued(
        self, changes: Sequence[SampleChange], runs: Iterable[tuple[list[int], list[Any]]]
    ) -> Recount:
        """Returns the recount after more runs of times and values. No time of a run steps back."""
        corrector = Corrector(changes, [at for at, waits in enumerate(self.pending) if waits])
        presented = self.presented
        digest = self.digest
        totals = self.totals
        span = self.span
        samples: list[tuple[int, Any]] = [
            (time_us, decode_leaf(raw)) for time_us, raw in self.outlined_samples()
        ]
        for run in runs:
            presented = presented + len(run[0])
            digest = chain_samples(digest, *run)
            times_us, values = corrector.apply(*run)
            if times_us:
                totals = _with_samples(totals, times_us, values)
                span = SeriesSpan.after(span, times_us, values[-1])
                samples += zip(times_us, values, strict=True)
        if self.outline:
            totals = totals._replace(salt=_encode_outline(samples, changes))
        pending = bytearray(len(changes))
        for position in corrector.pending:
            pending[position] = 1
        return Recount(self.changes, presented, digest, bytes(pending), totals, span)

    def covers(self, hour: PeriodRecord) -> bool:
        """Returns whether exactly the samples that an hour has now were presented."""
        return (self.presented, self.digest) == (hour.samples, hour.digest)

    def encode(self, salt: bytes) -> bytes:
        """Returns the canonical leaf."""
        _, earliest_us, latest_us, value = self.span or (0, 0, 0, encode(None))
        return _FORM.encode(
            *(self.changes, self.digest, earliest_us, latest_us, self.pending, self.presented),
            *(salt, self.totals.encode(), value),
        )

    @classmethod
    def decode(cls, raw: bytes) -> Recount:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        changes, digest, earliest_us, latest_us, pending, presented, _, encoded, value = split_leaf(
            _FORM, raw
        )
        totals = PeriodRecord.decode(encoded)
        span = SeriesSpan(totals.samples, earliest_us, latest_us, value) if totals.samples else None
        return cls(changes, presented, digest, pending, totals, span)


def _with_samples(totals: PeriodRecord, times_us: list[int], values: list[Any]) -> PeriodRecord:
    digest = chain_samples(totals.digest, times_us, values)
    totals = totals._replace(samples=totals.samples + len(values), digest=digest)
    numbers = [value for value in values if type(value) is float or type(value) is int]
    return totals.with_numbers(numbers) if numbers else totals


def _encode_outline(samples: list[tuple[int, Any]], changes: Sequence[SampleChange]) -> bytes:
    """Returns the outline of `samples`, which keep the order of recording within one time."""
    samples = sorted(samples, key=lambda sample: sample[0])
    times_us = [time_us for time_us, _ in samples]
    count = len(samples)
    kept = {0, count - 2, count - 1}
    for time_us in {change.time_us for change in changes}:
        kept.update(range(bisect_left(times_us, time_us) - 1, bisect(times_us, time_us) + 1))
    pairs = [samples[at] for at in sorted(kept) if 0 <= at < count]
    raw = encode([item for time_us, value in pairs for item in (time_us, encode(value))])
    return raw if len(raw) <= _OUTLINE_BYTES_MAX else _TOO_LONG


def stored_value(
    signed: bytes, span: SeriesSpan, series: str, model: CompiledModel | None
) -> bytes:
    """Returns what a series stores if a correction makes a sample its last; both are encoded."""
    value = in_type_of_series(decode_leaf(signed), span)
    with suppress_codes(Code.MODEL_VIOLATION):  # it may be older than the twin's model
        value = value if model is None else model.series_type(series).conform(value)
    return encode(value)


def in_type_of_series(value: Any, span: SeriesSpan) -> Any:
    """Returns a number in the type of the series' last value, if one of that type equals it.

    A digest does not tell 5 from 5.0, so the presenter could otherwise choose the type.
    """
    if span.ends_in_double:
        return double_if_equal(value) if type(value) is int else value
    is_whole = type(value) is float and value.is_integer() and INT_MIN <= value <= INT_MAX
    return int(value) if is_whole else value


def changes_hash(changes: Iterable[SampleChange]) -> bytes:
    """Returns the hash that ties a recount to its correction."""
    return domains.domain_hash(domains.SAMPLE_CHANGES, encode_changes(changes))


def recount_key(hour: TotalsKey, identity: str) -> bytes:
    """Returns the state key of an identity's recount of an hour."""
    return hour_record_key(RECOUNTS, hour, identity)
