"""More busy processes share one identity than a node keeps streams for."""

import asyncio
from pathlib import Path

import grpc.aio

from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity, connect
from twinledger.system.credentials.profile import Profile
from twinledger.v1 import ledger_service_pb2

STREAMS = 70
CALLS = 8


def test_streams_that_take_all_their_room_leave_writes_and_reads_working(tmp_path: Path) -> None:
    with SingleNode(tmp_path) as node:
        refused, versions = asyncio.run(write_beside_streams(node))
    assert 0 < refused < STREAMS / 2
    assert versions == [1] * CALLS


async def write_beside_streams(node: SingleNode) -> tuple[int, list[int]]:
    """Returns how many streams were refused, and the versions of twins created meanwhile."""
    admin = Identity(node.admin.identity, node.key)
    async with connect(profile=Profile.of_genesis(node.genesis), identity=admin) as ledger:
        stub, streams, refused = ledger._session.nodes.current.ledger, [], 0
        for _ in range(STREAMS):
            streams.append(stream := stub.SubmitStream())  # type: ignore[call-arg]
            try:
                await stream.write(ledger_service_pb2.SubmitStreamRequest(transactions=[b"?"]))
                await stream.read()
            except grpc.aio.AioRpcError, asyncio.InvalidStateError:
                refused += 1
        names = [f"pump-{number}" for number in range(CALLS)]
        await asyncio.gather(*map(ledger.twins.create, names))
        return refused, [(await ledger.twins.get(name)).version for name in names]
