"""The operations that correct samples: `recount` presents an hour, `correct` changes its figures.

They are two so that a correction is small, whatever its hour holds: it fits an approval, and a
history shows it without the other samples. docs/design/twins.md has the reasons for the design.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import OperationKind, read_reason
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import HOUR_US, Limits
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateDraft
from twinledger.core.ledger.values import from_wire
from twinledger.core.ledger.wire import optional
from twinledger.core.twins import state_keys, tallies
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.change import Detail, chained_salt, encoded_origin, store_update
from twinledger.core.twins.models import CompiledModel, model_of
from twinledger.core.twins.operations.guard import Guard, rules_work
from twinledger.core.twins.operations.kind import TwinOperationKind, Viewer
from twinledger.core.twins.operations.telemetry import Batch, checked_sample_size, read_batch
from twinledger.core.twins.reading import load_active_twin
from twinledger.core.twins.records import SeriesSpan
from twinledger.core.twins.rules.protection import protection_of, require_consent
from twinledger.core.twins.series.corrections import SampleChange, correction_key, encode_correction
from twinledger.core.twins.series.recounts import (
    Recount,
    changes_hash,
    in_type_of_series,
    recount_key,
    stored_value,
)
from twinledger.core.twins.series.rollup import find_totals, nearest_filled_hour, summed_again
from twinledger.core.twins.series.totals import (
    CALENDAR_END_US,
    PeriodRecord,
    TotalsKey,
    hour_text,
    periods_at,
    sample_bytes,
)
from twinledger.core.twins.state_kinds import SERIES
from twinledger.core.twins.tree import leaf_salt
from twinledger.v1 import telemetry_pb2

_CHANGE_WORK: Final = 10
"""The cost of a change, beyond 1 for each byte of its values."""
_RUN_WORK: Final = 20
_RECORD_BYTES_PER_WORK: Final = 4
_AUTHOR_WORK: Final = 100
"""The cost of looking at an author's recounts."""
_MONTH_WORK: Final = 30
"""The cost of looking for the nearest hour with samples in one more month."""


@frozen
class RecountSamples:
    """Presents the next samples of an hour, after `presented` earlier ones."""

    hour: TotalsKey
    presented: int
    batches: tuple[Batch, ...]
    changes: tuple[SampleChange, ...]
    changes_work: int

    @property
    def twin_id(self) -> TwinId:
        """The twin of its series."""
        return self.hour.twin_id


def _read_recount(message: telemetry_pb2.RecountSamples, limits: Limits) -> RecountSamples:
    hour = _read_hour(message.twin_id, message.series, message.hour_us, limits)
    if message.hour_us != hour.period.from_us:
        raise LedgerError(Code.BAD_CORRECTION, f"{message.hour_us} is not the start of an hour")
    if not message.batches or any(batch.series for batch in message.batches):
        raise LedgerError(Code.BAD_BATCH, "a recount has batches, and they name no series")
    series = names.PropertyPath(hour.series)
    batches = tuple([read_batch(batch, series, limits) for batch in message.batches])
    _check_within(hour, [batch.times_us[0] for batch in batches])
    return RecountSamples(
        hour, message.presented, batches, *_read_changes(hour, message.changes, limits)
    )


def recount(state: StateDraft, operation: RecountSamples, context: Context) -> Event:
    """Begins or continues the first author's recount of an hour.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED, RECOUNT_MISSING, HOUR_CHANGED or
            SAMPLE_NOT_FOUND.
    """
    hour = operation.hour
    author = context.authors[0]
    guard = Guard.of(state, load_active_twin(state, hour.twin_id), context)
    path = state_keys.series_leaf_key(hour.series)
    if author.role is Role.AUDITOR:
        raise LedgerError(Code.ACCESS_DENIED, f"{author.identity} is an auditor, who never writes")
    # The outcome must not confirm guessed samples to an author who may not read them.
    if not guard.shows(path):
        detail = f"to correct {guard.part(path)}, {author.identity} must be allowed to read it"
        raise LedgerError(Code.ACCESS_DENIED, detail)
    key = recount_key(hour, author.identity)
    raw = state.get(key)
    counted = Recount.begin(operation.changes, context.protocol)
    if raw is not None and Feature.CORRECTION_OUTLINES.is_in(context.protocol):
        context.budget.charge(len(raw) // _RECORD_BYTES_PER_WORK)
    if operation.presented:
        earlier = None if raw is None else Recount.decode(raw)
        if earlier is None or earlier[:2] != (counted.changes, operation.presented):
            detail = f"{author.identity} has not presented {operation.presented:,} {_label(hour)}"
            raise LedgerError(Code.RECOUNT_MISSING, detail)
        counted = earlier
    runs = [(batch.times_us, batch.values) for batch in operation.batches]
    counted = counted.continued(operation.changes, runs)
    _check_recount(counted, operation, find_totals(state, hour))
    state.put(key, counted.encode(chained_salt(context, key, raw)))
    return Event(EventKind.SAMPLES_RECOUNTED, hour.twin_id, 0)


def _check_recount(
    counted: Recount, operation: RecountSamples, totals: PeriodRecord | None
) -> None:
    """Refuses a recount that has as many samples as the hour, unless it can be used."""
    if totals is not None and counted.presented < totals.samples:
        return
    if totals is None or not counted.covers(totals):
        raise LedgerError(Code.HOUR_CHANGED, f"these are not the {_label(operation.hour)}")
    if (position := counted.pending.find(1)) >= 0:
        time = Timestamp(operation.changes[position].time_us).isoformat()
        detail = f"{operation.hour.series} of {operation.hour.twin_id} has no such value at {time}"
        raise LedgerError(Code.SAMPLE_NOT_FOUND, detail)


def _recount_work(operation: RecountSamples, _authors: int) -> int:
    samples = sum([_RUN_WORK + 2 * batch.samples_work for batch in operation.batches])
    return samples + operation.changes_work + rules_work(operation.hour.series, 1)


@frozen
class CorrectSamples:
    """Replaces or withdraws samples of one hour."""

    hour: TotalsKey
    expected_version: int | None
    observed_at_us: int | None
    reason: str
    changes: tuple[SampleChange, ...]
    changes_work: int

    @property
    def twin_id(self) -> TwinId:
        """The twin."""
        return self.hour.twin_id


def _read_correct(message: telemetry_pb2.CorrectSamples, limits: Limits) -> CorrectSamples:
    if not message.changes:
        raise LedgerError(Code.BAD_CORRECTION, "it changes no sample")
    hour = _read_hour(message.twin_id, message.series, message.changes[0].time_us, limits)
    return CorrectSamples(
        hour,
        optional(message, "expected_version"),
        optional(message, "observed_at_us"),
        read_reason(message.reason, is_required=True),
        *_read_changes(hour, message.changes, limits),
    )


def correct(state: StateDraft, operation: CorrectSamples, context: Context) -> Event:
    """Gives an hour, its day, its month and its series the figures of a recount.

    A reader who rebuilds the twin has no totals, and applies the changes to the samples instead.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED, SIGN_OFF_MISSING,
            VERSION_MISMATCH, PARTY_MISSING, MODEL_VIOLATION, RECOUNT_MISSING or HOUR_CHANGED.
    """
    hour = operation.hour
    twin = load_active_twin(state, operation.twin_id)
    guard = Guard.of(state, twin, context)
    path = state_keys.series_leaf_key(hour.series)
    protection = protection_of(state, twin, context)
    guard.require(Permission.CORRECT, (path,), operation.expected_version)
    if protection:
        require_consent(state, protection.to_rewrite(path, "corrects it"), context)
    key = state_keys.series_key(twin.twin_id, hour.series)
    origin = encoded_origin(context, operation.observed_at_us)
    raw = state.get(key)
    span = None if raw is None else SeriesSpan.decode(raw)
    if not context.rebuilding:
        model = model_of(state, twin)
        values = _new_values(operation, model, guard, span)
        counted, before = _take_recount(state, hour, operation.changes, context)
        if span is None:
            raise LedgerError(Code.DATA_DAMAGED, f"{path} of {twin.twin_id} has only totals")
        _store_totals(state, operation, before, counted.totals, span, context)
        taken = [counted]
        earlier = span
        span = _span_after(state, operation, span, taken, model, context)
        _note_correction(operation, values, earlier, taken, context)
        record_key = correction_key(hour, before.revisions + 1)
        state.put(
            record_key,
            encode_correction(
                operation.changes,
                operation.reason,
                twin.version + 1,
                origin,
                chained_salt(context, record_key, None),
            ),
        )
    if span is not None:
        salt = leaf_salt(context.salt, context.operation_index, path.encode())
        state.put(key, span.encode(origin, salt))
    elif raw is not None:
        state.delete(key)
        tallies.remove_series(state, key)
    return store_update(state, twin, context, EventKind.SAMPLES_CORRECTED)


def _note_correction(
    operation: CorrectSamples,
    values: list[Any],
    span: SeriesSpan,
    taken: list[Recount],
    context: Context,
) -> None:
    """Leaves what the rules need to know of a correction."""
    if context.details is not None:
        times_us = [change.time_us for change in operation.changes if not change.withdrawn]
        changed_us = tuple(sorted([change.time_us for change in operation.changes]))
        path = state_keys.series_leaf_key(operation.hour.series)
        context.details.append(
            Detail(
                context.operation_index,
                EventKind.SAMPLES_CORRECTED,
                operation.twin_id,
                path,
                times_us,
                values,
                span,
                context.authors,
                changed_us,
                tuple(taken),
            )
        )


def _new_values(
    operation: CorrectSamples, model: CompiledModel | None, guard: Guard, span: SeriesSpan | None
) -> list[Any]:
    """Returns the new values as a series stores them, or raises MODEL_VIOLATION."""
    values = [change.new for change in operation.changes if not change.withdrawn]
    if model is None or not values:
        return values if span is None else [in_type_of_series(value, span) for value in values]
    try:
        return list(map(model.series_type(operation.hour.series).conform, values))
    except LedgerError as error:
        raise guard.discreet(error, state_keys.series_leaf_key(operation.hour.series)) from None


def _take_recount(
    state: StateDraft, hour: TotalsKey, changes: Sequence[SampleChange], context: Context
) -> tuple[Recount, PeriodRecord]:
    """Deletes and returns the first author's recount that covers an hour, with the hour's record.

    Raises:
        LedgerError: HOUR_CHANGED if they have only recounts that do not; else RECOUNT_MISSING.
    """
    totals = find_totals(state, hour)
    wanted = changes_hash(changes)
    code = Code.RECOUNT_MISSING
    for author in context.authors:
        key = recount_key(hour, author.identity)
        counted = None if (raw := state.get(key)) is None else Recount.decode(raw)
        if counted is None or counted.changes != wanted:
            continue
        if totals is not None and counted.covers(totals) and 1 not in counted.pending:
            state.delete(key)
            return counted, totals
        code = Code.HOUR_CHANGED
    raise LedgerError(code, f"it needs a recount of all {_label(hour)}")


def _store_totals(
    state: StateDraft,
    operation: CorrectSamples,
    before: PeriodRecord,
    counted: PeriodRecord,
    span: SeriesSpan,
    context: Context,
) -> None:
    totals = counted._replace(
        min=in_type_of_series(counted.min, span),
        max=in_type_of_series(counted.max, span),
        first_version=before.first_version,
        last_version=before.last_version,
        corrections=before.corrections + len(operation.changes),
        revisions=before.revisions + 1,
    )
    for period in reversed(periods_at(operation.hour.period.from_us)):
        of_period = operation.hour._replace(period=period)
        key = of_period.encode()
        after = totals if period.is_hour else summed_again(state, of_period)
        state.put(key, after._replace(salt=chained_salt(context, key, state.get(key))).encode())


def _span_after(
    state: StateDraft,
    operation: CorrectSamples,
    span: SeriesSpan,
    taken: list[Recount],
    model: CompiledModel | None,
    context: Context,
) -> SeriesSpan | None:
    """Returns a series after the correction of one of its hours; None if no sample is left.

    `taken` has that hour's recount, and gets those of other hours.
    """
    hour = operation.hour
    counted = taken[0]
    after = span._replace(samples=span.samples - counted.presented + counted.totals.samples)
    if not after.samples:
        return None

    def nearest(bound_us: int) -> SeriesSpan:
        if counted.span is not None:
            return counted.span
        other = nearest_filled_hour(
            state, hour, bound_us, lambda: context.budget.charge(_MONTH_WORK)
        )
        taken.append(_take_recount(state, other, (), context)[0])
        return taken[-1].span or span

    changed_us = {change.time_us for change in operation.changes}
    if span.earliest_us in changed_us:
        after = after._replace(earliest_us=nearest(span.latest_us).earliest_us)
    if span.latest_us in changed_us:
        last = nearest(span.earliest_us)
        value = stored_value(last.value, span, hour.series, model)
        after = after._replace(latest_us=last.latest_us, value=value)
    return after


def _read_hour(twin_id: str, series: str, time_us: int, limits: Limits) -> TotalsKey:
    checked_id = names.twin_id(twin_id)
    checked_series = names.path(series, limits.max_path_depth)
    if not 0 <= time_us < CALENDAR_END_US:
        raise LedgerError(Code.BAD_SAMPLE_TIME, f"{time_us} is not in the years 1970 to 9999")
    return TotalsKey(checked_id, checked_series, periods_at(time_us)[-1])


def _check_within(hour: TotalsKey, times_us: Iterable[int]) -> None:
    if any(time_us - time_us % HOUR_US != hour.period.from_us for time_us in times_us):
        detail = f"not all its samples are in the hour from {hour_text(hour.period.from_us)}"
        raise LedgerError(Code.BAD_CORRECTION, detail)


def _read_changes(
    hour: TotalsKey, messages: Sequence[telemetry_pb2.SampleChange], limits: Limits
) -> tuple[tuple[SampleChange, ...], int]:
    """Returns the changes and their work."""
    _check_within(hour, [message.time_us for message in messages])
    changes = []
    work = 0
    for message in messages:
        values: list[CanonicalValue] = [from_wire(message.old_value, limits)]
        if message.HasField("new_value"):
            values.append(from_wire(message.new_value, limits))
        elif not message.withdraw:
            detail = "a change has a new value, or withdraws the sample (true)"
            raise LedgerError(Code.BAD_CORRECTION, detail)
        work += _CHANGE_WORK + sum([checked_sample_size(hour.series, value) for value in values])
        if len({sample_bytes(message.time_us, value) for value in values}) < len(values):
            time = Timestamp(message.time_us).isoformat()
            raise LedgerError(Code.BAD_CORRECTION, f"the new value at {time} equals the old one")
        new = None if message.withdraw else values[-1]
        changes.append(SampleChange(message.time_us, values[0], new, message.withdraw))
    return tuple(changes), work


def _label(hour: TotalsKey) -> str:
    start = hour_text(hour.period.from_us)
    return f"samples of {hour.series} of {hour.twin_id} in the hour from {start}"


def _correct_work(operation: CorrectSamples, authors: int) -> int:
    rights = 2 * rules_work(operation.hour.series, authors)
    return operation.changes_work + rights + _AUTHOR_WORK * authors


def _disclose(
    message: telemetry_pb2.CorrectSamples, viewer: Viewer
) -> telemetry_pb2.CorrectSamples | None:
    path = state_keys.series_leaf_key(message.series)
    return message if viewer.reads_kind(SERIES, TwinId(message.twin_id), path) else None


RECOUNT: Final = OperationKind(
    message=telemetry_pb2.RecountSamples,
    read=_read_recount,
    apply=recount,
    work=500,
    extra_work=_recount_work,
    may_end_keys=False,
    protocol=Feature.CORRECTIONS.always,
)
"""It updates no twin, but only the readers of its series may see it."""

KINDS: Final = (
    TwinOperationKind(
        message=telemetry_pb2.CorrectSamples,
        read=_read_correct,
        apply=correct,
        work=5_000,
        extra_work=_correct_work,
        disclose=_disclose,
        protocol=Feature.CORRECTIONS.always,
    ),
)
