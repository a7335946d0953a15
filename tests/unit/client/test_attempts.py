"""The error of a request that no node could serve; tested without nodes or waiting."""

import pytest

from tests.support.client.clock import Clock, put_into
from tests.support.client.looped import looped
from twinledger.client import Code, LedgerError
from twinledger.client.connection import attempts
from twinledger.client.connection.attempts import Attempts, Deadline
from twinledger.client.connection.nodes import Endpoint, Nodes, RemoteNode
from twinledger.client.connection.read_tokens import ReadTokens

TIMEOUT_S = 30.0
BEYOND_US = 3_600_000_000


def refusing(*retry_after_us: int) -> list[LedgerError]:
    return [LedgerError(Code.NO_LEADER, f"try {n}", us) for n, us in enumerate(retry_after_us, 1)]


def tries() -> Attempts:
    nodes = Nodes([Endpoint("127.0.0.1:1")], ReadTokens(None))
    return Attempts(nodes, Deadline(TIMEOUT_S))


async def outcome(made: Attempts, failures: list[LedgerError], now: Clock | None) -> LedgerError:
    """What the caller is told when nodes answer so; the deadline cuts off the try after these."""

    async def attempt(node: RemoteNode, seconds: float) -> None:
        if failures:
            raise failures.pop(0)
        assert now is not None, "it was tried once more"
        now.put_forward(TIMEOUT_S)
        raise LedgerError(Code.CONNECTION_LOST, "Deadline Exceeded")

    with pytest.raises(LedgerError) as raised:
        await made.run(attempt)
    return raised.value


@looped
async def test_a_node_whose_retry_delay_exceeds_the_deadline_is_not_asked_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(attempts, "_PAUSE_SECONDS_MAX", 2 * TIMEOUT_S)
    failures = refusing(1, BEYOND_US)
    assert (await outcome(tries(), failures, None)).detail == "try 2"


@pytest.mark.parametrize(
    ("answers", "expected"),
    [(refusing(1), "try 1"), ([], "Deadline Exceeded")],
    ids=["second", "first"],
)
@looped
async def test_an_attempt_cut_off_by_the_deadline_keeps_the_previous_answer(
    answers: list[LedgerError], expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = put_into(attempts, monkeypatch)
    assert (await outcome(tries(), list(answers), now)).detail == expected
