"""A client that verifies every read, against a real node and against a lying one."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import aclosing
from dataclasses import astuple, dataclass
from unittest.mock import patch

import pytest

from tests.support.ledger.refusals import refused
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Code, Identity, Ledger, Permission, Profile, Role, Wait, connect
from twinledger.client import operations as op
from twinledger.client.reading import proven_records, twin_lists
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.transaction import Signer
from twinledger.core.queries import updates as update_queries
from twinledger.core.queries.trace import Direction


@dataclass(frozen=True)
class World:
    node: SingleNode
    device: Signer

    @property
    def profile(self) -> Profile:
        return Profile.of_genesis(self.node.genesis)

    def run(self, work: Callable[[Ledger], Awaitable[None]], signer: Signer | None = None) -> None:
        who = signer or self.node.admin

        async def connected() -> None:
            identity = Identity(who.identity, who.key)
            async with connect(profile=self.profile, identity=identity) as ledger:
                await work(ledger)

        asyncio.run(connected())


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with SingleNode(tmp_path_factory.mktemp("light")) as node:
        device = Signer(IdentityName("utility/device"), SigningKey.generate())
        world = World(node, device)

        async def fill(ledger: Ledger) -> None:
            await ledger.identities.admit(device.identity, device.key.public_key, Role.DEVICE)
            await ledger.submit(
                op.create_twin("tank-1"),
                op.create_twin("pump-7", set={"flow": 1.0, "label": "P7"}, model="m:1"),
                op.relate("pump-7", "feeds", "tank-1"),
            )
            for flow in range(3):
                await ledger.twins.update("pump-7", set={"flow": float(flow)})

        world.run(fill)
        yield world


async def all_of[Item](items: AsyncIterator[Item]) -> list[Item]:
    return [each async for each in items]


def test_every_read_is_proven_and_matches_the_plain_read(world: World):
    async def work(ledger: Ledger) -> None:
        identity = ledger.identity
        async with connect(profile=world.profile, identity=identity, verify=False) as plain:
            receipt = await ledger.twins.update("pump-7", set={"flow": 9.5}, desired={"on": True})
            await plain.linearize()
            for one, other in (
                (await ledger.twins.get("pump-7"), await plain.twins.get("pump-7")),
                (await ledger.consortium(), await plain.consortium()),
                (
                    await ledger.consortium(allow_uncertified=True),
                    await plain.consortium(allow_uncertified=True),
                ),
                (await ledger.proposals(), await plain.proposals()),
                (await all_of(ledger.twins.list()), await all_of(plain.twins.list())),
                (
                    await all_of(ledger.twins.history("pump-7")),
                    await all_of(plain.twins.history("pump-7")),
                ),
                (await all_of(ledger.identities.list()), await all_of(plain.identities.list())),
                (await ledger.twins.trace("pump-7"), await plain.twins.trace("pump-7")),
                (
                    await ledger.twins.trace("tank-1", Direction.UPSTREAM),
                    await plain.twins.trace("tank-1", Direction.UPSTREAM),
                ),
                (
                    await ledger.transaction(receipt.transaction_id),
                    await plain.transaction(receipt.transaction_id),
                ),
            ):
                assert one == other
            height = (await ledger.head()).height
            one_by_one = [await ledger.block(number) for number in range(height + 1)]
            assert await all_of(ledger.blocks(0, height)) == one_by_one
            plainly = await all_of(plain.blocks(0, height))
            assert [each.header_hash for each in plainly] == [b.header_hash for b in one_by_one]

    world.run(work)


def test_an_own_write_is_seen_by_the_next_read(world: World):
    async def work(ledger: Ledger) -> None:
        for flow in range(10):
            receipt = await ledger.twins.update("pump-7", set={"flow": 100.0 + flow})
            twin = await ledger.twins.get("pump-7")
            assert twin.reported["flow"] == 100.0 + flow
            assert twin.height >= receipt.height

    world.run(work)


def test_a_missing_item_is_named_in_the_error(world: World):
    async def work(ledger: Ledger) -> None:
        with refused(Code.TWIN_NOT_FOUND):
            await ledger.twins.get("never")
        with refused(Code.TWIN_NOT_FOUND):
            await all_of(ledger.twins.history("never"))
        with refused(Code.BLOCK_NOT_FOUND):
            await ledger.block(1_000_000)

    world.run(work)


def test_a_watch_reports_proven_updates_as_they_are_certified(world: World):
    async def work(ledger: Ledger) -> None:
        start = (await ledger.twins.update("tank-1", set={"level": 1})).cursor
        for level in range(3):
            await ledger.twins.update("tank-1", set={"level": level})
        async with aclosing(ledger.watch("tank-1", after=start)) as updates:
            seen = [await anext(updates) for _ in range(3)]
        assert [each.version for each in seen] == [3, 4, 5]
        assert not any(each.withheld for each in seen)

    world.run(work)


def test_a_history_decodes_a_transaction_once_however_many_updates_it_made(world: World):
    async def work(ledger: Ledger) -> None:
        counting = [op.update_twin("counter", increment={"n": 1}) for _ in range(30)]
        await ledger.submit(op.create_twin("counter"), *counting)
        with patch.object(proven_records, "update_queries", wraps=update_queries) as queries:
            updates = await all_of(ledger.twins.history("counter"))
        assert [each.operation_index for each in updates] == list(range(31))
        assert queries.transaction_updates.call_count == 1

    world.run(work)


def test_certified_receipts_are_proven(world: World):
    async def work(ledger: Ledger) -> None:
        receipt = await ledger.submit(op.create_twin("certified-1"), certified=True)
        assert receipt.committed
        items = [op.create_twin(f"certified-{n}") for n in range(2, 20)]
        outcomes = await all_of(ledger.submit_many(items, wait=Wait.CERTIFIED))
        assert len({each.receipt.transaction_id for each in outcomes}) == 18
        with refused(Code.TWIN_EXISTS):
            await ledger.submit(op.create_twin("certified-1"), certified=True)

    world.run(work)


def test_a_list_has_whole_twins_and_reads_only_a_few_ahead(world: World, monkeypatch):
    ids = [f"meter-{number:02}" for number in range(10)]
    monkeypatch.setattr(twin_lists, "READ_AHEAD", 3)

    async def work(ledger: Ledger) -> None:
        await ledger.submit(*(op.create_twin(each, set={"flow": n}) for n, each in enumerate(ids)))
        twins = await all_of(ledger.twins.list(prefix="meter-"))
        assert [twin.id for twin in twins if twin.reported["flow"] in range(6, 10)] == ids[6:]

        active = ledger.twins.list(prefix="meter-", only_active=True)
        assert (await anext(active)).id == ids[0]
        await ledger.twins.retire(ids[3])
        assert [twin.id async for twin in active] == [*ids[1:3], *ids[4:]]

    world.run(work)


def test_a_summary_and_a_traced_twin_say_how_to_get_properties(world: World):
    async def work(ledger: Ledger) -> None:
        (summary,) = await all_of(ledger.twins.summaries(prefix="pump-7"))
        assert (summary.id, summary.model) == ("pump-7", "m:1")
        for twin in (summary, (await ledger.twins.trace("pump-7")).twins[0]):
            for name in ("reported", "desired", "properties", "relationships", "partial"):
                with pytest.raises(AttributeError, match=r"use twins\.get"):
                    getattr(twin, name)

    world.run(work)


def test_hidden_parts_are_marked_in_a_list_and_never_pass_for_no_changes(world: World):
    device = f"identity:{world.device.identity}"

    async def hide(ledger: Ledger) -> None:
        for each in ("safe-1", "safe-2"):
            await ledger.twins.create(each, set={"flow": 1, "price": 2})
        await ledger.access.revoke("safe-1", device, Permission.READ, path="reported/price")
        await ledger.access.revoke("safe-2", device, Permission.READ)

    async def read(ledger: Ledger) -> None:
        (twin,) = await all_of(ledger.twins.list(prefix="safe-"))
        assert (twin.id, twin.reported, twin.partial) == ("safe-1", {"flow": 1}, True)
        creation, *_ = await all_of(ledger.twins.history("safe-1"))
        assert (creation.withheld, creation.kind) == (True, None)
        with refused(Code.ACCESS_DENIED):
            _ = creation.changes

    world.run(hide)
    world.run(read, world.device)


def test_histories_and_watches_give_changes_as_python_values(world: World):
    async def work(ledger: Ledger) -> None:
        start = (await ledger.twins.create("fan-0")).cursor
        await ledger.twins.create("fan-1", set={"n": 1, "old": [b"x"]}, desired={"on": None})
        await ledger.twins.update("fan-1", set={"flow": 2.5}, delete=["old"], increment={"n": 2})
        await ledger.twins.relate("fan-1", "cools", "fan-0")
        async with aclosing(ledger.watch("fan-1", after=start)) as updates:
            watched = [await anext(updates) for _ in range(3)]
        for each in (watched, await all_of(ledger.twins.history("fan-1"))):
            assert [update.kind for update in each] == ["create_twin", "update_twin", "relate"]
            assert [[astuple(change) for change in update.changes] for update in each] == [
                [
                    ("n", "reported", "set", 1),
                    ("old", "reported", "set", [b"x"]),
                    ("on", "desired", "set", None),
                ],
                [
                    ("old", "reported", "delete", None),
                    ("flow", "reported", "set", 2.5),
                    ("n", "reported", "increment", 2),
                ],
                [],
            ]

    world.run(work)
