"""Version 10 of the mirror's tables begins the versions of records with the present state."""

import psycopg
import pytest

from tests.support.mirror.earlier import ask, downgrade
from tests.support.mirror.story import execute, opened, refused, story, without_writes
from tests.support.servers.postgres import database_url, postgres  # noqa: F401 - fixtures
from twinledger.core.ledger.errors import Code
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.versions.lookups import gaps
from twinledger.mirror.database.versions.states import PastState

RANGES = "SELECT * FROM version_ranges"


def earlier(url, blocks):
    with opened(url) as (_, writer):
        writer.append(blocks)
    downgrade(url, 5)


@pytest.mark.slow
def test_the_state_at_the_migration_and_all_later_ones_are_covered(database_url):  # noqa: F811
    earlier(database_url, story().blocks[:4])
    with opened(database_url) as (database, writer):
        writer.append(story().blocks[4:6])
        assert check(database).findings == ()
        with database.reading(None) as connection:
            assert gaps(connection) == [range(3)]
            for height in range(3, 6):
                state = PastState(connection, range(3, 6), height)
                assert list(state.scan(b"")) == story().states[height]


def test_a_state_that_must_be_copied_again_covers_no_height(tmp_path):
    url = f"sqlite:///{tmp_path}/m"
    earlier(url, [*story().blocks[:2], *without_writes(story().blocks[2])])
    with opened(url):
        assert ask(url, RANGES) == ask(url, "SELECT * FROM record_versions") == []


def test_a_users_table_of_that_name_blocks_it_and_nothing_changes(tmp_path):
    url = f"sqlite:///{tmp_path}/m"
    earlier(url, story().blocks[:1])
    execute(url, "CREATE TABLE version_ranges (own)")
    with refused(Code.DATABASE_MIGRATION_BLOCKED), opened(url):
        pass
    assert ask(url, "SELECT schema_version FROM mirror") == [(5,)]


@pytest.mark.full
def test_only_roles_that_read_records_and_transactions_read_past_records(postgres):  # noqa: F811
    url = postgres.new_database()
    earlier(url, story().blocks[:1])
    roles = {"v10_all": "records, transactions", "v10_now": "records", "v10_few": "twins"}
    for role, tables in roles.items():
        execute(url, f"CREATE ROLE {role}; GRANT SELECT ON {tables} TO {role}")
        execute(url, f"ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO {role}")
    with opened(url):
        query = "SELECT has_table_privilege('{}', 'record_versions', 'SELECT')"
        assert [role for role in roles if ask(url, query.format(role)) == [(True,)]] == ["v10_all"]


@pytest.mark.full
def test_a_mirror_that_cannot_migrate_writes_no_block_without_its_versions(postgres):  # noqa: F811
    url = postgres.new_database()
    earlier(url, story().blocks[:1])
    with psycopg.connect(url) as user:
        user.execute("SELECT * FROM mirror FOR UPDATE")
        with refused(Code.DATABASE_IN_USE), opened(url):
            pass
    with opened(url):
        assert ask(url, RANGES) == [(0, 0)]
