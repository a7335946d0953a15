"""Executes the approvals that a transaction approved, after its operations and before its rules.

Their operations run as effects, with the asker and the approvers as their authors. So rights and
sign-offs are judged by the code that judges several signatures, at the time of execution.

If an operation is refused, the approval stays open and the new answer stands, whatever the reason
is. Which of several faults is found first is no part of the agreement, so no outcome depends on it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.operations.context import Context
from twinledger.core.execution.faults import OwnState, raise_if_final
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.receipt import Event, EventKind, Refusal, stored_detail
from twinledger.core.ledger.state import Overlay, StateView
from twinledger.core.twins import approval_ground, approvals
from twinledger.core.twins.approvals import Answer, ApprovalRecord, ApprovalStatus
from twinledger.core.twins.effects import EffectRecord
from twinledger.core.twins.operations.approvals import BYTE_WORK, load_charged
from twinledger.core.twins.operations.parsed import work_of_operations
from twinledger.core.twins.operations.registry import read_operation
from twinledger.core.twins.tree import leaf_salt


class ApprovalPass:
    """The approvals after one transaction.

    Attributes:
        effects: The canonical effects, in order.
        refusals: The reason for each APPROVAL_DEFERRED.
        failed_operation: The operation that is named if the pass rejects the transaction.
    """

    def __init__(self, own: OwnState, context: Context, events: list[Event]) -> None:
        """`context` is the transaction's last context. New events are added to `events`."""
        self.effects: Final[list[bytes]] = []
        self.refusals: Final[list[Refusal]] = []
        self.failed_operation = context.operation_index
        self._own: Final = own
        self._context: Final = context
        self._events: Final = events

    def run(self, draft: Overlay) -> None:
        """Takes the approvals in the order of the operations that first approved them.

        Raises:
            LedgerError: APPROVAL_OUTDATED, or RULE_TOO_COSTLY from the transaction's budget.
        """
        positions: dict[str, int] = {}
        for position, event in enumerate(self._events):
            if event.kind is EventKind.APPROVED:
                positions.setdefault(event.subject, position)
        for number, position in positions.items():
            self.failed_operation = position
            approval = load_charged(draft, int(number), self._context)
            if approval.status is ApprovalStatus.OPEN:
                self._decide(draft, approval)

    def _decide(self, draft: Overlay, approval: ApprovalRecord) -> None:
        context = self._context
        subject = str(approval.number)
        context.budget.charge(approval_ground.TWIN_WORK * len(approval.twins))
        if fault := approval_ground.outdated(draft, approval, context.time_us):
            raise LedgerError(Code.APPROVAL_OUTDATED, f"approval {subject}: {fault}")
        answers = [
            answer
            for seat in approval.seats
            if (answer := seat.answer)
            and answer.approves
            and approval_ground.signer_of(draft, answer, context.time_us)
        ]
        # Without an answer of this transaction, the record would give an older one as its end.
        is_new = any(
            earlier_answer.origin.transaction_id == context.transaction_id
            for earlier_answer in answers
        )
        if len(answers) < approval.required or not is_new:
            return
        above = Overlay(draft)
        position = len(self._events)
        first_effect = len(self.effects)
        self._events.append(Event(EventKind.APPROVAL_EXECUTED, subject, 0))
        error = self._own.attempt(self._execute, above, approval, [approval.asked, *answers])
        if error is None:
            draft.merge(above)
            return
        raise_if_final(error)
        del self._events[position:], self.effects[first_effect:]
        while context.details and context.details[-1].position > position:
            context.details.pop()
        self._events.append(Event(EventKind.APPROVAL_DEFERRED, subject, 0))
        asker = approval.asked.identity
        detail = stored_detail(error.detail)
        index = context.transaction_index
        self.refusals.append(Refusal(index, error.code.value, position, asker, detail))

    def _execute(self, state: Overlay, approval: ApprovalRecord, answers: list[Answer]) -> None:
        cause = self._context
        messages = approval.messages()
        cause.budget.charge(BYTE_WORK * sum(map(len, approval.operations)))
        if len(answers) > cause.limits.max_authors or len(messages) > cause.limits.max_operations:
            raise LedgerError(Code.APPROVAL_TOO_LARGE, "the limits were lowered meanwhile")
        operations = [read_operation(message, cause.limits) for message in messages]
        cause.budget.charge(work_of_operations(operations, len(answers)))
        authors = _signers(state, answers, cause.time_us)
        names = [author.identity for author in authors]
        may_differ = False
        given = tuple([(answer.origin.height, answer.reason) for answer in answers])
        for operation, raw in zip(operations, approval.operations, strict=True):
            if may_differ:
                authors = _signers(state, answers, cause.time_us)
            index = len(self._events)
            salt = leaf_salt(approval.salt, index, b"effect")
            effect = EffectRecord.of_approval(
                cause.transaction_id, index, names, salt, raw, approval.number
            )
            context = cause.of_effect(effect.id, index, authors, salt, cause.budget, given)
            event = operation.kind.apply(state, operation.value, context)
            self._events.append(Event(event.kind, event.subject, event.version, effect.id))
            self.effects.append(effect.raw)
            may_differ = operation.kind.may_end_keys
        last = max(answers, key=lambda answer: (answer.origin.height, answer.origin.index))
        approvals.close(state, approval, ApprovalStatus.EXECUTED, last, cause.time_us)


def _signers(
    state: StateView, answers: Sequence[Answer], time_us: int
) -> tuple[IdentityRecord, ...]:
    """Returns the authors. As in a transaction, one whose key has ended can do nothing more."""
    authors = []
    for answer in answers:
        author = approval_ground.signer_of(state, answer, time_us)
        if author is None:
            raise LedgerError(Code.IDENTITY_REVOKED, answer.identity)
        authors.append(author)
    return tuple(authors)
