"""Chooses the fewest changes of the witnesses that lead from a bundle's anchor to its head.

A verifier accepts any later change whose head was signed by a quorum of the witnesses that it
knows. So a change can be skipped if enough witnesses kept their keys across it; every change of
admins is such a change. If too few kept their keys, endorsements lead from the keys that the
verifier knows to the keys that signed. The newest change is always included, because the head after
it may be certified by any of the witnesses of that time.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Final

from twinledger.core.consortium.files.genesis import read_genesis
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.witnesses import (
    Witness,
    WitnessSet,
    certify,
    member_of,
    seat_of,
    witness_set,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.heads.cosignature import Cosignature
from twinledger.core.ledger.heads.endorsement import Endorsement, chains
from twinledger.core.ledger.heads.note import SignedNote
from twinledger.core.proofs.building.sources import Certificates

_EARLIEST_MAX: Final = 8_192
"""The size of the cache of the earliest sizes from which a verifier can reach a change."""
_STEPS_MAX: Final = 512
"""The size of the cache of steps. Most verifiers begin at genesis and need the same ones."""
_SETS_MAX: Final = 64
"""The size of the caches of witness sets and of parsed certificates."""


@frozen
class CertifiedChange:
    """A change of the witnesses to include in a bundle.

    Attributes:
        size: The size of the head that ends at the block of the change.
        record: The consortium's record after that block.
        certificate: That head's certificate, for a verifier at the bundle's previous change.
    """

    size: int
    record: bytes
    certificate: bytes


@frozen
class _Era:
    """A set of witnesses, and the size of the head at which it came into force; 0 at genesis."""

    begun: int
    witnesses: WitnessSet


@frozen
class _ParsedCertificate:
    """The parsed certificate of a change.

    Attributes:
        raw: The signed note.
        era: The size at which the witnesses that had to sign it came into force.
        checkpoint: The head.
        cosignatures: The cosignatures, by the keys that made them.
    """

    raw: bytes
    era: int
    checkpoint: Checkpoint
    cosignatures: Mapping[bytes, Cosignature]


class ChangePaths:
    """Chooses the changes to include, and caches its choices. Thread-safe."""

    def __init__(
        self,
        book: Certificates,
        genesis: bytes,
        endorsed: Callable[[bytes], Endorsement | None],
    ) -> None:
        """Starts with empty caches.

        Args:
            book: The node's certificates.
            genesis: The genesis body.
            endorsed: Finds endorsements, as `find_endorsement` does, in a state that is at least as
                new as the heads to be proven.
        """
        self.genesis = genesis
        self._book = book
        self._endorsed = endorsed
        self._witnesses = lru_cache(_SETS_MAX)(self._read_witnesses)
        self._signed = lru_cache(_SETS_MAX)(self._read_signed)
        self._earliest = lru_cache(_EARLIEST_MAX)(self._find_earliest)
        self._step = lru_cache(_STEPS_MAX)(self._find_step)

    def between(self, after: int, until: int) -> tuple[CertifiedChange, ...]:
        """Returns the changes to include, sizes ascending.

        Args:
            after: The size of the head that the verifier trusts; 0 at genesis. After a recovery,
                the size of the first head of the new epoch.
            until: The size of the head to be proven.

        Raises:
            LedgerError: NOT_CERTIFIED if this node lacks the certificate of a change.
        """
        changes = list[CertifiedChange]()
        trusted = self._era(after).begun
        size, record = self._book.newest_members(until - 1)
        while size > trusted:
            previous, certificate = self._step(size, self._certificate(size), trusted)
            changes.append(CertifiedChange(size, record, certificate))
            size, record = self._book.newest_members(previous)
        return tuple(reversed(changes))

    def _find_step(self, size: int, raw: bytes, trusted: int) -> tuple[int, bytes]:
        """Finds the earliest point from which a verifier can reach a change in one step.

        Args:
            size: The size of the change.
            raw: Its certificate.
            trusted: The size at which the witnesses that the verifier starts with came into force.

        Returns:
            The size of an earlier change, or `trusted`, and the certificate for a verifier there.
        """
        signed = self._signed(size, raw)
        previous = trusted
        certificate = self._certificate_for(signed, self._era(trusted))
        if certificate is None:
            newest = self._book.newest_change(size - 1)
            previous = self._earliest(size, raw, 0, newest)
            if previous <= trusted:  # then only the sets in between have too high a quorum
                previous = self._earliest(size, raw, trusted, newest)
            if previous > trusted:
                certificate = self._certificate_for(signed, self._era(previous))
        if certificate is None:
            raise _missing(signed.era)
        return previous, certificate

    def _find_earliest(self, size: int, raw: bytes, above: int, newest: int) -> int:
        """Finds the earliest certified change from which a verifier can reach a later one.

        The search is binary. A key that has left never returns, and the further back, the more
        endorsements are needed to reach a key. So if too few signatures count from one change, no
        more count from any earlier one. Only a change of the quorum can make the search miss one.

        Args:
            size: The size of the later change.
            raw: Its certificate.
            above: Only changes above this size are considered.
            newest: The size of the newest certified change before the later one.

        Returns:
            The size of the earlier change; `newest` also if there is none.
        """
        signed = self._signed(size, raw)
        low = above
        high = newest
        stride = 1
        while high - low > 1:
            # Try the nearest first: if a member changes its key all the time, no other will do.
            middle = max(high - stride, (low + high) // 2)
            stride = 2 * stride
            candidate = self._book.newest_change(middle)
            if candidate > low and self._certificate_for(signed, self._era(candidate)) is not None:
                high = candidate
            else:
                low = middle
        return high

    def _certificate_for(self, signed: _ParsedCertificate, era: _Era) -> bytes | None:
        """Returns a certificate for a verifier that knows the witnesses of an era.

        Lines that this verifier could not check are left out; None if too few remain. A verifier
        that knows exactly the witnesses that had to sign gets the whole certificate.
        """
        if era.begun == signed.era:
            return signed.raw
        checkable = list[Cosignature]()
        for key, cosignature in signed.cosignatures.items():
            seat = era.witnesses.by_member.get(member_of(cosignature.name))
            chain = None if seat is None else self._endorsements_to(seat, key)
            if chain is not None:
                checkable.append(replace(cosignature, endorsements=chain))
        if len(checkable) < era.witnesses.quorum:
            return None
        return certify(era.witnesses, signed.checkpoint, checkable).raw

    def _endorsements_to(self, seat: Witness, key: bytes) -> tuple[Endorsement, ...] | None:
        """Returns the endorsements from a seat's key to a signing key; None if there are none."""
        if seat.public_key == key:
            return ()
        successors = chains(seat.public_key, seat.admin_keys, self._endorsed)
        return next((chain for chain in successors if chain[-1].public_key == key), None)

    def _certificate(self, size: int) -> bytes:
        raw = self._book.change(size)
        if raw is None:
            raise _missing(size)
        return raw

    def _read_signed(self, size: int, raw: bytes) -> _ParsedCertificate:
        era = self._era(size - 1)
        note = SignedNote.parse(raw)
        cosignatures = dict[bytes, Cosignature]()
        for line in note.lines:
            known_key = seat_of(era.witnesses, line.name).public_key
            cosignature = Cosignature.of_line(line, known_key)
            cosignatures[cosignature.key(known_key)] = cosignature
        return _ParsedCertificate(raw, era.begun, Checkpoint.decode(note.text), cosignatures)

    def _era(self, size: int) -> _Era:
        """Returns the witnesses in force after the head of a size."""
        begun, record = self._book.newest_members(size)
        return _Era(begun, self._witnesses(record))

    def _read_witnesses(self, record: bytes) -> WitnessSet:
        return witness_set(Consortium.decode(record) if record else read_genesis(self.genesis)[1])


def _missing(size: int) -> LedgerError:
    return LedgerError(Code.NOT_CERTIFIED, f"the change of signers in block {size - 1}")
