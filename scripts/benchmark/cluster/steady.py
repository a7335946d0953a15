"""Offers a fixed load to three nodes, a mirror and an MQTT connector, which must stay level.

Every four seconds it sends one transaction of updates, as many samples through Mosquitto, a REST
read and a proven read, and waits for no answer. Now and then a sample is hot, so the mirror
triggers a rule. Alarms and updates go to a webhook. An answer is slow if it takes over a second.
"""

import asyncio
import itertools
import json
import sqlite3
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable
from contextlib import AsyncExitStack, closing
from pathlib import Path
from statistics import median
from typing import Final

import click
import httpx2
import psutil
from paho.mqtt import client as paho
from paho.mqtt.enums import CallbackAPIVersion

from scripts.benchmark.machine import cpu_seconds, machine, memory_mb
from scripts.benchmark.systems.ledger import NODES, twin_name
from scripts.benchmark.systems.mqtt import broker, mosquitto
from tests.support.mirror.receiving import Receiving, write_webhooks
from twinledger.client import Ledger, connect, operations
from twinledger.client.rule_text import parse_rule
from twinledger.core.ledger.errors import LedgerError
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import HOST, create
from twinledger.devnet.layout import DEFAULT_IDENTITY, profile_path

_TWINS: Final = [twin_name(number) for number in range(100)]
_PROVEN: Final = _TWINS[::25]
"""The twins whose histories are also read with proofs. All would take a quarter of the run."""
RATE, TICK_S, _HOT_EVERY = 20, 4, 499
_RULE: Final = 'rule hot for model "Pump" when telemetry.heat > 90 for 1s then raise hot'
PATIENCE_S: Final = 300
_GROWTH: Final = {"MB": (1.1, 0), "files": (1.0, 5), "threads": (1.0, 5), "CPU us": (1.25, 0)}
"""The factor and the amount by which each figure of a process may grow."""

Figures = dict[tuple[str, str], float]
"""The figures of one interval, by process and unit."""


class Load:
    """The offered load and its answers. Updates and samples have numbers, which select the twin."""

    def __init__(self, ledger: Ledger, rest: httpx2.AsyncClient, mqtt: paho.Client) -> None:
        self.ledger, self.rest, self.mqtt = ledger, rest, mqtt
        self.counts, self.offered = Counter[str](updates=0, samples=0, slow=0), 0
        self.updates: list[range] = []
        mqtt.on_publish = lambda *_: self.counts.update(["samples"])

    async def offer(self, each_second: int, seconds: int) -> None:
        """Offers so many updates and as many samples each second, and waits for the answers."""
        start_s, start_us = time.monotonic(), time.time_ns() // 1000
        async with asyncio.TaskGroup() as tasks:
            for second in range(0, seconds, TICK_S):
                numbers = range(self.offered, self.offered + each_second * TICK_S)
                self.offered = numbers.stop
                for n in numbers:
                    time_us = start_us + n * 1_000_000 // each_second
                    sample = {"t": time_us, "v": 20.5 if n % _HOT_EVERY else 95.5}
                    self.mqtt.publish(f"plant/{twin(n)}", json.dumps(sample), qos=1)
                twin_id = twin(second // TICK_S)
                for call in (
                    self._update(numbers),
                    self.ledger.twins.get(twin_id),
                    self._get(twin_id),
                ):
                    tasks.create_task(self._count(call))
                await asyncio.sleep(start_s + second + TICK_S - time.monotonic())

    async def _update(self, numbers: range) -> None:
        await self.ledger.submit(*(operations.update_twin(twin(n), set={"n": n}) for n in numbers))
        self.updates.append(numbers)
        self.counts["updates"] += len(numbers)

    async def _get(self, twin_id: str) -> None:
        (await self.rest.get(f"twins/{twin_id}")).raise_for_status()

    async def _count(self, call: Awaitable[object]) -> None:
        started_s = time.monotonic()
        try:
            await call
        except (LedgerError, httpx2.HTTPError) as error:
            self.counts[error.code.name if isinstance(error, LedgerError) else "REST errors"] += 1
        self.counts["slow"] += time.monotonic() - started_s > 1


def twin(number: int) -> str:
    """Returns the twin that gets an update or a sample."""
    return _TWINS[number % len(_TWINS)]


async def create_twins(ledger: Ledger) -> None:
    """Creates the twins, under a rule that sees each sample."""
    rule = operations.add_rule(parse_rule(_RULE)), operations.accept_rule("utility/hot", 1)
    await ledger.submit(*rule, *(operations.create_twin(it, model="Pump") for it in _TWINS))


async def _start(stack: AsyncExitStack, devnet: Devnet, url: str) -> tuple[Load, dict[str, int]]:
    """Starts everything, and returns the load and the ids of the processes."""
    layout, folder = devnet.layout, devnet.layout.path.parent
    stack.callback(devnet.down)
    await devnet.up(PATIENCE_S)
    client = connect(profile=layout.profile, identity=layout.identity(), timeout_seconds=60)
    ledger = await stack.enter_async_context(client)
    await create_twins(ledger)
    devnet.mirror.folder.mkdir(mode=0o700)
    write_webhooks(devnet.mirror.folder / "webhooks.toml", {"url": url, "after": 0})
    devnet.mirror.start(layout)
    port = stack.enter_context(broker(mosquitto() or "mosquitto", folder))
    key = layout.key_file(f"{layout.default_member}/{DEFAULT_IDENTITY}")
    (folder / "plant.toml").write_text(
        f'ledger = {{profile = "{profile_path(layout.path)}", key = "{key}"}}\n'
        f'broker = {{address = "{HOST}:{port}", client_id = "steady", tls = false}}\n'
        f"outbox.max_age_seconds = {TICK_S}\n"
        '[[readings]]\ntopic = "plant/{twin}"\ntwin = "{twin}"\nseries = "heat"\n'
        'value_at = "v"\ntime_at = "t"\ntime_unit = "us"\n'
    )
    command = sys.executable, "-m", "twinledger.cli", "connect", "mqtt", "--config", "plant.toml"
    with (folder / "connector.log").open("w") as log:
        connector = psutil.Popen(command, cwd=folder, stdout=log, stderr=log)
    stack.callback(connector.wait)
    stack.callback(connector.terminate)
    async with asyncio.timeout(PATIENCE_S):
        while "Subscribed" not in (folder / "connector.log").read_text():  # noqa: ASYNC110
            await asyncio.sleep(0.2)
    mirror = await asyncio.to_thread(devnet.mirror.wait, PATIENCE_S, caught_up=True)
    rest = httpx2.AsyncClient(
        base_url=f"{mirror}/api/v1/", headers=devnet.mirror.headers(), timeout=60, trust_env=False
    )
    mqtt = paho.Client(CallbackAPIVersion.VERSION2)
    mqtt.connect(HOST, port)
    mqtt.loop_start()
    stack.callback(mqtt.loop_stop)
    stack.callback(mqtt.disconnect)
    processes = {node.name: devnet.process(node).find() for node in layout.nodes}
    pids = {
        name: it.pid for name, it in (processes | {"mirror": devnet.mirror.find()}).items() if it
    }
    load = Load(ledger, await stack.enter_async_context(rest), mqtt)
    return load, pids | {"connector": connector.pid}


async def _watch(load: Load, pids: dict[str, int], period_s: float, rows: list[Figures]) -> None:
    """Prints and appends the figures of each period. CPU time is for one update or sample."""
    first_term, start_s = (await load.ledger.status()).term, time.monotonic()
    for number in itertools.count(1):
        cpu_s, since_s = {name: cpu_seconds(pid) for name, pid in pids.items()}, time.monotonic()
        before = load.counts["updates"] + load.counts["samples"]
        await asyncio.sleep(start_s + number * period_s - TICK_S / 8 - time.monotonic())
        writes = max(1, load.counts["updates"] + load.counts["samples"] - before)
        row: Figures = {("all", "writes a second"): writes / (time.monotonic() - since_s)}
        for name, pid in pids.items():
            process = psutil.Process(pid)
            row[name, "MB"] = memory_mb(pid, "RssAnon")
            row[name, "files"], row[name, "threads"] = process.num_fds(), process.num_threads()
            row[name, "CPU us"] = (cpu_seconds(pid) - cpu_s[name]) / writes * 1e6
        rows.append(row)
        try:
            node, mirror = await load.ledger.status(), (await load.rest.get("status")).json()
            lag = max(0, node.height - mirror["height"])
            state = f"height {node.height}, mirror's lag {lag}, elections {node.term - first_term}"
        except (LedgerError, httpx2.HTTPError, KeyError) as error:
            state = f"no status: {error!r}"
        counts = ", ".join(f"{name} {count}" for name, count in load.counts.items())
        click.echo(f"minute {(time.monotonic() - start_s) / 60:.1f}: {counts}, {state}")
        for name in pids:
            click.echo(f"  {name:12}" + "".join(f"{row[name, it]:8.1f} {it}" for it in _GROWTH))


async def _losses(load: Load, file: Path, receiver: Receiving) -> list[str]:
    """Waits for what is under way, and returns what the ledger, mirror or receiver lacks."""
    alarms: set[str] = set()
    hot, deadline_s = len(range(0, load.offered, _HOT_EVERY)), time.monotonic() + PATIENCE_S
    with closing(sqlite3.connect(f"{file.as_uri()}?mode=ro", uri=True, timeout=60)) as mirror:
        while time.monotonic() < deadline_s:
            await asyncio.sleep(2)
            alarms = {it.id for it in [*receiver.posted] if it.event["type"] == "alarm.raised"}
            samples = mirror.execute("SELECT twin_id, time_us FROM samples").fetchall()
            rows = mirror.execute("SELECT number FROM changes WHERE key = 'reported/n'").fetchall()
            if (
                len(samples) >= load.offered
                and len(rows) >= load.counts["updates"]
                and len(alarms) >= hot
            ):
                break
    await load.ledger.catch_up()
    proven_samples, proven_updates = list[tuple[str, int]](), Counter[object]()
    for twin_id in _PROVEN:
        series = await load.ledger.twins.samples(twin_id, "heat")
        proven_samples += [(twin_id, at) for at, _ in series]
        async for update in load.ledger.twins.history(twin_id):
            proven_updates.update(change.value for change in update.changes)
    updates, acknowledged = Counter(n for (n,) in rows), [*itertools.chain(*load.updates)]
    checks = {
        f"{len(acknowledged):,} updates are in the mirror once": all(
            updates[n] == 1 for n in acknowledged
        ),
        f"{load.offered:,} samples are in the mirror once": len(set(samples))
        == len(samples)
        == load.offered,
        f"a node proves the same for {len(_PROVEN)} twins": all(
            proven_updates[n] == 1 for n in acknowledged if twin(n) in _PROVEN
        )
        and sorted(proven_samples) == sorted(each for each in samples if each[0] in _PROVEN),
        f"{hot:,} alarms reached the webhook": len(alarms) == hot,
    }
    click.echo("\n".join(f"{'yes' if holds else 'NO':4}{claim}" for claim, holds in checks.items()))
    return [claim for claim, holds in checks.items() if not holds]


def _drifts(rows: list[Figures]) -> list[str]:
    """Compares the medians of the second and the last quarter; returns what is not level."""
    quarter, drifts = len(rows) // 4, []
    click.echo("\n| process | figure | second quarter | last quarter |\n|---|---|--:|--:|")
    for name, unit in rows[0]:
        early = median(row[name, unit] for row in rows[quarter : 2 * quarter])
        late = median(row[name, unit] for row in rows[-quarter:])
        click.echo(f"| {name} | {unit} | {early:,.1f} | {late:,.1f} |")
        factor, amount = _GROWTH.get(unit, (0, 0))
        if late > early * factor + amount if factor else late < 0.95 * early:
            drifts.append(f"{name}: {unit}")
    return drifts


async def _run(folder: Path, seconds: int, rate: int) -> tuple[list[str], list[str]]:
    devnet, rows = Devnet(create(folder / "ledger", NODES, name="steady")), list[Figures]()
    async with AsyncExitStack() as stack:
        receiver = stack.enter_context(Receiving())
        load, pids = await _start(stack, devnet, receiver.url)
        async with asyncio.TaskGroup() as tasks:
            watching = tasks.create_task(_watch(load, pids, min(60, seconds / 8), rows))
            await load.offer(rate // 2, seconds)
            watching.cancel()
        drifts = _drifts(rows)
        return await _losses(load, devnet.mirror.folder / "mirror.sqlite", receiver), drifts


@click.command(context_settings={"show_default": True})
@click.option("--minutes", default=120.0, type=click.FloatRange(min=0.1), help="How long it runs.")
@click.option("--rate", default=RATE, type=click.IntRange(2, 400), help="Writes a second.")
def main(minutes: float, rate: int) -> None:
    """Runs a steady load; fails if a write is lost, or if rate, CPU, memory or files drift.

    New nodes fill their buffers during the first six hours, which counts as a drift: see `memory`.
    """
    if mosquitto() is None:
        raise click.ClickException("it needs a broker: sudo apt-get install mosquitto")
    click.echo(f"{rate} writes a second to {len(_TWINS)} twins, on {machine()}")
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        losses, drifts = asyncio.run(_run(Path(folder), round(minutes * 60), rate))
    if losses or drifts:
        raise click.ClickException(
            "a write is lost" if losses else f"not level: {', '.join(drifts)}"
        )
