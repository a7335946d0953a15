"""Converts a device's readings to the unit of its twin's model, where that is only a factor."""

import time
from typing import Final

from twinledger.client import Ledger, PropertyValue
from twinledger.inputs.units import SAME, conversion
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import excerpt
from twinledger.twins.models.describing import Part, parts_by_path, unit_at
from twinledger.twins.models.records import CHECKED_PREFIX

_REMEMBER_SECONDS: Final = 300.0
_MAGNITUDE_MAX: Final = 2**63
_TWINS_MAX: Final = 100_000


def converted(value: PropertyValue, unit: str, model_unit: str) -> PropertyValue:
    """Returns a value in the model's unit; unchanged if the device or the model names none.

    Raises:
        LedgerError: UNIT_MISMATCH.
    """
    change = conversion(unit, model_unit)
    if change is SAME:
        return value
    if change is None:
        detail = f"it is in {excerpt(unit)}, and the model has {model_unit}"
        raise LedgerError(Code.UNIT_MISMATCH, detail)
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise LedgerError(Code.UNIT_MISMATCH, f"only a number can be converted to {model_unit}")
    result = change.exact(value)
    if abs(result) >= _MAGNITUDE_MAX:
        raise LedgerError(Code.UNIT_MISMATCH, f"it is too large in {model_unit}")
    return int(result) if isinstance(value, int) and result.denominator == 1 else float(result)


class ModelUnits:
    """The units that the models of twins give their series and properties."""

    def __init__(self) -> None:
        self._models: dict[str, str] = {}
        """The model of each twin."""
        self._parts: dict[str, dict[str, Part]] = {}
        """The parts of each model, by path."""
        self._expires_at = 0.0

    def forget(self) -> None:
        """Has every twin read again: it may have another model by now."""
        self._models.clear()
        self._parts.clear()
        self._expires_at = time.monotonic() + _REMEMBER_SECONDS

    async def unit(self, ledger: Ledger, twin_id: str, name: str) -> str:
        """Returns the unit of a series or a property; empty if there is none.

        Raises:
            LedgerError: the errors of `Twins.get`.
        """
        if time.monotonic() > self._expires_at or len(self._models) >= _TWINS_MAX:
            self.forget()
        if (model := self._models.get(twin_id)) is None:
            model = self._models[twin_id] = (await ledger.twins.get(twin_id)).model
        if not model.startswith(CHECKED_PREFIX):
            return ""
        if (parts := self._parts.get(model)) is None:
            parts = self._parts[model] = parts_by_path(model, await ledger.models.resolve(model))
        return unit_at(parts, name)
