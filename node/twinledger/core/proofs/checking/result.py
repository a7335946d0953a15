"""The result of verifying a bundle: what is proven, by whom, as of when, and what is not."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.witnesses import Certificate, WitnessSet
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.proofs.checking.trust import TrustState
from twinledger.core.proofs.claims import Claim
from twinledger.core.proofs.wording.catalogue import say, sentences
from twinledger.core.proofs.wording.phrases import name, time_text

if TYPE_CHECKING:
    from twinledger.core.proofs.series import result as series_result
    from twinledger.core.proofs.wording import overviews, summaries
else:
    series_result = deferred("twinledger.core.proofs.series.result")
    overviews = deferred("twinledger.core.proofs.wording.overviews")
    summaries = deferred("twinledger.core.proofs.wording.summaries")


@frozen
class CheckedClaim:
    """The result of checking a claim.

    Attributes:
        header: The block that the claim is about; the last one, if there are several.
        statements: What is proven, in technical sentences.
        not_proven: What a reader might wrongly take to be proven.
        facts: The proven data for programs, in JSON's types only.
        series: The same as typed records, if the claim is of a private series.
        summary: Plain sentences that replace those of the claim, if a file proves more than it.
    """

    header: BlockHeader
    statements: tuple[str, ...]
    not_proven: tuple[str, ...]
    facts: dict[str, Any]
    series: series_result.ProvenSeries | None = None
    summary: tuple[str, ...] = ()


def checked_claim(
    kind: str, header: BlockHeader, facts: dict[str, Any], /, **shape: Any
) -> CheckedClaim:
    """Returns the result of a check, with the statements and limits that its templates give."""
    shape["header"] = header
    statements, limits = (
        sentences(f"{section}[{kind}]", shape) for section in ("statements", "limits")
    )
    return CheckedClaim(header, tuple(statements), tuple(limits), facts)


@frozen
class Proven:
    """The result of verifying a bundle, valid for anyone who trusts its anchor.

    Attributes:
        chain_id: The chain, 32 bytes.
        certificate: The head that everything is proven under, with its signers and their times.
        witness_set: The witnesses that could sign that head.
        disclosed: The claim as it stands in the bundle.
        claim: The checked claim.
        trusted: For the claim of a head: the trust state at that head.
        recovery: The recovery that opened the epoch, if it lies between the anchor and the head.
    """

    chain_id: bytes
    certificate: Certificate
    witness_set: WitnessSet
    disclosed: Claim
    claim: CheckedClaim
    trusted: TrustState | None
    recovery: RecoveryFile | None = None

    @property
    def kind(self) -> str:
        """The kind of the claim."""
        return self.disclosed.kind

    @property
    def is_complete(self) -> bool:
        """False for a private series with a gap or a disputed seal, and for stated figures."""
        return bool(self.claim.facts.get("complete", True))

    @property
    def is_private(self) -> bool:
        """Whether it discloses something of a private value, file or series."""
        return not self.claim.facts.keys().isdisjoint(("opening", "disclosed", "private_series"))

    @property
    def witnesses(self) -> int:
        """The number of witnesses."""
        return len(self.witness_set.witnesses)

    @property
    def quorum(self) -> int:
        """How many witnesses had to sign."""
        return self.witness_set.quorum

    @property
    def signers(self) -> tuple[tuple[str, int], ...]:
        """The witnesses that signed the head, each with its time in seconds since 1970."""
        cosignatures = self.certificate.cosignatures
        return tuple((cosignature.name, cosignature.timestamp_s) for cosignature in cosignatures)

    @property
    def summary(self) -> tuple[str, ...]:
        """The claim in plain sentences: the main one, how many signed, then the others."""
        main, *others = self.claim.summary or summaries.summarize(
            self.disclosed, self.claim.header, self.claim.facts
        )
        return (main, *sentences("state_signed", self, self.kind), *others)

    @property
    def overview(self) -> tuple[str, ...]:
        """The claim in half a page at most. It is the summary, if that is so short."""
        return overviews.overview(self.summary, self.disclosed, self.claim.facts)

    @property
    def signatures(self) -> tuple[tuple[str, str], ...]:
        """Each member that could sign, with plain words on whether it did."""
        members = (seat.member for seat in self.witness_set.seats)
        return tuple((name(member), say("signature", self, member)) for member in members)

    @property
    def quorum_sentence(self) -> str:
        """A plain sentence on how many signatures are needed."""
        return say("quorum", self)

    @property
    def sentences(self) -> tuple[str, ...]:
        """The proven statements, in technical sentences."""
        epoch = (
            sentences("epoch", self.recovery, self.recovery.may_be_lost) if self.recovery else ()
        )
        return (*self.claim.statements, *epoch)

    @property
    def not_proven(self) -> tuple[str, ...]:
        """The limits of the proof, in plain sentences."""
        general = sentences("general_limits", self, "approval" in self.claim.facts)
        return (*self.claim.not_proven, *general)

    def as_json(self) -> dict[str, Any]:
        """Returns the result as a JSON object. With a gap, `proven` is false."""
        head, summary = self.certificate.checkpoint, self.summary
        word = self.claim.facts.get("makers_word")
        return {
            "proven": self.is_complete,
            **({"makers_word": word} if word else {}),
            "overview": list(overviews.overview(summary, self.disclosed, self.claim.facts)),
            "summary": list(summary),
            "kind": self.kind,
            "chain_id": self.chain_id.hex(),
            "head": {"origin": head.origin, "size": head.size, "root": head.root.hex()},
            "signed_by": [
                {"witness": witness, "time_s": seconds, "time": time_text(seconds * 1_000_000)}
                for witness, seconds in self.signers
            ],
            "companies": [seat.member for seat in self.witness_set.seats],
            "quorum": self.quorum,
            "witnesses": self.witnesses,
            "height": self.claim.header.height,
            "block_time_us": self.claim.header.time_us,
            "statements": list(self.sentences),
            "not_proven": list(self.not_proven),
            "facts": self.claim.facts,
        }
