"""Both ends notice a connection whose other end has fallen silent, in the configured time."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest

from tests.support.client.looped import looped
from twinledger.devnet.creation import HOST, free_ports
from twinledger.server.listening import ports
from twinledger.system.credentials import channels

FASTER = 40
WITHIN_S = 30
"""Far more than the shortened times, and less than gRPC's own minute."""


def shorten_pings(module: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    options = [
        (
            name,
            value // FASTER
            if name.endswith("_ms") and ("ping" in name or "keep" in name)
            else value,
        )
        for name, value in module._OPTIONS
    ]
    monkeypatch.setattr(module, "_OPTIONS", options)


class Proxy:
    """Keeps its connections open, but passes nothing on once it is silent."""

    def __init__(self, port: int) -> None:
        self.port, self.is_silent = port, False
        self.writers = list[asyncio.StreamWriter]()

    async def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        behind, to_behind = await asyncio.open_connection(HOST, self.port)
        self.writers += writer, to_behind
        await asyncio.gather(
            self._pass_on(reader, to_behind), self._pass_on(behind, writer), return_exceptions=True
        )

    async def _pass_on(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(1 << 16):
            if not self.is_silent:
                writer.write(data)


@looped
@pytest.mark.slow
async def test_a_silent_stream_ends_at_both_ends(monkeypatch: pytest.MonkeyPatch):
    shorten_pings(channels, monkeypatch)
    shorten_pings(ports, monkeypatch)
    ended_at_server = asyncio.Event()

    async def watch(_request: bytes, _context: object) -> AsyncIterator[bytes]:
        try:
            yield b""
            await asyncio.Event().wait()
        finally:
            ended_at_server.set()

    methods = {"Watch": grpc.unary_stream_rpc_method_handler(watch)}
    handler = grpc.method_handlers_generic_handler("Test", methods)
    server = ports.new_server(1024, 1024, 8, 8, [handler], takes_over=False)
    behind, front = free_ports(2)
    ports.listen(server, f"{HOST}:{behind}", None)
    await server.start()
    proxy = Proxy(behind)
    listener = await asyncio.start_server(proxy.accept, HOST, front)
    try:
        async with channels.open_channel(f"{HOST}:{front}", None) as channel:
            call = channel.unary_stream("/Test/Watch", None, None)(b"", wait_for_ready=True)
            await call.read()
            proxy.is_silent = True
            async with asyncio.timeout(WITHIN_S):
                assert await call.code() is grpc.StatusCode.UNAVAILABLE
                await ended_at_server.wait()
    finally:
        listener.close()
        for writer in proxy.writers:
            writer.close()
        await server.stop(None)
