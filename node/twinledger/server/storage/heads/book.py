"""The book of heads: a store for certificates, evidence, and the heads that witnesses signed.

Certificates are not part of the chain, because nodes may hold different ones for one head. The book
keeps the newest certificate, the certificate of every change of the witnesses (for ever, since
proofs lead through them), the newest head seen from each witness, and evidence. The newest
certificate and the seen heads are not synced: a power cut leaves older ones, and the members keep
signing. The rest is synced.
"""

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final, Self

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.heads.evidence import SignedHead
from twinledger.server.storage.chain.records import after_prefix
from twinledger.server.storage.disk.database import Database, folder_exists
from twinledger.server.storage.disk.failure import damaged
from twinledger.server.storage.heads.records import (
    CHANGE_PREFIX,
    EVIDENCE_PREFIX,
    MEMBERS_PREFIX,
    MOVE_HEADS,
    NEWEST_KEY,
    SEEN_PREFIX,
    change_key,
    check_record,
    decode_seen,
    encode_seen,
    members_key,
    number_of,
)

_CACHE_BYTES: Final = 1 << 20
MAX_EVIDENCE: Final = 256
"""The most keys with evidence. One piece per key is enough; no consortium has that many keys."""


class HeadBook:
    """The book of one node. One thread at a time writes; any thread may read."""

    def __init__(self, database: Database) -> None:
        """Use `create` and `open` instead."""
        self._database = database

    @classmethod
    def create(cls, path: Path) -> None:
        """Creates an empty book.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        Database(path, MOVE_HEADS, create=True, cache_bytes=_CACHE_BYTES).close()

    @classmethod
    def open(cls, path: Path) -> Self:
        """Opens the book and checks every record. Creates a new one if its folder is missing.

        Raises:
            LedgerError: DATA_DAMAGED, DATA_IN_USE.
            StorageFailure: the disk failed or is full.
        """
        if not folder_exists(path):
            cls.create(path)
        book = cls(Database(path, MOVE_HEADS, cache_bytes=_CACHE_BYTES))
        try:
            book._check()
        except BaseException:
            book.close()
            raise
        return book

    @property
    def newest(self) -> bytes | None:
        """The newest certificate; None before the first."""
        return self._database.get(NEWEST_KEY)

    def change(self, size: int) -> bytes | None:
        """Returns the certificate of the head of this size, at which the witnesses changed."""
        return self._database.get(change_key(size))

    def changes(self, after_size: int = 0) -> Iterator[tuple[int, bytes]]:
        """Yields (size, certificate) of every change of the witnesses above a size, ascending."""
        for key, record in self._scan(CHANGE_PREFIX, change_key(after_size) + b"\0"):
            yield number_of(key), record

    def newest_change(self, until_size: int) -> int:
        """Returns the size of the newest change up to a size that has a certificate here, or 0."""
        key = self._database.last_key(change_key(0), change_key(until_size) + b"\0")
        return 0 if key is None else number_of(key)

    def newest_members(self, until_size: int) -> tuple[int, bytes]:
        """Returns the size of the newest change up to a size, and the consortium's leaf after it.

        Returns 0 and empty bytes if there is no change.
        """
        key = self._database.last_key(members_key(0), members_key(until_size))
        leaf = None if key is None else self._database.get(key)
        return (0, b"") if key is None or leaf is None else (number_of(key) + 1, leaf)

    def members(self) -> Iterator[tuple[int, bytes]]:
        """Yields (height, leaf) of the consortium after each change of its witnesses, ascending."""
        for key, record in self._scan(MEMBERS_PREFIX):
            yield number_of(key), record

    def evidence(self) -> tuple[bytes, ...]:
        """Returns all evidence."""
        return tuple([record for _, record in self._scan(EVIDENCE_PREFIX)])

    def seen(self) -> dict[bytes, SignedHead]:
        """Returns the newest head seen from each witness key."""
        return {key[1:]: decode_seen(record) for key, record in self._scan(SEEN_PREFIX)}

    def note_newest(self, certificate: bytes) -> None:
        """Stores a certificate as the newest.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        self._database.write([(NEWEST_KEY, certificate)], sync=False)

    def note_change(self, size: int, certificate: bytes) -> None:
        """Stores the certificate of a change of the witnesses, durably and for ever.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        self._database.write([(change_key(size), certificate)], sync=True)

    def note_members(self, height: int, leaf: bytes) -> None:
        """Stores the consortium's leaf after a block that changed the witnesses, durably.

        Called before that block is applied, so that the book never has fewer changes than the
        chain.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        self._database.write([(members_key(height), leaf)], sync=True)

    def note_evidence(self, public_key: bytes, evidence: bytes) -> None:
        """Stores evidence durably. Earlier evidence against the same key is not replaced.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        key = EVIDENCE_PREFIX + public_key
        if self._database.get(key) is None and len(self.evidence()) < MAX_EVIDENCE:
            self._database.write([(key, evidence)], sync=True)

    def note_seen(self, heads: Mapping[bytes, SignedHead], gone: Iterable[bytes] = ()) -> None:
        """Stores the newest head of witness keys, and deletes the keys in `gone`.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        changes: list[tuple[bytes, bytes | None]] = [(SEEN_PREFIX + key, None) for key in gone]
        changes += [(SEEN_PREFIX + key, encode_seen(head)) for key, head in heads.items()]
        self._database.write(changes, sync=False)

    def close(self) -> None:
        """Closes the files. Closing twice is harmless."""
        self._database.close()

    def _scan(self, prefix: bytes, start: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        return self._database.scan(start or prefix, after_prefix(prefix))

    def _check(self) -> None:
        for key, record in self._database.scan(b"", b"\xff"):
            try:
                check_record(key, record)
            except LedgerError as error:
                detail = f"The book of heads is damaged at {key[:9].hex()} ({error.detail})"
                raise damaged(detail, MOVE_HEADS) from error
