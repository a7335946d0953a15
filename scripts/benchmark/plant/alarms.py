"""What rules cost a mirror. This process is the client.

Each probe runs two ledgers of one node and one mirror, and gives them the same work in turns. A
mirror's time is that of all its processes, less what it uses without work.
"""
# ruff: noqa: S608 - only numbers and constants become part of a statement

import asyncio
import random
import sqlite3
import time
import warnings
from collections.abc import AsyncIterator, Awaitable
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from pathlib import Path
from statistics import median
from typing import Any, Final

import click
import psutil

from scripts.benchmark.machine import cpu_seconds
from scripts.benchmark.plant.shapes import SHAPES, START_SECONDS, Shape
from scripts.benchmark.targets.probes import Named, Scale
from twinledger.client import Ledger, Samples, connect
from twinledger.client.operations import create_twin
from twinledger.core.ledger.limits import DAY_US, MINUTE_US, SECOND_US
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create

_MEMBER: Final = "plant"
_SERIES: Final = "temperature"
_HOT, _COOL = 95.0, 40.0
_PATIENCE_SECONDS: Final = 1_200
_POLL_SECONDS: Final = 0.02
_AT_ONCE: Final = 500
_STEP_SECONDS: Final = 10
_WARM_UP_SENDS, _SENDS = 3, 10
_CYCLE, _SPELL = 500, 10
"""Of so many readings of a twin, so many in a row are too high."""
_SPELL_RULE: Final = "for 30s"
_ALARM_READINGS: Final = 5
"""So many span the rule's duration, although their times vary a little."""
_LATE_RULES: Final = ("for 30m", "for 2h in total")
_LATE_SAMPLES: Final = 20
_READING_US: Final = 5 * MINUTE_US


class _Site:
    """One node, its mirror and a client.

    Attributes:
        delays: For each piece of work, how long after its samples the mirror had its alarms.
    """

    def __init__(self, devnet: Devnet, ledger: Ledger, *, is_private: bool) -> None:
        self.ledger, self._folder, self._is_private = ledger, devnet.mirror.folder, is_private
        self.readers = [f"member:{_MEMBER}"] if is_private else None
        self.delays, self._has_rules = list[float](), False
        if (process := devnet.mirror.find()) is None:
            raise click.ClickException("the mirror has stopped")
        self._mirror = psutil.Process(process.pid)

    async def create(self, twin_ids: list[str]) -> None:
        """Creates twins."""
        for start in range(0, len(twin_ids), _AT_ONCE):
            part = twin_ids[start : start + _AT_ONCE]
            await self.ledger.submit(*(create_twin(it, model="Asset") for it in part))

    async def adopt(self, *durations: str) -> None:
        """Gives all twins a rule for each of some durations."""
        for number, duration in enumerate(durations):
            when = f"when telemetry.{_SERIES} > 90 {duration} then raise hot{number}"
            rule = f'rule hot-{number} for model "Asset" edition 2 {when}'
            await self.ledger.rules.add(rule, accept=True, ignore_rules=self._is_private)
            self._has_rules = True

    def processor_seconds(self) -> float:
        """Returns the time of the mirror and of its children, also of those that have ended."""
        pids = [self._mirror.pid, *(it.pid for it in self._mirror.children())]
        return sum(map(cpu_seconds, pids)) + sum(self._mirror.cpu_times()[2:4])

    async def work(self, sending: Awaitable[None]) -> None:
        """Sends, and waits until the mirror has compared all of that with the rules."""
        await sending
        height = await self.ledger.linearize()
        holder = ("lake/manifest.db", "lake") if self._is_private else ("", "mirror")
        arrived = await self._until(
            holder[0], f"SELECT 1 FROM {holder[1]} WHERE height >= {height}"
        )
        if self._has_rules:
            query = f"SELECT 1 FROM episode_head WHERE height >= {height} AND unchecked = 0"
            self.delays.append(await self._until(self._episodes, query) - arrived)

    async def rest(self) -> float:
        """Waits until the mirror is as idle as it gets, and returns its share of a core."""
        shares = [1.0, 1.0]
        while shares[-1] > 0.1 or shares[-1] < 0.8 * shares[-2]:  # noqa: PLR2004
            before, started = self.processor_seconds(), time.monotonic()
            await asyncio.sleep(2)
            shares.append((self.processor_seconds() - before) / (time.monotonic() - started))
        return min(shares)

    def open_alarms(self) -> int:
        """Returns their number."""
        query = "SELECT count(*) FROM episode_alarms WHERE state = 'open' AND peak IS NOT NULL"
        return int(self._ask(self._episodes, query)[0][0])

    @property
    def _episodes(self) -> str:
        return "private-episodes.sqlite" if self._is_private else ""

    def _ask(self, file: str, query: str) -> list[Any]:
        address = f"{(self._folder / (file or 'mirror.sqlite')).as_uri()}?mode=ro"
        with closing(sqlite3.connect(address, uri=True, timeout=0)) as database:
            return database.execute(query).fetchall()

    async def _until(self, file: str, query: str) -> float:
        async with asyncio.timeout(_PATIENCE_SECONDS):
            while True:
                with suppress(sqlite3.OperationalError):  # it is locked, or not made yet
                    if self._ask(file, query):
                        return time.monotonic()
                await asyncio.sleep(_POLL_SECONDS)


@asynccontextmanager
async def _sites(folder: Path, *, is_private: bool) -> AsyncIterator[list[_Site]]:
    async with AsyncExitStack() as stack:
        sites = []
        for name in ("first", "second"):
            devnet = Devnet(create(folder / name, members=[_MEMBER], name="benchmark"))
            stack.callback(devnet.down)
            await devnet.up()
            devnet.mirror.start(layout := devnet.layout)
            devnet.mirror.wait(_PATIENCE_SECONDS, caught_up=True)
            client = connect(
                profile=layout.profile, identity=layout.identity(), timeout_seconds=300
            )
            ledger = await stack.enter_async_context(client)
            sites.append(_Site(devnet, ledger, is_private=is_private))
        yield sites


@asynccontextmanager
async def _measuring(sites: list[_Site]) -> AsyncIterator[list[float]]:
    """Afterwards the list has each mirror's time. Only the first one's idle time is taken off."""
    idle, _ = await asyncio.gather(*(it.rest() for it in sites))
    before, started = [it.processor_seconds() for it in sites], time.monotonic()
    seconds: list[float] = []
    for site in sites:
        site.delays.clear()
    yield seconds
    await asyncio.gather(*(it.rest() for it in sites))
    idle_seconds = idle * (time.monotonic() - started)
    for site, earlier in zip(sites, before, strict=True):
        seconds.append(site.processor_seconds() - earlier - idle_seconds)


def _is_hot(twin: int, send: int) -> bool:
    return (twin + send) % _CYCLE < _SPELL


async def cost(folder: Path, scale: Scale, *, is_private: bool) -> Named:
    """Returns a mirror's time for a sample without and with a rule on each twin, and its delay."""
    shape: Shape = SHAPES["series"].scaled(scale.factor)
    numbers = {twin_id: number for number, twin_id in enumerate(shape.twin_ids)}
    start, sends = int(time.time()) - START_SECONDS - 3600, _WARM_UP_SENDS + _SENDS
    async with _sites(folder, is_private=is_private) as sites, AsyncExitStack() as stack:
        batchers = []
        for site in sites:
            await site.create(shape.twin_ids)
            options: Any = {"readers": site.readers, "max_samples": 10**7, "max_age_seconds": 3600}
            batchers.append(await stack.enter_async_context(site.ledger.twins.batcher(**options)))

        async def send(number: int) -> None:
            for site, batcher in zip(sites, batchers, strict=True):
                for twin_id, name, time_us, value in shape.readings(
                    [start + number * _STEP_SECONDS]
                ):
                    base = _HOT if _is_hot(numbers[twin_id], number) else _COOL
                    read = round(base + value / 50, 2) if name == _SERIES else value
                    await batcher.add(twin_id, name, read, time_us)
                await site.work(batcher.flush())

        await send(0)  # it makes the series private
        await sites[1].adopt(_SPELL_RULE)
        for number in range(1, _WARM_UP_SENDS):
            await send(number)
        async with _measuring(sites) as seconds:
            for number in range(_WARM_UP_SENDS, sends):
                await send(number)
        firsts = range(1, sends - _ALARM_READINGS + 1)
        spells = sum((it + first) % _CYCLE == 0 for it in numbers.values() for first in firsts)
        if (alarms := sites[1].open_alarms()) < spells:
            raise click.ClickException(f"the mirror has {alarms} alarms for {spells} spells")
    plain_us, ruled_us = (it * 1e6 / _SENDS / shape.width for it in seconds)
    figures = {"plain_us": plain_us, "ruled_us": ruled_us, "added": ruled_us / plain_us - 1}
    return figures | {"delay_s": median(sites[1].delays), "delay_worst_s": max(sites[1].delays)}


async def late(folder: Path, scale: Scale, *, is_private: bool) -> Named:
    """Returns a mirror's time for a late sample, in a series of a month and in one of a year.

    The series is read every five minutes, and is too high for one hour of each day.
    """
    lengths, end_us = (scale.count(30), scale.count(365)), int(time.time()) * SECOND_US - DAY_US
    chance, count = random.Random(1), scale.count(_LATE_SAMPLES)  # noqa: S311
    async with _sites(folder, is_private=is_private) as sites:

        async def record(site: _Site, times_us: list[int], values: list[float]) -> None:
            series = {_SERIES: Samples(times_us, values)}
            with warnings.catch_warnings(action="ignore"):  # that the samples are late
                await site.ledger.twins.record("asset", series, readers=site.readers)

        for site, days in zip(sites, lengths, strict=True):
            await site.create(["asset"])
            await record(site, [end_us - (days + 1) * DAY_US], [_COOL])  # it makes it private
            await site.adopt(*_LATE_RULES)
            times_us = [*range(end_us - days * DAY_US, end_us, _READING_US)]
            values = [
                _COOL if (end_us - it) % DAY_US // (60 * MINUTE_US) != 1 else _HOT
                for it in times_us
            ]
            await site.work(record(site, times_us, values))
        async with _measuring(sites) as seconds:
            for number in range(count):
                for site, days in zip(sites, lengths, strict=True):
                    # Every other one divides a spell, and the rest make a short one.
                    before_us = (
                        chance.randrange(days) * DAY_US + (92 + number % 2 * 600) * MINUTE_US
                    )
                    value = _HOT if number % 2 else _COOL
                    await site.work(record(site, [end_us - before_us + number], [value]))
    month_ms, year_ms = (it * 1e3 / count for it in seconds)
    return {"month_ms": month_ms, "year_ms": year_ms, "ratio": year_ms / month_ms}
