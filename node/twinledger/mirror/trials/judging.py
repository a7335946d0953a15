"""Decides the outcome of a rule at each step of one twin. It is pure.

The scanner of episodes holds the values and judges the condition. This adds what follows from that
on the ledger: firings with their dead time, rejections and derived values.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from twinledger.ledger.canonical import encode
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import Limits
from twinledger.ledger.state import decode_leaf
from twinledger.ledger.values import from_wire, to_wire
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.episodes.pieces import END_US, State
from twinledger.mirror.episodes.scanner import LIFE, Scanner, Unreadable
from twinledger.mirror.reading.answers import is_series
from twinledger.mirror.reading.series.past_values import UNKNOWN, keys_holding
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.trials.answers import Verdict
from twinledger.mirror.trials.history import Work
from twinledger.mirror.trials.report import Counts
from twinledger.mirror.trials.steps import Step
from twinledger.twins.numbers import double_if_equal
from twinledger.twins.operations.exposure import path_of
from twinledger.twins.operations.registry import read_operation
from twinledger.twins.rules import deciding, planning
from twinledger.twins.rules.definitions import RuleKind
from twinledger.twins.rules.evaluating import MAX_STEPS, MISSING, EvaluationError
from twinledger.twins.rules.expressions import HAD, RELATED
from twinledger.v1.operation_pb2 import Operation

EACH_ID: Final = "TWIN"
"""Stands for the target in the operations of an action on each related twin."""
_NEW_ID: Final = "x" * 12
"""Stands for the digits in the id of a created twin, which nobody can know beforehand."""
_MADE_TRUE: Final = "a rule's effect made its condition true, and effects fire no rule"


class Act(NamedTuple):
    """One time that the rule would have acted.

    Attributes:
        inputs: Each path with its previous value and that of the moment.
        written_us: When a value that had to be silent was last written; 0 if none was.
        each: The operations for every related twin, with `EACH_ID` as their target.
    """

    verdict: Verdict
    time_us: int
    step: Step
    inputs: list[tuple[str, object, object]]
    written_us: int
    reason: str = ""
    operations: Sequence[Operation] = ()
    each: Sequence[Operation] = ()


@dataclass(frozen=True, slots=True)
class Subject:
    """A twin, and what the judges of all twins share.

    Attributes:
        period: Steps outside it change the values, but have no outcomes.
        bound_height: Before this block, the twin had a model that the rule is not for.
        has_transactions: Whether steps of one transaction are judged together.
        related: Returns the target of an action's relationship, or raises.
    """

    twin_id: str
    period: Period
    bound_height: int
    has_transactions: bool
    related: Callable[[str], str]
    limits: Limits
    counts: Counts
    work: Work
    add: Callable[[Act], None]


@dataclass(slots=True)
class _Run:
    """A stretch in which a condition is true: since an own time, and due by the block's."""

    since_us: int
    due_us: int
    has_acted: bool = False


class Judge:
    """One rule and one twin. `derived` is what the property of a `derive` is at first."""

    def __init__(self, condition: Condition, subject: Subject, derived: object = MISSING) -> None:
        self._condition, self._rule, self._subject = condition, condition.rule, subject
        self._counts, self._derived = subject.counts, derived
        second = self._rule.second
        self._is_timed = bool(second and second.is_timed and self._rule.kind is RuleKind.WHEN)
        # On the ledger, a deadline comes before a write at the same time.
        self._looks_first = self._is_timed and condition.reads_now and subject.has_transactions
        self._silent, self._keys = {*keys_holding(condition.silent)}, keys_holding(condition.paths)
        self._scanner, self._step = Scanner(condition, self._look), Step(0, 0)
        self._run: _Run | None = None
        self._fired_us: int | None = None
        self._written_us = 0
        self._is_failing = self._has_failed = self._is_cause = False
        self._effects: list[tuple[int, str, object]] = []
        self._transaction: object = None
        self._times_us: dict[str, int] = {}
        self._replaced: dict[str, tuple[object, int]] = {}
        self._rejected: set[object] = set()

    def follow(self, steps: Iterable[Step], end_us: int) -> int | None:
        """Judges steps, and the time until an end. Returns where the work ran out, if it did."""
        for step in steps:
            self._wait(step.now_us)
            if self._looks_first and self._scanner.wake_us <= step.now_us:
                self._scan(Step(step.now_us, step.now_us))
            if self._subject.work.is_spent:
                return self._step.time_us
            self._judge(step)
        self._wait(end_us + 1)
        return self._step.time_us if self._subject.work.is_spent else None

    def _wait(self, until_us: int) -> None:
        """Takes the moments at which nothing is written, as a mirror's triggers would."""
        while self._rule.kind is RuleKind.WHEN:
            run, wake_us = self._run, self._scanner.wake_us
            is_held = self._scanner.outcome[0] == State.HELD  # else it knows when a silence is due
            due_us = run.due_us if run and is_held and not run.has_acted else END_US
            time_us = min(wake_us, max(due_us, self._scanner.time_us + 1))
            # What only a change made true is over before the next step, however near that is.
            is_resting = self._condition.reads_before and bool(self._step.values)
            if (time_us >= until_us and not is_resting) or self._subject.work.is_spent:
                return
            time_us = min(time_us, due_us, until_us)
            self._scan(Step(time_us, time_us))

    def _judge(self, step: Step) -> None:
        update, subject = step.update, self._subject
        transaction = update[:2] if update and subject.has_transactions else object()
        is_cause = bool(update and not update.is_effect and update.height >= subject.bound_height)
        is_cause = is_cause and self._is_in_period(step.time_us)
        if transaction != self._transaction:
            self._transaction, self._replaced, self._has_failed = transaction, {}, False
            self._counts.replayed += is_cause and not self._is_rejected()
        if self._is_rejected():
            return
        if (run := self._run) and not run.has_acted and self._has_lasted(run, step):
            self._step = step
            self._fire(run)  # with the values that have held until now
        self._scan(step, is_cause=is_cause)

    def _has_lasted(self, run: _Run, step: Step) -> bool:
        """Returns whether a run fires before a step is taken."""
        if self._silent:  # a reading that is just in time leaves no episode
            return self._subject.has_transactions and step.now_us >= run.due_us
        duration_us = self._condition.duration_us
        is_measured = step.is_read or not self._subject.has_transactions
        return is_measured and 0 < duration_us <= step.time_us - run.since_us

    def _scan(self, step: Step, *, is_cause: bool = False) -> None:
        scanner, readings = self._scanner, []
        time_us = max(step.now_us, scanner.time_us + 1, 0)  # steps may share a time
        for own_us, column, value in step.values:
            old, old_us = scanner.values.get(column, MISSING), self._times_us.get(column, -1)
            if is_series(column) and own_us < old_us:  # the latest sample stays, with its time
                step = step._replace(time_us=min(max(step.time_us, old_us), step.now_us))
                continue
            self._replaced.setdefault(column, (old, old_us))
            self._times_us[column] = own_us
            self._written_us = step.now_us if column in self._silent else self._written_us
            is_double = type(value) is int and type(old) is float and is_series(column)
            new: Any = value
            readings.append((time_us, column, double_if_equal(new) if is_double else new, 1))
        self._step, self._is_cause, scanner.wake_us = step, is_cause, time_us
        scanner.scan(readings, time_us, time_us + 1, time_us, self._subject.work.left)
        self._subject.work.left -= scanner.budget.used
        for column, earlier in self._replaced.items() if self._is_rejected() else ():
            if " " not in column:
                scanner.values[column], self._times_us[column] = earlier
        if effects := self._effects:
            self._effects, update = [], step.update and step.update._replace(is_effect=True)
            self._wait(step.now_us)
            self._scan(Step(step.now_us, step.time_us, effects, update))

    def _is_rejected(self) -> bool:
        return self._transaction in self._rejected

    def _look(self, scanner: Scanner) -> None:
        """Decides at one moment."""
        (state, reason), counts = scanner.outcome, self._counts
        if self._is_cause:
            absent = [it for it in self._condition.paths if it not in counts.valued]
            counts.valued.update(it for it in absent if self._peek(it) is not MISSING)
        is_in_period = self._is_in_period(self._step.time_us)
        is_costly = state == State.FAILED and scanner.budget.used > MAX_STEPS
        if (self._is_cause and state == State.UNKNOWN) or (is_costly and is_in_period):
            counts.unchecked.add(reason)
        if self._rule.kind is RuleKind.WHEN:
            self._when(state, reason, is_costly=is_costly)
        elif not self._is_cause or state == State.UNKNOWN:
            return
        elif is_costly:
            self._reject(reason)
        elif self._rule.kind is RuleKind.DERIVE:
            self._derive()
        elif state != State.HELD:
            self._reject()

    def _when(self, state: str, reason: str, *, is_costly: bool) -> None:
        step, run, duration_us = self._step, self._run, self._condition.duration_us
        was_failing, self._is_failing = self._is_failing, state in (State.FAILED, State.DROPOUT)
        if state not in (State.HELD, State.ARMED):
            self._run = None
            if is_costly and self._is_cause and self._rule.second is None:
                self._reject(reason)
            elif self._is_failing and (self._is_cause or (self._is_timed and not was_failing)):
                self._fail(reason)
            return
        if run is None or any(it[1] in self._silent for it in step.values):
            run = self._run = self._begin()
        elif not self._is_timed:
            self._counts.stayed_true += self._is_cause
        elif step.is_read and not self._silent and step.time_us > run.since_us:
            run.due_us = min(run.due_us, step.now_us + run.since_us + duration_us - step.time_us)
        is_due = step.now_us >= run.due_us and not (duration_us and step.values)
        if not run.has_acted and state == State.HELD and is_due:
            self._fire(run)

    def _begin(self) -> _Run:
        step, second = self._step, self._rule.second
        is_effect = bool(step.update and step.update.is_effect)
        if is_effect and second and (second.reads_before or not second.is_timed):
            self._has_failed = False
            self._fail(_MADE_TRUE)
            return _Run(step.time_us, step.now_us, has_acted=True)
        if not self._is_timed:
            return _Run(step.time_us, step.now_us, has_acted=not self._is_cause)
        # It is as if the rule had been accepted when the period began.
        first_us = self._subject.period.from_us
        since_us = step.time_us if step.is_read and not self._silent else step.now_us
        due_us = max(step.now_us, first_us) + self._condition.duration_us
        return _Run(max(since_us, first_us), due_us)

    def _fire(self, run: _Run) -> None:
        rule, counts, read = self._rule, self._counts, self._scanner.read
        time_us, run.has_acted = run.since_us + self._condition.duration_us, True
        if not self._is_in_period(time_us):
            return
        last_us = self._fired_us
        if last_us is not None and rule.second is not None:
            last_us = time_us - abs(time_us - last_us)
        if not deciding.dead_time_is_over(rule.dead_time_us, last_us, time_us):
            counts.in_dead_time += 1
            counts.held_back.append((self._subject.twin_id, time_us))
            return
        cause, each = self._cause(time_us), []
        try:
            operations = planning.plan_actions(
                rule, cause, read, self._subject.related, lambda _: f"{rule.name}-{_NEW_ID}"
            )
            if (action := rule.fan_out) is not None:
                values = [decode_leaf(it) for it in planning.plan_values(action, cause, read)]
                each = planning.plan_action(action, EACH_ID, cause, [*map(to_wire, values)])
            self._apply(operations, cause)
        except (EvaluationError, LedgerError) as error:
            if not (isinstance(error, EvaluationError) and self._is_unreadable(error)):
                self._refuse(error, time_us)
                return
            counts.unchecked.add(error.reason)
            operations = []
        finally:
            self._subject.work.left -= cause.budget.used
        self._fired_us = time_us
        self._add(Verdict.FIRED, time_us, "", operations, each)

    def _derive(self) -> None:
        rule, cause, reason = self._rule, self._cause(self._step.time_us), ""
        value: Any = MISSING
        old: Any = self._derived
        try:
            try:
                value = cause.budget.evaluate(
                    rule.expression, self._scanner.read, self._step.now_us
                )
            except EvaluationError as error:
                reason = "" if error.missing else error.reason
            operations = [planning.plan_derive(rule, value, cause)]
            if type(value) is int and type(old) is float:
                value = double_if_equal(value)
            are_known = MISSING not in (value, old) and old is not UNKNOWN
            if value is old or (are_known and encode(value) == encode(old)):
                operations = []
            self._apply(operations, cause)
        except LedgerError as error:
            self._refuse(error, cause.time_us)
            return
        finally:
            self._subject.work.left -= cause.budget.used
        self._derived = value
        if reason or operations:
            verdict = Verdict.FAILED if reason else Verdict.DERIVED
            self._add(verdict, cause.time_us, reason, operations)

    def _apply(self, operations: Sequence[Operation], cause: planning.Cause) -> None:
        """Makes the rule's changes to its own inputs the next moment; raises on a malformed one."""
        for operation in operations:
            cause.budget.charge(operation.ByteSize())
            read_operation(operation, cause.limits)
        self._effects += [
            (cause.time_us, path_of(it), MISSING if it.delete else from_wire(it.set, cause.limits))
            for operation in operations
            if operation.update_twin.twin_id == cause.twin_id
            for it in operation.update_twin.changes
            if path_of(it) in self._keys
        ]

    def _refuse(self, error: EvaluationError | LedgerError, time_us: int) -> None:
        if isinstance(error, EvaluationError):
            self._add(Verdict.FAILED, time_us, error.reason)
        elif error.code is Code.RULE_TOO_COSTLY and self._is_cause:
            self._reject(error.summary)
        else:
            self._add(Verdict.FAILED, time_us, error.summary)

    def _fail(self, reason: str) -> None:
        """The ledger records one failure of a condition for a transaction."""
        if not (self._has_failed and self._step.update) and self._is_in_period(self._step.time_us):
            self._add(Verdict.FAILED, self._step.time_us, reason)
            self._has_failed = True

    def _reject(self, reason: str = "") -> None:
        self._add(Verdict.REJECTED, self._step.time_us, reason)
        if LIFE not in self._replaced:  # without the twin, no later step could be judged
            self._rejected.add(self._transaction)

    def _add(self, verdict: Verdict, time_us: int, reason: str, *planned: Any) -> None:
        inputs = [
            (it, self._peek(it if it.startswith(RELATED) else HAD + it), self._peek(it))
            for it in self._condition.paths
        ]
        self._subject.work.left -= len(inputs)
        self._subject.add(
            Act(verdict, time_us, self._step, inputs, self._written_us, reason, *planned)
        )

    def _peek(self, path: str) -> object:
        try:
            return self._scanner.read(path)
        except EvaluationError as error:
            return UNKNOWN if self._is_unreadable(error) else MISSING

    def _is_unreadable(self, error: EvaluationError) -> bool:
        values = self._scanner.values.values()
        return any(type(it) is Unreadable and it.reason == error.reason for it in values)

    def _cause(self, time_us: int) -> planning.Cause:
        subject = self._subject
        budget = deciding.transaction_budget(subject.limits)
        return planning.Cause(subject.twin_id, time_us, self._step.now_us, subject.limits, budget)

    def _is_in_period(self, time_us: int) -> bool:
        return self._subject.period.from_us <= time_us < self._subject.period.to_us
