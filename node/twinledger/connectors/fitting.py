"""Converts readings to the unit and the type that their twin's model declares.

All other fitting, and the refusal of a value that fits in no form, is left to the plan.
"""

import json
from collections.abc import Sequence
from typing import Final

from twinledger.client import Ledger
from twinledger.client.internal.writing import TwinModels, planner_of
from twinledger.connectors.readings import NUMBER_OR_TEXT, Kind, Row
from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.inputs.headers import unit_under
from twinledger.core.inputs.units import converted
from twinledger.core.inputs.values import is_json
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes

_REMEMBER_SECONDS: Final = 300.0
SLOTS: Final[dict[str, Slot]] = {Kind.SAMPLE: Slot.SERIES, Kind.PROPERTY: Slot.REPORTED}


async def model_to_fit(models: TwinModels, rows: Sequence[Row]) -> ResolvedModel | None:
    """Returns the model for the rows of one subject; None if they stay as they are.

    Raises:
        LedgerError: the errors of `Twins.get`.
    """
    first = rows[0]
    if not any(row.unit for row in rows):
        hint = models.hints.get(first.twin, "")
        values = (decode(row.value) for row in rows)
        if await models.seem_to_fit(hint, SLOTS[first.kind], first.name, values):
            return None
    return await models.of_twin(first.twin, age_seconds=_REMEMBER_SECONDS)


def fitted(row: Row, model: ResolvedModel | None, *, is_untyped: bool) -> Row:
    """Returns a row with its value in the model's unit and kind.

    Raises:
        LedgerError: UNIT_MISMATCH, or NUMBER_AMBIGUOUS for a value that only a model can decide.
    """
    if model is None:
        if row.unit == NUMBER_OR_TEXT:
            raise LedgerError(Code.NUMBER_AMBIGUOUS)
        return row
    slot = SLOTS[row.kind]
    value = decode(row.value)
    if row.unit == NUMBER_OR_TEXT:
        with suppress_codes(Code.MODEL_VIOLATION):
            value = model.fit(slot, row.name, value, text=str(value))
        return row._replace(value=encode(value))
    value = converted(value, unit_under(row.name, row.unit), model.unit_of(slot, row.name))
    if is_untyped:
        if isinstance(value, str):
            text = "" if is_json(value) else value  # "5" must have stood in quotes
        elif isinstance(value, bool):
            text = json.dumps(value)
        else:
            text = model.lost_text(slot, row.name, value)
        with suppress_codes(Code.MODEL_VIOLATION):
            value = model.fit(slot, row.name, value, text=text)
    return row._replace(value=encode(value))


async def model_unit(ledger: Ledger, twin_id: str, path: str) -> str:
    """Returns the unit of a series or a property; empty if none. Raises as `Twins.get`."""
    model = await planner_of(ledger).models.of_twin(twin_id)
    return model.unit_of(Slot.SERIES, path) if model else ""
