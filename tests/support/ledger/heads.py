"""Witnesses with keys that follow from their names, and heads over trees in memory."""

from collections.abc import Iterable

from tests.support.ledger.trees import MemoryHistory
from twinledger.core.ledger.heads.checkpoint import Checkpoint, origin_of
from twinledger.core.ledger.heads.cosignature import cosign
from twinledger.core.ledger.heads.evidence import Claim, SignedHead
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.trees.history_tree import root

CHAIN_ID = bytes(range(32))
ORIGIN = origin_of(CHAIN_ID)
NOW_S = 1_795_305_600


def witness_key(name: str) -> SigningKey:
    return SigningKey.load(b"witness".ljust(8, b".") + name.encode().ljust(24, b".")[:24])


def head_of(tree: MemoryHistory, size: int, origin: str = ORIGIN) -> Checkpoint:
    return Checkpoint(origin, size, root(tree, size))


def claim(name: str, checkpoint: Checkpoint, timestamp_s: int = NOW_S, *, by: str = "") -> Claim:
    """A head that a witness signed, with its own key or the one that follows from another name."""
    key = witness_key(by or name)
    made = cosign(key, name, checkpoint, timestamp_s)
    return Claim(key.public_key, SignedHead(checkpoint, made))


def history(*leaves: bytes) -> MemoryHistory:
    return MemoryHistory.of(leaves)


def branch(shared: int, name: bytes, length: int) -> Iterable[bytes]:
    """The leaves of a tree that leaves the common one after so many."""
    return [b"common %d" % n if n < shared else b"%s %d" % (name, n) for n in range(length)]
