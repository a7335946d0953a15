"""Takes the transactions of one write through its simulated twins."""

from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.rehearsing import tally, turns
from twinledger.client.plans.rehearsing.casting import SimulatedTwins
from twinledger.client.plans.rehearsing.stand_in import (
    HIDDEN,
    SERIES,
    Context,
    Leaf,
    SimulatedTwin,
    pass_deadlines,
)
from twinledger.client.reading.series.recorded_samples import read_samples
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.rules import RuleFirings
from twinledger.client.records.twins import sample_changes
from twinledger.client.wire import from_message
from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.change import Detail
from twinledger.core.twins.operations.exposure import path_of
from twinledger.core.twins.rules.evaluating import MISSING
from twinledger.core.twins.rules.moments import NO_TIME
from twinledger.v1.operation_pb2 import PropertyChange
from twinledger.v1.telemetry_pb2 import CorrectSamples

_WIDENING: Final = 16
_NO_SAMPLE: Final = Leaf(MISSING, NO_TIME)
_KINDS: Final = ("create_twin", "update_twin", "migrate_twin", "record", "correct_samples")


class Rehearsal:
    """One write of one member."""

    def __init__(
        self, session: Session, reads: Reads, simulated: SimulatedTwins, context: Context
    ) -> None:
        self._session = session
        self._reads = reads
        self._simulated = simulated
        self._context = context
        self._unfinished: dict[str, SimulatedTwin] = {}

    async def take(self, operations: Sequence[Operation]) -> None:
        """Takes the next transaction."""
        by_twin = defaultdict[str, list[Operation]](list)
        links = []
        for operation in operations:
            if (kind := operation.WhichOneof("kind")) in _KINDS:
                by_twin[getattr(operation, kind).twin_id].append(operation)
            elif kind in ("relate", "unrelate"):
                note = self._simulated.relate if kind == "relate" else self._simulated.unrelate
                links.append((note, getattr(operation, kind)))
            else:
                await self._simulated.define(operation)
        for twin_id, own in by_twin.items():
            models = (
                operation.migrate_twin.model or operation.create_twin.model
                for operation in reversed(own)
            )
            model = next(filter(None, models), None)
            is_new = own[0].HasField("create_twin")
            await self._simulated.written(twin_id, model, is_new=is_new)
        for sale in (
            operation.transfer_twin
            for operation in operations
            if operation.HasField("transfer_twin")
        ):
            await self._simulated.rebind(sale.twin_id, owner=sale.new_owner)
        for note, link in links:
            await note(link.source_id, link.name, link.target_id)
        for twin_id, own in by_twin.items():
            if twin := await self._simulated.written(twin_id, None, is_new=False):
                await self._write(twin, own)
                self._unfinished[twin.id] = twin
            else:
                for operation in own:
                    is_partial = operation.HasField("correct_samples") or bool(_changes(operation))
                    self._simulated.pass_over(
                        twin_id, _last_samples(operation), is_partial=is_partial
                    )

    def firings(self) -> tuple[RuleFirings, ...]:
        """Returns what each rule would do if the write ended here."""
        twins = [*self._unfinished.values()]
        self._unfinished = {}
        for twin in twins:
            self._context.written = twin.id
            twin.finish()
        pass_deadlines(self._context)
        for twin in twins:
            targets = (target for listed in twin.targets.values() for target in listed)
            for stand_in in (twin, *twin.sources, *targets):
                stand_in.excuse()
        return tally.by_rule(self._context.fired.values())

    async def _write(self, twin: SimulatedTwin, operations: Sequence[Operation]) -> None:
        leaves, details = dict[str, Leaf](), list[Detail]()
        model = await self._simulated.model(twin.model)

        def latest(key: str) -> Leaf:
            return leaves.get(key) or twin.leaves.get(key, _NO_SAMPLE)

        for operation in operations:
            if operation.HasField("migrate_twin"):  # its new rules meet what the write has left
                leaves = {**twin.migrated(operation.migrate_twin.properties), **leaves}
            for change in _changes(operation):
                key = path_of(change)
                value = MISSING if change.delete else HIDDEN
                if change.HasField("set"):
                    (value,) = _stored(model, key, [from_message(change.set)], latest(key))
                leaves[key] = Leaf(value, self._context.now_us)
            for batch in operation.record.batches:
                key, times_us = SERIES + batch.series, batch.times_us[:]
                values = batch.doubles[:] or batch.ints[:] or [*map(from_message, batch.values)]
                if times_us and len(values) == len(times_us):  # else the ledger refuses it
                    values = _stored(model, key, values, latest(key))
                    kind = EventKind.SAMPLES_RECORDED
                    details.append(Detail(0, kind, twin.id, key, times_us, values))
                    if times_us[-1] >= latest(key).time_us:
                        leaves[key] = Leaf(values[-1], times_us[-1])
            if operation.HasField("correct_samples"):
                key = SERIES + operation.correct_samples.series
                detail, new = await self._correct(operation.correct_samples, model, latest(key))
                details.append(detail)
                leaves |= {key: new} if new else {}
        turns.take(twin, leaves, details)

    async def _correct(
        self, correction: CorrectSamples, model: ResolvedModel | None, latest: Leaf
    ) -> tuple[Detail, Leaf | None]:
        """Returns the detail of a correction, and its series' new latest sample, if it has one."""
        key = SERIES + correction.series
        twin_id = correction.twin_id
        new = None
        times_us = list[int]()
        values = list[Any]()
        for change in sorted(
            sample_changes(correction), key=lambda sample_change: sample_change.time_us
        ):
            is_latest = Leaf(change.old, change.time_us) == latest
            if not change.withdrawn:
                times_us.append(change.time_us)
                values += _stored(model, key, [change.new], Leaf(change.old, change.time_us))
                new = Leaf(values[-1], change.time_us) if is_latest else new
            elif is_latest:
                new = await self._latest_left(twin_id, correction, latest.time_us)
        return Detail(0, EventKind.SAMPLES_CORRECTED, twin_id, key, times_us, values), new

    async def _latest_left(self, twin_id: str, correction: CorrectSamples, end_us: int) -> Leaf:
        """Returns the latest sample after a correction that withdraws the present one."""
        span_us = HOUR_US
        with suppress_codes(Code.PRUNED, Code.ACCESS_DENIED):
            while True:
                start = Timestamp(max(end_us - span_us, 0))
                samples = [
                    *await read_samples(
                        self._session,
                        self._reads,
                        twin_id,
                        correction.series,
                        start,
                        Timestamp(end_us + 1),
                    )
                ]
                for change in sample_changes(correction):
                    if (sample := (change.time_us, change.old)) in samples:
                        index = samples.index(sample)
                        new = (change.time_us, change.new)
                        samples[index : index + 1] = [] if change.withdrawn else [new]
                if samples:
                    time_us, value = max(reversed(samples), key=lambda pair: pair[0])
                    return Leaf(value, time_us)
                if span_us >= end_us:
                    return Leaf(MISSING, end_us)
                span_us *= _WIDENING
        return Leaf(HIDDEN, 0)


def _changes(operation: Operation) -> list[PropertyChange]:
    carriers = operation.create_twin, operation.update_twin, operation.migrate_twin
    return [change for carrier in carriers for change in carrier.changes]


def _last_samples(operation: Operation) -> dict[str, Leaf]:
    return {
        SERIES + batch.series: Leaf(value, time_us)
        for batch in operation.record.batches
        for time_us in batch.times_us[-1:]
        for value in batch.doubles[-1:] or batch.ints[-1:] or map(from_message, batch.values[-1:])
    }


def _stored(model: ResolvedModel | None, key: str, values: list[Any], previous: Leaf) -> list[Any]:
    """Returns values as the ledger stores them: as their model or their predecessor makes them."""
    top, _, path = key.partition("/")
    if model is None:
        is_double = type(previous.value) is float
        return [float(value) if is_double and type(value) is int else value for value in values]
    with suppress(LedgerError):  # the ledger rejects them
        slot = Slot.SERIES if key.startswith(SERIES) else Slot(top)
        if kind := model.type_of(slot, path):
            with suppress(LedgerError):  # most values fit as they are, which is faster to see
                return [*map(kind.conform, values)]
        return [model.fit(slot, path, value) for value in values]
    return values
