from collections.abc import Iterator

import pytest

from tests.support.mirror.mirrored import Mirrored
from tests.support.servers.postgres import DATABASES, empty_database
from tests.unit.mirror.reading.world import World

_LONG = [pytest.param(pair, marks=pytest.mark.full) for pair in zip(DATABASES, (3, 4), strict=True)]


@pytest.fixture(
    scope="package",
    params=[*zip(DATABASES, (1, 2), strict=True), *_LONG],
    ids=lambda pair: f"{pair[0]}-{pair[1]}",
)
def world(request: pytest.FixtureRequest) -> Iterator[World]:
    """A random ledger that tests only read."""
    kind, seed = request.param
    with Mirrored(empty_database(request, kind)) as mirrored:
        yield World(mirrored, seed, thorough=seed > len(DATABASES))
