from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.nodes.previewing import Site
from tests.support.nodes.single_node import SingleNode
from twinledger.client import SyncLedger


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with SingleNode(tmp_path_factory.mktemp("site")) as node:
        upgraded = Site(node)
        upgraded.upgrade()
        yield upgraded


@pytest.fixture
def old_site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """One of its own, under protocol 1."""
    with SingleNode(tmp_path_factory.mktemp("old")) as node:
        yield Site(node)


@pytest.fixture
def ledger(site: Site) -> Iterator[SyncLedger]:
    with site.sync() as connected:
        yield connected


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An import lists its refused rows in the current folder."""
    monkeypatch.chdir(tmp_path)
