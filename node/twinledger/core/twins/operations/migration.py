"""The operation that moves a twin to another model, with the changes that make it fit.

All of the twin must be checked, but execution never scans, and work follows from an operation's
bytes. So the operation lists what the twin holds afterwards, and states the size of the values.
The twin's counts prove the lists complete. Unlike an expected version, they stay true while a
device writes new values.

Series and commands are records of the past, and stay as they are.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Final

from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import PATH_DEPTH_MAX, Limits
from twinledger.core.ledger.names import PropertyPath, RelationshipName, Section, TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft, decode_leaf, last_of_leaf
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.ledger.wire import optional
from twinledger.core.twins import state_keys, tallies
from twinledger.core.twins.access_rules import RELATIONSHIPS, WHOLE_TWIN, Permission, in_force
from twinledger.core.twins.change import note_change, store_update
from twinledger.core.twins.models import CompiledModel, load_model, model_of
from twinledger.core.twins.models.relationships import check_relationship_properties
from twinledger.core.twins.operations.guard import Guard
from twinledger.core.twins.operations.kind import TwinOperationKind, Viewer
from twinledger.core.twins.operations.lifecycle import (
    Change,
    change_properties,
    changes_work,
    read_changes,
    with_readable_changes,
)
from twinledger.core.twins.operations.relationships import PROPERTY_BYTE_WORK
from twinledger.core.twins.private.changing import keep_terms
from twinledger.core.twins.reading import load_active_twin, load_twin
from twinledger.core.twins.records import (
    DESCRIBED_RELATIONSHIP_FORM,
    PROPERTY_FORM,
    Action,
    TwinRecord,
    relationship_properties,
)
from twinledger.core.twins.rules.binding import carry_over
from twinledger.core.twins.rules.protection import protection_of, require_consent
from twinledger.core.twins.state_kinds import PROPERTY, RELATIONSHIP
from twinledger.v1 import operation_pb2

_AUTHOR_WORK: Final = 300
"""The cost, for each author, of trying every sign-off."""
_PROPERTY_WORK: Final = 50
_SEGMENT_WORK: Final = 5
_RELATIONSHIP_WORK: Final = 100
"""The cost of reading a target and its model, which no cache holds."""
_BYTE_WORK: Final = 1


@frozen
class MigrateTwin:
    """Gives a twin another model. The lists and `value_bytes` describe it after the changes."""

    twin_id: TwinId
    expected_version: int | None
    observed_at_us: int | None
    model: str
    changes: tuple[Change, ...]
    properties: tuple[tuple[Section, PropertyPath], ...]
    relationships: tuple[tuple[RelationshipName, TwinId], ...]
    value_bytes: int


def _read_migrate(message: operation_pb2.MigrateTwin, limits: Limits) -> MigrateTwin:
    changes = read_changes(message.changes, limits)
    if any(change.kind is Action.INCREMENT for change in changes):
        raise LedgerError(Code.BAD_CHANGE, "a migration can only set and delete")
    return MigrateTwin(
        names.twin_id(message.twin_id),
        optional(message, "expected_version"),
        optional(message, "observed_at_us"),
        names.model(message.model),
        changes,
        tuple([_read_property(*encoded) for encoded in _split(message.properties)]),
        tuple(
            [
                (names.relationship(name), names.twin_id(target))
                for name, target in _split(message.relationships)
            ]
        ),
        message.value_bytes,
    )


def _split(entries: Sequence[str]) -> list[tuple[str, str]]:
    """Splits each entry at its first slash. None may be there twice, or counts prove nothing."""
    if any(first >= second for first, second in pairwise(entries)):
        raise LedgerError(Code.BAD_CHANGE, "the lists of a migration are strictly ascending")
    return [entry.partition("/")[::2] for entry in entries]


def _read_property(section: str, path: str) -> tuple[Section, PropertyPath]:
    if section not in tuple(Section):
        raise LedgerError(Code.BAD_PATH, f"{excerpt(section)} is neither reported nor desired")
    return Section(section), names.path(path, PATH_DEPTH_MAX)


def migrate(state: StateDraft, operation: MigrateTwin, context: Context) -> Event:
    """Gives a twin another model, after which its properties and relationships conform to that.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED, SIGN_OFF_MISSING,
            VERSION_MISMATCH, PARTY_MISSING, MODEL_NOT_FOUND, MODEL_UNRELATED, PATH_CONFLICT,
            PROPERTY_NOT_FOUND, GUARDED_PART, TOO_MANY_PROPERTIES, MIGRATION_OUTDATED,
            TWIN_DOES_NOT_FIT or TOO_MANY_ACCEPTED.
    """
    twin = load_active_twin(state, operation.twin_id)
    guard = Guard.of(state, twin, context)
    protection = protection_of(state, twin, context)
    if not context.rebuilding:
        _require_rights(guard, operation)
    if protection:
        require_consent(state, protection.to_migrate(), context)
    model = _new_model(state, twin, operation.model)
    previous = twin
    twin = replace(twin, model=model.id)
    guard = Guard(twin, guard.access, guard.authors, rebuilding=guard.rebuilding)
    try:
        count = change_properties(guard, operation, state, context)
        present = _conform_properties(state, twin, model, operation)
        if not context.rebuilding:  # a reader may lack updates that were withheld from it
            if not count == present == len(operation.properties):
                listed = f"{len(operation.properties):,} are listed, of which it has {present:,}"
                raise _outdated(twin, f"has {count:,} properties; {listed}")
            _check_relationships(state, twin, model, operation, context)
    except LedgerError as error:
        if error.code is not Code.MODEL_VIOLATION:
            raise
        raise LedgerError(Code.TWIN_DOES_NOT_FIT, error.detail) from None
    if context.details is not None:
        carry_over(state, previous, twin, context)
        note_change(context, EventKind.TWIN_MIGRATED, twin.twin_id)
    keep_terms(state, previous, context)
    return store_update(state, twin, context, EventKind.TWIN_MIGRATED, count)


def _require_rights(guard: Guard, operation: MigrateTwin) -> None:
    """Checks the authors' rights. After that, a refusal may say anything about the twin."""
    guard.require(Permission.ADMINISTER, (WHOLE_TWIN,), operation.expected_version)
    first = guard.authors[0]
    # Without this check, a model could be used to guess a hidden value.
    if not guard.access.reads_all(first):
        detail = f"to migrate {operation.twin_id}, {first.identity} must be allowed to read it all"
        raise LedgerError(Code.ACCESS_DENIED, detail)
    guard.require(Permission.WRITE, [change.rule_path for change in operation.changes], None)
    # A model can change the unit of a value that was signed off, without touching the value.
    for sign_off in guard.access.policy.sign_offs:
        if sign_off.permissions != Permission.TRANSFER and in_force(sign_off, guard.access.time_us):
            guard.require_signed(sign_off)


def _new_model(state: StateDraft, twin: TwinRecord, model_id: str) -> CompiledModel:
    """Returns the new model, if it is all that a relationship to the twin may have demanded."""
    model = load_model(state, model_id)
    previous = model_of(state, twin)
    if model is None:
        raise LedgerError(Code.MODEL_NOT_FOUND, f"{excerpt(model_id)} is a label, not a model")
    lost = set(previous.lineage()) - set(model.lineage()) if previous else set()
    if lost:
        detail = f"{twin.twin_id} is a {min(lost)}, which {model_id} neither is nor extends"
        raise LedgerError(Code.MODEL_UNRELATED, detail)
    return model


def _conform_properties(
    state: StateDraft, twin: TwinRecord, model: CompiledModel, operation: MigrateTwin
) -> int:
    """Checks the listed values, and returns how many of them the twin has.

    An int that becomes a double keeps its origin and its salt.
    """
    bytes_left, present = operation.value_bytes, 0
    for section, path in operation.properties:
        key = state_keys.property_key(twin.twin_id, section, path)
        raw = state.get(key)
        if raw is None:
            continue
        present += 1
        stored = last_of_leaf(PROPERTY_FORM, raw)
        bytes_left -= len(stored)
        if bytes_left < 0:
            raise _outdated(twin, f"has values of more than {operation.value_bytes:,} bytes")
        fitted = encode(model.property_type(section, path).conform(decode_leaf(stored)))
        if fitted != stored:
            state.put(key, raw[: -len(stored)] + fitted)
    return present


def _check_relationships(
    state: StateDraft,
    twin: TwinRecord,
    model: CompiledModel,
    operation: MigrateTwin,
    context: Context,
) -> None:
    count = tallies.outgoing_count(state, twin.twin_id)
    listed = operation.relationships
    if count != len(listed):
        raise _outdated(twin, f"has {count:,} relationships, not {len(listed):,}")
    described = []
    for name, target_id in listed:
        raw = state.get(state_keys.relationship_key(twin.twin_id, name, target_id))
        if raw is None:
            raise _outdated(twin, f"has no relationship {name} to {target_id}")
        rule = model.relationship_rule(name)
        rule.check_count(tallies.named_count(state, twin.twin_id, name))
        if rule.target is not None:
            target = twin if target_id == twin.twin_id else load_twin(state, target_id)
            rule.check_target(target_id, model_of(state, target))
        if DESCRIBED_RELATIONSHIP_FORM.has_size_of(raw):
            described.append((name, raw))
    for name, raw in described:  # last, so that no order of the other checks changes the work
        context.budget.charge(PROPERTY_BYTE_WORK * len(raw))
        properties = relationship_properties(raw)
        check_relationship_properties(state, model, name, properties, context.budget)


def _outdated(twin: TwinRecord, finding: str) -> LedgerError:
    return LedgerError(Code.MIGRATION_OUTDATED, f"after the changes, {twin.twin_id} {finding}")


def _migrate_work(operation: MigrateTwin, authors: int) -> int:
    work = _AUTHOR_WORK * authors + changes_work(operation, authors)
    for _, path in operation.properties:
        work += _PROPERTY_WORK + _SEGMENT_WORK * (path.count("/") + 1)
    work += _RELATIONSHIP_WORK * len(operation.relationships)
    return work + _BYTE_WORK * operation.value_bytes


def _disclose(message: operation_pb2.MigrateTwin, viewer: Viewer) -> operation_pb2.MigrateTwin:
    """Returns the readable changes; the lists and the size only to a viewer who reads them all."""
    twin_id = TwinId(message.twin_id)
    part = with_readable_changes(message, viewer)
    if all(viewer.reads_kind(PROPERTY, twin_id, key) for key in message.properties) and all(
        viewer.reads_kind(RELATIONSHIP, twin_id, f"{RELATIONSHIPS}/{key}")
        for key in message.relationships
    ):
        return part
    return operation_pb2.MigrateTwin(
        twin_id=twin_id,
        expected_version=optional(message, "expected_version"),
        observed_at_us=optional(message, "observed_at_us"),
        model=message.model,
        changes=part.changes,
    )


KINDS: Final = (
    TwinOperationKind(
        message=operation_pb2.MigrateTwin,
        read=_read_migrate,
        apply=migrate,
        work=2_500,
        extra_work=_migrate_work,
        disclose=_disclose,
    ),
)
