"""Private keys in files: closed to other users, checked when read, never overwritten.

A file that others can read is refused, because a key that may have been copied proves nothing.
`ledger.key_file` defines the format. The passphrase of a sealed (encrypted) key comes from the
environment or a prompt, never from a command-line argument, which every user can read.
"""

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final, TypeAlias

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.key_file import Purpose, StoredKey
from twinledger.core.ledger.keys import SigningKey
from twinledger.system.files import durable, platform
from twinledger.system.files.text import plain_text

VARIABLE: Final = "TWINLEDGER_PASSPHRASE"
FILE_VARIABLE: Final = "TWINLEDGER_PASSPHRASE_FILE"
_FILE_MODE: Final = 0o600
_FILE_BYTES_MAX: Final = 65_536

AskPassphrase: TypeAlias = Callable[[Path], bytes]
"""Gets the passphrase of a key file, or raises KEY_LOCKED."""


@dataclass(frozen=True, slots=True, repr=False)
class KeyFile:
    """A file's bytes and permissions, read once: it may be a pipe, or be replaced meanwhile."""

    path: Path
    raw: bytes
    exposure: str
    write_exposure: str

    @classmethod
    def read(cls, path: Path) -> "KeyFile":
        """Reads the file, or raises CONFIG_INVALID."""
        try:
            with path.open("rb") as file:
                return cls(
                    path,
                    file.read(_FILE_BYTES_MAX),
                    platform.exposure(file.fileno(), path),
                    platform.write_exposure(file.fileno(), path),
                )
        except OSError as error:
            raise unusable(path, error.strerror or str(error)) from error

    def secret(self) -> bytes:
        """Returns the bytes, or raises KEY_EXPOSED if other users can read them."""
        if self.exposure:
            raise LedgerError(Code.KEY_EXPOSED, self.exposure)
        return self.raw

    def secret_text(self) -> str:
        """Returns `secret` as text, or raises CONFIG_INVALID."""
        try:
            return plain_text(self.secret()).decode()
        except UnicodeDecodeError as error:
            raise unusable(self.path, "it is not UTF-8") from error


def passphrase_of_environment(path: Path) -> bytes:
    """Returns TWINLEDGER_PASSPHRASE, or the content of the file TWINLEDGER_PASSPHRASE_FILE.

    Raises:
        LedgerError: KEY_LOCKED when neither is set, or the file is empty; KEY_EXPOSED or
            CONFIG_INVALID for the file.
    """
    if text := os.environ.get(VARIABLE):
        return text.encode()
    if name := os.environ.get(FILE_VARIABLE):
        if text := KeyFile.read(Path(name)).secret_text().rstrip("\n"):
            return text.encode()
        # With an empty passphrase the user would wrongly believe that the key is protected.
        raise LedgerError(Code.KEY_LOCKED, f"{path}: {name} holds no passphrase")
    raise LedgerError(Code.KEY_LOCKED, str(path))


def read_key(
    path: Path, purpose: Purpose, ask: AskPassphrase = passphrase_of_environment
) -> StoredKey:
    """Reads a key including its private part, and unseals it if necessary.

    Raises:
        LedgerError: KEY_EXPOSED, KEY_LOCKED; CONFIG_INVALID, naming the file and what is wrong.
    """
    return _unsealed(path, read_without_unsealing(path, purpose), ask)


def _unsealed(path: Path, stored: StoredKey, ask: AskPassphrase) -> StoredKey:
    if stored.seal is None:
        return stored
    passphrase = ask(path)
    try:
        return _opened(stored, passphrase)
    except LedgerError as error:
        # Name the file: a command may open several, and the passphrase may fit only some.
        raise LedgerError(error.code, f"{path}: {error.detail}") from error


def _opened(stored: StoredKey, passphrase: bytes) -> StoredKey:
    """Unseals a key. Release 1.0.0 took a passphrase file's byte-order mark for a part of it."""
    try:
        return stored.opened(passphrase)
    except LedgerError:
        name = None if os.environ.get(VARIABLE) else os.environ.get(FILE_VARIABLE)
        verbatim = KeyFile.read(Path(name)).secret().rstrip(b"\r\n") if name else b""
        if verbatim in (b"", passphrase):
            raise
        return stored.opened(verbatim)


def read_without_unsealing(path: Path, purpose: Purpose) -> StoredKey:
    """Reads a key file without a passphrase. The result has the private key, unless it is sealed.

    Raises:
        LedgerError: KEY_EXPOSED; CONFIG_INVALID, naming the file and what is wrong.
    """
    return _decoded(KeyFile.read(path), purpose)


def _decoded(file: KeyFile, purpose: Purpose) -> StoredKey:
    path = file.path
    text = file.secret_text()
    try:
        stored = StoredKey.decode(text)
    except LedgerError as error:
        if error.code is not Code.CONFIG_INVALID:
            raise
        raise unusable(path, error.detail) from error
    if stored.purpose is not purpose:
        raise unusable(path, f"it is a key for {stored.purpose}, not for {purpose}")
    return stored


def read_signing_key(
    path: Path, purpose: Purpose, ask: AskPassphrase = passphrase_of_environment
) -> tuple[str, SigningKey]:
    """Reads an Ed25519 key; returns its owner's name and the key.

    Raises:
        LedgerError: KEY_EXPOSED, KEY_LOCKED; CONFIG_INVALID, naming the file and what is wrong.
    """
    return signing_key_in(KeyFile.read(path), purpose, ask)


def signing_key_in(file: KeyFile, purpose: Purpose, ask: AskPassphrase) -> tuple[str, SigningKey]:
    """Returns the owner's name and the Ed25519 key of a key file that has been read."""
    path = file.path
    stored = _unsealed(path, _decoded(file, purpose), ask)
    try:
        key = SigningKey.load(stored.private_key)
    except LedgerError as error:
        raise unusable(path, error.detail) from error
    if key.public_key != stored.public_key:
        raise unusable(path, "its public key is not that of its private key")
    return stored.name, key


def stored_signing_key(purpose: Purpose, name: str, key: SigningKey) -> StoredKey:
    """Returns an Ed25519 key in the form that is written to a file."""
    return StoredKey(purpose, name, key.public_key, key.seed)


def write_key(path: Path, key: StoredKey, passphrase: bytes | None = None) -> None:
    """Writes a key file that only its owner can read, sealed when there is a passphrase.

    Raises:
        LedgerError: CONFIG_INVALID when the file exists or cannot be written.
    """
    write_key_text(path, (key if passphrase is None else key.sealed(passphrase)).encode())


def write_key_text(path: Path, text: str) -> None:
    """Writes `text` as a new key file that only its owner can read."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        durable.create(path, text.encode(), _FILE_MODE)
    except FileExistsError as error:
        raise unusable(path, "it exists, and keys are never overwritten") from error
    except OSError as error:
        raise unusable(path, error.strerror or str(error)) from error


def unusable(path: Path, why: str) -> LedgerError:
    """Returns the CONFIG_INVALID error for a key file that cannot be used."""
    return LedgerError(Code.CONFIG_INVALID, f"key file {path}: {why.rstrip('.')}")


class AskOnce:
    """Asks for a passphrase once and remembers it."""

    def __init__(self, ask: AskPassphrase) -> None:
        self._ask = ask
        self._answer: bytes | None = None

    def __call__(self, path: Path) -> bytes:
        """Returns the passphrase."""
        if self._answer is None:
            self._answer = self._ask(path)
        return self._answer
