"""Runs the connector, through outages of the server and the ledger."""

import asyncio
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import nullcontext
from typing import Final, NoReturn

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from twinledger.client import Identity
from twinledger.connectors import Outbox, Problem
from twinledger.connectors.metrics import serving_metrics
from twinledger.connectors.opcua.backfill import History
from twinledger.connectors.opcua.intake import Intake
from twinledger.connectors.opcua.session import Session, open_session
from twinledger.connectors.opcua.settings import Settings
from twinledger.connectors.opcua.subscription import Subscription
from twinledger.connectors.opcua.variables import Variable
from twinledger.connectors.problems import OTHERS
from twinledger.ledger.deferred import import_deferred
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import host_and_port

_SERVER: Final = "the server"
_CLOCK: Final = "the server's clock"
_PAUSE_SECONDS_MIN: Final = 0.1
_PAUSE_SECONDS_MAX: Final = {
    Code.OPCUA_UNAVAILABLE: 5.0,
    Code.OPCUA_REFUSED: 60.0,  # a server may lock an account after many wrong passwords
    Code.CONFIG_INVALID: 5.0,  # a certificate or password that is just being replaced
}
_STEADY_SECONDS: Final = 5.0
"""How long a connection must last to end a problem."""
_RETRY_SECONDS: Final = 10.0
"""How often refused variables are tried again: a server that starts may not have them yet."""


async def run(
    settings: Settings,
    identity: Identity,
    on_problem: Callable[[Problem], None],
    on_subscribed: Callable[[int], None],
) -> NoReturn:
    """Runs until it is cancelled. `on_subscribed` gets the number of variables at each connection.

    Raises:
        LedgerError: the outbox cannot be used, or the address of the metrics is taken.
    """
    import_deferred()
    outbox = Outbox(
        settings.outbox.file,
        profile=settings.ledger.profile,
        identity=identity,
        on_problem=on_problem,
        **settings.outbox.options(),
    )
    async with outbox:
        connector = _Connector(settings, outbox, on_subscribed)
        listen = settings.metrics.listen
        async with (
            serving_metrics(
                *host_and_port(listen), outbox, connector.metrics, connector.why_not_ready
            )
            if listen
            else nullcontext()
        ):
            await connector.run()


class _Connector:
    def __init__(
        self, settings: Settings, outbox: Outbox, on_subscribed: Callable[[int], None]
    ) -> None:
        self._server, self._problems = settings.server, outbox.problems
        self._on_subscribed = on_subscribed
        self._variables = [Variable(each, outbox.mark) for each in settings.variables]
        self._intake = Intake(outbox)
        self._refused: Sequence[Variable] = ()
        self._is_subscribed, self._pause_seconds = False, _PAUSE_SECONDS_MIN

    async def run(self) -> NoReturn:
        while True:
            try:
                async with open_session(self._server) as session:
                    await self._serve(session)
            except LedgerError as error:
                if error.code not in _PAUSE_SECONDS_MAX:
                    raise
                self._is_subscribed = False
                self._problems.report(_SERVER, error)
                self._pause_seconds = min(2 * self._pause_seconds, _PAUSE_SECONDS_MAX[error.code])
            await asyncio.sleep(self._pause_seconds)

    async def _serve(self, session: Session) -> NoReturn:
        if session.clock_error:
            self._problems.report(_CLOCK, session.clock_error)
        else:
            self._problems.resolve(_CLOCK)
        subscription = await Subscription.create(session, self._server)
        history = History(session, self._intake)
        await self._subscribe(subscription, self._variables)
        self._is_subscribed = True
        self._on_subscribed(len(self._variables) - len(self._refused))
        begun_at = tried_at = time.monotonic()
        while True:
            await self._intake.store(await subscription.receive(), history.backfill)
            if time.monotonic() - begun_at >= _STEADY_SECONDS:
                self._pause_seconds = _PAUSE_SECONDS_MIN
                self._problems.resolve(_SERVER)
            if self._refused and time.monotonic() - tried_at >= _RETRY_SECONDS:
                await session.introduce()
                await self._subscribe(subscription, self._refused)
                tried_at = time.monotonic()

    async def _subscribe(self, subscription: Subscription, variables: Sequence[Variable]) -> None:
        refused = await subscription.add(variables)
        for variable in self._refused:
            if variable not in refused:
                self._problems.resolve(variable.label, Code.VARIABLE_UNUSABLE)
        for variable, error in refused.items():
            self._problems.report(variable.label, error)
        if not refused:
            self._problems.resolve(OTHERS, Code.VARIABLE_UNUSABLE)
        self._refused = [*refused]

    def why_not_ready(self) -> str:
        """The ledger does not count: while it is away, the outbox keeps the readings."""
        return "" if self._is_subscribed else "it has no subscription at the server"

    def metrics(self) -> Iterator[Metric]:
        prefix = "twinledger_opcua_"
        yield GaugeMetricFamily(
            f"{prefix}connected", "1 while it is subscribed.", self._is_subscribed
        )
        yield GaugeMetricFamily(
            f"{prefix}refused", "Variables that the server refuses.", len(self._refused)
        )
        yield CounterMetricFamily(f"{prefix}gaps", "Gaps of variables.", self._intake.gap_count)
        values = CounterMetricFamily(f"{prefix}values", "Values received.", labels=["outcome"])
        for outcome, count in self._intake.counts.items():
            values.add_metric([outcome], count)
        yield values
