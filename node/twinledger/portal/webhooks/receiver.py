"""Signs one event and posts it.

It uses httpx's transport without its client, which would log each address, keep cookies, and take
proxies from the environment.
"""

import asyncio
import ssl
from base64 import b64encode
from contextlib import aclosing, suppress
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import Final

import httpx2
from standardwebhooks.webhooks import Webhook

from twinledger.portal.webhooks.events import Message
from twinledger.portal.webhooks.failures import Failure, cause_of
from twinledger.portal.webhooks.settings import Hook

DEADLINE_S = 15.0
"""The time for a whole request, from looking up the host to the end of the answer."""
ANSWER_BYTES_MAX: Final = 64 << 10
_REFUSALS: Final = frozenset({400, 409, 413, 422})
"""The statuses that may be about one event. All others are about the receiver."""


class Receiver:
    """The connection to one webhook's receiver, which is kept open between events."""

    def __init__(self, hook: Hook) -> None:
        entry = hook.entry
        url = httpx2.URL(hook.url)
        self._url = url.copy_with(username=None, password=None, userinfo=b"")
        self._signers = [Webhook(secret) for secret in hook.secrets]
        self._headers = {"content-type": "application/json", "user-agent": "twinledger-mirror"}
        if url.userinfo:
            credentials = b64encode(f"{url.username}:{url.password}".encode()).decode()
            self._headers["authorization"] = f"Basic {credentials}"
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if hook.authority:
            context.load_verify_locations(cadata=hook.authority)
        elif entry.is_encrypted:
            context.load_default_certs()
        self._transport = httpx2.AsyncHTTPTransport(context, trust_env=False, proxy=entry.proxy)

    async def aclose(self) -> None:
        """Closes the connection."""
        await self._transport.aclose()

    async def post(self, message: Message) -> Failure | None:
        """Returns None if the receiver has accepted the event."""
        now = datetime.now(UTC)
        signatures = (signer.sign(message.id, now, message.body) for signer in self._signers)
        headers = self._headers | {
            "webhook-id": message.id,
            "webhook-timestamp": str(int(now.timestamp())),
            "webhook-signature": " ".join(signatures),
        }
        request = httpx2.Request("POST", self._url, headers=headers, content=message.body)
        deadline = asyncio.get_running_loop().time() + DEADLINE_S
        try:
            async with asyncio.timeout_at(deadline):
                response = await self._transport.handle_async_request(request)
        except TimeoutError:
            return Failure(f"did not answer within {DEADLINE_S:g} s")
        except (httpx2.TransportError, OSError) as error:
            return Failure(f"cannot be reached: {cause_of(error)}")
        await _discard_body(response, deadline)
        if response.is_success:
            return None
        remark = ", a redirect, which is not followed" if response.is_redirect else ""
        if response.status_code == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
            remark = f" to {len(message.body):,} bytes"
        pause_s = retry_after_s(response.headers.get("retry-after", ""), datetime.now(UTC))
        status = response.status_code
        is_refusal = status in _REFUSALS and not pause_s
        return Failure(f"answered {status}{remark}", pause_s, status, is_refusal)


async def _discard_body(response: httpx2.Response, deadline: float) -> None:
    """Reads a short body, so that the connection can be used again. Only the status counts."""
    size = 0
    with suppress(TimeoutError, httpx2.TransportError, OSError):
        async with aclosing(response), asyncio.timeout_at(deadline):
            async for part in response.aiter_raw():
                if (size := size + len(part)) > ANSWER_BYTES_MAX:
                    break


def retry_after_s(header: str, now: datetime) -> float:
    """Returns the seconds that a Retry-After header asks for; 0 if it is malformed."""
    if header.isascii() and header.isdecimal():
        return float(header)
    with suppress(ValueError, TypeError, OverflowError):
        return max(0.0, (parsedate_to_datetime(header) - now).total_seconds())
    return 0.0
