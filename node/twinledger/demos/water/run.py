"""Runs the whole demonstration, step by step."""

import asyncio
import time
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, SpinnerColumn, TextColumn
from rich.progress import TimeElapsedColumn as Elapsed

from twinledger.client import connect
from twinledger.demos.water.consortium import Keys, admit, make_keys, write_network
from twinledger.demos.water.delivery import Delivery
from twinledger.demos.water.gateways import MEMBERS, REGULATOR, Gateway, assign_gateways
from twinledger.demos.water.hydraulics import simulate_net3
from twinledger.demos.water.network import Day, Network
from twinledger.demos.water.outage import Outage, Timeline
from twinledger.demos.water.reading_back import await_equal_heads, count, read_as
from twinledger.demos.water.result import LeaderLoss, Result
from twinledger.demos.water.scenario import Reading, readings, yesterday
from twinledger.demos.water.service import record_service
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.ledger.errors import invariant

TANK = "tank-1"
PUMP = "pump-10"

KILL_AT = 0.5
"""The share of the readings after which the leader is killed."""
RESTART_AT = 0.75
"""The share after which the killed node is started again, so that it catches up under load."""


@dataclass(slots=True)
class Sent:
    """The transactions for which the clients hold receipts.

    Attributes:
        transactions: The ids of the acknowledged transactions.
        readings: The number of readings in them.
        timeline: The times of the acknowledgements and of the leader's loss.
    """

    transactions: set[bytes] = field(default_factory=set)
    readings: int = 0
    timeline: Timeline = field(default_factory=Timeline)


@dataclass(frozen=True, slots=True)
class World:
    """The network, its simulated day, and the gateways and keys that report it."""

    network: Network
    day: Day
    gateways: Sequence[Gateway]
    keys: Keys
    start_us: int


async def run(devnet: Devnet, steps: int, progress: Progress) -> Result:
    """Runs the demonstration on a devnet that is not running yet, and leaves its nodes running.

    Args:
        devnet: Four nodes, one for each member.
        steps: The number of steps of the day to send, from the first.
        progress: Displays the progress.

    Raises:
        LedgerError: A node or the ledger failed, so the demonstration cannot continue.
    """
    preparing = progress.add_task("four nodes start, EPANET simulates a day", total=None)
    simulating = asyncio.to_thread(simulate_net3)
    (network, day), _ = await asyncio.gather(simulating, devnet.up())
    gateways = assign_gateways(network)
    summary = f"{len(network.elements)} elements, each a twin; {len(gateways)} gateways report them"
    progress.console.print(f"Net3: {summary}.")
    start_us = yesterday(time.time_ns() // 1000)
    world = World(network, day, gateways, make_keys(devnet.layout, gateways), start_us)
    progress.update(preparing, total=1, completed=1)
    sent = Sent()
    outage = Outage(devnet, sent.timeline)
    await _write(devnet, world, steps, sent, outage, progress)
    return await _conclude(devnet, world, sent, outage, progress)


async def _write(
    devnet: Devnet, world: World, steps: int, sent: Sent, outage: Outage, progress: Progress
) -> None:
    layout = devnet.layout
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        writing = progress.add_task("gateways are admitted, twins are made", total=None)
        receipts = await admit(ledger, layout, world.keys, world.gateways)
        receipts += await write_network(
            ledger, world.keys, world.network, world.gateways, world.start_us
        )
        sent.transactions.update(receipt.transaction_id for receipt in receipts)
        progress.update(writing, total=1, completed=1)
        await _send_day(Delivery(ledger, world.keys), world, steps, sent, outage, progress)


async def _send_day(
    delivery: Delivery, world: World, steps: int, sent: Sent, outage: Outage, progress: Progress
) -> None:
    """Sends the readings; kills the leader at KILL_AT and restarts it at RESTART_AT."""
    total = sum(len(step) for step in world.day.readings[:steps])
    bar = progress.add_task("gateways send readings", total=total)
    kill, restart = asyncio.Event(), asyncio.Event()
    async with asyncio.TaskGroup() as group:
        group.create_task(_lose_leader(outage, kill, restart, progress))
        day = readings(world.network, world.day, world.gateways, steps, world.start_us)
        async for delivered in delivery.run(_held_back(day, total, outage.begun)):
            sent.timeline.acknowledged_at.append(time.monotonic())
            sent.transactions.add(delivered.receipt.transaction_id)
            sent.readings += len(delivered.reading.operations)
            progress.update(bar, completed=sent.readings)
            if sent.readings >= total * KILL_AT:
                kill.set()
            if sent.readings >= total * RESTART_AT:
                restart.set()


async def _held_back(
    day: Iterable[Reading], total: int, begun: asyncio.Event
) -> AsyncIterator[Reading]:
    """Yields the readings, but holds the last ones back until the leader is killed."""
    sent = 0
    for reading in day:
        if sent >= total * RESTART_AT:
            await begun.wait()
        sent += len(reading.operations)
        yield reading


async def _lose_leader(
    outage: Outage, kill: asyncio.Event, restart: asyncio.Event, progress: Progress
) -> None:
    await kill.wait()
    await outage.kill_leader()
    progress.console.print(
        f"The leader, {outage.killed}, was killed with SIGKILL; {outage.successor} leads now."
    )
    await restart.wait()
    await outage.restart_killed()
    progress.console.print(f"{outage.killed} was started again and catches up.")


async def _conclude(
    devnet: Devnet, world: World, sent: Sent, outage: Outage, progress: Progress
) -> Result:
    layout = devnet.layout
    counting = progress.add_task("blocks of all nodes are read and counted", total=None)
    height = await await_equal_heads(layout)
    counted = await count(layout, sent.transactions, height)
    progress.update(counting, total=1, completed=1)
    (node,) = (each for each in layout.nodes if each.member == REGULATOR)
    inspector = world.keys[f"{REGULATOR}/inspector"]
    history, downstream = await read_as(layout, node, inspector, TANK, PUMP)
    times = sent.timeline.acknowledged_at
    return Result(
        tally=counted,
        members={each.name: each.member for each in layout.nodes},
        readings_sent=sent.readings,
        seconds=times[-1] - times[0],
        loss=_loss(outage, sent.timeline),
        tank=TANK,
        history=history,
        downstream=downstream,
    )


def _loss(outage: Outage, timeline: Timeline) -> LeaderLoss:
    without, pause = timeline.seconds_without_leader, timeline.longest_pause
    invariant(without is not None and pause is not None, "the leader was lost before the end")
    return LeaderLoss(outage.killed, outage.successor, without or 0.0, pause or 0.0)


@contextmanager
def demonstrated(
    folder: Path, steps: int, *, quiet: bool, mirror: bool
) -> Iterator[tuple[Devnet, Result]]:
    """Creates a devnet in `folder` and runs the demonstration on it; leaving stops the devnet."""
    devnet = Devnet(create(folder, len(MEMBERS), name="Water network Net3"))
    try:
        with _progress(quiet) as progress:
            if mirror:
                devnet.mirror.start(devnet.layout)
                progress.console.print(f"Watch it in a browser: {devnet.mirror.url()}")
            result = asyncio.run(run(devnet, steps, progress))
            if mirror:
                asyncio.run(record_service(devnet.layout, PUMP))
        yield devnet, result
    finally:
        devnet.down()


def _progress(quiet: bool) -> Progress:
    return Progress(
        SpinnerColumn(finished_text="[green]✓[/]"),
        TextColumn("{task.description}"),
        BarColumn(bar_width=16),
        MofNCompleteColumn(),
        Elapsed(),
        console=Console(stderr=True),
        disable=quiet,
    )
