"""What a client asks before it hands plain values to another member's node, and what it costs."""

import pytest

from tests.support.client.fake_node import FakeNode, Nodes, Refusal, connected
from tests.support.client.looped import looped
from twinledger.client import Code, Identity, Rejected
from twinledger.client import operations as op
from twinledger.client.connection import public_paths
from twinledger.twins.operations.exposure import kept_out

REFUSAL = Refusal("PROPERTY_IS_PRIVATE", detail=kept_out(Code.PROPERTY_IS_PRIVATE, 0).detail)


def of_member(node: FakeNode) -> Identity:
    return Identity.generate(f"member-{node.name}/gateway")


@looped
async def test_the_own_members_node_is_asked_nothing_and_its_refusal_is_final(nodes: Nodes):
    own, other = nodes(2)
    own.steps.append(REFUSAL)
    async with connected(own, other, identity=of_member(own)) as ledger:
        with pytest.raises(Rejected):
            await ledger.twins.update("a", set={"x": 1})
    assert (own.simulated, other.simulated, other.received) == ([], [], [])


@looped
async def test_one_other_members_refusal_is_not_believed(nodes: Nodes, identity: Identity):
    liar, honest = nodes(2)
    liar.steps.append(REFUSAL)
    async with connected(liar, honest, identity=identity) as ledger:
        assert (await ledger.twins.update("a", set={"x": 1})).committed


@looped
async def test_the_own_members_node_is_asked_instead_of_the_recipient(nodes: Nodes):
    other, own = nodes(2)
    async with connected(other, own, identity=of_member(own)) as ledger:
        await ledger.twins.update("a", set={"x": "secret"})
    assert (len(own.simulated), other.simulated, len(other.received)) == (1, [], 1)
    assert b"secret" not in own.simulated[0].SerializeToString()


@looped
@pytest.mark.parametrize("is_pipelined", [False, True])
async def test_samples_go_through_the_own_node_unless_that_fails(nodes: Nodes, is_pipelined: bool):
    other, own = nodes(2)
    async with connected(other, own, identity=of_member(own)) as ledger:

        async def write() -> None:
            sample = op.record("a", {"x": [(ledger.now_us + 10**8, 1)]})
            if is_pipelined:
                assert [each.error async for each in ledger.submit_many([sample])] == [None]
            else:
                await ledger.submit(sample)

        await write()
        count = len(other.received)
        await write()
        assert (len(other.received), len(own.received)) == (count, 2 - count)
        own.steps.append(Refusal("NO_LEADER"))
        await write()
        assert is_pipelined or len(other.received) == count + 1  # a pipeline is more patient


@looped
async def test_an_own_node_that_answers_but_takes_no_transaction_is_left_alone(nodes: Nodes):
    own, other = nodes(2)
    own.steps.extend([Refusal("NO_LEADER")] * 3)
    async with connected(own, other, identity=of_member(own)) as ledger:
        for value in range(3):
            await ledger.submit(op.record("a", {"x": [(ledger.now_us + 10**8 + value, value)]}))
    assert (len(own.steps), len(other.received)) == (2, 3)


@looped
async def test_many_transactions_share_questions_and_keep_their_order(
    node: FakeNode, identity: Identity
):
    node.ledger.private.add("x")
    items = [op.update_twin(f"t{n % 50}", set={"x" if n == 7 else "y": n}) for n in range(200)]
    async with connected(node, identity=identity) as ledger:
        signed = ledger.sign_many([*items, op.retire_twin("t1")])
        failed = [each.position async for each in ledger.submit_many(signed) if each.error]
    assert failed == [7]
    assert node.received == [each.raw for each in signed if each is not signed[7]]
    assert len(node.simulated) < 10


@looped
@pytest.mark.parametrize("reason", ["time", "deletion", "failure", "another path"])
async def test_an_answer_is_not_relied_on_once_its_path_may_have_turned_private(
    node: FakeNode, identity: Identity, reason: str, monkeypatch: pytest.MonkeyPatch
):
    if reason == "time":
        monkeypatch.setattr(public_paths, "KEPT_SECONDS", 0.0)
    async with connected(node, identity=identity) as ledger:
        await ledger.twins.update("a", set={"y" if reason == "another path" else "x": 1})
        if reason == "deletion":
            await ledger.twins.update("a", delete=["x"])
        if reason == "failure":
            node.ledger.outcomes.append("TWIN_NOT_FOUND")
            with pytest.raises(Rejected):
                await ledger.twins.update("a", set={"x": 1})
        node.ledger.private.add("x")
        with pytest.raises(Rejected, match="PROPERTY_IS_PRIVATE"):
            await ledger.twins.update("a", set={"x": "secret"})
    assert not any(b"secret" in each for each in node.received)


@looped
async def test_without_an_answer_no_value_is_sent(node: FakeNode, identity: Identity):
    async with connected(node, identity=identity) as ledger:
        node.read_steps.extend([Refusal("NO_LEADER")] * 1000)
        items = [op.update_twin("a", set={"x": 1})]
        (result,) = [each async for each in ledger.submit_many(items, timeout_seconds=0.2)]
    assert result.error is not None
    assert not node.received


@looped
@pytest.mark.parametrize("path", ["x/first visit", "x/"])
async def test_an_invalid_path_below_a_private_one_is_not_sent(
    node: FakeNode, identity: Identity, path: str
):
    node.ledger.private.add("x")
    async with connected(node, identity=identity) as ledger:
        update = op.update_twin("a", set={"x": "secret"})
        update.update_twin.changes[0].path = path  # the builder would escape or refuse it
        with pytest.raises(Rejected):
            await ledger.submit(update)
    assert not node.received
