"""A chain, and snapshots of it."""

from collections.abc import Iterator

import pytest

from scripts.benchmark.chain import Chain
from tests.support.storage.snapshots import snapshot_of
from twinledger.server.storage.snapshots.files import SnapshotFiles


@pytest.fixture(scope="session")
def grown(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Chain]:
    """A chain of 120 blocks. Not to be changed."""
    chain = Chain.create(tmp_path_factory.mktemp("grown") / "data")
    chain.grow(120)
    yield chain
    chain.close()


@pytest.fixture(scope="session")
def taken(grown: Chain) -> SnapshotFiles:
    """The snapshot of its last height. Not to be changed."""
    return snapshot_of(grown)
