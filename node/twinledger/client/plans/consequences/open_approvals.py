"""Warns when a change makes open approvals outdated; see ``twins.approval_ground``."""

from collections.abc import Sequence
from functools import partial
from typing import Final, NamedTuple

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.cache import UNCHECKED, escape_untrusted
from twinledger.client.plans.consequences.needed_parties import open_approvals
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.proofs.wording.phrases import listing
from twinledger.core.twins.approvals import ApprovalRecord
from twinledger.v1 import consortium_service_pb2 as pb

_TWINS_MAX: Final = 50
_NAMED_MAX: Final = 10
_TOO_MANY: Final = (
    "This makes the open approvals of its twins outdated. There are too many to name."
)


class OpenApprovals(NamedTuple):
    """The newest open approvals that the caller may read, and their first few twins."""

    records: list[ApprovalRecord]
    twin_ids: list[str]
    is_cut: bool

    async def voided(self, session: Session, changed: set[str]) -> list[Finding]:
        """Returns the findings if these twins get other terms."""
        touched = [record for record in self.records if not changed.isdisjoint(record.twins)]
        voided = {
            str(
                approval.number
            ): f"{approval.number} ({escape_untrusted(min(changed.intersection(approval.twins)))})"
            for approval in reversed(touched[:_NAMED_MAX])
            if not await session.read(partial(_is_outdated, approval.number))
        }
        findings = []
        if voided:
            noun = "approvals" if len(voided) > 1 else "approval"
            named = f"{noun} {listing([*voided.values()])}"
            text = (
                f"This voids the open {named}, because it changes the owner, model, rights or rules"
                " of their twins. Have them answered first, or they must be asked for again."
            )
            findings.append(Finding("APPROVAL_VOIDED", text, approval=" ".join(voided)))
        if self.is_cut or touched[_NAMED_MAX:]:
            findings.append(Finding(UNCHECKED, _TOO_MANY, Weight.NOTE))
        return findings


async def newest(session: Session, operations: Sequence[Operation]) -> OpenApprovals:
    """Reads them, without the one whose operations are being executed."""
    records, older = await open_approvals(session, 0)
    records = [record for record in records if [*record.messages()] != [*operations]]
    twin_ids: list[str] = [*dict.fromkeys(twin for record in records for twin in record.twins)]
    return OpenApprovals(records, twin_ids[:_TWINS_MAX], bool(older or twin_ids[_TWINS_MAX:]))


async def _is_outdated(number: int, node: RemoteNode, seconds: float) -> bool:
    question = pb.PreviewApprovalRequest(number=number)
    return bool((await node.consortium.PreviewApproval(question, timeout=seconds)).outdated)
