"""Tries the settings against the server and the ledger, and creates the twins that are missing."""

from collections import defaultdict
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from typing import Final, TypeAlias

from asyncua import ua
from asyncua.ua.attribute_ids import AttributeIds

from twinledger.client import Identity, Ledger, connect, operations
from twinledger.client.internal.reading import for_each
from twinledger.connectors.fitting import model_unit
from twinledger.connectors.opcua.session import Session, batches, open_session
from twinledger.connectors.opcua.settings import Settings
from twinledger.connectors.opcua.subscription import Subscription
from twinledger.connectors.opcua.values import change_of, lasting_error
from twinledger.connectors.opcua.variables import Variable
from twinledger.files import platform
from twinledger.inputs.units import to_model
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import first_few
from twinledger.proofs.wording.phrases import plural

Result: TypeAlias = tuple[str, str | LedgerError]

_TIMEOUT_SECONDS: Final = 10.0
_FAULTS_LISTED: Final = 10
_TWINS_PER_TRANSACTION: Final = 50
_HISTORY_READ: Final = 1 << ua.AccessLevel.HistoryRead


async def check(settings: Settings, identity: Identity) -> AsyncGenerator[Result, None]:
    """Yields each thing that it tried, with a remark or an error. A connector may be running."""
    variables = [Variable(each) for each in settings.variables]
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
        async with connect(
            profile=settings.ledger.profile, identity=identity, timeout_seconds=_TIMEOUT_SECONDS
        ) as ledger:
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
    faults = await subscription.add(variables)
    usable = [each for each in variables if each not in faults]
    nodes, not_good = [session.node_id(each.mapping.node) for each in usable], 0
    for variable, data in zip(usable, await session.read(nodes), strict=True):
        if error := lasting_error(variable, data):
            faults[variable] = error
        elif isinstance(change_of(variable, data, platform.now_us()).outcome, LedgerError):
            not_good += 1
    levels = [it.to_python() for it in await session.read(nodes, AttributeIds.UserAccessLevel)]
    without = sum(not (isinstance(each, int) and each & _HISTORY_READ) for each in levels)
    remarks = [f"{len(variables) - len(faults):,} of {len(variables):,} can be recorded"]
    if not_good:
        remarks.append(f"no good value now: {not_good:,}")
    if without:
        remarks.append(f"no history, so an outage leaves a gap: {without:,}")
    if unqueued := sum(each.queue_size == 1 for each in usable):
        remarks.append(f"no queue, so quick changes are not seen: {unqueued:,}")
    return [("the variables", "; ".join(remarks)), *_listed(faults)]


async def _check_twins(
    ledger: Ledger, settings: Settings, variables: Sequence[Variable]
) -> list[Result]:
    results, faults = list[Result](), dict[Variable, LedgerError]()
    if missing := await _missing_twins(ledger, settings):
        step = "Create them, as --create-twins does, or let this identity read them."
        error = LedgerError(Code.TWIN_NOT_FOUND, first_few(sorted(missing)), next_step=step)
        results.append(("the twins", error))
    for variable in variables:
        if variable.unit and (row := variable.mapping.row()).twin not in missing:
            try:
                to_model(variable.unit, await model_unit(ledger, row.twin, row.name))
            except LedgerError as error:
                faults[variable] = error
    return [*results, *_listed(faults), ("the readings", privacy_remark(settings))]


def privacy_remark(settings: Settings) -> str:
    """Says who will see the readings."""
    public = sum(not each.is_private() for each in settings.variables)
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
        yield from ((each.label, faults[each]) for each in variables[:_FAULTS_LISTED])
        if more := variables[_FAULTS_LISTED:]:
            yield plural(len(more), "more variable"), LedgerError(code)


async def _missing_twins(ledger: Ledger, settings: Settings) -> set[str]:
    missing = set()

    async def look_up(twin_id: str) -> None:
        try:
            await ledger.twins.get(twin_id)
        except LedgerError as error:
            if error.code is Code.TWIN_NOT_FOUND:
                missing.add(twin_id)
            elif error.code is not Code.ACCESS_DENIED:
                raise

    await for_each({each.row().twin for each in settings.variables}, look_up)
    return missing


async def create_twins(settings: Settings, identity: Identity) -> list[str]:
    """Creates the twins that the settings name and the ledger lacks, and returns their ids."""
    async with connect(profile=settings.ledger.profile, identity=identity) as ledger:
        await ledger.linearize()
        missing = sorted(await _missing_twins(ledger, settings))
        for batch in batches(missing, _TWINS_PER_TRANSACTION):
            await ledger.submit(*map(operations.create_twin, batch))
    return missing
