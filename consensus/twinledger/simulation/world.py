"""One world: the assembly of all components, and the two phases of a run.

Safety phase: faults of every kind, for the requested number of events; no invariant may break.
Liveness phase: all faults are healed and all nodes started; the cluster must converge in time.
"""

from collections.abc import Callable

from twinledger.consensus import (
    NodeId,
)
from twinledger.simulation.clients import Clients
from twinledger.simulation.context import set_scene
from twinledger.simulation.convergence import Rest
from twinledger.simulation.durability_checks import Promises
from twinledger.simulation.errors import InvariantBroken
from twinledger.simulation.governance import judge
from twinledger.simulation.history import History
from twinledger.simulation.knobs import TICK_US, Knobs
from twinledger.simulation.liar import Liar
from twinledger.simulation.liar_checks import Allegiance
from twinledger.simulation.lifecycle import Lifecycle
from twinledger.simulation.machine import Machine, Operation, OperationId
from twinledger.simulation.membership_checks import Electorate
from twinledger.simulation.nemesis import Nemesis
from twinledger.simulation.network import Network
from twinledger.simulation.observer import Observer
from twinledger.simulation.replacement import Replacement
from twinledger.simulation.replica import Replica
from twinledger.simulation.requests import Answer, Desk
from twinledger.simulation.snapshots import Depot
from twinledger.simulation.targeted_faults import Ambush
from twinledger.simulation.trace import Listener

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
        self.scene = set_scene(seed, nodes, knobs, listener)
        promises = Promises(self.scene.processes)
        reference = Machine(self.scene.configuration)
        self.observer = Observer(self.scene.processes, reference, Electorate(promises))
        self.history = History(reference)
        self._build_nodes(promises)
        self._build_enemies(reference)
        self.clients = Clients(self.scene, self.history, self._request)
        self.rest = Rest(self.scene, self.history, self.clients, self.replacement, reference)

    def _build_nodes(self, promises: Promises) -> None:
        """Builds the components that run and connect the nodes."""
        scene, desk = self.scene, Desk(self._reply, self.scene.knobs.payload_bytes)
        self.network = Network(scene)
        self.lifecycle = Lifecycle(scene, self.observer)
        self.depot = Depot(scene, self.network, self.observer)
        gave_up = self.lifecycle.disk_gave_up
        self.replica = Replica(
            scene, self.network, self.observer, promises, desk, self.depot, gave_up
        )
        self.network.deliver = self.replica.deliver
        if scene.liar is not None:
            allegiance = Allegiance(scene, Liar(scene, self.network), self.replica.deliver)
            self.network.deliver = allegiance.deliver
        self.lifecycle.replica, self.lifecycle.verdict = self.replica, judge
        self.depot.settle = self.replica.settle

    def _build_enemies(self, reference: Machine) -> None:
        """Builds the fault injectors, and the operators who replace damaged nodes."""
        self.replacement = Replacement(self.scene, self.lifecycle, reference)
        self.lifecycle.lost = self.replacement.lost
        self.nemesis = Nemesis(self.scene, self.network, self.lifecycle, reference)
        self.ambush = Ambush(self.scene, self.lifecycle, self.nemesis)
        self.replica.moments = self.ambush.strikes

    def begin(self) -> None:
        """Starts every node for the first time."""
        for process in self.scene.processes.values():
            process.retired = process.id == self.scene.liar and not self.scene.knobs.liar_has_log
            self.lifecycle.start(process)

    def _request(self, node: NodeId, operation: Operation, attempt: int) -> None:
        self.replica.request(self.scene.processes[node], operation, attempt)

    def _reply(self, name: OperationId, answer: Answer, hint: NodeId | None) -> None:
        self.clients.reply(name, answer, hint)

    # The two phases.

    def live_dangerously(self, events: int, progress: Callable[[int], None] | None) -> None:
        """Runs the safety phase for this many events, give or take a stride.

        Raises:
            InvariantBroken: an invariant was violated, or nothing happens any more.
        """
        trace, step = self.scene.trace, self.scene.agenda.step
        reported = quiet = 0
        while trace.count < events:
            previous = trace.count
            step(_STRIDE)
            quiet = quiet + 1 if trace.count == previous else 0
            if quiet > _QUIET_STRIDES:
                why = self.rest.missing()
                raise InvariantBroken("liveness", f"nothing happens any more; {why}")
            if progress is not None and trace.count - reported >= _PROGRESS_EVENTS:
                reported = trace.count
                progress(reported)

    def recover(self) -> None:
        """Runs the liveness phase.

        Raises:
            InvariantBroken: the world did not converge in time.
        """
        self.nemesis.stop()
        self.ambush.stop()
        self.network.heal()
        self.depot.healed = True
        for process in self.scene.processes.values():
            process.tick_us, process.slowness = TICK_US, 1
        self.lifecycle.wake_all()
        self.clients.stop()
        agenda = self.scene.agenda
        deadline = agenda.now + self.rest.patience_us()
        while not self.rest.reached:
            if agenda.now > deadline:
                raise InvariantBroken("liveness", self.rest.missing())
            self._retire_removed()
            agenda.step()
        self.rest.check()

    def _retire_removed(self) -> None:
        """Switches off every node whose removal is committed, as its operator eventually would."""
        for node in self.observer.reference.departed:
            if not self.scene.processes[node].retired:
                self.lifecycle.retire(self.scene.processes[node])
