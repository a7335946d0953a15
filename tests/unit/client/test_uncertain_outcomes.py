"""A write that some node may have is never reported as refused, whatever the other nodes say."""

import asyncio
from collections.abc import Callable, Iterator
from typing import Any

import grpc
import pytest

from tests.support.client.fake_node import (
    GIVE_UP_SECONDS,
    FakeLedger,
    FakeNode,
    Loss,
    Nodes,
    Refusal,
    Silence,
    abort,
    connected,
)
from tests.support.client.looped import looped, until
from tests.support.ledger.refusals import refused
from twinledger.client import (
    Code,
    Expired,
    Identity,
    Ledger,
    OutcomeUnknown,
    Rejected,
    SignedTransaction,
    connect,
    operations,
)
from twinledger.client.connection import attempts
from twinledger.client.delivery import pipeline
from twinledger.v1 import ledger_service_pb2 as pb

NOT_LET_IN = Refusal("TOKEN_REFUSED")


@pytest.fixture(autouse=True)
def _no_node_is_late(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(attempts, "LATE_SECONDS", GIVE_UP_SECONDS)
    monkeypatch.setattr(pipeline, "LATE_SECONDS", GIVE_UP_SECONDS)


class Misanswering(FakeNode):
    """Takes every transaction, and then answers as `answer` has it."""

    answer: Callable[[pb.SubmitResponse], pb.SubmitResponse]

    def Submit(self, request: Any, context: Any) -> Any:  # noqa: N802 - as gRPC says
        return self.answer(super().Submit(request, context))


def of_another(response: pb.SubmitResponse) -> pb.SubmitResponse:
    response.status.transaction_id = bytes(32)
    return response


def without_receipt(response: pb.SubmitResponse) -> pb.SubmitResponse:
    response.status.ClearField("receipt")
    return response


@pytest.mark.parametrize("answer", [of_another, without_receipt, lambda _: None])
@looped
async def test_an_answer_that_cannot_be_read_is_no_refusal(
    nodes: Nodes, identity: Identity, answer: Callable[[pb.SubmitResponse], pb.SubmitResponse]
) -> None:
    others = nodes(2)
    first = Misanswering(others[0].ledger)
    first.answer = answer
    try:
        async with connected(first, *others, identity=identity) as ledger:
            for node in others:
                node.door = NOT_LET_IN
            with refused(Code.OUTCOME_UNKNOWN):
                await ledger.twins.retire("pump-7")
    finally:
        first.stop()
    assert first.ledger.height == 1


@pytest.mark.parametrize("code", ["INTERNAL", "OUTCOME_UNKNOWN", "FROM_ANOTHER_WORLD"])
@looped
async def test_a_node_that_failed_may_have_taken_it_before(
    nodes: Nodes, identity: Identity, code: str
) -> None:
    first, *others = nodes(3)
    first.steps.append(Refusal(code))
    async with connected(first, *others, identity=identity) as ledger:
        for node in others:
            node.door = NOT_LET_IN
        transaction = ledger.sign(operations.retire_twin("pump-7"))
        with refused(Code.OUTCOME_UNKNOWN):
            await ledger.send(transaction)


@looped
async def test_a_receipt_that_nobody_certifies_is_no_refusal(
    nodes: Nodes, identity: Identity
) -> None:
    """It has its effect; only that nobody can undo it is not sure."""
    made = nodes(2)
    async with connect([n.address for n in made], insecure=True, identity=identity) as ledger:
        for node in made:
            node.read_steps.extend([Refusal("ACCESS_DENIED")] * 9)
        with refused(Code.OUTCOME_UNKNOWN, "ACCESS_DENIED"):
            await ledger.submit(operations.retire_twin("pump-7"), certified=True)
    assert made[0].ledger.height == 1


async def posted(ledger: Ledger, _: FakeNode) -> SignedTransaction:
    """The node has taken charge of it."""
    transaction = ledger.sign(operations.retire_twin("pump-7"))
    await ledger.post(transaction)
    return transaction


async def cancelled(ledger: Ledger, node: FakeNode) -> SignedTransaction:
    """The caller went away before there was an answer."""
    node.steps.append(Silence())
    transaction = ledger.sign(operations.retire_twin("pump-7"))
    sending = asyncio.create_task(ledger.send(transaction))
    await until(lambda: bool(node.received))
    sending.cancel()
    await asyncio.gather(sending, return_exceptions=True)
    return transaction


async def kept(ledger: Ledger, _: FakeNode) -> SignedTransaction:
    """Another process signed it, and may have sent it."""
    made = ledger.sign(operations.retire_twin("pump-7"))
    return SignedTransaction(made.id, made.raw, made.expires_at_us)


BEFORE = [posted, cancelled, kept]


@pytest.mark.parametrize("before", BEFORE)
@pytest.mark.parametrize("refusal", [NOT_LET_IN, Refusal("EXPIRED")], ids=lambda each: each.code)
@looped
async def test_a_transaction_sent_before_is_not_reported_as_refused_when_resent(
    nodes: Nodes,
    identity: Identity,
    before: Callable[[Ledger, FakeNode], Any],
    refusal: Refusal,
) -> None:
    made = nodes(3)
    async with connected(*made, identity=identity) as ledger:
        transaction = await before(ledger, made[0])
        for node in made:
            node.door = refusal
        with refused(Code.OUTCOME_UNKNOWN, refusal.detail):
            await ledger.send(transaction)
        (outcome,) = [each async for each in ledger.submit_many([transaction])]
    assert isinstance(outcome.error, OutcomeUnknown)


class Leaderless(FakeNode):
    """Refuses for now what comes alone, and for good what comes over a stream."""

    def Submit(self, request: Any, context: Any) -> Any:  # noqa: N802 - as gRPC says
        self.received.append(request.transaction)
        abort(context, Refusal("NO_LEADER", retry_after_us=1_000_000))

    def SubmitStream(self, request_iterator: Any, context: Any) -> Iterator[Any]:  # noqa: N802
        self.steps.extend([Refusal("UNKNOWN_SIGNER")] * 9)
        return super().SubmitStream(request_iterator, context)


@looped
@pytest.mark.slow
async def test_a_transaction_that_another_call_is_still_sending_is_not_reported_as_refused(
    identity: Identity,
) -> None:
    first = Leaderless(FakeLedger())
    made = [first, Leaderless(first.ledger)]
    try:
        async with connected(*made, identity=identity) as ledger:
            transaction = ledger.sign(operations.retire_twin("pump-7"))
            sending = asyncio.create_task(ledger.send(transaction))
            await until(lambda: all(node.received for node in made))
            (outcome,) = [each async for each in ledger.submit_many([transaction])]
            sending.cancel()
            await asyncio.gather(sending, return_exceptions=True)
            assert isinstance(outcome.error, OutcomeUnknown)
    finally:
        for node in made:
            node.stop()


@looped
async def test_a_transaction_that_every_node_refuses_is_reported_as_refused(
    nodes: Nodes, identity: Identity
) -> None:
    made = nodes(3)
    async with connected(*made, identity=identity) as ledger:
        for node in made:
            node.steps.extend([Refusal("UNKNOWN_SIGNER")] * 2)
        transaction = ledger.sign(operations.retire_twin("pump-7"))
        for _ in range(2):
            with refused(Code.UNKNOWN_SIGNER):
                await ledger.send(transaction)


@looped
async def test_the_expiry_settles_an_uncertain_outcome(nodes: Nodes, identity: Identity) -> None:
    """Nodes say so once a block is later than that, and none holds it."""
    made = nodes(3)
    made[0].ledger.outcomes.append("EXPIRED")
    async with connected(*made, identity=identity) as ledger:
        transaction = await kept(ledger, made[0])
        with pytest.raises(Expired):
            await ledger.send(transaction)


def says_expired(response: pb.SubmitResponse) -> pb.SubmitResponse:
    response.status.ClearField("receipt")
    response.status.stage = pb.STAGE_EXPIRED
    return response


@looped
async def test_a_clock_refusal_does_not_confirm_that_the_transaction_never_takes_effect(
    nodes: Nodes, identity: Identity
) -> None:
    """The first node is wrong about it, the second does not know, and the third has the receipt."""
    second, third = nodes(2)
    first = Misanswering(third.ledger)
    first.answer = says_expired
    try:
        async with connected(first, second, third, identity=identity) as ledger:
            second.door = Refusal("EXPIRED")
            assert (await ledger.submit(operations.retire_twin("pump-7"))).committed
    finally:
        first.stop()


def says_rejected(response: pb.SubmitResponse) -> pb.SubmitResponse:
    response.status.stage = pb.STAGE_REJECTED
    response.status.receipt.outcome = "REJECTED"
    response.status.receipt.code = "VERSION_MISMATCH"
    response.status.receipt.ClearField("events")
    return response


@pytest.mark.parametrize("answer", [says_expired, says_rejected])
@looped
async def test_one_node_alone_cannot_declare_that_an_uncertain_transaction_had_no_effect(
    nodes: Nodes, identity: Identity, answer: Callable[[pb.SubmitResponse], pb.SubmitResponse]
) -> None:
    """It lies, and the answers of the others, which took it, are lost."""
    others = nodes(2)
    liar = Misanswering(others[0].ledger)
    liar.answer = answer
    for node in others:
        node.steps.extend([Loss(taken=True)] * 9)
    try:
        async with connected(liar, *others, identity=identity) as ledger:
            with refused(Code.OUTCOME_UNKNOWN, f"only {liar.address} says so"):
                await ledger.submit(operations.retire_twin("pump-7"))
    finally:
        liar.stop()


@looped
async def test_the_outcome_is_reported_rather_than_another_nodes_refusal(
    nodes: Nodes, identity: Identity
) -> None:
    first, second = nodes(2)
    first.ledger.outcomes.append("VERSION_MISMATCH")
    async with connected(first, second, identity=identity) as ledger:
        first.steps.append(Refusal("UNKNOWN_SIGNER"))
        with pytest.raises(Rejected):
            await ledger.submit(operations.retire_twin("pump-7"))


@looped
async def test_a_rejection_settles_an_uncertain_outcome(nodes: Nodes, identity: Identity) -> None:
    made = nodes(3)
    made[0].ledger.outcomes.append("TWIN_NOT_FOUND")
    async with connected(*made, identity=identity) as ledger:
        transaction = await kept(ledger, made[0])
        with pytest.raises(Rejected):
            await ledger.send(transaction)


class Cutting(FakeNode):
    """Takes what comes over a stream, and cuts it off; from then on no node lets anybody in."""

    reason: Refusal | None

    def SubmitStream(self, request_iterator: Any, context: Any) -> Iterator[Any]:  # noqa: N802
        for _ in super().SubmitStream(request_iterator, context):
            for node in self.ledger.nodes:
                node.door = NOT_LET_IN
            if self.reason is not None:
                abort(context, self.reason)
            context.abort(grpc.StatusCode.UNAVAILABLE, "Socket closed")
            yield


@pytest.mark.parametrize("reason", [None, Refusal("IDENTITY_REVOKED")])
@pytest.mark.parametrize("begins", [True, False], ids=["first", "second"])
@looped
async def test_in_a_batch_uncertain_transactions_are_not_refused_with_the_others(
    nodes: Nodes, identity: Identity, reason: Refusal | None, begins: bool
) -> None:
    """The node is the first to have them, or is asked about what the first one refused."""
    others = nodes(2)
    cutting = Cutting(others[0].ledger)
    cutting.reason = reason
    asked = [cutting, *others] if begins else [others[0], cutting, others[1]]
    others[0].steps.extend([Refusal("BAD_SIGNATURE")] * 5)
    items = [operations.retire_twin("pump-7")] * 5
    try:
        async with connected(*asked, identity=identity) as ledger:
            outcomes = [each async for each in ledger.submit_many(items)]
    finally:
        cutting.stop()
    assert cutting.ledger.height == 5
    assert len(outcomes) == 5
    assert all(isinstance(each.error, OutcomeUnknown) for each in outcomes)
