"""A plant's client, in a process of its own so that its time and memory are its own.

It prints a line when it is ready. A batcher or an outbox then reads lines of times, sends a reading
of each series for them, and prints a line when they are in blocks. MQTT's come from the broker.
"""

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from contextlib import suppress
from importlib import import_module
from itertools import islice
from pathlib import Path
from typing import Final

import click

from scripts.benchmark.plant.shapes import Shape
from twinledger.client import connect
from twinledger.connectors import Outbox, Reading
from twinledger.devnet.layout import Layout, profile_path
from twinledger.plugins.mqtt import running
from twinledger.plugins.mqtt.settings import Settings

_UNTIL_FLUSH_SECONDS: Final = 3600
_TIME_CHECKS: Final = ("plans.time_checks", "writing.time_checks")
"""The module, and its name in release 1.1.0."""


def _simulate_age(*, has_waited: bool) -> None:
    """The SDK reads each twin to look for repeats only if its samples have waited for a minute."""
    changes = {"THOROUGH_READS": 0} | (
        {"_TRUST_SECONDS": 0} if has_waited else {"_FRESH_US": 2**62}
    )
    for name in _TIME_CHECKS:
        with suppress(ModuleNotFoundError):
            constants = vars(import_module(f"twinledger.client.{name}"))
            if changes.keys() <= constants.keys():
                constants.update(changes)
                return
    raise click.ClickException("this SDK's check for repeated samples is not where it is expected")


async def _orders() -> AsyncIterator[list[int]]:
    click.echo()
    while line := await asyncio.to_thread(sys.stdin.readline):
        yield json.loads(line)
        click.echo()


async def _batcher(layout: Layout, shape: Shape) -> None:
    async with (
        connect(profile=layout.profile, identity=layout.identity(), timeout_seconds=300) as ledger,
        ledger.twins.batcher(max_samples=10**7, max_age_seconds=_UNTIL_FLUSH_SECONDS) as batcher,
    ):
        async for seconds in _orders():
            for twin_id, name, time_us, value in shape.readings(seconds):
                await batcher.add(twin_id, name, value, time_us)
            await batcher.flush()


async def _outbox(layout: Layout, shape: Shape, file: Path) -> None:
    async with Outbox(
        file,
        profile=layout.profile,
        identity=layout.identity(),
        max_age_seconds=_UNTIL_FLUSH_SECONDS,
    ) as outbox:
        async for seconds in _orders():
            readings = shape.readings(seconds)
            while part := [Reading(*each) for each in islice(readings, 1_000)]:
                await outbox.put(part)
            await outbox.flush()


async def _mqtt(layout: Layout, file: Path, broker: str) -> None:
    mapping = {"topic": "plant/{twin}/{name}", "twin": "{twin}", "series": "{name}"}
    settings = Settings.model_validate(
        {
            "ledger": {"profile": profile_path(layout.path)},
            "broker": {"address": broker, "client_id": "plant", "tls": False},
            "outbox": {"file": file},
            "readings": [mapping | {"value_at": "v", "time_at": "t", "time_unit": "us"}],
        }
    )
    await running.run(
        settings, layout.identity(), lambda it: click.echo(it, err=True), lambda _: click.echo()
    )


async def _run(kind: str, devnet: str, file: str, shape_json: str, broker: str) -> None:
    _simulate_age(has_waited=kind == "outbox")
    layout, shape = Layout.load(devnet), Shape(*json.loads(shape_json))
    if kind == "mqtt":
        await _mqtt(layout, Path(file), broker)
    elif kind == "outbox":
        await _outbox(layout, shape, Path(file))
    else:
        await _batcher(layout, shape)


if __name__ == "__main__":
    asyncio.run(_run(*sys.argv[1:]))
