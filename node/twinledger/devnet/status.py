"""The status of a devnet's nodes, from their processes and from their operator service."""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path
from typing import Any, Final

import grpc.aio

from twinledger.client import ConsortiumState, NodeRole, NodeStatus
from twinledger.client.internal.connection import Endpoint, ReadTokens, RemoteNode, endpoints_of
from twinledger.client.internal.reading import read_consortium, read_status
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.devnet.layout import DEFAULT_IDENTITY, Layout, NodeEntry
from twinledger.devnet.process import NodeProcess
from twinledger.server.maintenance.node_folder import own_endpoints
from twinledger.system.credentials.profile import Profile
from twinledger.system.rpc import from_rpc

_ANSWER_SECONDS: Final = 3.0
"""Long enough for a busy machine, but bounded because a node may hang."""
_CALLER_REFUSED: Final = (grpc.StatusCode.UNAUTHENTICATED, grpc.StatusCode.PERMISSION_DENIED)


@dataclass(frozen=True, slots=True)
class NodeView:
    """The observed state of one node.

    Attributes:
        entry: Its name, member and addresses.
        data_dir: Its data folder.
        pid: Its process id; None if it is down.
        status: The status that it reports; None if it does not answer.
        refusal: The error with which it refuses to answer when a clock is wrong; otherwise empty.
        state: The consortium as it reports it; None if it does not answer.
    """

    entry: NodeEntry
    data_dir: Path
    pid: int | None
    status: NodeStatus | None
    refusal: str = ""
    state: ConsortiumState | None = None

    @property
    def leads(self) -> bool:
        """Whether the node reports that it is the leader."""
        return self.status is not None and self.status.role is NodeRole.LEADER

    def to_json(self) -> dict[str, Any]:
        """Returns the node's entry in `devnet status --json`; unreported values are null."""
        status = self.status
        return {
            "name": self.entry.name,
            "member": self.entry.member,
            "pid": self.pid,
            "client_address": self.entry.client_address,
            "peer_address": self.entry.peer_address,
            "data_dir": str(self.data_dir),
            "role": str(status.role) if status else None,
            "term": status.term if status else None,
            "height": status.height if status else None,
            "applied_height": status.applied_height if status else None,
            "certified_height": status.certified_height if status else None,
            "head": status.head.hex() if status else None,
        }


async def view_nodes(layout: Layout) -> list[NodeView]:
    """Asks all nodes concurrently; one that does not answer in time has no status."""
    profile = layout.profile
    tokens = ReadTokens(layout.identity(), layout.chain_id)
    return list(
        await asyncio.gather(*(_view(layout, profile, tokens, node) for node in layout.nodes))
    )


async def _view(layout: Layout, profile: Profile, tokens: ReadTokens, entry: NodeEntry) -> NodeView:
    process = NodeProcess(layout.node_folder(entry))
    view = NodeView(entry, process.folder / "data", process.pid, None)
    if view.pid is None:
        return view
    try:
        for endpoint in dict.fromkeys([*_endpoints(profile, entry), *_own_endpoints(process)]):
            answer = await _ask_as_any(endpoint, chain([tokens], _other_admins(layout)))
            # Another server may be using the port of a node that is still starting.
            if answer is not None and answer[0].node_id == entry.name:
                return replace(view, status=answer[0], state=answer[1])
    except LedgerError as error:
        return replace(view, refusal=error.message)
    return view


def _other_admins(layout: Layout) -> Iterator[ReadTokens]:
    """Yields the other members' admins: the default one may have been removed since last time."""
    for member in layout.members:
        admin = f"{member}/{DEFAULT_IDENTITY}"
        if member != layout.default_member and layout.key_file(admin).exists():
            yield ReadTokens(layout.identity(admin), layout.chain_id)


def _own_endpoints(process: NodeProcess) -> list[Endpoint]:
    """Returns the endpoints by the node's own files, for a node that the profile does not know."""
    try:
        return own_endpoints(process.config)
    except LedgerError:
        return []  # they were changed while it runs; the profile's endpoints remain


def _endpoints(profile: Profile, entry: NodeEntry) -> list[Endpoint]:
    """Returns the configured endpoints, then the recorded ones; they differ during a move."""
    recorded = [endpoint for endpoint in endpoints_of(profile) if endpoint.node_id == entry.name]
    configured = [replace(endpoint, address=entry.client_address) for endpoint in recorded]
    return configured + [endpoint for endpoint in recorded if endpoint not in configured]


async def _ask_as_any(
    endpoint: Endpoint, callers: Iterable[ReadTokens]
) -> tuple[NodeStatus, ConsortiumState] | None:
    """Asks a node as one caller after another, while it refuses them; None without an answer."""
    for tokens in callers:
        node = RemoteNode.at(endpoint, tokens)
        try:
            status = await read_status(node, _ANSWER_SECONDS)
            return status, await read_consortium(node, _ANSWER_SECONDS)
        except grpc.aio.AioRpcError as error:
            if (refusal := from_rpc(error, endpoint.address)).code is Code.TOKEN_EXPIRED:
                raise refusal from error
            if error.code() not in _CALLER_REFUSED:
                return None
        finally:
            await node.channel.close(None)
    return None


def leader_of(views: list[NodeView]) -> NodeView | None:
    """Returns the leader; if several nodes claim to be it, the one with the highest term."""
    leading = [view for view in views if view.leads]
    return max(leading, key=lambda view: view.status.term if view.status else 0, default=None)


def agreed_leader(views: Sequence[NodeView]) -> NodeView | None:
    """Returns the node that all nodes follow, if it also reports itself as leader.

    The nodes do not answer at the same instant, so the followed node may have stepped down.
    """
    followed = {view.status.leader_id if view.status else None for view in views}
    return next((view for view in views if view.leads and followed == {view.entry.name}), None)


def to_json(layout: Layout, views: list[NodeView]) -> dict[str, Any]:
    """Returns the output of `devnet status --json`."""
    return {
        "chain_id": layout.chain_id.hex(),
        "dir": str(layout.path),
        "nodes": [view.to_json() for view in views],
        "retired": [_retired_json(layout, node) for node in layout.retired],
    }


def _retired_json(layout: Layout, node: NodeEntry) -> dict[str, Any]:
    pid = NodeProcess(layout.node_folder(node)).pid
    return {"name": node.name, "member": node.member, "pid": pid}
