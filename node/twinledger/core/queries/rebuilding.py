"""Rebuilds one twin from its updates, for a reader who has the history but not the state.

Each update goes through the `apply` that the ledger executed, on a state that holds only this twin,
so no effect is defined twice. `Context.rebuilding` leaves out the checks that need the rest of the
ledger. An operation that reads the rest anyway is refused, so the result is never silently wrong.

A correction needs samples that have passed. So a history with corrections takes a second pass,
which keeps the samples of the corrected times.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import Overlay
from twinledger.core.ledger.untrusted import quoted
from twinledger.core.twins import tallies
from twinledger.core.twins.change import encoded_origin
from twinledger.core.twins.content.records import CONTENT_VERSIONS
from twinledger.core.twins.models import model_of
from twinledger.core.twins.models.records import COMPILED_MODELS
from twinledger.core.twins.operations.corrections import CorrectSamples
from twinledger.core.twins.operations.kind import TwinOperationKind
from twinledger.core.twins.operations.parsed import ParsedOperation
from twinledger.core.twins.operations.registry import read_operation
from twinledger.core.twins.operations.telemetry import Record
from twinledger.core.twins.reading import find_twin, load_twin
from twinledger.core.twins.records import Origin, SeriesSpan, TwinRecord
from twinledger.core.twins.rules.deciding import transaction_budget
from twinledger.core.twins.series.corrections import Corrector, SampleChange
from twinledger.core.twins.series.recounts import stored_value
from twinledger.core.twins.series.totals import TOTALS
from twinledger.core.twins.state_keys import series_key, twin_key
from twinledger.core.twins.state_kinds import (
    COMMAND,
    Readers,
    kind_of,
    leaf_position,
    record_origin,
    twin_leaves,
)
from twinledger.core.twins.tree import TwinLeaf
from twinledger.v1.operation_pb2 import Operation

_LENIENT: Final = Consortium("", (), WIDEST_LIMITS)
_OF_ONE_TWIN: Final = (Readers.TWIN_READERS, Readers.TWIN_ADMINISTRATORS, Readers.PATH_READERS)
_GROWING: Final = (TOTALS, CONTENT_VERSIONS)
"""The records that are no part of a twin, and become more without a bound."""
_OWN_FIELDS: Final = ("model", "owner", "retired", "successor_id")
"""The fields of a twin's record that an update may change."""


CorrectedTimes: TypeAlias = Mapping[str, set[int]]
"""The times of the samples that get corrected, by series."""


class Update(NamedTuple):
    """A committed operation on the twin, the version it made, its origin, and any effect's id."""

    version: int
    operation: Operation
    operation_index: int
    origin: Origin
    effect_id: bytes = b""


class Rebuilt(NamedTuple):
    """A twin's record and its leaves in order of key. Salts and the tree's root are not rebuilt."""

    record: TwinRecord
    leaves: list[TwinLeaf]


class ModelNeededError(Exception):
    """An update had no effect, because `models` lacks the record at `key`."""

    def __init__(self, key: bytes) -> None:
        super().__init__(key)
        self.key = key


class SecondPassNeededError(Exception):
    """The updates held corrections. Add them again to a new fold that is given `corrected`."""

    def __init__(self, corrected: CorrectedTimes) -> None:
        super().__init__()
        self.corrected = corrected


class _CorrectedSeries:
    """Follows a series through its corrections, without its totals.

    It keeps the samples of the times that get corrected, and only the span of all other samples.
    """

    def __init__(self, times_us: Collection[int]) -> None:
        self._times_us = times_us
        self._kept: dict[int, list[Any]] = {}
        self._kept_count = 0
        self._others: SeriesSpan | None = None

    def add(self, times_us: Sequence[int], values: Sequence[Any]) -> None:
        """Adds a batch of samples as it was recorded."""
        others = []
        for time_us, value in zip(times_us, values, strict=True):
            if time_us in self._times_us:
                self._kept.setdefault(time_us, []).append(value)
                self._kept_count += 1
            else:
                others.append((time_us, value))
        if others:
            self._others = SeriesSpan.after(self._others, [at for at, _ in others], others[-1][1])

    def correct(self, changes: Sequence[SampleChange]) -> SeriesSpan | None:
        """Applies a correction, and returns the series with its last value as it was signed."""
        corrector = Corrector(changes)
        for time_us in {change.time_us for change in changes}:
            before = self._kept.pop(time_us, [])
            _, after = corrector.apply([time_us] * len(before), before)
            self._kept_count -= len(before) - len(after)
            if after:
                self._kept[time_us] = after
        others = self._others
        if not self._kept:
            return others
        first_us = min(self._kept)
        last_us = max(self._kept)
        kept = SeriesSpan(self._kept_count, first_us, last_us, encode(self._kept[last_us][-1]))
        if others is None:
            return kept
        latest = kept if last_us > others.latest_us else others
        return latest._replace(
            samples=kept.samples + others.samples, earliest_us=min(first_us, others.earliest_us)
        )


class ByBlockTime:
    """A twin after the updates that were added so far. It is also the state that they run on.

    Attributes:
        models: The state's records of the models that were needed. They never change, so those of
            today will do.
    """

    def __init__(self, twin_id: TwinId, corrected: CorrectedTimes | None = None) -> None:
        self._expected = corrected or {}
        self._series = {
            name: _CorrectedSeries(times_us) for name, times_us in self._expected.items()
        }
        self._corrected: dict[str, set[int]] = {}
        self.models: dict[bytes, bytes | None] = {}
        self._twin_id = twin_id
        self._records: dict[bytes, bytes] = {}
        self._tallies: dict[bytes, int] = {}

    def add(self, update: Update) -> None:
        """Applies the twin's next update. Updates about hidden parts may be left out.

        Raises:
            ModelNeededError: add the model and repeat the call.
            LedgerError: the operation's own error, if it does not follow from the earlier ones.
        """
        self.apply(read_operation(update.operation, WIDEST_LIMITS), update)

    def apply(self, operation: ParsedOperation, update: Update) -> dict[bytes, bytes | None]:
        """Does as `add` with a parsed operation, and returns the leaves' records that changed."""
        draft = Overlay(self)
        twin = find_twin(self, self._twin_id)
        if twin is not None and twin.version != update.version - 1:
            draft.put(twin_key(self._twin_id), replace(twin, version=update.version - 1).encode())
        operation.kind.apply(draft, operation.value, _context(update))
        if isinstance(operation.value, CorrectSamples):
            self._correct(draft, operation.value, update)
        elif self._series and isinstance(operation.value, Record):
            for batch in operation.value.batches:
                if series := self._series.get(batch.series):
                    series.add(batch.times_us, batch.values)
        changes = {key: raw for key, raw in draft.changes.items() if not key.startswith(_GROWING)}
        _merge(self._records, changes)
        _merge(self._tallies, draft.tallies)
        return {key: raw for key, raw in changes.items() if leaf_position(key, Code.INTERNAL)}

    def _correct(self, draft: Overlay, correction: CorrectSamples, update: Update) -> None:
        """Gives a series the span that execution takes from the recounts."""
        name = correction.hour.series
        times_us = {change.time_us for change in correction.changes}
        key = series_key(self._twin_id, name)
        if (raw := draft.get(key)) is None or not times_us:
            return
        self._corrected.setdefault(name, set()).update(times_us)
        if name not in self._series:
            return
        model = model_of(draft, load_twin(draft, self._twin_id))
        before = SeriesSpan.decode(raw)
        if (after := self._series[name].correct(correction.changes)) is None:
            draft.delete(key)
            tallies.remove_series(draft, key)
            return
        is_last = before.latest_us in times_us
        value = stored_value(after.value, before, name, model) if is_last else before.value
        origin = encoded_origin(_context(update), correction.observed_at_us)
        draft.put(key, after._replace(value=value).encode(origin, bytes(16)))

    def check_corrections(self) -> None:
        """Raises SecondPassNeededError if it has met a correction that it did not expect."""
        for name, times_us in self._corrected.items():
            if not times_us <= self._expected.get(name, set()):
                raise SecondPassNeededError(self._corrected)

    def twin(self) -> Rebuilt | None:
        """Returns the twin, or None before its creation. Raises as `check_corrections`."""
        self.check_corrections()
        record = find_twin(self, self._twin_id)
        return None if record is None else _rebuilt(record, self._records)

    def get(self, key: bytes) -> bytes | None:
        """Returns a record of the twin or of a model, or raises INTERNAL for any other key."""
        if key.startswith(COMPILED_MODELS):
            if key not in self.models:
                raise ModelNeededError(key)
            return self.models[key]
        kind = kind_of(key, Code.INTERNAL)
        twin_id = key[len(kind.prefix) :].partition(b"/")[0]
        if kind.readers not in _OF_ONE_TWIN or twin_id != self._twin_id.encode():
            raise LedgerError(Code.INTERNAL, f"a replayed operation reads {quoted(key)}")
        return self._records.get(key)

    def tally(self, key: bytes) -> int:
        """Returns a count, as far as this twin's updates contributed to it."""
        return self._tallies.get(key, 0)


class ByDeviceTime:
    """A twin at a time of its devices, according to the updates that were added so far.

    Each part has the value that the ledger stored for the update with the latest time that is not
    after `time_us`; of updates with equal times, the later in the ledger counts. An update's time
    is its `observed_at`, or else its block's. Samples count by their own times, with all their
    corrections. Model and owner begin as the twin was created.
    """

    def __init__(
        self, twin_id: TwinId, time_us: int, corrected: CorrectedTimes | None = None
    ) -> None:
        self._twin_id = twin_id
        self._time_us = time_us
        self._ledger = ByBlockTime(twin_id, corrected)
        self.models = self._ledger.models
        self._exists = False
        self._records: dict[bytes, bytes] = {}
        self._fields: dict[str, Any] = {}
        self._written_us: dict[bytes | str, int] = {}
        """The time of each field and record, also of a deleted one: a late report may be older."""

    def add(self, update: Update) -> None:
        """Applies the twin's next update, as `ByBlockTime.add` does."""
        operation = read_operation(update.operation, WIDEST_LIMITS)
        kind = operation.kind
        if isinstance(kind, TwinOperationKind) and kind.until is not None:
            earlier = ParsedOperation(kind, kind.until(operation.value, self._time_us))
            _merge(self._records, self._ledger.apply(earlier, update))
            return
        if isinstance(correction := operation.value, CorrectSamples):
            due = tuple(change for change in correction.changes if change.time_us <= self._time_us)
            written = self._ledger.apply(
                ParsedOperation(kind, replace(correction, changes=due)), update
            )
            _merge(self._records, written if due else {})
            return
        before = find_twin(self._ledger, self._twin_id)
        changes = self._ledger.apply(operation, update)
        after = load_twin(self._ledger, self._twin_id)
        if before is None:
            self._fields = {name: getattr(after, name) for name in _OWN_FIELDS}
        time_us = update.origin.effective_time_us
        if time_us > self._time_us:
            return
        self._exists = True
        for key, raw in changes.items():
            # A migration converts a value without observing it anew: the origin stays.
            written_us = time_us if raw is None else record_origin(key, raw).effective_time_us
            if self._wins(key, written_us):
                _merge(self._records, {key: raw})
                if raw is None and key.startswith(COMMAND.prefix):  # its number never recurs
                    del self._written_us[key]
        for name in _OWN_FIELDS:
            content = getattr(after, name)
            if content != getattr(before or after, name) and self._wins(name, time_us):
                self._fields[name] = content

    def twin(self) -> Rebuilt | None:
        """Returns the twin, or None if every update is later. Its version is the newest added."""
        self._ledger.check_corrections()
        if not (self._exists or self._records):
            return None
        record = replace(load_twin(self._ledger, self._twin_id), **self._fields)
        return _rebuilt(record, self._records)

    def _wins(self, part: bytes | str, time_us: int) -> bool:
        """Returns whether a write is the latest of its part that counts, and if so notes it."""
        counts = self._written_us.get(part, time_us) <= time_us <= self._time_us
        if counts:
            self._written_us[part] = time_us
        return counts


def _context(update: Update) -> Context:
    origin = update.origin
    return Context(
        chain_id=b"",
        agreed=_LENIENT,
        height=origin.height,
        time_us=origin.block_time_us,
        transaction_id=origin.transaction_id,
        salt=bytes(16),
        authors=tuple([IdentityRecord(name, b"", Role.DEVICE) for name in origin.authors]),
        transaction_index=origin.index,
        operation_index=update.operation_index,
        budget=transaction_budget(WIDEST_LIMITS),
        rebuilding=True,
        effect_id=update.effect_id,
    )


def _merge(entries: dict[bytes, Any], changes: Mapping[bytes, Any]) -> None:
    """Stores changes. Deleted records and counts of 0 take no memory."""
    for key, value in changes.items():
        if value:
            entries[key] = value
        else:
            entries.pop(key, None)


def _rebuilt(record: TwinRecord, records: Mapping[bytes, bytes]) -> Rebuilt:
    def scan(prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        return ((key, raw) for key, raw in records.items() if key.startswith(prefix))

    return Rebuilt(record, sorted(twin_leaves(scan, record.twin_id).values()))
