"""Tries the settings against the broker and the ledger, and records nothing."""

from collections.abc import AsyncGenerator
from typing import Final

from twinledger.client import Identity, Ledger, connect
from twinledger.connectors.mapping.remarks import destination_remark, privacy_remark
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.mqtt.payloads import sparkplug_error
from twinledger.plugins.mqtt.publishing import require_features
from twinledger.plugins.mqtt.session import Limits, Session, open_session
from twinledger.plugins.mqtt.settings import ReadingMapping, Settings
from twinledger.plugins.mqtt.topics import fill

_TIMEOUT_SECONDS: Final = 10.0
_NO_TWIN: Final = "(check)"
"""Stands for the twin in the topic of a probe."""


async def check(
    settings: Settings, identity: Identity
) -> AsyncGenerator[tuple[str, str | LedgerError]]:
    """Yields each thing that it tried, with a remark or an error. A connector may be running."""
    try:
        async with open_session(settings.broker, trial=True) as session:
            yield "the broker", await _check_subscriptions(session, settings)
            if settings.publish:
                try:
                    yield "publishing", await _check_publishing(session, settings)
                except LedgerError as error:
                    yield "publishing", error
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
                    yield (
                        mapping.topic.text,
                        await _check_mapping(ledger, mapping)
                        + privacy_remark(mapping, settings.outbox, settings.readings),
                    )
                except LedgerError as error:
                    yield mapping.topic.text, error
    except LedgerError as error:
        yield "the ledger", error


async def _check_subscriptions(session: Session, settings: Settings) -> str:
    address = settings.broker.address
    if session.resumed:
        return (
            f"{address} accepts the login; no subscription was tried, because the broker gave "
            "this check an existing session, which may be the connector's"
        )
    for topic_filter in settings.filters:
        await session.subscribe(topic_filter)
    return f"{address} accepts the login and the subscriptions"


async def _check_publishing(session: Session, settings: Settings) -> str:
    """With MQTT 3.1.1 only a message can tell. An empty one leaves nothing retained."""
    limits = session.limits
    require_features(settings, limits)
    features = f"QoS {limits.qos}"
    states = [publication.state for publication in settings.publish if publication.state]
    if states and limits.retain:
        features = f"retained messages and {features}"
    for state in states if settings.broker.version != "5" else ():
        topic = fill(state.text, {"twin": _NO_TWIN})
        try:
            await session.publish(topic, "")
        except LedgerError as error:
            detail = (
                f"it ended the connection at an empty message to {topic}, so it lacks "
                f"{features.replace(' and ', ' or ')}, or forbids the topic"
            )
            raise LedgerError(Code.BROKER_LIMITED, detail) from error
    size = (
        f", up to {limits.packet_bytes:,} bytes"
        if limits.packet_bytes < Limits().packet_bytes
        else ""
    )
    return f"the broker takes {features}{size}"


async def _check_mapping(ledger: Ledger, mapping: ReadingMapping) -> str:
    if error := sparkplug_error(mapping.topic.text):
        raise error
    return await destination_remark(ledger, mapping)
