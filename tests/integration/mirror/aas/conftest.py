"""A ledger of its own, which tests only read: the test engine takes the first shell."""

from collections.abc import Iterator

import pytest

from tests.integration.mirror.aas.plant import Plant
from tests.support.mirror.rig import rig_in
from tests.support.servers.postgres import empty_database


@pytest.fixture(
    scope="package", params=["sqlite", pytest.param("postgresql", marks=pytest.mark.full)]
)
def plant(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Plant]:
    with rig_in(tmp_path_factory.mktemp("aas"), empty_database(request, request.param)) as rig:
        plant = Plant(rig)
        plant.fill()
        yield plant
