"""The state's records of evidence that disqualified a witness key."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from twinledger.core.ledger.canonical import MapForm
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.state import SortedState, split_leaf

CONVICTIONS: Final = b"evidence/"
_FORM: Final = MapForm(evidence=bytes, height=int, submitter=str)


@frozen
class Conviction:
    """Evidence that the ledger has executed. It is never deleted.

    Attributes:
        content: The evidence, as canonical bytes.
        height: The block that disqualified the key.
        submitter: The first author of the transaction that submitted it.
    """

    content: bytes
    height: int
    submitter: str

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        return _FORM.encode(self.content, self.height, self.submitter)

    @classmethod
    def decode(cls, raw: bytes) -> Conviction:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        content, height, submitter = split_leaf(_FORM, raw)
        return cls(content, height, submitter)


def convictions(state: SortedState) -> Iterator[Conviction]:
    """Yields all evidence in a state, ordered by the convicted keys."""
    for _, raw in state.scan(CONVICTIONS):
        yield Conviction.decode(raw)
