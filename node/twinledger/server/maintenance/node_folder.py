"""Creates a node's folder, and finds a node's endpoints, status and last exit from its folder."""

import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TypeAlias

from twinledger.client import Identity, NodeStatus
from twinledger.client.internal.connection import Endpoint
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.consortium.members import Node
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.server.configuration import load
from twinledger.server.maintenance.node_status import status_at
from twinledger.server.ordering.default_allowance import MIB_OF_A_NEW_NODE
from twinledger.server.remedies import commands_to_mend, require_data
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.folder.last_exit import LastExit
from twinledger.system.credentials.node_keys import check_public_keys, public_transports
from twinledger.system.credentials.profile import Profile, TrustedNode
from twinledger.system.files import durable, paths
from twinledger.system.files.signed_files import load_genesis, load_join
from twinledger.system.files.user_files import errors_naming

Nodes: TypeAlias = Sequence[tuple[MemberName, Node]]

_CONFIG = """\
# A twinledger node. Paths are relative to this file; what is left out has its default.
[node]
id = {id}
{data}genesis = "genesis.json"
{more}
[keys]
{keys}
[listen]
client = {client}
peer = {peer}
{http}
[allowance]
default_mib = {allowance}  # for each member and day, unless the members vote for another size
{content}"""


def make_node_folder(
    folder: Path,
    node_id: str,
    genesis: Path,
    listen: tuple[str | None, str | None],
    join: Path | None = None,
) -> Path:
    """Writes node.toml, genesis.json and an empty data folder; returns the path of node.toml.

    `join` is the join file of a node that the genesis file does not name. It is copied too, so that
    the folder can be moved.

    Raises:
        LedgerError: CONFIG_INVALID if the folder already holds a node or has no keys; NO_SUCH_NODE,
            KEY_MISMATCH; GENESIS_NOT_SIGNED and the other codes of genesis files; DATA_MISSING if
            it holds a node that lost its data.
    """
    require_no_node(folder)
    parsed = load_genesis(genesis)
    parsed.require_signed()
    record = _record(_joining_nodes(join), node_id) if join else _founding_record(parsed, node_id)
    text = config_text(record, listen, 'join = "join.json"\n' if join else "")
    files = {"join.json": load_join(join).raw} if join else {}
    return write_node_folder(folder, parsed, record, text, files)


def require_no_node(folder: Path) -> None:
    """Raises CONFIG_INVALID if the folder holds a node, or DATA_MISSING if that lost its data."""
    if paths.exists(folder / "node.toml"):
        # An empty data folder must not replace a lost one; that error says what to do instead.
        DataFolder.require_data(load(folder / "node.toml").node.data_dir)
    new_config(folder)


def write_node_folder(
    folder: Path, genesis: Genesis, record: Node, text: str, files: Mapping[str, bytes]
) -> Path:
    """Checks the keys, then writes genesis.json, `files`, the data folder, and last node.toml."""
    config = folder / "node.toml"
    settings = load(config, text)  # the environment may name other folders
    check_public_keys(settings.keys.folder, record)
    with errors_naming(folder):
        folder.mkdir(parents=True, exist_ok=True)
        for name, content in {"genesis.json": genesis.raw, **files}.items():
            durable.replace(folder / name, content)
        DataFolder.create(settings.node.data_dir, genesis.raw, record.node_id)
        durable.create(config, text.encode())
    return config


def new_config(folder: Path) -> Path:
    """Returns the path for a new node's settings file.

    Raises:
        LedgerError: CONFIG_INVALID, when the folder holds a node.
    """
    config = folder / "node.toml"
    if paths.exists(config):
        advice = "To change it, edit its settings; never delete the data of a node that has run"
        detail = f"{config} exists: this folder holds a node. {advice}"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    return config


def config_text(
    record: Node, listen: tuple[str | None, str | None], line: str, http: str | None = None
) -> str:
    """Returns the text of node.toml; `line` names the node's join or recovery file, if any.

    It records the folders that the environment names, so that every later command finds them.
    """
    client, peer = listen
    content = _folder_setting_line("content", "folder") + _folder_setting_line(
        "content", "keys_folder"
    )
    return _CONFIG.format(
        id=json.dumps(record.node_id),
        client=json.dumps(client or record.client_address),
        peer=json.dumps(peer or record.peer_address),
        http=f"http = {json.dumps(http)}\n" if http else "",
        data=_folder_setting_line("node", "data_dir", "data"),
        more=line + _folder_setting_line("node", "state_dir"),
        keys=_folder_setting_line("keys", "folder", "keys"),
        allowance=MIB_OF_A_NEW_NODE,
        content=content and f"\n[content]\n{content}",
    )


def _folder_setting_line(table: str, key: str, default: str = "") -> str:
    """Returns the line for a folder that the environment names, or else for its default."""
    folder = os.environ.get(f"TWINLEDGER_{table}__{key}".upper()) or default
    return f"{key} = {json.dumps(folder, ensure_ascii=False)}\n" if folder else ""


def own_profile(config: Path) -> Profile:
    """Returns a profile with only the node of a settings file, at the address where it listens.

    Raises:
        LedgerError: CONFIG_INVALID, KEY_EXPOSED, GENESIS_INVALID.
    """
    settings = load(config)
    endpoints = own_endpoints(config)
    certificates = tuple(endpoint.certificate for endpoint in endpoints if endpoint.certificate)
    node = TrustedNode(settings.node.id, settings.listen.client, settings.listen.peer, certificates)
    chain_id = load_genesis(settings.node.genesis).chain_id
    return Profile(chain_id, (node,), insecure=settings.transport.insecure)


def own_endpoints(config: Path) -> list[Endpoint]:
    """Returns the endpoints of a settings file's node, one for each certificate in its folder.

    Raises:
        LedgerError: CONFIG_INVALID, KEY_EXPOSED.
    """
    settings = load(config)
    address, node_id = settings.listen.client, settings.node.id
    if settings.transport.insecure:
        return [Endpoint(address, None, node_id)]
    return [Endpoint(address, der, node_id) for der in public_transports(settings.keys.folder)]


async def ask_own_status(
    config: Path, identity: Identity | None, timeout_seconds: float
) -> NodeStatus:
    """Returns the status of a settings file's node, or raises CONNECTION_LOST if it is down."""
    return await status_at(own_endpoints(config), identity, timeout_seconds)


def last_exit(config: Path) -> LastExit | None:
    """Returns how a node stopped, with the commands that mend it; None if it left no record.

    Raises:
        LedgerError: DATA_MISSING.
    """
    settings = load(config)
    require_data(settings)
    last = DataFolder.last_exit(settings.node.data_dir)
    if last is None:
        return None
    commands = commands_to_mend(
        last.code,
        settings.node.id,
        needs_replacement=last.needs_replacement,
        keys=settings.keys.folder,
        genesis=settings.node.genesis,
    )
    return replace(last, next_step=last.next_step + commands)


def _joining_nodes(path: Path) -> Nodes:
    member = load_join(path).member
    return [(member.name, node) for node in member.nodes]


def _founding_record(genesis: Genesis, node_id: str) -> Node:
    try:
        return _record(genesis.nodes, node_id)
    except LedgerError as error:
        detail = f"{error.detail}; a node that joins later needs its join file: --join"
        raise LedgerError(error.code, detail) from error


def _record(nodes: Nodes, node_id: str) -> Node:
    for _, node in nodes:
        if node.node_id == node_id:
            return node
    listed = ", ".join(node.node_id for _, node in nodes)
    raise LedgerError(Code.NO_SUCH_NODE, f"{node_id}; the file names {listed}")
