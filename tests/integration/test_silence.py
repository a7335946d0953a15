"""After each change of the witnesses the ledger stays idle, and must still serve new callers.

An idle ledger keeps re-signing its newest head. No change that a member makes to its nodes, its
keys or its seat may turn that head into one that a new client or a restarted node refuses.

The short suite has cheaper forms of the long tests in ``walks/test_simulated.py``.
"""

import asyncio
import random
import secrets
import shutil
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from tests.support.cli.commands import run
from tests.support.lengths import endurance
from tests.support.nodes.accounts import POLL_S, WITHIN_S
from tests.support.nodes.membership import SLOW_TICKS, Membership
from twinledger.client import Identity, LedgerWarning, connect
from twinledger.client import operations as op
from twinledger.core.ledger.heads.note import SignedNote
from twinledger.core.ledger.roles import Role
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout, NodeEntry
from twinledger.devnet.status import view_nodes

SETTINGS = SLOW_TICKS | {"heads": {"sign_again_s": 0.5}}

Story = Callable[[Membership], Awaitable[None]]


def lived(path: Path, members: int, story: Story) -> None:
    """Runs a story on a separate devnet."""
    running = [Devnet(create(path / "devnet", members, settings=SETTINGS))]
    try:
        asyncio.run(_live(running, story))
    finally:
        running[-1].down()


async def _live(running: list[Devnet], story: Story) -> None:
    await running[0].up()
    layout = running[0].layout
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        membership = Membership(running[0], ledger)
        try:
            await story(membership)
        finally:
            running.append(membership.devnet)


async def all_certified(layout: Layout) -> None:
    """Waits until all nodes have the same blocks, certified."""
    deadline = time.monotonic() + WITHIN_S
    while True:
        statuses = [view.status for view in await view_nodes(layout)]
        heights = {
            h for s in statuses for h in ((s.applied_height, s.certified_height) if s else (0,))
        }
        if len(heights) == 1:
            return
        assert time.monotonic() < deadline, f"not all certified: {statuses}"
        await asyncio.sleep(POLL_S)


async def silence(layout: Layout) -> None:
    """Writes nothing until the newest head has been re-signed twice."""
    await all_certified(layout)
    times = set[int]()
    deadline = time.monotonic() + WITHIN_S
    while len(times) <= 2:
        assert time.monotonic() < deadline, f"signed at {times}, and no more"
        async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
            lines = SignedNote.parse((await ledger.head()).certificate).lines
        times.add(min(int.from_bytes(line.signature[:8], "big") for line in lines))
        await asyncio.sleep(POLL_S)


async def check_serves(membership: Membership, restarted: NodeEntry) -> None:
    """Checks that a node restarts from its stored data, and that a new client reads and writes."""
    devnet = membership.devnet
    await devnet.kill(restarted.name)
    await devnet.restart(restarted.name)
    layout = devnet.layout
    await all_certified(layout)  # until then a node that has just joined serves older heads
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        assert len((await ledger.consortium(timeout_seconds=WITHIN_S)).consortium.members) == len(
            layout.nodes
        )
        change = op.update_twin("pump", [op.increment_property("count", 1)])
        await ledger.submit(change, certified=True, timeout_seconds=WITHIN_S)
        assert not ledger.uncertified_height


async def rotate_witness(membership: Membership, entry: NodeEntry) -> None:
    """Rotates a witness key as an operator would."""
    layout = membership.devnet.layout
    config = layout.node_folder(entry) / "node.toml"
    arguments = ("node", "rotate-key", "--config", config, "--devnet", layout.path, "--witness")
    done = await asyncio.to_thread(run, *arguments)
    assert done.exit_code == 0, done.output


async def rotate_admin(membership: Membership, member: str, by: Identity | None = None) -> None:
    """Rotates an admin key, which changes the witness set: it lists who may endorse keys."""
    layout = membership.devnet.layout
    admin = Identity.generate(f"{member}/admin")
    await membership.ledger.identities.rotate(
        admin.name,
        admin.public_key,
        author=by or layout.identity(admin.name),
        key_proof=admin.key_proof,
    )
    layout.key_file(admin.name).unlink()
    admin.save(layout.key_file(admin.name))


async def rotate_leaked_admin(membership: Membership, member: str) -> None:
    """Has a new admin rotate the key of an admin whose key was on a lost disk."""
    layout, new = membership.devnet.layout, Identity.generate(f"{member}/{secrets.token_hex(4)}")
    async with connect(profile=layout.profile, identity=layout.identity(f"{member}/admin")) as own:
        await own.identities.admit(new.name, new.public_key, Role.ADMIN, key_proof=new.key_proof)
    await rotate_admin(membership, member, by=new)


async def lose_disk(membership: Membership, entry: NodeEntry) -> None:
    """Kills a node, and deletes its data and keys."""
    devnet = membership.devnet
    await devnet.kill(entry.name)
    for part in ("data", "keys"):
        shutil.rmtree(devnet.layout.node_folder(entry) / part)


async def every_change(membership: Membership) -> None:
    """Makes each kind of change of the witnesses once, with an idle period after each."""
    await membership.ledger.submit(op.create_twin("pump", [op.set_property("count", 0)]))
    first, second, third, fourth = membership.devnet.layout.nodes

    async def left_alone(restarted: NodeEntry) -> None:
        await silence(membership.devnet.layout)
        await check_serves(membership, restarted)

    await rotate_witness(membership, first)
    await left_alone(first)
    await membership.voting(await membership.admit("insurer"))
    await left_alone(first)
    await rotate_admin(membership, second.member)
    await left_alone(second)
    await lose_disk(membership, fourth)
    (new,) = await membership.replace(fourth, suffix="2")
    await membership.voting(new)
    await left_alone(third)
    gone = await membership.remove("insurer")
    await left_alone(new)
    membership.end(gone)


@pytest.mark.full
def test_a_ledger_that_is_left_alone_after_any_change_serves_new_clients_and_restarts(tmp_path):
    lived(tmp_path, 4, every_change)


async def two_disks_of_five(membership: Membership) -> None:
    """Loses two disks of five: ordering needs three nodes and continues; certifying needs four."""
    ledger = membership.ledger
    await ledger.submit(op.create_twin("pump", [op.set_property("count", 1)]), certified=True)
    lost = membership.devnet.layout.nodes[3:]
    for entry in lost:
        await lose_disk(membership, entry)
    await ledger.submit(op.update_twin("pump", [op.set_property("count", 4)]))
    up = membership.devnet.layout
    async with connect(profile=up.profile, identity=up.identity()) as late:
        deadline = time.monotonic() + WITHIN_S
        while not late.uncertified_height:
            assert time.monotonic() < deadline, "nobody says that what is read is old"
            assert (await late.twins.get("pump")).properties[0].value == 1
            await asyncio.sleep(POLL_S)
        assert await late.content.private_paths("pump") == []  # so `twin set` goes on too
    for entry in lost:
        await rotate_leaked_admin(membership, entry.member)
        await membership.replace(entry, suffix="2")
    await membership.voting(*membership.devnet.layout.nodes[3:])
    await all_certified(membership.devnet.layout)
    async with connect(profile=up.profile, identity=up.identity()) as late:
        assert (await late.twins.get("pump")).properties[0].value == 4
        assert not late.uncertified_height
    await silence(membership.devnet.layout)
    await check_serves(membership, membership.devnet.layout.nodes[0])


@pytest.mark.full
def test_two_lost_disks_of_five_are_replaced_and_everything_is_certified(tmp_path):
    lived(tmp_path, 5, two_disks_of_five)


async def one_lost_and_others_leave(membership: Membership) -> None:
    """With three of four left, replaces a healthy node and then votes its member out."""
    ledger = membership.ledger
    await ledger.submit(op.create_twin("pump", [op.set_property("count", 0)]), certified=True)
    third, fourth = membership.devnet.layout.nodes[2:]
    await lose_disk(membership, fourth)
    (new,) = await membership.replace(third, suffix="2")
    await ledger.submit(op.update_twin("pump", [op.set_property("count", 1)]))
    await membership.voting(new)
    membership.end(third)
    # Three of four must certify the removal, so the leaving node has to cosign.
    with pytest.warns(LedgerWarning, match="Keep that node running"):
        gone = await membership.remove(third.member)
    change = op.update_twin("pump", [op.set_property("count", 2)])
    await ledger.submit(change, certified=True, timeout_seconds=WITHIN_S)
    (last,) = await membership.replace(fourth, suffix="2")
    await membership.voting(last)
    membership.end(gone)
    await all_certified(membership.devnet.layout)
    await check_serves(membership, last)


def test_healthy_nodes_leave_while_another_is_lost_and_writes_go_on(tmp_path):
    lived(tmp_path, 4, one_lost_and_others_leave)


async def one_of_two(membership: Membership) -> None:
    """Replaces one node of two: the old one must take part until the new one can."""
    await membership.ledger.submit(op.create_twin("pump", [op.set_property("count", 0)]))
    old = membership.devnet.layout.nodes[1]
    (new,) = await membership.replace(old, suffix="2")
    await membership.voting(new)
    membership.end(old)
    await all_certified(membership.devnet.layout)
    await check_serves(membership, new)


@pytest.mark.full
def test_a_consortium_of_two_replaces_a_node(tmp_path):
    lived(tmp_path, 2, one_of_two)


async def wander(membership: Membership, chance: random.Random, steps: int) -> None:
    """Makes random changes, each perhaps followed by idling, a restart and a new client."""
    await membership.ledger.submit(op.create_twin("pump", [op.set_property("count", 0)]))
    founders = membership.devnet.layout.members
    for number in range(steps):
        # The first member stays, because this test reads and writes as its admin.
        nodes = [node for node in membership.devnet.layout.nodes if node.member != founders[0]]
        kinds = ["witness", "admin", "replace", "admit" if len(nodes) < 5 else "remove"]
        kind = chance.choice([*kinds, "remove"] if len(nodes) > 3 else kinds)
        # The command finds its admin in the devnet's own file, which does not list newcomers.
        fit = [node for node in nodes if node.member in founders or kind != "witness"]
        if not fit:
            continue
        entry = chance.choice(fit)
        print(f"{number}: {kind} {entry.name}, of {len(nodes) + 1}")
        match kind:
            case "witness":
                await rotate_witness(membership, entry)
            case "admin":
                rotate = chance.choice((rotate_admin, rotate_leaked_admin))
                await rotate(membership, entry.member)
            case "replace":
                if chance.random() < 0.5:
                    await lose_disk(membership, entry)
                await membership.voting(*await membership.replace(entry, suffix=f"r{number}"))
                membership.end(entry)
            case "admit":
                await membership.voting(await membership.admit(f"newcomer{number}"))
            case _:
                gone = await membership.remove(entry.member)
                await membership.voting()
                membership.end(gone)
        if chance.random() < 0.7:
            await silence(membership.devnet.layout)
        if chance.random() < 0.7:
            await check_serves(membership, chance.choice(membership.devnet.layout.nodes))
    await silence(membership.devnet.layout)
    await check_serves(membership, membership.devnet.layout.nodes[0])


@pytest.mark.full
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("seed", range(endurance(full=1, soak=6)))
def test_no_order_of_changes_idle_periods_and_restarts_locks_anybody_out(tmp_path, seed: int):
    steps = endurance(full=5, soak=10)
    lived(tmp_path, 4, lambda membership: wander(membership, random.Random(seed), steps))
