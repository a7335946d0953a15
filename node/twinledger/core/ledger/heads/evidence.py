"""Evidence: two heads of one witness and origin that cannot both belong to one growing tree.

A lying witness need not sign one size twice. For any two sizes that it signed, the consistency
proof from the smaller to the larger, verified under the larger root, determines that tree's root at
the smaller size. If the key signed another root at that size, it signed two histories. A node that
was misled but only ever extended its own branch has all its heads in one tree, so it cannot be
convicted: that would need two trees with one root.

A witness may change its key, but must continue the same history. So a head signed by the previous
key counts against a key like its own heads. The ledger knows which key that was; this module does
not.
"""

from __future__ import annotations

from typing import Any, Final

from twinledger.core.ledger.canonical import MapForm
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.checkpoint import ROOT_SIZE, Checkpoint
from twinledger.core.ledger.heads.cosignature import Cosignature, check_cosignature
from twinledger.core.ledger.heads.note import is_key_name
from twinledger.core.ledger.trees.history_proof import decode_path, encode_path, verify_consistency
from twinledger.core.ledger.trees.history_tree import HistoryReader, consistency_proof, root

FORMAT: Final = 1
MAX_BYTES: Final = 4_096

_FORM = MapForm(
    format=int,
    key=bytes,
    larger_key=bytes,
    larger_root=bytes,
    larger_signature=bytes,
    larger_size=int,
    larger_time_s=int,
    origin=str,
    path=bytes,
    smaller_key=bytes,
    smaller_root=bytes,
    smaller_signature=bytes,
    smaller_size=int,
    smaller_time_s=int,
    within=bytes,
    witness=str,
)


@frozen
class SignedHead:
    """A head with one witness's cosignature under it."""

    checkpoint: Checkpoint
    cosignature: Cosignature


@frozen
class Claim:
    """A head that a witness allegedly signed; the signature has not been verified.

    Attributes:
        public_key: The witness's key.
        signed: The head with the cosignature.
    """

    public_key: bytes
    signed: SignedHead

    @property
    def name(self) -> str:
        """The witness's name."""
        return self.signed.cosignature.name

    def check(self) -> None:
        """Checks that the key signed the head.

        Raises:
            LedgerError: BAD_SIGNATURE.
        """
        check_cosignature(self.public_key, self.signed.checkpoint, self.signed.cosignature)


@frozen
class Evidence:
    """The proof that a witness key signed two histories.

    Attributes:
        public_key: The accused witness key. It signed both heads, or it signed one and its
            predecessor the other.
        smaller: The head of the smaller size; for equal sizes, the one with the smaller root.
        larger: The other head.
        root_within: The root that the larger head's tree had at the smaller size.
        path: The consistency proof from there to the larger head.
    """

    public_key: bytes
    smaller: Claim
    larger: Claim
    root_within: bytes
    path: tuple[bytes, ...]

    @property
    def witness(self) -> str:
        """The witness as it named itself, ``member/node``."""
        own = self.larger if self.larger.public_key == self.public_key else self.smaller
        return own.name

    @property
    def origin(self) -> str:
        """The name of the log that the heads belong to."""
        return self.larger.signed.checkpoint.origin

    @property
    def previous_key(self) -> bytes | None:
        """The other key that signed, which must be the accused key's predecessor; or None."""
        others = {self.smaller.public_key, self.larger.public_key} - {self.public_key}
        return next(iter(others), None)

    def encode(self) -> bytes:
        """Returns the canonical bytes."""
        return _FORM.encode(
            FORMAT,
            self.public_key,
            *_fields(self.larger),
            self.origin,
            encode_path(self.path),
            *_fields(self.smaller),
            self.root_within,
            self.witness,
        )


def find_evidence(
    reader: HistoryReader, public_key: bytes, claim: Claim, other: Claim
) -> Evidence | None:
    """Returns the evidence that two valid heads of one origin give against a key, if any.

    Args:
        reader: The history tree of the larger head; it is not read if the sizes are equal.
        public_key: The key that signed both heads, or one if its predecessor signed the other.
        claim: A head.
        other: Another, of any size.

    Returns:
        The evidence, or None when the heads are consistent, or the tree is not the larger head's.
    """
    smaller, larger = sorted((claim, other), key=_rank)
    first, second = smaller.signed.checkpoint, larger.signed.checkpoint
    within = second.root
    path = tuple[bytes, ...]()
    if first.size < second.size:
        if root(reader, second.size) != second.root:
            return None
        within = root(reader, first.size)
        path = consistency_proof(reader, first.size, second.size)
    if within == first.root:
        return None
    return Evidence(public_key, smaller, larger, within, path)


def check_evidence(raw: bytes, public_key: bytes, origin: str) -> Evidence:
    """Checks that a key, alone or with `previous_key`, signed two inconsistent heads of a log.

    The caller must check that `previous_key` really is its predecessor.

    Args:
        raw: The canonical bytes of the evidence; they may be hostile.
        public_key: The accused witness key.
        origin: The log that the heads must belong to.

    Raises:
        LedgerError: EVIDENCE_INVALID.
    """
    try:
        evidence = decode_evidence(raw)
        _check(evidence, public_key, origin)
    except LedgerError as error:
        if error.code is Code.EVIDENCE_INVALID:
            raise
        raise LedgerError(Code.EVIDENCE_INVALID, error.detail or error.message) from None
    return evidence


def decode_evidence(raw: bytes) -> Evidence:
    """Decodes evidence without verifying it.

    Raises:
        LedgerError: MALFORMED or PROOF_INVALID.
    """
    if len(raw) > MAX_BYTES:
        raise LedgerError(Code.MALFORMED, f"evidence has at most {MAX_BYTES} bytes")
    fields = _FORM.split(raw)
    version = fields[0]
    public_key = fields[1]
    larger = fields[2:7]
    origin = fields[7]
    path = fields[8]
    smaller = fields[9:14]
    within = fields[14]
    witness = fields[15]
    if version != FORMAT or not is_key_name(origin) or not is_key_name(witness):
        raise LedgerError(Code.MALFORMED, "its format, origin or witness is unknown")
    first, second = (_claim(part, origin, witness) for part in (smaller, larger))
    return Evidence(public_key, first, second, within, decode_path(path))


def _check(evidence: Evidence, public_key: bytes, origin: str) -> None:
    smaller, larger = evidence.smaller, evidence.larger
    first, second = smaller.signed.checkpoint, larger.signed.checkpoint
    if evidence.public_key != public_key:
        raise LedgerError(Code.EVIDENCE_INVALID, "it is about another key")
    if public_key not in (smaller.public_key, larger.public_key):
        raise LedgerError(Code.EVIDENCE_INVALID, "the key signed neither of its two versions")
    if second.origin != origin:
        raise LedgerError(Code.EVIDENCE_INVALID, "it is about another ledger")
    if _rank(smaller) >= _rank(larger):
        raise LedgerError(
            Code.EVIDENCE_INVALID, "its two versions are the same or in the wrong order"
        )
    smaller.check()
    larger.check()
    verify_consistency(evidence.root_within, first.size, second.root, second.size, evidence.path)
    if evidence.root_within == first.root:
        raise LedgerError(Code.EVIDENCE_INVALID, "its two versions do not contradict each other")


def _rank(claim: Claim) -> tuple[int, bytes]:
    return claim.signed.checkpoint.size, claim.signed.checkpoint.root


def _fields(claim: Claim) -> tuple[bytes, bytes, bytes, int, int]:
    head, cosignature = claim.signed.checkpoint, claim.signed.cosignature
    return claim.public_key, head.root, cosignature.signature, head.size, cosignature.timestamp_s


def _claim(fields: list[Any], origin: str, witness: str) -> Claim:
    public_key, root_, signature, size, time_s = fields
    if len(root_) != ROOT_SIZE or size < 1:
        raise LedgerError(Code.MALFORMED, "one of its heads has an invalid size or root")
    cosignature = Cosignature(witness, time_s, signature)
    return Claim(public_key, SignedHead(Checkpoint(origin, size, root_), cosignature))
