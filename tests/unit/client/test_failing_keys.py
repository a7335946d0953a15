"""A key that fails or is slow is never taken for a node that does."""

import asyncio

import pytest

from twinledger.client import Identity
from twinledger.client.connection import attempts
from twinledger.client.connection.all_members import ask_all
from twinledger.client.connection.attempts import Attempts, Deadline
from twinledger.client.connection.nodes import Endpoint, Nodes, RemoteNode
from twinledger.client.connection.read_tokens import ReadTokens
from twinledger.ledger.errors import LedgerError

ENDPOINTS = [Endpoint(f"node-{number}.invalid:1") for number in range(4)]
"""Never dialled: the attempts here make tokens, but no calls."""


class Unplugged:
    public_key = bytes(32)
    tries = 0

    def sign(self, _message: bytes) -> bytes:
        self.tries += 1
        raise OSError("unplugged")


def test_a_failing_key_is_asked_once_and_its_node_keeps_its_position():
    device = Unplugged()
    tokens = ReadTokens(Identity("utility/ada", device))

    async def attempt(node: RemoteNode, _seconds: float) -> tuple[int, object]:
        return 0, tokens.metadata(node.address, "/method")

    async def story() -> None:
        nodes = Nodes(ENDPOINTS, tokens)
        with pytest.raises(LedgerError, match=r"KEY_UNAVAILABLE.*unplugged"):
            await Attempts(nodes, Deadline(60)).run(attempt)
        assert (device.tries, list(nodes.endpoints)) == (1, ENDPOINTS)
        with pytest.raises(LedgerError, match="KEY_UNAVAILABLE"):
            await ask_all(nodes, attempt, 60)
        await nodes.close()

    asyncio.run(story())


def test_the_wait_for_a_key_makes_no_node_late(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(attempts, "LATE_SECONDS", 0)
    tokens, asked = ReadTokens(None), []

    async def attempt(node: RemoteNode, _seconds: float) -> None:
        asked.append(node.endpoint)
        tokens.signing_seconds += 30
        for _ in range(20):  # the node answers after some turns of the loop
            await asyncio.sleep(0)

    async def story() -> None:
        nodes = Nodes(ENDPOINTS, tokens)
        await Attempts(nodes, Deadline(60)).run(attempt)
        await nodes.close()

    asyncio.run(story())
    assert asked == ENDPOINTS[:1]
