"""Finds the consequences of operations on members, identities and nodes, whoever sends them.

The lookout examines every transaction here before it is signed. `governing` adds what a person
wants to know before a vote.
"""

import asyncio
import logging
import math
import time
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from twinledger.client.connection.failures import NotSigned
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.single_node import read_consortium, read_proposals
from twinledger.consensus import NodeId
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.governance.changes import (
    AdmitMember,
    Change,
    ChangeRules,
    RemoveMember,
)
from twinledger.core.consortium.governance.plan import Plan, Quorums
from twinledger.core.consortium.governance.proposals import Status
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.nodes import NodeCertificate
from twinledger.core.inputs.findings import Finding, findings
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName, is_address
from twinledger.system.node_status import NodeStatus

if TYPE_CHECKING:
    from twinledger.client import operated_node
    from twinledger.client.plans.consequences import needed_parties
    from twinledger.system import node_addresses
else:
    needed_parties = deferred("twinledger.client.plans.consequences.needed_parties")
    node_addresses = deferred("twinledger.system.node_addresses")
    operated_node = deferred("twinledger.client.operated_node")

_ANSWER_SECONDS: Final = 10.0
"""How long to wait for enough nodes; a running node may be unreachable for a moment."""
_STATUS_SECONDS: Final = 2.0
_POLL_SECONDS: Final = 0.2

_logger = logging.getLogger(__name__)


class _TooFewAnswer(LedgerError):  # noqa: N818 - named like the errors of the SDK
    """A remaining node sees too few others to certify a removal, or what follows it."""


class _NeedsLeavingNode(LedgerError):  # noqa: N818 - likewise
    """It sees enough only together with the node that is to be removed."""


async def examine(
    session: Session,
    operations: Sequence[Operation],
    timeout_seconds: float | None,
    *,
    refuses: bool,
) -> list[Finding]:
    """Returns the warnings about a transaction. The ledger itself reports what is invalid in it.

    Raises:
        LedgerError: if it `refuses`, QUORUM_IMPOSSIBLE for the deciding approval of a removal that
            too few nodes could certify.
    """
    warnings: list[Finding] = []
    leaving = {operation.revoke_identity.identity for operation in operations} - {""}
    deciding: list[Plan] = []
    async with best_effort(session, timeout_seconds):
        for operation in operations:
            if operation.HasField("update_node") or operation.HasField("replace_node"):
                before = (await session.read(read_consortium)).consortium
                after = with_node_changed(before, operation)
                warnings += findings("NODE_ADDRESS", node_addresses.node_warnings(before, after))
            planned, is_deciding = await _approved_plan(session, operation)
            if planned is not None:
                texts = node_addresses.node_warnings(planned.before, planned.after)
                warnings += findings("NODE_ADDRESS", texts) + limit_warnings(planned)
            if planned is not None and planned.removed:
                leaving.add(planned.removed.name)
                if is_deciding:
                    deciding.append(planned)
    warnings += (await needed_parties.losses_without(session, leaving, timeout_seconds)).warnings()
    for planned in deciding if refuses else ():
        warnings += await _check_deciding_removal(
            session, planned, session.seconds(timeout_seconds) / 2
        )
    return warnings


def limit_warnings(planned: Plan) -> list[Finding]:
    """Returns a warning if a change allows fewer signers than a sign-off may need."""
    most = planned.after.limits.max_authors
    if most >= planned.before.limits.max_authors:
        return []
    approvals = "no approval can be asked for" if most == 1 else "approvals have the same limit"
    text = (
        f"With max_authors={most}, a sign-off of {most + 1} or more signatures can be neither met"
        f" nor lifted, and {approvals}. What it guards is frozen until it expires or a vote raises"
        " the limit again, so have such sign-offs changed first."
    )
    return [Finding("SIGN_OFF_UNMEETABLE", text)]


def with_join_file(before: Consortium, file: JoinFile) -> Consortium:
    """Returns the consortium in which a member has the node of a join file instead of its own."""
    member = before.member(file.member.name)
    return before.with_member(replace(member, nodes=file.member.nodes)) if member else before


def with_node_changed(before: Consortium, operation: Operation) -> Consortium:
    """Returns the consortium with the addresses and certificates that an operation brings.

    Raises:
        LedgerError: JOIN_INVALID.
    """
    if operation.HasField("replace_node"):
        return with_join_file(before, JoinFile.parse(operation.replace_node.join_file))
    update = operation.update_node
    peer, client = update.peer_address, update.client_address
    added: tuple[NodeCertificate, ...] = ()
    if update.HasField("add_certificate"):
        added = (NodeCertificate(update.add_certificate.der, 0),)
    for member in before.members:
        for node in member.nodes:
            if node.node_id == update.node_id:
                changed = replace(
                    node,
                    peer_address=peer if is_address(peer) else node.peer_address,
                    client_address=client if is_address(client) else node.client_address,
                    certificates=node.certificates + added,
                )
                return before.with_member(replace(member, nodes=(changed,)))
    return before


async def _approved_plan(session: Session, operation: Operation) -> tuple[Plan | None, bool]:
    """Returns the change of members or limits that an operation approves, and if it decides it."""
    change: Change | None = None
    if member := operation.propose.remove_member.member:
        change = RemoveMember(MemberName(member))
    elif join_file := operation.propose.admit_member.join_file:
        change = AdmitMember(join_file)
    elif limits := operation.propose.change_rules.limits:
        change = ChangeRules((), tuple((limit.name, limit.value) for limit in limits))
    if change is not None:
        planned = (await session.read(read_consortium)).plan(change)
        return planned, planned.approvals_needed <= 1
    if not operation.vote.approve:
        return None, False
    _, proposals = await session.read(read_proposals)
    for proposal in proposals:
        is_named = (
            proposal.plan == operation.vote.plan and proposal.number == operation.vote.proposal
        )
        if is_named and isinstance(proposal.change, AdmitMember | RemoveMember | ChangeRules):
            now = await session.read(read_consortium)
            if now.status_of(proposal, session.time.now_us) == Status.OPEN:
                planned = now.plan_of(proposal)
                return planned, planned.approvals_needed <= proposal.approvals + 1
    return None, False


async def _check_deciding_removal(session: Session, planned: Plan, seconds: float) -> list[Finding]:
    """Returns warnings. Refuses only for nodes that are seen to be down: it may know few nodes."""
    try:
        await check_removal(session, planned, seconds)
    except _NeedsLeavingNode:
        text = (
            "The removal cannot be certified without the node that it removes. Keep that node"
            " running until it is, or certification stops until others are back."
        )
        return [Finding("QUORUM_AT_RISK", text)]
    except _TooFewAnswer as error:
        override = "To send it all the same, use ledger.send(ledger.sign(operation))"
        raise LedgerError(error.code, f"{error.detail}. {override}") from None
    except LedgerError as error:
        _logger.info("cannot tell whether a removal would be certified: %s", error.summary)
    return []


def answering_in(status: NodeStatus) -> frozenset[NodeId]:
    """Returns the nodes that are up, as one node sees them."""
    connected = [peer.node_id for peer in status.peers if peer.connected]
    return frozenset(map(NodeId, (status.node_id, *connected)))


async def check_removal(session: Session, planned: Plan, seconds: float = math.inf) -> None:
    """Refuses a removal that too few nodes could certify now.

    Any other change is certified once lost nodes are replaced. But the node of a removed member
    cannot be replaced, so nothing might ever be certified again. One of the remaining nodes is
    asked, preferably the caller's own, because another could lie about which nodes answer.

    Raises:
        LedgerError: QUORUM_IMPOSSIBLE.
    """
    if not isinstance(planned.change, RemoveMember):
        return
    deadline = time.monotonic() + min(seconds, _ANSWER_SECONDS)
    node, initial = await _remaining_node(session, planned)
    while True:
        status = await node.status()
        able, needed = planned.certifying(answering_in(status))
        certified = status.certified_height or 0
        if able >= needed and certified >= initial.applied_height:
            return
        if time.monotonic() > deadline:
            detail = f"{needed} other nodes must certify the removal, and {able} answer now"
            staying = [node.node_id for _, node in planned.after.nodes]
            if silent := [node_id for node_id in staying if node_id not in answering_in(status)]:
                detail += (
                    f"; first start {silent[0]}, or have its member replace it"
                    " (docs/operations/replace.md)"
                )
            if able < needed:
                up = answering_in(status)
                quorums = map(Quorums.of, (planned.before, planned.after))
                stops = any(
                    len(up.intersection(quorum.cosigning)) < quorum.certifying for quorum in quorums
                )
                kind = _TooFewAnswer if stops else _NeedsLeavingNode
                raise kind(Code.QUORUM_IMPOSSIBLE, detail)
            detail = f"height {certified + 1} waits to be certified, perhaps by that member"
            raise LedgerError(Code.QUORUM_IMPOSSIBLE, detail)
        await asyncio.sleep(_POLL_SECONDS)


async def _remaining_node(
    session: Session, planned: Plan
) -> "tuple[operated_node.OperatedNode, NodeStatus]":
    """Returns the first remaining node that answers, the caller's own first, and its status."""
    own = session.identity.member if session.identity else ""
    for _, record in sorted(planned.after.nodes, key=lambda pair: pair[0] != own):
        try:
            node = operated_node.OperatedNode(session, record.node_id)
            return node, await node.status(timeout_seconds=_STATUS_SECONDS)
        except NotSigned:
            raise
        except LedgerError:
            continue
    raise LedgerError(Code.QUORUM_IMPOSSIBLE, "none of the remaining nodes answers")
