"""Measures the OPC UA connector against node-opcua, into private series of two readers.

    scripts/bench opcua --machines 50 --seconds 30

Each machine has 100 variables that change each second. The connector is timed while it keeps up,
and then from its start after an outage of the same length until it has read the history.
"""

import asyncio
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import click
import psutil

from tests.support.connectors.node_opcua import VARIABLES_OF_A_MACHINE, NodeOpcua
from twinledger.connectors import read_status
from twinledger.core.ledger.errors import invariant
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout, profile_path


def _command(config: Path, *arguments: object) -> list[str]:
    words = "-m", "twinledger.cli", "connect", "opcua", "--config", config, *arguments
    return [sys.executable, *map(str, words)]


def _write_settings(folder: Path, layout: Layout, server: NodeOpcua) -> Path:
    first, config = folder / "server.toml", folder / "plant.toml"
    key = layout.key_file(f"{layout.default_member}/admin")
    first.write_text(f"""
        [ledger]
        profile = "{profile_path(layout.path)}"
        key = "{key}"
        [outbox]
        readers = ["member:{layout.members[-1]}"]
        [server]
        address = "{server.address}"
        {server.settings()}
    """)
    for command in (_command(first, "--browse", config), _command(config, "--create-twins", key)):
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)  # noqa: S603 - our own
    return config


def _start(config: Path, stack: ExitStack) -> psutil.Popen:
    process = psutil.Popen(_command(config), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    stack.enter_context(process)
    stack.callback(process.kill)
    invariant(b"Subscribed" in process.stdout.readline(), "the connector has ended")
    return process


def _measure(config: Path, server: NodeOpcua, seconds: int) -> str:
    outbox = config.with_name("outbox.sqlite")
    with ExitStack() as stack:
        process = _start(config, stack)
        server.until_stored(outbox)
        server.let_pass(3)  # the first readings also bind their series
        before, cpu_seconds = read_status(outbox), sum(process.cpu_times()[:2])
        server.let_pass(seconds)
        after, cpu_seconds = read_status(outbox), sum(process.cpu_times()[:2]) - cpu_seconds
        megabytes = process.memory_info().rss / 1e6
    server.let_pass(seconds)
    with ExitStack() as stack:
        started = time.perf_counter()
        _start(config, stack)
        server.until_stored(outbox)
        catching_up = time.perf_counter() - started
    rate = (after.accepted - before.accepted) / seconds
    cpu_us = cpu_seconds / (after.accepted - before.accepted) * 1e6
    figures = rate, after.waiting, cpu_us, megabytes, catching_up
    return f"| {' | '.join(f'{each:,.0f}' for each in figures)} |"


@click.command()
@click.option(
    "--machines",
    type=click.IntRange(1, 500),
    default=50,
    show_default=True,
    help=f"Each has {VARIABLES_OF_A_MACHINE} variables.",
)
@click.option(
    "--seconds",
    type=click.IntRange(1, 200),
    default=30,
    show_default=True,
    help="The length of the measurement, and of the outage.",
)
def main(machines: int, seconds: int) -> None:
    """Measures the OPC UA connector, while it keeps up and after an outage."""
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        server = stack.enter_context(NodeOpcua(Path(name, "server"), machines))
        devnet = Devnet(create(Path(name, "D"), 3))
        stack.callback(devnet.down)
        asyncio.run(devnet.up())
        row = _measure(_write_settings(Path(name), devnet.layout, server), server, seconds)
    click.echo(
        "| values a second | waiting at the end | CPU of one, us | memory, MB | catching up, s |"
    )
    click.echo(f"|--:|--:|--:|--:|--:|\n{row}")
