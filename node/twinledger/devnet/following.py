"""Keeps a devnet's list of nodes in step with the machine and with the ledger.

A node enters the list when it is seen running on the devnet's chain, or when the user adds it. It
is retired when the ledger, which had it, no longer does. Node ids are never used twice, so that is
final.

The ledger's state is the newest that a node reports, without a proof: it must be known while
nothing can be certified, and it decides only which local processes run. Whom clients trust is
decided by certified heads (`updating.refresh_profile`), as long as they know a node to ask.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from twinledger.client import ConsortiumState
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName, owner_of
from twinledger.devnet.layout import DEFAULT_IDENTITY, Layout, NodeEntry
from twinledger.devnet.process import NodeProcess, running_nodes
from twinledger.devnet.status import NodeView
from twinledger.server.configuration import load
from twinledger.server.storage.folder.record import decode_folder
from twinledger.system.files.user_files import read_file


def with_node(layout: Layout, folder: Path) -> tuple[Layout, NodeEntry]:
    """Returns the layout with the node that `node init` made in a folder, and that node.

    Raises:
        LedgerError: WRONG_CHAIN; CONFIG_INVALID if the folder holds no node, or the devnet has that
            node in another folder; NO_SUCH_NODE if it is retired.
    """
    folder = folder.resolve()
    settings = load(NodeProcess(folder).config)
    name, listen = settings.node.id, settings.listen
    if (chain_id := _chain_of(settings.node.data_dir)) != layout.chain_id:
        raise LedgerError(Code.WRONG_CHAIN, f"{folder} holds a node of chain {chain_id.hex()}")
    location = folder.relative_to(layout.path) if folder.is_relative_to(layout.path) else folder
    if name not in [node.name for node in (*layout.nodes, *layout.retired)]:
        new = NodeEntry(name, owner_of(name), listen.client, listen.peer, str(location), None)
        return replace(layout, nodes=(*layout.nodes, new)), new
    known = layout.node(name)
    if (previous := layout.node_folder(known)) == folder:
        return layout, known
    if previous.exists():
        raise LedgerError(Code.CONFIG_INVALID, f"the devnet has its {name} in {previous}")
    moved = replace(known, folder=str(location))
    return replace(layout, nodes=tuple(moved if n == known else n for n in layout.nodes)), moved


def with_running_nodes(layout: Layout) -> Layout:
    """Returns the layout with the nodes that somebody started by hand on the devnet's chain."""
    for folder in [node.folder for node in running_nodes() if not node.deleted]:
        try:
            layout, _ = with_node(layout, folder)
        except LedgerError:
            continue  # of another chain, or a copy; `nodes_on_chain` reports the copies
    return layout


def nodes_on_chain(layout: Layout) -> dict[int, Path]:
    """Returns the folders of all nodes that run on the devnet's chain, by process id."""
    folders = {}
    for node in running_nodes():
        try:
            if not node.deleted and _chain_of(node.data_dir) == layout.chain_id:
                folders[node.process.pid] = node.folder
        except LedgerError:
            continue  # without a readable data folder it is about to exit
    return folders


def _chain_of(data_dir: Path) -> bytes:
    return decode_folder(read_file(data_dir / "folder", Code.CONFIG_INVALID)).chain_id


def newest_state(views: Sequence[NodeView]) -> ConsortiumState | None:
    """Returns the newest consortium that a node reports; None if no node answers."""
    states = [view.state for view in views if view.state is not None]
    return max(states, key=lambda state: (state.consortium.epoch, state.height), default=None)


def as_on_ledger(layout: Layout, views: Sequence[NodeView]) -> Layout:
    """Returns the layout with the ledger's addresses, and with the nodes that left it retired."""
    state = newest_state(views)
    if state is None:
        return layout
    records = {str(node.node_id): node for _, node in state.consortium.peers}
    nodes = []
    retired = list(layout.retired)
    for node in layout.nodes:
        if record := records.get(node.name):
            seen = state.height if node.seen_height is None else node.seen_height
            client, peer = record.client_address, record.peer_address
            nodes.append(replace(node, client_address=client, peer_address=peer, seen_height=seen))
        elif node.seen_height is not None and node.seen_height <= state.height:
            retired.append(node)
        else:  # not admitted yet, or only nodes that lag have answered
            nodes.append(node)
    signer = _first_member(layout, state)
    return replace(layout, nodes=tuple(nodes), retired=tuple(retired), first_member=signer)


def _first_member(layout: Layout, state: ConsortiumState) -> str:
    """Returns the member whose admin signs by default: the same one until it is removed."""
    for member in (layout.default_member, *layout.members):
        key = layout.key_file(f"{member}/{DEFAULT_IDENTITY}")
        if state.consortium.member(MemberName(member)) and key.exists():
            return member
    return layout.default_member
