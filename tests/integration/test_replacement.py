"""A member whose only node lost its disk replaces it and moves it, under load and without a vote.

The commands are those of docs/operations/replace.md, exactly as written.
"""

import asyncio
import shutil
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.cli.pages import OPERATIONS, Terminal, blocks_of, terminal_in
from tests.support.nodes.accounts import Accounts, check_counters, check_node, load, same_head
from tests.support.nodes.devnets import running_devnet, until_executed
from twinledger.client import Ledger, connect
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout, profile_path

CALLS = 4
WITHIN_S = 180
LOST, NEW = "sensors-1", "sensors-2"


@pytest.fixture
def devnet(tmp_path: Path) -> Iterator[Devnet]:
    with running_devnet(tmp_path / "D", 4, settings={"consensus": {"tick_ms": 200}}) as net:
        yield net


@pytest.fixture
def terminal(tmp_path: Path) -> Iterator[Terminal]:
    with terminal_in(tmp_path) as opened:
        yield opened


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_a_lost_node_is_replaced_and_moved_by_its_members_admin_alone_under_load(
    devnet: Devnet, terminal: Terminal
) -> None:
    asyncio.run(story(devnet, terminal))


async def story(devnet: Devnet, terminal: Terminal) -> None:
    layout, accounts = devnet.layout, Accounts()
    lost = layout.node(LOST)
    blocks = blocks_of(OPERATIONS / "replace.md")
    replacing = [block for block in blocks if block.section == "another-node-in-its-place"]
    moving = [block for block in blocks if block.section == "another-address"]
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        async with load(ledger, accounts, CALLS):
            devnet.process(lost).kill()
            shutil.rmtree(layout.node_folder(lost) / "data")
            await asyncio.to_thread(terminal.type, replacing)
            await voting(ledger, layout, NEW)
            before = await address_of(ledger, layout)
            await asyncio.to_thread(terminal.type, moving)
            assert await address_of(ledger, layout) != before
        others = replace(layout, nodes=tuple(n for n in layout.nodes if n != lost))
        height = await same_head(others)
        address = await address_of(ledger, layout)
        await until_executed(layout, address, height, WITHIN_S)
        for each in (*others.client_addresses, address):
            await check_node(layout, each, accounts, height)
        await check_counters(ledger, accounts, CALLS)
    assert accounts.acknowledged
    assert not accounts.failed
    assert not accounts.unknown


async def voting(ledger: Ledger, layout: Layout, name: str) -> None:
    """Waits until a node votes, and updates the devnet's profile with its address."""
    deadline = time.monotonic() + WITHIN_S
    while True:
        now = await ledger.consortium(timeout_seconds=WITHIN_S)
        votes = {str(node.node_id): node.voter for _, node in now.consortium.nodes}
        if votes.get(name):
            return
        assert time.monotonic() < deadline, votes
        await asyncio.sleep(0.2)


async def address_of(ledger: Ledger, layout: Layout) -> str:
    """Returns the new node's address on the ledger, and updates the profile."""
    now = await ledger.consortium(timeout_seconds=WITHIN_S)
    layout.profile.with_nodes(now.trusted_nodes, now.height).save(profile_path(layout.path))
    (record,) = (n for _, n in now.consortium.nodes if n.node_id == NEW)
    return record.client_address
