"""The lean client is understood by a real gRPC server, and counts no failure as an answer."""

import asyncio

import grpc
import grpc.aio
import pytest

from scripts.benchmark.load import Load, Run, pipelined
from scripts.benchmark.systems.lean_grpc import LeanConnection


async def received_by_a_server(requests: list[bytes]) -> list[bytes]:
    received = []

    async def put(request, context):
        if request == b"bad":
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "bad")
        received.append(request)
        return b"done"

    server = grpc.aio.server()
    handlers = {"Put": grpc.unary_unary_rpc_method_handler(put)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("Store", handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with LeanConnection.open(f"127.0.0.1:{port}", "/Store/Put") as connection:

            async def send(numbers: list[int]) -> None:
                await connection.send({number: requests[number] for number in numbers})

            run = Run(Load(in_flight=50, seconds=300), len(requests))
            await pipelined(send, connection.receive)(run)
    finally:
        await server.stop(None)
    return received


def test_every_request_arrives_although_they_exceed_the_first_window():
    requests = [bytes([number]) * 4_000 for number in range(100)]
    assert sorted(asyncio.run(received_by_a_server(requests))) == requests


def test_a_refused_call_fails_the_run():
    with pytest.raises(ExceptionGroup) as raised:
        asyncio.run(received_by_a_server([b"good", b"bad"]))
    assert raised.group_contains(ConnectionError, match="a call failed")
