"""Four companies in the test's process. Each has a node, and three have a mirror."""

import asyncio
import shutil
from contextlib import AsyncExitStack, asynccontextmanager, closing
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.integration.features.mirrors import SharedMirror, share_process
from tests.support.cli import commands
from tests.support.cli.user import WITHIN_S, until
from tests.support.nodes import forgetful_node
from twinledger.client.internal.connection import LoopThread
from twinledger.server.configuration import ConsensusSection
from twinledger.server.listening.connections import ConnectionWatch
from twinledger.server.running import await_calls
from twinledger.system.files import platform
from twinledger.testing import TestLedger
from twinledger.testing.nodes import Nodes, started_node

MIRRORED = ("maker", "polar", "swift")
LEAVER = "nordic"
"""It has no mirror, so nothing that it owns is sealed."""
_SLOW_TICKS = ConsensusSection(tick_ms=200, heartbeat_ticks=3, election_ticks=50)


class RestartingNodes(Nodes):
    """The nodes of a test ledger, each of which can stop and start as on SIGTERM."""

    @asynccontextmanager
    async def running(self, configurations):
        self.configurations = {
            it.node.id.removesuffix("-1"): it.model_copy(update={"consensus": _SLOW_TICKS})
            for it in configurations
        }
        self.up = {}
        try:
            for member in self.configurations:
                await self.start(member)
            await self._elect()
            yield
            self._require_running()
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
            for each in self.up.values():
                await each.stack.aclose()
            await await_calls()

    async def start(self, member):
        stack, stop = AsyncExitStack(), asyncio.Event()
        node = await stack.enter_async_context(started_node(self.configurations[member]))
        node.components.replica.clock.skipped_us = self.skipped_us
        task = asyncio.create_task(node.run_until(stop))
        self.up[member] = SimpleNamespace(node=node, task=task, stop=stop, stack=stack)
        self._list()

    async def stop(self, member):
        each = self.up.pop(member)
        self._list()
        each.stop.set()
        try:
            await each.task
        finally:
            await each.stack.aclose()

    def _list(self):
        running = [*self.up.values()]
        self._nodes, self._tasks = [it.node for it in running], [it.task for it in running]


class Companies:
    """`members` are those that have not been removed."""

    def __init__(self, folder: Path, stack) -> None:
        self.folder, self.members = folder, [*MIRRORED, LEAVER]
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr("twinledger.testing.ledger.Nodes", RestartingNodes)
        # Each node would list all sockets of this process, twenty times a second.
        patch.setattr(ConnectionWatch, "run", lambda _: asyncio.sleep(0))
        forgetful_node.shorten(patch.setattr)
        self.ledger = stack.enter_context(TestLedger(self.members, protocol=3))
        self._nodes, self._run = self.ledger._nodes, self.ledger._thread.run
        self.chain_id = self.client("maker").chain_id.hex()
        share_process(patch, lambda: platform.now_us() + self._nodes.skipped_us)
        self._mirror_thread = stack.enter_context(LoopThread())
        self.mirrors = {it: SharedMirror(self.ledger, folder / it) for it in MIRRORED}
        stack.callback(self._stop_mirrors)
        for mirror in self.mirrors.values():
            self._mirror_thread.run(mirror.start())

    def _stop_mirrors(self):
        async def stop_all():
            await asyncio.gather(*(it.stop() for it in self.mirrors.values()))

        self._mirror_thread.run(stop_all())

    def client(self, member):
        return self.ledger.client(member)

    def command(self, member, *words):
        """Runs a command as a member's admin, beside its mirror; returns click's result."""
        return commands.run(*words, *self.mirrors[member].where)

    def rest(self, member, path):
        """Returns the status and the body of an answer of a member's mirror."""
        address = self.mirrors[member].url.removeprefix("http://")
        with closing(HTTPConnection(address, timeout=WITHIN_S)) as connection:
            connection.request("GET", f"/api/v1{path}")
            response = connection.getresponse()
            return response.status, response.read()

    def folders(self, member):
        """Returns the folder of a member's node, and that of any mirror."""
        node = self._nodes.configurations[member].node.data_dir.parent
        return [node, *([self.folder / member] if member in self.mirrors else [])]

    def catch_up(self):
        height = self._nodes.height
        for member in self.mirrors:
            until(partial(self._has_block, member, height), f"block {height} at {member}", 0.05)

    def _has_block(self, member, height):
        return self.rest(member, f"/blocks/{height}")[0] == 200

    def stop_node(self, member):
        self._run(self._nodes.stop(member))

    def start_node(self, member):
        self._run(self._nodes.start(member))

    def stop_mirror(self, member, lost):
        """It keeps the name by which its node knows it."""
        self._mirror_thread.run(self.mirrors[member].stop())
        for path in [*(self.folder / member).iterdir()]:
            if (path.name == "lake" and lost != "nothing") or lost == "everything":
                if path.is_dir():
                    shutil.rmtree(path)
                elif path.name != "lake-name":
                    path.unlink()

    def start_mirror(self, member):
        self._mirror_thread.run(self.mirrors[member].start())

    def prune(self, make_block):
        """Has all nodes drop the blocks so far, and then keep all later ones again."""
        self.catch_up()
        height = self._nodes.height
        takers = [it.node.components.snapshot_taker for it in self._nodes.up.values()]
        for taker in takers:
            taker.every, taker.keep_blocks = 1, 1
        while any(it.stores.log.oldest <= height for it in takers):
            make_block()
            self.catch_up()
        for taker in takers:
            taker.every = taker.keep_blocks = 0
