"""Models in the agreed state: ``model/ID`` for readers, and ``compiled/ID`` for execution."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from twinledger.core.ledger.canonical import MapForm, ascii_text, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.state import StateDraft, StateView, split_leaf
from twinledger.core.twins.models.checking import CompiledModel
from twinledger.core.twins.models.definition import Definition
from twinledger.core.twins.models.table import Table
from twinledger.core.twins.records import Origin, TwinRecord
from twinledger.v1 import model_pb2

MODELS: Final = b"model/"
COMPILED_MODELS: Final = b"compiled/"
CHECKED_PREFIX: Final = "dtmi:"
"""A twin's model that begins with this is registered. Any other text is a free label."""
_FORM: Final = MapForm(definition=dict, origin=dict)


@dataclass(frozen=True, slots=True)
class ModelRecord:
    """A registered model, and the transaction that registered it."""

    model: model_pb2.Model
    origin: Origin

    @classmethod
    def decode(cls, raw: bytes) -> ModelRecord:
        """Reads the record in the state, or raises DATA_DAMAGED."""
        definition, origin = split_leaf(_FORM, raw)
        try:
            return cls(model_pb2.Model(**definition), Origin.read(origin))
        except TypeError, ValueError:
            raise LedgerError(Code.DATA_DAMAGED, "the record of a model") from None


def model_key(model_id: str) -> bytes:
    """Returns the state key of a `ModelRecord`."""
    return MODELS + model_id.encode()


def compiled_key(model_id: str) -> bytes:
    """Returns the state key of a compiled model."""
    return COMPILED_MODELS + model_id.encode()


def store_model(
    state: StateDraft, definition: Definition, compiled: CompiledModel, origin: bytes
) -> None:
    """Writes both records of a model. `origin` is encoded."""
    state.put(model_key(definition.id), _FORM.join(definition.encoded, origin))
    state.put(compiled_key(definition.id), encode(str(compiled.table)))


def decode_compiled(model_id: str, raw: bytes) -> CompiledModel:
    """Reads a compiled model's record, or raises DATA_DAMAGED."""
    table = ascii_text(raw)
    if table is None:
        raise LedgerError(Code.DATA_DAMAGED, "the record of a compiled model")
    return CompiledModel(model_id, Table(table))


def find_model(state: StateView, model_id: str) -> CompiledModel | None:
    """Returns a registered model, or None."""
    raw = state.get(compiled_key(model_id))
    return None if raw is None else decode_compiled(model_id, raw)


def load_model(state: StateView, model: str) -> CompiledModel | None:
    """Returns the model that a twin names or is to name; None for a free label.

    Raises:
        LedgerError: MODEL_NOT_FOUND.
    """
    if not model.startswith(CHECKED_PREFIX):
        return None
    compiled = find_model(state, model)
    if compiled is None:
        raise LedgerError(Code.MODEL_NOT_FOUND, model)
    return compiled


def model_of(state: StateView, twin: TwinRecord) -> CompiledModel | None:
    """Returns a twin's model; None if it has a free label. Call it once for an operation."""
    return load_model(state, twin.model)
