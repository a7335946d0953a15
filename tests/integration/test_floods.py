"""A caller that floods a connection with frames outside any call is disconnected; nobody else is.

gRPC limits the data of calls, but reads other frames for as long as they arrive, and does little
else meanwhile.
"""

import logging
import socket
import ssl
import time
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from tests.integration.single_node import SingleNode
from tests.integration.test_connections import idle
from tests.unit.ledger.wire import create, set_, update
from twinledger.credentials.certificates import to_pem
from twinledger.ledger.read_token import METADATA_KEY, make_token
from twinledger.node.calls.methods import TRANSACTIONS
from twinledger.v1 import ledger_service_pb2 as pb

SETTINGS, HEADERS, DATA = 4, 1, 0
END_STREAM, END_HEADERS = 1, 4
FLOODER = "127.0.0.9"
"""The flooder's address, which no other caller uses."""
PATH = "/twinledger.v1.LedgerService/GetReadHeight"


@pytest.fixture
def node(tmp_path: Path) -> Iterator[SingleNode]:
    with SingleNode(tmp_path) as running:
        yield running


def frame(kind: int, flags: int, stream: int, content: bytes) -> bytes:
    head = len(content).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big")
    return head + content


def call(node: SingleNode, path: str = PATH, request: bytes = b"", stream: int = 1) -> bytes:
    """Returns the hand-built frames of a call by the admin, with uncompressed headers."""
    now_us = time.time_ns() // 1000
    admin, chain_id = node.admin, node.genesis.chain_id
    token = make_token(admin.key, admin.identity, chain_id, node.node_id, path, now_us)
    headers = {
        ":method": b"POST",
        ":scheme": b"https",
        ":path": path.encode(),
        ":authority": b"node",
        "te": b"trailers",
        "content-type": b"application/grpc",
        METADATA_KEY: b64encode(token),
    }
    written = b"".join(
        b"\x00" + string(name.encode()) + string(value) for name, value in headers.items()
    )
    message = b"\0" + len(request).to_bytes(4, "big") + request
    return frame(HEADERS, END_HEADERS, stream, written) + frame(DATA, END_STREAM, stream, message)


def string(content: bytes) -> bytes:
    """Returns an HPACK string (RFC 7541, 5.2) without Huffman coding."""
    if len(content) < 127:
        return bytes([len(content)]) + content
    rest, length = len(content) - 127, bytearray([127])
    while rest >= 128:
        length.append(rest % 128 + 128)
        rest //= 128
    return bytes(length) + bytes([rest]) + content


NO_CALLS = frame(0x77, 0, 0, b"") * 1_000
"""Frames of an unknown type: gRPC stops reading SETTINGS from a peer that reads no answers."""


def flood(connection: socket.socket) -> None:
    """Sends 900 MB that belong to no call."""
    for _ in range(100_000):
        connection.sendall(NO_CALLS)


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
