"""Bounds a port's open calls, the bytes of their requests, and the bytes of unread answers.

gRPC buffers a whole message before it hands it over. Until then its size is unknown, and so is
whether any of it has arrived. So a call reserves room for the port's largest message while it
waits, and afterwards only for the actual size. A stream of requests may be quiet indefinitely, and
keeps the full reservation until it ends; so such streams get only part of their caller's room.

An answer occupies memory until its client has read it, which may be never.

Reservations are bounded for each caller and shared fairly between parties. A party is a member's
admins, its other identities, one node, or one network of unauthenticated callers. A party that uses
less than its share is always admitted, whatever the others have open.
"""

import asyncio
from collections import Counter, deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Hashable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError

MAX_OPEN_CALLS: Final = 4096
"""The limit for all callers of a port together, including streams."""
_PATIENCE_S: Final = 1.0
"""How long a call waits for room while its caller's other calls are read; many may come at once."""
_MESSAGE_S: Final = 30.0
"""The deadline for a call's message: enough for 1 MiB at 300 kbit/s."""
_RETRY_AFTER_US: Final = 500_000
_STREAMS_SHARE: Final = 0.75
"""The part of a caller's room that its streams of transactions may take; other calls need some."""
READ_STREAMS_EACH: Final = 8
"""The most streams of reads of one caller, which take about half of the room that those leave."""


class CallSender(NamedTuple):
    """The account to which a call is charged.

    Attributes:
        caller: The caller's identity, certificate or address.
        party: The group with which the caller shares a part of the port.
        check: Raises a LedgerError if the caller has lost its rights since it was admitted.
    """

    caller: Hashable
    party: Hashable
    check: Callable[[], None]


@dataclass(slots=True)
class FairShares:
    """An amount that is shared between parties.

    Half of it is reserved for them in equal parts, whether they are present or not. Of the other
    half each may take as much as it leaves to the others, so that no single party uses it up.
    """

    total: int
    parties: Callable[[], int]
    """Returns the number of parties."""
    used: int = 0
    _by_party: Counter[Hashable] = field(default_factory=Counter)

    def fits(self, party: Hashable, count: int) -> bool:
        """Returns whether a party may take `count` more."""
        if self.used + count <= self.total // 4:
            return True  # any distribution of so little is fair
        if self.used + count > self.total:
            return False
        parties = self.parties()
        part = self.total // (2 * parties)
        wanted = self._by_party[party] + count - part
        if wanted <= 0:
            return True
        others = sum(
            max(0, n - part) for other_party, n in self._by_party.items() if other_party != party
        )
        return others + 2 * wanted <= self.total - parties * part

    def take(self, party: Hashable, count: int) -> None:
        """Adds `count`, which may be negative, to a party's use."""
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
    streams: int = 0
    read_streams: "set[OpenCall]" = field(default_factory=set)
    waiting: "deque[asyncio.Future[None]]" = field(default_factory=deque)
    """The calls that wait for room, oldest first. Each future is done once its call has room."""


class AdmissionControl:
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
        """Sets the port's limits.

        Args:
            message_bytes: The largest message that the port accepts.
            bytes_each: The limit for the requests of one caller.
            bytes_all: The limit for the requests of all callers.
            parties: Returns how many parties share the port now.
            calls_each: The most open calls of one caller.
            calls_all: The most open calls of all callers.
            patience_s: How long a call waits for room.
            message_s: The deadline for the message of a unary call.
        """
        self.message_bytes = message_bytes
        self.message_s = message_s
        self._bytes_each, self._calls_each = bytes_each, calls_each
        self._patience_s = patience_s
        self._bytes = FairShares(bytes_all, parties)
        self._calls = FairShares(calls_all, parties)
        self._answered = FairShares(bytes_all // 2, parties)  # gRPC makes a copy
        self._answered_each = Counter[Hashable]()
        self._shares: dict[Hashable, _Share] = {}
        self._is_stopping = False

    @asynccontextmanager
    async def open(
        self, sender: CallSender, *, streams: bool = False, repeats: bool = False
    ) -> "AsyncIterator[OpenCall]":
        """Counts a call while it is open, and reserves room for its messages.

        Args:
            sender: The account to charge.
            streams: Whether it is a stream of transactions.
            repeats: Whether it is a stream of reads.

        Raises:
            LedgerError: OVERLOADED.
        """
        caller, party, check = sender
        if not self._calls.fits(party, 1):
            raise _overloaded(f"{self._calls.used} calls are open")
        share = self._shares.get(caller) or self._shares.setdefault(caller, _Share(party))
        if len(share.calls) >= self._calls_each:
            raise _overloaded(f"{len(share.calls)} calls of this caller are open")
        if streams and share.streams * self.message_bytes >= self._bytes_each * _STREAMS_SHARE:
            raise _overloaded(f"{share.streams} streams of this caller are open")
        if repeats and len(share.read_streams) >= READ_STREAMS_EACH:
            raise _overloaded(f"{READ_STREAMS_EACH} streams of reads of this caller are open")
        open_call = OpenCall(self, share, check)
        if repeats:
            share.read_streams.add(open_call)
            if self._is_stopping:
                open_call.close(LedgerError(Code.STOPPING))
        share.streams += streams
        self._calls.take(party, 1)
        share.calls.add(open_call)
        try:
            await self._wait(share)
            open_call.held_bytes = self.message_bytes
            try:
                yield open_call
            finally:
                open_call.keep(0)
        finally:
            self._calls.take(party, -1)
            share.streams -= streams
            share.read_streams.discard(open_call)
            share.calls.remove(open_call)
            if not share.calls:
                del self._shares[caller]

    def answer(self, sender: CallSender, count: int) -> Callable[[], None]:
        """Reserves room for an answer. Call the result once the client has read it or has left.

        Raises:
            LedgerError: OVERLOADED, if the caller or its party has too many unread bytes. A caller
                that has read all earlier answers is not limited by its own bound.
        """
        unread = self._answered_each[sender.caller]
        if unread and unread + count > self._bytes_each:
            raise _overloaded(f"answers of {unread} bytes to this caller are still unread")
        if not self._answered.fits(sender.party, count):
            raise _overloaded(f"answers of {self._answered.used} bytes are still unread")

        def hold(by: int) -> None:
            self._answered.take(sender.party, by)
            self._answered_each[sender.caller] += by
            if not self._answered_each[sender.caller]:
                del self._answered_each[sender.caller]

        hold(count)
        return partial(hold, -count)

    @property
    def callers(self) -> tuple[Hashable, ...]:
        """The callers that have open calls."""
        return tuple(self._shares)

    def recheck(self, caller: Hashable) -> None:
        """Closes the open calls that a caller may no longer make."""
        share = self._shares.get(caller)
        for open_call in share.calls if share else ():
            try:
                open_call.check()
            except LedgerError as error:
                open_call.close(error)

    def stop(self) -> None:
        """Closes the streams of reads, which would outlast the grace period of a stop."""
        self._is_stopping = True
        for share in self._shares.values():
            for open_call in share.read_streams:
                open_call.close(LedgerError(Code.STOPPING))

    def resize(self, share: _Share, by: int) -> None:
        """Changes a caller's reserved bytes, and admits its waiting calls that fit now."""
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
        """Reserves room for one message, waiting briefly for it if necessary."""
        if not self._bytes.fits(share.party, self.message_bytes):
            raise _overloaded(f"requests of {self._bytes.used} bytes are open")
        if not share.waiting and self._fits(share):
            self._take(share, self.message_bytes)
            return
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        share.waiting.append(turn)
        self.resize(share, 0)
        try:
            async with asyncio.timeout(self._patience_s):
                await turn
        except BaseException as end:
            if turn.done() and not turn.cancelled():
                self.resize(share, -self.message_bytes)  # it had been given room meanwhile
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
        """Ends the call with this error, unless it is closed already."""
        if self.closed_by is not None:
            return
        self.closed_by = error
        if self._waiting is not None:
            self._waiting.reschedule(asyncio.get_running_loop().time())

    async def until_closed[Result](self, work: Awaitable[Result]) -> Result:
        """Awaits work until the call is closed. The work must not send an answer.

        Interrupting a half-sent answer would end the call without an error for the client.

        Raises:
            LedgerError: the call was closed.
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
    """An open call and the bytes that it has reserved of its caller's share."""

    _admission: AdmissionControl
    _share: _Share
    check: Callable[[], None]
    held_bytes: int = 0

    def keep(self, count: int) -> None:
        """Changes the reservation to `count` bytes."""
        self._admission.resize(self._share, count - self.held_bytes)
        self.held_bytes = count

    async def receive(self, requests: AsyncIterator[bytes]) -> bytes:
        """Returns the only message of a call, and shrinks the reservation to its size.

        Raises:
            LedgerError: REQUEST_TIMEOUT or MALFORMED.
        """
        raw = await self.next_message(requests)
        if raw is None:
            raise LedgerError(Code.MALFORMED, "a call without a message")
        self.keep(len(raw))
        return raw

    async def next_message(self, requests: AsyncIterator[bytes]) -> bytes | None:
        """Returns the next message, or None after the last. Raises REQUEST_TIMEOUT."""
        limit_s = self._admission.message_s
        try:
            async with asyncio.timeout(limit_s):
                return await anext(requests, None)
        except TimeoutError:
            raise LedgerError(Code.REQUEST_TIMEOUT, f"{limit_s:g} s") from None


def _overloaded(detail: str) -> LedgerError:
    return LedgerError(Code.OVERLOADED, detail, retry_after_us=_RETRY_AFTER_US)


class Gate:
    """A limit on concurrent calls. Enter it for as long as a call is open."""

    def __init__(self, most: int) -> None:
        """Allows `most` calls to be open at once."""
        self._most = most
        self._open = 0

    def __enter__(self) -> None:
        if self._open >= self._most:
            raise _overloaded(f"{self._open} calls are open")
        self._open += 1

    def __exit__(self, *_: object) -> None:
        self._open -= 1
