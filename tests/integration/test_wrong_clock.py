"""A node whose machine has a wrong clock serves and leads like the others, and is reported."""

import asyncio
import re
import time
from collections.abc import Iterator

import pytest

from tests.support.nodes import shifted_clock
from tests.support.nodes.accounts import POLL_S, WITHIN_S, one_leader
from tests.support.nodes.devnets import talking_to
from twinledger.client import LedgerError, connect
from twinledger.client import operations as op
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout, NodeEntry
from twinledger.devnet.status import view_nodes

WRONG = 1
"""The position of the node whose clock is wrong."""
HOUR_S = 3_600


@pytest.fixture(scope="module")
def devnet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Devnet]:
    net = Devnet(create(tmp_path_factory.mktemp("clocks") / "devnet", 4))
    wrong = net.process(net.layout.nodes[WRONG])
    shifted_clock.shift(wrong.folder, 60)
    wrong.start(shifted_clock.PROGRAM)
    try:
        asyncio.run(net.up())
        yield net
    finally:
        net.down()


async def write_and_read(layout: Layout, node: NodeEntry, twin_id: str) -> int:
    """Creates a twin and reads it at one node, and returns the block time of its creation."""
    async with talking_to(layout, node.client_address, timeout_seconds=WITHIN_S) as ledger:
        await ledger.submit(op.create_twin(twin_id))
        assert (await ledger.twins.get(twin_id)).id == twin_id
        return (await ledger.status()).block_time_us


async def all_say(layout: Layout, name: str, error: str) -> None:
    """Waits until every node reports this about one node's clock, and nothing about the others."""
    deadline = time.monotonic() + WITHIN_S
    while True:
        views = await view_nodes(layout)
        reported = {
            view.entry.name: [w for w in view.status.warnings if " clock" in w]
            for view in views
            if view.status
        }
        if len(reported) == len(views) and all(
            len(sentences) == bool(error)
            and all(re.match(whose(at, name) + rf" is \d+ s {error}", w) for w in sentences)
            for at, sentences in reported.items()
        ):
            return
        assert time.monotonic() < deadline, reported
        await asyncio.sleep(POLL_S)


def whose(at: str, name: str) -> str:
    return "This machine's clock" if at == name else f"The clock of {name}"


def test_clients_of_a_node_whose_clock_is_a_minute_ahead_read_and_write_and_it_is_named(
    devnet: Devnet,
) -> None:
    layout, node = devnet.layout, devnet.layout.nodes[WRONG]

    async def story() -> None:
        await all_say(layout, node.name, "ahead of the clocks of most")
        await write_and_read(layout, node, "pump-1")

    asyncio.run(story())


def test_a_node_whose_clock_leaps_back_an_hour_while_it_leads_dates_its_blocks_right(
    devnet: Devnet,
) -> None:
    layout, node = devnet.layout, devnet.layout.nodes[WRONG]

    async def story() -> None:
        await lead(layout, node)
        shifted_clock.shift(devnet.process(node).folder, -HOUR_S)
        for number, each in enumerate(layout.nodes):
            time_us = await write_and_read(layout, each, f"valve-{number}")
            assert abs(time_us / 1e6 - time.time()) < HOUR_S / 2
        await all_say(layout, node.name, "behind the clocks of most")
        shifted_clock.shift(devnet.process(node).folder, 0)
        await all_say(layout, node.name, "")

    asyncio.run(story())


async def lead(layout: Layout, heir: NodeEntry) -> None:
    """Makes a node the leader."""
    deadline = time.monotonic() + WITHIN_S
    while (leader := await one_leader(layout)) != heir.name:
        assert time.monotonic() < deadline
        leading = layout.node(leader)
        admin = layout.identity(f"{leading.member}/admin")
        async with connect(profile=layout.profile, identity=admin) as ledger:
            try:
                await ledger.node(leading.client_address).transfer_leadership(heir.name)
            except LedgerError:  # on a busy machine the leader may have changed
                await asyncio.sleep(POLL_S)
