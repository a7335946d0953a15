"""Compares two chains record by record, in key order, and their journals block by block."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import starmap
from typing import Final

from twinledger.core.execution.results import Execution
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.maintenance.auditing.findings import Finding
from twinledger.server.maintenance.auditing.replay import Replay
from twinledger.server.maintenance.auditing.tolerance import Tolerance
from twinledger.server.storage.chain.changed_records import encoded_parts, numbered
from twinledger.server.storage.chain.record_names import name_record, name_replaced
from twinledger.server.storage.disk.database import View
from twinledger.server.storage.disk.journal import JournalReader

_BEYOND_EVERY_KEY: Final = b"\xff"
_STATE: Final = b"s"
_MISSING: Final = "is missing"
_DIFFERS: Final = "has unexpected content"
_SURPLUS: Final = "is surplus: nothing in the log leads to it"


def differences(
    expected: View, actual: View, written: View, tolerance: Tolerance
) -> Iterator[Finding]:
    """Yields a finding for every record that is missing, surplus, different or unreadable.

    Args:
        expected: The chain that the replay produced.
        actual: The node's chain.
        written: The height that last wrote each state key.
        tolerance: Decides which differences are allowed.

    Raises:
        StorageFailure: the disk cannot be read.
    """
    stored = _Cursor(actual)

    def named(key: bytes, value: bytes, problem: str) -> Finding:
        finding = _finding(key, value, problem)
        if key[:1] != _STATE:
            return finding
        height = written.get(key[1:])
        written_at = tolerance.start if height is None else int.from_bytes(height, "big")
        return replace(finding, height=written_at)

    for key, value in expected.scan(b"", _BEYOND_EVERY_KEY):
        yield from stored.unreadable()
        yield from _surplus(stored.below(key), tolerance)
        record = stored.at(key)
        if isinstance(record, LedgerError):
            yield named(key, value, f"cannot be read: {record.detail}")
        elif record == value or tolerance.allows(key, value, record):
            continue
        elif record is None:
            yield named(key, value, _MISSING)
        else:
            first, end = _range(value, record)
            yield replace(named(key, value, _DIFFERS), first=first, end=end)
    yield from _surplus(stored.below(_BEYOND_EVERY_KEY), tolerance)
    yield from stored.unreadable()


def journal_differences(
    replay: Replay, execution: Execution, journals: tuple[JournalReader, JournalReader]
) -> Iterator[Finding]:
    """Yields the findings for the block that was just replayed, where the journals have it."""
    height, (replaced, changed) = execution.header.height, journals
    if height in changed.heights:
        parts = numbered(encoded_parts(execution.writes))
        if changed.block(height) != parts:
            yield Finding(height, "chain", f"records changed by block {height}", _DIFFERS)
    if height in replaced.heights:
        comparable = Tolerance(replay.database, replay.start).replaced
        expected, stored = (
            dict(starmap(comparable, reader.block(height).items()))
            for reader in (replay.chain.replaced, replaced)
        )
        for key in sorted(expected.keys() | stored.keys()):
            if expected.get(key) != stored.get(key):
                problem = _DIFFERS if key in stored else _MISSING
                name = name_replaced(key, height)
                yield Finding(height, "chain", name, problem if key in expected else _SURPLUS)


def _surplus(pairs: Iterable[tuple[bytes, bytes]], tolerance: Tolerance) -> Iterator[Finding]:
    for key, record in pairs:
        if not tolerance.allows(key, None, record):
            yield _finding(key, record, _SURPLUS)


class _Cursor:
    """Iterates over a store; within an unreadable range it looks up each key separately."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._pairs = view.scan(b"", _BEYOND_EVERY_KEY)
        self._next: tuple[bytes, bytes] | None = None
        self._last = b""
        self._error: LedgerError | None = None
        self._unreadable: list[Finding] = []
        self._advance()

    def below(self, key: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yields the pairs before a key."""
        while self._next is not None and self._next[0] < key:
            yield self._next
            self._advance()

    def at(self, key: bytes) -> bytes | LedgerError | None:
        """Returns the value at a key; keys must be requested in ascending order."""
        if self._error is not None:
            return self._resumed(key)
        if self._next is None or self._next[0] != key:
            return None
        value = self._next[1]
        self._advance()
        return value

    def unreadable(self) -> Iterator[Finding]:
        """Yields the ranges that could not be read since the previous call."""
        pending = self._unreadable
        self._unreadable = []
        yield from pending

    def _advance(self) -> None:
        try:
            self._next = next(self._pairs, None)
        except LedgerError as error:
            if error.code is not Code.DATA_DAMAGED:
                raise
            self._next, self._error = None, error
            self._unreadable.append(_unreadable_after(self._last, error))
        if self._next is not None:
            self._last = self._next[0]

    def _resumed(self, key: bytes) -> bytes | LedgerError | None:
        """Looks up one key and, if it is readable, resumes the iteration after it."""
        try:
            value = self._view.get(key)
        except LedgerError as error:
            if error.code is not Code.DATA_DAMAGED:
                raise
            return error
        self._pairs = self._view.scan(key + b"\0", _BEYOND_EVERY_KEY)
        self._last, self._error = key, None
        self._advance()
        return value


def _unreadable_after(key: bytes, error: LedgerError) -> Finding:
    return Finding(None, "chain", "what follows", f"cannot be read: {error.detail}", key)


def _finding(key: bytes, value: bytes, problem: str) -> Finding:
    named = name_record(key, value)
    return Finding(named.height, "chain", named.words, problem, key)


def _range(expected: bytes, actual: bytes) -> tuple[int, int]:
    """Returns the range of differing bytes: the first one, and the one after the last."""
    shorter = min(len(expected), len(actual))
    first = next((i for i in range(shorter) if expected[i] != actual[i]), shorter)
    if len(expected) != len(actual):
        return first, max(len(expected), len(actual))
    last = next(i for i in reversed(range(shorter)) if expected[i] != actual[i])
    return first, last + 1
