"""Extends trust from an anchor to the certified head: who may sign, and that history only grew.

A verifier starts at genesis, or at a head that it trusts. Each change of the witnesses in the
bundle moves its trust one step forward: a quorum of the witnesses that it knows signed the head
that ends at the block of the change, and that block's header commits to the next set. Changes in
between may be skipped, because anyone who holds the keys of such a quorum could forge them anyway.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import lru_cache

from twinledger.core.consortium.files.genesis import chain_id_of_anchor, read_genesis
from twinledger.core.consortium.members import Consortium, consortium_hash
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.witnesses import (
    Certificate,
    WitnessSet,
    check_certificate,
    witness_set,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import Checkpoint, head_of, origin_of
from twinledger.core.ledger.trees.history_proof import (
    decode_path,
    verify_consistency,
    verify_inclusion,
)
from twinledger.core.proofs.bundle import ChangeProof, HeadProof
from twinledger.core.proofs.claims import BlockProof


@frozen
class TrustState:
    """The point in the chain up to which a verifier trusts it.

    Attributes:
        chain_id: The chain, 32 bytes.
        head: The trusted head; None at genesis.
        consortium: The consortium in force after that head.
        certified_by: The witnesses that certified that head, if they are known.
        recovery: The recovery that opened the epoch, if it lies between the anchor and that head.
    """

    chain_id: bytes
    head: Checkpoint | None
    consortium: Consortium
    certified_by: WitnessSet | None = None
    recovery: RecoveryFile | None = None

    @property
    def origin(self) -> str:
        """The origin (the name of the log) that later heads must have."""
        return origin_of(self.chain_id, self.consortium.epoch)

    @property
    def size(self) -> int:
        """The size of the head; 0 at genesis."""
        return self.head.size if self.head else 0


def at_genesis(body: bytes) -> TrustState:
    """Returns the trust state at the start of the chain with this genesis body.

    Raises:
        LedgerError: PROOF_MEMBERS.
    """
    with errors_as(Code.PROOF_MEMBERS):
        _, consortium, _ = read_genesis(body)
    return TrustState(chain_id_of_anchor(body), None, consortium)


def after_change(trust: TrustState, change: ChangeProof) -> TrustState:
    """Checks a later change of the witnesses and returns the trust state after it.

    Raises:
        LedgerError: CERTIFICATE_INVALID, QUORUM_MISSING, PROOF_CONSISTENCY, PROOF_INCLUSION,
            PROOF_MEMBERS.
    """
    proof = HeadProof(change.certificate, change.consistency)
    certificate = _check_head(trust, proof)
    header = check_included(certificate.checkpoint, BlockProof(change.header, change.path))
    if certificate.checkpoint.height != header.height:
        raise LedgerError(Code.PROOF_MEMBERS, "the head of a change does not end at its block")
    consortium = read_consortium(header, change.consortium)
    if consortium.set_number <= trust.consortium.set_number:
        raise LedgerError(Code.PROOF_MEMBERS, "a change leads to no later witnesses")
    if consortium.epoch != trust.consortium.epoch:
        raise LedgerError(Code.PROOF_MEMBERS, "another epoch begins, and no recovery is shown")
    certifying = witnesses_of(trust.consortium)
    return replace(
        trust, head=certificate.checkpoint, consortium=consortium, certified_by=certifying
    )


def _check_head(trust: TrustState, proof: HeadProof) -> Certificate:
    """Checks a head's certificate, and that the head extends the trusted one.

    Raises:
        LedgerError: CERTIFICATE_INVALID, QUORUM_MISSING, PROOF_CONSISTENCY, PROOF_MEMBERS.
    """
    certificate = check_certificate(proof.certificate, witnesses_of(trust.consortium), trust.origin)
    check_extends(trust.head, certificate.checkpoint, proof.consistency)
    return certificate


def check_final_head(
    trust: TrustState, proof: HeadProof, changed: bool
) -> tuple[Certificate, WitnessSet]:
    """Checks the certificate and the consistency of the head that the claim is proven under.

    That head must be larger than the head of the last change, which the previous set certified. It
    may be the trusted head itself. If that head's newest block changed the witnesses, the previous
    set certified it. So the set that certified it is returned too.
    """
    try:
        certificate = _check_head(trust, proof)
    except LedgerError as error:
        if not changed and trust.certified_by is None and _is_trusted_head(trust, proof):
            # It cannot be accepted unchecked: the result also reports who signed, and when.
            detail = (
                f"{error.detail}; if the trusted head's newest block changed the witnesses, its "
                "file does not tell who signed before: ask again after the next block, or begin at "
                "an earlier head"
            )
            raise LedgerError(error.code, detail) from None
        if changed or trust.certified_by is None:
            raise
        again = check_certificate(proof.certificate, trust.certified_by, trust.origin)
        if again.checkpoint != trust.head or proof.consistency:
            raise
        return again, trust.certified_by
    if changed and certificate.checkpoint.size == trust.size:
        raise LedgerError(Code.PROOF_MEMBERS, "the head does not lie beyond the last change")
    return certificate, witnesses_of(trust.consortium)


def _is_trusted_head(trust: TrustState, proof: HeadProof) -> bool:
    try:
        return not proof.consistency and head_of(proof.certificate) == trust.head
    except LedgerError:
        return False


@lru_cache(maxsize=16)  # the claims of many reads are about one block
def check_included(head: Checkpoint, proof: BlockProof) -> BlockHeader:
    """Checks that a head's tree includes a header at its height, and returns the header.

    Raises:
        LedgerError: PROOF_INCLUSION.
    """
    with errors_as(Code.PROOF_INCLUSION):
        header = BlockHeader.decode(proof.header)
        path = decode_path(proof.path)
        verify_inclusion(head.root, head.size, header.height, proof.header, path)
    return header


def read_consortium(header: BlockHeader, record: bytes) -> Consortium:
    """Checks that a header commits to a consortium's record, and returns the consortium.

    Raises:
        LedgerError: PROOF_MEMBERS.
    """
    if consortium_hash(record) != header.consortium_hash:
        raise LedgerError(Code.PROOF_MEMBERS, "the header commits to another consortium")
    with errors_as(Code.PROOF_MEMBERS):
        return Consortium.decode(record)


def witnesses_of(consortium: Consortium) -> WitnessSet:
    """Returns the witnesses of a consortium.

    Raises:
        LedgerError: PROOF_MEMBERS if they do not form a valid set.
    """
    with errors_as(Code.PROOF_MEMBERS):
        return witness_set(consortium)


@contextmanager
def errors_as(code: Code) -> Iterator[None]:
    """Re-raises any LedgerError from the block with this code."""
    try:
        yield
    except LedgerError as error:
        raise LedgerError(code, error.detail or error.message) from None


def check_extends(previous: Checkpoint | None, head: Checkpoint, consistency: bytes) -> None:
    """Checks that a head extends the previous one. Without a previous head the path is empty.

    Raises:
        LedgerError: PROOF_CONSISTENCY.
    """
    with errors_as(Code.PROOF_CONSISTENCY):
        path = decode_path(consistency)
        if previous is not None:
            verify_consistency(previous.root, previous.size, head.root, head.size, path)
        elif path:
            raise LedgerError(Code.PROOF_CONSISTENCY, "the first head has a consistency path")
