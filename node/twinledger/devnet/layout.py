"""The files in a devnet's folder.

devnet.json            the list of nodes; written last, it marks the folder as complete
genesis.json           the genesis file
profile.toml           the clients' profile: the nodes and their certificates
keys/MEMBER.NAME.key   one key file for each identity made here
nodes/NODE/node.toml   the node's settings
nodes/NODE/keys/       its private keys
nodes/NODE/data/       its data folder
nodes/NODE/node.log    its log
nodes/NODE/node.pid    its process id, while it runs
mirror/                the mirror's database, log, address and token
"""

import json
from dataclasses import asdict, field
from pathlib import Path
from typing import Any, Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.system.credentials.identity import Identity
from twinledger.system.credentials.key_files import AskPassphrase, passphrase_of_environment
from twinledger.system.credentials.profile import Profile
from twinledger.system.files.text import plain_text
from twinledger.system.files.user_files import replace_file

FORMAT: Final = 1
FILE_NAME: Final = "devnet.json"
DEFAULT_IDENTITY: Final = "admin"
"""Each member's first identity, which the genesis file names."""


@frozen
class NodeEntry:
    """One node's entry in devnet.json.

    Attributes:
        folder: The node's folder, absolute or relative to the devnet's; empty for nodes/NAME.
        seen_height: A height at which the ledger had the node; None until it has been seen there.
    """

    name: str
    member: str
    client_address: str
    peer_address: str
    folder: str = ""
    seen_height: int | None = 0


@frozen
class Layout:
    """A devnet's folder.

    Attributes:
        path: The folder, absolute.
        chain_id: The chain its nodes keep, 32 bytes.
        nodes: Its nodes, in the order they were made or added.
        retired: Its former nodes, which were replaced or whose members were removed.
        first_member: The member whose admin signs by default; empty for that of the first node.
    """

    path: Path
    chain_id: bytes
    nodes: tuple[NodeEntry, ...]
    retired: tuple[NodeEntry, ...] = ()
    first_member: str = field(default="", compare=False)

    @property
    def genesis(self) -> Path:
        """The genesis file."""
        return genesis_path(self.path)

    @property
    def profile(self) -> Profile:
        """The clients' profile, as `devnet up`, `status` or `restart` last saved it."""
        return Profile.load(profile_path(self.path))

    @property
    def members(self) -> tuple[str, ...]:
        """The members, in the order of their nodes."""
        return tuple(dict.fromkeys(node.member for node in self.nodes))

    @property
    def default_member(self) -> str:
        """The member whose admin signs unless another identity is named."""
        return self.first_member or self.members[0]

    @property
    def client_addresses(self) -> tuple[str, ...]:
        """The nodes' client addresses."""
        return tuple(node.client_address for node in self.nodes)

    def node(self, name: str) -> NodeEntry:
        """Returns the node with this name.

        Raises:
            LedgerError: NO_SUCH_NODE, listing the existing nodes.
        """
        for node in self.nodes:
            if node.name == name:
                return node
        if name in [node.name for node in self.retired]:
            name += " is retired: it was replaced, or its member was removed"
        existing = ", ".join(node.name for node in self.nodes)
        raise LedgerError(Code.NO_SUCH_NODE, f"{name}; there are {existing}")

    def node_of(self, member: str) -> NodeEntry:
        """Returns a member's node, or the first one if that member has none here."""
        return next((node for node in self.nodes if node.member == member), self.nodes[0])

    def node_folder(self, node: NodeEntry) -> Path:
        """Returns the folder of a node."""
        return self.path / node.folder if node.folder else node_folder(self.path, node.name)

    def key_file(self, identity: str) -> Path:
        """Returns the path of the key file of an identity (member/name).

        The admin key of a member that joined may still be where `join init` made it.
        """
        own = key_path(self.path, identity)
        beside_nodes = (self.node_folder(node) / own.name for node in (*self.nodes, *self.retired))
        return next((file for file in (own, *beside_nodes) if file.exists()), own)

    def identity(
        self, name: str | None = None, ask: AskPassphrase = passphrase_of_environment
    ) -> Identity:
        """Loads an identity; the default member's admin when none is named.

        Raises:
            LedgerError: CONFIG_INVALID when there is no such key, or its file holds another's;
                KEY_LOCKED when it is sealed and `ask` gets no passphrase that opens it.
        """
        usual = f"{self.default_member}/{DEFAULT_IDENTITY}"
        wanted = name or usual
        file = self.key_file(wanted)
        if wanted != usual and not file.exists():
            detail = (
                f"{file.parent} has no key for {wanted}; name an identity like {usual},"
                " or give the key file with --key"
            )
            raise LedgerError(Code.CONFIG_INVALID, detail)
        identity = Identity.load(file, ask)
        if identity.name != wanted:
            raise LedgerError(Code.CONFIG_INVALID, f"{file} is the key of {identity.name}")
        return identity

    def save(self) -> None:
        """Writes devnet.json."""
        content = {
            "format": FORMAT,
            "chain_id": self.chain_id.hex(),
            "first_member": self.default_member,
            "nodes": [asdict(node) for node in self.nodes],
            "retired": [asdict(node) for node in self.retired],
        }
        replace_file(self.path / FILE_NAME, (json.dumps(content, indent=2) + "\n").encode())

    @classmethod
    def load(cls, path: str | Path) -> "Layout":
        """Reads a devnet's folder.

        Raises:
            LedgerError: CONFIG_INVALID or FORMAT_UNKNOWN.
        """
        path = Path(path).resolve()
        file = path / FILE_NAME
        try:
            content = json.loads(plain_text(file.read_bytes()).decode())
        except OSError as error:
            detail = f"{path} is no devnet: {FILE_NAME}: {error.strerror}"
            raise LedgerError(Code.CONFIG_INVALID, detail) from error
        except ValueError as error:
            raise LedgerError(Code.CONFIG_INVALID, f"{file} is not JSON: {error}") from error
        return _read(file, content)


def genesis_path(folder: Path) -> Path:
    """Returns the genesis file of the devnet in `folder`."""
    return folder / "genesis.json"


def profile_path(folder: Path) -> Path:
    """Returns the profile of the devnet in `folder`."""
    return folder / "profile.toml"


def key_path(folder: Path, identity: str) -> Path:
    """Returns the key file of an identity (member/name) of the devnet in `folder`."""
    return folder / "keys" / f"{identity.replace('/', '.')}.key"


def node_folder(folder: Path, node: str) -> Path:
    """Returns the folder of a node of the devnet in `folder`."""
    return folder / "nodes" / node


def _read(file: Path, content: Any) -> Layout:
    version = content.get("format") if isinstance(content, dict) else None
    if version != FORMAT:
        raise LedgerError(Code.FORMAT_UNKNOWN, f"{file} has format {version}, not {FORMAT}")
    try:
        nodes = tuple(NodeEntry(**node) for node in content["nodes"])
        retired = tuple(NodeEntry(**node) for node in content.get("retired", ()))
        chain_id = bytes.fromhex(content["chain_id"])
        return Layout(file.parent, chain_id, nodes, retired, content.get("first_member", ""))
    except (KeyError, TypeError, ValueError) as error:
        raise LedgerError(Code.CONFIG_INVALID, f"{file}: {error!r}") from error
