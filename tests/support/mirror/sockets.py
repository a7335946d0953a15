"""The socket of one of NiceGUI's pages, spoken by hand."""

import json
import re
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from websockets.sync.client import ClientConnection, connect

from tests.support.mirror.served import DEADLINE_S, Served

SOCKET = "/_nicegui_ws/socket.io/?EIO=4"
POLLING = f"{SOCKET}&transport=polling"


def open_page(served: Served, headers: dict[str, str]) -> str:
    """Opens a small page, and returns its id."""
    page = served.get("/no-such-page", headers=headers).text
    return str(re.findall(r"""client_id['"]: ?['"]([0-9a-f-]+)""", page)[0])


@contextmanager
def socket_of(
    served: Served, headers: dict[str, str], query: str = ""
) -> Iterator[ClientConnection]:
    url = f"{served.url.replace('http', 'ws', 1)}{SOCKET}&transport=websocket{query}"
    if tls := served.tls():
        # This client reads and writes in two threads. If one handles a ticket of TLS 1.3 while the
        # other sends, OpenSSL can lose the request.
        tls.maximum_version = ssl.TLSVersion.TLSv1_2
    options: dict[str, Any] = {"proxy": None, "open_timeout": DEADLINE_S, "ssl": tls}
    with connect(url, additional_headers=headers, **options) as websocket:
        read_until(websocket, "0")
        websocket.send("40")
        read_until(websocket, "40")
        yield websocket


def read_until(websocket: ClientConnection, beginning: str) -> str:
    """Returns the rest of the next packet that begins so."""
    while not (packet := str(websocket.recv(DEADLINE_S))).startswith(beginning):
        if packet == "2":
            websocket.send("3")
    return packet.removeprefix(beginning)


def call(websocket: ClientConnection, event: str, message: object) -> Any:
    """Sends an event, and returns the results of its handler."""
    websocket.send(f"421{json.dumps([event, message])}")
    return json.loads(read_until(websocket, "431"))


def handshake(websocket: ClientConnection, page_id: str) -> bool:
    message = {"client_id": page_id, "tab_id": "tab", "document_id": "document"}
    return bool(call(websocket, "handshake", message)[0])
