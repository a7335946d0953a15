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

from twinledger.consortium.members import Admin, Consortium
from twinledger.consortium.nodes import witness_name
from twinledger.consortium.rules import certificate_quorum
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.heads.checkpoint import Checkpoint
from twinledger.ledger.heads.cosignature import Cosignature, check_cosignature
from twinledger.ledger.heads.endorsement import Endorsement, chains, follow_chain
from twinledger.ledger.heads.note import MAX_LINES, NoteLine, SignedNote, encode_note
from twinledger.ledger.names import MemberName


@dataclass(frozen=True, slots=True)
class Witness:
    """A member's voice in certificates.

    Attributes:
        member: Whose it is.
        name: How it signs, ``member/node``.
        public_key: Its witness key, 32 bytes of Ed25519.
        disqualified: Whether the key was convicted: its seat counts, its signatures do not.
        admins: The member's admins, who may endorse the next key.
        answers_for: The key before, whose heads convict this one too; None for none.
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
    """The seats of those who certify at one height, and how many of them make a certificate.

    Making one raises CERTIFICATE_INVALID when no set of witnesses can be like this.
    """

    seats: tuple[Witness, ...]
    quorum: int

    def __post_init__(self) -> None:
        # A cosignature does not commit to its witness's name, so one key must not speak twice.
        for part in ("member", "name", "public_key"):
            if len({getattr(seat, part) for seat in self.seats}) != len(self.seats):
                raise LedgerError(Code.CERTIFICATE_INVALID, "two witnesses share a name or a key")
        if self.quorum < 1:
            raise LedgerError(Code.CERTIFICATE_INVALID, "no witness would have to sign")

    @cached_property
    def witnesses(self) -> tuple[Witness, ...]:
        """Those whose keys are not disqualified."""
        return tuple([seat for seat in self.seats if not seat.disqualified])

    @cached_property
    def by_name(self) -> Mapping[str, Witness]:
        """The witnesses by the name they sign with."""
        return {witness.name: witness for witness in self.witnesses}

    @cached_property
    def by_member(self) -> Mapping[MemberName, Witness]:
        """The seats by their members."""
        return {seat.member: seat for seat in self.seats}


@dataclass(frozen=True, slots=True)
class Certificate:
    """A head with the cosignatures of a quorum, and the note's bytes that hold them.

    Attributes:
        checkpoint: The head.
        cosignatures: By the witnesses' names, ascending.
        raw: The note.
    """

    checkpoint: Checkpoint
    cosignatures: tuple[Cosignature, ...]
    raw: bytes

    def encode(self) -> bytes:
        """The note's bytes."""
        return self.raw


def witness_set(consortium: Consortium) -> WitnessSet:
    """The witnesses of a consortium: each member's node, where it has one that cosigns.

    A member counts from the block that records its first node's promotion, not from its admission,
    and goes on counting while it replaces that node. A disqualified key is no witness, but its
    member's seat counts as before: the quorum is that of all seats, or else whoever convicts one
    liar would make it easier for the others.

    Raises:
        LedgerError: CERTIFICATE_INVALID, when no set of witnesses can be like this.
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
    """The keys that may certify a head, each with the endorsements that make verifiers know it.

    Args:
        certifying: The set that certifies the head.
        find: Returns what the ledger has of a key, as `find_endorsement` does; it checked the
            signatures when it took them.
    """
    keys: dict[bytes, tuple[Endorsement, ...]] = {
        witness.public_key: () for witness in certifying.witnesses
    }
    # A chain may begin at a disqualified key: the seat is the member's, and it has another one now.
    for seat in certifying.seats:
        for chain in chains(seat.public_key, seat.admin_keys, find):
            keys[chain[-1].public_key] = chain
    return keys


def certify(
    witness_set: WitnessSet, checkpoint: Checkpoint, cosignatures: Iterable[Cosignature]
) -> Certificate:
    """Makes the certificate of a head from valid cosignatures, one for each member at most.

    Raises:
        LedgerError: QUORUM_MISSING. Signatures are the caller's to check, when they come in.
    """
    # Endorsements are long, and a note's size is bounded: no more of them than the quorum needs.
    found = sorted(cosignatures, key=lambda made: len(made.endorsements))[:MAX_LINES]
    _check_quorum(witness_set, len(found))
    needed = [
        made
        for number, made in enumerate(found)
        if number < witness_set.quorum or not made.endorsements
    ]
    ordered = tuple(sorted(needed, key=lambda made: made.name))
    lines = [made.line(seat_of(witness_set, made.name).public_key) for made in ordered]
    return Certificate(checkpoint, ordered, encode_note(checkpoint.encode(), lines))


def check_certificate(raw: bytes, witness_set: WitnessSet, origin: str) -> Certificate:
    """Reads and checks a certificate: one bad line refuses it, whatever the others are.

    Args:
        raw: The note's bytes; they may be hostile.
        witness_set: The witnesses that were in force before the head's newest block.
        origin: The log that the head must be of.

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
    """The seat that a name speaks for: the witness's own, or that of its member's key before.

    Raises:
        LedgerError: CERTIFICATE_INVALID, when the member has none.
    """
    seat = witness_set.by_name.get(name) or witness_set.by_member.get(member_of(name))
    if seat is None:
        raise LedgerError(Code.CERTIFICATE_INVALID, f"{name} is no witness of this head")
    return seat


def member_of(name: str) -> MemberName:
    """The member of a witness's name."""
    return MemberName(name.partition("/")[0])


def _checked(line: NoteLine, checkpoint: Checkpoint, witness_set: WitnessSet) -> Cosignature:
    seat = seat_of(witness_set, line.name)
    cosignature = Cosignature.of_line(line, seat.public_key)
    if cosignature.endorsements:
        chain = cosignature.endorsements
        led = follow_chain(chain, seat.public_key, seat.admin_keys, checkpoint.origin)
        if led != chain[-1].public_key:
            raise LedgerError(Code.CERTIFICATE_INVALID, f"{line.name} shows no witness's key")
    elif line.name not in witness_set.by_name:
        raise LedgerError(Code.CERTIFICATE_INVALID, f"{line.name} is no witness of this head")
    try:
        check_cosignature(cosignature.key(seat.public_key), checkpoint, cosignature)
    except LedgerError:
        detail = f"the signature of {line.name} is wrong"
        raise LedgerError(Code.CERTIFICATE_INVALID, detail) from None
    return cosignature


def _check_distinct(cosignatures: Sequence[Cosignature], witness_set: WitnessSet) -> None:
    """Refuses two lines for one member, a key and its successor, and two members with one key."""
    members = {member_of(made.name) for made in cosignatures}
    signing = {made.key(seat_of(witness_set, made.name).public_key) for made in cosignatures}
    if not len(members) == len(signing) == len(cosignatures):
        raise LedgerError(Code.CERTIFICATE_INVALID, "two of its lines speak for one member")


def _read_head(note: SignedNote, origin: str) -> Checkpoint:
    checkpoint = Checkpoint.decode(note.text)
    if checkpoint.origin != origin:
        raise LedgerError(Code.CERTIFICATE_INVALID, "the head is of another ledger")
    if any(one.name >= other.name for one, other in pairwise(note.lines)):
        raise LedgerError(Code.CERTIFICATE_INVALID, "its lines are not in the order of names")
    return checkpoint


def _check_quorum(witness_set: WitnessSet, signed: int) -> None:
    if signed < witness_set.quorum:
        known, needed = len(witness_set.witnesses), witness_set.quorum
        raise LedgerError(Code.QUORUM_MISSING, f"{signed} of {known} signed, {needed} must")
