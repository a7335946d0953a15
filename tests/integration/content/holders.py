"""Four members with real nodes, whose links can be cut and whose holders can misbehave."""

import asyncio
import os
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from scripts.benchmark.links import Links
from tests.support.nodes.accounts import WITHIN_S
from twinledger.client import Code, LedgerError, connect_sync
from twinledger.client import operations as op
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.ledger.content.reference import Reference
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.server.configuration import load
from twinledger.server.peers.transport import PROTOCOL_VERSION
from twinledger.server.storage.content.store import ContentStore, Listing
from twinledger.v1.content_service_pb2 import ReadContentRequest
from twinledger.v1.holder_service_pb2 import FetchContentRequest
from twinledger.v1.peer_service_pb2 import PeerHello

AUTHOR, READER, THIRD, OUTSIDER = MEMBERS = "utility", "maintenance", "sensors", "regulator"
PROGRAM = (str(Path(__file__).with_name("faulty_holder.py")),)
FILE = os.urandom(4 * CHUNK_BYTES + 7)
"""Five chunks, of which a faulty holder sends the first two."""

TRAILING = 5
"""The blocks before a snapshot that a faulty holder still sends one by one."""


def until[Result](condition: Callable[[], Result]) -> Result:
    """Returns the first true result. A node that is not ready yet may refuse meanwhile."""
    deadline = time.monotonic() + WITHIN_S
    while True:
        with suppress(LedgerError):
            if result := condition():
                return result
        assert time.monotonic() < deadline
        time.sleep(0.05)


@dataclass(frozen=True)
class Holders:
    devnet: Devnet
    links: Links

    def folder(self, member: str) -> Path:
        return self.devnet.layout.node_folder(self.devnet.layout.node(f"{member}-1"))

    def client(self, member: str) -> AbstractContextManager[Any]:
        layout = self.devnet.layout
        identity = layout.identity(f"{member}/admin")
        return connect_sync(
            f"{member}-1", profile=layout.profile, identity=identity, timeout_seconds=WITHIN_S
        )

    def up(self) -> None:
        for node in self.devnet.layout.nodes:
            if self.devnet.process(node).pid is None:
                self.devnet.process(node).start(PROGRAM)
        asyncio.run(self.devnet.up())

    def kill(self, member: str) -> None:
        asyncio.run(self.devnet.kill(f"{member}-1"))

    def new_twin(self) -> str:
        """Creates a twin of the author's, which every member may read."""
        twin_id = f"pump-{os.urandom(4).hex()}"
        with self.client(AUTHOR) as ledger:
            ledger.submit(op.create_twin(twin_id))
        return twin_id

    @contextmanager
    def fault(self, member: str, name: str) -> Iterator[None]:
        (self.folder(member) / name).touch()
        try:
            yield
        finally:
            (self.folder(member) / name).unlink()

    def served(self, member: str, twin_id: str) -> list[tuple[str, int]]:
        """Returns who fetched content of a twin from a member, each with its first chunk."""
        file = self.folder(member) / "served"
        lines = [line.split() for line in file.read_text().splitlines()] if file.exists() else []
        return [(n.removesuffix("-1"), int(first)) for n, twin, first in lines if twin == twin_id]

    def fetch(self, member: str, reference: Reference) -> FetchContentRequest:
        """Returns the request with which a member's node asks for a version."""
        chain_id = self.devnet.layout.chain_id
        hello = PeerHello(
            node_id=f"{member}-1", chain_id=chain_id, protocol_version=PROTOCOL_VERSION
        )
        read = ReadContentRequest(reference=reference.to_message())
        return FetchContentRequest(hello=hello, read=read)

    def store(self, member: str) -> ContentStore:
        return load(self.folder(member) / "node.toml").content_store(self.devnet.layout.chain_id)

    def items(self, member: str, twin_id: str) -> list[Listing]:
        listings = self.store(member).all_items(tidy=False)
        return [each for each in listings if each.reference.twin_id == twin_id]

    def stored(self, member: str, twin_id: str) -> bytes:
        """Returns the bytes that a member's node has so far of a twin's only item."""
        items = self.items(member, twin_id)
        if not items:
            return b""
        item = self.store(member).open(items[0].reference)
        return b"".join(item.read(index) for index in range(item.chunks))

    def await_stalled(self, member: str, twin_id: str) -> None:
        until(lambda: self.stored(member, twin_id) == FILE[: 2 * CHUNK_BYTES])

    def await_file(self, member: str, twin_id: str) -> None:
        until(lambda: any(each.complete for each in self.items(member, twin_id)))
        until(lambda: self.stored(member, twin_id) == FILE)

    def log(self, member: str) -> str:
        return (self.folder(member) / "node.log").read_text()

    def warnings(self, member: str) -> str:
        with self.client(member) as ledger:
            return " ".join(ledger.status().warnings)


@contextmanager
def running_holders(
    folder: Path, *, insecure: bool = False, storage: dict[str, int] | None = None
) -> Iterator[Holders]:
    settings = {"storage": {"min_free_mib": 1, **(storage or {})}, "content": {"margin_mib": 0}}
    settings["transport"] = {"private_without_tls": insecure}
    devnet = Devnet(create(folder / "devnet", 4, settings=settings, insecure=insecure))
    with Links(devnet.layout) as links:
        try:
            holders = Holders(devnet, links)
            holders.up()
            yield holders
        finally:
            links.heal()
            devnet.down()


def readers(*members: str) -> list[str]:
    return [f"member:{member}" for member in members]


def states(ledger: Any, twin_id: str) -> dict[str, str]:
    """Returns the state of each holder of a twin's only content."""
    (status,) = ledger.content.status(twin_id)
    return {each.member: str(each.state) for each in status.holders}


def code_of(call: Callable[[], object]) -> Code | None:
    try:
        call()
    except LedgerError as error:
        return error.code
    return None


def attach(holders: Holders, twin_id: str, *others: str, copies: int = 0) -> None:
    with holders.client(AUTHOR) as author:
        author.content.attach(twin_id, FILE, name="scan", readers=readers(*others), copies=copies)
