"""When one node refuses every call, because of its clock or its lag, others are asked."""

import logging
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.support.client.fake_node import GIVE_UP_SECONDS, Nodes, Refusal, connected
from tests.support.client.looped import looped
from tests.support.client.proving_node import ProvingNode
from tests.support.ledger.refusals import refused
from tests.support.proofs.histories import grown
from tests.unit.client.sessions import watch
from twinledger.client import Code, Identity, Ledger, connect, operations, proofs
from twinledger.client.connection import attempts
from twinledger.client.delivery import pipeline

CLOCK = Refusal("TOKEN_EXPIRED", detail="by this node's clock it was made 3600 s ago")
REFUSALS = [
    CLOCK,
    Refusal("TOKEN_REFUSED", detail="its signer is unknown"),
    Refusal("IDENTITY_NOT_VALID"),
    Refusal("RATE_LIMITED", retry_after_us=3_600_000_000),
    Refusal("LIFETIME_TOO_LONG"),
]


@pytest.fixture(autouse=True)
def _soon(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node's delay lasts a moment, and on a busy machine no node is late that answers."""
    monkeypatch.setattr(attempts, "LATE_SECONDS", GIVE_UP_SECONDS)
    monkeypatch.setattr(pipeline, "LATE_SECONDS", GIVE_UP_SECONDS)
    monkeypatch.setattr(attempts, "_PAUSE_SECONDS_MAX", 0.05)


async def update(ledger: Ledger) -> object:
    return await ledger.twins.update("pump-7", set={"flow": 13.0})


async def post(ledger: Ledger) -> object:
    return await ledger.post(ledger.sign(operations.retire_twin("pump-7")))


async def many(ledger: Ledger) -> object:
    items = [operations.retire_twin("pump-7")] * 5
    return [outcome.receipt async for outcome in ledger.submit_many(items)]


async def get(ledger: Ledger) -> object:
    return await ledger.twins.get("pump-7")


async def history(ledger: Ledger) -> object:
    return [each async for each in ledger.twins.history("pump-7")]


async def listed(ledger: Ledger) -> object:
    return [each async for each in ledger.twins.list()]


async def traced(ledger: Ledger) -> object:
    return await ledger.twins.trace("pump-7")


async def blocks(ledger: Ledger) -> object:
    return [block async for block in ledger.blocks(0, 1)]


async def transaction(ledger: Ledger) -> object:
    return await ledger.transaction(bytes(32))


async def linearized(ledger: Ledger) -> object:
    return await ledger.linearize()


async def head(ledger: Ledger) -> object:
    return await ledger.head()


async def consortium(ledger: Ledger) -> object:
    return await ledger.consortium()


async def governed(ledger: Ledger) -> object:
    return await ledger.consortium(allow_uncertified=True)


async def identities(ledger: Ledger) -> object:
    return [[each async for each in ledger.identities.list()]]


async def policy(ledger: Ledger) -> object:
    return await ledger.access.policy("pump-7")


async def status(ledger: Ledger) -> object:
    return await ledger.status()


CALLS = [
    update,
    post,
    many,
    get,
    history,
    listed,
    traced,
    watch,
    blocks,
    transaction,
    linearized,
    head,
    consortium,
    governed,
    identities,
    policy,
    status,
]


@pytest.mark.parametrize("call", CALLS)
@looped
async def test_no_kind_of_call_is_ended_by_one_node(
    nodes: Nodes, identity: Identity, call: Callable[[Ledger], Any]
) -> None:
    wrong, *others = nodes(3)
    async with connected(others[0], identity=identity) as ledger:
        await ledger.twins.update("pump-7", set={"flow": 13.0})
    for refusal in REFUSALS:
        wrong.door = None
        async with connected(wrong, *others, identity=identity) as ledger:
            wrong.door = refusal
            assert await call(ledger)


@pytest.mark.parametrize("refusal", REFUSALS, ids=lambda refusal: refusal.code)
@looped
async def test_a_client_that_begins_at_such_a_node_connects_through_another(
    nodes: Nodes, identity: Identity, refusal: Refusal, caplog: pytest.LogCaptureFixture
) -> None:
    wrong, other = nodes(2)
    wrong.door = refusal
    async with connected(wrong, other, identity=identity) as ledger:
        assert await update(ledger)
    if refusal is CLOCK:
        (warning,) = [each for each in caplog.records if each.levelno == logging.WARNING]
        assert warning.getMessage().startswith(
            f"{wrong.address} refused a request that {other.address}"
        )


@pytest.fixture
def proving() -> Iterator[list[ProvingNode]]:
    first = ProvingNode(grown())
    made = [first, ProvingNode(grown(), first.ledger)]
    yield made
    for node in made:
        node.stop()


@looped
async def test_heads_claims_and_proofs_come_from_another_node(
    proving: list[ProvingNode],
) -> None:
    wrong, other = proving
    addresses = [wrong.address, other.address]
    for ask in (
        lambda ledger: ledger.twins.get("tank-1"),
        lambda ledger: ledger.prove(proofs.head()),
        lambda ledger: ledger.head(),
    ):
        wrong.door = None
        async with connect(addresses, insecure=True) as ledger:
            wrong.door = CLOCK
            assert await ask(ledger)
    assert not wrong.asked


@looped
async def test_a_clock_that_several_nodes_find_wrong_is_this_machines(
    nodes: Nodes, identity: Identity
) -> None:
    made = nodes(3)
    async with connected(*made, identity=identity) as ledger:
        for node in made:
            node.door = CLOCK
        for call in (get, update, watch):
            with refused(Code.TOKEN_EXPIRED, "say so: this machine's clock is wrong"):
                await call(ledger)
    with refused(Code.TOKEN_EXPIRED, f"{made[0].address} and {made[1].address} say so"):
        async with connected(*made, identity=identity):
            pass


@looped
async def test_a_clock_that_only_one_node_can_be_asked_about_may_be_that_nodes(
    nodes: Nodes, identity: Identity
) -> None:
    """Such is every call that is for one node alone."""
    wrong, other = nodes(2)
    async with connected(other, wrong, identity=identity) as ledger:
        wrong.door = CLOCK
        with refused(Code.TOKEN_EXPIRED, f"only {wrong.address} says so: its clock is wrong, or"):
            await ledger.node(wrong.address).drain()


@looped
async def test_the_callers_own_mistake_is_not_hidden_by_a_wrong_clock(
    nodes: Nodes, identity: Identity
) -> None:
    """No third node can be asked, and the second one has let the caller in."""
    wrong, other = nodes(2)
    async with connected(wrong, other, identity=identity) as ledger:
        wrong.door = CLOCK
        with refused(Code.TWIN_NOT_FOUND):
            await ledger.twins.get("pump-8")


@looped
async def test_two_nodes_that_refuse_for_different_reasons_end_nothing(
    nodes: Nodes, identity: Identity
) -> None:
    """The clock of one is wrong, and another has not heard of the key yet."""
    wrong, behind, other = nodes(3)
    async with connected(wrong, behind, other, identity=identity) as ledger:
        wrong.door, behind.door = REFUSALS[:2]
        for call in CALLS:
            assert await call(ledger)


@looped
async def test_of_many_writes_that_no_node_accepts_each_reports_its_reason(
    nodes: Nodes, identity: Identity
) -> None:
    """A source that goes on is told with an error: it may have no end."""
    made = nodes(2)
    items = [operations.retire_twin("pump-7")] * 5
    async with connected(*made, identity=identity) as ledger:
        for node in made:
            node.door = CLOCK
        outcomes = [outcome async for outcome in ledger.submit_many(items)]
        assert len(outcomes) == 5
        for each in outcomes:
            with refused(Code.TOKEN_EXPIRED, "say so: this machine's clock is wrong"):
                assert each.receipt
        outcomes.clear()
        with refused(Code.TOKEN_EXPIRED):
            async for outcome in ledger.submit_many(items, window=2):
                outcomes.append(outcome)  # noqa: PERF401 - kept when it raises
    assert [each.position for each in outcomes] == [0, 1]
