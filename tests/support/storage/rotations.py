"""A chain on disk whose witness changes its key, and the certificates of those changes."""

from scripts.benchmark.chain import Chain, witness_key
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.witnesses import certify, witness_set
from twinledger.core.ledger.heads.checkpoint import Checkpoint, origin_of
from twinledger.core.ledger.heads.cosignature import cosign
from twinledger.core.ledger.keys import SigningKey
from twinledger.server.storage.chain.proofs import ChainProofs

CHANGES = (11, 25)


def rotate(chain: Chain) -> None:
    """Appends a block in which the only member gives its node a new witness key."""
    done = chain.change_witness_key(key_after(chain.height + 1))
    assert b"COMMITTED" in done.receipts[0]


def key_after(height: int) -> SigningKey:
    """Returns the witness key that is in force after a block."""
    changed = [each for each in CHANGES if each <= height]
    return SigningKey.load(bytes([changed[-1]]) * 32) if changed else witness_key("utility")


def certificate(chain: Chain, size: int) -> bytes:
    """Returns the head of a size, signed by the witness from before its newest block."""
    leaf = chain.stores.chain.consortium_at(max(size - 2, 0))
    witnesses = witness_set(Consortium.decode(leaf))
    root = ChainProofs(chain.stores.chain).history_root(size)
    head = Checkpoint(origin_of(chain.genesis.chain_id), size, root)
    signed = cosign(key_after(size - 2), witnesses.witnesses[0].name, head, 1_795_000_000)
    return certify(witnesses, head, [signed]).encode()


def of_changes(chain: Chain) -> list[bytes]:
    return [raw for _, raw in chain.stores.heads.changes()]
