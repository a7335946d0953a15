"""The two sets of tables: the database's, and a private file for all that rests on private samples.

The file overwrites what it deletes, and its journal is overwritten after each transaction, so an
erasure leaves nothing. The lake confirms an erasure only once the file's head has passed it.
"""

import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import lru_cache, partial
from pathlib import Path
from typing import Final, NamedTuple

from sqlalchemy import Connection, Engine, NullPool, create_engine

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database import episode_schema
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.database.failures import typed_errors
from twinledger.mirror.following.progress import EpisodesReport
from twinledger.mirror.lake.copies import EPISODES_FILE
from twinledger.mirror.lake.manifest import lake_errors
from twinledger.mirror.reading.view import View
from twinledger.system.files import durable, paths

FILE_NAME: Final = EPISODES_FILE
_JOURNAL_NAME: Final = f"{FILE_NAME}-journal"
_DAMAGE: Final = (Code.DATABASE_DAMAGED, Code.DATABASE_FOREIGN)
_VERSION: Final = 2
_CHECKED: Final = "CREATE TABLE checked_block AS SELECT height, block_hash FROM episode_head"
"""What version 2 adds."""
_WAIT_S: Final = 15
_SETTINGS: Final = ("secure_delete = ON", "temp_store = MEMORY", "journal_mode = PERSIST")


class Head(NamedTuple):
    """How far a set of tables has come.

    Attributes:
        height: The last block that was taken in. What it left to do is `unchecked`.
        time_us: The clock at the last step. No open alarm has a later `known_us`. All that was
            erased or has expired by `height` and this time is gone, unless the time is 0.
        sequence: That of the last change of an alarm.
        unchecked: The twins that wait for their tracks, and the tracks with a backlog.
    """

    height: int = 0
    block_hash: str = ""
    time_us: int = 0
    lake_version: int = 0
    sequence: int = 0
    unchecked: int = 0

    def is_on_chain(self, database: Connection) -> bool:
        """Returns whether a snapshot has its block. After a recovery it may not."""
        query = "SELECT 1 FROM blocks WHERE height = ? AND hash = ?"
        return bool(all_rows(database, query, self.height, self.block_hash))


def read_head(store: Connection) -> Head:
    """Returns how far a store's tables have come; all zeros before their first step."""
    rows = all_rows(store, "SELECT * FROM episode_head")
    return Head(*rows[0]) if rows else Head()


def read_checked(private: Connection) -> Head:
    """Returns the newest block whose bindings may have taken or returned private alarms.

    It is above the head while the lake lags.
    """
    rows = all_rows(private, "SELECT height, block_hash FROM checked_block")
    return Head(*rows[0]) if rows else Head()


def write_checked(private: Connection, checked: Head) -> None:
    """Stores that block."""
    private.exec_driver_sql("DELETE FROM checked_block")
    private.exec_driver_sql("INSERT INTO checked_block VALUES (?, ?)", checked[:2])


def report_of(heads: Iterable[Head], problem: str | None = None) -> EpisodesReport | None:
    """Returns how far all sets of tables have come; None if none has begun, and nothing fails."""
    begun = [head for head in heads if head.block_hash]
    height = min((head.height for head in begun), default=0)
    unchecked = sum(head.unchecked for head in begun)
    return EpisodesReport(height, unchecked, problem) if begun or problem else None


@contextmanager
def private_store(view: View) -> Iterator[Connection | None]:
    """Yields a snapshot of the private tables, with no regard to rights; None without any.

    It may be a little ahead of the view. Its writer waits for it, so keep it short.
    """
    folder = view.lake_access.mirror_folder if view.lake_access else None
    folder = folder if view.has_private_series else None
    opened = view.once((private_store, folder), list[Connection | None])
    if opened:  # a second connection would wait for a writer that waits for the first
        yield opened[0]
        return
    with private_file(folder) as store:
        opened.append(store)
        try:
            yield store
        finally:
            opened.clear()


@contextmanager
def private_file(folder: Path | None) -> Iterator[Connection | None]:
    """Opens the file of private episodes in a mirror's folder; yields None if there is none."""
    if folder is None or not _exists(folder / FILE_NAME):
        yield None
        return
    with _transaction(folder / FILE_NAME, "BEGIN") as (connection, version):
        yield connection if version else None


def write_private(folder: Path, store: Callable[[Connection], None]) -> None:
    """Runs one transaction on the private tables of a mirror's folder, which it may create."""
    path = folder / FILE_NAME
    with lake_errors(path):
        if not paths.exists(path):
            path.touch(mode=0o600)
    with _transaction(path, "BEGIN IMMEDIATE") as (connection, version):
        if not version:
            episode_schema.metadata.create_all(connection, checkfirst=False)
        if version < _VERSION:
            connection.exec_driver_sql(_CHECKED)
            connection.exec_driver_sql(f"PRAGMA user_version = {_VERSION}")
        store(connection)
    with lake_errors(path):
        durable.destroy(folder / _JOURNAL_NAME)


def destroy_private(folder: Path) -> None:
    """Overwrites and removes the private tables, if there are any. No keeper may be writing."""
    with lake_errors(folder / FILE_NAME):
        for name in (_JOURNAL_NAME, FILE_NAME):
            durable.destroy(folder / name)


def _exists(path: Path) -> bool:
    with lake_errors(path):
        return paths.exists(path)


@contextmanager
def _transaction(path: Path, begin: str) -> Iterator[tuple[Connection, int]]:
    with _errors(path), _engine(path).begin() as connection:
        for statement in (*(f"PRAGMA {setting}" for setting in _SETTINGS), begin):
            all_rows(connection, statement)
        ((version,),) = all_rows(connection, "PRAGMA user_version")
        if version > _VERSION:
            raise LedgerError(Code.DATABASE_NEWER, f"{path} has tables of version {version}")
        yield connection, version


@contextmanager
def _errors(path: Path) -> Iterator[None]:
    try:
        with typed_errors(str(path)):
            yield
    except LedgerError as error:
        if error.code not in _DAMAGE or not error.detail.startswith(str(path)):
            raise
        message = f"{path} is damaged. Stop the mirror, check it with --repair, and start it."
        remedy = "The mirror makes that file anew from its lake."
        raise LedgerError(
            Code.DATABASE_DAMAGED, error.detail, message=message, next_step=remedy
        ) from None


@lru_cache(4)
def _engine(path: Path) -> Engine:
    address = f"{path.absolute().as_uri()}?mode=rw"
    connect = partial(sqlite3.connect, address, uri=True, timeout=_WAIT_S, isolation_level=None)
    return create_engine("sqlite://", creator=connect, poolclass=NullPool, hide_parameters=True)
