"""Version 15 of the mirror's tables adds those of a lake."""

import pytest

from tests.support.mirror.earlier import ask, downgrade
from tests.support.mirror.story import opened, story
from tests.support.servers.postgres import database_url, postgres  # noqa: F401 - fixtures
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.lake_index import Commit, LakeState


@pytest.mark.slow
def test_a_database_of_version_10_keeps_its_rows_and_can_have_a_lake(database_url):  # noqa: F811
    with opened(database_url) as (_, writer):
        writer.append(story().blocks[:4])
    downgrade(database_url, 10)
    with opened(database_url) as (database, writer):
        writer.commit_lake(Commit(None, LakeState("1", "/lake"), metadata={"public_samples": "a"}))
        assert (check(database).height, check(database).findings) == (3, ())
    assert ask(database_url, "SELECT metadata_location FROM iceberg_tables") == [("a",)]
