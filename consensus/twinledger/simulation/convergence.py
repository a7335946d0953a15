"""Convergence in the liveness phase: when it is reached, and what must be true then."""

from twinledger.consensus import Configuration, Role
from twinledger.simulation.context import Context
from twinledger.simulation.errors import InvariantBroken
from twinledger.simulation.knobs import Lies
from twinledger.simulation.machine import Machine
from twinledger.simulation.process import Process
from twinledger.simulation.replacement import Replacement
from twinledger.simulation.workload.clients import Clients
from twinledger.simulation.workload.history import History
from twinledger.simulation.workload.linearizability import first_unexplained

TIMEOUT_ELECTIONS = 200
"""Convergence may take this many election timeouts, plus the time to replicate a whole log."""


class Convergence:
    """Detects and checks the final state of a world."""

    __slots__ = ("_clients", "_context", "_history", "_reference", "_replacement")

    def __init__(
        self,
        context: Context,
        history: History,
        clients: Clients,
        replacement: Replacement,
        reference: Machine,
    ) -> None:
        """Takes the `reference` machine, which applies the committed log."""
        self._context = context
        self._history = history
        self._clients = clients
        self._replacement = replacement
        self._reference = reference

    def timeout_us(self) -> int:
        """Returns how long the world may take to converge.

        With a small window it takes long to replicate a log: first to a majority, then to a
        newcomer that this majority admitted. Each of the two may restart after an election.
        """
        knobs = self._context.knobs
        processes = self._context.processes.values()
        longest = max(process.disk.written.last_index() for process in processes)
        return TIMEOUT_ELECTIONS * knobs.election_us + 4 * knobs.replication_us(longest)

    @property
    def reached(self) -> bool:
        """Whether every healthy member agrees with one leader, and no client is waiting."""
        if not (self._clients.idle and self._replacement.done):
            return False
        cores = [process.raft for process in self._context.processes.values()]
        leaders = [raft for raft in cores if raft is not None and raft.role is Role.LEADER]
        if len(leaders) != 1 or leaders[0].configuration.joint:
            return False
        last = leaders[0].last_index
        return all(
            process.raft is not None
            and process.raft.commit == process.raft.last_index == last == process.machine.applied
            for process in self._healthy_members(leaders[0].configuration)
        )

    def _healthy_members(self, configuration: Configuration) -> list[Process]:
        members = [self._context.processes[node] for node in configuration.members]
        return [
            process for process in members if not process.damaged and process.lies is Lies.NOTHING
        ]

    def check(self) -> None:
        """Checks the invariants of a converged world.

        Every acknowledged write is on every healthy node, and the clients' history is linearizable
        without reference to the log.

        Raises:
            InvariantBroken: one of the two is violated.
        """
        for process in self._healthy_members(self._reference.configuration):
            for name in self._history.acknowledged:
                if name not in process.machine.effects:
                    raise InvariantBroken(
                        "acknowledged is never lost", f"{process.id} lacks operation {name:x}"
                    )
        key = first_unexplained(self._history.calls)
        if key is not None:
            raise InvariantBroken(
                "linearizability", f"no order explains what clients saw of register {key}"
            )

    def describe(self) -> str:
        """Returns a readable description of the state of a world that has not converged."""
        states = [_state(process) for process in self._context.processes.values()]
        waiting = "" if self._clients.idle else "; clients wait"
        waiting += "" if self._replacement.done else "; a damaged node is not replaced"
        return "; ".join(states) + waiting


def _state(process: Process) -> str:
    raft = process.raft
    if raft is None:
        return f"{process.id}: down"
    return (
        f"{process.id}: {raft.role} term {raft.term} commit {raft.commit} last {raft.last_index} "
        f"applied {process.machine.applied} leader {raft.leader}"
    )
