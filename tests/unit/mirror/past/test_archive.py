"""A mirror makes the same claims and bundles as a node that has kept every state."""

import random
from dataclasses import replace
from itertools import product

import pytest

from tests.support.execution.chain import two_members
from tests.support.execution.protocol_2 import upgraded
from tests.support.execution.rule_traffic import RuleTraffic
from tests.support.execution.second_edition_traffic import SecondEditionTraffic
from tests.support.mirror.archived import archived
from tests.support.mirror.mirrored import certified
from tests.support.mirror.story import execute, pruned, refused
from tests.support.proofs.files import Ledger
from tests.support.proofs.stories import traffic
from tests.support.proofs.world import World
from tests.support.servers.postgres import database_url, postgres  # noqa: F401 - fixtures
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.building.histories import history_claim, transaction_claim
from twinledger.core.proofs.building.reads import block_claim, parts_claim, state_claim
from twinledger.core.proofs.bundle import encode_claim
from twinledger.core.twins.state_kinds import leaf_position
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.versions import buckets, lookups
from twinledger.mirror.past import archive
from twinledger.mirror.past.archive import ArchiveChain
from twinledger.mirror.past.prover import Prover

PUMP, FLOW = TwinId("pump"), b"reported/flow"
full = pytest.mark.full


def with_rules(seed, rounds):
    ledger = Ledger(two_members())
    assert all(map(ledger.follow, RuleTraffic(seed).blocks(ledger, rounds)))
    return ledger


def with_second_edition(seed, rounds):
    ledger = Ledger(two_members())
    upgraded(ledger)
    assert all(map(ledger.follow, SecondEditionTraffic(seed).blocks(ledger, rounds)))
    return ledger


def pumping(blocks=6):
    """Returns a world in which the pump's flow is the height, from block 1 on."""
    world = World()
    world.append(world.sign(*(op.create_twin(it, set={"flow": 1, "a": 0}) for it in (PUMP, "b"))))
    for flow in range(2, blocks):
        world.append(world.sign(op.update_twin(PUMP, set={"flow": flow})))
    return world


def claims(builder, world, height):
    """Yields claims of every key that the world has at any height, present or not."""
    positions = {key: leaf_position(key, Code.INTERNAL) for state in world.states for key in state}
    yield state_claim(builder, [key for key, leaf in positions.items() if not leaf], height)
    twins = sorted({leaf.twin_id for leaf in positions.values() if leaf})
    wanted = {it: [p.key for p in positions.values() if p and p.twin_id == it] for it in twins}
    yield parts_claim(builder, wanted, height)
    yield block_claim(builder, height)
    for twin_id in twins:
        if f"twin/{twin_id}".encode() not in world.states[height]:
            yield builder.absent_claim(twin_id, height)
            continue
        yield builder.property_claim(twin_id, b"reported/never", height)
        yield history_claim(builder, twin_id, height, lambda *_: True, lambda *_: True)
    for each in world.blocks[height].consumed[:1]:
        yield transaction_claim(builder, each.transaction_id)


def compare(url, world, seed):
    heights = random.Random(seed).sample(range(world.size), world.size)
    with archived(url, world) as mirror:
        mirror.follow(world.size // 2)
        mirror.follow()
        assert check(mirror.database).unsound_heights == ()
        with mirror.view() as view:
            prover, node = Prover(view), world.builder()
            for height in heights:
                own, expected = (list(claims(it, world, height)) for it in (prover.builder, node))
                assert list(map(encode_claim, own)) == list(map(encode_claim, expected)), height
                assert prover.bundle(own[1]).raw == node.bundle(expected[1])
                assert list(prover.chain.state_at(height).scan(b"")) == sorted(
                    world.states[height].items()
                )


@pytest.mark.slow
def test_the_claims_of_every_height_equal_a_nodes(tmp_path, monkeypatch):
    monkeypatch.setattr(buckets, "_CHANGES_AT_ONCE", 7)
    monkeypatch.setattr(buckets, "_LEVELS", 2)  # so that buckets hold several leaves
    monkeypatch.setattr(archive, "_TREES_KEPT", 2)
    compare(tmp_path / "m", traffic(1, 3), 1)


@full
@pytest.mark.parametrize(
    ("make", "seed"), list(product((with_rules, traffic, with_second_edition), range(2)))
)
def test_they_do_on_random_chains_of_both_protocols(database_url, make, seed):  # noqa: F811
    compare(database_url, make(seed, 6 if make is with_rules else 20), seed)


@pytest.mark.slow
def test_more_keys_than_fit_on_a_page_are_all_read(tmp_path):
    world, names = World(), [f"meter-{n}" for n in range(lookups.PAGE_KEYS + 1)]
    world.append(world.sign(*map(op.create_twin, names)))
    world.append(world.sign(*map(op.retire_twin, names)))
    stages = []
    with archived(tmp_path / "m", world) as mirror:
        mirror.follow()
        with mirror.view() as view:
            chain = ArchiveChain(view, lambda *stage: stages.append(stage))
            for height, name in product((1, 2), names[::25]):
                key = f"twin/{name}".encode()
                assert chain.state(key, height) == world.state_at(key, height)
    assert [each for each in stages if each[0] == "Reading the state of block 2"] == [
        ("Reading the state of block 2", done, len(names)) for done in (len(names) - 1, len(names))
    ]


def test_a_cancelled_tree_does_not_spoil_the_next_one(tmp_path):
    def progress(work, _done, _total):
        if work == "Hashing the state of block 4":
            raise LedgerError(Code.STOPPING)

    world = pumping()
    with archived(tmp_path / "m", world) as mirror:
        mirror.follow()
        with mirror.view() as view:
            chain = ArchiveChain(view, progress)
            chain.state(b"twin/pump", 0)
            with refused(Code.STOPPING):
                chain.state(b"twin/pump", 4)
            assert chain.state(b"twin/b", 5) == world.state_at(b"twin/b", 5)


@pytest.mark.parametrize("size", [7, pytest.param(600, marks=full)])
def test_a_head_beyond_the_mirrors_blocks_serves_for_all_that_it_has(tmp_path, size):
    world = pumping(2)
    while world.size < size:
        world.append()
    node = world.builder()
    with archived(tmp_path / "m", world) as mirror:
        for newest in sorted(
            {*range(6), *range(size - 3, size), 255 % size, 256 % size, 512 % size}
        ):
            mirror.follow(newest)
            with mirror.view() as view:
                builder = Prover(view).builder
                assert builder.certified(None) == newest
                for height in range(newest + 1):
                    assert builder.block(height) == node.block(height)
                with refused(Code.HEIGHT_NOT_REACHED):
                    builder.absent_claim(TwinId("x"), newest + 1)


@pytest.mark.slow
def test_a_value_is_proven_across_changes_of_witnesses_and_a_recovery(tmp_path):
    world = pumping()
    with archived(tmp_path / "m", world) as mirror:
        for change in (
            lambda: world.change_witness_key("maker"),
            lambda: world.replace_voter("plant", "plant-2"),
            world.recover,
            world.append,
        ):
            change()
            for newest in (world.size - 2, world.size - 1):
                mirror.follow(newest)
                with mirror.view() as view:
                    prover, node = Prover(view), world.builder()
                    proof = prover.bundle(prover.builder.property_claim(PUMP, FLOW, 3))
                    assert proof.raw == node.bundle(node.property_claim(PUMP, FLOW, 3))
    assert proof.proven.recovery is not None


def test_another_bundle_can_give_the_head_if_the_mirror_has_its_block(tmp_path):
    world, other = pumping(), pumping(3)
    other.append()
    older, newest, forked = world.builder(4), world.builder(), other.builder()
    with archived(tmp_path / "m", world) as mirror:
        mirror.writer.append([certified(each) for each in world.blocks[:5]])
        with mirror.view() as view:
            prover = Prover(view, head_bundle=older.bundle(older.head_claim()))
            proof = prover.bundle(prover.builder.twin_claim(PUMP))
            assert proof.raw == older.bundle(older.twin_claim(PUMP))
            for code, raw in {
                Code.MIRROR_NOT_READY: None,
                Code.HEIGHT_NOT_REACHED: newest.bundle(newest.head_claim()),
                Code.HEAD_CONFLICT: forked.bundle(forked.head_claim()),
                Code.BAD_REQUEST: proof.raw,
            }.items():
                with refused(code):
                    Prover(view, head_bundle=raw)


@pytest.mark.slow
@pytest.mark.parametrize("key", [b"twin/b", b"property/pump/reported/a", b"property/b/reported/a"])
def test_a_changed_row_gives_an_error_and_no_claim(tmp_path, key):
    world, url = pumping(), f"sqlite:///{tmp_path}/m"
    with archived(url, world) as mirror:
        mirror.follow()
        execute(url, "INSERT INTO record_versions VALUES (:key, 3, NULL)", key=key)
        with mirror.view() as view:
            builder, wanted = Prover(view).builder, {it: [b"reported/a"] for it in (PUMP, "b")}
            assert len(parts_claim(builder, wanted, 2).twins) == 2
            with refused(Code.DATABASE_DAMAGED) as caught:
                parts_claim(builder, wanted, 3)
            assert "for block 3 are not those that the members signed" in caught.value.detail
            assert "repair this one" in caught.value.next_step
            with refused(Code.DATABASE_DAMAGED):
                [builder.twin_claim(each, 3) for each in wanted]


def test_pruned_blocks_are_refused_and_later_heights_are_proven(tmp_path):
    world = pumping()
    blocks = [certified(each) for each in world.blocks]
    with archived(tmp_path / "m", world) as mirror:
        mirror.writer.append([blocks[0], *pruned(*blocks[1:3]), replace(blocks[3], writes=None)])
        mirror.writer.replace_state(3, sorted(world.states[3].items()))
        mirror.follow()
        with mirror.view() as view:
            builder = Prover(view).builder
            assert builder.twin_claim(PUMP, 3) == world.builder().twin_claim(PUMP, 3)
            for ask in (
                lambda: builder.twin_claim(PUMP, 2),
                lambda: block_claim(builder, 2),
                lambda: history_claim(builder, PUMP, 4, lambda *_: True),
            ):
                with refused(Code.PRUNED):
                    ask()
