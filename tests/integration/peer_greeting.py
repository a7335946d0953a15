"""The first message of a peer's stream, and the refusal that it may meet."""

import grpc
import pytest

from tests.support.nodes.single_node import SingleNode, code_of
from twinledger.v1.peer_service_pb2 import ExchangeRequest, PeerHello
from twinledger.v1.peer_service_pb2_grpc import PeerServiceStub

HONEST, OTHER = "other-0-1", "other-1-1"


def hello(
    node: SingleNode, node_id: str = HONEST, *, chain_id: bytes = b"", protocol_version: int = 1
) -> PeerHello:
    return PeerHello(
        node_id=node_id,
        chain_id=chain_id or node.genesis.chain_id,
        protocol_version=protocol_version,
    )


def refusal(node: SingleNode, *requests: ExchangeRequest) -> str:
    """Returns the code with which a stream of these requests is closed."""
    with pytest.raises(grpc.RpcError) as refused:
        list(PeerServiceStub(node.peer_channel).Exchange(iter(requests), timeout=10))
    return code_of(refused.value)
