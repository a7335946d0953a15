"""Gives one node many hours of the steady load without its pauses, and prints the node's memory.

A node's write buffers and caches fill by bytes and blocks, so `steady` ends before they are full.
"""

import asyncio
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Final

import click

from scripts.benchmark.cluster import steady
from scripts.benchmark.machine import machine, memory_mb
from twinledger.client import Ledger, Samples, connect, operations
from twinledger.core.ledger.limits import HOUR_US, SECOND_US
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create

_EACH_TICK: Final = steady.RATE // 2 * steady.TICK_S
_TICK_US: Final = steady.TICK_S * SECOND_US
_TICKS_A_ROW: Final = HOUR_US // 2 // _TICK_US


async def _tick(ledger: Ledger, number: int, start_us: int) -> None:
    numbers = range(number * _EACH_TICK, (number + 1) * _EACH_TICK)
    await ledger.submit(*(operations.update_twin(steady.twin(n), set={"n": n}) for n in numbers))
    samples = {n: Samples([start_us + n * _TICK_US // _EACH_TICK], [20.5]) for n in numbers}
    await ledger.submit(*(operations.record(steady.twin(n), {"heat": samples[n]}) for n in numbers))
    await ledger.twins.get(steady.twin(number))


async def _run(devnet: Devnet, hours: float) -> None:
    layout, ticks = devnet.layout, round(hours * HOUR_US / _TICK_US)
    await devnet.up(steady.PATIENCE_S)
    node = devnet.process(layout.nodes[0]).find()
    if node is None:
        raise click.ClickException("the node has ended")
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        await steady.create_twins(ledger)
        start_us = time.time_ns() // 1000 - ticks * _TICK_US
        click.echo("| hours | least MB | median | most |\n|--:|--:|--:|--:|")
        for first in range(0, ticks, _TICKS_A_ROW):
            sizes = []
            for number in range(first, min(first + _TICKS_A_ROW, ticks)):
                await _tick(ledger, number, start_us)
                sizes.append(memory_mb(node.pid, "RssAnon"))
            figures = " | ".join(f"{each(sizes):.0f}" for each in (min, median, max))
            click.echo(f"| {(first + len(sizes)) * _TICK_US / HOUR_US:.2f} | {figures} |")


@click.command(context_settings={"show_default": True})
@click.option("--hours", default=16.0, type=click.FloatRange(min=0.01), help="Of the steady load.")
def main(hours: float) -> None:
    """Follows a node's memory until its buffers are full; an hour of load takes two minutes."""
    click.echo(machine())
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        devnet = Devnet(create(Path(folder) / "ledger", 1, name="memory"))
        try:
            asyncio.run(_run(devnet, hours))
        finally:
            devnet.down()
