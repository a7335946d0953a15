"""Brings a devnet's folder up to date. Opening a devnet and asking its nodes write nothing.

`update_folder` records what the machine and the nodes say, without a proof. `refresh_profile` is
apart from it because it changes whom clients trust: it needs a certified head, so it may wait and
fail while the members cannot sign.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from twinledger.client import ConsortiumState, TrustedNode, connect
from twinledger.devnet.following import as_on_ledger, newest_state, with_running_nodes
from twinledger.devnet.layout import Layout, profile_path
from twinledger.devnet.status import NodeView

_REFRESH_SECONDS: Final = 5.0


def update_folder(folder: Path, views: Sequence[NodeView] = ()) -> None:
    """Records the nodes that were started by hand, and what the views say of the ledger.

    It writes a file only if its content changes.

    Raises:
        LedgerError: CONFIG_INVALID or FORMAT_UNKNOWN.
    """
    saved = Layout.load(folder)
    layout = as_on_ledger(with_running_nodes(saved), views)
    if layout != saved or layout.default_member != saved.default_member:
        layout.save()
    if state := newest_state(views):
        _avoid_former_nodes(layout, state)


def _avoid_former_nodes(layout: Layout, state: ConsortiumState) -> None:
    """Keeps clients from asking first a node that has left: it would answer with old data."""
    previous = profile = layout.profile
    on_ledger = {node.node_id for _, node in state.consortium.nodes}
    # Without encryption, or without a node left to ask, no certified head can update the profile.
    if profile.insecure or on_ledger.isdisjoint(node.node_id for node in profile.nodes):
        profile = profile.with_nodes(state.trusted_nodes, state.height)
    usable = [node.node_id for node in profile.nodes if node.node_id in on_ledger]
    if usable and previous.first_node not in ("", *usable):
        profile = replace(profile, first_node=usable[0])
    if (profile.nodes, profile.first_node) != (previous.nodes, previous.first_node):
        profile.save(profile_path(layout.path))


async def refresh_profile(layout: Layout) -> bool:
    """Rewrites profile.toml if a certified head names other nodes; returns whether it did.

    Every client of a devnet follows new certificates in memory; this saves them. The file does not
    change while no quorum of the members signs, nor on a devnet without encryption,
    whose profile `update_folder` writes.

    Raises:
        LedgerError: as `connect` does.
    """
    previous = layout.profile
    async with connect(
        profile=previous, identity=layout.identity(), timeout_seconds=_REFRESH_SECONDS
    ) as ledger:
        current = ledger.profile
    if current is None:
        return False
    current = replace(current, nodes=tuple(_at_its_address(layout, node) for node in current.nodes))
    if current.nodes == previous.nodes:
        return False
    if previous.first_node and not current.first_node:  # it has left; all still start at one node
        current = replace(current, first_node=current.nodes[0].node_id)
    current.save(profile_path(layout.path))
    return True


def _at_its_address(layout: Layout, node: TrustedNode) -> TrustedNode:
    """Returns a node at the ledger's addresses. A client that missed its move keeps the old."""
    for entry in layout.nodes:
        if entry.name == node.node_id:
            client, peer = entry.client_address, entry.peer_address
            return replace(node, client_address=client, peer_address=peer)
    return node
