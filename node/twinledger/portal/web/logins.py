"""The file of logins and tokens: names, hashes, and the ledger identity that each stands for.

It lies beside the database and not in it, so that a rebuild keeps it and SQL users do not see it.
"""

import hashlib
import json
import re
import secrets
import unicodedata
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path
from typing import Final

from nacl.exceptions import InvalidkeyError
from nacl.pwhash import argon2id

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.untrusted import excerpt
from twinledger.portal.web.operator_files import CurrentFile, private_bytes
from twinledger.system.files import durable
from twinledger.system.files.user_files import errors_naming

PASSWORD_LENGTH_MIN: Final = 12
PASSWORD_LENGTH_MAX: Final = 256
LOGINS_MAX: Final = 1000
HASH_COST: Final = (argon2id.OPSLIMIT_INTERACTIVE, argon2id.MEMLIMIT_INTERACTIVE)
"""Two passes over 64 MiB: about a tenth of a second."""
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,63}")
TOKEN_PREFIX: Final = "tlm_"  # noqa: S105 - scanners of secrets can look for it
_OF_A_TOKEN: Final = b"$sha256$"
_HASH: Final = re.compile(r"\$argon2id\$[!-~]{1,117}|\$sha256\$[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class Login:
    """The login of a person, or the token of an application.

    Attributes:
        name: The name that is typed.
        identity: The ledger identity whose policies decide what it sees.
        password_hash: The password's hash by argon2id, with its salt and cost; or `token_hash`.
        signs: Whether a mirror that holds the identity's key signs for it.
        expires_at_us: The time at which a token ends; 0 for never.
    """

    name: str
    identity: IdentityName
    password_hash: bytes = field(repr=False)
    signs: bool = False
    expires_at_us: int = 0

    @property
    def is_token(self) -> bool:
        """Whether it is a token, which opens no session in a browser."""
        return self.password_hash.startswith(_OF_A_TOKEN)

    def has_password(self, password: str) -> bool:
        """Returns whether this is its password. It is slow on purpose."""
        try:
            return argon2id.verify(self.password_hash, _normalized(password))
        except InvalidkeyError:
            return False


def generate_password() -> str:
    """Returns a password of 128 random bits that needs no quoting in a shell or a URL."""
    return secrets.token_hex(16)


def token_hash(token: str) -> bytes:
    """Returns a token's hash. A token has 256 random bits, so the hash need not be slow."""
    return _OF_A_TOKEN + hashlib.sha256(token.encode()).hexdigest().encode()


def check_new(path: Path, name: str, identity: str, *, replace: bool) -> None:
    """Raises the errors of `add` that can be known before somebody types a password."""
    if not _NAME.fullmatch(name):
        detail = f"a login's name has 1 to 64 letters, digits and . _ @ -, unlike {excerpt(name)}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    names.identity(identity)
    if name in read(path) and not replace:
        raise LedgerError(Code.LOGIN_EXISTS, name)


def add(
    path: Path,
    name: str,
    identity: str,
    password: str,
    *,
    replace: bool = False,
    signs: bool = False,
) -> Login:
    """Adds a login, and makes the file if there is none.

    Raises:
        LedgerError: BAD_REQUEST, BAD_IDENTITY, LOGIN_EXISTS, IDENTITY_SHARED or CONFIG_INVALID.
    """
    check_new(path, name, identity, replace=replace)
    if not PASSWORD_LENGTH_MIN <= len(password) <= PASSWORD_LENGTH_MAX:
        detail = f"a password has {PASSWORD_LENGTH_MIN} to {PASSWORD_LENGTH_MAX} characters"
        raise LedgerError(Code.BAD_REQUEST, detail)
    password_hash = argon2id.str(_normalized(password), *HASH_COST)
    return _put(path, Login(name, names.identity(identity), password_hash, signs), replace=replace)


def add_token(
    path: Path,
    name: str,
    identity: str,
    *,
    signs: bool = False,
    expires_at_us: int = 0,
    replace: bool = False,
) -> tuple[Login, str]:
    """Adds a token, and returns its entry and its text. Raises like `add`."""
    check_new(path, name, identity, replace=replace)
    text = TOKEN_PREFIX + secrets.token_hex(32)
    entry = Login(name, names.identity(identity), token_hash(text), signs, expires_at_us)
    return _put(path, entry, replace=replace), text


def _put(path: Path, login: Login, *, replace: bool) -> Login:
    name = login.name
    with errors_naming(path.parent):
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with _edit_logins(path) as logins:
        if name in logins and not replace:
            raise LedgerError(Code.LOGIN_EXISTS, name)
        if name in logins and logins[name].is_token != login.is_token:
            raise LedgerError(Code.BAD_REQUEST, f"{_kind_of(logins[name])}; choose another name")
        logins[name] = login
        for other in logins.values():
            is_rival = other is not login and other.identity == login.identity and other.signs
            # An application may have two tokens, so that it can change them without a pause.
            if is_rival and login.signs and not (other.is_token and login.is_token):
                raise LedgerError(Code.IDENTITY_SHARED, f"{other.name} signs as {login.identity}")
        if len(logins) > LOGINS_MAX:
            raise LedgerError(Code.BAD_REQUEST, f"a mirror has at most {LOGINS_MAX} logins")
    return login


def remove(path: Path, name: str, *, is_token: bool = False) -> Login:
    """Removes a login or a token and returns it, or raises LOGIN_NOT_FOUND or CONFIG_INVALID."""
    with _edit_logins(path) as logins:
        if name not in logins:
            raise LedgerError(Code.LOGIN_NOT_FOUND, excerpt(name))
        if logins[name].is_token != is_token:
            raise LedgerError(Code.LOGIN_NOT_FOUND, _kind_of(logins[name]))
        return logins.pop(name)


def read(path: Path) -> dict[str, Login]:
    """Returns the logins by name; none if there is no file.

    Raises:
        LedgerError: CONFIG_INVALID if the file is damaged, or open to other users.
    """
    if (raw := private_bytes(path)) is None:
        return {}
    try:
        return dict(_parsed(raw))
    except ValueError, TypeError, KeyError, AttributeError, LedgerError:
        raise LedgerError(Code.CONFIG_INVALID, f"{path} is not a file of logins") from None


class CurrentLogins(CurrentFile[dict[str, Login]]):
    """The logins of a running mirror."""

    def __init__(self, path: Path | None) -> None:
        super().__init__(path, read, "nobody can log in")

    def all(self) -> dict[str, Login]:
        """Returns the logins by name. While the file cannot be used, there are none."""
        return self.get() or {}


@lru_cache(maxsize=1)
def _parsed(raw: bytes) -> dict[str, Login]:
    logins = {}
    for name, entry in json.loads(raw or b"{}").items():
        if not (_NAME.fullmatch(name) and _HASH.fullmatch(entry["password_hash"])):
            raise ValueError(name)
        identity = names.identity(entry["identity"])
        signs = entry.get("signs", False)
        expires_at_us = entry.get("expires_at_us", 0)
        if not (isinstance(signs, bool) and isinstance(expires_at_us, int)):
            raise TypeError(name)
        logins[name] = Login(name, identity, entry["password_hash"].encode(), signs, expires_at_us)
    return logins


@contextmanager
def _edit_logins(path: Path) -> Iterator[dict[str, Login]]:
    """Yields the logins and writes them back. The lock keeps a removal from being undone."""
    with errors_naming(path), durable.locked(path.parent):
        logins = read(path)
        yield logins
        entries = {
            name: {"identity": login.identity, "password_hash": login.password_hash.decode()}
            | ({"signs": True} if login.signs else {})
            | ({"expires_at_us": login.expires_at_us} if login.expires_at_us else {})
            for name, login in sorted(logins.items())
        }
        with suppress(FileExistsError):
            durable.create(path, b"", 0o600)  # `replace` keeps the mode
        durable.replace(path, json.dumps(entries, indent=2).encode() + b"\n")


def _kind_of(login: Login) -> str:
    return f"{login.name} is a {'token' if login.is_token else 'login'}"


def _normalized(password: str) -> bytes:
    """Returns the same bytes however a keyboard composes a letter."""
    return unicodedata.normalize("NFKC", password).encode(errors="surrogatepass")
