"""Runs the connector: keeps both directions going through outages of the broker and the ledger."""

import asyncio
from collections.abc import Callable, Coroutine, Iterator, Sequence
from functools import lru_cache, partial
from pathlib import Path
from typing import Any, Final, NoReturn

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from twinledger.client import Identity, connect
from twinledger.connectors import Outbox, Problem
from twinledger.connectors.mapping.restating import restate_row
from twinledger.connectors.metrics import serving_metrics
from twinledger.connectors.readings import Kind, Row
from twinledger.core.ledger.deferred import import_deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name, twin_name
from twinledger.plugins.mqtt.contents import reread
from twinledger.plugins.mqtt.intake import Intake, confirmed_digests
from twinledger.plugins.mqtt.publishing import Publisher, require_features
from twinledger.plugins.mqtt.session import Session, open_session
from twinledger.plugins.mqtt.settings import ReadingMapping, Settings
from twinledger.plugins.mqtt.subscriptions import SESSION, Subscriptions
from twinledger.plugins.mqtt.topics import can_give
from twinledger.system.backoff import repeat_with_backoff
from twinledger.system.rpc import cancel_and_wait, end_if_cancelled

_BROKER: Final = "the broker"
_BROKER_ERRORS: Final = (
    Code.BROKER_UNREACHABLE,
    Code.BROKER_REFUSED,
    Code.BROKER_TLS_FAILED,
    Code.CONFIG_INVALID,  # a certificate or password that is just being replaced
)
_PAUSE_SECONDS_MIN: Final = 0.1
_PAUSE_SECONDS_MAX: Final = 5.0
_STEADY_SECONDS: Final = 5.0
"""How long a connection must last to end a problem: two clients with one id take turns."""


class _MappedOutbox(Outbox):
    """An outbox that knows what the mappings say of its series and properties."""

    def __init__(self, mappings: Sequence[ReadingMapping], file: Path, **options: Any) -> None:
        super().__init__(file, **options)
        self._mappings = mappings
        self._sources = lru_cache(maxsize=65_536)(self._mappings_of)

    def _is_untyped(self, row: Row, /) -> bool:
        return any(source.is_bare() for source in self._sources(row.kind, row.twin, row.name))

    def _restated(self, row: Row, /) -> Row:
        sources = self._sources(row.kind, row.twin, row.name)
        return restate_row(row, sources[0]) if len(sources) == 1 else row

    def _telling_marks(self, _gone: object, /) -> dict[str, bytes]:
        return {key: self._marks[key] for key in confirmed_digests(self, self._marks)}

    def _mappings_of(self, kind: str, twin_id: str, path: str) -> list[ReadingMapping]:
        """Returns the mappings from which a row may have come."""
        if kind == Kind.ANSWER:
            return []
        twin = twin_name(twin_id)
        name = path_name(path)
        return [
            mapping
            for mapping in self._mappings
            if can_give(mapping.twin, twin)
            if can_give((mapping.series if kind == Kind.SAMPLE else mapping.property) or "", name)
        ]


async def run(
    settings: Settings,
    identity: Identity,
    on_problem: Callable[[Problem], None],
    on_subscribed: Callable[[list[str]], None],
) -> NoReturn:
    """Runs until it is cancelled. `on_subscribed` is called once, with the topic filters.

    Raises:
        LedgerError: the outbox cannot be used, or the address of the metrics is taken.
    """
    import_deferred()
    outbox = _MappedOutbox(
        settings.readings,
        settings.outbox.file,
        profile=settings.ledger.profile,
        identity=identity,
        on_problem=on_problem,
        reread=partial(reread, settings),
        **settings.outbox.options(),
    )
    async with outbox:
        connector = _Connector(settings, identity, outbox, on_subscribed)
        listen = settings.metrics.listen
        async with serving_metrics(listen, outbox, connector.metrics, connector.why_not_ready):
            await connector.run()


class _Connector:
    def __init__(
        self,
        settings: Settings,
        identity: Identity,
        outbox: Outbox,
        on_subscribed: Callable[[list[str]], None],
    ) -> None:
        self._settings = settings
        self._identity = identity
        self._outbox = outbox
        self._intake = Intake(settings, outbox)
        self._subscriptions = Subscriptions(settings, outbox, self._intake.heard, on_subscribed)
        self._publishers = [
            Publisher(publication, outbox.problems) for publication in settings.publish
        ]
        self._session: Session | None = None
        self._has_worked = False
        """Whether the last connection lasted, or was ended on purpose."""

    async def run(self) -> NoReturn:
        await repeat_with_backoff(self._connect, _PAUSE_SECONDS_MIN, _PAUSE_SECONDS_MAX)

    async def _connect(self) -> bool:
        """Serves one connection until it ends, and returns whether it worked."""
        self._has_worked = False
        try:
            origins = self._subscriptions.origins()
            async with open_session(self._settings.broker, origins=origins) as session:
                self._session = session
                await self._serve(session)
        except LedgerError as error:
            if error.code not in _BROKER_ERRORS:
                raise
            self._outbox.problems.report(_BROKER, error)
        return self._has_worked

    async def _serve(self, session: Session) -> None:
        """Lets the intake finish when the connection fails: it has noted what it is storing."""
        self._subscriptions.begin(session)
        self._note_features(session)
        works: list[Coroutine[Any, Any, None]] = [self._subscriptions.run(session), self._steady()]
        works.append(self._intake.confirm(session))
        works += [self._publish(publisher, session) for publisher in self._publishers]
        intake = asyncio.create_task(self._intake.run(session))
        others = [asyncio.create_task(work) for work in works]
        try:
            done, _ = await asyncio.wait([intake, *others], return_when=asyncio.FIRST_EXCEPTION)
            for task in done:
                error = task.exception()
                if not isinstance(error, LedgerError) or error.code not in _BROKER_ERRORS:
                    task.result()
                else:
                    session.abandon(error)
            await intake
        finally:
            await cancel_and_wait(intake, *others)
            if session.ended_on is not None:  # the broker is there, and the other twins wait
                self._has_worked = True

    def _note_features(self, session: Session) -> None:
        try:
            require_features(self._settings, session.limits)
        except LedgerError as error:
            self._outbox.problems.report(_BROKER, error)
        else:
            self._outbox.problems.resolve(_BROKER, Code.BROKER_LIMITED)

    async def _steady(self) -> None:
        await asyncio.sleep(_STEADY_SECONDS)
        self._has_worked = True
        for code in _BROKER_ERRORS:
            self._outbox.problems.resolve(_BROKER, code)
        self._outbox.problems.resolve(SESSION)

    async def _publish(self, publisher: Publisher, session: Session) -> None:
        profile = self._settings.ledger.profile
        while True:
            try:
                async with connect(profile=profile, identity=self._identity) as ledger:
                    await publisher.run(ledger, session)
            except LedgerError as error:
                if error.code in (Code.BROKER_UNREACHABLE, Code.BROKER_TLS_FAILED):
                    raise
                end_if_cancelled()
                self._outbox.problems.report(publisher.subject, error)
            await asyncio.sleep(_PAUSE_SECONDS_MAX)

    def why_not_ready(self) -> str:
        """The ledger does not count: while it is away, the outbox keeps the readings."""
        if self._session is None or not self._session.is_open:
            return "it is not connected to the broker"
        return "" if self._subscriptions.has_subscribed else "it has not subscribed yet"

    def metrics(self) -> Iterator[Metric]:
        is_open = self._session is not None and self._session.is_open
        yield GaugeMetricFamily("twinledger_mqtt_connected", "1 while it has a broker.", is_open)
        published = sum(publisher.published for publisher in self._publishers)
        yield CounterMetricFamily("twinledger_mqtt_published", "Messages sent.", published)
        messages = CounterMetricFamily(
            "twinledger_mqtt_messages", "Messages received.", labels=["outcome"]
        )
        for outcome, count in self._intake.counts.items():
            messages.add_metric([outcome], count)
        yield messages
