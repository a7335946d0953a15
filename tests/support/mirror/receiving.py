"""A receiver of webhooks on loopback, which verifies each request with the standard's library."""

import json
import ssl
import threading
from base64 import b64encode
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Self

from standardwebhooks.webhooks import Webhook

SECRET = f"whsec_{b64encode(bytes(range(32))).decode()}"
Reply = Callable[[BaseHTTPRequestHandler], object]


@dataclass(frozen=True)
class Posted:
    path: str
    headers: dict[str, str]
    event: Any
    port: int

    @property
    def id(self) -> str:
        return self.headers["webhook-id"]


def status(number: int, **headers: str) -> Reply:
    def reply(handler: BaseHTTPRequestHandler) -> None:
        handler.send_response(number)
        for name, value in {"content_length": "0", **headers}.items():
            handler.send_header(name.replace("_", "-"), value)
        handler.end_headers()

    return reply


def write_webhooks(file: Path, *entries: dict[str, Any]) -> Path:
    """Writes a file of webhooks and its secret. Each entry needs only `url`; None omits a key."""
    secret = file.with_name("hook.secret")
    secret.touch(0o600)
    secret.write_text(f"{SECRET}\n")
    usual = {"name": "erp", "identity": "utility/admin", "secret_file": secret.name}
    usual_events = {"events": ["updates", "alarms", "approvals", "proposals"]}
    lines = []
    for entry in entries:
        given = (each for each in (usual | usual_events | entry).items() if each[1] is not None)
        lines += ["[[webhook]]", *(f"{key} = {json.dumps(value)}" for key, value in given)]
    file.write_text("\n".join(lines))
    return file


class Receiving(ThreadingHTTPServer):
    """It answers with the next of `replies`, and when there is none with the status of `decide`.

    Attributes:
        posted: Every request whose signature was right.
        accepted: Those to which `decide` has answered 204.
        ended: It is set when the receiver stops; a reply that hangs waits for it.
    """

    def __init__(self, tls: tuple[Path, Path] | None = None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}/hook"
        self.posted: list[Posted] = []
        self.accepted: list[Posted] = []
        self.decide: Callable[[Posted], int] = lambda _: 204
        self.replies: deque[Reply] = deque()
        self.ended = threading.Event()
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*tls)
            self.socket = context.wrap_socket(self.socket, server_side=True)

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=[0.005], daemon=True).start()
        return self

    def __exit__(self, *_error: object) -> None:
        self.ended.set()
        self.shutdown()
        self.server_close()

    @property
    def types(self) -> list[str]:
        return [each.event["type"] for each in self.posted]

    def first_copies(self) -> list[Any]:
        """Returns the events as a receiver sees them that skips the ids it knows."""
        events: dict[str, Any] = {}
        for each in [*self.posted]:
            events.setdefault(each.id, each.event)
        return [*events.values()]


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Receiving

    def handle(self) -> None:
        with suppress(OSError):  # its sender was killed, or gave up
            super().handle()

    def do_POST(self) -> None:
        headers = {name.lower(): value for name, value in self.headers.items()}
        body = self.rfile.read(int(headers["content-length"]))
        if len(body) == int(headers["content-length"]):
            event = Webhook(SECRET).verify(body, headers)
            posted = Posted(self.path, headers, event, self.client_address[1])
            self.server.posted.append(posted)
            if self.server.replies:
                self.server.replies.popleft()(self)
                return
            if (number := self.server.decide(posted)) == 204:
                self.server.accepted.append(posted)
            status(number)(self)

    def log_message(self, *_arguments: Any, **_options: Any) -> None:
        pass
