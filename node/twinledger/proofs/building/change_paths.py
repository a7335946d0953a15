"""Which changes of the witnesses a bundle shows: as few as lead from its anchor to its head.

A verifier takes any later change whose head a quorum of the witnesses that it knows has signed. So
changes are left out over which enough of the witnesses kept their keys: all changes of admins, for
one. Where too few kept them, endorsements lead from the keys that the verifier knows to those that
signed. The newest change is always shown, because the head after it may be certified by anybody who
is a witness by then.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Final

from twinledger.consortium.files.genesis import read_genesis
from twinledger.consortium.members import Consortium
from twinledger.consortium.witnesses import (
    Witness,
    WitnessSet,
    certify,
    member_of,
    seat_of,
    witness_set,
)
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.heads.checkpoint import Checkpoint
from twinledger.ledger.heads.cosignature import Cosignature
from twinledger.ledger.heads.endorsement import Endorsement, chains
from twinledger.ledger.heads.note import SignedNote
from twinledger.proofs.building.sources import Certificates

_EARLIEST_MAX: Final = 8_192
"""Remembered sizes from which a verifier can go on to a change."""
_STEPS_MAX: Final = 512
"""Remembered steps, each with a certificate: most verifiers begin at genesis and need the same."""
_SETS_MAX: Final = 64
"""Remembered sets of witnesses, and certificates that were read."""


@dataclass(frozen=True, slots=True)
class CertifiedChange:
    """A change of the witnesses that a bundle shows.

    Attributes:
        size: The size of the head that ends at the block of the change.
        record: The consortium's record after it.
        certificate: The head's, for a verifier that stands at the change before in the bundle.
    """

    size: int
    record: bytes
    certificate: bytes


@dataclass(frozen=True, slots=True)
class _Era:
    """A set of witnesses, and the size of the head at which it came to be; 0 at genesis."""

    begun: int
    witnesses: WitnessSet


@dataclass(frozen=True, slots=True)
class _Signed:
    """The certificate of a change.

    Attributes:
        raw: The note.
        era: When the witnesses that had to sign it came to be.
        checkpoint: The head.
        cosignatures: By the keys that made them.
    """

    raw: bytes
    era: int
    checkpoint: Checkpoint
    cosignatures: Mapping[bytes, Cosignature]


class ChangePaths:
    """Chooses the changes to show, and remembers its choices. Any thread may use it."""

    def __init__(
        self,
        book: Certificates,
        genesis: bytes,
        endorsed: Callable[[bytes], Endorsement | None],
    ) -> None:
        """Begins without choices.

        Args:
            book: The node's certificates.
            genesis: The genesis body.
            endorsed: Finds endorsements, as `find_endorsement` does, in a state that is no older
                than the heads to be proven.
        """
        self.genesis = genesis
        self._book = book
        self._endorsed = endorsed
        self._witnesses = lru_cache(_SETS_MAX)(self._read_witnesses)
        self._signed = lru_cache(_SETS_MAX)(self._read_signed)
        self._earliest = lru_cache(_EARLIEST_MAX)(self._find_earliest)
        self._step = lru_cache(_STEPS_MAX)(self._find_step)

    def between(self, after: int, until: int) -> tuple[CertifiedChange, ...]:
        """Returns the changes to show, sizes ascending.

        Args:
            after: The size of the head that the verifier trusts; 0 at genesis. Behind a recovery,
                the size of the first head of its epoch.
            until: The size of the head to be proven.

        Raises:
            LedgerError: NOT_CERTIFIED when this node lacks the certificate of a change.
        """
        changes, trusted = list[CertifiedChange](), self._era(after).begun
        size, record = self._book.newest_members(until - 1)
        while size > trusted:
            before, certificate = self._step(size, self._certificate(size), trusted)
            changes.append(CertifiedChange(size, record, certificate))
            size, record = self._book.newest_members(before)
        return tuple(reversed(changes))

    def _find_step(self, size: int, raw: bytes, trusted: int) -> tuple[int, bytes]:
        """Finds from where a verifier goes on to a change, as early as it can.

        Args:
            size: Of the change.
            raw: Its certificate.
            trusted: When the witnesses came to be that the verifier knows to begin with.

        Returns:
            The size of an earlier change, or `trusted`, and the certificate for who stands there.
        """
        signed, before = self._signed(size, raw), trusted
        certificate = self._shown(signed, self._era(trusted))
        if certificate is None:
            newest = self._book.newest_change(size - 1)
            before = self._earliest(size, raw, 0, newest)
            if before <= trusted:  # only in between does the quorum need more of them
                before = self._earliest(size, raw, trusted, newest)
            if before > trusted:
                certificate = self._shown(signed, self._era(before))
        if certificate is None:
            raise _missing(signed.era)
        return before, certificate

    def _find_earliest(self, size: int, raw: bytes, above: int, newest: int) -> int:
        """Finds the earliest certified change from which a verifier can go on to a later one.

        A key that has left never comes back, and more endorsements lead to a key from further back.
        So a change from which too few signatures count has none before it from which more do. Only
        where the quorum was changed may that miss one.

        Args:
            size: Of the later change.
            raw: Its certificate.
            above: Only changes above this size count.
            newest: The size of the newest certified change before it.

        Returns:
            The size of the earlier change; `newest` also when there is none.
        """
        signed, low, high, stride = self._signed(size, raw), above, newest, 1
        while high - low > 1:
            # The nearest first: where somebody changes its key all the time, no other will do.
            middle, stride = max(high - stride, (low + high) // 2), 2 * stride
            candidate = self._book.newest_change(middle)
            if candidate > low and self._shown(signed, self._era(candidate)) is not None:
                high = candidate
            else:
                low = middle
        return high

    def _shown(self, signed: _Signed, era: _Era) -> bytes | None:
        """Returns a certificate for a verifier that knows the witnesses of a time.

        Returns:
            Without the lines that it could not check; None when too few are left. All of it for
            whoever knows the very witnesses that had to sign.
        """
        if era.begun == signed.era:
            return signed.raw
        known = list[Cosignature]()
        for key, made in signed.cosignatures.items():
            seat = era.witnesses.by_member.get(member_of(made.name))
            chain = None if seat is None else self._leading(seat, key)
            if chain is not None:
                known.append(replace(made, endorsements=chain))
        if len(known) < era.witnesses.quorum:
            return None
        return certify(era.witnesses, signed.checkpoint, known).raw

    def _leading(self, seat: Witness, key: bytes) -> tuple[Endorsement, ...] | None:
        """The endorsements from a seat's key to the one that signed; None when none lead there."""
        if seat.public_key == key:
            return ()
        successors = chains(seat.public_key, seat.admin_keys, self._endorsed)
        return next((chain for chain in successors if chain[-1].public_key == key), None)

    def _certificate(self, size: int) -> bytes:
        raw = self._book.change(size)
        if raw is None:
            raise _missing(size)
        return raw

    def _read_signed(self, size: int, raw: bytes) -> _Signed:
        era, note = self._era(size - 1), SignedNote.parse(raw)
        cosignatures = dict[bytes, Cosignature]()
        for line in note.lines:
            known_key = seat_of(era.witnesses, line.name).public_key
            made = Cosignature.of_line(line, known_key)
            cosignatures[made.key(known_key)] = made
        return _Signed(raw, era.begun, Checkpoint.decode(note.text), cosignatures)

    def _era(self, size: int) -> _Era:
        """The witnesses after the head of a size."""
        begun, record = self._book.newest_members(size)
        return _Era(begun, self._witnesses(record))

    def _read_witnesses(self, record: bytes) -> WitnessSet:
        return witness_set(Consortium.decode(record) if record else read_genesis(self.genesis)[1])


def _missing(size: int) -> LedgerError:
    return LedgerError(Code.NOT_CERTIFIED, f"the change of the witnesses at height {size - 1}")
