"""The checks with which a light client follows the ledger from head to head.

The client keeps one ``TrustState``: the newest certified head that it has seen, and the consortium
after it. It accepts a newer head only with a consistency proof from that one, and only if the
witnesses that it knows lead to those who signed. An older head, or a different head of the same
size, is refused with a specific error. A claim then needs no certificate of its own: it is checked
under the trusted head.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from twinledger.core.consortium.witnesses import check_certificate
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import Checkpoint, head_of
from twinledger.core.proofs.bundle import Bundle, GenesisAnchor, HeadAnchor, decode_claim
from twinledger.core.proofs.checking.recovery import truncated
from twinledger.core.proofs.checking.trust import TrustState, witnesses_of
from twinledger.core.proofs.checking.twins import checked_leaves
from twinledger.core.proofs.claims import Claim, HeadClaim, StateClaim, TwinClaim
from twinledger.core.proofs.verify import check_claim, verify

if TYPE_CHECKING:
    from twinledger.core.proofs.checking import reads
else:
    reads = deferred("twinledger.core.proofs.checking.reads")


def follow(raw: bytes, chain_id: bytes, trust: TrustState | None) -> TrustState:
    """Verifies a node's proof of its newest head and returns the client's new trust state.

    Args:
        raw: The bundle of a head, which the client requested from its trusted head.
        chain_id: The expected chain, 32 bytes.
        trust: The client's trust state; None if it knows only the chain id.

    Raises:
        LedgerError: HEAD_ROLLED_BACK, HEAD_CONFLICT, or the errors of `verify`.
    """
    bundle = Bundle.decode(raw)
    if not isinstance(bundle.claim, HeadClaim):
        raise LedgerError(Code.PROOF_INVALID, "it does not prove a state of the ledger")
    if trust is not None and trust.head is not None:
        _refuse_rollback_or_fork(bundle, trust, trust.head)
        if _is_same_head(bundle, trust.head):
            # The same head, signed again or by another quorum: the trust state stays as it is.
            check_claim(bundle.claim, trust.head)
            return trust
    updated = verify(raw, chain_id, trust).trusted
    if updated is None:
        raise LedgerError(Code.PROOF_INVALID, "it does not prove a state of the ledger")
    return updated


def is_certified(certificate: bytes, trust: TrustState) -> bool:
    """Returns whether a quorum signed this certificate of the trusted head, and so its times.

    `follow` needs no certificate for a head that it knows. An honest one fails here only if the
    head changed the witnesses and was loaded from a file, which lacks those who certified it.
    """
    try:
        _check_certified(certificate, trust)
    except LedgerError:
        return False
    return True


def check_bare_claim(raw: bytes, trust: TrustState) -> tuple[Claim, BlockHeader]:
    """Decodes a claim that was sent without a bundle and checks it under the trusted head.

    Returns the claim, and the header of the block that it is about.

    Raises:
        LedgerError: PROOF_MALFORMED, PROOF_SURPLUS, or the errors of `check_claim`.
    """
    if trust.head is None:
        raise LedgerError(Code.PROOF_NOT_ANCHORED, "no head is known")
    claim = decode_claim(raw)
    if isinstance(claim, TwinClaim):
        # Describing a twin costs as much as checking it, and a read does not use the description.
        return claim, checked_leaves(claim.id, claim.twin, claim.leaves, trust.head)[0]
    if isinstance(claim, StateClaim):
        # The client compares the keys with its question, so unlike a file's they may leave gaps.
        return claim, reads.checked_values(claim, trust.head)
    return claim, check_claim(claim, trust.head).header


def truncation(raw: bytes, trust: TrustState) -> LedgerError | None:
    """Returns a PROOF_TRUNCATED error if a recovery cut off the trusted head, otherwise None.

    Args:
        raw: The bundle of a node's newest head, anchored at genesis.
        trust: The client's trust state.

    Raises:
        LedgerError: the errors of `verify`.
    """
    trusted_head = trust.head
    recovery = verify(raw, trust.chain_id).recovery
    # A bundle contains only the newest recovery; earlier ones are inside that one's proof.
    while (
        trusted_head is not None
        and recovery is not None
        and recovery.epoch > trust.consortium.epoch
    ):
        if trusted_head.size > recovery.fork.size:
            return truncated(trusted_head.height, recovery)
        recovery = verify(recovery.fork.proof, trust.chain_id).recovery
    return None


def _refuse_rollback_or_fork(bundle: Bundle, trust: TrustState, trusted_head: Checkpoint) -> None:
    head = _head_of(bundle)
    match bundle.anchor:
        case GenesisAnchor():
            # A node must answer from the trusted head; a bundle from genesis proves no growth.
            raise _rolled_back(f"it begins at genesis, not at the known size {trusted_head.size}")
        case HeadAnchor(size=size) if size < trusted_head.size:
            raise _rolled_back(
                f"it begins at size {size}, below the known size {trusted_head.size}"
            )
        case HeadAnchor(size=size, root=root) if (
            size == trusted_head.size and root != trusted_head.root
        ):
            detail = f"the node has another history in its first {size} blocks"
            raise LedgerError(Code.HEAD_CONFLICT, detail)
    if head.origin != trusted_head.origin:
        # Either a recovery opened another epoch, or it is another chain; `verify` decides.
        return
    if head.size < trusted_head.size:
        raise _rolled_back(f"it is of size {head.size}, below the known size {trusted_head.size}")
    if head.size == trusted_head.size and head.root != trusted_head.root:
        _check_certified(bundle.head.certificate, trust)
        raise LedgerError(
            Code.HEAD_CONFLICT, f"members signed two versions of the first {head.size} blocks"
        )


def _check_certified(certificate: bytes, trust: TrustState) -> None:
    """Checks the certificate of a head that has the trusted head's size."""
    # If its newest block changed the witnesses, the previous set certifies it.
    try:
        check_certificate(certificate, witnesses_of(trust.consortium), trust.origin)
    except LedgerError:
        if trust.certified_by is None:
            raise
        check_certificate(certificate, trust.certified_by, trust.origin)


def _is_same_head(bundle: Bundle, trusted_head: Checkpoint) -> bool:
    return _head_of(bundle) == trusted_head and not bundle.changes and not bundle.head.consistency


def _head_of(bundle: Bundle) -> Checkpoint:
    try:
        return head_of(bundle.head.certificate)
    except LedgerError as error:
        raise LedgerError(Code.CERTIFICATE_INVALID, error.detail) from None


def _rolled_back(detail: str) -> LedgerError:
    return LedgerError(Code.HEAD_ROLLED_BACK, detail)
