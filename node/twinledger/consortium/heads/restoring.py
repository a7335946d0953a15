"""Puts the state machine together from what a node finds on its disk when it starts."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

from twinledger.consortium.heads.gathering import Endorsed, Gathering
from twinledger.consortium.heads.keeper import HeadKeeper
from twinledger.consortium.heads.own_heads import OwnHeads
from twinledger.consortium.heads.signing import Signing
from twinledger.consortium.witnesses import Certificate, WitnessSet, check_certificate
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.heads.checkpoint import Checkpoint, head_of
from twinledger.ledger.heads.evidence import Evidence, SignedHead


@dataclass(frozen=True, slots=True)
class StoredHeads:
    """What a node kept.

    Attributes:
        signed: The newest head it ever signed.
        endorsed: Finds endorsements in the newest state that the node executed.
        first: The witnesses before the first of these changes.
        changes: (size, the set after it) for each change of the witnesses, ascending. Those before
            the last one that is certified may be left out.
        change_certificates: By size, the certificates of those changes that have one.
        newest: The newest certificate.
        seen: The newest head of each witness key that was checked.
        evidence: What convicts witnesses, each checked when it was found.
    """

    signed: Checkpoint | None
    endorsed: Endorsed
    first: WitnessSet
    changes: tuple[tuple[int, WitnessSet], ...] = ()
    change_certificates: Mapping[int, bytes] = field(default_factory=dict)
    newest: bytes | None = None
    seen: Mapping[bytes, SignedHead] = field(default_factory=dict)
    evidence: Iterable[Evidence] = ()


def restore(own: OwnHeads, kept: StoredHeads, now_us: Callable[[], int]) -> HeadKeeper:
    """The state machine as it was.

    A certificate that does not hold is left out: others have it, or the head is signed again.

    Raises:
        LedgerError: DIVERGED, when another head was signed than is executed.
    """
    certified = kept.change_certificates
    gathering = Gathering(own, kept.endorsed, now_us, kept.first, kept.changes)
    for size, _ in kept.changes:
        certificate = _checked(certified.get(size), gathering.witnesses, own.origin)
        if certificate is None:
            break
        gathering.resume(certificate)
    if kept.newest is not None:
        _resume_newest(gathering, kept, kept.newest, own.origin)
    keeper = HeadKeeper(own, Signing(own, kept.signed), gathering)
    keeper.suspicions.restore(kept.seen, kept.evidence)
    return keeper


def _checked(raw: bytes | None, witnesses: WitnessSet, origin: str) -> Certificate | None:
    """A certificate that was kept, if it holds."""
    try:
        return None if raw is None else check_certificate(raw, witnesses, origin)
    except LedgerError:
        return None


def _resume_newest(gathering: Gathering, kept: StoredHeads, newest: bytes, origin: str) -> None:
    """Goes on from the newest certificate, if it is above that of the last change and holds.

    It is written at leisure, and that of a change at once: a crash may leave an older one.
    """
    try:
        size = head_of(newest).size
    except LedgerError:
        return
    certificate = _checked(newest, _witnesses_before(kept, size), origin)
    if certificate is not None and gathering.size < size <= (gathering.barrier or size):
        gathering.resume(certificate)


def _witnesses_before(kept: StoredHeads, size: int) -> WitnessSet:
    """The set that certifies the head of a size."""
    following = [witnesses for changed, witnesses in kept.changes if changed < size]
    return following[-1] if following else kept.first
