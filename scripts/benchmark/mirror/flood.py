"""Compares the latency and rate of a mirror's own users without and with a flood of visitors.

Four users read twins through REST, each waiting for its answer, while one twin changes ten times a
second. The flood is 64 connections from 4,096 addresses behind a proxy on loopback, which ask for
pages, JSON, proofs and wrong codes. It sends up to 2,000 requests a second, or as many as are
answered. Real visitors bring their own processors, so the generator has the lowest priority; what
it takes all the same counts against the mirror. Quiet and flooded turns alternate.
"""

import asyncio
import itertools
import os
import socket
import statistics
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from multiprocessing import get_context
from typing import Final, NamedTuple, NoReturn

from scripts.benchmark.systems import ledger
from twinledger.client import operations
from twinledger.core.ledger.names import TwinId
from twinledger.portal.public import settings
from twinledger.system.rpc import cancel_and_wait

from .parts import Figure, Setting
from .writes import RunningMirror, admit_application, http_connection, running_mirror

USERS: Final = 4
PRODUCTS: Final = 500
CONNECTIONS: Final = 64
REQUESTS_PER_S: Final = 2_000
TURNS: Final = 5
TURN_S: Final = 6.0
_PARTS: Final = 4
_VALUES: Final[dict[str, float | str]] = {
    "health": 83.5,
    "recall": False,
    "capacity": 75,
    "maker": "Utility",
}
_SUFFIXES: Final = {"pages": "", "JSON": ".json", "proofs": ".proof", "wrong codes": "x"}
"""A connection asks for only one kind, or all would soon be waiting for proofs."""


class _Turn(NamedTuple):
    rate: float
    median_ms: float
    slow_ms: float


def measure(setting: Setting) -> Iterator[Figure]:
    """Yields the users' figures of the median turns, their ratios, and what the flood got."""
    quiet, flooded, answers = asyncio.run(_turns(setting))
    names = (("rate", "reads a second"), ("median latency", "ms"), ("99th percentile", "ms"))
    for index, (name, unit) in enumerate(names):
        before, during = ([turn[index] for turn in turns] for turns in (quiet, flooded))
        yield Figure(f"own users' {name}, quiet", statistics.median(before), unit)
        yield Figure(f"own users' {name}, flooded", statistics.median(during), unit)
        ratio = statistics.median(it / other for it, other in zip(during, before, strict=True))
        yield Figure(f"own users' {name}, flooded relative to quiet", ratio, "times", "1")
    for kind, rate in sorted(answers.items()):
        yield Figure(f"visitors, {kind}", rate, "answers a second")


async def _turns(setting: Setting) -> tuple[list[_Turn], list[_Turn], dict[str, float]]:
    count, seconds = max(_PARTS + 1, setting.scaled(PRODUCTS)), max(1, TURN_S * setting.size)
    quiet, flooded, answers = list[_Turn](), list[_Turn](), Counter[str]()
    async with ledger.consortium(setting.folder / "ledger") as nodes:
        token = await admit_application(nodes, setting)
        port, paths = await _publish(nodes, setting, count)
        with ProcessPoolExecutor(1, get_context("spawn")) as generator:
            await asyncio.wrap_future(generator.submit(_flood, port, paths, 0))  # its imports
            async with running_mirror(nodes, setting, token) as mirror:
                await _until_served(port, paths[0])
                changing = asyncio.create_task(_keep_changing(nodes))
                await _use(mirror, count, seconds)
                for _ in range(max(2, setting.scaled(TURNS))):
                    quiet.append(await _use(mirror, count, seconds))
                    flood = asyncio.wrap_future(generator.submit(_flood, port, paths, seconds + 1))
                    await asyncio.sleep(0.5)
                    flooded.append(await _use(mirror, count, seconds))
                    answers.update(await flood)
                await cancel_and_wait(changing)
    flooded_s = len(flooded) * (seconds + 1)
    return quiet, flooded, {kind: total / flooded_s for kind, total in answers.items()}


def _name(number: int) -> TwinId:
    return TwinId(f"product-{number}")


async def _publish(nodes: ledger.Consortium, setting: Setting, count: int) -> tuple[int, list[str]]:
    """Creates and publishes products, and returns the public port and their paths."""
    await nodes.client.submit(
        *(operations.create_twin(_name(n), model="Product", set=_VALUES) for n in range(count))
    )
    for step in range(1, _PARTS + 1):
        await nodes.client.submit(
            *(operations.relate(_name(n), "has", _name((n + step) % count)) for n in range(count))
        )
    with socket.create_server(("127.0.0.1", 0)) as free:
        port: int = free.getsockname()[1]
    keys = tuple(f"reported/{name}" for name in _VALUES)
    product = settings.Publication(
        model="Product", values=keys, parts=(settings.PartRelationship(name="has"),)
    )
    new = settings.PublicSettings.new(
        nodes.client.chain_id, nodes.leader.member, f"127.0.0.1:{port}"
    )
    path = setting.folder / "mirror" / settings.FILE_NAME
    settings.replace(path, None, new.changed(publications=[product]))
    return port, [new.path_of(_name(number)) for number in range(count)]


async def _until_served(port: int, path: str) -> None:
    async with asyncio.timeout(300):
        while True:
            with suppress(ConnectionError):
                async with http_connection(port) as ask:
                    if (await ask(f"GET {path}", ""))[0] == b"200":
                        return
            await asyncio.sleep(0.2)


async def _keep_changing(nodes: ledger.Consortium) -> NoReturn:
    while True:
        await nodes.client.twins.update(_name(0), increment={"capacity": 1})
        await asyncio.sleep(0.1)


async def _use(mirror: RunningMirror, count: int, seconds: float) -> _Turn:
    latencies_ms, numbers, started_s = list[float](), itertools.count(), time.perf_counter()

    async def user() -> None:
        async with http_connection(mirror.port) as ask:
            while (asked_s := time.perf_counter()) < started_s + seconds:
                line = f"GET /api/v1/twins/{_name(next(numbers) % count)}"
                status, answer = await ask(line, f"Bearer {mirror.token}")
                if status != b"200":
                    raise RuntimeError(f"a read failed: {answer!r}")
                latencies_ms.append((time.perf_counter() - asked_s) * 1000)

    await asyncio.gather(*(user() for _ in range(USERS)))
    percentiles = statistics.quantiles(latencies_ms, n=100, method="inclusive")
    rate = len(latencies_ms) / (time.perf_counter() - started_s)
    return _Turn(rate, percentiles[49], percentiles[98])


def _flood(port: int, paths: list[str], seconds: float) -> Counter[str]:
    """Floods the benchmark's own server from another process, and counts the answers in time."""
    os.nice(19)
    answers, numbers, until_s = Counter[str](), itertools.count(), time.monotonic() + seconds

    async def visitor(kind: str) -> None:
        async with http_connection(port) as ask:
            while (asked_s := time.monotonic()) < until_s:
                number = next(numbers)
                headers = f"X-Forwarded-For: 198.18.{number >> 8 & 15}.{number & 255}\r\n"
                line = f"GET {paths[number % len(paths)]}{_SUFFIXES[kind]}"
                status, _ = await ask(line, "", f"{headers}Accept-Encoding: gzip\r\n")
                answers[f"{kind}, status {status.decode()}"] += time.monotonic() < until_s
                await asyncio.sleep(asked_s + CONNECTIONS / REQUESTS_PER_S - time.monotonic())

    async def visitors() -> None:
        await asyncio.gather(
            *map(visitor, itertools.islice(itertools.cycle(_SUFFIXES), CONNECTIONS))
        )

    if seconds:
        asyncio.run(visitors())
    return answers
