"""Profiles, sessions and requests for tests of the SDK against fake nodes."""

from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from pathlib import Path

from tests.support.client.proving_node import ProvingNode
from tests.support.proofs.histories import grown, head
from twinledger.client import Cursor, Ledger, Operation, Profile, TrustedNode, operations
from twinledger.client.connection.nodes import Endpoint, Nodes
from twinledger.client.connection.read_tokens import ReadTokens
from twinledger.client.connection.session import Session
from twinledger.core.proofs.light_client import follow


@asynccontextmanager
async def session_of(count: int) -> AsyncIterator[Session]:
    endpoints = [Endpoint(f"127.0.0.1:{port}", node_id=f"n{port}") for port in range(1, count + 1)]
    session = Session(Nodes(endpoints, ReadTokens(None)), None)
    try:
        yield session
    finally:
        await session.nodes.close()


def profile_of(folder: Path, *nodes: ProvingNode) -> Path:
    trusted = tuple(TrustedNode(each.name, each.address, "127.0.0.1:1", ()) for each in nodes)
    path = folder / "profile.toml"
    Profile(grown().genesis.chain_id, trusted, insecure=True).save(path)
    return path


def proof(size: int):
    raw = head(grown(), size)
    return raw, follow(raw, grown().genesis.chain_id, None)


async def watch(ledger: Ledger) -> object:
    async with aclosing(ledger.watch("pump-7", after=Cursor(0, 0))) as updates:
        return await anext(updates)


def updates(count: int) -> list[Operation]:
    return [
        operations.update_twin("pump-7", [operations.set_property("flow", float(number))])
        for number in range(count)
    ]
