"""The pass over the rules after a transaction's last operation.

It has four stages, and each goes through all the twins that the transaction changed:

1. every `derive` is brought up to date;
2. every `when` is decided, and its operations are planned. Nothing changes in this stage, so no
   effect of one `when` can start another;
3. the firings take effect, each with the `derive`s of the twins that it changes, all or nothing;
4. every `require` must be true, or the transaction is rejected.

Whatever takes time is charged to one `Budget`, so the pass is bounded as a whole.
"""

from __future__ import annotations

from typing import Final, final

from twinledger.compiled import offer_interpreter_lock
from twinledger.consortium.operations.context import Context
from twinledger.execution.faults import OwnState, raise_if_final
from twinledger.execution.rules.book import ActiveRule, Changed, RuleBook, changed_twins
from twinledger.execution.rules.inputs import Inputs
from twinledger.ledger import domains
from twinledger.ledger.canonical import encode
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.receipt import Event, Refusal, firing_event, stored_detail
from twinledger.ledger.state import Overlay
from twinledger.twins.access import Access
from twinledger.twins.access_rules import Permission
from twinledger.twins.effects import EffectRecord
from twinledger.twins.fleets import charged_access
from twinledger.twins.operations.parsed import work_of_operations
from twinledger.twins.operations.registry import read_operation
from twinledger.twins.policy import NO_POLICY
from twinledger.twins.reading import find_twin
from twinledger.twins.rules import records
from twinledger.twins.rules.deciding import UNREADABLE, Budget, dead_time_is_over, holds, is_true
from twinledger.twins.rules.definitions import RuleKind
from twinledger.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.twins.rules.planning import Cause, charge_for_value, plan_actions, plan_derive
from twinledger.twins.tree import leaf_salt
from twinledger.v1.operation_pb2 import Operation

_RULE_WORK: Final = 10
"""The cost of an accepted rule for each twin, even if it is withdrawn."""
_POLICY_WORK: Final = 100
"""The cost of reading a largest policy."""
_FIRING_WORK: Final = 200
"""The cost of a firing or failure, with its event and its refusal."""
_SHARES: Final = 16
"""The rules of another member's twin get one such share. A firing changes at most 8 twins."""
_BRIEF_WORK: Final = 500
"""A pass with less work ends too soon to keep another thread waiting."""


@final
class _Bound:
    """A changed twin with the rules in force for it. No effect changes its owner or policy."""

    __slots__ = ("access", "last_operation", "rules", "twin")

    def __init__(self, changed: Changed, rules: list[ActiveRule], access: Access) -> None:
        self.twin: Final = changed.twin
        self.last_operation: Final = changed.last_operation
        self.rules: Final = rules
        self.access: Final = access


@final
class _Firing:
    """A rule that is to act on a twin.

    Attributes:
        rule: The rule.
        bound: The twin.
        cause: The times.
        seed: The secret from which the salts of its effects and the ids of new twins follow.
        operations: Its effects.
        error: The reason why it has none, if it failed before they were planned.
    """

    __slots__ = ("bound", "cause", "error", "operations", "rule", "seed")

    def __init__(self, rule: ActiveRule, bound: _Bound, cause: Cause, seed: bytes) -> None:
        self.rule: Final = rule
        self.bound: Final = bound
        self.cause: Final = cause
        self.seed: Final = seed
        self.operations: list[Operation] = []
        self.error: LedgerError | None = None

    def new_id(self, position: int) -> str:
        """Returns the id of the twin that the action at a position creates."""
        return f"{self.rule.definition.name}-{leaf_salt(self.seed, position, b'twin')[:6].hex()}"

    def fired_key(self) -> bytes:
        """Returns the state key of the rule's last firing for the twin."""
        return records.fired_key(self.cause.twin_id, records.split_version_name(self.rule.name)[0])


@final
class RulePass:
    """The rules after one transaction.

    Attributes:
        effects: The canonical effects, in order.
        refusals: The reason for each RULE_FAILED.
        failed_operation: The operation that is named if the pass rejects the transaction.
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
        """Takes the state before the transaction, its last context, and its events to add to."""
        self._budget = budget
        self.effects: Final[list[bytes]] = []
        self.refusals: Final[list[Refusal]] = []
        self.failed_operation = context.operation_index
        self._own: Final = own
        self._book: Final = book
        self._before: Final = before
        self._context: Final = context
        self._events: Final = events

    def run(self, draft: Overlay, changed: list[Changed]) -> None:
        """Executes the rules of the changed twins on the transaction's draft.

        Raises:
            LedgerError: RULE_VIOLATED, RULE_TOO_COSTLY, or TWIN_RETIRED from a `derive`.
        """
        twins = []
        for each in changed:
            self.failed_operation = each.last_operation
            bound = self._bind(draft, each)
            self._derive_all(draft, bound)
            twins.append(bound)
        firings: list[_Firing] = []
        for bound in twins:
            self.failed_operation = bound.last_operation
            for rule in bound.rules:
                if rule.definition.kind is RuleKind.WHEN:
                    self._decide(draft, bound, rule, firings)
        for firing in firings:
            self.failed_operation = firing.bound.last_operation
            self._fire(draft, firing)
        for bound in twins:
            self.failed_operation = bound.last_operation
            self._require_all(draft, bound, None)

    def _bind(self, state: Overlay, changed: Changed) -> _Bound:
        rules = []
        for name in changed.accepted:
            self._budget.charge(_RULE_WORK)
            rule = self._book.find(state, name)
            if rule is not None:
                if rule.paid_by != self._context.transaction_index:
                    rule.paid_by = self._context.transaction_index
                    self._budget.charge(rule.work)
                rules.append(rule)
        access = charged_access(state, changed.twin, self._context.time_us, self._budget)
        if access.policy is not NO_POLICY:
            self._budget.charge(_POLICY_WORK)
        return _Bound(changed, rules, access)

    def _inputs(self, state: Overlay, bound: _Bound, rule: ActiveRule) -> Inputs:
        if self._budget.used > _BRIEF_WORK:
            offer_interpreter_lock()
        return Inputs(state, bound.twin, bound.access, rule, self._budget)

    # derive

    def _derive_all(self, state: Overlay, bound: _Bound) -> None:
        for rule in bound.rules:
            if rule.definition.kind is RuleKind.DERIVE:
                self._derive(state, bound, rule)

    def _derive(self, state: Overlay, bound: _Bound, rule: ActiveRule) -> None:
        definition, inputs = rule.definition, self._inputs(state, bound, rule)
        value: object = MISSING
        try:
            value = self._budget.evaluate(definition.expression, inputs.read, self._context.time_us)
        except EvaluationError as error:
            if not error.missing:
                self._record_failure(rule, bound, _rule_error(error))
        # An old or forged value must not stay, because a `require` may rely on it.
        if not self._try_to_derive(state, bound, rule, value) and value is not MISSING:
            self._try_to_derive(state, bound, rule, MISSING)

    def _try_to_derive(
        self, state: Overlay, bound: _Bound, rule: ActiveRule, value: object
    ) -> bool:
        """Writes a derived property, or records the failure and returns False."""
        mark = self._mark()
        refusal = self._own.attempt(self._write_derived, state, bound, rule, value)
        if refusal is None:
            return True
        if refusal.code is Code.TWIN_RETIRED:  # the wrong value would stay for ever
            detail = f"{bound.twin.twin_id}, whose {rule.definition.path} is yet to be derived"
            raise LedgerError(Code.TWIN_RETIRED, f"{detail}; retire it in a later transaction")
        self._undo(mark)
        self._record_failure(rule, bound, refusal)
        return False

    def _write_derived(
        self, state: Overlay, bound: _Bound, rule: ActiveRule, value: object
    ) -> None:
        """Sets or deletes a derived property. If that changes nothing, it leaves no trace."""
        inputs, path = self._inputs(state, bound, rule), rule.definition.path
        stored = _encoded_value(inputs, path)
        if value is not MISSING:
            charge_for_value(value, self._context.limits.max_value_depth, self._budget)
        if stored == (b"" if value is MISSING else encode(value)):
            return
        firing = self._new_firing(bound, rule, inputs)
        firing.operations.append(plan_derive(rule.definition, value, firing.cause))
        above, mark = Overlay(state), self._mark()
        self._apply_effects(above, firing)
        if _encoded_value(inputs.at(above), path) == stored:  # an int became the stored double
            self._undo(mark)
        else:
            state.merge(above)

    # when

    def _decide(
        self, state: Overlay, bound: _Bound, rule: ActiveRule, firings: list[_Firing]
    ) -> None:
        """Adds a firing if the rule's condition became true, or cannot be evaluated."""
        definition, now_us = rule.definition, self._context.time_us
        inputs = self._inputs(state, bound, rule)
        try:
            if not is_true(definition.expression, inputs.read, now_us, self._budget):
                return
        except EvaluationError as error:
            failed = _Firing(rule, bound, self._cause(bound, now_us), b"")
            failed.error = _rule_error(error)
            firings.append(failed)
            return
        if self._held(self._before, inputs, bound, rule, when_new=False):
            return
        firing = self._new_firing(bound, rule, inputs)
        last = state.get(firing.fired_key())
        last_us = None if last is None else records.decode_fired(last)
        if dead_time_is_over(definition.dead_time_us, last_us, firing.cause.time_us):
            firing.error = self._own.attempt(_plan, firing, inputs)
            raise_if_final(firing.error)
            firings.append(firing)

    def _held(
        self, earlier: Overlay, inputs: Inputs, bound: _Bound, rule: ActiveRule, *, when_new: bool
    ) -> bool:
        """Returns whether a condition was true in an earlier state; `when_new` without the twin."""
        if find_twin(earlier, bound.twin.twin_id) is None:
            return when_new
        read = inputs.at(earlier).read
        return holds(rule.definition.expression, read, self._context.time_us, self._budget)

    def _new_firing(self, bound: _Bound, rule: ActiveRule, inputs: Inputs) -> _Firing:
        context, definition, twin = self._context, rule.definition, bound.twin
        self._budget.charge(_FIRING_WORK)
        before = inputs.at(self._before)
        time_us = inputs.time_of_cause(definition.expression.paths, before, context.time_us)
        # An author who may only write knows the salt, but neither the history nor others' records.
        secrets = [context.salt, twin.history_head, *inputs.records(definition.paths)]
        seed = domains.domain_hash(domains.RULE_SEED, encode([rule.name, *secrets]))
        return _Firing(rule, bound, self._cause(bound, time_us), seed)

    def _cause(self, bound: _Bound, time_us: int) -> Cause:
        context = self._context
        return Cause(bound.twin.twin_id, time_us, context.time_us, context.limits, self._budget)

    def _fire(self, state: Overlay, firing: _Firing) -> None:
        mark = self._mark()
        refusal = firing.error or self._own.attempt(self._apply_firing, state, firing)
        if refusal is not None:
            self._undo(mark)
            self._record_failure(firing.rule, firing.bound, refusal)

    def _apply_firing(self, state: Overlay, firing: _Firing) -> None:
        """Applies the effects of a `when` with the `derive`s that follow from them, or raises."""
        above, first = Overlay(state), len(self._events)
        self._apply_effects(above, firing)
        for changed in changed_twins(self._book, above, self._events[first:]):
            if changed.twin.owner == firing.bound.twin.owner:
                self._follow_effects(above, changed, state)
            else:
                self._follow_effects_for_other(above, changed, state)
        if firing.rule.definition.dead_time_us:
            salt = leaf_salt(firing.seed, first, b"fired")
            above.put(firing.fired_key(), records.encode_fired(firing.cause.time_us, salt))
        state.merge(above)

    def _follow_effects(self, state: Overlay, changed: Changed, earlier: Overlay) -> None:
        bound = self._bind(state, changed)
        self._derive_all(state, bound)
        self._require_all(state, bound, earlier)

    def _follow_effects_for_other(self, state: Overlay, changed: Changed, earlier: Overlay) -> None:
        """Gives another member's rules a share of the work, or they could reject the cause."""
        whole = self._budget
        share = self._budget = Budget(whole.limit // _SHARES)
        try:
            refusal = self._own.attempt(self._follow_effects, state, changed, earlier)
        finally:
            self._budget = whole
        whole.charge(share.used)
        if refusal is not None and refusal.code is Code.RULE_TOO_COSTLY:
            raise LedgerError(Code.RULE_ERROR, f"the rules of {changed.twin.twin_id} cost too much")
        if refusal is not None:
            raise refusal

    # require

    def _require_all(self, state: Overlay, bound: _Bound, earlier: Overlay | None) -> None:
        """Raises RULE_VIOLATED for a `require` that is not true, unless it was not so `earlier`."""
        for rule in bound.rules:
            if rule.definition.kind is not RuleKind.REQUIRE:
                continue
            condition, inputs = rule.definition.expression, self._inputs(state, bound, rule)
            if holds(condition, inputs.read, self._context.time_us, self._budget):
                continue
            if earlier is None or self._held(earlier, inputs, bound, rule, when_new=True):
                paths = ", ".join(condition.paths) or "nothing"
                detail = f"{rule.name} on {bound.twin.twin_id}, which reads {paths}"
                raise LedgerError(Code.RULE_VIOLATED, self._missing_right(bound, rule) or detail)

    def _missing_right(self, bound: _Bound, rule: ActiveRule) -> str:
        """Returns the detail for a `require` that may not read one of its paths; else nothing.

        It goes by the policy alone, since the paths that an evaluation reached would betray values.
        An author who may not read them all could not find this out by trying, and does not get it.
        It charges no work, because a detail must not change what nodes agree on.
        """
        paths, access = rule.definition.expression.paths, bound.access
        for path in paths:
            if not access.decide(rule.author, Permission.READ, path).allowed:
                author = self._context.authors[0]
                if all(access.decide(author, Permission.READ, each).allowed for each in paths):
                    return f"{rule.name} on {bound.twin.twin_id}, {UNREADABLE} {path}"
                break
        return ""

    # Events and effects.

    def _apply_effects(self, state: Overlay, firing: _Firing) -> None:
        cause, rule, events = self._context, firing.rule, self._events
        events.append(firing_event(rule.name, firing.cause.twin_id, failed=False))
        for message in firing.operations:
            operation, index = read_operation(message, cause.limits), len(events)
            salt = leaf_salt(firing.seed, index, b"effect")
            effect = EffectRecord.of_rule(cause.transaction_id, index, rule.name, salt, message)
            # Its bytes pay for sealing it, and keep a block's receipts near the size of a block.
            self._budget.charge(len(effect.raw) + work_of_operations([operation], 1))
            context = cause.of_effect(effect.id, index, (rule.author,), salt, self._budget)
            event = operation.kind.apply(state, operation.value, context)
            events.append(Event(event.kind, event.subject, event.version, context.history_id))
            self.effects.append(effect.raw)

    def _record_failure(self, rule: ActiveRule, bound: _Bound, error: LedgerError) -> None:
        raise_if_final(error)
        self._budget.charge(_FIRING_WORK)
        index, position = self._context.transaction_index, len(self._events)
        detail = stored_detail(error.detail)
        self.refusals.append(Refusal(index, error.code.value, position, rule.name, detail))
        self._events.append(firing_event(rule.name, bound.twin.twin_id, failed=True))

    def _mark(self) -> tuple[int, int, int]:
        return len(self._events), len(self.effects), len(self.refusals)

    def _undo(self, mark: tuple[int, int, int]) -> None:
        """Drops the events, effects and refusals since a mark. Their work stays charged."""
        del self._events[mark[0] :]
        del self.effects[mark[1] :]
        del self.refusals[mark[2] :]


def _plan(firing: _Firing, inputs: Inputs) -> None:
    try:
        firing.operations = plan_actions(
            firing.rule.definition, firing.cause, inputs.read, inputs.related, firing.new_id
        )
    except EvaluationError as error:
        raise _rule_error(error) from None


def _encoded_value(inputs: Inputs, path: str) -> bytes:
    """Returns the canonical value of a property; empty if there is none."""
    leaf = inputs.leaf(path)
    return b"" if leaf is None else leaf.encoded_value()


def _rule_error(error: EvaluationError) -> LedgerError:
    return LedgerError(Code.RULE_ERROR, error.reason)
