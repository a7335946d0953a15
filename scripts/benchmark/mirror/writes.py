"""Compares plain REST writes through a mirror that signs with the SDK's own, on three nodes.

64 writers each set 256 characters on one of 1,000 twins, and wait for the answer. Those of the SDK
share one client, and run both with and without the mirror following. Those of REST each keep one
HTTP connection to a real `mirror run --sign`. The workloads take turns, and the median turn counts.
"""

import asyncio
import itertools
import json
import secrets
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import Final

from scripts.benchmark.load import VALUE_BYTES
from scripts.benchmark.machine import cpu_seconds
from scripts.benchmark.systems import ledger
from twinledger.client import Identity, Role, operations
from twinledger.portal.web import logins

from .parts import Figure, Setting

WRITERS: Final = 64
TURNS: Final = 3
TURN_S: Final = 6.0
_SDK: Final = "SDK without a mirror"
_FOLLOWED: Final = "SDK beside the mirror"
_WORKLOADS: Final = {
    "PATCH": ("", False),
    "PATCH with Idempotency-Key": ("", True),
    "PATCH with wait=committed": ("?wait=committed", False),
}
"""The query of each, and whether it sends keys."""

Write = Callable[[str], Awaitable[object]]


@dataclass(frozen=True, slots=True)
class RunningMirror:
    """A mirror's process, its port, and the token of its user."""

    pid: int
    port: int
    token: str


def measure(setting: Setting) -> Iterator[Figure]:
    """Yields each workload's rate, its share of the SDK's, and the CPU time of a write."""
    turns = asyncio.run(_turns(setting))
    sdk_rates = {it: statistics.median(rate for rate, _ in turns[it]) for it in (_SDK, _FOLLOWED)}
    for name, results in turns.items():
        rate, cpu_us = map(statistics.median, zip(*results, strict=True))
        yield Figure(f"{name}, {WRITERS} writers", rate, "writes a second")
        yield Figure(
            f"{name}, in the {'client' if name in sdk_rates else 'mirror'}", cpu_us, "us of CPU"
        )
        for sdk, sdk_rate in sdk_rates.items() if name in _WORKLOADS else ():
            yield Figure(f"{name}, relative to the {sdk}", rate / sdk_rate, "times", "0.33")


async def _turns(setting: Setting) -> dict[str, list[tuple[float, float]]]:
    turns, seconds = defaultdict[str, list[tuple[float, float]]](list), TURN_S * setting.size
    async with ledger.consortium(setting.folder / "ledger") as nodes:
        token = await admit_application(nodes, setting)

        def update(twin_id: str) -> Awaitable[object]:
            return nodes.client.twins.update(twin_id, set={"value": _text()})

        for _ in range(max(1, round(TURNS * min(1, setting.size * 2)))):
            turns[_SDK].append(await _turn([update] * WRITERS, seconds, time.process_time))
            async with running_mirror(nodes, setting, token) as mirror:
                for name, (query, has_keys) in _WORKLOADS.items():
                    async with AsyncExitStack() as stack:
                        writers = [
                            await stack.enter_async_context(_writer(mirror, query, has_keys))
                            for _ in range(WRITERS)
                        ]
                        cpu_s = partial(cpu_seconds, mirror.pid)
                        turns[name].append(await _turn(writers, seconds, cpu_s))
                turns[_FOLLOWED].append(await _turn([update] * WRITERS, seconds, time.process_time))
    return turns


def _text() -> str:
    return secrets.token_hex(VALUE_BYTES // 2)


async def _turn(
    writers: list[Write], seconds: float, cpu_s: Callable[[], float]
) -> tuple[float, float]:
    """Returns the writes a second, and the microseconds of CPU time for one, after a warm-up."""
    await asyncio.gather(*(write(ledger.twin_name(n)) for n, write in enumerate(writers)))
    numbers, started_s, used_s = itertools.count(), time.perf_counter(), cpu_s()

    async def keep_writing(write: Write) -> None:
        await write(ledger.twin_name(next(numbers)))
        while time.perf_counter() - started_s < seconds:
            await write(ledger.twin_name(next(numbers)))

    await asyncio.gather(*map(keep_writing, writers))
    count = next(numbers)
    return count / (time.perf_counter() - started_s), (cpu_s() - used_s) / count * 1e6


async def admit_application(nodes: ledger.Consortium, setting: Setting) -> str:
    """Returns the token of a new operator, whose key the mirror has."""
    identity, folder = Identity.generate(f"{nodes.leader.member}/erp"), setting.folder / "mirror"
    await nodes.client.submit(
        operations.admit_identity(identity.name, identity.public_key, Role.OPERATOR)
    )
    (folder / "keys").mkdir(parents=True)
    identity.save(folder / "keys" / f"{nodes.leader.member}.erp.key")
    return logins.add_token(folder / "logins.json", "erp", identity.name, signs=True)[1]


@asynccontextmanager
async def running_mirror(
    nodes: ledger.Consortium, setting: Setting, token: str
) -> AsyncIterator[RunningMirror]:
    """Runs a mirror, and yields it when it has caught up."""
    folder = setting.folder / "mirror"
    options = ["--devnet", nodes.devnet.layout.path, "--node", nodes.leader.client_address]
    options += ["--dir", folder, "--database", setting.database, "--listen", "127.0.0.1:0"]
    with (folder / "log").open("a") as log:
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "twinledger.cli", "mirror", "run", *map(str, options)),
            *("--sign", "--keys", folder / "keys"),
            stdout=asyncio.subprocess.PIPE,
            stderr=log,
        )
    try:
        line = await process.stdout.readline() if process.stdout else b""
        if b"127.0.0.1:" not in line:
            raise RuntimeError(f"the mirror did not start: {(folder / 'log').read_text()}")
        port = int(line.partition(b"127.0.0.1:")[2].split()[0].rstrip(b"/."))
        height = await nodes.client.linearize()
        async with http_connection(port) as ask, asyncio.timeout(300):
            newest = partial(ask, f"GET /api/v1/blocks/{height}", f"Bearer {token}")
            while (await newest())[0] != b"200":  # noqa: ASYNC110 - it is another process
                await asyncio.sleep(0.2)
        yield RunningMirror(process.pid, port, token)
    finally:
        if process.returncode is None:
            process.terminate()
        await process.wait()


@asynccontextmanager
async def http_connection(
    port: int,
) -> AsyncIterator[Callable[..., Awaitable[tuple[bytes, bytes]]]]:
    """Yields a minimal HTTP client, since a library would cost more than the mirror does."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)

    async def ask(line: str, login: str, headers: str = "", body: str = "") -> tuple[bytes, bytes]:
        head = f"{line} HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: {login}\r\n{headers}"
        writer.write(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        answer = (await reader.readuntil(b"\r\n\r\n")).lower()
        length = int(answer.partition(b"\r\ncontent-length:")[2].split()[0])
        return answer.split()[1], await reader.readexactly(length)

    try:
        yield ask
    finally:
        writer.close()


@asynccontextmanager
async def _writer(mirror: RunningMirror, query: str, has_keys: bool) -> AsyncIterator[Write]:
    async def patch(twin_id: str) -> None:
        headers = "Content-Type: application/merge-patch+json\r\n"
        headers += f"Idempotency-Key: {secrets.token_hex(16)}\r\n" if has_keys else ""
        line = f"PATCH /api/v1/twins/{twin_id}{query}"
        body = json.dumps({"reported": {"value": _text()}})
        status, answer = await ask(line, f"Bearer {mirror.token}", headers, body)
        if status != b"200" or b'"outcome":"COMMITTED"' not in answer:
            raise RuntimeError(f"a write failed: {answer!r}")

    async with http_connection(mirror.port) as ask:
        yield patch
