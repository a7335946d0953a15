"""Rebuilds the state machine from disk when a node starts."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import field

from twinledger.core.consortium.heads.gathering import CertificateGatherer, Endorsed
from twinledger.core.consortium.heads.keeper import HeadKeeper
from twinledger.core.consortium.heads.own_heads import OwnHeads
from twinledger.core.consortium.heads.signing import SigningRule
from twinledger.core.consortium.witnesses import Certificate, WitnessSet, check_certificate
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.checkpoint import Checkpoint, head_of
from twinledger.core.ledger.heads.evidence import Evidence, SignedHead


@frozen
class StoredHeads:
    """The data about heads that a node has on disk.

    Attributes:
        signed: The newest head that it ever signed.
        endorsed: Finds endorsements in the newest state that the node executed.
        first: The witnesses before the first of ``changes``.
        changes: (size, the set after it) for each change of the witnesses, ascending. Changes
            before the last certified one may be left out.
        change_certificates: The certificates of those changes that have one, by size.
        newest: The newest certificate.
        seen: The newest checked head of each witness key.
        evidence: Evidence against witnesses, which was checked before it was stored.
    """

    signed: Checkpoint | None
    endorsed: Endorsed
    first: WitnessSet
    changes: tuple[tuple[int, WitnessSet], ...] = ()
    change_certificates: Mapping[int, bytes] = field(default_factory=dict)
    newest: bytes | None = None
    seen: Mapping[bytes, SignedHead] = field(default_factory=dict)
    evidence: Iterable[Evidence] = ()


def restore(own: OwnHeads, stored: StoredHeads, now_us: Callable[[], int]) -> HeadKeeper:
    """Returns the state machine as it was before the node stopped.

    An invalid certificate is ignored: other nodes have it, or the head will be signed again.

    Raises:
        LedgerError: DIVERGED if the signed head differs from the executed one.
    """
    certified = stored.change_certificates
    gathering = CertificateGatherer(own, stored.endorsed, now_us, stored.first, stored.changes)
    for size, _ in stored.changes:
        certificate = _checked(certified.get(size), gathering.witnesses, own.origin)
        if certificate is None:
            break
        gathering.resume(certificate)
    if stored.newest is not None:
        _resume_newest(gathering, stored, stored.newest, own.origin)
    keeper = HeadKeeper(own, SigningRule(own, stored.signed), gathering)
    keeper.suspicions.restore(stored.seen, stored.evidence)
    return keeper


def _checked(raw: bytes | None, witnesses: WitnessSet, origin: str) -> Certificate | None:
    """Returns a stored certificate, or None if it is missing or invalid."""
    try:
        return None if raw is None else check_certificate(raw, witnesses, origin)
    except LedgerError:
        return None


def _resume_newest(
    gathering: CertificateGatherer, stored: StoredHeads, newest: bytes, origin: str
) -> None:
    """Continues from the newest certificate, if it is valid and above that of the last change.

    The newest certificate is written lazily and that of a change at once, so after a crash the
    "newest" may be the older of the two.
    """
    try:
        size = head_of(newest).size
    except LedgerError:
        return
    certificate = _checked(newest, _witnesses_before(stored, size), origin)
    if certificate is not None and gathering.size < size <= (gathering.barrier or size):
        gathering.resume(certificate)


def _witnesses_before(stored: StoredHeads, size: int) -> WitnessSet:
    """Returns the set that certifies the head of a size."""
    following = [witnesses for changed, witnesses in stored.changes if changed < size]
    return following[-1] if following else stored.first
