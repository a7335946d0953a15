"""All kinds of operations, of twins and of the consortium, by their field in ``Operation.kind``.

Importing this module fails if a kind is incomplete, or if the kinds and the protobuf message
disagree. So no program starts with an operation that it could not execute, weigh or disclose.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.consortium.governance.features import FIRST_VERSION
from twinledger.core.consortium.operations import evidence, governance, identities, nodes
from twinledger.core.ledger.errors import Code, LedgerError, invariant
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.wire import optional
from twinledger.core.twins.operations import (
    approvals,
    commands,
    content,
    corrections,
    custody,
    events,
    fleets,
    lifecycle,
    migration,
    models,
    policy,
    private_series,
    relationships,
    rules,
    segments,
    telemetry,
)
from twinledger.core.twins.operations.kind import TwinOperationKind, Viewer
from twinledger.core.twins.operations.parsed import Kind, ParsedOperation
from twinledger.v1 import operation_pb2


def register(twin_kinds: Iterable[Kind], consortium_kinds: Iterable[Kind]) -> dict[str, Kind]:
    """Returns the kinds by the name of their field in ``Operation.kind``.

    Raises:
        LedgerError: INTERNAL, unless every field has exactly one kind and that is complete.
    """
    choices = operation_pb2.Operation.DESCRIPTOR.oneofs_by_name["kind"].fields
    unclaimed = {choice.message_type: choice.name for choice in choices}
    kinds: dict[str, Kind] = {}
    for of_twins, group in ((True, twin_kinds), (False, consortium_kinds)):
        for kind in group:
            descriptor = kind.message.DESCRIPTOR
            name = descriptor.name
            invariant(
                descriptor in unclaimed, f"{name} is not a case of Operation, or appears twice"
            )
            invariant(kind.work > 0, f"{name} costs no work")
            if of_twins:
                invariant(isinstance(kind, TwinOperationKind), f"{name} has no rule of disclosure")
                observed = descriptor.fields_by_name.get("observed_at_us")
                invariant(observed and observed.has_presence, f"{name} lacks observed_at_us")
            kinds[unclaimed.pop(descriptor)] = kind
    invariant(not unclaimed, f"no kind is defined for {', '.join(unclaimed.values())}")
    return kinds


def _register_all() -> dict[str, Kind]:
    # In a function, because mypyc knows the types of the families only after all modules' tops.
    return register(
        twin_kinds=[
            *lifecycle.KINDS,
            *migration.KINDS,
            *relationships.KINDS,
            *policy.KINDS,
            *telemetry.KINDS,
            *commands.KINDS,
            *events.KINDS,
            *content.KINDS,
            *corrections.KINDS,
            rules.END,
            *private_series.KINDS,
            *custody.KINDS,
        ],
        consortium_kinds=[
            *identities.KINDS,
            *governance.KINDS,
            *nodes.KINDS,
            *evidence.KINDS,
            *models.KINDS,
            *rules.KINDS,
            *fleets.KINDS,
            *approvals.kinds(read_operation, _protocol_of),
            corrections.RECOUNT,
            rules.TRIGGER,
            private_series.SET_MODEL,
            *segments.KINDS,
        ],
    )


def read_operation(message: operation_pb2.Operation, limits: Limits) -> ParsedOperation:
    """Parses one operation.

    Raises:
        LedgerError: UNKNOWN_OPERATION, or the code that the kind's own checks raise.
    """
    offer_interpreter_lock()
    field = message.WhichOneof("kind")
    if field is None:
        raise LedgerError(Code.UNKNOWN_OPERATION)
    kind = KINDS[field]
    fields = getattr(message, field)
    value = kind.read(fields, limits)
    protocol = kind.protocol
    return ParsedOperation(kind, value, FIRST_VERSION if protocol is None else protocol(fields))


def _protocol_of(message: operation_pb2.Operation) -> int:
    field = message.WhichOneof("kind") or ""
    protocol = KINDS[field].protocol
    return FIRST_VERSION if protocol is None else protocol(getattr(message, field))


KINDS: Final[dict[str, Kind]] = _register_all()


def disclose(message: operation_pb2.Operation, viewer: Viewer) -> operation_pb2.Operation | None:
    """Returns the part of a committed operation on a twin that a viewer may see, or None."""
    field = message.WhichOneof("kind") or ""
    kind = KINDS.get(field)
    if not isinstance(kind, TwinOperationKind):
        return None
    whole = getattr(message, field)
    part = kind.disclose(whole, viewer)
    if part is None:
        return None
    return message if part is whole else operation_pb2.Operation(**{field: part})


def observed_at_us(message: operation_pb2.Operation) -> int | None:
    """Returns the time of observation that an operation on a twin states, or None."""
    field = message.WhichOneof("kind")
    return optional(getattr(message, field), "observed_at_us") if field else None


def may_end_keys(message: operation_pb2.Operation) -> bool:
    """Returns whether a key may be unable to sign after this operation, or after its effects."""
    field = message.WhichOneof("kind")
    return field is not None and (KINDS[field].may_end_keys or field == "approve")
