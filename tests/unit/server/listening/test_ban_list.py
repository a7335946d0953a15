"""The kernel bars the address that floods a port, and no other."""

import socket
from contextlib import ExitStack

import pytest

from twinledger.server.listening.ban_list import FIRST_S, LAST_S, BanList, keep_out

ONE, OTHER = ("peers", b"\x0a\0\0\1"), ("peers", b"\x0a\0\0\2")


def test_an_address_is_barred_for_longer_each_time():
    ban_list, now_s, lasted_s = BanList(), 0.0, list[float]()
    for _ in range(5):
        began_s = now_s
        ban_list.bar(ONE, now_s)
        while ban_list.barred("peers", now_s):
            now_s += FIRST_S
        lasted_s.append(now_s - began_s)
    assert lasted_s == sorted(lasted_s)
    assert (lasted_s[0], lasted_s[-1]) == (FIRST_S, LAST_S)


def test_other_floods_under_way_from_a_barred_address_do_not_count_again():
    ban_list = BanList()
    ban_list.bar(ONE, 0)
    ban_list.bar(ONE, FIRST_S / 2)
    assert ban_list.barred("peers", FIRST_S) == frozenset()


def test_after_a_long_quiet_period_the_bar_starts_at_its_shortest_again():
    ban_list = BanList()
    ban_list.bar(ONE, 0)
    ban_list.bar(ONE, FIRST_S)
    later_s = 10 * LAST_S
    ban_list.bar(OTHER, later_s)
    ban_list.bar(ONE, later_s)
    assert ban_list.barred("peers", later_s) == {ONE[1], OTHER[1]}
    assert ban_list.barred("peers", later_s + FIRST_S) == frozenset()


def test_an_address_is_barred_from_the_port_that_it_floods():
    ban_list = BanList()
    ban_list.bar(ONE, 0)
    assert ban_list.barred("clients", 0) == frozenset()


def test_of_too_many_addresses_the_newest_stay_barred():
    ban_list = BanList()
    for number in range(1_000):
        ban_list.bar(("peers", number.to_bytes(4, "big")), 0)
    barred = ban_list.barred("peers", 0)
    assert len(barred) < 100
    assert (999).to_bytes(4, "big") in barred


MANY_IPV4 = [bytes([10, 0, 0, each]) for each in range(30)]
MANY_IPV6 = [bytes([0x20, 1, 0, 0, 0, 0, 0, each]) for each in range(29)]


@pytest.mark.parametrize("host", ["127.0.0.1", "::"], ids=["of IPv4", "of both"])
def test_the_kernel_drops_new_connections_of_a_barred_address_and_keeps_open_ones(host: str):
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with ExitStack() as closing:
        listening = closing.enter_context(
            socket.create_server((host, 0), family=family, dualstack_ipv6=host == "::")
        )
        number = listening.getsockname()[1]

        def dial(source: str) -> socket.socket:
            """Begin to connect; on one machine the first packet has arrived when this returns."""
            made = closing.enter_context(socket.socket())
            made.bind((source, 0))
            made.setblocking(False)
            made.connect_ex(("127.0.0.1", number))
            return made

        def accepted() -> str:
            connection, (peer, *_) = listening.accept()
            closing.enter_context(connection)
            return str(peer).removeprefix("::ffff:")

        before = dial("127.0.0.9")
        assert accepted() == "127.0.0.9"
        keep_out(listening, [*MANY_IPV6, *MANY_IPV4, socket.inet_aton("127.0.0.9")])
        dial("127.0.0.9")
        dial("127.0.0.8")
        assert accepted() == "127.0.0.8"
        assert before.send(b"still here")
        keep_out(listening, [])
        dial("127.0.0.9")
        assert accepted() == "127.0.0.9"


def test_an_ipv6_address_is_barred_with_its_whole_network():
    with socket.create_server(("::1", 0), family=socket.AF_INET6) as listening:
        address = listening.getsockname()[:2]
        keep_out(listening, [*MANY_IPV4, *MANY_IPV6, bytes(8)])
        with socket.socket(socket.AF_INET6) as barred:
            barred.setblocking(False)
            barred.connect_ex(address)
            listening.setblocking(False)
            with pytest.raises(BlockingIOError):
                listening.accept()
        keep_out(listening, MANY_IPV6)
        with socket.create_connection(address):
            listening.accept()[0].close()
