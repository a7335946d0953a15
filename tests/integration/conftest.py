"""Tests with real nodes run two at a time: each worker has its own ports, and forks its nodes."""

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.integration.forking import Forker
from twinledger.devnet.creation import PORTS_VARIABLE

PORTS = range(10_000, 32_000)
LASTING = frozenset({"plant", "rig", "served"})
"""The fixtures whose nodes run until the session ends."""


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """Moves the files that use lasting nodes to the end: an idle node takes 4% of a core."""
    users = {item.path for item in items if LASTING.intersection(item.fixturenames)}
    late = {path for path in users if path.is_relative_to(Path(__file__).parent)}
    items.sort(key=lambda item: item.path in late)


@pytest.fixture(scope="session", autouse=True)
def own_ports() -> Iterator[None]:
    """Sets the port range for the devnets of this process and of every command that it starts."""
    count = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    number = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    share = len(PORTS) // count
    first = PORTS.start + number * share
    with pytest.MonkeyPatch.context() as patch:
        if count > 1:
            patch.setenv(PORTS_VARIABLE, f"{first}-{first + share - 1}")
        yield


@pytest.fixture(scope="session", autouse=True)
def forked_nodes(request: pytest.FixtureRequest) -> Iterator[None]:
    """Spares the nodes of this process's devnets their imports, except in the full suite."""
    with closing(Forker()) as forker, pytest.MonkeyPatch.context() as patch:
        if not request.config.getoption("--full"):
            patch.setattr("twinledger.devnet.process.start_detached", forker.start_detached)
        yield
