"""One node of protocol 2 and one mirror that signs; each test uses twins of its own."""

from collections.abc import Iterator

import pytest

from tests.support.mirror.rig import Rig, rig_in
from tests.support.mirror.writing import Application


@pytest.fixture(scope="package")
def rig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rig]:
    folder = tmp_path_factory.mktemp("writing")
    with rig_in(folder, str(folder / "mirror.sqlite"), signs=True) as started:
        started.upgrade()
        yield started


@pytest.fixture(scope="package")
def erp(rig: Rig) -> Application:
    return Application(rig, "erp")
