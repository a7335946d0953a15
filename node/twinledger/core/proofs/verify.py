"""The entry point: verifies a proof bundle, whose bytes may be hostile."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from twinledger.core.consortium.files.genesis import chain_id_of_anchor
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.witnesses import WitnessSet, check_certificate, seat_of
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import Checkpoint, origin_of
from twinledger.core.ledger.heads.cosignature import Cosignature
from twinledger.core.ledger.heads.endorsement import later_part
from twinledger.core.ledger.heads.note import NoteLine, SignedNote, encode_note
from twinledger.core.proofs.bundle import (
    Bundle,
    ChangeProof,
    GenesisAnchor,
    HeadAnchor,
    RecoveryProof,
)
from twinledger.core.proofs.checking import recovery as recovery_checks
from twinledger.core.proofs.checking.result import CheckedClaim, Proven
from twinledger.core.proofs.checking.trust import (
    TrustState,
    after_change,
    at_genesis,
    check_final_head,
    read_consortium,
    witnesses_of,
)
from twinledger.core.proofs.checking.twins import (
    check_absent,
    check_head,
    check_property,
    check_silence,
    check_twin,
)
from twinledger.core.proofs.claims import Claim, HeadClaim

if TYPE_CHECKING:
    from twinledger.core.proofs.checking import (
        case,
        false_seals,
        history,
        reads,
        series,
        transactions,
    )
    from twinledger.core.proofs.excursions import checking as excursions
else:
    excursions = deferred("twinledger.core.proofs.excursions.checking")
    false_seals = deferred("twinledger.core.proofs.checking.false_seals")
    series = deferred("twinledger.core.proofs.checking.series")
    case = deferred("twinledger.core.proofs.checking.case")
    history = deferred("twinledger.core.proofs.checking.history")
    transactions = deferred("twinledger.core.proofs.checking.transactions")
    reads = deferred("twinledger.core.proofs.checking.reads")

_CHECKS: Final[dict[str, Callable[[Any, Checkpoint], CheckedClaim]]] = {
    "head": check_head,
    "twin": check_twin,
    "property": check_property,
    "absent": check_absent,
    "history": lambda claim, head: history.check_history(claim, head),  # noqa: PLW0108
    "silence": check_silence,
    "transaction": lambda claim, head: transactions.check_transaction(claim, head),  # noqa: PLW0108
    "block": lambda claim, head: reads.check_block(claim, head),  # noqa: PLW0108
    "state": lambda claim, head: reads.check_state(claim, head),  # noqa: PLW0108
    "parts": lambda claim, head: reads.check_parts(claim, head),  # noqa: PLW0108
    "transactions": lambda claim, head: reads.check_transactions(claim, head),  # noqa: PLW0108
    "case": lambda claim, head: case.check_case(claim, head),  # noqa: PLW0108
    "excursion": lambda claim, head: excursions.check_excursion(claim, head),  # noqa: PLW0108
    "series": lambda claim, head: series.check_series(claim, head),  # noqa: PLW0108
    "false_seal": lambda claim, head: false_seals.check_false_seal(claim, head),  # noqa: PLW0108
}
_ORIGIN: Final = re.compile(r"twinledger/([0-9a-f]{64})(?:/epoch-[0-9]+)?")


def verify(raw: bytes, chain_id: bytes | None = None, trusted: TrustState | None = None) -> Proven:
    """Verifies a proof bundle.

    Args:
        raw: The file's bytes; they may be hostile.
        chain_id: The expected chain, 32 bytes. It anchors a bundle that begins at genesis.
        trusted: The head at which the bundle must begin: ``Proven.trusted`` of a verified head.

    Raises:
        LedgerError: PROOF_MALFORMED, PROOF_SURPLUS, PROOF_NOT_ANCHORED, PROOF_WRONG_CHAIN,
            PROOF_MEMBERS, PROOF_RECOVERY, PROOF_TRUNCATED, CERTIFICATE_INVALID, QUORUM_MISSING,
            PROOF_CONSISTENCY, PROOF_INCLUSION, or the claim's own code: PROOF_STATE,
            PROOF_PROPERTY, PROOF_HISTORY, PROOF_SILENCE, PROOF_TRANSACTION.
    """
    bundle = Bundle.decode(raw)
    proven = _verify_from(bundle, _start(bundle, chain_id, trusted))
    if chain_id is None and trusted is None:
        # No error names the file's own chain id: pasting that would make any forgery pass.
        raise LedgerError(Code.PROOF_NOT_ANCHORED, "no chain id was given")
    return proven


def trusted_head(raw: bytes) -> TrustState:
    """Returns the trust state for the bundle of a head that the caller has verified before.

    Only the parts that need no earlier trust are checked again: a bundle anchored at another head
    cannot be verified without that head.

    Raises:
        LedgerError: as ``verify``; PROOF_NOT_ANCHORED if the bundle does not prove a head.
    """
    bundle = Bundle.decode(raw)
    if not isinstance(bundle.claim, HeadClaim):
        raise LedgerError(Code.PROOF_NOT_ANCHORED, "the trusted file does not prove a head")
    if isinstance(bundle.anchor, GenesisAnchor):
        proven = _verify_from(bundle, at_genesis(bundle.anchor.genesis))
        if proven.trusted is not None:
            return proven.trusted
    return _assume_trusted(bundle, bundle.claim)


def _assume_trusted(bundle: Bundle, claim: HeadClaim) -> TrustState:
    try:
        note = SignedNote.parse(bundle.head.certificate)
        head = Checkpoint.decode(note.text)
    except LedgerError as error:
        raise LedgerError(Code.CERTIFICATE_INVALID, error.detail) from None
    checked = check_head(claim, head)
    consortium = read_consortium(checked.header, claim.consortium)
    chain = _ORIGIN.fullmatch(head.origin)
    if chain is None or head.origin != origin_of(bytes.fromhex(chain[1]), consortium.epoch):
        raise LedgerError(Code.CERTIFICATE_INVALID, "its origin is not that of a ledger")
    return TrustState(bytes.fromhex(chain[1]), head, consortium)


def check_claim(claim: Claim, head: Checkpoint) -> CheckedClaim:
    """Checks a claim under a head that the caller trusts, and returns what it proves.

    Raises:
        LedgerError: PROOF_INCLUSION, or the code that belongs to the claim's kind.
    """
    return _CHECKS[claim.kind](claim, head)


def _start(bundle: Bundle, chain_id: bytes | None, trusted: TrustState | None) -> TrustState:
    anchor = bundle.anchor
    if isinstance(anchor, GenesisAnchor):
        if trusted is not None:
            detail = "it begins at genesis, not at the head that you trust"
            raise LedgerError(Code.PROOF_NOT_ANCHORED, detail)
        if chain_id is not None and chain_id != chain_id_of_anchor(anchor.genesis):
            raise LedgerError(Code.PROOF_WRONG_CHAIN, f"it is not of {chain_id.hex()}")
        return at_genesis(anchor.genesis)
    return _at_trusted(anchor, chain_id, trusted)


def _at_trusted(
    anchor: HeadAnchor, chain_id: bytes | None, trusted: TrustState | None
) -> TrustState:
    if trusted is None or trusted.head is None:
        detail = f"it begins at a head of size {anchor.size}, which you must have verified before"
        raise LedgerError(Code.PROOF_NOT_ANCHORED, detail)
    if chain_id is not None and chain_id != trusted.chain_id:
        detail = f"the trusted head is not of {chain_id.hex()}"
        raise LedgerError(Code.PROOF_WRONG_CHAIN, detail)
    if (anchor.size, anchor.root) != (trusted.head.size, trusted.head.root):
        detail = f"it begins at another head than the trusted one of size {trusted.head.size}"
        raise LedgerError(Code.PROOF_NOT_ANCHORED, detail)
    return trusted


def _verify_from(bundle: Bundle, trust: TrustState) -> Proven:
    for change in bundle.changes:
        trust = _follow_change(trust, change)
    certificate, witnesses = check_final_head(trust, bundle.head, changed=bool(bundle.changes))
    claim, head = bundle.claim, certificate.checkpoint
    checked = check_claim(claim, head)
    trusted = None
    if isinstance(claim, HeadClaim):
        trusted = _advanced(trust, claim, checked, head)
    else:
        reads.check_readable(claim)
    return Proven(
        chain_id=trust.chain_id,
        certificate=certificate,
        witness_set=witnesses,
        disclosed=claim,
        claim=checked,
        trusted=trusted,
        recovery=trust.recovery,
    )


def _follow_change(trust: TrustState, change: ChangeProof | RecoveryProof) -> TrustState:
    if isinstance(change, RecoveryProof):
        return recovery_checks.after_recovery(trust, change, head_from_genesis)
    return after_change(trust, change)


def head_from_genesis(raw: bytes, chain_id: bytes) -> TrustState:
    """Verifies the bundle of a head from genesis and returns the trust state at that head.

    Raises:
        LedgerError: as ``verify``; PROOF_NOT_ANCHORED if the bundle does not prove a head.
    """
    trusted = verify(raw, chain_id).trusted
    if trusted is None:
        raise LedgerError(Code.PROOF_NOT_ANCHORED, "it does not prove a head")
    return trusted


def at_fork(recovery: RecoveryFile) -> TrustState:
    """Verifies a recovery's proof of its fork from genesis and returns the trust state there.

    Raises:
        LedgerError: as ``verify``; PROOF_RECOVERY if the proof is of another head than the fork.
    """
    return recovery_checks.at_fork(recovery, head_from_genesis)


def verify_recovery(raw: bytes, chain_id: bytes) -> TrustState:
    """Verifies a complete recovery file and returns the trust state of the new epoch.

    Raises:
        LedgerError: PROOF_RECOVERY.
    """
    return recovery_checks.opened_by(raw, chain_id, head_from_genesis)


def check_head_not_truncated(raw: bytes, recovery: bytes, chain_id: bytes) -> None:
    """Refuses the bundle of a head that a recovery cut off, if it is anchored at another head.

    Such a bundle is what a client stores of the newest head that it has followed. Its anchor need
    not be known: the recovery supplies the witnesses at its fork, and it is enough that they
    certified a larger head. For other bundles use `verify` and `check_not_truncated`.

    Args:
        raw: The bundle. It is ignored if it begins at genesis or does not prove a head.
        recovery: The recovery file.
        chain_id: The chain, 32 bytes.

    Raises:
        LedgerError: PROOF_TRUNCATED; PROOF_RECOVERY, PROOF_MALFORMED, PROOF_SURPLUS.
    """
    bundle = Bundle.decode(raw)
    if isinstance(bundle.anchor, GenesisAnchor) or not isinstance(bundle.claim, HeadClaim):
        return
    opened = verify_recovery(recovery, chain_id)
    if opened.recovery is None:
        return
    fork = at_fork(opened.recovery)
    witnesses = witnesses_of(fork.consortium)
    changes = [change.certificate for change in bundle.changes if isinstance(change, ChangeProof)]
    for note in (*changes, bundle.head.certificate):
        try:
            certificate = check_certificate(_for_witnesses(note, witnesses), witnesses, fork.origin)
        except LedgerError:
            continue  # signed by other witnesses, so it proves nothing about the fork
        recovery_checks.check_not_truncated(certificate.checkpoint.height, certificate, opened)


def _for_witnesses(certificate: bytes, witnesses: WitnessSet) -> bytes:
    """Rewrites a certificate that was made for other witnesses, for a verifier that knows these.

    The lines of members without a seat in this set, such as those admitted later, are left out.

    Raises:
        LedgerError: MALFORMED.
    """
    note = SignedNote.parse(certificate)
    lines = list[NoteLine]()
    for line in note.lines:
        try:
            seat = seat_of(witnesses, line.name)
        except LedgerError:
            continue
        cosignature = Cosignature.of_line(line, seat.public_key)
        chain = later_part(cosignature.endorsements, seat.public_key, seat.admin_keys)
        lines.append(replace(cosignature, endorsements=chain).line(seat.public_key))
    return encode_note(note.text, lines)


def _advanced(
    trust: TrustState, claim: HeadClaim, checked: CheckedClaim, head: Checkpoint
) -> TrustState:
    """Returns the trust state at a head that was just verified."""
    consortium = read_consortium(checked.header, claim.consortium)
    # The newest block itself may have changed the set; the previous set certified that block.
    passed = consortium.set_number - trust.consortium.set_number
    if passed not in (0, 1) or consortium.epoch != trust.consortium.epoch:
        raise LedgerError(Code.PROOF_MEMBERS, "a change of the witnesses is missing")
    if head == trust.head:
        return trust  # it keeps the set that certified it, which may differ from the next
    certifying = witnesses_of(trust.consortium)
    return replace(trust, head=head, consortium=consortium, certified_by=certifying)
