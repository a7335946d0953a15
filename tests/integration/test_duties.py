"""Nodes are taken out of service and back while clients write, and no call fails."""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

import grpc.aio
import pytest
from click.testing import Result

from tests.support.cli.commands import run
from tests.support.ledger.refusals import refused
from tests.support.nodes.accounts import (
    Accounts,
    check_counters,
    check_node,
    load,
    one_leader,
    same_head,
)
from tests.support.nodes.devnets import running_devnet
from twinledger.client import Code, Ledger, LedgerError, connect
from twinledger.client import operations as op
from twinledger.client.connection.nodes import RemoteNode, endpoints_of
from twinledger.client.connection.read_tokens import ReadTokens
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout, NodeEntry
from twinledger.system.rpc import from_rpc
from twinledger.v1.ledger_service_pb2 import SubmitRequest

CALLS = 4


@pytest.fixture(scope="module")
def devnet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Devnet]:
    with running_devnet(tmp_path_factory.mktemp("duties") / "devnet", 4) as net:
        yield net


@asynccontextmanager
async def talking_to(layout: Layout, node: NodeEntry, member: str = "") -> AsyncIterator[Ledger]:
    """A client of one node only, by default as the admin of that node's member."""
    async with connect(
        node.client_address,
        profile=layout.profile,
        identity=layout.identity(f"{member or node.member}/admin"),
        discover=False,
        timeout_seconds=60,
    ) as ledger:
        yield ledger


def test_leadership_goes_to_the_node_that_its_operator_names(devnet: Devnet) -> None:
    layout, deadline = devnet.layout, time.monotonic() + 90
    leader = asyncio.run(one_leader(layout))
    heir = next(node.name for node in layout.nodes if node.name != leader)
    while not transferred(layout, leader, heir):
        # On a busy machine the leader may change just before or after it is asked.
        assert time.monotonic() < deadline
        leader = asyncio.run(one_leader(layout))
        heir = next(node.name for node in layout.nodes if node.name != leader)


def transferred(layout: Layout, leader: str, heir: str) -> bool:
    """Transfers leadership to a node, and returns whether it leads."""
    done = transfer(layout, leader, "--to", heir)
    if done.exit_code == 0:
        assert json.loads(done.stdout)["leader_id"] == heir
    else:
        assert json.loads(done.stderr)["code"] == "NOT_LEADING"
    return done.exit_code == 0 and asyncio.run(one_leader(layout)) == heir


def transfer(layout: Layout, node: str, *more: str) -> Result:
    asked = ("node", "transfer-leadership", "--devnet", layout.path, "--node", node)
    return run(*asked, *more)


@pytest.mark.parametrize(
    ("leads", "to", "code"),
    [(False, (), "NOT_LEADING"), (True, ("--to", "nobody-1"), "TRANSFER_FAILED")],
)
def test_an_impossible_transfer_is_refused(
    devnet: Devnet, leads: bool, to: tuple[str, ...], code: str
) -> None:
    layout, deadline = devnet.layout, time.monotonic() + 90
    codes = list[str]()
    while code not in codes:
        # On a busy machine the called node may have gained or lost leadership.
        assert time.monotonic() < deadline, codes
        leader = asyncio.run(one_leader(layout))
        asked = next(node.name for node in layout.nodes if (node.name == leader) == leads)
        refused = transfer(layout, asked, *to)
        codes += [json.loads(refused.stderr)["code"]] if refused.exit_code else []


def test_another_members_admin_neither_drains_a_node_nor_moves_its_leadership(
    devnet: Devnet,
) -> None:
    async def story(layout: Layout) -> None:
        async with talking_to(layout, layout.nodes[0], member="maintenance") as ledger:
            node = ledger.node(layout.nodes[0].name)
            for call in (node.drain, node.take_writes, node.transfer_leadership):
                with refused(Code.ACCESS_DENIED):
                    await call()

    asyncio.run(story(devnet.layout))


async def asked_once(layout: Layout, name: str, transaction: bytes) -> LedgerError:
    """Returns a node's refusal of a transaction; the SDK would keep retrying."""
    (endpoint,) = (each for each in endpoints_of(layout.profile) if each.node_id == name)
    node = RemoteNode.at(endpoint, ReadTokens(layout.identity(), layout.chain_id))
    try:
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await node.ledger.Submit(SubmitRequest(transaction=transaction), timeout=60)
        return from_rpc(refused.value, endpoint.address)
    finally:
        await node.channel.close(None)


def test_a_leader_that_drains_sends_writes_elsewhere_serves_reads_and_is_taken_back(
    devnet: Devnet,
) -> None:
    async def story(layout: Layout) -> None:
        name = await one_leader(layout)
        async with talking_to(layout, layout.node(name)) as here:
            node = here.node(name)
            await here.submit(op.create_twin("kept"))
            await node.drain()
            refused = await asked_once(layout, name, here.sign(op.create_twin("elsewhere")).raw)
            assert refused.code is Code.DRAINING
            assert refused.retry_after_us > 0
            assert (await here.twins.get("kept")).version == 1
            assert any(
                "taken out of service" in warning for warning in (await node.status()).warnings
            )
            assert await one_leader(layout) != name
            # A client that knows other nodes is unaffected.
            async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
                await ledger.submit(op.create_twin("elsewhere"))
            await node.take_writes()
            await here.submit(op.create_twin("here-again"))

    asyncio.run(story(devnet.layout))


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_a_rolling_restart_under_load_fails_no_call(devnet: Devnet) -> None:
    asyncio.run(roll(devnet, devnet.layout))


async def roll(devnet: Devnet, layout: Layout) -> None:
    accounts = Accounts()
    pids = [devnet.process(node).pid for node in layout.nodes]
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        async with load(ledger, accounts, CALLS, "rolled-"), streaming(ledger) as streamed:
            done = await asyncio.to_thread(
                run, "devnet", "restart", "--rolling", "--dir", layout.path
            )
        assert done.exit_code == 0, done.stderr
        assert json.loads(done.stdout)["restarted"] == [node.name for node in layout.nodes]
        assert all(devnet.process(n).pid not in pids for n in layout.nodes)
        height = await same_head(layout)
        for address in layout.client_addresses:
            await check_node(layout, address, accounts, height)
        await check_counters(ledger, accounts, CALLS, "rolled-")
    print(f"{len(accounts.acknowledged)} calls and {streamed.count} of a stream, none failed")
    assert not accounts.failed
    assert not accounts.unknown
    assert accounts.acknowledged
    assert streamed.count
    assert not streamed.failures


class Streamed:
    """The outcome of a stream of transactions."""

    count = 0
    failures: list[LedgerError]

    def __init__(self) -> None:
        self.failures = []


@asynccontextmanager
async def streaming(ledger: Ledger) -> AsyncIterator[Streamed]:
    """Writes over one submit stream, and reads the writes back, until the context is left."""
    await ledger.submit(op.create_twin("streamed"))
    progress, stop = Streamed(), asyncio.Event()

    async def many() -> AsyncIterator[op.Operation]:
        while not stop.is_set():
            yield op.update_twin("streamed", [op.increment_property("count", 1)])
            await asyncio.sleep(0)

    async def write() -> None:
        async for outcome in ledger.submit_many(many(), window=8):
            progress.count += 1
            if outcome.error is not None:
                progress.failures.append(outcome.error)

    async def read() -> None:
        while not stop.is_set():
            await ledger.twins.get("streamed")
            await asyncio.sleep(0.01)

    async with asyncio.TaskGroup() as group:
        group.create_task(write())
        group.create_task(read())
        yield progress
        stop.set()
    twin = await ledger.twins.get("streamed")
    assert [p.value for p in twin.properties] == [progress.count]
