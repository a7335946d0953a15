"""Asks for an approval, after checking that it is needed and that its operations could succeed."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from twinledger.client import operations
from twinledger.client.connection.attempts import Deadline
from twinledger.client.connection.failures import rejected
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.connection.warning import warn
from twinledger.client.content.contents import Contents
from twinledger.client.content.private_paths import overlap
from twinledger.client.operations import Operation
from twinledger.client.reading.single_node import read_consortium
from twinledger.client.records.approvals import SIGNATURES_MISSING, ApprovalPreview, AskedApproval
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.sending.asking import AskingTerms, asking
from twinledger.client.sending.disclosure import PlainValues
from twinledger.client.sending.guards import check_operations
from twinledger.client.sending.packing import Cost, Room
from twinledger.client.sending.sender import Sender
from twinledger.client.wire import request
from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.ledger.limits import SECOND_US
from twinledger.ledger.untrusted import printable
from twinledger.proofs.wording.phrases import moment
from twinledger.twins.approvals import LIFETIME_US_MAX
from twinledger.twins.operations.registry import read_operation
from twinledger.v1 import consortium_service_pb2 as pb
from twinledger.v1.operation_pb2 import AskApproval

_PARTY_BYTES: Final = 144
_ONLY_ADMINS: Final = (
    "Only an admin of {} can approve this sale, and a mirror's inbox usually signs for none. A"
    " delegate can approve it only if you ask after that delegate was admitted."
)


class _Checked(NamedTuple):
    """Operations in the form that the ledger needs, with a node's preview of them."""

    operations: Sequence[Operation]
    answer: pb.PreviewApprovalResponse
    preview: ApprovalPreview


async def require_protocol_2(
    session: Session, timeout_seconds: float | None, things: str = "approvals"
) -> None:
    """Raises PROTOCOL_TOO_OLD unless the next block can hold some `things`, by a node's word."""
    state = await session.read(read_consortium, timeout_seconds)
    if state.protocol_in_force == 1:
        raise LedgerError(Code.PROTOCOL_TOO_OLD, f"{things} need version 2")


def buyers_by_admin(changes: Sequence[Operation], parties: Collection[str]) -> list[str]:
    """Returns the buyers for whom a delegate could agree to rules, but only admins are asked."""
    buyers = {each.transfer_twin.new_owner for each in changes if each.transfer_twin.rules}
    return [
        each
        for each in sorted(buyers)
        if f"member:{each}:admin" in parties and f"member:{each}:delegate" not in parties
    ]


class Asker:
    """Asks for the approvals of one client."""

    def __init__(self, session: Session, sender: Sender, contents: Contents) -> None:
        self._session = session
        self._sender = sender
        self._contents = contents

    async def ask(self, changes: Sequence[Operation], terms: AskingTerms) -> AskedApproval:
        """See `Approvals.ask`."""
        with asking(None):
            return await self._ask(changes, terms)

    async def _ask(self, changes: Sequence[Operation], terms: AskingTerms) -> AskedApproval:
        sender, seconds = self._sender, terms.timeout_seconds
        recounts, waiting = _split(changes)
        lifetime_us = round(min(terms.expires_seconds * SECOND_US, LIFETIME_US_MAX + 1))
        build = partial(operations.ask_approval, reason=terms.reason, lifetime_us=lifetime_us)
        check_operations(waiting, self._session.time.now_us)
        draft = build(waiting, terms.approvers or [f"identity:{sender.signer().identity}"])
        read_operation(draft, self._session.limits)
        await require_protocol_2(self._session, seconds)
        await self._refuse_private(waiting, seconds)
        await sender.check_history([waiting], seconds, dry_run=terms.dry_run)
        *earlier, last = self._transactions(recounts, draft)
        recounts = last[:-1]
        # The recounts of a dense hour do not fit one preview, so the check must wait for them.
        checked = await self._check([*recounts, *waiting], terms, is_whole=not earlier)
        if earlier and not terms.dry_run:
            for each in earlier:
                await sender.commit_all(each, seconds)
            checked = await self._check([*recounts, *waiting], terms, is_whole=True)
        waiting, answer = _split(checked.operations)[1], checked.answer
        await sender.warn_before(waiting, (), seconds)
        warn(map(printable, _warnings(waiting, checked)))
        buyers = [] if terms.approvers else buyers_by_admin(waiting, answer.parties)
        warn(printable(_ONLY_ADMINS.format(each)) for each in buyers)
        transaction = [*recounts, build(waiting, answer.parties, required=answer.required)]
        number, receipt, time_us = None, None, self._session.time.now_us
        if not terms.dry_run:
            receipt = await sender.commit_all(transaction, seconds)
            number, time_us = _number(receipt), receipt.block_time_us
        else:
            with suppress_codes(Code.ACCESS_DENIED):  # asking needs no right to read, but this does
                await sender.simulate_once(transaction[-1:], seconds)
        return AskedApproval(
            number,
            tuple(waiting),
            tuple(answer.parties),
            answer.required,
            time_us + lifetime_us,
            checked.preview,
            receipt,
        )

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
        return list(room.pack((str(n), Cost.of(each, limits), each) for n, each in items))

    async def _refuse_private(self, waiting: Sequence[Operation], seconds: float | None) -> None:
        """Raises PROPERTY_IS_PRIVATE, also for an erased path, which a direct write could free."""
        paths = PlainValues([_asking_for(waiting)]).paths
        for twin_id in dict.fromkeys(twin_id for twin_id, _ in paths):
            for private in await self._contents.private_paths(twin_id, timeout_seconds=seconds):
                if any(twin == twin_id and overlap(path, private) for twin, path in paths):
                    detail = f"an approval holds no value for {private} of {twin_id}"
                    raise LedgerError(Code.PROPERTY_IS_PRIVATE, f"{detail}; nothing was sent")

    async def _check(
        self, changes: Sequence[Operation], terms: AskingTerms, *, is_whole: bool
    ) -> _Checked:
        """Returns the operations in a form that could succeed, or raises why none does."""

        async def attempt(sent: Sequence[Operation]) -> _Checked:
            answer = await self._preview(sent, terms)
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
            return _Checked(sent, answer, ApprovalPreview.from_message(answer))

        return await self._sender.write(changes, attempt, terms.timeout_seconds, dry_run=True)

    async def _preview(
        self, changes: Sequence[Operation], terms: AskingTerms
    ) -> pb.PreviewApprovalResponse:
        raw = [each.SerializeToString() for each in changes]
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
        [each for each in changes if each.HasField("recount_samples")],
        [each for each in changes if not each.HasField("recount_samples")],
    )


def _warnings(waiting: Sequence[Operation], checked: _Checked) -> Iterator[str]:
    if checked.preview.simulation is None:
        yield "Whether the change would succeed is checked in full only when it is approved."
    for party in checked.answer.unreadable_for:
        who = "Only its admins may be" if party.count(":") == 1 else "It may not be"
        yield (
            f"{party} is asked. {who} able to read this approval: that needs the right to read"
            " everything that it changes."
        )
    for operation in waiting:
        fields = {
            field.name: content
            for field, content in getattr(
                operation, operation.WhichOneof("kind") or ""
            ).ListFields()
        }
        if "expected_version" in fields:
            twin_id = fields.get("twin_id") or fields.get("source_id")
            yield (
                f"It can be executed only while {twin_id} is at version"
                f" {fields['expected_version']}; any update or sample ends that."
            )
        if "deadline_us" in fields:
            yield f"It can be executed only before the deadline, {moment(fields['deadline_us'])}."
