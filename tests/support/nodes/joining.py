"""New members and nodes that join a running consortium."""

import asyncio
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from scripts.benchmark.chain import Chain, member
from tests.support.cli.commands import answer
from tests.support.nodes.single_node import free_address
from twinledger.consensus import NodeId
from twinledger.core.consortium.members import Member
from twinledger.server.configuration import load
from twinledger.server.running import RunningNode
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.system.credentials.node_keys import CERTIFICATE_VALIDITY_US, NodeKeys


@dataclass
class Runner:
    """One node in this process, reopened whenever it requests that."""

    folder: Path
    node: RunningNode | None = None
    lives: int = 0
    _stop: asyncio.Event = field(default_factory=asyncio.Event)
    _running: "asyncio.Task[None] | None" = None

    async def start(self) -> None:
        self._running = asyncio.create_task(self._run())
        await eventually(lambda: self.node is not None)

    async def stop(self) -> None:
        self._stop.set()
        if self._running is not None:
            await self._running

    async def _run(self) -> None:
        with DataFolder.open(self.folder / "data", min_free_bytes=1 << 20) as data:
            again = True
            while again:
                self.node = await RunningNode.start(data, load(self.folder / "node.toml"))
                self.lives += 1
                try:
                    again = await self.node.run_until(self._stop)
                finally:
                    await self.node.close()

    @property
    def live(self) -> RunningNode:
        assert self.node is not None
        return self.node

    @property
    def height(self) -> int:
        return self.live.resources.stores.chain.applied_height or 0


async def eventually(holds: Callable[[], bool], seconds: float = 90) -> None:
    deadline = time.monotonic() + seconds
    while not holds():
        assert time.monotonic() < deadline, "it did not come about"
        await asyncio.sleep(0.02)


def member_with_keys(path: Path, name: str) -> Member:
    """Returns a member whose node has its keys in its folder."""
    path.mkdir()
    node_id = NodeId(f"{name}-1")
    keys = NodeKeys.create(path / "keys", f"{name}/{node_id}")
    until_us = time.time_ns() // 1000 + CERTIFICATE_VALIDITY_US
    node = keys.record(node_id, free_address(), free_address(), valid_until_us=until_us)
    return replace(member(name), nodes=(node,))


def folder_for(path: Path, name: str, chain: Chain, members: list[Member], extra: str) -> Runner:
    """Creates an empty node folder, and returns its runner."""
    record = next(m for m in members if m.name == name).nodes[0]
    (path / "genesis.json").write_bytes(chain.genesis.raw)
    (path / "node.toml").write_text(
        f'[node]\nid = "{record.node_id}"\n[listen]\nclient = "{record.client_address}"\n'
        f'peer = "{record.peer_address}"\n[storage]\nmin_free_mib = 1\n{extra}\n'
    )
    node_id = NodeId(record.node_id)
    DataFolder.create(path / "data", chain.genesis.raw, node_id, reserve_bytes=1 << 20)
    return Runner(path)


def with_the_chain_of(runner: Runner, chain: Path) -> Runner:
    """Gives a node the chain, as if it had been running all along."""
    for name in ("log", "chain"):
        shutil.rmtree(runner.folder / "data" / name)
        shutil.copytree(chain / name, runner.folder / "data" / name)
    shutil.copyfile(chain / "log.marker", runner.folder / "data" / "log.marker")
    return runner


def make_join(member: str, keys: Path, tmp_path: Path) -> Path:
    """Returns the join file of a member's fresh node, signed by its existing admin."""
    answer(
        *("consortium", "join", "init", tmp_path / member),
        *("--member", member, "--node", f"{member}-2"),
        *("--key", keys / f"{member}.admin.key"),
        *("--peer-address", free_address(), "--client-address", free_address()),
    )
    return tmp_path / member / "join.json"
