"""Ordering: the path of a transaction from its submission to its executed block.

This folder drives the pure consensus core and executes the blocks that it commits. It never decides
what a transaction does (``core.execution`` does), and never certifies a block.

Read in the order in which a transaction travels:

1. `submission` admits it. `preparation` has parsed it and verified its signatures, `screening/` has
   found no private value in it, and `default_allowance` has found that its member may still write.
2. `pool` holds it. `fair_queue` shares the pool and the threads between the members.
3. `proposer` puts it into a block, or has `forwarding` pass it to the leader. `pacing` says when,
   and how much a block may hold.
4. `replica` runs the consensus core against the log and the peers. `ticker` gives the core time.
5. `applier` executes the committed block, which `decoded_blocks` has kept since its arrival.
6. `commit_notifier` wakes the callers who wait for it, with one of the `statuses`.

Beside that path:

    reads: finds the height from which a linearizable read may be served.
    lag: the signs that this node has not executed every committed block.
    reconfiguration: changes the voters when the consortium has changed.
    bans: the leaders that this node no longer follows.
    watchers: wakes the watches that a block concerns.
"""
