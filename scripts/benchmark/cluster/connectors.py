"""Measures what an outbox costs: samples a second beside a batcher, which keeps nothing on disk.

    scripts/bench connectors --seconds 5

Each is given single samples of ten sensors for so long. The time ends when all are on the ledger.
"""

import asyncio
import itertools
import tempfile
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import click

from scripts.benchmark.cluster.telemetry import SENSORS
from scripts.benchmark.systems import ledger
from twinledger.client import Ledger
from twinledger.connectors import Outbox, Reading
from twinledger.ledger.errors import invariant

_START_US = 1_700_000_000_000_000
_numbers = itertools.count()

Sample = tuple[str, int, float]
"""A twin, a time and a value."""


async def _measure(
    label: str,
    give: Callable[[Sequence[Sample]], Awaitable[object]],
    flush: Callable[[], Awaitable[None]],
    at_once: int,
    seconds: float,
) -> None:
    count, started, cpu_seconds = 0, time.perf_counter(), time.process_time()
    while time.perf_counter() - started < seconds:
        numbers = itertools.islice(_numbers, at_once)
        await give([(ledger.twin_name(n % SENSORS), _START_US + n * 1000, n / 7) for n in numbers])
        count += at_once
    await flush()
    rate = count / (time.perf_counter() - started)
    cpu_us = (time.process_time() - cpu_seconds) / count * 1e6
    click.echo(f"| {label} | {rate:,.0f} | {cpu_us:,.0f} |")


async def _measure_batcher(client: Ledger, seconds: float) -> None:
    async with client.twins.batcher(max_age_seconds=1) as batcher:

        async def add(samples: Sequence[Sample]) -> None:
            for twin, time_us, value in samples:
                await batcher.add(twin, "flow", value, time_us)

        await _measure("batcher, in memory", add, batcher.flush, 1000, seconds)


async def _measure_outbox(outbox: Outbox, seconds: float) -> None:
    def put(samples: Sequence[Sample]) -> Awaitable[None]:
        return outbox.put([Reading(twin, "flow", at, value) for twin, at, value in samples])

    def put_each(samples: Sequence[Sample]) -> Awaitable[object]:
        return asyncio.gather(*(put([each]) for each in samples))

    await _measure("outbox, 1,000 in a call", put, outbox.flush, 1000, seconds)
    await _measure("outbox, 100 concurrent calls of one", put_each, outbox.flush, 100, seconds)
    await _measure("outbox, one call of one at a time", put, outbox.flush, 1, seconds)
    status = outbox.status()
    invariant(status.recorded == status.accepted, "the outbox has not recorded every sample")


async def _run(folder: Path, seconds: float) -> None:
    async with ledger.consortium(folder / "ledger") as nodes:
        client = nodes.client
        if client.profile is None or client.identity is None:
            raise click.ClickException("the benchmark's client has no profile or no identity")
        click.echo("| | samples a second | CPU of one in the connector, us |\n|---|--:|--:|")
        await _measure_batcher(client, seconds)
        outbox = Outbox(folder / "outbox.db", profile=client.profile, identity=client.identity)
        async with outbox:
            await _measure_outbox(outbox, seconds)


@click.command()
@click.option("--seconds", default=5.0, show_default=True, help="How long each rate is measured.")
def main(seconds: float) -> None:
    """Prints the rate of recording through an outbox, beside that of a batcher."""
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as directory:
        asyncio.run(_run(Path(directory), seconds))
