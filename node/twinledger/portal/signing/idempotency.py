"""Stores the transaction of a request with an idempotency key, before it is sent.

The file lies beside the mirror's database, so a rebuild keeps it. It holds neither the key nor the
request, only hashes, and that of the request is keyed. A key may be easy to guess, so that hash
goes when the request's private values are erased. That of its route, which has no value, stays.
"""

import asyncio
import hashlib
import hmac
import sqlite3
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.client import SignedTransaction
from twinledger.client.internal.writing import Ending
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import durable
from twinledger.system.files.user_files import errors_naming

FILE_NAME: Final = "idempotency.sqlite"
FORMAT: Final = 1
KEPT_S: Final = 7 * 86_400
BYTES_MAX: Final = 4 << 30
_PAGE_BYTES: Final = 4096
_FORGOTTEN_AT_ONCE: Final = 10_000
_LISTED_AT_ONCE: Final = 1_000
_LISTED_BYTES_MAX: Final = 16 << 20
_HASH_BYTES: Final = 32
_ROUTE_HASH_BYTES: Final = 16
_SCHEMA: Final = f"""
BEGIN;
CREATE TABLE requests (
    key BLOB NOT NULL UNIQUE,
    fingerprint BLOB NOT NULL,
    stored_s INTEGER NOT NULL,
    height INTEGER NOT NULL,
    transaction_id BLOB,
    signed BLOB,
    expires_at_us INTEGER,
    unchanged_version INTEGER
);
PRAGMA user_version = {FORMAT};
COMMIT;
"""
_REMOVE: Final = "DELETE FROM requests WHERE key = ?"
_BLANK: Final = """UPDATE requests SET fingerprint = substr(fingerprint, ? + 1)
    WHERE rowid = ? AND signed = ? AND length(fingerprint) >= ?"""
_Statement: TypeAlias = tuple[str, Sequence[object]]


@dataclass(frozen=True, slots=True)
class Idempotency:
    """A caller's promise that all requests with `key` are the one whose bytes are `request`.

    `route` is the part of it that has no values: all but its body.
    """

    key: str
    request: bytes
    route: bytes = b""

    def name(self, identity: str) -> bytes:
        """Returns the name under which it is stored. Each identity has keys of its own."""
        return hashlib.sha256(f"{identity} {self.key}".encode(errors="surrogatepass")).digest()

    @property
    def fingerprint(self) -> bytes:
        """Hashes of the request and of its route that only somebody with the key can compute."""
        return self._hash(self.request) + self._hash(b"route " + self.route)[:_ROUTE_HASH_BYTES]

    def matches(self, stored: bytes) -> bool:
        """Returns whether this may be the request of a stored fingerprint.

        That of 1.1.0 lacks the hash of the route, and an erased one that of the request. One that
        lacks both matches nothing.
        """
        own = self.fingerprint
        return stored in (own, own[:_HASH_BYTES], own[_HASH_BYTES:])

    def _hash(self, content: bytes) -> bytes:
        return hmac.digest(self.key.encode(errors="surrogatepass"), content, "sha256")


class Stored(NamedTuple):
    """A request's transaction. It can be only in a block above `height`."""

    fingerprint: bytes
    height: int
    transaction: SignedTransaction

    @property
    def is_erased(self) -> bool:
        """Whether the hash of the request is destroyed, so that its body cannot be compared."""
        return len(self.fingerprint) < _HASH_BYTES


class Unchanged(NamedTuple):
    """A request that succeeded without a transaction, at this version of its twin."""

    fingerprint: bytes
    version: int


class Store:
    """The stored requests of one mirror. Concurrent writes share one flush to the disk."""

    def __init__(self, folder: Path, clock_s: Callable[[], float] = time.time) -> None:
        """Opens or makes the file; raises CONFIG_INVALID if it cannot be used."""
        path = folder / FILE_NAME
        self._clock_s = clock_s
        with errors_naming(path), suppress(FileExistsError):
            durable.create(path, b"", 0o600)
        self._writing = _open(path)
        self._reading = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="idempotency")
        self._waiting: list[tuple[_Statement, asyncio.Future[None]]] = []
        self._flushing: asyncio.Task[None] | None = None
        self._listed = 0

    def find(self, name: bytes) -> Stored | Unchanged | None:
        """Returns the request that is stored under a name. Raises IDEMPOTENCY_UNAVAILABLE."""
        query = (
            "SELECT fingerprint, unchanged_version, height, transaction_id, signed, expires_at_us"
        )
        rows = self._rows(f"{query} FROM requests WHERE key = ?", name)
        for fingerprint, version, height, *signed in rows:
            if version is not None:
                return Unchanged(fingerprint, version)
            return Stored(fingerprint, height, SignedTransaction(*signed))
        return None

    async def put(self, name: bytes, stored: Stored | Unchanged) -> None:
        """Returns once a request is on the disk. Raises IDEMPOTENCY_UNAVAILABLE."""
        outcome: tuple[object, ...]
        if isinstance(stored, Unchanged):
            outcome = 0, None, None, None, stored.version
        else:
            signed = stored.transaction
            outcome = stored.height, signed.id, signed.raw, signed.expires_at_us, None
        statement = "INSERT OR REPLACE INTO requests VALUES (?, ?, ?, ?, ?, ?, ?, ?)"
        await self._write((statement, (name, stored.fingerprint, int(self._clock_s()), *outcome)))

    async def remove(self, name: bytes) -> None:
        """Frees a key whose transaction can have no effect. Raises IDEMPOTENCY_UNAVAILABLE.

        Its bytes are overwritten: a node may have refused them for a value at a private path.
        """
        await self._write((_REMOVE, (name,)))

    async def forget_old(self) -> None:
        """Removes a batch of requests older than `KEPT_S`. Raises IDEMPOTENCY_UNAVAILABLE."""
        statement = (
            "DELETE FROM requests WHERE stored_s < ?"
            " AND rowid IN (SELECT rowid FROM requests ORDER BY rowid LIMIT ?)"
        )
        await self._write((statement, (self._clock_s() - KEPT_S, _FORGOTTEN_AT_ONCE)))

    def next_transactions(self) -> list[tuple[int, bytes]]:
        """Returns a batch of transactions with their rows. Repeated calls go round the file."""
        query = "SELECT rowid, length(signed) FROM requests WHERE rowid > ? ORDER BY rowid LIMIT ?"
        after = last = self._listed
        sizes = self._rows(query, after, _LISTED_AT_ONCE)
        size = 0
        for row, row_size in sizes:
            if size < _LISTED_BYTES_MAX:
                last = row
                size = size + (row_size or 0)
        self._listed = last if size >= _LISTED_BYTES_MAX or len(sizes) == _LISTED_AT_ONCE else 0
        query = """SELECT rowid, signed FROM requests WHERE rowid > ? AND rowid <= ?
            AND length(fingerprint) >= ? AND signed IS NOT NULL"""
        return self._rows(query, after, last, _HASH_BYTES)

    async def destroy_fingerprints(self, transactions: Sequence[tuple[int, bytes]]) -> None:
        """Overwrites the request hashes of a batch from `next_transactions`; route hashes stay."""
        await asyncio.gather(
            *(
                self._write((_BLANK, (_HASH_BYTES, *transaction, _HASH_BYTES)))
                for transaction in transactions
            )
        )

    async def close(self) -> None:
        """Finishes the writes that have begun, and closes the file."""
        if self._flushing:
            await self._flushing
        self._thread.shutdown()
        self._reading.close()
        self._writing.close()

    def _rows(self, query: str, *parameters: object) -> list[Any]:
        try:
            return self._reading.execute(query, parameters).fetchall()
        except sqlite3.Error as error:
            raise _unavailable(error) from error

    async def _write(self, statement: _Statement) -> None:
        done = asyncio.get_running_loop().create_future()
        self._waiting.append((statement, done))
        if self._flushing is None or self._flushing.done():
            self._flushing = asyncio.create_task(self._flush())
        await done

    async def _flush(self) -> None:
        while self._waiting:
            waiting = self._waiting
            self._waiting = []
            # The statement of a cancelled caller must not overtake a later lookup of its key.
            statements = [statement for statement, done in waiting if not done.cancelled()]
            loop = asyncio.get_running_loop()
            failure = await loop.run_in_executor(self._thread, self._commit, statements)
            for done in (future for _, future in waiting if not future.cancelled()):
                if failure:
                    done.set_exception(_unavailable(failure))
                else:
                    done.set_result(None)

    def _commit(self, statements: Sequence[_Statement]) -> sqlite3.Error | None:
        try:
            with self._writing:
                for statement in statements:
                    self._writing.execute(*statement)
            if any(text in (_REMOVE, _BLANK) for text, _ in statements):
                self._writing.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
        except sqlite3.Error as error:
            return error
        return None


class RequestJournal(NamedTuple):
    """The `Journal` of one request. Its transactions can be only in blocks above `height`."""

    store: Store
    name: bytes
    fingerprint: bytes
    height: int

    async def begin(self, transaction: SignedTransaction) -> None:
        """Stores its transaction."""
        await self.store.put(self.name, Stored(self.fingerprint, self.height, transaction))

    async def end(self, _transaction: SignedTransaction, ending: Ending) -> None:
        """Frees the key, unless a repetition is to get this transaction's receipt."""
        if ending is not Ending.EFFECT:
            await self.store.remove(self.name)


def _open(path: Path) -> sqlite3.Connection:
    connection = sqlite3.connect(path, check_same_thread=False)
    try:
        for pragma in (
            *(f"page_size = {_PAGE_BYTES}", "journal_mode = WAL", "synchronous = FULL"),
            *("secure_delete = ON", f"max_page_count = {BYTES_MAX // _PAGE_BYTES}"),
        ):
            connection.execute(f"PRAGMA {pragma}")
        (version,) = connection.execute("PRAGMA user_version").fetchone()
        if version == 0:
            connection.executescript(_SCHEMA)
        elif version != FORMAT:
            raise sqlite3.DatabaseError(f"its format {version} is that of a later version")
    except sqlite3.Error as error:
        connection.close()
        raise LedgerError(Code.CONFIG_INVALID, f"{path}: {error}") from error
    return connection


def _unavailable(error: sqlite3.Error) -> LedgerError:
    return LedgerError(Code.IDEMPOTENCY_UNAVAILABLE, f"{FILE_NAME}: {error}")
