"""Decides when the rules of one twin need a trigger, by taking their turns as the ledger would."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.operations.context import Context
from twinledger.core.execution.faults import OwnState
from twinledger.core.execution.results import JudgedState
from twinledger.core.execution.rules.book import ActiveRule, Changed, RuleBook, decode_version
from twinledger.core.execution.rules.inputs import Inputs
from twinledger.core.execution.rules.turn import Turn, TwinWithRules
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import Overlay, StateView
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins import tallies
from twinledger.core.twins.fleets import charged_access
from twinledger.core.twins.private.contracts import agreed_series
from twinledger.core.twins.private.notices import unreported
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules import records
from twinledger.core.twins.rules.binding import binding_rules
from twinledger.core.twins.rules.deciding import Budget, Read, transaction_budget
from twinledger.core.twins.rules.definitions import Definition, Edition2Clauses
from twinledger.core.twins.rules.expressions import Node
from twinledger.core.twins.rules.moments import at_rest
from twinledger.core.twins.rules.progress import FanOut, find_fan_out
from twinledger.core.twins.rules.watching import due_us
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.mirror.triggers.deadlines import next_change_us

_NO_TRANSACTION: Final = TransactionId(bytes(32))
_NO_SALT: Final = bytes(16)


@dataclass(slots=True)
class Outlook:
    """The future of one rule for one twin, if nothing is written.

    Attributes:
        owner: The twin's owner.
        rule: The rule's name, without a version.
        at_us: The time at which it may be due; None if never. If that is now, it is due.
        fan_out: Its unfinished fan-out, if nothing else makes it due.
        targets: The related twins that its condition reads.
        heeds_samples: Whether a sample of the twin can make it due before `at_us`.
    """

    owner: str
    rule: str
    at_us: int | None = None
    fan_out: FanOut | None = None
    targets: tuple[str, ...] = ()
    heeds_samples: bool = True


def needs_triggers(definition: Definition) -> bool:
    """Returns whether a rule can ever be due."""
    second = definition.second
    return second is not None and (second.is_timed or definition.fan_out is not None)


def may_report(definition: Definition, state: JudgedState) -> bool:
    """Returns whether a rule can be due because a series that it reads is private."""
    return tallies.has_private(state) and bool(agreed_series(definition))


def find_definition(state: StateView, rule: str, version: int) -> Definition | None:
    """Returns the content of a version."""
    raw = state.get(records.version_key(records.version_name(rule, version)))
    return None if raw is None else decode_version(raw).definition


class Outlooks:
    """The outlooks in one snapshot, for a block with the time `now_us`."""

    def __init__(
        self,
        state: JudgedState,
        agreed: Consortium,
        height: int,
        now_us: int,
        next_change: Callable[[Node, Read, int, Budget], int] = next_change_us,
    ) -> None:
        """`next_change` says when to look again at a condition that reads `now`."""
        self._next_change = next_change
        self._state = state
        self._own = OwnState(state)
        self._before = Overlay(self._own)
        self._book = RuleBook(agreed)
        self._limits, self._now_us = agreed.limits, now_us
        budget = transaction_budget(agreed.limits)
        block = b"", agreed, height + 1, now_us
        protocol = load_protocol(state).at(height + 1)
        self._context = Context(*block, _NO_TRANSACTION, _NO_SALT, (), 0, 0, budget, None, protocol)

    def of_twin(self, twin_id: str) -> list[Outlook]:
        """Returns those of a twin's rules that can ever be due. Raises DATA_DAMAGED."""
        twin = find_twin(self._state, TwinId(twin_id))
        if twin is None:
            return []
        rules = [self._book.find(self._before, name) for name in binding_rules(self._state, twin)]
        outlooks = [
            outlook
            for rule in filter(None, rules)
            if (outlook := self._with_report(twin, rule)) is not None
        ]
        return [outlook for outlook in outlooks if outlook.at_us is not None or not twin.retired]

    def _with_report(self, twin: TwinRecord, rule: ActiveRule) -> Outlook | None:
        """Returns a rule's outlook, which is due if it has a private series to report."""
        outlook = self._of_rule(twin, rule) if needs_triggers(rule.definition) else None
        state, series = self._before, rule.agreed_series
        if not series or not tallies.has_private(state):
            return outlook
        is_due = unreported(state, twin, rule.name, series, Budget(INT_MAX)) is not None
        targets = {tallies.only_target(state, twin.twin_id, link) for link, _ in series if link}
        if is_due or any(targets):
            outlook = outlook or Outlook(twin.owner, rule.full_name, heeds_samples=False)
            outlook.targets = tuple(sorted({*outlook.targets, *filter(None, targets)}))
            if is_due:
                outlook.at_us, outlook.fan_out = self._now_us, None
        return outlook

    def _of_rule(self, twin: TwinRecord, rule: ActiveRule) -> Outlook:
        outlook = Outlook(twin.owner, rule.full_name)
        second = rule.definition.second
        is_timed = second is not None and second.is_timed and not twin.retired
        if second and is_timed and self._own.attempt(self._take_turn, twin, rule, second, outlook):
            outlook.at_us = self._now_us  # only the ledger can tell whether it refuses this too
        if rule.definition.fan_out is not None and outlook.at_us != self._now_us:
            fan_out = find_fan_out(self._state, twin.twin_id, rule.full_name)
            if fan_out is not None and fan_out.goes_on(records.split_version_name(rule.name)[1]):
                outlook.at_us, outlook.fan_out = self._now_us, fan_out
        return outlook

    def _take_turn(
        self, twin: TwinRecord, rule: ActiveRule, second: Edition2Clauses, outlook: Outlook
    ) -> None:
        """Fills in the outlook of a timed rule. What its turn writes is thrown away."""
        state = self._before
        now_us = self._now_us
        budget = transaction_budget(self._limits)
        targets = [
            tallies.only_target(state, twin.twin_id, relationship)
            for relationship in second.relationships
        ]
        outlook.targets = tuple(filter(None, targets))
        access = charged_access(state, twin, now_us, budget)
        twin_with_rules = TwinWithRules(Changed(twin, [rule.name], 0, False), [rule], access, [])
        turn = Turn(
            self._own, self._context, budget, (state, Overlay(state)), twin_with_rules, rule, second
        )
        if turn.take():
            outlook.at_us = now_us
            return
        if (run := turn.load_watch().run) is not None:
            written_us = turn.written_us(False) if second.silent else 0
            if written_us < CALENDAR_END_US:
                outlook.at_us = due_us(second, run, written_us)
        if (condition := rule.definition.expression).reads_now:
            read = at_rest(Inputs(state, twin, access, rule, budget).read, budget)
            change_us = self._next_change(condition, read, now_us, budget)
            outlook.at_us = min(outlook.at_us or change_us, change_us)
        elif second.silent and outlook.at_us is not None and rule.definition.fan_out is None:
            outlook.heeds_samples = False  # they can only put a silence off
