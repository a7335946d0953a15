"""One database of each kind for all tests that only need it emptied: creating one takes longer."""

import pytest

from tests.support.mirror.story import opened, story
from tests.support.servers.postgres import DATABASES, empty_database


@pytest.fixture(scope="module", params=DATABASES)
def shared(request):
    url = empty_database(request, request.param)
    with opened(url) as (database, writer):
        yield url, database, writer


@pytest.fixture
def database(shared):
    return shared[1]


@pytest.fixture
def writer(shared):
    shared[2].clear()
    return shared[2]


@pytest.fixture
def filled(database, writer):
    """The database with the whole story."""
    writer.append(story().blocks)
    return database
