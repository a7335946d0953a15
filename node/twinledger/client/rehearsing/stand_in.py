"""One twin under its rules, in the order of ``execution.rules.rule_pass``. It is pure.

It errs towards a firing: it takes every rule to have its rights, and no dead time to be running. It
does not know what a rule remembers either. So a run that old samples begin and leave open counts
too, since the next samples, or time alone, would make it fire.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from twinledger.client.records.twins import Twin
from twinledger.ledger.canonical import INT_MAX
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.twins.change import Detail
from twinledger.twins.rules.deciding import (
    Budget,
    Read,
    dead_time_is_over,
    entry_at,
    holds,
    is_true,
    leaf_keys,
)
from twinledger.twins.rules.definitions import ActionKind, Definition, RuleKind, Second, overlap
from twinledger.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.twins.rules.expressions import HAS, RELATED, Node, own_paths, related_path
from twinledger.twins.rules.moments import NO_TIME, Arrivals, Moments, at_rest
from twinledger.twins.rules.operands import Failure
from twinledger.twins.rules.progress import Run, Watch
from twinledger.twins.rules.watching import Watcher

SERIES: Final = "telemetry/"
HIDDEN: Final = object()
"""A value that the client cannot learn."""
_UNREADABLE: Final = "it is hidden from this client"


class Leaf(NamedTuple):
    """A property or the latest sample of a series, with the time of the write's cause.

    A property that the write has not changed has `NO_TIME`.
    """

    value: object
    time_us: int


Leaves = Mapping[str, Leaf]


class Firing(NamedTuple):
    """One time that a rule would act.

    Attributes:
        time_us: The time of its cause.
        is_superseded: Whether the cause is a corrected sample that is not its series' latest.
        is_certain: False if it depends on something that the client cannot know.
    """

    time_us: int
    is_superseded: bool = False
    is_certain: bool = True


@dataclass(slots=True)
class Binding:
    """A rule that binds the twin, and its firings so far.

    Attributes:
        count: The number of the certain ones.
        old_count: The number of those whose cause is old.
        is_run_old: Whether the firing that began the present run is one of those.
    """

    rule_id: str
    definition: Definition
    watch: Watch = field(default_factory=Watch)
    count: int = 0
    old_count: int = 0
    is_run_old: bool = False


class StandIn:
    """The values of a twin, as a write and its rules would change them.

    Attributes:
        bindings: Its rules.
        ever_bound: Those, and the rules of its earlier models.
        targets: The twins to which its rules read or act, by relationship.
        sources: The twins whose rules read this one.
    """

    def __init__(
        self, twin_id: str, bindings: Sequence[Binding], now_us: int, old_before_us: int
    ) -> None:
        """It has no values until `begin`. A cause before `old_before_us` is old."""
        self.id = twin_id
        self.bindings: Sequence[Binding] = ()
        self.ever_bound: list[Binding] = []
        self.leaves: Leaves = {}
        self.targets = defaultdict[str, list[StandIn]](list)
        self.sources: list[StandIn] = []
        self.exists = self.is_partial = self._is_hidden = False
        self.now_us, self._old_before_us = now_us, old_before_us
        self.budget = Budget(INT_MAX)
        self.rebind(bindings)

    def rebind(self, bindings: Sequence[Binding]) -> None:
        """Sets its rules, as a migration does. A rule that stays keeps its memory."""
        known = {each.rule_id: each for each in self.ever_bound}
        self.bindings = [known.get(each.rule_id, each) for each in bindings]
        self.ever_bound += [each for each in bindings if each.rule_id not in known]
        self._tests_presence = any(_tests_presence(it.definition.expression) for it in bindings)

    def begin(self, twin: Twin | None) -> None:
        """Takes the values of an existing twin; None for one that is hidden."""
        self.exists, self.is_partial = True, twin is None or twin.partial
        self._is_hidden = twin is None
        if twin is not None:
            leaves = {f"{it.section}/{it.path}": Leaf(it.value, NO_TIME) for it in twin.properties}
            series = {SERIES + it.name: Leaf(it.value, it.latest_us) for it in twin.series}
            self.leaves = leaves | series

    def note_runs(self) -> None:
        """Notes the runs that triggers have begun. Its targets must have their values by then."""
        for each in self._whens():
            second = each.definition.second
            if second and second.is_restless and self.exists and self.holds(each, self.leaves):
                each.watch.run = Run(self.now_us, self.now_us, self.now_us)

    def take(self, changes: Leaves, details: Sequence[Detail]) -> None:
        """Takes one transaction: its new properties and latest samples, and all its samples."""
        before, effects = self.leaves, list[tuple[StandIn, Leaves]]()
        self.leaves = {**before, **changes}
        self._derive(before)
        written = {*_changed(before, self.leaves), *(each.name for each in details)}
        for binding in self._whens():
            if not self.exists or _reads_any(binding.definition, written):
                with suppress_codes(Code.RULE_TOO_COSTLY):  # the ledger fires nothing then
                    _Turn(self, binding, before, details, effects).take()
        self.exists = True
        self._show_to_sources(before)
        for twin, leaves in effects:
            twin._take_effect(leaves)  # noqa: SLF001 - its own class

    def finish(self) -> None:
        """Counts the runs that are left open, and excuses a firing whose cause lasts until now."""
        for each in self._whens():
            # The condition is as recent as the oldest of the values that it reads.
            known_us = min(self._times_us(each.definition.expression.paths), default=self.now_us)
            late, run = each.watch.late, each.watch.run
            if late is not None and not late.acted_us:
                self.count(each, Firing(late.until_us, is_certain=False), is_late=True)
            if run is not None and not run.acted_us:
                self.count(each, Firing(known_us))
            if (
                each.is_run_old
                and known_us >= self._old_before_us
                and self.holds(each, self.leaves)
            ):
                each.old_count -= 1

    def count(self, binding: Binding, firing: Firing, *, is_late: bool = False) -> None:
        """Counts a firing."""
        is_old = firing.is_superseded or firing.time_us < self._old_before_us
        binding.count += firing.is_certain and not self._is_hidden
        binding.old_count += is_old
        if not is_late:
            binding.is_run_old = is_old

    def reader(self, leaves: Leaves) -> Read:
        """Returns a reader of these values. One that is hidden fails what depends on it."""

        def read(path: str) -> object:
            if path.startswith(RELATED):
                name, rest = related_path(path)
                if len(targets := self.targets[name]) == 1:
                    return targets[0].reader(targets[0].leaves)(rest)
                key = None
            else:
                key = next((each for each in leaf_keys(path) if each in leaves), None)
            if self.is_partial if key is None else leaves[key].value is HIDDEN:
                if self._tests_presence:  # `has` would take a failure for a value
                    raise EvaluationError(_UNREADABLE)
                return Failure(_UNREADABLE)
            return MISSING if key is None else entry_at(leaves[key].value, key, path)

        return read

    def _times_us(self, paths: Sequence[str]) -> Iterator[int]:
        """Yields the time of each series, and of each changed property, at some paths."""
        own = own_paths(paths)
        for key, leaf in self.leaves.items():
            if leaf.time_us != NO_TIME and _is_read(key, own):
                yield leaf.time_us
        for name, rest in (related_path(each) for each in paths if each.startswith(RELATED)):
            for target in self.targets[name]:
                yield from target._times_us([rest])  # noqa: SLF001 - its own class

    def _whens(self) -> Iterator[Binding]:
        """Yields its `when` rules, but for those that only silence fires."""
        for each in self.bindings:
            second = each.definition.second
            if each.definition.kind is RuleKind.WHEN and not (second and second.silent):
                yield each

    def holds(self, binding: Binding, leaves: Leaves) -> bool:
        """Returns whether the condition of a `when` is true of these values."""
        with suppress_codes(Code.RULE_TOO_COSTLY):
            read = at_rest(self.reader(leaves), self.budget)
            return holds(binding.definition.expression, read, self.now_us, self.budget)
        return False

    def cause_us(self, paths: Iterable[str], before: Leaves) -> int | None:
        """Returns the latest time among the paths that have changed; None if none has."""
        own = own_paths(paths)
        changed = (key for key in _changed(before, self.leaves) if _is_read(key, own))
        return max((self.leaves[key].time_us for key in changed), default=None)

    def _derive(self, before: Leaves) -> None:
        for binding in (it for it in self.bindings if it.definition.kind is RuleKind.DERIVE):
            rule, value = binding.definition, MISSING
            cause_us = self.cause_us(rule.expression.paths, before)
            try:
                with suppress_codes(Code.RULE_TOO_COSTLY):
                    read = self.reader(self.leaves)
                    value = self.budget.evaluate(rule.expression, read, self.now_us)
            except EvaluationError as error:
                value = HIDDEN if error.reason == _UNREADABLE else MISSING
            stored = self.leaves.get(rule.path, Leaf(MISSING, 0)).value
            if value != stored or (value is HIDDEN and cause_us is not None):
                leaf = Leaf(value, self.now_us if cause_us is None else cause_us)
                self.leaves = {**self.leaves, rule.path: leaf}
                self.count(binding, Firing(leaf.time_us, is_certain=value is not HIDDEN))

    def _take_effect(self, changes: Leaves) -> None:
        """Takes what a rule sets. That fires no `when`, but a trigger may follow."""
        before = self.leaves
        self.leaves = {**before, **changes}
        self._derive(before)
        for binding in self._whens():
            if (cause_us := self.cause_us(binding.definition.expression.paths, before)) is not None:
                self._trigger(binding, cause_us)
        self._show_to_sources(before)

    def _show_to_sources(self, before: Leaves) -> None:
        times_us = [self.leaves[key].time_us for key in _changed(before, self.leaves)]
        for source in self.sources if times_us else ():
            for binding in source._whens():  # noqa: SLF001 - its own class
                if binding.definition.second and binding.definition.second.relationships:
                    source._trigger(binding, max(times_us))  # noqa: SLF001

    def _trigger(self, binding: Binding, cause_us: int) -> None:
        second, watch = binding.definition.second, binding.watch
        if second is None or not second.is_timed:
            return
        if not self.holds(binding, self.leaves):
            watch.run = None
        elif watch.run is None:
            watch.run = Run(cause_us, self.now_us, self.now_us)
            self.count(binding, Firing(cause_us))


@dataclass(slots=True)
class _Turn:
    """One `when` after one transaction: the `Subject` of its `Watcher`."""

    twin: StandIn
    binding: Binding
    before: Leaves
    details: Sequence[Detail]
    effects: list[tuple[StandIn, Leaves]]
    latest_us: int = NO_TIME
    is_corrected: bool = False

    def take(self) -> None:
        second = self.binding.definition.second
        error = self._take_first() if second is None else self._take_second(second)
        if error is not None and error.reason == _UNREADABLE:
            times_us = [each.times_us[0] for each in self.details if each.times_us]
            time_us = min(times_us, default=self.change_us() or self.twin.now_us)
            self.twin.count(self.binding, Firing(time_us, is_certain=False))

    def _take_first(self) -> EvaluationError | None:
        twin, rule, watch = self.twin, self.binding.definition, self.binding.watch
        read = twin.reader(twin.leaves)
        try:
            if not is_true(rule.expression, read, twin.now_us, twin.budget):
                return None
        except EvaluationError as error:
            return error
        time_us = self.change_us() or twin.now_us
        was_true = twin.exists and twin.holds(self.binding, self.before)
        if not was_true and dead_time_is_over(rule.dead_time_us, watch.fired_us, time_us):
            watch.fired_us = time_us
            self.fire(time_us, read)
        return None

    def _take_second(self, second: Second) -> EvaluationError | None:
        twin, batches = self.twin, defaultdict[str, list[Detail]](list)
        for each in self.details:
            batches[each.name].append(each)
        arrivals, absent = dict[str, Arrivals](), Leaf(MISSING, NO_TIME)
        for key, listed in batches.items():
            earlier = self.before.get(key, absent)
            arrivals[key] = Arrivals(listed, earlier.time_us, twin.leaves.get(key, absent).time_us)
            arrivals[key].latest = earlier.value
        moments = Moments(twin.reader(twin.leaves), twin.reader(self.before), twin.budget)
        moments.add(second, arrivals)
        self.latest_us, self.is_corrected = moments.latest_us, moments.is_corrected
        watcher = Watcher(self.binding.definition, second, self, twin.now_us, twin.budget)
        watcher.watch(moments)
        return watcher.error

    def load_watch(self) -> Watch:
        return self.binding.watch

    def past(self) -> Read | None:
        twin = self.twin
        return at_rest(twin.reader(self.before), twin.budget) if twin.exists else None

    def change_us(self) -> int | None:
        return self.twin.cause_us(self.binding.definition.expression.paths, self.before)

    def written_us(self, is_past: bool) -> int:  # noqa: ARG002 - no rule of silence takes a turn
        return 0

    def hold_back(self, time_us: int) -> None:
        """Does nothing: a firing in the dead time leaves no trace."""

    def fire(self, time_us: int, read: Read) -> None:
        twin, effects = self.twin, list[tuple[StandIn, Leaves]]()
        for action in self.binding.definition.actions:
            leaves = {}
            for path, node in action.assignments:
                try:
                    leaves[path] = Leaf(twin.budget.evaluate(node, read, twin.now_us), time_us)
                except EvaluationError as error:
                    if error.reason != _UNREADABLE:
                        return  # the firing fails
                    leaves[path] = Leaf(HIDDEN, time_us)
            if action.kind in (ActionKind.SET, ActionKind.SEND):
                targets = twin.targets[action.relationship] if action.relationship else [twin]
                if len(targets) != 1 and not (action.each or twin.is_partial):
                    return
                effects += [(each, leaves) for each in targets if leaves]
        self.effects += effects
        is_late = time_us < self.latest_us
        twin.count(self.binding, Firing(time_us, is_late and self.is_corrected), is_late=is_late)


def _changed(before: Leaves, after: Leaves) -> list[str]:
    return [key for key, leaf in after.items() if before.get(key) is not leaf]


def _tests_presence(node: Node) -> bool:
    return node.case == HAS or any(map(_tests_presence, node.arguments))


def _is_read(key: str, paths: Iterable[str]) -> bool:
    return any(overlap(key, path) for path in paths)


def _reads_any(rule: Definition, keys: Iterable[str]) -> bool:
    paths = own_paths(rule.expression.paths)
    return any(_is_read(key, paths) for key in keys)
