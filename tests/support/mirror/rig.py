"""The API on a real uvicorn, over a real follower and a real node, all inside the test process.

Requests are those of the admin, unless `by` names an identity that `Rig.admit` has given a login.
"""

import asyncio
import json
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import requests
from nacl.pwhash import argon2id
from sqlalchemy import create_engine, text

from tests.support.cli.user import WITHIN_S, until
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity, Profile, TransactionReceipt, connect_sync
from twinledger.client import operations as op
from twinledger.client.blocking.generated import SyncLedger
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.roles import Role
from twinledger.core.proofs.verify import verify
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.episodes.service import keep_episodes
from twinledger.mirror.following.follower import Follower
from twinledger.mirror.following.link import Source
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal.aas import routes as aas
from twinledger.portal.api import routes
from twinledger.portal.request_log import RequestLog
from twinledger.portal.signing.keys import Keys
from twinledger.portal.signing.signer import Signer
from twinledger.portal.web import guard, logins, server
from twinledger.portal.web.settings import Settings
from twinledger.system.rpc import cancel_and_wait

PASSWORD = "correct horse battery"
KEPT_HEIGHTS = 4
HOUR_US = 3_600_000_000
DAY_US = 1_735_689_600_000_000
"""2025-01-01T00:00Z."""
BYTES = "application/octet-stream"
ALLOWED_ORIGIN = "https://app.example"
SECRET = "the secret recipe"


@dataclass
class Rig:
    node: SingleNode
    ledger: SyncLedger
    mirror: Mirror
    url: str
    logins: Path
    session: requests.Session
    database_url: str
    loop: asyncio.AbstractEventLoop
    keys: Keys | None
    identities: dict[str, Identity] = field(default_factory=dict)

    def write(self, *operations: op.Operation, by: str | None = None) -> TransactionReceipt:
        """Submits a transaction to the node, and waits until the mirror has it."""
        receipt = self.ledger.submit(*operations, authors=[self.identities[by]] if by else [])
        self.wait_for(receipt.height)
        return receipt

    def upgrade(self, version: int = 2) -> None:
        """Passes the vote for a protocol, from the next block on."""
        plan = self.ledger.consortium().plan(ChangeProtocol(version, self.ledger.linearize() + 2))
        self.write(op.propose(plan.ground, plan.change))

    def wait_for(self, height: int) -> None:
        self.run(self.mirror.follower.wait_beyond(height - 1))

    def run(self, work: Any) -> Any:
        """Runs a coroutine in the mirror's event loop."""
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(WITHIN_S)

    def admit(self, name: str, role: Role = Role.DEVICE) -> str:
        """Admits utility/NAME with the login NAME. It reads all twins unless `restricted`."""
        identity = self.identities[name] = Identity(f"utility/{name}", SigningKey.generate())
        self.write(op.admit_identity(identity.name, identity.public_key, role))
        logins.add(self.logins, name, identity.name, PASSWORD)
        return name

    def token(self, name: str, role: Role = Role.OPERATOR, **options: Any) -> dict[str, str]:
        """Admits utility/NAME, gives the mirror its key, and returns the header of its token."""
        identity = self.identities[self.admit(name, role)]
        assert self.keys is not None
        identity.save(self.keys.file_of(identity.name))
        options = {"signs": True} | options
        _, token = logins.add_token(self.logins, f"{name}-token", identity.name, **options)
        return {"Authorization": f"Bearer {token}"}

    def node_as(self, name: str) -> Any:
        """Returns a context with a client of the node itself."""
        profile = Profile.of_genesis(self.node.genesis)
        return connect_sync(profile=profile, identity=self.identities[name])

    def request(self, path: str, by: str | None = None, **options: Any) -> requests.Response:
        return self.session.request(
            options.pop("method", "GET"),
            path if path.startswith("http") else f"{self.url}/api/v1{path}",
            auth=(by, PASSWORD) if by else None,
            timeout=WITHIN_S,
            **options,
        )

    def get(self, path: str, by: str | None = None, /, **parameters: Any) -> Any:
        """Returns the JSON of an answer that must succeed."""
        answer = self.request(path, by, params=parameters)
        assert answer.status_code == 200, answer.text
        return answer.json()

    def refusal(self, path: str, by: str | None = None, /, **parameters: Any) -> tuple[int, str]:
        """Returns the status and the code of an answer that must fail."""
        answer = self.request(path, by, params=parameters)
        assert answer.status_code >= 400, answer.text
        assert set(answer.json()) - {"fields"} == {"code", "message", "next_step"}
        return answer.status_code, answer.json()["code"]

    @contextmanager
    def stream(self, by: str | None = None, **options: Any) -> Iterator[Iterator["Event"]]:
        with self.request("/events", by, stream=True, **options) as answer:
            assert answer.status_code == 200, answer.text
            yield _events(answer)

    @contextmanager
    def tampered(self, table: str, column: str, value: object, where: str) -> Iterator[None]:
        """Changes one cell of the database for a while, as somebody with its password could."""
        engine = create_engine(self.database_url.replace("postgresql:", "postgresql+psycopg:"))

        def put(content: object) -> None:
            with engine.begin() as connection:
                statement = text(f"UPDATE {table} SET {column} = :content WHERE {where}")
                assert connection.execute(statement, {"content": content}).rowcount == 1

        with engine.connect() as connection:
            before = connection.scalar(text(f"SELECT {column} FROM {table} WHERE {where}"))
        put(value)
        try:
            yield
        finally:
            put(before)
            engine.dispose()


@dataclass(frozen=True)
class Event:
    name: str
    id: str | None
    data: Any


def _events(answer: requests.Response) -> Iterator[Event]:
    pending = b""
    for part in answer.iter_content(None):
        *whole, pending = (pending + part).split(b"\n\n")
        for event in whole:
            lines = dict(line.split(": ", 1) for line in event.decode().splitlines())
            yield Event(lines["event"], lines.get("id"), json.loads(lines["data"]))


def restricted(twin_id: str, name: str, *readable: str) -> list[op.Operation]:
    """Returns the rules by which utility/NAME may read only these paths of a twin."""
    effects = {"": Effect.REVOKE} | dict.fromkeys(readable, Effect.GRANT)
    subject = f"identity:utility/{name}"
    return [
        op.put_rule(twin_id, op.rule(subject, [Permission.READ], path=path, effect=effect))
        for path, effect in effects.items()
    ]


@contextmanager
def rig_in(folder: Path, database_url: str, *, signs: bool = False) -> Iterator[Rig]:
    """With `signs`, the mirror signs for those of `Rig.token`, and allows `ALLOWED_ORIGIN`."""
    with ExitStack() as stack:
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(logins, "HASH_COST", (argon2id.OPSLIMIT_MIN, argon2id.MEMLIMIT_MIN))
        node = stack.enter_context(SingleNode(folder, kept_heights=KEPT_HEIGHTS))
        admin, profile = Identity(node.admin.identity, node.key), Profile.of_genesis(node.genesis)
        ledger = stack.enter_context(connect_sync(profile=profile, identity=admin))
        database = Database.open(database_url)
        stack.callback(database.close)
        mirror = Mirror(database, Follower(database, Source(lambda: profile, admin), folder))
        stack.callback(mirror.close)
        origins = (ALLOWED_ORIGIN,) if signs else ()
        settings = Settings(
            "127.0.0.1:0", folder / "logins.json", allowed_origins=origins, is_open=True
        )
        keys = signer = None
        if signs:
            keys = Keys(folder / "signing-keys", admin.member)
            keys.folder.mkdir()
            signer = Signer(mirror, keys, folder)
        port = stack.enter_context(server.Port(settings))
        session = stack.enter_context(requests.Session())
        session.trust_env = False
        loop = stack.enter_context(_running(mirror, settings, port, signer))
        until(lambda: mirror.follower.progress.caught_up, "the mirror to catch up")
        yield Rig(
            node,
            ledger,
            mirror,
            port.url,
            folder / "logins.json",
            session,
            database_url,
            loop,
            keys,
        )


@contextmanager
def _running(
    mirror: Mirror, settings: Settings, port: server.Port, signer: Signer | None
) -> Iterator[asyncio.AbstractEventLoop]:
    app = guard.guarded_application(mirror, settings, signer)
    app.add_middleware(RequestLog, settings=settings)
    app.include_router(routes.router)
    app.include_router(aas.router)
    started: Future[asyncio.AbstractEventLoop] = Future()
    stop = asyncio.Event()

    async def run() -> None:
        started.set_result(asyncio.get_running_loop())
        await mirror.follower.open()
        work = mirror.follower.run(), keep_episodes(mirror), server.serve(app, port)
        tasks = [*map(asyncio.create_task, work)]
        await stop.wait()
        await cancel_and_wait(*tasks)
        if signer:
            await signer.close()
        await mirror.follower.close()

    thread = threading.Thread(target=lambda: asyncio.run(run()), daemon=True)
    thread.start()
    try:
        yield started.result(WITHIN_S)
    finally:
        started.result().call_soon_threadsafe(stop.set)
        thread.join(WITHIN_S)


def post(
    rig: Rig, body: Any, by: str | None = None, media: str = BYTES, **query: str
) -> requests.Response:
    headers = {"Content-Type": media}
    return rig.request("/transactions", by, method="POST", data=body, headers=headers, params=query)


def proof_of(rig: Rig, path: str, by: str | None = None, **parameters: Any) -> Any:
    """Returns an answer's proof, after verifying its bundle again."""
    proof = rig.get(path, by, proof="true", **parameters)["proof"]
    bundle = bytes.fromhex(proof["bundle"])
    assert verify(bundle, rig.ledger.chain_id).as_json()["facts"] == proof["facts"]
    assert not (by and SECRET.encode() in bundle)
    return proof


def closed(document: Any) -> Any:
    """Returns the components, changed so that a record may have no field that they do not name."""
    extended = ("CheckedProof", "Operation")
    return {
        name: schema | {"unevaluatedProperties": False, "properties": fields | {"proof": {}}}
        if (fields := schema.get("properties")) and not name.startswith(("v1.", *extended))
        else schema
        for name, schema in document["components"]["schemas"].items()
    }
