"""The whole web server of a mirror on a real port, over a chain in memory."""

import asyncio
import socket
import ssl
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from typing import Any, cast

import pytest
import requests
from fastapi import FastAPI, Request
from fastapi.responses import StreamingResponse
from nacl.pwhash import argon2id

from tests.support.certificates.web_certificate import write_certificate
from tests.support.execution.chain import signer
from tests.support.mirror.mirrored import Mirrored
from twinledger.client.operations import admit_identity
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.roles import Role
from twinledger.mirror.following.follower import Follower
from twinledger.mirror.following.progress import Phase, Progress
from twinledger.mirror.lake.snapshot import Lake
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal.running import whole_application
from twinledger.portal.web import admission, guard, logins, server
from twinledger.portal.web.principals import identity_of
from twinledger.portal.web.settings import Settings

PASSWORD = "correct horse battery"
DEADLINE_S = 120
OWN_IDENTITY = "utility/mirror"
ALLOWED = "https://app.example"


class _NoNode:
    """A follower whose node is silent."""

    def __init__(self, mirrored: Mirrored) -> None:
        self.chain_id, self.identity = mirrored.chain.genesis.chain_id, OWN_IDENTITY
        self._mirrored = mirrored
        self.lake = Lake(mirrored.database, Path(mirrored.database.name).parent)

    @property
    def progress(self) -> Progress:
        height = self._mirrored.chain.newest.header.height
        return Progress(Phase.FOLLOWING, height, height, height)

    async def catch_up(self, _timeout_seconds):
        await self.ledger()

    async def ledger(self):
        raise LedgerError(Code.CONNECTION_LOST)

    async def wait_beyond(self, height: int) -> None:
        await asyncio.Event().wait()


@dataclass
class Served:
    app: FastAPI
    port: server.Port
    settings: Settings
    mirrored: Mirrored
    stop: Callable[[], None]

    @property
    def url(self) -> str:
        return self.port.url

    @property
    def logins(self) -> Path:
        assert self.settings.logins
        return self.settings.logins

    def new_login(self, role: Role = Role.AUDITOR) -> str:
        """Returns the name of a new login, which stands for the new identity utility/NAME."""
        name = f"user-{len(self.mirrored.blocks)}"
        identity = f"utility/{name}"
        self.mirrored.run(admit_identity(identity, signer(identity).key.public_key, role))
        logins.add(self.logins, name, identity, PASSWORD)
        return name

    def request(self, method: str, path: str, **options: Any) -> requests.Response:
        with self.program() as program:
            return program.request(method, self.url + path, **options)

    def get(self, path: str, **options: Any) -> requests.Response:
        return self.request("GET", path, **options)

    def program(self) -> requests.Session:
        """Returns a client with an address of its own, so that tests do not throttle each other."""
        program = _Program()
        program.trust_env = False
        if self.settings.certificate:
            program.verify = str(self.settings.certificate)
            program.headers["X-Forwarded-For"] = f"2001:db8:{next(_ADDRESSES):x}::1"
        return program

    def log_in(self, name: str) -> dict[str, str]:
        """Returns the header with the cookie of a new session."""
        answer = self.request("POST", "/login", data={"name": name, "password": PASSWORD})
        assert answer.status_code == 303, answer.text
        return {"Cookie": "; ".join(f"{each.name}={each.value}" for each in answer.cookies)}

    def tls(self) -> ssl.SSLContext | None:
        certificate = self.settings.certificate
        return ssl.create_default_context(cafile=certificate) if certificate else None

    def connect(self) -> socket.socket:
        """Returns a connection that has not sent anything, not even for TLS."""
        return socket.create_connection(("127.0.0.1", self.port.number), DEADLINE_S)


_ADDRESSES = count()


class _Program(requests.Session):
    def request(self, *arguments: Any, **options: Any) -> requests.Response:
        defaults = {"timeout": DEADLINE_S, "allow_redirects": False}
        return super().request(*arguments, **defaults | options)


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + DEADLINE_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def _add_probes(app: FastAPI) -> None:
    """Adds routes that know nothing of the guard."""

    @app.get("/api/probe/identity")
    async def identity(request: Request, number: int = 0) -> str:
        return identity_of(request)

    @app.post("/api/probe/body")
    async def body(content: list[int]) -> int:
        return len(content)

    @app.get("/api/probe/fault")
    async def fault() -> None:
        raise ValueError("a secret")

    @app.get("/api/probe/stream")
    async def stream(size: int = 1, fail: bool = False) -> StreamingResponse:
        async def parts() -> AsyncIterator[bytes]:
            while True:
                yield b"x" * size
                if fail:
                    raise LedgerError(Code.DATABASE_UNAVAILABLE)
                await asyncio.sleep(0.01)

        return StreamingResponse(parts())


@contextmanager
def serving(
    folder: Path, *, with_logins: bool, origin: str = ALLOWED, **more: Any
) -> Iterator[Served]:
    """Serves with TLS and logins, or openly, and with more settings. One at a time."""
    with ExitStack() as stack:
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(logins, "HASH_COST", (argon2id.OPSLIMIT_MIN, argon2id.MEMLIMIT_MIN))
        patch.setattr(guard, "RECHECK_S", 0.1)
        patch.setattr(admission, "FRESH_S", 0)
        patch.setattr(admission, "_PATIENCE_S", DEADLINE_S)
        patch.setattr(server, "_SWEEP_S", 0.05)
        settings = Settings("127.0.0.1:0", folder / "logins.json", is_open=True)
        if with_logins:
            logins.add(folder / "logins.json", "first", "utility/admin", PASSWORD)
            settings = Settings("127.0.0.1:0", settings.logins, *write_certificate(folder), True)
        settings = replace(settings, allowed_origins=(origin,), **more)
        mirrored = stack.enter_context(Mirrored(folder / "mirror.sqlite"))
        own_key = signer(OWN_IDENTITY).key.public_key
        mirrored.run(admit_identity(OWN_IDENTITY, own_key, Role.AUDITOR))
        follower = cast("Follower", _NoNode(mirrored))
        mirror = Mirror(mirrored.database, follower, lambda: mirrored.chain.now_us)
        stack.callback(mirror.close)
        app, port = whole_application(mirror, settings), stack.enter_context(server.Port(settings))
        _add_probes(app)
        stop = in_a_thread(app, port)
        stack.callback(stop)
        yield Served(app, port, settings, mirrored, stop)


def in_a_thread(app: FastAPI, port: server.Port) -> Callable[[], None]:
    """Starts the server, and returns the function that stops it."""
    started: Future[asyncio.Task[None]] = Future()

    async def serve() -> None:
        task = asyncio.create_task(server.serve(app, port))
        started.set_result(task)
        with suppress(asyncio.CancelledError):
            await task

    thread = threading.Thread(target=lambda: asyncio.run(serve()), daemon=True)
    thread.start()

    def stop() -> None:
        if thread.is_alive():
            started.result().get_loop().call_soon_threadsafe(started.result().cancel)
            thread.join(DEADLINE_S)
            assert not thread.is_alive()

    return stop
