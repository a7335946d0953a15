"""Connections to SQLite or PostgreSQL: many that read snapshots, and one that writes."""

from __future__ import annotations

import os
import re
import sqlite3
import threading
import time
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final

import psycopg
from psycopg.conninfo import conninfo_to_dict
from sqlalchemy import Connection, Executable, QueuePool, create_engine, event
from sqlalchemy.exc import OperationalError

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database.failures import file_error, typed_errors
from twinledger.mirror.database.position import identify
from twinledger.system.files import paths, platform

TIME_LIMIT_S: Final = 10.0
"""How long a snapshot may be used, unless its reader says otherwise."""
READERS_MAX: Final = 32
WAL_BYTES_MAX: Final = 64 << 20
"""The size to which SQLite's write-ahead log is cut back."""

_WAIT_S: Final = 5
"""How long to wait for a connection or a lock."""
_STEPS_BETWEEN_CLOCKS: Final = 20_000
_SESSION_PROBES: Final = 8
_STREAMED_ROWS: Final = 200
_RUNS_BEFORE_PREPARING: Final = 2
_SETTINGS: Final = {
    # Each overrides the server, the database and the role, from this version of PostgreSQL on.
    "jit = off": 0,
    "extra_float_digits = 3": 0,  # 0 rounds every double to 15 digits
    # The mirror limits its own work. A migration, a check or an export may take hours, and a
    # writer that is thrown out for being idle loses its lock.
    "lock_timeout = 0": 0,
    "idle_in_transaction_session_timeout = 0": 0,
    "idle_session_timeout = 0": 14,
    "transaction_timeout = 0": 17,
    # The server must then notice a machine that died. Otherwise its locks stay for hours.
    "tcp_keepalives_idle = 10": 0,
    "tcp_keepalives_interval = 5": 0,
}
_POSTGRESQL_DEFAULTS: Final = {
    "application_name": "twinledger mirror",
    "connect_timeout": _WAIT_S,
    # Without these, a server that vanished from the network would hold a thread for hours.
    "keepalives_idle": 10,
    "keepalives_interval": 5,
    "tcp_user_timeout": 30_000,
}
_ADDRESS_FORM: Final = (
    "a database is a file's path or postgresql://USER:PASSWORD@HOST:PORT/NAME, with special "
    "characters in the password percent-encoded"
)


class Database:
    """A mirror's database. Any thread may use it, and it connects only when it is used.

    Attributes:
        name: Its path or address for people, without user and password.
        path: SQLite's file; None for PostgreSQL.
    """

    def __init__(self, name: str, path: Path | None, parameters: dict[str, Any]) -> None:
        """Use `open`."""
        self.name = name
        self.path = path
        self._parameters = parameters
        self._dialect = "sqlite://" if path else "postgresql+psycopg://"
        self._closing = threading.Lock()
        self._readers = create_engine(
            self._dialect,
            creator=self._connect_reader,
            poolclass=QueuePool,
            pool_size=READERS_MAX // 4,
            max_overflow=READERS_MAX - READERS_MAX // 4,
            pool_timeout=_WAIT_S,
            pool_use_lifo=True,
            pool_pre_ping=path is None,
            hide_parameters=True,
        )
        event.listen(self._readers, "before_cursor_execute", refuse_when_late)

    @classmethod
    def open(cls, url: str | Path) -> Database:
        """Returns the database at ``postgresql://...``, ``sqlite:///PATH`` or a path.

        Raises:
            LedgerError: BAD_REQUEST. It never repeats the address, which may hold a password.
        """
        text = str(url)
        if text.startswith(("postgresql://", "postgres://")):
            parameters = _parse_address(text)
            server = ":".join(str(parameters[key]) for key in ("host", "port") if key in parameters)
            return cls(f"postgresql://{server}/{parameters.get('dbname', '')}", None, parameters)
        text = text.removeprefix("sqlite:///")
        if not text or re.search(r"^[\w+]+:/|password=|:[^/]*@|\0", text):
            raise LedgerError(Code.BAD_REQUEST, _ADDRESS_FORM)
        return cls(text, Path(text).resolve(), {})

    @contextmanager
    def reading(
        self, time_limit_s: float | None = TIME_LIMIT_S, *, any_version: bool = False
    ) -> Iterator[Connection]:
        """Yields a connection that sees one snapshot and cannot write.

        `any_version` is for a reader that also knows the tables before their migration.

        Raises:
            LedgerError: QUESTION_TOO_SLOW after the time limit, MIRROR_NOT_READY if there are no
                tables yet, or one of the codes that begin with DATABASE.
        """
        if self.path is not None and not os.path.exists(self.path):  # noqa: PTH110 - never raises
            raise LedgerError(Code.MIRROR_NOT_READY, f"{self.name} does not exist yet")
        with typed_errors(self.name), self._reader() as connection, ExitStack() as stack:
            self._begin_snapshot(connection, time_limit_s, stack)
            if not connection.info.get("identified"):
                if identify(connection, self.name, any_version=any_version) is None:
                    raise LedgerError(Code.MIRROR_NOT_READY, f"{self.name} is still empty")
                connection.info["identified"] = not any_version
            yield connection

    @contextmanager
    def _reader(self) -> Iterator[Connection]:
        """Lends a connection, and closes it afterwards if `close` has passed it over."""
        pool, is_closed = self._readers.pool, False
        try:
            with self._readers.connect() as connection:
                try:
                    yield connection
                finally:
                    if is_closed := pool is not self._readers.pool:
                        connection.invalidate()  # a reader that waits there then gets a new one
        finally:
            if not is_closed and pool is not self._readers.pool:  # while it was returning
                pool.dispose()

    def _begin_snapshot(
        self, connection: Connection, time_limit_s: float | None, stack: ExitStack
    ) -> None:
        deadline = None if time_limit_s is None else time.monotonic() + time_limit_s
        if self.path is None:
            driver = driver_of(connection)  # its last reader may have had cursors of its own
            driver.cursor_factory = psycopg.Cursor
            driver.server_cursor_factory = psycopg.ServerCursor
            _begin_on_server(connection, time_limit_s)
        else:
            connection.exec_driver_sql("BEGIN")
            connection.exec_driver_sql("PRAGMA schema_version").all()  # takes the snapshot
            if deadline is not None:
                driver = driver_of(connection)
                driver.set_progress_handler(
                    lambda: time.monotonic() > deadline, _STEPS_BETWEEN_CLOCKS
                )
                stack.callback(driver.set_progress_handler, None, 0)
        connection.execution_options(deadline=deadline)

    @contextmanager
    def writing(self) -> Iterator[Connection]:
        """Yields the only connection that writes. It is for `Writer`.

        Raises:
            LedgerError: DATABASE_IN_USE if there is another one; DATABASE_UNAVAILABLE behind a
                pooler that shares sessions.
        """
        with ExitStack() as stack:
            if self.path is not None:
                stack.enter_context(self._locked_file(self.path))
            engine = create_engine(self._dialect, creator=self._connect, hide_parameters=True)
            stack.callback(engine.dispose)
            connection = stack.enter_context(engine.connect())
            if self.path is None:
                self._require_own_session(driver_of(connection))
                self._lock_server(connection)
            self.close()  # the readers may have a file open that was deleted
            yield connection

    @contextmanager
    def _locked_file(self, path: Path) -> Iterator[None]:
        """Locks a file beside SQLite's, and creates SQLite's for its owner alone."""
        with ExitStack() as stack:
            try:
                path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                lock = os.open(f"{path}-lock", os.O_CREAT | os.O_RDWR, 0o600)
                stack.callback(os.close, lock)
                if not platform.try_lock(lock):
                    raise LedgerError(Code.DATABASE_IN_USE, self.name)
                # Never open an existing one: closing it would drop the locks of our readers.
                if not paths.exists(path):
                    for leftover in ("wal", "shm"):
                        Path(f"{path}-{leftover}").unlink(missing_ok=True)
                    path.touch(mode=0o600)
            except OSError as error:
                raise file_error(self.name, error) from None
            yield

    def _require_own_session(self, driver: Any) -> None:
        """Refuses a pooler that lends the server's session for one transaction at a time.

        The writer's lock, settings and prepared statements would pass to other clients. A quiet
        pool gives one client the same session every time, so a second client must ask too.
        """
        own = _server_process(driver)
        if own == driver.info.backend_pid:  # a pooler makes this number up
            return
        with self._connect() as other:
            for _ in range(_SESSION_PROBES):
                if _server_process(driver) != own or _server_process(other) == own:
                    detail = (
                        f"{self.name} is a pooler that shares sessions between clients; connect "
                        "to PostgreSQL directly, or set PgBouncer's pool_mode to session"
                    )
                    raise LedgerError(Code.DATABASE_UNAVAILABLE, detail)

    def _lock_server(self, connection: Connection) -> None:
        """Acquires a lock that ends with the connection, so no write can outlive it.

        It waits, because the server ends a writer's session a moment after the writer has ended.
        """
        limits = f"{_setting(connection, 'LOCAL', 0)}; SET LOCAL lock_timeout = '{_WAIT_S}s'"
        connection.exec_driver_sql(limits)
        try:
            _, encoding = connection.exec_driver_sql(
                "SELECT pg_advisory_lock(hashtext('twinledger'), "
                "hashtext(coalesce(current_schema(), ''))), current_setting('server_encoding')"
            ).one()
        except OperationalError as error:
            if isinstance(error.orig, psycopg.errors.LockNotAvailable):
                raise LedgerError(Code.DATABASE_IN_USE, self.name) from None
            raise
        if encoding != "UTF8":
            raise LedgerError(Code.DATABASE_FOREIGN, f"{self.name} has the encoding {encoding}")
        connection.exec_driver_sql(_setting(connection, "SESSION", 0))
        # Tables grow within one statement here, so a plan that suits an empty one takes hours.
        connection.exec_driver_sql("SET enable_seqscan = off")
        connection.commit()

    def _connect(self, **options: Any) -> Any:
        if self.path is None:
            return psycopg.connect(**self._parameters, **options)
        return sqlite3.connect(
            f"{self.path.as_uri()}?mode=rw",
            uri=True,
            timeout=_WAIT_S,
            isolation_level=None,
            check_same_thread=False,
        )

    def _connect_reader(self) -> Any:
        # A prepared statement would get one plan for all values, however selective they are.
        driver = self._connect(prepare_threshold=None)
        if self.path is not None:
            driver.execute("PRAGMA query_only = ON")
        return driver

    def close(self) -> None:
        """Closes the readers' connections; one that is in use, when its reader ends."""
        with self._closing:
            pool = self._readers.pool
            self._readers.dispose(close=False)  # first, so that no reader returns to it unnoticed
        pool.dispose()


def driver_of(connection: Connection) -> Any:
    """Returns the connection of sqlite3 or psycopg beneath SQLAlchemy's."""
    return connection.connection.driver_connection


def is_sqlite(connection: Connection) -> bool:
    """Returns whether a connection is to SQLite, and not to PostgreSQL."""
    return connection.dialect.name == "sqlite"


@contextmanager
def between_snapshots(connection: Connection) -> Iterator[None]:
    """Ends a reader's snapshot, and afterwards begins one with the same deadline."""
    driver_of(connection).rollback()
    yield
    driver_of(connection).rollback()
    if is_sqlite(connection):
        connection.exec_driver_sql("BEGIN")
        return
    deadline = connection.get_execution_options().get("deadline")
    _begin_on_server(connection, None if deadline is None else deadline - time.monotonic())


def begin_changing_schema(connection: Connection) -> None:
    """Prepares the writer's transaction for creating or replacing tables and views."""
    if not is_sqlite(connection):
        # While it waits for a user's long query, all later queries wait behind it.
        connection.exec_driver_sql("SET LOCAL lock_timeout = '2s'")
        connection.exec_driver_sql("SET LOCAL enable_seqscan = on")
        # What it creates belongs beside the tables, which may not be first on the path.
        connection.exec_driver_sql(
            "SELECT set_config('search_path', relnamespace::regnamespace::text, true) "
            "FROM pg_class WHERE oid = 'mirror'::regclass"
        )


def _begin_on_server(connection: Connection, time_limit_s: float | None) -> None:
    limit_ms = 0 if time_limit_s is None else max(1, round(time_limit_s * 1000))
    connection.exec_driver_sql(
        "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ READ ONLY;"
        f"{_setting(connection, 'LOCAL', limit_ms)}; SELECT 1"
    )


def _setting(connection: Connection, scope: str, statement_limit_ms: int) -> str:
    """Returns the statements that apply `_SETTINGS` to a transaction (LOCAL) or a SESSION."""
    version = driver_of(connection).info.server_version // 10_000
    known = (setting for setting, since in _SETTINGS.items() if version >= since)
    settings = (f"statement_timeout = {statement_limit_ms}", *known)
    return ";".join(f"SET {scope} {setting}" for setting in settings)


def _server_process(driver: Any) -> int:
    """Returns the id of the PostgreSQL process that runs a connection's next transaction."""
    (process,) = driver.execute("SELECT pg_backend_pid()", prepare=False).fetchone()
    driver.commit()
    return int(process)


@contextmanager
def planning_once(connection: Connection) -> Iterator[None]:
    """Has PostgreSQL keep one plan for each statement that a reader's block repeats.

    It is for statements whose best plan does not depend on their parameters. SQLite always does so.
    """
    if is_sqlite(connection):
        yield
        return
    driver = driver_of(connection)
    connection.exec_driver_sql("SET LOCAL plan_cache_mode = force_generic_plan")
    driver.prepare_threshold = _RUNS_BEFORE_PREPARING
    try:
        yield
    finally:
        driver.prepare_threshold = None
    connection.exec_driver_sql("SET LOCAL plan_cache_mode TO DEFAULT")


def streamed(connection: Connection, query: Executable) -> Generator[list[Any]]:
    """Yields the rows of a query, a few at a time."""
    with connection.execute(query, execution_options={"yield_per": _STREAMED_ROWS}) as result:
        yield from map(list, result.partitions())


def refuse_when_late(connection: Connection, *_statement: object) -> None:
    """Ends a read of many short statements, none of which the database would interrupt."""
    deadline = connection.get_execution_options().get("deadline")
    if deadline is not None and time.monotonic() > deadline:
        raise LedgerError(Code.QUESTION_TOO_SLOW)


def _parse_address(url: str) -> dict[str, Any]:
    try:
        parameters = conninfo_to_dict(url)
    except psycopg.Error, UnicodeError:
        raise LedgerError(Code.BAD_REQUEST, _ADDRESS_FORM) from None
    # With a raw @ or / in it, parts of the password end up here, and from here in messages.
    misread = any("@" in str(parameters.get(key, "")) for key in ("host", "dbname"))
    if misread or not re.fullmatch(r"[0-9,]*", str(parameters.get("port", ""))):
        raise LedgerError(Code.BAD_REQUEST, _ADDRESS_FORM)
    return _POSTGRESQL_DEFAULTS | parameters | {"client_encoding": "utf8"}
