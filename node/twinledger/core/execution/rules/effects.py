"""Applies derived values, firings and requirements after one transaction, with their events.

Each firing is all or nothing, together with the `derive`s and `require`s of the twins it changes.
"""

from __future__ import annotations

from typing import Final, final

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.operations.context import Context
from twinledger.core.execution.faults import OwnState, raise_if_final
from twinledger.core.execution.rules.book import ActiveRule, Changed, RuleBook, changed_twins
from twinledger.core.execution.rules.inputs import POLICY_WORK, Inputs, Leaf
from twinledger.core.execution.rules.memory import support
from twinledger.core.execution.rules.turn import (
    FIRING_WORK,
    Firing,
    Turn,
    TwinWithRules,
    rule_error,
    second_seed,
)
from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import Timestamp, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.receipt import Event, EventKind, Refusal, firing_event, stored_detail
from twinledger.core.ledger.state import Overlay
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.change import Detail, store_update
from twinledger.core.twins.effects import EffectRecord
from twinledger.core.twins.fleets import charged_access
from twinledger.core.twins.operations.parsed import work_of_operations
from twinledger.core.twins.operations.registry import read_operation
from twinledger.core.twins.policy import NO_POLICY
from twinledger.core.twins.reading import find_twin, load_active_twin
from twinledger.core.twins.records import leaf_origin
from twinledger.core.twins.rules import mending, old_data, records
from twinledger.core.twins.rules.binding import require_signed
from twinledger.core.twins.rules.deciding import (
    NOTICE_FAILED,
    UNREADABLE,
    Budget,
    Read,
    holds,
)
from twinledger.core.twins.rules.definitions import Edition2Clauses, RuleKind
from twinledger.core.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.core.twins.rules.expressions import own_paths
from twinledger.core.twins.rules.moments import NO_TIME, Moments, at_rest
from twinledger.core.twins.rules.planning import Cause, charge_for_value, plan_derive
from twinledger.core.twins.rules.requiring import violation_us
from twinledger.core.twins.tree import leaf_salt
from twinledger.v1.operation_pb2 import Operation, RaiseEvent

_RULE_WORK: Final = 10
"""The cost of an accepted rule for each twin, even if it is withdrawn."""
_SHARES: Final = 16
"""The rules of another member's twin get one such share. A firing changes at most 8 twins."""
_BRIEF_WORK: Final = 500
"""A pass with less work ends too soon to keep another thread waiting."""


@final
class Effects:
    """The events, effects and failures of a transaction's rules so far.

    Attributes:
        budget: The work that is left to whatever runs now.
        effects: The canonical effects, in order.
        refusals: The reason for each RULE_FAILED, and for each RULE_FIRED that left something out.
    """

    def __init__(
        self,
        own: OwnState,
        book: RuleBook,
        before: Overlay,
        context: Context,
        events: list[Event],
        budget: Budget,
    ) -> None:
        """Starts from the state before the transaction and its last context; adds to its events."""
        self.budget = budget
        self.effects: Final[list[bytes]] = []
        self.refusals: Final[list[Refusal]] = []
        self._own: Final = own
        self._book: Final = book
        self._before: Final = before
        self._context: Final = context
        self._events: Final = events

    def bind(self, state: Overlay, changed: Changed, details: list[Detail]) -> TwinWithRules:
        """Returns a twin with its rules in force. A trigger alone pays for no other rule."""
        rules = []
        triggered = None if changed.is_written else _only_triggered(details)
        for name in changed.accepted:
            self.budget.charge(_RULE_WORK)
            if triggered is not None and name.partition("@")[0] not in triggered:
                continue
            rule = self._book.find(state, name)
            if rule is not None:
                if rule.paid_by != self._context.transaction_index:
                    rule.paid_by = self._context.transaction_index
                    self.budget.charge(rule.work)
                rules.append(rule)
        access = charged_access(state, changed.twin, self._context.time_us, self.budget)
        if access.policy is not NO_POLICY:
            self.budget.charge(POLICY_WORK)
        return TwinWithRules(changed, rules, access, details)

    def inputs(self, state: Overlay, subject: TwinWithRules, rule: ActiveRule) -> Inputs:
        """Returns a twin in a state, as a rule reads it."""
        if self.budget.used > _BRIEF_WORK:
            offer_interpreter_lock()
        return Inputs(state, subject.twin, subject.access, rule, self.budget)

    # derive

    def derive_all(self, state: Overlay, subject: TwinWithRules) -> None:
        """Brings the derived properties of a twin up to date."""
        last: dict[str, ActiveRule] | None = None
        for rule in subject.rules:
            if rule.definition.kind is RuleKind.DERIVE:
                self._derive(state, subject, rule)
                last = {} if last is None else last
                earlier, last[rule.definition.path] = last.get(rule.definition.path), rule
                if earlier is not None and earlier.has_terms:
                    error = LedgerError(Code.RULE_ERROR, f"{rule.name} derives the same property")
                    self.record_failure(earlier, subject, error)

    def _derive(self, state: Overlay, subject: TwinWithRules, rule: ActiveRule) -> None:
        definition = rule.definition
        inputs = self.inputs(state, subject, rule)
        value: object = MISSING
        try:
            value = self.budget.evaluate(definition.expression, inputs.read, self._context.time_us)
        except EvaluationError as error:
            if not error.missing:
                self.record_failure(rule, subject, rule_error(error))
        # An old or forged value must not stay, because a `require` may rely on it.
        if not self._try_to_derive(state, subject, rule, value) and value is not MISSING:
            self._try_to_derive(state, subject, rule, MISSING)

    def _try_to_derive(
        self, state: Overlay, subject: TwinWithRules, rule: ActiveRule, value: object
    ) -> bool:
        """Writes a derived property, or records the failure and returns False."""
        mark = self._mark()
        refusal = self._own.attempt(self._write_derived, state, subject, rule, value)
        if refusal is None:
            return True
        if refusal.code is Code.TWIN_RETIRED:  # the wrong value would stay for ever
            detail = f"{subject.twin.twin_id}, whose {rule.definition.path} is yet to be derived"
            raise LedgerError(Code.TWIN_RETIRED, f"{detail}; retire it in a later transaction")
        self._undo(mark)
        self.record_failure(rule, subject, refusal)
        return False

    def _write_derived(
        self, state: Overlay, subject: TwinWithRules, rule: ActiveRule, value: object
    ) -> None:
        """Sets or deletes a derived property. If that changes nothing, it leaves no trace."""
        inputs = self.inputs(state, subject, rule)
        path = rule.definition.path
        leaf = inputs.leaf(path)
        stored = b"" if leaf is None else leaf.encoded_value()
        if value is not MISSING:
            charge_for_value(value, self._context.limits.max_value_depth, self.budget)
        if stored == (b"" if value is MISSING else encode(value)):
            return
        if (
            value is not MISSING
            and leaf is not None
            and self._keeps_desired(state, subject, rule, leaf)
        ):
            return
        firing = self.new_firing(subject, rule, inputs)
        firing.operations.append(plan_derive(rule.definition, value, firing.cause))
        above = Overlay(state)
        mark = self._mark()
        self._apply_effects(above, firing)
        if _encoded_value(inputs.at(above), path) == stored:  # an int became the stored double
            self._undo(mark)
        else:
            state.merge(above)

    def _keeps_desired(
        self, state: Overlay, subject: TwinWithRules, rule: ActiveRule, leaf: Leaf
    ) -> bool:
        """Returns whether a `derive` leaves its own desired value, which newer readings gave it."""
        if not old_data.minds_age(rule.definition, self._context.protocol):
            return False
        inputs = self.inputs(state, subject, rule)
        states = (self._before, state)
        if leaf_origin(leaf.form, leaf.raw).authors[0] != rule.name:
            return False
        reading = support(states, subject.twin, subject.access, rule, self.budget, begins=True)
        if reading is None or not (reading.is_superseded or reading.is_stale):
            return False
        if not reading.is_stale:  # else an earlier receipt has said so
            firing = self.new_firing(subject, rule, inputs)
            firing.leave_out(reading.age)
            self._apply_effects(state, firing)
        return True

    # when

    def held(
        self,
        earlier: Overlay,
        inputs: Inputs,
        subject: TwinWithRules,
        rule: ActiveRule,
        *,
        when_new: bool,
    ) -> bool:
        """Returns whether a condition was true in an earlier state; `when_new` without the twin."""
        if find_twin(earlier, subject.twin.twin_id) is None:
            return when_new
        read: Read = inputs.at(earlier).read
        if rule.definition.second is not None:
            read = at_rest(read, self.budget)
        return holds(rule.definition.expression, read, self._context.time_us, self.budget)

    def new_firing(self, subject: TwinWithRules, rule: ActiveRule, inputs: Inputs) -> Firing:
        """Returns a firing of a `derive`, or of a `when` of the first edition, without effects."""
        context = self._context
        definition = rule.definition
        twin = subject.twin
        self.budget.charge(FIRING_WORK)
        before = inputs.at(self._before)
        time_us = inputs.time_of_cause(definition.expression.paths, before, context.time_us)
        # An author who may only write knows the salt, but neither the history nor others' records.
        secrets = [context.salt, twin.history_head, *inputs.records(definition.paths)]
        seed = domains.domain_hash(domains.RULE_SEED, encode([rule.name, *secrets]))
        return Firing(
            rule,
            subject,
            self.cause(subject, context.time_us if time_us is None else time_us),
            seed,
        )

    def cause(self, subject: TwinWithRules, time_us: int) -> Cause:
        """Returns the cause of a firing at a time."""
        context = self._context
        return Cause(subject.twin.twin_id, time_us, context.time_us, context.limits, self.budget)

    def fire(self, state: Overlay, firing: Firing) -> bool:
        """Applies the firing of a `when` and returns True, or records its failure."""
        mark = self._mark()
        refusal = firing.error or self._own.attempt(self._apply_firing, state, firing)
        if refusal is not None:
            self._undo(mark)
            self.record_failure(firing.rule, firing.subject, refusal)
        return refusal is None

    def fire_within(self, state: Overlay, firing: Firing, work: int) -> bool:
        """Fires with so much work at most. If it needs more, only the firing fails."""
        whole = self.budget
        mark = self._mark()
        share = self.budget = Budget(work)
        try:
            refusal = firing.error or self._own.attempt(self._apply_firing, state, firing)
        finally:
            self.budget = whole
        whole.charge(share.used)
        if refusal is not None:
            self._undo(mark)
            if refusal.code is Code.RULE_TOO_COSTLY:
                refusal = _too_costly(firing.related_id or firing.cause.twin_id)
            self.record_failure(firing.rule, firing.subject, refusal, firing.related_id)
        return refusal is None

    def notify(self, state: Overlay, subject: TwinWithRules, rule: ActiveRule, name: str) -> None:
        """Has a rule with terms raise an event about itself, unless the twin is retired."""
        self.budget.charge(FIRING_WORK)
        seed = second_seed(rule, self._context, [subject.twin.history_head])
        firing = Firing(rule, subject, self.cause(subject, self._context.time_us), seed)
        event = RaiseEvent(twin_id=subject.twin.twin_id, name=name, value=to_wire(rule.name))
        firing.operations = [Operation(raise_event=event)]
        mark = self._mark()
        refusal = self._own.attempt(self._apply_effects, state, firing)
        if refusal is not None:
            raise_if_final(refusal)
            self._undo(mark)

    def _apply_firing(self, state: Overlay, firing: Firing) -> None:
        """Applies the effects of a `when` with the `derive`s that follow from them, or raises."""
        above = Overlay(state)
        first = len(self._events)
        self._apply_effects(above, firing)
        for changed in changed_twins(self._book, above, self._events[first:], self.budget):
            if changed.twin.owner == firing.subject.twin.owner or firing.related_id:
                self._follow_effects(above, changed, state)
            else:
                self._follow_effects_for_other(above, changed, state)
        definition = firing.rule.definition
        if definition.dead_time_us and definition.second is None and not firing.pays:
            salt = leaf_salt(firing.seed, first, b"fired")
            above.put(firing.fired_key(), records.encode_fired(firing.cause.time_us, salt))
        state.merge(above)

    def _follow_effects(self, state: Overlay, changed: Changed, earlier: Overlay) -> None:
        subject = self.bind(state, changed, [])
        self.derive_all(state, subject)
        self.require_all(state, subject, earlier)
        for rule in subject.rules:
            second = rule.definition.second
            if second is not None and rule.definition.kind is RuleKind.WHEN:
                self._follow_with_when((earlier, state), subject, rule, second)
        for rule in subject.rules if subject.failed else ():
            if rule in subject.failed:
                self.notify(state, subject, rule, NOTICE_FAILED)

    def _follow_with_when(
        self,
        states: tuple[Overlay, Overlay],
        subject: TwinWithRules,
        rule: ActiveRule,
        second: Edition2Clauses,
    ) -> None:
        """Shows an effect to a `when`, and records a failure if a firing is lost for good.

        Effects fire no rule, and a later trigger cannot make up for every such firing.
        """
        own, context = self._own, self._context
        is_lost = second.reads_before or not second.is_timed
        if is_lost and Turn(own, context, self.budget, states, subject, rule, second).became_true():
            detail = "a rule's effect made its condition true, and effects fire no rule"
            self.record_failure(rule, subject, LedgerError(Code.RULE_ERROR, detail))
        if second.is_timed:
            Turn(own, context, self.budget, states, subject, rule, second).end_run_unless_true()

    def _follow_effects_for_other(self, state: Overlay, changed: Changed, earlier: Overlay) -> None:
        """Gives another member's rules a share of the work, or they could reject the cause."""
        whole = self.budget
        share = self.budget = Budget(whole.limit // _SHARES)
        try:
            refusal = self._own.attempt(self._follow_effects, state, changed, earlier)
        finally:
            self.budget = whole
        whole.charge(share.used)
        if refusal is not None and refusal.code is Code.RULE_TOO_COSTLY:
            raise _too_costly(changed.twin.twin_id)
        if refusal is not None:
            raise refusal

    # require

    def require_all(self, state: Overlay, subject: TwinWithRules, earlier: Overlay | None) -> None:
        """Raises RULE_VIOLATED for a `require` that is not true, unless it was not so `earlier`."""
        for rule in subject.rules:
            if rule.definition.kind is not RuleKind.REQUIRE:
                continue
            condition = rule.definition.expression
            inputs = self.inputs(state, subject, rule)
            if (second := rule.definition.second) is not None:
                if subject.is_written or is_relinked(subject, second):
                    self._require_second(state, subject, rule, second, earlier)
                continue
            if not subject.is_written or holds(
                condition, inputs.read, self._context.time_us, self.budget
            ):
                continue
            if earlier is None or self.held(earlier, inputs, subject, rule, when_new=True):
                paths = ", ".join(condition.paths) or "nothing"
                detail = f"{rule.name} on {subject.twin.twin_id}, which reads {paths}"
                raise LedgerError(Code.RULE_VIOLATED, self._missing_right(subject, rule) or detail)

    def _require_second(
        self,
        state: Overlay,
        subject: TwinWithRules,
        rule: ActiveRule,
        second: Edition2Clauses,
        earlier: Overlay | None,
    ) -> None:
        condition = rule.definition.expression
        inputs = self.inputs(state, subject, rule)
        before = self._before if earlier is None else earlier
        moments = Moments(inputs.read, inputs.at(before).read, self.budget)
        if second.series_paths and subject.details:
            moments.add(second, subject.arrivals(state))
        time_us = violation_us(condition, second, moments, self._context.time_us, self.budget)
        advice = ""
        may_mend = moments.is_corrected and Feature.CORRECTION_OUTLINES.is_in(
            self._context.protocol
        )
        if time_us is not None and may_mend and not is_relinked(subject, second):
            time_us, advice = self._judge_mend(state, subject, rule, inputs, moments, time_us)
        if time_us is None:
            return
        # Terms excuse nothing. Otherwise an owner could break one part of them to get around the
        # rest.
        may_be_excused = earlier is not None and not rule.has_terms
        if may_be_excused and not self.held(before, inputs, subject, rule, when_new=True):
            return
        detail = f"{rule.name} on {subject.twin.twin_id}"
        # Among many samples, the first that fails would betray a limit to one who may not read it.
        if (
            time_us != NO_TIME
            and not second.relationships
            and self._reads_all(subject, condition.paths)
        ):
            detail += f" at the sample of {Timestamp(time_us).isoformat()}"
        detail += f", which reads {', '.join(condition.paths) or 'nothing'}"
        for name in second.relationships if self._reads_all(subject, condition.paths) else ():
            if fault := inputs.fault_of(name):
                detail = f"{rule.name} on {subject.twin.twin_id}, {fault}"
        raise LedgerError(Code.RULE_VIOLATED, detail + advice)

    def _judge_mend(
        self,
        state: Overlay,
        subject: TwinWithRules,
        rule: ActiveRule,
        inputs: Inputs,
        moments: Moments,
        time_us: int,
    ) -> tuple[int | None, str]:
        """Does as `Mend.judge`, if corrections of one series are all that the rule sees change.

        Raises:
            LedgerError: also PARTY_MISSING. Else an owner could turn back a counter under contract.
        """
        condition, second = rule.definition.expression, rule.definition.second
        details = mending.corrections_to_judge(condition, moments.active_keys, subject.details)
        if second is None or not details:
            return time_us, ""
        key = details[0].name
        now_us = self._context.time_us
        paths = mending.other_paths(condition, key)
        if inputs.records(paths) != inputs.at(self._before).records(paths):
            return time_us, ""
        mend = mending.Mend(state, subject.twin, details, self.budget)
        requirement = mending.Requirement(condition, key, inputs.read, now_us, self.budget)
        step_us, advice = mend.judge(requirement, time_us)
        for detail in mend.of_latest if step_us is None else ():
            action = f"correcting the latest sample of {key} while {rule.name} binds it"
            require_signed(state, second.terms, detail.authors, action)
        return step_us, advice

    def _reads_all(self, subject: TwinWithRules, paths: tuple[str, ...]) -> bool:
        author = self._context.authors[0]
        access = subject.access
        return all(
            access.decide(author, Permission.READ, path).allowed for path in own_paths(paths)
        )

    def _missing_right(self, subject: TwinWithRules, rule: ActiveRule) -> str:
        """Returns the detail for a `require` that may not read one of its paths; else nothing.

        It goes by the policy alone, since the paths that an evaluation reached would betray values.
        An author who may not read them all could not find this out by trying, and does not get it.
        It charges no work, because a detail must not change what nodes agree on.
        """
        paths, access = rule.definition.expression.paths, subject.access
        for path in paths:
            if not access.decide(rule.author, Permission.READ, path).allowed:
                if self._reads_all(subject, paths):
                    return f"{rule.name} on {subject.twin.twin_id}, {UNREADABLE} {path}"
                break
        return ""

    # Events and effects.

    def _apply_effects(self, state: Overlay, firing: Firing) -> None:
        cause = self._context
        rule = firing.rule
        events = self._events
        if firing.left_out is not None:
            self._explain(rule, firing.left_out)
        events.append(
            firing_event(rule.name, firing.cause.twin_id, firing.related_id, failed=False)
        )
        for message in firing.operations:
            operation = read_operation(message, cause.limits)
            index = len(events)
            salt = leaf_salt(firing.seed, index, b"effect")
            effect = EffectRecord.of_rule(cause.transaction_id, index, rule.name, salt, message)
            # Its bytes pay for sealing it, and keep a block's receipts near the size of a block.
            self.budget.charge(len(effect.raw) + work_of_operations([operation], 1))
            context = cause.of_effect(effect.id, index, (rule.author,), salt, self.budget)
            if rule.definition.second is not None and message.HasField("raise_event"):
                # No policy is asked, or the owner could silence an alarm that it has agreed to.
                twin = load_active_twin(state, firing.subject.twin.twin_id)
                event = store_update(state, twin, context, EventKind.EVENT_RAISED)
            else:
                event = operation.kind.apply(state, operation.value, context)
            events.append(Event(event.kind, event.subject, event.version, context.history_id))
            self.effects.append(effect.raw)

    def record_failure(
        self, rule: ActiveRule, subject: TwinWithRules, error: LedgerError, related_id: str = ""
    ) -> None:
        """Adds a RULE_FAILED with its reason, or raises an error that ends the transaction."""
        raise_if_final(error)
        self.budget.charge(FIRING_WORK)
        self._explain(rule, error)
        self._events.append(firing_event(rule.name, subject.twin.twin_id, related_id, failed=True))
        if rule.has_terms and rule not in subject.failed:
            subject.failed += (rule,)

    def _explain(self, rule: ActiveRule, error: LedgerError) -> None:
        """Adds the reason for the next event."""
        index = self._context.transaction_index
        position = len(self._events)
        detail = stored_detail(error.detail)
        self.refusals.append(Refusal(index, error.code.value, position, rule.name, detail))

    def _mark(self) -> tuple[int, int, int]:
        return len(self._events), len(self.effects), len(self.refusals)

    def _undo(self, mark: tuple[int, int, int]) -> None:
        """Drops the events, effects and refusals since a mark. Their work stays charged."""
        del self._events[mark[0] :]
        del self.effects[mark[1] :]
        del self.refusals[mark[2] :]


def is_relinked(subject: TwinWithRules, second: Edition2Clauses) -> bool:
    """Returns whether a relationship changed through which a condition reads a living twin."""
    if not second.relationships or subject.twin.retired:
        return False
    return any(
        relationship in subject.related or relationship in subject.unrelated
        for relationship in second.relationships
    )


def _only_triggered(details: list[Detail]) -> set[str] | None:
    """Returns the rules that were triggered for a twin; None if anything else happened to it."""
    if all(detail.kind is EventKind.RULE_TRIGGERED for detail in details):
        return {detail.name for detail in details}
    return None


def _too_costly(twin_id: str) -> LedgerError:
    return LedgerError(Code.RULE_ERROR, f"the rules of {twin_id} cost too much")


def _encoded_value(inputs: Inputs, path: str) -> bytes:
    """Returns the canonical value of a property; empty if there is none."""
    leaf = inputs.leaf(path)
    return b"" if leaf is None else leaf.encoded_value()
