"""Endorsements: a member's admin says which key its member has from now on.

The set of witnesses before a block certifies the head that ends at it. When that block replaces a
key because the old one is lost, the old one cannot sign, and with some of them lost nobody could
certify anything again. So the new key speaks for its member there too, and shows why: endorsements
lead to it from the keys that the verifier knows.

An admin endorses a witness key in the place of the one before it. Every admin's key, too, is
endorsed by an admin that was there before. So whoever knows the admins that a member had at any
time can be led to those that it has later: a key never comes back, so from each admin the one that
brought it in leads further into the past, until one is known.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from twinledger.ledger import domains, keys
from twinledger.ledger.canonical import CanonicalValue, decode, encode
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.keys import MessageSigner

MAX_ENDORSEMENTS: Final = 24
"""In a row: how often a member may change its keys while nothing can be certified. So many fit in a
line of a note, and such lines of all members in a note."""


class KeyEndorsement(NamedTuple):
    """An admin's signature under another key of its member: a witness's, or an admin's.

    Which keys are meant follows from the operation and the state.
    """

    admin: str
    signature: bytes


@dataclass(frozen=True, slots=True)
class Endorsement:
    """A new key of a member, and the admin that says so.

    Attributes:
        previous_key: The witness key that it takes over from, 32 bytes, which is dead from then on;
            of an admin's key the one that signed, which may stay.
        public_key: The new key, 32 bytes.
        name: Whose key it is: a witness, ``member/node``, or an admin, ``member/name``.
        signer_key: The admin's key that signed, 32 bytes.
        signature: 64 bytes of Ed25519.
    """

    previous_key: bytes
    public_key: bytes
    name: str
    signer_key: bytes
    signature: bytes

    def check(self, origin: str) -> None:
        """Checks the signature; whether the signer may endorse is for the caller to know.

        Raises:
            LedgerError: BAD_SIGNATURE.
        """
        message = endorsed_message(origin, self.previous_key, self.public_key, self.name)
        keys.verify(self.signer_key, message, self.signature)


def endorse(
    signer: MessageSigner, origin: str, previous_key: bytes, public_key: bytes, name: str
) -> bytes:
    """Signs, as an admin, that a key is the member's; see `Endorsement` for the key before."""
    return signer.sign(endorsed_message(origin, previous_key, public_key, name))


def endorsed_message(origin: str, previous_key: bytes, public_key: bytes, name: str) -> bytes:
    """The bytes that an admin signs."""
    names = f"{origin}\n{name}\n".encode("ascii")
    return domains.SIGN_ENDORSEMENT + previous_key + public_key + names


def follow_chain(
    endorsements: Iterable[Endorsement],
    witness_key: bytes,
    admin_keys: Iterable[bytes],
    origin: str,
) -> bytes:
    """Returns the witness key to which endorsements lead, in the order in which they were made.

    Args:
        endorsements: Of one member's keys.
        witness_key: The member's witness key that the verifier knows.
        admin_keys: The keys of its admins that the verifier knows.
        origin: The log whose heads the witness signs.

    Raises:
        LedgerError: BAD_SIGNATURE.
    """
    known = set(admin_keys)
    for each in endorsements:
        if each.signer_key not in known or each.previous_key not in {witness_key, each.signer_key}:
            raise LedgerError(Code.BAD_SIGNATURE, f"nobody known endorsed the key of {each.name}")
        each.check(origin)
        if each.previous_key == witness_key:
            witness_key = each.public_key
        else:
            known.add(each.public_key)
    return witness_key


def chains(
    witness_key: bytes, admin_keys: Iterable[bytes], find: Callable[[bytes], Endorsement | None]
) -> Iterator[tuple[Endorsement, ...]]:
    """Yields what leads from a witness key to each that took over later, one after the other.

    It ends before one that would need more than MAX_ENDORSEMENTS.

    Args:
        witness_key: The member's witness key that verifiers know.
        admin_keys: The keys of its admins that they know.
        find: Returns the endorsement by which another key took over from a witness's, or by which
            an admin's came in, if there is one.
    """
    known, chain = set(admin_keys), list[Endorsement]()
    while (successor := find(witness_key)) is not None:
        steps = [successor]
        while (signer := steps[-1].signer_key) not in known and len(steps) < MAX_ENDORSEMENTS:
            admission = find(signer)
            if admission is None:
                return
            steps.append(admission)
        chain += reversed(steps)
        if signer not in known or len(chain) > MAX_ENDORSEMENTS:
            return
        yield tuple(chain)
        known |= {each.public_key for each in steps[1:]}
        witness_key = successor.public_key


def later_part(
    chain: Sequence[Endorsement], witness_key: bytes, admin_keys: Iterable[bytes]
) -> tuple[Endorsement, ...]:
    """Returns what a chain has for those who know later keys of the member than it begins at.

    Args:
        chain: Endorsements that lead from some keys of the member to its newest witness key.
        witness_key: The member's witness key at a later time.
        admin_keys: The keys of its admins then.
    """
    kept = {
        each.public_key if each.previous_key == each.signer_key else each.previous_key: each
        for each in chain
    }
    *_, newest = ((), *chains(witness_key, admin_keys, kept.get))
    return newest


def encode_chain(endorsements: Sequence[Endorsement]) -> bytes:
    """The canonical bytes of endorsements in a row."""
    return encode(
        [[e.name, e.previous_key, e.public_key, e.signature, e.signer_key] for e in endorsements]
    )


def decode_chain(raw: bytes) -> tuple[Endorsement, ...]:
    """Reads endorsements in a row.

    Raises:
        LedgerError: MALFORMED.
    """
    try:
        value = decode(raw)
    except LedgerError as error:
        raise LedgerError(Code.MALFORMED, f"its endorsements: {error.detail}") from None
    if not isinstance(value, list) or not 1 <= len(value) <= MAX_ENDORSEMENTS:
        raise LedgerError(Code.MALFORMED, f"a line has 1 to {MAX_ENDORSEMENTS} endorsements")
    return tuple(map(_read, value))


def _read(value: CanonicalValue) -> Endorsement:
    match value:
        case [str(name), bytes(previous), bytes(public), bytes(signature), bytes(signer)] if (
            len(previous) == len(public) == len(signer) == keys.PUBLIC_KEY_SIZE and name.isascii()
        ):
            return Endorsement(previous, public, name, signer, signature)
        case _:
            raise LedgerError(Code.MALFORMED, "an endorsement has a field of no possible value")
