"""The witnesses of a consortium, how many must sign, and the certificates they make.

Every member has one witness: its node, which cosigns heads with a key used for nothing else. The
set in force before a block certifies the head that ends at that block, also when the block changes
the set. A signature counts for the member, not for the key: a replacement key counts when
endorsements by the member's admins lead to it from a known key (``ledger.heads.endorsement``). So
lost keys that were replaced never hold up certification.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise

from twinledger.core.consortium.members import Admin, Consortium
from twinledger.core.consortium.nodes import witness_name
from twinledger.core.consortium.rules import certificate_quorum
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.heads.cosignature import Cosignature, check_cosignature
from twinledger.core.ledger.heads.endorsement import Endorsement, chains, follow_chain
from twinledger.core.ledger.heads.note import MAX_LINES, NoteLine, SignedNote, encode_note
from twinledger.core.ledger.names import MemberName


@frozen
class Witness:
    """A member's seat among those who certify heads.

    Attributes:
        member: The member.
        name: The name under which it signs, ``member/node``.
        public_key: Its witness key, 32 bytes of Ed25519.
        disqualified: Whether the key was convicted. Its seat still counts, its signatures do not.
        admins: The member's admins, who may endorse the next key.
        answers_for: The previous key, if its heads can convict this key too.
    """

    member: MemberName
    name: str
    public_key: bytes
    disqualified: bool = False
    admins: tuple[Admin, ...] = ()
    answers_for: bytes | None = None

    @property
    def admin_keys(self) -> tuple[bytes, ...]:
        """The keys of the admins."""
        return tuple([admin.public_key for admin in self.admins])


@dataclass(frozen=True)
class WitnessSet:
    """The seats that certify heads at one height, and how many of them make a certificate.

    The constructor raises CERTIFICATE_INVALID if the seats or the quorum are not a valid set.
    """

    seats: tuple[Witness, ...]
    quorum: int

    def __post_init__(self) -> None:
        # A cosignature does not commit to its witness's name, so one key must not hold two seats.
        for part in ("member", "name", "public_key"):
            if len({getattr(seat, part) for seat in self.seats}) != len(self.seats):
                raise LedgerError(Code.CERTIFICATE_INVALID, "two witnesses share a name or a key")
        if self.quorum < 1:
            raise LedgerError(Code.CERTIFICATE_INVALID, "nobody would have to sign")

    @cached_property
    def witnesses(self) -> tuple[Witness, ...]:
        """The seats whose keys are not disqualified."""
        return tuple([seat for seat in self.seats if not seat.disqualified])

    @cached_property
    def by_name(self) -> Mapping[str, Witness]:
        """The witnesses by the name they sign with."""
        return {witness.name: witness for witness in self.witnesses}

    @cached_property
    def by_member(self) -> Mapping[MemberName, Witness]:
        """The seats by their members."""
        return {seat.member: seat for seat in self.seats}


@frozen
class Certificate:
    """A head with the cosignatures of a quorum.

    Attributes:
        checkpoint: The head.
        cosignatures: The cosignatures, ordered by the witnesses' names.
        raw: The signed note that contains both.
    """

    checkpoint: Checkpoint
    cosignatures: tuple[Cosignature, ...]
    raw: bytes

    def encode(self) -> bytes:
        """Returns the note's bytes."""
        return self.raw


def witness_set(consortium: Consortium) -> WitnessSet:
    """Returns the witnesses of a consortium: each member's node, if it has one that cosigns.

    A member counts from the block that records its first node's promotion, not from its admission,
    and keeps counting while it replaces that node. A disqualified key is not a witness, but its
    member's seat still counts for the quorum. Otherwise convicting one liar would lower the number
    of signatures that the other liars need.

    Raises:
        LedgerError: CERTIFICATE_INVALID if they do not form a valid set.
    """
    seats = tuple(
        Witness(
            member.name,
            witness_name(member.name, node.node_id),
            node.witness_key,
            node.disqualified,
            member.admins,
            node.answers_for,
        )
        for member in consortium.members
        for node in member.nodes
        if node.cosigns
    )
    return WitnessSet(seats, certificate_quorum(consortium.rules, len(seats)))


def eligible_keys(
    certifying: WitnessSet, find: Callable[[bytes], Endorsement | None]
) -> dict[bytes, tuple[Endorsement, ...]]:
    """Returns the keys that may certify a head, each with the endorsements that lead to it.

    Args:
        certifying: The set that certifies the head.
        find: Returns the ledger's endorsement for a key, as `find_endorsement` does. The ledger
            checked the signatures when it stored them.
    """
    keys: dict[bytes, tuple[Endorsement, ...]] = {
        witness.public_key: () for witness in certifying.witnesses
    }
    # A chain may begin at a disqualified key: the seat is the member's, which has a new key now.
    for seat in certifying.seats:
        for chain in chains(seat.public_key, seat.admin_keys, find):
            keys[chain[-1].public_key] = chain
    return keys


def certify(
    witness_set: WitnessSet, checkpoint: Checkpoint, cosignatures: Iterable[Cosignature]
) -> Certificate:
    """Makes a head's certificate from cosignatures that the caller checked, one for each member.

    Raises:
        LedgerError: QUORUM_MISSING.
    """
    # Endorsements are long and a note's size is limited, so use no more than the quorum needs.
    candidates = sorted(cosignatures, key=lambda cosignature: len(cosignature.endorsements))[
        :MAX_LINES
    ]
    _check_quorum(witness_set, len(candidates))
    needed = [
        candidate
        for number, candidate in enumerate(candidates)
        if number < witness_set.quorum or not candidate.endorsements
    ]
    ordered = tuple(sorted(needed, key=lambda cosignature: cosignature.name))
    lines = [
        cosignature.line(seat_of(witness_set, cosignature.name).public_key)
        for cosignature in ordered
    ]
    return Certificate(checkpoint, ordered, encode_note(checkpoint.encode(), lines))


def check_certificate(raw: bytes, witness_set: WitnessSet, origin: str) -> Certificate:
    """Parses and checks a certificate. One bad line invalidates it, however many are good.

    Args:
        raw: The note's bytes; they may be hostile.
        witness_set: The witnesses that were in force before the head's newest block.
        origin: The origin that the head must have.

    Raises:
        LedgerError: CERTIFICATE_INVALID or QUORUM_MISSING.
    """
    try:
        note = SignedNote.parse(raw)
        checkpoint = _read_head(note, origin)
        cosignatures = tuple([_checked(line, checkpoint, witness_set) for line in note.lines])
        _check_distinct(cosignatures, witness_set)
    except LedgerError as error:
        raise LedgerError(Code.CERTIFICATE_INVALID, error.detail) from None
    _check_quorum(witness_set, len(cosignatures))
    return Certificate(checkpoint, cosignatures, raw)


def seat_of(witness_set: WitnessSet, name: str) -> Witness:
    """Returns the seat for a signer's name: that witness's own, or else its member's.

    Raises:
        LedgerError: CERTIFICATE_INVALID if the member has no seat.
    """
    seat = witness_set.by_name.get(name) or witness_set.by_member.get(member_of(name))
    if seat is None:
        raise LedgerError(Code.CERTIFICATE_INVALID, f"{name} was not entitled to sign it")
    return seat


def member_of(name: str) -> MemberName:
    """Returns the member in a witness's name."""
    return MemberName(name.partition("/")[0])


def _checked(line: NoteLine, checkpoint: Checkpoint, witness_set: WitnessSet) -> Cosignature:
    seat = seat_of(witness_set, line.name)
    cosignature = Cosignature.of_line(line, seat.public_key)
    if cosignature.endorsements:
        chain = cosignature.endorsements
        endorsed_key = follow_chain(chain, seat.public_key, seat.admin_keys, checkpoint.origin)
        if endorsed_key != chain[-1].public_key:
            raise LedgerError(Code.CERTIFICATE_INVALID, f"{line.name} shows no key that may sign")
    elif line.name not in witness_set.by_name:
        raise LedgerError(Code.CERTIFICATE_INVALID, f"{line.name} was not entitled to sign it")
    try:
        check_cosignature(cosignature.key(seat.public_key), checkpoint, cosignature)
    except LedgerError:
        detail = f"the signature of {line.name} is wrong"
        raise LedgerError(Code.CERTIFICATE_INVALID, detail) from None
    return cosignature


def _check_distinct(cosignatures: Sequence[Cosignature], witness_set: WitnessSet) -> None:
    """Refuses two lines of one member (a key and its successor), or one key for two members."""
    members = {member_of(cosignature.name) for cosignature in cosignatures}
    signing = {
        cosignature.key(seat_of(witness_set, cosignature.name).public_key)
        for cosignature in cosignatures
    }
    if not len(members) == len(signing) == len(cosignatures):
        raise LedgerError(Code.CERTIFICATE_INVALID, "two of its lines speak for one member")


def _read_head(note: SignedNote, origin: str) -> Checkpoint:
    checkpoint = Checkpoint.decode(note.text)
    if checkpoint.origin != origin:
        raise LedgerError(Code.CERTIFICATE_INVALID, "they are for another ledger")
    if any(line.name >= other.name for line, other in pairwise(note.lines)):
        raise LedgerError(Code.CERTIFICATE_INVALID, "its lines are not in the order of names")
    return checkpoint


def _check_quorum(witness_set: WitnessSet, signed: int) -> None:
    if signed < witness_set.quorum:
        total = len(witness_set.witnesses)
        needed = witness_set.quorum
        raise LedgerError(Code.QUORUM_MISSING, f"{signed} of {total} signed, {needed} must")
