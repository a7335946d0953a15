"""Reads the texts that a person typed as a twin's model means them, and finds units to show."""

import math
import shlex
from typing import TYPE_CHECKING, Final

from twinledger.client.plans.twin_models import TwinModels
from twinledger.client.plans.writer import Writer
from twinledger.client.records.twins import Twin
from twinledger.client.wire import PropertyValue
from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.inputs.values import read_sample, read_value
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.untrusted import excerpt, shortened
from twinledger.core.twins.models.describing import unit_at

if TYPE_CHECKING:
    from twinledger.core.inputs import digits
else:
    digits = deferred("twinledger.core.inputs.digits")

_NOTHING_SENT: Final = "Nothing was sent."


async def units_of(models: TwinModels, twin: Twin) -> dict[str, str]:
    """Returns the unit of each property and series of a twin that has one, by path."""
    paths: list[str] = [value.path for value in twin.properties]
    paths += [series.name for series in twin.series]
    paths += [series.name for series in twin.private_series]
    paths += [content.path.partition("/")[2] for content in twin.opened]
    paths += [f"{link.name}/{key}" for link in twin.relationships for key in link.properties]
    if not paths or not (model := await models.get(twin.model)):
        return {}
    return {path: unit for path in paths if (unit := unit_at(model.parts, path))}


class Parser:
    """Reads texts as the values of one twin.

    An unverified read shows that most values fit as they are. Only the others need a model that can
    be trusted. A value that fits in no form stays as it is, and the write's plan refuses it.
    """

    def __init__(self, writer: Writer, twin_id: str, new_model: str | None = None) -> None:
        """`new_model` is the id or the label that the write gives the twin."""
        self._reads, self._models = writer.reads, writer.planner.models
        self._twin_id, self._new_model = twin_id, new_model

    async def _hint(self) -> str:
        if self._new_model is not None:
            return self._new_model
        if self._twin_id not in self._models.hints:
            await self._models.look_up([self._twin_id], None, is_thorough=True)
        return self._models.hints.get(self._twin_id, "")

    async def _trusted(self) -> ResolvedModel | None:
        if self._new_model is not None:
            return await self._models.get(self._new_model)
        return await self._models.of_twin(self._twin_id, age_seconds=math.inf)

    async def _fitted(
        self, slot: Slot, path: str, value: PropertyValue, text: str
    ) -> PropertyValue:
        """Returns a value that was read from a text in its model's form. Raises UNIT_MISMATCH."""
        if await self._models.seem_to_fit(await self._hint(), slot, path, [value]):
            return value
        model = None
        with suppress_codes(Code.TWIN_NOT_FOUND):
            model = await self._trusted()
        try:
            return model.fit(slot, path, value, text=text) if model else value
        except LedgerError as error:
            # The plan would see only a text, and not the number that it comes to.
            if error.code is not Code.MODEL_VIOLATION or "converted" in error.fields:
                raise
        return value

    async def value(self, slot: Slot, path: str, text: str) -> PropertyValue:
        """Returns the value that a text means. Raises NUMBER_AMBIGUOUS or UNIT_MISMATCH."""
        value = read_value(text)
        if digits.is_in_doubt(text, value, is_measured=False):
            quoted = shlex.quote(f'"{shortened(text, 60, "...")}"')
            await self._require_model(path, text, f"{quoted}, with both quotes, for a text")
        return await self._fitted(slot, path, value, text)

    async def sample(
        self, series: str, text: str, *, as_text: bool = False, as_number: bool = False
    ) -> PropertyValue:
        """Returns the value of a sample. Raises as `value` does."""
        value = read_sample(text, as_text=as_text)
        if as_text:
            return value
        if as_number:
            if (number := digits.number_in(text)) is None:
                raise LedgerError(Code.BAD_VALUE, f"{excerpt(text)} is not a number like 12.5")
            value = number
        elif digits.is_in_doubt(text, value, is_measured=False) and (
            digits.is_in_doubt(text, value, is_measured=True) or await self._holds_text(series)
        ):
            await self._require_model(series, text, "add --text")
        return await self._fitted(Slot.SERIES, series, value, text)

    async def _require_model(self, path: str, text: str, as_text: str) -> None:
        """Refuses a text that may be a number or not, unless a model says which."""
        with suppress_codes(Code.ACCESS_DENIED):
            if await self._trusted():
                return
        detail = f"{path_name(path)}={digits.question(text, as_text)}"
        raise LedgerError(Code.NUMBER_AMBIGUOUS, detail, next_step=_NOTHING_SENT)

    async def _holds_text(self, series: str) -> bool:
        with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
            twin = await self._reads.twin(self._twin_id, None)
            return any(own.name == series and isinstance(own.value, str) for own in twin.series)
        return False

    async def require_fit(self, slot: Slot, path: str, value: PropertyValue) -> None:
        """Raises MODEL_VIOLATION if the twin's model does not take a value."""
        if model := await self._trusted():
            model.fit(slot, path, value)
