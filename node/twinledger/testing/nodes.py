"""Runs real nodes, with their ports and databases, on an event loop of this process."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

from twinledger.client.internal.connection import TIMEOUT_SECONDS, LedgerTime, SeenHeight, Session
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.configuration import Configuration
from twinledger.server.running import RunningNode, await_calls
from twinledger.server.storage.chain.store import ChainSnapshot
from twinledger.server.storage.disk.room import FreeBytes, free_bytes
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.system.rpc import cancel_and_wait

RESERVE_BYTES: Final = 1 << 20
"""The room that a node sets aside for a full disk; otherwise each would write 64 MiB."""

_POLL_S: Final = 0.002


@asynccontextmanager
async def started_node(
    configuration: Configuration, free: FreeBytes = free_bytes
) -> AsyncIterator[RunningNode]:
    """Opens a node's folder and ports, for any known protocol. The caller runs its tasks."""
    with DataFolder.open(
        configuration.node.data_dir,
        min_free_bytes=configuration.storage.min_free_mib << 20,
        reserve_bytes=RESERVE_BYTES,
        free=free,
    ) as folder:
        node = await RunningNode.start(folder, configuration)
        try:
            yield node
        finally:
            await node.close()


class Nodes:
    """All nodes of one ledger. The coroutines belong to one loop; any thread may do the rest.

    Attributes:
        skipped_us: How far their time is ahead of the real one.
    """

    def __init__(self) -> None:
        self.skipped_us = 0
        self._nodes: list[RunningNode] = []
        self._tasks: list[asyncio.Task[bool]] = []

    @property
    def now_us(self) -> int:
        """The ledger's time."""
        return self._newest.components.replica.clock.now_us()

    @property
    def height(self) -> int:
        """The newest height that any node has executed."""
        return self._newest.components.notifier.height

    @property
    def _newest(self) -> RunningNode:
        return max(self._nodes, key=lambda node: node.components.notifier.height)

    def snapshot(self) -> ChainSnapshot:
        """Returns a reader of the newest state, which the caller closes."""
        return self._newest.resources.stores.chain.snapshot()

    def attach(self, session: Session) -> None:
        """Makes a client follow this ledger's clock, and see the writes of all other clients."""
        session.time = LedgerTime(lambda: self.skipped_us)
        session.seen = _NewestHeight(self)

    @asynccontextmanager
    async def running(self, configurations: Sequence[Configuration]) -> AsyncIterator[None]:
        """Runs the nodes, and has a leader on entry. The exit raises what has stopped a node."""
        # The last node's threads serve as the loop's own, so it must be the first to close.
        async with AsyncExitStack() as stack:
            stack.push_async_callback(await_calls)
            for configuration in configurations:
                self._nodes.append(await stack.enter_async_context(started_node(configuration)))
            # Cancelled instead of stopped, because a stopping leader would seek a successor.
            never = asyncio.Event()
            self._tasks = [asyncio.create_task(node.run_until(never)) for node in self._nodes]
            try:
                await self._elect()
                yield
                self._require_running()
            finally:
                await cancel_and_wait(*self._tasks)

    async def _elect(self) -> None:
        """Makes the first node the leader, without waiting for its election timeout."""
        replicas = [node.components.replica for node in self._nodes]
        peers = [peer for replica in replicas for peer in replica.transport.peers.values()]
        await self._until(lambda: all(peer.connected for peer in peers), "connect")
        first = replicas[0]
        role = first.core.role
        while not first.leads and first.core.role is role:
            first.core.tick()
        first.advance()
        await self._until(lambda: all(replica.leadership for replica in replicas), "elect a leader")

    async def skip_to(self, time_us: int) -> None:
        """Sets all clocks forward to a time, once no transaction waits that could expire."""
        await self._until(self._is_idle, "finish the transactions that are being sent")
        self.skipped_us += max(0, time_us - self.now_us)
        for node in self._nodes:
            node.components.replica.clock.skipped_us = self.skipped_us

    def _is_idle(self) -> bool:
        """Returns whether no node has a transaction, or could take a block for a late one."""
        members = [node.components for node in self._nodes if node.resources.records.own]
        ends = {components.replica.core.last_index for components in members}
        return len(ends) == 1 and not any(components.pool for components in members)

    async def _until(self, condition: Callable[[], bool], goal: str) -> None:
        ends_s = time.monotonic() + TIMEOUT_SECONDS
        self._require_running()
        while not condition():
            if time.monotonic() > ends_s:
                detail = f"the test ledger's nodes did not {goal} in {TIMEOUT_SECONDS:.0f} s"
                raise LedgerError(Code.INTERNAL, detail)
            await asyncio.sleep(_POLL_S)
            self._require_running()

    def _require_running(self) -> None:
        for node, task in zip(self._nodes, self._tasks, strict=True):
            if task.done():
                detail = f"the test ledger's node {node.resources.folder.node_id} has stopped"
                raise LedgerError(Code.INTERNAL, detail) from task.exception()


class _NewestHeight(SeenHeight):
    """Makes a read wait for every executed block, so that no test depends on a node's lag."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        super().__init__()

    @property
    def height(self) -> int:
        return max(self._own, self._nodes.height)

    @height.setter
    def height(self, height: int) -> None:
        self._own = height
