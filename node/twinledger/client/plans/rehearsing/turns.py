"""Takes one transaction through a simulated twin. The ledger's own code decides `when` rules."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field

from twinledger.client.plans.rehearsing.stand_in import (
    UNREADABLE,
    Binding,
    Effect,
    Firing,
    Leaf,
    Leaves,
    SimulatedTwin,
    apply,
    changed,
    is_read,
    is_silent,
)
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.twins.change import Detail
from twinledger.core.twins.rules import old_data
from twinledger.core.twins.rules.deciding import Read, dead_time_is_over, is_true
from twinledger.core.twins.rules.definitions import Edition2Clauses
from twinledger.core.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.core.twins.rules.expressions import own_paths
from twinledger.core.twins.rules.moments import NO_TIME, Arrivals, Moments, at_rest
from twinledger.core.twins.rules.old_data import NO_DEBT
from twinledger.core.twins.rules.progress import Watch
from twinledger.core.twins.rules.support import Reading
from twinledger.core.twins.rules.watching import Watcher


def take(twin: SimulatedTwin, changes: Leaves, details: Sequence[Detail]) -> None:
    """Takes a transaction's new properties and latest samples, and all of its samples."""
    twin.context.written, effects = twin.id, list[Effect]()
    before = twin.change(changes)
    for detail in (detail for detail in details if detail.times_us):
        twin.heard_us[detail.name] = max(twin.heard_us.get(detail.name, 0), detail.times_us[-1])
    written = {*changed(before, twin.leaves), *(detail.name for detail in details)}
    for binding in twin.whens():
        paths = own_paths(binding.definition.expression.paths)
        is_due = not twin.exists or any(is_read(key, paths) for key in written)
        if (is_due or binding.watch.debt != NO_DEBT) and not is_silent(binding.definition):
            with suppress_codes(Code.RULE_TOO_COSTLY):  # the ledger fires nothing then
                effects += _Turn(twin, binding, before, details).take()
    twin.exists = True
    twin.follow(before, is_effect=False)
    apply(effects)


@dataclass(slots=True)
class _Turn:
    """One `when` after one transaction: the `Subject` of its `Watcher`."""

    twin: SimulatedTwin
    binding: Binding
    before: Leaves
    details: Sequence[Detail]
    effects: list[Effect] = field(default_factory=list)
    planned: list[tuple[Firing, list[object] | None]] = field(default_factory=list)
    latest_us: int = NO_TIME
    is_corrected: bool = False

    def take(self) -> list[Effect]:
        twin, second = self.twin, self.binding.definition.second
        error = self._take_first() if second is None else self._take_second(second)
        for firing, values in self.planned:
            self.effects += twin.act_with(self.binding, firing, values)
        if error is not None and error.reason == UNREADABLE:
            times_us = [detail.times_us[0] for detail in self.details if detail.times_us]
            newest_us = max([*self._changed_us(), *times_us])
            age = twin.context.age(self.binding.definition, newest_us)
            firing = Firing(min(times_us or self._changed_us()), is_certain=False, age=age)
            read = at_rest(twin.reader(twin.leaves), twin.context.budget)
            self.effects += twin.act(self.binding, firing, read)
        return self.effects

    def _changed_us(self) -> list[int]:
        paths = self.binding.definition.expression.paths
        return self.twin.changed_us(paths, self.before) or [self.twin.context.now_us]

    def _take_first(self) -> EvaluationError | None:
        twin = self.twin
        rule = self.binding.definition
        watch = self.binding.watch
        read = twin.reader(twin.leaves)
        times_us = self._changed_us()
        try:
            truth = is_true(rule.expression, read, twin.context.now_us, twin.context.budget)
        except EvaluationError as error:
            return error
        begins = truth and not (twin.exists and twin.holds(self.binding, self.before))
        age: old_data.Age | None = None
        if begins and dead_time_is_over(rule.dead_time_us, watch.fired_us, max(times_us)):
            watch.fired_us, age = max(times_us), twin.age(self.binding, self.before)
        elif truth and watch.debt != NO_DEBT and (reading := self.support(False, False)):
            age = reading.payment(watch.debt, rule)
            times_us = [reading.time_us]
        elif not truth and not rule.dead_time_us:
            watch.debt = NO_DEBT
        if age is not None:
            watch.debt = old_data.debt_of(age, rule)
            self.planned.append((Firing(min(times_us), age=age), twin.values(rule, read)))
        return None

    def _take_second(self, second: Edition2Clauses) -> EvaluationError | None:
        twin = self.twin
        context = self.twin.context
        batches = defaultdict[str, list[Detail]](list)
        for detail in self.details:
            batches[detail.name].append(detail)
        arrivals = dict[str, Arrivals]()
        absent = Leaf(MISSING, NO_TIME)
        for key, listed in batches.items():
            earlier = self.before.get(key, absent)
            arrivals[key] = Arrivals(listed, earlier.time_us, twin.leaves.get(key, absent).time_us)
            arrivals[key].latest = earlier.value
        moments = Moments(twin.reader(twin.leaves), twin.reader(self.before), context.budget)
        moments.add(second, arrivals)
        self.latest_us, self.is_corrected = moments.latest_us, moments.is_corrected
        rule = self.binding.definition
        watcher = Watcher(rule, second, self, context.now_us, context.budget, context.protocol)
        watcher.watch(moments)
        aged = zip(self.planned, watcher.ages, strict=True)
        self.planned = [(firing._replace(age=age), values) for (firing, values), age in aged]
        return watcher.error

    def load_watch(self) -> Watch:
        return self.binding.watch

    def past(self) -> Read | None:
        twin = self.twin
        return at_rest(twin.reader(self.before), twin.context.budget) if twin.exists else None

    def change_us(self) -> int | None:
        paths = self.binding.definition.expression.paths
        return min(self.twin.changed_us(paths, self.before), default=None)

    def support(self, is_past: bool, begins: bool) -> Reading | None:
        leaves = self.before if is_past else self.twin.leaves
        return self.twin.support(self.binding, self.before, leaves, begins=begins)

    def written_us(self, is_past: bool) -> int:  # noqa: ARG002 - no rule of silence takes a turn
        return 0

    def hold_back(self, time_us: int) -> None:
        """Does nothing: a firing in the dead time leaves no trace."""

    def fire(self, time_us: int, read: Read) -> None:
        firing = Firing(time_us, time_us < self.latest_us, self.is_corrected)
        self.planned.append((firing, self.twin.values(self.binding.definition, read)))
