"""Which node a client hands plain values to, and what it asks first."""

import asyncio

import pytest

from tests.support.client.fake_node import CHAIN_ID, FakeNode, Loss, Nodes, Refusal
from tests.support.client.looped import looped
from twinledger.client import Code, Identity, LedgerError, Profile, Rejected, TrustedNode, connect
from twinledger.client import operations as op
from twinledger.core.twins.operations.exposure import kept_out

REFUSAL = Refusal("PROPERTY_IS_PRIVATE", detail=kept_out(Code.PROPERTY_IS_PRIVATE, 0).detail)
SECRET = op.update_twin("a", set={"x": "secret"})
STRANGER = Identity.generate("without-node/gateway")


def member_of(node: FakeNode) -> str:
    return f"member-{node.name}"


def client(*nodes: FakeNode, own: FakeNode | None = None, trust=(), **options):
    """Returns a client whose profile has these nodes, and which names the first."""
    listed = [TrustedNode(f"{member_of(it)}-1", it.address, "127.0.0.1:1", ()) for it in nodes]
    profile = Profile(CHAIN_ID, tuple(listed), insecure=True, trust=tuple(map(member_of, trust)))
    identity = Identity.generate(f"{member_of(own)}/gateway") if own else STRANGER
    return connect(nodes[0].address, profile=profile, identity=identity, verify=False, **options)


async def errors_of(ledger, items, **options) -> list:
    results = [each async for each in ledger.submit_many(items, **options)]
    return [each.error and each.error.code for each in sorted(results, key=lambda it: it.position)]


@looped
async def test_the_own_members_node_is_asked_nothing_and_its_refusal_is_final(nodes: Nodes):
    own, other = nodes(2)
    own.steps.append(REFUSAL)
    async with client(own, other, own=own) as ledger:
        with pytest.raises(Rejected):
            await ledger.submit(SECRET)
    assert (own.asked, other.asked, other.received) == ([], [], [])


@looped
async def test_one_other_members_refusal_is_not_believed(nodes: Nodes):
    liar, honest = nodes(2)
    liar.steps.append(REFUSAL)
    async with client(liar, honest) as ledger:
        assert (await ledger.submit(SECRET)).committed


@looped
@pytest.mark.parametrize("is_pipelined", [False, True])
@pytest.mark.parametrize("role", ["own", "trust"])
async def test_a_trusted_node_gets_the_values_although_another_is_named(
    nodes: Nodes, role: str, is_pipelined: bool
):
    other, trusted = nodes(2)
    options = {"own": trusted} if role == "own" else {"trust": [trusted]}
    async with client(other, trusted, **options) as ledger:
        if is_pipelined:
            assert await errors_of(ledger, [SECRET]) == [None]
        else:
            await ledger.submit(SECRET)
    assert (len(trusted.received), other.received, trusted.asked, other.asked) == (1, [], [], [])


@looped
async def test_an_own_node_that_takes_no_transaction_is_left_alone(nodes: Nodes):
    own, second, third = nodes(3)
    own.steps.extend([Refusal("NO_LEADER")] * 3)
    async with client(own, second, third, own=own) as ledger:
        for value in range(3):
            await ledger.submit(op.update_twin("a", set={"x": value}))
    assert (len(own.steps), len(second.received)) == (2, 3)


@looped
@pytest.mark.parametrize("is_pipelined", [False, True])
async def test_a_client_that_reaches_one_other_member_is_refused_and_told_of_trust(
    nodes: Nodes, is_pipelined: bool
):
    first, second = nodes(2)
    async with client(first, second, discover=False) as ledger:
        if is_pipelined:
            (error,) = [each.error async for each in ledger.submit_many([SECRET])]
        else:
            (error,) = await asyncio.gather(ledger.submit(SECRET), return_exceptions=True)
        assert (error.code, first.received) == (Code.NODE_NOT_TRUSTED, [])
        assert 'trust = ["MEMBER"]' in error.next_step
        await ledger.submit(op.retire_twin("b"))
        await ledger.submit(SECRET, public=True)
    assert (len(first.received), first.asked) == (2, [])


@looped
async def test_a_member_that_denies_a_private_path_is_outvoted(nodes: Nodes):
    liar, second, third = nodes(3)
    liar.denies_privacy = True
    liar.ledger.private.add("reported/x")
    async with client(liar, second, third) as ledger:
        with pytest.raises(Rejected, match="PROPERTY_IS_PRIVATE"):
            await ledger.submit(SECRET)
        with pytest.raises(Rejected, match="PROPERTY_IS_PRIVATE"):
            await ledger.simulate(SECRET)
    assert not any(each.received or each.simulated for each in (liar, second, third))
    assert b"secret" not in liar.asked[0].SerializeToString()


@looped
async def test_no_value_is_sent_while_only_a_liar_answers(nodes: Nodes):
    liar, second = nodes(2)
    liar.denies_privacy = True
    liar.ledger.private.add("reported/x")
    async with client(liar, second) as ledger:
        second.stop()
        with pytest.raises(LedgerError) as caught:
            await ledger.submit(SECRET, timeout_seconds=0.5)
        assert await errors_of(ledger, [SECRET], timeout_seconds=0.2) != [None]
    assert (caught.value.code, liar.received) == (Code.CONNECTION_LOST, [])


@looped
async def test_of_seven_members_three_must_agree(nodes: Nodes):
    every = nodes(7)
    every[0].denies_privacy = every[1].denies_privacy = True
    every[0].ledger.private.add("reported/x")
    async with client(*every) as ledger:
        with pytest.raises(Rejected):
            await ledger.submit(SECRET)
    assert not any(each.received for each in every)


@looped
async def test_many_transactions_share_questions_and_keep_their_order(nodes: Nodes):
    first, second = nodes(2)
    first.ledger.private.add("reported/x")
    items = [op.update_twin(f"t{n % 50}", set={"x" if n == 7 else "y": n}) for n in range(200)]
    async with client(first, second) as ledger:
        signed = ledger.sign_many([*items, op.retire_twin("t1")])
        failed = [each.position async for each in ledger.submit_many(signed) if each.error]
        assert failed == [7]
        assert first.received == [each.raw for each in signed if each is not signed[7]]
        await asyncio.gather(*map(ledger.send, ledger.sign_many(items[10:60])))
    assert len(first.asked) < 12


@looped
async def test_no_answer_is_relied_on_for_a_later_write(nodes: Nodes):
    first, second = nodes(2)
    async with client(first, second) as ledger:
        await ledger.twins.update("a", set={"x": 1})
        first.ledger.private.add("reported/x")
        with pytest.raises(Rejected, match="PROPERTY_IS_PRIVATE"):
            await ledger.submit(SECRET)
    assert not any(b"secret" in each for each in first.received + second.received)


@looped
async def test_a_question_names_the_model_of_a_twin_until_its_creation_fails(nodes: Nodes):
    first, second = nodes(2)
    async with client(first, second) as ledger:
        await ledger.submit(op.create_twin("a", model="Pump"))
        await ledger.submit(SECRET)
        assert first.asked[-1].twins[0].new_model == "Pump"
        first.ledger.outcomes.append("ACCESS_DENIED")
        with pytest.raises(Rejected):
            await ledger.submit(op.create_twin("b", model="Pump"))
        await ledger.submit(op.update_twin("b", set={"x": 1}))
        assert not first.asked[-1].twins[0].HasField("new_model")


@looped
@pytest.mark.parametrize(
    "turn",
    [
        op.bind_series("a", ["x"], ["member:utility"]),
        op.set_private_model("Pump", ["member:utility"]),
        op.Operation(migrate_twin={"twin_id": "a", "model": "Ward"}),
    ],
)
async def test_samples_that_their_own_transaction_may_make_private_go_to_no_other_member(
    nodes: Nodes, turn: op.Operation
):
    first, second = nodes(2)
    async with client(first, second) as ledger:
        signed = ledger.sign(turn, op.record("a", {"x": [(ledger.now_us, 1)]}))
        with pytest.raises(Rejected, match="send the values separately"):
            await ledger.send(signed)
    assert first.received + second.received == []


@looped
@pytest.mark.parametrize("failure", [Loss(taken=False), Refusal("POOL_FULL")])
async def test_a_transaction_that_only_the_own_node_may_see_waits_for_it(nodes: Nodes, failure):
    own, second, third = nodes(3)
    own.steps.append(failure)
    async with client(own, second, third, own=own) as ledger:
        turn = op.bind_series("a", ["y"], ["member:utility"])
        assert (await ledger.send(ledger.sign(turn, SECRET))).committed
    assert (len(own.received), second.received, third.received) == (2, [], [])
