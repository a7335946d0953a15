"""Endorsements: a member's admin signs that the member has a new key.

The witness set before a block certifies the head that ends at that block. If the block replaces a
lost key, the old key cannot sign, and with several keys lost nothing could ever be certified again.
So the new key counts for its member there too, and proves its right by a chain of endorsements from
the keys that the verifier knows.

An admin endorses a witness key as the successor of the previous one. Every admin's key is also
endorsed by an earlier admin. So a verifier that knows a member's admins at any time can be led to
its later ones. Keys are never reused, so following each admin to its endorser always leads further
into the past, until a known admin is reached.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from twinledger.core.ledger import domains, keys
from twinledger.core.ledger.canonical import CanonicalValue, decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.keys import MessageSigner

MAX_ENDORSEMENTS: Final = 24
"""The longest chain, and so how often a member may change its keys while nothing can be certified.

That many fit in a line of a note, and such lines of all members fit in a note.
"""


class KeyEndorsement(NamedTuple):
    """An admin's signature of another key of its member: a witness's, or an admin's.

    This is the form in operations. The keys that are meant follow from the operation and the state.
    """

    admin: str
    signature: bytes


@frozen
class Endorsement:
    """A member's new key, signed by one of its admins.

    Attributes:
        previous_key: The witness key that it replaces, 32 bytes, which can never be used again. For
            an admin's key it is the signer's key, which may stay in use.
        public_key: The new key, 32 bytes.
        name: The key's owner: a witness, ``member/node``, or an admin, ``member/name``.
        signer_key: The admin's key that signed, 32 bytes.
        signature: 64 bytes of Ed25519.
    """

    previous_key: bytes
    public_key: bytes
    name: str
    signer_key: bytes
    signature: bytes

    def check(self, origin: str) -> None:
        """Verifies the signature. The caller must check that the signer may endorse.

        Raises:
            LedgerError: BAD_SIGNATURE.
        """
        message = endorsed_message(origin, self.previous_key, self.public_key, self.name)
        keys.verify(self.signer_key, message, self.signature)


def endorse(
    signer: MessageSigner, origin: str, previous_key: bytes, public_key: bytes, name: str
) -> bytes:
    """Signs, as an admin, that a key is the member's; see `Endorsement` for `previous_key`."""
    return signer.sign(endorsed_message(origin, previous_key, public_key, name))


def endorsed_message(origin: str, previous_key: bytes, public_key: bytes, name: str) -> bytes:
    """Returns the bytes that an admin signs."""
    names = f"{origin}\n{name}\n".encode("ascii")
    return domains.SIGN_ENDORSEMENT + previous_key + public_key + names


def follow_chain(
    endorsements: Iterable[Endorsement],
    witness_key: bytes,
    admin_keys: Iterable[bytes],
    origin: str,
) -> bytes:
    """Verifies a chain of endorsements, oldest first, and returns the witness key it leads to.

    Args:
        endorsements: The endorsements of one member's keys.
        witness_key: The member's witness key that the verifier knows.
        admin_keys: The keys of its admins that the verifier knows.
        origin: The log whose heads the witness signs.

    Raises:
        LedgerError: BAD_SIGNATURE.
    """
    trusted = set(admin_keys)
    for endorsement in endorsements:
        if endorsement.signer_key not in trusted or endorsement.previous_key not in {
            witness_key,
            endorsement.signer_key,
        }:
            raise LedgerError(
                Code.BAD_SIGNATURE, f"no known signer endorsed the key of {endorsement.name}"
            )
        endorsement.check(origin)
        if endorsement.previous_key == witness_key:
            witness_key = endorsement.public_key
        else:
            trusted.add(endorsement.public_key)
    return witness_key


def chains(
    witness_key: bytes, admin_keys: Iterable[bytes], find: Callable[[bytes], Endorsement | None]
) -> Iterator[tuple[Endorsement, ...]]:
    """Yields the chain of endorsements from a witness key to each of its successors in turn.

    It stops before a chain that would be longer than MAX_ENDORSEMENTS.

    Args:
        witness_key: The member's witness key that verifiers know.
        admin_keys: The keys of its admins that they know.
        find: Returns the endorsement that replaced a witness key or introduced an admin's key, if
            there is one.
    """
    trusted = set(admin_keys)
    chain = list[Endorsement]()
    while (successor := find(witness_key)) is not None:
        steps = [successor]
        while (signer := steps[-1].signer_key) not in trusted and len(steps) < MAX_ENDORSEMENTS:
            admission = find(signer)
            if admission is None:
                return
            steps.append(admission)
        chain += reversed(steps)
        if signer not in trusted or len(chain) > MAX_ENDORSEMENTS:
            return
        yield tuple(chain)
        trusted |= {step.public_key for step in steps[1:]}
        witness_key = successor.public_key


def later_part(
    chain: Sequence[Endorsement], witness_key: bytes, admin_keys: Iterable[bytes]
) -> tuple[Endorsement, ...]:
    """Returns the part of a chain that verifiers need who already know later keys of the member.

    Args:
        chain: Endorsements that lead from some keys of the member to its newest witness key.
        witness_key: The member's witness key at a later time.
        admin_keys: The keys of its admins then.
    """
    by_key = {
        endorsement.public_key
        if endorsement.previous_key == endorsement.signer_key
        else endorsement.previous_key: endorsement
        for endorsement in chain
    }
    *_, newest = ((), *chains(witness_key, admin_keys, by_key.get))
    return newest


def encode_chain(endorsements: Sequence[Endorsement]) -> bytes:
    """Returns the canonical bytes of a chain of endorsements."""
    return encode(
        [[e.name, e.previous_key, e.public_key, e.signature, e.signer_key] for e in endorsements]
    )


def decode_chain(raw: bytes) -> tuple[Endorsement, ...]:
    """Decodes a chain of endorsements.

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
            raise LedgerError(Code.MALFORMED, "an endorsement has a field with an invalid value")
