"""Authenticates a request, and later checks that its login is still valid."""

import asyncio
import time
from base64 import b64decode
from dataclasses import dataclass
from typing import Final

from cachetools import FIFOCache
from starlette.requests import HTTPConnection

from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.ledger import names
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.read_token import MIRROR_METHOD, TILES_METHOD, UNKNOWN_SIGNER, ReadToken
from twinledger.core.ledger.roles import Role
from twinledger.mirror.database.position import read_position
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.reading.concurrency_limiter import account_of
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal import access_log
from twinledger.portal.signing.signer import Signer
from twinledger.portal.web.connections import client_address, network_of
from twinledger.portal.web.limits import SingleFlight, recent
from twinledger.portal.web.logins import TOKEN_PREFIX, CurrentLogins, Login, token_hash
from twinledger.portal.web.operator_files import CurrentFile
from twinledger.portal.web.origins import is_encrypted
from twinledger.portal.web.owner import TOKEN_FILE
from twinledger.portal.web.passwords import Passwords
from twinledger.portal.web.principals import SSO_PREFIX, Principal
from twinledger.portal.web.public_url import prefix_of, public_url_of
from twinledger.portal.web.sessions import Sessions, key_of
from twinledger.portal.web.settings import Settings
from twinledger.portal.web.sso.configuration import (
    Configuration,
    Grant,
    Person,
    Taken,
    not_mapped,
)
from twinledger.portal.web.sso.configuration import read as read_configuration

CHOICE_COOKIE: Final = "identity"
"""The purpose of the cookie with the identity that the owner of a devnet has switched to."""
FRESH_S: Final = 1.0
"""How long an identity's record is used before it is read again."""
_PATIENCE_S: Final = 2.0
"""How long a login waits for the database. Metrics must answer also when that hangs."""


def cookie_name(request: HTTPConnection, purpose: str) -> str:
    """Returns a cookie's name. It differs between mirrors, as those of a host share cookies."""
    public = public_url_of(request)
    mirror = key_of(str(public)).hex()[:8] if public else request.scope["server"][1]
    # No subdomain can set a cookie with __Host-, but browsers allow it only for the whole host.
    kind = "__Secure-" if prefix_of(request) else "__Host-"
    return f"{kind if is_encrypted(request) else ''}twinledger-{purpose}-{mirror}"


@dataclass(frozen=True, slots=True)
class _Reading:
    record: IdentityRecord | None
    at_s: float


class Admission:
    """Authenticates the principals of one mirror. Used by the event loop only.

    Attributes:
        demands_login: Whether a request without credentials is refused.
        has_owner: Whether it is a devnet's mirror, whose owner logs in with a token.
        sessions: The sessions of browsers.
        sso: The file of single sign-on.
    """

    def __init__(self, mirror: Mirror, settings: Settings, signer: Signer | None = None) -> None:
        self.demands_login = settings.demands_login
        self.has_owner = settings.owner_token is not None
        self._owner_hash = token_hash(settings.owner_token) if settings.owner_token else None
        self.sessions = Sessions()
        self.sso = CurrentFile(settings.sso, read_configuration, "single sign-on is off")
        self._mirror, self._on_loopback = mirror, settings.host.is_loopback
        self._signer = signer
        self._logins = CurrentLogins(settings.logins)
        self._logins_of_turn: list[dict[str, Login]] = []
        self._passwords = Passwords(self._logins)
        self._identities: FIFOCache[IdentityName, _Reading] = recent()
        self._for_principals = SingleFlight[IdentityRecord | LedgerError | None]()
        self._for_strangers = SingleFlight[IdentityRecord | LedgerError | None]()

    async def identify(self, request: HTTPConnection) -> Principal:
        """Returns who sent a request. Credentials are checked even where none are demanded.

        Raises:
            LedgerError: LOGIN_REQUIRED, or the reason why its credentials are refused.
        """
        if headers := request.headers.getlist("authorization"):
            return await self._by_authorization(request, headers)
        if not self.demands_login:
            return self.owner(request)
        cookie = request.cookies.get(cookie_name(request, "session"), "")
        principal = self.sessions.use(key_of(cookie))
        if principal is None:
            raise LedgerError(Code.LOGIN_REQUIRED, self._how_to_get_a_login())
        if principal.credential is None:
            return self.owner(request, principal.session)
        await self.confirm(principal)
        return principal

    def is_owners_token(self, token: str) -> bool:
        """Returns whether this is the token of a devnet's owner."""
        return token_hash(token) == self._owner_hash  # hashes, so the time tells nothing of it

    def owner(self, request: HTTPConnection, session: bytes | None = None) -> Principal:
        """Returns the principal of the mirror's owner, for whom only a devnet's mirror signs."""
        identity = self._mirror.follower.identity
        if self._signer is None or not self._signer.is_trial:
            return Principal(identity, session=session)
        chosen = request.cookies.get(cookie_name(request, CHOICE_COOKIE))
        if chosen and chosen in self._signer.identities():
            identity = IdentityName(chosen)
        return Principal(identity, session=session, may_sign=True)

    def _how_to_get_a_login(self) -> str:
        if self.has_owner:
            return (
                f"a devnet's mirror has a file named {TOKEN_FILE} in its folder; send its content"
                ' in the header "Authorization: Bearer TOKEN"'
            )
        if self._all_logins() or self.sso.get():
            return ""
        return f"it has none yet; its operator adds one with {Step.ADD_LOGIN}"

    async def log_in(self, request: HTTPConnection, name: str, password: str) -> Login:
        """Returns the login with this name and password, if its identity may read.

        Raises:
            LedgerError: what `Passwords.check` and `confirm` raise.
        """
        if name in self._logins.all():  # another name may be a password in the wrong field
            access_log.note(request.scope, account=name)
        mark = request.cookies.get(cookie_name(request, "browser"), "")
        login = await self._passwords.check(name, password, self.address_of(request), mark)
        await self.confirm(Principal.of(login))
        return login

    async def sign_on(self, configuration: Configuration, person: Person) -> Login:
        """Returns the login of a person from single sign-on, if their identity may read.

        Raises:
            LedgerError: SSO_NOT_MAPPED, or what `confirm` raises.
        """
        login = _login_for(person.name, configuration.grant(person, self._taken_identities()))
        await self.confirm(Principal.of(login))
        return login

    def has_passwords(self) -> bool:
        """Returns whether anybody could log in with a password."""
        return not all(login.is_token for login in self._logins.all().values())

    async def confirm(self, principal: Principal) -> None:
        """Does what `check` does, after reading the identity's record again if it is old.

        If the database fails, the last reading counts. Nothing can be read from it then anyway.
        """
        if principal.credential is not None and self._is_stale(principal.identity):
            reading = asyncio.create_task(self._read(principal.identity, self._for_principals))
            try:
                await asyncio.wait([reading], timeout=_PATIENCE_S)
            finally:
                reading.cancel()
        self.check(principal)

    def check(self, principal: Principal) -> None:
        """Refuses a principal whose session, login, key or identity has ended since its admission.

        Raises:
            LedgerError: LOGIN_REQUIRED, TOKEN_REFUSED, IDENTITY_NOT_FOUND, IDENTITY_REVOKED or
                IDENTITY_NOT_VALID.
        """
        if principal.session and self.sessions.use(principal.session) is None:
            raise LedgerError(Code.LOGIN_REQUIRED, "the session has ended")
        if principal.credential is None:
            return
        if principal.login is not None:
            self._check_login(principal.login, principal)
        if (reading := self._identities.get(principal.identity)) is None:
            return
        if reading.record is None:
            raise LedgerError(Code.IDENTITY_NOT_FOUND, principal.identity)
        if principal.login is None and reading.record.public_key != principal.credential:
            raise LedgerError(Code.TOKEN_REFUSED, "its key was changed")
        if reading.record.revoked:
            raise LedgerError(Code.IDENTITY_REVOKED, principal.identity)
        if not reading.record.valid_at(self._mirror.now_us()):
            raise LedgerError(Code.IDENTITY_NOT_VALID, principal.identity)

    def _check_login(self, name: str, principal: Principal) -> None:
        login = self._current_login(name, principal.credential or b"")
        if login is None or Principal.of(login, principal.session) != principal:
            raise LedgerError(Code.LOGIN_REQUIRED, "the login was changed or removed")
        if 0 < login.expires_at_us <= self._mirror.now_us():
            raise LedgerError(Code.LOGIN_REQUIRED, "the token has expired")

    def _current_login(self, name: str, credential: bytes) -> Login | None:
        """Returns what the files now say of a login, or raises why a template cannot give it."""
        if not name.startswith(SSO_PREFIX):
            return self._all_logins().get(name)
        name = name.removeprefix(SSO_PREFIX)
        sso = self.sso.get()
        if not (sso and (grant := sso.grant_again(name, credential, self._taken_identities()))):
            return None
        if grant.mapping.is_template:  # then the name alone must not make an admin
            if (reading := self._identities.get(grant.identity)) is None:
                raise LedgerError(Code.MIRROR_NOT_READY)
            if reading.record is None:
                raise not_mapped(name, f"would be {grant.identity}, which the ledger does not have")
            if reading.record.role == Role.ADMIN:
                raise not_mapped(name, f"would be the admin {grant.identity}")
        return _login_for(name, grant)

    def _all_logins(self) -> dict[str, Login]:
        """Reads the file once in a turn of the event loop, whose requests had arrived by then."""
        if not self._logins_of_turn:
            asyncio.get_running_loop().call_soon(self._logins_of_turn.clear)
            self._logins_of_turn.append(self._logins.all())
        return self._logins_of_turn[0]

    def _taken_identities(self) -> Taken:
        own = self._mirror.follower.identity
        logins = self._logins.all().values()
        signing = {login.identity for login in logins if login.signs}
        return Taken({own, *(login.identity for login in logins)}, signing)

    async def _by_authorization(self, request: HTTPConnection, headers: list[str]) -> Principal:
        scheme, _, content = headers[0].partition(" ")
        if len(headers) > 1 or scheme.lower() not in ("basic", "bearer"):
            raise LedgerError(Code.LOGIN_REQUIRED, "send one Authorization, Basic or Bearer")
        if scheme.lower() == "basic":
            return Principal.of(await self.log_in(request, *_name_and_password(content)))
        token = content.strip()
        if self.is_owners_token(token):
            return self.owner(request)
        if token.startswith(TOKEN_PREFIX):
            return await self._by_application(token)
        return await self._by_token(token, request.scope["path"])

    async def _by_application(self, token: str) -> Principal:
        wanted = token_hash(token)  # a hash, so the time of the search tells nothing of a token
        login = next(
            (
                candidate
                for candidate in self._all_logins().values()
                if candidate.password_hash == wanted
            ),
            None,
        )
        if login is None:
            raise LedgerError(Code.LOGIN_REQUIRED, "the token is unknown or was revoked")
        principal = Principal.of(login)
        await self.confirm(principal)
        return principal

    async def _by_token(self, text: str, path: str) -> Principal:
        token = ReadToken.parse(_token_bytes(text))
        follower = self._mirror.follower
        # It must name a node of this member, so that no other member's mirror can pass it on.
        is_ours = names.is_node_of(token.node, self._mirror.member)
        method = TILES_METHOD if path.startswith(f"{TILES_METHOD}/") else MIRROR_METHOD
        token.check(follower.chain_id, [token.node] if is_ours else [], method)
        token.check_time(self._mirror.now_us(), lambda: "the mirror's clock")
        principal = self._signer_of(token)
        if principal is None and self._is_stale(token.identity):
            if failure := await self._read(token.identity, self._for_strangers):
                raise LedgerError(failure.code)  # without the detail: this may be a stranger
            principal = self._signer_of(token)
        if principal is None:
            raise LedgerError(Code.TOKEN_REFUSED, UNKNOWN_SIGNER)
        await self.confirm(principal)
        return principal

    def _signer_of(self, token: ReadToken) -> Principal | None:
        """Returns the token's identity, if the key that was last read for it has signed it."""
        reading = self._identities.get(token.identity)
        if reading is None or reading.record is None:
            return None
        try:
            token.check_signature(reading.record.public_key)
        except LedgerError:
            return None
        account = account_of(token.identity, self._mirror.member)
        return Principal(
            token.identity, credential=reading.record.public_key, token_account=account
        )

    def _is_stale(self, identity: IdentityName) -> bool:
        reading = self._identities.get(identity)
        return reading is None or time.monotonic() - reading.at_s >= FRESH_S

    async def _read(
        self, identity: IdentityName, flight: SingleFlight[IdentityRecord | LedgerError | None]
    ) -> LedgerError | None:
        """Reads an identity's record into the cache. Returns the error if that is not possible."""

        def read() -> IdentityRecord | LedgerError | None:
            try:
                with self._mirror.database.reading() as connection:
                    if read_position(connection).height is None:
                        return LedgerError(Code.MIRROR_NOT_READY)
                    return find_identity(StoredState(connection), identity)
            except LedgerError as error:
                return error

        try:
            result = await flight.start(identity, read)
        except LedgerError as error:
            return error
        if isinstance(result, LedgerError):
            return result
        self._identities[identity] = _Reading(result, time.monotonic())
        return None

    def address_of(self, request: HTTPConnection) -> str:
        """Returns the principal's address. Only on loopback is a proxy's word for it believed."""
        address = client_address(request, self._on_loopback)
        return network_of(address) if address else "an unknown address"


def _login_for(name: str, grant: Grant) -> Login:
    return Login(SSO_PREFIX + name, grant.identity, grant.credential, grant.mapping.sign)


def _name_and_password(content: str) -> tuple[str, str]:
    try:
        raw = b64decode(content.strip(), validate=True)
    except ValueError:
        raise LedgerError(Code.LOGIN_REQUIRED, "the credentials are not base64") from None
    try:
        text = raw.decode()
    except UnicodeDecodeError:
        text = raw.decode("latin-1")  # as Excel and Python's requests send it
    name, _, password = text.partition(":")
    return name, password


def _token_bytes(text: str) -> bytes:
    bare = text.strip().rstrip("=")
    try:
        return b64decode(bare + "=" * (-len(bare) % 4), altchars=b"-_", validate=True)
    except ValueError:
        raise LedgerError(Code.TOKEN_REFUSED, "it is not base64url") from None
