"""Real nodes certify their blocks: promptly, despite kills, and never without a quorum."""

import asyncio
import random
import time
from collections.abc import Callable, Iterator

import plyvel
import pytest

from tests.support.nodes.accounts import (
    POLL_S,
    THINK_S,
    WITHIN_S,
    Accounts,
    load,
    one_leader,
    same_head,
)
from tests.support.nodes.devnets import new_devnet, talking_to, until_stopped
from twinledger.client import Identity, Ledger, connect
from twinledger.client import operations as op
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.consortium.witnesses import check_certificate, witness_set
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.heads.checkpoint import origin_of
from twinledger.core.ledger.names import Section, TwinId
from twinledger.core.twins.state_keys import property_key
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout, NodeEntry
from twinledger.devnet.status import view_nodes
from twinledger.server.storage.chain.records import STATE_PREFIX
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.heads.mark import HeadMark
from twinledger.system.node_status import NodeStatus

CALLS = 16
KILLS = 2
MISSED_CHANGES = 40
"""Far more than a node could ask for one by one while a test waits."""
KEPT_HEIGHTS = 64
"""Large enough that no reader is overtaken under load, small enough for a test to exceed."""


@pytest.fixture(scope="module")
def all_nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Devnet]:
    """Five members: the certificate quorum is four, Raft's majority three."""
    settings = {"storage": {"kept_heights": KEPT_HEIGHTS}}
    with new_devnet(tmp_path_factory.mktemp("heads") / "devnet", 5, settings=settings) as made:
        yield made


@pytest.fixture
def devnet(all_nodes: Devnet) -> Devnet:
    """The devnet with all nodes up, whatever an earlier test left."""
    asyncio.run(all_nodes.up())
    return all_nodes


async def until(layout: Layout, fits: Callable[[dict[str, NodeStatus]], bool]) -> None:
    """Waits until the statuses of the nodes that answer satisfy a condition."""
    deadline = time.monotonic() + WITHIN_S
    while True:
        statuses = {v.entry.name: v.status for v in await view_nodes(layout) if v.status}
        if fits(statuses):
            return
        assert time.monotonic() < deadline, f"not so: {statuses}"
        await asyncio.sleep(POLL_S)


def all_certified(statuses: dict[str, NodeStatus]) -> bool:
    return all(each.certified_height == each.applied_height for each in statuses.values())


def test_nodes_certify_under_load_and_through_kills(devnet):
    asyncio.run(certify_through_kills(devnet, devnet.layout))


async def certify_through_kills(devnet: Devnet, layout: Layout) -> None:
    accounts, chance = Accounts(), random.Random(7)
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        async with load(ledger, accounts, CALLS, think_s=THINK_S):
            await ledger.submit(op.create_twin("certified"), certified=True)
            await check_lag(ledger)
            for kill in range(KILLS):
                await asyncio.sleep(chance.uniform(0, 0.3))
                victim = layout.nodes[kill].name
                await devnet.kill(victim)
                # With one of five down a quorum of four is left.
                await ledger.submit(op.create_twin(f"without-{kill}"), certified=True)
                await devnet.restart(victim)
        await same_head(layout)
        await until(layout, all_certified)
        await check_certificates(layout)
    assert not accounts.failed


async def check_lag(ledger: Ledger) -> None:
    """Checks that under load the newest certificate closely follows the newest block."""
    lags = list[int]()
    for _ in range(20):
        head = await ledger.head()
        assert head.certified_height is not None
        lags.append(head.height - head.certified_height)
        await asyncio.sleep(0.02)
    print(f"certification lags by {sorted(lags)} blocks")
    assert sorted(lags)[len(lags) // 2] <= 8


async def check_certificates(layout: Layout) -> None:
    """Checks that every node's certificate is valid, and that nobody is suspected."""
    genesis = Genesis.parse(layout.genesis.read_bytes())
    witnesses, origin = witness_set(genesis.consortium), origin_of(layout.chain_id)
    for view in await view_nodes(layout):
        assert view.status is not None
        assert view.status.evidence_count == 0
        assert not view.status.warnings
        address = view.entry.client_address
        async with talking_to(layout, address) as ledger:
            head = await ledger.head()
        certificate = check_certificate(head.certificate, witnesses, origin)
        assert certificate.checkpoint.height == head.certified_height == head.height


def test_without_a_quorum_of_members_ordering_goes_on_and_certification_waits(devnet):
    asyncio.run(lose_the_certifying_quorum(devnet, devnet.layout))


async def lose_the_certifying_quorum(devnet: Devnet, layout: Layout) -> None:
    leader = await one_leader(layout)
    victims = [node.name for node in layout.nodes if node.name != leader][:2]
    for victim in victims:
        await devnet.kill(victim)
    up = [node.client_address for node in layout.nodes if node.name not in victims]
    who = layout.identity()
    # Uncertified state cannot be proven, so use plain reads here.
    async with connect(up, profile=layout.profile, identity=who, verify=False) as ledger:
        receipt = await ledger.submit(op.create_twin("ordered"))
        await until(
            layout, lambda statuses: all(waits(each, victims) for each in statuses.values())
        )
        for number in range(KEPT_HEIGHTS + 8):
            await ledger.submit(op.create_twin(f"ordered-{number}"))
        head = await ledger.head()
        assert head.certified_height is None or head.certified_height < receipt.height
        # The newest provable state is kept, however many blocks follow it.
        async with connect(up, profile=layout.profile, identity=who) as proving:
            assert (await proving.twins.get("certified")).version == 1
        certified = asyncio.create_task(
            ledger.submit(op.create_twin("waits"), certified=True, timeout_seconds=WITHIN_S)
        )
        await devnet.restart(victims[0])
        await certified
    await until(layout, all_certified)


def waits(status: NodeStatus, silent: list[str]) -> bool:
    """Returns whether the node reports that certification waits for the silent nodes."""
    matching = [warning for warning in status.warnings if warning.startswith("Certification waits")]
    return bool(matching) and all(name in matching[0] for name in silent)


def test_a_node_whose_state_was_altered_stops_and_names_the_first_difference(tmp_path):
    # A separate devnet: the altered node's signatures remain, so it can never rejoin.
    layout = create(tmp_path / "devnet", 4)
    devnet = Devnet(layout)
    try:
        asyncio.run(alter_a_value(devnet, layout))
    finally:
        devnet.down()


async def alter_a_value(devnet: Devnet, layout: Layout) -> None:
    await devnet.up()
    victim = layout.nodes[2]
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        await ledger.submit(op.create_twin("pump-7", [op.set_property("count", 41)]))
        await ledger.submit(op.create_twin("other"), certified=True)
        await same_head(layout)
        process = devnet.process(victim)
        process.ask_to_stop()
        assert not process.end(time.monotonic() + WITHIN_S)
        flip(layout, victim)
        process.start()
        await one_leader(layout)
        increment = op.increment_property("count", 1)
        receipt = await ledger.submit(op.update_twin("pump-7", [increment]), certified=True)
        await until_stopped(devnet, victim)
        last_exit = DataFolder.last_exit(layout.node_folder(victim) / "data")
        assert last_exit is not None
        assert (last_exit.code, last_exit.exit_code) == ("DIVERGED", 65)
        assert f"the first differing height is {receipt.height}" in last_exit.sentence
        assert "twin pump-7, reported/count: 8 here, 42 certified" in last_exit.sentence
        assert receipt.transaction_id.hex() in last_exit.sentence
        await ledger.submit(op.create_twin("without-it"), certified=True)


def flip(layout: Layout, victim: NodeEntry) -> None:
    """Changes a value in the state, as somebody with access to the disk could."""
    store = plyvel.DB(str(layout.node_folder(victim) / "data" / "chain"))
    key = STATE_PREFIX + property_key(TwinId("pump-7"), Section.REPORTED, "count")
    record = decode(store.get(key))
    assert isinstance(record, dict)
    assert record["value"] == 41
    store.put(key, encode(record | {"value": 7}))
    store.close()


def test_a_node_that_missed_many_changes_of_the_witnesses_is_soon_certified_again(devnet):
    asyncio.run(miss_changes(devnet, devnet.layout))


async def miss_changes(devnet: Devnet, layout: Layout) -> None:
    """Each new admin key changes the witness set, which lists who may endorse a next key."""
    await until(layout, all_certified)
    away, name = layout.nodes[1].name, f"{layout.members[-1]}/admin"
    await devnet.kill(away)
    admin = layout.identity(name)
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        for _ in range(MISSED_CHANGES):
            following = Identity.generate(name)
            await ledger.identities.rotate(
                name, following.public_key, author=admin, key_proof=following.key_proof
            )
            admin = following
    layout.key_file(name).unlink()
    admin.save(layout.key_file(name))
    await devnet.restart(away)
    await until(
        layout, lambda statuses: len(statuses) == len(layout.nodes) and all_certified(statuses)
    )


def test_every_nodes_mark_is_a_head_that_it_signed(devnet):
    asyncio.run(until(devnet.layout, all_certified))
    devnet.down()
    for node in devnet.layout.nodes:
        mark = HeadMark.open(devnet.layout.node_folder(node) / "data" / "head.mark")
        assert mark is not None
        assert mark.mark.size > 1
        mark.close()
