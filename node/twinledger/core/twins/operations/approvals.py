"""The operations on approvals: ask, approve and decline. None of them updates a twin.

An approval is executed after the operations of an approver's transaction (``execution.approvals``).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import (
    HASH_SIZE,
    OperationKind,
    read_reason,
)
from twinledger.core.ledger.canonical import INT_MAX, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import TwinId, member_of
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateDraft
from twinledger.core.twins import approval_ground, approvals
from twinledger.core.twins.access_rules import Subject
from twinledger.core.twins.approvals import Answer, ApprovalRecord, ApprovalStatus, OpenEntry
from twinledger.core.twins.operations.exposure import is_public, meets_content, plain_values
from twinledger.core.twins.operations.kind import TwinOperationKind
from twinledger.core.twins.operations.parsed import Kind, ParsedOperation, work_of_operations
from twinledger.core.twins.records import Origin
from twinledger.core.twins.tree import leaf_salt
from twinledger.v1 import operation_pb2
from twinledger.v1.custody_pb2 import HandOver

BYTE_WORK: Final = 2
"""The cost of parsing or executing a byte of an approval's operations, beyond their own work."""
_RECORD_BYTES_PER_WORK: Final = 8
_NOT_APPROVABLE: Final = {
    **dict.fromkeys(("ask_approval", "approve", "decline"), "it is about an approval itself"),
    "put_content": "it would hold a private value or a file",
    "recount_samples": "a recount goes before the approval of its correction",
    "trigger_rule": "a trigger needs nobody's consent",
    "commit_segment": "it would hold private samples",
    **dict.fromkeys(("seal_day", "answer_seal"), "a seal is the word of one member"),
}

_Parser = Callable[[operation_pb2.Operation, Limits], ParsedOperation]


@frozen
class AskApproval:
    """Puts operations up for approval. `raw` has them serialized, `twins` those they update."""

    reason: str
    lifetime_us: int
    parties: tuple[Subject, ...]
    required: int
    operations: tuple[ParsedOperation, ...]
    raw: tuple[bytes, ...]
    twins: tuple[TwinId, ...]

    @property
    def size(self) -> int:
        """The bytes of its operations."""
        return sum(map(len, self.raw))


def _read_ask(parse: _Parser, message: operation_pb2.AskApproval, limits: Limits) -> AskApproval:
    reason = read_reason(message.reason, is_required=True)
    if not 0 < message.lifetime_us <= approvals.LIFETIME_US_MAX:
        raise LedgerError(Code.BAD_APPROVAL, "it can be open for at most 30 days")
    parties = _read_parties(message, limits)
    if not 1 <= len(message.operations) <= limits.max_operations:
        raise LedgerError(Code.BAD_APPROVAL, f"it has 1 to {limits.max_operations:,} operations")
    for operation in message.operations:
        if fault := _NOT_APPROVABLE.get(operation.WhichOneof("kind") or ""):
            raise LedgerError(Code.NOT_APPROVABLE, fault)
    raw = tuple([operation.SerializeToString() for operation in message.operations])
    if (size := sum(map(len, raw))) > approvals.OPERATIONS_BYTES_MAX:
        detail = (
            f"its operations have {size:,} bytes; the limit is {approvals.OPERATIONS_BYTES_MAX:,}"
        )
        raise LedgerError(Code.APPROVAL_TOO_LARGE, detail)
    operations = tuple([parse(operation, limits) for operation in message.operations])
    twins = tuple(
        sorted(
            {twin for parsed_operation in operations if (twin := _updated_twin(parsed_operation))}
        )
    )
    work = work_of_operations(operations, 1 + len(parties))
    work += BYTE_WORK * size + approval_ground.TWIN_WORK * len(twins)
    if work > limits.max_block_work // 4:  # half of a budget: rules and records need the rest
        detail = f"executing it is work of {work:,}; the limit is {limits.max_block_work // 4:,}"
        raise LedgerError(Code.APPROVAL_TOO_LARGE, detail)
    return AskApproval(
        reason, message.lifetime_us, parties, message.required, operations, raw, twins
    )


def _read_parties(message: operation_pb2.AskApproval, limits: Limits) -> tuple[Subject, ...]:
    if len(message.parties) >= limits.max_authors:
        raise LedgerError(Code.BAD_APPROVAL, f"it can ask at most {limits.max_authors - 1} parties")
    parties = tuple([Subject.parse(text) for text in message.parties])
    if len(set(parties)) < len(parties) or not all(
        party.member or party.identity for party in parties
    ):
        raise LedgerError(Code.BAD_APPROVAL, "a party is a member or an identity, and named once")
    if not 1 <= message.required <= len(parties):
        detail = f"it requires {message.required} approvals of {len(parties)} parties"
        raise LedgerError(Code.BAD_APPROVAL, detail)
    return parties


def _updated_twin(operation: ParsedOperation) -> TwinId | None:
    """A part that goes with its container is left out, so that a full pallet fits an approval."""
    is_part = isinstance(operation.value, HandOver) and operation.value.container
    if is_part or not isinstance(operation.kind, TwinOperationKind):
        return None
    return TwinId(getattr(operation.value, "source_id", None) or operation.value.twin_id)


def ask(state: StateDraft, operation: AskApproval, context: Context) -> Event:
    """Opens an approval. It needs no right to what the operations change.

    Raises:
        LedgerError: ACCESS_DENIED, MEMBER_NOT_FOUND, PROPERTY_IS_PRIVATE or TOO_MANY_APPROVALS.
    """
    asker = context.authors[0]
    if asker.role is Role.AUDITOR:
        raise LedgerError(Code.ACCESS_DENIED, f"{asker.identity} is an auditor, who never writes")
    for party in operation.parties:
        member = party.member or member_of(party.identity or asker.identity)
        if context.agreed.member(member) is None:
            raise LedgerError(Code.MEMBER_NOT_FOUND, member)
    for value in plain_values(operation.operations):
        if meets_content(state, value) and not is_public(state, value):
            part = f"{value.change.rule_path} of {value.twin_id}"
            detail = f"an approval holds no value for {part}, which is or was private"
            raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)
    salt = approval_salt(context.salt, context.operation_index)
    approval = ApprovalRecord(
        number=approvals.approval_count(state.get(approvals.COUNT_KEY)) + 1,
        asked=_answer(context, approves=True),
        reason=operation.reason,
        lifetime_us=operation.lifetime_us,
        operations=operation.raw,
        twins=operation.twins,
        seats=tuple([approvals.Seat(party.text) for party in operation.parties]),
        required=operation.required,
        ground=approval_ground.twin_terms_hash(state, operation.twins, salt),
        salt=salt,
    )
    _add_to_open_list(state, approval, operation.size)
    state.put(approvals.approval_key(approval.number), approval.encode())
    state.put(approvals.COUNT_KEY, encode(approval.number))
    return Event(EventKind.APPROVAL_ASKED, str(approval.number), 0)


def approval_salt(transaction_salt: bytes, operation_index: int) -> bytes:
    """Returns the salt of the approval that an operation of a transaction asks for."""
    return leaf_salt(transaction_salt, operation_index, b"approval")


def _add_to_open_list(state: StateDraft, approval: ApprovalRecord, size: int) -> None:
    entries = approvals.load_open_list(state, approval.member, approval.asked.origin.block_time_us)
    entries.append(OpenEntry(approval.number, approval.expires_at_us, size))
    if (
        len(entries) > approvals.OPEN_MAX
        or sum(entry.size for entry in entries) > approvals.OPEN_BYTES_MAX
    ):
        limit = f"{approvals.OPEN_MAX}, with {approvals.OPEN_BYTES_MAX:,} bytes of operations"
        detail = f"{approval.member} has {len(entries) - 1} open; the limit is {limit}"
        raise LedgerError(Code.TOO_MANY_APPROVALS, detail)
    approvals.store_open_list(state, approval.member, entries)


def _ask_work(operation: AskApproval, _authors: int) -> int:
    own = work_of_operations(operation.operations, 1)  # it covers looking for private paths
    return own + BYTE_WORK * operation.size + approval_ground.TWIN_WORK * len(operation.twins)


@frozen
class Reply:
    """Approves or declines the approval with a number and a hash."""

    approval: int
    hash: bytes
    reason: str = ""


def _read_reply(message: operation_pb2.Approve | operation_pb2.Decline, _limits: Limits) -> Reply:
    if len(message.hash) != HASH_SIZE or message.approval > INT_MAX:
        raise LedgerError(Code.BAD_APPROVAL, "an answer names a number, and a hash of 32 bytes")
    reason = message.reason if isinstance(message, operation_pb2.Decline) else message.reservation
    return Reply(message.approval, message.hash, read_reason(reason, is_required=False))


def approve(state: StateDraft, operation: Reply, context: Context) -> Event:
    """Approves for the first author's seat. Approving again tries the execution again.

    Raises:
        LedgerError: APPROVAL_NOT_FOUND, APPROVAL_DIFFERS, APPROVAL_CLOSED, APPROVAL_EXPIRED or
            NOT_AN_APPROVER.
    """
    approval = _load_open(state, operation, context)
    position = approval.seat_of(context.authors[0])
    if position is None:
        raise _no_seat(approval, context)
    answer = _answer(context, approves=True, reason=operation.reason)
    answered = approval.answered(position, answer)
    state.put(approvals.approval_key(approval.number), answered.encode())
    return Event(EventKind.APPROVED, str(approval.number), 0)


def decline(state: StateDraft, operation: Reply, context: Context) -> Event:
    """Declines for the first author's seat, or withdraws the approval.

    It ends as soon as fewer seats are left than it requires.

    Raises:
        LedgerError: as `approve`.
    """
    approval = _load_open(state, operation, context)
    author = context.authors[0]
    answer = _answer(context, approves=False, reason=operation.reason)
    position = approval.seat_of(author)
    subject = str(approval.number)
    if position is None:
        is_own_admin = author.role is Role.ADMIN and author.member == approval.member
        if not is_own_admin and author.identity != approval.asked.identity:
            raise _no_seat(approval, context)
        approvals.close(state, approval, ApprovalStatus.WITHDRAWN, answer, context.time_us)
        return Event(EventKind.APPROVAL_WITHDRAWN, subject, 0)
    approval = approval.answered(position, answer)
    if sum(not seat.declined for seat in approval.seats) < approval.required:
        approvals.close(state, approval, ApprovalStatus.DECLINED, answer, context.time_us)
        return Event(EventKind.APPROVAL_DECLINED, subject, 0)
    state.put(approvals.approval_key(approval.number), approval.encode())
    return Event(EventKind.DECLINED, subject, 0)


def load_charged(state: StateDraft, number: int, context: Context) -> ApprovalRecord:
    """Returns an approval, and counts its size as work; or raises APPROVAL_NOT_FOUND."""
    raw = state.get(approvals.approval_key(number))
    if raw is None:
        raise LedgerError(Code.APPROVAL_NOT_FOUND, f"approval {number}")
    context.budget.charge(len(raw) // _RECORD_BYTES_PER_WORK)
    return ApprovalRecord.decode(number, raw)


def _load_open(state: StateDraft, operation: Reply, context: Context) -> ApprovalRecord:
    approval = load_charged(state, operation.approval, context)
    status = approval.status_at(context.time_us)
    label = f"approval {approval.number}"
    if operation.hash != approval.hash:  # first: only its readers know the hash
        raise LedgerError(Code.APPROVAL_DIFFERS, label)
    if status is ApprovalStatus.EXPIRED:
        raise LedgerError(Code.APPROVAL_EXPIRED, label)
    if status is not ApprovalStatus.OPEN:
        raise LedgerError(Code.APPROVAL_CLOSED, f"{label} was {status}")
    return approval


def _no_seat(approval: ApprovalRecord, context: Context) -> LedgerError:
    identity = context.authors[0].identity
    label = f"approval {approval.number}"
    if identity == approval.asked.identity:
        return LedgerError(Code.NOT_AN_APPROVER, f"{identity} asked for {label} itself")
    waiting = ", ".join(seat.party for seat in approval.seats if not seat.declined)
    return LedgerError(Code.NOT_AN_APPROVER, f"{label} is for {waiting}, not for {identity}")


def _answer(context: Context, *, approves: bool, reason: str = "") -> Answer:
    author = context.authors[0]
    origin = Origin(
        context.transaction_id,
        (author.identity,),
        None,
        context.time_us,
        context.height,
        context.transaction_index,
    )
    return Answer(approves, author.public_key, reason, origin)


def kinds(parse: _Parser, protocol_of: Callable[[operation_pb2.Operation], int]) -> Sequence[Kind]:
    """Returns the kinds, given the registry's functions for the operations inside an approval."""
    return (
        OperationKind(
            message=operation_pb2.AskApproval,
            read=partial(_read_ask, parse),
            apply=ask,
            work=1_000,
            extra_work=_ask_work,
            may_end_keys=False,
            key_proofs=lambda asked: [
                proof
                for operation in asked.operations
                if operation.kind.key_proofs is not None
                for proof in operation.kind.key_proofs(operation.value)
            ],
            protocol=lambda message: max(
                [Feature.APPROVALS.since, *map(protocol_of, message.operations)]
            ),
        ),
        OperationKind(
            message=operation_pb2.Approve,
            read=_read_reply,
            apply=approve,
            work=1_500,
            may_end_keys=False,
            protocol=lambda message: (
                (Feature.RESERVATIONS if message.reservation else Feature.APPROVALS).since
            ),
        ),
        OperationKind(
            message=operation_pb2.Decline,
            read=_read_reply,
            apply=decline,
            work=1_000,
            may_end_keys=False,
            protocol=Feature.APPROVALS.always,
        ),
    )
