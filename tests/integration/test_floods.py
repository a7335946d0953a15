"""A caller that floods a connection with frames outside any call is disconnected; nobody else is.

gRPC limits the data of calls, but reads other frames for as long as they arrive, and does little
else meanwhile.
"""

import logging
import ssl
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from tests.integration.floods import (
    FLOODER,
    call,
    flood,
    idle,
)
from tests.support.ledger.wire import create, set_, update
from tests.support.nodes.single_node import SingleNode
from twinledger.server.calls.methods import TRANSACTIONS
from twinledger.system.credentials.certificates import to_pem
from twinledger.v1 import ledger_service_pb2 as pb


@pytest.fixture
def node(tmp_path: Path) -> Iterator[SingleNode]:
    with SingleNode(tmp_path) as running:
        yield running


@pytest.mark.parametrize("known", [False, True], ids=["a stranger", "a client"])
def test_a_caller_that_floods_a_connection_is_disconnected(
    node: SingleNode, caplog: pytest.LogCaptureFixture, known: bool
) -> None:
    with idle(node.client_address, FLOODER) as connection, caplog.at_level(logging.WARNING):
        if known:
            connection.sendall(call(node))
            while b"grpc-status" not in connection.recv(1 << 16):
                pass
        with pytest.raises((ConnectionError, ssl.SSLError)):
            flood(connection)
    assert "flooded" in caplog.text


def test_a_node_that_floods_another_is_disconnected_and_named(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with SingleNode(tmp_path, peers=1) as attacked:
        (other,) = attacked.held.keys() - {attacked.node_id}
        own, pem_file = attacked.held[other], tmp_path / "shown.pem"
        pem_file.write_bytes(own.key + to_pem(own.certificate))
        with (
            idle(attacked.peer_address, FLOODER, pem_file) as connection,
            pytest.raises((ConnectionError, ssl.SSLError)),
        ):
            flood(connection)
    assert f"{other} from {FLOODER}" in [getattr(each, "by", "") for each in caplog.records]


def test_a_client_that_sends_and_reads_much_stays_connected(
    node: SingleNode, caplog: pytest.LogCaptureFixture
) -> None:
    assert node.outcome(node.transaction(create("pump"))) == "COMMITTED"
    large = [node.transaction(update("pump", set_("t", "x" * 200_000))) for _ in range(5)]
    valid = pb.SubmitStreamRequest(transactions=large)
    garbage = pb.SubmitStreamRequest(transactions=[bytes(TRANSACTIONS - 1_000)])
    small = pb.SubmitRequest(transaction=b"?")
    with caplog.at_level(logging.WARNING):
        for _ in range(20):
            assert list(node.ledger.SubmitStream(iter([garbage]), timeout=60))
            assert list(node.ledger.SubmitStream(iter([valid]), timeout=60))
            for _ in range(50):
                with pytest.raises(grpc.RpcError):
                    node.ledger.Submit(small, timeout=60)
            blocks = pb.StreamBlocksRequest(from_height=1, to_height=3)
            assert len(list(node.ledger.StreamBlocks(blocks, timeout=60))) == 3
    assert "flooded" not in caplog.text
