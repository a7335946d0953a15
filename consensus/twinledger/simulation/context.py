"""The state that all components of one world share: seed, knobs, time, nodes and trace."""

from collections import Counter
from dataclasses import dataclass
from random import Random

from twinledger.consensus import Configuration, NodeId
from twinledger.simulation.governance import name_of
from twinledger.simulation.knobs import Knobs, Lies
from twinledger.simulation.machine import NodeSet
from twinledger.simulation.process import Process
from twinledger.simulation.randomness import source
from twinledger.simulation.scheduler import Scheduler
from twinledger.simulation.trace import Listener, Trace


@dataclass(frozen=True, slots=True)
class Context:
    """The shared state of one world."""

    seed: int
    knobs: Knobs
    scheduler: Scheduler
    trace: Trace
    processes: dict[NodeId, Process]
    """All nodes there ever were, by id, in the order of their numbers."""
    faults: Counter[str]
    """How often each fault was injected, by name."""
    genesis: NodeSet
    configuration: Configuration
    """The configuration at genesis."""

    @property
    def liar(self) -> NodeId | None:
        """The member that lies, if the knobs ask for one: the last voter of genesis."""
        nobody = self.knobs.liar is Lies.NOTHING
        return None if nobody else name_of(max(self.genesis.voters))

    def random(self, part: str) -> Random:
        """Returns a component's own random source."""
        return source(self.seed, part)

    def add_node(self) -> Process:
        """Creates a node that has never run, under an unused id."""
        number = len(self.processes)
        process = Process(
            number, name_of(number), self.genesis, self.configuration, self.knobs, self.seed
        )
        if process.id == self.liar:
            process.lies = self.knobs.liar
        self.processes[process.id] = process
        return process


def create_context(seed: int, nodes: int, knobs: Knobs, listener: Listener | None) -> Context:
    """Returns a context with this many voters, and the spares that the knobs name."""
    names = sorted(name_of(number) for number in range(nodes))
    context = Context(
        seed,
        knobs,
        Scheduler(),
        Trace(listener),
        {},
        Counter(),
        NodeSet(frozenset(range(nodes))),
        Configuration(tuple(names)),
    )
    for _ in range(nodes + knobs.spares):
        context.add_node()
    return context
