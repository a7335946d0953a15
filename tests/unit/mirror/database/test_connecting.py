"""What stands between the mirror and PostgreSQL, or is set there, changes no answer."""

from contextlib import ExitStack, closing

import psycopg
import pytest

from tests.support.mirror.story import opened, story
from tests.support.servers.postgres import Postgres, pgbouncer
from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer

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
