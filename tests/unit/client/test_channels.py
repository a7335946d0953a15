"""The timeouts of a connection."""

import asyncio
import socket
import time
from contextlib import suppress

import pytest

from scripts.benchmark.links import Link
from tests.support.certificates.transport_keys import credential
from tests.support.client.fake_node import FakeLedger, FakeNode
from tests.support.client.looped import looped
from twinledger.system.credentials.channels import open_channel

pytestmark = pytest.mark.slow

ROUND_TRIP_S = 0.6


@looped
async def test_a_connection_may_take_four_long_round_trips_to_come_up() -> None:
    """TCP, TLS and HTTP/2, with a node on the other side of the earth behind a slow line."""
    loop = asyncio.get_running_loop()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.setblocking(False)
        async with open_channel(f"127.0.0.1:{silent.getsockname()[1]}", None) as channel:
            channel.get_state(try_to_connect=True)
            connection, _ = await loop.sock_accept(silent)
            began_s = time.monotonic()
            with connection, suppress(ConnectionError):
                while await loop.sock_recv(connection, 1024):
                    pass
    # On a busy machine it can only take longer until the client gives up.
    assert time.monotonic() - began_s > 4 * ROUND_TRIP_S


@looped
async def test_a_tls_connection_comes_up_over_a_long_link() -> None:
    own = credential("node-1")
    node = FakeNode(FakeLedger(), (own,))
    link = Link(node.address)
    link.slow(ROUND_TRIP_S / 2)
    await link.start()
    try:
        async with open_channel(link.address, own.certificate) as channel:
            # A try that a busy machine spoils is repeated. With too little patience none succeeds.
            await channel.channel_ready()
    finally:
        await link.stop()
        node.stop()
