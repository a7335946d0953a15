"""Separates exceptions that a transaction caused from those that this node caused.

Input from others must never stop a node: it would stop all nodes, and again at every restart. A
fault of one node must never become an outcome: its ledger would diverge from the others. So all
content of a block is judged inside `attempt`, where any exception becomes a refusal unless it came
from reading this node's own state.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from twinledger.core.execution.results import JudgedState
from twinledger.core.ledger.catalogue import REJECTIONS
from twinledger.core.ledger.catalogue.governance import RECOVERY
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.transaction import TransactionId

_REFUSALS: Final = REJECTIONS.union(RECOVERY)
_ENDS_THE_TRANSACTION: Final = frozenset({Code.RULE_TOO_COSTLY, Code.EXECUTION_FAULT})


def attempt[*Arguments, T](judge: Callable[[*Arguments], T], *args: *Arguments) -> T | LedgerError:
    """Calls a function and returns its result, or the refusal that it raised.

    Any other exception becomes the cause of an EXECUTION_FAULT: this program did not foresee the
    content, but every node runs the same program and reaches the same outcome.

    Raises:
        LedgerError: DATA_DAMAGED, if a record of the state cannot be decoded.
        MemoryError: this node has too little memory, and others may have enough.
    """
    try:
        return judge(*args)
    except MemoryError:
        raise
    except Exception as error:  # noqa: BLE001 - it goes on as a refusal
        return _refusal_of(error)


def raise_if_final(error: LedgerError | None) -> None:
    """Raises the refusal of an effect if it must end the whole transaction."""
    if error is not None and error.code in _ENDS_THE_TRANSACTION:
        raise error


def _refusal_of(error: Exception) -> LedgerError:
    if isinstance(error, LedgerError):
        if error.code is Code.DATA_DAMAGED:
            raise error
        if error.code in _REFUSALS:
            return error
    fault = LedgerError(Code.EXECUTION_FAULT, type(error).__name__)
    fault.__cause__ = error
    return fault


class OwnState:
    """The agreed state as this node reads it. A failure to read it is never a refusal."""

    __slots__ = ("_failure", "_reader")

    def __init__(self, reader: JudgedState) -> None:
        self._reader = reader
        self._failure: Exception | None = None

    def attempt[T, *Arguments](
        self, judge: Callable[[*Arguments], T], *args: *Arguments
    ) -> T | LedgerError:
        """Calls a function that reads this state, as the module's `attempt` does.

        Raises:
            Exception: also any exception from reading the state, even if the function caught it.
        """
        result = attempt(judge, *args)
        if self._failure is not None:
            raise self._failure
        return result

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key, or None when there is none."""
        try:
            return self._reader.get(key)
        except Exception as error:
            self._failure = error
            raise

    def tally(self, key: bytes) -> int:
        """Returns the count at a key."""
        try:
            return self._reader.tally(key)
        except Exception as error:
            self._failure = error
            raise

    def keys_after(self, prefix: bytes, after: bytes, count: int) -> list[bytes]:
        """Returns the first `count` keys with a prefix that are greater than `after`."""
        try:
            return self._reader.keys_after(prefix, after, count)
        except Exception as error:
            self._failure = error
            raise

    def seen(self, transaction_id: TransactionId, expires_at_us: int) -> bool:
        """Returns whether a block up to the parent used up this id."""
        try:
            return self._reader.seen(transaction_id, expires_at_us)
        except Exception as error:
            self._failure = error
            raise
