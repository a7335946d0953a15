"""A read on a stream that stays open has the checks and the outcome of a call of its own."""

import asyncio
import queue
import threading
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import grpc
import pytest

from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import admit, create, put_rule, revoke, set_, update
from tests.support.nodes.lying_node import METHODS, LyingNode, honest, trusting
from tests.support.nodes.single_node import SingleNode, code_of
from twinledger.client import Code, Identity, LedgerError, connect
from twinledger.client.connection import read_stream
from twinledger.client.reading import light_client
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.server.calls.admission_control import READ_STREAMS_EACH
from twinledger.server.calls.rate_limits import Rates
from twinledger.v1.twin_service_pb2 import GetTwinRequest
from twinledger.v1.twin_service_pb2_grpc import TwinServiceStub


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with SingleNode(tmp_path_factory.mktemp("streams")) as node:
        node.submit(node.transaction(*(create(it, set_("flow", 1)) for it in ("pump", "valve"))))
        yield node


@pytest.fixture
def proxy(node, monkeypatch):
    """A proxy that notes the calls. Every read after an answered one counts as rapid."""
    monkeypatch.setattr(light_client, "FRESH_SECONDS", 3600.0)
    monkeypatch.setattr(read_stream, "RAPID_READS", 1)
    monkeypatch.setattr(read_stream, "RAPID_SECONDS", 3600.0)
    with LyingNode(node, METHODS, read_streams=True) as proxy:
        proxy.calls = []
        proxy.refuse = lambda method, _: proxy.calls.append(method.partition(".")[2])
        yield proxy


def connected(*proxies, verify=True):
    identity = Identity(proxies[0].node.admin.identity, proxies[0].node.key)
    return connect(profile=trusting(*proxies), identity=identity, discover=False, verify=verify)


def device(node, name):
    signer = Signer(f"utility/{name}", SigningKey.generate())
    node.submit(node.transaction(admit(signer.identity, signer.key.public_key, Role.DEVICE)))
    return signer


@contextmanager
def stream(node, signer):
    """Yields a function that reads the pump on one stream; it returns the id or an error's code."""
    requests = queue.SimpleQueue()
    stub = TwinServiceStub(node.channel_as(signer))
    call = stub.GetTwinStream(iter(requests.get, None), timeout=60)

    def read():
        requests.put(GetTwinRequest(twin_id="pump"))
        try:
            return next(call).twin.twin_id
        except grpc.RpcError as error:
            return code_of(error)

    try:
        yield read
    finally:
        requests.put(None)
        call.code()


def test_a_stream_answers_no_more_once_its_caller_is_revoked_or_loses_the_twin(node):
    first, second = device(node, "revoked"), device(node, "barred")
    hide = put_rule("pump", "identity:utility/barred", Permission.READ, effect=Effect.REVOKE)
    with stream(node, first) as one, stream(node, second) as other:
        assert [one(), one(), other(), other()] == ["pump"] * 4
        node.submit(node.transaction(revoke(first.identity), hide))
        assert [one(), other()] == ["IDENTITY_REVOKED", "TWIN_NOT_FOUND"]


def test_a_stream_answers_no_more_once_its_token_has_expired(node, monkeypatch):
    authenticator = node.node.ports.authenticator
    clock = authenticator.clock

    class Later:
        def __getattr__(self, name):
            return getattr(clock, name)

        def real_us(self):
            return clock.real_us() + 120_000_000

    with stream(node, node.admin) as read:
        assert read() == "pump"
        monkeypatch.setattr(authenticator, "clock", Later())
        assert read() == "TOKEN_EXPIRED"


def test_each_request_of_a_stream_counts_once_against_the_rate_limit(node, monkeypatch):
    authenticator, rates = node.node.ports.authenticator, Rates(lambda: 0.0)
    per_second = authenticator.consortium().limits.max_requests_per_s
    rates.take(node.admin.identity, 2 * per_second - 3, per_second)
    monkeypatch.setattr(authenticator, "rates", rates)
    with stream(node, node.admin) as read:
        assert [read() for _ in range(4)] == ["pump", "pump", "pump", "RATE_LIMITED"]


def test_an_identity_has_few_streams_and_gets_their_room_back(node):
    signer = device(node, "eager")
    for _ in range(2):
        with ExitStack() as streams:
            count = READ_STREAMS_EACH + 1
            answers = [streams.enter_context(stream(node, signer))() for _ in range(count)]
            assert answers == ["pump"] * READ_STREAMS_EACH + ["OVERLOADED"]


def test_a_node_that_stops_ends_its_streams_instead_of_waiting_for_them(tmp_path):
    with SingleNode(tmp_path) as node:
        node.submit(node.transaction(create("pump")))
        with stream(node, node.admin) as read:
            assert read() == "pump"
            asyncio.run_coroutine_threadsafe(node.node.ports.close(), node.loop).result(60)
            assert read() == "STOPPING"


@pytest.mark.parametrize("verify", [True, False])
@looped
async def test_rapid_reads_share_a_stream_see_own_writes_and_fail_as_alone(proxy, verify):
    async with connected(proxy, verify=verify) as ledger:
        await ledger.linearize()
        with pytest.raises(LedgerError) as alone:
            await ledger.twins.get("missing")
        first = replace(await ledger.twins.get("pump"), height=0)
        proxy.calls.clear()
        assert [replace(await ledger.twins.get("pump"), height=0) for _ in range(5)] == [first] * 5
        assert proxy.calls == ["ProveStream" if verify else "GetTwinStream"]
        await ledger.submit(update("pump", set_("flow", 2)))
        assert (await ledger.twins.get("pump")).version == first.version + 1
        with pytest.raises(LedgerError) as streamed:
            await ledger.twins.get("missing")
        assert (type(streamed.value), str(streamed.value)) == (type(alone.value), str(alone.value))


@looped
async def test_a_node_without_streams_gets_single_calls(proxy):
    with LyingNode(proxy.node, METHODS) as old:
        async with connected(old, verify=False) as ledger:
            assert [(await ledger.twins.get("pump")).id for _ in range(4)] == ["pump"] * 4


@looped
async def test_a_late_answer_on_a_stream_times_out_and_reaches_no_other_read(proxy):
    released = threading.Event()
    async with connected(proxy, verify=False) as ledger:
        await ledger.twins.get("pump")
        proxy.lie = lambda _, answer: released.wait(60) and answer
        with refused(Code.CONNECTION_LOST, "Deadline Exceeded"):
            await ledger.twins.get("pump", timeout_seconds=0.1)
        proxy.lie = honest
        released.set()
        assert [(await ledger.twins.get("valve")).id for _ in range(3)] == ["valve"] * 3


@pytest.mark.parametrize("hangs", [True, False])
@looped
async def test_a_read_goes_to_the_next_node_when_its_stream_hangs_or_breaks(proxy, hangs):
    released, failed = threading.Event(), []

    def fail(method, answer):
        failed.append(method)
        if not hangs:
            proxy._server.stop(0)
        return released.wait(60) and answer

    with LyingNode(proxy.node, METHODS, read_streams=True) as second:
        async with connected(proxy, second, verify=False) as ledger:
            nodes = ledger._session.nodes
            proxy, other = sorted(
                (proxy, second), key=lambda it: it.address != nodes.current.address
            )
            await ledger.twins.get("valve")
            proxy.lie = fail
            try:
                assert (await ledger.twins.get("pump")).id == "pump"
            finally:
                proxy.lie = honest
                released.set()
            assert nodes.current.address == other.address
            assert failed == ["TwinService.GetTwinStream"]
            nodes.demote(nodes.current)
            assert nodes.current.twin_stream._call is None
            assert [(await ledger.twins.get("valve")).id for _ in range(3)] == ["valve"] * 3


@looped
async def test_a_claim_on_a_stream_is_verified(proxy):
    def forge(method, answer):
        if method == "LedgerService.ProveStream":
            answer.claim = answer.claim.replace(b"flow", b"slow")
        return answer

    async with connected(proxy) as ledger:
        await ledger.linearize()
        await ledger.twins.get("pump")
        await ledger.twins.get("pump")
        proxy.lie = forge
        with pytest.raises(LedgerError) as error:
            await ledger.twins.get("pump")
        assert error.value.code.startswith("PROOF_")


@looped
async def test_the_wait_for_the_own_key_makes_no_stream_late(monkeypatch):
    monkeypatch.setattr(read_stream.ReadStream, "_is_rapid", lambda _: True)
    loop, request = asyncio.get_running_loop(), GetTwinRequest(twin_id="pump")

    async def echo():
        await asyncio.sleep(0)
        return await asyncio.sleep(0, request)

    def sign_slowly():
        monkeypatch.setattr(loop, "time", lambda now=loop.time: now() + 30)
        return Mock(write=AsyncMock(), read=echo)

    assert await read_stream.ReadStream("node").read(request, 25, Mock(), sign_slowly) == request
