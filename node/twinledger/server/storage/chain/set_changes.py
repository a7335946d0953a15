"""The changes of the witness set in a chain, and the witnesses that must certify each.

The set before a block certifies the head that ends at it, even if the block changes the set. The
exception is a block that opens an epoch: its head is certified by the set after it.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.witnesses import Certificate, check_certificate, witness_set
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import origin_of
from twinledger.core.ledger.trees.history_tree import root
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.records import after_prefix, consortium_key, decode_height

_CONSORTIUMS = b"c"


@dataclass(frozen=True, slots=True)
class SetChange:
    """A block that changed the witness set.

    Attributes:
        height: Its height.
        leaf: The consortium's leaf after it.
        before: The consortium before it.
        after: The consortium after it.
    """

    height: int
    leaf: bytes
    before: Consortium
    after: Consortium

    @property
    def certifier(self) -> Consortium:
        """The consortium whose witnesses certify the head that ends at it."""
        return self.before if self.before.epoch == self.after.epoch else self.after

    @property
    def size(self) -> int:
        """The size of the head that ends at it."""
        return self.height + 1


def set_changes(chain: ChainReader) -> Iterator[SetChange]:
    """Yields every change of the witness set since genesis, ascending.

    Raises:
        LedgerError: DATA_DAMAGED.
    """
    previous: Consortium | None = None
    for key, leaf in chain.view.scan(consortium_key(1), after_prefix(_CONSORTIUMS)):
        previous = previous or Consortium.decode(chain.consortium_at(0))
        after = Consortium.decode(leaf)
        if after.set_number != previous.set_number:
            yield SetChange(decode_height(key[1:]), leaf, previous, after)
        previous = after


def check_certified(
    raw: bytes, consortium: Consortium, chain: ChainReader, chain_id: bytes
) -> Certificate:
    """Checks a certificate of one of this chain's heads against the certifying consortium.

    Raises:
        LedgerError: CERTIFICATE_INVALID, also for a head of another history; QUORUM_MISSING;
            HEIGHT_NOT_REACHED.
    """
    origin = origin_of(chain_id, consortium.epoch)
    certificate = check_certificate(raw, witness_set(consortium), origin)
    head = certificate.checkpoint
    size = (chain.applied_height or 0) + 1
    if head.size > size:
        raise LedgerError(
            Code.HEIGHT_NOT_REACHED, f"its size is {head.size}, the local size {size}"
        )
    if head.root != root(chain.trees, head.size):
        detail = f"what it certifies at size {head.size} is another history"
        raise LedgerError(Code.CERTIFICATE_INVALID, detail)
    return certificate
