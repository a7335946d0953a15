"""Version 10 of the mirror's tables keeps every sample, and what users have added to `samples`."""
# ruff: noqa: F811 - the fixtures are imported

import logging
import signal
import subprocess
import sys
from contextlib import closing

import psycopg
import pytest

from tests.support.mirror.earlier import ask, downgrade
from tests.support.mirror.story import execute, opened, refused, story
from tests.support.servers.postgres import PASSWORD, database_url, postgres  # noqa: F401 - fixtures
from twinledger.core.ledger.errors import Code
from twinledger.devnet.process import child_environment
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.migrations import FORMAT, to_10

pytestmark = pytest.mark.slow

SAMPLES = "SELECT * FROM samples ORDER BY twin_id, series, time_us, version, position"
KILLED_WHILE_COPYING = """
import logging, os, signal, sys
from tests.support.mirror.story import opened
from twinledger.mirror.database.migrations import to_10
from twinledger.system.files import migration
to_10.ROWS_IN_A_STATEMENT, migration._LOG_EVERY_PERCENT = 1, 0
log = logging.getLogger("twinledger.system.files.migration")
log.setLevel(logging.INFO)
log.addFilter(lambda line: "(2 of " in line.getMessage() and os.kill(os.getpid(), signal.SIGKILL))
opened(sys.argv[1]).__enter__()
"""


def earlier(url: str, blocks: int | None = None) -> str:
    with opened(url) as (_, writer):
        writer.append(story().blocks[:blocks])
    downgrade(url, 5)
    return url


def migrate(url: str) -> None:
    with opened(url) as (database, _):
        assert check(database).findings == ()
    assert ask(url, "SELECT schema_version FROM mirror") == [(FORMAT.version,)]


@pytest.fixture
def server(request) -> str:
    return earlier(request.getfixturevalue("postgres").new_database())


def as_role(url: str, role: str) -> str:
    """Creates a role, which outlives the database, and returns its address."""
    execute(url, f"CREATE ROLE {role} LOGIN PASSWORD '{PASSWORD}'")
    return url.replace("//mirror:", f"//{role}:")


def test_every_sample_is_kept_and_the_mirror_goes_on(database_url, monkeypatch, caplog):
    before = ask(earlier(database_url, blocks=3), SAMPLES)
    monkeypatch.setattr(to_10, "ROWS_IN_A_STATEMENT", 1)
    with caplog.at_level(logging.INFO), opened(database_url) as (database, writer):
        assert ask(database_url, SAMPLES) == before
        writer.append(story().blocks[3:])
        assert check(database).findings == ()
    assert " % (" in caplog.text


def test_before_the_migration_a_check_works_and_questions_are_refused(database_url):
    with closing(Database.open(earlier(database_url))) as database:
        assert check(database).findings == ()
        with refused(Code.DATABASE_OLDER), database.reading():
            pass
        execute(database_url, "UPDATE samples SET number = 1.25 WHERE number = 1.5")
        assert {finding.table for finding in check(database).findings} == {"samples"}
    assert ask(database_url, "SELECT schema_version FROM mirror") == [(5,)]


def test_a_kill_during_the_copy_loses_nothing(database_url, monkeypatch):
    before = ask(earlier(database_url), SAMPLES)
    assert len({row[:2] for row in before}) > 1
    monkeypatch.setattr(to_10, "ROWS_IN_A_STATEMENT", 1)
    command = [sys.executable, "-c", KILLED_WHILE_COPYING, database_url]
    assert subprocess.call(command, env=child_environment()) == -signal.SIGKILL
    assert ask(database_url, SAMPLES) == before  # on PostgreSQL it waits for the rollback
    assert ask(database_url, "SELECT schema_version FROM mirror") == [(5,)]
    migrate(database_url)
    assert ask(database_url, SAMPLES) == before


def test_views_and_indexes_of_users_are_kept_or_named_in_the_log(database_url, caplog):
    url = earlier(database_url)
    for statement in (
        "VIEW flows AS SELECT twin_id, number FROM samples WHERE series LIKE 'fl%w'",
        "VIEW peak AS SELECT max(number) AS peak FROM flows",
        "VIEW signers AS SELECT DISTINCT authors FROM v_samples",
        "INDEX own_time ON samples (time_us DESC) WHERE number > 0",
        'INDEX own_number ON "samples"("twin_id", series, number)',
        "INDEX own_flow ON samples (number) WHERE \"series\" = 'flow'",
        "INDEX own_lower ON samples (lower(twin_id))",
    ):
        execute(url, f"CREATE {statement}")
    questions = ("SELECT * FROM peak", "SELECT * FROM signers ORDER BY 1")
    before = [ask(url, each) for each in questions]
    migrate(url)
    assert [ask(url, each) for each in questions] == before
    catalogue = "SELECT indexname AS name, indexdef FROM pg_indexes"
    if url.startswith("sqlite"):
        catalogue = "SELECT name, sql FROM sqlite_master"
    indexes = {name: sql for name, sql in ask(url, catalogue) if name.startswith("own_")}
    assert indexes.keys() == {"own_time", "own_number"}
    assert indexes["own_number"].endswith("(series_id, number)")
    assert "(time_us DESC) WHERE" in indexes["own_time"]
    dropped = [line for line in caplog.messages if "is dropped" in line]
    assert ["own_flow" in dropped[0], "own_lower" in dropped[1], len(dropped)] == [True, True, 2]


def test_a_name_that_the_migration_needs_is_not_taken_from_a_user(database_url):
    execute(earlier(database_url), "CREATE TABLE series_ids (own INTEGER)")
    with refused(Code.DATABASE_MIGRATION_BLOCKED) as caught:
        migrate(database_url)
    assert "series_ids" in caught.value.detail


def test_each_role_reads_what_it_read_before_and_no_more(server):
    whole, partial, barred = (as_role(server, f"reads_{x}") for x in ("all", "part", "none"))
    execute(
        server,
        """GRANT SELECT ON ALL TABLES IN SCHEMA public TO reads_all;
        GRANT SELECT (twin_id, time_us) ON samples TO reads_part;
        ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reads_none;
        ALTER VIEW v_samples SET (security_invoker = true); GRANT SELECT ON v_samples TO reads_none;
        CREATE VIEW own WITH (security_barrier = true) AS SELECT number FROM samples;
        GRANT SELECT ON own TO reads_part""",
    )
    before = ask(whole, SAMPLES)
    migrate(server)
    assert ask(whole, SAMPLES) == before
    for url, columns, table in (
        *((whole, "*", "v_samples"), (whole, "*", "sample_rows")),
        *((partial, "twin_id, time_us", "samples"), (partial, "*", "own")),
    ):
        assert len(ask(url, f"SELECT {columns} FROM {table}")) == len(before)
    for url in (partial, barred):
        for table in ("samples", "sample_rows", "v_samples"):
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                ask(url, f"SELECT number FROM {table}")
    options = ask(server, "SELECT reloptions FROM pg_class WHERE relname = 'own'")
    assert options == [(["security_barrier=true"],)]


def test_what_cannot_follow_stops_the_migration_and_is_named(server):
    owner = as_role(server, "plain_owner")
    as_role(server, "analyst")
    execute(server, "GRANT CREATE ON SCHEMA public TO plain_owner")
    execute(server, "GRANT SELECT ON samples TO analyst")
    relations = "SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'"
    changes = [f"ALTER TABLE {name} OWNER TO plain_owner" for (name,) in ask(server, relations)]
    execute(server, ";".join(changes))
    before = ask(server, SAMPLES)
    for addition, words, removal in (
        (
            "CREATE MATERIALIZED VIEW daily AS SELECT count(*) FROM samples",
            "materialized view daily depends on table samples",
            "DROP MATERIALIZED VIEW daily",
        ),
        (
            "ALTER TABLE samples ENABLE ROW LEVEL SECURITY",
            "row-level security",
            "ALTER TABLE samples DISABLE ROW LEVEL SECURITY",
        ),
        (
            "CREATE VIEW theirs AS SELECT * FROM samples; ALTER VIEW theirs OWNER TO analyst",
            "view theirs depends on table samples",
            "GRANT analyst TO plain_owner",
        ),
    ):
        execute(server, addition)
        with refused(Code.DATABASE_MIGRATION_BLOCKED) as caught:
            migrate(owner)
        assert words in caught.value.detail
        assert ask(server, SAMPLES) == before
        execute(server, removal)
    migrate(owner)
    assert sorted(ask(server, "SELECT * FROM theirs"), key=lambda row: row[:5]) == before


def test_a_trigger_on_samples_is_not_dropped_with_the_table(tmp_path):
    url = earlier(f"sqlite:///{tmp_path}/mirror.sqlite")
    execute(url, "CREATE TRIGGER alarm AFTER INSERT ON samples BEGIN SELECT 1; END")
    with refused(Code.DATABASE_MIGRATION_BLOCKED) as caught:
        migrate(url)
    assert "the trigger alarm" in caught.value.detail


def test_typed_values_are_granted_only_to_readers_of_all_their_sources(server):
    whole, partial = as_role(server, "reads_series"), as_role(server, "reads_no_series")
    execute(server, "GRANT SELECT ON properties, series, twins TO reads_series")
    execute(server, "GRANT SELECT ON properties, twins TO reads_no_series")
    migrate(server)
    for name in ("typed_values", "v_typed_values"):
        assert (15,) in ask(whole, f"SELECT int64 FROM {name}")
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            ask(partial, f"SELECT * FROM {name}")


def test_a_damaged_record_does_not_keep_the_database_from_its_repair(tmp_path, caplog):
    url = earlier(f"sqlite:///{tmp_path}/mirror.sqlite")
    execute(url, "UPDATE records SET value = x'00' WHERE CAST(key AS TEXT) LIKE '%reported/starts'")
    with opened(url) as (database, _):
        assert {each.in_state for each in check(database).findings} == {True}
    assert "is damaged: repair it" in caplog.text


def test_a_blocked_migration_leaves_the_version_that_the_release_opens(database_url):
    execute(earlier(database_url), "CREATE TABLE series_ids (own INTEGER)")
    with refused(Code.DATABASE_MIGRATION_BLOCKED):
        migrate(database_url)
    assert ask(database_url, "SELECT schema_version FROM mirror") == [(5,)]


def test_a_foreign_key_to_samples_stops_the_migration(database_url):
    execute(
        earlier(database_url),
        """CREATE TABLE remarks (a TEXT, b TEXT, c BIGINT, d BIGINT, e INTEGER,
        FOREIGN KEY (a, b, c, d, e) REFERENCES Samples)""",
    )
    with refused(Code.DATABASE_MIGRATION_BLOCKED) as caught:
        migrate(database_url)
    assert "remarks" in caught.value.detail


def test_a_view_that_a_new_column_would_break_stops_the_migration(tmp_path):
    url = earlier(f"sqlite:///{tmp_path}/mirror.sqlite")
    execute(url, "CREATE TABLE plans AS SELECT * FROM v_totals")
    execute(url, 'CREATE VIEW "all: ?" AS SELECT * FROM v_totals UNION ALL SELECT * FROM plans')
    execute(url, "CREATE VIEW for_another_program AS SELECT its_function(1)")
    with refused(Code.DATABASE_MIGRATION_BLOCKED) as caught:
        migrate(url)
    assert "the view all: ?" in caught.value.detail
    execute(url, 'DROP VIEW "all: ?"')
    migrate(url)


def test_a_publication_of_all_tables_stops_the_migration(server):
    execute(server, "CREATE PUBLICATION everything FOR ALL TABLES")
    with refused(Code.DATABASE_MIGRATION_BLOCKED) as caught:
        migrate(server)
    assert "the publication everything" in caught.value.detail


def test_samples_stay_in_their_tablespace(server):
    with psycopg.connect(server, autocommit=True) as connection:
        connection.execute("SET allow_in_place_tablespaces = true")
        connection.execute("CREATE TABLESPACE large LOCATION ''")
        connection.execute("ALTER TABLE samples SET TABLESPACE large")
    migrate(server)
    moved = """SELECT relname FROM pg_class JOIN pg_tablespace t ON t.oid = reltablespace
        WHERE spcname = 'large' AND relnamespace = 'public'::regnamespace"""
    names = {name for (name,) in ask(server, moved)}
    assert names >= {"sample_rows", "sample_rows_pkey"}
    assert "typed_values_in_order" not in names


def test_a_new_column_rewrites_no_row_and_keeps_the_views_of_users(database_url):
    url = earlier(database_url)
    execute(url, "CREATE VIEW own AS SELECT series, count FROM v_totals")
    row_ids = "SELECT count(*)" if url.startswith("sqlite") else "SELECT xmin::text, ctid::text"
    queries = ("SELECT * FROM own", f"{row_ids} FROM totals")
    before = [ask(url, each) for each in queries]
    migrate(url)
    assert [ask(url, each) for each in queries] == before
    assert ask(url, "SELECT DISTINCT corrections FROM v_totals") == [(0,)]
