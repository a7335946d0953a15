"""The small HTTP server answers probes, whatever other callers do."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from http import HTTPStatus

import pytest

from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code
from twinledger.system.metrics.plain_http import CONNECTIONS_MAX, Answer, listening_socket, serve
from twinledger.system.rpc import cancel_and_wait

Address = tuple[str, int]


async def echo(path: str) -> Answer:
    if path == "/fault":
        raise KeyError(path)
    return Answer(HTTPStatus.OK, path.encode())


@asynccontextmanager
async def served() -> AsyncIterator[Address]:
    with listening_socket("127.0.0.1", 0, "port") as listener:
        serving = asyncio.create_task(serve(listener, echo))
        yield listener.getsockname()
        await cancel_and_wait(serving)


async def ask(address: Address, request: bytes) -> tuple[int, bytes]:
    reader, writer = await asyncio.open_connection(*address)
    with closing(writer):
        writer.write(request)
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
    return int(head.split()[1]), body


@pytest.mark.parametrize(
    ("request_bytes", "status", "body"),
    [
        (b"GET /readyz?verbose HTTP/1.1\r\nHost: a\r\n\r\n", 200, b"/readyz"),
        (b"HEAD /readyz HTTP/1.1\r\n\r\n", 200, b""),
        (b"POST /readyz HTTP/1.1\r\n\r\n", 405, b"Use GET.\n"),
        (b"\x16\x03\x01\x02\x00", 400, b"This port speaks plain HTTP.\n"),
        (b"GET /".ljust(8192, b"a"), 400, b"This port speaks plain HTTP.\n"),
        (b"GET /fault HTTP/1.1\r\n\r\n", 500, b"See the log.\n"),
    ],
    ids=["get", "head", "post", "tls", "endless", "fault"],
)
@looped
async def test_each_request_gets_its_answer_and_the_next_is_served(request_bytes, status, body):
    async with served() as address:
        assert await ask(address, request_bytes) == (status, body)
        assert await ask(address, b"GET /next HTTP/1.0\r\n\r\n") == (200, b"/next")


@looped
async def test_silent_callers_make_room_for_a_probe():
    async with served() as address:
        silent = [await asyncio.open_connection(*address) for _ in range(CONNECTIONS_MAX)]
        assert await ask(address, b"GET /livez HTTP/1.0\r\n\r\n") == (200, b"/livez")
        assert await silent[0][0].read() == b""
        for _, writer in silent:
            writer.close()


def test_an_address_that_is_taken_or_impossible_names_the_setting():
    with listening_socket("127.0.0.1", 0, "first") as first:
        for host, port in (first.getsockname(), ("a" * 70, 1)):
            with refused(Code.CONFIG_INVALID, "listen.http: "):
                listening_socket(host, port, "listen.http")
