"""The key file that holds no secret, and says where the key is; ``docs/formats``, "Key files"."""

import json
import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

from twinledger.core.ledger import names
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.key_file import Purpose
from twinledger.core.ledger.keys import check_public_key
from twinledger.system.credentials.external.key import ExternalKey
from twinledger.system.credentials.key_files import AskPassphrase, KeyFile, unusable, write_key_text
from twinledger.system.files.extras import needing_extra
from twinledger.system.files.text import plain_text

if TYPE_CHECKING:
    from twinledger.system.credentials.external import pkcs11_uri, ssh_agent
else:
    pkcs11_uri = deferred("twinledger.system.credentials.external.pkcs11_uri")
    ssh_agent = deferred("twinledger.system.credentials.external.ssh_agent")

_FIELDS: Final = ("purpose", "name", "public_key", "location")


@frozen
class KeyReference:
    """The content of such a file.

    Attributes:
        name: The identity, member/name.
        public_key: Its 32 public bytes.
        location: `ssh-agent`, or a PKCS#11 URI.
    """

    name: str
    public_key: bytes
    location: str

    @classmethod
    def of(cls, file: KeyFile) -> "KeyReference | None":
        """Returns the reference in a file; None if it is any other kind of file.

        Raises:
            LedgerError: CONFIG_INVALID if the reference is malformed, or others can change it.
        """
        try:
            content = json.loads(plain_text(file.raw))
        except ValueError, RecursionError:
            if b'"location"' in file.raw:  # else a harmless mode would be blamed
                raise unusable(file.path, "it is not JSON in UTF-8") from None
            return None  # the reader of private keys says what is wrong
        if not isinstance(content, dict) or "location" not in content:
            return None
        if file.write_exposure:
            why = "another user can change it, and it decides what is loaded to sign"
            raise unusable(file.path, f"{why}; {file.write_exposure}")
        try:
            return cls._parse(content)
        except LedgerError as error:
            raise unusable(file.path, error.detail) from error
        except ValueError as error:
            raise unusable(file.path, str(error)) from error

    @classmethod
    def _parse(cls, content: dict[str, object]) -> "KeyReference":
        if set(content) != set(_FIELDS) or {*map(type, content.values())} != {str}:
            raise ValueError(f"it must hold exactly the texts {', '.join(_FIELDS)}")
        purpose, name, key_hex, location = (str(content[field]) for field in _FIELDS)
        if purpose != Purpose.IDENTITY:
            raise ValueError("its purpose must be identity; a node's keys stay in files")
        check_public_key(public_key := bytes.fromhex(key_hex))
        if location != ssh_agent.LOCATION:
            pkcs11_uri.Pkcs11Uri.parse(location)
        return cls(names.identity(name), public_key, location)

    def write(self, path: Path) -> None:
        """Writes the file, or raises CONFIG_INVALID; never overwrites one."""
        values = (Purpose.IDENTITY.value, self.name, self.public_key.hex(), self.location)
        write_key_text(path, json.dumps(dict(zip(_FIELDS, values, strict=True)), indent=2) + "\n")

    def open(self, path: Path, ask: AskPassphrase) -> ExternalKey:
        """Returns the signer, after checking that the agent or the token has a key.

        Checking now keeps a command from failing halfway, and a PIN prompt out of its timeout.

        Raises:
            LedgerError: KEY_UNAVAILABLE, KEY_UNSUITABLE, PIN_REFUSED or CONFIG_INVALID.
        """
        try:
            if self.location == ssh_agent.LOCATION:
                return ssh_agent.open_key(self.public_key)
            with needing_extra("pkcs11"):
                from twinledger.system.credentials.external import pkcs11_token  # noqa: PLC0415

            uri = pkcs11_uri.Pkcs11Uri.parse(self.location)
            return pkcs11_token.open_key(uri, lambda: ask(path), self.public_key)
        except LedgerError as error:
            # Name the file: a command may open several.
            raise LedgerError(error.code, f"{path}: {error.detail}") from error


def needs_pin(path: Path) -> bool:
    """Returns whether a key file that asks for a passphrase means the PIN of a token."""
    is_file = os.path.isfile(path)  # noqa: PTH113 - never raises; a pipe cannot be read twice
    return is_file and KeyReference.of(KeyFile.read(path)) is not None
