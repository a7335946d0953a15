from collections.abc import Iterator

import pytest

from tests.support.nodes.device_plant import Plant
from tests.support.nodes.single_node import SingleNode


@pytest.fixture(scope="package")
def plant(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Plant]:
    with SingleNode(tmp_path_factory.mktemp("plant")) as node:
        yield Plant(node)
