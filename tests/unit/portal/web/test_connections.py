import socket
from contextlib import ExitStack

import pytest

from twinledger.portal.web import connections
from twinledger.portal.web.connections import Listener, network_of


class Crowd:
    """Opens real connections to a listener, which takes them to come from chosen addresses."""

    def __init__(self, stack: ExitStack, monkeypatch) -> None:
        monkeypatch.setattr(connections, "CONNECTIONS_MAX", 4)
        monkeypatch.setattr(connections, "CONNECTIONS_OF_AN_ADDRESS_MAX", 2)
        self._stack, self._monkeypatch = stack, monkeypatch
        self.listener = stack.enter_context(Listener(socket.AF_INET))
        self.clients: list[socket.socket] = []

    def connect(self, address: str, *, busy: bool = False) -> None:
        client, served = map(self._stack.enter_context, socket.socketpair())
        client.setblocking(False)
        self.clients.append(client)
        peer = address, len(self.clients)
        self._monkeypatch.setattr(socket.socket, "accept", lambda _self: (served, peer))
        self._stack.enter_context(self.listener.accept()[0])
        if busy:
            self._stack.enter_context(self.listener.answering(peer))

    def ended(self) -> list[int]:
        def has_ended(client: socket.socket) -> bool:
            try:
                return client.recv(1) == b""
            except BlockingIOError:
                return False

        return [index for index, client in enumerate(self.clients) if has_ended(client)]


@pytest.fixture
def crowd(monkeypatch):
    with ExitStack() as stack:
        yield Crowd(stack, monkeypatch)


def test_an_address_with_too_many_connections_loses_its_own_oldest(crowd):
    crowd.connect("192.0.2.1")
    for _ in range(5):
        crowd.connect("192.0.2.2")
    assert crowd.ended() == [1, 2, 3]


def test_in_a_full_house_a_silent_connection_makes_room_and_a_busy_one_stays(crowd):
    for number in range(5):
        crowd.connect(f"192.0.2.{number}", busy=number == 0)
    assert crowd.ended() == [1]


def test_a_connection_is_refused_when_all_are_busy(crowd):
    for _ in range(4):
        crowd.connect("127.0.0.1", busy=True)
    with pytest.raises(BlockingIOError):
        crowd.connect("127.0.0.1")
    assert crowd.ended() == [4]


def test_only_connections_without_a_request_time_out(crowd, monkeypatch):
    crowd.connect("127.0.0.1", busy=True)
    crowd.connect("127.0.0.1")
    monkeypatch.setattr(connections, "IDLE_S", -1)
    crowd.listener.end_idle()
    assert crowd.ended() == [1]


def test_a_whole_ipv6_network_counts_as_one_address_and_mapped_ipv4_does_not():
    assert network_of("2001:db8::1") == network_of("2001:db8::ffff:2%forged\nline")
    assert network_of("2001:db8::1") != network_of("2001:db8:0:1::1")
    assert network_of("::ffff:192.0.2.1") == "192.0.2.1"
