"""The twins that operations hand over or sell, and whether those who have them have signed."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from twinledger.core.consortium.identities import find_identity
from twinledger.core.ledger.names import RelationshipName, TwinId
from twinledger.core.ledger.state import StateView
from twinledger.core.twins.access import KEEPERS
from twinledger.core.twins.approvals import ApprovalRecord
from twinledger.core.twins.custody import find_custody
from twinledger.core.twins.records import TwinRecord
from twinledger.v1.operation_pb2 import Operation

CONTAINS: Final = RelationshipName("contains")
"""The relationship from a twin to the parts that go with it, unless another is named."""


class Move(NamedTuple):
    """A twin that changes hands. Only a part has a `container` and a `relationship`."""

    twin_id: TwinId
    receiver: str
    is_sale: bool
    container: str = ""
    relationship: RelationshipName = RelationshipName("")
    keeps_custody: bool = False


def moves_in(operations: Iterable[Operation]) -> list[Move]:
    """Returns the first hand-over or sale of each twin to each receiver."""
    moves: dict[tuple[str, str], Move] = {}
    for operation in operations:
        over, sale = operation.hand_over, operation.transfer_twin
        twin_id = over.twin_id or sale.twin_id
        receiver = over.receiver or sale.new_owner
        if twin_id:
            move = Move(
                TwinId(twin_id),
                receiver,
                not over.twin_id,
                over.container,
                RelationshipName(over.relationship),
                sale.keeps_custody,
            )
            moves.setdefault((twin_id, receiver), move)
    return [*moves.values()]


def is_offered(state: StateView, approval: ApprovalRecord, twin: TwinRecord, move: Move) -> bool:
    """Returns whether a keeper of a member that can part with a twin has asked or approved.

    Being asked is not enough to learn of a twin: anybody can ask a colleague about any twin.
    """
    record = None if move.is_sale else find_custody(state, twin.twin_id)
    givers = {twin.owner if record is None else record.custodian}
    if record is not None and record.report:
        givers.add(twin.owner)
    given = [seat.answer for seat in approval.seats if seat.answer and seat.answer.approves]
    signers = (find_identity(state, answer.identity) for answer in (approval.asked, *given))
    return any(signer and signer.member in givers and signer.role in KEEPERS for signer in signers)
