"""Measures how long an idle consortium accepts no writes after its leader gets SIGKILL."""

import asyncio
import json
import tempfile
import time
from dataclasses import asdict, dataclass
from pathlib import Path

import click

from scripts.benchmark.machine import machine
from twinledger.client import connect
from twinledger.client.operations import create_twin
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.server.configuration import ConsensusSection

NODES = 4


@dataclass(frozen=True, slots=True)
class Failovers:
    """For each trial, the seconds from the kill to the first write acknowledged after it."""

    outages: tuple[float, ...]
    election_timeout: float
    """The minimum election timeout in seconds; a node picks one between this and twice this."""

    @property
    def within_two(self) -> int:
        """How many trials took at most two election timeouts."""
        return sum(outage <= 2 * self.election_timeout for outage in self.outages)


@click.command()
@click.option("--trials", default=20, show_default=True, help="How often the leader is killed.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def main(trials: int, as_json: bool) -> None:
    """Kills the leader of four nodes, and prints how soon writes are accepted again."""
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        result = asyncio.run(measure(Path(folder) / "ledger", trials))
    if as_json:
        click.echo(json.dumps({"machine": machine(), **asdict(result)}))
        return
    ordered = sorted(result.outages)
    click.echo(machine())
    click.echo(f"writes accepted again after, s: {' '.join(f'{each:.2f}' for each in ordered)}")
    click.echo(
        f"within two election timeouts ({2 * result.election_timeout:.2f} s):"
        f" {result.within_two} of {trials}"
    )


async def measure(folder: Path, trials: int) -> Failovers:
    """Kills the leader repeatedly, each time with all four nodes up and idle."""
    devnet = Devnet(create(folder, NODES, name="failover"))
    try:
        await devnet.up()
        outages = tuple([await _trial(devnet, number) for number in range(trials)])
    finally:
        devnet.down()
    settings = ConsensusSection()
    return Failovers(outages, settings.election_ticks * settings.tick_ms / 1000)


async def _trial(devnet: Devnet, number: int) -> float:
    layout = devnet.layout
    await devnet.up()  # all nodes answer and follow one leader
    leader = (await devnet.resolve("leader")).name
    others = [node.client_address for node in layout.nodes if node.name != leader]
    async with connect(
        others, profile=layout.profile, identity=layout.identity(), discover=False
    ) as ledger:
        await ledger.submit(create_twin(f"before-{number}"))
        await devnet.kill(leader)
        killed = time.perf_counter()
        await ledger.submit(create_twin(f"after-{number}"))
        outage = time.perf_counter() - killed
    await devnet.restart(leader)
    return outage
