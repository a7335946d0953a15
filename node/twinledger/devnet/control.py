"""Starts, stops, kills and restarts a devnet's nodes, and keeps its profile up to date."""

import asyncio
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from twinledger.client import connect
from twinledger.devnet.layout import DEFAULT_IDENTITY, Layout, NodeEntry, profile_path
from twinledger.devnet.process import NodeProcess
from twinledger.devnet.status import NodeView, agreed_leader, leader_of, view_nodes
from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.errors import LedgerError
from twinledger.storage.folder.data_folder import DataFolder

_REFRESH_SECONDS: Final = 5.0

LEADER: Final = "leader"
"""The name of the current leader, accepted wherever a node's name is expected."""

READY_SECONDS: Final = 60.0
STOP_SECONDS: Final = 15.0
_POLL_SECONDS: Final = 0.2
"""The pause between status polls; each poll costs every starting node a connection."""


@dataclass(frozen=True, slots=True)
class DownReport:
    """The nodes that were stopped, and those of them that ignored SIGTERM and were killed."""

    stopped: tuple[str, ...]
    killed: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Devnet:
    """A devnet's nodes as processes."""

    layout: Layout

    def process(self, node: NodeEntry) -> NodeProcess:
        """Returns the process of a node."""
        return NodeProcess(self.layout.node_folder(node))

    async def up(self, ready_seconds: float = READY_SECONDS) -> list[NodeView]:
        """Starts every node that is down; returns when all answer and follow one leader.

        Raises:
            LedgerError: a node stopped (with the node's error code) or did not answer in time. The
                message names the node and quotes the end of its log.
        """
        started_us = time.time_ns() // 1000
        for node in self.layout.nodes:
            if self.process(node).pid is None:
                self.process(node).start()
        return await self._wait_until(
            _all_follow_one_leader, self.layout.nodes, ready_seconds, started_us
        )

    async def _wait_until(
        self,
        ready: Callable[[Sequence[NodeView]], bool],
        nodes: Sequence[NodeEntry],
        ready_seconds: float,
        since_us: int,
    ) -> list[NodeView]:
        names = {node.name for node in nodes}
        deadline = time.monotonic() + ready_seconds
        while True:
            views = await view_nodes(self.layout)
            wanted = [view for view in views if view.entry.name in names]
            if ready(wanted):
                return views
            for view in wanted:
                if view.pid is None:
                    raise self._stopped(view.entry, since_us)
            if time.monotonic() > deadline:
                raise self._not_ready(wanted, ready_seconds)
            await asyncio.sleep(_POLL_SECONDS)

    def _stopped(self, node: NodeEntry, since_us: int) -> LedgerError:
        process = self.process(node)
        detail = f"{node.name} stopped; its log {process.log} ends: {process.log_tail().strip()}"
        last = DataFolder.last_exit(process.folder / "data")
        code = Code.INTERNAL
        if last is not None and last.time_us >= since_us:
            with suppress(ValueError):
                code = Code(last.code)
        return LedgerError(code, detail)

    def _not_ready(self, views: Sequence[NodeView], seconds: float) -> LedgerError:
        for view in views:
            if view.status is None:
                process = self.process(view.entry)
                return LedgerError(
                    Code.CONNECTION_LOST,
                    f"{view.entry.name} did not answer at {view.entry.client_address} within"
                    f" {seconds:g} s; its log {process.log} ends: {process.log_tail().strip()}",
                )
        return LedgerError(Code.NO_LEADER, f"all nodes answer, none led within {seconds:g} s")

    async def resolve(self, name: str) -> NodeEntry:
        """Returns the node with this name, or the current leader for `leader`.

        Raises:
            LedgerError: NO_SUCH_NODE, or NO_LEADER.
        """
        if name != LEADER:
            return self.layout.node(name)
        leader = leader_of(await view_nodes(self.layout))
        if leader is None:
            raise LedgerError(Code.NO_LEADER, "no running node says that it leads")
        return leader.entry

    async def kill(self, name: str) -> NodeEntry:
        """Ends a node (or `leader`) with SIGKILL.

        Raises:
            LedgerError: NO_SUCH_NODE when there is none, or it is down; NO_LEADER.
        """
        node = await self.resolve(name)
        self.process(node).kill()
        return node

    async def restart(self, name: str, ready_seconds: float = READY_SECONDS) -> NodeEntry:
        """Starts a node (or `leader`) again, stopping it first if it runs; waits for its answer.

        Raises:
            LedgerError: as `kill` and `up` do.
        """
        node = await self.resolve(name)
        process = self.process(node)
        process.ask_to_stop()
        process.end(time.monotonic() + STOP_SECONDS)
        started_us = time.time_ns() // 1000
        process.start()
        # Do not wait for a leader: a restart must also work while too few nodes are up to elect
        # one.
        await self._wait_until(_all_answer, [node], ready_seconds, started_us)
        return node

    async def drain(self, node: NodeEntry, ready_seconds: float = READY_SECONDS) -> None:
        """Asks a running node to finish its pending work, and waits until it is safe to stop.

        Raises:
            LedgerError: NOT_DRAINED, after which the node accepts writes again; CONNECTION_LOST if
                it does not answer.
        """
        admin = self.layout.identity(f"{node.member}/{DEFAULT_IDENTITY}")
        async with connect(
            node.client_address,
            profile=self.layout.profile,
            identity=admin,
            timeout_seconds=ready_seconds,
            discover=False,
        ) as ledger:
            operated = ledger.node(node.client_address)
            try:
                await operated.drain()
            except LedgerError:
                with suppress(LedgerError):
                    await operated.take_writes()
                raise

    async def rolling_restart(self, ready_seconds: float = READY_SECONDS) -> None:
        """Drains and restarts every node, one after the other.

        Writes continue meanwhile and no client call fails. Stops at the first node that cannot be
        drained or does not come back.

        Raises:
            LedgerError: as `drain` and `restart` do.
        """
        for node in self.layout.nodes:
            if self.process(node).pid is not None:
                await self.drain(node, ready_seconds)
            await self.restart(node.name, ready_seconds)

    def down(self, stop_seconds: float = STOP_SECONDS) -> DownReport:
        """Sends SIGTERM to all running nodes at once, and kills those that do not stop in time."""
        running = [node for node in self.layout.nodes if self.process(node).pid is not None]
        for node in running:
            self.process(node).ask_to_stop()
        deadline = time.monotonic() + stop_seconds
        killed = [node.name for node in running if self.process(node).end(deadline)]
        return DownReport(tuple(node.name for node in running), tuple(killed))


def _all_answer(views: Sequence[NodeView]) -> bool:
    return all(view.status is not None for view in views)


def _all_follow_one_leader(views: Sequence[NodeView]) -> bool:
    return agreed_leader(views) is not None


async def refresh_profile(layout: Layout) -> bool:
    """Rewrites profile.toml if a certified head names other nodes; returns whether it did.

    Every client of a devnet follows such changes in memory; this saves them. The file does not
    change while no quorum of the members signs, nor on a devnet without encryption.

    Raises:
        LedgerError: as `connect` does.
    """
    previous = layout.profile
    async with connect(
        profile=previous, identity=layout.identity(), timeout_seconds=_REFRESH_SECONDS
    ) as ledger:
        current = ledger.profile
    if current is None or current.nodes == previous.nodes:
        return False
    current.save(profile_path(layout.path))
    return True
