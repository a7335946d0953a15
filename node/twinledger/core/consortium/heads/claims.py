"""Claims, which are cosignatures that have not been checked yet, and the jobs that check them.

Only the largest heads of each witness are kept. A node that is catching up receives every head long
before it has executed the block, so adding a claim must never scan all stored claims.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import Enum, auto
from typing import Final

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.evidence import Claim

MAX_CLAIMS: Final = 1_024
"""When a witness claims more than twice this many heads, only this many stay: the largest."""

Head = tuple[int, bytes]
"""The size and the root of a head."""


def head_of(claim: Claim) -> Head:
    """Returns the head that a claim is about."""
    return claim.signed.checkpoint.size, claim.signed.checkpoint.root


class Claims:
    """The claims of all witnesses, indexed by witness and by size."""

    def __init__(self, *, one_of_a_size: bool = False) -> None:
        """With ``one_of_a_size``, a claim replaces any other of the same witness and size."""
        self._one_of_a_size = one_of_a_size
        self._by_key: dict[bytes, dict[Head, Claim]] = {}
        self._by_size: dict[int, dict[bytes, dict[bytes, Claim]]] = {}
        """The claims by size, then root, then public key."""

    def add(self, claim: Claim, spared: int | None) -> None:
        """Stores a claim, replacing the witness's earlier claim of the same head.

        If the witness has too many claims, its smallest heads are dropped, except those of the size
        ``spared``. Many are dropped at once, so that most calls need no search.
        """
        size, root = head_of(claim)
        by_head = self._by_key.setdefault(claim.public_key, {})
        if self._one_of_a_size:
            for claims in self.of_size(size).values():
                if claim.public_key in claims:
                    self.drop(claims[claim.public_key])
                    break
        by_head[size, root] = claim
        self._by_size.setdefault(size, {}).setdefault(root, {})[claim.public_key] = claim
        if len(by_head) > 2 * MAX_CLAIMS:
            for head in sorted(head for head in by_head if head[0] != spared)[:-MAX_CLAIMS]:
                self.drop(by_head[head])

    def drop(self, claim: Claim) -> None:
        """Removes a claim, unless another claim of the same head has replaced it."""
        size, root = head_of(claim)
        by_head = self._by_key.get(claim.public_key, {})
        if by_head.get((size, root)) != claim:
            return
        del by_head[size, root]
        roots = self._by_size[size]
        del roots[root][claim.public_key]
        if not roots[root]:
            del roots[root]
        if not roots:
            del self._by_size[size]

    def forget_below(self, size: int) -> None:
        """Removes the claims of all heads smaller than ``size``."""
        for below in [earlier_size for earlier_size in self._by_size if earlier_size < size]:
            for root, claims in self._by_size.pop(below).items():
                for key in claims:
                    del self._by_key[key][below, root]

    def get(self, public_key: bytes, head: Head) -> Claim | None:
        """Returns a witness's claim of a head, if there is one."""
        return self._by_key.get(public_key, {}).get(head)

    def of_size(self, size: int) -> Mapping[bytes, Mapping[bytes, Claim]]:
        """Returns the claims of one size, by root and then by public key."""
        return self._by_size.get(size, {})

    def up_to(self, size: int) -> Iterator[tuple[Head, Mapping[bytes, Claim]]]:
        """Yields each head of at most this size, with its claims by public key."""
        for old_size in [known_size for known_size in self._by_size if known_size <= size]:
            for root, claims in self._by_size[old_size].items():
                yield (old_size, root), claims

    def by_witness(self) -> Iterator[tuple[bytes, Mapping[Head, Claim]]]:
        """Yields the public key and the claims of every witness that has made a claim."""
        yield from self._by_key.items()


class Purpose(Enum):
    """The reason for checking signatures."""

    CERTIFY = auto()
    """A quorum claims one head, so valid signatures would make a certificate."""
    INSPECT = auto()
    """Single claims must be checked before they are passed on or used as evidence."""


@frozen
class Check:
    """A batch of claims to be checked. Any thread can run it.

    Attributes:
        purpose: The reason for the check.
        claims: The claims. For CERTIFY they are all about the same head.
    """

    purpose: Purpose
    claims: tuple[Claim, ...]

    def run(self) -> tuple[bool, ...]:
        """Returns whether each claim's signature is valid. Takes about 60 microseconds a claim."""
        return tuple([_is_valid(claim) for claim in self.claims])


def _is_valid(claim: Claim) -> bool:
    try:
        claim.check()
    except LedgerError:
        return False
    return True
