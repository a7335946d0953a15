"""A node that signs an invented history beside the true one. Only tests start it."""

import sys
from hashlib import sha256
from pathlib import Path

from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.heads.cosignature import cosign
from twinledger.core.ledger.heads.evidence import SignedHead
from twinledger.server.certifying.heads import Cosigned, Heads, encode_head
from twinledger.server.main import run

honest = Heads._distribute


async def lying(heads: Heads, cosigned: Cosigned) -> None:
    """Sends all peers an invented head, one block below the newest, and then the true heads."""
    head, cosignature = cosigned[-1]
    if head.size > 1:
        root = sha256(b"another history").digest()
        invented = Checkpoint(head.origin, head.size - 1, root)
        signed = cosign(heads.witness.signer, heads.witness.name, invented, cosignature.timestamp_s)
        for peer in heads.network.transport.peers.values():
            peer.cosign([encode_head(SignedHead(invented, signed))])
    await honest(heads, cosigned)


Heads._distribute = lying  # type: ignore[method-assign,assignment]
sys.exit(run(Path(sys.argv[sys.argv.index("--config") + 1])))
