"""A profile: a TOML file that names a consortium and the nodes of it that a client trusts.

`devnet up` and `consortium profile` write it. It must come from a trusted source, because nothing
else distinguishes the consortium's nodes from any other server.
"""

import base64
import binascii
import tomllib
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from datetime import tzinfo
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.consortium.nodes import Node
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import owner_of
from twinledger.system.arguments.checking import checked_fields, checked_methods
from twinledger.system.files.text import plain_text
from twinledger.system.files.user_files import replace_file

if TYPE_CHECKING:
    from twinledger.core.inputs import zones
else:
    zones = deferred("twinledger.core.inputs.zones")

_TOP: Final = frozenset(
    {"chain_id", "first_node", "height", "insecure", "key", "nodes", "trust", "zone"}
)
_NODE: Final = frozenset({"id", "client_address", "peer_address", "certificates"})
_CHAIN_ID_BYTES: Final = 32


@checked_fields
@checked_methods
@dataclass(frozen=True, slots=True)
class TrustedNode:
    """A node of the consortium.

    Attributes:
        node_id: Its id.
        client_address: Its address for clients, host:port.
        peer_address: Its address for other nodes, host:port.
        certificates: The certificates (DER) that it may present, the newest last.
    """

    node_id: str
    client_address: str
    peer_address: str
    certificates: tuple[bytes, ...]

    @classmethod
    def of(cls, record: Node) -> "TrustedNode":
        """Returns the profile entry for a node's record on the ledger."""
        certificates = tuple(certificate.der for certificate in record.certificates)
        return cls(record.node_id, record.client_address, record.peer_address, certificates)


@checked_fields
@checked_methods
@dataclass(frozen=True, slots=True)
class Profile:
    """The chain and the nodes that a client trusts.

    Attributes:
        chain_id: The chain's id, 32 bytes.
        nodes: The nodes, in the order they are tried.
        height: The height at which the ledger had these node records.
        insecure: Whether connections are plaintext and unauthenticated: for a devnet on one
            machine.
        key: The signing key's file, if the profile names one.
        first_node: The id of the node that clients connect to first; empty for the nearest.
        file: The file from which it was loaded, if any.
        trust: The other members whose nodes may see any value that a client writes, as its own
            member's node may.
        zone: The IANA name of the zone of times that state none; empty if they are refused.
    """

    chain_id: bytes
    nodes: tuple[TrustedNode, ...]
    height: int = 0
    insecure: bool = False
    key: Path | None = None
    first_node: str = ""
    file: Path | None = field(default=None, compare=False, repr=False)
    trust: tuple[str, ...] = ()
    zone: str = ""

    @classmethod
    def load(cls, path: str | Path) -> "Profile":
        """Reads a profile; `key` is relative to the file.

        Raises:
            LedgerError: CONFIG_INVALID, naming the key and what is wrong with it.
        """
        path = Path(path)
        try:
            text = plain_text(path.read_bytes()).decode()
            return replace(_read(tomllib.loads(text), path.resolve().parent), file=path.absolute())
        except OSError as error:
            raise LedgerError(Code.CONFIG_INVALID, f"profile {path}: {error.strerror}") from error
        except (ValueError, RecursionError) as error:
            detail = f"{path} is not a valid profile: {error}"
            raise LedgerError(Code.CONFIG_INVALID, detail) from error

    @classmethod
    def of_genesis(cls, genesis: Genesis, *, insecure: bool = False) -> "Profile":
        """Returns the profile of the founding nodes that a genesis file names."""
        nodes = tuple(TrustedNode.of(record) for _, record in genesis.nodes)
        return cls(genesis.chain_id, nodes, insecure=insecure)

    @property
    def members(self) -> set[str]:
        """The members that its nodes belong to."""
        return {owner_of(node.node_id) for node in self.nodes}

    @property
    def time_zone(self) -> tzinfo | None:
        """The zone that `zone` names, if any."""
        return zones.read_zone_name(self.zone) if self.zone else None

    def for_others(self) -> "Profile":
        """Returns the chain and its nodes, without what this profile's user has chosen."""
        return Profile(self.chain_id, self.nodes, self.height, self.insecure)

    def save(self, path: str | Path) -> None:
        """Writes the profile, atomically replacing an existing file.

        Raises:
            LedgerError: CONFIG_INVALID when it cannot be written.
        """
        folder = Path(path).resolve().parent
        inside = self.key is not None and self.key.is_relative_to(folder)
        # A relative path still works after the profile and the key have been moved together.
        portable = replace(self, key=self.key.relative_to(folder)) if inside and self.key else self
        replace_file(Path(path), portable.to_toml().encode())

    def to_toml(self) -> str:
        """Returns the text of the profile's file."""
        import tomli_w  # noqa: PLC0415 - the base install lacks it, and only reads such files

        top: dict[str, object] = {"chain_id": self.chain_id.hex(), "height": self.height}
        if self.insecure:
            top["insecure"] = True
        if self.key is not None:
            top["key"] = self.key.as_posix()
        if self.first_node:
            top["first_node"] = self.first_node
        if self.trust:
            top["trust"] = list(self.trust)
        if self.zone:
            top["zone"] = self.zone
        tables = [tomli_w.dumps(top)]
        for node in self.nodes:
            table: dict[str, object] = {
                "id": node.node_id,
                "client_address": node.client_address,
                "peer_address": node.peer_address,
                "certificates": [base64.b64encode(der).decode() for der in node.certificates],
            }
            # tomli-w would write a short table inline, and the manual refers to `[[nodes]]`.
            tables.append("[[nodes]]\n" + tomli_w.dumps(table))
        return "\n".join(tables)

    def with_nodes(self, nodes: Iterable[TrustedNode], height: int) -> "Profile":
        """Returns the profile with the node records of a later height; ignores an earlier height.

        This is the only way in which a profile's trust changes, and the caller is responsible for
        the records: a client takes them from a certified head, never from a node's unproven answer.
        The user's order of the nodes is preserved, and new nodes are appended.
        """
        if height < self.height:
            return self
        order = {node.node_id: position for position, node in enumerate(self.nodes)}
        moved = tuple(sorted(nodes, key=lambda node: order.get(node.node_id, len(order))))
        first = self.first_node if self.first_node in {node.node_id for node in moved} else ""
        return replace(self, nodes=moved, height=height, first_node=first)

    def with_certificates(
        self, node_id: str, certificates: Iterable[bytes], height: int
    ) -> "Profile":
        """Returns the profile after the block at `height` gave a node these certificates (DER)."""
        recorded = tuple(certificates)
        nodes = (
            replace(node, certificates=recorded) if node.node_id == node_id else node
            for node in self.nodes
        )
        return self.with_nodes(nodes, height)


def _read(content: dict[str, Any], folder: Path) -> Profile:
    _only(content, _TOP, "")
    chain_id = _hex(content.get("chain_id"))
    insecure = content.get("insecure", False)
    key = content.get("key")
    height = content.get("height", 0)
    nodes = content.get("nodes")
    if type(insecure) is not bool:
        raise ValueError("insecure must be true or false")
    if type(height) is not int or height < 0:
        raise ValueError("height must be a whole number")
    if key is not None and not isinstance(key, str):
        raise ValueError("key must be the name of a file")
    if not isinstance(nodes, list) or not nodes:
        raise ValueError("nodes must be a list of at least one")
    trusted = tuple(_node(node, f"nodes[{i}]", insecure) for i, node in enumerate(nodes))
    first = content.get("first_node", "")
    ids = [node.node_id for node in trusted]
    if first != "" and first not in ids:
        raise ValueError(f"first_node is {first!r}, not one of the ids {', '.join(ids)}")
    key_file = folder / key if key else None
    trust = _members(content.get("trust", []))
    zone = _zone(content["zone"]) if "zone" in content else ""
    return Profile(chain_id, trusted, height, insecure, key_file, first, trust=trust, zone=zone)


def _zone(content: Any) -> str:
    if not isinstance(content, str) or zones.read_zone_name(content) is None:
        raise ValueError(f'zone must be an IANA name such as "Europe/Berlin", not {content!r}')
    return content


def _members(content: Any) -> tuple[str, ...]:
    if not isinstance(content, list) or not all(isinstance(member, str) for member in content):
        raise ValueError('trust must be a list of members, such as ["maker"]')
    return tuple(content)


def _node(content: Any, location: str, insecure: bool) -> TrustedNode:
    if not isinstance(content, dict):
        raise ValueError(f"{location} must be a table")  # noqa: TRY004 - a fault of the file
    if misplaced := sorted(content.keys() & _TOP):
        raise ValueError(f"{misplaced[0]} must stand above the first [[nodes]]")
    _only(content, _NODE, f"{location}.")
    texts = [content.get(key) for key in ("id", "client_address", "peer_address")]
    if not all(isinstance(text, str) and text for text in texts):
        raise ValueError(f"{location} needs id, client_address and peer_address")
    certificates = content.get("certificates", [])
    if not isinstance(certificates, list) or (not certificates and not insecure):
        raise ValueError(f"{location}.certificates must be a list of at least one")
    decoded = tuple(_der(encoded, f"{location}.certificates") for encoded in certificates)
    node_id, client_address, peer_address = map(str, texts)
    return TrustedNode(node_id, client_address, peer_address, decoded)


def _only(content: dict[str, Any], allowed: frozenset[str], location: str) -> None:
    unknown = sorted(content.keys() - allowed)
    if unknown:
        raise ValueError(f"unknown key {location}{unknown[0]}")


def _hex(value: Any) -> bytes:
    if isinstance(value, str) and len(value) == 2 * _CHAIN_ID_BYTES:
        return bytes.fromhex(value)
    raise ValueError("chain_id must be 64 hex digits")


def _der(value: Any, location: str) -> bytes:
    try:
        return base64.b64decode(value, validate=True)
    except (TypeError, binascii.Error) as error:
        raise ValueError(f"{location} must be base64: {error}") from error
