"""One world: the assembly of all components, and the two phases of a run.

Safety phase: faults of every kind, for the requested number of events; no invariant may break.
Liveness phase: all faults are healed and all nodes started; the cluster must converge in time.
"""

from collections.abc import Callable

from twinledger.consensus import (
    NodeId,
)
from twinledger.simulation.checks.durability_checks import DurabilityChecker
from twinledger.simulation.checks.membership_checks import MembershipChecker
from twinledger.simulation.checks.observer import Observer
from twinledger.simulation.context import create_context
from twinledger.simulation.convergence import Convergence
from twinledger.simulation.errors import InvariantBroken
from twinledger.simulation.faults.liar import Liar, LiarChecker
from twinledger.simulation.faults.nemesis import Nemesis
from twinledger.simulation.faults.targeted_faults import TargetedFaults
from twinledger.simulation.governance import judge
from twinledger.simulation.knobs import TICK_US, Knobs
from twinledger.simulation.lifecycle import Lifecycle
from twinledger.simulation.machine import Machine, Operation, OperationId
from twinledger.simulation.network import Network
from twinledger.simulation.replacement import Replacement
from twinledger.simulation.replica import Replica
from twinledger.simulation.snapshots import Snapshots
from twinledger.simulation.trace import Listener
from twinledger.simulation.workload.clients import Clients
from twinledger.simulation.workload.history import History
from twinledger.simulation.workload.requests import Answer, RequestHandler

_PROGRESS_EVENTS = 1_000
_STRIDE = 100
_QUIET_STRIDES = 2_000
"""After this many strides without a single event, the world counts as stuck."""


class World:
    """Nodes, disks, network, clients and nemeses of one seed."""

    def __init__(
        self, seed: int, nodes: int, knobs: Knobs, listener: Listener | None = None
    ) -> None:
        """Builds a world in which nothing has happened yet."""
        self.context = create_context(seed, nodes, knobs, listener)
        durability = DurabilityChecker(self.context.processes)
        reference = Machine(self.context.configuration)
        self.observer = Observer(self.context.processes, reference, MembershipChecker(durability))
        self.history = History(reference)
        self._build_nodes(durability)
        self._build_faults(reference)
        self.clients = Clients(self.context, self.history, self._request)
        self.convergence = Convergence(
            self.context, self.history, self.clients, self.replacement, reference
        )

    def _build_nodes(self, durability: DurabilityChecker) -> None:
        """Builds the components that run and connect the nodes."""
        context = self.context
        requests = RequestHandler(self._reply, self.context.knobs.payload_bytes)
        self.network = Network(context)
        self.lifecycle = Lifecycle(context, self.observer)
        self.snapshots = Snapshots(context, self.network, self.observer)
        disk_failed = self.lifecycle.disk_failed
        self.replica = Replica(
            context, self.network, self.observer, durability, requests, self.snapshots, disk_failed
        )
        self.network.deliver = self.replica.deliver
        if context.liar is not None:
            checker = LiarChecker(context, Liar(context, self.network), self.replica.deliver)
            self.network.deliver = checker.deliver
        self.lifecycle.replica, self.lifecycle.verdict = self.replica, judge
        self.snapshots.settle = self.replica.settle

    def _build_faults(self, reference: Machine) -> None:
        """Builds the fault injectors, and the operators who replace damaged nodes."""
        self.replacement = Replacement(self.context, self.lifecycle, reference)
        self.lifecycle.lost = self.replacement.lost
        self.nemesis = Nemesis(self.context, self.network, self.lifecycle, reference)
        self.targeted_faults = TargetedFaults(self.context, self.lifecycle, self.nemesis)
        self.replica.send_hooks = self.targeted_faults.send_hooks

    def begin(self) -> None:
        """Starts every node for the first time."""
        for process in self.context.processes.values():
            process.retired = (
                process.id == self.context.liar and not self.context.knobs.liar_has_log
            )
            self.lifecycle.start(process)

    def _request(self, node: NodeId, operation: Operation, attempt: int) -> None:
        self.replica.request(self.context.processes[node], operation, attempt)

    def _reply(self, name: OperationId, answer: Answer, hint: NodeId | None) -> None:
        self.clients.reply(name, answer, hint)

    # The two phases.

    def run_safety_phase(self, events: int, progress: Callable[[int], None] | None) -> None:
        """Runs the safety phase for this many events, give or take a stride.

        Raises:
            InvariantBroken: an invariant was violated, or nothing happens any more.
        """
        trace, step = self.context.trace, self.context.scheduler.step
        reported = quiet = 0
        while trace.count < events:
            previous = trace.count
            step(_STRIDE)
            quiet = quiet + 1 if trace.count == previous else 0
            if quiet > _QUIET_STRIDES:
                why = self.convergence.describe()
                raise InvariantBroken("liveness", f"nothing happens any more; {why}")
            if progress is not None and trace.count - reported >= _PROGRESS_EVENTS:
                reported = trace.count
                progress(reported)

    def run_liveness_phase(self) -> None:
        """Runs the liveness phase.

        Raises:
            InvariantBroken: the world did not converge in time.
        """
        self.nemesis.stop()
        self.targeted_faults.stop()
        self.network.heal()
        self.snapshots.healed = True
        for process in self.context.processes.values():
            process.tick_us, process.slowness = TICK_US, 1
        self.lifecycle.wake_all()
        self.clients.stop()
        scheduler = self.context.scheduler
        deadline = scheduler.now + self.convergence.timeout_us()
        while not self.convergence.reached:
            if scheduler.now > deadline:
                raise InvariantBroken("liveness", self.convergence.describe())
            self._retire_removed()
            scheduler.step()
        self.convergence.check()

    def _retire_removed(self) -> None:
        """Switches off every node whose removal is committed, as its operator eventually would."""
        for node in sorted(self.observer.reference.departed):  # not in the order of hashes
            if not self.context.processes[node].retired:
                self.lifecycle.retire(self.context.processes[node])
