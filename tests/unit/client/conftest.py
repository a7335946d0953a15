"""Fake nodes for the tests of the SDK; every one is stopped when its test ends."""

import math
from collections.abc import Iterator

import pytest

from tests.support.client.fake_node import FakeLedger, FakeNode, Nodes
from twinledger.client import Identity
from twinledger.client.reading import light_client


@pytest.fixture(autouse=True)
def _no_head_is_old(monkeypatch: pytest.MonkeyPatch) -> None:
    """Chains in memory are signed at a time of their own."""
    monkeypatch.setattr(light_client, "OLD_SECONDS", math.inf)


@pytest.fixture
def nodes() -> Iterator[Nodes]:
    """Makes so many nodes of one consortium."""
    made: list[FakeNode] = []

    def make(count: int) -> list[FakeNode]:
        ledger = FakeLedger()
        made.extend(FakeNode(ledger) for _ in range(count))
        return made

    yield make
    for node in made:
        node.stop()


@pytest.fixture
def node(nodes: Nodes) -> FakeNode:
    return nodes(1)[0]


@pytest.fixture
def identity() -> Identity:
    return Identity.generate("utility/gateway")
