"""An identity with its private key, which `credentials.key_files` stores in a file."""

from base64 import urlsafe_b64encode
from dataclasses import dataclass
from pathlib import Path

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.key_file import Purpose
from twinledger.core.ledger.key_proof import prove_key
from twinledger.core.ledger.keys import MessageSigner, SigningKey
from twinledger.core.ledger.read_token import make_token
from twinledger.system.arguments.checking import checked_fields, checked_methods
from twinledger.system.credentials.external.key import ExternalKey
from twinledger.system.credentials.external.reference import KeyReference
from twinledger.system.credentials.key_files import (
    AskPassphrase,
    KeyFile,
    passphrase_of_environment,
    signing_key_in,
    stored_signing_key,
    unusable,
    write_key,
)


@checked_fields
@checked_methods
@dataclass(frozen=True, slots=True)
class Identity:
    """A named key that signs transactions for a member.

    Attributes:
        name: The full name, member/name.
        key: The signer: a private key, or an object that holds one elsewhere.
    """

    name: str
    key: MessageSigner

    @property
    def member(self) -> str:
        """The member this identity belongs to."""
        return self.name.partition("/")[0]

    @property
    def public_key(self) -> bytes:
        """The 32-byte public key that the ledger registers."""
        return self.key.public_key

    @property
    def key_proof(self) -> bytes:
        """The key's signature over this name, which the ledger requires to register an admin."""
        return prove_key(self.key, self.name)

    @classmethod
    def generate(cls, name: str) -> "Identity":
        """Returns an identity with a new key for `name` (member/name).

        Raises:
            LedgerError: BAD_IDENTITY.
        """
        return cls(names.identity(name), SigningKey.generate())

    @classmethod
    def load(
        cls, path: str | Path, passphrase: AskPassphrase = passphrase_of_environment
    ) -> "Identity":
        """Reads a key file, which holds the key or refers to one in ssh-agent or a PKCS#11 token.

        Args:
            path: The file.
            passphrase: Gets the passphrase of a sealed file, or a token's PIN; by default from
                TWINLEDGER_PASSPHRASE or the file that TWINLEDGER_PASSPHRASE_FILE names.

        Raises:
            LedgerError: KEY_EXPOSED when others can read the file, KEY_LOCKED when the passphrase
                is missing or wrong; CONFIG_INVALID, naming the file and what is wrong with it;
                KEY_UNAVAILABLE, KEY_UNSUITABLE or PIN_REFUSED from an agent or a token.
        """
        path = Path(path)
        file = KeyFile.read(path)
        key: MessageSigner
        if reference := KeyReference.of(file):
            name = reference.name
            key = reference.open(path, passphrase)
        else:
            name, key = signing_key_in(file, Purpose.IDENTITY, passphrase)
        try:
            return cls(names.identity(name), key)
        except LedgerError as error:
            raise unusable(path, error.summary) from error

    def save(self, path: str | Path, passphrase: bytes | None = None) -> None:
        """Writes a key file that only its owner can read; never overwrites a file.

        For a key in ssh-agent or a PKCS#11 token, the file only refers to it.

        Args:
            path: The file.
            passphrase: Seals (encrypts) the private key; None leaves it unencrypted.

        Raises:
            LedgerError: CONFIG_INVALID if the file exists or cannot be written, or if the key is
                held elsewhere and cannot be exported.
        """
        path = Path(path)
        if isinstance(self.key, SigningKey):
            write_key(path, stored_signing_key(Purpose.IDENTITY, self.name, self.key), passphrase)
        elif isinstance(self.key, ExternalKey) and passphrase is None:
            KeyReference(self.name, self.public_key, self.key.location).write(path)
        else:
            raise unusable(path, "this key is kept elsewhere and cannot be written down")


def bearer_token(identity: Identity, chain_id: bytes, node: str, method: str, now_us: int) -> str:
    """Returns a token for HTTP's ``Authorization: Bearer`` header: base64url without padding."""
    token = make_token(identity.key, identity.name, chain_id, node, method, now_us)
    return urlsafe_b64encode(token).decode().rstrip("=")
