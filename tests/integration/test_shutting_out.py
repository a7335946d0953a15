"""A member is shut out by the others while clients write: they order without it, and remove it."""

import asyncio
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.commands import answer, command, vote_out
from tests.support.nodes.accounts import (
    POLL_S,
    THINK_S,
    WITHIN_S,
    Accounts,
    check_counters,
    check_node,
    load,
    more_acknowledged,
)
from tests.support.nodes.devnets import running_devnet
from tests.support.nodes.leadership import make_leader
from twinledger.client import connect
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout, NodeEntry

CALLS = 4


@pytest.fixture
def devnet(tmp_path: Path) -> Iterator[Devnet]:
    with running_devnet(tmp_path / "devnet", 4) as net:
        yield net


def test_the_others_order_without_a_member_that_they_shut_out_and_remove_it(
    devnet: Devnet,
) -> None:
    asyncio.run(story(devnet.layout))


async def story(layout: Layout) -> None:
    *others, harmful = layout.nodes
    accounts = Accounts()
    # So that the others must also elect a new leader.
    await make_leader(layout, harmful.name)
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        async with load(ledger, accounts, CALLS, think_s=THINK_S):
            for node in others:
                done = await shut_out(layout, harmful.member, node)
                assert done["shut_out"] == [harmful.member]
            assert all(done["others"][node.name] == [harmful.member] for node in others[:-1])
            await more_acknowledged(accounts, len(accounts.acknowledged) + CALLS)

            await says_why_it_is_alone(layout, harmful, others)

            restart = ("devnet", "restart", others[0].name, "--dir", layout.path)
            await asyncio.to_thread(answer, *restart)
            assert (await status(layout, others[0]))["shut_out"] == [harmful.member]

            await vote_out(layout, harmful.member, others)
            await more_acknowledged(accounts, len(accounts.acknowledged) + CALLS)
            await forgotten_by(layout, others)
        height = (await ledger.status()).applied_height
        for node in others:
            await check_node(layout, node.client_address, accounts, height)
        await check_counters(ledger, accounts, CALLS)
    assert not accounts.failed


async def shut_out(layout: Layout, member: str, node: NodeEntry) -> Any:
    return await command(layout, "node", "shut-out", member, "--node", node.name)


async def status(layout: Layout, node: NodeEntry) -> Any:
    return await command(layout, "node", "status", "--node", node.name)


async def says_why_it_is_alone(layout: Layout, harmful: NodeEntry, others: list[NodeEntry]) -> None:
    """Waits until the shut-out node's status names the nodes that shut it out."""
    deadline = time.monotonic() + WITHIN_S
    wanted = [f"{node.name} exchanges no messages with {harmful.name}" for node in others]
    while True:
        seen = str(await status(layout, harmful))
        if all(each in seen for each in wanted):
            return
        assert time.monotonic() < deadline, seen
        await asyncio.sleep(POLL_S)


async def forgotten_by(layout: Layout, others: list[NodeEntry]) -> None:
    """Waits until its node no longer orders, which ends the shut-out."""
    deadline = time.monotonic() + WITHIN_S
    for node in others:
        while (await status(layout, node))["shut_out"]:
            assert time.monotonic() < deadline
            await asyncio.sleep(POLL_S)
