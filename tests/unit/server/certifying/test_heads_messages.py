"""How few or many nodes exchange cosignatures, and how many messages that costs."""

import asyncio

import pytest

from tests.support.client.looped import looped, until
from tests.support.consortium.witnesses import Branch, name_of, signed, witnesses
from tests.support.walks.virtual_time import virtual_time
from tests.unit.server.certifying.heads_network import Network, node_id
from twinledger.server.certifying.heads import encode_head
from twinledger.v1.peer_service_pb2 import CosignatureBatch

pytestmark = pytest.mark.slow

MANY, LIAR = 13, 12


@pytest.mark.parametrize(("count", "messages"), [(4, 12), (7, 42), (8, 14), (MANY, 24)])
@looped
async def test_few_witnesses_exchange_messages_pairwise_and_many_through_the_leader(
    count: int, messages: int
) -> None:
    network = Network(count)
    async with network.running():
        for _ in range(3):
            network.sent.clear()
            await network.certified(network.execute())
            assert network.sent.total() == messages


@pytest.mark.parametrize("cut_off", [False, True])
@looped
async def test_a_leader_that_passes_nothing_on_keeps_no_head_from_being_certified(
    cut_off: bool,
) -> None:
    network = Network(MANY, late_s=0.001)
    async with network.running():
        network.lost = lambda sender, to: sender == 0 or (cut_off and to == 0)
        for _ in range(2):
            await network.certified(network.execute(), but=0)


@looped
async def test_a_node_that_the_leader_skips_is_sent_heads_by_the_others() -> None:
    network = Network(MANY)
    network.nodes[5].late_s = 0.001
    async with network.running():
        network.lost = lambda sender, to: (sender, to) == (0, 5)
        size = network.execute()
        await network.certified(size)
        network.sent.clear()
        await network.certified(network.execute())
        assert network.sent == {0: MANY, 5: MANY - 1} | {n: 2 for n in range(1, MANY) if n != 5}


def test_a_leader_that_passes_on_only_old_heads_keeps_no_new_one_from_being_certified() -> None:
    network = Network(MANY, late_s=1.0)

    async def lead() -> None:
        async with network.running():
            network.lost = lambda sender, _: sender == 0
            for round_number in range(2, 22):
                network.execute()
                size = network.execute()
                await asyncio.sleep(0.5)
                old = network.honest[0].branch.head(round_number)
                heads = [encode_head(signed(n, old, 1 << 31)) for n in range(1, MANY)]
                for node in network.nodes[1:]:
                    node.received(node_id(0), CosignatureBatch(cosignatures=heads))
            assert {each.certified_size for each in network.honest[1:]} == {size}

    with virtual_time() as loop:
        loop.run_until_complete(lead())


def test_a_leader_that_passes_nothing_on_lets_no_head_grow_old_while_nothing_is_written() -> None:
    network = Network(MANY, sign_again_s=10.0)

    async def idle() -> None:
        async with network.running():
            network.lost = lambda sender, _: sender == 0
            gathering = network.honest[5].keeper.gathering
            for _ in range(5):
                before = gathering.certificate
                await asyncio.sleep(40.0)
                assert gathering.certificate is not before

    with virtual_time() as loop:
        loop.run_until_complete(idle())


@looped
async def test_signatures_that_a_leader_invents_hold_up_nothing() -> None:
    network = Network(MANY, late_s=0.001)
    async with network.running():
        network.lost = lambda sender, _: sender == 0
        size = network.execute()
        invented = [
            encode_head(signed(number + 50, Branch("b").head(size), 1 << 40))
            for number in range(MANY)
        ]
        for number, each in enumerate(invented):
            each.signer = name_of(number)
        for node in network.nodes[1:]:
            node.received(node_id(0), CosignatureBatch(cosignatures=invented))
        await network.certified(size, but=0)
        assert not any(each.contrary for each in network.honest)


@looped
async def test_a_witness_that_signs_another_history_for_one_of_many_nodes_is_named_by_it() -> None:
    """Also when the leader had enough signatures of the true one before the liar's came."""
    network = Network(MANY, sign_again_s=0.5)
    async with network.running():
        network.lost = lambda sender, _: sender == LIAR
        size = network.execute()
        await network.certified(size)
        network.lost = lambda _sender, _to: False
        lie = encode_head(signed(LIAR, Branch(f"ab@{size - 1}").head(size)))
        network.nodes[5].received(node_id(LIAR), CosignatureBatch(cosignatures=[lie]))
        suspicions = network.honest[5].keeper.suspicions
        await until(lambda: bool(suspicions.evidence))
        assert {each.witness for each in suspicions.evidence.values()} == {name_of(LIAR)}


@looped
async def test_the_head_at_which_the_witnesses_change_is_certified_by_all_who_sign_it() -> None:
    """Proofs show fewer changes then, and none of what the leader chose."""
    network = Network(MANY)
    async with network.running():
        honest = network.honest[5]
        change = network.honest[0].branch.size + 1
        for each in network.honest:
            each.keeper.gathering.change(change, witnesses(*range(1, MANY)))
        network.sent.clear()
        await network.certified(network.execute())
        assert network.sent.total() >= MANY * (MANY - 1)
        certificate = honest.keeper.gathering.certificate
        assert certificate is not None
        assert len(certificate.cosignatures) == MANY
