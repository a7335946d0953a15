"""The entry point: runs the world of a seed."""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from twinledger.consensus import InvariantViolation
from twinledger.simulation.context import Context
from twinledger.simulation.errors import InvariantBroken
from twinledger.simulation.knobs import Lies, draw_knobs, with_liar
from twinledger.simulation.trace import Listener
from twinledger.simulation.world import World

_ALWAYS_REQUIRED: Final = frozenset({"terms", "leaders", "liveness"})
"""Invariants that hold whatever one voter lies about. No core may raise an error either."""


@dataclass(frozen=True, slots=True)
class Result:
    """The statistics of a successful run."""

    seed: int
    nodes: int
    events: int
    """The events of both phases. Idle ticks are not counted."""
    virtual_seconds: float
    commits: int
    elections: int
    """The number of terms that had a leader."""
    crashes: int
    acknowledged: int
    faults: Mapping[str, int]
    """The number of injected faults, by name."""
    trace_hash: str
    """Equal for every run of this seed."""
    cpu_seconds: float = field(compare=False)
    wall_seconds: float = field(compare=False)
    """The duration of the run. Measured outside the world, so it cannot affect the run."""

    @property
    def rate(self) -> float:
        """Events per second of CPU time."""
        return self.events / max(self.cpu_seconds, 1e-9)

    def line(self) -> str:
        """Returns a one-line summary."""
        return (
            f"seed {self.seed}: {self.events} events, {self.virtual_seconds:.1f} virtual s, "
            f"{self.commits} commits, {self.elections} elections, {self.crashes} crashes, "
            f"{sum(self.faults.values())} faults, {self.acknowledged} acknowledged, "
            f"trace {self.trace_hash[:16]}, {self.rate:,.0f} events/s of CPU time, "
            f"{self.events / max(self.wall_seconds, 1e-9):,.0f} of wall time"
        )


def run(
    seed: int,
    nodes: int = 5,
    events: int = 5_000,
    *,
    progress: Callable[[int], None] | None = None,
    listener: Listener | None = None,
    liar: Lies = Lies.NOTHING,
    **knobs: Any,
) -> Result:
    """Runs one world.

    Args:
        seed: determines the whole run.
        nodes: the number of voters at genesis.
        events: length of the safety phase; the liveness phase comes on top.
        progress: called with the number of events, every thousand.
        listener: called with one line for every event; makes the run much slower.
        liar: the extent of one node's lies.
        knobs: settings to use instead of those that the seed draws.

    Raises:
        InvariantBroken: an invariant was violated. Its `report` has what is needed to replay it.
    """
    cpu = time.process_time()
    wall = time.monotonic()
    drawn = draw_knobs(seed)
    if liar is not Lies.NOTHING:
        drawn = with_liar(drawn, liar)
    world = World(seed, nodes, replace(drawn, **knobs), listener)
    try:
        world.begin()
        world.run_safety_phase(events, progress)
        world.run_liveness_phase()
    except InvariantBroken as error:
        if not _may_be_undone(world.context, error):
            error.report = _report(world.context)
            raise
        world.context.faults["undone"] += 1
    except InvariantViolation as violation:
        broken = InvariantBroken("core invariant", str(violation))
        broken.report = _report(world.context)
        raise broken from violation
    return _result(world, time.process_time() - cpu, time.monotonic() - wall)


def _may_be_undone(context: Context, broken: InvariantBroken) -> bool:
    """Returns whether one voter that lies about its votes and its log can cause this violation.

    With an odd number of voters, two quorums may share only the liar. Committed entries can then be
    undone, so there is no single committed log any more and the run ends.
    """
    odd = len(context.genesis.voters) % 2 == 1
    return odd and context.knobs.liar is Lies.VOTES and broken.name not in _ALWAYS_REQUIRED


def _result(world: World, cpu_seconds: float, wall_seconds: float) -> Result:
    context = world.context
    return Result(
        seed=context.seed,
        nodes=len(context.processes),
        events=context.trace.count,
        virtual_seconds=context.scheduler.now / 1_000_000,
        commits=world.observer.commits,
        elections=world.observer.elections,
        crashes=world.lifecycle.crashes,
        acknowledged=len(world.history.acknowledged),
        faults=dict(sorted(context.faults.items())),
        trace_hash=context.trace.hash(),
        cpu_seconds=cpu_seconds,
        wall_seconds=wall_seconds,
    )


def _report(context: Context) -> str:
    return "\n".join(
        [
            f"seed {context.seed}, {len(context.processes)} nodes, event {context.trace.count}",
            "knobs: " + " ".join(context.knobs.lines()),
            "faults: " + " ".join(f"{name}={n}" for name, n in sorted(context.faults.items())),
            "last events:",
            *context.trace.last(),
        ]
    )
