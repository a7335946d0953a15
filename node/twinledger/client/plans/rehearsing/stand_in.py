"""One twin under its rules, in the order of ``execution.rules.rule_pass``. It is pure.

It errs towards a firing: it takes every rule to have its rights, and no dead time to be running. It
does not know what a rule remembers either. So a run that old samples begin and leave open counts
too, since the next samples, or time alone, would make it fire. So does a deadline that they set.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple

from twinledger.client.records.twins import Twin
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.twins.rules import old_data
from twinledger.core.twins.rules.deciding import Budget, Read, entry_at, holds, leaf_keys
from twinledger.core.twins.rules.definitions import ActionKind, Definition, RuleKind, overlap
from twinledger.core.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.core.twins.rules.expressions import HAS, RELATED, Node, own_paths, related_path
from twinledger.core.twins.rules.moments import NO_TIME, at_rest
from twinledger.core.twins.rules.old_data import NEWS, Age
from twinledger.core.twins.rules.operands import Failure
from twinledger.core.twins.rules.progress import Run, Watch
from twinledger.core.twins.rules.support import Reading, find_support

SERIES: Final = "telemetry/"
HIDDEN: Final = object()
"""A value that the client cannot learn."""
UNREADABLE: Final = "it is hidden from this client"
_CHAIN_MAX: Final = 16
"""How many triggers in a row are followed. Rules can trigger each other for ever."""
_WAITS_US: Final = (0, *(1_000_000 << exponent for exponent in range(32)))
"""The times from now at which a condition that reads `now` is tried: up to 68 years."""


class Leaf(NamedTuple):
    """A property or the latest sample of a series, with the time of its oldest cause.

    A property that the write has not changed has `NO_TIME`. `writer` is the `when` that set it.
    """

    value: object
    time_us: int
    writer: Definition | None = None


Leaves = Mapping[str, Leaf]


class Firing(NamedTuple):
    """One time that a rule would act.

    Attributes:
        time_us: The time of its cause.
        is_late: Whether the series of its cause has a later sample.
        is_corrected: Whether its cause is a correction.
        is_certain: False if it depends on something that the client cannot know.
        age: The age for which the ledger leaves actions out.
    """

    time_us: int
    is_late: bool = False
    is_corrected: bool = False
    is_certain: bool = True
    age: Age = NEWS


@dataclass(slots=True)
class Binding:
    """A rule that binds a twin, and its firings so far.

    Attributes:
        count: The number of the certain ones.
        left_out: How many of those leave out a command or a desired value.
        old_causes: For each firing whose cause is old, and that the ledger does not disarm, the
            twin that the write was changing.
        run_values: What its actions computed, if the present run began with such a firing.
    """

    rule_id: str
    definition: Definition
    watch: Watch = field(default_factory=Watch)
    count: int = 0
    left_out: int = 0
    old_causes: list[str] = field(default_factory=list)
    run_values: list[object] | None = None


class Deadline(NamedTuple):
    """A `when` that time alone will fire, because of an old change to the twin `written`."""

    twin: "SimulatedTwin"
    binding: Binding
    cause_us: int
    written: str


@dataclass(slots=True)
class Context:
    """What the twins of one rehearsal share.

    Attributes:
        old_before_us: A cause before this time is old.
        member: That of the first author, which accepts the write's rules and owns its new twins.
        written: The twin that the write is changing.
        fired: The rules that have fired, by their identity.
        chain: The number of triggers that have led to the present one.
        deadlines: The deadlines that have not fired, by the identity of their rule.
        protocol: 3 if the ledger leaves out actions for old data.
    """

    now_us: int
    old_before_us: int
    member: str
    budget: Budget = field(default_factory=lambda: Budget(INT_MAX))
    written: str = ""
    fired: dict[int, Binding] = field(default_factory=dict)
    chain: int = 0
    deadlines: dict[int, Deadline] = field(default_factory=dict)
    protocol: int = Feature.SECOND_EDITION.since

    def age(self, rule: Definition, time_us: int, *, is_late: bool = False) -> Age:
        """Returns the age of a firing that no `Watcher` has decided, given its newest reading."""
        if not Feature.OLD_DATA.is_in(self.protocol) or rule.second is None:
            return NEWS
        return Age(max(self.now_us - time_us, 0), is_late)

    def cause_us(self, firing: Firing) -> int:
        """Returns the time of a firing's cause. That of a superseded, corrected sample is old."""
        is_superseded = firing.is_late and firing.is_corrected
        return min(firing.time_us, self.old_before_us - 1) if is_superseded else firing.time_us


@dataclass(slots=True)
class _Readings:
    read: Read
    reading: Callable[[str], Reading | None]
    binding: Binding
    member: str

    def may_follow(self, path: str) -> bool:
        # Another member's rule may not be allowed to read what the writer may.
        is_own = self.binding.rule_id.startswith(f"{self.member}/")
        return is_own or path in self.binding.definition.paths


Effect = tuple["SimulatedTwin", Leaves]


class SimulatedTwin:
    """The values of a twin, as a write and its rules would change them.

    Attributes:
        model: Its model; empty if that is hidden.
        relationships: The name and target of each, in their order.
        targets: The twins to which its rules read or act, by relationship.
        sources: The twins whose rules read this one.
        offspring: For each model of which its rules create twins, one that stands for all those.
        created_us: When it was created; 0 if that is not known.
        heard_us: The time of the newest sample that the write gives each series.
        is_partial: Whether it may have values and relationships that are not known.
        is_hidden: Whether none of them is known.
        is_linked: False if it lies too far from the write for its relationships to be followed.
    """

    def __init__(self, twin_id: str, model: str, context: Context) -> None:
        """It is a new twin until `begin`."""
        self.id: str = twin_id
        self.model: str = model
        self.context: Context = context
        self.bindings: Sequence[Binding] = ()
        self.leaves: Leaves = {}
        self.relationships: dict[tuple[str, str], None] = {}
        self.targets: defaultdict[str, list[SimulatedTwin]] = defaultdict(list)
        self.sources: list[SimulatedTwin] = []
        self.offspring: dict[str, SimulatedTwin] = {}
        self.heard_us: dict[str, int] = {}
        self.exists: bool = False
        self.is_partial: bool = False
        self.is_hidden: bool = False
        self.is_linked: bool = True
        self._stored: Leaves = {}
        """Its values before the write."""
        self._confirmed_us: dict[str, int] = {}
        """For each derived property, the time of the newest cause that has left it as it is."""
        self._written_us: dict[str, int] = {}
        """The block time at which each series was last written before the write."""
        self.created_us: int = context.now_us
        self._tests_presence = False

    def rebind(self, bindings: Sequence[Binding]) -> None:
        """Sets its rules, as a migration does. A rule that stays keeps its memory."""
        known = {binding.rule_id: binding for binding in self.bindings}
        self.bindings = [known.get(binding.rule_id, binding) for binding in bindings]
        self._tests_presence = any(
            _tests_presence(binding.definition.expression) for binding in bindings
        )

    def begin(self, twin: Twin | None) -> None:
        """Takes the values of an existing twin; None for one that is hidden."""
        self.exists = True
        self.is_hidden = twin is None
        self.is_partial = twin is None or twin.partial
        self.created_us = 0
        if twin is not None:
            leaves = {
                f"{prop.section}/{prop.path}": Leaf(prop.value, NO_TIME) for prop in twin.properties
            }
            series = {
                SERIES + series.name: Leaf(series.value, series.latest_us) for series in twin.series
            }
            for private in twin.private_series:  # rules do not see its public samples either
                series.pop(SERIES + private.name, None)
            self.leaves = self._stored = leaves | series
            self._written_us = {
                SERIES + series.name: series.origin.block_time_us for series in twin.series
            }
            self.relationships = {
                (relationship.name, relationship.target_id): None
                for relationship in twin.relationships
            }

    def note_runs(self) -> None:
        """Notes the runs that fire without the write. Its targets must have their values."""
        now_us = self.context.now_us
        for binding in self.whens():
            second = binding.definition.second
            if self._known_us(binding) < self.context.old_before_us:  # the write has begun it
                continue
            if second and second.is_timed and self.exists and self.holds(binding, self.leaves):
                binding.watch.run = Run(now_us, now_us, now_us)

    def meet_new_rules(self) -> None:
        """Triggers the rules that an acceptance or a transfer finds due because of old samples."""
        self.context.written, old = self.id, self._old_leaves()
        self.follow(
            {**self._stored, **{k: leaf for k, leaf in self.leaves.items() if k not in old}}
        )

    def migrated(self, listed: Sequence[str]) -> Leaves:
        """Returns what the rules after a migration must look at anew.

        A property that it does not list is unknown, since an import may keep or delete it.
        """
        leaves = self._old_leaves()
        for key, leaf in self.leaves.items():
            if not (key.startswith(SERIES) or key in listed or leaf.value is MISSING):
                leaves[key] = Leaf(HIDDEN, leaf.time_us if key in leaves else self.context.now_us)
        return leaves

    def _old_leaves(self) -> dict[str, Leaf]:
        """Returns copies of what the write's old samples have set, which count as changes."""
        written = ((key, self.leaves[key]) for key in changed(self._stored, self.leaves))
        return {
            key: Leaf(*leaf) for key, leaf in written if leaf.time_us < self.context.old_before_us
        }

    def change(self, changes: Leaves) -> Leaves:
        """Sets values and derives others from them. Returns the values before."""
        before = self.leaves
        self.leaves = {**before, **changes}
        for binding in self.bindings:
            if binding.definition.kind is RuleKind.DERIVE:
                self._derive(binding, before)
        return before

    def follow(self, before: Leaves, *, is_effect: bool = True) -> None:
        """Triggers the rules that a change makes due: those of its sources, and its own.

        After a write that is no effect, its own have had their turn, unless they wait for silence.
        """
        times_us = [self.leaves[key].time_us for key in changed(before, self.leaves)]
        for binding in self.whens() if times_us else ():
            cause_us = min(
                self.changed_us(binding.definition.expression.paths, before), default=None
            )
            if cause_us is not None and (is_effect or is_silent(binding.definition)):
                self._trigger(binding, cause_us)
            if cause_us is not None:
                self._note_deadline(Deadline(self, binding, cause_us, self.context.written), before)
        for source in self.sources if times_us else ():
            for binding in source.whens():
                paths = (
                    path for path in binding.definition.expression.paths if path.startswith(RELATED)
                )
                if causes_us := self.changed_us([related_path(path)[1] for path in paths], before):
                    source._trigger(binding, min(causes_us))  # noqa: SLF001 - its own class
                    deadline = Deadline(source, binding, min(causes_us), self.context.written)
                    self._note_deadline(deadline, before)

    def _note_deadline(self, deadline: Deadline, before: Leaves) -> None:
        """Notes it if an old change of this twin sets it, renews it, or brings it forward."""
        twin = deadline.twin
        binding = deadline.binding
        context = self.context
        rule = binding.definition
        if deadline.cause_us < context.old_before_us and rule.second and rule.expression.reads_now:
            after, self.leaves = self.leaves, before
            earlier_us = twin.wait_us(binding)
            self.leaves = after
            if (wait_us := twin.wait_us(binding)) and (not earlier_us or wait_us < earlier_us):
                context.deadlines[id(binding)] = deadline

    def wait_us(self, binding: Binding) -> int | None:
        """Returns about how soon time alone may make a condition true; None if it never does."""
        condition = binding.definition.expression
        read = self._resting(self.leaves)
        truths = ((wait_us, self._value(condition, read, wait_us)) for wait_us in _WAITS_US)
        return next(
            (wait_us for wait_us, truth in truths if truth is True or truth is HIDDEN), None
        )

    def pass_deadline(self, binding: Binding, cause_us: int) -> None:
        """Fires a rule that still waits for its time."""
        if self._known_us(binding) < self.context.old_before_us and self.wait_us(binding):
            apply(self.act(binding, Firing(cause_us, is_certain=False), self._resting(self.leaves)))

    def act(self, binding: Binding, firing: Firing, read: Read) -> list[Effect]:
        """Counts the firing of a `when` and returns its effects, unless it would fail."""
        return self.act_with(binding, firing, self.values(binding.definition, read))

    def act_with(
        self, binding: Binding, firing: Firing, values: list[object] | None
    ) -> list[Effect]:
        """Counts a firing and returns its effects, as `act` does, given the result of `values`."""
        rule = binding.definition
        effects = list[Effect]()
        if values is None:
            return []
        left = iter(values)
        cause_us = self.context.cause_us(firing)
        for action in rule.actions:
            leaves = {path: Leaf(next(left), cause_us, rule) for path, _ in action.assignments}
            if action.kind is ActionKind.SET:
                leaves = {
                    path: leaf for path, leaf in leaves.items() if old_data.sets(firing.age, path)
                }
            if action.value is not None:
                next(left)
            if action.kind is ActionKind.CREATE:
                is_created = old_data.acts(firing.age, action)
                child = self.offspring.get(action.name)
                targets = [child] if is_created and child else []
            else:
                targets = self.targets[action.relationship] if action.relationship else [self]
                if len(targets) != 1 and not (action.each or self.is_partial or not self.is_linked):
                    return []
            effects += [(target, leaves) for target in targets if leaves]
        self.count(binding, firing, values)
        return effects

    def count(self, binding: Binding, firing: Firing, values: list[object]) -> None:
        """Counts a firing whose actions compute these values."""
        context = self.context
        is_known = firing.is_certain and not self.is_hidden
        is_old = context.cause_us(firing) < context.old_before_us
        if old_data.debt_of(firing.age, binding.definition) != old_data.NO_DEBT:
            binding.left_out += is_known
            is_old = is_old and _commands(binding.definition, firing.age)
        context.fired[id(binding)] = binding
        binding.count += is_known
        if is_old:
            binding.old_causes.append(context.written)
        if not firing.is_late:
            binding.run_values = values if is_old else None

    def finish(self) -> None:
        """Fires the runs that are left open. It may be called again after more writes."""
        for binding in self.whens():
            late = binding.watch.late
            run = binding.watch.run
            read = self._resting(self.leaves)
            if late is not None and not late.acted_us:
                late.acted_us = self.context.now_us
                second = binding.definition.second
                due_us = late.since_us + (second.duration_us if second else 0)
                age = self.context.age(binding.definition, due_us, is_late=True)
                firing = Firing(late.until_us, is_late=True, is_certain=False, age=age)
                apply(self.act(binding, firing, read))
            if run is not None and not run.acted_us:
                run.acted_us = self.context.now_us
                age = self.context.age(binding.definition, self._newest_us(binding))
                apply(self.act(binding, Firing(self._known_us(binding), age=age), read))
            if (heard_us := self._rearming_us(binding)) is not None:
                apply(self.act(binding, Firing(heard_us, is_late=True, is_certain=False), read))

    def _rearming_us(self, binding: Binding) -> int | None:
        """Returns the time of samples that end a reported silence, but are older than its duration.

        The rule would then report the same silence again.
        """
        second = binding.definition.second
        if second is None or not second.silent or Feature.OLD_DATA.is_in(self.context.protocol):
            return None
        heard, written = (
            [time_us for key, time_us in times_us.items() if is_read(key, second.silent)]
            for times_us in (self.heard_us, self._written_us)
        )
        before_us = self.context.now_us - second.duration_us
        if not heard or max(self.created_us, *heard, *written) >= before_us:
            return None
        return max(heard) if self.wait_us(binding) == 0 else None

    def excuse(self) -> None:
        """Takes back an old firing if the recent samples alone would do just the same."""
        for binding in self.bindings:
            if (
                binding.run_values is not None
                and self._known_us(binding) >= self.context.old_before_us
            ):
                rule = binding.definition
                if rule.kind is RuleKind.DERIVE or (
                    self.holds(binding, self.leaves)
                    and self.values(rule, self._resting(self.leaves)) == binding.run_values
                ):
                    binding.old_causes.pop()
                    binding.run_values = None

    def whens(self) -> Iterator[Binding]:
        """Yields its `when` rules."""
        return (binding for binding in self.bindings if binding.definition.kind is RuleKind.WHEN)

    def reader(self, leaves: Leaves) -> Read:
        """Returns a reader of these values. One that is hidden fails what depends on it."""

        def read(path: str) -> object:
            key = None
            is_unknown = self.is_partial or not self.is_linked
            if not path.startswith(RELATED):
                key = next((leaf_key for leaf_key in leaf_keys(path) if leaf_key in leaves), None)
                is_unknown = self.is_partial if key is None else leaves[key].value is HIDDEN
            elif len(targets := self.targets[related_path(path)[0]]) == 1:
                return targets[0].reader(targets[0].leaves)(related_path(path)[1])
            if is_unknown:
                if self._tests_presence:  # `has` would take a failure for a value
                    raise EvaluationError(UNREADABLE)
                return Failure(UNREADABLE)
            return MISSING if key is None else entry_at(leaves[key].value, key, path)

        return read

    def holds(self, binding: Binding, leaves: Leaves) -> bool:
        """Returns whether the condition of a `when` is true of these values."""
        with suppress_codes(Code.RULE_TOO_COSTLY):
            condition, context = binding.definition.expression, self.context
            return holds(condition, self._resting(leaves), context.now_us, context.budget)
        return False

    def age(self, binding: Binding, before: Leaves) -> Age:
        """Returns the age of a firing at the beginning of a run that no `Watcher` has seen."""
        if not old_data.minds_age(binding.definition, self.context.protocol):
            return NEWS
        reading = self.support(binding, before, self.leaves, begins=True)
        return NEWS if reading is None else reading.age

    def support(
        self, binding: Binding, before: Leaves, leaves: Leaves, *, begins: bool
    ) -> Reading | None:
        """Returns the reading that bears a true condition out."""
        rule, context = binding.definition, self.context
        reading = partial(self._reading, rule, before, leaves)
        readings = _Readings(self.reader(leaves), reading, binding, context.member)
        return find_support(rule, readings, context.now_us, context.budget, begins=begins)

    def _reading(
        self, rule: Definition | None, before: Leaves, leaves: Leaves, path: str
    ) -> Reading | None:
        """Returns the reading at a path. In doubt it is recent, so that the rule commands."""
        now_us = self.context.now_us
        if path.startswith(RELATED):
            name, rest = related_path(path)
            if len(targets := self.targets[name]) != 1:
                return None
            return targets[0]._reading(None, {}, targets[0].leaves, rest)  # noqa: SLF001 - its class
        key = next((leaf_key for leaf_key in leaf_keys(path) if leaf_key in leaves), None)
        if key is None:
            return None
        leaf = leaves[key]
        derives = (binding.definition for binding in reversed(self.bindings))
        writer = next((definition for definition in derives if definition.path == key), leaf.writer)
        heard_us = 0 if leaf is self._stored.get(key) else now_us
        # A rule of the first edition needs grants for the writer's inputs.
        if writer is not None and (rule is None or rule.second is None or self.is_partial):
            return Reading(now_us, now_us)
        is_changed = key not in before or before[key].value != leaf.value
        return Reading(max(min(leaf.time_us, heard_us), 0), heard_us, is_changed, writer)

    def changed_us(self, paths: Iterable[str], before: Leaves) -> list[int]:
        """Returns the time of each value at `paths` that has changed."""
        own = own_paths(paths)
        return [
            self.leaves[path].time_us for path in changed(before, self.leaves) if is_read(path, own)
        ]

    def _resting(self, leaves: Leaves) -> Read:
        return at_rest(self.reader(leaves), self.context.budget)

    def _value(self, node: Node, read: Read, wait_us: int = 0) -> object:
        """Returns an expression's value, `HIDDEN`, or `MISSING` if it fails."""
        try:
            with suppress_codes(Code.RULE_TOO_COSTLY):
                return self.context.budget.evaluate(node, read, self.context.now_us + wait_us)
        except EvaluationError as error:
            return HIDDEN if error.reason == UNREADABLE else MISSING
        return MISSING

    def values(self, rule: Definition, read: Read) -> list[object] | None:
        """Returns what the actions of a `when` compute, in order; None if one of them fails."""
        values = [self._value(node, read) for action in rule.actions for node in action.expressions]
        return None if any(value is MISSING for value in values) else values

    def _known_us(self, binding: Binding) -> int:
        """Returns how recent a rule's expression is: as the oldest new value that it reads."""
        return min(self._times_us(binding.definition.expression.paths), default=self.context.now_us)

    def _newest_us(self, binding: Binding) -> int:
        """Returns the time of the newest value that it reads; a silence is always recent."""
        times_us = self._times_us(binding.definition.expression.paths)
        now_us = self.context.now_us
        return now_us if is_silent(binding.definition) else max(times_us, default=now_us)

    def _times_us(self, paths: Sequence[str]) -> Iterator[int]:
        """Yields the time of each value at `paths` that the write has changed."""
        own = own_paths(paths)
        for key, leaf in self.leaves.items():
            if leaf is not self._stored.get(key) and is_read(key, own):
                yield max(leaf.time_us, self._confirmed_us.get(key, NO_TIME))
        for name, rest in (related_path(path) for path in paths if path.startswith(RELATED)):
            for target in self.targets[name]:
                yield from target._times_us([rest])  # noqa: SLF001 - its own class

    def _derive(self, binding: Binding, before: Leaves) -> None:
        rule = binding.definition
        value = self._value(rule.expression, self.reader(self.leaves))
        causes_us = self.changed_us(rule.expression.paths, before)
        stored = self.leaves.get(rule.path, Leaf(MISSING, NO_TIME)).value
        if value != stored or (value is HIDDEN and causes_us):
            leaf = Leaf(value, min(causes_us or [self._known_us(binding)]))
            self.leaves = {**self.leaves, rule.path: leaf}
            self.count(binding, Firing(leaf.time_us, is_certain=value is not HIDDEN), [value])
        self._confirmed_us[rule.path] = self._known_us(binding)

    def _trigger(self, binding: Binding, cause_us: int) -> None:
        second = binding.definition.second
        watch = binding.watch
        context = self.context
        if second is None or not second.is_timed:
            return
        read = self._resting(self.leaves)
        truth = self._value(binding.definition.expression, read)
        if truth is not True and truth is not HIDDEN:
            watch.run = None
        elif watch.run is None and context.chain < _CHAIN_MAX:
            watch.run = Run(cause_us, context.now_us, context.now_us)
            context.chain += 1
            age = self.age(binding, self.leaves) if truth is True else NEWS
            watch.debt = old_data.debt_of(age, binding.definition)
            apply(self.act(binding, Firing(cause_us, is_certain=truth is True, age=age), read))
            context.chain -= 1


def apply(effects: Iterable[Effect]) -> None:
    """Applies what rules set. That fires no `when`, but triggers may follow."""
    for twin, leaves in effects:
        if not twin.exists:  # it stands for each twin that a rule creates
            twin.leaves = {}
            for binding in twin.bindings:
                binding.watch = Watch()
        twin.follow(twin.change(leaves))


def pass_deadlines(context: Context) -> None:
    """Fires the rules whose deadlines old samples have set, and those that follow from them."""
    for _ in range(_CHAIN_MAX):
        deadlines = context.deadlines
        context.deadlines = {}
        for deadline in deadlines.values():
            context.written = deadline.written
            deadline.twin.pass_deadline(deadline.binding, deadline.cause_us)


def changed(before: Leaves, after: Leaves) -> list[str]:
    """Returns the keys that were written."""
    return [key for key, leaf in after.items() if before.get(key) is not leaf]


def is_read(key: str, paths: Iterable[str]) -> bool:
    """Returns whether one of `paths` lies at, above or below a key."""
    return any(overlap(key, path) for path in paths)


def is_silent(rule: Definition) -> bool:
    """Returns whether a `when` waits for silence, so that only a trigger fires it."""
    return rule.second is not None and bool(rule.second.silent)


def _commands(rule: Definition, age: Age) -> bool:
    """Returns whether a firing of an age still sends a command or sets a desired value."""
    commanding = (action for action in rule.actions if old_data.commands(action))
    return any(
        old_data.acts(age, action)
        if action.kind is ActionKind.SEND
        else old_data.sets(age, "desired/")
        for action in commanding
    )


def _tests_presence(node: Node) -> bool:
    return node.case == HAS or any(map(_tests_presence, node.arguments))
