"""Execution: a pure function from a state and a block to writes, receipts and a header.

It judges every transaction of a committed block, identically on every node. It does no I/O and uses
no clocks, randomness or threads. It never relies on checks made at admission: every signature and
every rule is checked again here.

Read in this order: ``results`` (input and output), ``step`` (the one function that executes a
block), ``transaction`` and ``prepare`` (the checks that need no state, which may run ahead in
threads), ``work`` (how much fits a block), ``judge`` and ``checks`` (one transaction), ``faults``
(which errors refuse a transaction and which stop the node), ``approvals`` and ``rules`` (what acts
after it) and ``trees`` (the Merkle trees). The operations themselves are in ``twins.operations``
and ``consortium.operations``.
"""

import twinledger.compiled  # noqa: F401 - chooses the form of the modules in this package
