"""Asks running nodes for their status, each directly and without failing over to another."""

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from twinledger.client import Identity, NodeStatus, Profile
from twinledger.client.internal.connection import (
    Attempts,
    Deadline,
    Endpoint,
    Nodes,
    ReadTokens,
    RemoteNode,
    endpoints_named,
    endpoints_of,
)
from twinledger.client.internal.reading import ask_consortium, read_status
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import LedgerError

_ANSWER_S: Final = 3.0
"""The timeout for each other node; a hostile one may never answer."""


async def ask_status(
    name: str, trusted: Profile, identity: Identity | None, timeout_seconds: float
) -> NodeStatus:
    """Returns the status of a profile's node, which is named by its id or client address.

    Raises:
        LedgerError: NO_SUCH_NODE; as `status_at` does.
    """
    return await status_at(endpoints_named(name, endpoints_of(trusted)), identity, timeout_seconds)


async def status_at(
    endpoints: Sequence[Endpoint], identity: Identity | None, timeout_seconds: float
) -> NodeStatus:
    """Returns the status of the one node that has these endpoints.

    Raises:
        LedgerError: the node's error; CONNECTION_LOST if it does not answer.
    """
    tokens = ReadTokens(identity)
    nodes = Nodes(endpoints, tokens)

    async def attempt(node: RemoteNode, timeout_seconds: float) -> NodeStatus:
        if not tokens.chain_id:
            tokens.learn_chain((await ask_consortium(node, timeout_seconds)).chain_id)
        return await read_status(node, timeout_seconds)

    try:
        return await Attempts(nodes, Deadline(timeout_seconds)).run(attempt)
    finally:
        await nodes.close()


async def shut_out_by_others(
    name: str, trusted: Profile, identity: Identity | None
) -> dict[str, Sequence[str] | None]:
    """Returns the members that each other node shuts out; None for a node that does not answer."""
    endpoints = defaultdict[str, list[Endpoint]](list)
    for endpoint in endpoints_of(trusted):
        if name not in (endpoint.node_id, endpoint.address):
            endpoints[endpoint.node_id].append(endpoint)

    async def ask(of_node: Sequence[Endpoint]) -> Sequence[str] | None:
        try:
            status = await status_at(of_node, identity, _ANSWER_S)
        except LedgerError:
            return None
        return [name for name in status.shut_out if names.is_name(name)]  # untrusted text

    answers = await asyncio.gather(*map(ask, endpoints.values()))
    return dict(zip(endpoints, answers, strict=True))
