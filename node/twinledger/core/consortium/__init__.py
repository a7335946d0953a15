"""The consortium: its members, their nodes and identities, and how all of these change.

This package holds the consortium's records in the agreed state, the operations on them, and the
rules for certifying heads. It never does I/O, reads a clock, deals with twins, or checks the
signatures of transactions.

Read in this order:

* ``nodes``, ``rules``, ``members``: the consortium's record; ``identities``: who may sign.
* ``distinct``, ``storing``: the conditions for a changed record; ``convictions`` and
  ``own_changes``: records of evidence and of each member's daily quota.
* ``namespaces``: who may register a model under an id.
* ``configuration``: how Raft's configuration follows the record.
* ``witnesses``: who certifies heads, and certificates.
* ``files/``: genesis and join files.
* ``governance/``: changes that need a vote.
* ``operations/``: the operations, one module for each family.
* ``heads/``: a node's state machine for signing and certifying.
* ``recovery/``: a new epoch after a quorum was lost.
"""

import twinledger.compiled  # noqa: F401 - chooses the form of the modules in this package
