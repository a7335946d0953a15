"""DuckDB inside this process. It reads only the lake, downloads nothing and writes no file."""

import glob
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.lake.manifest import damaged
from twinledger.mirror.lake.statements import quoted
from twinledger.system.files.extras import needing_extra

_SETTINGS: Final[dict[str, Any]] = {
    "autoinstall_known_extensions": False,
    "autoload_known_extensions": False,
    # A spilled or cached value would outlast its erasure.
    "temp_directory": "",
    "enable_external_file_cache": False,
}


@cache
def missing_library() -> str | None:
    """Returns a library that a lake needs and that is not installed, as with `mirror-core`."""
    return next((package for package in ("duckdb", "pyarrow") if find_spec(package) is None), None)


class Engine:
    """Starts DuckDB when it is first used. Any thread may use it."""

    def __init__(self, folder: Path, threads: int, megabytes: int = 400) -> None:
        self._folder = folder
        limits: dict[str, Any] = {"threads": threads, "memory_limit": f"{megabytes}MB"}
        self._settings: dict[str, Any] = _SETTINGS | limits
        self._lock = threading.Lock()
        self._database: Any = None

    @contextmanager
    def cursor(self) -> Iterator[Any]:
        """Yields a connection. Its errors lose their text, which can quote a value.

        Raises:
            LedgerError: QUESTION_TOO_SLOW, DATABASE_DAMAGED, or that an extra is missing.
        """
        with needing_extra("mirror"):
            import duckdb  # noqa: PLC0415 - only a holder needs it

        with self._lock:
            if self._database is None:
                database = duckdb.connect(config=self._settings)
                spellings = map(quoted, (self._folder, glob.escape(str(self._folder))))
                database.execute(f"SET allowed_directories = [{','.join(spellings)}]")
                database.execute("SET enable_external_access = false")
                self._database = database
            cursor = self._database.cursor()
        try:
            with closing(cursor):
                yield cursor
        except duckdb.InterruptException, duckdb.OutOfMemoryException:
            raise LedgerError(Code.QUESTION_TOO_SLOW) from None
        except duckdb.ParserException, duckdb.BinderException, duckdb.CatalogException:
            raise
        except duckdb.DataError as error:
            raise LedgerError(Code.INTERNAL, f"DuckDB's {type(error).__name__}") from None
        except duckdb.Error as error:
            raise damaged(self._folder, f"a file cannot be read ({type(error).__name__})") from None

    def close(self) -> None:
        """Frees its memory and threads."""
        with self._lock:
            if self._database is not None:
                self._database.close()
            self._database = None
