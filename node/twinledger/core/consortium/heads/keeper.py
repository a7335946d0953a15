"""The state machine that joins signing, gathering and suspicions.

The driver feeds it executed headers, the peers' cosignatures and the results of checks. It asks
``signing`` what to sign and ``next_check`` what to check, and acts on the returned ``Findings``.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from twinledger.core.consortium.heads.claims import Check, Purpose
from twinledger.core.consortium.heads.gathering import CertificateGatherer
from twinledger.core.consortium.heads.own_heads import OwnHeads
from twinledger.core.consortium.heads.signing import SigningRule
from twinledger.core.consortium.heads.suspicions import Question, Suspicions
from twinledger.core.consortium.witnesses import Certificate, WitnessSet
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.heads.cosignature import Cosignature
from twinledger.core.ledger.heads.evidence import Claim, Evidence, SignedHead

MAX_QUEUED_INSPECTIONS: Final = 256
"""The most claims that wait for inspection. Dropped ones return when witnesses sign again."""
INSPECTIONS_AT_ONCE: Final = 32


@frozen
class Findings:
    """The results of one step, for the driver to store and report.

    Attributes:
        certificate: A new certificate of this node's own head, to be stored.
        changes_witnesses: Whether that certificate is of a head at which the witnesses changed, and
            is either the first one or has more signatures.
        contrary: A certificate of a head that differs from this node's own head of that size. The
            node must stop.
        evidence: New evidence, to be stored.
        suspects: The names of witnesses newly seen to have signed another branch.
    """

    certificate: Certificate | None = None
    changes_witnesses: bool = False
    contrary: Certificate | None = None
    evidence: tuple[Evidence, ...] = ()
    suspects: tuple[str, ...] = ()


class HeadKeeper:
    """One node's state machine for heads."""

    def __init__(self, own: OwnHeads, signing: SigningRule, gathering: CertificateGatherer) -> None:
        """Joins the parts, each as it was restored from disk."""
        self.own = own
        self.signing = signing
        self.gathering = gathering
        self.suspicions = Suspicions(own)
        self.suspicions.follow(gathering.latest)
        self._to_inspect: dict[tuple[bytes, Checkpoint], Claim] = {}

    # Inputs.

    def executed(self, header: bytes, following: WitnessSet | None = None) -> Findings:
        """Adds the next executed header. ``following`` is the new set if the witnesses changed.

        After a restart, the stored certificate may be of a head that is only now executed again.

        Raises:
            LedgerError: DIVERGED if this node had signed another head of this size.
        """
        head = self.own.add(header)
        if following is not None:
            self.gathering.change(head.size, following)
            self.suspicions.follow(self.gathering.latest)
        if head.size == self.signing.signed_size:
            self.signing.check_own()
        for claim in self.gathering.claims(head.size):
            if self.own.differs(claim.signed.checkpoint):
                self._inspect(claim)
        certificate = self.gathering.certificate
        if certificate is not None and certificate.checkpoint.size == head.size:
            return Findings(contrary=certificate if certificate.checkpoint != head else None)
        return Findings()

    def signed(
        self, cosigned: Iterable[tuple[Checkpoint, Cosignature]], public_key: bytes
    ) -> Findings:
        """Records this node's own cosignatures, sizes ascending, after the signing mark was synced.

        This can yield evidence: the node's previous key may have signed another history, on a disk
        that was lost.
        """
        pairs = tuple(cosigned)
        self.signing.note(tuple(head for head, _ in pairs))
        claims = [Claim(public_key, SignedHead(*pair)) for pair in pairs]
        for claim in claims:
            self.gathering.claim(claim)
        return Findings(evidence=self._note(claims))

    def received(self, heads: Iterable[SignedHead], sender: str, *, leads: bool = False) -> None:
        """Records the signed heads that a peer sent.

        Args:
            heads: The peer's own signed heads, and those that it passes on.
            sender: The peer's witness name.
            leads: Whether the peer is the leader, which passes on cosignatures for certificates.
        """
        for head in heads:
            name = head.cosignature.name
            if head.checkpoint.origin != self.own.origin:
                continue
            previous = self.gathering.previous_key(name)
            if previous is not None and self._may_convict(claim := Claim(previous, head)):
                self._inspect(claim)
            # During a key change, only the signature check shows which of the two keys signed.
            for witness in self.gathering.named(name):
                claim = Claim(witness.public_key, head)
                if name == sender:
                    self.gathering.claim(claim)
                counts = leads and self.gathering.claim(claim, passed_on=True)
                if not (counts or name == sender) or self._may_convict(claim):
                    self._inspect(claim)

    def learned(self, certificate: Certificate) -> Findings:
        """Accepts a certificate of a change of the witnesses that the caller has checked.

        Changes must be accepted in order, because a skipped one would be missing from proofs. So
        while blocks are executed again, certificates that arrive too early are ignored and
        requested again later.
        """
        size = certificate.checkpoint.size
        if size != self.gathering.barrier or size > self.own.size:
            return Findings()
        return self._accept(certificate)

    def idle(self) -> None:
        """Queues every witness's newest claim for inspection, so that it can be passed on."""
        for claim in self.gathering.newest_claims():
            self._inspect(claim)

    # Work for the driver, and its results.

    def next_check(self) -> Check | None:
        """Returns the signatures to check next, or None if there are none."""
        ready = self.gathering.ready()
        if ready is not None:
            return ready
        batch = [self._to_inspect.pop(key) for key in list(self._to_inspect)[:INSPECTIONS_AT_ONCE]]
        if batch:
            return Check(Purpose.INSPECT, tuple(batch))
        return self.gathering.ready_as_passed_on()

    def checked(self, check: Check, valid: tuple[bool, ...]) -> Findings:
        """Processes the result of a check."""
        genuine = [claim for claim, is_valid in zip(check.claims, valid, strict=True) if is_valid]
        suspects = self.suspicions.suspects
        evidence = self._note(genuine)
        fresh = [
            claim for claim in genuine if claim.public_key in self.suspicions.suspects - suspects
        ]
        if fresh:
            self._inspect_suspects()
        findings = self._certify(check, valid) if check.purpose is Purpose.CERTIFY else Findings()
        return Findings(
            certificate=findings.certificate,
            changes_witnesses=findings.changes_witnesses,
            contrary=findings.contrary,
            evidence=evidence,
            suspects=tuple(claim.name for claim in fresh),
        )

    def answered(
        self, question: Question, root_within: bytes, path: tuple[bytes, ...]
    ) -> Evidence | None:
        """Processes the answer to a question of ``suspicions``; returns new evidence, if any."""
        return self.suspicions.answer(question, root_within, path)

    def _note(self, checked: Iterable[Claim]) -> tuple[Evidence, ...]:
        """Records claims whose signatures are valid; returns new evidence."""
        evidence = [self.suspicions.note(claim.public_key, claim.signed) for claim in checked]
        return tuple(proof for proof in evidence if proof is not None)

    def _certify(self, check: Check, valid: tuple[bool, ...]) -> Findings:
        if check.claims[0].signed.checkpoint.size < self.gathering.size:
            return Findings()  # a larger head was certified meanwhile
        certificate = self.gathering.certified(check.claims, valid)
        return Findings() if certificate is None else self._accept(certificate)

    def _accept(self, certificate: Certificate) -> Findings:
        if self.own.differs(certificate.checkpoint):
            self.gathering.set_aside(certificate.checkpoint)
            return Findings(contrary=certificate)
        changes = self.gathering.is_of_change(certificate)
        self.gathering.resume(certificate)
        return Findings(certificate=certificate, changes_witnesses=changes)

    def _inspect(self, claim: Claim) -> None:
        """Queues a claim for inspection. One above the executed size is ignored; it will recur."""
        head, key = claim.signed.checkpoint, claim.public_key
        if head.size > self.own.size or self.suspicions.seen.get(key) == claim.signed:
            return
        if self.own.differs(head) and self.suspicions.knows_enough_of(key):
            return
        if len(self._to_inspect) < MAX_QUEUED_INSPECTIONS:
            self._to_inspect[key, head] = claim

    def _may_convict(self, claim: Claim) -> bool:
        """Returns whether a claim is of another branch, or its signer has signed another branch."""
        differs = self.own.differs(claim.signed.checkpoint)
        return differs or self.suspicions.would_convict(claim.public_key)

    def _inspect_suspects(self) -> None:
        """Queues the suspects' newest claims on this node's branch, which may convict them."""
        for claim in self.gathering.newest_claims():
            if self.suspicions.would_convict(claim.public_key):
                self._inspect(claim)
