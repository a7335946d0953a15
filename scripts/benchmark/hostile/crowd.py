"""A benchmark process in which one identity loads a node as heavily as it can, until killed.

python -m scripts.benchmark.hostile.crowd DEVNET KIND
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final

import grpc.aio

from twinledger.client.connection.read_tokens import ReadTokens, TokenChannel
from twinledger.devnet.layout import Layout
from twinledger.system.credentials.channels import open_channel
from twinledger.v1 import twin_service_pb2 as pb
from twinledger.v1.twin_service_pb2_grpc import TwinServiceStub

_ORIGIN: Final = pb.Cursor(height=0, index=0)


async def _large_twin(twins: Any) -> None:
    await twins.GetTwin(pb.GetTwinRequest(twin_id="big"))


async def _from_block_0(twins: Any) -> None:
    stream = twins.Watch(pb.WatchRequest(after=_ORIGIN), timeout=1.0)
    async for _ in stream:
        pass


async def _one_twin(twins: Any) -> None:
    async for _ in twins.Watch(pb.WatchRequest(twin_ids=["big"])):
        pass


KINDS: Final[dict[str, tuple[int, Callable[[Any], Awaitable[None]]]]] = {
    "nothing else": (0, _large_twin),
    "16 reads of a large twin": (16, _large_twin),
    "100 watches from block 0": (100, _from_block_0),
    "900 watches of another twin": (900, _one_twin),
}
"""For each kind of load, the number of concurrent calls and the call to make."""


async def ask(layout: Layout, kind: str) -> None:
    """Makes the calls of one kind, repeating each as soon as it ends."""
    count, call = KINDS[kind]
    node = layout.nodes[0]
    certificates = {each.node_id: each.certificates[0] for each in layout.profile.nodes}
    tokens = ReadTokens(layout.identity(f"{layout.members[0]}/admin"), layout.chain_id)
    async with open_channel(node.client_address, certificates[node.name]) as channel:
        stamped: Any = TokenChannel(channel, node.name, tokens)
        twins: Any = TwinServiceStub(stamped)

        async def again_and_again() -> None:
            while True:
                with suppress(grpc.aio.AioRpcError):
                    await call(twins)

        await asyncio.gather(*(again_and_again() for _ in range(count)))


if __name__ == "__main__":
    asyncio.run(ask(Layout.load(sys.argv[1]), sys.argv[2]))
