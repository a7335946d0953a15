"""The operation that disqualifies a witness key for signing two histories.

A node that finds evidence only stores it. A key leaves the witness set through a transaction that
carries the evidence, which every node checks in execution; from the next block on the key no longer
counts. The member stays, the quorum does not change, and the member's admin may register another
key (`nodes.update_node`).

Changing the key before the evidence is submitted is no escape: a head that the old key signed
convicts the new one, unless both signed the same history.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from twinledger.core.consortium.convictions import CONVICTIONS, Conviction
from twinledger.core.consortium.members import Consortium, Member, load_consortium
from twinledger.core.consortium.nodes import Node, witness_name
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import OperationKind
from twinledger.core.consortium.storing import check_quorum, store
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.checkpoint import origin_of
from twinledger.core.ledger.heads.evidence import MAX_BYTES as EVIDENCE_BYTES_MAX
from twinledger.core.ledger.heads.evidence import Evidence, check_evidence, decode_evidence
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft
from twinledger.v1 import governance_pb2


@frozen
class SubmitEvidence:
    """Convicts a witness key; the evidence is parsed in execution."""

    evidence: bytes


def _read_submit_evidence(
    message: governance_pb2.SubmitEvidence, _limits: Limits
) -> SubmitEvidence:
    if not 1 <= len(message.evidence) <= EVIDENCE_BYTES_MAX:
        raise LedgerError(Code.EVIDENCE_INVALID, f"it has 1 to {EVIDENCE_BYTES_MAX} bytes")
    return SubmitEvidence(message.evidence)


def submit_evidence(state: StateDraft, operation: SubmitEvidence, context: Context) -> Event:
    """Removes a witness key that signed two histories from the witness set.

    A head signed by its predecessor counts as one of its own.

    Raises:
        LedgerError: ACCESS_DENIED, EVIDENCE_INVALID, WITNESS_UNKNOWN, WITNESS_DISQUALIFIED;
            QUORUM_IMPOSSIBLE when too few keys would be left to certify anything.
    """
    context.require_operator()
    consortium = load_consortium(state)
    evidence = _decode(operation.evidence)
    member, node = _witness_of(consortium, evidence)
    if node.disqualified:
        raise LedgerError(Code.WITNESS_DISQUALIFIED, evidence.witness)
    origin = origin_of(context.chain_id, consortium.epoch)
    check_evidence(operation.evidence, node.witness_key, origin)
    if evidence.previous_key not in (None, node.answers_for):
        detail = "one of its heads is by a key that the accused one does not answer for"
        raise LedgerError(Code.EVIDENCE_INVALID, detail)
    nodes = tuple(replace(n, disqualified=True) if n == node else n for n in member.nodes)
    changed = consortium.with_member(replace(member, nodes=nodes))
    check_quorum(changed)
    store(state, consortium, changed)
    conviction = Conviction(operation.evidence, context.height, context.authors[0].identity)
    state.put(CONVICTIONS + node.witness_key.hex().encode(), conviction.encode())
    return Event(EventKind.WITNESS_DISQUALIFIED, evidence.witness, 0)


def _decode(raw: bytes) -> Evidence:
    try:
        return decode_evidence(raw)
    except LedgerError as error:
        raise LedgerError(Code.EVIDENCE_INVALID, error.detail) from None


def _witness_of(consortium: Consortium, evidence: Evidence) -> tuple[Member, Node]:
    """Returns the member and node of the accused key, after checking the name in the evidence."""
    for member in consortium.members:
        for node in member.nodes:
            if node.cosigns and node.witness_key == evidence.public_key:
                # A signature does not commit to the name, so anybody could have put another there.
                if evidence.witness != witness_name(member.name, node.node_id):
                    raise LedgerError(Code.EVIDENCE_INVALID, "it names another witness")
                return member, node
    raise LedgerError(Code.WITNESS_UNKNOWN, evidence.public_key.hex())


KINDS: Final = (
    OperationKind(
        message=governance_pb2.SubmitEvidence,
        read=_read_submit_evidence,
        apply=submit_evidence,
        work=3_500,
        may_end_keys=False,
    ),
)
