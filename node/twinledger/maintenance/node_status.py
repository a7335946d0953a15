"""Asks running nodes for their status, each directly and without failing over to another."""

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from twinledger.client import Identity, NodeStatus, Profile
from twinledger.client.connection.attempts import Attempts, Deadline
from twinledger.client.connection.nodes import Endpoint, Node, Nodes, endpoints_of
from twinledger.client.connection.read_tokens import ReadTokens
from twinledger.client.reading.single_node import ask_consortium, read_status
from twinledger.ledger import names
from twinledger.ledger.errors import LedgerError

_ANSWER_S: Final = 3.0
"""What another node has to answer: the one that does harm may never."""


async def ask_status(
    ways: Sequence[Endpoint], identity: Identity | None, seconds: float
) -> NodeStatus:
    """Ask one node, of which these are the endpoints, how it is.

    Raises:
        LedgerError: what it answers; CONNECTION_LOST when it does not.
    """
    tokens = ReadTokens(identity)
    nodes = Nodes(ways, tokens)

    async def attempt(asked: Node, seconds: float) -> NodeStatus:
        if not tokens.chain_id:
            tokens.learn_chain((await ask_consortium(asked, seconds)).chain_id)
        return await read_status(asked, seconds)

    try:
        return await Attempts(nodes, Deadline(seconds)).run(attempt)
    finally:
        await nodes.close()


async def shut_out_by_others(
    name: str, trusted: Profile, identity: Identity | None
) -> dict[str, Sequence[str] | None]:
    """Return whom each other node of the profile shuts out; None of one that does not answer."""
    endpoints = defaultdict[str, list[Endpoint]](list)
    for each in endpoints_of(trusted):
        if name not in (each.node_id, each.address):
            endpoints[each.node_id].append(each)

    async def ask(ways: Sequence[Endpoint]) -> Sequence[str] | None:
        try:
            status = await ask_status(ways, identity, _ANSWER_S)
        except LedgerError:
            return None
        return [name for name in status.shut_out if names.is_name(name)]  # it may be any text

    answers = await asyncio.gather(*map(ask, endpoints.values()))
    return dict(zip(endpoints, answers, strict=True))
