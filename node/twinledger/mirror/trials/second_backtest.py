"""Judges one twin's steps by one rule of the second edition, with the ledger's own `Watcher`.

It is pure. Between two steps it triggers the rule whenever a mirror would, without any delay.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.ledger.limits import Limits
from twinledger.ledger.receipt import EventKind
from twinledger.ledger.state import decode_leaf
from twinledger.ledger.values import to_wire
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, is_series
from twinledger.mirror.reading.causes.readings import input_paths
from twinledger.mirror.reading.series.past_values import UNKNOWN, holder_of, times_of_change
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.trials.answers import Verdict
from twinledger.mirror.trials.backtest import (
    Counts,
    FindModel,
    Judgement,
    Values,
    derived,
    new_id,
    own_writes,
)
from twinledger.mirror.trials.timeline import Role, Write
from twinledger.mirror.triggers.deadlines import next_change_us
from twinledger.twins.change import Detail
from twinledger.twins.rules import planning
from twinledger.twins.rules.deciding import Budget, Read, holds, time_of_cause
from twinledger.twins.rules.definitions import Definition, RuleKind, Second
from twinledger.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.twins.rules.expressions import HAD, RELATED, related_path
from twinledger.twins.rules.moments import NO_TIME, Arrivals, Moments, at_rest
from twinledger.twins.rules.progress import Watch
from twinledger.twins.rules.watching import Watcher, due_us, violation_us
from twinledger.v1.operation_pb2 import Operation

EACH_ID: Final = "TWIN"
"""Stands for the target in the operations of an action on each related twin."""
_TURN_WORK: Final = 20
_FIRING_WORK: Final = 50
_MADE_TRUE: Final = "a rule's effect made its condition true, and effects fire no rule"

_Twins = Mapping[str, Values]


class Step(NamedTuple):
    """All that happened at one point of a replay: in one transaction, or at one time.

    Attributes:
        now_us: The time that the rule takes for the block's.
        writes: The changes by twin: of the rule's twin, and of those whose values it reads.
        version: The version of the rule's twin afterwards; 0 if it has not changed.
        time_us: The own time of its change.
        is_written: Whether the change makes its rules run.
        effects: What the ledger's real `when` rules then did to it.
    """

    now_us: int
    writes: Mapping[str, Sequence[Write]]
    version: int = 0
    time_us: int = 0
    is_written: bool = False
    effects: Sequence[Write] = ()


class Act(NamedTuple):
    """One time that the rule would have acted.

    Attributes:
        version: The twin's version, if a change of it was the cause; the negated height of a
            private sample; else 0.
        inputs: Each path with its previous value and that of the moment.
        each: The operations for every related twin, with `EACH_ID` as their target.
        silent_since_us: When a value that had to be silent was last written; 0 if none was.
    """

    judgement: Judgement
    time_us: int
    now_us: int
    version: int
    inputs: list[tuple[str, object, object]]
    each: Sequence[Operation] = ()
    silent_since_us: int = 0


@dataclass(slots=True)
class SecondBacktest:
    """One rule and one twin. It is the `Subject` of its own `Watcher`.

    Attributes:
        period: Acts outside it change the values, but are not returned.
        models: The models whose twins the rule binds; None if it is for one twin.
        related: Returns the target of an action's relationship, or raises.
        work_left: Returns how much work the trial may still take.
        now_us: The time of the last step or trigger.
        is_spent: Whether the work ran out. Nothing more is judged then.
    """

    definition: Definition
    second: Second
    twin_id: str
    period: Period
    limits: Limits
    counts: Counts
    models: frozenset[str] | None
    find_model: FindModel
    related: Callable[[str], str]
    work_left: Callable[[], int]
    now_us: int = 0
    is_spent: bool = False
    _twins: _Twins = field(default_factory=dict)
    _before: _Twins = field(default_factory=dict)
    _watch: Watch = field(default_factory=Watch)
    _step: Step = field(default=Step(0, {}))
    _budget: Budget = field(default_factory=lambda: Budget(0))
    _acts: list[Act] = field(default_factory=list)
    _rejected: set[tuple[str, int]] = field(default_factory=set)
    _was_bound: bool = False

    def take(self, writes: Mapping[str, Sequence[Write]]) -> None:
        """Changes the values of twins without judging them."""
        twins = {**self._twins}
        for twin_id, own in writes.items():
            twins[twin_id] = twins.get(twin_id, Values()).after(own, self.find_model)
            self.counts.work += len(twins[twin_id])
        self._twins = twins

    def judge(self, step: Step) -> Iterator[Act]:
        """Yields what became due before a step, and what the rule would have done after it."""
        yield from self.wait(step.now_us - 1)
        self.now_us = step.now_us
        if self.definition.kind is RuleKind.REQUIRE:
            step = self._still_to_judge(step)
        before, own = self._twins, step.writes.get(self.twin_id, ())
        self.take(step.writes)
        is_relinked = any(each.key.startswith(RELATIONSHIP_PREFIX) for each in own)
        if not step.is_written:  # only the effects of rules change values then
            yield from self._after_effects(step, before, own)
        if step.is_written or is_relinked:
            yield from self._turn(step, before)
        else:
            yield from self.trigger(step.now_us)
        if step.effects:
            before = self._twins
            self.take({self.twin_id: step.effects})
            yield from self._after_effects(step, before, step.effects)
            yield from self.trigger(step.now_us)

    def _after_effects(self, step: Step, before: _Twins, writes: Sequence[Write]) -> list[Act]:
        """Returns the failure of a `when` whose condition a real rule's effects have made true."""
        has_values = any(not each.key.startswith(RELATIONSHIP_PREFIX) for each in writes)
        if self.definition.kind is not RuleKind.WHEN or not has_values or not self._can_judge():
            return []
        self._step, self._acts, self._budget = step, [], Budget(self.work_left())
        if _is_known(before) and _is_known(self._twins):
            with suppress_codes(Code.RULE_TOO_COSTLY):
                self._fail_if_made_true(before)
        self.counts.work += self._budget.used
        return [each for each in self._acts if self._is_in_period(each.time_us)]

    def _fail_if_made_true(self, before: _Twins) -> None:
        """Effects fire no rule. The ledger says so unless a trigger can make up for it."""
        if self.second.is_timed and not self.second.reads_before:
            return
        self._before, step = before, self._step
        watcher = Watcher(self.definition, self.second, self, step.now_us, self._budget)
        read = Moments(self._reader(self._twins), self._reader(before), self._budget).read
        past = self.past()
        if watcher.holds(read) and (past is None or not watcher.holds(past)):
            failure = Judgement(Verdict.FAILED, reason=_MADE_TRUE)
            self._add(failure, step.time_us if step.version else step.now_us, read)

    def trigger(self, now_us: int) -> list[Act]:
        """Returns what a trigger would have done, which is nothing unless the rule is timed."""
        self.now_us = now_us
        return self._turn(Step(now_us, {}), self._twins) if self.second.is_timed else []

    def wait(self, until_us: int) -> Iterator[Act]:
        """Lets time pass without any change, and yields what becomes due."""
        while self.second.is_timed and self._can_judge() and self.now_us < until_us:
            if not _is_known(self._twins):
                break
            run, next_us = self._watch.run, None
            if run is not None:
                next_us = due_us(self.second, run, self.written_us(False))
            end_us = until_us if next_us is None else min(max(next_us, self.now_us + 1), until_us)
            if (change_us := self._next_change_us(end_us)) is not None:
                yield from self.trigger(change_us)
            elif next_us is not None and next_us <= until_us:
                yield from self.trigger(end_us)
            else:
                break

    def _next_change_us(self, until_us: int) -> int | None:
        """Returns when the passing of time alone may change the condition, if it may."""
        condition, budget = self.definition.expression, Budget(self.work_left())
        if not condition.reads_now:
            return None
        read, horizon_us = at_rest(self._reader(self._twins), budget), until_us - self.now_us + 1
        change_us = next_change_us(condition, read, self.now_us, budget, horizon_us, 1)
        self.counts.work += budget.used
        return change_us if change_us <= until_us else None

    def _still_to_judge(self, step: Step) -> Step:
        """Returns a step without the samples that a `require` need not see.

        A violation before the period would hide later ones, and a rejected sample is not corrected.
        """
        earlier, rest = list[Write](), list[Write]()
        for write in step.writes.get(self.twin_id, ()):
            if write.role is not Role.WRITTEN:
                rest += [] if (write.key, write.time_us) in self._rejected else [write]
            elif not is_series(write.key) or self._is_in_period(write.time_us):
                rest.append(write)
            elif write.time_us < self.period.from_us:
                earlier.append(write)
        self.take({self.twin_id: earlier} if earlier else {})
        return step._replace(writes={**step.writes, self.twin_id: rest})

    def _can_judge(self) -> bool:
        """Returns whether the rule binds the twin, and the trial has work left."""
        self.is_spent = self.is_spent or self.work_left() <= 0
        own = self._own(self._twins)
        model = own.value("model")
        is_in_scope = model is not MISSING and (self.models is None or model in self.models)
        self._was_bound = is_in_scope or (self._was_bound and self.second.terms.binds)
        return self._was_bound and not self.is_spent and own.value("retired") is not True

    def _turn(self, step: Step, before: _Twins) -> list[Act]:
        if not self._can_judge():
            return []
        self.counts.work += _TURN_WORK
        if not (_is_known(before) and _is_known(self._twins)):
            self.counts.undecided += step.is_written
            return []
        self._step, self._before, self._acts = step, before, []
        budget = self._budget = Budget(self.work_left())
        self._count(step)
        try:
            self._decide()
        except LedgerError as error:  # only RULE_TOO_COSTLY comes so far
            self.is_spent, self._acts = budget.used == budget.limit, []
            if step.is_written and not self.is_spent:
                self._reject(Judgement(Verdict.REJECTED, reason=error.summary), step.time_us, None)
        self.counts.work += budget.used
        return [each for each in self._acts if self._is_in_period(each.time_us)]

    def _count(self, step: Step) -> None:
        times_us = [step.time_us, *(it.time_us for it in step.writes.get(self.twin_id, ()))]
        if step.is_written and any(map(self._is_in_period, times_us)):
            self.counts.replayed += 1
        for path in {*input_paths(self.definition)} - self.counts.valued:
            if _peek(self._reader(self._twins), path) is not MISSING:
                self.counts.valued.add(path)

    def _is_in_period(self, time_us: int) -> bool:
        return self.period.from_us <= time_us < self.period.to_us

    def _decide(self) -> None:
        rule, now_us = self.definition, self._step.now_us
        moments = Moments(self._reader(self._twins), self._reader(self._before), self._budget)
        if rule.kind is RuleKind.DERIVE:
            self._derive(moments.read)
            return
        moments.add(self.second, self._arrivals())
        if rule.kind is RuleKind.WHEN:
            self._when(moments)
            return
        time_us = violation_us(rule.expression, self.second, moments, now_us, self._budget)
        if time_us is not None:
            time_us = self._step.time_us if time_us == NO_TIME else time_us
            self._reject(Judgement(Verdict.REJECTED), time_us, moments.read)

    def _reject(self, judgement: Judgement, time_us: int, read: Read | None) -> None:
        self._add(judgement, time_us, read)
        if self.past() is not None:  # else no later transaction could be judged
            self._twins = {**self._twins, self.twin_id: self._own(self._before)}
            own = self._step.writes.get(self.twin_id, ())
            self._rejected.update((it.key, it.time_us) for it in own if it.role is Role.WRITTEN)

    def _derive(self, read: Read) -> None:
        rule, change_us = self.definition, self.change_us()
        cause = self._cause(self._step.now_us if change_us is None else change_us)
        try:
            judgement = derived(rule, read, self._own(self._twins).value(rule.path), cause)
            writes = own_writes(judgement.operations, cause) if judgement else []
        except LedgerError as error:
            judgement, writes = _failure(error), []
        if judgement is not None:
            self._add(judgement, cause.time_us, read)
        self.take({self.twin_id: writes})

    def _when(self, moments: Moments) -> None:
        step, watch = self._step, self._watch
        watcher = Watcher(self.definition, self.second, self, step.now_us, self._budget)
        watcher.watch(moments)
        if watcher.error is not None and (step.is_written or not watch.failing):
            moments.end()
            time_us = step.time_us if step.is_written else step.now_us
            self._add(Judgement(Verdict.FAILED, reason=watcher.error.reason), time_us, moments.read)
        watch.failing = self.second.is_timed and watcher.error is not None
        for act in [*self._acts]:
            if writes := own_writes(act.judgement.operations, self._cause(act.time_us)):
                before = self._twins
                self.take({self.twin_id: writes})
                self._fail_if_made_true(before)
                read = at_rest(self._reader(self._twins), self._budget)
                if not holds(self.definition.expression, read, step.now_us, self._budget):
                    watch.run = None

    def _arrivals(self) -> dict[str, Arrivals]:
        """Returns the step's samples, in batches as the ledger's operations leave them."""
        earlier, present = self._own(self._before), self._own(self._twins)
        batches = defaultdict[str, list[Detail]](list)
        for write in earlier.samples(self._step.writes.get(self.twin_id, ()), self.find_model):
            is_sample = write.role is Role.WRITTEN
            kind = EventKind.SAMPLES_RECORDED if is_sample else EventKind.SAMPLES_CORRECTED
            own = batches[write.key]
            if not own or own[-1].kind is not kind or own[-1].times_us[-1:] > [write.time_us]:
                own.append(Detail(0, kind, self.twin_id, write.key, [], []))
            if write.role is not Role.LATEST:
                own[-1].times_us.append(write.time_us)
                own[-1].values.append(write.value)
        arrivals = {
            key: Arrivals(own, _latest_us(earlier, key), _latest_us(present, key))
            for key, own in batches.items()
        }
        recorded = (each for each in arrivals.values() if not each.is_corrected)
        self.counts.late += sum(len(each.late.values) for each in recorded)
        return arrivals

    def _own(self, twins: _Twins) -> Values:
        return twins.get(self.twin_id) or Values()

    def _reader(self, twins: _Twins) -> Read:
        own = self._own(twins)

        def read(path: str) -> object:
            if not path.startswith(RELATED):
                return own.read(path)
            name, rest = related_path(path)
            prefix = f"{RELATIONSHIP_PREFIX}{name}/"
            targets = [it for it in own if it.startswith(prefix) and own.value(it) is not MISSING]
            if len(targets) > 1:
                raise EvaluationError(f"{self.twin_id} has more than one {name}")
            return twins[targets[0].removeprefix(prefix)].read(rest) if targets else MISSING

        return read

    def _cause(self, time_us: int) -> planning.Cause:
        return planning.Cause(self.twin_id, time_us, self._step.now_us, self.limits, self._budget)

    def _add(
        self, judgement: Judgement, time_us: int, read: Read | None, each: Sequence[Operation] = ()
    ) -> None:
        self._budget.charge(_FIRING_WORK if read else 0)
        paths = input_paths(self.definition) if read else []
        inputs = [(it, _peek(read, HAD + it), _peek(read, it)) for it in paths if read]
        step, since_us = self._step, self.written_us(True)
        self._acts.append(
            Act(judgement, time_us, step.now_us, step.version, inputs, each, since_us)
        )

    # The `Subject`.

    def load_watch(self) -> Watch:
        """Returns the rule's memory of the twin."""
        return self._watch

    def past(self) -> Read | None:
        """Returns the twin before the step; None if it did not exist."""
        if self._own(self._before).value("model") is MISSING:
            return None
        return at_rest(self._reader(self._before), self._budget)

    def change_us(self) -> int | None:
        """Returns the time of the cause; None if nothing that the condition reads was written."""
        before, after = self._own(self._before), self._own(self._twins)
        written = {it.key: after[it.key].time_us for it in self._step.writes.get(self.twin_id, ())}
        paths, now_us = self.second.condition_paths, self._step.now_us
        times_us = times_of_change(paths, before.value, after.value, written, now_us)
        return time_of_cause(times_us, now_us) if times_us else None

    def written_us(self, is_past: bool) -> int:
        """Returns when a value that must be silent was last written, or 0."""
        own = self._own(self._before if is_past else self._twins)
        keys = [holder_of(path, own.value) for path in self.second.silent]
        return max([own[key].written_us for key in keys if key], default=0)

    def fire(self, time_us: int, read: Read) -> None:
        """Plans a firing with the values of this moment."""
        rule, cause, each = self.definition, self._cause(time_us), []
        try:
            operations = planning.plan_actions(
                rule, cause, read, self.related, lambda _: new_id(rule)
            )
            own_writes(operations, cause)  # it raises if one is malformed
            if (action := rule.fan_out) is not None:
                encoded = planning.plan_values(action, cause, read)
                values = [to_wire(decode_leaf(it)) for it in encoded]
                each = planning.plan_action(action, EACH_ID, cause, values)
            judgement = Judgement(Verdict.FIRED, operations)
        except EvaluationError as error:
            judgement = Judgement(Verdict.FAILED, reason=error.reason)
        except LedgerError as error:
            judgement = _failure(error)
        self._add(judgement, time_us, read, each)

    def hold_back(self, time_us: int) -> None:
        """Counts a firing that fell into the dead time."""
        if self._is_in_period(time_us):
            self.counts.in_dead_time += 1
            self.counts.held_back.append((self.twin_id, time_us))


def _failure(error: LedgerError) -> Judgement:
    if error.code is Code.RULE_TOO_COSTLY:
        raise error
    return Judgement(Verdict.FAILED, reason=error.summary)


def _is_known(twins: _Twins) -> bool:
    return all(write.value is not UNKNOWN for each in twins.values() for write in each.values())


def _latest_us(values: Values, key: str) -> int:
    return NO_TIME if values.value(key) is MISSING else values[key].time_us


def _peek(read: Read, path: str) -> object:
    try:
        return read(path)
    except EvaluationError:
        return MISSING
