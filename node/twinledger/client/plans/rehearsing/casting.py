"""Reads the twins, rules and models that a write meets, and simulates each twin.

Every read is unverified, and none may fail. Where a twin is hidden or beyond a limit, a hidden
simulated twin takes its place, with every rule that it may have.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import aclosing
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.cache import RuleCache, read_along
from twinledger.client.plans.consequences.rulebook import Rulebook, TwinFacts
from twinledger.client.plans.rehearsing.stand_in import (
    Binding,
    Context,
    Leaves,
    SimulatedTwin,
    is_silent,
)
from twinledger.client.reading import twin_requests, twin_rules
from twinledger.client.records.rules import RuleVersion
from twinledger.client.records.twins import Twin, TwinSummary
from twinledger.core.inputs.fitting import ResolvedModel
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.queries.trace import MAX_TWINS, Direction
from twinledger.core.twins.models import read_model
from twinledger.core.twins.rules.definitions import ActionKind, Definition
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.model_pb2 import Model

Resolve = Callable[[str], Awaitable[ResolvedModel | None]]
"""Returns a registered model; None for a free label."""

_TARGETS_MAX: Final = 1_000
"""The most twins of one relationship that are read."""
_STEPS_MAX: Final = 3
"""How many relationships lie between a written twin and the last whose rules are followed."""


class SimulatedTwins:
    """The simulated twins of one rehearsal."""

    def __init__(
        self,
        session: Session,
        cache: RuleCache,
        resolve: Resolve,
        context: Context,
        known: Mapping[str, TwinSummary],
    ) -> None:
        """`cache` must be fresh. `known` has twins that the caller has just read."""
        self._session = session
        self._cache = cache
        self._resolve = resolve
        self._context, self._known = context, known
        self._member = context.member
        self._definitions: dict[str, Definition] = {}
        self._new_models: dict[str, Model] = {}
        self._book = cache.book()
        self._book_before = Rulebook({**self._book.rules}, self._book.models)
        self._compiled: dict[str, ResolvedModel] = {}
        self._twins: dict[str, SimulatedTwin] = {}
        self._seen: dict[str, TwinFacts] = {}
        """Each twin's model and owner, empty if hidden. Only those that rules read are kept too."""
        self._bare_targets: dict[str, SimulatedTwin] = {}
        """Simulated twins without values for the others, where a rule acts on them."""
        self._newly_accepted: list[RuleVersion] = []
        self._passed_samples: dict[str, Leaves] = {}
        """The latest samples that the write gives the others, which may yet get a rule."""
        self._partial: set[str] = set()
        """The twins in `_passed_samples` of which the write changes more than samples."""
        self._steps_left: dict[str, int] = {}
        """How far the relationships of each twin have been followed."""
        self._read_along = {
            name for rule in cache.rules for name in read_along(self._definition(rule))
        }

    async def define(self, operation: Operation) -> None:
        """Notes a model that the write registers, or a rule that it adds or accepts."""
        book = self._book
        if operation.HasField("register_model"):
            model = operation.register_model.model
            self._new_models[model.id] = model
            await self._cache.read_models(book, read_model(model).needs)
        book.apply(operation, self._member)
        for rule in book.accepted_in([operation]):
            self._newly_accepted.append(rule)
            self._read_along |= (along := read_along(self._definition(rule)))
            for twin in [*self._seen.values()]:
                if along or not twin.owner or rule in await self._rules(twin):
                    await self.rebind(twin.id)

    async def model(self, model_id: str) -> ResolvedModel | None:
        """Returns a model that is registered, or that the write registers."""
        if model_id in self._new_models and model_id not in self._compiled:
            models = self._book.models | self._new_models
            self._compiled[model_id] = ResolvedModel(model_id, models, {})
        return self._compiled.get(model_id) or await self._resolve(model_id)

    async def written(
        self, twin_id: str, new_model: str | None, *, is_new: bool
    ) -> SimulatedTwin | None:
        """Returns a twin that the write changes, creates or migrates; None if no rule sees it."""
        if is_new and twin_id not in self._twins:
            self._seen[twin_id] = TwinFacts(twin_id, self._member, new_model or "")
            if twin := self._keep(await self._new(self._seen[twin_id])):
                self._steps_left[twin_id] = _STEPS_MAX  # nothing is related to it yet
        elif new_model and not is_new:
            twin = await self.rebind(twin_id, model=new_model)
        else:
            twin = await self._existing(twin_id, is_written=True)
        if twin is not None:
            await self._link(twin, _STEPS_MAX)
        return twin

    def pass_over(self, twin_id: str, samples: Leaves, *, is_partial: bool) -> None:
        """Notes the last samples of a transaction for a twin that no rule sees yet."""
        if is_partial:
            self._partial.add(twin_id)
        if samples:
            self._passed_samples[twin_id] = _newest(self._passed_samples.get(twin_id, {}), samples)

    async def relate(self, source_id: str, name: str, target_id: str) -> None:
        """Notes a relationship that the write adds."""
        if source := await self._existing(source_id, is_written=True):
            await self._link(source, _STEPS_MAX)
            await self._link_targets(source, [(name, target_id)], _STEPS_MAX)
            source.relationships[name, target_id] = None
            source.note_runs()
        else:
            self._partial.add(source_id)

    async def unrelate(self, source_id: str, name: str, target_id: str) -> None:
        """Notes a relationship that the write removes."""
        if source := await self._existing(source_id, is_written=True):
            source.relationships.pop((name, target_id), None)
            source.targets[name] = [
                stand_in for stand_in in source.targets[name] if stand_in.id != target_id
            ]
        else:
            self._partial.add(source_id)

    async def rebind(
        self, twin_id: str, *, model: str = "", owner: str = ""
    ) -> SimulatedTwin | None:
        """Gives a twin its rules after an acceptance, a migration or a transfer."""
        was_passed_over = twin_id in self._seen
        is_migration = bool(model)
        twin = await self._existing(twin_id, is_written=True)
        stored = await self._read(twin_id)
        old = self._seen[twin_id]
        await self._cache.read_models(self._book, [old.model, model])
        new = self._seen[twin_id] = self._book.after_move(old, owner=owner, model=model)
        model = new.model
        rules = await self._rules(new._replace(owner=new.owner or self._member))
        if not (model or old.owner):
            rules += self._possible(twin_id)
        if twin is None:
            twin = self._bare_targets.get(twin_id) or SimulatedTwin(twin_id, model, self._context)
            if stored is not None or not old.owner:
                twin.begin(stored)
            twin.is_partial |= twin_id in self._partial or twin_id in self._bare_targets
            twin.exists |= was_passed_over
            twin.leaves = _newest(twin.leaves, self._passed_samples.get(twin_id, {}))
        twin.model = model
        await self._bind(twin, rules, _STEPS_MAX)
        self._steps_left.pop(twin_id, None)  # its new rules may use other relationships
        if kept := self._keep(twin):
            await self._link(kept, _STEPS_MAX)
            if not is_migration:  # which is a write, and so takes a turn
                kept.meet_new_rules()
        return kept

    async def _new(self, twin: TwinFacts, steps: int = _STEPS_MAX) -> SimulatedTwin:
        return await self._stand_in(twin.id, twin.model, await self._rules(twin), steps)

    async def _rules(self, twin: TwinFacts) -> list[RuleVersion]:
        if any(rule.definition.second.subtypes for rule in self._book.rules.values()):
            await self._cache.read_models(self._book, [twin.model])
        # A rule that the write replaces may fire before that.
        return [*(self._book_before.rules_of(twin) | self._book.rules_of(twin)).values()]

    async def _existing(self, twin_id: str, *, is_written: bool = False) -> SimulatedTwin | None:
        """Returns the simulation of a twin; None if no rule reads its values."""
        if twin_id in self._seen:
            return self._twins.get(twin_id)
        twin = await self._read(twin_id)
        if twin is not None:
            self._seen[twin_id] = await self._cache.facts(self._book, twin)
            rules = await self._rules(self._seen[twin_id])
        else:
            self._seen[twin_id], rules = TwinFacts(twin_id, "", ""), self._possible(twin_id)
            if is_written:
                known = await twin_rules.for_writer(self._session, twin_id)
                rules = [*known.binding, *self._newly_accepted]
        stand_in = await self._stand_in(twin_id, twin.model if twin else "", rules, _STEPS_MAX)
        stand_in.begin(twin)
        stand_in.is_linked = False
        if twin and any(is_silent(binding.definition) for binding in stand_in.bindings):
            stand_in.created_us = await self._created_us(twin_id)
        return self._keep(stand_in)

    async def _created_us(self, twin_id: str) -> int:
        """Returns when the silence of a series without samples began; 0 if that is not known."""
        request = twin_requests.history(twin_id, 0)
        request.page_size = 1
        with suppress_codes(Code.PRUNED, Code.ACCESS_DENIED):
            async with aclosing(self._cache.reads.history(request)) as updates:
                async for first in updates:
                    return first.origin.block_time_us
        return 0

    async def _read(self, twin_id: str) -> Twin | None:
        known = self._known.get(twin_id)
        return known if isinstance(known, Twin) else await self._cache.twin(twin_id)

    def _keep(self, twin: SimulatedTwin) -> SimulatedTwin | None:
        if not (twin.bindings or self._read_along):  # an import may have millions
            return None
        self._twins[twin.id] = twin
        return twin

    async def _stand_in(
        self, twin_id: str, model: str, rules: Iterable[RuleVersion], steps: int
    ) -> SimulatedTwin:
        twin = SimulatedTwin(twin_id, model, self._context)
        await self._bind(twin, rules, steps)
        return twin

    async def _bind(self, twin: SimulatedTwin, rules: Iterable[RuleVersion], steps: int) -> None:
        distinct = {rule.id: rule for rule in rules}.values()
        # The ledger runs a model's rules before the twin's own.
        ordered = sorted(
            distinct, key=lambda version: (bool(version.definition.twin_id), version.name)
        )
        bindings = [
            Binding(version.id, self._definition(version))
            for version in ordered
            if version.kind != "require"
        ]
        twin.rebind(bindings)
        for binding in bindings if steps else ():
            for action in (
                action for action in binding.definition.actions if action.kind is ActionKind.CREATE
            ):
                owner = binding.rule_id.partition("/")[0]
                child = await self._new(TwinFacts("", owner, action.name), steps - 1)
                if child.bindings:
                    child.targets[action.relationship].append(twin)
                    twin.offspring[action.name] = child

    async def _hidden(self, rules: Iterable[RuleVersion]) -> SimulatedTwin:
        twin = await self._stand_in("", "", rules, 0)
        twin.begin(None)
        return twin

    def _possible(self, twin_id: str = "") -> list[RuleVersion]:
        rules = [*self._cache.rules, *self._newly_accepted]
        return [rule for rule in rules if not twin_id or rule.definition.twin_id in ("", twin_id)]

    async def _link(self, twin: SimulatedTwin, steps: int) -> None:
        """Gives a twin those that its rules reach, and those whose rules read it."""
        earlier = self._steps_left.get(twin.id)
        if steps <= (earlier or 0):
            return
        self._steps_left[twin.id], twin.is_linked = steps, True
        if earlier is None:
            await self._link_targets(twin, twin.relationships, steps)
            for name in self._used(twin) if twin.is_partial else ():
                if not twin.targets[name]:
                    twin.targets[name].append(await self._hidden(self._possible()))
            twin.note_runs()
        for target in [
            stand_in for name in self._set_along(twin) for stand_in in twin.targets[name]
        ]:
            await self._link_known(target, steps - 1)
        if steps > 1 and self._read_along:  # a source needs a step to reach its targets
            await self._link_sources(twin, steps)

    async def _link_known(self, twin: SimulatedTwin, steps: int) -> None:
        if self._twins.get(twin.id) is twin:
            await self._link(twin, steps)

    def _used(self, twin: SimulatedTwin) -> set[str]:
        return {name for binding in twin.bindings for name in binding.definition.relationships}

    def _set_along(self, twin: SimulatedTwin) -> list[str]:
        """Returns the relationships whose targets it may change. No rule of the others matters."""
        actions = (action for binding in twin.bindings for action in binding.definition.actions)
        return [
            action.relationship
            for action in actions
            if action.kind is ActionKind.SET and action.relationship
        ]

    async def _link_targets(
        self, twin: SimulatedTwin, relationships: Iterable[tuple[str, str]], steps: int
    ) -> None:
        used = self._used(twin)
        set_along = self._set_along(twin)
        for name, target_id in relationships:
            if name not in used:
                continue
            count = len(twin.targets[name])
            if count > _TARGETS_MAX or any(
                stand_in.id == target_id for stand_in in twin.targets[name]
            ):
                continue
            if count == _TARGETS_MAX:
                target = await self._hidden(self._possible())
            else:
                target = await self._existing(target_id) or self._bare_targets.setdefault(
                    target_id, SimulatedTwin(target_id, "", self._context)
                )
            twin.targets[name].append(target)
            target.sources.append(twin)
            if name in set_along:
                await self._link_known(target, steps - 1)

    async def _link_sources(self, twin: SimulatedTwin, steps: int) -> None:
        writer = await twin_rules.for_writer(self._session, twin.id)
        unseen = self._possible() if writer.has_more else writer.reading
        if not twin.is_hidden:
            request = twin_requests.trace(
                twin.id, Direction.UPSTREAM, 1, sorted(self._read_along), MAX_TWINS
            )
            trace = await self._cache.reads.trace(request, None)
            unseen = self._possible() if len(trace.twins) == MAX_TWINS else unseen
            for traced_twin in (
                other for other in trace.twins if other.id != twin.id and not other.retired
            ):
                if source := await self._existing(traced_twin.id):
                    await self._link(source, steps - 1)
        if unseen and not any(not stand_in.id for stand_in in twin.sources):
            source = await self._hidden(unseen)
            for name in self._read_along:
                source.targets[name].append(twin)
            source.note_runs()
            twin.sources.append(source)

    def _definition(self, rule: RuleVersion) -> Definition:
        if rule.id not in self._definitions:
            self._definitions[rule.id] = read_definition(rule.definition)
        return self._definitions[rule.id]


def _newest(old: Leaves, new: Leaves) -> Leaves:
    return {
        **old,
        **{key: leaf for key, leaf in new.items() if leaf.time_us >= old.get(key, leaf).time_us},
    }
