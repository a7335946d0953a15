"""Measures how fast a node catches up: from the leader's log, and by replaying its own.

A follower is stopped while the others take a backlog of updates, and then started. For the replay
it is started once more, with its full log but with the chain that it had before the backlog. The
other nodes are idle meanwhile, so it has the machine to itself, as a real node has.

The ratio to the live rate is optimistic. The live rate is that of three nodes and a client on one
machine, and the clock starts when the follower answers, by when it may have fetched some blocks.
"""

import shutil
import time
from collections import Counter
from pathlib import Path
from typing import Final

import click

from scripts.benchmark.load import PATIENCE_SECONDS, Load
from scripts.benchmark.measuring import measure as measure_load
from scripts.benchmark.speed.results import CatchUp
from scripts.benchmark.systems import ledger
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import NodeEntry

IN_FLIGHT: Final = 256
_BACKLOG_RUNS: Final = 3
"""The backlog is what arrives in this many runs' time, so that at the goal it takes one."""


async def measure(folder: Path, seconds: float, warm_up: float) -> CatchUp:
    """Returns the live rate of three new nodes, and the rates at which one of them catches up."""
    async with ledger.consortium(folder / "ledger") as nodes:
        client, devnet, (node, *_) = nodes.client, nodes.devnet, nodes.followers
        load = Load(IN_FLIGHT, seconds)
        live = await measure_load(ledger.streamed(client), load, warm_up, nodes.servers)
        chain = devnet.layout.node_folder(node) / "data" / "chain"
        _stop(devnet, node)
        shutil.copytree(chain, folder / "earlier")

        backlog = ledger.updates(client)(int(live.rate * seconds * _BACKLOG_RUNS))
        results = client.submit_many(backlog, window=IN_FLIGHT)
        blocks = Counter([result.receipt.height async for result in results])
        from_leader = await _rate_after_start(devnet, node, blocks)

        _stop(devnet, node)
        shutil.rmtree(chain)
        (folder / "earlier").rename(chain)
        replay = await _rate_after_start(devnet, node, blocks)
    return CatchUp(len(backlog), live.rate, from_leader, replay)


def _stop(devnet: Devnet, node: NodeEntry) -> None:
    devnet.process(node).ask_to_stop()
    devnet.process(node).end(time.monotonic() + PATIENCE_SECONDS)


async def _rate_after_start(devnet: Devnet, node: NodeEntry, blocks: Counter[int]) -> float:
    """Starts a node, and returns the updates a second at which it executes these blocks.

    The clock starts when the node first answers, and only later blocks count. If most are done by
    then, all count and so does the program's start.
    """
    started, last = time.perf_counter(), max(blocks)
    await devnet.restart(node.name)
    async with ledger.stubs_at(devnet, node) as stubs:
        await ledger.height(stubs)  # connects
        asked, first = time.perf_counter(), await ledger.height(stubs)
        while await ledger.height(stubs, last) < last:
            pass
        ended = time.perf_counter()
    later = sum(count for height, count in blocks.items() if height > first)
    if later < blocks.total() / 2:
        click.echo("The backlog is too small: this rate includes the node's start.", err=True)
        return blocks.total() / (ended - started)
    return later / (ended - asked)
