"""One devnet with a mirror for all tests that only add to it, since a start costs seconds."""

from collections.abc import Iterator

import pytest

from tests.support.mirror.mirror_run import MirrorRun
from tests.support.nodes.devnets import running_devnet
from tests.support.servers.postgres import database_url, postgres  # noqa: F401 - fixtures


@pytest.fixture(scope="session")
def served(tmp_path_factory: pytest.TempPathFactory) -> Iterator[MirrorRun]:
    """The mirror of a devnet of one node, as utility/admin. Use twin ids of your own."""
    folder = tmp_path_factory.mktemp("served")
    with running_devnet(folder / "D") as net, MirrorRun(net.layout, folder / "mirror") as mirror:
        mirror.wait_for(1)
        yield mirror
