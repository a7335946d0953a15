"""How much work a transaction may cause, known from its bytes alone, and what fits a block.

Nothing is measured while a block is executed: an optimisation would change outcomes then. Each
operation costs at most a constant, and an amount for each property that it changes, at every limit;
the numbers here are those amounts in microseconds of an ordinary machine (``scripts/bench hostile``
measures them). So the agreed ``max_block_work`` bounds the time of every block, whoever made it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from twinledger.execution.transaction import Transaction
from twinledger.ledger.limits import Limits

_TRANSACTION: Final = 40
_AUTHOR: Final = 10
"""Of each author, once and for each operation: any of them may be the one who may do it."""


def work_of(transaction: Transaction) -> int:
    """The most that executing a transaction costs."""
    authors = len(transaction.authors)
    work = _TRANSACTION + _AUTHOR * authors * (1 + len(transaction.operations))
    for kind, operation in transaction.operations:
        work += kind.work
        if kind.extra_work is not None:
            work += kind.extra_work(operation, authors)
    return work


def count_within_size(transactions: Iterable[bytes], limits: Limits) -> int:
    """How many of a block's transactions, from the first on, its limits have room for."""
    count = size = 0
    for raw in transactions:
        # What is longer than any may be is refused unread. It must not keep out those after it.
        size += len(raw) if len(raw) <= limits.max_transaction_bytes else 0
        if count == limits.max_block_transactions or size > limits.max_block_bytes:
            break
        count += 1
    return count


def count_within_work(transactions: Iterable[Transaction | None], limits: Limits) -> int:
    """The same by their work; None stands for what is not well-formed, which costs nothing."""
    count = work = 0
    for transaction in transactions:
        work += work_of(transaction) if transaction is not None else 0
        if work > limits.max_block_work:
            break
        count += 1
    return count
