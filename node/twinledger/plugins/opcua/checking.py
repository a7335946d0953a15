"""Tries the settings against the server and the ledger, and creates the twins that are missing."""

from collections import defaultdict
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from typing import Final, TypeAlias

from asyncua import ua
from asyncua.ua.attribute_ids import AttributeIds

from twinledger.client import Finding, Identity, Ledger, connect, operations
from twinledger.client.internal.connection import session_of
from twinledger.client.internal.writing import find_private_names, has_private_series, private_among
from twinledger.connectors.readings import Kind
from twinledger.core.inputs.units import check_unit
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name, twin_name
from twinledger.core.ledger.untrusted import first_few
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.private.collections import is_custodian
from twinledger.plugins.opcua.destinations import (
    UNITS,
    Destination,
    ledger_of,
    look_up,
    resume,
    unit_error,
)
from twinledger.plugins.opcua.session import Session, batches, open_session
from twinledger.plugins.opcua.settings import Settings
from twinledger.plugins.opcua.subscription import Subscription
from twinledger.plugins.opcua.values import change_of, lasting_error
from twinledger.plugins.opcua.variables import Variable
from twinledger.system.consent import declared_paths
from twinledger.system.files import platform
from twinledger.system.warning import redirected, warn

Result: TypeAlias = tuple[str, str | LedgerError]
_PrivateUnits: TypeAlias = dict[tuple[str, tuple[str, ...]], dict[str, str]]
"""The properties that name units, by their twin and their readers."""

_FAULTS_LISTED: Final = 10
_OPERATIONS_PER_TRANSACTION: Final = 50
_PRIVATE_UNITS_PER_TRANSACTION: Final = 16
_HISTORY_READ: Final = 1 << ua.AccessLevel.HistoryRead


async def check(settings: Settings, identity: Identity) -> AsyncGenerator[Result]:
    """Yields each thing that it tried, with a remark or an error. A connector may be running."""
    variables = [Variable(variable) for variable in settings.variables]
    try:
        async with open_session(settings.server) as session:
            yield "the server", f"{settings.server.address} accepts the login, {session.security}"
            if session.clock_error:
                yield "the server's clock", session.clock_error
            for result in await _check_variables(session, settings, variables):
                yield result
    except LedgerError as error:
        yield "the server", error
    try:
        async with ledger_of(settings, identity) as ledger:
            await ledger.consortium()
            yield "the ledger", f"accepts {identity.name}"
            for result in await _check_twins(ledger, settings, variables):
                yield result
    except LedgerError as error:
        yield "the ledger", error


async def _check_variables(
    session: Session, settings: Settings, variables: Sequence[Variable]
) -> list[Result]:
    subscription = await Subscription.create(session, settings.server)
    faults = await subscription.give_units(variables)
    faults |= await subscription.add([variable for variable in variables if variable not in faults])
    usable = [variable for variable in variables if variable not in faults]
    nodes = [session.node_id(variable.mapping.node) for variable in usable]
    not_good = 0
    for variable, data in zip(usable, await session.read(nodes), strict=True):
        if error := lasting_error(variable, data):
            faults[variable] = error
        elif isinstance(change_of(variable, data, platform.now_us()).outcome, LedgerError):
            not_good += 1
    levels = [
        level.to_python() for level in await session.read(nodes, AttributeIds.UserAccessLevel)
    ]
    without = sum(not (isinstance(level, int) and level & _HISTORY_READ) for level in levels)
    remarks = [f"{len(variables) - len(faults):,} of {len(variables):,} can be recorded"]
    if not_good:
        remarks.append(f"no good value now: {not_good:,}")
    if without:
        remarks.append(f"no history, so an outage leaves a gap: {without:,}")
    if unqueued := sum(variable.queue_size == 1 for variable in usable):
        remarks.append(f"no queue, so quick changes are not seen: {unqueued:,}")
    return [("the variables", "; ".join(remarks)), *_listed(faults)]


async def _check_twins(
    ledger: Ledger, settings: Settings, variables: Sequence[Variable]
) -> list[Result]:
    results = list[Result]()
    faults = dict[Variable, LedgerError]()
    destinations = await look_up(ledger, variables)
    if missing := _missing_twins(destinations):
        step = "Create them, as --create-twins does, or let this identity read them."
        error = LedgerError(Code.TWIN_NOT_FOUND, first_few(sorted(missing)), next_step=step)
        results.append(("the twins", error))
    for destination in destinations:
        variable = destination.variable
        variable.stored_unit = destination.noted_unit
        try:
            check_unit(variable.name, variable.unit, destination.model_unit)
        except LedgerError as error:
            faults[variable] = error
        if variable.unit and variable.has_other_unit and not destination.takes_unit():
            faults[variable] = unit_error(variable)
    if count := sum(_lacks_unit(destination) for destination in destinations if destination.twin):
        remark = f"bare numbers, without a unit in a model or in {UNITS}NAME: {count:,}"
        results.append(("the units", remark))
    return [*results, *_listed(faults), ("the readings", privacy_remark(settings))]


def privacy_remark(settings: Settings) -> str:
    """Says who will see the readings."""
    public = sum(not variable.is_private() for variable in settings.variables)
    if not settings.variables:
        return "there are no [[variables]] yet; --browse proposes them"
    if settings.outbox.is_private() or not public:
        return "all are private"
    count = plural(public, "variable")
    return f"no readers for {count}, so PUBLIC unless the ledger has them as private"


def _listed(faults: Mapping[Variable, LedgerError]) -> Iterator[Result]:
    """Yields the first few faults of each code, and the number of the others."""
    by_code = defaultdict[Code, list[Variable]](list)
    for variable, error in faults.items():
        by_code[error.code].append(variable)
    for code, variables in by_code.items():
        yield from ((variable.label, faults[variable]) for variable in variables[:_FAULTS_LISTED])
        if more := variables[_FAULTS_LISTED:]:
            yield plural(len(more), "more variable"), LedgerError(code)


def _missing_twins(destinations: Sequence[Destination]) -> set[str]:
    return {
        destination.variable.twin
        for destination in destinations
        if not (destination.twin or destination.is_hidden)
    }


def _lacks_unit(destination: Destination) -> bool:
    return bool(destination.variable.unit) and not (
        destination.model_unit or destination.noted_unit
    )


async def create_twins(settings: Settings, identity: Identity) -> tuple[list[str], int, int]:
    """Creates the missing twins, and notes the units of new destinations that have no model.

    Returns:
        The ids of those twins, and the numbers of public and of private units.

    Raises:
        LedgerError: PROPERTY_IS_PRIVATE if a missing twin's id may be mistyped. Nothing was sent.
    """
    variables = [Variable(variable) for variable in settings.variables]
    async with open_session(settings.server) as session:
        await (await Subscription.create(session, settings.server)).give_units(variables)
    async with connect(profile=settings.ledger.profile, identity=identity) as ledger:
        destinations = await look_up(ledger, variables)
        missing = sorted(_missing_twins(destinations))
        await _refuse_doubtful_twins(ledger, settings, destinations)
        await resume(
            ledger,
            bare := [
                destination
                for destination in destinations
                if _lacks_unit(destination) and not destination.model
            ],
        )
        declared = declared_paths(settings.outbox.public)
        declared_units = []
        undeclared_units = []
        private: _PrivateUnits = defaultdict(dict)
        for destination in (
            destination
            for destination in bare
            if not (destination.is_hidden or destination.variable.latest_us)
        ):
            twin_id = destination.variable.twin
            unit = {UNITS + destination.variable.name: destination.variable.unit}
            if (readers := _readers(settings, destination)) is not None:
                private[twin_id, readers] |= unit
            elif destination.variable.name in declared:
                declared_units.append(operations.update_twin(twin_id, set=unit))
            else:
                undeclared_units.append(operations.update_twin(twin_id, set=unit))
        changes = [*map(operations.create_twin, missing), *undeclared_units]
        for batch in batches(changes, _OPERATIONS_PER_TRANSACTION):
            await ledger.submit(*batch)
        for batch in batches(declared_units, _OPERATIONS_PER_TRANSACTION):
            await ledger.submit(*batch, public=True)
        await _note_private(ledger, private)
    return missing, len(declared_units) + len(undeclared_units), sum(map(len, private.values()))


async def _refuse_doubtful_twins(
    ledger: Ledger, settings: Settings, destinations: Sequence[Destination]
) -> None:
    """Raises if a missing twin would publish a name that is private on another twin."""
    missing = _missing_twins(destinations)
    declared = declared_paths(settings.outbox.public)
    public = [
        destination.variable
        for destination in destinations
        if destination.variable.twin in missing
        and destination.variable.name not in declared
        and _readers(settings, destination) is None
    ]
    if not public:
        return
    names = (variable.name for variable in public)
    planned = await _planned_private(ledger, settings, destinations)
    private = await find_private_names(session_of(ledger), names, planned, None)
    for variable in public:
        if variable.name in private.twins:
            name = path_name(variable.name)
            twin = twin_name(variable.twin)
            detail = (
                f"{twin} does not exist, and {private.describe(variable.name)}, so the id may be"
                " mistyped; nothing was created"
            )
            step = (
                f"Check the twin of {variable.label}. If it is right, give it readers, or list"
                f" {name} in outbox.public to show it to every member for ever."
            )
            raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail, next_step=step)


async def _planned_private(
    ledger: Ledger, settings: Settings, destinations: Sequence[Destination]
) -> set[tuple[str, str]]:
    """Returns the twins and names that will be private, by the settings or by a private model."""
    session = session_of(ledger)
    variables = [target.variable for target in destinations]
    series = {(source.twin, source.name) for source in variables if source.kind is Kind.SAMPLE}
    private = set[tuple[str, str]]()
    if series and await has_private_series(session):
        private = await private_among(session, series, None)
    for destination in destinations:
        if _readers(settings, destination) is not None:
            private.add((destination.variable.twin, destination.variable.name))
    return private


async def _note_private(ledger: Ledger, units: _PrivateUnits) -> None:
    """Gives one warning of each kind, since each unit would get the same."""
    findings = list[Finding]()
    with redirected(findings.append):
        for (twin_id, readers), own in units.items():
            for part in batches([*own.items()], _PRIVATE_UNITS_PER_TRANSACTION):
                await ledger.twins.update(twin_id, set=dict(part), readers=readers)
    warn({finding.code: finding for finding in reversed(findings)}.values())


def _readers(settings: Settings, destination: Destination) -> tuple[str, ...] | None:
    """Returns who may read a unit besides the own member; None if its series is public."""
    twin, variable = destination.twin, destination.variable
    if twin and any(series.name == variable.name for series in twin.private_series):
        return ()  # the settings may name readers that it has lost
    sections = variable.mapping, settings.outbox
    if not any(section.is_private() for section in sections):
        return None
    readers = next((section.readers for section in sections if section.readers is not None), ())
    return tuple(
        reader for reader in readers if not is_custodian(reader)
    )  # only a series may have it
