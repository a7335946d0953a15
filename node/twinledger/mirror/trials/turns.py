"""The turn of a rule after one step, decided by the ledger's own code. It is pure.

It is to a replay what `execution.rules.turn` is to the ledger: the `Subject` of a `Watcher`.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, NamedTuple

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.receipt import UNKNOWN_DURATION, EventKind
from twinledger.core.ledger.state import decode_leaf
from twinledger.core.ledger.values import from_wire, to_wire
from twinledger.core.twins.change import Detail
from twinledger.core.twins.numbers import double_if_equal
from twinledger.core.twins.operations.exposure import path_of
from twinledger.core.twins.operations.registry import read_operation
from twinledger.core.twins.rules import deciding, old_data, planning
from twinledger.core.twins.rules.deciding import Read
from twinledger.core.twins.rules.definitions import Edition2Clauses
from twinledger.core.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.core.twins.rules.expressions import HAD
from twinledger.core.twins.rules.moments import NO_TIME, Arrivals, Moments, at_rest
from twinledger.core.twins.rules.progress import Watch
from twinledger.core.twins.rules.requiring import violation_us
from twinledger.core.twins.rules.watching import Watcher
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.episodes.scanner import DOUBT, Unreadable, value_in
from twinledger.mirror.reading.series.past_values import UNKNOWN, holder_of, times_of_change
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.trials.answers import OutcomeKind
from twinledger.mirror.trials.history import Work
from twinledger.mirror.trials.report import Counts
from twinledger.mirror.trials.steps import MODEL, Role, Step, Values, Write, is_own_sample
from twinledger.v1.operation_pb2 import Operation

EACH_ID: Final = "TWIN"
"""Stands for the target in the operations of an action on each related twin."""
_NEW_ID: Final = "x" * 12
"""Stands for the digits in the id of a created twin, which nobody can know beforehand."""
_MADE_TRUE: Final = "a rule's effect made its condition true, and effects fire no rule"
_MAY_MEND: Final = "whether the ledger accepts a correction as one that mends its series"


class Act(NamedTuple):
    """One time that the rule would have acted.

    Attributes:
        inputs: Each path with its previous value and that of the moment.
        written_us: When a value that had to be silent was last written; 0 if none was.
        each: The operations for every related twin, with `EACH_ID` as their target.
    """

    kind: OutcomeKind
    time_us: int
    step: Step
    inputs: list[tuple[str, object, object]]
    written_us: int
    reason: str = ""
    operations: Sequence[Operation] = ()
    each: Sequence[Operation] = ()


@dataclass(slots=True)
class Case:
    """One rule and one twin, with what the rule remembers of it.

    Attributes:
        columns: The columns that could hold one of the rule's inputs.
        period: Steps outside it change the values, but have no outcomes.
        related: Returns the target of an action's relationship, or raises.
        derived: The value of the property of a `derive`.
    """

    condition: Condition
    twin_id: str
    columns: Collection[str]
    period: Period
    related: Callable[[str], str]
    limits: Limits
    protocol: int
    counts: Counts
    work: Work
    derived: object = MISSING
    watch: Watch = field(default_factory=Watch)

    def includes(self, time_us: int) -> bool:
        """Returns whether a time lies in the period."""
        return self.period.from_us <= time_us < self.period.to_us


class Turn:
    """One step of a case. Its methods raise RULE_TOO_COSTLY where the ledger would.

    Attributes:
        after: The values after the step.
        effects: The changes of each act to the rule's own inputs.
        unknown: Why the mirror lacks a value that the decision needed. The acts are void then.
    """

    def __init__(self, case: Case, before: Values, step: Step) -> None:
        self._case = case
        self._rule = case.condition.rule
        self._before = before
        self.step = step
        self.budget = deciding.transaction_budget(case.limits)
        self.after, self._writes = before.after(step.writes, step.now_us)
        self.acts: list[Act] = []
        self.effects: list[list[Write]] = []
        self.unknown = ""
        self.read = partial(self._read, self.after)
        self._earlier = partial(self._read, before)
        self._moments = Moments(self.read, self._earlier, self.budget)

    def _read(self, values: Values, path: str) -> object:
        value = value_in(values.columns, path, self._case.twin_id)
        if type(value) is Unreadable:
            self.unknown = value.reason
            raise EvaluationError(value.reason)
        return value

    def when(self, second: Edition2Clauses) -> None:
        """Decides a `when` of the second edition."""
        step = self.step
        watch = self._case.watch
        moments = self._moments
        watcher = self._watcher(second)
        moments.add(second, arrivals := self._arrivals())
        watcher.watch(moments)
        moments.end()
        if watcher.error and (step.is_written or not watch.failing):
            time_us, read = self._failing_moment(second, arrivals, watcher.error.reason)
            self._add(OutcomeKind.FAILED, time_us, read, watcher.error.reason)
        watch.failing = second.is_timed and watcher.error is not None
        if step.is_written and not (second.is_timed or self.acts):
            past = self.past()
            if past and watcher.holds(past) and watcher.holds(at_rest(self.read, self.budget)):
                self._case.counts.stayed_true += self._case.includes(step.time_us)

    def _failing_moment(
        self, second: Edition2Clauses, arrivals: dict[str, Arrivals], reason: str
    ) -> tuple[int, Read]:
        """Returns the time and values of the first sample that gives a reason, or of the end."""
        budget = deciding.transaction_budget(self._case.limits)
        moments = Moments(self.read, self._earlier, budget)
        condition, now_us = self._rule.expression, self.step.now_us
        with suppress_codes(Code.RULE_TOO_COSTLY):
            moments.add(second, arrivals)
            for begin in (moments.begin_late, moments.begin_fresh):
                begin()
                while (time_us := moments.next_us) != NO_TIME:
                    moments.advance()
                    try:
                        is_true = deciding.is_true(condition, moments.read, now_us, budget)
                    except EvaluationError:
                        return time_us, moments.read
                    if is_true and reason.endswith(UNKNOWN_DURATION):
                        return time_us, moments.read
        return self.step.time_us, self._moments.read

    def first_when(self) -> None:
        """Decides a `when` of the first edition."""
        time_us = self._cause_us()
        past = self.past()
        if not self.is_true(time_us):
            return
        if past and deciding.holds(self._rule.expression, past, self.step.now_us, self.budget):
            self._case.counts.stayed_true += 1
        else:
            self.fire_unless_dead(time_us)

    def is_true(self, time_us: int) -> bool:
        """Returns whether the condition is true after the step. A failure is an act at a time."""
        try:
            return deciding.is_true(self._rule.expression, self.read, self.step.now_us, self.budget)
        except EvaluationError as error:
            reason = error.reason
        except LedgerError as error:
            if self._rule.second is None:
                raise
            reason = deciding.as_failure(error, self.budget).reason
        self._add(OutcomeKind.FAILED, time_us, self._moments.read, reason)
        return False

    def fire_unless_dead(self, time_us: int) -> None:
        """Fires where no `Watcher` decides. A firing that fails begins no dead time."""
        watch = self._case.watch
        if not deciding.dead_time_is_over(self._rule.dead_time_us, watch.fired_us, time_us):
            self.hold_back(time_us)
            return
        self.fire(time_us, self._moments.read)
        watch.fired_us = watch.fired_us if self.acts[-1].reason else time_us

    def after_effects(self, second: Edition2Clauses) -> None:
        """Follows a rule's effects. They end a run and begin none, which the ledger reports."""
        watcher = self._watcher(second)
        past = self.past()
        is_lost = second.reads_before or not second.is_timed  # else a trigger makes up for it
        if is_lost and watcher.holds(self._moments.read) and not (past and watcher.holds(past)):
            self._add(OutcomeKind.FAILED, self.step.time_us, self._moments.read, _MADE_TRUE)
        if self._case.watch.run and not watcher.holds(at_rest(self.read, self.budget)):
            self._case.watch.run = None

    def require(self) -> None:
        """Decides a `require`."""
        rule = self._rule
        step = self.step
        moments = self._moments
        if (second := rule.second) is None:
            if not deciding.holds(rule.expression, self.read, step.now_us, self.budget):
                self._add(OutcomeKind.REJECTED, self._cause_us(), moments.read)
            return
        moments.add(second, self._arrivals())
        time_us = violation_us(rule.expression, second, moments, step.now_us, self.budget)
        if time_us is None:
            return
        knows_neighbours = Feature.CORRECTION_OUTLINES.is_in(self._case.protocol)
        if knows_neighbours and second.reads_before and moments.is_corrected:
            self.unknown = _MAY_MEND  # it goes by recounts, of which the mirror has no history
            return
        self._add(
            OutcomeKind.REJECTED, step.time_us if time_us == NO_TIME else time_us, moments.read
        )

    def derive(self) -> None:
        """Decides a `derive`."""
        rule = self._rule
        cause = self._cause(self._cause_us())
        reason = ""
        value: Any = MISSING
        old: Any = self._case.derived
        try:
            value = self.budget.evaluate(rule.expression, self._moments.read, self.step.now_us)
        except EvaluationError as error:
            reason = "" if error.missing else error.reason
        try:
            operations = [planning.plan_derive(rule, value, cause)]
            if type(value) is int and type(old) is float:
                value = double_if_equal(value)
            are_known = MISSING not in (value, old) and old is not UNKNOWN
            if value is old or (are_known and encode(value) == encode(old)):
                operations = []
            self._apply(operations, cause)
            self._case.derived = UNKNOWN if self.unknown else value
        except LedgerError as error:
            operations, reason = [], self._reason(error)
        if reason or operations:
            kind = OutcomeKind.FAILED if reason else OutcomeKind.DERIVED
            self._add(kind, cause.time_us, self._moments.read, reason, operations)

    def reject(self, error: LedgerError) -> None:
        """Makes the rejection of a transaction that is too costly its only act."""
        self.acts = []
        self.effects = []
        self._moments.end()
        self._add(OutcomeKind.REJECTED, self.step.time_us, self._moments.read, error.summary)

    def _watcher(self, second: Edition2Clauses) -> Watcher:
        # A replay leaves nothing out for its age, so no later sample may make up for anything.
        protocol = self._case.protocol if second.silent else Feature.SECOND_EDITION.since
        return Watcher(self._rule, second, self, self.step.now_us, self.budget, protocol)

    def _arrivals(self) -> dict[str, Arrivals]:
        """Returns the step's samples, in batches as the ledger's operations leave them."""
        batches = defaultdict[str, list[Detail]](list)
        for time_us, key, value, role, _ in self._writes:
            if not is_own_sample(key):
                continue
            if type(value) is Unreadable:
                self.unknown = value.reason
                continue
            is_new = role is Role.WRITTEN
            own = batches[key]
            kind = EventKind.SAMPLES_RECORDED if is_new else EventKind.SAMPLES_CORRECTED
            if not own or own[-1].kind is not kind or own[-1].times_us[-1:] > [time_us]:
                own.append(Detail(0, kind, self._case.twin_id, key, [], []))
            if role is not Role.LATEST:
                own[-1].times_us.append(time_us)
                own[-1].values.append(value)
        return {key: self._arrived(key, own) for key, own in batches.items()}

    def _arrived(self, key: str, batches: list[Detail]) -> Arrivals:
        arrivals = Arrivals(batches, self._before.latest_us(key), self.after.latest_us(key))
        arrivals.latest = latest = self._before.get(key)
        if type(latest) is Unreadable:  # a rule that reads nothing else does without it
            arrivals.latest = MISSING
            self.unknown = self.unknown if [*self._rule.paths] == [key] else latest.reason
        self._case.counts.late += 0 if arrivals.is_corrected else len(arrivals.late.values)
        return arrivals

    def _cause_us(self) -> int:
        time_us = self.change_us()
        return self.step.now_us if time_us is None else time_us

    def _cause(self, time_us: int) -> planning.Cause:
        case = self._case
        return planning.Cause(case.twin_id, time_us, self.step.now_us, case.limits, self.budget)

    def _apply(self, operations: Sequence[Operation], cause: planning.Cause) -> None:
        """Notes the rule's changes to its own twin; raises on a malformed operation."""
        for operation in operations:
            self.budget.charge(operation.ByteSize())
            read_operation(operation, cause.limits)
        limits = cause.limits
        writes = [
            Write(
                cause.time_us,
                path_of(change),
                MISSING if change.delete else from_wire(change.set, limits),
            )
            for operation in operations
            if operation.update_twin.twin_id == cause.twin_id
            for change in operation.update_twin.changes
            if path_of(change) in self._case.columns
        ]
        if writes:
            self.effects.append(writes)

    def _reason(self, error: LedgerError) -> str:
        """Returns why an action fails, unless that rejects the transaction."""
        if error.code is Code.RULE_TOO_COSTLY and (self.budget.is_spent or not self._rule.second):
            raise error
        return error.summary

    def _add(self, kind: OutcomeKind, time_us: int, read: Read, *rest: Any) -> None:
        paths = self._case.condition.paths
        inputs = [(path, self.peek(read, HAD + path), self.peek(read, path)) for path in paths]
        self._case.work.left -= len(inputs)
        self.acts.append(Act(kind, time_us, self.step, inputs, self.written_us(True), *rest))

    def peek(self, read: Read, path: str) -> object:
        """Returns a value, MISSING or UNKNOWN, without making the decision depend on it."""
        needed, self.unknown = self.unknown, ""
        try:
            return read(path)
        except EvaluationError:
            return UNKNOWN if self.unknown else MISSING
        finally:
            self.unknown = needed

    # The `Subject`.

    def load_watch(self) -> Watch:
        """Returns the rule's memory of the twin."""
        return self._case.watch

    def past(self) -> Read | None:
        """Returns the twin before the step; None if it did not exist."""
        return None if self._before.get(MODEL) is MISSING else at_rest(self._earlier, self.budget)

    def change_us(self) -> int | None:
        """Returns the time of the cause; None if nothing that the condition reads was written."""
        second, now_us = self._rule.second, self.step.now_us
        paths = second.condition_paths if second else self._rule.expression.paths
        written = {
            write.column: self.after.own_us.get(write.column, now_us) for write in self._writes
        }
        times_us = times_of_change(paths, self._before.get, self.after.get, written, now_us)
        return deciding.time_of_cause(times_us, now_us) if times_us else None

    def written_us(self, is_past: bool) -> int:
        """Returns the last sign of life of the values that must be silent, or 0."""
        values = self._before if is_past else self.after
        times_us = [0]
        knows_old_data = Feature.OLD_DATA.is_in(self._case.protocol)
        for path in self._case.condition.silent:
            key = holder_of(path, values.get)
            doubt = values.columns.get(DOUBT)
            if type(value := values.get(key)) is Unreadable or doubt:
                self.unknown = value.reason if type(value) is Unreadable else str(doubt)
            elif key and knows_old_data and key not in values.by_rules:
                times_us.append(old_data.alive_us(values.own_us[key], values.written_us[key]))
            elif key:
                times_us.append(values.written_us[key])
        return max(times_us)

    def fire(self, time_us: int, read: Read) -> None:
        """Plans a firing with the values of this moment."""
        rule = self._rule
        cause = self._cause(time_us)
        needed = self.unknown
        operations = []
        each = []
        reason = ""
        self.unknown = ""
        try:
            planned = planning.plan_actions(
                rule, cause, read, self._case.related, lambda _: f"{rule.name}-{_NEW_ID}"
            )
            if (action := rule.fan_out) is not None:
                values = [decode_leaf(value) for value in planning.plan_values(action, cause, read)]
                each = planning.plan_action(action, EACH_ID, cause, [*map(to_wire, values)])
            self._apply(planned, cause)
            operations = planned
        except EvaluationError as error:
            if self.unknown:  # it fires all the same
                self._case.counts.unchecked.add(self.unknown)
            reason = "" if self.unknown else error.reason
        except LedgerError as error:
            each, reason = [], self._reason(error)
        kind = OutcomeKind.FAILED if reason else OutcomeKind.FIRED
        self.unknown = needed
        self._add(kind, time_us, read, reason, operations, each)

    def hold_back(self, time_us: int) -> None:
        """Counts a firing that fell into the dead time."""
        if self._case.includes(time_us):
            self._case.counts.in_dead_time += 1
            self._case.counts.held_back.append((self._case.twin_id, time_us))

    def support(self, is_past: bool, begins: bool) -> None:
        """Finds none: a replay plans all actions, however old their cause is."""
