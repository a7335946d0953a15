"""Writes a test ledger's keys, genesis file and data folders."""

import socket
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from twinledger.consensus import NodeId
from twinledger.core.consortium.members import Member
from twinledger.devnet.creation import HOST, signed_genesis
from twinledger.devnet.layout import DEFAULT_IDENTITY, genesis_path, node_folder
from twinledger.server.configuration import Configuration
from twinledger.server.maintenance.joining import NewMember, create_member
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.system.credentials.identity import Identity
from twinledger.system.credentials.profile import Profile
from twinledger.system.files import platform
from twinledger.testing.nodes import RESERVE_BYTES

DAYS_MAX: Final = 36_500
"""How far a ledger may be advanced in all. Its nodes' certificates last twice as long."""


def create(
    folder: Path, admins: Sequence[Identity], protocol: int, ports: ExitStack
) -> tuple[Profile, list[Configuration]]:
    """Creates a consortium with one node for each admin's member; returns its profile and settings.

    On Linux the nodes' ports are reserved until `ports` is closed.
    """
    reserved = ports.enter_context(ExitStack())
    members = [_member(folder, admin, reserved) for admin in admins]
    genesis = signed_genesis("test ledger", members, admins, protocol)
    genesis_path(folder).write_bytes(genesis.raw)
    for member in members:
        node_id = NodeId(member.nodes[0].node_id)
        data = node_folder(folder, node_id) / "data"
        DataFolder.create(data, genesis.raw, node_id, reserve_bytes=RESERVE_BYTES)
    if not platform.is_linux():
        reserved.close()
    return Profile.of_genesis(genesis), [_configuration(folder, member) for member in members]


def _member(folder: Path, admin: Identity, ports: ExitStack) -> Member:
    new = NewMember(
        member=admin.member,
        node_id=f"{admin.member}-1",
        admin=DEFAULT_IDENTITY,
        peer_address=_reserve_address(ports),
        client_address=_reserve_address(ports),
        valid_days=2 * DAYS_MAX,
    )
    return create_member(node_folder(folder, new.node_id) / "keys", new, admin, passphrase=None)[0]


def _reserve_address(ports: ExitStack) -> str:
    """Returns an address that no parallel test can get.

    No kernel assigns a port that is bound. Only Linux lets gRPC listen there as long as we do not.
    """
    holder = ports.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((HOST, 0))
    return f"{HOST}:{holder.getsockname()[1]}"


def _configuration(folder: Path, member: Member) -> Configuration:
    """Returns a node's settings. They come from no file, so the environment cannot change them."""
    node = member.nodes[0]
    own = node_folder(folder, node.node_id)
    return Configuration.model_validate(
        {
            "node": {"id": node.node_id, "data_dir": own / "data", "genesis": genesis_path(folder)},
            "keys": {"folder": own / "keys"},
            "listen": {"client": node.client_address, "peer": node.peer_address},
            "connections": {"clients": 512, "peers": 128},  # within the usual 1,024 open files
            "storage": {"min_free_mib": 1, "snapshot_every": 0},
            "content": {"folder": own / "content", "keys_folder": own / "secrets", "margin_mib": 0},
            # A test may keep the interpreter busy for seconds, which must cause no election.
            "consensus": {"heartbeat_ticks": 10, "election_ticks": 250},
        }
    )
