"""A reverse proxy on loopback that ends TLS, and serves other servers under sub-paths."""

import asyncio
import socket
import ssl
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.certificates.web_certificate import write_certificate


@dataclass
class ReverseProxy:
    """Each connection carries one request or websocket.

    Attributes:
        ports: The port of the server behind each prefix.
        is_rewriting: Whether it takes the prefix off and replaces Host, as nginx does by default.
        strays: The requests that were below no prefix.
        connections: All that it has accepted.
    """

    url: str
    certificate: Path
    ports: dict[str, int] = field(default_factory=dict)
    is_rewriting: bool = False
    strays: list[str] = field(default_factory=list)
    connections: list[asyncio.StreamWriter] = field(default_factory=list)

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections.append(writer)
        with closing(writer), suppress(OSError, EOFError, asyncio.CancelledError):
            first, *headers = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
            method, target, version = first.split()
            prefix = next((each for each in self.ports if target.startswith(f"{each}/")), None)
            if prefix is None:
                self.strays.append(target)
                writer.write(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
                return
            fields = {name.lower(): text for name, text in (h.split(":", 1) for h in headers)}
            fields["connection"] = "upgrade" if "upgrade" in fields else "close"
            if self.is_rewriting:
                target, fields["host"] = target.removeprefix(prefix), "backend"
            lines = [f"{method} {target} {version}", *map(":".join, fields.items()), "", ""]
            answers, requests = await asyncio.open_connection("127.0.0.1", self.ports[prefix])
            requests.write("\r\n".join(lines).encode())
            await asyncio.gather(_copy(reader, requests), _copy(answers, writer))


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(OSError):
        while part := await reader.read(1 << 16):
            writer.write(part)
            await writer.drain()


@contextmanager
def reverse_proxy(folder: Path) -> Iterator[ReverseProxy]:
    """Runs a proxy in a thread."""
    certificate, key = write_certificate(folder, "proxy")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    listener = socket.create_server(("127.0.0.1", 0))
    proxy = ReverseProxy(f"https://127.0.0.1:{listener.getsockname()[1]}", certificate)
    stop = Future[None]()

    async def serve() -> None:
        options = {"sock": listener, "ssl": tls, "ssl_shutdown_timeout": 0.1}
        with closing(await asyncio.start_server(proxy.answer, **options)):
            await asyncio.wrap_future(stop)
        for writer in proxy.connections:
            writer.close()
            with suppress(OSError):
                await writer.wait_closed()

    thread = threading.Thread(target=lambda: asyncio.run(serve()), daemon=True)
    thread.start()
    try:
        yield proxy
    finally:
        stop.set_result(None)
        thread.join()
