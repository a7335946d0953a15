"""The pass over the rules after a transaction's last operation.

It has six stages, and each goes through all the twins that the transaction changed:

1. every `derive` is brought up to date;
2. every `when` is decided, and its operations are planned. No twin changes in this stage, so no
   effect of one `when` can start another;
3. the firings take effect, each with the `derive`s of the twins that it changes, all or nothing;
4. every `require` must be true, or the transaction is rejected;
5. actions on each related twin go on for as long as there is work left;
6. rules with terms raise an event about whatever may keep them from working.

Whatever takes time is charged to one `Budget`, so the pass is bounded as a whole.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final, final

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.operations.context import Context
from twinledger.core.execution.faults import OwnState
from twinledger.core.execution.rules.book import ActiveRule, Changed, RuleBook
from twinledger.core.execution.rules.effects import Effects, is_relinked
from twinledger.core.execution.rules.first_edition import FirstTurn
from twinledger.core.execution.rules.turn import (
    FIRING_WORK,
    Firing,
    Turn,
    TwinWithRules,
    second_seed,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import Overlay, decode_leaf
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins import tallies
from twinledger.core.twins.change import Detail
from twinledger.core.twins.private.notices import unreported
from twinledger.core.twins.rules import records
from twinledger.core.twins.rules.deciding import (
    NOTICE_FAILED,
    NOTICE_MIGRATED,
    NOTICE_UNRELATED,
    Budget,
)
from twinledger.core.twins.rules.definitions import Action, RuleKind
from twinledger.core.twins.rules.old_data import drops_desired
from twinledger.core.twins.rules.planning import plan_action
from twinledger.core.twins.rules.progress import (
    FanOut,
    encode_skipped,
    fan_out_key,
    find_fan_out,
    skipped_prefix,
)
from twinledger.core.twins.tree import leaf_salt

_PAGE: Final = 512
"""The most related twins that one transaction reaches from one twin."""
_PAGE_WORK: Final = 1_000
"""The cost of finding them, and of the record of the progress."""
_SKIP_WORK: Final = 150
"""The cost of writing or deleting the record of a twin that has refused."""
_PART_SHARES: Final = 8
"""The action on one related twin, with that twin's rules, gets one such share of the work."""
_TRIGGER_SHARES: Final = 2


@final
class RulePass:
    """The rules after one transaction.

    Attributes:
        done: Their effects and failures.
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
        """Starts from the state before the transaction and its last context; adds to its events."""
        self.done: Final = Effects(own, book, before, context, events, budget)
        self.failed_operation = context.operation_index
        self._own: Final = own
        self._before: Final = before
        self._context: Final = context
        self._budget: Final = budget
        self._is_due = False

    def run(self, draft: Overlay, changed: list[Changed], details: list[Detail]) -> None:
        """Executes the rules of the changed twins on the transaction's draft.

        Raises:
            LedgerError: RULE_VIOLATED, RULE_TOO_COSTLY, RULE_NOT_DUE, or TWIN_RETIRED from a
                `derive`.
        """
        twins = []
        done = self.done
        by_twin = _by_twin(details)
        for changed_twin in changed:
            self.failed_operation = changed_twin.last_operation
            subject = done.bind(draft, changed_twin, by_twin.get(changed_twin.twin.twin_id) or [])
            if subject.is_written:
                done.derive_all(draft, subject)
            twins.append(subject)
        firings: list[Firing] = []
        for subject in twins:
            self.failed_operation = subject.last_operation
            for rule in subject.rules:
                if rule.definition.kind is RuleKind.WHEN:
                    self._decide(draft, subject, rule, firings)
        begun: dict[bytes, FanOut] = {}
        for firing in firings:
            self.failed_operation = firing.subject.last_operation
            if self._fire(draft, firing) and firing.values is not None:
                _begin(draft, firing, firing.values, begun)
        for subject in twins:
            self.failed_operation = subject.last_operation
            done.require_all(draft, subject, None)
        if self._context.details is not None:
            self._finish(draft, twins, begun, details)

    def _decide(
        self, state: Overlay, subject: TwinWithRules, rule: ActiveRule, firings: list[Firing]
    ) -> None:
        second = rule.definition.second
        states = (self._before, state)
        if second is None:
            if subject.is_written:
                firings += FirstTurn(
                    self._own, self._context, self.done, states, subject, rule
                ).take()
            return
        is_triggered = (
            second.is_timed and rule.full_name in subject.triggered and not subject.twin.retired
        )
        if subject.is_written or is_triggered or is_relinked(subject, second):
            offer_interpreter_lock()
            turn = Turn(self._own, self._context, self._budget, states, subject, rule, second)
            if turn.take() and is_triggered:
                self._is_due = True
            firings += turn.firings

    def _fire(self, state: Overlay, firing: Firing) -> bool:
        """Fires. Without a write it gets a share, or costly rules could keep every trigger out."""
        if firing.subject.is_written:
            return self.done.fire(state, firing)
        return self.done.fire_within(state, firing, self._budget.limit // _TRIGGER_SHARES)

    def _finish(
        self,
        state: Overlay,
        twins: list[TwinWithRules],
        begun: dict[bytes, FanOut],
        details: list[Detail],
    ) -> None:
        """Runs the stages that only the second edition has."""
        if tallies.has_private(state):
            for subject in twins:
                self._report_private(state, subject)
        fan_outs = [
            (subject, rule, action)
            for subject in twins
            for rule in subject.rules
            if (action := rule.definition.fan_out) is not None
            and (_fan_out_key(subject, rule) in begun or rule.full_name in subject.triggered)
        ]
        self._budget.charge(_PAGE_WORK * len(fan_outs))  # the first may use up all that is left
        for subject, rule, action in fan_outs:
            self.failed_operation = subject.last_operation
            self._continue(state, subject, rule, action, begun)
        for detail in details:
            if detail.kind is EventKind.RULE_TRIGGERED and not self._is_due:
                self.failed_operation = detail.position
                raise LedgerError(Code.RULE_NOT_DUE, f"{detail.name} for {detail.twin_id}")
        for subject in twins:
            self.failed_operation = subject.last_operation
            for rule in subject.rules:
                if rule.has_terms:
                    self._notify(state, subject, rule)

    def _report_private(self, state: Overlay, subject: TwinWithRules) -> None:
        """Has each rule with parties fail once for the private series that it cannot see."""
        self.failed_operation = subject.last_operation
        for rule in subject.rules:
            unseen = unreported(state, subject.twin, rule.name, rule.agreed_series, self._budget)
            if unseen is not None:
                unseen.store(state, subject.twin, self._context)
                detail = f"it reads {unseen.first}, but rules see no private or erased samples"
                self.done.record_failure(rule, subject, LedgerError(Code.RULE_ERROR, detail))
                self._is_due = self._is_due or rule.full_name in subject.triggered

    def _continue(
        self,
        state: Overlay,
        subject: TwinWithRules,
        rule: ActiveRule,
        action: Action,
        begun: dict[bytes, FanOut],
    ) -> None:
        """Takes a rule's fan-out further, if it has just begun or was triggered."""
        key = _fan_out_key(subject, rule)
        fan_out = begun.get(key)
        raw = state.get(key)
        if fan_out is None:
            fan_out = None if raw is None else FanOut.decode(raw)
            if fan_out is None or not (
                fan_out.goes_on(_version(rule)) or self._may_retry(state, subject, rule, fan_out)
            ):
                return
            self._is_due = True
        seed = second_seed(
            rule, self._context, [subject.twin.history_head, raw or b"", *fan_out.values]
        )
        after = self._reach(state, subject, rule, action, fan_out, seed)
        state.put(key, after.encode(leaf_salt(seed, 0, b"fan-out")))

    def _may_retry(
        self, state: Overlay, subject: TwinWithRules, rule: ActiveRule, fan_out: FanOut
    ) -> bool:
        """Returns whether a trigger tries the skipped twins of a finished fan-out again.

        That sends old commands and values on purpose, so it is not left to mirrors or strangers.
        """
        author = self._context.authors[0]
        prefix = _skipped_prefix(subject, rule)
        return (
            Feature.FAN_OUT_RETRIES.is_in(self._context.protocol)
            and fan_out.version == _version(rule)
            and author.role is Role.ADMIN
            and author.member in (subject.twin.owner, rule.member)
            and len(state.keys_after(prefix, prefix, 1)) > 0
        )

    def _next_targets(
        self,
        state: Overlay,
        subject: TwinWithRules,
        rule: ActiveRule,
        action: Action,
        fan_out: FanOut,
    ) -> list[str]:
        """Returns a page of the related or skipped twins; after the end, only of the skipped."""
        skipped = _skipped_prefix(subject, rule)
        if fan_out.finished:
            return _ids_after(state, skipped, fan_out.cursor) or _ids_after(state, skipped, "")
        targets = _ids_after(state, _related_prefix(subject, action), fan_out.cursor)
        if not Feature.FAN_OUT_RETRIES.is_in(self._context.protocol):
            return targets
        # It clears what an earlier firing has skipped, also if that is not related any more.
        return sorted({*targets, *_ids_after(state, skipped, fan_out.cursor)})[:_PAGE]

    def _reach(
        self,
        state: Overlay,
        subject: TwinWithRules,
        rule: ActiveRule,
        action: Action,
        fan_out: FanOut,
        seed: bytes,
    ) -> FanOut:
        """Acts on the next related twins, each by a firing of its own, and returns the progress."""
        budget = self._budget
        cause = self.done.cause(subject, fan_out.time_us)
        targets = self._next_targets(state, subject, rule, action, fan_out)
        values = [to_wire(decode_leaf(leaf)) if leaf else None for leaf in fan_out.values]
        inputs = self.done.inputs(state, subject, rule)
        share = budget.limit // _PART_SHARES
        cursor = fan_out.cursor
        taken = 0
        done = fan_out.done
        failed = fan_out.failed
        related = _related_prefix(subject, action)
        skipped = _skipped_prefix(subject, rule)
        for target in targets:
            if budget.used + 2 * share > budget.limit:  # the second share is for what follows
                break
            offer_interpreter_lock()
            budget.charge(FIRING_WORK)
            cursor = target
            taken = taken + 1
            is_refused = False
            firing = Firing(rule, subject, cause, seed)
            firing.related_id = target
            if state.get(related + target.encode()) is not None:
                firing.operations = plan_action(action, target, cause, values)
                firing.error = self._own.attempt(
                    inputs.require_aim, action.relationship, TwinId(target)
                )
                is_refused = not self.done.fire_within(state, firing, share)
                done += int(not is_refused)
            elif fan_out.finished:
                firing.left_out = LedgerError(Code.NO_RELATED_TWIN, "it is not related any more")
                self.done.fire(state, firing)
            failed += int(is_refused) - int(fan_out.finished)
            if Feature.FAN_OUT_RETRIES.is_in(self._context.protocol):
                self._note_refusal(state, skipped + target.encode(), is_refused, seed)
        finished = fan_out.finished or taken == len(targets) < _PAGE
        return replace(fan_out, cursor=cursor, done=done, failed=failed, finished=finished)

    def _note_refusal(self, state: Overlay, key: bytes, is_refused: bool, seed: bytes) -> None:
        if is_refused != (state.get(key) is not None):
            self._budget.charge(_SKIP_WORK)
            if is_refused:
                state.put(key, encode_skipped(leaf_salt(seed, 0, key)))
            else:
                state.delete(key)

    def _notify(self, state: Overlay, subject: TwinWithRules, rule: ActiveRule) -> None:
        """Raises an event for each way around a rule with terms that this transaction may be."""
        if not subject.details and not subject.failed:
            return
        removed = subject.unrelated
        notices = (
            (NOTICE_MIGRATED, subject.is_migrated),
            (NOTICE_UNRELATED, len(removed) > 0 and not removed.isdisjoint(rule.relationships)),
            (NOTICE_FAILED, rule in subject.failed),
        )
        for name, applies in notices:
            if applies:
                self.done.notify(state, subject, rule, name)


def _by_twin(details: list[Detail]) -> dict[str, list[Detail]]:
    grouped: dict[str, list[Detail]] = {}
    for detail in details:
        grouped.setdefault(detail.twin_id, []).append(detail)
    return grouped


def _version(rule: ActiveRule) -> int:
    return records.split_version_name(rule.name)[1]


def _fan_out_key(subject: TwinWithRules, rule: ActiveRule) -> bytes:
    return fan_out_key(subject.twin.twin_id, rule.full_name)


def _related_prefix(subject: TwinWithRules, action: Action) -> bytes:
    return f"relationship/{subject.twin.twin_id}/{action.relationship}/".encode()


def _skipped_prefix(subject: TwinWithRules, rule: ActiveRule) -> bytes:
    return skipped_prefix(subject.twin.twin_id, rule.full_name)


def _ids_after(state: Overlay, prefix: bytes, cursor: str) -> list[str]:
    keys = state.keys_after(prefix, prefix + cursor.encode(), _PAGE)
    return [key[len(prefix) :].decode() for key in keys]


def _begin(
    state: Overlay, firing: Firing, values: tuple[bytes, ...], begun: dict[bytes, FanOut]
) -> None:
    """Begins a firing's fan-out. It takes the place of the last one, unless that loses values."""
    subject = firing.subject
    rule = firing.rule
    action = firing.rule.definition.fan_out
    if action is None:
        return
    key = _fan_out_key(subject, rule)
    skipped = _skipped_prefix(subject, rule)
    if b"" in values:
        last = begun.get(key) or find_fan_out(state, subject.twin.twin_id, rule.full_name)
        if (
            last is not None
            and last.version == _version(rule)
            and (not last.finished or state.keys_after(skipped, skipped, 1))
        ):
            if drops_desired(action, values, last.values):
                return
            values = tuple([new or old for new, old in zip(values, last.values, strict=True)])
    total = tallies.named_count(state, subject.twin.twin_id, action.relationship)
    begun[key] = FanOut(_version(rule), firing.cause.time_us, values, total)
