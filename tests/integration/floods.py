"""Idle connections and raw HTTP/2 frames, to load the ports of a test's own node."""

import socket
import ssl
import time
from base64 import b64encode
from contextlib import ExitStack
from pathlib import Path

from tests.support.nodes.accounts import WITHIN_S
from tests.support.nodes.single_node import SingleNode
from twinledger.core.ledger.read_token import METADATA_KEY, make_token

HTTP2_BEGINS = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])
"""The connection preface and an empty SETTINGS frame."""
SETTINGS, HEADERS, DATA = 4, 1, 0
END_STREAM, END_HEADERS = 1, 4
FLOODER = "127.0.0.9"
"""The flooder's address, which no other caller uses."""
PATH = "/twinledger.v1.LedgerService/GetReadHeight"


def silent(address: str, source: str = "") -> socket.socket:
    """Opens a connection that sends nothing."""
    host, _, port = address.partition(":")
    return socket.create_connection((host, int(port)), WITHIN_S, (source, 0))


def idle(address: str, source: str = "", pem_file: Path | None = None) -> socket.socket:
    """Opens a TLS connection that sends only the preface, without which it would soon be closed.

    `pem_file` holds a key and its certificate.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    if pem_file is not None:
        context.load_cert_chain(pem_file)
    with ExitStack() as closing:  # a full port may disconnect at any moment
        plain = closing.enter_context(silent(address, source))
        connection = closing.enter_context(context.wrap_socket(plain))
        connection.sendall(HTTP2_BEGINS)
        closing.pop_all()
    return connection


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
