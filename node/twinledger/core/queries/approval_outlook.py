"""Finds whom an open approval waits for, and which rules it would end, for nodes and mirrors."""

from collections.abc import Sequence

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.state import StateView
from twinledger.core.queries.twin_rules import bindings, moves_of
from twinledger.core.twins.approval_ground import signer_of
from twinledger.core.twins.approvals import ApprovalRecord, ApprovalStatus, Seat
from twinledger.core.twins.records import TwinRecord
from twinledger.v1.operation_pb2 import Operation


def approver(state: StateView, seat: Seat, time_us: int) -> IdentityRecord | None:
    """Returns the identity whose approval counts for a seat, if there is one."""
    if seat.answer is None or seat.declined:
        return None
    return signer_of(state, seat.answer, time_us)


def waits_for(
    state: StateView, approval: ApprovalRecord, reader: IdentityRecord, time_us: int
) -> bool:
    """Returns whether an approval is open, and an identity's answer could advance it."""
    position = approval.seat_of(reader)
    if position is None or approval.status_at(time_us) is not ApprovalStatus.OPEN:
        return False
    approvers = [approver(state, seat, time_us) for seat in approval.seats]
    is_deferred = sum(record is not None for record in approvers) >= approval.required
    own = approvers[position]  # the reader may have a right that its party's approver lacked
    return own is None or (is_deferred and own.identity != reader.identity)


def changed_bindings(
    state: StateView, twin: TwinRecord, operations: Sequence[Operation]
) -> tuple[list[str], list[str]]:
    """Returns the rules that `operations` would end for a twin, and those that they would begin."""
    moves = moves_of(twin.twin_id, operations)
    freed = {
        operation.end_rule.rule
        for operation in operations
        if operation.end_rule.twin_id == twin.twin_id
    }
    if not moves and not freed:
        return [], []
    old = bindings(state, twin).versions
    after = bindings(state, twin, moves)
    new = [version for version in after.versions if version.partition("@")[0] not in freed]
    new += [
        accepted_name
        for accepted_name in after.accepted
        if accepted_name.partition("@")[0] in freed
    ]
    return [rule for rule in old if rule not in new], [rule for rule in new if rule not in old]
