"""Twins: their records in the agreed state, their access rules, and the operations on them.

It reads twins from a state and applies operations to a draft of one. It never does I/O, reads a
clock, checks signatures, or decides which operations belong together.

Read in this order:

    records, state_keys, reading: a twin in the state.
    state_kinds: the table of all kinds of state, the consortium's too.
    tree, tree_proof: a twin's own Merkle tree.
    access_rules, policy, fleets, access: access rules, where they are stored, and their decisions.
    visibility: what one identity may read.
    change, history, tallies: the steps that all updates share, and the counts that they keep.
    operations/: the operations on twins.

The features that operations act on:

    models/, numbers: the types of twins, and how ints and doubles mix.
    series/: the totals and corrections of samples.
    content/, private/: private values and files, and private series.
    commands: requests to devices.
    custody: who has a twin's thing.
    rules/: rules that act by themselves.
    approvals, approval_ground: operations that wait for others, and what must not change meanwhile.
    effects: the operations that rules and approvals generate.
"""

import twinledger.compiled  # noqa: F401 - chooses the form of the modules in this package
