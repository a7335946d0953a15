"""A key that fails or is slow is never taken for a node that does."""

import asyncio
import time

import pytest

from twinledger.client import Identity
from twinledger.client.connection import attempts
from twinledger.client.connection.all_members import ask_all
from twinledger.client.connection.attempts import Attempts, Deadline
from twinledger.client.connection.nodes import Endpoint, Nodes, RemoteNode
from twinledger.client.connection.read_tokens import ReadTokens
from twinledger.client.sending.packing import Cost, Room
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import Limits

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
        with pytest.raises(LedgerError, match=r"KEY_UNAVAILABLE.*OSError") as raised:
            await Attempts(nodes, Deadline(60)).run(attempt)
        assert "unplugged" not in str(raised.value), "a signer's text may hold its PIN"
        assert (device.tries, list(nodes.endpoints)) == (1, ENDPOINTS)
        with pytest.raises(LedgerError, match="KEY_UNAVAILABLE"):
            await ask_all(nodes, attempt, 60)
        await nodes.close()

    asyncio.run(story())


def test_a_token_is_renewed_after_the_machine_has_slept(monkeypatch: pytest.MonkeyPatch):
    tokens = ReadTokens(Identity.generate("utility/ada"))
    first = tokens.metadata("node", "/method")
    assert tokens.metadata("node", "/method") is first
    later_ns = time.time_ns() + 3_600 * 10**9
    monkeypatch.setattr(time, "time_ns", lambda: later_ns)  # the monotonic clock stood still
    assert tokens.metadata("node", "/method") != first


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


@pytest.mark.parametrize("slow_rounds", [1, 3])
def test_a_round_that_waited_for_a_key_is_repeated_and_never_taken_for_silence(slow_rounds):
    tokens = ReadTokens(None)

    async def read(_node: RemoteNode, _seconds: float) -> tuple[int, None]:
        if tokens.signing_seconds < 5 * len(ENDPOINTS) * slow_rounds:
            tokens.signing_seconds += 5
            raise TimeoutError
        return 28, None

    async def story() -> object:
        nodes = Nodes(ENDPOINTS, tokens)
        try:
            return {each.height for each in await ask_all(nodes, read, 3)}
        except LedgerError as error:
            return error.code
        finally:
            await nodes.close()

    assert asyncio.run(story()) == ({28} if slow_rounds == 1 else "KEY_UNAVAILABLE")


def test_a_slow_round_in_which_all_answer_is_the_only_one():
    tokens = ReadTokens(None)

    async def read(_node: RemoteNode, _seconds: float) -> tuple[int, None]:
        tokens.signing_seconds += 30
        return 28, None

    async def story() -> None:
        nodes = Nodes(ENDPOINTS, tokens)
        assert await ask_all(nodes, read, 3)
        await nodes.close()

    asyncio.run(story())
    assert tokens.signing_seconds == 30 * len(ENDPOINTS)


def test_batches_fit_ssh_agent_even_if_the_ledger_takes_larger_ones():
    room = Room.of(Limits(max_transaction_bytes=1 << 20))
    batches = list(room.pack((str(n), Cost(100_000, 1), n) for n in range(5)))
    assert batches == [[0, 1], [2, 3], [4]]
