"""The record of a member's node in the consortium's leaf: addresses, keys, certificates."""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import sha256
from typing import Final

from twinledger.consensus import NodeId
from twinledger.core.ledger import keys
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import MemberName

CERTIFICATE_BYTES_MAX: Final = 2_048
CERTIFICATES_MAX: Final = 2
"""A node has two transport certificates while it rotates from one to the other."""


@frozen
class NodeCertificate:
    """A transport certificate that the node may present.

    Attributes:
        der: X.509, self-signed, ECDSA P-256; at most 2,048 bytes. Execution treats it as opaque
            bytes, because library versions differ in what they accept as X.509, and execution must
            not. The code that opens connections parses it, and must tolerate any content.
        valid_until_us: The end of its validity, in microseconds since 1970.
    """

    der: bytes
    valid_until_us: int

    def to_json(self) -> object:
        """Returns its JSON form, which identifies the certificate by the SHA-256 of its DER."""
        return {"fingerprint": sha256(self.der).digest(), "valid_until_us": self.valid_until_us}


@frozen
class Node:
    """A member's node.

    Attributes:
        node_id: Its id, which is never reused.
        peer_address: The address for other nodes, host:port.
        client_address: The address for clients, host:port.
        voter: Whether it takes part in ordering, and cosigns heads for its member.
        witness_key: The Ed25519 key with which it cosigns heads, 32 bytes; used for nothing else.
        log_key: The Ed25519 key of the log's own line under a head that it serves, 32 bytes.
        certificates: Its transport certificates: one, or two during a rotation.
        disqualified: Whether this witness key was convicted of signing two histories. Its
            cosignatures no longer count, and its member's seat is empty until it has another key.
        previous_key: The witness key that this one replaced (``ledger.heads.endorsement``); None
            for a member's first key.
        previous_disqualified: Whether that previous key was itself convicted.
    """

    node_id: NodeId
    peer_address: str
    client_address: str
    voter: bool
    witness_key: bytes
    log_key: bytes
    certificates: tuple[NodeCertificate, ...]
    disqualified: bool = False
    previous_key: bytes | None = None
    previous_disqualified: bool = False

    @property
    def answers_for(self) -> bytes | None:
        """The previous witness key, if its heads can convict this key too.

        Otherwise a liar could escape by changing its key. A previous key that was itself convicted
        no longer matters: its member starts afresh.
        """
        return None if self.previous_disqualified else self.previous_key

    @property
    def vouching_keys(self) -> list[bytes]:
        """Its present and previous witness key, each unless it was convicted."""
        keys = (None if self.disqualified else self.witness_key, self.answers_for)
        return [key for key in keys if key]

    @property
    def cosigns(self) -> bool:
        """Whether it holds its member's seat among the witnesses.

        A member's first node gets the seat when it becomes a voter. A replacement gets it at once,
        so that a member does not lose its seat by replacing its node.
        """
        return self.voter or self.previous_key is not None

    def value(self) -> CanonicalValue:
        """Returns the node's entry in the consortium's leaf, without its id."""
        certificates: list[CanonicalValue] = [
            {"der": certificate.der, "valid_until_us": certificate.valid_until_us}
            for certificate in self.certificates
        ]
        previous: dict[str, CanonicalValue] = {}
        if self.previous_key is not None:
            previous["previous"] = {
                "disqualified": self.previous_disqualified,
                "witness_key": self.previous_key,
            }
        return {
            "peer_address": self.peer_address,
            "client_address": self.client_address,
            "voter": self.voter,
            "witness_key": self.witness_key,
            "log_key": self.log_key,
            "certificates": certificates,
            "disqualified": self.disqualified,
            **previous,
        }


def read_node(node_id: str, value: CanonicalValue) -> Node:
    """Decodes a node's entry in the consortium's leaf, or raises DATA_DAMAGED."""
    match value:
        case {
            "peer_address": str(peer_address),
            "client_address": str(client_address),
            "voter": bool(voter),
            "witness_key": bytes(witness_key),
            "log_key": bytes(log_key),
            "certificates": list(certificates),
            "disqualified": bool(disqualified),
            **other,
        } if other.keys() <= {"previous"}:
            previous_key, previous_disqualified = _read_previous(other)
            return Node(
                node_id=NodeId(node_id),
                peer_address=peer_address,
                client_address=client_address,
                voter=voter,
                witness_key=witness_key,
                log_key=log_key,
                certificates=tuple(_read_certificate(certificate) for certificate in certificates),
                disqualified=disqualified,
                previous_key=previous_key,
                previous_disqualified=previous_disqualified,
            )
        case _:
            raise record_damaged()


def witness_name(member: MemberName, node_id: NodeId) -> str:
    """Returns the name under which a node cosigns heads: member/node id."""
    return f"{member}/{node_id}"


def check_certificate_size(der: bytes) -> None:
    """Raises BAD_CERTIFICATE if a transport certificate is empty or too long."""
    if not 1 <= len(der) <= CERTIFICATE_BYTES_MAX:
        raise LedgerError(Code.BAD_CERTIFICATE, f"it has 1 to {CERTIFICATE_BYTES_MAX} bytes")


def check_node_keys(node: Node) -> None:
    """Raises BAD_KEY if the node's witness key or log key is invalid, or both are the same."""
    for key in (node.witness_key, node.log_key):
        keys.check_public_key(key)
    if node.witness_key == node.log_key:
        raise LedgerError(Code.BAD_KEY, f"node {node.node_id} has one key for two purposes")


def record_damaged() -> LedgerError:
    """Returns the error for a malformed consortium leaf."""
    return LedgerError(Code.DATA_DAMAGED, "the state's consortium record is not well-formed")


def _read_previous(other: Mapping[object, object]) -> tuple[bytes | None, bool]:
    """Returns the previous witness key, if any, and whether it was disqualified."""
    match other.get("previous"):
        case None if not other:
            return None, False
        case {"disqualified": bool(disqualified), "witness_key": bytes(witness_key)}:
            return witness_key, disqualified
        case _:
            raise record_damaged()


def _read_certificate(value: CanonicalValue) -> NodeCertificate:
    match value:
        case {"der": bytes(der), "valid_until_us": int(valid_until_us)} if (
            type(valid_until_us) is int
        ):
            return NodeCertificate(der, valid_until_us)
        case _:
            raise record_damaged()
