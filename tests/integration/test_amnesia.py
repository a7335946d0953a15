"""A node whose folder was rolled back or wiped is detected and refused by the others."""

import asyncio
import shutil
import time

import pytest

from tests.support.nodes.accounts import POLL_S, WITHIN_S, one_leader
from twinledger.client import connect
from twinledger.client import operations as op
from twinledger.consensus import NodeId
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout, NodeEntry
from twinledger.devnet.status import view_nodes
from twinledger.server.storage.folder.data_folder import DataFolder


@pytest.mark.parametrize("loss", ["put back from yesterday", "wiped and made again"])
def test_a_node_that_lost_what_it_acknowledged_is_refused_and_says_so(tmp_path, loss):
    layout = create(tmp_path / "devnet", 3)
    devnet = Devnet(layout)
    try:
        asyncio.run(lose_the_folder(devnet, layout, loss))
    finally:
        devnet.down()


async def lose_the_folder(devnet: Devnet, layout: Layout, loss: str) -> None:
    await devnet.up()
    victim = layout.nodes[0]
    process, data = devnet.process(victim), layout.node_folder(victim) / "data"
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        await ledger.submit(op.create_twin("first"))
        process.kill()
        yesterday = shutil.copytree(data, data.with_name("yesterday"))
        for _ in range(2):  # one start more than the copy will show when it starts
            await devnet.restart(victim.name)
            await one_leader(layout)
        await greeted_everybody(layout, victim)
        process.kill()
        shutil.rmtree(data)
        if loss == "put back from yesterday":
            yesterday.rename(data)
        else:
            DataFolder.create(data, layout.genesis.read_bytes(), NodeId(victim.name))
        await ledger.submit(op.create_twin("without-it"))
        process.start()
        await refused_everywhere(layout, victim)
        await ledger.submit(op.create_twin("still-without-it"))


async def greeted_everybody(layout: Layout, victim: NodeEntry) -> None:
    """Waits until both others know the victim's last start. A leader needs only one of them."""
    deadline = time.monotonic() + WITHIN_S
    while True:
        (own,) = (view.status for view in await view_nodes(layout) if view.entry == victim)
        if own and [peer.connected for peer in own.peers] == [True, True]:
            return
        assert time.monotonic() < deadline, own
        await asyncio.sleep(POLL_S)


async def refused_everywhere(layout: Layout, victim: NodeEntry) -> None:
    """Waits until both others refuse the victim, and it reports that and knows no leader.

    It learns of the refusal when it dials them, which may be later than when they dial it.
    """
    deadline = time.monotonic() + WITHIN_S
    while True:
        statuses = {view.entry.name: view.status for view in await view_nodes(layout)}
        warned = [
            status and any("lost data it had confirmed" in warning for warning in status.warnings)
            for status in statuses.values()
        ]
        own = statuses[victim.name]
        if all(warned) and own and not own.leader_id:
            assert own.warnings[0].startswith("This node is refused by"), own.warnings
            assert "quorum-loss" not in str(own.warnings)
            return
        assert time.monotonic() < deadline, statuses
        await asyncio.sleep(POLL_S)
