"""Deterministic simulation of a whole cluster: disks, network, clocks, clients and faults.

It drives the pure core of `twinledger.consensus` through faults in simulated time, and checks the
invariants after every event. A seed determines a *world* (one simulated run) completely. The
simulation never reads a real clock, opens a file or socket, or starts a thread or an event loop.
Every mistake of a core is raised, not counted.

Fault model: crash-stop nodes with crash-recovery disks. Nodes lose power between any two steps, are
paused, restart quickly or late, and tick at half to twice the normal rate. Messages are lost,
delayed, duplicated and reordered; links are cut in any shape and direction. Disks lose unsynced
writes, tear their last write, fail a sync, fill up, flip bits and lose files, but never lose the
same entry on a quorum. A node that lost acknowledged data never comes back under its id. All nodes
are honest, unless the knobs ask for one Byzantine node, the *liar*, which sends anything that the
wire format and the signatures allow.

Read in this order:

- basics: knobs, randomness, scheduler, trace, errors
- one node: journal, disk, machine, process
- running nodes: context, network, replica, snapshots, lifecycle
- membership: governance, replacement
- workload/ (the clients), checks/ (the invariants) and faults/
- the whole: convergence, world, runner (the entry point)
"""

from twinledger.simulation.errors import InvariantBroken
from twinledger.simulation.knobs import Knobs, Lies, draw_knobs
from twinledger.simulation.runner import Result, run

__all__ = ["InvariantBroken", "Knobs", "Lies", "Result", "draw_knobs", "run"]
