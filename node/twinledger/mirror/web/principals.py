"""Tells a route or a page who is asking, and which mirror answers."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from starlette.requests import HTTPConnection
from starlette.types import Scope

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import IdentityName
from twinledger.mirror.reading.mirror import Mirror

_PRINCIPAL: Final = "twinledger.visitor"
_MIRROR: Final = "twinledger.mirror"
_CHECK: Final = "twinledger.check"


@dataclass(frozen=True, slots=True)
class Principal:
    """Somebody whom the guard has admitted. Two requests of one session have equal principals.

    Attributes:
        identity: The ledger identity whose policies decide every answer.
        login: The name of the login; None for a token, and for the mirror's own identity.
        session: The key of the browser's session; None if there is none to log out of.
        credential: The password hash or public key that admitted it. If that changes, the visit
            ends. None for the mirror's own identity.
        token_account: The name to which a token is charged; see `concurrency_limiter.account_of`.
    """

    identity: IdentityName
    login: str | None = None
    session: bytes | None = field(default=None, repr=False)
    credential: bytes | None = field(default=None, repr=False)
    token_account: str | None = None

    @property
    def account(self) -> str:
        """The name to which its requests, pages and streams are charged."""
        return self.login or self.token_account or self.identity  # only a login has no slash


def admit(scope: Scope, principal: Principal, mirror: Mirror, check: Callable[[], None]) -> None:
    """Records the guard's decision in a request. `check` raises once the visit has ended."""
    scope[_PRINCIPAL], scope[_MIRROR], scope[_CHECK] = principal, mirror, check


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
    """Returns the name of the login that can log out, or None if there is no session."""
    principal = principal_of(request)
    return principal.login if principal.session else None


def mirror_of(request: HTTPConnection) -> Mirror:
    """Returns the mirror that answers an admitted request, or raises LOGIN_REQUIRED."""
    principal_of(request)
    mirror: Mirror = request.scope[_MIRROR]
    return mirror
