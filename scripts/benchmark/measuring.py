"""Measures one workload under one load: its rate, its latencies, and the CPU time that it takes.

A rate is all answers divided by the time from the first request until the last is answered and this
ledger's followers have executed it. The followers of other systems are not waited for. CPU time is
the user and kernel time of the leader, of the average follower and of the client, over that period.
"""

import asyncio
import gc
import os
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from scripts.benchmark.load import Load, Run, Workload
from scripts.benchmark.machine import cpu_seconds, written_bytes
from scripts.benchmark.profiles import sampling

_SUPPLY_MARGIN: Final = 1.25
"""How much more is prepared than the warm-up suggests. If it runs out, the run is shorter."""


@dataclass(frozen=True, slots=True)
class Servers:
    """The processes of a system under load.

    Attributes:
        leader: The id of the process that gets the load.
        followers: The ids of the others.
        settle: Waits until the followers have executed all that the leader has; None if they
            cannot fall behind by much.
    """

    leader: int
    followers: tuple[int, ...]
    settle: Callable[[], Awaitable[object]] | None = None

    def cpu_seconds(self) -> dict[str, float]:
        """Returns the CPU time so far of the leader, of the average follower and of the client."""
        follower = sum(map(cpu_seconds, self.followers)) / len(self.followers)
        client = time.process_time()
        return {"leader": cpu_seconds(self.leader), "follower": follower, "client": client}


@dataclass(frozen=True, slots=True)
class Figures:
    """The result of one workload under one load.

    Attributes:
        in_flight: The most requests in flight.
        offered: The updates a second that an open loop asked for; None in a closed loop.
        rate: The updates a second, until all are answered and the followers have executed them.
        seconds: How long the run took.
        p50_ms: The median latency of a request.
        p99_ms: The latency that 99 % of the requests did not exceed.
        cpu_seconds: CPU seconds for 1,000 updates: of the leader, each follower and the client.
        lag_seconds: How long after the last answer the followers were still executing.
        written_kb: The thousands of bytes that the leader wrote to its disk for one update.
    """

    in_flight: int
    offered: float | None
    rate: float
    seconds: float
    p50_ms: float
    p99_ms: float
    cpu_seconds: dict[str, float]
    lag_seconds: float
    written_kb: float = 0.0


async def measure(
    workload: Workload,
    load: Load,
    warm_up_seconds: float,
    servers: Servers | None = None,
    *,
    updates_each: int = 1,
    count: int | None = None,
    profile: Path | None = None,
) -> Figures:
    """Warms up, prepares what the run needs, and runs it.

    Args:
        workload: What is sent.
        load: How it is sent.
        warm_up_seconds: How long a closed loop runs first. An open loop expects a warm system.
        servers: The processes whose CPU time is counted, if any.
        updates_each: The updates in one request.
        count: The most requests; by default as many as the load has time for.
        profile: The start of the names of the files for profiles, if they are wanted.
    """
    rate = load.rate or await warm_up(workload, load, warm_up_seconds) * _SUPPLY_MARGIN
    count = count or int(rate * load.seconds) + load.in_flight
    drive = workload(count)
    await _settle(servers)
    with frozen_objects(), ExitStack() as profiles:
        if profile and servers:
            pids = {"leader": servers.leader, "follower": servers.followers[0]}
            profiles.enter_context(sampling({**pids, "client": os.getpid()}, profile))
        before = servers.cpu_seconds() if servers else {}
        written = written_bytes(servers.leader) if servers else 0
        run = Run(load, count)
        await drive(run)
        lag_seconds = await _settle(servers)
        run.extend()  # a rate at which the followers fall behind cannot be kept up
        after = servers.cpu_seconds() if servers else {}
        written = written_bytes(servers.leader) - written if servers else 0
    result = run.result()
    thousands = len(result.latencies) * updates_each / 1000
    return Figures(
        in_flight=load.in_flight,
        offered=load.rate and load.rate * updates_each,
        rate=result.rate * updates_each,
        seconds=result.seconds,
        p50_ms=result.percentile(0.5) * 1000,
        p99_ms=result.percentile(0.99) * 1000,
        cpu_seconds={role: (after[role] - before[role]) / thousands for role in after},
        lag_seconds=lag_seconds,
        written_kb=written / thousands / 1e6,
    )


async def warm_up(workload: Workload, load: Load, seconds: float) -> float:
    """Runs ever larger rounds for about so long, and returns the best one's requests a second."""
    count, rate = max(load.in_flight, 8), 0.0
    while True:
        drive = workload(count)
        run = Run(Load(load.in_flight, max(seconds, load.seconds)), count)
        await drive(run)
        result = run.result()
        rate, seconds = max(rate, result.rate), seconds - result.seconds
        if seconds < result.seconds / 2:
            return rate
        count = min(4 * count, int(rate * seconds) + 1)


async def _settle(servers: Servers | None) -> float:
    """Waits for the followers, and returns how long that took."""
    started = time.perf_counter()
    await (servers.settle() if servers and servers.settle else asyncio.sleep(0))
    return time.perf_counter() - started


@contextmanager
def frozen_objects() -> Iterator[None]:
    """Keeps the garbage collector from scanning the prepared requests while the clock runs."""
    gc.freeze()
    try:
        yield
    finally:
        gc.unfreeze()
