"""Asks the ledger what the outbox cannot know about the destination of a variable.

A new outbox has no positions, so the ledger's latest values stand for them. And only the ledger
says whether a destination takes values in another unit than before: its model converts them, or
else the twin's property ``units/NAME`` must name that unit.
"""

from collections import defaultdict
from collections.abc import Iterable
from contextlib import AbstractAsyncContextManager
from typing import Final

from twinledger.client import Identity, Ledger, Section, Twin, connect
from twinledger.client.internal.connection import RETRYABLE, redirected
from twinledger.client.internal.reading import for_each
from twinledger.client.internal.writing import planner_of
from twinledger.connectors.opcua.settings import Settings
from twinledger.connectors.opcua.variables import Variable, is_same_unit
from twinledger.connectors.readings import Kind
from twinledger.inputs.fitting import Slot
from twinledger.ledger.errors import Code, LedgerError
from twinledger.proofs.wording.phrases import time_text

UNITS: Final = "units/"
_TIMEOUT_SECONDS: Final = 10.0
_PASSING: Final = RETRYABLE | {Code.CONTENT_UNAVAILABLE}


def ledger_of(settings: Settings, identity: Identity) -> AbstractAsyncContextManager[Ledger]:
    """Connects to the ledger of the settings."""
    return connect(
        profile=settings.ledger.profile, identity=identity, timeout_seconds=_TIMEOUT_SECONDS
    )


class Destination:
    """The series or the property of a variable, as the ledger has it.

    Attributes:
        twin: None if it is missing, or this identity may not read it.
        is_hidden: Whether it may have a value that this identity cannot read.
        has_model: Whether the twin has a registered model.
        model_unit: The unit to which that has its values converted.
    """

    def __init__(self, variable: Variable) -> None:
        self.variable = variable
        self.twin: Twin | None = None
        self.is_hidden, self.has_model, self.model_unit = False, False, ""

    @property
    def noted_unit(self) -> str:
        """The unit that the twin's property names."""
        properties = self.twin.properties if self.twin else ()
        path = Section.REPORTED, UNITS + self.variable.name
        return next((str(it.value) for it in properties if (it.section, it.path) == path), "")

    def resume(self) -> None:
        """Gives the variable its position. Raises if the ledger can tell it later, but not now."""
        variable, twin = self.variable, self.twin
        if twin and variable.kind is Kind.PROPERTY:
            for each in twin.properties:
                is_own = (each.section, each.path) == (Section.REPORTED, variable.name)
                if is_own and each.origin.observed_at_us:
                    variable.resume_from(each.origin.observed_at_us, each.value)
        elif twin:
            for series in (it for it in twin.series if it.name == variable.name):
                variable.resume_from(series.latest_us, series.value)
            for sample in (it for it in twin.private_latest if it.name == variable.name):
                if sample.error and sample.error.code in _PASSING:
                    raise sample.error
                if sample.time_us is not None:
                    variable.resume_from(sample.time_us, sample.value)
                elif sample.error and sample.error.code is not Code.SERIES_ERASED:
                    self.is_hidden = True
        self.is_hidden |= bool(twin and twin.partial and not variable.latest_us)
        variable.stored_unit = "" if self.model_unit else self.noted_unit
        variable.has_position = True

    def takes_unit(self) -> bool:
        """Returns whether values in the variable's present unit can follow the stored ones."""
        unit = self.variable.unit
        return bool(unit and (self.model_unit or is_same_unit(unit, self.noted_unit)))


async def look_up(ledger: Ledger, variables: Iterable[Variable]) -> list[Destination]:
    """Returns the destinations of some variables. It reads each twin once."""
    destinations, by_twin = (
        [*map(Destination, variables)],
        defaultdict[str, list[Destination]](list),
    )
    for destination in destinations:
        by_twin[destination.variable.twin].append(destination)

    async def read(twin_id: str) -> None:
        try:
            twin = await ledger.twins.get(twin_id)
        except LedgerError as error:
            if error.code not in (Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
                raise
            for each in by_twin[twin_id]:
                each.is_hidden = error.code is Code.ACCESS_DENIED
            return
        model = await planner_of(ledger).models.get(twin.model)
        for each in by_twin[twin_id]:
            slot = Slot.SERIES if each.variable.kind is Kind.SAMPLE else Slot.REPORTED
            each.twin, each.has_model = twin, model is not None
            each.model_unit = model.unit_of(slot, each.variable.name) if model else ""

    await ledger.linearize()
    with redirected(lambda _warning: None):  # about periods that no position depends on
        await for_each(by_twin, read)
    return destinations


def unit_error(variable: Variable) -> LedgerError:
    """Returns the refusal of a variable whose destination does not take its new unit."""
    detail = (
        f"its unit is now {variable.unit or 'missing'}, but the {variable.subject} is in "
        f"{variable.stored_unit}"
    )
    if variable.latest_us > variable.watched_us > 0:
        detail += f"; values after {time_text(variable.watched_us)} may be in either"
    step = (
        "Map it to a new series. If the numbers mean what they did, give their unit under "
        f"[[variables]], and in the twin's property {UNITS}{variable.name} if that has no model."
    )
    return LedgerError(Code.VARIABLE_UNUSABLE, detail, next_step=step)
