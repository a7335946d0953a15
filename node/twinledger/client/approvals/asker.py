"""Asks for an approval, after checking that it is needed and that its operations could succeed."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from twinledger.client import operations
from twinledger.client.connection.attempts import Deadline
from twinledger.client.connection.failures import Rejected, not_approvable, rejected
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.content.contents import Contents
from twinledger.client.content.opening import Opener
from twinledger.client.operations import Operation
from twinledger.client.plans.objects import expected_versions
from twinledger.client.plans.order import changed_twin
from twinledger.client.plans.plan import WritePlan
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.single_node import read_consortium
from twinledger.client.records.approvals import (
    SIGNATURES_MISSING,
    Approval,
    ApprovalPreview,
    AskedApproval,
    AskingTerms,
)
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.sending.packing import Cost, Room
from twinledger.client.sending.plain_values import PlainValues
from twinledger.client.wire import request
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import SECOND_US
from twinledger.core.ledger.names import overlap
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import moment
from twinledger.core.twins.approvals import LIFETIME_US_MAX
from twinledger.core.twins.operations.registry import read_operation
from twinledger.system.consent import consenting
from twinledger.system.credentials.identity import Identity
from twinledger.system.warning import warn
from twinledger.v1 import consortium_service_pb2 as pb
from twinledger.v1.operation_pb2 import AskApproval

_PARTY_BYTES: Final = 144
_ONLY_ADMINS: Final = (
    "Only an admin of {} can approve this sale, and a mirror's inbox usually signs for none. A"
    " delegate can approve it only if you ask after that delegate was admitted."
)


async def require_feature(
    session: Session, feature: Feature, timeout_seconds: float | None
) -> None:
    """Raises PROTOCOL_TOO_OLD unless the next block has a feature. The read is unverified."""
    state = await session.read(read_consortium, timeout_seconds)
    feature.require(state.protocol_in_force)


def buyers_by_admin(changes: Sequence[Operation], parties: Collection[str]) -> list[str]:
    """Returns the buyers for whom a delegate could agree to rules, but only admins are asked."""
    buyers = {change.transfer_twin.new_owner for change in changes if change.transfer_twin.rules}
    return [
        buyer
        for buyer in sorted(buyers)
        if f"member:{buyer}:admin" in parties and f"member:{buyer}:delegate" not in parties
    ]


def cannot_approve_warnings(approval: Approval, identity: Identity | None) -> list[Finding]:
    """Returns a warning for an identity of the buyer, if a sale waits only for its admins."""
    if identity is None or approval.waits_for_me or identity.name == approval.asker:
        return []
    member = identity.member
    parties = [seat.party for seat in approval.seats]
    is_buyer = member in buyers_by_admin(approval.operations, parties)
    if not is_buyer or f"member:{member}:admin" not in approval.unanswered:
        return []
    text = (
        f"{identity.name} cannot approve this sale: it asks the admins of {member}, and no"
        " delegate, not even one who was admitted since. Have an admin approve it, or have"
        f" {approval.asker} ask again once there is a delegate."
    )
    return [Finding("APPROVAL_NEEDS_ADMIN", text)]


class Asker:
    """Asks for one approval."""

    def __init__(self, writer: Writer, terms: AskingTerms) -> None:
        self._session = writer.session
        self._writer = writer
        self._sender = writer.sender
        self._terms = terms

    async def ask(self, what: WritePlan | Sequence[Operation]) -> AskedApproval:
        """See `Approvals.ask`."""
        seconds = self._terms.timeout_seconds
        if isinstance(what, WritePlan) and self._writer.co_authors(what.authors):
            raise not_approvable("only the asker signs it, so it takes no other authors")
        with consenting(isinstance(what, WritePlan) and what.public):
            transaction, preview = await self.transaction(what)
            number = None
            receipt = None
            time_us = self._session.time.now_us
            if self._terms.dry_run:
                with suppress_codes(
                    Code.ACCESS_DENIED
                ):  # unlike asking, it needs the right to read
                    await self._sender.simulate(transaction[-1:], seconds)
            else:
                receipt = await self._writer.submit(WritePlan(tuple(transaction)), seconds)
                number = _number(receipt)
                time_us = receipt.block_time_us
        asked = transaction[-1].ask_approval
        return AskedApproval(
            number,
            tuple(asked.operations),
            tuple(asked.parties),
            asked.required,
            time_us + asked.lifetime_us,
            preview,
            receipt,
        )

    async def transaction(
        self, what: WritePlan | Sequence[Operation]
    ) -> tuple[list[Operation], ApprovalPreview]:
        """Returns the transaction that asks. Recounts that do not fit it are sent first."""
        terms, seconds = self._terms, self._terms.timeout_seconds
        recounts, waiting = _split(what.operations if isinstance(what, WritePlan) else what)
        lifetime_us = round(min(terms.expires_seconds * SECOND_US, LIFETIME_US_MAX + 1))
        build = partial(operations.ask_approval, reason=terms.reason, lifetime_us=lifetime_us)
        draft = build(waiting, terms.approvers or [f"identity:{self._sender.signer().identity}"])
        read_operation(draft, self._session.limits)
        await require_feature(self._session, Feature.APPROVALS, seconds)
        await self._refuse_private(waiting, seconds)
        if not isinstance(plan := what, WritePlan):
            plan = await self._writer.planner.plan(
                waiting, seconds, dry_run=True, is_thorough=True, refuses_misfits=False
            )
        if not terms.dry_run or isinstance(plan.refusal, Rejected):
            plan.check()
        waiting = _split(plan.operations)[1]
        *earlier, last = self._transactions(recounts, draft)
        recounts = last[:-1]
        # The recounts of a dense hour do not fit one preview, so the check must wait for them.
        answer = await self._check([*recounts, *waiting], is_whole=not earlier)
        warn(plan.findings)
        if earlier and not terms.dry_run:
            for earlier_operations in earlier:
                await self._sender.commit(earlier_operations, seconds)
            answer = await self._check([*recounts, *waiting], is_whole=True)
        warn(_warnings(waiting, answer))
        for buyer in [] if terms.approvers else buyers_by_admin(waiting, answer.parties):
            warn([Finding("APPROVAL_NEEDS_ADMIN", _ONLY_ADMINS.format(buyer), member=buyer)])
        asking = build(waiting, answer.parties, required=answer.required)
        return [*recounts, asking], ApprovalPreview.from_message(answer)

    def _transactions(
        self, recounts: Sequence[Operation], draft: Operation
    ) -> list[list[Operation]]:
        limits = self._session.limits
        items = enumerate([*recounts, draft])
        room = Room.of(limits)
        # A preview has each waiting operation by itself, and a transaction may gain parties.
        room = room._replace(
            operations=room.operations - len(draft.ask_approval.operations) + 1,
            size=room.size - _PARTY_BYTES * limits.max_authors,
        )
        return list(
            room.pack((str(n), Cost.of(operation, limits), operation) for n, operation in items)
        )

    async def _refuse_private(
        self, waiting: Sequence[Operation], timeout_seconds: float | None
    ) -> None:
        """Raises PROPERTY_IS_PRIVATE, also for an erased path, which a direct write could free."""
        session, reads = self._session, self._writer.reads
        contents = Contents(session, self._writer, reads, Opener(session))
        paths = PlainValues([_asking_for(waiting)]).paths
        for twin_id in dict.fromkeys(twin_id for twin_id, _ in paths):
            for private in await contents.private_paths(twin_id, timeout_seconds=timeout_seconds):
                if any(twin == twin_id and overlap(path, private) for twin, path in paths):
                    detail = f"an approval holds no value for {private} of {twin_id}"
                    raise LedgerError(Code.PROPERTY_IS_PRIVATE, f"{detail}; nothing was sent")

    async def _check(
        self, changes: Sequence[Operation], *, is_whole: bool
    ) -> pb.PreviewApprovalResponse:
        """Returns a node's preview of operations, or raises why they could not succeed."""
        answer = await self._preview(changes, self._terms)
        simulation = ApprovalPreview.from_message(answer).simulation
        if simulation is not None and not (receipt := simulation.receipt).committed:
            lacks_others = answer.simulated_alone and receipt.code in SIGNATURES_MISSING
            if not (lacks_others and answer.parties) and is_whole:
                error = rejected(receipt)
                if answer.parties and not answer.simulated_alone:
                    error.detail += f"; that is with {', '.join(answer.parties)} approving"
                error.detail = printable(f"{error.detail}. No approval was asked for")
                raise error
            answer.ClearField("simulation")
        if not answer.parties:
            name = self._sender.signer().identity
            raise LedgerError(Code.APPROVAL_NOT_NEEDED, f"{name} may do this alone")
        return answer

    async def _preview(
        self, changes: Sequence[Operation], terms: AskingTerms
    ) -> pb.PreviewApprovalResponse:
        raw = [change.SerializeToString() for change in changes]
        question = request(pb.PreviewApprovalRequest, operations=raw, parties=terms.approvers)

        async def attempt(node: RemoteNode, seconds: float) -> pb.PreviewApprovalResponse:
            deadline = Deadline(seconds)
            node = await self._sender.disclosure.simulator(node, [_asking_for(changes)], seconds)
            answer: pb.PreviewApprovalResponse
            answer = await node.consortium.PreviewApproval(question, timeout=deadline.remaining)
            if terms.approvers:  # no node may change whom the asker has named
                answer.parties[:], answer.required = terms.approvers, len(terms.approvers)
            return answer

        return await self._session.read(attempt, terms.timeout_seconds)


def _number(receipt: TransactionReceipt) -> int:
    with suppress(IndexError, ValueError):
        return int(receipt.events[-1].subject)
    detail = f"the receipt of transaction {receipt.transaction_id.hex()} names no approval"
    raise LedgerError(Code.ANSWER_UNPROVEN, detail)


def _asking_for(changes: Sequence[Operation]) -> Operation:
    """Wraps operations for the checks of disclosure, so that no erasure among them frees a path."""
    return Operation(ask_approval=AskApproval(operations=changes))


def _split(changes: Sequence[Operation]) -> tuple[list[Operation], list[Operation]]:
    """Returns the recounts, which go before an approval, and the operations that wait in it."""
    return (
        [change for change in changes if change.HasField("recount_samples")],
        [change for change in changes if not change.HasField("recount_samples")],
    )


def _warnings(
    waiting: Sequence[Operation], answer: pb.PreviewApprovalResponse
) -> Iterator[Finding]:
    is_hand_over = all(
        operation.HasField("hand_over") for operation in waiting
    )  # `custody` checks those
    if not (answer.HasField("simulation") or is_hand_over):
        text = "Whether the change would succeed is checked in full only when it is approved."
        yield Finding("NOT_CHECKED", text, Weight.NOTE)
    for party in answer.unreadable_for:
        who = "Only its admins may be" if party.count(":") == 1 else "It may not be"
        text = (
            f"{party} is asked. {who} able to read this approval: that needs the right to read"
            " everything that it changes."
        )
        yield Finding("APPROVAL_UNREADABLE", text, party=party)
    for operation in waiting:
        if version := expected_versions([operation])[0]:
            twin_id = changed_twin(operation)
            text = f"It can be executed only while {twin_id} is at version {version};"
            yield Finding(
                "APPROVAL_PERISHES", f"{text} any update or sample ends that.", twin=twin_id
            )
        if deadline_us := operation.send_command.deadline_us:
            text = f"It can be executed only before the deadline, {moment(deadline_us)}."
            yield Finding("APPROVAL_PERISHES", text, twin=operation.send_command.twin_id)
