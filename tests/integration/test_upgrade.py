"""Two releases side by side: the newer knows one more protocol version, which the members activate.

A node that was not upgraded in time stops before that height, reports why, and continues once it is
upgraded.
"""

import asyncio
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.nodes.accounts import Accounts, check_node, load, same_head
from tests.support.nodes.devnets import new_devnet, start_older_nodes, talking_to, until_stopped
from tests.support.nodes.membership import WITHIN_S, Membership
from twinledger.client import Ledger, connect
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout, NodeEntry
from twinledger.server.storage.folder.data_folder import DataFolder

CALLS = 4
EX_CONFIG = 78


@pytest.fixture
def devnet(tmp_path: Path) -> Iterator[Devnet]:
    with new_devnet(tmp_path / "devnet", 4, protocol=1) as net:
        start_older_nodes(net)
        yield net


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_members_upgrade_one_by_one_and_a_node_not_upgraded_stops_before_the_new_version(
    devnet: Devnet,
) -> None:
    asyncio.run(story(devnet, devnet.layout))


async def story(devnet: Devnet, layout: Layout) -> None:
    *upgraded, late = layout.nodes
    accounts = Accounts()
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        async with load(ledger, accounts, CALLS):
            for node in upgraded:
                await devnet.drain(node, WITHIN_S)
                await start_newer(devnet, node)
        # Without load, which could reach that height before the last vote does.
        begins = (await ledger.head()).height + 60
        await Membership(devnet, ledger).decide(ChangeProtocol(2, begins))
        async with load(ledger, accounts, CALLS, "later-"):
            await until_stopped(devnet, late)
            await until(ledger, begins)
        last = DataFolder.last_exit(layout.node_folder(late) / "data")
        assert last is not None
        assert (last.code, last.exit_code) == ("PROTOCOL_UNKNOWN", EX_CONFIG)
        assert f"version 2 from height {begins} on" in last.sentence
        protocol = (await ledger.consortium(allow_uncertified=True)).protocol
        assert protocol is not None
        assert protocol.at(begins) == 2
        devnet.process(late).start()
        height = await same_head(layout)
        assert height >= begins
        for address in layout.client_addresses:
            await check_node(layout, address, accounts, height)
    assert accounts.acknowledged
    assert not accounts.failed
    assert not accounts.unknown


async def start_newer(devnet: Devnet, node: NodeEntry) -> None:
    process = devnet.process(node)
    process.ask_to_stop()
    await asyncio.to_thread(process.end, time.monotonic() + 60)
    process.start()
    async with talking_to(devnet.layout, node.client_address, timeout_seconds=WITHIN_S) as ledger:
        await ledger.status()


async def until(ledger: Ledger, height: int) -> None:
    """Waits until a height is executed."""
    deadline = time.monotonic() + WITHIN_S
    while (await ledger.head()).height < height:
        assert time.monotonic() < deadline
        await asyncio.sleep(0.1)
