"""Reads that share a call return what each returns alone, whatever the node does to the call."""

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Any

import grpc
import pytest

from tests.support.client.fake_node import Refusal
from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import admit, create, put_rule, set_, update
from tests.support.nodes.lying_node import METHODS, LyingNode, trusting
from tests.support.nodes.single_node import SingleNode, code_of
from twinledger.client import Code, Identity, Ledger, LedgerError, connect
from twinledger.client.reading import light_client
from twinledger.client.reading.twin_lists import READ_AHEAD
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.v1 import ledger_service_pb2, twin_service_pb2
from twinledger.v1.ledger_service_pb2_grpc import LedgerServiceStub
from twinledger.v1.twin_service_pb2_grpc import TwinServiceStub

DEVICE = Signer(IdentityName("utility/device"), SigningKey.generate())
PUMPS = [f"pump-{number}" for number in range(6)]
PROVE_TWINS = "LedgerService.ProveTwins"


@dataclass(frozen=True)
class World:
    node: SingleNode
    created_at: int


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    def hide(twin_id: str, path: str) -> Any:
        subject = f"identity:{DEVICE.identity}"
        return put_rule(twin_id, subject, Permission.READ, path=path, effect=Effect.REVOKE)

    with SingleNode(tmp_path_factory.mktemp("shared")) as node:
        node.submit(node.transaction(admit(DEVICE.identity, DEVICE.key.public_key, Role.DEVICE)))
        twins = [create(each, set_("flow", 1), set_("price", 2)) for each in (*PUMPS, "hidden")]
        created = node.submit(node.transaction(*twins, create("large")))
        for path in "abcde":
            node.submit(node.transaction(update("large", set_(path, "x" * 60_000))))
        hidden = hide("hidden", ""), hide("pump-1", "reported/price")
        node.submit(node.transaction(update("pump-2", set_("flow", 3)), *hidden))
        yield World(node, created.receipt.height)


@pytest.fixture
def proxy(world: World, monkeypatch: pytest.MonkeyPatch) -> Iterator[LyingNode]:
    monkeypatch.setattr(light_client, "FRESH_SECONDS", 3600.0)
    with LyingNode(world.node, METHODS) as proxy:
        yield proxy


def connected(*nodes: LyingNode, verify: bool = True) -> Any:
    identity = Identity(DEVICE.identity, DEVICE.key)
    return connect(profile=trusting(*nodes), identity=identity, discover=False, verify=verify)


def recorded(proxy: LyingNode) -> list[str]:
    """Returns a list that gets the method of each later call."""
    calls = list[str]()
    proxy.refuse = lambda method, _: calls.append(method.partition(".")[2])
    return calls


async def outcome(ledger: Ledger, twin_id: str, at: int | None = None) -> Any:
    try:
        return replace(await ledger.twins.get(twin_id, at=at), height=0)
    except LedgerError as error:
        return error.code, error.detail


@pytest.mark.parametrize("verify", [True, False])
@looped
async def test_each_read_of_a_shared_call_has_the_outcome_that_it_has_alone(
    world: World, proxy: LyingNode, verify: bool
):
    reads: list[Any] = [[each] for each in (*PUMPS[:3], "missing", "hidden", "large", *PUMPS[3:])]
    reads += [["pump-2", world.created_at], ["pump-3", world.created_at]]
    async with connected(proxy, verify=verify) as ledger:
        await ledger.linearize()
        alone = [await outcome(ledger, *each) for each in reads]
        calls = recorded(proxy)
        assert await asyncio.gather(*(outcome(ledger, *each) for each in reads)) == alone
    assert ("ProveTwins" if verify else "GetTwins") in calls
    assert (alone[1].reported, alone[1].partial) == ({"flow": 1}, True)
    assert [alone[3][0], alone[4][0]] == [Code.TWIN_NOT_FOUND] * 2
    assert (alone[2].reported["flow"], alone[-2].reported["flow"]) == (3, 1)


@looped
async def test_a_list_proves_its_twins_in_shared_calls(proxy: LyingNode):
    async with connected(proxy) as ledger:
        calls = recorded(proxy)
        assert [twin.id async for twin in ledger.twins.list(prefix="pump-")] == PUMPS
    assert sorted(calls) == ["ListTwins", "Prove", "Prove", "ProveTwins"]


@looped
async def test_a_list_returns_no_twin_that_a_node_invents_and_does_not_go_on_for_ever(
    proxy: LyingNode,
):
    def invent(method: str, answer: Any) -> Any:
        if method == "TwinService.ListTwins":
            answer.twins[0].twin_id, answer.next_after_id = next(first_ids), next_id
        return answer

    async with connected(proxy) as ledger:
        proxy.lie, next_id, first_ids = invent, "", iter(["pump-", "pump-.", "pump-"])
        assert [twin.id async for twin in ledger.twins.list(prefix="pump-")] == PUMPS[1:]
        next_id = "pump-9"
        with refused(Code.ANSWER_UNPROVEN, "pump-9, which is not a twin"):
            await anext(ledger.twins.list(prefix="pump-"))


@looped
async def test_the_invented_twins_of_an_overlong_page_are_not_read_one_by_one(proxy: LyingNode):
    def flood(method: str, answer: Any) -> Any:
        if method != "TwinService.ListTwins":
            return answer
        invented = [{"twin_id": f"pump-.{number:04}"} for number in range(PAGE_SIZE)]
        return type(answer)(twins=[*invented, {"twin_id": "pump-0"}], height=answer.height)

    async with connected(proxy) as ledger:
        proxy.lie, calls = flood, recorded(proxy)
        assert [twin.id async for twin in ledger.twins.list(prefix="pump-")] == ["pump-0"]
    assert calls == ["ListTwins", "Prove", "Prove"]


@looped
async def test_after_one_invented_twin_the_rest_of_a_list_is_proven_by_the_page(proxy: LyingNode):
    invented = [f"pump-1.{number:04}" for number in range(PAGE_SIZE - len(PUMPS))]
    lies = iter([invented, invented[1:]])

    def flood(method: str, answer: Any) -> Any:
        if method != "TwinService.ListTwins":
            return answer
        ids = sorted([*(each.twin_id for each in answer.twins), *next(lies)])
        return type(answer)(twins=[{"twin_id": each} for each in ids], height=answer.height)

    async with connected(proxy) as ledger:
        proxy.lie, calls = flood, recorded(proxy)
        assert [twin.id async for twin in ledger.twins.list(prefix="pump-")] == PUMPS
    assert len(calls) < 5 * READ_AHEAD


@looped
async def test_reads_that_wait_for_a_head_share_its_failure_unless_they_need_less(
    proxy: LyingNode, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(light_client, "FRESH_SECONDS", 0.0)
    async with connected(proxy) as ledger:
        proxy.refuse = lambda *_: Refusal("OVERLOADED")
        reads = [ledger.twins.get("pump-0", timeout_seconds=each) for each in (0.3, 1e-6, 1e-6)]
        first, *others = await asyncio.gather(*reads, return_exceptions=True)
        assert isinstance(first, LedgerError)
        assert all(each is first for each in others)

        light, timeouts = ledger.twins._reads._light, list[float]()
        fetch_newest = light._fetch_newest

        async def noting(previous, min_height, seconds, *rest):
            timeouts.append(seconds)
            await asyncio.sleep(0)
            if min_height:
                raise LedgerError(Code.HEIGHT_NOT_REACHED)
            return await fetch_newest(previous, min_height, 60, *rest)

        monkeypatch.setattr(light, "_fetch_newest", noting)
        proxy.refuse = lambda *_: None
        ahead = [light.fresh(10_000, seconds) for seconds in (1, 600)]
        *_, twin = await asyncio.gather(
            *ahead, ledger.twins.get("pump-0", timeout_seconds=50), return_exceptions=True
        )
        assert (twin.id, timeouts[0], timeouts[1] < 600, timeouts[2]) == ("pump-0", 1, True, 50)


@pytest.mark.parametrize(
    ("change", "caught"),
    [
        (lambda claims: claims[1:] + claims[:1], 5),
        (lambda claims: claims[:1] * 5, 4),
        (lambda claims: claims[:2] + claims[3:], 2),
        (lambda claims: claims + claims, 0),
        (lambda _: [], 0),
    ],
    ids=["swapped", "duplicated", "one omitted", "surplus", "none"],
)
@looped
async def test_a_claim_in_the_position_of_another_is_refused(
    proxy: LyingNode, change: Callable[[list[bytes]], list[bytes]], caught: int
):
    def lie(method: str, answer: Any) -> Any:
        return type(answer)(claims=change([*answer.claims])) if method == PROVE_TWINS else answer

    async with connected(proxy) as ledger:
        proxy.lie = lie
        outcomes = await asyncio.gather(*(outcome(ledger, each) for each in PUMPS))
    codes = [each[0] for each in outcomes if isinstance(each, tuple)]
    assert codes == [Code.PROOF_INVALID] * caught
    assert all(isinstance(it, tuple) or it.id == n for it, n in zip(outcomes, PUMPS, strict=True))


@looped
async def test_claims_under_an_older_head_are_refused(world: World, proxy: LyingNode):
    twins = [ledger_service_pb2.TwinClaim(twin_id=each) for each in PUMPS[1:]]
    request = ledger_service_pb2.ProveTwinsRequest(twins=twins, under_size=world.created_at + 1)
    async with connected(proxy) as ledger:
        old = LedgerServiceStub(world.node.channel).ProveTwins(request, timeout=60)
        proxy.lie = lambda method, answer: old if method == PROVE_TWINS else answer
        outcomes = await asyncio.gather(*(outcome(ledger, each) for each in PUMPS))
    assert [each[0] for each in outcomes[1:]] == [Code.PROOF_INCLUSION] * 5


@looped
async def test_the_reads_of_a_call_move_on_together_from_a_busy_node(
    world: World, proxy: LyingNode
):
    with LyingNode(world.node, METHODS) as other:
        async with connected(proxy, other) as ledger:
            calls = recorded(other)
            proxy.refuse = lambda *_: Refusal("OVERLOADED")
            twins = await asyncio.gather(*map(ledger.twins.get, PUMPS))
    assert [twin.id for twin in twins] == PUMPS
    assert "ProveTwins" in calls


def test_a_shared_call_leaves_out_what_must_wait_or_is_large_and_has_at_most_100(world: World):
    one, many = twin_service_pb2.GetTwinRequest, twin_service_pb2.GetTwinsRequest
    call = TwinServiceStub(world.node.channel).GetTwins
    requests = [one(twin_id="pump-0", min_height=10**9), one(twin_id="large"), one(twin_id="?")]
    answer = call(many(requests=[*requests, one(twin_id="pump-0")]), timeout=60)
    assert [each.twin.twin_id for each in answer.responses] == ["", "", "", "pump-0"]
    with pytest.raises(grpc.RpcError) as error:
        call(many(requests=[one()] * 101), timeout=60)
    assert code_of(error.value) == "BAD_REQUEST"


@looped
async def test_each_property_of_a_plain_read_has_the_origin_that_its_proof_shows(proxy: LyingNode):
    async with connected(proxy) as proving, connected(proxy, verify=False) as trusting_node:
        proven, plain = [await each.twins.get("pump-2") for each in (proving, trusting_node)]
    assert plain.properties == proven.properties
    assert len({each.origin.height for each in plain.properties}) == 2
