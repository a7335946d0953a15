"""The connections that are closed when a port is nearly full or flooded, and their lookup."""

import asyncio
import errno
import os
import socket
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from types import SimpleNamespace

import pytest

from tests.support.client.looped import looped, until
from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code
from twinledger.server.listening import connections as connections_module
from twinledger.server.listening.ban_list import FIRST_S
from twinledger.server.listening.connections import (
    EXTRA_BYTES,
    Connection,
    ConnectionWatch,
    Floods,
    OpenConnections,
    Port,
    surplus,
)
from twinledger.system.credentials.certificates import fingerprint

PORT = Port.at("clients", "127.0.0.1:7101", most=80, address_percent=50)
CROWD, OTHER = b"\x0a\0\0\1", b"\x0a\0\0\2"


FLOODER = "127.0.0.9"


def connection(number: int, network: bytes = CROWD) -> Connection:
    return Connection(number, number, PORT.name, f"peer {number}", network)


def connections(count: int, first: int = 0, network: bytes = CROWD) -> list[Connection]:
    return [connection(first + each, network) for each in range(count)]


def peers(of: list[Connection]) -> set[str]:
    return {each.peer for each in of}


def test_nobody_is_disconnected_while_there_is_room():
    assert surplus(connections(PORT.calm), set(), PORT) == []


def test_the_oldest_unauthenticated_connections_are_closed_first():
    ended = surplus(connections(PORT.calm + 3), set(), PORT)
    assert set(ended) == set(connections(3))


def test_the_address_with_the_most_unauthenticated_connections_loses_one():
    honest = connections(5, network=OTHER)
    crowd = connections(PORT.most - 5, first=5)
    ended = surplus([*honest, *crowd], set(), PORT)
    assert set(ended) == set(crowd[: PORT.most - PORT.calm])


def test_a_caller_stays_however_many_unauthenticated_connections_share_its_address():
    honest = connections(20)
    strangers = connections(PORT.most - 20, first=20)
    ended = surplus([*honest, *strangers], peers(honest), PORT)
    assert set(ended) == set(strangers[: PORT.most - PORT.calm])


def test_a_port_full_of_known_clients_still_lets_newcomers_make_their_first_call():
    known = [connection(each, bytes([each])) for each in range(PORT.calm + 5)]
    newcomers = connections(PORT.for_unauthenticated, first=100)
    assert surplus([*known, *newcomers], peers(known), PORT) == []


def test_an_address_that_fills_the_port_with_calls_of_its_own_keeps_its_part_of_it():
    others = connections(10, first=200, network=OTHER)
    crowd = connections(PORT.most - 10)
    every = [*crowd, *others]
    ended = surplus(every, peers(every), PORT)
    assert set(ended) == set(crowd[-(PORT.most - PORT.calm) :])
    assert len(crowd) - len(ended) >= PORT.of_address


def test_a_port_bound_to_a_name_listens_on_all_its_hosts_and_divides_its_connections():
    port = Port.at("clients", "localhost:7101", most=80, address_percent=50)
    assert port.most_at_host * len(port.hosts) <= port.most


def test_a_listen_name_without_a_host_is_a_configuration_error(monkeypatch):
    def unknown(*_: object, **__: object) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", unknown)
    with refused(Code.CONFIG_INVALID):
        Port.at("clients", "nowhere:7101", most=80, address_percent=50)


def test_a_listen_name_that_no_resolver_accepts_is_a_configuration_error():
    with refused(Code.CONFIG_INVALID):
        Port.at("clients", "a..b:7101", most=80, address_percent=50)


@pytest.fixture(params=["127.0.0.1", "::1", "::"])
def listener(request: pytest.FixtureRequest) -> Iterator[socket.socket]:
    family = socket.AF_INET6 if ":" in request.param else socket.AF_INET
    with socket.create_server((request.param, 0), family=family) as made:
        yield made


def test_open_connections_are_found_in_the_order_they_came_and_can_be_ended(listener):
    host, number, *_ = listener.getsockname()
    port = Port.at("clients", f"[{host}]:{number}", most=80, address_percent=50)
    lookup = OpenConnections([port])
    assert lookup.look() == []
    ends = []
    for _ in range(3):
        client = socket.create_connection(("::1" if host == "::" else host, number), 20)
        ends.append((client, listener.accept()[0]))
        assert len(lookup.look()) == len(ends)
    first, *_ = lookup.look()
    assert first.file == ends[0][1].fileno()
    first.end()
    with pytest.raises(ConnectionResetError):
        ends[0][0].recv(1)
    for client, accepted in ends:
        client.close()
        accepted.close()
    assert lookup.look() == []


def test_a_descriptor_reused_for_another_file_is_left_alone():
    here, there = socket.socketpair()
    with closing(here), closing(there):
        gone = Connection(here.fileno(), os.fstat(there.fileno()).st_ino, "clients", "", CROWD)
        gone.end()
        there.send(b"x")
        assert here.recv(1) == b"x"


class Reading:
    """A port whose connections are read for as long as anything comes, as gRPC does."""

    def __init__(self) -> None:
        self.received: dict[str, int] = {}

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        host, number = writer.get_extra_info("peername")
        peer = f"ipv4:{host}:{number}"
        self.received[peer] = 0
        try:
            while content := await reader.read(1 << 16):
                self.received[peer] += len(content)
                writer.write(b".")
        except ConnectionResetError:
            pass
        finally:
            writer.close()


async def flood(writer: asyncio.StreamWriter) -> None:
    """Send without end."""
    while True:
        writer.write(bytes(1 << 16))
        await writer.drain()
        await asyncio.sleep(0)


def test_bytes_outside_calls_are_counted_across_the_connections_of_an_address():
    floods, part = Floods(), EXTRA_BYTES // 4
    neighbour = connection(100, OTHER)
    for each in connections(4):
        assert floods.count({each: part, neighbour: part}, 0.0) == set()
    last = connection(4)
    assert floods.count({last: 1, neighbour: part}, 0.0) == {last}


def test_bytes_that_calls_account_for_later_do_not_count():
    floods, (one, other) = Floods(), connections(2)
    assert floods.count({one: EXTRA_BYTES}, 0.0) == set()
    assert floods.count({one: 0}, 0.0) == set()
    assert floods.count({one: 0, other: EXTRA_BYTES}, 0.0) == set()


def test_a_gateway_that_goes_on_sending_without_a_right_to_does_not_flood():
    """Of each large transaction 64 KiB come before it is refused."""
    floods, (gateway,) = Floods(), connections(1)
    for number in range(10_000):
        assert floods.count({gateway: number << 16}, number / 20) == set()


def test_bytes_received_long_ago_do_not_count():
    floods, (one, other) = Floods(), connections(2)
    assert floods.count({one: EXTRA_BYTES}, 0.0) == set()
    assert floods.count({one: EXTRA_BYTES, other: EXTRA_BYTES}, 3600.0) == set()


def test_a_bar_is_lifted_even_when_no_file_can_be_opened_at_that_moment(
    monkeypatch: pytest.MonkeyPatch,
):
    now_s, listed = 1_000.0, connections_module.listening_sockets
    monkeypatch.setattr(connections_module, "time", SimpleNamespace(monotonic=lambda: now_s))

    def no_more_files(_: Port) -> list[socket.socket]:
        raise OSError(errno.EMFILE, "Too many open files")

    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.setblocking(False)
        port = Port.at("clients", f"127.0.0.1:{listening.getsockname()[1]}", 80, 50)
        watch = ConnectionWatch([port], fingerprint)
        watch._ban_list.bar((port.name, socket.inet_aton(FLOODER)), now_s)
        for look, is_let_in in ((listed, False), (no_more_files, False), (listed, True)):
            monkeypatch.setattr(connections_module, "listening_sockets", look)
            watch._keep_out()
            with socket.socket() as client:
                client.bind((FLOODER, 0))
                client.setblocking(False)
                client.connect_ex(listening.getsockname())
                if is_let_in:
                    listening.accept()[0].close()
                else:
                    with pytest.raises(BlockingIOError):
                        listening.accept()
            now_s += FIRST_S


@looped
async def test_an_unauthenticated_flooder_is_disconnected_but_no_client_and_no_node():
    reading = Reading()
    servers = [await asyncio.start_server(reading.serve, "127.0.0.1", 0) for _ in range(2)]
    for_clients, for_nodes = (server.sockets[0].getsockname()[1] for server in servers)
    watch = ConnectionWatch(
        [
            Port.at("clients", f"127.0.0.1:{for_clients}", 80, 50),
            Port.at("peers", f"127.0.0.1:{for_nodes}", 80, 50, for_nodes=True),
        ],
        fingerprint,
    )
    watching = asyncio.create_task(watch.run())
    _, client = await asyncio.open_connection("127.0.0.1", for_clients)
    watch.expect_bytes(own_name(client), 32 * (1 << 16))
    _, node = await asyncio.open_connection("127.0.0.1", for_nodes)
    for _ in range(64):
        for each in (client, node):
            each.write(bytes(1 << 16))
            await each.drain()
    _, newcomer = await asyncio.open_connection("127.0.0.1", for_clients)
    newcomer.write(bytes(8 << 16))  # calls that nobody has looked at yet
    for port in (for_clients, for_nodes):
        _, stranger = await asyncio.open_connection("127.0.0.1", port, local_addr=(FLOODER, 0))
        with pytest.raises(ConnectionError):
            await flood(stranger)
        stranger.close()
    assert [FLOODER in warning for warning in watch.warnings()] == [True, True]
    for each, sent in ((client, 1 << 22), (node, 1 << 22), (newcomer, 8 << 16)):
        each.write(b"still here")
        received = partial(reading.received.get, own_name(each))
        await until(lambda received=received, sent=sent: received() == sent + 10)  # type: ignore[misc]
        each.close()
    watching.cancel()
    for server in servers:
        server.close()


def own_name(writer: asyncio.StreamWriter) -> str:
    """This end of a connection, as gRPC writes it at the other."""
    return "ipv4:{}:{}".format(*writer.get_extra_info("sockname"))


def test_files_are_listed_again_when_one_connection_replaces_another(monkeypatch):
    module, listed = "twinledger.server.listening.connections", list[int]()
    monkeypatch.setattr(f"{module}.count_files", lambda: 7)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = listener.getsockname()
        port = Port.at("clients", f"127.0.0.1:{address[1]}", most=80, address_percent=50)
        lookup = OpenConnections([port])
        for _ in range(2):
            with socket.create_connection(address, 20), listener.accept()[0] as accepted:
                (connection,) = lookup.look()
                assert connection.inode == os.fstat(accepted.fileno()).st_ino
                with monkeypatch.context() as patch:
                    patch.setattr(f"{module}._open_sockets", lambda: listed.append(1) or [])
                    assert lookup.look() == [connection]
    assert listed == []


def test_an_admitted_connection_that_replaced_an_ordinary_file_is_not_forgotten(monkeypatch):
    monkeypatch.setattr("twinledger.server.listening.connections.count_files", lambda: 7)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = listener.getsockname()
        ports = [Port.at("clients", f"127.0.0.1:{address[1]}", most=80, address_percent=50)]
        watch, lookup = ConnectionWatch(ports, bytes.hex), OpenConnections(ports)
        assert lookup.look() == []
        with socket.create_connection(address, 20) as client, listener.accept()[0]:
            peer = "ipv4:{}:{}".format(*client.getsockname())
            watch.expect_bytes(peer, 1000)
            gone, extra = watch._inspect(lookup, False)
            assert (gone, [each.peer for each in extra]) == (set(), [peer])
        assert watch._inspect(lookup, False) == ({peer}, {})
