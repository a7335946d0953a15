"""The cost of a transaction, computed from its bytes alone, and how many fit a block.

Nothing is measured while a block is executed, or an optimisation would change outcomes. At every
limit, an operation costs at most a constant plus an amount for each property that it changes. Each
kind of operation states these amounts, in microseconds of an ordinary machine (``scripts/bench
hostile`` measures them). So the agreed ``max_block_work`` bounds the time of every block, even one
from a hostile leader. The sum is in the registry of operations, because clients need it too.

Only the work of rules (``execution.rules``) and of replacing large records (``twins.change``)
depends on the state. It is counted as it arises, up to half of ``max_block_work`` for one
transaction, and a block that has used up its work ends. So a block takes at most one and a half
times that limit.
"""

from __future__ import annotations

from collections.abc import Iterable

from twinledger.core.ledger.limits import Limits


def count_within_size(transactions: Iterable[bytes], limits: Limits) -> int:
    """Returns how many leading transactions fit a block's limits on number and bytes."""
    count = size = 0
    for raw in transactions:
        # An oversized transaction is refused unparsed, and must not keep out those after it.
        size += len(raw) if len(raw) <= limits.max_transaction_bytes else 0
        if count == limits.max_block_transactions or size > limits.max_block_bytes:
            break
        count += 1
    return count
