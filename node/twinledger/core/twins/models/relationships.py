"""The types of the properties that a model declares for its relationships.

A model's compiled table does not have them, and is frozen. So they are a second table, which is
made from the model's definition when it is first needed, and then stays in the state.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from twinledger.core.consortium.operations.context import WorkBudget
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.state import StateDraft
from twinledger.core.twins.models.checking import CompiledModel, ValueType
from twinledger.core.twins.models.definition import relationship_lines
from twinledger.core.twins.models.records import ModelRecord, decode_compiled, model_key
from twinledger.core.twins.models.table import Table, escaped, look_up, table_of

RELATIONSHIP_TYPES: Final[bytes] = b"relationship-types/"

_DEFINITION_BYTES_PER_WORK: Final = 2
_TABLE_BYTES_PER_WORK: Final = 512


def check_relationship_properties(
    state: StateDraft,
    model: CompiledModel,
    name: str,
    properties: Mapping[str, CanonicalValue],
    budget: WorkBudget,
) -> None:
    """Raises MODEL_VIOLATION unless a model's relationship of this name may have these values."""
    table = _load_table(state, model.declarer_of(name), budget)
    check_against_table(model, table, name, properties)


def check_against_table(
    model: CompiledModel, table: Table, name: str, properties: Mapping[str, CanonicalValue]
) -> None:
    """Makes that check with the table of the model that declares the relationship."""
    own_name = name.rpartition(".")[2]
    for key, value in properties.items():
        text = look_up(table, f"{own_name}/{escaped(key)}")
        path = f"{name}/{escaped(key)}"
        if text is None:
            raise model.violation(path, "is not defined as a property of this relationship")
        ValueType(model, path, text).conform(value)


def _load_table(state: StateDraft, model_id: str, budget: WorkBudget) -> Table:
    key = RELATIONSHIP_TYPES + model_id.encode()
    raw = state.get(key)
    if raw is None:
        definition = state.get(model_key(model_id))
        if definition is None:
            raise LedgerError(Code.DATA_DAMAGED, f"{model_id} is compiled, but not in the state")
        budget.charge(len(definition) // _DEFINITION_BYTES_PER_WORK)
        raw = encode(str(table_of(relationship_lines(ModelRecord.decode(definition).model))))
        state.put(key, raw)
    budget.charge(len(raw) // _TABLE_BYTES_PER_WORK)
    return decode_compiled(model_id, raw).table
