"""The measurements behind the targets. Each starts its own nodes, on a new or a cached ledger.

A run on an aged ledger is counted in updates, because it must fill LevelDB's write buffer several
times for compactions to take part. Its rate is divided by the mean of short runs on new ledgers
just before and after it, so that a drift of the machine's speed cancels. Large ledgers are compared
in the same manner.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import closing
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from statistics import mean
from typing import Final

from scripts.benchmark import ledgers, measuring
from scripts.benchmark.chain import Chain
from scripts.benchmark.cluster import reads
from scripts.benchmark.load import KEYS, Load
from scripts.benchmark.machine import cpu_seconds, memory_mb
from scripts.benchmark.measuring import Figures, Servers, measure
from scripts.benchmark.parts import storage
from scripts.benchmark.parts.updates import TWINS, append, update_us, use_newest_protocol
from scripts.benchmark.speed import growth
from scripts.benchmark.speed.workloads import KINDS
from scripts.benchmark.systems import ledger
from scripts.benchmark.targets.plant import Plant
from scripts.benchmark.targets.turns import end_turn
from twinledger.client.operations import create_twin
from twinledger.connectors import Outbox
from twinledger.devnet.control import Devnet

Named = dict[str, float]
"""A probe's figures, by name."""

_SECONDS: Final = 3.0
_TURN_SECONDS: Final = 1.0
_TURNS: Final = 6
"""Few, so that the ledger stays new."""
_EXECUTED_BLOCKS: Final = 2_000
_READ_SECONDS: Final = 2.0
_WARM_UP_SECONDS: Final = 1.0
_IDLE_SECONDS: Final = 10.0
"""As long as the slowest timer, which signs the head again."""
_LONGEST_SECONDS: Final = 240.0
"""A run that is counted in updates ends before its transactions expire."""

_ON_NEW_LEDGER: Final = 8_000
_ON_AGED_LEDGER: Final = {300_000: 30_000, 1_000_000: 60_000}
"""The updates of a run, by the ledger's age."""
_FEW_TWINS: Final = 10_000
_MANY_TWINS: Final = 1_000_000
_GROWTH_SECONDS: Final = {_FEW_TWINS: 6.0, _MANY_TWINS: 15.0}


@dataclass(frozen=True, slots=True)
class Scale:
    """The factor for all sizes and times. The thousand twins of the workloads stay."""

    factor: float

    def count(self, number: int) -> int:
        """Returns a scaled number of twins or updates. Only nothing becomes nothing."""
        return number and max(1, round(number * self.factor))

    def twins(self, number: int) -> int:
        """Returns the scaled size of a ledger."""
        return number if number == KEYS else self.count(number)

    def seconds(self, seconds: float) -> float:
        """Returns a scaled time."""
        return seconds * self.factor


@dataclass(frozen=True, slots=True)
class Probe:
    """One measurement.

    Attributes:
        measure: Measures in an empty folder.
        cached: The twins and the updates of each cached ledger that it needs, unscaled.
        is_long: Whether it takes a minute or so, and therefore runs less often.
        turns: How many times it gives figures: all but the last through `end_turn`.
    """

    measure: Callable[[Path, Scale], Named]
    cached: tuple[tuple[int, int], ...] = ()
    is_long: bool = False
    turns: int = 1


def _live(
    function: Callable[[Path, Scale], Coroutine[None, None, Named]],
) -> Callable[[Path, Scale], Named]:
    return lambda folder, scale: asyncio.run(function(folder, scale))


def prefixed(prefix: object, figures: Named) -> Named:
    """Returns figures with a prefix before each name."""
    return {f"{prefix}.{name}": value for name, value in figures.items()}


def _named(figures: Figures, servers: Servers) -> Named:
    """Returns the figures of a run, and the memory of the largest node after it."""
    cpu_us = {f"{role}_us": seconds * 1000 for role, seconds in figures.cpu_seconds.items()}
    pids = (servers.leader, *servers.followers)
    return cpu_us | {
        "nodes_us": cpu_us["leader_us"] + len(servers.followers) * cpu_us["follower_us"],
        "rate": figures.rate,
        "p50_ms": figures.p50_ms,
        "p99_ms": figures.p99_ms,
        "written_kb": figures.written_kb,
        "resident_mb": max(memory_mb(pid) for pid in pids),
        "own_mb": max(memory_mb(pid, "RssAnon") for pid in pids),
    }


def _storage(twins: int, age: int, uncounted: int, counted: int) -> Probe:
    def run(folder: Path, scale: Scale) -> Named:
        parts = map(scale.count, (uncounted, counted))
        _, cost = storage.measure(folder / "ledger", scale.twins(twins), scale.count(age), parts)
        return asdict(cost) | {"leveldb_us": cost.leveldb_us, "storage_us": cost.storage_us}

    return Probe(run, ((twins, age),))


def _execution(folder: Path, scale: Scale) -> Named:
    """Executes plain updates under the newest protocol, in turns, and returns the last figure."""
    with closing(Chain.create(folder / "data")) as chain:
        use_newest_protocol(chain)
        ids = [f"0-{number}" for number in range(TWINS)]
        append(chain, [create_twin(it, model="Pump", set={"flow": 0.0}) for it in ids])
        run = partial(update_us, chain, [0], scale.count(_EXECUTED_BLOCKS))
        for _ in range(_TURNS - 1):
            end_turn({"update_us": run()[0]}, ())
        return {"update_us": run()[0]}


async def _workload(name: str, in_flight: int, folder: Path, scale: Scale) -> Named:
    """Runs a workload in turns, and returns the figures of the last."""
    kind, load = KINDS[name], Load(in_flight, _LONGEST_SECONDS)
    async with ledger.consortium(folder) as nodes:
        servers, workload = nodes.servers, kind.on(nodes)
        rate = await measuring.warm_up(workload, load, scale.seconds(_WARM_UP_SECONDS))
        count = int(rate * scale.seconds(_TURN_SECONDS)) + in_flight
        run = partial(
            measure, workload, load, 0.0, servers, updates_each=kind.updates_each, count=count
        )
        figures = await run()
        for _ in range(_TURNS - 1):
            end_turn(_named(figures, servers), (servers.leader, *servers.followers))
            figures = await run()
        return _named(figures, servers)


async def _plant(folder: Path, scale: Scale) -> Named:
    """Writes in turns, and returns the figures of the last. It needs release 1.1.0 or later."""
    async with ledger.consortium(folder / "ledger") as nodes:
        client, servers, layout = nodes.client, nodes.servers, nodes.devnet.layout
        admin = layout.identity(f"{layout.default_member}/admin")
        async with Outbox(folder / "outbox", profile=layout.profile, identity=admin) as outbox:
            plant = Plant(client, outbox, folder, scale.factor)
            await plant.create()
            for _ in range(_TURNS - 1):
                end_turn(await plant.rates(), (servers.leader, *servers.followers))
            return await plant.rates()


async def _foreign(folder: Path, scale: Scale) -> Named:
    """Writes once to each twin, one at a time, through another member's node."""
    async with ledger.consortium(folder) as nodes:
        foreign, *_ = nodes.followers.values()
        workload, load = (
            KINDS["sdk"].on(replace(nodes, client=foreign)),
            Load(1, scale.seconds(_SECONDS)),
        )
        figures = await measure(workload, load, 0.0, nodes.servers, count=KEYS)
        return _named(figures, nodes.servers)


async def _on_cached(
    folder: Path, twins: int, age: int, seconds: float, warm_up: float, count: int | None = None
) -> Named:
    """Streams updates to a copy of a cached ledger."""
    devnet = Devnet(ledgers.copy_of(ledgers.built(twins, age), folder))
    async with ledger.running(devnet) as nodes:
        workload, load = growth.streamed(nodes.client, twins), Load(growth.IN_FLIGHT, seconds)
        figures = await measure(workload, load, warm_up, nodes.servers, count=count)
        return _named(figures, nodes.servers)


def _relative(run: Named, before: Named, after: Named) -> Named:
    base_rate = mean((before["rate"], after["rate"]))
    return run | {"base_rate": base_rate, "share": run["rate"] / base_rate}


async def _ageing(folder: Path, scale: Scale) -> Named:
    async def run(name: str, age: int, updates: int) -> Named:
        times = _LONGEST_SECONDS, scale.seconds(_WARM_UP_SECONDS)
        return await _on_cached(folder / name, KEYS, scale.count(age), *times, scale.count(updates))

    figures, before = Named(), await run("new", 0, _ON_NEW_LEDGER)
    for age, updates in _ON_AGED_LEDGER.items():
        aged = await run(f"aged-{age}", age, updates)
        after = await run(f"new-{age}", 0, _ON_NEW_LEDGER)
        figures |= prefixed(age, _relative(aged, before, after))
        before = after
    return figures


async def _growth(folder: Path, scale: Scale) -> Named:
    runs = []
    for number, twins in enumerate((_FEW_TWINS, _MANY_TWINS, _FEW_TWINS)):
        times = scale.seconds(_GROWTH_SECONDS[twins]), scale.seconds(3 * _WARM_UP_SECONDS)
        runs.append(await _on_cached(folder / str(number), scale.twins(twins), 0, *times))
    before, large, after = runs
    return _relative(large, before, after)


async def _reads(folder: Path, scale: Scale) -> Named:
    figures, warm_up = Named(), scale.seconds(_WARM_UP_SECONDS / 2)
    async with reads.readers(folder, KEYS) as readers:
        for in_flight in (1, 16):
            load = Load(in_flight, scale.seconds(_READ_SECONDS))
            for kind, run in (await readers.gets(load, warm_up)).items():
                figures |= prefixed(f"{kind}-{in_flight}", asdict(run))
    return figures


async def _list(folder: Path, scale: Scale) -> Named:
    async with reads.readers(folder, scale.count(reads.LISTED)) as readers:
        return asdict(await readers.listing())


async def _idle(folder: Path, scale: Scale) -> Named:
    """Returns the percent of a core that the average node takes while no client is connected."""
    devnet = Devnet(ledgers.copy_of(ledgers.built(KEYS), folder / "ledger"))
    clock = asyncio.get_running_loop().time
    try:
        pids = [view.pid for view in await devnet.up() if view.pid]
        await asyncio.sleep(scale.seconds(2 * _WARM_UP_SECONDS))
        started, before = clock(), sum(map(cpu_seconds, pids))
        await asyncio.sleep(scale.seconds(_IDLE_SECONDS))
        cores = (sum(map(cpu_seconds, pids)) - before) / (clock() - started)
        return {"percent": 100 * cores / len(pids), "resident_mb": max(map(memory_mb, pids))}
    finally:
        devnet.down()


_WORKLOADS: Final = (
    *(("stream", 256), ("fifty", 40), ("sdk", 1), ("sdk", 256), ("submit", 1), ("submit", 256)),
    *(("groups", 256), ("watch", 256), ("hot", 256), ("mixed", 64), ("proofs", 16)),
)
PROBES: Final = {
    "storage-aged": _storage(KEYS, 240_000, 10_000, 50_000),
    "storage-large": _storage(100_000, 0, 20_000, 40_000),
    "execution": Probe(_execution, turns=_TURNS),
    "ageing": Probe(_live(_ageing), tuple((KEYS, age) for age in _ON_AGED_LEDGER), is_long=True),
    "growth": Probe(_live(_growth), ((_FEW_TWINS, 0), (_MANY_TWINS, 0)), is_long=True),
    "reads": Probe(_live(_reads)),
    "list": Probe(_live(_list), is_long=True),
    "plant": Probe(_live(_plant), turns=_TURNS),
    "foreign": Probe(_live(_foreign)),
    "idle": Probe(_live(_idle), ((KEYS, 0),)),
    **{
        f"{name}-{in_flight}": Probe(_live(partial(_workload, name, in_flight)), turns=_TURNS)
        for name, in_flight in _WORKLOADS
    },
}
