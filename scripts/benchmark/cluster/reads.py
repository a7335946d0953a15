"""Measures plain and proven reads through the SDK, and a proven list of many twins.

    scripts/bench reads --in-flight 1,16 --seconds 5

A twin has eight properties, as a pump might. Both kinds of read go to the leader of the same three
nodes, first while they are idle, then while another client writes. In the second case every proof
refers to a newer head, which the client must check first, and the CPU times include the writes.
"""

import asyncio
import itertools
import json
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

import click

from scripts.benchmark.load import KEYS, Driver, Load, calls
from scripts.benchmark.machine import machine
from scripts.benchmark.measuring import Servers, measure
from scripts.benchmark.speed.main import numbers
from scripts.benchmark.systems import ledger
from twinledger.client import Ledger, Operation
from twinledger.client.operations import create_twin, increment_property, update_twin
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create

LISTED: Final = 10_000
_TWINS_IN_TRANSACTION: Final = 250


@dataclass(frozen=True, slots=True)
class Reads:
    """Twins read in a second, and the CPU time for one: of the node and of the client."""

    rate: float
    node_us: float
    client_us: float


@dataclass(frozen=True, slots=True)
class Readers:
    """Two clients of one node, of which only `proven` verifies, and the number of twins."""

    plain: Ledger
    proven: Ledger
    servers: Servers
    twins: int

    async def gets(self, load: Load, warm_up: float) -> dict[str, Reads]:
        """Reads the twins in turn, with one client and then with the other."""
        return {
            "plain": await self._gets(self.plain, load, warm_up),
            "proven": await self._gets(self.proven, load, warm_up),
        }

    async def _gets(self, client: Ledger, load: Load, warm_up: float) -> Reads:
        names = (ledger.twin_name(number, self.twins) for number in itertools.count())

        def workload(_count: int) -> Driver:
            return calls(lambda _: client.twins.get(next(names)))

        figures = await measure(workload, load, warm_up, self.servers)
        seconds = figures.cpu_seconds
        return Reads(figures.rate, seconds["leader"] * 1000, seconds["client"] * 1000)

    async def listing(self) -> Reads:
        """Lists all twins once, with proofs."""
        started, before, listed = time.perf_counter(), self.servers.cpu_seconds(), 0
        async for _ in self.proven.twins.list():
            listed += 1
        seconds, after = time.perf_counter() - started, self.servers.cpu_seconds()
        if listed != self.twins:
            raise RuntimeError(f"{listed} of {self.twins} twins were listed")
        node_us, client_us = (
            (after[each] - before[each]) / listed * 1e6 for each in ("leader", "client")
        )
        return Reads(listed / seconds, node_us, client_us)


@asynccontextmanager
async def readers(folder: Path, twins: int) -> AsyncIterator[Readers]:
    """Runs three new nodes with so many twins."""
    devnet = Devnet(create(folder, ledger.NODES, name="reads"))
    async with (
        ledger.running(devnet) as nodes,
        ledger.client_of(devnet, nodes.leader, verify=False) as plain,
    ):
        pumps = (_pump(number, twins) for number in range(twins))
        while group := list(itertools.islice(pumps, _TWINS_IN_TRANSACTION)):
            await nodes.client.submit(*group, certified=True)
        await nodes.settle()
        yield Readers(
            plain, nodes.client, Servers(nodes.servers.leader, nodes.servers.followers), twins
        )


def _pump(number: int, twins: int) -> Operation:
    return create_twin(
        ledger.twin_name(number, twins),
        set={
            "flow": 12.5 + number / 7,
            "pressure": 3.2 + number / 1000,
            "hours": 18_000 + number,
            "running": number % 3 > 0,
            "serial": f"KSB-2019-{number:07}",
            "description": f"Booster pump {number} of the northern supply zone, line B",
            "position": [48.1 + number / 1e5, 11.5 + number / 1e5],
        },
        desired={"speed": 1_450},
    )


@click.command(context_settings={"show_default": True})
@click.option(
    "--in-flight", default="1,16", type=numbers, metavar="N,...", help="One run for each."
)
@click.option("--seconds", default=5.0, help="How long each run is measured.")
@click.option("--warm-up", default=1.0, help="Seconds before that.")
@click.option("--listed", default=LISTED, type=click.IntRange(1), help="The twins of the list.")
@click.option("--json", "file", type=Path, metavar="FILE", help="Also write the results here.")
def main(
    in_flight: tuple[int, ...], seconds: float, warm_up: float, listed: int, file: Path | None
) -> None:
    """Reads a thousand twins in turn, lists many, and prints the rates and the CPU times."""
    loads = [Load(number, seconds) for number in in_flight]
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        rows = asyncio.run(_measure(Path(folder), loads, warm_up, listed))
    click.echo(machine())
    click.echo("| read | twins a second | node's CPU, µs | client's CPU, µs |\n|---|--:|--:|--:|")
    for name, row in rows.items():
        click.echo(f"| {name} | {row.rate:,.0f} | {row.node_us:,.0f} | {row.client_us:,.0f} |")
    if file:
        results = {"machine": machine(), "reads": {name: asdict(rows[name]) for name in rows}}
        file.write_text(json.dumps(results, indent=1) + "\n")


async def _measure(
    folder: Path, loads: list[Load], warm_up: float, listed: int
) -> dict[str, Reads]:
    rows = {}
    async with readers(folder / "gets", KEYS) as clients:
        for written, load in itertools.product((False, True), loads):
            async with _writing(clients.plain, written):
                for kind, row in (await clients.gets(load, warm_up)).items():
                    rows[f"{kind}, {load.in_flight} in flight{', one writes' * written}"] = row
    async with readers(folder / "list", listed) as clients:
        rows[f"proven list of {listed:,}"] = await clients.listing()
    return rows


@asynccontextmanager
async def _writing(client: Ledger, wanted: bool) -> AsyncIterator[None]:
    """Writes sequentially in the background, if wanted; a failed write fails the run."""
    over = asyncio.Event()

    async def write() -> None:
        while wanted and not over.is_set():
            await client.submit(update_twin(ledger.twin_name(0), [increment_property("hours", 1)]))

    async with asyncio.TaskGroup() as group:
        group.create_task(write())
        yield
        over.set()
