"""Takes the folder of `join init` to a node that is ready to run, with a profile for its admin."""

import ipaddress
import os
import socket
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final

from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.consortium.members import Member, Node
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import host_and_port
from twinledger.server.configuration import Configuration, load
from twinledger.server.maintenance.joining import JOIN_FILE
from twinledger.server.maintenance.node_folder import (
    config_text,
    require_no_node,
    write_node_folder,
)
from twinledger.server.remedies import ADMIN_PROFILE
from twinledger.server.setup_faults import names_loopback
from twinledger.system.credentials.profile import Profile, TrustedNode
from twinledger.system.files import paths
from twinledger.system.files.signed_files import load_join
from twinledger.system.files.user_files import read_file

_PEERS_PROFILE: Final = "peers.toml"
_JOINING: Final = f'join = "{JOIN_FILE}"\npeers_profile = "{_PEERS_PROFILE}"\n'


@dataclass(frozen=True, slots=True)
class Listen:
    """The addresses that the operator chose; None leaves the choice to `local_address`."""

    client: str | None = None
    peer: str | None = None
    http: str | None = None


@dataclass(frozen=True, slots=True)
class NodeSetup:
    """A node that is ready to run: its settings file, and the profile for its admin."""

    config: Path
    settings: Configuration
    profile: Profile
    record: Node

    @property
    def is_behind_proxy(self) -> bool:
        """Whether it listens on loopback for callers who know it by another address."""
        listen, record = self.settings.listen, self.record
        ports = (listen.peer, record.peer_address), (listen.client, record.client_address)
        return any(_is_loopback(local) and not _is_loopback(public) for local, public in ports)


def set_up_node(
    folder: Path, genesis: Genesis, peers: Path | None, key: Path | None, listen: Listen
) -> NodeSetup:
    """Writes the node's folder and the admin's profile. Nothing is written if a check fails.

    Args:
        folder: The folder of `join init`.
        genesis: The genesis file with all signatures.
        peers: A profile from after the admission, for a node that `genesis` does not name.
        key: The key that the profile names, instead of the admin's key in the folder.
        listen: Where the node listens.

    Raises:
        LedgerError: those of `make_node_folder`; WRONG_CHAIN for the profile.
    """
    require_no_node(folder)
    _require_first_setup(folder)
    _require_no_contradiction(listen)
    genesis.require_signed()
    if not paths.exists(folder / JOIN_FILE):
        detail = f"{folder} has no {JOIN_FILE}; name the folder that your keys were made in"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    member = load_join(folder / JOIN_FILE).member
    (record,) = member.nodes
    is_founder = any(node.node_id == record.node_id for _, node in genesis.nodes)
    if is_founder:
        _require_unchanged(member, genesis)
    elif peers is None:
        raise _not_a_founder(folder, record)
    trusted = _peers(peers, genesis, record) if peers else Profile.of_genesis(genesis)
    profile = replace(trusted, key=_admin_key(folder, member, key))

    addresses = (
        listen.client or local_address(record.client_address),
        listen.peer or local_address(record.peer_address),
    )
    lines = "" if is_founder else _JOINING
    files = {} if is_founder else {_PEERS_PROFILE: trusted.to_toml().encode()}
    text = config_text(record, addresses, lines, listen.http)
    config = write_node_folder(folder, genesis, record, text, files)
    profile.save(folder / ADMIN_PROFILE)
    return NodeSetup(config, load(config), profile, record)


def local_address(public: str) -> str:
    """Returns where a node listens whom others know by this address.

    That is the address itself if this machine has it, and otherwise all of the machine's. A name is
    never used: it may resolve to loopback here, or to a router that forwards the port.
    """
    if _is_loopback(public):
        return public
    host, port = host_and_port(public)
    try:
        family = socket.AF_INET6 if ipaddress.ip_address(host).version == 6 else socket.AF_INET  # noqa: PLR2004
        with socket.socket(family) as trial:
            trial.bind((host, 0))
    except ValueError, OSError:  # a name, or the address of another machine
        return f"{'[::]' if ':' in host else '0.0.0.0'}:{port}"  # noqa: S104
    return public


def _is_loopback(address: str) -> bool:
    return names_loopback(host_and_port(address)[0])


def _require_unchanged(member: Member, genesis: Genesis) -> None:
    """Refuses a genesis file whose author gave this member other admins, keys or addresses."""
    if member not in genesis.members:
        detail = f"it does not describe {member.name} as the {JOIN_FILE} in this folder does"
        raise LedgerError(Code.GENESIS_INVALID, detail)


def _not_a_founder(folder: Path, record: Node) -> LedgerError:
    setting_up = Step.SET_UP_NEWCOMER.inline(folder=folder)
    return LedgerError(
        Code.CONFIG_INVALID,
        f"the genesis file does not name {record.node_id}. Once it is admitted, have a member send"
        f" you the file of {Step.WRITE_PEERS}, and run {setting_up}",
    )


def _peers(path: Path, genesis: Genesis, record: Node) -> Profile:
    """Reads another member's profile, without the settings that were meant for that member."""
    profile = Profile.load(path)
    if profile.chain_id != genesis.chain_id:
        detail = f"{path} is for chain {profile.chain_id.hex()}, unlike the genesis file"
        raise LedgerError(Code.WRONG_CHAIN, detail)
    if profile.insecure:
        raise LedgerError(Code.CONFIG_INVALID, f"{path} is the profile of a devnet without TLS")
    own = next((node for node in profile.nodes if node.node_id == record.node_id), None)
    if own is None:
        detail = f"{path} does not name {record.node_id}; get one from after its admission"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    if not set(own.certificates) & set(TrustedNode.of(record).certificates):
        detail = f"{path} names another {record.node_id} than the {JOIN_FILE} in this folder"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    return profile.for_others()


def _admin_key(folder: Path, member: Member, key: Path | None) -> Path | None:
    if key is not None:
        read_file(key, Code.CONFIG_INVALID)
        return key.resolve()
    own = (folder / f"{member.name}.{admin.name}.key" for admin in member.admins)
    return next((path.resolve() for path in own if paths.exists(path)), None)


def _require_first_setup(folder: Path) -> None:
    """Refuses what is left of a node, which an empty data folder would let vote a second time."""
    if paths.exists(profile := folder / ADMIN_PROFILE):
        detail = f"{profile} shows that a node was set up here. Only if it never ran, delete that"
        raise LedgerError(Code.DATA_MISSING, f"{detail} file and try again")


def _require_no_contradiction(listen: Listen) -> None:
    for name, address in asdict(listen).items():
        variable = f"TWINLEDGER_LISTEN__{name.upper()}"
        if address and os.environ.get(variable, address) != address:
            raise LedgerError(Code.CONFIG_INVALID, f"{variable} would override --listen-{name}")
