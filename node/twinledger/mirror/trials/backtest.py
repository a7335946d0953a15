"""Judges one twin's transactions by one rule, with the ledger's code for deciding and planning.

It is pure, and keeps the values as they would have been: with the rule's own changes to the twin,
and without the transactions that it would have rejected.
"""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final, NamedTuple

from twinledger.ledger.canonical import encode
from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.ledger.limits import Limits
from twinledger.ledger.values import from_wire
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.rules import RuleInput
from twinledger.mirror.reading.series.past_values import UNKNOWN, read_path, time_of_change
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.trials.answers import Verdict
from twinledger.mirror.trials.timeline import Write
from twinledger.twins import numbers
from twinledger.twins.models import CompiledModel
from twinledger.twins.operations.registry import read_operation
from twinledger.twins.rules import deciding, planning
from twinledger.twins.rules.definitions import Definition, RuleKind, model_scope
from twinledger.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.v1.operation_pb2 import SECTION_DESIRED, Operation

_NEW_ID: Final = "x" * 12
"""Stands for the digits in the id of a created twin, which nobody can know beforehand."""
_ITEM_WORK: Final = 10
"""The work of writing out one byte of a list or map, which may be a whole item."""


class Judgement(NamedTuple):
    """An outcome of a rule, with the operations that it planned or its reason."""

    verdict: Verdict
    operations: Sequence[Operation] = ()
    reason: str = ""


@dataclass(slots=True)
class Counts:
    """The figures of a trial, to which the judges of all its twins add.

    Attributes:
        held_back: The twins and times of the last few firings that fell into the dead time.
        stayed_true: How often the condition of a `when` was true, and had been so before.
        valued: The paths that had a value after some transaction.
    """

    replayed: int = 0
    in_dead_time: int = 0
    held_back: deque[tuple[str, int]] = field(default_factory=lambda: deque(maxlen=3))
    stayed_true: int = 0
    valued: set[str] = field(default_factory=set)
    undecided: int = 0
    work: int = 0


class _Values(dict[str, Write]):
    """A twin's values by key; those that it lacks are absent or MISSING."""

    def value(self, key: str) -> Any:
        write = self.get(key)
        return MISSING if write is None else write.value

    def at(self, path: str) -> object:
        return read_path(path, self.value)

    def read(self, path: str) -> object:
        """Returns the value at a path as a rule reads it, or raises EvaluationError."""
        value = self.at(path)
        if value is MISSING and path in self._in_parts:
            raise deciding.stored_in_parts(path)
        return value

    @cached_property
    def _in_parts(self) -> set[str]:
        keys = (key for key, write in self.items() if write.value is not MISSING)
        return {
            above for key in keys if not is_series(key) for above in deciding.leaf_keys(key)[1:]
        }


@dataclass(slots=True)
class Backtest:
    """One rule and one twin.

    Attributes:
        period: Transactions whose own times lie outside it change the values, but are not judged.
        find_model: Returns a registered model, or None for a free label.
        related: Returns the target of the twin's only relationship of a name, or raises.
        time_us: The time of the last transaction's cause.
    """

    definition: Definition
    twin_id: str
    period: Period
    limits: Limits
    counts: Counts
    find_model: Callable[[str], CompiledModel | None]
    related: Callable[[str], str]
    time_us: int = 0
    _values: _Values = field(default_factory=_Values)
    _before: _Values = field(default_factory=_Values)
    _after: _Values = field(default_factory=_Values)
    _fired_us: int | None = None

    def take(self, writes: Sequence[Write]) -> None:
        """Changes the values without judging them."""
        values = self._values = _Values(self._values)
        self.counts.work += len(values)
        for write in writes:
            earlier = values.get(write.key)
            if not is_series(write.key):
                values[write.key] = write
            elif earlier is None or write.time_us >= earlier.time_us:
                values[write.key] = self._as_stored(write) if type(write.value) is int else write

    def judge(
        self, writes: Sequence[Write], own_time_us: int, block_time_us: int
    ) -> Judgement | None:
        """Takes a transaction's writes, and returns what the rule would have done after them."""
        self._before = self._values
        self.take(writes)
        self._after = self._values
        if not (self.period.from_us <= own_time_us < self.period.to_us and self._is_bound()):
            return None
        if any(each.value is UNKNOWN for v in (self._before, self._after) for each in v.values()):
            self.counts.undecided += 1
            return None
        self.counts.replayed += 1
        budget = deciding.transaction_budget(self.limits)
        written = {write.key: self._after[write.key].time_us for write in writes}
        paths, before, after = self.definition.expression.paths, self._before, self._after
        valued = self.counts.valued
        valued.update([p for p in paths if p not in valued and after.at(p) is not MISSING])
        self.time_us = time_of_change(paths, before.value, after.value, written, block_time_us)
        try:
            return self._decide(
                planning.Cause(self.twin_id, self.time_us, block_time_us, self.limits, budget)
            )
        except EvaluationError as error:
            return Judgement(Verdict.FAILED, reason=error.reason)
        except LedgerError as error:
            if error.code is not Code.RULE_TOO_COSTLY:
                return Judgement(Verdict.FAILED, reason=error.summary)
            self._values = self._before
            return Judgement(Verdict.REJECTED, reason=error.summary)
        finally:
            self.counts.work += budget.used + len(paths)

    def inputs(self) -> tuple[RuleInput, ...]:
        """Returns the inputs of the last transaction that was judged; their size is work."""
        inputs = tuple(
            RuleInput.of(path, self._before.at(path), self._after.at(path))
            for path in sorted(self.definition.expression.paths)
        )
        self.counts.work += sum(
            len(encode(value)) * (_ITEM_WORK if isinstance(value, list | dict) else 1)
            for each in inputs
            for value in (each.before, each.after)
        )
        return inputs

    def _is_bound(self) -> bool:
        scope = self.definition.scope
        return scope.startswith("twin/") or scope == model_scope(self._values.value("model"))

    def _as_stored(self, sample: Write) -> Write:
        """Returns a sample that was signed as an int, which the ledger may have made a double."""
        value: Any = sample.value
        if model := self.find_model(str(self._values.value("model"))):
            with suppress_codes(Code.MODEL_VIOLATION):  # it was corrected under a later model
                series = model.series_type(sample.key.removeprefix(SERIES_PREFIX))
                return sample._replace(value=series.conform(value))
        if type(self._values.value(sample.key)) is float:
            return sample._replace(value=numbers.double_if_equal(value))
        return sample

    def _decide(self, cause: planning.Cause) -> Judgement | None:
        rule = self.definition
        if rule.kind is RuleKind.WHEN:
            return self._when(cause)
        if rule.kind is RuleKind.DERIVE:
            return self._derive(cause)
        if deciding.holds(rule.expression, self._after.read, cause.block_time_us, cause.budget):
            return None
        if self._before.value("model") is not MISSING:  # else no later transaction could be judged
            self._values = self._before
        return Judgement(Verdict.REJECTED)

    def _when(self, cause: planning.Cause) -> Judgement | None:
        rule, now_us, budget = self.definition, cause.block_time_us, cause.budget
        if not deciding.is_true(rule.expression, self._after.read, now_us, budget):
            return None
        existed = self._before.value("model") is not MISSING
        if existed and deciding.holds(rule.expression, self._before.read, now_us, budget):
            self.counts.stayed_true += 1
            return None
        if not deciding.dead_time_is_over(rule.dead_time_us, self._fired_us, cause.time_us):
            self.counts.in_dead_time += 1
            self.counts.held_back.append((self.twin_id, cause.time_us))
            return None
        operations = planning.plan_actions(
            rule, cause, self._after.read, self.related, lambda _: f"{rule.name}-{_NEW_ID}"
        )
        self._apply(operations, cause)
        self._fired_us = cause.time_us
        return Judgement(Verdict.FIRED, operations)

    def _derive(self, cause: planning.Cause) -> Judgement | None:
        rule, failure = self.definition, None
        value: Any = MISSING
        try:
            value = cause.budget.evaluate(rule.expression, self._after.read, cause.block_time_us)
        except EvaluationError as error:
            failure = None if error.missing else error.reason
        operations = [planning.plan_derive(rule, value, cause)]
        stored = self._after.value(rule.path)
        if type(value) is int and type(stored) is float:
            value = numbers.double_if_equal(value)
        if value is stored or (MISSING not in (value, stored) and encode(value) == encode(stored)):
            operations = []
        self._apply(operations, cause)
        if failure is not None:
            return Judgement(Verdict.FAILED, operations, failure)
        return Judgement(Verdict.DERIVED, operations) if operations else None

    def _apply(self, operations: Sequence[Operation], cause: planning.Cause) -> None:
        """Takes the changes to the twin itself; raises if an operation is malformed."""
        for operation in operations:
            cause.budget.charge(operation.ByteSize())
            read_operation(operation, self.limits)
        self.take(
            [
                Write(
                    f"{'desired' if each.section == SECTION_DESIRED else 'reported'}/{each.path}",
                    MISSING if each.delete else from_wire(each.set, self.limits),
                    cause.time_us,
                )
                for operation in operations
                if operation.update_twin.twin_id == self.twin_id
                for each in operation.update_twin.changes
            ]
        )
