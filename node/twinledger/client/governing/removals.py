"""Checks before a member is voted out: who can certify that, and which content it takes along."""

import asyncio
import time
from collections.abc import Iterator
from contextlib import aclosing
from typing import Final

from twinledger.client.connection.failures import NotSigned
from twinledger.client.ledger import Ledger
from twinledger.client.operated_node import OperatedNode
from twinledger.client.records.chain import NodeStatus
from twinledger.consensus import NodeId
from twinledger.consortium.governance.changes import Change, RemoveMember
from twinledger.consortium.governance.plan import Plan
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import first_few

_ANSWER_SECONDS: Final = 10.0
"""How long to wait for enough nodes; a running node may be unreachable for a moment."""
_STATUS_SECONDS: Final = 2.0
_POLL_SECONDS: Final = 0.2
_LISTING_SECONDS: Final = 30.0
"""How long a member's paths are listed: its own node could send pages without end."""


async def answering_nodes(ledger: Ledger) -> frozenset[NodeId]:
    """Returns the nodes that are up, as seen by the connected node."""
    return _answering(await ledger.status())


def _answering(status: NodeStatus) -> frozenset[NodeId]:
    connected = [peer.node_id for peer in status.peers if peer.connected]
    return frozenset(map(NodeId, (status.node_id, *connected)))


async def check_removal(ledger: Ledger, planned: Plan) -> None:
    """Refuses a removal that too few nodes could certify now.

    Any other change is certified once lost nodes are replaced. But the node of a removed member
    cannot be replaced, so nothing might ever be certified again. One of the remaining nodes is
    asked, preferably the caller's own, because another could lie about which nodes answer.

    Raises:
        LedgerError: QUORUM_IMPOSSIBLE.
    """
    if not isinstance(planned.change, RemoveMember):
        return
    deadline = time.monotonic() + _ANSWER_SECONDS
    node, initial = await _remaining_node(ledger, planned)
    while True:
        status = await node.status()
        able, needed = planned.certifying(_answering(status))
        certified = status.certified_height or 0
        if able >= needed and certified >= initial.applied_height:
            return
        if time.monotonic() > deadline:
            detail = f"{needed} other nodes must certify the removal, and {able} answer now"
            staying = [node.node_id for _, node in planned.after.nodes]
            if silent := [each for each in staying if each not in _answering(status)]:
                detail += (
                    f"; first start {silent[0]}, or have its member replace it"
                    " (docs/operations/replace.md)"
                )
            if able >= needed:
                detail = f"height {certified + 1} waits to be certified, perhaps by that member"
            raise LedgerError(Code.QUORUM_IMPOSSIBLE, detail)
        await asyncio.sleep(_POLL_SECONDS)


async def _remaining_node(ledger: Ledger, planned: Plan) -> tuple[OperatedNode, NodeStatus]:
    """Returns the first remaining node that answers, the caller's own first, and its status."""
    own = ledger.identity.member if ledger.identity else ""
    for _, record in sorted(planned.after.nodes, key=lambda each: each[0] != own):
        try:
            node = ledger.node(record.node_id)
            return node, await node.status(timeout_seconds=_STATUS_SECONDS)
        except NotSigned:
            raise
        except LedgerError:
            continue
    raise LedgerError(Code.QUORUM_IMPOSSIBLE, "none of the remaining nodes answers")


async def removal_warnings(ledger: Ledger, change: Change) -> list[str]:
    """Returns warnings about the content that a member to be removed holds."""
    if not isinstance(change, RemoveMember):
        return []
    alone: list[str] = []
    shared: list[str] = []
    unchecked = []
    try:
        async with (
            asyncio.timeout(_LISTING_SECONDS),
            aclosing(ledger.content.held_by(change.member)) as paths,
        ):
            async for held in paths:
                name = f"{held.path.removeprefix('reported/')} of {held.twin_id}"
                (shared if held.other_holders else alone).append(name)
    except (LedgerError, TimeoutError) as error:
        reason = error.code if isinstance(error, LedgerError) else "it took too long"
        unchecked.append(f"not all that {change.member} holds could be listed: {reason}.")
    return [*_held_warnings(change.member, alone, shared), *unchecked]


def _held_warnings(member: str, alone: list[str], shared: list[str]) -> Iterator[str]:
    if alone:
        yield (
            f"{member} is the only holder of {first_few(alone)}. That is lost to the consortium "
            f"unless {member} shares it first (docs/privacy.md)."
        )
    if shared:
        yield (
            f"{member} holds {first_few(shared)}. Once it is removed, no request to destroy that "
            "reaches its node, so unshare it first (docs/privacy.md)."
        )
