"""Measures a large file on its way through three nodes, and commits meanwhile.

    scripts/bench content --megabytes 2000

The file is attached for two members, so it is hashed, sent, and stored twice. Then it is fetched.
The yardstick is a plain copy of the same file to another process: one gRPC stream with TLS, written
to a file and synced. A client in a process of its own commits small updates all the while.

Attaching does more than two such copies: the client hashes the file, its node checks, encrypts and
stores it, and only then the second holder does. A run needs five times the file's size on disk.
"""

import asyncio
import multiprocessing
import os
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Final

import click
import grpc

from scripts.benchmark.load import Measurement
from scripts.benchmark.machine import cpu_seconds, machine, memory_mb
from scripts.benchmark.systems.ledger import NODES, client_of, create_twins, twin_name, update
from twinledger.core.ledger.content.header import read_chunks
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import HOST, create
from twinledger.devnet.layout import Layout
from twinledger.system.credentials.certificates import generate_key, self_signed, to_pem
from twinledger.system.credentials.channels import open_channel

_MEGABYTE: Final = 1_000_000
_THINK_S: Final = 0.02
"""The pause between two commits, which are to show delays and not to be a load."""
_IDLE_S: Final = 2.0


@dataclass(frozen=True, slots=True)
class Phase:
    """One step of the run, with the commits during it and the CPU time of all nodes."""

    name: str
    commits: Measurement
    node_seconds: float


@dataclass(frozen=True, slots=True)
class Figures:
    """The phases idle, plain copy, attach and fetch; the peak memories before and after."""

    phases: list[Phase]
    memory_mb: dict[str, tuple[float, float]]
    elections: int


@click.command()
@click.option("--megabytes", default=2000, show_default=True, help="The size of the file.")
def main(megabytes: int) -> None:
    """Attaches and fetches a file, and prints the rates over that of a plain copy through gRPC."""
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        figures = asyncio.run(measure(Path(folder), megabytes))
    click.echo(f"{machine()}; {megabytes:,} MB")
    click.echo("| | MB a second | over the copy | nodes' CPU s | commit p50, p99, worst in ms |")
    click.echo("|---|--:|--:|--:|--:|")
    idle, copy, *_ = figures.phases
    for phase in figures.phases:
        seconds = phase.commits.seconds
        rates = f"{megabytes / seconds:,.0f} | {copy.commits.seconds / seconds:.2f}"
        delays = ", ".join(f"{1000 * phase.commits.percentile(p):.1f}" for p in (0.5, 0.99, 1))
        cells = (phase.name, "|" if phase is idle else rates, f"{phase.node_seconds:.1f}", delays)
        click.echo(f"| {' | '.join(cells)} |")
    for name, (before, after) in figures.memory_mb.items():
        click.echo(f"Peak memory of {name}: {before:,.0f} MB before, {after:,.0f} MB after.")
    click.echo(f"Elections: {figures.elections}.")


async def measure(folder: Path, megabytes: int) -> Figures:
    """Runs the phases on three new nodes in `folder`."""
    source, twin_id = folder / "source.bin", twin_name(0)
    with source.open("wb") as file:
        file.writelines(os.urandom(_MEGABYTE) for _ in range(megabytes))
        os.fsync(file.fileno())
    devnet = Devnet(create(folder / "ledger", NODES, name="content"))
    own, other, *_ = devnet.layout.nodes
    try:
        await devnet.up()
        nodes = {node.name: devnet.process(node).pid or 0 for node in devnet.layout.nodes}
        pids = {**nodes, "the client": os.getpid()}
        async with client_of(devnet, own) as ledger:
            await create_twins(ledger)
            term = (await ledger.status()).term
            before = {name: memory_mb(pid, "VmHWM") for name, pid in pids.items()}
            readers, content = [f"member:{other.member}"], ledger.content
            with _child(_commit, devnet.layout) as commits, _child(_receive, folder) as receiver:
                commits.recv()
                address, certificate = receiver.recv()
                steps: dict[str, Callable[[], Awaitable[object]]] = {
                    "idle": lambda: asyncio.sleep(_IDLE_S),
                    "plain copy": lambda: _copy(source, address, certificate),
                    "attach": lambda: content.attach(twin_id, source, readers=readers),
                    "fetch": lambda: content.fetch(twin_id, source.name, folder / "fetched.bin"),
                }
                phases = [await _phase(*step, commits, nodes) for step in steps.items()]
            memory = {name: (before[name], memory_mb(pid, "VmHWM")) for name, pid in pids.items()}
            return Figures(phases, memory, (await ledger.status()).term - term)
    finally:
        devnet.down()


async def _phase(
    name: str, step: Callable[[], Awaitable[object]], commits: Connection, nodes: dict[str, int]
) -> Phase:
    click.echo(f"Measuring: {name}", err=True)
    commits.send(None)
    commits.recv()
    began_s, used_s = time.monotonic(), sum(map(cpu_seconds, nodes.values()))
    await step()
    seconds, used_s = time.monotonic() - began_s, sum(map(cpu_seconds, nodes.values())) - used_s
    commits.send(None)
    return Phase(name, Measurement(1, seconds, tuple(sorted(commits.recv()))), used_s)


@contextmanager
def _child(work: Callable[[Any, Connection], Any], argument: object) -> Iterator[Connection]:
    """Runs a coroutine function in another process, and yields a pipe to it."""
    context = multiprocessing.get_context("spawn")
    near, far = context.Pipe()
    process = context.Process(target=_run, args=(work, argument, far))
    process.start()
    far.close()
    try:
        with near:
            yield near
    finally:
        process.kill()
        process.join()


def _run(work: Callable[[Any, Connection], Any], argument: object, pipe: Connection) -> None:
    asyncio.run(work(argument, pipe))


async def _commit(layout: Layout, pipe: Connection) -> None:
    """Commits one update after another. Answers each message with the delays since the last."""
    async with client_of(Devnet(layout), layout.nodes[0]) as ledger:
        delays = list[float]()
        pipe.send(None)
        while True:
            began_s = time.monotonic()
            await ledger.submit(update(twin_name(1)))
            delays.append(time.monotonic() - began_s)
            if pipe.poll():
                pipe.recv()
                pipe.send(delays)
                delays = []
            await asyncio.sleep(_THINK_S)


async def _receive(folder: Path, pipe: Connection) -> None:
    """Serves one method, which writes a stream of bytes to a file."""

    async def write(chunks: AsyncIterator[bytes], _: object) -> bytes:
        with (folder / "copy.bin").open("wb") as file:
            async for chunk in chunks:
                file.write(chunk)
            file.flush()
            os.fsync(file.fileno())
        return b""

    key = generate_key()
    certificate = self_signed("copy-1", key)
    methods = {"Write": grpc.stream_unary_rpc_method_handler(write)}
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("Copy", methods)])
    port = server.add_secure_port(
        f"{HOST}:0", grpc.ssl_server_credentials([(key, to_pem(certificate))])
    )
    await server.start()
    pipe.send((f"{HOST}:{port}", certificate))
    await server.wait_for_termination()


async def _copy(source: Path, address: str, certificate: bytes) -> None:
    async with open_channel(address, certificate) as channel:
        write: Any = channel.stream_unary("/Copy/Write", None, None)
        with source.open("rb") as file:
            await write(read_chunks(file))
