"""A small TCP proxy on each link to a node, so that tests and benchmarks can cut or delay it.

A node sends to another on the stream it dialled itself, so cutting the link from A to B stops A's
messages to B and leaves B's to A alone: a one-way cut. A cut link is silent, like an unplugged
cable: its connections stay open but carry no bytes, and the queued data flows when the link heals.

A slow link adds latency but does not limit bandwidth: data leaves it after the delay, however much
is in transit.
"""

import asyncio
import socket
import threading
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any, Final, Self, cast

import tomli_w

from twinledger.devnet.creation import HOST, free_ports
from twinledger.devnet.layout import Layout

_CLIENTS: Final = ""
"""Used instead of a node's name to mean all clients."""

_CHUNK: Final = 64 << 10
_CHUNKS_MAX: Final = 1_000
"""The maximum number of chunks in transit in one direction of a connection."""


class Link:
    """A proxy in front of a node."""

    def __init__(self, target: str, listen: str = "127.0.0.1:0") -> None:
        self._target = _host_and_port(target)
        self._whole = asyncio.Event()
        self._whole.set()
        self._delay_s = 0.0
        self._listening = socket.create_server(_host_and_port(listen))
        self.address = f"127.0.0.1:{self._listening.getsockname()[1]}"
        self._connections: set[asyncio.Task[None]] = set()

    async def start(self) -> None:
        """Starts accepting connections."""
        self._server = await asyncio.start_server(self._accept, sock=self._listening)

    async def stop(self) -> None:
        """Stops accepting connections and drops the open ones."""
        self._server.close()
        for connection in self._connections:
            connection.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)

    def cut(self) -> None:
        """Stops all traffic until `heal`."""
        self._whole.clear()

    def heal(self) -> None:
        """Restores traffic and removes the delay."""
        self._whole.set()
        self._delay_s = 0.0

    def slow(self, seconds: float) -> None:
        """Delays all traffic in both directions, so a round trip takes twice `seconds`."""
        self._delay_s = seconds

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = cast("asyncio.Task[None]", asyncio.current_task())
        self._connections.add(connection)
        connection.add_done_callback(self._connections.discard)
        try:
            await self._whole.wait()
            # Over a real distance the dialler waits for TCP's handshake before it may send.
            await asyncio.sleep(2 * self._delay_s)
            far_reader, far_writer = await asyncio.open_connection(*self._target)
            await asyncio.gather(self._carry(reader, far_writer), self._carry(far_reader, writer))
        except OSError:
            pass  # the node is down: its dialler sees a connection that closes
        except asyncio.CancelledError:
            pass  # `stop`; the server would log it as a failure
        finally:
            writer.close()

    async def _carry(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        """Forwards data from source to sink until the source disconnects."""
        arrived = asyncio.Queue[tuple[float, bytes]](_CHUNKS_MAX)
        async with asyncio.TaskGroup() as both:
            both.create_task(self._deliver(arrived, sink))
            data = None
            while data != b"":
                try:
                    data = await source.read(_CHUNK)
                except OSError:
                    data = b""
                await arrived.put((asyncio.get_running_loop().time(), data))

    async def _deliver(
        self, arrived: asyncio.Queue[tuple[float, bytes]], sink: asyncio.StreamWriter
    ) -> None:
        now_s = asyncio.get_running_loop().time
        try:
            while True:
                arrived_s, data = await arrived.get()
                await asyncio.sleep(arrived_s + self._delay_s - now_s())
                await self._whole.wait()
                if not data:
                    return
                if not sink.is_closing():
                    with suppress(OSError):
                        sink.write(data)
                        await sink.drain()
        finally:
            sink.close()


def _host_and_port(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host, int(port)


class Links:
    """All links of a devnet. Enter before the nodes start: it edits their settings to use them."""

    def __init__(self, layout: Layout, *, clients: bool = False) -> None:
        """Prepares the links between nodes and, with `clients`, those from clients to nodes."""
        self._layout = layout
        self._clients = clients
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._links: dict[tuple[str, str], Link] = {}

    def __enter__(self) -> Self:
        self._thread.start()
        self._run(self._start())
        return self

    def __exit__(self, *_: object) -> None:
        self._run(self._stop())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(30)
        self._loop.close()

    def cut(self, near: str, far: str) -> None:
        """Stops the traffic that `near` sends to `far`."""
        self._loop.call_soon_threadsafe(self._links[near, far].cut)

    def slow(self, near: str, far: str, seconds: float) -> None:
        """Delays the stream that `near` dialled to `far`, in both directions."""
        self._loop.call_soon_threadsafe(self._links[near, far].slow, seconds)

    def slow_clients(self, node: str, seconds: float) -> None:
        """Delays the traffic between clients and a node, in both directions."""
        self.slow(_CLIENTS, node, seconds)

    def isolate(self, name: str) -> None:
        """Cuts a node off from its peers in both directions."""
        for near, far in self._links:
            if name in (near, far) and near != _CLIENTS:
                self.cut(near, far)

    def heal(self) -> None:
        """Removes all cuts and delays."""
        for link in self._links.values():
            self._loop.call_soon_threadsafe(link.heal)

    def _run(self, work: Coroutine[Any, Any, None]) -> None:
        asyncio.run_coroutine_threadsafe(work, self._loop).result(60)

    async def _start(self) -> None:
        for near in self._layout.nodes:
            settings = self._layout.node_folder(near) / "node.toml"
            peers = dict[str, str]()
            for far in self._layout.nodes:
                if near is not far:
                    link = self._links[near.name, far.name] = Link(far.peer_address)
                    peers[far.name] = link.address
            text = settings.read_text()
            if self._clients:
                # Clients still dial the address on the ledger; the node itself listens elsewhere.
                behind = f"{HOST}:{free_ports(1)[0]}"
                self._links[_CLIENTS, near.name] = Link(behind, near.client_address)
                text = text.replace(f'client = "{near.client_address}"', f'client = "{behind}"')
            settings.write_text(f"{text}\n{tomli_w.dumps({'peers': peers})}")
        for link in self._links.values():
            await link.start()

    async def _stop(self) -> None:
        await asyncio.gather(*(link.stop() for link in self._links.values()))
