"""Checks passwords, so that guessing is slow and still cannot lock the real user out.

Wrong guesses are counted for each pair of source and name. A stranger's guesses also count for the
address and for the name. A source is no stranger once it has given the right password: then
nobody else's guesses hold it up. A source is an address, or a browser that has the mark of an
earlier login, so that an attacker behind the same router does no harm either.

An unknown name costs the same work, counts the same and gets the same answer as a wrong password.
"""

import hmac
import logging
import secrets
import time
from collections.abc import Hashable
from typing import Final

from cachetools import FIFOCache

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.web.limits import Clock, SingleFlight, TokenBucket, recent
from twinledger.portal.web.logins import CurrentLogins, Login

GUESSES_OF_A_PAIR: Final = (5, 60.0)
"""The wrong guesses that are allowed at once, and the seconds after which there is one more."""
GUESSES_OF_AN_ADDRESS: Final = (20, 15.0)
GUESSES_AT_A_NAME: Final = (50, 6.0)

logger = logging.getLogger(__name__)


def browser_mark(login: Login, nonce: str | None = None) -> str:
    """Returns the mark for a browser that has logged in. It is void once the password changes."""
    nonce = secrets.token_hex(8) if nonce is None else nonce
    return f"{nonce}.{hmac.digest(login.password_hash, nonce.encode(), 'sha256').hex()}"


class Passwords:
    """Checks the passwords of one mirror. Used by the event loop only."""

    def __init__(self, logins: CurrentLogins, clock_s: Clock = time.monotonic) -> None:
        self._logins = logins
        self._pairs = TokenBucket(*GUESSES_OF_A_PAIR, clock_s)
        self._addresses = TokenBucket(*GUESSES_OF_AN_ADDRESS, clock_s)
        self._names = TokenBucket(*GUESSES_AT_A_NAME, clock_s)
        self._secret = secrets.token_bytes(32)
        self._right: FIFOCache[bytes, None] = recent()
        """The attempts that were right, by their digest: a program repeats its own each time."""
        self._familiar: FIFOCache[tuple[str, Login], None] = recent()
        self._flights = {True: SingleFlight[bool](), False: SingleFlight[bool]()}
        """One for familiar sources and one for strangers."""

    async def check(self, name: str, password: str, address: str, mark: str = "") -> Login:
        """Returns the login that has this name and password.

        Raises:
            LedgerError: LOGIN_REFUSED, LOGIN_THROTTLED or OVERLOADED.
        """
        logins = {key: login for key, login in self._logins.all().items() if not login.is_token}
        login = logins.get(name)
        marked = login is not None and _is_mark_of(login, mark)
        familiar = marked or (address, login) in self._familiar
        counts: list[tuple[TokenBucket, Hashable]] = [
            (self._pairs, self._digest(mark if marked else address, name))
        ]
        if not familiar:
            counts += [(self._addresses, address), (self._names, self._digest(name))]
        attempt = self._digest(name, password, login)
        flight = self._flights[familiar]
        piece = attempt, address
        # Also the right password waits: or else a throttled guesser would still be told of a hit.
        if piece not in flight and (
            wait_s := max(token_bucket.wait_s(key) for token_bucket, key in counts)
        ):
            raise LedgerError(Code.LOGIN_THROTTLED, retry_after_us=int(wait_s * 1e6) + 1)
        if login is None or attempt not in self._right:
            counts = [] if piece in flight else counts
            stand_in = login or next(iter(logins.values()), None)
            hashing = flight.start(
                piece, lambda: bool(stand_in and stand_in.has_password(password))
            )
            for bucket, key in counts:  # in advance, for guesses that are sent all at once
                bucket.take(key)
            if not await hashing or login is None:
                if counts:
                    _log_refusal(login, address)
                raise LedgerError(Code.LOGIN_REFUSED)
            for bucket, key in counts:
                bucket.give_back(key)
        self._right[attempt] = self._familiar[address, login] = None
        return login

    def _digest(self, *parts: str | Login | None) -> bytes:
        """Returns a short key, so that neither a password nor a long text is kept in memory."""
        plain = [(p.identity, p.password_hash) if isinstance(p, Login) else p for p in parts]
        return hmac.digest(self._secret, ascii(plain).encode(), "sha256")


def _is_mark_of(login: Login, mark: str) -> bool:
    return mark.isascii() and hmac.compare_digest(mark, browser_mark(login, mark.partition(".")[0]))


def _log_refusal(login: Login | None, address: str) -> None:
    # An unknown name is left out: it is often a password that was typed into the wrong field.
    logger.warning("refused a password for %s from %s", login.name if login else "nobody", address)
