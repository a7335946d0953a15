"""Evaluates a first-edition `when` rule, which sees a twin only as a transaction leaves it."""

from __future__ import annotations

from typing import Final, final

from twinledger.core.consortium.operations.context import Context
from twinledger.core.execution.faults import OwnState, raise_if_final
from twinledger.core.execution.rules.book import ActiveRule
from twinledger.core.execution.rules.effects import Effects
from twinledger.core.execution.rules.memory import Memory, support
from twinledger.core.execution.rules.turn import Firing, TwinWithRules, rule_error
from twinledger.core.ledger.state import Overlay
from twinledger.core.twins.rules import old_data, records
from twinledger.core.twins.rules.deciding import dead_time_is_over, is_true
from twinledger.core.twins.rules.evaluating import EvaluationError
from twinledger.core.twins.rules.support import Reading


@final
class FirstTurn:
    """One such rule and one twin."""

    def __init__(
        self,
        own: OwnState,
        context: Context,
        done: Effects,
        states: tuple[Overlay, Overlay],
        subject: TwinWithRules,
        rule: ActiveRule,
    ) -> None:
        """`states` are the state before the transaction and the transaction's draft."""
        self._own: Final = own
        self._context: Final = context
        self._done: Final = done
        self._states: Final = states
        self._bound: Final = subject
        self._rule: Final = rule
        self._inputs: Final = done.inputs(states[1], subject, rule)

    def take(self) -> list[Firing]:
        """Returns a firing if the condition became true, pays a debt, or cannot be evaluated."""
        done = self._done
        subject = self._bound
        rule = self._rule
        now_us = self._context.time_us
        failures: list[Firing] = []
        try:
            truth = is_true(rule.definition.expression, self._inputs.read, now_us, done.budget)
        except EvaluationError as error:
            truth, failures = False, [Firing(rule, subject, done.cause(subject, now_us), b"")]
            failures[0].error = rule_error(error)
        firing = self._begin() if truth else None
        if old_data.minds_age(rule.definition, self._context.protocol):
            firing = self._settle_debt(firing, truth)
        return failures if firing is None else [firing]

    def _begin(self) -> Firing | None:
        """Returns the firing of a true condition, unless it held before or the dead time runs."""
        done, rule = self._done, self._rule
        if done.held(self._states[0], self._inputs, self._bound, rule, when_new=False):
            return None
        firing = done.new_firing(self._bound, rule, self._inputs)
        last = self._states[1].get(firing.fired_key())
        last_us = None if last is None else records.decode_fired(last)
        is_over = dead_time_is_over(rule.definition.dead_time_us, last_us, firing.cause.time_us)
        return self._planned(firing) if is_over else None

    def _planned(self, firing: Firing) -> Firing:
        firing.error = self._own.attempt(firing.plan, self._inputs.read, self._inputs)
        raise_if_final(firing.error)
        return firing

    def _settle_debt(self, firing: Firing | None, truth: bool) -> Firing | None:
        """Returns the firing without what it is too old for; or else one that pays, if any."""
        done = self._done
        subject = self._bound
        definition = self._rule.definition
        memory = Memory(self._context, done.budget, self._states[1], subject.twin, self._rule)
        debt = memory.load().debt if memory.has_debt() else old_data.NO_DEBT
        age = None
        if firing is not None:
            reading = self._support(True) or Reading(firing.cause.time_us, self._context.time_us)
            age = reading.age
        elif truth and debt != old_data.NO_DEBT and (later := self._support(False)):
            age = later.payment(debt, definition)
        elif not truth and definition.dead_time_us == 0:
            debt = old_data.NO_DEBT
        if age is not None:
            firing = firing or self._planned(done.new_firing(subject, self._rule, self._inputs))
            firing.leave_out(age)
            debt = old_data.debt_of(age, definition)
        if memory.watch is not None or debt != old_data.NO_DEBT:
            (memory.watch or memory.load()).debt = debt
            memory.store()
        return firing

    def _support(self, begins: bool) -> Reading | None:
        subject, budget = self._bound, self._done.budget
        return support(
            self._states, subject.twin, subject.access, self._rule, budget, begins=begins
        )
