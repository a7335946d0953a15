"""Measures the cost of distance: real nodes, connected by links that delay all traffic.

    scripts/bench distance --nodes 4 --round-trips 0,150 --tries 3 --kills 2

All nodes are equally far from one another. A client is next to one of them, or far from all.
Figures are in round trips: the median time, minus that of the same call without delay in the same
run (which removes the machine's own work), divided by one round trip.

gRPC needs a third round trip to connect, for HTTP/2's settings, so `connect()` takes four. The rows
for `twin get` time the SDK calls that the command makes, without Python's start-up.
"""

import asyncio
import json
import math
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

import click

from scripts.benchmark.links import Links
from scripts.benchmark.load import Load
from scripts.benchmark.machine import machine
from scripts.benchmark.measuring import measure as measure_load
from scripts.benchmark.systems.ledger import create_twins, streamed
from twinledger.client import Ledger, connect
from twinledger.client.operations import create_twin, increment_property, update_twin
from twinledger.client.reading.light_client import FRESH_SECONDS
from twinledger.core.ledger.errors import LedgerError
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import NodeEntry
from twinledger.server.configuration import ConsensusSection

IN_FLIGHT: Final = 500

_TWIN: Final = "far"
_CHANGE: Final = update_twin(_TWIN, [increment_property("count", 1)])
_KILLED: Final = "a write after the leader is killed"
_FAILOVER: Final = 6
"""Writes should resume within this many round trips plus an election timeout after a kill."""

_WARM_UP_S: Final = 2.0


@dataclass(frozen=True, slots=True)
class Plan:
    """The extent of a run.

    Attributes:
        round_trips_ms: The round-trip times; 0 comes first, as the baseline for the others.
        tries: How often each call is made.
        kills: How often the leader is killed.
        seconds: How long throughput is measured.
    """

    round_trips_ms: tuple[int, ...]
    tries: int
    kills: int
    seconds: float


@dataclass(frozen=True, slots=True)
class Figure:
    """The timings of one kind of call.

    Attributes:
        name: The call and the client's location.
        least: The minimum number of round trips that it needs.
        seconds: The duration of each try, by round-trip time in milliseconds; infinite on failure.
    """

    name: str
    least: float
    seconds: dict[int, list[float]] = field(default_factory=dict)

    def round_trips(self, round_trip_ms: int) -> float:
        """Returns how many round trips the median call took."""
        added = median(self.seconds[round_trip_ms]) - median(self.seconds[0])
        return added / (round_trip_ms / 1000)


@dataclass(frozen=True, slots=True)
class Result:
    """The measurements for one number of nodes.

    Attributes:
        nodes: The number of nodes.
        figures: The timings of the calls.
        rates: Writes per second through the leader and through a follower, by round-trip time.
    """

    nodes: int
    figures: list[Figure]
    rates: dict[int, tuple[float, float]]


@dataclass(slots=True)
class World:
    """A devnet and the delays within it."""

    devnet: Devnet
    links: Links
    round_trip_s: float = 0.0

    def set_apart(self, round_trip_ms: int) -> None:
        """Sets the round-trip time between all nodes."""
        self.round_trip_s = round_trip_ms / 1000
        nodes = self.devnet.layout.nodes
        for near in nodes:
            for far in nodes:
                if near is not far:
                    self.links.slow(near.name, far.name, self.round_trip_s / 2)

    def client(
        self, beside: NodeEntry | None, *, only: bool = True
    ) -> AbstractAsyncContextManager[Ledger]:
        """Connects a client next to a node (with `only`, to that node alone), or far from all."""
        for node in self.devnet.layout.nodes:
            self.links.slow_clients(node.name, 0.0 if node is beside else self.round_trip_s / 2)
        layout = self.devnet.layout
        return connect(
            beside.client_address if beside and only else (),
            profile=replace(layout.profile, first_node=""),
            identity=layout.identity(),
            discover=not (beside and only),
        )

    async def ends(self) -> tuple[NodeEntry, NodeEntry]:
        """Returns the leader and the last follower, which no client tries first by default."""
        for node in self.devnet.layout.nodes:
            self.links.slow_clients(node.name, 0.0)
        views = await self.devnet.up()
        leader, *others = sorted(views, key=lambda each: not each.leads)
        return leader.entry, others[-1].entry


async def measure(folder: Path, nodes: int, plan: Plan) -> Result:
    """Measures everything at each distance."""
    devnet = Devnet(create(folder, nodes, name="distance"))
    result = Result(nodes, [Figure(name, least) for name, least, _ in _CALLS], {})
    # Noticing the failure, two rounds of votes, the new leader's first entry, and the write.
    killed = Figure(_KILLED, 4.5)
    with Links(devnet.layout, clients=True) as links:
        world = World(devnet, links)
        try:
            leader, _ = await world.ends()
            async with world.client(leader) as ledger:
                await ledger.submit(create_twin(_TWIN))
                await create_twins(ledger)
            for each in plan.round_trips_ms:
                world.set_apart(each)
                for figure, (_, _, tries) in zip(result.figures, _CALLS, strict=True):
                    figure.seconds[each] = await _tries(figure.name, tries, world, plan.tries)
                result.rates[each] = await _rates(world, plan.seconds)
                killed.seconds[each] = await _tries(_KILLED, _after_kills, world, plan.kills)
        finally:
            devnet.down()
    result.figures.append(killed)
    return result


Call = Callable[[], Awaitable[object]]
Tries = Callable[[World, int], Awaitable[list[float]]]


async def _tries(name: str, tries: Tries, world: World, count: int) -> list[float]:
    try:
        return await tries(world, count)
    except LedgerError as error:
        print(f"{name}, {world.round_trip_s * 1000:.0f} ms: {error}", file=sys.stderr)
        return [math.inf]


async def _timed(call: Call) -> float:
    began_s = time.perf_counter()
    await call()
    return time.perf_counter() - began_s


async def _repeated(call: Call, count: int, pause_s: float = 0.0) -> list[float]:
    """Times a call `count` times, after one warm-up call."""
    await call()
    seconds = []
    for _ in range(count):
        await asyncio.sleep(pause_s)
        seconds.append(await _timed(call))
    return seconds


async def _write(ledger: Ledger, count: int, *, certified: bool = False) -> list[float]:
    return await _repeated(partial(ledger.submit, _CHANGE, certified=certified), count)


async def _written_at_leader(world: World, count: int) -> list[float]:
    leader, _ = await world.ends()
    async with world.client(leader) as ledger:
        return await _write(ledger, count)


async def _written_at_follower(world: World, count: int) -> list[float]:
    _, follower = await world.ends()
    async with world.client(follower) as ledger:
        return await _write(ledger, count)


async def _certified(world: World, count: int) -> list[float]:
    leader, _ = await world.ends()
    async with world.client(leader) as ledger:
        return await _write(ledger, count, certified=True)


async def _read(world: World, count: int) -> list[float]:
    _, follower = await world.ends()
    async with world.client(follower) as ledger:
        # Each read fetches a newer head, as occasional reads do.
        return await _repeated(lambda: ledger.twins.get(_TWIN), count, 1.2 * FRESH_SECONDS)


async def _linearized(world: World, count: int) -> list[float]:
    _, follower = await world.ends()
    async with world.client(follower) as ledger:
        return await _repeated(ledger.linearize, count)


async def _connected(world: World, count: int) -> list[float]:
    async def call() -> None:
        async with world.client(None):
            pass

    return await _repeated(call, count)


async def _cold_get(world: World, count: int) -> list[float]:
    async def call() -> None:
        async with world.client(None) as ledger:
            await ledger.twins.get(_TWIN)

    return await _repeated(call, count)


async def _cold_get_beside(world: World, count: int) -> list[float]:
    _, follower = await world.ends()

    async def call() -> None:
        async with world.client(follower, only=False) as ledger:
            await ledger.twins.get(_TWIN)

    return await _repeated(call, count)


async def _after_kills(world: World, count: int) -> list[float]:
    seconds = []
    for _ in range(count):
        leader, follower = await world.ends()
        async with world.client(follower) as ledger:
            await _write(ledger, 0)
            world.devnet.process(leader).kill()
            seconds.append(await _timed(partial(ledger.submit, _CHANGE)))
    return seconds


async def _rates(world: World, seconds: float) -> tuple[float, float]:
    rates = []
    for node in await world.ends():
        async with world.client(node) as ledger:
            try:
                measured = await measure_load(
                    streamed(ledger), Load(IN_FLIGHT, seconds), _WARM_UP_S
                )
            except RuntimeError as error:  # nothing was answered; the other figures remain valid
                print(f"writes through {node.name}: {error}", file=sys.stderr)
                rates.append(0.0)
            else:
                rates.append(measured.rate)
    leader, follower = rates
    return leader, follower


_CALLS: Final[tuple[tuple[str, float, Tries], ...]] = (
    ("write, beside the leader", 1, _written_at_leader),
    # To the leader and back, plus the leader's round trip to a majority.
    ("write, beside a follower", 2, _written_at_follower),
    ("certified write, beside the leader", 2, _certified),
    ("proven read, beside a node", 0, _read),
    # To the leader and back, plus the leader's round trip to a majority.
    ("linearize(), beside a follower", 2, _linearized),
    # TCP, TLS, and one request.
    ("connect(), far from all", 3, _connected),
    ("twin get from a cold start, far from all", 3, _cold_get),
    ("twin get from a cold start, beside a node", 0, _cold_get_beside),
)


@click.command()
@click.option("--nodes", default="3,4", show_default=True, help="One run for each number.")
@click.option("--round-trips", default="0,50,150,300", show_default=True, help="Milliseconds.")
@click.option("--tries", default=5, show_default=True, help="How often each call is made.")
@click.option("--kills", default=5, show_default=True, help="How often the leader is killed.")
@click.option("--seconds", default=3.0, show_default=True, help="How long rates are measured.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def main(
    nodes: str, round_trips: str, tries: int, kills: int, seconds: float, as_json: bool
) -> None:
    """Prints the cost of calls in round trips, for nodes that are far apart."""
    lengths = sorted({0, *(int(each) for each in round_trips.split(","))})
    plan = Plan(tuple(lengths), tries, kills, seconds)
    if not as_json:
        click.echo(machine())
    results = []
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        for count in nodes.split(","):
            result = asyncio.run(measure(Path(folder) / f"of-{count}", int(count), plan))
            results.append(asdict(result))
            if not as_json:
                click.echo(f"\n{_table(result, plan.round_trips_ms)}")
    if as_json:
        click.echo(json.dumps({"machine": machine(), "results": results}))


def _table(result: Result, lengths: tuple[int, ...]) -> str:
    far = [each for each in lengths if each]
    head = [f"{result.nodes} nodes", "at least", "0 ms", *(f"{each} ms" for each in far)]
    rows = [head, ["---", *("--:" for _ in head[1:])]]
    for figure in result.figures:
        cells = [f"{figure.round_trips(each):.1f}" for each in far]
        now_ms = median(figure.seconds[0]) * 1000
        rows.append([figure.name, f"{figure.least:g}", f"{now_ms:.0f} ms", *cells])
    killed = result.figures[-1]
    soon = (f"{_resumed_in_time(killed, each)} of {len(killed.seconds[each])}" for each in lengths)
    rows.append([f"within {_FAILOVER} round trips and an election timeout", "", *soon])
    for name, position in (("leader", 0), ("follower", 1)):
        cells = [f"{result.rates[each][position]:,.0f}" for each in lengths]
        rows.append([f"writes a second through the {name}", "", *cells])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def _resumed_in_time(killed: Figure, round_trip_ms: int) -> int:
    """Returns the number of kills after which writes resumed within the target time."""
    settings, round_trip_s = ConsensusSection(), round_trip_ms / 1000
    # Distant nodes wait longer for a leader: see `twinledger.consensus.transitions.latency.adapt`.
    timeout_s = max(settings.election_ticks * settings.tick_ms / 1000, 1.5 * round_trip_s)
    bound_s = _FAILOVER * round_trip_s + timeout_s
    return sum(seconds <= bound_s for seconds in killed.seconds[round_trip_ms])
