"""Measures `twinledger import` beside the SDK's own ways to send the same data.

    scripts/bench import --scale 0.1

Each measurement has three new nodes. An import's time is that of the whole command: its start,
reading, comparing and recording. Each is also run at a tenth of its size, to show how time grows.
"""

import asyncio
import json
import os
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

import click

from scripts.benchmark.cluster.telemetry import SENSORS, measure_rate
from scripts.benchmark.systems import ledger
from twinledger.client import Operation, Timestamp, operations
from twinledger.core.ledger.limits import HOUR_US, SECOND_US

SAMPLES: Final = 10_000_000
TWINS: Final = 100_000
HOURS: Final = 87_660
"""Ten years."""
_OPERATIONS_EACH: Final = 50
_START_US: Final = 1_420_070_400 * SECOND_US  # 2015
_WITH_PEAK: Final = (
    "import resource, subprocess, sys; subprocess.check_call(sys.argv[1:]);"
    " print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"
)
"""A process's peak memory starts at that of its parent, so a small one stands in between."""


class Run(NamedTuple):
    """One import: how much it recorded, its seconds, and its largest resident memory."""

    recorded: int
    seconds: float
    megabytes: float

    @property
    def rate(self) -> float:
        """Items a second."""
        return self.recorded / self.seconds


def _table(rows: int, columns: int, interval_us: int) -> Iterator[str]:
    chance = random.Random(0)  # noqa: S311
    yield ",".join(["time", *(f"sensor{number}" for number in range(columns))])
    for row in range(rows):
        values = (f"{chance.uniform(0, 100):.3f}" for _ in range(columns))
        yield ",".join([Timestamp(_START_US + row * interval_us).isoformat(), *values])


def _dense(samples: int) -> Iterator[str]:
    return _table(samples // SENSORS, SENSORS, SECOND_US)


def _hourly(hours: int) -> Iterator[str]:
    return _table(hours, 1, HOUR_US)


def _assets(count: int) -> Iterator[tuple[str, str, float, str]]:
    """Yields each asset's id, maker, power and parent, in a tree with ten children to a parent."""
    for number in range(count):
        parent = f"asset-{(number - 1) // 10}" if number else ""
        yield f"asset-{number}", f"Maker {number % 7}", number % 90 + 0.5, parent


def _register(count: int) -> Iterator[str]:
    yield "id,maker,power,parent"
    yield from (",".join(map(str, each)) for each in _assets(count))


@asynccontextmanager
async def _new_ledger() -> AsyncIterator[tuple[ledger.Consortium, Path]]:
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as directory:
        folder = Path(directory) / "ledger"
        async with ledger.consortium(folder) as nodes:
            yield nodes, folder


async def _imported(lines: Iterator[str], *options: str) -> Run:
    async with _new_ledger() as (_, folder):
        return await asyncio.to_thread(_run_command, folder, lines, options)


def _run_command(folder: Path, lines: Iterator[str], options: tuple[str, ...]) -> Run:
    file = folder.parent / "data.csv"
    with file.open("w") as stream:
        stream.writelines(f"{line}\n" for line in lines)
    words = ["import", str(file), "--devnet", str(folder), "--yes", "--json", *options]
    command = [sys.executable, "-c", _WITH_PEAK, sys.executable, "-m", "twinledger.cli", *words]
    environment = os.environ | {"XDG_STATE_HOME": str(folder.parent)}
    started = time.perf_counter()
    output = subprocess.check_output(command, env=environment, text=True)  # noqa: S603
    seconds = time.perf_counter() - started
    answer, _, peak = output.rstrip().rpartition("\n")
    recorded = sum(json.loads(answer)["result"]["recorded"].values())
    return Run(recorded, seconds, int(peak) * (1 if sys.platform == "darwin" else 1024) / 1e6)


async def _batcher_rate(seconds: float) -> float:
    async with _new_ledger() as (nodes, folder):
        return (await measure_rate(nodes.client, folder, seconds)).samples_per_s


async def _rate_of_transactions(count: int) -> float:
    """Returns the operations a second of a program that sends the register with `submit_many`."""
    creations = (
        operations.create_twin(name, set={"maker": maker, "power": power})
        for name, maker, power, _ in _assets(count)
    )
    relationships = (
        operations.relate(name, "partOf", parent) for name, *_, parent in _assets(count) if parent
    )
    async with _new_ledger() as (nodes, _):
        # The own member's node is the faster way, since no private paths need to be looked up.
        own = nodes.devnet.layout.nodes[0]
        client = nodes.followers.get(own, nodes.client)
        started, sent = time.perf_counter(), 0
        for phase in (creations, relationships):
            async for result in client.submit_many(_in_groups(phase), window=32):
                sent += len(result.receipt.events)
        return sent / (time.perf_counter() - started)


def _in_groups(items: Iterator[Operation]) -> Iterator[list[Operation]]:
    while group := [*islice(items, _OPERATIONS_EACH)]:
        yield group


async def _measure(scale: float) -> None:
    async def row(
        name: str, lines: Callable[[int], Iterator[str]], size: int, other: float, *options: str
    ) -> None:
        tenth, whole = [await _imported(lines(each), *options) for each in (size // 10, size)]
        ratio = f"{whole.rate / other:.2f} of {other:,.0f}" if other else ""
        click.echo(
            f"| {size:,} {name} | {whole.seconds:.1f} | {whole.seconds / tenth.seconds:.1f} |"
            f" {whole.rate:,.0f} | {ratio} | {whole.megabytes:.0f} |"
        )

    samples, twins, hours = (round(each * scale) for each in (SAMPLES, TWINS, HOURS))
    click.echo("| import | seconds | against a tenth | items a second | against the SDK | MB |")
    click.echo("|---|--:|--:|--:|--:|--:|")
    batcher = await _batcher_rate(20 * scale)
    await row(f"samples in {SENSORS} series", _dense, samples, batcher, "--twin", "logger")
    transactions = await _rate_of_transactions(twins)
    options = "--id", "id", "--relate", "partOf=parent"
    await row("twins with relationships", _register, twins, transactions, *options)
    await row("hourly samples", _hourly, hours, 0, "--twin", "meter")


@click.command()
@click.option(
    "--scale",
    type=click.FloatRange(0.001, 10),
    default=1.0,
    show_default=True,
    help="The share of the full sizes.",
)
def main(scale: float) -> None:
    """Prints the time and memory of importing samples, a register, and ten years by the hour."""
    asyncio.run(_measure(scale))
