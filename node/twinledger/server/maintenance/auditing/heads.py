"""Checks the head book against the chain: every record must be signed by the right witnesses.

Certificates are not derived from the log, so the replay cannot reproduce them. Each is checked
against the witnesses in force before its height, and its root against the executed history.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import head_of, origin_of
from twinledger.core.ledger.heads.cosignature import check_cosignature
from twinledger.core.ledger.heads.evidence import check_evidence
from twinledger.core.ledger.trees.history_tree import root
from twinledger.server.maintenance.auditing.findings import Finding
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.set_changes import check_certified, set_changes
from twinledger.server.storage.disk.database import View
from twinledger.server.storage.heads.mark import HeadMark
from twinledger.server.storage.heads.records import (
    CHANGE_PREFIX,
    EVIDENCE_PREFIX,
    MEMBERS_PREFIX,
    NEWEST_KEY,
    SEEN_PREFIX,
    change_key,
    check_record,
    decode_seen,
    members_key,
    number_of,
    size_of,
)

_STORE: Final = "heads"
_NUMBERED_BYTES: Final = 9
_BEYOND_EVERY_KEY: Final = b"\xff"


def head_faults(book: View, chain: ChainReader, chain_id: bytes, applied: int) -> Iterator[Finding]:
    """Yields the faults in a head book.

    Args:
        book: Its records.
        chain: The chain that the replay produced.
        chain_id: The chain's id.
        applied: The height of the node's own chain. The node records each witness change before it
            stores the block that made it, so the book must have all changes up to here.

    Raises:
        StorageFailure: the disk cannot be read.
    """
    checker = _BookChecker(book, chain, chain_id)
    try:
        records = list(book.scan(b"", _BEYOND_EVERY_KEY))
    except LedgerError as error:
        yield Finding(None, _STORE, "the book of heads", error.detail)
        return
    for key, record in records:
        yield from checker.record(key, record)
    yield from checker.missing(applied, {key for key, _ in records})


def certificate_faults(
    store: str, certificates: Iterable[bytes], chain: ChainReader, chain_id: bytes
) -> Iterator[Finding]:
    """Yields the faults in a snapshot's certificates; `store` names the snapshot in findings."""
    certifiers = {change.size: change.certifier for change in set_changes(chain)}
    for raw in certificates:
        size = size_of(raw)
        if size not in certifiers:
            problem = "is of a block that changed no witnesses"
            yield Finding(size - 1, store, f"certificate of size {size}", problem)
            continue
        try:
            check_certified(raw, certifiers[size], chain, chain_id)
        except LedgerError as error:
            yield Finding(size - 1, store, f"certificate of size {size}", error.detail)


class _BookChecker:
    """Checks the records of one head book."""

    def __init__(self, book: View, chain: ChainReader, chain_id: bytes) -> None:
        self._book = book
        self._chain = chain
        self._chain_id = chain_id
        self._changes = {change.size: change for change in set_changes(chain)}
        self._kinds: dict[bytes, Callable[[bytes, bytes], None]] = {
            NEWEST_KEY: self._newest,
            CHANGE_PREFIX: self._change,
            MEMBERS_PREFIX: self._members,
            SEEN_PREFIX: self._seen,
            EVIDENCE_PREFIX: self._evidence,
        }

    def record(self, key: bytes, record: bytes) -> Iterator[Finding]:
        """Yields the fault in one record, if it has one."""
        description = name_head_record(key)
        height = None
        try:
            check_record(key, record)
            height = self._height(key, record)
            self._kinds[key[:1]](key, record)
        except LedgerError as error:
            if error.code is not Code.HEIGHT_NOT_REACHED:  # beyond the replayed height
                yield Finding(height, _STORE, description, error.detail, key)

    def missing(self, applied: int, keys: set[bytes]) -> Iterator[Finding]:
        """Yields a finding for each required record that the book lacks."""
        certified = self._certified_size()
        for size, change in self._changes.items():
            if change.height <= applied and members_key(change.height) not in keys:
                key = members_key(change.height)
                yield Finding(change.height, _STORE, name_head_record(key), "is missing", key)
            if self._opening_size() < size < certified and change_key(size) not in keys:
                key = change_key(size)
                yield Finding(change.height, _STORE, name_head_record(key), "is missing", key)

    def _certified_size(self) -> int:
        """Returns the newest certificate's size, or 0 if it is not of the replay's last epoch.

        A certificate of a later epoch means that the replay did not reach that epoch's opening
        block. The recovery may then replace any certificate that the book lacks.
        """
        newest = self._book.get(NEWEST_KEY)
        try:
            head = None if newest is None else head_of(newest)
        except LedgerError:
            return 0  # already reported
        reached = self._chain.consortium_at(self._chain.applied_height or 0)
        origin = origin_of(self._chain_id, Consortium.decode(reached).epoch)
        return head.size if head is not None and head.origin == origin else 0

    def _opening_size(self) -> int:
        """Returns the size at which the epoch opened; the recovery covers certificates up to it."""
        changes = self._changes.values()
        opened = [change.size for change in changes if change.before.epoch != change.after.epoch]
        return max(opened, default=0)

    def _height(self, key: bytes, record: bytes) -> int | None:
        kind = key[:1]
        if kind == MEMBERS_PREFIX:
            return number_of(key)
        if kind == CHANGE_PREFIX:
            return number_of(key) - 1
        return size_of(record) - 1 if kind == NEWEST_KEY else None

    def _newest(self, _: bytes, record: bytes) -> None:
        size = size_of(record)
        height = max(size - 2, 0)
        if height > (self._chain.applied_height or 0):
            raise LedgerError(Code.HEIGHT_NOT_REACHED, f"size {size}")
        change = self._changes.get(size)
        previous = Consortium.decode(self._chain.consortium_at(height))
        certifier = change.certifier if change else previous
        check_certified(record, certifier, self._chain, self._chain_id)

    def _change(self, key: bytes, record: bytes) -> None:
        size = number_of(key)
        if size > (self._chain.applied_height or 0) + 1:
            raise LedgerError(Code.HEIGHT_NOT_REACHED, f"size {size}")
        change = self._changes.get(size)
        if change is None:
            raise LedgerError(Code.CERTIFICATE_INVALID, "its block changed no witnesses")
        check_certified(record, change.certifier, self._chain, self._chain_id)

    def _members(self, key: bytes, record: bytes) -> None:
        height = number_of(key)
        if height > (self._chain.applied_height or 0):
            raise LedgerError(Code.HEIGHT_NOT_REACHED, f"height {height}")
        change = self._changes.get(height + 1)
        if change is None or change.leaf != record:
            raise LedgerError(Code.DATA_DAMAGED, "differs from the chain's")

    def _seen(self, key: bytes, record: bytes) -> None:
        head = decode_seen(record)
        check_cosignature(key[1:], head.checkpoint, head.cosignature)

    def _evidence(self, key: bytes, record: bytes) -> None:
        """Checks a piece of evidence, which may be of any epoch so far."""
        newest = Consortium.decode(self._chain.consortium_at(self._chain.applied_height or 0))
        for epoch in range(newest.epoch):
            with suppress(LedgerError):
                check_evidence(record, key[1:], origin_of(self._chain_id, epoch))
                return
        check_evidence(record, key[1:], origin_of(self._chain_id, newest.epoch))


def mark_faults(path: Path, chain: ChainReader, chain_id: bytes) -> Iterator[Finding]:
    """Yields the faults in the head mark, which records the newest head that this node signed.

    Raises:
        StorageFailure: the disk gives nothing.
    """
    try:
        mark = HeadMark.open(path)
    except LedgerError as error:
        yield Finding(None, "head.mark", "the file", error.detail)
        return
    if mark is None:
        return
    mark.close()
    signed = mark.mark
    if not 0 < signed.size <= (chain.applied_height or 0) + 1:
        return
    # Compare only within the block's epoch: heads that an earlier epoch signed above the fork were
    # discarded.
    epoch = Consortium.decode(chain.consortium_at(signed.size - 1)).epoch
    same_epoch = signed.origin == origin_of(chain_id, epoch)
    if same_epoch and signed.root != root(chain.trees, signed.size):
        problem = "is of another history than the log's"
        yield Finding(signed.size - 1, "head.mark", "the newest signed head", problem)


def name_head_record(key: bytes) -> str:
    """Returns a description of a record in the head book."""
    kind = key[:1]
    if kind == NEWEST_KEY:
        return "newest certificate"
    if kind == CHANGE_PREFIX and len(key) == _NUMBERED_BYTES:
        return f"certificate of the change at height {number_of(key) - 1}"
    if kind == MEMBERS_PREFIX and len(key) == _NUMBERED_BYTES:
        return f"consortium after the change at height {number_of(key)}"
    if kind == SEEN_PREFIX:
        return "newest head seen of a witness"
    if kind == EVIDENCE_PREFIX:
        return "evidence against a witness"
    return f"record {key.hex()}"
