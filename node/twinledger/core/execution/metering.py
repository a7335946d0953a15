"""Counts the lasting bytes of each member, and says whose transactions may still be ordered.

Execution only counts. To reject a transaction would save little, because it stays in its block, so
it is admission that refuses. What was admitted before the allowance ran out is executed, and the
excess is taken from the next days.

A member whose allowance is used up can still do two sorts of things:

* *Essential* operations govern, revoke and erase. Each ends something, or has a daily quota, so
  only those that fail could be repeated at will. Only those are counted against a reserve.
* *Upkeep* can succeed any number of times, so all of it is counted against another reserve.

Each role has its own two reserves, so that no device can keep an admin from revoking it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from twinledger.core.consortium.governance.allowances import (
    ALLOWANCES_KEY,
    TOTAL,
    Use,
    allowance_of,
    read_numbers,
    use_of,
    used_key,
)
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.execution.transaction import Transaction
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.state import Overlay, StateView
from twinledger.core.twins.operations.parsed import ParsedOperation

INDEX_BYTES: Final = 200
"""Stands for a transaction's entries in indexes, and its share of a block."""
_ESSENTIAL: Final = "essential"
_UPKEEP: Final = "upkeep"
SORTS: Final[dict[str, str]] = {
    **dict.fromkeys(("Propose", "Vote", "Withdraw", "SubmitEvidence"), _ESSENTIAL),
    **dict.fromkeys(("UpdateNode", "ReplaceNode", "RevokeIdentity"), _ESSENTIAL),
    **dict.fromkeys(("EraseContent", "EraseSeries", "UnshareSeries"), _ESSENTIAL),
    **dict.fromkeys(("DeleteAccessRule", "DeleteFleetRule"), _ESSENTIAL),
    **dict.fromkeys(("AdmitIdentity", "RotateKey", "PutAccessRule", "PutFleetRule"), _UPKEEP),
    **dict.fromkeys(("Approve", "Decline", "SealDay", "AnswerSeal"), _UPKEEP),
    **dict.fromkeys(("TriggerRule", "DisableRule", "EndRule", "RetireTwin"), _UPKEEP),
    **dict.fromkeys(("HandOver", "ReportCustody"), _UPKEEP),
}
"""The sort of an operation by the name of its message, where its fields do not matter."""


class Meter:
    """Applies the allowances that are in force for one block."""

    def __init__(self, allowances: dict[str, int], time_us: int) -> None:
        self._allowances = allowances
        self._time_us = time_us

    @classmethod
    def of(cls, state: StateView, height: int, time_us: int) -> Meter | None:
        """Returns the meter of the block after a state; None if nobody has an allowance."""
        if not Feature.ALLOWANCES.is_in(load_protocol(state).at(height)):
            return None
        allowances = read_numbers(state.get(ALLOWANCES_KEY))
        return cls(allowances, time_us) if allowances else None

    def covers(self, member: str) -> bool:
        """Returns whether the members have voted for an allowance that applies to a member."""
        return allowance_of(self._allowances, member) > 0

    def check(self, state: StateView, transaction: Transaction, author: IdentityRecord) -> None:
        """Raises ALLOWANCE_USED if a transaction with this first author must stay out of blocks."""
        use = use_of(state, self._allowances, author.member, self._time_us)
        if use is not None:
            require_room(use, transaction, author, self._time_us)

    def count(
        self,
        block: Overlay,
        transaction: Transaction,
        author: IdentityRecord,
        receipt: bytes,
        changes: Overlay | None,
    ) -> None:
        """Counts a transaction whose `changes` are not yet in `block`; None if it was rejected."""
        use = use_of(block, self._allowances, author.member, self._time_us)
        if use is None:
            return
        size = INDEX_BYTES + len(transaction.raw) + len(receipt)
        if changes is not None:
            size += max(0, sum(_size(changes, key) - _size(block, key) for key in changes.entries))
        sort = _sort_of_all(transaction.operations) if use.spent_until_us() else ""
        is_reserve = sort == _UPKEEP or (sort == _ESSENTIAL and changes is None)
        counter = _reserve(sort, author) if is_reserve else TOTAL
        use.counters[counter] = use.counters.get(counter, 0) + size
        block.put(used_key(author.member), use.encode())


def require_room(use: Use, transaction: Transaction, author: IdentityRecord, time_us: int) -> None:
    """Raises ALLOWANCE_USED unless the allowance, or the transaction's reserve, has room."""
    until_us = use.spent_until_us()
    if not until_us:
        return
    detail = f"{author.member} has written {use.counters[TOTAL]:,} of {use.daily_bytes:,} bytes"
    if reserve := reserve_for(transaction, author):
        until_us = min(until_us, use.spent_until_us(reserve))
        detail += f", has also used the reserve of its {author.role.name.lower()}s"
    if until_us:
        detail += f", and can write again at {Timestamp(until_us).isoformat()}"
        raise LedgerError(Code.ALLOWANCE_USED, detail, until_us - time_us)


def reserve_for(transaction: Transaction, author: IdentityRecord) -> str:
    """Returns the counter of the reserve that a transaction may use; empty if it may use none."""
    sort = _sort_of_all(transaction.operations)
    return _reserve(sort, author) if sort else ""


def _size(state: StateView, key: bytes) -> int:
    value = state.get(key)
    return 0 if value is None else len(key) + len(value)


def _reserve(sort: str, author: IdentityRecord) -> str:
    return f"{sort}/{author.role.value}"


def _sort_of_all(operations: Sequence[ParsedOperation]) -> str:
    """Returns the least privileged sort among operations; empty for an ordinary write."""
    sorts = set(map(_sort_of, operations))
    return next((sort for sort in ("", _UPKEEP) if sort in sorts), _ESSENTIAL)


def _sort_of(operation: ParsedOperation) -> str:
    name = operation.kind.message.__name__
    if name == "ShareContent":
        return "" if operation.value.add else _ESSENTIAL
    if name == "AskApproval":
        return _sort_of_all(operation.value.operations) and _UPKEEP
    return SORTS.get(name, "")
