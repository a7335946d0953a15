"""Cheap stand-ins for signatures: a hash keyed with the node's id, which no other node forges."""

import hashlib
from dataclasses import dataclass

from twinledger.consensus import NodeId


@dataclass(frozen=True, slots=True)
class SimulatedSignatures:
    """Signs and verifies for one node. Even a liar signs only as itself."""

    node: NodeId

    def sign(self, statement: bytes) -> bytes:
        """Returns this node's signature."""
        return _signature(self.node, statement)

    def verify(self, node: NodeId, statement: bytes, signature: bytes) -> bool:
        """Returns whether a node signed this."""
        return signature == _signature(node, statement)

    def owner(self, node: NodeId) -> str:
        """Returns the node itself: every node has its own owner here."""
        return node


def _signature(node: NodeId, statement: bytes) -> bytes:
    return hashlib.blake2b(statement, digest_size=8, key=node.encode()[:64]).digest()
