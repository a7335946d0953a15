"""Each party and each caller has its own share of a port, which no other can use up."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from functools import partial
from types import SimpleNamespace
from typing import cast

import pytest

from tests.support.client.looped import looped
from tests.support.consortium.governed import World
from tests.support.ledger.refusals import refused
from twinledger.core.consortium.storing import bury_member
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.calls.admission_control import (
    AdmissionControl,
    CallSender,
    FairShares,
    OpenCall,
)
from twinledger.server.serving import Ports

FOR_EVER_S = 1e6
MESSAGE = 10


def admission(
    *, each: int = 20, calls: int = 4096, patience_s: float = 0, message_s: float = FOR_EVER_S
) -> AdmissionControl:
    """Four parties share room for 64 messages, 8 of which are kept for each."""
    return AdmissionControl(
        MESSAGE,
        bytes_each=each,
        bytes_all=64 * MESSAGE,
        parties=lambda: 4,
        calls_each=calls,
        calls_all=64,
        patience_s=patience_s,
        message_s=message_s,
    )


def call(
    port: AdmissionControl, caller: str, party: str = "", check: Callable[[], None] = lambda: None
) -> AbstractAsyncContextManager[OpenCall]:
    return port.open(CallSender(caller, party or caller, check))


async def outcome(port: AdmissionControl, caller: str, party: str = "") -> str:
    try:
        async with call(port, caller, party):
            return "let in"
    except LedgerError as error:
        return error.code


async def fill(
    port: AdmissionControl, calls: AsyncExitStack, party: str, held: int = MESSAGE
) -> int:
    """Open calls of one new caller after the other until no more is let in; return how many."""
    count = 0
    while await outcome(port, f"{party}/{count}", party) == "let in":
        (await calls.enter_async_context(call(port, f"{party}/{count}", party))).keep(held)
        count += 1
    return count


async def settled() -> None:
    """Let everything run that can."""
    for _ in range(10):
        await asyncio.sleep(0)


@pytest.mark.parametrize("held", [MESSAGE, 0], ids=["silent", "read"])
@looped
async def test_a_party_gets_its_reserved_share_whatever_others_have_open(
    held: int,
) -> None:
    port = admission()
    async with AsyncExitStack() as calls:
        counts = [await fill(port, calls, party, held) for party in ("devices", "admins", "more")]
        assert counts == [24, 16, 12]
        assert await fill(port, calls, "last", held) >= 8
    assert port._shares == {}


def test_a_party_leaves_as_much_of_the_unreserved_share_as_it_takes() -> None:
    parts = FairShares(800, lambda: 4)
    parts.take("greedy", 300)  # its own 100, and half of 400
    assert not parts.fits("greedy", 1)
    assert parts.fits("other", 200)
    assert not parts.fits("other", 201)


@looped
async def test_a_caller_that_uses_up_its_share_is_refused_and_others_are_not() -> None:
    port = admission()
    async with call(port, "device"), call(port, "device"):
        assert await outcome(port, "device") == Code.OVERLOADED
        async with call(port, "other device"):
            pass
    async with call(port, "device"), call(port, "device"):
        pass


@looped
async def test_a_call_is_charged_only_for_bytes_that_have_arrived() -> None:
    port = admission()
    async with AsyncExitStack() as calls:
        for _ in range(11):
            (await calls.enter_async_context(call(port, "device"))).keep(1)
        assert await outcome(port, "device") == Code.OVERLOADED
    assert port._bytes.used == 0
    assert port._shares == {}


@looped
async def test_many_calls_at_once_are_read_one_after_the_other() -> None:
    port, reading, most = admission(patience_s=FOR_EVER_S), 0, 0

    async def read() -> None:
        nonlocal reading, most
        async with call(port, "device") as room:
            reading += 1
            most = max(most, reading)
            await asyncio.sleep(0)
            reading -= 1
            room.keep(0)

    await asyncio.gather(*(read() for _ in range(16)))
    assert most == 2
    assert port._bytes.used == 0


@looped
async def test_open_calls_of_a_caller_are_bounded_however_little_they_send() -> None:
    port = admission(calls=2)
    async with call(port, "device") as first, call(port, "device") as second:
        first.keep(0)
        second.keep(0)
        assert await outcome(port, "device") == Code.OVERLOADED
        assert await outcome(port, "admin") == "let in"


def test_unread_answers_are_bounded_and_one_of_any_size_passes() -> None:
    port = admission(each=20)
    caller, neighbour, stranger = (
        CallSender(name, party, lambda: None) for name, party in ("aa", "ba", "cb")
    )
    taken = port.answer(caller, 3 * MESSAGE)
    with pytest.raises(LedgerError, match="OVERLOADED"):
        port.answer(caller, 1)
    port.answer(neighbour, 5 * MESSAGE)()
    held = [port.answer(CallSender(str(each), "a", lambda: None), MESSAGE) for each in range(9)]
    with pytest.raises(LedgerError, match="OVERLOADED"):
        port.answer(neighbour, MESSAGE)
    port.answer(stranger, 4 * MESSAGE)()
    for each in (taken, *held):
        each()
    port.answer(caller, MESSAGE)()
    assert (port._answered.used, port._answered_each) == (0, {})


async def silence() -> AsyncIterator[bytes]:
    """Requests of a client that sends none."""
    await asyncio.Event().wait()
    yield b""


@looped
async def test_a_call_whose_message_does_not_come_in_time_is_ended() -> None:
    port = admission(message_s=0)
    with refused(Code.REQUEST_TIMEOUT):
        async with call(port, "device") as room:
            await room.receive(silence())
    assert port._bytes.used == 0


@looped
async def test_open_calls_of_a_caller_end_when_it_loses_its_rights() -> None:
    port, revoked = admission(), False

    def check() -> None:
        if revoked:
            raise LedgerError(Code.IDENTITY_REVOKED)

    async def wait(caller: str) -> None:
        async with call(port, caller, check=check) as room:
            await room.until_closed(room.receive(silence()))

    waiting = [asyncio.create_task(wait(caller)) for caller in ("gone", "gone", "other")]
    await settled()
    port.recheck("gone")
    await settled()
    assert not any(each.done() for each in waiting)
    revoked = True
    port.recheck("gone")
    for each in waiting[:2]:
        with pytest.raises(LedgerError, match="revoked"):
            await each
    assert not waiting[2].done()
    waiting[2].cancel()


@looped
async def test_open_calls_of_all_of_a_member_end_when_it_is_removed() -> None:
    """In the block of its removal nothing is written of its identities."""
    port, state = admission(), World.of(2)
    looked_at = list[str]()
    async with AsyncExitStack() as calls:
        for caller in ("a/device", "a/admin", "b/admin", "ab/device"):
            check = partial(looked_at.append, caller)
            await calls.enter_async_context(call(port, caller, check=check))
        ports = cast("Ports", SimpleNamespace(_admission=port))
        before = set(state.leaves)
        bury_member(state, state.consortium.members[0], 9)
        Ports.executed(ports, state.leaves.keys() - before)
    assert sorted(looked_at) == ["a/admin", "a/device"]


def leave(_: OpenCall) -> None:
    """The one who waits goes before there is room."""


def make_room(room: OpenCall) -> None:
    """The one who waits goes just as it is its turn."""
    room.keep(0)


@pytest.mark.parametrize("just_before", [leave, make_room])
@looped
async def test_a_caller_that_leaves_while_waiting_leaves_nothing_behind(
    just_before: Callable[[OpenCall], None],
) -> None:
    port = admission(each=10, patience_s=FOR_EVER_S)
    async with call(port, "device") as room:
        waiting = asyncio.create_task(outcome(port, "device"))
        await settled()
        just_before(room)
        waiting.cancel()
        await asyncio.gather(waiting, return_exceptions=True)
    assert await outcome(port, "device") == "let in"
    assert port._bytes.used == 0
    assert port._shares == {}
