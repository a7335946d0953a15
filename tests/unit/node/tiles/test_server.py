"""The server of tiles stops when it is told to, whatever its clients do."""

import asyncio
from contextlib import closing
from typing import Any

import pytest
from starlette.responses import Response

from tests.integration.single_node import free_address
from twinledger.node.tiles import server

MORE_THAN_SOCKETS_BUFFER = 32 << 20


def test_a_client_that_does_not_read_its_answer_cannot_keep_the_server_running(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def answer(scope, receive, send) -> None:
        if scope["type"] == "http":
            await Response(bytes(MORE_THAN_SOCKETS_BUFFER))(scope, receive, send)

    async def story() -> None:
        address = free_address()
        unused: Any = None
        with closing(server.TileServer(address, unused, unused, None, 4)) as tiles:
            tiles.open()
            running = asyncio.create_task(tiles.run())
            host, port = address.split(":")
            reader, writer = await asyncio.open_connection(host, int(port))
            with closing(writer):
                writer.write(b"GET /checkpoint HTTP/1.1\r\nHost: node\r\n\r\n")
                await reader.readuntil(b"\r\n\r\n\0")
                running.cancel()
                stopped, _ = await asyncio.wait([running], timeout=60)
                assert stopped
                assert running.cancelled()

    monkeypatch.setattr(server, "application", lambda *_: answer)
    asyncio.run(story())
