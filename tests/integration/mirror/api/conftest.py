"""One node and one mirror for all tests of the API; each test uses twins of its own."""

from collections.abc import Iterator

import pytest

from tests.support.mirror.rig import Rig, rig_in
from tests.support.servers.postgres import empty_database


@pytest.fixture(
    scope="package", params=["sqlite", pytest.param("postgresql", marks=pytest.mark.full)]
)
def rig(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rig]:
    with rig_in(tmp_path_factory.mktemp("api"), empty_database(request, request.param)) as started:
        yield started
