"""Runs the connector, through outages of the server and the ledger."""

import asyncio
import logging
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NoReturn

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from twinledger.client import Identity
from twinledger.connectors import Outbox, Problem
from twinledger.connectors.mapping.restating import restate_row
from twinledger.connectors.metrics import serving_metrics
from twinledger.connectors.private_table import Series
from twinledger.connectors.problems import OTHERS
from twinledger.connectors.readings import Row
from twinledger.core.ledger.deferred import import_deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.plugins.opcua.backfill import History
from twinledger.plugins.opcua.destinations import (
    Destination,
    ledger_of,
    look_up,
    resume,
    unit_error,
)
from twinledger.plugins.opcua.intake import Intake
from twinledger.plugins.opcua.session import Session, open_session
from twinledger.plugins.opcua.settings import Settings, VariableMapping
from twinledger.plugins.opcua.subscription import Subscription
from twinledger.plugins.opcua.variables import Variable, erased_digests
from twinledger.system.files import platform
from twinledger.system.rpc import cancel_and_wait

_SERVER: Final = "the server"
_CLOCK: Final = "the server's clock"
_UNPLACED: Final = "variables that are new to the outbox"
_PAUSE_SECONDS_MIN: Final = 0.1
_PAUSES: Final = {
    Code.OPCUA_UNAVAILABLE: (_PAUSE_SECONDS_MIN, 5.0),
    Code.OPCUA_REFUSED: (60.0, 60.0),  # a server may lock an account after a few wrong passwords
    Code.CONFIG_INVALID: (_PAUSE_SECONDS_MIN, 5.0),  # a file that is just being replaced
}
"""The shortest and the longest pause before the next connection, in seconds."""
_STEADY_SECONDS: Final = 5.0
"""How long a connection must last to end a problem."""
_RETRY_SECONDS: Final = 10.0
"""How often refused variables are tried again: a server that starts may not have them yet."""
_REVIEW_SECONDS: Final = 30.0
"""How often it checks the units, stores how long it has watched, and looks for open gaps."""
_LEDGER_SECONDS: Final = 20.0
"""How long a new subscription waits for the ledger's answer about some of its variables."""
_UNSEEN: Final = (
    "%s cannot read what the ledger has of the %s (%s in all): its twin is missing, or hidden in "
    "whole or part. If another outbox has recorded it, its present value may be doubled, and "
    "values since then may be missing without a gap. Check its samples and its unit then."
)

_logger = logging.getLogger(__name__)


class _Outbox(Outbox):
    def __init__(self, mappings: Iterable[VariableMapping], file: Path, **options: Any) -> None:
        super().__init__(file, **options)
        self._with_unit = {mapping.row().subject: mapping for mapping in mappings if mapping.unit}

    def _restated(self, row: Row, /) -> Row:
        mapping = self._with_unit.get(row.subject)
        return restate_row(row, mapping) if mapping else row

    def _telling_marks(self, gone: Mapping[Series, Iterable[range]], /) -> dict[str, bytes]:
        return erased_digests(self._marks, gone)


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
    outbox = _Outbox(
        settings.variables,
        settings.outbox.file,
        profile=settings.ledger.profile,
        identity=identity,
        on_problem=on_problem,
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
        on_subscribed: Callable[[int], None],
    ) -> None:
        self._settings = settings
        self._identity = identity
        self._problems = outbox.problems
        self._on_subscribed = on_subscribed
        self._variables = [Variable(variable, outbox.mark) for variable in settings.variables]
        self._intake = Intake(outbox)
        self._absent: Sequence[Variable] = ()
        """The variables that the subscription lacks."""
        self._accepted_units: dict[Variable, str] = {}
        self._asking: asyncio.Task[None] | None = None
        self._fresh = {
            variable
            for variable in self._variables
            if not (variable.has_position or variable.started_us)
        }
        """The variables of a first start, until the first attempt to subscribe has ended."""
        self._is_subscribed, self._pause_seconds = False, _PAUSE_SECONDS_MIN

    async def run(self) -> NoReturn:
        await self._intake.note_start(self._fresh)
        try:
            while True:
                await self._connect()
                self._fresh.clear()
                await asyncio.sleep(self._pause_seconds)
        finally:
            await cancel_and_wait(*filter(None, [self._asking]))

    async def _connect(self) -> None:
        try:
            async with open_session(self._settings.server) as session:
                await self._serve(session)
        except LedgerError as error:
            if error.code not in _PAUSES:
                raise
            self._is_subscribed = False
            self._problems.report(_SERVER, error)
            shortest, longest = _PAUSES[error.code]
            self._pause_seconds = min(max(shortest, 2 * self._pause_seconds), longest)

    async def _serve(self, session: Session) -> NoReturn:
        if session.clock_error:
            self._problems.report(_CLOCK, session.clock_error)
        else:
            self._problems.resolve(_CLOCK)
        subscription = await Subscription.create(session, self._settings.server)
        history = History(session, self._intake)
        await self._subscribe(subscription, self._variables, _LEDGER_SECONDS)
        self._is_subscribed = True
        self._on_subscribed(len(self._variables) - len(self._absent))
        begun_at = tried_at = review_at = time.monotonic()
        while True:
            changes = await subscription.receive()
            await self._intake.store(changes, history.backfill)
            # Most servers report nothing more of a deleted variable, even if it is made again.
            if deleted := [variable for variable, own in changes.items() if own[-1].is_deletion]:
                await subscription.remove(deleted)
                self._absent = [*self._absent, *deleted]
            if time.monotonic() - begun_at >= _STEADY_SECONDS:
                self._pause_seconds = _PAUSE_SECONDS_MIN
                self._problems.resolve(_SERVER)
            if time.monotonic() >= review_at:
                await self._review(subscription, history)
                review_at = time.monotonic() + _REVIEW_SECONDS
            if self._absent and time.monotonic() - tried_at >= _RETRY_SECONDS:
                await session.introduce()
                await self._subscribe(subscription, self._absent, 0)
                tried_at = time.monotonic()

    async def _review(self, subscription: Subscription, history: History) -> None:
        """Most servers do not announce that a unit has changed, so it has to ask."""
        absent = set(self._absent)
        await subscription.check_units(
            [variable for variable in self._variables if variable.unit and variable not in absent]
        )
        if subscription.complete_us:
            await self._intake.note_watched(self._variables, subscription.complete_us)
        await history.retry(self._variables)

    async def _subscribe(
        self, subscription: Subscription, variables: Sequence[Variable], wait_seconds: float
    ) -> None:
        """Adds the variables that are ready. For the others it asks the ledger, for a while."""
        asked_us = platform.now_us() + subscription.lead_us
        refused = await subscription.give_units(variables)
        if unready := [
            variable
            for variable in variables
            if variable not in refused and not self._is_ready(variable)
        ]:
            if self._asking is None or self._asking.done():
                if self._asking:
                    self._asking.result()
                self._asking = asyncio.create_task(self._ask_ledger(unready))
            await asyncio.wait([self._asking], timeout=wait_seconds)
        waiting = {variable for variable in unready if not self._is_ready(variable)}
        refused |= {variable: unit_error(variable) for variable in waiting if variable.has_position}
        ready = [
            variable
            for variable in variables
            if variable not in refused and variable not in waiting
        ]
        for variable in {*ready} - self._fresh:
            variable.count_wait(subscription.lead_us)
        self._fresh.clear()
        refused |= await subscription.add(ready)
        await self._intake.note_absent(refused, asked_us)
        for variable in self._absent:
            if variable not in refused:
                self._problems.resolve(variable.label, Code.VARIABLE_UNUSABLE)
        for variable, error in refused.items():
            self._problems.report(variable.label, error)
        if not refused:
            self._problems.resolve(OTHERS, Code.VARIABLE_UNUSABLE)
        self._absent = [
            variable for variable in variables if variable in refused or variable in waiting
        ]

    def _is_ready(self, variable: Variable) -> bool:
        has_fitting_unit = (
            not variable.has_other_unit or self._accepted_units.get(variable) == variable.unit
        )
        return variable.has_position and has_fitting_unit

    async def _ask_ledger(self, variables: Sequence[Variable]) -> None:
        new = list[Destination]()
        try:
            async with ledger_of(self._settings, self._identity) as ledger:
                for checked in await look_up(ledger, variables):
                    if checked.takes_unit():
                        self._accepted_units[checked.variable] = checked.variable.unit
                    if not checked.variable.has_position:
                        new.append(checked)
                await resume(ledger, new)
        except LedgerError as error:
            if not all(variable.has_position for variable in variables):
                detail = f"they begin when the ledger has said what it has ({error.summary})"
                step = "If this lasts, check the nodes. The wait counts as an outage."
                self._problems.report(
                    _UNPLACED, LedgerError(Code.READINGS_DELAYED, detail, next_step=step)
                )
        else:
            self._problems.resolve(_UNPLACED, Code.READINGS_DELAYED)
        placed = (destination for destination in new if destination.variable.has_position)
        if unseen := [
            destination.variable.subject
            for destination in placed
            if destination.is_hidden or not destination.twin
        ]:
            _logger.warning(
                _UNSEEN, self._identity.name, unseen[0], plural(len(unseen), "variable")
            )

    def why_not_ready(self) -> str:
        """The ledger does not count: while it is away, the outbox keeps the readings."""
        return "" if self._is_subscribed else "it has no subscription at the server"

    def metrics(self) -> Iterator[Metric]:
        prefix = "twinledger_opcua_"
        yield GaugeMetricFamily(
            f"{prefix}connected", "1 while it is subscribed.", self._is_subscribed
        )
        yield GaugeMetricFamily(
            f"{prefix}refused", "Variables that are not being recorded.", len(self._absent)
        )
        yield CounterMetricFamily(f"{prefix}gaps", "Gaps of variables.", self._intake.gap_count)
        # Most gaps are noticed at a start, before the first scrape, where a counter shows no rise.
        noticed_us = (gap.noticed_us for variable in self._variables for gap in variable.gaps[-1:])
        yield GaugeMetricFamily(
            f"{prefix}last_gap_timestamp_seconds",
            "When the latest gap was noticed; 0 if there is none.",
            max(noticed_us, default=0) / 10**6,
        )
        values = CounterMetricFamily(f"{prefix}values", "Values received.", labels=["outcome"])
        for outcome, count in self._intake.counts.items():
            values.add_metric([outcome], count)
        yield values
