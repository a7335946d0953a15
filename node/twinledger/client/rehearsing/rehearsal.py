"""Reads the twins and rules that a write meets, and takes its transactions through them."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.reading.series.recorded_samples import read_samples
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.rules import RuleVersion
from twinledger.client.records.twins import Twin, TwinSummary, sample_changes
from twinledger.client.rehearsing.stand_in import HIDDEN, SERIES, Binding, Leaf, StandIn
from twinledger.client.rule_warnings.cache import RuleCache, read_along
from twinledger.client.wire import from_message
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.ledger.limits import HOUR_US
from twinledger.ledger.receipt import EventKind
from twinledger.twins.change import Detail
from twinledger.twins.operations.exposure import path_of
from twinledger.twins.rules.definitions import Definition
from twinledger.twins.rules.evaluating import MISSING
from twinledger.twins.rules.moments import NO_TIME
from twinledger.twins.rules.well_formed import read_definition
from twinledger.v1.operation_pb2 import CreateTwin
from twinledger.v1.telemetry_pb2 import CorrectSamples

_TARGETS_MAX: Final = 100
"""The most twins of one relationship whose own rules are followed."""
_WIDENING: Final = 16
_NO_SAMPLE: Final = Leaf(MISSING, NO_TIME)
_KINDS: Final = ("create_twin", "update_twin", "migrate_twin", "record", "correct_samples")


class Rehearsal:
    """One write of one member. Every read is a node's word, and none may fail."""

    def __init__(
        self,
        session: Session,
        reads: Reads,
        cache: RuleCache,
        old_before_us: int,
        known: Mapping[str, TwinSummary],
    ) -> None:
        """`cache` must be fresh. `known` has twins that the caller has just read."""
        self._session = session
        self._reads = reads
        self._cache = cache
        self._now_us, self._old_before_us = session.time.now_us, old_before_us
        self._known = known
        self._definitions: dict[str, Definition] = {}
        self._twins: dict[str, StandIn] = {}
        self._links = defaultdict[str, list[tuple[str, str]]](list)
        """The name and target of each twin's relationships that are not followed yet."""
        self._linked: set[str] = set()
        self._unbound: set[str] = set()
        """The twins whose values no rule reads. They have no lasting stand-in."""
        self._is_read_along = any(read_along(self._definition(each)) for each in cache.rules)

    async def take(self, operations: Iterable[Operation]) -> None:
        """Takes the next transaction."""
        by_twin = defaultdict[str, list[Operation]](list)
        for each in operations:
            if (kind := each.WhichOneof("kind")) in _KINDS:
                by_twin[getattr(each, kind).twin_id].append(each)
            elif kind == "relate" and (await self._twin(each.relate.source_id)).bindings:
                self._links[each.relate.source_id].append((each.relate.name, each.relate.target_id))
        for twin_id, own in by_twin.items():
            creation = own[0].create_twin if own[0].HasField("create_twin") else None
            twin = await self._twin(twin_id, creation)
            for model in filter(None, (each.migrate_twin.model for each in own)):
                twin.rebind(self._bindings(await self._accepted(twin_id, model)))
                self._twins[twin_id] = twin
            if twin.bindings or self._is_read_along:
                await self._link(twin, with_sources=creation is None)
                await self._write(twin, own)

    def finish(self) -> list[tuple[str, Binding]]:
        """Returns each twin's id with each of its rules that would act."""
        for twin in self._twins.values():
            twin.finish()
        bound = ((twin.id, each) for twin in self._twins.values() for each in twin.ever_bound)
        return [(twin_id, each) for twin_id, each in bound if each.count or each.old_count]

    async def _write(self, twin: StandIn, operations: Sequence[Operation]) -> None:
        leaves, details = dict[str, Leaf](), list[Detail]()
        for each in operations:
            carriers = each.create_twin, each.update_twin, each.migrate_twin
            for change in (it for carrier in carriers for it in carrier.changes):
                value = from_message(change.set) if change.HasField("set") else HIDDEN
                leaves[path_of(change)] = Leaf(MISSING if change.delete else value, self._now_us)
            for batch in each.record.batches:
                key, times_us = SERIES + batch.series, batch.times_us[:]
                values = batch.doubles[:] or batch.ints[:] or [*map(from_message, batch.values)]
                if not times_us or len(values) != len(times_us):
                    continue  # the ledger refuses it
                kind = EventKind.SAMPLES_RECORDED
                details.append(Detail(0, kind, twin.id, key, times_us, values))
                if times_us[-1] >= (leaves.get(key) or twin.leaves.get(key, _NO_SAMPLE)).time_us:
                    leaves[key] = Leaf(values[-1], times_us[-1])
            if each.HasField("correct_samples"):
                details.append(await self._correct(twin, each.correct_samples, leaves))
        twin.take(leaves, details)

    async def _correct(
        self, twin: StandIn, correction: CorrectSamples, leaves: dict[str, Leaf]
    ) -> Detail:
        """Returns the detail of a correction, and adds its series' new latest sample, if any."""
        key, changes = SERIES + correction.series, sample_changes(correction)
        latest = leaves.get(key) or twin.leaves.get(key, _NO_SAMPLE)
        for change in changes:
            if Leaf(change.old, change.time_us) == latest:
                leaves[key] = Leaf(change.new, change.time_us)
                if change.withdrawn:
                    leaves[key] = await self._latest_left(twin.id, correction, latest.time_us)
        kept = sorted((it for it in changes if not it.withdrawn), key=lambda it: it.time_us)
        times_us, values = [it.time_us for it in kept], [it.new for it in kept]
        return Detail(0, EventKind.SAMPLES_CORRECTED, twin.id, key, times_us, values)

    async def _latest_left(self, twin_id: str, correction: CorrectSamples, end_us: int) -> Leaf:
        """Returns the latest sample after a correction that withdraws the present one."""
        span_us = HOUR_US
        with suppress_codes(Code.PRUNED, Code.ACCESS_DENIED):
            while True:
                start = Timestamp(max(end_us - span_us, 0))
                query = twin_id, correction.series, start, Timestamp(end_us + 1)
                samples = [*await read_samples(self._session, self._reads, *query)]
                for change in sample_changes(correction):
                    if (sample := (change.time_us, change.old)) in samples:
                        index, new = samples.index(sample), (change.time_us, change.new)
                        samples[index : index + 1] = [] if change.withdrawn else [new]
                if samples:
                    time_us, value = max(reversed(samples), key=lambda it: it[0])
                    return Leaf(value, time_us)
                if span_us >= end_us:
                    return Leaf(MISSING, end_us)
                span_us *= _WIDENING
        return Leaf(HIDDEN, 0)

    async def _twin(self, twin_id: str, creation: CreateTwin | None = None) -> StandIn:
        """Returns a twin's stand-in. One that is hidden may be bound by any rule of a model."""
        if twin_id in self._twins:
            return self._twins[twin_id]
        cache, twin = self._cache, None
        rules: Sequence[RuleVersion] = ()
        if creation is not None:
            rules = await self._accepted(twin_id, creation.model)
        elif twin_id not in self._unbound:
            known = self._known.get(twin_id)
            twin = known if isinstance(known, Twin) else await cache.twin(twin_id)
            possible = [each for each in cache.rules if each.definition.twin_id in ("", twin_id)]
            rules = possible if twin is None else await cache.binding(twin)
        stand_in = StandIn(twin_id, self._bindings(rules), self._now_us, self._old_before_us)
        if not (stand_in.bindings or self._is_read_along):  # an import may have millions
            self._unbound.add(twin_id)
            return stand_in
        if creation is None:
            stand_in.begin(twin)
        if twin is not None and stand_in.bindings:
            self._links[twin_id] = [(each.name, each.target_id) for each in twin.relationships]
        self._twins[twin_id] = stand_in
        return stand_in

    async def _accepted(self, twin_id: str, model: str) -> list[RuleVersion]:
        """Returns the rules that would bind a twin of the writer's member that has a model."""
        owner = self._session.identity.member if self._session.identity else ""
        accepted = (each for each in self._cache.rules if owner in each.accepted_by)
        return [each for each in accepted if await self._cache.is_for(each, twin_id, model)]

    def _bindings(self, rules: Iterable[RuleVersion]) -> list[Binding]:
        """Returns those that can act, a model's before the twin's own, as the ledger runs them."""
        ordered = sorted(rules, key=lambda each: (bool(each.definition.twin_id), each.name))
        return [Binding(it.id, self._definition(it)) for it in ordered if it.kind != "require"]

    async def _link(self, twin: StandIn, *, with_sources: bool = False) -> None:
        """Gives a twin those that its rules reach, and those whose rules read it."""
        used = {name for each in twin.bindings for name in each.definition.relationships}
        for name, target_id in self._links.pop(twin.id, ()):
            if name in used and len(twin.targets[name]) < _TARGETS_MAX:
                target = await self._twin(target_id)
                twin.targets[name].append(target)
                target.sources.append(twin)
        if twin.id not in self._linked:
            self._linked.add(twin.id)
            twin.note_runs()
            if with_sources and self._is_read_along and not twin.is_partial:
                for source in await self._cache.sources(twin.id):
                    await self._link(await self._twin(source.id))

    def _definition(self, rule: RuleVersion) -> Definition:
        if rule.id not in self._definitions:
            self._definitions[rule.id] = read_definition(rule.definition)
        return self._definitions[rule.id]
