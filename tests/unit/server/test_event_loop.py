"""gRPC's wake-up socket does not fill up, however many events each turn has."""

import socket
import subprocess
import sys

from twinledger.server.main import DRAIN_EVERY, DrainingReader

READERS = """
import asyncio, grpc
from twinledger.server.main import EventLoop

def add_reader(loop, fd, callback):
    print(type(callback).__name__)

async def main():
    grpc.aio.insecure_channel("127.0.0.1:9")

asyncio.SelectorEventLoop.add_reader = add_reader
asyncio.Runner(loop_factory=EventLoop).run(main())
"""


def test_the_bytes_of_handled_events_do_not_pile_up_and_grpc_always_finds_one() -> None:
    reading, writing = socket.socketpair()
    with reading, writing:
        reading.setblocking(False)
        handled = list[bytes]()
        reader = DrainingReader(reading, lambda: handled.append(reading.recv(1)))
        for _ in range(2 * DRAIN_EVERY):
            writing.send(bytes(10))
            reader()
        assert len(handled) == 2 * DRAIN_EVERY
        writing.send(b"!")
        assert reading.recv(100) == b"!"


def test_the_reader_of_the_installed_grpc_is_recognised() -> None:
    """In a process of its own, because gRPC remembers every loop."""
    done = subprocess.run([sys.executable, "-c", READERS], capture_output=True, check=True)
    assert done.stdout.split() == [b"DrainingReader"]
