"""Measures the stream of each language's client beside that of the Python SDK.

    scripts/bench clients --transactions 5000 --rounds 21

The clients take turns on the same three nodes, each in a process of its own, and each round begins
with another one, because the ledger grows. Turns are short, as the machine's speed varies. All do
the same through their public interfaces: build, sign and stream updates of 256 random bytes to the
leader, which is their own member's node, with the same number in flight. A turn ends when the
followers have executed everything.

The nodes share the machine with the client. Once the cores are busy, a rate therefore shows the CPU
time that nodes and client take together, and the client's own time shows what it could do alone.
"""

import asyncio
import statistics
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import click
import pytest

from scripts.benchmark.load import KEYS, VALUE_BYTES
from scripts.benchmark.machine import cpu_seconds, machine
from scripts.benchmark.systems import ledger
from tests.support.clients.drivers import LANGUAGES, Client, running_driver
from twinledger.client.ledger import WINDOW


@dataclass(frozen=True, slots=True)
class Turn:
    """The transactions a second, and the CPU microseconds of one in the client and in all nodes."""

    rate: float
    client_us: float
    nodes_us: float

    @property
    def busy_cores(self) -> float:
        """The cores that client and nodes kept busy."""
        return self.rate * (self.client_us + self.nodes_us) / 1e6


async def _turn(nodes: ledger.Consortium, client: Client, count: int, window: int) -> Turn:
    pids = [client.driver.process.pid, nodes.servers.leader, *nodes.servers.followers]
    before, started = [*map(cpu_seconds, pids)], time.perf_counter()
    done = client.begin("benchmark", count=count, window=window, twins=KEYS, size=VALUE_BYTES)
    await asyncio.wrap_future(done)
    await nodes.settle()
    rate = count / (time.perf_counter() - started)
    own, *others = (
        (cpu_seconds(pid) - at) / count * 1e6 for pid, at in zip(pids, before, strict=True)
    )
    return Turn(rate, own, sum(others))


def _connect(nodes: ledger.Consortium, folder: Path, stack: ExitStack) -> list[Client]:
    layout, profile = nodes.devnet.layout, folder / "profile.toml"
    replace(layout.profile, first_node=nodes.leader.name).save(profile)
    key, clients = layout.key_file(layout.identity().name), []
    for language in LANGUAGES:
        try:
            driver = stack.enter_context(running_driver(language))
        except pytest.skip.Exception as missing:
            click.echo(f"{language} is not measured: {missing}")
        else:
            clients.append(stack.enter_context(driver.connect(profile, key)))
    return clients


async def _run(folder: Path, count: int, rounds: int, window: int) -> dict[str, list[Turn]]:
    async with ledger.consortium(folder / "ledger") as nodes:
        with ExitStack() as stack:
            clients = _connect(nodes, folder, stack)
            turns: dict[str, list[Turn]] = {each.driver.language: [] for each in clients}
            for client in clients:  # warms up; Node.js compiles what runs often
                await _turn(nodes, client, 2 * count, window)
            for _ in range(rounds):
                for client in clients:
                    turns[client.driver.language].append(await _turn(nodes, client, count, window))
                clients.append(clients.pop(0))
    return turns


def _row(language: str, turns: list[Turn], reference: list[Turn]) -> str:
    ratios = [own.rate / other.rate for own, other in zip(turns, reference, strict=True)]
    cells = (
        language,
        f"{statistics.median(each.rate for each in turns):,.0f}",
        f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})",
        f"{statistics.median(each.client_us for each in turns):,.0f}",
        f"{statistics.median(each.nodes_us for each in turns):,.0f}",
        f"{statistics.median(each.busy_cores for each in turns):.1f}",
    )
    return f"| {' | '.join(cells)} |"


_POSITIVE = click.IntRange(min=1)


@click.command(context_settings={"show_default": True})
@click.option("--transactions", default=5_000, type=_POSITIVE, help="How many each turn sends.")
@click.option("--rounds", default=21, type=_POSITIVE, help="The turns of each client.")
@click.option("--in-flight", default=WINDOW, type=_POSITIVE, help="The most that await an answer.")
def main(transactions: int, rounds: int, in_flight: int) -> None:
    """Prints the rate of the streams in Go and TypeScript, beside that of the Python SDK."""
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as directory:
        turns = asyncio.run(_run(Path(directory), transactions, rounds, in_flight))
    click.echo(f"Medians of {rounds} rounds on {machine()}. CPU time is for one transaction.\n")
    click.echo(
        "| client | transactions a second | of Python's rate in the same round"
        " | client's CPU, us | three nodes' CPU, us | busy cores |\n|---|--:|--:|--:|--:|--:|"
    )
    for language, own in turns.items():
        click.echo(_row(language, own, turns["python"]))
