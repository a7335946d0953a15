"""The measurements of private series. This process is the plant's client.

Processor time is measured at the plant's real pace. Steps with and without a send alternate, and a
sample's cost is their difference, with its share of the sealing.
"""

import asyncio
import os
import random
import time
from collections.abc import AsyncIterator, Iterable
from contextlib import aclosing, asynccontextmanager
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Final

import click

from scripts.benchmark.machine import memory_mb
from scripts.benchmark.plant.consortium import MEMBERS, OWNER, READER, READERS, Consortium
from scripts.benchmark.plant.shapes import SHAPES, START_SECONDS, Shape
from scripts.benchmark.targets.probes import Named, Scale
from twinledger.client import Batcher, Samples, proofs

STEP_SECONDS: Final = 10
DAY_SECONDS: Final = 86_400
_PACED_SENDS: Final = 6
_SERIES: Final = "vibration"
"""The series that is sent last."""


class Plant:
    """Sends readings of all series through one batcher."""

    def __init__(self, site: Consortium, batcher: Batcher, shape: Shape) -> None:
        self.site, self.shape, self.batcher, self.sends = site, shape, batcher, 0
        self._since = ""

    def begin_day(self) -> None:
        """Counts only today's sends from now on."""
        self.sends, self._since = 0, time.strftime("%Y-%m-%d", time.gmtime(time.time()))

    async def send(self, seconds: Iterable[int]) -> None:
        """Sends all series at each of some times."""
        for second in seconds:
            for twin_id, name, time_us, value in self.shape.readings([second]):
                await self.batcher.add(twin_id, name, value, time_us)
            await self.batcher.flush()
            self.sends += 1

    async def mirrored(self) -> None:
        """Waits until both mirrors have all sends."""
        await self.site.mirrored(self.shape.twin_ids[-1], _SERIES, self.sends, self._since)


@asynccontextmanager
async def running(
    folder: Path, shape: Shape, first_second: int, keep: str | None = None
) -> AsyncIterator[Plant]:
    """Yields a plant after its first send, which makes the series private."""
    async with (
        Consortium.running(folder, shape.twin_ids) as site,
        site.connect(OWNER) as ledger,
        ledger.twins.batcher(readers=READERS, keep=keep) as batcher,
    ):
        plant, started = Plant(site, batcher, shape), time.monotonic()
        await plant.send([first_second])
        await plant.mirrored()
        click.echo(f"{shape.width:,} series bound: {time.monotonic() - started:.0f} s", err=True)
        yield plant


def now() -> int:
    """Returns the seconds since the plant's beginning."""
    return int(time.time()) - START_SECONDS


async def ticks(count: int, seconds: float) -> AsyncIterator[float]:
    """Yields the time at which each step is due, and then waits until the next is."""
    started = time.monotonic()
    for step in range(count):
        yield started + step * seconds
        await asyncio.sleep(started + (step + 1) * seconds - time.monotonic())


def _each(after: Named, before: Named, samples: int) -> Named:
    return {name: (after[name] - before[name]) / samples for name in after}


async def cost(folder: Path, scale: Scale) -> Named:
    """Returns the time and the lasting bytes of a sample of 10,000 series, over a sealed hour."""
    shape, start = SHAPES["series"].scaled(scale.factor), now() - 3600
    async with running(folder, shape, start) as plant:
        site, count = plant.site, max(scale.count(360), _PACED_SENDS)
        seconds = (start + (step + 1) * STEP_SECONDS for step in range(count))
        sizes, times = site.lasting_bytes(), []
        async for _ in ticks(2 * _PACED_SENDS, scale.seconds(STEP_SECONDS)):
            times.append(site.processor_us())
            if len(times) % 2 == 0:
                await plant.send([next(seconds)])
        steps = [_each(b, a, shape.width) for a, b in pairwise([*times, site.processor_us()])]
        idle, busy = ({it: median(s[it] for s in steps[at::2]) for it in steps[0]} for at in (0, 1))
        await plant.send(seconds)
        await plant.mirrored()
        before = site.processor_us()
        await site.seal()
        await site.at_rest()
        sealing = _each(site.processor_us(), before, count * shape.width)
        figures = {name: busy[name] - idle[name] + sealing[name] for name in busy}
        figures["idle_us"] = idle["node_us"]
        figures |= _each(site.lasting_bytes(), sizes, count * shape.width)
        return figures | await _watch(plant, scale.count(20))


async def _watch(plant: Plant, count: int) -> Named:
    """Returns the delay until a reader's watch, while all series are sent each second."""
    due, delays = asyncio.Queue[float](), list[float]()

    async def send() -> None:
        async for due_at in ticks(count, 1):
            due.put_nowait(due_at)
            await plant.send([now()])

    twin_id = plant.shape.twin_ids[-1]
    async with plant.site.connect(READER) as ledger, asyncio.TaskGroup() as tasks:
        cursor = (await ledger.twins.create("watched")).cursor
        async with aclosing(ledger.watch(twin_id, after=cursor)) as updates:
            tasks.create_task(send())
            while len(delays) < count:
                if _SERIES in (await anext(updates)).samples:
                    delays.append(time.monotonic() - due.get_nowait())
    return {"watch_s": median(delays), "watch_worst_s": max(delays)}


async def endurance(folder: Path, scale: Scale) -> Named:
    """Returns the delay and the memory of 100,000 series, each read every 10 s for 20 minutes."""
    shape = SHAPES["series"].scaled(10 * scale.factor)
    async with running(folder, shape, now()) as plant:
        site, delays, memory = plant.site, [], []

        def largest_mb(field: str) -> float:
            mirrors = [*site.mirror_pids(OWNER), *site.mirror_pids(READER)]
            pids = [os.getpid(), *map(site.node_pid, MEMBERS), *mirrors]
            return max(memory_mb(pid, field) for pid in pids)

        async for due_at in ticks(max(scale.count(120), 4), scale.seconds(STEP_SECONDS)):
            await plant.send([now()])
            await plant.mirrored()
            delays.append(time.monotonic() - due_at)
            memory.append(largest_mb("VmRSS"))
            click.echo(f"{delays[-1]:.1f} s, {memory[-1]:.0f} MB", err=True)
        for member in site.mirrors:
            held = (await site.mirror_command(member, "status"))["private_samples"]["samples"]
            if held != plant.sends * shape.width:
                raise click.ClickException(f"the mirror of {member} has {held:,} samples")
        quarter, started = len(memory) // 4, time.monotonic()
        ranking = site.ask_mirror(READER, f"/ranking/{_SERIES}?model=Asset&from=now-1h&by=mean")
        if not ranking or ranking["total"] != shape.twins:
            raise click.ClickException("the ranking lacks twins")
        return {
            "ranking_s": time.monotonic() - started,
            "delay_s": median(delays[-quarter:]),
            "delay_worst_s": max(delays),
            "peak_mb": largest_mb("VmHWM"),
            "growth": median(memory[-quarter:]) / median(memory[quarter : 2 * quarter]),
        }


def _columns(days: float) -> Samples:
    seconds = range(START_SECONDS, START_SECONDS + int(days * DAY_SECONDS), STEP_SECONDS)
    chance = random.random
    return Samples([it * 10**6 for it in seconds], [int(10_000 * chance()) / 100 for _ in seconds])


async def peak(folder: Path, scale: Scale) -> Named:
    """Returns the rate from a day's columns of new series until both mirrors answer."""
    twin_ids = [f"line-{number}" for number in range(scale.count(25))]
    columns = {f"sensor-{number}": _columns(1) for number in range(19)} | {_SERIES: _columns(1)}
    async with Consortium.running(folder, twin_ids) as site, site.connect(OWNER) as ledger:
        started, count = time.monotonic(), len(columns[_SERIES].values)
        for twin_id in twin_ids:
            await ledger.twins.record(twin_id, columns, readers=READERS)
        await site.mirrored(twin_ids[-1], _SERIES, count)
        return {"rate": count * len(columns) * len(twin_ids) / (time.monotonic() - started)}


async def proof(folder: Path, scale: Scale) -> Named:
    """Proves a sealed month of one series of every 10 s, among 10,000 with a sample a day."""
    shape, days = SHAPES["series"].scaled(scale.factor), scale.count(31)
    async with running(folder, shape, 0) as plant:
        site, twin_id, samples = plant.site, shape.twin_ids[shape.twins // 2], _columns(days)
        await plant.send(day * DAY_SECONDS for day in range(1, days))
        async with site.connect(OWNER) as ledger:
            await ledger.twins.record(twin_id, {"power": samples}, readers=READERS)
        await site.seal()
        period = START_SECONDS * 10**6, (START_SECONDS + days * DAY_SECONDS) * 10**6
        started = time.monotonic()
        async with site.connect(READER) as ledger:
            proven = await ledger.prove(proofs.totals(twin_id, "power", *period))
        seconds = time.monotonic() - started
        if not proven.series or proven.series.totals.count != len(samples.values):
            raise click.ClickException("the proof lacks samples")
        proven.save(folder / "month.proof")
        return {"proof_s": seconds, "proof_kb": (folder / "month.proof").stat().st_size / 1000}
