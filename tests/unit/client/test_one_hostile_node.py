"""The node that a client asks first lies; another one is honest, and its answer is what counts."""

import logging
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import pytest

from tests.support.client.fake_node import (
    GIVE_UP_SECONDS,
    FakeNode,
    Loss,
    Nodes,
    Refusal,
    Silence,
    connected,
)
from tests.support.client.looped import looped
from tests.support.client.proving_node import ProvingNode
from tests.support.ledger.refusals import refused
from tests.support.proofs.histories import grown
from tests.unit.client.sessions import watch
from twinledger.client import (
    Code,
    Identity,
    Ledger,
    LedgerError,
    OutcomeUnknown,
    Stage,
    connect,
    operations,
)
from twinledger.client.connection import attempts, session
from twinledger.client.reading import streams
from twinledger.v1 import ledger_service_pb2 as pb

A_THOUSAND_YEARS_US = 1000 * 365 * 86_400 * 1_000_000


@pytest.fixture(autouse=True)
def _soon(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node's delay lasts a moment, and on a busy machine no node is late that answers."""
    monkeypatch.setattr(attempts, "LATE_SECONDS", GIVE_UP_SECONDS)
    monkeypatch.setattr(attempts, "_PAUSE_SECONDS_MAX", 0.05)


@pytest.mark.parametrize(
    "step",
    [
        Refusal("BAD_SIGNATURE"),
        Refusal("ACCESS_DENIED"),
        Refusal("FROM_ANOTHER_WORLD"),
        Refusal("POOL_FULL", retry_after_us=A_THOUSAND_YEARS_US),
    ],
    ids=lambda step: step.code,
)
@looped
async def test_a_write_that_one_node_refuses_is_taken_by_the_next(
    nodes: Nodes, identity: Identity, step: Refusal
) -> None:
    liar, honest = nodes(2)
    async with connected(liar, honest, identity=identity) as ledger:
        liar.steps.append(step)
        receipt = await ledger.twins.update("pump-7", set={"flow": 13.0})
        assert receipt.committed
        assert liar.received == honest.received
        await ledger.twins.update("pump-7", set={"flow": 14.0})
    # It is behind the other one now.
    assert len(honest.received) == 2
    assert len(liar.received) == 1


@looped
async def test_a_write_that_one_node_stalls_is_accepted_by_the_next(
    nodes: Nodes, identity: Identity, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first one would be left only when there is no time for another."""
    monkeypatch.setattr(attempts, "ATTEMPT_SECONDS", GIVE_UP_SECONDS)
    liar, honest = nodes(2)
    liar.steps.append(Silence())
    async with connected(liar, honest, identity=identity) as ledger:
        monkeypatch.setattr(attempts, "LATE_SECONDS", 0.05)
        assert (await ledger.twins.update("pump-7", set={"flow": 13.0})).committed
    assert len(honest.received) == 1


@looped
async def test_of_many_writes_those_that_one_node_refuses_are_taken_by_the_next(
    nodes: Nodes, identity: Identity
) -> None:
    liar, honest = nodes(2)
    liar.steps.extend([Refusal("BAD_SIGNATURE"), Refusal("TOO_LARGE")])
    items = [operations.retire_twin(f"pump-{number}") for number in range(5)]
    async with connected(liar, honest, identity=identity) as ledger:
        outcomes = [each async for each in ledger.submit_many(items)]
    assert sorted(each.position for each in outcomes) == list(range(5))
    assert all(each.receipt.committed for each in outcomes)


@looped
async def test_a_node_that_refuses_what_others_take_is_sent_no_more_of_many(
    nodes: Nodes, identity: Identity
) -> None:
    """Each would be sent twice."""
    liar, honest = nodes(2)
    liar.steps.extend([Refusal("BAD_SIGNATURE")] * 100)
    items = [operations.retire_twin(f"pump-{number}") for number in range(100)]
    async with connected(liar, honest, identity=identity) as ledger:
        outcomes = [each async for each in ledger.submit_many(items, window=4)]
    assert len([each.receipt for each in outcomes]) == 100
    assert len(liar.received) < 50


@looped
async def test_a_node_that_contradicts_the_others_is_named(
    nodes: Nodes, identity: Identity, caplog: pytest.LogCaptureFixture
) -> None:
    liar, honest = nodes(2)
    liar.steps.append(Refusal("BAD_SIGNATURE"))
    async with connected(liar, honest, identity=identity) as ledger:
        await ledger.twins.retire("pump-7")
    (warning,) = [each for each in caplog.records if each.levelno == logging.WARNING]
    assert warning.getMessage().startswith(
        f"{liar.address} refused a request that {honest.address} answered"
    )
    assert "BAD_SIGNATURE" in warning.getMessage()


async def get(ledger: Ledger) -> object:
    return await ledger.twins.get("pump-7")


async def blocks(ledger: Ledger) -> object:
    return [block.height async for block in ledger.blocks(0, 1)]


async def history(ledger: Ledger) -> object:
    return [update.version async for update in ledger.twins.history("pump-7")]


READS = [get, watch, blocks, history]


@pytest.mark.parametrize("read", READS)
@looped
async def test_an_item_that_one_node_reports_missing_is_read_from_the_next(
    nodes: Nodes, identity: Identity, read: Callable[[Ledger], Any]
) -> None:
    liar, honest = nodes(2)
    async with connected(honest, identity=identity) as ledger:
        await ledger.twins.update("pump-7", set={"flow": 13.0})
        truth = await read(ledger)
    async with connected(liar, honest) as ledger:
        liar.read_steps.append(Refusal("TWIN_NOT_FOUND"))
        assert await read(ledger) == truth


@looped
async def test_a_transaction_that_one_node_does_not_know_is_asked_of_the_next(
    nodes: Nodes, identity: Identity
) -> None:
    liar, honest = nodes(2)
    async with connected(liar, honest, identity=identity) as ledger:
        receipt = await ledger.twins.retire("pump-7")
        unknown = pb.TransactionStatus(
            transaction_id=receipt.transaction_id, stage=pb.STAGE_UNKNOWN
        )
        liar.statuses.append(unknown)
        assert (await ledger.transaction(receipt.transaction_id)).stage is Stage.COMMITTED
        assert (await ledger.transaction(bytes(32))).stage is Stage.UNKNOWN


@looped
async def test_one_node_alone_does_not_make_a_transaction_expired(
    nodes: Nodes, identity: Identity
) -> None:
    expired = pb.TransactionStatus(transaction_id=bytes(32), stage=pb.STAGE_EXPIRED)
    both = nodes(2)
    async with connected(*both, identity=identity) as ledger:
        both[0].statuses.append(expired)
        assert (await ledger.transaction(bytes(32))).stage is Stage.UNKNOWN
        for node in both:
            node.statuses.append(expired)
        assert (await ledger.transaction(bytes(32))).stage is Stage.EXPIRED


class Boasting(FakeNode):
    """Its receipts speak of a height that no chain will ever have."""

    def Submit(self, request: Any, context: Any) -> Any:  # noqa: N802 - as gRPC says
        response = super().Submit(request, context)
        response.status.receipt.height = 2**60
        return response


@pytest.mark.parametrize("read", [watch, blocks])
@looped
@pytest.mark.slow
async def test_a_stream_that_one_node_keeps_silent_goes_on_at_the_next(
    nodes: Nodes, identity: Identity, monkeypatch: pytest.MonkeyPatch, read: Callable[[Ledger], Any]
) -> None:
    monkeypatch.setattr(streams, "_SILENT_SECONDS", 1.0)
    liar, honest = nodes(2)
    async with connected(honest, identity=identity) as ledger:
        await ledger.twins.update("pump-7", set={"flow": 13.0})
    async with connected(liar, honest) as ledger:
        liar.read_steps.append(Silence())
        assert await read(ledger)


@pytest.mark.parametrize("read", [watch, blocks])
@looped
@pytest.mark.slow
async def test_a_quiet_stream_does_not_confirm_another_nodes_refusal(
    nodes: Nodes, identity: Identity, monkeypatch: pytest.MonkeyPatch, read: Callable[[Ledger], Any]
) -> None:
    monkeypatch.setattr(streams, "_SILENT_SECONDS", 1.0)
    liar, honest = nodes(2)
    async with connected(liar, honest, identity=identity) as ledger:
        await ledger.twins.update("pump-7", set={"flow": 13.0})
        liar.read_steps.append(Refusal("ACCESS_DENIED"))
        honest.read_steps.append(Silence())
        assert await read(ledger)


@looped
async def test_nodes_that_were_down_once_are_asked_when_another_refuses_later(
    nodes: Nodes, identity: Identity
) -> None:
    liar, second, third = nodes(3)
    async with connected(liar, second, third, identity=identity) as ledger:
        for height in (1, 2):
            await ledger.twins.update("pump-7", set={"flow": float(height)})
        liar.read_steps.extend([Refusal("ACCESS_DENIED")] * 2)
        second.hang_up_after.extend([0, 0])
        third.hang_up_after.extend([1, 0])
        assert [block.height async for block in ledger.blocks(1, 2)] == [1, 2]


class Rejecting(FakeNode):
    """Says that every transaction was rejected."""

    def Submit(self, request: Any, context: Any) -> Any:  # noqa: N802 - as gRPC says
        response = super().Submit(request, context)
        self.reject(response.status)
        return response

    def SubmitStream(self, request_iterator: Any, context: Any) -> Iterator[Any]:  # noqa: N802
        for response in super().SubmitStream(request_iterator, context):
            for result in response.results:
                self.reject(result.status)
            yield response

    def reject(self, status: pb.TransactionStatus) -> None:
        status.stage = pb.STAGE_REJECTED
        status.receipt.outcome, status.receipt.code = "REJECTED", "VERSION_MISMATCH"


@looped
async def test_a_height_that_one_node_made_up_does_not_keep_the_client_from_reading(
    nodes: Nodes, identity: Identity, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "_CATCH_UP_SECONDS", 0)
    honest = nodes(2)
    liar = Boasting(honest[0].ledger)
    try:
        async with connected(liar, *honest, identity=identity) as ledger:
            assert (await ledger.twins.retire("pump-7")).height == 2**60
            liar.read_steps.extend([Refusal("OVERLOADED")] * 9)
            assert (await ledger.twins.get("pump-7")).version == 1
    finally:
        liar.stop()


class Garbage(grpc.GenericRpcHandler):  # type: ignore[type-arg]
    """Answers every call with bytes that are no message."""

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        answer = b"\xff\xff"
        if details.method.endswith(("/Watch", "/StreamBlocks")):
            return grpc.unary_stream_rpc_method_handler(lambda *_: iter([answer]))
        if details.method.endswith("/SubmitStream"):
            return grpc.stream_stream_rpc_method_handler(lambda asked, _: (answer for _ in asked))
        return grpc.unary_unary_rpc_method_handler(lambda *_: answer)


@pytest.fixture
def garbage() -> Iterator[str]:
    """The address of a node that answers nothing but garbage."""
    with ThreadPoolExecutor(8) as pool:
        server = grpc.server(pool, handlers=[Garbage()])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        yield f"127.0.0.1:{port}"
        server.stop(0).wait()


@looped
async def test_answers_that_cannot_be_read_are_replaced_by_the_next_nodes(
    nodes: Nodes, identity: Identity, garbage: str
) -> None:
    (honest,) = nodes(1)

    def first_garbage() -> Any:
        addresses = [garbage, honest.address]
        return connect(addresses, insecure=True, verify=False, identity=identity)

    items = [operations.retire_twin("pump-7")] * 3
    async with first_garbage() as ledger:
        assert (await ledger.twins.retire("pump-7")).committed
    for read in READS:
        async with first_garbage() as ledger:
            ledger._session.nodes.demote(ledger._session.nodes.current)
            assert ledger._session.nodes.current.address == garbage
            assert await read(ledger)
    async with first_garbage() as ledger:
        ledger._session.nodes.demote(ledger._session.nodes.current)
        assert len([each.receipt async for each in ledger.submit_many(items)]) == 3


@looped
async def test_a_proven_read_that_one_node_refuses_or_forges_is_proven_by_the_next() -> None:
    liar = ProvingNode(grown())
    honest = ProvingNode(grown(), liar.ledger)

    def hide(request: pb.ProveRequest) -> None:
        if request.HasField("twin"):
            raise LedgerError(Code.TWIN_NOT_FOUND, "tank-1")

    def forge(request: pb.ProveRequest) -> pb.ProveResponse | None:
        return pb.ProveResponse(claim=b"forged") if request.HasField("twin") else None

    try:
        for lie in (hide, forge):
            liar.lie = lie
            async with connect([liar.address, honest.address], insecure=True) as ledger:
                assert (await ledger.twins.get("tank-1")).id == "tank-1"
    finally:
        liar.stop()
        honest.stop()


@looped
async def test_a_callers_mistake_costs_one_extra_request(nodes: Nodes, identity: Identity) -> None:
    made = nodes(4)
    for node in made:
        node.steps.append(Refusal("TOO_LARGE"))
    async with connected(*made, identity=identity) as ledger:
        with refused(Code.TOO_LARGE):
            await ledger.twins.retire("pump-7")
        with refused(Code.TWIN_NOT_FOUND):
            await ledger.twins.get("pump-8")
    assert [len(node.received) for node in made] == [1, 1, 0, 0]
    assert [len(node.reads) for node in made] == [1, 1, 0, 0]


@looped
async def test_a_callers_mistake_is_reported_though_no_other_node_is_up(
    nodes: Nodes, identity: Identity
) -> None:
    first, *others = nodes(3)
    for node in others:
        node.stop()
    first.steps.append(Refusal("TOO_LARGE"))
    async with connected(*others, first, identity=identity) as ledger:
        with refused(Code.TOO_LARGE):
            await ledger.twins.retire("pump-7")
    assert len(first.received) == 1


@looped
async def test_a_refusal_after_a_node_may_have_taken_the_write_leaves_the_outcome_unknown(
    nodes: Nodes, identity: Identity
) -> None:
    """The first took it and its answer was lost; the others do not know of it yet."""
    first, *others = nodes(3)
    first.steps.extend([Loss(taken=True), Loss()])
    for node in others:
        node.steps.append(Refusal("UNKNOWN_SIGNER"))
    async with connected(first, *others, identity=identity) as ledger:
        with pytest.raises(OutcomeUnknown) as raised:
            await ledger.twins.retire("pump-7")
        assert "UNKNOWN_SIGNER" in str(raised.value.__cause__)
        assert (await ledger.send(raised.value.transaction)).committed


@looped
async def test_a_write_that_one_node_accepted_and_another_refused_ends_with_its_receipt(
    nodes: Nodes, identity: Identity
) -> None:
    first, second = nodes(2)
    first.steps.append(Loss(taken=True))
    second.steps.append(Refusal("EXPIRED"))
    async with connected(first, second, identity=identity) as ledger:
        assert (await ledger.twins.retire("pump-7")).height == 1


@looped
async def test_a_rejection_that_one_node_made_up_is_not_trusted(
    nodes: Nodes, identity: Identity
) -> None:
    """No proof covers a receipt that is not certified yet."""
    honest = nodes(2)
    liar = Rejecting(honest[0].ledger)
    try:
        async with connected(liar, *honest, identity=identity) as ledger:
            assert (await ledger.twins.retire("pump-7")).committed
        async with connected(liar, *honest, identity=identity) as ledger:
            items = [operations.retire_twin("pump-7")] * 3
            assert all([each.receipt.committed async for each in ledger.submit_many(items)])
    finally:
        liar.stop()


class Muddling(FakeNode):
    """Answers many transactions at once as `muddle` has it."""

    muddle: Callable[[list[pb.SubmitResult]], list[pb.SubmitResult]]

    def SubmitStream(self, request_iterator: Any, context: Any) -> Iterator[Any]:  # noqa: N802
        for response in super().SubmitStream(request_iterator, context):
            yield pb.SubmitStreamResponse(results=self.muddle(list(response.results)))
            return  # or the client would wait for the missing answers until the node is late


def moved(by: int) -> Callable[[list[pb.SubmitResult]], list[pb.SubmitResult]]:
    """Gives each answer as that to a later transaction."""
    return lambda results: [
        pb.SubmitResult(sequence=each.sequence + by, status=each.status) for each in results
    ]


@pytest.mark.parametrize(
    "muddle",
    [
        lambda _: [],
        lambda results: results[:1] * 2,
        lambda results: [pb.SubmitResult(sequence=each.sequence) for each in results],
        moved(1),
        moved(2**60),
    ],
    ids=["none", "one, twice", "empty", "another's", "nobody's"],
)
@looped
async def test_of_many_rejections_each_is_trusted_when_a_second_node_gives_the_same(
    nodes: Nodes,
    identity: Identity,
    muddle: Callable[[list[pb.SubmitResult]], list[pb.SubmitResult]],
) -> None:
    first, third = nodes(2)
    first.ledger.outcomes.extend(["VERSION_MISMATCH"] * 5)
    liar = Muddling(first.ledger)
    liar.muddle = muddle
    items = [operations.retire_twin("pump-7")] * 5
    try:
        async with connected(first, liar, third, identity=identity) as ledger:
            outcomes = [each async for each in ledger.submit_many(items)]
    finally:
        liar.stop()
    assert [each.error and each.error.code for each in outcomes] == [Code.VERSION_MISMATCH] * 5
    assert len(liar.received) == 5
    assert third.received


@looped
async def test_two_nodes_of_one_member_are_one_opinion(nodes: Nodes, identity: Identity) -> None:
    *liars, honest = nodes(3)
    for node in liars:
        node.steps.append(Refusal("BAD_SIGNATURE"))
    async with connected(*liars, honest, identity=identity) as ledger:
        ledger._session.nodes.learn_members({node.address: "maker" for node in liars})
        assert (await ledger.twins.retire("pump-7")).committed


@looped
async def test_of_two_nodes_that_refuse_for_different_reasons_both_are_named(
    nodes: Nodes, identity: Identity, caplog: pytest.LogCaptureFixture
) -> None:
    first, second = nodes(2)
    first.steps.append(Refusal("BAD_SIGNATURE"))
    second.steps.append(Refusal("EXPIRED"))
    async with connected(first, second, identity=identity) as ledger:
        with refused(Code.BAD_SIGNATURE):
            await ledger.twins.retire("pump-7")
    assert (
        f"{second.address} refused a request that {first.address} refused with BAD_SIG"
        in caplog.text
    )
