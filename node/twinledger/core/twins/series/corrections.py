"""Corrections: the changes of samples, their effect on a run of samples, and their records.

A correction's record stays in the state for ever, so the old values, the reason and the authors can
be proven after the blocks are pruned. An hour's totals count its records (`revisions`), which are
numbered from 1, so a reader knows that none is missing.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Sequence
from typing import Any, Final

from twinledger.core.ledger.canonical import CanonicalValue, MapForm, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import split_leaf
from twinledger.core.twins.records import Origin
from twinledger.core.twins.series.totals import TotalsKey, sample_bytes
from twinledger.core.twins.state_keys import series_leaf_key

CORRECTIONS: Final[bytes] = b"correction/"

_FORM: Final = MapForm(changes=list, origin=dict, reason=str, salt=bytes, version=int)


@frozen
class SampleChange:
    """The change of one sample.

    Attributes:
        time_us: The sample's time, microseconds since 1970.
        old: Its value before the change.
        new: Its value afterwards; None if it was withdrawn.
        withdrawn: Whether it no longer counts.
    """

    time_us: int
    old: CanonicalValue
    new: CanonicalValue = None
    withdrawn: bool = False

    def to_json(self) -> object:
        """Returns its JSON form, in which the values keep their types."""
        return record_to_json(self, old=value_to_json(self.old), new=value_to_json(self.new))


@frozen
class Correction:
    """The changes that one operation made to the samples of one hour.

    Attributes:
        changes: The changes, as they were signed.
        reason: Why they were made.
        version: The version that they gave the twin.
        origin: Who made them, and when.
    """

    changes: tuple[SampleChange, ...]
    reason: str
    version: int
    origin: Origin

    @classmethod
    def decode(cls, raw: bytes) -> Correction:
        """Reads the record in the state, or raises DATA_DAMAGED."""
        changes, origin, reason, _, version = split_leaf(_FORM, raw)
        return cls(tuple(map(_read_change, changes)), reason, version, Origin.read(origin))


def _read_change(item: CanonicalValue) -> SampleChange:
    match item:
        case [int(time_us), old] if type(time_us) is int:
            return SampleChange(time_us, old, withdrawn=True)
        case [int(time_us), old, new] if type(time_us) is int:
            return SampleChange(time_us, old, new)
    raise LedgerError(Code.DATA_DAMAGED, "the record of a correction")


def encode_changes(changes: Iterable[SampleChange]) -> bytes:
    """Returns changes as the canonical list that records hold and recounts hash."""
    return encode(
        [
            [change.time_us, change.old]
            if change.withdrawn
            else [change.time_us, change.old, change.new]
            for change in changes
        ]
    )


def encode_correction(
    changes: Iterable[SampleChange], reason: str, version: int, origin: bytes, salt: bytes
) -> bytes:
    """Returns the record of a correction. `origin` is encoded."""
    return _FORM.join(encode_changes(changes), origin, *map(encode, (reason, salt, version)))


def hour_record_key(prefix: bytes, hour: TotalsKey, suffix: object) -> bytes:
    """Returns the key ``PREFIX/ID/SERIES/HOUR/#SUFFIX`` of a correction or a recount."""
    return prefix + f"{hour.twin_id}/{hour.series}/{hour.period.name}/#{suffix}".encode()


def correction_key(hour: TotalsKey, revision: int) -> bytes:
    """Returns the state key of an hour's correction with a number from 1."""
    return hour_record_key(CORRECTIONS, hour, revision)


def split_hour_record_key(text: str) -> tuple[TotalsKey, str]:
    """Returns the hour and the suffix of such a key without its prefix; raises a LedgerError."""
    hour, _, suffix = text.partition("/#")
    return TotalsKey.parse(hour), suffix


def series_of_hour_record(text: str) -> tuple[TwinId, str]:
    """Returns the twin and the path whose readers may read such a record."""
    hour, _ = split_hour_record_key(text)
    return hour.twin_id, series_leaf_key(hour.series)


class Corrector:
    """Applies one correction to an hour's samples, which pass in the order of recording.

    Each change takes the first sample with its time and old value that no earlier change took. As
    in a digest, 5 and 5.0 are the same value. Samples that were recorded after the correction may
    pass too: every change has found its sample before they come.
    """

    def __init__(
        self, changes: Sequence[SampleChange], pending: Iterable[int] | None = None
    ) -> None:
        """Starts with the changes and the positions of those that still wait; by default all do."""
        self._changes = changes
        self._waiting = defaultdict[int, dict[bytes, deque[int]]](dict)
        for position in range(len(changes)) if pending is None else pending:
            change = changes[position]
            alike = self._waiting[change.time_us]
            alike.setdefault(sample_bytes(change.time_us, change.old), deque()).append(position)

    @property
    def pending(self) -> list[int]:
        """The positions of the changes that have not found their sample, ascending."""
        return sorted(
            at
            for alike in self._waiting.values()
            for positions in alike.values()
            for at in positions
        )

    def apply(self, times_us: list[int], values: list[Any]) -> tuple[list[int], list[Any]]:
        """Returns the next samples as they are after the correction; the lists are not changed."""
        if self._waiting.keys().isdisjoint(times_us):
            return times_us, values
        kept_us: list[int] = []
        kept: list[Any] = []
        for time_us, value in zip(times_us, values, strict=True):
            change = self._take(time_us, value) if time_us in self._waiting else None
            if change is None or not change.withdrawn:
                kept_us.append(time_us)
                kept.append(value if change is None else change.new)
        return kept_us, kept

    def _take(self, time_us: int, value: CanonicalValue) -> SampleChange | None:
        positions = self._waiting[time_us].get(sample_bytes(time_us, value))
        return self._changes[positions.popleft()] if positions else None
