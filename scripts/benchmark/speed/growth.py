"""Measures the start, the rate and the memory of nodes by the number of twins in their ledger.

The ledgers come from ``ledgers``, and each twin was written only once. A run lasts seconds: caches
are not full yet, and LevelDB's compactions may not have settled. The goal for memory leaves out the
files that LevelDB has mapped, because the kernel can drop those.
"""

import itertools
import time
from pathlib import Path
from typing import Final

from scripts.benchmark import ledgers
from scripts.benchmark.load import Load, Workload
from scripts.benchmark.machine import memory_mb
from scripts.benchmark.measuring import measure as measure_load
from scripts.benchmark.speed.results import Size
from scripts.benchmark.systems import ledger
from twinledger.client import Ledger, SignedTransaction
from twinledger.devnet.control import Devnet

IN_FLIGHT: Final = 256


async def measure(
    folder: Path, twins: int, seconds: float, warm_up: float, profile: Path | None
) -> Size:
    """Starts three nodes with so many twins, and streams updates to them."""
    devnet = Devnet(ledgers.copy_of(ledgers.built(twins), folder))
    disk_mb = ledgers.disk_mb(devnet.layout)
    started = time.perf_counter()
    async with ledger.running(devnet) as nodes:
        start_seconds = time.perf_counter() - started
        workload, servers = streamed(nodes.client, twins), nodes.servers
        load = Load(IN_FLIGHT, seconds)
        figures = await measure_load(workload, load, warm_up, servers, profile=profile)
        pids = (servers.leader, *servers.followers)
        resident, own = (max(memory_mb(pid, each) for pid in pids) for each in ("VmRSS", "RssAnon"))
    return Size(twins, start_seconds, resident, own, disk_mb, figures)


def streamed(client: Ledger, twins: int) -> Workload:
    """Returns the workload of one stream of updates to a ledger of so many twins."""
    names = ledgers.twin_names(twins)

    def supply(count: int) -> list[SignedTransaction]:
        return [client.sign(ledger.update(name)) for name in itertools.islice(names, count)]

    return ledger.streamed(client, supply)
