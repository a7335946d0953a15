"""Measures what an outbox costs: samples a second beside a batcher, which keeps nothing on disk.

    scripts/bench connectors --seconds 5

Each is given single samples of ten sensors for so long. The time ends when all are on the ledger.
The MQTT connector gets them from Mosquitto with QoS 1, if that and its clients are installed.
"""

import asyncio
import itertools
import json
import shutil
import subprocess
import tempfile
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import click

from scripts.benchmark.cluster.telemetry import SENSORS
from scripts.benchmark.systems import ledger
from scripts.benchmark.systems.mqtt import broker, mosquitto
from twinledger.client import Ledger
from twinledger.connectors import Outbox, Reading, read_status
from twinledger.core.ledger.errors import invariant
from twinledger.devnet.creation import HOST
from twinledger.devnet.layout import Layout, profile_path
from twinledger.plugins.mqtt import running
from twinledger.plugins.mqtt.settings import Settings
from twinledger.system.rpc import cancel_and_wait

_START_US = 1_700_000_000_000_000
_numbers = itertools.count()
_PUBLISHED_AHEAD = 10_000
_MQTT_FORMS = {
    "JSON with a time": {"value_at": "v", "time_at": "t", "time_unit": "us"},
    "bare numbers": {},
}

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


async def _measure_mqtt(layout: Layout, folder: Path, port: int, form: str, seconds: float) -> None:
    """Runs the connector in this process. Each call of `mosquitto_pub` plays one sensor."""
    name, sent = form.split(maxsplit=1)[0], 0
    file, subscribed = folder / f"{name}.db", asyncio.Event()
    mapping = {"topic": f"{name}/{{twin}}", "twin": "{twin}", "series": name, **_MQTT_FORMS[form]}
    settings = Settings.model_validate(
        {
            "ledger": {"profile": profile_path(layout.path)},
            "broker": {"address": f"{HOST}:{port}", "client_id": name, "tls": False},
            "outbox": {"file": file},
            "readings": [mapping],
        }
    )
    connector = asyncio.create_task(
        running.run(settings, layout.identity(), lambda _: None, lambda _: subscribed.set())
    )

    async def until(condition: Callable[[], bool]) -> None:
        while not condition():
            invariant(not connector.done() and not read_status(file).rejected, "it has failed")
            await asyncio.sleep(0.05)

    async def publish(samples: Sequence[Sample]) -> None:
        nonlocal sent
        lines = [json.dumps({"v": v, "t": t} if _MQTT_FORMS[form] else v) for _, t, v in samples]
        topic = f"{name}/{ledger.twin_name(sent // len(samples) % SENSORS)}"
        command = ["mosquitto_pub", "-h", HOST, "-p", str(port), "-q", "1", "-l", "-t", topic]
        await asyncio.to_thread(
            subprocess.run, command, input="\n".join(lines).encode(), check=True
        )
        sent += len(samples)
        await until(lambda: read_status(file).accepted >= sent - _PUBLISHED_AHEAD)

    async def flush() -> None:
        await until(lambda: read_status(file).recorded == sent)

    try:
        await asyncio.wait_for(subscribed.wait(), 60)
        at_once = min(_PUBLISHED_AHEAD // 2, 1 + int(1000 * seconds))
        await _measure(f"MQTT, {form}", publish, flush, at_once, seconds)
    finally:
        await cancel_and_wait(connector)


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
        program = mosquitto()
        if program is None or not shutil.which("mosquitto_pub"):
            click.echo("\nMQTT is not measured: sudo apt-get install mosquitto mosquitto-clients")
            return
        with broker(program, folder) as port:
            for form in _MQTT_FORMS:
                await _measure_mqtt(nodes.devnet.layout, folder, port, form, seconds)


@click.command()
@click.option("--seconds", default=5.0, show_default=True, help="How long each rate is measured.")
def main(seconds: float) -> None:
    """Prints the rate of recording through an outbox and through MQTT, beside that of a batcher."""
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as directory:
        asyncio.run(_run(Path(directory), seconds))
