"""Judges one twin's transactions by one rule, with the ledger's code for deciding and planning.

It is pure, and keeps the values as they would have been: with the rule's own changes to the twin,
and without the transactions that it would have rejected.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.ledger.canonical import encode
from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.ledger.limits import Limits
from twinledger.ledger.values import from_wire
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX, is_series
from twinledger.mirror.reading.rules import RuleInput
from twinledger.mirror.reading.series.past_values import UNKNOWN, read_path, times_of_change
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.trials.answers import Verdict
from twinledger.mirror.trials.timeline import Role, Write
from twinledger.twins import numbers
from twinledger.twins.models import CompiledModel
from twinledger.twins.operations.exposure import path_of
from twinledger.twins.operations.registry import read_operation
from twinledger.twins.rules import deciding, planning
from twinledger.twins.rules.definitions import Definition, RuleKind, model_scope
from twinledger.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.v1.operation_pb2 import Operation

_NEW_ID: Final = "x" * 12
"""Stands for the digits in the id of a created twin, which nobody can know beforehand."""
_ITEM_WORK: Final = 10
"""The work of writing out one byte of a list or map, which may be a whole item."""

FindModel: TypeAlias = Callable[[str], CompiledModel | None]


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
        late: The samples that came after later ones, under a rule of the second edition.
    """

    replayed: int = 0
    in_dead_time: int = 0
    held_back: deque[tuple[str, int]] = field(default_factory=lambda: deque(maxlen=3))
    stayed_true: int = 0
    valued: set[str] = field(default_factory=set)
    undecided: int = 0
    late: int = 0
    work: int = 0


class Values(dict[str, Write]):
    """A twin's values by key; those that it lacks are absent or MISSING."""

    def value(self, key: str) -> Any:
        """Returns the value of a key."""
        write = self.get(key)
        return MISSING if write is None else write.value

    def at(self, path: str) -> object:
        """Returns the value at a path, which may lead into a map."""
        return read_path(path, self.value)

    def read(self, path: str) -> object:
        """Returns the value at a path as a rule reads it, or raises EvaluationError."""
        value = self.at(path)
        if value is MISSING and path in self._in_parts:
            raise deciding.stored_in_parts(path)
        return value

    def after(self, writes: Iterable[Write], find_model: FindModel) -> "Values":
        """Returns the values after some writes."""
        values = Values(self)
        for write in writes:
            values._put(write, find_model)
        return values

    def samples(self, writes: Sequence[Write], find_model: FindModel) -> Iterator[Write]:
        """Yields the samples among the next writes, as the ledger would store them."""
        values = Values(self)
        for write in writes:
            stored = values._put(write, find_model)
            if is_series(write.key):
                yield stored

    def _put(self, write: Write, find_model: FindModel) -> Write:
        key, earlier = write.key, self.get(write.key)
        if key.startswith(RELATIONSHIP_PREFIX) and write.value is not MISSING:
            write = write._replace(value=True)  # a rule reads none of its properties
        if not is_series(key):
            self[key] = write
            return write
        if type(write.value) is int:
            write = self._as_stored(write, find_model)
        is_newest = earlier is None or write.time_us >= earlier.time_us
        if write.role is Role.LATEST or (write.role is Role.WRITTEN and is_newest):
            self[key] = write
        elif earlier is not None:
            self[key] = earlier._replace(written_us=write.written_us)
        return write

    def _as_stored(self, sample: Write, find_model: FindModel) -> Write:
        """Returns a sample that was signed as an int, which the ledger may have made a double."""
        value: Any = sample.value
        if model := find_model(str(self.value("model"))):
            with suppress_codes(Code.MODEL_VIOLATION):  # it was corrected under a later model
                series = model.series_type(sample.key.removeprefix(SERIES_PREFIX))
                return sample._replace(value=series.conform(value))
        if type(self.value(sample.key)) is float:
            return sample._replace(value=numbers.double_if_equal(value))
        return sample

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
    find_model: FindModel
    related: Callable[[str], str]
    time_us: int = 0
    _values: Values = field(default_factory=Values)
    _before: Values = field(default_factory=Values)
    _after: Values = field(default_factory=Values)
    _fired_us: int | None = None

    def take(self, writes: Sequence[Write]) -> None:
        """Changes the values without judging them."""
        self.counts.work += len(self._values)
        self._values = self._values.after(writes, self.find_model)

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
        times_us = times_of_change(paths, before.value, after.value, written, block_time_us)
        self.time_us = deciding.time_of_cause(times_us, block_time_us)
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
        paths, before, after = sorted(self.definition.expression.paths), self._before, self._after
        return listed_inputs([(it, before.at(it), after.at(it)) for it in paths], self.counts)

    def _is_bound(self) -> bool:
        scope = self.definition.scope
        return scope.startswith("twin/") or scope == model_scope(self._values.value("model"))

    def _decide(self, cause: planning.Cause) -> Judgement | None:
        rule = self.definition
        if rule.kind is RuleKind.WHEN:
            return self._when(cause)
        if rule.kind is RuleKind.DERIVE:
            judgement = derived(rule, self._after.read, self._after.value(rule.path), cause)
            self.take(own_writes(judgement.operations if judgement else (), cause))
            return judgement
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
            rule, cause, self._after.read, self.related, lambda _: new_id(rule)
        )
        self.take(own_writes(operations, cause))
        self._fired_us = cause.time_us
        return Judgement(Verdict.FIRED, operations)


def new_id(rule: Definition) -> str:
    """Returns the form of the id of a twin that a rule creates."""
    return f"{rule.name}-{_NEW_ID}"


def listed_inputs(
    values: Iterable[tuple[str, object, object]], counts: Counts
) -> tuple[RuleInput, ...]:
    """Returns paths with their values before and after; their size is work."""
    inputs = tuple(RuleInput.of(*each) for each in values)
    counts.work += sum(
        len(encode(value)) * (_ITEM_WORK if isinstance(value, list | dict) else 1)
        for each in inputs
        for value in (each.before, each.after)
    )
    return inputs


def derived(
    rule: Definition, read: deciding.Read, stored: Any, cause: planning.Cause
) -> Judgement | None:
    """Returns what a `derive` does, given the value that its property has."""
    value: Any = MISSING
    failure = None
    try:
        value = cause.budget.evaluate(rule.expression, read, cause.block_time_us)
    except EvaluationError as error:
        failure = None if error.missing else error.reason
    operations = [planning.plan_derive(rule, value, cause)]
    if type(value) is int and type(stored) is float:
        value = numbers.double_if_equal(value)
    if value is stored or (MISSING not in (value, stored) and encode(value) == encode(stored)):
        operations = []
    if failure is not None:
        return Judgement(Verdict.FAILED, operations, failure)
    return Judgement(Verdict.DERIVED, operations) if operations else None


def own_writes(operations: Sequence[Operation], cause: planning.Cause) -> list[Write]:
    """Returns a rule's changes to the twin itself; raises if an operation is malformed."""
    for operation in operations:
        cause.budget.charge(operation.ByteSize())
        read_operation(operation, cause.limits)
    return [
        Write(
            path_of(each),
            MISSING if each.delete else from_wire(each.set, cause.limits),
            cause.time_us,
            cause.block_time_us,
        )
        for operation in operations
        if operation.update_twin.twin_id == cause.twin_id
        for each in operation.update_twin.changes
    ]
