"""Ordering: the path of a transaction from its submission to its executed block.

This package drives the pure consensus core and executes the blocks that it commits. It never
decides what a transaction does (that is `execution`) and never certifies a block.

Read in the order that a transaction travels:

1. `submission` admits it, after `preparation` has parsed it and verified its signatures, and
   `screening` has found no private value in it. `lag` says when that needs a newer state.
   `known_public` spares it the disk, and `creations` knows the twins that are about to exist.
   `deferring` keeps samples out of the blocks behind what may make them private.
   `default_allowance` refuses it if its member has written too much today.
2. `pool` holds it; `fair_queue` shares the pool and the threads fairly.
3. `proposer` forwards it to the leader, or puts it into a block.
4. `replica` runs the consensus core against the log and the peers, and `ticker` gives it time.
5. `applier` executes the committed block, which `decoded_blocks` has kept since its arrival.
6. `commit_notifier` wakes the callers who wait for it.

Beside that path: `reads` (linearizable reads), `reconfiguration` (changes of the voters) and `bans`
(leaders that this node no longer follows).
`watchers` wakes the watches that a block concerns.
"""
