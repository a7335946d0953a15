"""Who may see the condition of a twin that changes hands, in a node and in a mirror alike."""

from dataclasses import dataclass

from twinledger.core.ledger.names import MemberName, TwinId
from twinledger.core.ledger.state import StateView
from twinledger.core.queries.handing_over import Move, is_offered
from twinledger.core.twins import custody
from twinledger.core.twins.access import KEEPERS
from twinledger.core.twins.approvals import ApprovalRecord
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.visibility import Visibility


@dataclass(frozen=True, slots=True)
class _WithCustodian:
    """A state in which a member has a twin."""

    state: StateView
    twin_id: TwinId
    member: MemberName

    def get(self, key: bytes) -> bytes | None:
        if key == custody.custody_key(self.twin_id):
            return custody.CustodyRecord(self.member, 0, "", 0).encode(b"")
        return self.state.get(key)


def condition_rights(
    visibility: Visibility[StateView], approval: ApprovalRecord, twin: TwinRecord, move: Move
) -> Visibility[StateView] | None:
    """Returns the rights by which the caller sees a twin's condition; None if it sees none."""
    state = visibility.state
    reader = visibility.reader
    time_us = visibility.time_us
    is_receiver = reader.member == move.receiver and reader.role in KEEPERS
    # An approval without a number is a draft, which nobody has signed.
    if not (is_receiver and approval.number and is_offered(state, approval, twin, move)):
        return visibility if visibility.reads_all_of(twin.twin_id) else None
    if move.is_sale:
        return visibility
    return Visibility(_WithCustodian(state, twin.twin_id, reader.member), reader, time_us)
