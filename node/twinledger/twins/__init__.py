"""Twins: their records in the agreed state, their access rules, and the operations on them.

It reads twins from a state and applies operations to a draft of one. It never does I/O, reads a
clock, checks signatures, or decides which operations belong together.

Read in this order: ``records`` and ``state_keys`` (a twin in the state), ``reading``, ``tree`` and
``tree_proof`` (a twin's Merkle tree), ``state_kinds`` (the table of all kinds of state, the
consortium's too), ``access_rules``, ``policy`` and ``access`` (access control), ``change`` and
``history`` (the part that all updates share), ``tallies`` (derived counts), ``numbers`` (ints and
doubles), ``totals`` (of a series, by hour, day and month), ``range_totals`` (their sums),
``commands`` (requests to devices), ``content/`` (private properties and files), ``models/`` (the
types of twins), ``operations/``, ``visibility`` (what one identity may read), ``exposure`` (plain
values that are meant for private paths), ``rules/`` (rules that act by themselves) and ``effects``
(the operations that those generate).
"""

import twinledger.compiled  # noqa: F401 - chooses the form of the modules in this package
