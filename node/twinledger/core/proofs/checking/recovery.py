"""Follows a recovery, from the epoch whose quorum was lost to the one that the members opened.

The recovery file contains its own proof, from genesis, of the head at its fork and of the
consortium there. Its signatures are checked against that consortium's admins. The consortium of the
new epoch then follows from the file alone.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.recovery.judging import judge
from twinledger.core.consortium.witnesses import Certificate
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import epoch_of
from twinledger.core.proofs.bundle import RecoveryProof
from twinledger.core.proofs.checking.trust import TrustState, check_extends, errors_as

HeadVerifier = Callable[[bytes, bytes], TrustState]
"""Verifies the bundle of a head from genesis, given a chain id; returns the trust state there."""


def after_recovery(
    trust: TrustState, proof: RecoveryProof, verify_head: HeadVerifier
) -> TrustState:
    """Checks a recovery and returns the trust state of the epoch that it opens.

    Raises:
        LedgerError: PROOF_RECOVERY; PROOF_CONSISTENCY; PROOF_TRUNCATED if the recovery cut off the
            certified head that the verifier trusts.
    """
    opened = opened_by(proof.recovery, trust.chain_id, verify_head)
    fork, recovery = opened.head, opened.recovery
    if fork is None or recovery is None or trust.consortium.epoch >= recovery.epoch:
        raise LedgerError(Code.PROOF_RECOVERY, "it does not open a later epoch")
    if trust.head is not None and trust.head.size > fork.size:
        raise truncated(trust.head.height, recovery)
    check_extends(trust.head, fork, proof.consistency)
    return opened


def opened_by(raw: bytes, chain_id: bytes, verify_head: HeadVerifier) -> TrustState:
    """Checks a recovery file from genesis and returns the trust state of the new epoch.

    Raises:
        LedgerError: PROOF_RECOVERY.
    """
    with errors_as(Code.PROOF_RECOVERY):
        recovery = RecoveryFile.parse(raw)
        if recovery.chain_id != chain_id:
            raise LedgerError(Code.PROOF_RECOVERY, "it is of another chain")
        fork = at_fork(recovery, verify_head)
        after = judge(recovery, fork.consortium, chain_id)
    return TrustState(chain_id, fork.head, after, recovery=recovery)


def at_fork(recovery: RecoveryFile, verify_head: HeadVerifier) -> TrustState:
    """Verifies a recovery's proof of its fork from genesis and returns the trust state there.

    Raises:
        LedgerError: PROOF_RECOVERY if the proof is of another head than the fork; the errors of
            ``verify_head``.
    """
    trust = verify_head(recovery.fork.proof, recovery.chain_id)
    fork = recovery.fork
    if trust.head is None or (trust.head.size, trust.head.root) != (fork.size, fork.root):
        raise LedgerError(Code.PROOF_RECOVERY, "its proof is not for the head at its fork")
    return trust


def check_not_truncated(height: int, certificate: Certificate, opened: TrustState) -> None:
    """Refuses a certified block that a recovery cut off.

    Args:
        height: The height of the block, which the certified head includes.
        certificate: The certificate of that head.
        opened: The trust state after the recovery.

    Raises:
        LedgerError: PROOF_TRUNCATED. It names the recovery's signers, and those among them whose
            own witnesses had certified the block.
    """
    recovery = opened.recovery
    if recovery is None or epoch_of(certificate.checkpoint.origin) >= recovery.epoch:
        return
    if height > recovery.fork.height:
        raise truncated(
            height, recovery, [cosignature.name for cosignature in certificate.cosignatures]
        )


def truncated(height: int, recovery: RecoveryFile, witnesses: Sequence[str] = ()) -> LedgerError:
    """Returns the error for a recovery that cut off a certified height."""
    by = ", ".join(recovery.signed_by)
    detail = (
        f"height {height} was certified, and the recovery into epoch {recovery.epoch} goes on "
        f"from height {recovery.fork.height}; {by} signed that nothing newer was certified"
    )
    members = {witness.partition("/")[0] for witness in witnesses}
    both = [name for name in recovery.signed_by if name.partition("/")[0] in members]
    if both:
        detail += f", although the witnesses of {', '.join(both)} had certified it"
    return LedgerError(Code.PROOF_TRUNCATED, detail)
