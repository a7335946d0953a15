"""Fake nodes for the tests of the SDK; every one is stopped when its test ends."""

import math
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.unit.client.fake_node import FakeLedger, FakeNode
from twinledger.client import Identity, connect
from twinledger.client.reading import light_client

Nodes = Callable[[int], list[FakeNode]]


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


def connected(*nodes: FakeNode, identity: Identity | None = None) -> Any:
    """Returns a client of fake nodes, which prove nothing."""
    addresses = [node.address for node in nodes]
    return connect(addresses, insecure=True, verify=False, identity=identity)
