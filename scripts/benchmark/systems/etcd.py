"""Three local etcd processes, and a client for the two calls that the benchmark needs.

The client encodes and decodes its messages by hand (etcd's rpc.proto): key and value are fields 1
and 2 of a PutRequest; of a StatusResponse only the header's member id and the leader are read.
"""

import asyncio
import os
import shutil
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import grpc
import grpc.aio

from scripts.benchmark.load import KEYS, PATIENCE_SECONDS, VALUE_BYTES, Workload, calls, pipelined
from scripts.benchmark.measuring import Servers
from scripts.benchmark.systems.lean_grpc import LeanConnection
from twinledger.devnet.creation import free_ports

NODES = 3
_HOST = "127.0.0.1"
_START_SECONDS = 30.0
_POLL_SECONDS = 0.1
_PUT = "/etcdserverpb.KV/Put"


_PROGRAM = shutil.which("etcd")


def installed() -> bool:
    """Returns whether etcd is installed."""
    return _PROGRAM is not None


def version() -> str:
    """Returns etcd's version line."""
    result = subprocess.run([_program(), "--version"], capture_output=True, text=True, check=True)  # noqa: S603 - fixed arguments
    return result.stdout.splitlines()[0]


def _program() -> str:
    if _PROGRAM is None:
        raise FileNotFoundError("etcd is not installed")
    return _PROGRAM


@asynccontextmanager
async def cluster(folder: Path) -> AsyncIterator[tuple[str, Servers]]:
    """Runs three nodes that store their data in `folder`, and yields the leader's address."""
    ports = free_ports(2 * NODES)
    clients, peers = ports[:NODES], ports[NODES:]
    processes = [_start(folder, number, clients, peers) for number in range(NODES)]
    try:
        addresses = [f"{_HOST}:{port}" for port in clients]
        leader = await _await_leader(addresses)
        pids = [process.pid for process in processes]
        yield leader, Servers(pids.pop(addresses.index(leader)), tuple(pids))
    finally:
        for process in processes:
            process.kill()  # after SIGTERM a leader tries for seconds to hand over
        for process in processes:
            process.wait()


def _start(
    folder: Path, number: int, clients: list[int], peers: list[int]
) -> "subprocess.Popen[bytes]":
    client, peer = (f"http://{_HOST}:{ports[number]}" for ports in (clients, peers))
    members = ",".join(f"n{i}=http://{_HOST}:{port}" for i, port in enumerate(peers))
    settings = {
        "name": f"n{number}",
        "data-dir": str(folder / f"n{number}"),
        "listen-client-urls": client,
        "advertise-client-urls": client,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
        "initial-cluster": members,
        "logger": "zap",
        "log-level": "error",
    }
    arguments = (f"--{name}={value}" for name, value in settings.items())
    return subprocess.Popen([_program(), *arguments])  # noqa: S603 - fixed arguments


async def _await_leader(addresses: list[str]) -> str:
    deadline = time.monotonic() + _START_SECONDS
    while time.monotonic() < deadline:
        for address in addresses:
            if await _leads(address):
                return address
        await asyncio.sleep(_POLL_SECONDS)
    raise TimeoutError(f"etcd has no leader after {_START_SECONDS:g} s")


async def _leads(address: str) -> bool:
    async with grpc.aio.insecure_channel(address) as channel:
        status = channel.unary_unary("/etcdserverpb.Maintenance/Status", bytes, bytes)
        try:
            fields = dict(_fields(await status(b"", timeout=1.0)))
        except grpc.aio.AioRpcError:
            return False
    header = fields.get(1, b"")
    member = dict(_fields(header)).get(2) if isinstance(header, bytes) else None
    return member is not None and member == fields.get(4)


def _fields(message: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Yields the fields of a protobuf message that has only varints and byte strings."""
    position = 0
    while position < len(message):
        tag, position = _read_number(message, position)
        value, position = _read_number(message, position)
        if tag & 7 == 2:  # noqa: PLR2004 - the length-delimited wire type
            yield tag >> 3, message[position : position + value]
            position += value
        else:
            yield tag >> 3, value


def _read_number(message: bytes, position: int) -> tuple[int, int]:
    number = shift = 0
    while True:
        byte = message[position]
        number |= (byte & 0x7F) << shift
        position, shift = position + 1, shift + 7
        if byte < 0x80:  # noqa: PLR2004 - the mark of the last byte
            return number, position


def _number(value: int) -> bytes:
    written = bytearray()
    while value >= 0x80:  # noqa: PLR2004 - seven bits a byte
        written.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*written, value])


def put_request(key: bytes, value: bytes) -> bytes:
    """Returns a serialized PutRequest."""
    return b"\x0a" + _number(len(key)) + key + b"\x12" + _number(len(value)) + value


def _requests() -> list[bytes]:
    return [put_request(b"bench-%04d" % key, os.urandom(VALUE_BYTES)) for key in range(KEYS)]


@asynccontextmanager
async def puts(address: str) -> AsyncIterator[Workload]:
    """Yields the workload of Put calls through grpc.aio, the client that our Submit gets too."""
    requests = _requests()
    async with grpc.aio.insecure_channel(address) as channel:
        put = channel.unary_unary(_PUT, bytes, bytes)
        yield lambda _: calls(lambda n: put(requests[n % KEYS], timeout=PATIENCE_SECONDS))


@asynccontextmanager
async def lean_puts(address: str) -> AsyncIterator[Workload]:
    """Yields the workload of the same calls through a client that leaves the cores to etcd."""
    requests = _requests()
    async with LeanConnection.open(address, _PUT) as connection:

        async def send(numbers: list[int]) -> None:
            await connection.send({number: requests[number % KEYS] for number in numbers})

        yield lambda _: pipelined(send, connection.receive)
