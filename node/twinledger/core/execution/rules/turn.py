"""Evaluates one second-edition rule on one twin (a turn); also the twins and firings of a pass."""

from __future__ import annotations

from typing import Final, final

from twinledger.core.consortium.operations.context import Context
from twinledger.core.execution.faults import OwnState, raise_if_final
from twinledger.core.execution.rules.book import ActiveRule, Changed
from twinledger.core.execution.rules.inputs import Inputs
from twinledger.core.execution.rules.memory import Memory, support
from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.ledger.state import Overlay, decode_leaf
from twinledger.core.twins.access import Access
from twinledger.core.twins.change import Detail
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.records import SeriesSpan
from twinledger.core.twins.rules import old_data, records
from twinledger.core.twins.rules.deciding import Budget, Read, as_failure
from twinledger.core.twins.rules.definitions import Edition2Clauses
from twinledger.core.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.core.twins.rules.expressions import BEFORE
from twinledger.core.twins.rules.moments import NO_TIME, Arrivals, Moments, at_rest
from twinledger.core.twins.rules.planning import (
    Cause,
    plan_actions,
    plan_values,
    timely_operations,
    timely_values,
)
from twinledger.core.twins.rules.progress import Watch
from twinledger.core.twins.rules.support import Reading
from twinledger.core.twins.rules.watching import Watcher
from twinledger.core.twins.tree import leaf_salt
from twinledger.v1.operation_pb2 import Operation

FIRING_WORK: Final = 200
"""The cost of a firing or failure, with its event and its refusal."""
_SILENT_WORK: Final = 15
"""The cost of reading when a value was written."""
_NONE: Final = frozenset[str]()


@final
class TwinWithRules:
    """A changed twin with the rules in force for it. No effect changes its owner or policy.

    Attributes:
        details: What the transaction's operations did to it.
        failed: The rules with terms that have failed for it.
        triggered: The rules that the transaction has triggered for it.
        related: The names of the relationships that it has got.
        unrelated: The names of those that it has lost.
    """

    def __init__(
        self, changed: Changed, rules: list[ActiveRule], access: Access, details: list[Detail]
    ) -> None:
        self.twin: Final = changed.twin
        self.last_operation: Final = changed.last_operation
        self.is_written: Final = changed.is_written
        self.rules: Final = rules
        self.access: Final = access
        self.details: Final = details
        self.failed: tuple[ActiveRule, ...] = ()
        self._arrivals: dict[str, Arrivals] | None = None
        self.is_migrated = False
        self.triggered = self.related = self.unrelated = _NONE
        for detail in details:
            if detail.kind is not EventKind.SAMPLES_RECORDED:  # most have nothing else
                self._sort_details()
                break

    def _sort_details(self) -> None:
        self.is_migrated = len(self._names(EventKind.TWIN_MIGRATED)) > 0
        self.triggered = self._names(EventKind.RULE_TRIGGERED)
        self.related = self._names(EventKind.RELATED)
        self.unrelated = self._names(EventKind.UNRELATED)

    def _names(self, kind: EventKind) -> frozenset[str]:
        return frozenset([detail.name for detail in self.details if detail.kind is kind])

    def arrivals(self, state: Overlay) -> dict[str, Arrivals]:
        """Returns its new samples by series. The work of their operations has paid for this."""
        if self._arrivals is None:
            batches: dict[str, list[Detail]] = {}
            for detail in self.details:
                if detail.times_us or detail.is_correction:
                    batches.setdefault(detail.name, []).append(detail)
            self._arrivals = {}
            for key, listed in batches.items():
                span = listed[0].span
                final_us = NO_TIME
                for detail in listed:
                    if detail.is_correction and final_us == NO_TIME:
                        final_us = self._latest_us(state, key)
                arrivals = Arrivals(listed, NO_TIME if span is None else span.latest_us, final_us)
                arrivals.latest = MISSING if span is None else decode_leaf(span.value)
                self._arrivals[key] = arrivals
        return self._arrivals

    def _latest_us(self, state: Overlay, key: str) -> int:
        raw = state.get(f"telemetry/{self.twin.twin_id}/{key.partition('/')[2]}".encode())
        return NO_TIME if raw is None else SeriesSpan.decode(raw).latest_us


@final
class Firing:
    """A rule that is to act on a twin.

    Attributes:
        rule: The rule.
        subject: The twin.
        cause: The times.
        seed: The secret from which the salts of its effects and the ids of new twins follow.
        operations: Its effects.
        error: The reason why it has none, if it failed before they were planned.
        values: The canonical values of its action on each related twin, if it has one.
        related_id: The related twin, if it is that action on one of them.
        left_out: The reason why it does less than its rule says.
        pays: Whether it only makes up for what an earlier one left out.
    """

    __slots__ = (
        "cause",
        "error",
        "left_out",
        "operations",
        "pays",
        "related_id",
        "rule",
        "seed",
        "subject",
        "values",
    )

    def __init__(self, rule: ActiveRule, subject: TwinWithRules, cause: Cause, seed: bytes) -> None:
        self.rule: Final = rule
        self.subject: Final = subject
        self.cause: Final = cause
        self.seed: Final = seed
        self.operations: list[Operation] = []
        self.error: LedgerError | None = None
        self.values: tuple[bytes, ...] | None = None
        self.related_id = ""
        self.left_out: LedgerError | None = None
        self.pays = False

    def new_id(self, position: int) -> str:
        """Returns the id of the twin that the action at a position creates."""
        return f"{self.rule.definition.name}-{leaf_salt(self.seed, position, b'twin')[:6].hex()}"

    def fired_key(self) -> bytes:
        """Returns the state key of the rule's last firing for the twin."""
        return records.fired_key(self.cause.twin_id, self.rule.full_name)

    def plan(self, read: Read, inputs: Inputs) -> None:
        """Computes the effects of a `when`, or raises the reason why it cannot."""
        definition = self.rule.definition
        try:
            self.operations = plan_actions(
                definition, self.cause, read, inputs.related, self.new_id
            )
            if (action := definition.fan_out) is not None:
                self.values = plan_values(action, self.cause, read)
        except EvaluationError as error:
            raise rule_error(error) from None

    def leave_out(self, age: old_data.Age) -> None:
        """Drops the planned effects for which its cause is too old."""
        definition = self.rule.definition
        self.pays = age.debt is not None
        self.operations = timely_operations(self.operations, age, self.cause)
        if (action := definition.fan_out) is not None and self.values is not None:
            self.values = timely_values(action, self.values, age)
        unsent = old_data.unsent(age, definition)
        unset = old_data.unset(age, definition)
        reasons = [f"the time for the command {unsent_name} has passed" for unsent_name in unsent]
        reasons += [f"{unset_path} is not set over newer readings" for unset_path in unset]
        if reasons:
            code = Code.DEADLINE_PASSED if unsent else Code.VALUE_IS_LATE
            self.left_out = LedgerError(code, "; ".join(reasons))


def rule_error(error: EvaluationError) -> LedgerError:
    """Returns the refusal for an expression that has no value."""
    return LedgerError(Code.RULE_ERROR, error.reason)


def second_seed(rule: ActiveRule, context: Context, secrets: list[bytes]) -> bytes:
    """Returns a seed that no earlier transaction can foresee, so none can take a new twin's id."""
    fields: list[CanonicalValue] = [rule.name, context.transaction_id, context.time_us]
    return domains.domain_hash(domains.RULE_SEED, encode([*fields, context.salt, *secrets]))


@final
class Turn:
    """One `when` of the second edition and one twin: the `Subject` of its `Watcher`.

    Attributes:
        firings: The firings that it has planned, or its failure.
    """

    def __init__(
        self,
        own: OwnState,
        context: Context,
        budget: Budget,
        states: tuple[Overlay, Overlay],
        subject: TwinWithRules,
        rule: ActiveRule,
        second: Edition2Clauses,
    ) -> None:
        """`states` are the state before the transaction and the transaction's draft."""
        self.firings: Final[list[Firing]] = []
        self._own: Final = own
        self._context: Final = context
        self._budget: Final = budget
        self._before: Final = states[0]
        self._state: Final = states[1]
        self._bound: Final = subject
        self._rule: Final = rule
        self._second: Final = second
        self._inputs: Final = Inputs(states[1], subject.twin, subject.access, rule, budget)
        self._earlier: Final = self._inputs.at(states[0])
        self._memory: Final = Memory(context, budget, states[1], subject.twin, rule)

    def take(self) -> bool:
        """Decides, and returns whether the rule acts or remembers something new."""
        second, now_us = self._second, self._context.time_us
        moments = Moments(self._inputs.read, self._earlier.read, self._budget)
        if second.series_paths and self._bound.details:
            moments.add(second, self._bound.arrivals(self._state))
        minds_age = old_data.minds_age(self._rule.definition, self._context.protocol)
        watcher = self._watcher(minds_age and self._memory.has_debt())
        watcher.watch(moments)
        for at, age in enumerate(watcher.ages):
            if age is not old_data.NEWS:
                self.firings[at].leave_out(age)
        error, watch = watcher.error, self._memory.watch
        # Else anybody could fill a history with failures, by triggering a rule again and again.
        is_known = watch is not None and watch.failing and not self._bound.is_written
        if error is not None and not is_known:
            self.firings.append(Firing(self._rule, self._bound, self._cause(now_us), b""))
            self.firings[-1].error = rule_error(error)
        if watch is not None and second.is_timed:
            watch.failing = error is not None
        return self._memory.store() or len(self.firings) > 0

    def became_true(self) -> bool:
        """Returns whether the change of the twin would have begun a run."""
        watcher = self._watcher()
        if not watcher.holds(Moments(self._inputs.read, self._earlier.read, self._budget).read):
            return False
        past = self.past()
        return past is None or not watcher.holds(past)

    def end_run_unless_true(self) -> None:
        """Ends the run of a timed rule after an effect. It begins none, so rules cannot loop."""
        watch = self.load_watch()
        if watch.run and not self._watcher().holds(at_rest(self._inputs.read, self._budget)):
            watch.run = None
        self._memory.store()

    def _watcher(self, may_owe: bool = False) -> Watcher:
        rule = self._rule.definition
        now_us = self._context.time_us
        protocol = self._context.protocol
        return Watcher(rule, self._second, self, now_us, self._budget, protocol, may_owe=may_owe)

    def load_watch(self) -> Watch:
        """Returns the rule's memory of the twin, without the runs of another acceptance."""
        return self._memory.load()

    def past(self) -> Read | None:
        """Returns the twin before the transaction; None if it did not exist."""
        if find_twin(self._before, self._bound.twin.twin_id) is None:
            return None
        return at_rest(self._earlier.read, self._budget)

    def change_us(self) -> int | None:
        """Returns the time of the cause; None if nothing that the condition reads was written."""
        paths, now_us = self._second.condition_paths, self._context.time_us
        return self._inputs.time_of_cause(paths, self._earlier, now_us)

    def support(self, is_past: bool, begins: bool) -> Reading | None:
        """Returns the reading that bears the condition out, before the transaction or after it."""
        states = (self._before, self._before if is_past else self._state)
        subject = self._bound
        if not is_past and any(
            relationship in subject.related for relationship in self._second.relationships
        ):
            return Reading(self._context.time_us, self._context.time_us)  # the new relationship
        return support(
            states, subject.twin, subject.access, self._rule, self._budget, begins=begins
        )

    def written_us(self, is_past: bool) -> int:
        """Returns the last sign of life of the values that must be silent, or 0."""
        self._budget.charge(_SILENT_WORK * len(self._second.silent))
        inputs = self._earlier if is_past else self._inputs
        return inputs.written_us(self._second.silent, self._context.protocol)

    def fire(self, time_us: int, read: Read) -> None:
        """Plans a firing with the values of this moment."""
        self._budget.charge(FIRING_WORK)
        firing = Firing(self._rule, self._bound, self._cause(time_us), self._seed())
        firing.error = self._own.attempt(firing.plan, read, self._inputs)
        if firing.error is not None and firing.error.code is Code.RULE_TOO_COSTLY:
            firing.error = rule_error(as_failure(firing.error, self._budget))
        raise_if_final(firing.error)
        self.firings.append(firing)

    def hold_back(self, time_us: int) -> None:
        """Does nothing: a firing in the dead time leaves no trace on the ledger."""

    def _seed(self) -> bytes:
        """Returns the seed of the next firing. A writer knows neither the history nor records."""
        if self.firings:
            return domains.domain_hash(domains.RULE_SEED, self.firings[-1].seed)
        paths = self._rule.definition.paths
        present = tuple([path for path in paths if not path.startswith(BEFORE)])
        previous = tuple([path[len(BEFORE) :] for path in paths if path.startswith(BEFORE)])
        secrets = [*self._inputs.records(present), *self._earlier.records(previous)]
        return second_seed(self._rule, self._context, [self._bound.twin.history_head, *secrets])

    def _cause(self, time_us: int) -> Cause:
        context = self._context
        twin_id = self._bound.twin.twin_id
        return Cause(twin_id, time_us, context.time_us, context.limits, self._budget)
