"""Reads uncertified state by comparing the answers of several members' nodes.

While too few members' nodes sign heads, nothing new can be proven. But exactly then members must
read the proposals that would repair this. An answer is accepted if more than f members give it, so
that at least one of them is honest.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import grpc.aio

from twinledger.client.connection.all_members import (
    SLOW_ROUND_SECONDS,
    ReportedAnswer,
    ask_all,
    confirmed_height,
)
from twinledger.client.connection.attempts import Deadline
from twinledger.client.connection.nodes import RemoteNode, needed
from twinledger.client.connection.session import Session
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.rpc import end_if_cancelled
from twinledger.v1.ledger_service_pb2 import GetHeadRequest, GetReadHeightRequest

_ANSWER_SECONDS: Final = 3.0
"""How long one round waits for silent nodes."""
_AGREE_SECONDS: Final = 10.0
"""How long rounds are repeated; even healthy nodes can be at different heights for a moment."""
_PAUSE_SECONDS: Final = 0.3


async def agreed[Answer](
    session: Session,
    members: int,
    read: Callable[[RemoteNode, float], Awaitable[tuple[int, Answer]]],
    timeout_seconds: float | None = None,
) -> ReportedAnswer[Answer]:
    """Asks every member's node, and returns the newest answer that enough of them give.

    Args:
        session: The nodes, and the minimum height of the answer.
        members: The number of members.
        read: Asks one node, with a timeout in seconds; returns its height and its answer.
        timeout_seconds: How long to try.

    Raises:
        LedgerError: NOT_AGREED.
    """
    seconds = session.seconds(timeout_seconds)
    deadline = Deadline(min(seconds, _AGREE_SECONDS))
    required = needed(members)
    min_height = session.seen.height
    while True:
        answers = await ask_all(session.nodes, read, min(deadline.remaining, _ANSWER_SECONDS))
        best = _best_supported(answers, required)
        min_height = min(min_height, session.seen.height)
        if best and len(best.nodes) >= required:
            if best.height >= min_height:
                return best
            # One node may have invented the seen height; this lets the others refute it.
            with suppress(LedgerError):
                await session.await_seen(deadline.remaining)
        if deadline.remaining <= _PAUSE_SECONDS:
            agreeing = ", ".join(best.nodes) if best else "none"
            detail = f"{required} of {members} must agree, and these do: {agreeing}"
            if best and best.height < min_height:
                detail += f"; they are at height {best.height}, this client has seen {min_height}"
            raise LedgerError(Code.NOT_AGREED, detail)
        await asyncio.sleep(_PAUSE_SECONDS)


async def executed_height(session: Session) -> int:
    """Returns the greatest height that more than f members have executed; 0 if too few answer.

    Each node is first asked to execute the height that its leader confirms. If that fails, its
    current height counts, because a leader may confirm nothing, or a height that never comes.
    """

    async def read(node: RemoteNode, seconds: float) -> tuple[int, None]:
        deadline = Deadline(seconds)
        leader_deadline = Deadline(seconds * 2 / 3)
        signing_before = session.nodes.signing_seconds
        try:
            read_height = node.ledger.GetReadHeight(
                GetReadHeightRequest(), timeout=leader_deadline.remaining
            )
            request = GetHeadRequest(min_height=(await read_height).height)
            head = await node.ledger.GetHead(request, timeout=leader_deadline.remaining)
        except grpc.aio.AioRpcError:
            end_if_cancelled()
            if session.nodes.signing_seconds - signing_before >= SLOW_ROUND_SECONDS:
                raise  # our key used up the leader's time, so this node is asked again
            head = await node.ledger.GetHead(GetHeadRequest(), timeout=deadline.remaining)
        return head.height, None

    return await confirmed_height(
        session.nodes, read, min(session.timeout_seconds, _ANSWER_SECONDS)
    )


def _best_supported[Answer](
    answers: list[ReportedAnswer[Answer]], required: int
) -> ReportedAnswer[Answer] | None:
    """Returns the newest answer that `required` nodes give, or else the most frequent one.

    An honest node has reached the returned height, since at most `required - 1` nodes lie.
    """
    groups: list[list[ReportedAnswer[Answer]]] = []
    for answer in answers:
        group = next((group for group in groups if group[0].answer == answer.answer), None)
        if group is None:
            groups.append([answer])
        else:
            group.append(answer)

    def height(group: list[ReportedAnswer[Answer]]) -> int:
        return sorted((reported_answer.height for reported_answer in group), reverse=True)[
            :required
        ][-1]

    if not groups:
        return None
    best = max(groups, key=lambda group: (min(len(group), required), height(group)))
    nodes = tuple(name for reported_answer in best for name in reported_answer.nodes)
    return ReportedAnswer(best[0].answer, height(best), nodes)
