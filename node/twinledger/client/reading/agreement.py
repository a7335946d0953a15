"""Reads what is not certified yet: one node is not believed, several members' nodes are.

While too few members' nodes sign, nothing new can be proven. Yet just then members have to read
what they vote on, to mend it. More nodes than may lie must say the same, so that an honest one is
among them.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, TypeVar

import grpc.aio

from twinledger.client.connection.all_members import ReportedAnswer, ask_all, confirmed_height
from twinledger.client.connection.attempts import Deadline
from twinledger.client.connection.failures import end_if_cancelled
from twinledger.client.connection.nodes import RemoteNode, needed
from twinledger.client.connection.session import Session
from twinledger.ledger.errors import Code, LedgerError
from twinledger.v1.ledger_service_pb2 import GetHeadRequest, GetReadHeightRequest

Answer = TypeVar("Answer")

_ANSWER_SECONDS: Final = 3.0
"""How long one round waits for nodes that are silent."""
_AGREE_SECONDS: Final = 10.0
"""Nodes that are well are a moment apart, so they are asked again for so long."""
_PAUSE_SECONDS: Final = 0.3


async def agreed(
    session: Session,
    members: int,
    read: Callable[[RemoteNode, float], Awaitable[tuple[int, Answer]]],
    timeout_seconds: float | None = None,
) -> ReportedAnswer[Answer]:
    """Asks every member's node; returns the newest answer that enough of them give.

    Args:
        session: The nodes, and the height that the answer must not be behind.
        members: How many members there are.
        read: Asks one node within so many seconds; returns its height and its answer.
        timeout_seconds: How long to try.

    Raises:
        LedgerError: NOT_AGREED.
    """
    seconds = session.timeout_seconds if timeout_seconds is None else timeout_seconds
    deadline, least = Deadline(min(seconds, _AGREE_SECONDS)), needed(members)
    wanted = session.seen.height
    while True:
        answers = await ask_all(session.nodes, read, min(deadline.remaining, _ANSWER_SECONDS))
        alike = _alike(answers, least)
        wanted = min(wanted, session.seen.height)
        if alike and len(alike.nodes) >= least:
            if alike.height >= wanted:
                return alike
            # One node may have made that height up: then the others have it given up.
            with suppress(LedgerError):
                await session.await_seen(deadline.remaining)
        if deadline.remaining <= _PAUSE_SECONDS:
            who = ", ".join(alike.nodes) if alike else "none"
            said = f"{least} of {members} must, and these do: {who}"
            if alike and alike.height < wanted:
                said += f"; they are at height {alike.height}, this client has seen {wanted}"
            raise LedgerError(Code.NOT_AGREED, said)
        await asyncio.sleep(_PAUSE_SECONDS)


async def executed_height(session: Session) -> int:
    """The greatest height that more members have executed than may lie; 0 if too few answer.

    Each node first executes what its leader confirms. It answers without that, too: a leader may
    confirm nothing, or a height that never comes.
    """

    async def read(node: RemoteNode, seconds: float) -> tuple[int, None]:
        deadline, patience = Deadline(seconds), Deadline(seconds * 2 / 3)
        try:
            asked = node.ledger.GetReadHeight(GetReadHeightRequest(), timeout=patience.remaining)
            request = GetHeadRequest(min_height=(await asked).height)
            head = await node.ledger.GetHead(request, timeout=patience.remaining)
        except grpc.aio.AioRpcError:
            end_if_cancelled()
            head = await node.ledger.GetHead(GetHeadRequest(), timeout=deadline.remaining)
        return head.height, None

    return await confirmed_height(
        session.nodes, read, min(session.timeout_seconds, _ANSWER_SECONDS)
    )


def _alike(answers: list[ReportedAnswer[Answer]], least: int) -> ReportedAnswer[Answer] | None:
    """The newest answer that `least` nodes give, or else the one that most give.

    Its height is one that an honest node has, for no more than `least - 1` may lie.
    """
    groups: list[list[ReportedAnswer[Answer]]] = []
    for each in answers:
        group = next((group for group in groups if group[0].answer == each.answer), None)
        if group is None:
            groups.append([each])
        else:
            group.append(each)

    def height(group: list[ReportedAnswer[Answer]]) -> int:
        return sorted((each.height for each in group), reverse=True)[:least][-1]

    if not groups:
        return None
    best = max(groups, key=lambda group: (min(len(group), least), height(group)))
    nodes = tuple(name for each in best for name in each.nodes)
    return ReportedAnswer(best[0].answer, height(best), nodes)
