"""Of seven members two may be wrong or lie, so three must agree."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from tests.unit.client.sessions import session_of
from twinledger.client import Code, Expired, LedgerError
from twinledger.client.connection import attempts
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session

CLOCK = LedgerError(Code.TOKEN_EXPIRED, "a minute ago")
LOST = LedgerError(Code.CONNECTION_LOST, "Socket closed")
EXPIRED = Expired("transaction 00")


@pytest.fixture(autouse=True)
def _no_node_is_late(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(attempts, "LATE_SECONDS", 60)


def own(session: Session, members: str) -> None:
    """One letter for each node: its member."""
    session.nodes.learn_members(dict(zip(session.nodes.addresses, members, strict=True)))


async def answering(*failures: LedgerError, members: str = "abcdefg") -> str:
    """The node whose answer is taken when the first ones fail like this."""

    async def attempt(node: RemoteNode, _: float) -> str:
        position = int(node.endpoint.node_id[1:]) - 1
        if position < len(failures):
            raise failures[position]
        return node.endpoint.node_id

    async with session_of(len(members)) as session:
        own(session, members)
        return await session.ask(attempt)


@pytest.mark.parametrize("failure", [CLOCK, EXPIRED], ids=["wrong clocks", "liars"])
@looped
async def test_two_members_cannot_fail_a_call_and_three_can(failure: LedgerError) -> None:
    assert await answering(failure, failure) == "n3"
    with refused(failure.code):
        await answering(failure, failure, failure)


@looped
async def test_members_are_counted_and_not_their_nodes() -> None:
    assert await answering(CLOCK, CLOCK, CLOCK, members="aabcdefg") == "n4"
    with refused(Code.TOKEN_EXPIRED, "this machine's clock is wrong"):
        await answering(CLOCK, CLOCK, members="abcdabc")


@looped
async def test_two_members_do_not_settle_a_transaction_that_others_may_have() -> None:
    with pytest.raises(LedgerError, match=r"only n1 .* and n2 .* say so") as raised:
        await answering(EXPIRED, EXPIRED, *[LOST] * 5)
    assert not isinstance(raised.value, Expired)


@looped
async def test_two_members_do_not_decide_whose_clock_is_wrong() -> None:
    with refused(Code.TOKEN_EXPIRED, "their clocks are wrong, or this machine's"):
        await answering(CLOCK, CLOCK, *[LOST] * 5)


@looped
async def test_it_takes_three_members_to_have_a_height_given_up() -> None:
    async def read_height(*_: object, **__: object) -> SimpleNamespace:
        return SimpleNamespace(height=5)

    service, heights = SimpleNamespace(GetReadHeight=read_height), list[int]()
    async with session_of(8) as session:
        own(session, "aabcdefg")
        session.seen.claim(9, session.nodes.endpoints[-1])
        for each in session.nodes.endpoints[:4]:
            node = SimpleNamespace(endpoint=each, address=each.address, ledger=service)
            await session._check_seen_height(cast("Any", node))
            heights.append(session.seen.height)
    assert heights == [9, 9, 9, 5]
