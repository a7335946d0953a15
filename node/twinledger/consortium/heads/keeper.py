"""Everything a node knows and owes about heads, in one state machine.

The driver gives it executed headers, what peers send, and what came of checks; it asks ``signing``
what to sign, ``next_check`` what to check, and acts on what ``Findings`` says.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from twinledger.consortium.heads.claims import Check, Purpose
from twinledger.consortium.heads.gathering import Gathering
from twinledger.consortium.heads.own_heads import OwnHeads
from twinledger.consortium.heads.signing import Signing
from twinledger.consortium.heads.suspicions import Question, Suspicions
from twinledger.consortium.witnesses import Certificate, WitnessSet
from twinledger.ledger.heads.checkpoint import Checkpoint
from twinledger.ledger.heads.cosignature import Cosignature
from twinledger.ledger.heads.evidence import Claim, Evidence, SignedHead

MAX_LOOKS: Final = 256
"""Claims that wait to be looked at; more are dropped, and come again when witnesses sign again."""
LOOKS_AT_ONCE: Final = 32


@dataclass(frozen=True, slots=True)
class Findings:
    """What came of a step, for the driver to keep and tell.

    Attributes:
        certificate: A new one of this node's own head, to be kept.
        changes_witnesses: Whether it is of the head at which the witnesses changed: the first, or
            one with more signatures.
        contrary: A certificate of another head than this node's own at its size: the node must
            stop.
        evidence: New evidence, to be kept.
        suspects: Names of those that turned out to have signed another branch.
    """

    certificate: Certificate | None = None
    changes_witnesses: bool = False
    contrary: Certificate | None = None
    evidence: tuple[Evidence, ...] = ()
    suspects: tuple[str, ...] = ()


class HeadKeeper:
    """The state machine of one node."""

    def __init__(self, own: OwnHeads, signing: Signing, gathering: Gathering) -> None:
        """Each part as it was restored from what is kept on the disk."""
        self.own = own
        self.signing = signing
        self.gathering = gathering
        self.suspicions = Suspicions(own)
        self.suspicions.follow(gathering.latest)
        self._looks: dict[tuple[bytes, Checkpoint], Claim] = {}

    # What happened.

    def executed(self, header: bytes, following: WitnessSet | None = None) -> Findings:
        """Takes the next header; ``following`` is the new set when its block changed the witnesses.

        After a restart a certificate may be of a head that only now is executed again.

        Raises:
            LedgerError: DIVERGED, when this node had signed another head of this size.
        """
        head = self.own.add(header)
        if following is not None:
            self.gathering.change(head.size, following)
            self.suspicions.follow(self.gathering.latest)
        if head.size == self.signing.signed_size:
            self.signing.check_own()
        for claim in self.gathering.claims(head.size):
            if self.own.differs(claim.signed.checkpoint):
                self._look(claim)
        certificate = self.gathering.certificate
        if certificate is not None and certificate.checkpoint.size == head.size:
            return Findings(contrary=certificate if certificate.checkpoint != head else None)
        return Findings()

    def signed(self, made: Iterable[tuple[Checkpoint, Cosignature]], public_key: bytes) -> Findings:
        """Takes this node's own cosignatures, sizes ascending, their mark being synced.

        Its key before may have signed another history, on a disk that was lost.
        """
        pairs = tuple(made)
        self.signing.note(tuple(head for head, _ in pairs))
        claims = [Claim(public_key, SignedHead(*pair)) for pair in pairs]
        for claim in claims:
            self.gathering.claim(claim)
        return Findings(evidence=self._note(claims))

    def received(self, heads: Iterable[SignedHead], speaker: str, *, leads: bool = False) -> None:
        """Takes what a peer sent; ``speaker`` is the witness that the peer is.

        One that ``leads`` passes on what makes a certificate.
        """
        for head in heads:
            name = head.cosignature.name
            if head.checkpoint.origin != self.own.origin:
                continue
            before = self.gathering.key_before(name)
            if before is not None and self._may_convict(claim := Claim(before, head)):
                self._look(claim)
            # While its key changes, which of the two signed shows when the claims are checked.
            for witness in self.gathering.named(name):
                claim = Claim(witness.public_key, head)
                if name == speaker:
                    self.gathering.claim(claim)
                counts = leads and self.gathering.claim(claim, passed_on=True)
                if not (counts or name == speaker) or self._may_convict(claim):
                    self._look(claim)

    def learned(self, certificate: Certificate) -> Findings:
        """Takes a certificate of a change of the witnesses that was checked elsewhere.

        One after the other: whoever skips one would keep none of it for proofs. So while blocks are
        executed again, those that come too early are left, and asked for once more.
        """
        size = certificate.checkpoint.size
        if size != self.gathering.barrier or size > self.own.size:
            return Findings()
        return self._accept(certificate)

    def idle(self) -> None:
        """Has the newest claim of every witness looked at, so that it can be passed on."""
        for claim in self.gathering.newest_claims():
            self._look(claim)

    # What to do.

    def next_check(self) -> Check | None:
        """The signatures to check next; None when there are none."""
        ready = self.gathering.ready()
        if ready is not None:
            return ready
        taken = [self._looks.pop(place) for place in list(self._looks)[:LOOKS_AT_ONCE]]
        if taken:
            return Check(Purpose.LOOK, tuple(taken))
        return self.gathering.ready_as_passed_on()

    def checked(self, check: Check, valid: tuple[bool, ...]) -> Findings:
        """Takes what came of a check."""
        held = [claim for claim, holds in zip(check.claims, valid, strict=True) if holds]
        suspects = self.suspicions.suspects
        evidence = self._note(held)
        fresh = [claim for claim in held if claim.public_key in self.suspicions.suspects - suspects]
        if fresh:
            self._look_at_suspects()
        found = self._certify(check, valid) if check.purpose is Purpose.CERTIFY else Findings()
        return Findings(
            certificate=found.certificate,
            changes_witnesses=found.changes_witnesses,
            contrary=found.contrary,
            evidence=evidence,
            suspects=tuple(claim.name for claim in fresh),
        )

    def answered(
        self, question: Question, root_within: bytes, way: tuple[bytes, ...]
    ) -> Evidence | None:
        """Takes an answer to a question of ``suspicions``; returns new evidence, if any."""
        return self.suspicions.answer(question, root_within, way)

    def _note(self, checked: Iterable[Claim]) -> tuple[Evidence, ...]:
        """Takes heads that their keys signed; returns new evidence."""
        found = [self.suspicions.note(claim.public_key, claim.signed) for claim in checked]
        return tuple(each for each in found if each is not None)

    def _certify(self, check: Check, valid: tuple[bool, ...]) -> Findings:
        if check.claims[0].signed.checkpoint.size < self.gathering.size:
            return Findings()  # a certificate of a larger head was learned meanwhile
        certificate = self.gathering.certified(check.claims, valid)
        return Findings() if certificate is None else self._accept(certificate)

    def _accept(self, certificate: Certificate) -> Findings:
        if self.own.differs(certificate.checkpoint):
            self.gathering.set_aside(certificate.checkpoint)
            return Findings(contrary=certificate)
        changes = self.gathering.is_of_change(certificate)
        self.gathering.resume(certificate)
        return Findings(certificate=certificate, changes_witnesses=changes)

    def _look(self, claim: Claim) -> None:
        """Puts a claim where it waits; one of a height not executed yet will come again."""
        head, key = claim.signed.checkpoint, claim.public_key
        if head.size > self.own.size or self.suspicions.seen.get(key) == claim.signed:
            return
        if self.own.differs(head) and self.suspicions.knows_enough_of(key):
            return
        if len(self._looks) < MAX_LOOKS:
            self._looks[key, head] = claim

    def _may_convict(self, claim: Claim) -> bool:
        """Whether it is of another branch than this node's, or by somebody who signed on one."""
        differs = self.own.differs(claim.signed.checkpoint)
        return differs or self.suspicions.would_convict(claim.public_key)

    def _look_at_suspects(self) -> None:
        """A new suspect's newest word on this node's own branch may convict it."""
        for claim in self.gathering.newest_claims():
            if self.suspicions.would_convict(claim.public_key):
                self._look(claim)
