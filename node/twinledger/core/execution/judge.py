"""Judges the transactions of one block, one after the other, and writes their receipts.

A transaction ends in one of three ways:

* *Not consumed*: it is malformed, expired, repeated or badly signed. Its id stays free, so that a
  corrupted copy cannot keep the real transaction from taking effect.
* *Rejected*: an operation or a rule refused it. Its id is used up, and its changes are dropped.
* *Committed*: all its operations took effect, and then the approvals and rules that they set off.
"""

from __future__ import annotations

from typing import Final

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.consortium.governance.features import FIRST_VERSION, Feature
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.operations.context import Context
from twinledger.core.execution.approvals import ApprovalPass
from twinledger.core.execution.checks import check_chain, check_protocol, check_signers, check_time
from twinledger.core.execution.faults import OwnState
from twinledger.core.execution.metering import INDEX_BYTES, Meter
from twinledger.core.execution.prepare import Prepared
from twinledger.core.execution.results import AuthorWork, Consumed, Fault, Update
from twinledger.core.execution.rules.book import (
    RuleBook,
    changed_twins,
    changes_rules,
    touched_twins,
)
from twinledger.core.execution.rules.rule_pass import RulePass
from twinledger.core.execution.transaction import Transaction
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName, TwinId
from twinledger.core.ledger.receipt import (
    NOT_CONSUMED_BYTES,
    Event,
    EventKind,
    Outcome,
    Refusal,
    encode_receipt,
    stored_detail,
)
from twinledger.core.ledger.state import Overlay
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins.change import Detail
from twinledger.core.twins.rules.deciding import Budget, transaction_budget

_NO_DETAILS: Final[list[Detail]] = []


class BlockJudge:
    """The results of a block's transactions so far. Each sees the effects of the earlier ones.

    Attributes:
        draft: The changes of the transactions judged so far.
        receipts: Their canonical receipts.
        consumed: The transactions that used up their ids.
        expiries: The expiry of each of those.
        updates: The updates of twins, in the order they happened.
        refusals: The reasons why transactions had no effect, and why rules failed.
        faults: The refusals with EXECUTION_FAULT.
        work: The work of each first author.
    """

    def __init__(
        self,
        state: OwnState,
        height: int,
        time_us: int,
        chain_id: bytes,
        agreed: Consortium,
        meter: Meter | None = None,
    ) -> None:
        """The `meter` counts allowances. It changes no outcome, so a simulation needs none."""
        self.draft = Overlay(state)
        self.receipts: list[bytes] = []
        self.consumed: list[Consumed] = []
        self.expiries: list[int] = []
        self.updates: list[Update] = []
        self.refusals: list[Refusal] = []
        self.faults: list[Fault] = []
        self.work: dict[str, AuthorWork] = {}
        self._state = state
        self._height = height
        self._time_us = time_us
        self._chain_id = chain_id
        self._agreed = agreed
        self._meter = meter
        self._consumed_ids: set[TransactionId] = set()
        self._identities: dict[IdentityName, IdentityRecord] = {}
        """The authors' records in `draft`. Emptied by any operation that may end a key."""
        self._rule_book = RuleBook(agreed)
        self._protocol = load_protocol(state).at(height)
        self._approval_pass: ApprovalPass | None = None
        self._rule_pass: RulePass | None = None
        """The passes of the current transaction, kept here so that they outlive a failure."""
        self._block_work = 0
        """The work of the transactions so far, with what they used of their budgets."""

    def has_room_for(self, prepared: Prepared) -> bool:
        """Returns whether the block's work so far leaves room for a transaction's own work.

        The first always fits, because a transaction with more work than a block is malformed.
        """
        work = _work_of(self._checked_for_protocol(prepared))
        return self._block_work + work <= self._agreed.limits.max_block_work

    def execute(self, prepared: Prepared) -> None:
        """Executes or refuses the block's next transaction, and adds its receipt."""
        offer_interpreter_lock()
        prepared = self._checked_for_protocol(prepared)
        self._block_work += _work_of(prepared)
        self.receipts.append(self._receipt_of(len(self.receipts), prepared))

    def _checked_for_protocol(self, prepared: Prepared) -> Prepared:
        """Returns a transaction as malformed if this block's protocol version cannot parse it."""
        transaction = prepared.transaction
        if transaction is None or transaction.protocol == FIRST_VERSION:
            return prepared
        error = self._state.attempt(check_protocol, transaction, self._state, self._height)
        return prepared if error is None else Prepared(prepared.raw, None, error, prepared.limits)

    def _receipt_of(self, index: int, prepared: Prepared) -> bytes:
        """Judges the transaction at an index of the block, and returns its encoded receipt."""
        transaction = prepared.transaction
        if transaction is None:
            return self._not_consumed(index, b"", prepared.error or LedgerError(Code.MALFORMED))
        authors = self._state.attempt(self._check_before_operations, transaction, prepared.error)
        if isinstance(authors, LedgerError):
            return self._not_consumed(index, transaction.id, authors)
        self._consumed_ids.add(transaction.id)
        self.consumed.append(Consumed(transaction.id, index))
        self.expiries.append(transaction.expires_at_us)
        return self._run_operations(index, transaction, authors)

    def _check_before_operations(
        self, transaction: Transaction, prepared_error: LedgerError | None
    ) -> tuple[IdentityRecord, ...]:
        """Returns the authors' records, or raises. A failure here leaves the id unused."""
        check_chain(transaction, self._chain_id)
        check_time(transaction, self._time_us, self._agreed.limits)
        authors = check_signers(transaction, self.draft, self._time_us, self._identities)
        if prepared_error is not None:
            raise prepared_error  # the result of verifying the signatures
        transaction_id, expires_at_us = transaction.id, transaction.expires_at_us
        if transaction_id in self._consumed_ids or self._state.seen(transaction_id, expires_at_us):
            raise LedgerError(Code.DUPLICATE)
        return authors

    def _run_operations(
        self, index: int, transaction: Transaction, authors: tuple[IdentityRecord, ...]
    ) -> bytes:
        """Applies all operations and the rules after them, on an overlay that a failure drops."""
        draft = Overlay(self.draft)
        budget = transaction_budget(self._agreed.limits)
        events: list[Event] = []
        error = self._state.attempt(self._apply, draft, index, transaction, authors, events, budget)
        approvals, self._approval_pass = self._approval_pass, None
        rules, self._rule_pass = self._rule_pass, None
        work = self._count_work(transaction, authors[0], budget)

        if error is not None:  # rejected
            if rules is None and error.code is Code.RULE_TOO_COSTLY:  # before any rule ran
                error = LedgerError(Code.TOO_MUCH_REPLACED, f"that is work beyond {budget.limit:,}")
            self.note_fault(transaction.id, error)
            failed_at = len(events) if approvals is None else approvals.failed_operation
            if rules is not None and rules.failed_operation < len(transaction.operations):
                failed_at = rules.failed_operation  # else an approval's effect caused it
            author = authors[0].identity
            detail = stored_detail(error.detail)
            self.refusals.append(Refusal(index, error.code.value, failed_at, author, detail))
            receipt = encode_receipt(transaction.id, Outcome.REJECTED, [])
            work.size += INDEX_BYTES + len(transaction.raw) + len(receipt)
            if self._meter is not None:
                self._meter.count(self.draft, transaction, authors[0], receipt, None)
            return receipt

        # Committed.
        for position, event in enumerate(events):
            if event.version > 0:  # only twins have versions
                twin_id = TwinId(event.subject)
                self.updates.append(Update(twin_id, event.version, index, position, event.effect))
        effects: list[bytes] = []
        if approvals is not None:
            self.refusals.extend(approvals.refusals)
            effects += approvals.effects
        if rules is not None:
            self.refusals.extend(rules.done.refusals)
            effects += rules.done.effects
        receipt = encode_receipt(transaction.id, Outcome.COMMITTED, events, effects)
        work.size += INDEX_BYTES + len(transaction.raw) + len(receipt)
        work.keys.update(draft.entries)
        if self._meter is not None:
            self._meter.count(self.draft, transaction, authors[0], receipt, draft)
        self.draft.merge(draft)
        return receipt

    def _count_work(
        self, transaction: Transaction, author: IdentityRecord, budget: Budget
    ) -> AuthorWork:
        """Counts a transaction's work, also if it was rejected, and returns its author's sums."""
        work = self.work.get(author.identity)
        if work is None:
            work = self.work[author.identity] = AuthorWork(author)
        work.own += transaction.work
        work.rules += budget.used
        self._block_work += budget.used
        return work

    def _apply(
        self,
        draft: Overlay,
        index: int,
        transaction: Transaction,
        authors: tuple[IdentityRecord, ...],
        events: list[Event],
        budget: Budget,
    ) -> None:
        """Applies the operations in order, then approvals and rules, and appends their events."""
        keys_may_have_ended = False
        details: list[Detail] | None = [] if Feature.SECOND_EDITION.is_in(self._protocol) else None
        for operation_index, operation in enumerate(transaction.operations):
            offer_interpreter_lock()
            if keys_may_have_ended:
                authors = check_signers(transaction, draft, self._time_us)
            context = Context(
                self._chain_id,
                self._agreed,
                self._height,
                self._time_us,
                transaction.id,
                transaction.salt,
                authors,
                index,
                operation_index,
                budget,
                details,
                self._protocol,
            )
            events.append(operation.kind.apply(draft, operation.value, context))
            keys_may_have_ended = operation.kind.may_end_keys
            if keys_may_have_ended:
                self._identities.clear()
        if Feature.APPROVALS.is_in(transaction.protocol) and any(
            event.kind is EventKind.APPROVED for event in events
        ):
            self._identities.clear()
            self._approval_pass = ApprovalPass(self._state, context, events)
            self._approval_pass.run(draft)
        self._apply_rules(draft, context, events, budget)

    def _apply_rules(
        self, draft: Overlay, context: Context, events: list[Event], budget: Budget
    ) -> None:
        """Runs the rules of the twins that the transaction has changed or touched."""
        book = self._rule_book
        if changes_rules(events):
            # The transaction may yet be rejected, so nothing that it reads may be remembered.
            book = RuleBook(self._agreed)
            self._rule_book = RuleBook(self._agreed)
        changed = changed_twins(book, draft, events, budget)
        details: list[Detail] = [*context.details] if context.details else _NO_DETAILS
        if details:
            changed += touched_twins(book, draft, events, details, budget)
        if changed or (
            details and any(detail.kind is EventKind.RULE_TRIGGERED for detail in details)
        ):
            self._rule_pass = RulePass(self._state, book, self.draft, context, events, budget)
            self._rule_pass.run(draft, changed, details)

    def _not_consumed(self, index: int, transaction_id: bytes, error: LedgerError) -> bytes:
        """Refuses a transaction without using up its id.

        Only the error's code is recorded: a leader can fill a block with tiny failing transactions.
        """
        self.note_fault(transaction_id, error)
        self.refusals.append(Refusal(index, error.code.value, None))
        return NOT_CONSUMED_BYTES

    def note_fault(self, transaction_id: bytes, error: LedgerError) -> None:
        """Records an error for the node's log if it is a bug in this program."""
        if error.code is Code.EXECUTION_FAULT:
            self.faults.append(Fault(transaction_id, error))


def _work_of(prepared: Prepared) -> int:
    """Returns a transaction's own work. A malformed one has none."""
    return 0 if prepared.transaction is None else prepared.transaction.work
