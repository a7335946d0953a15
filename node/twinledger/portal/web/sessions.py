"""The sessions of browsers that have logged in. They are in memory: a restart ends them."""

import hashlib
import secrets
import time
from dataclasses import dataclass, replace
from typing import Final

from twinledger.portal.web.limits import KEYS_MAX, Clock
from twinledger.portal.web.principals import Principal

LIFETIME_S: Final = 12 * 3600
IDLE_S: Final = 2 * 3600
"""A session ends this long after its last request. A page that is open counts as a request."""
SESSIONS_OF_A_LOGIN_MAX: Final = 16


@dataclass(slots=True)
class _Session:
    principal: Principal
    started_s: float
    used_s: float

    def is_over(self, now_s: float) -> bool:
        return now_s - self.started_s >= LIFETIME_S or now_s - self.used_s >= IDLE_S


def key_of(cookie: str) -> bytes:
    """Returns a session's key. It is a hash, so the time of a lookup tells nothing of a cookie."""
    return hashlib.sha256(cookie.encode()).digest()


class Sessions:
    """The sessions of one mirror. Used by the event loop only."""

    def __init__(self, clock_s: Clock = time.monotonic) -> None:
        self._clock_s = clock_s
        self._open: dict[bytes, _Session] = {}

    def start(self, principal: Principal) -> str:
        """Starts a session and returns its cookie. Beyond the limit, ends the least used one."""
        now_s = self._clock_s()
        cookie = secrets.token_urlsafe(32)
        self._open = {
            key: session for key, session in self._open.items() if not session.is_over(now_s)
        }
        own = [
            key for key, session in self._open.items() if session.principal.login == principal.login
        ]
        if len(own) >= SESSIONS_OF_A_LOGIN_MAX:
            self.end(min(own, key=lambda key: self._open[key].used_s))
        elif len(self._open) >= KEYS_MAX:  # no file limits the people of a single sign-on
            self.end(min(self._open, key=lambda key: self._open[key].used_s))
        key = key_of(cookie)
        self._open[key] = _Session(replace(principal, session=key), now_s, now_s)
        return cookie

    def use(self, key: bytes) -> Principal | None:
        """Returns the principal of a session, or None if the session is unknown or over."""
        session = self._open.get(key)
        now_s = self._clock_s()
        if session is None or session.is_over(now_s):
            return None
        session.used_s = now_s
        return session.principal

    def end(self, key: bytes) -> None:
        """Ends a session, if there is one."""
        self._open.pop(key, None)
