"""Execution: a pure function from a state and a block to writes, receipts and a header.

It judges every transaction of a committed block, identically on every node. It does no I/O and uses
no clocks, randomness or threads. It never relies on checks made at admission: every signature and
every rule is checked again here. The operations themselves are in ``twins.operations`` and
``consortium.operations``.

Read in this order:

    step: the one function that executes a block.
    results: its input and output.
    transaction, prepare: parse and verify a transaction. They need no state, so they can run ahead.
    judge, checks: decide the outcome of one transaction.
    faults: which errors refuse a transaction, and which stop the node.
    approvals, rules/: what acts after a transaction's own operations.
    metering: counts each member's lasting bytes against its allowance.
    trees: updates the Merkle trees.

*Work* is the cost of a transaction, in microseconds of an ordinary machine. It is computed from the
transaction's bytes and never measured, because an optimisation must not change outcomes. Each kind
of operation states a constant, and an amount for each property that it changes (``scripts/bench
hostile`` measures them). So the agreed ``max_block_work`` bounds the time of every block, even one
from a hostile leader.

Only the work of rules and of replacing large records (``twins.change``) depends on the state. It is
counted as it arises, up to half of ``max_block_work`` for one transaction, and a block that has
used up its work ends. So a block takes at most one and a half times that limit.
"""

import twinledger.compiled  # noqa: F401 - chooses the form of the modules in this package
