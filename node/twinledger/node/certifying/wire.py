"""Signed heads as they travel between nodes."""

from twinledger.ledger.heads.checkpoint import Checkpoint
from twinledger.ledger.heads.cosignature import Cosignature
from twinledger.ledger.heads.evidence import SignedHead
from twinledger.v1.peer_service_pb2 import CosignatureBatch, HeadCosignature


def encode(head: SignedHead) -> HeadCosignature:
    """Return the message of a signed head; its origin is the stream's chain."""
    made = head.cosignature
    return HeadCosignature(
        signer=made.name,
        size=head.checkpoint.size,
        root=head.checkpoint.root,
        timestamp_s=made.timestamp_s,
        signature=made.signature,
    )


def decode(batch: CosignatureBatch, origin: str) -> list[SignedHead]:
    """Return the heads of a batch that is within its bounds; no signature is checked."""
    return [
        SignedHead(
            Checkpoint(origin, wire.size, wire.root),
            Cosignature(wire.signer, wire.timestamp_s, wire.signature),
        )
        for wire in batch.cosignatures
    ]
