"""What stands between the mirror and PostgreSQL, or is set there, changes no answer."""

import re
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from pathlib import Path

import psycopg
import pytest

from tests.support.mirror.story import opened, story
from tests.support.servers.postgres import Postgres, pgbouncer
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer

DOCS = Path(__file__).parents[4] / "docs"
LEFT_BEHIND = (
    "SELECT current_setting('enable_seqscan'), (SELECT count(*) FROM pg_locks JOIN pg_database"
    " ON database = pg_database.oid WHERE locktype = 'advisory' AND datname = current_database())"
)


@pytest.mark.parametrize("round_robin", [0, 1])
@pytest.mark.parametrize("sessions", [1, 2, 3])
def test_a_pooler_that_shares_sessions_is_refused_before_anything_is_left_in_one(
    postgres: Postgres, sessions: int, round_robin: int
):
    settings = "pool_mode = transaction", f"server_round_robin = {round_robin}"
    with pgbouncer(postgres, *settings) as url, ExitStack() as stack:
        clients = [stack.enter_context(psycopg.connect(url)) for _ in range(sessions)]

        def in_every_session() -> set[object]:
            rows = {client.execute(LEFT_BEHIND).fetchone() for client in clients}
            for client in clients:
                client.commit()
            return {*rows}

        in_every_session()
        database = stack.enter_context(closing(Database.open(url)))
        with pytest.raises(LedgerError, match="pool_mode to session") as raised:
            Writer(database, story().chain_id)
        assert raised.value.code is Code.DATABASE_UNAVAILABLE
        assert in_every_session() == {("on", 0)}


def test_a_pooler_that_lends_whole_sessions_works(postgres: Postgres):
    with pgbouncer(postgres, "pool_mode = session") as url, opened(url) as (database, writer):
        for block in story().blocks:
            position = writer.append([block])
        assert position.height == len(story().blocks) - 1
        with database.reading() as connection:
            blocks = connection.exec_driver_sql("SELECT count(*) FROM blocks").scalar()
        assert blocks == len(story().blocks)


def test_doubles_are_exact_although_the_database_is_set_to_round_them(postgres: Postgres):
    url = postgres.new_database()
    postgres.execute(f"ALTER DATABASE {url.rpartition('/')[2]} SET extra_float_digits = 0")
    with opened(url) as (database, writer):
        writer.close()
        for connecting in (database.reading, database.writing):
            with connecting() as connection:
                assert connection.exec_driver_sql("SELECT 0.1::float8 + 0.2").scalar() == 0.1 + 0.2


def require_setting(postgres: Postgres, name: str) -> None:
    with psycopg.connect(postgres.url("postgres")) as connection:
        if connection.execute("SELECT current_setting(%s, true)", [name]).fetchone() == (None,):
            pytest.skip(f"{name} needs a newer PostgreSQL: put its initdb on the PATH")


@pytest.mark.parametrize(
    "name",
    [
        *("lock_timeout", "idle_in_transaction_session_timeout", "idle_session_timeout"),
        *("statement_timeout", pytest.param("transaction_timeout", marks=pytest.mark.full)),
    ],
)
def test_the_timeouts_of_the_database_do_not_apply_to_the_mirror(postgres: Postgres, name: str):
    require_setting(postgres, name)
    url = postgres.new_database()
    postgres.execute(f"ALTER DATABASE {url.rpartition('/')[2]} SET {name} = '1h'")
    with opened(url) as (database, writer):
        writer.close()
        for connecting in (database.reading(None), database.writing()):
            with connecting as connection:
                assert connection.exec_driver_sql(f"SHOW {name}").scalar() == "0"


@pytest.mark.full
def test_long_transactions_outlast_a_transaction_timeout_behind_a_pooler(postgres: Postgres):
    require_setting(postgres, "transaction_timeout")
    with pgbouncer(postgres, "pool_mode = session") as pooled:
        url = postgres.new_database()
        name = url.rpartition("/")[2]
        postgres.execute(f"ALTER DATABASE {name} SET transaction_timeout = '2s'")
        with opened(f"{pooled.rpartition('/')[0]}/{name}") as (database, writer):
            writer.close()
            for connecting in (database.reading(), database.writing()):
                with connecting as connection:
                    connection.exec_driver_sql("SELECT pg_sleep(2.5)")
                    assert connection.exec_driver_sql("SELECT count(*) FROM mirror").scalar() == 1


def test_an_admin_who_is_no_superuser_can_follow_the_manual(postgres: Postgres):
    def follow(page: str, database: str) -> None:
        (block,) = re.findall(r"^CREATE ROLE [^`]*", (DOCS / page).read_text(), re.MULTILINE)
        with psycopg.connect(url("admin:admin", database), autocommit=True) as connection:
            for line in block.splitlines():  # the server's own superuser is called mirror
                connection.execute(line.replace("mirror", "own_mirror"))

    def url(user: str, database: str) -> str:
        return f"postgresql://{user}@127.0.0.1:{postgres.port}/{database}"

    postgres.execute("CREATE ROLE admin LOGIN CREATEROLE CREATEDB PASSWORD 'admin'")
    follow("operations/mirror.md", "postgres")
    with opened(url("own_mirror:choose-one", "ledger")) as (_, writer):
        writer.append(story().blocks[:2])
    follow("sql.md", "ledger")
    with psycopg.connect(url("dashboard:choose%20one", "ledger")) as dashboard:
        assert dashboard.execute("SELECT count(*) FROM blocks").fetchone() == (2,)


@pytest.mark.slow
def test_a_writer_waits_until_the_server_has_ended_the_last_ones_session(postgres, monkeypatch):
    monkeypatch.setattr("twinledger.mirror.database.connecting._WAIT_S", 300)
    url = postgres.new_database()
    waiting = "SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"
    with closing(Database.open(url)) as database, ThreadPoolExecutor() as pool:
        with database.writing() as first:
            second = pool.submit(Writer, database, story().chain_id)
            while not second.done() and not first.exec_driver_sql(waiting).all():
                wait([second], 0.01)
        with closing(second.result()) as writer:
            assert writer.append(story().blocks[:1]).height == 0
