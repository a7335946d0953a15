"""Fills the gaps among the versions of records, by executing the mirror's own blocks once.

A gap is history that was stored without its writes: by release 1.0.0, or because the mirror had
fallen behind. A child process loads the state before the gap, executes block after block, and sends
the writes of each whose header comes out right. The mirror's one writer stores them. Nothing else
is kept, so after a stop or a kill the gap is simply shorter.

Read `coverage` first (which heights can be proven, and why others cannot), then `filling` (the
mirror's side), `worker` (the child), `executing` and `scratch` (its state).
`mending` replays false versions for a repair. A running mirror leaves `execution` to its child.
Such a child also executes blocks that are not stored yet, for `following.catching_up`.
"""
