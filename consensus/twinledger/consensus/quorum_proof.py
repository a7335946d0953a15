"""Quorum proofs: the signatures by which a node proves that a quorum agreed to a term or leader.

No node trusts a peer's claim of a term. A candidate first collects signed pre-votes and presents
them with its vote request; a leader presents the signed votes that it received. So a single lying
node can neither raise the terms of others nor lead them. BFT protocols call this a quorum
certificate.

Layout of a proof's bytes, big endian:

    u64  term
    u8   1 when the candidate was elected, 0 when it may campaign
    u8   length (1..255), then the candidate's id as UTF-8
    then for each signer, ids strictly ascending:
        u8  length (1..255), the id as UTF-8;  u8  length, the signature
"""

import struct
from enum import IntEnum
from itertools import pairwise
from typing import Final, Protocol, Self

from twinledger.consensus.types import MAX_NUMBER, NodeId, Term, value

_HEADER: Final = struct.Struct(">QB")
_STATEMENT: Final = struct.Struct(">BQ")


class Statement(IntEnum):
    """The kinds of signed statement. The numbers are part of the signed bytes: never reuse one."""

    PRE_VOTE = 1
    """The signer hears no leader, so the candidate may campaign in this term. Not binding."""
    VOTE = 2
    """The signer votes for the candidate in this term."""
    SUCCESSOR = 3
    """The signer leads the previous term and wants the candidate to lead this one."""


def statement(kind: Statement, term: Term, candidate: NodeId) -> bytes:
    """Returns the bytes that are signed."""
    return _STATEMENT.pack(kind, term) + candidate.encode()


class Signatures(Protocol):
    """Signing and verification, provided by the driver. Synchronous."""

    def sign(self, statement: bytes) -> bytes:
        """Returns this node's signature, at most 255 bytes."""
        ...

    def verify(self, node: NodeId, statement: bytes, signature: bytes) -> bool:
        """Returns whether a node signed this; False when the node is not known."""
        ...

    def owner(self, node: NodeId) -> str:
        """Returns the node's owner. Nodes of the same owner may collude."""
        ...


@value
class QuorumProof:
    """A quorum's signatures for one candidate in one term."""

    term: Term
    candidate: NodeId
    elected: bool
    """True if these are votes, False if they are pre-votes."""
    signatures: tuple[tuple[NodeId, bytes], ...]
    """Pairs of signer and signature, in ascending order of signer."""

    @property
    def statement(self) -> bytes:
        """The bytes that each signer signed."""
        kind = Statement.VOTE if self.elected else Statement.PRE_VOTE
        return statement(kind, self.term, self.candidate)

    def encode(self) -> bytes:
        """Returns the bytes that `decode` reads."""
        signed = (_short(node.encode()) + _short(signature) for node, signature in self.signatures)
        header = _HEADER.pack(self.term, self.elected) + _short(self.candidate.encode())
        return header + b"".join(signed)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Returns the proof that these bytes encode.

        Raises:
            ValueError: the bytes are malformed.
        """
        if len(data) < _HEADER.size:
            raise ValueError("a proof is cut short")
        term, elected = _HEADER.unpack_from(data)
        if not 0 < term < MAX_NUMBER or elected > 1:
            raise ValueError("a proof of an impossible term")
        parts = list[bytes]()
        offset = _HEADER.size
        while offset < len(data):
            end = offset + 1 + data[offset]
            if end > len(data):
                raise ValueError("a proof is cut short")
            parts.append(data[offset + 1 : end])
            offset = end
        if len(parts) % 2 == 0 or not all(parts[:1] + parts[1::2]):
            raise ValueError("a proof without a candidate, or with a nameless signer")
        candidate, *signers = (NodeId(part.decode()) for part in parts[:1] + parts[1::2])
        if any(left >= right for left, right in pairwise(signers)):
            raise ValueError("the signers of a proof are not strictly ascending")
        return cls(
            Term(term), candidate, bool(elected), tuple(zip(signers, parts[2::2], strict=True))
        )


def _short(data: bytes) -> bytes:
    return bytes([len(data)]) + data
