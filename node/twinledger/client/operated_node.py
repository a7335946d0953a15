"""An operator's calls to one node: status, leadership transfer, draining and shutting out.

These calls never fall back to another node.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from twinledger.client.connection.attempts import Attempts, Deadline
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.single_node import read_status
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Seconds
from twinledger.system.node_status import NodeStatus, warnings_of
from twinledger.v1 import operator_service_pb2

_POLL_SECONDS: Final = 0.1


@frozen
class Leadership:
    """The current leader.

    Attributes:
        leader_id: The leader's node id.
        term: The term in which it leads.
    """

    leader_id: str
    term: int


@frozen
class ShutOut:
    """The members that a node shuts out.

    Attributes:
        members: Their names.
        warnings: The consequences for the node, one sentence each.
    """

    members: tuple[str, ...]
    warnings: tuple[str, ...]


@checked_methods
class OperatedNode:
    """One node, for the admins and operators of its member."""

    def __init__(self, session: Session, name: str) -> None:
        """Use `Ledger.node`."""
        self._session = session
        self._name = name

    async def status(self, *, timeout_seconds: Seconds | None = None) -> NodeStatus:
        """Returns the node's status; auditors and other members' staff may ask for it too."""
        return await self._run(read_status, timeout_seconds)

    async def transfer_leadership(
        self, to: str | None = None, *, timeout_seconds: Seconds | None = None
    ) -> Leadership:
        """Transfers this node's leadership to another node, and waits until that node leads.

        Args:
            to: The id of the new leader; None for the most up-to-date node.
            timeout_seconds: How long to try.

        Raises:
            LedgerError: NOT_LEADING; TRANSFER_FAILED, in which case this node remains the leader.
        """

        async def attempt(node: RemoteNode, seconds: float) -> Leadership:
            request = operator_service_pb2.TransferLeadershipRequest(to=to or "")
            answer = await node.operator.TransferLeadership(request, timeout=seconds)
            return Leadership(answer.leader_id, answer.term)

        return await self._run(attempt, timeout_seconds)

    async def call_for_another_leader(
        self, *, timeout_seconds: Seconds | None = None
    ) -> Leadership:
        """Makes this follower call for another leader, and waits until there is one.

        The leader is replaced once a majority of the voting nodes have each made this call.

        Raises:
            LedgerError: TRANSFER_FAILED, naming the nodes that have called.
        """
        deadline = Deadline(self._session.seconds(timeout_seconds))

        async def attempt(node: RemoteNode, seconds: float) -> tuple[str, Sequence[str]]:
            request = operator_service_pb2.TransferLeadershipRequest(call=True)
            answer = await node.operator.TransferLeadership(request, timeout=seconds)
            return answer.leader_id, answer.callers

        previous_leader, callers = await self._run(attempt, deadline.remaining)
        while deadline.remaining > _POLL_SECONDS:
            status = await self.status(timeout_seconds=deadline.remaining)
            if status.leader_id not in (None, previous_leader):
                return Leadership(status.leader_id or "", status.term)
            await asyncio.sleep(_POLL_SECONDS)
        detail = (
            f"{previous_leader} still leads; too few called to replace it: {', '.join(callers)}"
        )
        raise LedgerError(Code.TRANSFER_FAILED, detail)

    async def drain(self, *, timeout_seconds: Seconds | None = None) -> None:
        """Makes the node refuse new writes, and waits until it is safe to stop.

        The node hands over leadership and finishes its current work; reads continue. It keeps
        draining until a restart or `take_writes`, even if this call raises.

        Raises:
            LedgerError: NOT_DRAINED, naming what the node still waits for.
        """
        seconds = self._session.seconds(timeout_seconds)
        deadline = Deadline(seconds)
        # With only the remaining time, the last call would fail as if the node were unreachable.
        while waits_for := await self._drain(undo=False, seconds=seconds):
            if deadline.remaining <= _POLL_SECONDS:
                raise LedgerError(Code.NOT_DRAINED, " ".join(waits_for).rstrip("."))
            await asyncio.sleep(_POLL_SECONDS)

    async def take_writes(self, *, timeout_seconds: Seconds | None = None) -> None:
        """Ends draining, so that the node accepts writes again."""
        await self._drain(undo=True, seconds=self._session.seconds(timeout_seconds))

    async def shut_out(self, member: str, *, timeout_seconds: Seconds | None = None) -> ShutOut:
        """Stops all traffic with a member's nodes, until `hear_again` or their removal.

        Raises:
            LedgerError: MEMBER_NOT_FOUND; BAD_REQUEST for the node's own member.
        """
        return await self._shut_out(
            member, undo=False, seconds=self._session.seconds(timeout_seconds)
        )

    async def hear_again(self, member: str, *, timeout_seconds: Seconds | None = None) -> ShutOut:
        """Resumes traffic with a member's nodes after `shut_out`."""
        return await self._shut_out(
            member, undo=True, seconds=self._session.seconds(timeout_seconds)
        )

    async def _shut_out(self, member: str, *, undo: bool, seconds: float) -> ShutOut:
        async def attempt(node: RemoteNode, seconds: float) -> ShutOut:
            request = operator_service_pb2.ShutOutRequest(member=member, undo=undo)
            answer = await node.operator.ShutOut(request, timeout=seconds)
            return ShutOut(tuple(answer.members), warnings_of(answer.warnings))

        return await self._run(attempt, seconds)

    async def _drain(self, *, undo: bool, seconds: float) -> tuple[str, ...]:
        async def attempt(node: RemoteNode, seconds: float) -> tuple[str, ...]:
            request = operator_service_pb2.DrainRequest(undo=undo)
            return tuple((await node.operator.Drain(request, timeout=seconds)).waits_for)

        return await self._run(attempt, seconds)

    async def _run[Answer](
        self,
        attempt: Callable[[RemoteNode, float], Awaitable[Answer]],
        timeout_seconds: float | None,
    ) -> Answer:
        nodes = self._session.nodes.only(self._name)
        try:
            return await Attempts(nodes, Deadline(self._session.seconds(timeout_seconds))).run(
                attempt
            )
        finally:
            await nodes.close()
