"""Makes a devnet's folder: members, keys, ports, a genesis file, and each node's own folder."""

import os
import random
import socket
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Final, TypeAlias

import tomli_w

from twinledger.consensus import NodeId
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.consortium.governance.protocol import NEWEST_VERSION
from twinledger.core.consortium.members import Member
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName, is_name
from twinledger.core.ledger.transaction import Signer
from twinledger.core.ledger.untrusted import excerpt
from twinledger.devnet.layout import (
    DEFAULT_IDENTITY,
    FILE_NAME,
    Layout,
    NodeEntry,
    genesis_path,
    key_path,
    node_folder,
    profile_path,
)
from twinledger.server.maintenance.joining import NewMember, create_member
from twinledger.server.ordering.default_allowance import MIB_OF_A_NEW_NODE
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.system.credentials.identity import Identity
from twinledger.system.credentials.profile import Profile
from twinledger.system.files import platform
from twinledger.system.files.user_files import errors_naming, write_new_file

HOST: Final = "127.0.0.1"
NODES_MAX: Final = 20

_MEMBERS: Final = (
    "utility",
    "maintenance",
    "sensors",
    "regulator",
    "insurer",
    "builder",
    "auditor",
)

# Below Linux's range of ephemeral ports. Any outgoing connection could take a port in that range
# while its node is down, and the node could not restart.
_PORTS: Final = range(10_000, 32_000)

PORTS_VARIABLE: Final = "TWINLEDGER_DEVNET_PORTS"
"""The variable for another port range, FIRST-LAST, which keeps concurrent devnets apart."""

_PORTS_END: Final = 1 << 16

_assigned: Final[set[int]] = set()
"""The ports that this process has assigned; they stay reserved while their node is down."""

Settings: TypeAlias = Mapping[str, Mapping[str, bool | int | float | str | list[str]]]
"""Sections and keys of node.toml in addition to [node] and [listen]."""


def create(
    path: str | Path,
    node_count: int = 4,
    *,
    members: Sequence[str] = (),
    name: str = "devnet",
    settings: Settings | None = None,
    insecure: bool = False,
    protocol: int = NEWEST_VERSION,
) -> Layout:
    """Creates a devnet of `node_count` members with one node each, and starts nothing.

    `members` names them, and then counts instead of `node_count`. With `insecure` its nodes and
    clients use plaintext.

    Raises:
        LedgerError: CONFIG_INVALID if the folder is in use or `node_count` is out of range;
            as `check_members`.
    """
    path = Path(path).resolve()
    check_members(members)
    if not members and not 1 <= node_count <= NODES_MAX:
        raise LedgerError(Code.CONFIG_INVALID, f"a devnet has 1 to {NODES_MAX} nodes")
    _claim(path)
    members = members or _member_names(node_count)
    ports = iter(free_ports(2 * len(members)))
    nodes = tuple(
        NodeEntry(f"{member}-1", member, f"{HOST}:{next(ports)}", f"{HOST}:{next(ports)}")
        for member in members
    )
    genesis = _genesis(path, name, nodes, protocol)
    write_new_file(genesis_path(path), genesis.raw)
    settings = dict(settings or {})
    settings["transport"] = {**settings.get("transport", {}), "insecure": insecure}
    for node in nodes:
        _make_node(path, node, genesis.raw, settings)
    profile = Profile.of_genesis(genesis, insecure=insecure)
    # All nodes are equally near. If all clients start at the same one, each reads the writes of the
    # previous one.
    replace(profile, first_node=profile.nodes[0].node_id).save(profile_path(path))
    layout = Layout(path, genesis.chain_id, nodes)
    layout.save()
    return layout


def check_members(members: Sequence[str]) -> None:
    """Raises CONFIG_INVALID unless these names can be those of a devnet's members."""
    if len(members) > NODES_MAX:
        detail = f"a devnet has at most {NODES_MAX} members, not {len(members)}"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    for position, member in enumerate(members):
        # Its node is MEMBER-1, which must be a name too, and must not look like an option.
        if not (member[:1].isalnum() and is_name(f"{member}-1")):
            rule = "1 to 62 of A-Z a-z 0-9 . _ -, beginning with a letter or digit"
            raise LedgerError(Code.CONFIG_INVALID, f"the name {excerpt(member)} is not {rule}")
        # The names become those of files, and some file systems ignore case.
        if member.lower() in map(str.lower, members[:position]):
            raise LedgerError(Code.CONFIG_INVALID, f"the member {member} is named twice")


def _claim(path: Path) -> None:
    if (path / FILE_NAME).exists():
        raise LedgerError(Code.CONFIG_INVALID, f"{path} holds a devnet already")
    if path.exists() and any(path.iterdir()):
        raise LedgerError(Code.CONFIG_INVALID, f"{path} is not empty and holds no devnet")
    with errors_naming(path):
        path.mkdir(parents=True, exist_ok=True)


def _member_names(count: int) -> list[str]:
    more = (f"member-{number}" for number in range(len(_MEMBERS) + 1, count + 1))
    return [*_MEMBERS, *more][:count]


def _genesis(path: Path, name: str, nodes: tuple[NodeEntry, ...], protocol: int) -> Genesis:
    """Creates every member's keys and returns the genesis file, signed by all admins."""
    admins = [Identity.generate(f"{node.member}/{DEFAULT_IDENTITY}") for node in nodes]
    members = [_member(path, node, admin) for node, admin in zip(nodes, admins, strict=True)]
    for admin in admins:
        admin.save(key_path(path, admin.name))
    return signed_genesis(name, members, admins, protocol)


def signed_genesis(
    name: str, members: Sequence[Member], admins: Sequence[Identity], protocol: int
) -> Genesis:
    """Returns the genesis file of a ledger that is founded now, signed by these admins."""
    genesis = Genesis.parse(build(name, time.time_ns() // 1000, members, protocol=protocol))
    for admin in admins:
        genesis = genesis.signed_by(Signer(IdentityName(admin.name), admin.key))
    return genesis


def _member(path: Path, node: NodeEntry, admin: Identity) -> Member:
    new = NewMember(
        member=node.member,
        node_id=node.name,
        admin=DEFAULT_IDENTITY,
        peer_address=node.peer_address,
        client_address=node.client_address,
    )
    member, _ = create_member(node_folder(path, node.name) / "keys", new, admin, passphrase=None)
    return member


def _make_node(path: Path, node: NodeEntry, raw: bytes, settings: Settings) -> None:
    folder = node_folder(path, node.name)
    folder.mkdir(parents=True, exist_ok=True)
    DataFolder.create(folder / "data", raw, NodeId(node.name))
    sections: Settings = {
        "node": {"id": node.name, "data_dir": "data", "genesis": "../../genesis.json"},
        "listen": {"client": node.client_address, "peer": node.peer_address},
        "allowance": {"default_mib": MIB_OF_A_NEW_NODE},
        **settings,
    }
    write_new_file(folder / "node.toml", tomli_w.dumps(sections).encode())


def free_ports(count: int) -> list[int]:
    """Returns unused ports in random order, so that two devnets rarely choose the same.

    Raises:
        LedgerError: CONFIG_INVALID when the variable names no ports, ADDRESS_IN_USE.
    """
    unassigned = (port for port in _shuffled(_allowed_ports()) if port not in _assigned)
    chosen = list(islice(filter(_is_free, unassigned), count))
    if len(chosen) < count:
        raise LedgerError(Code.ADDRESS_IN_USE, f"fewer than {count} ports are free on {HOST}")
    _assigned.update(chosen)
    return chosen


def _shuffled(ports: range) -> Iterator[int]:
    """Yields the ports in random order, and draws only as many as are taken."""
    left = list(ports)
    while left:
        yield left.pop(random.randrange(len(left)))  # noqa: S311 - a port is no secret


def _allowed_ports() -> range:
    text = os.environ.get(PORTS_VARIABLE)
    if text is None:
        return _PORTS
    first, _, last = text.partition("-")
    if not (first.isdecimal() and last.isdecimal() and 0 < int(first) <= int(last) < _PORTS_END):
        detail = f"{PORTS_VARIABLE}={text}: it takes two ports, as in 10000-10999"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    return range(int(first), int(last) + 1)


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        # Bind as a server does, so that a port in TIME_WAIT counts as free. On macOS, so would one
        # at which another program listens on all addresses.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, platform.is_linux())
        try:
            probe.bind((HOST, port))
        except OSError:
            return False
    return True
