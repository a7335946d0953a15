"""The operations of the consortium, by kind. A new kind is one line here and its function.

Each takes the draft of the state, the operation, and who acts; it changes the draft and returns its
event, or raises the reason and is undone.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from twinledger.consortium import identities
from twinledger.consortium.operations import evidence as disqualifying
from twinledger.consortium.operations import governance
from twinledger.consortium.operations import nodes as node_changes
from twinledger.consortium.operations.kind import Acting
from twinledger.ledger import governance_operations, operations
from twinledger.ledger.receipt import Event
from twinledger.ledger.state import StateDraft

ConsortiumOperation: TypeAlias = Callable[[StateDraft, Any, Acting], Event]


CONSORTIUM_OPERATIONS: Final[dict[type, ConsortiumOperation]] = {
    operations.AdmitIdentity: identities.admit,
    operations.RevokeIdentity: identities.revoke,
    operations.RotateKey: identities.rotate,
    governance_operations.Propose: governance.propose,
    governance_operations.Vote: governance.vote,
    governance_operations.Withdraw: governance.withdraw,
    governance_operations.UpdateNode: node_changes.update_node,
    governance_operations.ReplaceNode: node_changes.replace_node,
    governance_operations.BringNode: node_changes.bring_node,
    governance_operations.SubmitEvidence: disqualifying.submit_evidence,
}
