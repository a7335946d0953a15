"""Twins: their records in the agreed state, their access rules, and the operations on them.

It reads twins from a state and applies operations to a draft of one. It never does I/O, reads a
clock, checks signatures, or decides which operations belong together.

Read in this order: ``records`` and ``state_keys`` (a twin in the state), ``reading``, ``tree`` and
``tree_proof`` (a twin's Merkle tree), ``state_kinds`` (the table of all kinds of state, the
consortium's too), ``access_rules``, ``policy`` and ``access`` (access control), ``change`` and
``history`` (the part that all updates share), ``tallies`` (derived counts), ``numbers`` (ints and
doubles), ``series/`` (totals and corrections), ``fleets`` (access rules for all twins of a model),
``custody`` (who has a thing),
``commands`` (requests to devices), ``content/`` (private properties and files), ``models/`` (the
types of twins), ``operations/``, ``visibility`` (what one identity may read), ``rules/`` (rules
that act by themselves), ``approvals`` and ``approval_ground`` (operations that wait for others) and
``effects`` (the operations that those two generate).
"""

import twinledger.compiled  # noqa: F401 - chooses the form of the modules in this package
