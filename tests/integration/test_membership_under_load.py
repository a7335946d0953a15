"""Members join, leave and replace nodes under load and with kills; no acknowledged write is lost.

At the end `twinledger verify` proves every change of the witnesses from genesis.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from tests.support.cli.commands import answer
from tests.support.lengths import endurance
from tests.support.nodes.accounts import (
    POLL_S,
    THINK_S,
    Accounts,
    check_counters,
    check_node,
    load,
    same_head,
)
from tests.support.nodes.membership import SLOW_TICKS, WITHIN_S, Membership
from twinledger.client import connect, proofs
from twinledger.core.proofs.bundle import Bundle
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import NodeEntry
from twinledger.devnet.status import leader_of, view_nodes

CALLS = 4

Story = Callable[[Membership], Awaitable[None]]


def run_story(path: Path, story: Story, think_s: float) -> None:
    """Runs a story on four members under load, and checks the acknowledged writes at the end."""
    devnet = Devnet(create(path / "devnet", 4, settings=SLOW_TICKS))
    running: list[Devnet] = [devnet]
    try:
        asyncio.run(_tell(running, story, think_s))
    finally:
        running[-1].down()


async def _tell(running: list[Devnet], story: Story, think_s: float) -> None:
    await running[0].up()
    layout, accounts = running[0].layout, Accounts()
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        membership = Membership(running[0], ledger)
        try:
            async with load(ledger, accounts, CALLS, think_s=think_s):
                await story(membership)
        finally:
            running.append(membership.devnet)
        layout = membership.devnet.layout
        height = await same_head(layout)
        for address in layout.client_addresses:
            await check_node(layout, address, accounts, height)
        await check_counters(ledger, accounts, CALLS)
        proof = await ledger.prove(proofs.head(), timeout_seconds=WITHIN_S)
        changes = (await ledger.consortium(allow_uncertified=True)).consortium.set_number
    assert not accounts.failed
    print(f"{len(accounts.acknowledged)} acknowledged, {len(accounts.unknown)} unknown")
    assert accounts.acknowledged
    assert 0 < len(Bundle.decode(proof.raw).changes) <= changes
    file = layout.path / "head.proof"
    file.write_bytes(proof.raw)
    verified = answer("verify", file, "--chain-id", layout.chain_id.hex())
    assert verified["witnesses"] == len(layout.nodes)


async def kill_and_restart(membership: Membership, *, leader: bool) -> None:
    """Kills the leader or a follower with SIGKILL, and restarts it."""
    devnet = membership.devnet
    founders = [node for node in devnet.layout.nodes if node.name.endswith("-1")]
    victim = await who_leads(devnet) if leader else founders[-1]
    await devnet.kill(victim.name)
    await devnet.restart(victim.name)


async def who_leads(devnet: Devnet) -> NodeEntry:
    """Returns the leader; after a change removes the leader there is briefly none."""
    deadline = time.monotonic() + WITHIN_S
    while (leads := leader_of(await view_nodes(devnet.layout))) is None:
        assert time.monotonic() < deadline, "nobody leads"
        await asyncio.sleep(POLL_S)
    return leads.entry


async def grow(membership: Membership, member: str, *, leader: bool) -> NodeEntry:
    """Admits a member, with a kill while its node catches up."""
    entry = await membership.admit(member)
    await kill_and_restart(membership, leader=leader)
    await membership.voting(entry)
    return entry


async def shrink(membership: Membership, member: str, *, leader: bool) -> None:
    """Removes a member, with a kill while the others take it out of ordering."""
    gone = await membership.remove(member)
    began = time.monotonic()
    await cut_off(membership, gone)
    print(f"{gone.name} was cut off {time.monotonic() - began:.1f} s after the vote was answered")
    await kill_and_restart(membership, leader=leader)
    membership.end(gone)
    await membership.voting()


async def cut_off(membership: Membership, gone: NodeEntry) -> None:
    """Waits until every node has closed the removed node's stream, with its name and the reason."""
    layout = membership.devnet.layout
    deadline = time.monotonic() + WITHIN_S
    for node in layout.nodes:
        log = layout.node_folder(node) / "node.log"
        while not _closed(log, gone):
            assert time.monotonic() < deadline, f"{node.name} still hears {gone.name}"
            await asyncio.sleep(0.02)


def _closed(log: Path, gone: NodeEntry) -> bool:
    lines = log.read_text().splitlines()
    return any(
        "closed a peer stream" in line and gone.name in line and "PEER_UNKNOWN" in line
        for line in lines
    )


@pytest.mark.full
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("members", "think_s"),
    [(("plant",), THINK_S), (endurance(full=("plant",), soak=("plant", "maker", "owner")), 0.0)],
    ids=["at a moderate load", "at as much load as there is"],
)
def test_members_come_replace_two_nodes_at_once_and_go_again(
    tmp_path: Path, members: tuple[str, ...], think_s: float
) -> None:
    async def story(membership: Membership) -> None:
        for turn, member in enumerate(members):
            await grow(membership, member, leader=turn % 2 == 0)
        # Two nodes are replaced at once, which takes more than one configuration step.
        olds = membership.devnet.layout.nodes[-2:]
        news = await membership.replace(*olds, suffix="2")
        await kill_and_restart(membership, leader=True)
        await membership.voting(*news)
        for old in olds:
            membership.end(old)
        for turn, member in enumerate(members):
            await shrink(membership, member, leader=turn % 2 == 1)

    run_story(tmp_path, story, think_s)
