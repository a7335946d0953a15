"""Signatures of votes, made with the keys of the nodes' transport certificates."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from twinledger.consensus import NodeId
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.names import owner_of
from twinledger.server.peers.node_records import NodeRecords
from twinledger.system.credentials.certificates import private_key, public_key
from twinledger.system.credentials.channels import Credential

SIGNATURE_BYTES_MAX: Final = 72
"""The maximum size of an ECDSA P-256 signature in DER."""

_DOMAIN: Final = b"twinledger/v1/vote\x00"
_ALGORITHM: Final = ec.ECDSA(hashes.SHA256())


@dataclass(frozen=True, slots=True)
class NodeSignatures:
    """Signs with the oldest key of this node's record; verifies by the records of others.

    A peer that was away while this node changed its certificate knows only the old one, and trusts
    it for as long as it is valid.
    """

    chain_id: bytes
    records: NodeRecords
    held: Callable[[], Sequence[Credential]]

    def sign(self, statement: bytes) -> bytes:
        """Returns this node's signature."""
        return sign_with(self.records.presentable(self.held())[-1], self.chain_id, statement)

    def verify(self, node: NodeId, statement: bytes, signature: bytes) -> bool:
        """Returns whether a node signed this with a key of its record.

        For this node itself, any key that it presents counts too: its record may lag behind its
        keys, and its own vote may be needed to elect the leader that will bring it the newer
        record.
        """
        record = self.records.nodes.get(node)
        certificates = {certificate.der for certificate in record.certificates} if record else set()
        if record and node == self.records.own_id:
            certificates |= {
                credential.certificate for credential in self.records.presentable(self.held())
            }
        signed = _DOMAIN + self.chain_id + statement
        return any(_verifies(certificate, signature, signed) for certificate in certificates)

    def owner(self, node: NodeId) -> str:
        """Returns the member whose node it is."""
        return owner_of(node)


def sign_with(own: Credential, chain_id: bytes, statement: bytes) -> bytes:
    """Returns the signature of a statement made with this credential."""
    return _private_key(own.key).sign(_DOMAIN + chain_id + statement, _ALGORITHM)


def _verifies(certificate: bytes, signature: bytes, signed: bytes) -> bool:
    key = _public_key(certificate)
    if key is None:
        return False
    try:
        key.verify(signature, signed, _ALGORITHM)
    except InvalidSignature:
        return False
    return True


@lru_cache(maxsize=16)
def _private_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    return private_key(pem)


@lru_cache(maxsize=1_024)
def _public_key(certificate: bytes) -> ec.EllipticCurvePublicKey | None:
    """Returns a certificate's key; None if the ledger holds something else in its stead."""
    try:
        return public_key(certificate)
    except LedgerError:
        return None
