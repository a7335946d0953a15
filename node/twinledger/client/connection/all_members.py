"""Asks the nodes of all members at once; each member's answer counts once."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from twinledger.client.connection.attempts import Deadline
from twinledger.client.connection.failures import NotSigned
from twinledger.client.connection.nodes import Nodes, RemoteNode
from twinledger.core.ledger.errors import Code, summary_of

_ROUNDS_MAX: Final = 3
SLOW_ROUND_SECONDS: Final = 1.0
"""A round in which signing took this long is repeated for the nodes that gave no answer."""

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ReportedAnswer[Answer]:
    """An unproven answer, and the nodes that reported it.

    Attributes:
        answer: The answer.
        height: The height that these nodes have executed.
        nodes: Their ids, or their addresses if no id is known.
    """

    answer: Answer
    height: int
    nodes: tuple[str, ...]


async def ask_all[Answer](
    nodes: Nodes, read: Callable[[RemoteNode, float], Awaitable[tuple[int, Answer]]], seconds: float
) -> list[ReportedAnswer[Answer]]:
    """Returns one answer per member, leaving out nodes that time out or return an error.

    A key that waits for a person uses up the nodes' time. After such a round the silent nodes are
    asked again, with the tokens that it has signed.

    Raises:
        NotSigned: the key failed, or was too slow in every round.
    """

    async def ask(alternatives: list[RemoteNode]) -> tuple[str, ReportedAnswer[Answer]] | None:
        deadline = Deadline(seconds)  # for the node, not for each of its certificates
        for node in alternatives:
            try:
                height, answer = await read(node, deadline.remaining)
            except NotSigned:
                raise
            except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
                _logger.debug("%s gave no valid answer: %s", node.endpoint, summary_of(error))
                continue
            name = node.endpoint.node_id or node.address
            return nodes.member_of(node.endpoint), ReportedAnswer(answer, height, (name,))
        return None

    by_member: dict[str, ReportedAnswer[Answer]] = {}
    silent = list(nodes.by_address())
    for _ in range(_ROUNDS_MAX):
        signing_before = nodes.signing_seconds
        results = await asyncio.gather(*map(ask, silent))
        for member, answer in filter(None, results):
            if member not in by_member or by_member[member].height < answer.height:
                by_member[member] = answer
        silent = [
            member_nodes
            for member_nodes, result in zip(silent, results, strict=True)
            if result is None
        ]
        if not silent or nodes.signing_seconds - signing_before < SLOW_ROUND_SECONDS:
            return list(by_member.values())
    raise NotSigned(Code.KEY_UNAVAILABLE, "it signs too slowly to ask all members at once")


async def confirmed_height(
    nodes: Nodes, read: Callable[[RemoteNode, float], Awaitable[tuple[int, None]]], seconds: float
) -> int:
    """Returns the greatest height that more than f members have reached; 0 if too few answer."""
    heights = sorted(answer.height for answer in await ask_all(nodes, read, seconds))
    return heights[-nodes.needed] if len(heights) >= nodes.needed else 0
