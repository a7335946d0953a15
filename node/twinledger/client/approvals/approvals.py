"""`ledger.approvals`: asks for approvals, reads them and answers them."""

from collections.abc import AsyncGenerator, Sequence
from functools import partial
from typing import Final

from twinledger.client import operations
from twinledger.client.approvals.asker import Asker, cannot_approve_warnings
from twinledger.client.approvals.conditions import check_seen, require_conditions
from twinledger.client.approvals.kept_policy import kept_policy_warnings
from twinledger.client.approvals.reading import ApprovalReads
from twinledger.client.connection.failures import Rejected, rejected
from twinledger.client.connection.session import Session
from twinledger.client.correcting.approving import approve_with, lacks_recount, recountings_for
from twinledger.client.correcting.recounting import Recounting
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.needed_parties import check_revocation, settled
from twinledger.client.plans.consequences.terms import sale_warning
from twinledger.client.plans.plan import WritePlan, plan_or_operations
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.verified_reads import Reads, VerifiedReads
from twinledger.client.records.approvals import (
    EXPIRES_SECONDS,
    RECOUNT_NEEDED,
    SIGNATURES_MISSING,
    AnsweredApproval,
    Approval,
    ApprovalPreview,
    AskedApproval,
    AskingTerms,
)
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import member_of
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.approvals import ApprovalStatus
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Count, FiniteSeconds, Seconds
from twinledger.system.consent import consenting
from twinledger.system.warning import warn

_ENDINGS: Final = {
    EventKind.APPROVAL_EXECUTED: ApprovalStatus.EXECUTED,
    EventKind.APPROVAL_DECLINED: ApprovalStatus.DECLINED,
    EventKind.APPROVAL_WITHDRAWN: ApprovalStatus.WITHDRAWN,
}
_UNCHECKED: Final = "Whether it can be executed was not checked: you may not read all of its twins."
_NOT_SENT: Final = "Your answer was not sent"


@checked_methods
class Approvals:
    """A ledger's approvals, as `ledger.approvals`. They need protocol 2."""

    def __init__(self, session: Session, writer: Writer, reads: Reads) -> None:
        self._session = session
        self._writer = writer
        self._series_reads = reads
        light = reads.light if isinstance(reads, VerifiedReads) else None
        self._reads = ApprovalReads(session, light)
        self._plain = ApprovalReads(session, None)

    async def ask(
        self,
        *operations: Operation | WritePlan,
        reason: str,
        approvers: Sequence[str] = (),
        expires_seconds: FiniteSeconds = EXPIRES_SECONDS,
        dry_run: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> AskedApproval:
        """Puts operations up for approval, if they could succeed. It never executes them.

        Args:
            operations: The operations, or one `WritePlan`. Recounts of samples are sent before it.
                `Ledger.prepare` builds the operations that depend on what the ledger holds.
            reason: Why, for the approvers.
            approvers: Subjects such as `member:recycler`, who must all approve. By default, the
                parties whose signatures the operations need.
            expires_seconds: How long it can be approved; at most 30 days.
            dry_run: Only check it.
            public: As in `Twins.record`. An approval never holds a value for an erased path.
            allow_commands: As in `Twins.record`.
            timeout_seconds: The timeout of each read and transaction.

        Raises:
            Rejected: the operations would fail.
            LedgerError: APPROVAL_NOT_NEEDED, NOT_APPROVABLE, PROPERTY_IS_PRIVATE, BAD_APPROVAL,
                APPROVAL_TOO_LARGE or PROTOCOL_TOO_OLD, before anything is sent.
        """
        terms = AskingTerms(reason, tuple(approvers), expires_seconds, dry_run, timeout_seconds)
        if isinstance(what := plan_or_operations(operations), WritePlan):
            await self._writer.planner.forms.check_current(what, timeout_seconds)
        with consenting(public, allow_commands):
            return await Asker(self._writer, terms).ask(what)

    async def get(self, number: Count, *, timeout_seconds: Seconds | None = None) -> Approval:
        """Returns an approval that this identity asked for or answered, or may read all of.

        Raises:
            LedgerError: APPROVAL_NOT_FOUND, which is proven only to admins and auditors.
        """
        return (await self._reads.one(number, timeout_seconds, with_preview=False))[0]

    async def preview(
        self, number: Count, *, conditions: bool = True, timeout_seconds: Seconds | None = None
    ) -> ApprovalPreview:
        """Returns what executing an approval would do now. It is not proven.

        Finding the `conditions` of the twins that it hands over or sells can take some seconds.
        """
        approval, preview = await self._plain.one(
            number, timeout_seconds, with_preview=True, with_conditions=conditions
        )
        if approval.status is ApprovalStatus.OPEN:
            if conditions:
                warn(cannot_approve_warnings(approval, self._session.identity), may_raise=False)
            warn(await kept_policy_warnings(self._session, approval.operations))
        return preview

    def list(self, *, closed: bool = False, before: int = 0) -> AsyncGenerator[Approval]:
        """Yields the open approvals that this identity may read, or all, the newest first.

        With `before`, only those below that number. Each is proven, but not that none is missing.
        """
        return self._reads.many(before, open_only=not closed)

    async def approve(
        self,
        number: Count,
        approval_hash: bytes,
        *,
        dry_run: bool = False,
        force: bool = False,
        seen: int | None = None,
        reservation: str = "",
        timeout_seconds: Seconds | None = None,
    ) -> AnsweredApproval:
        """Approves what `get` returned; `approval_hash` is its `hash`. The last one executes it.

        Nothing is sent if the execution would fail for a reason other than missing signatures. If
        the hour of a correction has changed meanwhile, its samples are presented again.

        Whoever takes a twin gives the `alarm_height` of the `preview` that it has read as `seen`.
        A later alarm then stops it. Without that, any open alarm stops a hand-over, and a sale
        warns of it. A `reservation` is recorded with the answer, and needs protocol 3.

        Raises:
            Rejected: the operations would fail.
            LedgerError: APPROVAL_NOT_FOUND, APPROVAL_DIFFERS, APPROVAL_CLOSED, APPROVAL_EXPIRED,
                APPROVAL_OUTDATED, NOT_AN_APPROVER or ALARM_UNSEEN; without `force` also
                IDENTITY_NEEDED, as `identities.revoke` does.
        """
        approval, preview = await self._reads.one(
            number, timeout_seconds, with_preview=True, with_conditions=True
        )
        _require_open(approval, approval_hash)
        _require_executable(approval, preview)
        warn(kept := await kept_policy_warnings(self._session, approval.operations))
        member = member_of(self._writer.sender.signer().identity)
        require_conditions(approval.operations, preview.conditions, member)
        warn(check_seen(approval.operations, preview.conditions, member, seen))
        sales = (
            operation.transfer_twin
            for operation in approval.operations
            if operation.transfer_twin.rules
        )
        warn(
            sale_warning(sale.twin_id, member, sale.rules)
            for sale in sales
            if sale.new_owner == member
        )
        recount = partial(recountings_for, self._session, self._series_reads, approval.operations)
        is_ready = preview.simulation is not None and preview.simulation.receipt.committed
        recountings = [] if is_ready else await recount()
        revoked = {operation.revoke_identity.identity for operation in approval.operations} - {""}
        if not force:
            await check_revocation(self._session, revoked, timeout_seconds)
        with settled(revoked):
            asker = member_of(approval.asked.identity)
            planner = self._writer.planner
            findings = await planner.consequences(
                approval.operations, timeout_seconds, asker, dry_run=True
            )
        warn(finding for finding in findings if finding not in kept)
        operation = operations.approve(number, approval.hash, reservation)
        trial = await self._try(operation, timeout_seconds)
        if dry_run and recountings:
            trial = await self._try_recounted(recountings, operation, timeout_seconds)
        if dry_run:
            return await self._answered(approval, trial, dry_run=True)
        commit = partial(self._writer.commit_all, timeout_seconds=timeout_seconds)
        if not recountings:
            receipt = await commit([operation])
            recountings = await recount() if lacks_recount(receipt) else []
        if recountings:
            receipt = await approve_with(recountings, operation, commit)
        answered = await self._answered(approval, receipt)
        if preview.simulation is None and not answered.executed:
            warn([Finding("NOT_CHECKED", _UNCHECKED, Weight.NOTE)], may_raise=False)
        return answered

    async def _try_recounted(
        self, recountings: Sequence[Recounting], answer: Operation, timeout_seconds: float | None
    ) -> TransactionReceipt | None:
        """Does as `_try` for an answer after its recounts; None unless they fit one transaction."""
        first, *more = await recountings[0].transactions([answer])
        if more or recountings[1:]:
            return None
        return (await self._writer.simulate_as_is(first, timeout_seconds)).receipt

    async def decline(
        self, number: Count, reason: str = "", *, timeout_seconds: Seconds | None = None
    ) -> AnsweredApproval:
        """Declines for this identity's party, for good. It ends once too few parties are left.

        Raises:
            LedgerError: APPROVAL_NOT_FOUND, APPROVAL_CLOSED, APPROVAL_EXPIRED or NOT_AN_APPROVER.
        """
        return await self._refuse(number, reason, timeout_seconds, withdraws=False)

    async def withdraw(
        self, number: Count, reason: str = "", *, timeout_seconds: Seconds | None = None
    ) -> AnsweredApproval:
        """Ends an approval as its asker, or as an admin of the asker's member who is not asked.

        Raises:
            LedgerError: as `decline`.
        """
        return await self._refuse(number, reason, timeout_seconds, withdraws=True)

    async def _refuse(
        self, number: int, reason: str, timeout_seconds: float | None, *, withdraws: bool
    ) -> AnsweredApproval:
        approval, operation = await self._refusal(
            number, reason, timeout_seconds, withdraws=withdraws
        )
        return await self._answered(approval, await self._writer.commit(operation, timeout_seconds))

    async def _refusal(
        self, number: int, reason: str, timeout_seconds: float | None, *, withdraws: bool
    ) -> tuple[Approval, Operation]:
        """Returns the one operation behind both, unless it would do the other."""
        approval = await self.get(number, timeout_seconds=timeout_seconds)
        _require_open(approval, approval.hash)
        operation = operations.decline(number, approval.hash, reason)
        trial = await self._try(operation, timeout_seconds)
        if trial and (trial.events[0].kind is EventKind.APPROVAL_WITHDRAWN) != withdraws:
            own, other = ("decline", "withdraw") if withdraws else ("withdraw", "decline")
            name = self._writer.sender.signer().identity
            detail = f"{name} can {own} approval {number}, not {other} it"
            raise LedgerError(Code.BAD_REQUEST, f"{detail}. {_NOT_SENT}")
        return approval, operation

    async def _try(
        self, answer: Operation, timeout_seconds: float | None
    ) -> TransactionReceipt | None:
        """Returns the receipt that an answer would get; None if this identity may not know it."""
        try:
            return (await self._writer.simulate_as_is([answer], timeout_seconds)).receipt
        except LedgerError as error:
            # To a simulation hidden twins are absent, which looks like a change of the ground.
            # A recount that a rule lacks is presented with the answer.
            if error.code in (Code.APPROVAL_OUTDATED, Code.ACCESS_DENIED, *RECOUNT_NEEDED):
                return None
            if isinstance(error, Rejected):
                error.detail += f". {_NOT_SENT}"
            raise

    async def _answered(
        self, approval: Approval, receipt: TransactionReceipt | None, *, dry_run: bool = False
    ) -> AnsweredApproval:
        kinds = [event.kind for event in receipt.events] if receipt else []
        status = next((_ENDINGS[kind] for kind in kinds if kind in _ENDINGS), ApprovalStatus.OPEN)
        waits_for = approval.unanswered if status is ApprovalStatus.OPEN else []
        if waits_for and not dry_run:
            async with best_effort(self._session, None):
                after, _ = await self._plain.one(approval.number, None, with_preview=False)
                waits_for = after.unanswered
        code = detail = None
        for run in receipt.approvals if receipt else ():
            code = run.code or None
            detail = run.detail or None
        return AnsweredApproval(approval, status, tuple(waits_for), code, detail, receipt)


async def prepare_decline(approvals: Approvals, number: int, reason: str) -> Operation:
    """Returns the operation of `Approvals.decline`, after the same checks."""
    return (await approvals._refusal(number, reason, None, withdraws=False))[1]  # noqa: SLF001


def _require_open(approval: Approval, approval_hash: bytes) -> None:
    label = f"approval {approval.number}"
    if approval_hash != approval.hash:
        raise LedgerError(Code.APPROVAL_DIFFERS, f"{label} has another hash")
    if approval.status is ApprovalStatus.EXPIRED:
        raise LedgerError(Code.APPROVAL_EXPIRED, label)
    if approval.status is not ApprovalStatus.OPEN:
        raise LedgerError(Code.APPROVAL_CLOSED, f"{label} was {approval.status}")


def _require_executable(approval: Approval, preview: ApprovalPreview) -> None:
    if preview.outdated:
        raise LedgerError(Code.APPROVAL_OUTDATED, f"approval {approval.number}: {preview.outdated}")
    receipt = preview.simulation.receipt if preview.simulation else None
    if (
        receipt
        and not receipt.committed
        and receipt.code not in (*SIGNATURES_MISSING, *RECOUNT_NEEDED)
    ):
        error = rejected(receipt)
        error.detail += f". So approval {approval.number} cannot be executed now. {_NOT_SENT}"
        raise error
