"""Where messages to people arrive, on loopback: a mail server, and a stand-in for a chat."""

import asyncio
import json
import ssl
import threading
from email import message_from_bytes, policy
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from aiosmtpd.smtp import SMTP, AuthResult

PASSWORD = "open/sesame"


def _context(tls):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*tls)
    return context


class Mailbox:
    """It refuses recipients named `nobody`, and everything while it has an `answer`.

    It puts off the addresses in `deferred`.
    With a certificate and its key, it wants STARTTLS and the login `mirror`.
    """

    def __init__(self, tls=None):
        self.mails, self.answer, self._sessions = [], None, []
        self.deferred = set()
        self._loop = asyncio.new_event_loop()
        self._options = {"hostname": "localhost", "loop": self._loop}
        if tls:
            self._options |= {"tls_context": _context(tls), "require_starttls": True}
            self._options |= {"authenticator": self._login, "auth_required": True}
        listening = self._loop.create_server(self._session, "127.0.0.1", 0)
        self._server = self._loop.run_until_complete(listening)
        self.port = self._server.sockets[0].getsockname()[1]
        start = "mailtos://mirror:open%2Fsesame@" if tls else "mailto://"
        self.url = f"{start}127.0.0.1:{self.port}?from=ledger@example.com&to=ann@example.com"
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_error):
        asyncio.run_coroutine_threadsafe(self._close(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _close(self):
        self._server.close()
        for each in self._sessions:
            if each.transport:
                each.transport.abort()
        others = asyncio.all_tasks() - {asyncio.current_task()}
        await asyncio.gather(*others, return_exceptions=True)

    def _session(self):
        self._sessions.append(SMTP(self, **self._options))
        return self._sessions[-1]

    def _login(self, _server, _session, _envelope, _mechanism, login):
        return AuthResult(success=login.password == PASSWORD.encode(), handled=False)

    async def handle_RCPT(self, _server, _session, envelope, address, _options):  # noqa: N802
        if address.startswith("nobody"):
            return "550 sesame knows no such user"
        if address in self.deferred:
            return "451 4.3.0 Try again later"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, _server, _session, envelope):  # noqa: N802
        if not self.answer:
            self.mails.append(message_from_bytes(envelope.content, policy=policy.default))
        return self.answer or "250 OK"

    @property
    def subjects(self):
        return [each["Subject"] for each in self.mails]


class Chat(ThreadingHTTPServer):
    """It keeps path, headers and JSON of each request. As a proxy, it refuses every tunnel."""

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.posted, self.tunnels, self.status = [], [], 200
        self.host = f"127.0.0.1:{self.server_port}"
        if tls:
            self.socket = _context(tls).wrap_socket(self.socket, server_side=True)

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=[0.005], daemon=True).start()
        return self

    def __exit__(self, *_error):
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.server.posted.append((self.path, self.headers, body))
        self.send_response(self.server.status)
        self.send_header("location", "/elsewhere")
        self.send_header("content-length", "2")
        self.end_headers()
        self.wfile.write(b"ok")

    def do_CONNECT(self):
        self.server.tunnels.append(self.path)
        self.send_error(403)

    def log_message(self, *_arguments, **_options):
        pass
