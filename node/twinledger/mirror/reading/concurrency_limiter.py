"""Shares a limited resource among identities: threads, calls to the node, or open streams.

An identity may take only some of the turns at once, and joins the common line only with those. So
another identity waits for a few of its requests at most. All identities of another member count as
one, because that member can admit as many as it likes.
"""

import asyncio
import time
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName, member_of

REQUESTS_OF_ONE_MAX: Final = 128
"""The most requests of one identity, running or waiting."""
REQUESTS_MAX: Final = 512
"""With this many requests in all, only an identity that has none may add one."""
WAITING_S_MAX: Final = 15.0
_RETRY_AFTER_US: Final = 1_000_000


def account_of(identity: str, own_member: str) -> str:
    """Returns the name to which the mirror of `own_member` charges an identity's requests."""
    member = member_of(IdentityName(identity))
    return identity if member == own_member else f"{member}/*"


@dataclass(slots=True)
class _Share:
    """One identity's requests, and the turns that they may take."""

    turns: asyncio.Semaphore
    requests: int = 0


class ConcurrencyLimiter:
    """The turns at one thing, for one event loop."""

    def __init__(
        self,
        name: str,
        at_once: int,
        of_one: int,
        waiting_s: float = WAITING_S_MAX,
        *,
        own_member: str,
    ) -> None:
        """`name` is the plural for errors; one identity may have `of_one` turns at once."""
        self._name = name
        self._of_one = of_one
        self._waiting_s = waiting_s
        self._own_member = own_member
        self._turns = asyncio.Semaphore(at_once)
        self._shares: dict[str, _Share] = {}
        self._pacing = asyncio.Lock()
        self._begun_s = 0.0

    @property
    def requests(self) -> int:
        """The number of requests that are running or waiting."""
        return sum(share.requests for share in self._shares.values())

    async def take(self, identity: str, per_second: float | None = None) -> ExitStack:
        """Waits for a turn, and returns the stack whose closing gives it back.

        Args:
            identity: The identity to which it is charged.
            per_second: The most turns that may begin in a second, of all identities together.

        Raises:
            LedgerError: OVERLOADED.
        """
        account = account_of(identity, self._own_member)
        share = self._shares.get(account) or _Share(asyncio.Semaphore(self._of_one))
        if share.requests >= (REQUESTS_OF_ONE_MAX if self.requests < REQUESTS_MAX else 1):
            raise LedgerError(Code.OVERLOADED, f"too many {self._name} wait", _RETRY_AFTER_US)
        self._shares[account] = share
        share.requests += 1
        with ExitStack() as turn:
            turn.callback(self._leave, account)
            try:
                async with asyncio.timeout(self._waiting_s):
                    for turns in (share.turns, self._turns):
                        await turns.acquire()
                        turn.callback(turns.release)
                    if per_second is not None:
                        await self._pace(1 / per_second)
            except TimeoutError:
                detail = f"earlier {self._name} have not ended yet"
                raise LedgerError(Code.OVERLOADED, detail, _RETRY_AFTER_US) from None
            return turn.pop_all()

    async def _pace(self, interval_s: float) -> None:
        async with self._pacing:
            await asyncio.sleep(self._begun_s + interval_s - time.monotonic())
            self._begun_s = time.monotonic()

    def _leave(self, account: str) -> None:
        self._shares[account].requests -= 1
        if not self._shares[account].requests:
            del self._shares[account]
