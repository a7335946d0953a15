"""A database that cannot be used gives a typed error, and loses nothing."""

import shutil
import sqlite3
import traceback
from contextlib import closing
from pathlib import Path

import pytest
from sqlalchemy import event, select

from tests.support.mirror.story import (
    content,
    execute,
    opened,
    postgresql_in_the_long_suite,
    refused,
    rows,
    story,
)
from tests.support.servers.postgres import PASSWORD
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database import schema, writing
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import Database, driver_of
from twinledger.mirror.database.migrations import FORMAT
from twinledger.mirror.database.writing import Writer

ENDLESS = "WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n) SELECT count(*) FROM n"


@pytest.fixture
def file(tmp_path) -> Path:
    """SQLite's file with the first blocks, closed."""
    path: Path = tmp_path / "new folder?" / "mirror.sqlite"
    with opened(str(path)) as (_, writer):
        writer.append(story().blocks[:2])
    return path


def assert_refused_untouched(url, code):
    with closing(Database.open(url)) as database:
        before = database.path and database.path.read_bytes()
        with refused(code):
            Writer(database, story().chain_id)
        with refused(code), database.reading():
            pass
    assert before == (database.path and database.path.read_bytes())


@pytest.mark.parametrize("meanwhile", ["the database is closed", "a writer begins"])
def test_a_reader_keeps_its_snapshot_and_leaves_no_connection_open(file: Path, meanwhile: str):
    with closing(Database.open(file)) as database, database.reading() as connection:
        driver = driver_of(connection)
        if meanwhile == "a writer begins":
            Writer(database, story().chain_id).close()
        else:
            database.close()
        assert connection.exec_driver_sql("SELECT count(*) FROM blocks").scalar() == 2
    with pytest.raises(sqlite3.ProgrammingError, match="closed database"):
        driver.cursor()


def test_a_connection_that_is_just_returning_when_the_database_is_closed_is_closed_too(file: Path):
    with closing(Database.open(file)) as database:
        with database.reading() as connection:
            driver = driver_of(connection)
            event.listen(connection, "rollback", lambda _: database.close())
        with pytest.raises(sqlite3.ProgrammingError, match="closed database"):
            driver.cursor()


@pytest.mark.slow
def test_a_second_writer_is_refused_until_the_first_has_closed(shared, writer):
    with closing(Database.open(shared[0])) as second, refused(Code.DATABASE_IN_USE):
        Writer(second, story().chain_id)
    writer.close()
    with opened(shared[0]), refused(Code.DATABASE_IN_USE):
        writer.position()
    assert writer.append(story().blocks[:1]).height == 0


@postgresql_in_the_long_suite
def test_a_database_of_another_chain_or_version_is_refused_untouched(shared, writer):
    url, database, _ = shared
    writer.append(story().blocks[:1])
    before = content(database)
    writer.close()
    with refused(Code.DATABASE_OF_OTHER_CHAIN):
        Writer(database, bytes(32))
    versions = {FORMAT.version + 1: Code.DATABASE_NEWER}
    versions |= dict.fromkeys((4, 9, 14), Code.DATABASE_OLDER)  # no release wrote them
    for version, code in versions.items():
        execute(url, f"UPDATE mirror SET schema_version = {version}")
        assert_refused_untouched(url, code)
    execute(url, f"UPDATE mirror SET schema_version = {FORMAT.version}")
    assert content(database) == before


def test_an_empty_database_is_not_ready_and_a_foreign_one_is_refused_untouched(database_url):
    empty = Database.open(database_url)
    with closing(empty), refused(Code.MIRROR_NOT_READY), empty.reading():
        pass
    for table in ("invoices", "mirror"):
        execute(database_url, f"CREATE TABLE {table} (width INTEGER)")
        assert_refused_untouched(database_url, Code.DATABASE_FOREIGN)


def test_a_file_that_is_no_database_or_is_corrupt_is_refused(file):
    whole = file.read_bytes()
    file.write_bytes(b"Dear diary" * 100)
    assert_refused_untouched(file, Code.DATABASE_FOREIGN)
    file.write_bytes(whole[: len(whole) // 2])
    assert_refused_untouched(file, Code.DATABASE_DAMAGED)
    file.write_bytes(whole)
    execute(f"sqlite:///{file}", "DROP TABLE votes")
    assert_refused_untouched(file, Code.DATABASE_DAMAGED)
    with refused(Code.DATABASE_UNAVAILABLE), opened(f"{file}/below a file"):
        pass


def test_a_full_database_keeps_what_it_had_and_continues_when_there_is_room(shared, writer):
    url, database, _ = shared
    writer.append(story().blocks[:1])
    before = content(database)
    if database.path:
        driver = driver_of(writer._connection)
        driver.execute("VACUUM")
        driver.execute("PRAGMA max_page_count = 1")  # as many as it has, for this connection
    else:  # the server's own error for a full disk, at the last table that is written
        body = "$$BEGIN RAISE disk_full; END$$"
        execute(url, f"CREATE FUNCTION no_room() RETURNS trigger LANGUAGE plpgsql AS {body}")
        execute(url, "CREATE TRIGGER no_room BEFORE INSERT ON twins EXECUTE FUNCTION no_room()")
    with refused(Code.DATABASE_FULL):
        writer.append(story().blocks[1:])
    assert content(database) == before
    if not database.path:
        execute(url, "DROP FUNCTION no_room CASCADE")
    assert writer.append(story().blocks[1:2]).height == 1


def test_a_read_only_file_is_still_read(file):
    with file.open("r+b") as stream:  # permissions would not stop root; this byte does
        stream.seek(18)
        stream.write(b"\3")
    with refused(Code.DATABASE_READ_ONLY), opened(str(file)) as (_, writer):
        writer.append(story().blocks[2:])
    with closing(Database.open(file)) as database:
        assert rows(database, "SELECT height FROM mirror") == [(1,)]


def test_a_server_that_turns_read_only_or_drops_connections_is_used_again_later(postgres):
    url = postgres.new_database()
    name = url.rpartition("/")[2]
    ending = (
        f"SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = '{name}'"
    )
    with opened(url) as (database, writer):
        writer.append(story().blocks[:1])
        assert rows(database, "SELECT height FROM mirror") == [(0,)]
        postgres.execute(f"ALTER DATABASE {name} SET default_transaction_read_only = on")
        postgres.execute(ending)
        assert rows(database, "SELECT height FROM mirror") == [(0,)]
        with refused(Code.DATABASE_UNAVAILABLE):
            writer.append(story().blocks[1:2])
        with refused(Code.DATABASE_READ_ONLY):
            writer.append(story().blocks[1:2])
        postgres.execute(f"ALTER DATABASE {name} RESET default_transaction_read_only")
        assert writer.append(story().blocks[1:2]).height == 1
        execute(url, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
        assert writer.position().next_height == 0


@pytest.mark.full
def test_a_server_that_is_killed_during_a_copy_has_all_blocks_afterwards(postgres, monkeypatch):
    def killing():
        yield from story().states[-1][:50]
        postgres.kill()
        yield from story().states[-1][50:]

    monkeypatch.setattr(writing, "CHUNK_BYTES", 5_000)
    with opened(postgres.new_database()) as (database, writer):
        writer.append(story().blocks)
        try:
            with refused(Code.DATABASE_UNAVAILABLE):
                writer.replace_state(story().height, killing())
            with refused(Code.DATABASE_UNAVAILABLE), database.reading():
                pass
        finally:
            postgres.start()
        position = writer.position()
        assert (position.height, position.next_height) == (None, story().height + 1)
        writer.replace_state(story().height, story().states[-1])
        assert not check(database).findings


@pytest.mark.full
def test_a_server_that_cannot_hold_all_text_is_refused(postgres):
    url = postgres.new_database("ENCODING 'LATIN1' TEMPLATE template0")
    with refused(Code.DATABASE_FOREIGN), opened(url):
        pass


@pytest.mark.parametrize(
    "form",
    [
        "postgresql://mirror:wrong-{0}@127.0.0.1:{1}/postgres",
        "postgresql://mirror:{0}@127.0.0.1:{1}/absent",
        "postgresql://127.0.0.1:1/absent?user=mirror&password={0}",
        "postgresql://mirror:a@{0}@127.0.0.1:{1}/postgres",
        "postgresql://mirror:{0}/{0}@127.0.0.1:{1}/postgres",
        "postgresql://mirror:1/{0}@127.0.0.1:{1}/postgres",
        "postgresql://mirror:%zz{0}@127.0.0.1:{1}/postgres",
        "postgresql:/mirror:{0}@127.0.0.1:{1}/postgres",
        "mysql://mirror:{0}@127.0.0.1/postgres",
        "mirror:{0}@127.0.0.1/postgres",
        "host=127.0.0.1 password={0}",
    ],
)
def test_no_error_or_log_has_the_password(postgres, caplog, form):
    caplog.set_level("DEBUG")
    with pytest.raises(LedgerError) as caught, opened(form.format(PASSWORD, postgres.port)):
        pass
    assert caught.value.code in (Code.BAD_REQUEST, Code.DATABASE_UNAVAILABLE)
    assert PASSWORD not in "".join(traceback.format_exception(caught.value)) + caplog.text


def test_a_question_ends_at_its_time_limit_and_cannot_write(database, writer):
    with refused(Code.QUESTION_TOO_SLOW), database.reading(0.05) as connection:
        connection.exec_driver_sql(ENDLESS).all()
    with refused(Code.QUESTION_TOO_SLOW), database.reading(0.05) as connection:
        while True:
            connection.execute(select(schema.mirror)).all()
    with refused(Code.DATABASE_READ_ONLY), database.reading(None) as connection:
        connection.execute(schema.mirror.delete())
    assert rows(database, ENDLESS.replace("FROM n)", "FROM n WHERE x < 9999)")) == [(9999,)]


def test_sqlites_files_are_private_and_are_made_anew_when_they_are_gone(file):
    with opened(str(file)) as (database, writer):
        assert rows(database, "SELECT height FROM mirror") == [(1,)]
        modes = [each.stat().st_mode & 0o777 for each in file.parent.iterdir()]
        assert modes == [0o600] * 4  # with the log, its index and the lock
        shutil.rmtree(file.parent)
        with refused(Code.MIRROR_NOT_READY), database.reading():
            pass
        with refused(Code.BLOCK_OUT_OF_ORDER):
            writer.append(story().blocks[2:])
        writer.append(story().blocks[:1])
        assert rows(database, "SELECT height FROM mirror") == [(0,)]


def test_sqlites_log_is_cut_back(file, monkeypatch):
    monkeypatch.setattr(writing, "WAL_BYTES_MAX", 10_000)
    with opened(str(file)) as (_, writer):
        for block in story().blocks[2:]:
            writer.append([block])
            assert Path(f"{file}-wal").stat().st_size <= 20_000


def role_with_a_schema(url, name):
    """Returns the address of a database for a new role that has an empty schema of its own."""
    execute(url, f"CREATE ROLE {name} LOGIN PASSWORD '{PASSWORD}'")
    execute(url, f"CREATE SCHEMA AUTHORIZATION {name}")
    return url.replace("//mirror:", f"//{name}:")


@pytest.mark.slow
def test_a_role_with_an_empty_schema_is_not_refused_for_the_tables_of_others(postgres):
    url = postgres.new_database()
    with opened(url) as (others, writer):
        writer.append(story().blocks[:1])
        execute(url, "CREATE TABLE invoices (width INTEGER)")
        before = content(others)
        with opened(role_with_a_schema(url, "tenant")) as (own, own_writer):
            assert own_writer.append(story().blocks).height == story().height
            assert not check(own).findings
        assert content(others) == before


def test_a_schema_that_the_role_gets_later_does_not_hide_its_archive(postgres):
    url = postgres.new_database()
    with opened(url) as (_, writer):
        writer.append(story().blocks[:2])
    execute(url, "CREATE SCHEMA mirror")
    with opened(url) as (_, writer):
        assert writer.position().height == 1


@pytest.mark.parametrize(
    ("total", "numbers", "mean"),
    [(5e-324, 3, 0.0), (-5e-324, 3, 0.0), (3e-300, 3, 1e-300), (1.5e308, 3, 5e307), (0.0, 0, None)],
)
def test_no_sum_breaks_the_view_of_totals(shared, filled, total, numbers, mean):
    execute(shared[0], f"UPDATE totals SET sum = {total!r}, numbers = {numbers}")
    means = {each for (each,) in rows(filled, "SELECT mean FROM v_totals")}
    assert [*means] == [mean and pytest.approx(mean, rel=1e-15, abs=0)]
