"""Proof of possession: a key signs the name of its new owner.

No key may occur twice among the members' admin, witness and log keys. So a key must sign when it is
registered. Otherwise a member could register the key that another is about to register, and so have
the other's operation refused.
"""

from __future__ import annotations

from typing import NamedTuple

from twinledger.core.ledger import domains, keys
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.keys import MessageSigner


class KeyProof(NamedTuple):
    """The proof that a key belongs to its owner.

    Attributes:
        owner: An admin, ``member/name``, or a node's id.
        public_key: The key, 32 bytes.
        signature: The key's signature of the owner's name, 64 bytes.
    """

    owner: str
    public_key: bytes
    signature: bytes

    def check(self) -> None:
        """Checks the signature.

        Raises:
            LedgerError: BAD_SIGNATURE.
        """
        try:
            keys.verify(self.public_key, _message(self.owner), self.signature)
        except LedgerError as error:
            raise LedgerError(error.code, f"of the new key of {self.owner}") from None


def prove_key(key: MessageSigner, owner: str) -> bytes:
    """Signs the owner's name with a key that is being registered (see `KeyProof`)."""
    return key.sign(_message(owner))


def _message(owner: str) -> bytes:
    return domains.SIGN_KEY + owner.encode("ascii")
