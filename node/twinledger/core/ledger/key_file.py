"""The format of private key files: one JSON object per file, optionally sealed with a passphrase.

Fields: `purpose`, `name` (the key's owner, member/name), `public_key` (hex), and either
`private_key` (hex) or, if sealed, `salt`, `operations`, `memory` (the parameters of argon2id,
memory in bytes) and `sealed_key` (hex of libsodium's secretbox: nonce || box). An Ed25519 private
key is its 32-byte seed. A transport key is PKCS #8 in PEM, and its public half is its certificate
in DER. A backup's key is symmetric, and has no public half.
"""

from __future__ import annotations

import json
from enum import StrEnum
from typing import Any, Final

import nacl.exceptions
import nacl.pwhash.argon2id
import nacl.secret
import nacl.utils

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen

_OPEN_FIELDS: Final = {"purpose", "name", "public_key", "private_key"}
_SEALED_FIELDS: Final = {
    "purpose",
    "name",
    "public_key",
    "salt",
    "operations",
    "memory",
    "sealed_key",
}
# A file that somebody else wrote must not make us spend minutes or all memory.
_OPERATIONS: Final = range(1, 17)
_MEMORY: Final = range(nacl.pwhash.argon2id.MEMLIMIT_MIN, (1 << 30) + 1)


class Purpose(StrEnum):
    """The use of a key; it is used for nothing else."""

    IDENTITY = "identity"
    WITNESS = "witness"
    LOG = "log"
    TRANSPORT = "transport"
    BACKUP = "backup"


@frozen
class SealCost:
    """The cost of trying one passphrase: argon2id's passes, and its memory in bytes."""

    operations: int = nacl.pwhash.argon2id.OPSLIMIT_MODERATE
    memory: int = nacl.pwhash.argon2id.MEMLIMIT_MODERATE


MODERATE: Final = SealCost()


@frozen
class StoredKey:
    """The content of a key file.

    Attributes:
        purpose: The key's use.
        name: The key's owner.
        public_key: Its public half; readable without the passphrase.
        private_key: Its private half; empty while it is sealed.
        seal: The encrypted private half; None if the key is not sealed.
    """

    purpose: Purpose
    name: str
    public_key: bytes
    private_key: bytes
    seal: Seal | None = None

    def __repr__(self) -> str:
        return f"StoredKey({self.purpose}, {self.name}, public_key={self.public_key.hex()})"

    def encode(self) -> str:
        """Returns the file's text."""
        fields = {
            "purpose": self.purpose.value,
            "name": self.name,
            "public_key": self.public_key.hex(),
        }
        secret = (
            {"private_key": self.private_key.hex()} if self.seal is None else self.seal.fields()
        )
        return json.dumps({**fields, **secret}, indent=2) + "\n"

    def sealed(self, passphrase: bytes, cost: SealCost = MODERATE) -> StoredKey:
        """Returns the same key with its private half encrypted by a passphrase."""
        salt = nacl.utils.random(nacl.pwhash.argon2id.SALTBYTES)
        box = _box(passphrase, salt, cost)
        seal = Seal(salt, cost, bytes(box.encrypt(self.private_key)))
        return StoredKey(self.purpose, self.name, self.public_key, b"", seal)

    def opened(self, passphrase: bytes) -> StoredKey:
        """Returns the same key with its private half decrypted.

        Raises:
            LedgerError: KEY_LOCKED if the passphrase is wrong.
        """
        if self.seal is None:
            return self
        try:
            private = _box(passphrase, self.seal.salt, self.seal.cost).decrypt(self.seal.box)
        except nacl.exceptions.CryptoError:
            raise LedgerError(Code.KEY_LOCKED, f"{self.name}: wrong passphrase") from None
        return StoredKey(self.purpose, self.name, self.public_key, bytes(private))

    @classmethod
    def decode(cls, text: str) -> StoredKey:
        """Parses the file's text, without decrypting or checking the key.

        Raises:
            LedgerError: CONFIG_INVALID, saying what is wrong.
        """
        try:
            content = json.loads(text)
        except (ValueError, RecursionError) as error:
            raise _invalid(f"it is not JSON: {error}") from None
        if not isinstance(content, dict) or set(content) not in (_OPEN_FIELDS, _SEALED_FIELDS):
            raise _invalid(f"it must hold exactly {', '.join(sorted(_OPEN_FIELDS))}")
        try:
            purpose = Purpose(content["purpose"])
            name = content["name"]
            public_key = bytes.fromhex(content["public_key"])
            if not isinstance(name, str):
                raise _invalid("its name must be text")
            if "private_key" in content:
                return cls(purpose, name, public_key, bytes.fromhex(content["private_key"]))
            return cls(purpose, name, public_key, b"", _read_seal(content))
        except (ValueError, TypeError) as error:
            raise _invalid(str(error)) from None


@frozen
class Seal:
    """A private key encrypted by a passphrase."""

    salt: bytes
    cost: SealCost
    box: bytes

    def fields(self) -> dict[str, str | int]:
        """Returns the seal's fields in the file."""
        return {
            "salt": self.salt.hex(),
            "operations": self.cost.operations,
            "memory": self.cost.memory,
            "sealed_key": self.box.hex(),
        }


def _read_seal(content: dict[str, Any]) -> Seal:
    cost = SealCost(content["operations"], content["memory"])
    # Testing a non-int against a range compares it with every element, for minutes.
    if type(cost.operations) is not int or type(cost.memory) is not int:
        raise TypeError("its seal's cost parameters are not integers")
    salt = bytes.fromhex(content["salt"])
    if cost.operations not in _OPERATIONS or cost.memory not in _MEMORY:
        raise ValueError("its seal's cost parameters are outside the supported range")
    if len(salt) != nacl.pwhash.argon2id.SALTBYTES:
        raise ValueError("its salt has a wrong length")
    return Seal(salt, cost, bytes.fromhex(content["sealed_key"]))


def _box(passphrase: bytes, salt: bytes, cost: SealCost) -> nacl.secret.SecretBox:
    key = nacl.pwhash.argon2id.kdf(
        nacl.secret.SecretBox.KEY_SIZE,
        passphrase,
        salt,
        opslimit=cost.operations,
        memlimit=cost.memory,
    )
    return nacl.secret.SecretBox(key)


def _invalid(detail: str) -> LedgerError:
    return LedgerError(Code.CONFIG_INVALID, detail.rstrip("."))
