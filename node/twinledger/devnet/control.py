"""Starts, stops, kills and restarts a devnet's nodes."""

import asyncio
import signal
import time
import tomllib
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, Self

from twinledger.client import connect
from twinledger.core.consortium.governance.protocol import NEWEST_VERSION
from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.errors import LedgerError, suppress_codes
from twinledger.devnet.failures import why_stopped
from twinledger.devnet.following import (
    as_on_ledger,
    newest_state,
    nodes_on_chain,
    with_node,
    with_running_nodes,
)
from twinledger.devnet.layout import DEFAULT_IDENTITY, FILE_NAME, Layout, NodeEntry, profile_path
from twinledger.devnet.mirror import NAME as MIRROR
from twinledger.devnet.mirror import MirrorProcess, is_wanted_open
from twinledger.devnet.process import PROGRAM, NodeProcess, Process, running_nodes
from twinledger.devnet.status import NodeView, agreed_leader, leader_of, view_nodes
from twinledger.devnet.updating import update_folder
from twinledger.devnet.upgrading import put_in_force
from twinledger.system.files.text import plain_text
from twinledger.system.files.user_files import read_file, replace_file

LEADER: Final = "leader"
"""The name of the current leader, accepted wherever a node's name is expected."""

READY_SECONDS: Final = 60.0
STOP_SECONDS: Final = 15.0
_DRAIN_SECONDS: Final = 3.0
_POLL_SECONDS: Final = 0.2
"""The pause between status polls; each poll costs every starting node a connection."""


@dataclass(frozen=True, slots=True)
class DownReport:
    """The nodes that were stopped, and those of them that ignored SIGTERM and were killed."""

    stopped: tuple[str, ...]
    killed: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Devnet:
    """A devnet's nodes as processes.

    Attributes:
        layout: The folder and its nodes.
        with_peers: Whether nodes start with the devnet's profile as `--peers`, so that they find
            the others also if those joined or changed certificates while they were down.
    """

    layout: Layout
    with_peers: bool = False

    @classmethod
    def open(cls, folder: Path) -> Self:
        """Returns the devnet in a folder, with the nodes that were started by hand.

        Raises:
            LedgerError: CONFIG_INVALID or FORMAT_UNKNOWN.
        """
        return cls(with_running_nodes(Layout.load(folder)), with_peers=True)

    def add(self, folder: Path) -> tuple[Self, NodeEntry]:
        """Records the node in a folder as part of the devnet; returns the new devnet and the node.

        Raises:
            LedgerError: as `following.with_node` does.
        """
        layout, node = with_node(self.layout, folder)
        if layout.profile.insecure:
            _stop_encrypting(NodeProcess(folder).config)
        layout.save()
        return replace(self, layout=layout), node

    def follow(self, views: Sequence[NodeView]) -> tuple[Self, list[NodeView]]:
        """Returns the devnet as the nodes say that the ledger has it, and its nodes' views."""
        layout = as_on_ledger(self.layout, views)
        by_name = {view.entry.name: view for view in views}
        current = [replace(by_name[node.name], entry=node) for node in layout.nodes]
        return replace(self, layout=layout), current

    async def ask_nodes(self) -> tuple[Self, list[NodeView]]:
        """Asks the nodes; returns the devnet as the ledger has it, and its nodes' views."""
        return self.follow(await view_nodes(self.layout))

    def process(self, node: NodeEntry) -> NodeProcess:
        """Returns the process of a node."""
        return NodeProcess(self.layout.node_folder(node))

    @property
    def mirror(self) -> MirrorProcess:
        """The process of its mirror."""
        return MirrorProcess(self.layout.path)

    async def up(self, ready_seconds: float = READY_SECONDS) -> list[NodeView]:
        """Starts every node that is down; returns when those on the ledger follow one leader.

        Only running nodes can say who is on the ledger. So a node that left it since the last
        `update_folder` is started once more, but nothing waits for it.

        Raises:
            LedgerError: a node stopped (with the node's error code) or did not answer in time. The
                message names the node and its log.
        """
        started_us = time.time_ns() // 1000
        for node in self.layout.nodes:
            if self.process(node).pid is None:
                self._start(node)
        return await self._wait_until(_all_follow_one_leader, _on_ledger, ready_seconds, started_us)

    def _start(self, node: NodeEntry) -> None:
        """Starts a node. One whose folder is gone stays down, which `_wait_until` reports."""
        peers = ("--peers", str(profile_path(self.layout.path))) if self.with_peers else ()
        if self.process(node).folder.is_dir():
            self.process(node).start((*PROGRAM, *peers))

    async def _wait_until(
        self,
        ready: Callable[[Sequence[NodeView]], bool],
        select: Callable[[Sequence[NodeView]], list[NodeView]],
        ready_seconds: float,
        since_us: int,
    ) -> list[NodeView]:
        deadline = time.monotonic() + ready_seconds
        while True:
            views = await view_nodes(self.layout)
            wanted = select(views)
            late = time.monotonic() > deadline
            if ready(wanted):
                return views
            stopped = [view.entry for view in wanted if view.pid is None]
            # A node that is still starting may yet say that the stopped one has left the ledger.
            if stopped and (late or _all_answer([view for view in wanted if view.pid])):
                raise why_stopped(self.layout, stopped[0], since_us)
            if late:
                raise self._not_ready(wanted, ready_seconds)
            await asyncio.sleep(_POLL_SECONDS)

    def _not_ready(self, views: Sequence[NodeView], timeout_seconds: float) -> LedgerError:
        for view in views:
            if view.status is None:
                process = self.process(view.entry)
                return LedgerError(
                    Code.CONNECTION_LOST,
                    f"{view.entry.name} did not answer at {view.entry.client_address} within"
                    f" {timeout_seconds:g} s; its log {process.log} ends:"
                    f" {process.log_tail().strip()}",
                )
        return LedgerError(
            Code.NO_LEADER, f"all nodes answer, none led within {timeout_seconds:g} s"
        )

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
        retired = [node for node in self.layout.retired if node.name == name]
        node = retired[0] if self._running_processes(retired) else await self.resolve(name)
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
        self._start(node)

        def alone(views: Sequence[NodeView]) -> list[NodeView]:
            return [view for view in views if view.entry == node]

        # Do not wait for a leader: a restart must also work while too few nodes are up to elect
        # one.
        await self._wait_until(_all_answer, alone, ready_seconds, started_us)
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

    async def rolling_restart(self) -> list[NodeEntry]:
        """Drains and restarts every node on the ledger, one after the other, and returns them.

        Writes continue meanwhile and no client call fails. Stops at the first node that cannot be
        drained or does not come back.

        Raises:
            LedgerError: as `drain` and `restart` do.
        """
        nodes = [view.entry for view in _on_ledger(await view_nodes(self.layout))]
        for node in nodes:
            if self.process(node).pid is not None:
                await self.drain(node)
            await self.restart(node.name)
        return nodes

    async def upgrade_protocol(
        self, views: Sequence[NodeView], version: int = NEWEST_VERSION
    ) -> list[str]:
        """Puts a newer protocol in force on a devnet that is up; returns warnings.

        Nodes of an earlier release are restarted one by one. A mirror that ran beside them may be
        of that release too, so it is stopped.
        """
        outdated = [
            view.entry
            for view in _on_ledger(views)
            if view.status and version not in view.status.protocol_versions
        ]
        if outdated:
            self._stop_mirror()
        for node in outdated:
            with suppress_codes(Code.NOT_DRAINED):  # a small devnet cannot spare any node
                await self.drain(node, _DRAIN_SECONDS)
            await self.restart(node.name)
        if outdated:
            await self.up()
        return await put_in_force(self.layout, version)

    def mirror_up(self) -> None:
        """Starts the mirror and waits until it serves, open only if the user has asked for that.

        Raises:
            LedgerError: as `MirrorProcess.wait` does.
        """
        if self.mirror.find():
            self.mirror.wait(READY_SECONDS)
            if self.mirror.is_open() != is_wanted_open():
                self._stop_mirror()
        self.mirror.start(self.layout)
        self.mirror.wait(READY_SECONDS)

    def _stop_mirror(self) -> None:
        if process := self.mirror.find():
            _stop({process: MIRROR}, STOP_SECONDS)

    def stop_retired(self) -> DownReport:
        """Stops the retired nodes that still run."""
        return _stop(self._running_processes(self.layout.retired), STOP_SECONDS)

    def down(self, stop_seconds: float = STOP_SECONDS) -> DownReport:
        """Sends SIGTERM to the nodes and the mirror at once; kills those that stop too late."""
        known = self._running_processes([*self.layout.nodes, *self.layout.retired])
        return _stop(known | _inside(self.layout.path), stop_seconds)

    def _running_processes(self, nodes: Sequence[NodeEntry]) -> dict[Process, str]:
        return {process: node.name for node in nodes if (process := self.process(node).find())}


def take_down(folder: Path) -> DownReport:
    """Stops the nodes of the devnet in a folder, also if the folder was deleted while they ran.

    Raises:
        LedgerError: STILL_RUNNING if a node of its chain runs on, as after copying the folder;
            CONFIG_INVALID if there is neither a devnet nor a node that was started in it.
    """
    # Without devnet.json nothing says that this is a devnet: nodes that have their data are spared.
    if not (folder / FILE_NAME).exists() and (orphans := _inside(folder.resolve(), deleted=True)):
        return _stop(orphans, STOP_SECONDS)
    update_folder(folder)  # so that `up` starts the nodes that were started by hand
    net = Devnet.open(folder)
    report = net.down()
    if left := nodes_on_chain(net.layout):
        detail = ", ".join(f"process {pid} in {where}" for pid, where in left.items())
        raise LedgerError(Code.STILL_RUNNING, detail)
    return report


def running_devnets() -> list[Path]:
    """Returns the folders of the devnets whose nodes run on this machine."""
    folders = {node.folder.parent for node in running_nodes()}
    return sorted(folder.parent for folder in folders if (folder.parent / FILE_NAME).exists())


def _stop_encrypting(config: Path) -> None:
    """Lets a node talk to a devnet that encrypts nothing, unless its settings say otherwise."""
    text = plain_text(read_file(config, Code.CONFIG_INVALID)).decode()
    if "transport" not in tomllib.loads(text):
        replace_file(config, f"{text}\n[transport]\ninsecure = true\n".encode())


def _inside(folder: Path, *, deleted: bool = False) -> dict[Process, str]:
    """Returns the mirror and the nodes that run in a devnet's folder, listed or not.

    With `deleted`, it returns only those whose data was deleted.
    """
    runs = (node for node in running_nodes() if node.folder.parent == folder / "nodes")
    running = {node.process: node.folder.name for node in runs if node.deleted or not deleted}
    for member in ("", *(path.name.partition("-")[2] for path in folder.glob(f"{MIRROR}-*/"))):
        mirror = MirrorProcess(folder, member)  # it makes its deleted folder again, but not its log
        if (process := mirror.find()) and not (deleted and mirror.log.exists()):
            running[process] = mirror.folder.name
    return running


def _stop(running: Mapping[Process, str], stop_seconds: float) -> DownReport:
    for process in running:
        process.send(signal.SIGTERM)
    deadline = time.monotonic() + stop_seconds
    killed = [name for process, name in running.items() if process.end(deadline)]
    return DownReport(tuple(running.values()), tuple(killed))


def _on_ledger(views: Sequence[NodeView]) -> list[NodeView]:
    """Returns the views of the members' nodes, and of a leaving node for as long as it leads."""
    state = newest_state(views)
    if state is None:
        return list(views)
    names = {node.node_id for _, node in state.consortium.nodes}
    return [view for view in views if view.entry.name in names or view.leads]


def _all_answer(views: Sequence[NodeView]) -> bool:
    return all(view.status is not None for view in views)


def _all_follow_one_leader(views: Sequence[NodeView]) -> bool:
    return agreed_leader(views) is not None
