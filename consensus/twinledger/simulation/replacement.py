"""Replacement: a node that lost acknowledged data returns under a new id, first as a learner.

The old id may have voted or acknowledged entries that its disk no longer holds, so it is never
started again. Its operator sets up an empty node under an unused id and asks the consortium to name
that one instead. Governance does the rest: the newcomer joins as a learner, catches up and becomes
a voter, and the same step removes the old id for ever.
"""

from typing import Final

from twinledger.consensus import ConsensusError, Raft, Role
from twinledger.simulation.context import Context
from twinledger.simulation.governance import name_of
from twinledger.simulation.lifecycle import Lifecycle
from twinledger.simulation.machine import (
    GOVERN_KEY,
    Action,
    Machine,
    NodeSet,
    Operation,
    operation_id,
)
from twinledger.simulation.process import Process

_CLIENT: Final = (1 << 16) + 1
_MOST_NODES: Final = 32
"""A NodeSet cannot hold more."""


class Replacement:
    """Simulates the operators of damaged nodes."""

    __slots__ = (
        "_context",
        "_faults",
        "_knobs",
        "_lifecycle",
        "_open",
        "_processes",
        "_random",
        "_reference",
        "_scheduler",
        "_sequence",
    )

    def __init__(self, context: Context, lifecycle: Lifecycle, reference: Machine) -> None:
        """Takes the `reference` machine, which applies the committed log."""
        self._context = context
        self._scheduler = context.scheduler
        self._random = context.random("replacement")
        self._knobs = context.knobs
        self._processes = context.processes
        self._lifecycle = lifecycle
        self._faults = context.faults
        self._reference = reference
        self._sequence = 0
        self._open: dict[int, int] = {}
        """The number of each damaged node's replacement; -1 until it is set up."""

    @property
    def done(self) -> bool:
        """Whether no damaged node is waiting to be replaced."""
        return not self._open

    def lost(self, process: Process) -> None:
        """Called with a node that must never vote again; schedules its replacement."""
        if self._knobs.replaces:
            self._open[process.number] = -1
            self._scheduler.after(self._pause(), self._replace, process)

    def _replace(self, process: Process) -> None:
        """Starts an empty node under a new id."""
        number = len(self._processes)
        if number >= _MOST_NODES:
            del self._open[process.number]
            return
        successor = self._context.add_node()
        self._open[process.number] = number
        self._faults["replacement"] += 1
        self._lifecycle.start(successor)
        self._scheduler.after(self._pause(), self._retry, process)

    def _retry(self, process: Process) -> None:
        """Repeats the request until the old id is out of the configuration."""
        if process.id in self._reference.configuration.members or self._names(process):
            self._ask(process)
            self._scheduler.after(self._pause(), self._retry, process)
            return
        del self._open[process.number]
        self._faults["replaced"] += 1

    def _names(self, process: Process) -> bool:
        agreed = self._agreed()
        return process.number in agreed.voters | agreed.learners

    def _agreed(self) -> NodeSet:
        governed = self._reference.governed
        return governed[-1][1] if governed else next(iter(self._processes.values())).genesis

    def _ask(self, process: Process) -> None:
        """Has a leader propose the change, unless it is already agreed."""
        agreed = self._agreed()
        wanted = self._wanted(agreed, process.number, self._open[process.number])
        leaders = [
            (process, process.raft)
            for process in self._processes.values()
            if process.raft is not None and process.raft.role is Role.LEADER and not process.paused
        ]
        if wanted != agreed and leaders:
            self._propose(*self._random.choice(leaders), wanted)

    def _wanted(self, agreed: NodeSet, old: int, new: int) -> NodeSet:
        """Returns the set with `old` replaced by `new`, without nodes removed in the meantime."""
        departed = self._reference.departed
        removed = {n for n in range(len(self._processes)) if name_of(n) in departed}
        voters = {new if number == old else number for number in agreed.voters}
        learners = {number for number in agreed.learners if number != old}
        return NodeSet(frozenset(voters - removed), frozenset(learners - removed))

    def _propose(self, leader: Process, raft: Raft, wanted: NodeSet) -> None:
        self._sequence += 1
        name = operation_id(_CLIENT, self._sequence)
        operation = Operation(name, Action.GOVERN, GOVERN_KEY, wanted.encode())
        try:
            raft.propose(operation.encode())
        except ConsensusError:
            self._faults["govern-refused"] += 1
        self._lifecycle.replica.settle(leader, raft)

    def _pause(self) -> int:
        return 1 + int(self._random.expovariate(1.0) * 2 * self._knobs.election_us)
