"""One member attacks all others by every means we know, while honest clients write.

No node crashes or grows, no write is lost or refused, and writes continue during each attack.
"""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from tests.integration.evil_peer import ATTACKS, Attack, EvilPeer
from tests.support.cli.commands import command, vote_out
from tests.support.lengths import endurance
from tests.support.nodes.accounts import (
    POLL_S,
    THINK_S,
    WITHIN_S,
    Accounts,
    check_counters,
    check_node,
    load,
    more_acknowledged,
    one_leader,
    same_head,
)
from tests.support.nodes.memory import peak_memory
from twinledger.client import connect
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout, NodeEntry
from twinledger.devnet.status import view_nodes

EVIL = "regulator-1"
WRITERS = 4
MORE = 20
"""Transactions that must be acknowledged during each attack, unless a test names fewer."""
MEMORY_MAX = 1 << 30
"""A node uses some 80 MiB, and up to 400 while it refuses large messages."""
DISK_MAX = 96 << 20
"""A node's disk reserve is two thirds of this."""
FLOODS = (
    EvilPeer.offer_a_snapshot_without_end,
    EvilPeer.ask_with_large_contexts,
    EvilPeer.flood_with_calls,
    EvilPeer.forward_what_takes_long_to_read,
    EvilPeer.ask_for_expensive_reads,
    EvilPeer.flood_with_frames,
)
"""The attacks that keep both cores busy, and so run only in the long suite."""


def test_writes_go_on_whatever_one_member_does(tmp_path: Path) -> None:
    devnet = play(tmp_path, [each for each in ATTACKS if each not in FLOODS], more=2 * WRITERS)
    fault = f'"a peer violated the protocol", "peer": "{EVIL}"'
    assert all(fault in devnet.process(node).log.read_text() for node in devnet.layout.nodes)


@pytest.mark.full
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "attack", endurance(full=FLOODS, soak=ATTACKS), ids=lambda attack: attack.__name__
)
def test_writes_go_on_while_one_member_keeps_attacking(tmp_path: Path, attack: Attack) -> None:
    play(tmp_path, [attack] * endurance(full=1, soak=3), scale=endurance(full=2, soak=10))


def test_a_leader_that_orders_nothing_is_named_abandoned_shut_out_and_removed(
    tmp_path: Path,
) -> None:
    with three_and_an_evil_peer(tmp_path) as (devnet, evil):
        asyncio.run(get_rid(devnet, evil))


def test_a_member_that_leads_one_node_only_does_not_split_the_others_for_long(
    tmp_path: Path,
) -> None:
    with three_and_an_evil_peer(tmp_path) as (devnet, evil):
        asyncio.run(part(devnet, evil))


def play(folder: Path, attacks: Sequence[Attack], scale: int = 1, more: int = MORE) -> Devnet:
    with three_and_an_evil_peer(folder, scale) as (devnet, evil):
        asyncio.run(bear(devnet, evil, attacks, more))
    return devnet


@contextmanager
def three_and_an_evil_peer(folder: Path, scale: int = 1) -> Iterator[tuple[Devnet, EvilPeer]]:
    """Creates a devnet of four nodes, one of which is played by the evil peer."""
    layout = create(folder / "devnet", 4, settings={"consensus": {"order_within_s": 3}})
    honest = tuple(node for node in layout.nodes if node.name != EVIL)
    devnet = Devnet(replace(layout, nodes=honest))
    try:
        yield devnet, EvilPeer(layout, EVIL, scale)
    finally:
        devnet.down()


@asynccontextmanager
async def writing(devnet: Devnet, evil: EvilPeer) -> AsyncIterator[Accounts]:
    """Runs honest clients beside the evil peer, and checks all their writes at the end."""
    await devnet.up()
    layout, accounts = devnet.layout, Accounts()
    async with connect(
        profile=layout.profile, identity=layout.identity(), timeout_seconds=WITHIN_S
    ) as ledger:
        async with evil, load(ledger, accounts, WRITERS, think_s=THINK_S):
            yield accounts
        assert accounts.failed == []
        await ledger.linearize()
        await check_counters(ledger, accounts, WRITERS)
    await nothing_waits(layout)
    height = await same_head(layout)
    for node in layout.nodes:
        await check_node(layout, node.client_address, accounts, height)


async def bear(devnet: Devnet, evil: EvilPeer, attacks: Sequence[Attack], more: int) -> None:
    async with writing(devnet, evil) as accounts:
        processes = [devnet.process(node).pid for node in devnet.layout.nodes]
        for attack in attacks:
            print("attack:", attack.__name__)
            async with evil.at_work(attack):
                await more_acknowledged(accounts, len(accounts.acknowledged) + more)
            assert [devnet.process(node).pid for node in devnet.layout.nodes] == processes
            check_sizes(devnet)
    assert not any(named_by(devnet, node) for node in devnet.layout.nodes), "it led without votes"


async def get_rid(devnet: Devnet, evil: EvilPeer) -> None:
    layout = devnet.layout
    deadline = time.monotonic() + WITHIN_S
    async with writing(devnet, evil) as accounts, evil.at_work(EvilPeer.campaign):
        # It may lose leadership because the machine stalled, rather than for its attack.
        while not all(named_by(devnet, node) for node in layout.nodes):
            assert time.monotonic() < deadline
            await have_it_elected(devnet, evil)
            await more_acknowledged(accounts, len(accounts.acknowledged) + MORE)

        for node in layout.nodes:
            await command(layout, "node", "shut-out", evil.node.member, "--node", node.name)
        assert not any([await evil.is_heard_by(node.name) for node in layout.nodes])
        await more_acknowledged(accounts, len(accounts.acknowledged) + MORE)

        await vote_out(layout, evil.node.member, layout.nodes)
        await more_acknowledged(accounts, len(accounts.acknowledged) + MORE)


async def part(devnet: Devnet, evil: EvilPeer) -> None:
    async with writing(devnet, evil) as accounts, evil.at_work(EvilPeer.lead_one_only):
        await have_it_elected(devnet, evil)
        await more_acknowledged(accounts, len(accounts.acknowledged) + MORE)


async def have_it_elected(devnet: Devnet, evil: EvilPeer) -> None:
    """Kills the leader, so that the two other nodes must elect the evil peer, and restarts it."""
    evil.elected.clear()
    leader = await devnet.kill(await one_leader(devnet.layout))
    async with asyncio.timeout(WITHIN_S):
        await evil.elected.wait()
    devnet.process(leader).start()


def named_by(devnet: Devnet, node: NodeEntry) -> bool:
    """Returns whether a node has warned its operator of the evil peer as a leader."""
    return f"{EVIL} leads and has not ordered a transaction" in devnet.process(node).log.read_text()


def check_sizes(devnet: Devnet) -> None:
    """Checks that no node used more memory or disk than it should."""
    for node in devnet.layout.nodes:
        pid = devnet.process(node).pid
        assert pid is not None
        assert peak_memory(pid) < MEMORY_MAX, f"{node.name} takes {peak_memory(pid)} bytes"
        size = disk_use(devnet.layout.node_folder(node) / "data")
        assert size < DISK_MAX, f"{node.name} keeps {size} bytes"


def disk_use(folder: Path) -> int:
    """Returns the total size of a folder's files, tolerating files that come and go."""
    size = 0
    for path, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                size += (Path(path) / name).stat().st_size
    return size


async def nothing_waits(layout: Layout) -> None:
    """Waits until all pools are empty: a leftover transaction makes nodes blame their leader."""
    deadline = time.monotonic() + WITHIN_S
    while any(
        view.status is None or view.status.pool_transactions for view in await view_nodes(layout)
    ):
        assert time.monotonic() < deadline, "transactions of the evil peer wait for ever"
        await asyncio.sleep(POLL_S)
