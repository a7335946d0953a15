"""The operation that registers a model. It updates no twin, and everybody may see it."""

from __future__ import annotations

from functools import partial
from typing import Final

from twinledger.core.consortium.namespaces import require_namespaces
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import OperationKind
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft
from twinledger.core.twins.change import encoded_origin
from twinledger.core.twins.models import compile_model, find_model, read_model
from twinledger.core.twins.models.records import store_model
from twinledger.core.twins.operations.guard import require_keeper
from twinledger.v1 import model_pb2

_NEEDED_MODEL_WORK: Final = 600
"""The cost of merging the table of one parent or component."""
_BYTE_WORK: Final = 2
"""The cost of reading a byte of the densest model."""


def _read_register(message: model_pb2.RegisterModel, _limits: Limits) -> model_pb2.Model:
    """Checks nothing: that is too slow to be done for a transaction that nobody may have signed."""
    return message.model


def register_model(state: StateDraft, model: model_pb2.Model, context: Context) -> Event:
    """Registers a model for the first author's member.

    Raises:
        LedgerError: ACCESS_DENIED, NAMESPACE_DENIED, MODEL_EXISTS, MODEL_NOT_FOUND, MODEL_INVALID
            or MODEL_TOO_LARGE.
    """
    require_keeper(context, context.first_member, "registering a model")
    definition = read_model(model)
    require_namespaces(context.agreed, context.first_member, [definition.id])
    if find_model(state, definition.id) is not None:
        raise LedgerError(Code.MODEL_EXISTS, definition.id)
    compiled = compile_model(definition, partial(find_model, state))
    store_model(state, definition, compiled, encoded_origin(context, None))
    return Event(EventKind.MODEL_REGISTERED, definition.id, 0)


def _model_work(model: model_pb2.Model, _authors: int) -> int:
    needed = len(model.extends) + sum([bool(content.component) for content in model.contents])
    return _NEEDED_MODEL_WORK * needed + _BYTE_WORK * model.ByteSize()


KINDS: Final = (
    OperationKind(
        message=model_pb2.RegisterModel,
        read=_read_register,
        apply=register_model,
        work=3_000,
        extra_work=_model_work,
        may_end_keys=False,
    ),
)
