"""Nodes that dial a hostile member keep running, whatever it answers."""

from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import grpc
import pytest

from tests.integration.hostile.consortium import HONEST, HOSTILE, Consortium, Honest, node_id_of
from twinledger.server.listening.ports import Tls, listen
from twinledger.v1.peer_service_pb2 import ExchangeResponse, PeerHello

GARBAGE: Final = b"\xff" * 100
ANSWERS_WANTED: Final = 3


class Liar(grpc.GenericRpcHandler):  # type: ignore[type-arg] # has none when it runs
    """Gives the same answer to every call, and counts the calls."""

    def __init__(self, greeting: bytes | None) -> None:
        self._greeting = greeting
        self.calls = 0

    def service(self, _: grpc.HandlerCallDetails) -> "grpc.RpcMethodHandler[Any, Any]":
        return grpc.stream_stream_rpc_method_handler(self._answer)

    async def _answer(
        self, requests: AsyncIterator[bytes], context: "grpc.aio.ServicerContext[Any, Any]"
    ) -> AsyncIterator[bytes]:
        self.calls += 1
        if self._greeting is None:
            details = (("grpc-status-details-bin", GARBAGE),)
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, "no", details)
        yield self._greeting or b""
        async for _ in requests:
            yield GARBAGE


@contextmanager
def lying(consortium: Consortium, liar: Liar) -> Iterator[None]:
    """Makes the hostile member listen at its node's address."""

    async def start() -> grpc.aio.Server:
        server = grpc.aio.server(handlers=[liar])
        tls = Tls.of(consortium.keys[HOSTILE].transports)
        listen(server, consortium.record(HOSTILE).peer_address, tls)
        await server.start()
        return server

    server = consortium.run(start())
    try:
        yield
    finally:
        consortium.run(server.stop(None))


@pytest.mark.parametrize("greets", ["with garbage", "with garbage as the details", "well"])
def test_whatever_a_member_answers_the_others_go_on_and_name_it(
    greets: str, tmp_path: Path
) -> None:
    with Consortium(tmp_path, elections=True) as consortium:
        hello = PeerHello(
            node_id=node_id_of(HOSTILE), chain_id=consortium.genesis.chain_id, protocol_version=1
        )
        greetings = {
            "with garbage": GARBAGE,
            "with garbage as the details": None,
            "well": ExchangeResponse(hello=hello).SerializeToString(),
        }
        liar = Liar(greetings[greets])
        with lying(consortium, liar):
            consortium.until(lambda: liar.calls >= ANSWERS_WANTED * len(HONEST), "all dial again")
            consortium.as_client(lambda ledger: ledger.twins.create("pump-7"))
            if greets != "with garbage as the details":
                consortium.until(lambda: all(map(named_by, consortium.honest.values())), "named")
        assert not any(honest.running.done() for honest in consortium.honest.values())


def named_by(honest: Honest) -> bool:
    """Returns whether a node warns its operator of the hostile member."""
    peer = honest.node.components.replica.transport.peers[node_id_of(HOSTILE)]
    return any(node_id_of(HOSTILE) in warning for warning in peer.warnings)
