"""Tries the settings against the broker and the ledger, and records nothing."""

from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Final

from twinledger.client import Identity, Ledger, connect
from twinledger.connectors.mqtt.session import open_session
from twinledger.connectors.mqtt.settings import ReadingMapping, Settings
from twinledger.connectors.mqtt.topics import names_in
from twinledger.connectors.units import ModelUnits, converted
from twinledger.ledger.errors import Code, LedgerError

_TIMEOUT_SECONDS: Final = 10.0


async def check(
    settings: Settings, identity: Identity
) -> AsyncIterator[tuple[str, str | LedgerError]]:
    """Yields each thing that it tried, with a remark or an error. A connector may be running."""
    try:
        async with open_session(settings.broker, trial=True) as session:
            for topic_filter in settings.filters:
                await session.subscribe(topic_filter)
        yield "the broker", f"{settings.broker.address} accepts the login and the subscriptions"
    except LedgerError as error:
        yield "the broker", error
    try:
        async with connect(
            profile=settings.ledger.profile, identity=identity, timeout_seconds=_TIMEOUT_SECONDS
        ) as ledger:
            await ledger.consortium()
            yield "the ledger", f"accepts {identity.name}"
            for mapping in settings.readings:
                try:
                    yield mapping.topic.text, await _check_mapping(ledger, mapping)
                except LedgerError as error:
                    yield mapping.topic.text, error
    except LedgerError as error:
        yield "the ledger", error


async def _check_mapping(ledger: Ledger, mapping: ReadingMapping) -> str:
    """Returns a remark on a mapping. Which twins a topic's parts will name, only messages tell."""
    name = mapping.series or mapping.property or ""
    if names_in(mapping.twin):
        prefix = mapping.twin.partition("{")[0]
        async with aclosing(ledger.twins.summaries(prefix=prefix)) as twins:
            if await anext(twins, None) is None:
                raise LedgerError(Code.TWIN_NOT_FOUND, f"none fits {mapping.twin}")
        return f"goes to {name} of {mapping.twin}; each twin is checked with its first reading"
    unit = await ModelUnits().unit(ledger, mapping.twin, name)
    converted(0, mapping.unit or "", unit)
    return f"goes to {name} of {mapping.twin}" + (f", in {unit}" if unit else "")
