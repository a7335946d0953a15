"""Signatures to be checked: a value that any thread can run, and what comes of it."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto

from twinledger.ledger.errors import LedgerError
from twinledger.ledger.heads.evidence import Claim


class Purpose(Enum):
    """Why signatures are checked."""

    CERTIFY = auto()
    """A quorum claims one head."""
    LOOK = auto()
    """Something about single witnesses is worth knowing for certain."""


@dataclass(frozen=True, slots=True)
class Check:
    """Claims to be checked.

    Attributes:
        purpose: What for.
        claims: The claims; those of CERTIFY are all of one head.
    """

    purpose: Purpose
    claims: tuple[Claim, ...]

    def run(self) -> tuple[bool, ...]:
        """Whether each claim is true; some 60 microseconds for each."""
        return tuple([_holds(claim) for claim in self.claims])


def _holds(claim: Claim) -> bool:
    try:
        claim.check()
    except LedgerError:
        return False
    return True
