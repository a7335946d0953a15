"""Bounds what a port takes in, calls and the bytes of their requests, and what it has answered.

gRPC gathers a whole message before it hands it over, and nobody knows before how large it is, nor
whether any of it has come. So a call holds room for the largest that the port accepts while its
message is waited for, and only for what has come afterwards. A stream of requests may be quiet for
as long as it likes, and holds that room until it ends.

An answer takes memory until its client has taken it, which may be never.

What is held is bounded for each caller, and shared fairly between parties: the admins of a member,
its other identities, one node, or one network of strangers. Whatever others have open, a party that
has less than its part open gets in.
"""

import asyncio
from collections import Counter, deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Hashable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple, TypeVar

from twinledger.ledger.errors import Code, LedgerError

MAX_OPEN_CALLS: Final = 4096
"""Streams included, over all callers of a port."""
_PATIENCE_S: Final = 1.0
"""How long a call waits while others of its caller are read: many small ones may come at once."""
_MESSAGE_S: Final = 30.0
"""How long the message of a call may take: 1 MiB over a line of 300 kbit/s."""
_RETRY_AFTER_US: Final = 500_000

Result = TypeVar("Result")


class Sender(NamedTuple):
    """Whom a call is counted for.

    Attributes:
        caller: Its identity, its certificate, or its address.
        party: With whom the caller shares a part of the port.
        check: Refuses, with a LedgerError, a caller that has lost its rights since it came in.
    """

    caller: Hashable
    party: Hashable
    check: Callable[[], None]


@dataclass(slots=True)
class FairShares:
    """An amount that parties share.

    Half of it is kept for them in equal parts, whether they have come yet or not. Of the other half
    each may take as much as it leaves to others, so that no single one uses it up.
    """

    total: int
    parties: Callable[[], int]
    """How many there are."""
    used: int = 0
    _by_party: Counter[Hashable] = field(default_factory=Counter)

    def fits(self, party: Hashable, count: int) -> bool:
        """Whether a party may take so much more."""
        if self.used + count <= self.total // 4:
            return True  # whoever has it leaves as much; there is no need to count
        if self.used + count > self.total:
            return False
        parties = self.parties()
        part = self.total // (2 * parties)
        wanted = self._by_party[party] + count - part
        if wanted <= 0:
            return True
        others = sum(max(0, n - part) for each, n in self._by_party.items() if each != party)
        return others + 2 * wanted <= self.total - parties * part

    def take(self, party: Hashable, count: int) -> None:
        """Note that a party has so much more; less when it is negative."""
        self.used += count
        self._by_party[party] += count
        if not self._by_party[party]:
            del self._by_party[party]


@dataclass(slots=True)
class _Share:
    """The open calls and bytes of one caller."""

    party: Hashable
    calls: "set[OpenCall]" = field(default_factory=set)
    held_bytes: int = 0
    waiting: "deque[asyncio.Future[None]]" = field(default_factory=deque)
    """Calls without room, in the order they came; done once they have it."""


class Intake:
    """The open calls of one port. Used by the event loop only."""

    def __init__(
        self,
        message_bytes: int,
        *,
        bytes_each: int,
        bytes_all: int,
        parties: Callable[[], int],
        calls_each: int = MAX_OPEN_CALLS // 4,
        calls_all: int = MAX_OPEN_CALLS,
        patience_s: float = _PATIENCE_S,
        message_s: float = _MESSAGE_S,
    ) -> None:
        """Bound the port.

        Args:
            message_bytes: The largest message that the port accepts.
            bytes_each: For the requests of one caller.
            bytes_all: For the requests of all callers.
            parties: How many parties share the port now.
            calls_each: Open calls of one caller.
            calls_all: Open calls of all callers.
            patience_s: How long a call waits for room.
            message_s: How long the only message of a call may take.
        """
        self.message_bytes = message_bytes
        self.message_s = message_s
        self._bytes_each, self._calls_each = bytes_each, calls_each
        self._patience_s = patience_s
        self._bytes, self._calls = FairShares(bytes_all, parties), FairShares(calls_all, parties)
        self._answered = FairShares(bytes_all // 2, parties)  # gRPC makes a copy
        self._answered_each = Counter[Hashable]()
        self._shares: dict[Hashable, _Share] = {}

    @asynccontextmanager
    async def open(self, sender: Sender) -> "AsyncIterator[OpenCall]":
        """Count a call for as long as it is open, and hold room for its messages.

        Raises:
            LedgerError: OVERLOADED.
        """
        caller, party, check = sender
        if not self._calls.fits(party, 1):
            raise _overloaded(f"{self._calls.used} calls are open")
        share = self._shares.setdefault(caller, _Share(party))
        if len(share.calls) >= self._calls_each:
            raise _overloaded(f"{len(share.calls)} calls of this caller are open")
        room = OpenCall(self, share, check)
        self._calls.take(party, 1)
        share.calls.add(room)
        try:
            await self._wait(share)
            room.held_bytes = self.message_bytes
            try:
                yield room
            finally:
                room.keep(0)
        finally:
            self._calls.take(party, -1)
            share.calls.remove(room)
            if not share.calls:
                del self._shares[caller]

    def answer(self, sender: Sender, count: int) -> Callable[[], None]:
        """Hold room for an answer; call what this returns when the client has taken it, or left.

        Raises:
            LedgerError: OVERLOADED, when the caller or its party leaves too many bytes untaken. One
                answer of any size passes for whoever has taken all before.
        """
        untaken = self._answered_each[sender.caller]
        if untaken and untaken + count > self._bytes_each:
            raise _overloaded(f"answers of {untaken} bytes to this caller are not taken yet")
        if not self._answered.fits(sender.party, count):
            raise _overloaded(f"answers of {self._answered.used} bytes are not taken yet")

        def hold(by: int) -> None:
            self._answered.take(sender.party, by)
            self._answered_each[sender.caller] += by
            if not self._answered_each[sender.caller]:
                del self._answered_each[sender.caller]

        hold(count)
        return partial(hold, -count)

    @property
    def callers(self) -> tuple[Hashable, ...]:
        """Who has calls open."""
        return tuple(self._shares)

    def recheck(self, caller: Hashable) -> None:
        """Close the open calls that a caller may not make any more."""
        share = self._shares.get(caller)
        for room in share.calls if share else ():
            try:
                room.check()
            except LedgerError as error:
                room.close(error)

    def resize(self, share: _Share, by: int) -> None:
        """Note that a caller's requests take more or less, and admit who waits for that."""
        self._take(share, by)
        for turn in share.waiting:
            if not turn.done():
                if not self._fits(share):
                    return
                self._take(share, self.message_bytes)
                turn.set_result(None)

    def _take(self, share: _Share, count: int) -> None:
        share.held_bytes += count
        self._bytes.take(share.party, count)

    def _fits(self, share: _Share) -> bool:
        return share.held_bytes + self.message_bytes <= self._bytes_each and self._bytes.fits(
            share.party, self.message_bytes
        )

    async def _wait(self, share: _Share) -> None:
        """Hold room for one message, when there is."""
        if not self._bytes.fits(share.party, self.message_bytes):
            raise _overloaded(f"requests of {self._bytes.used} bytes are open")
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        share.waiting.append(turn)
        self.resize(share, 0)
        try:
            async with asyncio.timeout(self._patience_s):
                await turn
        except BaseException as end:
            if turn.done() and not turn.cancelled():
                self.resize(share, -self.message_bytes)  # it had room by then
            if isinstance(end, TimeoutError):
                detail = f"requests of {share.held_bytes} bytes of this caller are open"
                raise _overloaded(detail) from None
            raise
        finally:
            share.waiting.remove(turn)


@dataclass(slots=True, eq=False)
class Closable:
    """A call that can be closed while it waits."""

    closed_by: LedgerError | None = field(default=None, init=False)
    _waiting: asyncio.Timeout | None = field(default=None, init=False)

    def close(self, error: LedgerError) -> None:
        """End it now, with this error; one that is closed already stays as it is."""
        if self.closed_by is not None:
            return
        self.closed_by = error
        if self._waiting is not None:
            self._waiting.reschedule(asyncio.get_running_loop().time())

    async def until_closed(self, work: Awaitable[Result]) -> Result:
        """Await what the call waits for, and nothing that sends an answer.

        To cut off an answer half sent would end the call without telling the other side.

        Raises:
            LedgerError: it was closed.
        """
        if self.closed_by is not None:
            if isinstance(work, Coroutine):
                work.close()
            raise self.closed_by
        try:
            async with asyncio.timeout(None) as self._waiting:
                return await work
        except TimeoutError:
            if self.closed_by is None:
                raise
            raise self.closed_by from None
        finally:
            self._waiting = None


@dataclass(slots=True, eq=False)
class OpenCall(Closable):
    """An open call and the bytes that it holds of its caller's share."""

    _intake: Intake
    _share: _Share
    check: Callable[[], None]
    held_bytes: int = 0

    def keep(self, count: int) -> None:
        """Hold only so many bytes from now on."""
        self._intake.resize(self._share, count - self.held_bytes)
        self.held_bytes = count

    async def receive(self, requests: AsyncIterator[bytes]) -> bytes:
        """Return the only message of a call, and hold no more than it takes.

        Raises:
            LedgerError: REQUEST_TIMEOUT or MALFORMED.
        """
        limit_s = self._intake.message_s
        try:
            async with asyncio.timeout(limit_s):
                raw = await anext(requests, None)
        except TimeoutError:
            raise LedgerError(Code.REQUEST_TIMEOUT, f"{limit_s:g} s") from None
        if raw is None:
            raise LedgerError(Code.MALFORMED, "a call without a message")
        self.keep(len(raw))
        return raw


def _overloaded(detail: str) -> LedgerError:
    return LedgerError(Code.OVERLOADED, detail, retry_after_us=_RETRY_AFTER_US)


class Gate:
    """Counts open calls. Enter it for as long as a call is open."""

    def __init__(self, most: int) -> None:
        """`most` calls may be open at once."""
        self._most = most
        self._open = 0

    def __enter__(self) -> None:
        if self._open >= self._most:
            raise _overloaded(f"{self._open} calls are open")
        self._open += 1

    def __exit__(self, *_: object) -> None:
        self._open -= 1
