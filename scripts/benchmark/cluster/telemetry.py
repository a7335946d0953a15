"""Measures recording: samples a second on three nodes, and the disk that one sample takes.

    scripts/bench telemetry --seconds 5 --csv readings.csv

The rate is that of one batcher, and includes converting, signing and sending. Disk is measured as
in ``disk``: the growth of a compacted folder between two points of one chain.
"""

import asyncio
import random
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import click

from scripts.benchmark.chain import BLOCK_US, TIME_US, Chain
from scripts.benchmark.machine import cpu_seconds
from scripts.benchmark.parts import disk
from scripts.benchmark.systems import ledger
from twinledger.bulk.readings.sources import SampleSource
from twinledger.client import Ledger, Operation, Samples, operations
from twinledger.client.delivery.loads import operations_of, pack
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.devnet.control import Devnet

SENSORS = 10
_START_US = TIME_US - 2 * 365 * 86_400_000_000
"""Long enough ago that no sample lies in the future."""

Flush = Mapping[str, Mapping[str, Samples]]
"""The samples that are sent together, by twin and series."""


@dataclass(frozen=True, slots=True)
class Sampling:
    """How often sensors measure, and how many samples of each are sent together."""

    description: str
    sensors: int
    interval_us: int
    samples_in_flush: int
    flushes: int
    """How many flushes are measured."""

    def flush(self, number: int) -> Flush:
        """Returns the samples of one flush: random values, at times that jitter by up to 1 ms."""
        chance = random.Random(number)  # noqa: S311
        start_us = _START_US + number * self.samples_in_flush * self.interval_us
        ticks_us = [start_us + tick * self.interval_us for tick in range(self.samples_in_flush)]
        return {
            ledger.twin_name(sensor): {
                "flow": Samples(
                    [each + chance.randrange(1_000) for each in ticks_us],
                    [chance.uniform(0, 100) for _ in ticks_us],
                )
            }
            for sensor in range(self.sensors)
        }


DENSE = Sampling("100 a second, sent every 10 seconds", SENSORS, 10_000, 1_000, 10)
SAMPLINGS = (
    DENSE,
    Sampling("1 a second, sent every minute", SENSORS, 1_000_000, 60, 60),
    Sampling("1 a second, sent every 10 seconds", SENSORS, 1_000_000, 10, 60),
    Sampling("12 an hour, sent every hour", SENSORS, 300_000_000, 12, 48),
    Sampling("12 an hour, one sensor, imported a month at a time", 1, 300_000_000, 8_640, 2),
)
_FIRST_FLUSHES = 20


@dataclass(frozen=True, slots=True)
class Rate:
    """Samples a second, and the CPU time of one sample in the client and in each node."""

    samples_per_s: float
    client_cpu_us: float
    node_cpu_us: float

    def __str__(self) -> str:
        return (
            f"{self.samples_per_s:,.0f} samples a second on {ledger.NODES} nodes; CPU time of a"
            f" sample: {self.client_cpu_us:.1f} us in the client, {self.node_cpu_us:.1f} us a node"
        )


async def measure_rate(client: Ledger, folder: Path, seconds: float) -> Rate:
    """Records dense samples through a batcher for so long, on the devnet in `folder`."""
    values = [random.uniform(0, 100) for _ in range(DENSE.samples_in_flush)]  # noqa: S311
    count, nodes_s, client_s = 0, _cpu_seconds(folder), time.process_time()
    started = time.perf_counter()
    async with client.twins.batcher() as batcher:
        while time.perf_counter() - started < seconds:
            start_us = _START_US + count // SENSORS * DENSE.interval_us
            times_us = range(
                start_us, start_us + len(values) * DENSE.interval_us, DENSE.interval_us
            )
            for sensor in range(SENSORS):
                await batcher.record(ledger.twin_name(sensor), {"flow": Samples(times_us, values)})
            count += SENSORS * len(values)
    rate = count / (time.perf_counter() - started)
    client_s, nodes_s = time.process_time() - client_s, _cpu_seconds(folder) - nodes_s
    return Rate(rate, client_s / count * 1e6, nodes_s / ledger.NODES / count * 1e6)


def _cpu_seconds(folder: Path) -> float:
    """Returns the CPU time that a devnet's nodes have used."""
    devnet = Devnet.open(folder)
    pids = [pid for node in devnet.layout.nodes if (pid := devnet.process(node).pid)]
    if len(pids) < len(devnet.layout.nodes):
        raise click.ClickException("a node has stopped")
    return sum(map(cpu_seconds, pids))


def bytes_per_sample(sampling: Sampling, *, pruned: bool) -> float:
    """Returns by how much a data folder grows with each sample."""
    first = min(_FIRST_FLUSHES, sampling.flushes)
    flushes = [sampling.flush(number) for number in range(first + sampling.flushes)]
    return _growth(flushes[:first], flushes[first:], pruned)


def _growth(first: list[Flush], measured: list[Flush], pruned: bool) -> float:
    before, after = (
        disk.folder_bytes(partial(_record, flushes), pruned)
        for flushes in (first, first + measured)
    )
    series = [each for flush in measured for twin in flush.values() for each in twin.values()]
    return (after - before) / sum(map(len, series))


def _record(flushes: Iterable[Flush], chain: Chain) -> None:
    """Appends a block for each transaction, and then enough empty ones for all to be pruned."""
    chain.configuration()
    salts = random.Random(0)  # noqa: S311
    for each in _transactions(flushes):
        disk.commit(chain, [chain.sign(chain.height + 1, *each, salt=salts.getrandbits(128))])
    for _ in range(disk.LIFETIME_US // BLOCK_US + disk.KEPT_HEIGHTS):
        disk.commit(chain, [])


def _transactions(flushes: Iterable[Flush]) -> Iterator[list[Operation]]:
    yield [operations.create_twin(ledger.twin_name(sensor)) for sensor in range(SENSORS)]
    for flush in flushes:
        yield from map(operations_of, pack(flush, DEFAULT_LIMITS))


async def _rate_on_new_devnet(seconds: float) -> Rate:
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as directory:
        folder = Path(directory) / "ledger"
        async with ledger.consortium(folder) as nodes:
            return await measure_rate(nodes.client, folder, seconds)


@click.command()
@click.option("--seconds", default=5.0, show_default=True, help="How long the rate is measured.")
@click.option("--csv", "file", type=Path, help="Also measure the disk for importing this file.")
def main(seconds: float, file: Path | None) -> None:
    """Prints the rate of recording, and the bytes of a sample by how samples are sent."""
    click.echo(f"{asyncio.run(_rate_on_new_devnet(seconds))}\n")
    click.echo("| samples of each sensor | bytes a sample | of these, for ever |\n|---|--:|--:|")
    for sampling in SAMPLINGS:
        kept, pruned = (bytes_per_sample(sampling, pruned=each) for each in (False, True))
        click.echo(f"| {sampling.description} | {kept:.1f} | {pruned:.1f} |")
    if file is not None:
        # The zone has no bearing on the size.
        content = SampleSource.read(file, default_zone="UTC").usual()
        flush = {ledger.twin_name(0): {"flow": Samples(content.times_us, content.values)}}
        kept, pruned = (_growth([], [flush], each) for each in (False, True))
        click.echo(f"| {file.name}, imported | {kept:.1f} | {pruned:.1f} |")
