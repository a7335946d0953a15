"""Measures one Kafka connector: JSON messages a second into private series of two readers.

    scripts/bench kafka --messages 1000000 --series 10000

Each message has one reading, and the series take turns. Once the connector has bound them, it
is paused while the messages are produced, and timed until all are on the ledger.
"""

import asyncio
import sys
import tempfile
import time
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

import click
import psutil
from confluent_kafka import Producer

from tests.support import engines
from twinledger.client import Ledger, connect, operations
from twinledger.core.ledger.errors import invariant
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout, profile_path
from twinledger.plugins.kafka.positions import Positions

TOPIC: Final = "readings"
POSITIONS: Final = "kafka-plant"
SENSORS: Final = 10
"""The series of each twin."""


def write_settings(folder: Path, layout: Layout, address: str, session_seconds: int) -> Path:
    """Writes the connector's file."""
    file = folder / "plant.toml"
    file.write_text(f"""
        [ledger]
        profile = "{profile_path(layout.path)}"
        key = "{layout.key_file(f"{layout.default_member}/admin")}"
        positions = "{POSITIONS}"
        [cluster]
        brokers = "{address}"
        tls = false
        session_timeout_seconds = {session_seconds}
        [[readings]]
        topic = "{TOPIC}"
        twin = "{{key}}"
        series = "{{field.sensor}}"
        value_at = "value"
        time_at = "time"
        time_unit = "ms"
        readers = ["member:{layout.members[-1]}"]
    """)
    return file


def produce(address: str, numbers: range, series: int, start_ms: int) -> None:
    """Sends message n to series n modulo `series`, with the value n / 4."""
    options = {"enable.idempotence": True, "queue.buffering.max.messages": 0, "log_level": 0}
    producer = Producer({"bootstrap.servers": address, **options})
    for n in numbers:
        twin, sensor = divmod(n % series, SENSORS)
        at_ms = start_ms + n // series * 1000
        payload = f'{{"sensor": "s{sensor}", "value": {n / 4}, "time": {at_ms}}}'
        producer.produce(TOPIC, payload, f"machine-{twin}")
    invariant(producer.flush(300) == 0, "Kafka does not take the messages")


async def _until_recorded(
    ledger: Ledger, count: int, connector: asyncio.subprocess.Process
) -> None:
    while True:
        positions = (await Positions.read(ledger, POSITIONS)).of.values()
        invariant(connector.returncode is None, "the connector has ended")
        invariant(not any(each.letters for each in positions), "messages were rejected")
        if sum(each.offset for each in positions) == count:
            return
        await asyncio.sleep(0.5)


async def _run(folder: Path, address: str, messages: int, series: int) -> None:
    devnet, start_ms = (
        Devnet(create(folder / "D", 3)),
        (int(time.time()) - messages // series) * 1000,
    )
    async with AsyncExitStack() as stack:
        stack.callback(devnet.down)
        await devnet.up()
        layout = devnet.layout
        ledger = await stack.enter_async_context(
            connect(profile=layout.profile, identity=layout.identity())
        )
        twin_ids = [POSITIONS, *(f"machine-{n}" for n in range(series // SENSORS + 1))]
        for start in range(0, len(twin_ids), 200):
            await ledger.submit(*map(operations.create_twin, twin_ids[start : start + 200]))
        produce(address, range(series), series, start_ms)
        command = (
            "-m",
            "twinledger.cli",
            "connect",
            "kafka",
            write_settings(folder, layout, address, 300),
        )
        connector = await asyncio.create_subprocess_exec(
            sys.executable, *command, stdout=asyncio.subprocess.DEVNULL
        )
        stack.push_async_callback(connector.wait)
        stack.callback(connector.kill)
        await _until_recorded(ledger, series, connector)
        (process := psutil.Process(connector.pid)).suspend()
        produce(address, range(series, series + messages), series, start_ms)
        started, cpu_seconds = time.perf_counter(), sum(process.cpu_times()[:2])
        process.resume()
        await _until_recorded(ledger, series + messages, connector)
        rate = messages / (time.perf_counter() - started)
        cpu_us = (sum(process.cpu_times()[:2]) - cpu_seconds) / messages * 1e6
        click.echo(
            "| messages a second | CPU of one in the connector, us | memory, MB |\n|--:|--:|--:|"
        )
        click.echo(f"| {rate:,.0f} | {cpu_us:,.1f} | {process.memory_info().rss / 1e6:,.0f} |")


@click.command()
@click.option(
    "--messages",
    type=click.IntRange(1),
    default=1_000_000,
    show_default=True,
    help="How many are timed.",
)
@click.option(
    "--series", type=click.IntRange(1), default=10_000, show_default=True, help="Ten for each twin."
)
def main(messages: int, series: int) -> None:
    """Measures one Kafka connector that records private series."""
    with tempfile.TemporaryDirectory() as folder, engines.kafka(Path(folder, "kafka")) as broker:
        broker.make_topic(TOPIC, 6)
        asyncio.run(_run(Path(folder), broker.address, messages, series))
