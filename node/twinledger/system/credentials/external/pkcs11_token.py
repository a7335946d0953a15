"""Signs with an Ed25519 key in a PKCS#11 token, such as a hardware security module.

A login belongs to the process, not to a session. So there is one `_Login` for each token, which
asks for the PIN once and never sends a PIN again that the token has refused.
"""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

import pkcs11
from pkcs11 import Attribute, KeyType, Mechanism, ObjectClass, TokenFlag

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import PUBLIC_KEY_SIZE, check_public_key
from twinledger.system.credentials.external.key import ExternalKey
from twinledger.system.credentials.external.pkcs11_uri import TOKEN_ATTRIBUTES, Pkcs11Uri

_PIN_ERRORS: Final = (
    pkcs11.PinIncorrect,
    pkcs11.PinInvalid,
    pkcs11.PinLenRange,
    pkcs11.PinExpired,
    pkcs11.PinLocked,
)
_OCTET_STRING: Final = bytes([4, PUBLIC_KEY_SIZE])
"""The DER header with which some tokens wrap a public key."""

_lock: Final = threading.Lock()
"""python-pkcs11 initializes a library without locking, so only one thread may be inside it."""
_logins: Final[dict[tuple[Path, bytes, str], "_Login"]] = {}


class _Login:
    """This process's session with one token. A lost session is opened again with the same PIN."""

    def __init__(self, uri: Pkcs11Uri, module: Path, pin: str | None) -> None:
        self._uri = uri
        self._module = module
        self._pin = pin
        self._session: pkcs11.Session | None = None
        self._keys: dict[str, pkcs11.Object] = {}
        self._refusal = ""

    def replace_refused_pin(self, ask_pin: Callable[[], str]) -> None:
        """Accepts another PIN if the last one was refused, as a program may ask its user again."""
        if self._refusal and (pin := ask_pin()) != self._pin:
            self._pin, self._refusal = pin, ""

    @contextmanager
    def session(self) -> Iterator[pkcs11.Session]:
        """Yields the session, and converts the library's errors."""
        if self._refusal:
            raise LedgerError(Code.PIN_REFUSED, self._refusal)
        try:
            if self._session is None:
                token = _find_token(self._uri, self._module)
                _require_spare_try(token)
                self._session = token.open(user_pin=self._pin)
            yield self._session
        except _PIN_ERRORS as error:
            self._refusal = f"it refused the PIN ({type(error).__name__})"
            self._close()
            raise LedgerError(Code.PIN_REFUSED, self._refusal) from error
        except pkcs11.PKCS11Error as error:
            self._close()
            raise _failed(error) from error

    def _close(self) -> None:
        session, self._session = self._session, None
        self._keys.clear()
        if session is not None:
            with suppress(pkcs11.PKCS11Error):  # it may be gone; the first error is reported
                session.close()

    def key(self, session: pkcs11.Session, uri: Pkcs11Uri) -> pkcs11.Object:
        """Returns the private key that the URI selects; it is searched once in a session."""
        if str(uri) not in self._keys:
            self._keys[str(uri)] = _private_key(session, uri)
        return self._keys[str(uri)]

    def sign(self, uri: Pkcs11Uri, message: bytes) -> bytes:
        """Signs with the key that the URI selects."""
        with _lock, self.session() as session:
            key = self.key(session, uri)
            if not isinstance(key, pkcs11.SignMixin):
                raise LedgerError(Code.KEY_UNSUITABLE, f"the token forbids signing with {uri}")
            pin = self._pin if _wants_pin_each_time(key) else None
            return key.sign(message, mechanism=Mechanism.EDDSA, pin=pin)


def open_key(
    uri: Pkcs11Uri, ask_pin: Callable[[], bytes], public_key: bytes | None = None
) -> ExternalKey:
    """Logs in, and returns the signer for the key that the URI selects.

    Args:
        uri: Selects one token, and one private key in it.
        ask_pin: Returns the PIN; not called if this process has logged in already.
        public_key: The key that must sign. By default it is read from the token.

    Raises:
        LedgerError: KEY_UNAVAILABLE, KEY_UNSUITABLE, PIN_REFUSED; CONFIG_INVALID for the library.
    """
    module = uri.trusted_module()
    pin = partial(_pin, ask_pin)
    with _lock:
        token = _find_token(uri, module)
        login = _logins.get(name := (module, token.serial, token.label))
        if login is None:
            _require_spare_try(token)
            needs_pin = token.flags & TokenFlag.LOGIN_REQUIRED
            login = _logins[name] = _Login(uri, module, pin() if needs_pin else None)
        else:
            login.replace_refused_pin(pin)
        with login.session() as session:
            key = login.key(session, uri)
            public_key = public_key or _public_key(session, key)
    return ExternalKey(public_key, str(uri), partial(login.sign, uri))


def _pin(ask_pin: Callable[[], bytes]) -> str:
    try:
        return ask_pin().decode()
    except LedgerError as error:
        if error.code is not Code.KEY_LOCKED:
            raise
        raise LedgerError(Code.PIN_REFUSED, "no PIN was given") from error


def _require_spare_try(token: pkcs11.Token) -> None:
    """Keeps a script or a restarting service with a wrong PIN from locking the token."""
    if token.flags & TokenFlag.USER_PIN_LOCKED:
        raise LedgerError(Code.PIN_REFUSED, "its PIN is locked")
    if token.flags & TokenFlag.USER_PIN_FINAL_TRY:
        detail = "one more wrong PIN would lock it, so log in once with the token's own tool"
        raise LedgerError(Code.PIN_REFUSED, detail)


def _find_token(uri: Pkcs11Uri, module: Path) -> pkcs11.Token:
    try:
        tokens = [
            token
            for token in pkcs11.lib(str(module)).get_tokens()
            if token.flags & TokenFlag.TOKEN_INITIALIZED
        ]
    except pkcs11.PKCS11Error as error:
        raise _failed(error) from error
    matching = [token for token in tokens if _matches(uri, token)]
    if len(matching) == 1:
        return matching[0]
    labels = ", ".join(repr(token.label) for token in matching or tokens) or "none"
    if matching:  # trying each would send the PIN to the wrong ones
        detail = f"several tokens match, so add token= or serial= to the URI: {labels}"
        raise LedgerError(Code.KEY_UNSUITABLE, detail)
    raise LedgerError(Code.KEY_UNAVAILABLE, f"no token matches {uri}; connected: {labels}")


def _matches(uri: Pkcs11Uri, token: pkcs11.Token) -> bool:
    own = token.label.encode(), token.serial, token.manufacturer_id.encode(), token.model.encode()
    pairs = zip(TOKEN_ATTRIBUTES, own, strict=True)
    return all(uri.attributes.get(name, value) == value for name, value in pairs)


def _private_key(session: pkcs11.Session, uri: Pkcs11Uri) -> pkcs11.Object:
    wanted: dict[Attribute, object] = {Attribute.CLASS: ObjectClass.PRIVATE_KEY}
    if "object" in uri.attributes:
        wanted[Attribute.LABEL] = uri.attributes["object"].decode(errors="replace")
    if "id" in uri.attributes:
        wanted[Attribute.ID] = uri.attributes["id"]
    keys = list(session.get_objects(wanted))
    if not keys:
        raise LedgerError(Code.KEY_UNAVAILABLE, f"the token has no private key {uri}")
    if len(keys) > 1:
        detail = f"{len(keys)} keys match, so add object= or id= to {uri}"
        raise LedgerError(Code.KEY_UNSUITABLE, detail)
    if keys[0][Attribute.KEY_TYPE] != KeyType.EC_EDWARDS:
        raise LedgerError(Code.KEY_UNSUITABLE, f"{uri} is no Ed25519 key")
    return keys[0]


def _public_key(session: pkcs11.Session, private: pkcs11.Object) -> bytes:
    """Reads the other half of a key pair, which shares its id, or else its label."""
    wanted: dict[Attribute, object] = {
        Attribute.CLASS: ObjectClass.PUBLIC_KEY,
        Attribute.KEY_TYPE: KeyType.EC_EDWARDS,
    }
    shared = Attribute.ID if private[Attribute.ID] else Attribute.LABEL
    halves = list(session.get_objects(wanted | {shared: private[shared]}))
    if len(halves) != 1:
        detail = f"the token has {len(halves)} public keys with its {shared.name.lower()}, not one"
        raise LedgerError(Code.KEY_UNSUITABLE, detail)
    point = bytes(halves[0][Attribute.EC_POINT])
    public_key = point[-PUBLIC_KEY_SIZE:]
    if point not in (public_key, _OCTET_STRING + public_key):
        raise LedgerError(Code.KEY_UNSUITABLE, "its curve is not Ed25519")
    check_public_key(public_key)
    return public_key


def _wants_pin_each_time(key: pkcs11.Object) -> bool:
    try:
        return bool(key[Attribute.ALWAYS_AUTHENTICATE])
    except pkcs11.AttributeTypeInvalid:  # a token may not know the attribute
        return False


def _failed(error: pkcs11.PKCS11Error) -> LedgerError:
    reason = f"{type(error).__name__} {error}".strip()
    return LedgerError(Code.KEY_UNAVAILABLE, f"the PKCS#11 library reports {reason}")
