"""Tries the first writes of a plan on a node, and looks for doubtful values in all of them."""

import asyncio
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from twinledger.bulk.importing.comparison import Comparison, Write
from twinledger.bulk.importing.delivery import operations_of, refused_position, transactions_of
from twinledger.bulk.importing.findings import cause_of
from twinledger.bulk.importing.route_steps import trials
from twinledger.bulk.importing.sample_writes import SamplePacker, position_of
from twinledger.bulk.records import Fate, Item, Position
from twinledger.client import operations
from twinledger.client.connection.failures import Rejected
from twinledger.client.connection.session import Session
from twinledger.client.delivery.loads import Batch
from twinledger.client.plans.doubts import doubts
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.records.approvals import RECOUNT_NEEDED
from twinledger.client.sending.guards import check_operations
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import Code, LedgerError

_TRIED_MAX: Final = 50
"""The greatest number of operations of each kind that are simulated."""
_DOUBTS_MAX: Final = 8
_EXAMINED_MAX: Final = 2_000
_RULE_ON_ROUTE: Final = (
    "a rule rejects a migrated twin, which has no properties until it has its present model;"
    " disable the rule (docs/rules.md), import, and accept it again"
)
_TURN: Final = 100
"""The number of writes after which the event loop gets a turn."""


class Simulations:
    """Adds to a comparison the refusals and warnings that only a simulation shows."""

    def __init__(self, session: Session, writer: Writer, timeout_seconds: float | None) -> None:
        self._session = session
        self._writer = writer
        self._timeout_seconds = timeout_seconds

    async def run(self, comparison: Comparison, models: Sequence[Write]) -> None:
        """Tries a finished comparison. `models` are the writes that register its models."""
        await self._try_out(comparison)
        await self._try_routes(comparison, models)
        await self._try_corrections(comparison)

    async def is_denied(self, transaction: Sequence[operations.Operation]) -> bool:
        """Returns whether the importer lacks a right for a transaction."""
        rejection = await self._rejection(transaction)
        return rejection is not None and rejection.code is Code.ACCESS_DENIED

    async def _rejection(self, transaction: Sequence[operations.Operation]) -> Rejected | None:
        async with best_effort(
            self._session, self._timeout_seconds
        ):  # not every writer may simulate
            try:
                await self._writer.simulate_as_is(transaction, self._timeout_seconds)
            except Rejected as rejection:
                return rejection
        return None

    async def _try_out(self, comparison: Comparison) -> None:
        """Simulates the first writes of each kind, for what only a node knows: rights and rules."""
        limits = comparison.limits
        is_new = comparison.models.keys() - comparison.existing.keys()
        is_new.update(write.twins[0] for _, writes in comparison.stages for write in writes)
        packer = SamplePacker(comparison.staging, limits)
        firsts: dict[object, list[Batch]] = {}
        for stretch in islice(packer.stretches(), _EXAMINED_MAX):
            firsts.setdefault(stretch[0].twin_id, stretch)
            size = sum(batch.cost.size for batch in stretch)
            if len(firsts) == _TRIED_MAX or size > limits.max_transaction_bytes // 100:
                break
        creations = () if comparison.new["models"] else comparison.creations
        changes = (change for change in comparison.changes if is_new.isdisjoint(change.twins))
        phases: list[Iterator[Sequence[Write | Batch]]] = [
            transactions_of(islice(comparison.firsts, _TRIED_MAX), limits),
            transactions_of(islice(creations, _TRIED_MAX), limits),
            transactions_of(islice(changes, _TRIED_MAX), limits),
            packer.packed(runs for runs in firsts.values() if runs[0].twin_id not in is_new),
        ]
        for phase in phases:
            writes = next(phase, ())
            rejection = await self._rejection(operations_of(writes)) if writes else None
            if rejection and rejection.code is not Code.RULE_TOO_COSTLY:  # that is sent in parts
                _refuse(comparison, writes, rejection)
        for writes in (comparison.creations, comparison.changes):
            built = [write for write in writes if not callable(write.operation)]
            comparison.warnings += await self._doubts(built)

    async def _doubts(self, writes: Sequence[Write]) -> list[Finding]:
        """Returns the first few warnings about times, or raises what signing would, much later."""
        doubted = dict[Finding, None]()
        now_us = self._session.time.now_us
        for start in range(0, len(writes), _TURN):
            part = operations_of(writes[start : start + _TURN])
            check_operations(part, now_us)
            if len(doubted) < _DOUBTS_MAX:
                doubted |= dict.fromkeys(doubts(part, now_us))
            await asyncio.sleep(0)
        return [*islice(doubted, _DOUBTS_MAX)]

    async def _try_routes(self, comparison: Comparison, models: Sequence[Write]) -> None:
        """Simulates every step of the routes, and the first samples of each stage."""
        for trial in trials(comparison):
            rejection = await self._rejection(operations_of(trial))
            if rejection and rejection.code is Code.MODEL_NOT_FOUND:
                rejection = await self._rejection(operations_of([*models, *trial]))
            if rejection and rejection.code in (Code.RULE_VIOLATED, Code.ACCESS_DENIED):
                is_rule = rejection.code is Code.RULE_VIOLATED
                cause = _RULE_ON_ROUTE if is_rule else cause_of(rejection)
                comparison.refuse(Position(position_of(trial[0]).file), cause, rejection.detail)
                return

    async def _try_corrections(self, comparison: Comparison) -> None:
        """Simulates corrections without their recounts, which are checked after all else."""
        planned = comparison.corrections
        for series, (position, change) in islice(planned.firsts().items(), _TRIED_MAX):
            if series in comparison.staging.private:
                continue
            correction = operations.correct_samples(*series, [change], planned.reason)
            try:
                await self._writer.simulate_as_is([correction], self._timeout_seconds)
            except Rejected as rejection:
                if rejection.code not in RECOUNT_NEEDED:
                    count = planned.drop(series)
                    comparison.accounts.add(Item.READINGS, Fate.REFUSED, count)
                    comparison.refuse(position, cause_of(rejection), rejection.detail, count=count)
            except LedgerError as error:
                if error.code is not Code.ACCESS_DENIED:  # not every writer may simulate
                    raise


def _refuse(comparison: Comparison, writes: Sequence[Write | Batch], rejection: Rejected) -> None:
    """Notes the write for which a simulation was rejected."""
    position = refused_position(writes, rejection)
    detail = rejection.detail
    if position is None:
        is_known = not isinstance(writes[0], Batch)
        index = (rejection.receipt.failed_operation or 0) if is_known else 0
        position = position_of(writes[min(index, len(writes) - 1)])
        detail += "" if is_known else " (a sample from this line on)"
    comparison.refuse(position, cause_of(rejection), detail)
