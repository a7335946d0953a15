"""Redirects a browser to the OpenID provider, and handles its return.

The mirror stores nothing when a trip begins, so strangers cannot fill its memory. The browser keeps
a ticket in a cookie: a random number, a deadline, and the page to return to. The state, the nonce
and PKCE's verifier are keyed hashes of that ticket, so an answer fits only the browser that asked.
"""

import hmac
import secrets
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final
from urllib.parse import quote, unquote

from cachetools import FIFOCache

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.portal.web.limits import TokenBucket, recent
from twinledger.portal.web.sso.configuration import Configuration, Person, Secrets

TRIP_S: Final = 600
FAILURES_OF_AN_ADDRESS: Final = (30, 1.0)
"""The failed steps that are allowed at once, and the seconds after which there is one more."""
_TARGET_LENGTH_MAX: Final = 3000
"""Browsers drop a cookie of over 4,096 bytes."""
_REASON_LENGTH_MAX: Final = 200


class Flow:
    """The trips of one mirror. A restart ends them. Used by the event loop only."""

    def __init__(self, redirect_address: str) -> None:
        from twinledger.portal.web.sso.provider import Provider  # noqa: PLC0415 - slow to import

        self._provider = Provider(redirect_address)
        self._key = secrets.token_bytes(32)
        self._used_states: FIFOCache[str, None] = recent()
        self._failures = TokenBucket(*FAILURES_OF_AN_ADDRESS)

    async def begin(
        self, configuration: Configuration, address: str, target: str, *, ask_again: bool
    ) -> tuple[str, str]:
        """Returns the provider's login page and the ticket for a browser at an address.

        Raises:
            LedgerError: LOGIN_THROTTLED, or what `Provider.login_address` raises.
        """
        page = quote(target, safe="")
        page = page if len(page) <= _TARGET_LENGTH_MAX else ""
        ticket = f"{secrets.token_hex(16)}.{int(time.time()) + TRIP_S}.{page}"
        own = self._secrets(configuration, ticket)
        with self._throttled(address):
            url = await self._provider.login_address(configuration, own, ask_again=ask_again)
        return url, ticket

    async def finish(
        self, configuration: Configuration, address: str, ticket: str, answer: Mapping[str, str]
    ) -> Person:
        """Returns the person whom the provider has sent back with these parameters.

        Raises:
            LedgerError: SSO_FAILED, LOGIN_THROTTLED, or what `Provider.person_of` raises.
        """
        own = self._secrets(configuration, ticket)
        if not hmac.compare_digest(own.state.encode(), answer.get("state", "").encode()):
            detail = "it did not begin in this browser, or a later one has replaced it"
            raise LedgerError(Code.SSO_FAILED, detail)
        if int(ticket.split(".")[1]) < time.time():
            raise LedgerError(Code.SSO_FAILED, f"it took over {TRIP_S // 60} minutes")
        if own.state in self._used_states:
            raise LedgerError(Code.SSO_FAILED, "this answer of the provider was used already")
        if "error" in answer or "code" not in answer:
            reason = answer.get("error_description") or answer.get("error", "nothing")
            detail = f"the provider says {printable(reason, _REASON_LENGTH_MAX)}"
            raise LedgerError(Code.SSO_FAILED, detail)
        with self._throttled(address):
            self._used_states[own.state] = None
            return await self._provider.person_of(configuration, answer["code"], own)

    def _secrets(self, configuration: Configuration, ticket: str) -> Secrets:
        """Includes the issuer, so that no code goes to a provider that has replaced its own."""
        texts = (ascii((use, configuration.issuer, ticket)) for use in Secrets._fields)
        return Secrets(*(hmac.digest(self._key, text.encode(), "sha256").hex() for text in texts))

    @contextmanager
    def _throttled(self, address: str) -> Iterator[None]:
        """Keeps a stranger from flooding the provider, or the log, through the mirror."""
        if wait_s := self._failures.wait_s(address):
            raise LedgerError(Code.LOGIN_THROTTLED, "", int(wait_s * 1e6))
        self._failures.take(address)
        yield
        self._failures.give_back(address)


def target_of(ticket: str) -> str:
    """Returns the page that a ticket names. It is the browser's word, and must be checked."""
    return unquote(ticket.split(".", 2)[-1])
