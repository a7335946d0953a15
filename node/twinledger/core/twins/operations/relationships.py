"""Operations on the relationships between twins. They update the source twin only."""

from __future__ import annotations

from dataclasses import field
from typing import Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import RelationshipName, TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft
from twinledger.core.ledger.values import from_wire
from twinledger.core.ledger.wire import optional
from twinledger.core.twins import state_keys
from twinledger.core.twins.access_rules import RELATIONSHIPS, Permission
from twinledger.core.twins.change import encoded_origin, note_change, store_update
from twinledger.core.twins.models import model_of
from twinledger.core.twins.models.relationships import check_relationship_properties
from twinledger.core.twins.operations.guard import Guard
from twinledger.core.twins.operations.kind import TwinOperationKind, Viewer
from twinledger.core.twins.reading import load_active_twin, load_twin
from twinledger.core.twins.records import TwinRecord, encode_relationship, relationship_origin
from twinledger.core.twins.state_kinds import RELATIONSHIP
from twinledger.core.twins.tallies import count_named, count_relationship, maker_of
from twinledger.core.twins.tree import leaf_salt
from twinledger.v1 import operation_pb2

PROPERTIES_BYTES_MAX: Final = 2_048
"""The canonical size of one relationship's properties."""
PROPERTY_BYTE_WORK: Final = 2
"""The cost of checking one of those bytes against a largest model."""


@frozen
class Relate:
    """Adds a relationship. `encoded` has its properties in canonical form, or is empty."""

    source_id: TwinId
    name: RelationshipName
    target_id: TwinId
    expected_version: int | None
    observed_at_us: int | None
    properties: dict[str, CanonicalValue] = field(default_factory=dict)
    encoded: bytes = b""


def _read_relate(message: operation_pb2.Relate, limits: Limits) -> Relate:
    fields = _read_relationship(message)
    if not message.HasField("properties"):
        return Relate(*fields)
    properties = from_wire(message.properties, limits)
    if not isinstance(properties, dict) or not properties:
        raise LedgerError(Code.BAD_VALUE, "a relationship's properties are a map with entries")
    if len(encoded := encode(properties)) > PROPERTIES_BYTES_MAX:
        sizes = f"{len(encoded):,} bytes; the limit is {PROPERTIES_BYTES_MAX:,}"
        raise LedgerError(Code.BAD_VALUE, f"a relationship's properties have {sizes}")
    return Relate(*fields, properties, encoded)


def relate(state: StateDraft, operation: Relate, context: Context) -> Event:
    """Adds a relationship.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED, SIGN_OFF_MISSING,
            VERSION_MISMATCH, RELATIONSHIP_EXISTS, TOO_MANY_RELATIONSHIPS or MODEL_VIOLATION.
    """
    source = load_active_twin(state, operation.source_id)
    guard = Guard.of(state, source, context)
    key = _check_relate(guard, operation)
    target = None if context.rebuilding else load_active_twin(state, operation.target_id)
    if state.get(key) is not None:
        detail = f"{operation.source_id} already has the {_label(operation)}"
        raise LedgerError(Code.RELATIONSHIP_EXISTS, detail)
    count = count_named(state, source.twin_id, operation.name, operation.target_id, 1)
    if target is not None:
        _check_model(state, guard, operation, target, count, context)
    limit, maker = context.limits.max_relationships, context.first_member
    if count_relationship(state, operation.source_id, operation.target_id, maker, 1) > limit:
        detail = (
            f"{operation.source_id} would have too many relationships, or {operation.target_id} "
            f"too many from {maker}; the limit is {limit:,}"
        )
        raise LedgerError(Code.TOO_MANY_RELATIONSHIPS, detail)
    salt = leaf_salt(
        context.salt,
        context.operation_index,
        state_keys.relationship_leaf_key(operation.name, operation.target_id),
    )
    origin = encoded_origin(context, operation.observed_at_us)
    state.put(key, encode_relationship(origin, salt, operation.encoded))
    note_change(context, EventKind.RELATED, source.twin_id, operation.name)
    return store_update(state, source, context, EventKind.RELATED)


@frozen
class Unrelate:
    """Removes a relationship."""

    source_id: TwinId
    name: RelationshipName
    target_id: TwinId
    expected_version: int | None
    observed_at_us: int | None


def _read_unrelate(message: operation_pb2.Unrelate, _limits: Limits) -> Unrelate:
    return Unrelate(*_read_relationship(message))


def unrelate(state: StateDraft, operation: Unrelate, context: Context) -> Event:
    """Removes a relationship, even of a retired twin, to free room at its target.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED, SIGN_OFF_MISSING, VERSION_MISMATCH or
            RELATIONSHIP_NOT_FOUND.
    """
    source = load_twin(state, operation.source_id)
    key = _check_relate(Guard.of(state, source, context), operation)
    raw = state.get(key)
    if raw is None:
        detail = f"{operation.source_id} has no {_label(operation)}"
        raise LedgerError(Code.RELATIONSHIP_NOT_FOUND, detail)
    state.delete(key)
    maker = maker_of(relationship_origin(raw))
    count_relationship(state, operation.source_id, operation.target_id, maker, -1)
    count_named(state, source.twin_id, operation.name, operation.target_id, -1)
    note_change(context, EventKind.UNRELATED, source.twin_id, operation.name)
    return store_update(state, source, context, EventKind.UNRELATED)


def _read_relationship(
    message: operation_pb2.Relate | operation_pb2.Unrelate,
) -> tuple[TwinId, RelationshipName, TwinId, int | None, int | None]:
    return (
        names.twin_id(message.source_id),
        names.relationship(message.name),
        names.twin_id(message.target_id),
        optional(message, "expected_version"),
        optional(message, "observed_at_us"),
    )


def _check_relate(guard: Guard, operation: Relate | Unrelate) -> bytes:
    """Checks the authors' permission and the source's version; returns the relationship's key."""
    guard.require(Permission.RELATE, (_rule_path(operation),), operation.expected_version)
    return state_keys.relationship_key(operation.source_id, operation.name, operation.target_id)


def _check_model(
    state: StateDraft,
    guard: Guard,
    operation: Relate,
    target: TwinRecord,
    count: int,
    context: Context,
) -> None:
    """Checks a new relationship, the `count`-th of its name, against the source's model."""
    model = model_of(state, guard.twin)
    if model is None:
        return
    try:
        rule = model.relationship_rule(operation.name)
        rule.check_target(target.twin_id, model_of(state, target))
        rule.check_count(count)
        if properties := operation.properties:
            check_relationship_properties(state, model, operation.name, properties, context.budget)
    except LedgerError as error:
        raise guard.discreet(error, _rule_path(operation)) from None


def _rule_path(operation: Relate | Unrelate) -> str:
    return f"{RELATIONSHIPS}/{operation.name}/{operation.target_id}"


def _label(operation: Relate | Unrelate) -> str:
    return f"relationship {operation.name} to {operation.target_id}"


def _disclose[Message: (operation_pb2.Relate, operation_pb2.Unrelate)](
    message: Message, viewer: Viewer
) -> Message | None:
    path = f"{RELATIONSHIPS}/{message.name}/{message.target_id}"
    return message if viewer.reads_kind(RELATIONSHIP, TwinId(message.source_id), path) else None


KINDS: Final = (
    TwinOperationKind(
        message=operation_pb2.Relate,
        read=_read_relate,
        apply=relate,
        work=280,
        extra_work=lambda operation, _: PROPERTY_BYTE_WORK * len(operation.encoded),
        protocol=lambda message: Feature.RELATIONSHIP_PROPERTIES.needed_if(
            message.HasField("properties")
        ),
        disclose=_disclose,
    ),
    TwinOperationKind(
        message=operation_pb2.Unrelate,
        read=_read_unrelate,
        apply=unrelate,
        work=170,
        disclose=_disclose,
    ),
)
