"""Disqualifying a witness key that is convicted of signing two histories.

A node that finds evidence only keeps it. What takes a key out of the witness set is a transaction
that carries the evidence and that every node checks in execution: from the next block on the key
counts no more. It is the key that goes, not the member: its seat stays, the quorum with it, and by
its own admin it may register another key (`nodes.update_node`).

Who changes its key before anybody submits the evidence has not escaped: what the old key signed
convicts the new one, unless both signed one history.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from twinledger.consortium.convictions import PREFIX, Conviction
from twinledger.consortium.members import Consortium, Member, load_consortium
from twinledger.consortium.nodes import Node, witness_name
from twinledger.consortium.operations.kind import (
    Context,
    OperationKind,
)
from twinledger.consortium.storing import check_quorum, store
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.heads.checkpoint import origin_of
from twinledger.ledger.heads.evidence import MAX_BYTES as EVIDENCE_BYTES_MAX
from twinledger.ledger.heads.evidence import Evidence, check_evidence, decode_evidence
from twinledger.ledger.limits import Limits
from twinledger.ledger.receipt import Event, EventKind
from twinledger.ledger.state import StateDraft
from twinledger.v1 import governance_pb2


@dataclass(frozen=True, slots=True)
class SubmitEvidence:
    """Convicts a witness key; the evidence is read in execution."""

    evidence: bytes


def _read_submit_evidence(
    message: governance_pb2.SubmitEvidence, _limits: Limits
) -> SubmitEvidence:
    """Raises EVIDENCE_INVALID."""
    if not 1 <= len(message.evidence) <= EVIDENCE_BYTES_MAX:
        raise LedgerError(Code.EVIDENCE_INVALID, f"it has 1 to {EVIDENCE_BYTES_MAX} bytes")
    return SubmitEvidence(message.evidence)


def submit_evidence(state: StateDraft, operation: SubmitEvidence, context: Context) -> Event:
    """Takes a witness key that signed two histories out of the witness set.

    A head of the key that it took over from counts as one of its own.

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
    state.put(PREFIX + node.witness_key.hex().encode(), conviction.encode())
    return Event(EventKind.WITNESS_DISQUALIFIED, evidence.witness, 0)


def _decode(raw: bytes) -> Evidence:
    try:
        return decode_evidence(raw)
    except LedgerError as error:
        raise LedgerError(Code.EVIDENCE_INVALID, error.detail) from None


def _witness_of(consortium: Consortium, evidence: Evidence) -> tuple[Member, Node]:
    """The seat of the key that is accused, under the name that it has there."""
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
