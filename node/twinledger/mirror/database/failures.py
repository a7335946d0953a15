"""Turns the errors of SQLite and PostgreSQL into the project's own."""

import errno
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import psycopg
from sqlalchemy import exc

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable

_DETAIL_LENGTH_MAX: Final = 300
_SQLITE: Final = {
    sqlite3.SQLITE_FULL: Code.DATABASE_FULL,
    sqlite3.SQLITE_READONLY: Code.DATABASE_READ_ONLY,
    sqlite3.SQLITE_PERM: Code.DATABASE_READ_ONLY,
    sqlite3.SQLITE_CORRUPT: Code.DATABASE_DAMAGED,
    sqlite3.SQLITE_CONSTRAINT: Code.DATABASE_DAMAGED,
    sqlite3.SQLITE_NOTADB: Code.DATABASE_FOREIGN,
    sqlite3.SQLITE_BUSY: Code.DATABASE_IN_USE,
    sqlite3.SQLITE_INTERRUPT: Code.QUESTION_TOO_SLOW,
    sqlite3.SQLITE_CANTOPEN: Code.DATABASE_UNAVAILABLE,
    sqlite3.SQLITE_IOERR: Code.DATABASE_UNAVAILABLE,
    sqlite3.SQLITE_PROTOCOL: Code.DATABASE_UNAVAILABLE,
}
_POSTGRESQL: Final = {
    # A whole SQLSTATE or its class: PostgreSQL's manual, appendix A.
    "53100": Code.DATABASE_FULL,
    "25006": Code.DATABASE_READ_ONLY,
    "42501": Code.DATABASE_READ_ONLY,
    "3F000": Code.DATABASE_READ_ONLY,  # the role may use no schema
    "XX001": Code.DATABASE_DAMAGED,
    "XX002": Code.DATABASE_DAMAGED,
    "23": Code.DATABASE_DAMAGED,
    "42P01": Code.DATABASE_DAMAGED,  # a table is missing
    "42703": Code.DATABASE_DAMAGED,  # a column is missing
    # A prepared statement is missing, or exists already: a pooler has changed the session.
    "26000": Code.DATABASE_UNAVAILABLE,
    "42P05": Code.DATABASE_UNAVAILABLE,
    # idle_in_transaction_session_timeout or transaction_timeout has ended the session.
    "25P03": Code.DATABASE_UNAVAILABLE,
    "25P04": Code.DATABASE_UNAVAILABLE,
    "55P03": Code.DATABASE_IN_USE,
    "57014": Code.QUESTION_TOO_SLOW,
}
_FILES: Final = {
    errno.ENOSPC: Code.DATABASE_FULL,
    errno.EDQUOT: Code.DATABASE_FULL,
    errno.EROFS: Code.DATABASE_READ_ONLY,
    errno.EACCES: Code.DATABASE_READ_ONLY,
    errno.EPERM: Code.DATABASE_READ_ONLY,
}


@contextmanager
def typed_errors(database_name: str) -> Iterator[None]:
    """Raises a LedgerError for a failure of the database. A faulty statement stays what it is."""
    try:
        yield
    except exc.TimeoutError:
        raise LedgerError(Code.QUESTION_TOO_SLOW, "all its connections are in use") from None
    except (exc.DBAPIError, sqlite3.Error, psycopg.Error) as error:
        cause = error.orig if isinstance(error, exc.DBAPIError) else error
        code = _code_of(cause)
        if code is None:
            raise
        if code is Code.QUESTION_TOO_SLOW:
            raise LedgerError(code) from None
        reason = printable(str(cause).partition("\n")[0], _DETAIL_LENGTH_MAX)
        raise LedgerError(code, f"{database_name}: {reason}") from None


def is_database_failure(error: BaseException) -> bool:
    """Returns whether the database has failed, and not the data that it was given."""
    return isinstance(error, LedgerError) and error.code.startswith("DATABASE_")


def file_error(database_name: str, error: OSError) -> LedgerError:
    """Returns the error for a failure to create or lock SQLite's file."""
    code = _FILES.get(error.errno or 0, Code.DATABASE_UNAVAILABLE)
    return LedgerError(code, f"{database_name}: {error.strerror}")


def _code_of(error: BaseException | None) -> Code | None:
    if isinstance(error, psycopg.Error):
        state = error.sqlstate or ""
        lost = isinstance(error, psycopg.OperationalError | psycopg.InterfaceError)
        otherwise = Code.DATABASE_UNAVAILABLE if lost else None
        return _POSTGRESQL.get(state) or _POSTGRESQL.get(state[:2], otherwise)
    if str(error).startswith(("no such table", "no such column")):
        return Code.DATABASE_DAMAGED
    return _SQLITE.get(getattr(error, "sqlite_errorcode", 0) & 0xFF)
