"""Tells a route or a page who is asking, and which mirror answers."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, Self

from starlette.requests import HTTPConnection
from starlette.types import Scope

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal import access_log
from twinledger.portal.signing.signer import Actor, Signer
from twinledger.portal.web.logins import Login

SSO_PREFIX: Final = "sso:"
"""Begins the login of a person from single sign-on. No other login or identity has a colon."""
_PRINCIPAL: Final = "twinledger.visitor"
_MIRROR: Final = "twinledger.mirror"
_CHECK: Final = "twinledger.check"
_SIGNER: Final = "twinledger.signer"


@dataclass(frozen=True, slots=True)
class Principal:
    """Somebody whom the guard has admitted. Two requests of one session have equal principals.

    Attributes:
        identity: The ledger identity whose policies decide every answer.
        login: The name of the login or token; None for a signed token, and for the mirror's owner.
        session: The key of the browser's session; None if there is none to log out of.
        credential: The password hash or public key that admitted it. If that changes, the visit
            ends. None for the mirror's owner, who has a devnet's token or uses an open mirror.
        token_account: The name to which a token is charged; see `concurrency_limiter.account_of`.
        may_sign: Whether a mirror that holds its identity's key signs for it.
    """

    identity: IdentityName
    login: str | None = None
    session: bytes | None = field(default=None, repr=False)
    credential: bytes | None = field(default=None, repr=False)
    token_account: str | None = None
    may_sign: bool = False

    @classmethod
    def of(cls, login: Login, session: bytes | None = None) -> Self:
        """Returns the principal of a login or of an application's token."""
        return cls(login.identity, login.name, session, login.password_hash, may_sign=login.signs)

    @property
    def account(self) -> str:
        """The name to which its requests, pages and streams are charged."""
        return self.login or self.token_account or self.identity  # these never look alike


def admit(
    scope: Scope,
    principal: Principal,
    mirror: Mirror,
    check: Callable[[], None],
    signer: Signer | None = None,
) -> None:
    """Records the guard's decision in a request. `check` raises once the visit has ended."""
    scope[_PRINCIPAL], scope[_MIRROR], scope[_CHECK] = principal, mirror, check
    scope[_SIGNER] = signer


def principal_in(scope: Scope) -> Principal | None:
    """Returns the principal of a request, or None if the guard has admitted nobody."""
    principal: Principal | None = scope.get(_PRINCIPAL)
    return principal


def principal_of(request: HTTPConnection) -> Principal:
    """Returns who is asking, or raises LOGIN_REQUIRED."""
    principal = principal_in(request.scope)
    if principal is None:
        raise LedgerError(Code.LOGIN_REQUIRED)
    return principal


def identity_of(request: HTTPConnection) -> IdentityName:
    """Returns the identity whose policies decide the answer. Call it for each query of a page.

    Raises:
        LedgerError: LOGIN_REQUIRED or another of `Admission.check`, once the visit has ended.
    """
    principal = principal_of(request)
    request.scope[_CHECK]()
    return principal.identity


def login_of(request: HTTPConnection) -> str | None:
    """Returns the name with which a browser has logged in; None without one."""
    principal = principal_of(request)
    if principal.session is None or principal.login is None:
        return None
    return principal.login.removeprefix(SSO_PREFIX)


def mirror_of(request: HTTPConnection) -> Mirror:
    """Returns the mirror that answers an admitted request, or raises LOGIN_REQUIRED."""
    principal_of(request)
    mirror: Mirror = request.scope[_MIRROR]
    return mirror


def signing_of(request: HTTPConnection) -> tuple[Signer, Actor]:
    """Returns the mirror's signer, and a request's principal as its actor.

    Raises:
        LedgerError: SIGNING_OFF or LOGIN_CANNOT_SIGN.
    """
    principal = principal_of(request)
    signer: Signer | None = request.scope[_SIGNER]
    if signer is None:
        raise LedgerError(Code.SIGNING_OFF)
    if not principal.may_sign:
        raise LedgerError(Code.LOGIN_CANNOT_SIGN, principal.account)
    address = access_log.address_in(request.scope)
    return signer, Actor(principal.identity, principal.account, request.scope[_CHECK], address)


def can_sign(request: HTTPConnection) -> bool:
    """Returns whether the mirror signs for a request's principal."""
    return principal_of(request).may_sign and request.scope[_SIGNER] is not None


def choices_of(request: HTTPConnection) -> list[str]:
    """Returns the identities to which a principal may switch; none but for a devnet's owner."""
    signer: Signer | None = request.scope.get(_SIGNER)
    is_owner = principal_of(request).credential is None
    return signer.identities() if is_owner and signer and signer.is_trial else []
