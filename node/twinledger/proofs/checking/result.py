"""The result of verifying a bundle: what is proven, by whom, as of when, and what is not."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from twinledger.consortium.recovery.file import RecoveryFile
from twinledger.consortium.witnesses import Certificate
from twinledger.ledger.header import BlockHeader
from twinledger.proofs.checking.rendering import time_text
from twinledger.proofs.checking.trust import TrustState


@dataclass(frozen=True, slots=True)
class CheckedClaim:
    """The result of checking a claim.

    Attributes:
        header: The block that the claim is about; the last one, if there are several.
        statements: What is proven, in sentences.
        not_proven: What a reader might wrongly take to be proven.
        facts: The proven data for programs, in JSON's types only.
    """

    header: BlockHeader
    statements: tuple[str, ...]
    not_proven: tuple[str, ...]
    facts: dict[str, Any]


@dataclass(frozen=True, slots=True)
class Proven:
    """The result of verifying a bundle, valid for anyone who trusts its anchor.

    Attributes:
        kind: The kind of the claim.
        chain_id: The chain, 32 bytes.
        certificate: The head that everything is proven under, with its signers and their times.
        witnesses: The number of witnesses.
        quorum: How many of them had to sign.
        claim: The checked claim.
        trusted: For the claim of a head: the trust state at that head.
        recovery: The recovery that opened the epoch, if it lies between the anchor and the head.
    """

    kind: str
    chain_id: bytes
    certificate: Certificate
    witnesses: int
    quorum: int
    claim: CheckedClaim
    trusted: TrustState | None
    recovery: RecoveryFile | None = None

    @property
    def signers(self) -> tuple[tuple[str, int], ...]:
        """The witnesses that signed the head, each with its time in seconds since 1970."""
        cosignatures = self.certificate.cosignatures
        return tuple((each.name, each.timestamp_s) for each in cosignatures)

    @property
    def sentences(self) -> tuple[str, ...]:
        """The proven statements, for people."""
        return (*self.claim.statements, *self._epoch)

    @property
    def not_proven(self) -> tuple[str, ...]:
        """The limits of the proof, for people."""
        newest = time_text(max(seconds for _, seconds in self.signers) * 1_000_000)
        height = self.certificate.checkpoint.height
        return (
            *self.claim.not_proven,
            f"what came after height {height}, the newest that was signed, last at {newest}",
            f"anything, if {self._conspiracy} of these witnesses or more lied together",
        )

    @property
    def _epoch(self) -> tuple[str, ...]:
        """A sentence about the recovery and the heights that may be lost, if there was one."""
        if self.recovery is None:
            return ()
        fork, lost, by = self.recovery.fork, self.recovery.may_be_lost, self.recovery.signed_by
        sentence = (
            f"epoch {self.recovery.epoch} goes on from height {fork.height}, signed by "
            f"{', '.join(by)}, after a quorum was lost for good"
        )
        if lost:
            sentence += f"; the former blocks at heights {lost[0]} to {lost[-1]} may be lost"
        return (sentence,)

    @property
    def _conspiracy(self) -> int:
        """The least number of lying witnesses that could certify two conflicting heads."""
        return max(1, 2 * self.quorum - self.witnesses)

    def as_json(self) -> dict[str, Any]:
        """Returns the result as a JSON object."""
        head = self.certificate.checkpoint
        return {
            "proven": True,
            "kind": self.kind,
            "chain_id": self.chain_id.hex(),
            "head": {"origin": head.origin, "size": head.size, "root": head.root.hex()},
            "signed_by": [
                {"witness": name, "time_s": seconds, "time": time_text(seconds * 1_000_000)}
                for name, seconds in self.signers
            ],
            "quorum": self.quorum,
            "witnesses": self.witnesses,
            "height": self.claim.header.height,
            "block_time_us": self.claim.header.time_us,
            "statements": list(self.sentences),
            "not_proven": list(self.not_proven),
            "facts": self.claim.facts,
        }
