"""A port changes its credentials while in use, and survives any number of unknown callers."""

import asyncio
import os
import socket
import struct
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import partial
from types import SimpleNamespace
from typing import Any, cast

import grpc
import pytest

from tests.support.certificates.transport_keys import credential
from tests.support.ledger.refusals import refused
from tests.support.nodes.memory import peak_memory
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.devnet.creation import HOST, free_ports
from twinledger.server.listening import ports
from twinledger.server.listening.connections import Port, listening_sockets
from twinledger.server.listening.ports import SERVERS_MAX, ServedPort, Tls, new_server
from twinledger.system.credentials.certificates import to_pem
from twinledger.system.credentials.channels import Credential, open_channel

CONNECTIONS = 20_000
AT_ONCE = 16

SERVER = """
import asyncio, itertools
from functools import partial
from tests.support.certificates.transport_keys import credential
from twinledger.system.credentials.certificates import to_pem
from twinledger.server.listening import ports
from twinledger.server.listening.connections import Port
from twinledger.server.listening.ports import ServedPort, Tls, new_server

ports.SETTLE_S = 0

async def serve(address):
    own, number = credential("utility-1"), itertools.count()
    clients = [to_pem(credential("insurer-1").certificate) for _ in range(2)]
    port = ServedPort(
        Port.at("peers", address, 1024, 100),
        address,
        partial(new_server, 1024, 1024, 8, 1024, []),
        lambda: Tls.of([own], clients[next(number) % 2]),
        grace_s=0,
    )
    await port.open()
    while True:
        print("up", flush=True)
        await port.update()

asyncio.run(serve({address!r}))
"""

DEAF_SERVER = """
import asyncio, grpc
from twinledger.server.listening.ports import listen, new_server

async def listen_to_nothing(requests, context):
    await asyncio.Event().wait()
    yield b""

async def serve(address):
    method = grpc.stream_stream_rpc_method_handler(listen_to_nothing)
    handler = grpc.method_handlers_generic_handler("deaf", {{"listen": method}})
    server = new_server(1 << 20, 64 << 10, 1024, 1024, [handler], takes_over=False)
    listen(server, address, None)
    await server.start()
    print("up", flush=True)
    await server.wait_for_termination()

asyncio.run(serve({address!r}))
"""
MIB = 1 << 20
UNREAD_CALLS = 40
CALL_MIB = 10


class EchoPort(ServedPort):
    """Answers each message of a stream by itself, to those whose certificates are in `clients`."""

    def __init__(self, *clients: Credential, host: str = HOST) -> None:
        (number,) = free_ports(1)
        self.address, self.own, self.clients = f"{host}:{number}", credential("utility-1"), clients
        method = grpc.stream_stream_rpc_method_handler(echo)
        handler = grpc.method_handlers_generic_handler("echo", {"echo": method})
        super().__init__(
            Port.at("peers", self.address, 64, 100),
            self.address,
            partial(new_server, 1024, 1024, 8, 64, [handler]),
            self.credentials,
            grace_s=0,
        )

    def credentials(self) -> Tls:
        return Tls.of([self.own], to_pem(*(each.certificate for each in self.clients)))

    async def change(self, *clients: Credential) -> None:
        self.clients = clients
        await self.update()

    def listening(self) -> list[int]:
        """The inodes of the sockets by which it listens."""
        inodes = []
        for each in listening_sockets(self.port):
            with each:
                inodes.append(os.fstat(each.fileno()).st_ino)
        return inodes


async def fail(_sockets) -> None:
    raise OSError("out of files")


async def echo(requests, _context):
    async for request in requests:
        yield request


@pytest.fixture(autouse=True)
def settle_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ports, "SETTLE_S", 0.01)


@asynccontextmanager
async def listening(*clients: Credential, host: str = HOST) -> AsyncIterator[EchoPort]:
    port = EchoPort(*clients, host=host)
    await port.open()
    try:
        yield port
    finally:
        await port.close()


@asynccontextmanager
async def stream(port: EchoPort, own: Credential) -> AsyncIterator[Any]:
    """A stream to the port that has been answered once."""
    async with open_channel(port.address, port.own.certificate, own) as channel:
        method: Any = channel.stream_stream("/echo/echo", None, None)
        call = method(timeout=60)
        await call.write(b"first")
        assert await call.read() == b"first"
        yield call


async def is_refused(port: EchoPort, own: Credential) -> bool:
    try:
        async with stream(port, own):
            return False
    except grpc.RpcError as error:
        return error.code() is grpc.StatusCode.UNAVAILABLE


def test_a_new_certificate_is_accepted_and_a_removed_one_is_not_while_open_streams_go_on():
    async def run() -> None:
        first, second = credential("insurer-1"), credential("insurer-1")
        async with listening(first) as port, stream(port, first) as call:
            assert await is_refused(port, second)
            await port.change(first, second)
            assert not await is_refused(port, first)
            assert not await is_refused(port, second)
            await port.change(second)
            assert await is_refused(port, first)
            assert not await is_refused(port, second)
            await call.write(b"again")
            assert await call.read() == b"again"

    asyncio.run(run())


@pytest.mark.parametrize("host", [HOST, "localhost", "0.0.0.0", "[::]"])
def test_only_the_newest_server_listens_and_only_other_credentials_need_a_new_one(host):
    async def run() -> None:
        clients = credential("insurer-1"), credential("insurer-2")
        async with listening(clients[0], host=host) as port:
            before = port.listening()
            await port.change(clients[0])
            assert port.listening() == before
            await port.change(clients[1])
            after = port.listening()
            assert len(before) == len(after) == len(port.port.hosts)
            assert set(before).isdisjoint(after)
        assert port.listening() == []

    asyncio.run(run())


def test_however_often_credentials_change_few_servers_remain():
    async def run() -> None:
        clients = credential("insurer-1"), credential("insurer-2")
        async with listening(clients[0]) as port, stream(port, clients[0]) as call:
            for number in range(1, SERVERS_MAX):
                await port.change(clients[number % 2])
            await call.write(b"again")
            assert await call.read() == b"again"
            await port.change(*clients)
            assert await call.code() is not grpc.StatusCode.DEADLINE_EXCEEDED

    asyncio.run(run())


def test_credentials_that_cannot_be_used_leave_the_previous_ones_in_use():
    async def run() -> None:
        client = credential("insurer-1")
        async with listening(client) as port:
            port.own = Credential(port.own.certificate, b"no key")
            with pytest.raises(LedgerError):
                await port.update()
            assert not await is_refused(port, client)

    asyncio.run(run())


def test_a_previous_server_that_still_listens_is_replaced_at_the_next_try(monkeypatch):
    async def run() -> None:
        first, second = credential("insurer-1"), credential("insurer-2")
        async with listening(first) as port:
            with monkeypatch.context() as patched:
                patched.setattr(ports, "_all_accepted", fail)
                with pytest.raises(OSError, match="out of files"):
                    await port.change(second)
            assert len(port.listening()) == 2
            await port.update()
            assert len(port.listening()) == 1
            assert await is_refused(port, first)

    asyncio.run(run())


def test_a_node_that_stops_while_a_port_looks_for_its_sockets_leaves_none_open(monkeypatch):
    looks, may_go_on, sockets = threading.Event(), threading.Event(), list[socket.socket]()

    def look(port: Port) -> list[socket.socket]:
        looks.set()
        may_go_on.wait()
        sockets.extend(listening_sockets(port))
        return sockets

    async def run() -> None:
        async with listening() as port:
            monkeypatch.setattr(ports, "listening_sockets", look)
            changing = asyncio.create_task(port.change(credential("maker-1")))
            await asyncio.to_thread(looks.wait)
            changing.cancel()
            may_go_on.set()
            with pytest.raises(asyncio.CancelledError):
                await changing

    asyncio.run(run())
    assert [each.fileno() for each in sockets] == [-1]


def test_a_port_closes_although_it_was_cancelled_while_it_stopped_an_old_server(monkeypatch):
    async def run() -> None:
        stopping, stopped = asyncio.Event(), asyncio.get_running_loop().create_future()

        async def stop(_grace_s: float) -> None:
            """Waits as gRPC's does after the grace: for one future that all calls share."""
            stopping.set()
            await stopped

        monkeypatch.setattr(ports, "SERVERS_MAX", 2)
        async with listening() as port:
            port._servers.insert(0, cast("Any", SimpleNamespace(stop=stop)))
            changing = asyncio.create_task(port.change(credential("maker-1")))
            await stopping.wait()
            changing.cancel()
            await asyncio.wait([changing])
            assert not stopped.cancelled()
            stopped.set_result(None)

    asyncio.run(run())


@pytest.mark.parametrize("host", [HOST, "localhost", "0.0.0.0", "[::]"])
def test_nobody_else_listens_where_a_port_does(host):
    async def run() -> None:
        other = EchoPort()
        try:
            async with listening(host=host) as port:
                await port.change(credential("insurer-1"))
                other._address = f"{HOST}:{port.port.number}"
                with refused(Code.ADDRESS_IN_USE):
                    await other.open()
            await other.open()
        finally:
            await other.close()

    asyncio.run(run())


def test_the_kernel_gives_all_new_connections_to_the_server_that_takes_over():
    with socket.create_server((HOST, 0)) as previous:
        previous.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        with socket.create_server(previous.getsockname(), reuse_port=True) as new:
            ports.leave_to_next(previous)
            for _ in range(64):
                with socket.create_connection(new.getsockname(), timeout=60):
                    new.accept()[0].close()
            previous.setblocking(False)
            with pytest.raises(BlockingIOError):
                previous.accept()


@pytest.mark.slow
def test_unauthenticated_connections_during_a_credential_change_do_not_stop_a_node():
    """Servers that are given new credentials while they run die after 200 to 13,000 of them."""
    with (
        running(SERVER) as (server, address),
        ThreadPoolExecutor(AT_ONCE) as strangers,
    ):
        for _ in strangers.map(knock, [address] * CONNECTIONS):
            assert server.poll() is None, "it died"


@pytest.mark.slow
def test_unread_data_stays_with_the_sender():
    with running(DEAF_SERVER) as (server, (host, port)):
        with grpc.insecure_channel(f"{host}:{port}") as channel:
            call = channel.stream_stream("/deaf/listen", None, None)
            calls = [call(iter([bytes(MIB)] * CALL_MIB), timeout=2) for _ in range(UNREAD_CALLS)]
            # Whatever gRPC takes of them, it has taken by the time they are given up.
            assert {each.code() for each in calls} == {grpc.StatusCode.DEADLINE_EXCEEDED}
        assert peak_memory(server.pid) < UNREAD_CALLS * CALL_MIB * MIB / 2


@contextmanager
def running(program: str) -> Iterator[tuple["subprocess.Popen[str]", tuple[str, int]]]:
    """A server in a process of its own, and where it listens."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        address = probe.getsockname()
    program = program.format(address=f"{address[0]}:{address[1]}")
    command = [sys.executable, "-c", f"import sys; sys.path[:0] = {sys.path!r}\n{program}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            assert server.stdout.readline() == "up\n"
            yield server, address
        finally:
            server.kill()


def knock(address: tuple[str, int]) -> None:
    """Connect and hang up, without leaving a port that waits."""
    # Without time to settle some are turned away.
    with suppress(ConnectionError), socket.create_connection(address, timeout=60) as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def test_outside_linux_a_port_is_reopened_and_again_after_a_failure(monkeypatch) -> None:
    def in_use(*_: object) -> None:
        raise LedgerError(Code.ADDRESS_IN_USE)

    async def scenario() -> None:
        old, new = credential("insurer-1"), credential("maker-1")
        async with listening(old) as port:
            await port.change(new)
            with monkeypatch.context() as patch, refused(Code.ADDRESS_IN_USE):
                patch.setattr(ports, "listen", in_use)
                await port.change(old)
            await port.change(new)  # the same credentials as before, but nothing listens
            async with stream(port, new):
                assert len(port.listening()) == 1

    monkeypatch.setattr("twinledger.system.files.platform.NAME", "macOS")
    monkeypatch.delattr(socket, "TCP_INFO")
    asyncio.run(scenario())
