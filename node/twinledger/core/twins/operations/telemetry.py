"""The operation `record`, which adds samples to series of a twin and to their totals.

No refusal depends on earlier samples. So no sample can block later ones, and an identity that may
only write learns nothing about them. The exception is a rule that `protects readings`.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from dataclasses import dataclass, replace
from typing import Any, Final

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US, Limits
from twinledger.core.ledger.names import PropertyPath, TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft
from twinledger.core.ledger.values import from_wire
from twinledger.core.ledger.wire import optional
from twinledger.core.twins import numbers, state_keys, tallies
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.change import Detail, chained_salt, encoded_origin, store_update
from twinledger.core.twins.models import CompiledModel, model_of
from twinledger.core.twins.operations.guard import Guard, rules_work
from twinledger.core.twins.operations.kind import TwinOperationKind, Viewer
from twinledger.core.twins.private.defaults import first_private
from twinledger.core.twins.reading import load_active_twin
from twinledger.core.twins.records import (
    SAMPLE_BYTES_MAX,
    SAMPLE_LEAD_US_MAX,
    SAMPLE_MAGNITUDE_MAX,
    SeriesSpan,
    TwinRecord,
)
from twinledger.core.twins.rules.protection import has_contracts, protection_of, require_consent
from twinledger.core.twins.series import adding
from twinledger.core.twins.series.totals import (
    CALENDAR_END_US,
    TOTALS,
    hour_text,
    periods_of_hour,
)
from twinledger.core.twins.state_kinds import SERIES
from twinledger.core.twins.tree import leaf_salt
from twinledger.v1 import telemetry_pb2

_RECORDED: Final = EventKind.SAMPLES_RECORDED
_BATCH_WORK: Final = 500
"""The cost of a batch's four leaves, with their trees."""
_SAMPLE_WORK: Final[dict[type, int]] = {float: 2, int: 6}
"""The cost of a number. An int may have to be looked up in an enum of the largest model."""
_VALUE_WORK: Final = 8
"""The cost of any other value, beyond 1 for each of its bytes, which pays for such lookups."""
_DOUBLE_RANGE: Final[list[Any]] = [-SAMPLE_MAGNITUDE_MAX, SAMPLE_MAGNITUDE_MAX]


@dataclass(init=False, slots=True)
class Batch:
    """Samples of one series within one hour. The values are all ints, all doubles, or neither."""

    series: Final[PropertyPath]
    times_us: Final[list[int]]
    values: Final[list[Any]]
    samples_work: Final[int]

    def __init__(
        self, series: PropertyPath, times_us: list[int], values: list[Any], samples_work: int
    ) -> None:
        self.series = series
        self.times_us = times_us
        self.values = values
        self.samples_work = samples_work

    @property
    def numeric(self) -> bool:
        """Whether its values are numbers."""
        return adding.is_number(self.values[0])

    @property
    def rule_path(self) -> str:
        """Its series as access rules name it."""
        return state_keys.series_leaf_key(self.series)


@dataclass(init=False, slots=True)
class Record:
    """Adds batches to series of a twin, in order."""

    twin_id: Final[TwinId]
    expected_version: Final[int | None]
    observed_at_us: Final[int | None]
    batches: Final[tuple[Batch, ...]]

    def __init__(
        self,
        twin_id: TwinId,
        expected_version: int | None,
        observed_at_us: int | None,
        batches: tuple[Batch, ...],
    ) -> None:
        self.twin_id = twin_id
        self.expected_version = expected_version
        self.observed_at_us = observed_at_us
        self.batches = batches


def _read_record(message: telemetry_pb2.Record, limits: Limits) -> Record:
    twin_id = names.twin_id(message.twin_id)
    if not message.batches:
        raise LedgerError(Code.BAD_BATCH, "there is no batch")
    return Record(
        twin_id,
        optional(message, "expected_version"),
        optional(message, "observed_at_us"),
        tuple(
            [
                read_batch(batch, names.path(batch.series, limits.max_path_depth), limits)
                for batch in message.batches
            ]
        ),
    )


def read_batch(message: telemetry_pb2.Batch, series: PropertyPath, limits: Limits) -> Batch:
    """Makes the checks of a series' batch that need no state."""
    offer_interpreter_lock()
    times_us: list[int] = message.times_us[:]
    doubles = message.doubles
    ints = message.ints
    others = message.values
    lengths = [length for length in [len(doubles), len(ints), len(others)] if length]
    if lengths != [len(times_us)]:
        columns = " and ".join(map(str, lengths)) or "no"
        raise LedgerError(Code.BAD_BATCH, f"{series} has {len(times_us)} times, {columns} values")
    _check_times(series, times_us)
    if others:
        values = [from_wire(other, limits) for other in others]
        work = sum([_VALUE_WORK + _checked_size(series, value) for value in values])
        return Batch(series, times_us, values, work)
    column: list[Any] = ints[:] if ints else _checked_doubles(series, doubles[:])
    return Batch(series, times_us, column, len(column) * _SAMPLE_WORK[type(column[0])])


def _check_times(series: str, times_us: list[int]) -> None:
    for index in range(1, len(times_us)):
        if times_us[index] < times_us[index - 1]:
            detail = f"in {series}, times_us[{index}] is less than the time before it"
            raise LedgerError(Code.BAD_BATCH, detail)
    first_us = times_us[0]
    last_us = times_us[-1]
    if first_us < 0:
        raise LedgerError(Code.BAD_SAMPLE_TIME, f"{first_us} in {series} is before 1970")
    if last_us >= CALENDAR_END_US:
        raise LedgerError(Code.BAD_SAMPLE_TIME, f"{last_us} in {series} is after the year 9999")
    if first_us // HOUR_US != last_us // HOUR_US:
        detail = f"{series} runs from the hour {hour_text(first_us)} into {hour_text(last_us)}"
        raise LedgerError(Code.BAD_BATCH, detail)


def _checked_doubles(series: str, doubles: list[Any]) -> list[Any]:
    least, greatest = _DOUBLE_RANGE
    if all(least <= double <= greatest for double in doubles):
        return doubles
    finite = list(map(math.isfinite, doubles))
    if not all(finite):
        index = finite.index(False)
        raise LedgerError(Code.NOT_FINITE, f"in {series}, doubles[{index}] is {doubles[index]}")
    detail = f"{max(doubles, key=abs)} in {series} could overflow a sum"
    raise LedgerError(Code.SAMPLE_TOO_LARGE, detail)


def _checked_size(series: str, value: object) -> int:
    offer_interpreter_lock()
    if adding.is_number(value):
        raise LedgerError(Code.BAD_BATCH, f"in {series}, {value!r} is not in a column of numbers")
    return checked_sample_size(series, value)


def checked_sample_size(series: str, value: object) -> int:
    """Returns the canonical size of a sample's value, or raises SAMPLE_TOO_LARGE."""
    kind: object = type(value)
    if kind is float:
        _checked_doubles(series, [value])
    if (size := len(encode(value))) > SAMPLE_BYTES_MAX:
        raise LedgerError(Code.SAMPLE_TOO_LARGE, f"a value of {series} has {size:,} bytes")
    return size


def record(state: StateDraft, operation: Record, context: Context) -> Event:
    """Adds samples to series of a twin.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED, SIGN_OFF_MISSING,
            VERSION_MISMATCH, SERIES_IS_PRIVATE, BAD_SAMPLE_TIME, PARTY_MISSING, MODEL_VIOLATION
            or TOO_MANY_SERIES.
    """
    twin = load_active_twin(state, operation.twin_id)
    paths = [batch.rule_path for batch in operation.batches]
    guard = Guard.of(state, twin, context)
    private = ""
    if tallies.has_private(state) and not context.rebuilding:
        series: list[str] = [batch.series for batch in operation.batches]
        private = first_private(state, twin, series, context.budget)
    late = _late_paths(state, operation) if has_contracts(state) and not context.rebuilding else []
    protection = protection_of(state, twin, context, len(late)) if late else None
    guard.require(Permission.WRITE, paths, operation.expected_version)
    if protection is not None:
        for path in late:
            require_consent(state, protection.to_backfill(path, context.authors), context)
    if private:
        raise LedgerError(Code.SERIES_IS_PRIVATE, f"{private} of {twin.twin_id}")
    model = model_of(state, twin)
    origin = encoded_origin(context, operation.observed_at_us)
    for batch in operation.batches:
        offer_interpreter_lock()
        if batch.times_us[-1] > context.time_us + SAMPLE_LEAD_US_MAX:
            lead_s = (batch.times_us[-1] - context.time_us) // 1_000_000
            detail = f"a sample of {batch.series} is {lead_s:,} seconds ahead of the ledger's time"
            raise LedgerError(Code.BAD_SAMPLE_TIME, detail)
        key = state_keys.series_key(twin.twin_id, batch.series)
        span = _load_span(state, key, twin, context.limits)
        values = _unchecked(batch, span) if model is None else _conformed(batch, model, guard)
        at, path = context.operation_index, batch.rule_path
        salt = leaf_salt(context.salt, at, path.encode())
        state.put(key, SeriesSpan.after(span, batch.times_us, values[-1]).encode(origin, salt))
        _add_to_totals(state, twin, batch, values, context)
        if context.details is not None:
            added = Detail(at, _RECORDED, twin.twin_id, path, batch.times_us, values, span)
            context.details.append(added)
    return store_update(state, twin, context, _RECORDED)


def _late_paths(state: StateDraft, operation: Record) -> list[str]:
    """Returns the path of each batch that does not begin after its series' latest sample."""
    paths = []
    for batch in operation.batches:
        raw = state.get(state_keys.series_key(operation.twin_id, batch.series))
        if raw is not None and batch.times_us[0] <= SeriesSpan.decode(raw).latest_us:
            paths.append(batch.rule_path)
    return paths


def _load_span(
    state: StateDraft, key: bytes, twin: TwinRecord, limits: Limits
) -> SeriesSpan | None:
    """Returns what a series has so far. A new one is counted, and has None."""
    raw = state.get(key)
    if raw is not None:
        return SeriesSpan.decode(raw)
    if tallies.add_series(state, key) > limits.max_properties:
        detail = f"{twin.twin_id} may have {limits.max_properties:,}"
        raise LedgerError(Code.TOO_MANY_SERIES, detail)
    return None


def _conformed(batch: Batch, model: CompiledModel, guard: Guard) -> list[Any]:
    """Returns the values to store for a twin with a model, or raises MODEL_VIOLATION."""
    try:
        return list(map(model.series_type(batch.series).conform, batch.values))
    except LedgerError as error:
        raise guard.discreet(error, batch.rule_path) from None


def _unchecked(batch: Batch, span: SeriesSpan | None) -> list[Any]:
    """Returns the values to store without a model: ints that follow a double are doubles."""
    if span is not None and type(batch.values[0]) is int and span.ends_in_double:
        return [numbers.double_if_equal(value) for value in batch.values]
    return batch.values


def _add_to_totals(
    state: StateDraft, twin: TwinRecord, batch: Batch, values: list[Any], context: Context
) -> None:
    stem = TOTALS + f"{twin.twin_id}/{batch.series}/".encode()  # as in a TotalsKey
    month, day, hour = periods_of_hour(batch.times_us[0] // HOUR_US)
    for period in [month, day, hour]:
        key = stem + period.name.encode()
        raw = state.get(key)
        salt = chained_salt(context, key, raw)
        fields = adding.fields_after(raw, salt, twin.version + 1, len(values))
        if batch.numeric:
            adding.add_numbers(fields, values)
        if period is hour:  # over the values as signed, which is how a history shows them
            adding.add_to_digest(fields, batch.times_us, batch.values)
        state.put(key, adding.encode_fields(fields))


def _record_work(operation: Record, authors: int) -> int:
    work = 0
    for batch in operation.batches:
        offer_interpreter_lock()
        work += _BATCH_WORK + rules_work(batch.series, authors) + batch.samples_work
    return work


def _samples_until(operation: Record, time_us: int) -> Record:
    batches = [
        replace(batch, times_us=batch.times_us[:count], values=batch.values[:count])
        for batch in operation.batches
        if (count := bisect_right(batch.times_us, time_us))
    ]
    return replace(operation, batches=tuple(batches))


def _disclose_record(message: telemetry_pb2.Record, viewer: Viewer) -> telemetry_pb2.Record | None:
    twin_id = TwinId(message.twin_id)
    readable = [
        batch
        for batch in message.batches
        if viewer.reads_kind(SERIES, twin_id, state_keys.series_leaf_key(batch.series))
    ]
    if len(readable) == len(message.batches):
        return message
    if not readable:
        return None
    return telemetry_pb2.Record(
        twin_id=twin_id,
        expected_version=optional(message, "expected_version"),
        observed_at_us=optional(message, "observed_at_us"),
        batches=readable,
    )


KINDS: Final = (
    TwinOperationKind(
        message=telemetry_pb2.Record,
        read=_read_record,
        apply=record,
        work=110,
        extra_work=_record_work,
        disclose=_disclose_record,
        until=_samples_until,
    ),
)
