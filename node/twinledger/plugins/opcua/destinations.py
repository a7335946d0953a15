"""Asks the ledger about the series or property into which a variable is recorded.

A new outbox has no positions, so the ledger's latest values stand for them. And only the ledger
says whether a destination takes values in another unit than before: its model converts them, or
else the twin's property ``units/NAME`` must name that unit.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import AbstractAsyncContextManager
from typing import Any, Final

from twinledger.client import Identity, Ledger, Section, Twin, Value, connect
from twinledger.client.internal.connection import session_of
from twinledger.client.internal.reading import PlainReads, for_each
from twinledger.client.internal.writing import planner_of
from twinledger.connectors.fitting import SLOTS, fitted
from twinledger.connectors.readings import Kind, Row
from twinledger.core.inputs.fitting import ResolvedModel
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.proofs.wording.phrases import time_text
from twinledger.plugins.opcua.settings import Settings
from twinledger.plugins.opcua.variables import Variable, is_same_unit
from twinledger.system.rpc import RETRYABLE
from twinledger.system.warning import redirected
from twinledger.v1.twin_service_pb2 import GetTotalsRequest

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
        model: The twin's registered model, if it has one.
        reported: Its properties, with the private ones that this identity may read.
        is_hidden: Whether it has a value or a unit that this identity cannot read, or may have.
    """

    def __init__(self, variable: Variable) -> None:
        self.variable = variable
        self.twin: Twin | None = None
        self.model: ResolvedModel | None = None
        self.reported: Mapping[str, Value] = {}
        self.is_hidden = False

    @property
    def model_unit(self) -> str:
        """The unit to which the model has its values converted."""
        variable = self.variable
        return self.model.unit_of(SLOTS[variable.kind], variable.name) if self.model else ""

    @property
    def noted_unit(self) -> str:
        """The unit that the twin's property names."""
        return str(self.reported.get(UNITS + self.variable.name, ""))

    async def resume(self, ledger: Ledger) -> None:
        """Gives the variable its position. Raises if the ledger can tell it later, but not now."""
        variable, twin = self.variable, self.twin
        try:
            values = await self._latest_values(ledger, twin) if twin else []
        except LedgerError as error:
            if error.code in _PASSING:
                raise
            values = []
            self.is_hidden = error.code is not Code.SERIES_ERASED
        if values:
            time_us = max(at_us for at_us, _ in values)
            last = [value for at_us, value in values if at_us == time_us]
            # The twin may have got its model after that value.
            variable.resume_from(
                time_us, lambda candidate: candidate in last or self._as_stored(candidate) in last
            )
        for content in twin.opened if twin else ():
            if content.error and content.path == f"{Section.REPORTED}/{UNITS}{variable.name}":
                if content.error.code in _PASSING:
                    raise content.error
                self.is_hidden = True
        self.is_hidden |= bool(twin and twin.partial and not values)
        variable.stored_unit = "" if self.model_unit else self.noted_unit
        variable.has_position = True

    async def _latest_values(self, ledger: Ledger, twin: Twin) -> list[tuple[int, Any]]:
        """Returns the latest with its time, and all from then on that corrections took away."""
        name = self.variable.name
        values = list[tuple[int, Any]]()
        if self.variable.kind is Kind.PROPERTY:
            own = (
                stored
                for stored in twin.properties
                if (stored.section, stored.path) == (Section.REPORTED, name)
            )
            return [
                (at_us, stored.value) for stored in own if (at_us := stored.origin.observed_at_us)
            ]
        public = [series for series in twin.series if series.name == name]
        private = [
            latest_sample for latest_sample in twin.private_latest if latest_sample.name == name
        ]
        if not (public or private or await _was_withdrawn(ledger, twin, name)):
            return []
        values += [(series.latest_us, series.value) for series in public]
        for sample in private:
            if sample.error or sample.gaps:
                raise sample.error or LedgerError(Code.SERIES_IS_PRIVATE)
            values += [] if sample.time_us is None else [(sample.time_us, sample.value)]
        start_us = values[0][0] if values else None
        corrections = await ledger.twins.corrections(twin.id, name, start_us)
        return values + [
            (change.time_us, change.old)
            for correction in corrections
            for change in correction.changes
        ]

    def _as_stored(self, value: Value) -> object:
        """Returns a value of the server as the ledger would have it."""
        variable = self.variable
        if self.model:
            row = Row(
                variable.kind, variable.twin, variable.name, 0, encode(value), 0, variable.unit
            )
            with suppress_codes(Code.UNIT_MISMATCH, Code.MODEL_VIOLATION):
                row = fitted(row, self.model, is_untyped=False)
                return self.model.fit(SLOTS[variable.kind], variable.name, decode(row.value))
        return value

    def takes_unit(self) -> bool:
        """Returns whether values in the variable's present unit can follow the stored ones."""
        unit = self.variable.unit
        return bool(unit and (self.model_unit or is_same_unit(unit, self.noted_unit)))


async def _was_withdrawn(ledger: Ledger, twin: Twin, series: str) -> bool:
    """A public series leaves its twin with its last sample. Proving that it had none is slow."""
    if twin.version == 1:
        return False
    session = session_of(ledger)
    tomorrow_us = (session.time.now_us // DAY_US + 1) * DAY_US
    request = GetTotalsRequest(twin_id=twin.id, series=series, to_us=tomorrow_us)
    return any(totals.corrections for totals in await PlainReads(session).totals(request, None))


async def look_up(ledger: Ledger, variables: Iterable[Variable]) -> list[Destination]:
    """Returns the destinations of `variables`. It reads each twin once."""
    destinations = [*map(Destination, variables)]
    by_twin = defaultdict[str, list[Destination]](list)
    for destination in destinations:
        by_twin[destination.variable.twin].append(destination)

    async def read(twin_id: str) -> None:
        try:
            twin = await ledger.twins.get(twin_id)
        except LedgerError as error:
            if error.code not in (Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
                raise
            for target in by_twin[twin_id]:
                target.is_hidden = error.code is Code.ACCESS_DENIED
            return
        model = await planner_of(ledger).models.get(twin.model)
        reported = twin.reported
        for target in by_twin[twin_id]:
            target.twin = twin
            target.model = model
            target.reported = reported

    await ledger.linearize()
    with redirected(lambda _warning: None):  # about periods that no position depends on
        await for_each(by_twin, read)
    return destinations


async def resume(ledger: Ledger, destinations: Iterable[Destination]) -> None:
    """Does `Destination.resume` for several at a time."""
    by_subject = {destination.variable.subject: destination for destination in destinations}
    with redirected(lambda _warning: None):
        await for_each(by_subject, lambda subject: by_subject[subject].resume(ledger))


def unit_error(variable: Variable) -> LedgerError:
    """Returns the refusal of a variable whose destination does not take its new unit."""
    detail = (
        f"its unit is now {variable.unit or 'missing'}, but the {variable.subject} is in "
        f"{variable.stored_unit}"
    )
    if variable.latest_us > variable.checked_us > 0:
        detail += f"; values after {time_text(variable.checked_us)} may be in either"
    step = (
        "Map it to a new series. If the numbers mean what they did, give their unit under "
        f"[[variables]], and in the twin's property {UNITS}{variable.name} if that has no model."
    )
    return LedgerError(Code.VARIABLE_UNUSABLE, detail, next_step=step)
