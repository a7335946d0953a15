"""The client of the OpenID provider, which says who has logged in.

Authlib does the discovery, PKCE and the exchange of the code. It checks the ID token's signature,
algorithm, issuer, audience, expiry and nonce, and fetches the keys again for one that it lacks.
This module bounds its requests.
"""

import asyncio
import logging
import ssl
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any, Final

import httpx2
from authlib.common.errors import AuthlibBaseError
from authlib.integrations.starlette_client import StarletteIntegration, StarletteOAuth2App

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.portal.web.public_url import is_loopback_name
from twinledger.portal.web.sso.claims import needs_userinfo, person_of
from twinledger.portal.web.sso.configuration import Configuration, Person, Secrets, is_safe_address

PATIENCE_S: Final = 10.0
"""How long all requests for one step of a login may take together."""
ANSWER_BYTES_MAX: Final = 1 << 20
WAITING_MAX: Final = 32
_KEPT_S: Final = 600.0
"""How long the provider's addresses and keys are used, and so a key that it has withdrawn."""
_LEEWAY_S: Final = 60
_REASON_LENGTH_MAX: Final = 300
_OKTAS_LOGIN_PATH: Final = "/oauth2/v1/authorize"
_KEYCLOAKS_LOGIN_PATH: Final = "/protocol/openid-connect/auth"

logger = logging.getLogger(__name__)


class Provider:
    """The provider of a mirror. It is first asked when somebody logs in."""

    def __init__(self, redirect_address: str) -> None:
        self._redirect_address = redirect_address
        self._tls = ssl.create_default_context()
        self._kept: tuple[Configuration, float, StarletteOAuth2App] | None = None
        self._waiting = 0

    async def login_address(
        self, configuration: Configuration, secrets: Secrets, *, ask_again: bool
    ) -> str:
        """Returns the provider's login page. With `ask_again` it ignores the session that it has.

        Raises:
            LedgerError: SSO_UNAVAILABLE, SSO_FAILED or OVERLOADED.
        """
        prompt = "select_account" if configuration.is_google else "login"  # Google has no `login`
        parameters = secrets._asdict() | ({"prompt": prompt} if ask_again else {})
        async with self._asking(configuration) as client:
            answer = await client.create_authorization_url(self._redirect_address, **parameters)
            _require_safe(answer["url"], configuration.issuer)
            return str(answer["url"])

    async def person_of(self, configuration: Configuration, code: str, secrets: Secrets) -> Person:
        """Redeems a code.

        Raises:
            LedgerError: SSO_UNAVAILABLE, SSO_FAILED, SSO_NOT_MAPPED or OVERLOADED.
        """
        async with self._asking(configuration) as client:
            client.client_secret = configuration.client_secret()
            token = await client.fetch_access_token(
                self._redirect_address, code=code, code_verifier=secrets.code_verifier
            )
            claims = await client.parse_id_token(token, secrets.nonce, leeway=_LEEWAY_S)
            if claims is None:
                raise LedgerError(Code.SSO_FAILED, "the provider sent no ID token")
            sources, token["userinfo"] = [claims], claims  # Authlib compares the two subjects
            has_userinfo = "userinfo_endpoint" in client.server_metadata
            if has_userinfo and needs_userinfo(configuration, claims):
                sources.append(await client.userinfo(token=token))
            lacks_scope = _lacks_groups_scope(configuration, client.server_metadata, token)
        return person_of(configuration, sources, lacks_scope=lacks_scope)

    @asynccontextmanager
    async def _asking(self, configuration: Configuration) -> AsyncIterator[StarletteOAuth2App]:
        """Yields a client for a limited time. Strangers see its errors, so the log has the rest."""
        if self._waiting >= WAITING_MAX:
            raise LedgerError(Code.OVERLOADED, "too many are logging in to its mirror")
        self._waiting += 1
        try:
            async with asyncio.timeout(PATIENCE_S):
                yield await self._client(configuration)
        except AuthlibBaseError as error:
            _log(error)
            reason = printable(str(error), _REASON_LENGTH_MAX)
            raise LedgerError(Code.SSO_FAILED, reason) from None
        except Exception as error:  # a malformed answer makes Authlib raise almost anything
            if isinstance(error, LedgerError) and error.code is Code.SSO_FAILED:
                raise
            _log(error)
            self._kept = None
            raise LedgerError(Code.SSO_UNAVAILABLE) from None
        finally:
            self._waiting -= 1

    async def _client(self, configuration: Configuration) -> StarletteOAuth2App:
        if self._kept and self._kept[0] is configuration and time.monotonic() < self._kept[1]:
            return self._kept[2]
        issuer = configuration.issuer

        async def check_request(request: httpx2.Request) -> None:
            _require_safe(str(request.url), issuer)
            request.headers["Accept-Encoding"] = "identity"

        client = StarletteOAuth2App(
            StarletteIntegration("sso"),
            client_id=configuration.client_id,
            issuer=issuer,
            server_metadata_url=f"{issuer.rstrip('/')}/.well-known/openid-configuration",
            client_kwargs={
                "code_challenge_method": "S256",
                "event_hooks": {"request": [check_request], "response": [_bound]},
                "timeout": None,
                "trust_env": not is_loopback_name(httpx2.URL(issuer).host),  # for HTTPS_PROXY
                "verify": self._tls,
            },
        )
        client.jwks_refresh_interval = 0  # only the provider itself can name an unknown key
        metadata = await client.load_server_metadata()
        client.client_kwargs["scope"] = _scope(configuration, metadata)
        methods = metadata.get("token_endpoint_auth_methods_supported")
        is_basic = not methods or "client_secret_basic" in methods
        method = "client_secret_basic" if is_basic else "client_secret_post"
        client.client_kwargs["token_endpoint_auth_method"] = method
        self._kept = configuration, time.monotonic() + _KEPT_S, client
        return client


def _scope(configuration: Configuration, metadata: Mapping[str, Any]) -> str:
    """Adds `groups` to the default scopes for Okta, which otherwise keeps silent about them.

    Other providers, such as Keycloak, list scopes for which they would refuse this client.
    """
    scopes = ["openid", *configuration.scopes]
    if (
        configuration.uses_groups
        and "scopes" not in configuration.model_fields_set
        and "groups" in (metadata.get("scopes_supported") or ())
        and metadata["authorization_endpoint"].endswith(_OKTAS_LOGIN_PATH)
    ):
        scopes.append("groups")
    return " ".join(dict.fromkeys(scopes))


def _lacks_groups_scope(
    configuration: Configuration, metadata: Mapping[str, Any], token: Mapping[str, Any]
) -> bool:
    """Returns whether the provider keeps silent about groups for want of their scope.

    An answer without `scope` grants what was asked for (RFC 6749, 5.1). Keycloak's answer can omit
    a scope that it has granted, and it refuses a login whose scope it would not grant.
    """
    asked = _scope(configuration, metadata)
    login_page = metadata["authorization_endpoint"]
    is_needed = "groups" in asked.split() or (
        login_page.endswith(_OKTAS_LOGIN_PATH) and configuration.groups_claim == "groups"
    )
    granted = token.get("scope")
    return (
        is_needed
        and "groups" in (metadata.get("scopes_supported") or ())
        and "groups" not in (granted if isinstance(granted, str) and granted else asked).split()
        and not login_page.endswith(_KEYCLOAKS_LOGIN_PATH)
    )


def _require_safe(address: str, issuer: str) -> None:
    if not is_safe_address(address, issuer):
        raise ValueError(f"it names an address without TLS: {address.partition('?')[0]}")


async def _bound(response: httpx2.Response) -> None:
    """Limits an answer before it is read. A compressed one could grow beyond any limit."""
    if response.headers.get("content-encoding", "identity") != "identity":
        raise ValueError("its answer is compressed")
    if isinstance(response.stream, httpx2.AsyncByteStream):
        response.stream = _BoundedStream(response.stream)


class _BoundedStream(httpx2.AsyncByteStream):
    def __init__(self, stream: httpx2.AsyncByteStream) -> None:
        self._stream = stream

    async def __aiter__(self) -> AsyncIterator[bytes]:
        size = 0
        async for part in self._stream:
            size += len(part)
            if size > ANSWER_BYTES_MAX:
                raise ValueError(f"its answer has more than {ANSWER_BYTES_MAX:,} bytes")
            yield part

    async def aclose(self) -> None:
        await self._stream.aclose()


def _log(error: Exception) -> None:
    reason = printable(f"{type(error).__name__}: {error}", _REASON_LENGTH_MAX)
    logger.warning("single sign-on failed at the provider: %s", reason)
