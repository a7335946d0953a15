"""Concurrent calls share a stream, and each keeps its own outcome, deadline and retries."""

import asyncio
import math
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.client.fake_node import (
    GIVE_UP_SECONDS,
    FakeNode,
    Nodes,
    Refusal,
    Silence,
    abort,
    connected,
)
from tests.support.client.looped import looped, until
from tests.support.ledger.refusals import refused
from twinledger.client import Code, Identity, Ledger, OutcomeUnknown, Stage, operations
from twinledger.client.connection import attempts, shared_streams
from twinledger.core.ledger.keys import SIGNATURE_SIZE
from twinledger.core.ledger.trees.signed_group import is_group_signature
from twinledger.core.proofs.signed_transactions import check, split

UPDATE = operations.update_twin("pump-7", set={"flow": 13.0})


@pytest.fixture(autouse=True)
def _no_node_is_late(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(attempts, "LATE_SECONDS", GIVE_UP_SECONDS)


@pytest.fixture
def always_busy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shared_streams, "BUSY_CALLS", 1)


async def updates(ledger: Ledger, count: int) -> list[Any]:
    calls = [ledger.twins.update("pump-7", set={"flow": n}) for n in range(count)]
    return await asyncio.gather(*calls, return_exceptions=True)


@looped
async def test_a_single_call_has_a_plain_signature_and_no_stream(
    node: FakeNode, identity: Identity
):
    async with connected(node, identity=identity) as ledger:
        for _ in range(2 * shared_streams.BUSY_CALLS):
            await ledger.submit(UPDATE)
    assert not node.messages
    assert {len(split(raw).signatures[0]) for raw in node.received} == {SIGNATURE_SIZE}


@pytest.mark.parametrize(("seconds", "messages"), [(math.inf, [1, 1, 1]), (0, [])])
@looped
async def test_calls_in_a_row_use_a_stream_only_if_they_are_rapid(
    node: FakeNode, identity: Identity, monkeypatch: pytest.MonkeyPatch, seconds, messages
):
    monkeypatch.setattr(shared_streams, "RAPID_SECONDS", seconds)
    count = shared_streams.RAPID_CALLS + 2
    async with connected(node, identity=identity) as ledger:
        heights = [(await ledger.submit(UPDATE)).height for _ in range(count)]
    assert heights == list(range(1, count + 1))
    assert node.messages == messages


@looped
async def test_concurrent_calls_share_messages_and_signatures(node: FakeNode, identity: Identity):
    async with connected(node, identity=identity) as ledger:
        receipts = await updates(ledger, 300)
    assert node.messages == [256, 44]
    assert [each.height for each in receipts] == list(range(1, 301))
    signed = [split(raw) for raw in node.received]
    assert all(check(each) and is_group_signature(each.signatures[0]) for each in signed)
    assert len({each.signatures[0][:65] for each in signed}) == 5
    flows = [node.ledger.update(r.height).operation.update_twin.changes[0].set for r in receipts]
    assert [each.int_value for each in flows] == list(range(300))


@pytest.mark.usefixtures("always_busy")
@looped
async def test_a_message_has_one_stage_to_wait_for_and_a_bounded_size(
    node: FakeNode, identity: Identity
):
    large = operations.update_twin("pump-7", set={"image": bytes(600_000)})
    async with connected(node, identity=identity) as ledger:
        first, second, third, fourth = ledger.sign_many([large, large, UPDATE, UPDATE])
        *_, posted = await asyncio.gather(
            ledger.send(first), ledger.send(second), ledger.send(third), ledger.post(fourth)
        )
    assert (node.messages, posted.stage) == ([1, 2, 1], Stage.PENDING)


@pytest.mark.usefixtures("always_busy")
@looped
async def test_a_broken_stream_sends_only_the_unanswered_bytes_to_the_next_node(
    nodes: Nodes, identity: Identity
):
    first, second = nodes(2)
    first.hang_up_after.append(3)
    async with connected(first, second, identity=identity) as ledger:
        receipts = await updates(ledger, 10)
    assert sorted(each.height for each in receipts) == list(range(1, 11))
    assert (len(first.received), len(second.received)) == (3, 7)


@pytest.mark.usefixtures("always_busy")
@looped
async def test_a_refusal_or_rejection_concerns_only_its_call(nodes: Nodes, identity: Identity):
    first, second = nodes(2)
    first.steps += [Refusal("UNKNOWN_SIGNER"), Refusal("POOL_FULL")]
    second.steps.append(Refusal("UNKNOWN_SIGNER"))
    first.ledger.outcomes.append("VERSION_MISMATCH")
    async with connected(first, second, identity=identity) as ledger:
        unknown, delayed, rejected, taken = await updates(ledger, 4)
    assert (unknown.code, rejected.code) == (Code.UNKNOWN_SIGNER, Code.VERSION_MISMATCH)
    assert delayed.committed
    assert taken.committed
    assert sorted(second.received) == sorted(first.received[:3])


class Cutting(FakeNode):
    """Ends a stream after two messages without any answer, and says how many it has read."""

    messages_read: int | None = None

    def SubmitStream(self, request_iterator: Any, context: Any) -> Iterator[Any]:  # noqa: N802
        next(request_iterator), next(request_iterator)
        abort(context, Refusal("IDENTITY_REVOKED"), self.messages_read)


@pytest.mark.parametrize(("messages_read", "unknown"), [(0, 0), (1, 1), (2, 2), (None, 2)])
@pytest.mark.usefixtures("always_busy")
@looped
async def test_the_refusal_of_a_stream_is_that_of_the_transactions_that_the_node_has_not_read(
    identity: Identity, messages_read: int | None, unknown: int
):
    node = Cutting()
    node.messages_read = messages_read
    try:
        async with connected(node, identity=identity) as ledger:
            first, second = ledger.sign_many([UPDATE, UPDATE])
            errors: Any = await asyncio.gather(
                ledger.send(first), ledger.post(second), return_exceptions=True
            )
    finally:
        node.stop()
    expected = [Code.OUTCOME_UNKNOWN] * unknown + [Code.IDENTITY_REVOKED] * (2 - unknown)
    assert [each.code for each in errors] == expected


@pytest.mark.usefixtures("always_busy")
@looped
async def test_a_transaction_that_was_never_written_is_not_uncertain(
    node: FakeNode, identity: Identity
):
    async with connected(node, identity=identity) as ledger:
        transaction = ledger.sign(UPDATE)
        call = asyncio.create_task(ledger.send(transaction))
        await asyncio.sleep(0)
        await ledger._session.streams.close()
        node.door = Refusal("IDENTITY_REVOKED")
        with refused(Code.IDENTITY_REVOKED):
            await call


@pytest.mark.usefixtures("always_busy")
@looped
async def test_a_withheld_answer_is_asked_of_the_next_node(
    nodes: Nodes, identity: Identity, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(shared_streams, "SLOW_SECONDS", 0.01)
    monkeypatch.setattr(shared_streams, "ATTEMPT_SECONDS", 3600)
    monkeypatch.setattr(attempts, "LATE_SECONDS", 0.01)
    first, second = nodes(2)
    first.steps += [Silence()] * 100
    async with connected(first, second, identity=identity) as ledger:
        assert all(each.committed for each in await updates(ledger, 2))
    assert set(second.received) == set(first.ledger.raws)


class Hesitating(FakeNode):
    """Answers the first transaction of a stream only after it is released."""

    def SubmitStream(self, request_iterator: Any, context: Any) -> Iterator[Any]:  # noqa: N802
        for response in super().SubmitStream(request_iterator, context):
            self.released.wait(GIVE_UP_SECONDS)
            yield response


@pytest.mark.usefixtures("always_busy")
@looped
async def test_a_late_answer_still_counts_while_the_next_node_is_asked(
    node: FakeNode, identity: Identity, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(shared_streams, "SLOW_SECONDS", 0.01)
    monkeypatch.setattr(attempts, "LATE_SECONDS", 0.01)
    node.steps += [Silence()] * 100
    late = Hesitating(node.ledger)
    try:
        async with connected(late, node, identity=identity) as ledger:
            call = asyncio.create_task(ledger.submit(UPDATE))
            await until(lambda: bool(node.received))
            late.released.set()
            assert (await call).committed
    finally:
        late.stop()
    assert len(late.received) == 1


@pytest.mark.usefixtures("always_busy")
@looped
async def test_a_timeout_ends_only_its_call(node: FakeNode, identity: Identity):
    node.steps.append(Silence())
    async with connected(node, identity=identity) as ledger:
        waiting = asyncio.create_task(ledger.submit(UPDATE))
        await until(lambda: not node.steps)
        node.steps.append(Silence())
        with pytest.raises(OutcomeUnknown):
            await ledger.submit(UPDATE, timeout_seconds=0.01)
        assert not waiting.done()
    with pytest.raises(OutcomeUnknown):  # the client was closed
        await waiting


@pytest.mark.usefixtures("always_busy")
@looped
async def test_a_cancelled_call_leaves_its_outcome_open_and_the_stream_to_the_others(
    node: FakeNode, identity: Identity
):
    node.steps.append(Silence())
    async with connected(node, identity=identity) as ledger:
        transaction = ledger.sign(UPDATE)
        call = asyncio.create_task(ledger.send(transaction))
        await until(lambda: not node.steps)
        call.cancel()
        assert (await ledger.submit(UPDATE)).committed
        node.steps.append(Refusal("UNKNOWN_SIGNER"))
        with pytest.raises(OutcomeUnknown):
            await ledger.send(transaction)


@pytest.mark.parametrize("turns", [1, 3], ids=["unsigned", "unwritten"])
@pytest.mark.usefixtures("always_busy")
@looped
async def test_a_call_that_is_cancelled_early_is_never_sent(
    node: FakeNode, identity: Identity, turns: int
):
    async with connected(node, identity=identity) as ledger:
        cancelled, other = (asyncio.create_task(ledger.submit(UPDATE)) for _ in range(2))
        for _ in range(turns):
            await asyncio.sleep(0)
        cancelled.cancel()
        assert (await other).committed
    assert len(node.received) == 1


@looped
async def test_a_client_that_is_no_longer_busy_leaves_its_stream(
    node: FakeNode, identity: Identity
):
    async with connected(node, identity=identity) as ledger:
        await updates(ledger, 10)
        await ledger.submit(UPDATE)
        await until(lambda: not ledger._session.streams._running)
    assert node.messages == [10]


@pytest.mark.usefixtures("always_busy")
@looped
async def test_a_transaction_that_may_end_the_callers_key_has_a_call_of_its_own(
    node: FakeNode, identity: Identity
):
    async with connected(node, identity=identity) as ledger:
        await ledger.identities.revoke(identity.name)
    assert not node.messages


@pytest.mark.usefixtures("always_busy")
@looped
async def test_a_stream_that_answers_nothing_is_replaced(
    node: FakeNode, identity: Identity, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(shared_streams, "ATTEMPT_SECONDS", 0.3)
    monkeypatch.setattr(attempts, "ATTEMPT_SECONDS", 3600)
    node.steps.append(Silence())
    async with connected(node, identity=identity) as ledger:
        assert (await ledger.submit(UPDATE)).committed
    assert len(node.received) > len(set(node.received)) == 1
