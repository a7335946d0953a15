"""Drives the consensus core: feeds it ticks and messages, and carries out its work.

Every change of the core is followed by `Replica.advance`, which sends the core's messages, queues
its entries for the disk, and hands committed entries to the `applier`.

Only the event loop touches the core. Appends are sent while the log is being written (dissertation,
section 10.2.1); messages that depend on durability are sent after the sync. Any fault of the disk
or of the core stops the node and is never retried.
"""

import asyncio
import logging
import math
import time
from collections import deque
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from twinledger.consensus import (
    Append,
    ConsensusError,
    Entry,
    Index,
    Message,
    NodeId,
    Persist,
    Raft,
    Role,
    SnapshotToInstall,
)
from twinledger.core.ledger.limits import Limits
from twinledger.server.clock import Clock
from twinledger.server.open_files import when_files_open
from twinledger.server.ordering.bans import LeaderBans
from twinledger.server.ordering.decoded_blocks import DecodedBlocks
from twinledger.server.ordering.lag import LeaderContact, UnexecutedPuts
from twinledger.server.ordering.ticker import Ticker
from twinledger.server.peers.transport import Transport
from twinledger.server.storage.folder.peer_memory import PeerMemory
from twinledger.server.storage.log.store import LogStore

_GRAIN_US: Final = 1_000_000
"""The resolution: entries that arrive within this interval get the time of its start."""
_ROUND_TRIPS_EVERY_S: Final = 0.5
"""How often the core gets the round-trip times to the other nodes, which seldom change."""
_SILENT_HEARTBEATS: Final = 3
"""A follower that misses this number of heartbeats may have missed blocks too."""

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Withheld:
    """A leader whose blocks are not accepted yet because their time is in the future."""

    leadership: tuple[int, str]
    ahead_us: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaCallbacks:
    """The calls that the replica makes to the rest of the node. All are required."""

    leadership_changed: Callable[[], None]
    """Called when the term, the leader or this node's role as leader has changed."""
    read_answered: Callable[[bytes, Index | None], None]
    """Called with the height from which a read may be served; None if no answer came in time."""
    snapshot_offered: Callable[[SnapshotToInstall], None]
    """Called with a snapshot that is to replace the log."""
    written: Callable[[], None]
    """Called after entries became durable on this node."""
    agreed_size: Callable[[], int]
    """Returns the size up to which other nodes have executed the ledger."""


class _Mark(NamedTuple):
    first_index: int
    arrived_us: int


@dataclass(slots=True)
class Arrivals:
    """The times at which entries reached the log, against which a leader's block times are checked.

    A leader may leave any number of entries uncommitted, so no record is kept per entry: only marks
    of a first index and its arrival time by this node's clock, about one per second.
    """

    _marks: deque[_Mark] = field(default_factory=deque)

    def note(self, first: int, now_us: int) -> None:
        """Records that the entries from index `first` on arrived now, replacing older marks."""
        while self._marks and self._marks[-1].first_index >= first:
            self._marks.pop()
        if not self._marks or abs(now_us - self._marks[-1].arrived_us) >= _GRAIN_US:
            self._marks.append(_Mark(first, now_us))

    def take(self, index: int) -> int | None:
        """Returns an entry's arrival time, if known, and drops the marks before it."""
        while len(self._marks) > 1 and self._marks[1].first_index <= index:
            self._marks.popleft()
        if self._marks and self._marks[0].first_index <= index:
            return self._marks[0].arrived_us
        return None


@dataclass(slots=True, kw_only=True)
class Replica:
    """Owns the core and moves its work to disk, network and execution."""

    core: Raft
    log: LogStore
    transport: Transport
    disk: Executor
    """One thread: writes happen in order."""
    tick_s: float
    limits: Callable[[], Limits]
    callbacks: ReplicaCallbacks
    heartbeat_ticks: int = 1
    max_hand_over_ticks: int = 150
    committed: asyncio.Queue[Sequence[Entry]] = field(default_factory=asyncio.Queue)
    """Batches of committed entries for the applier. The next one follows a call of `applied`."""
    blocks: DecodedBlocks = field(default_factory=DecodedBlocks)
    arrivals: Arrivals = field(default_factory=Arrivals)
    unexecuted_binds: UnexecutedPuts = field(default_factory=lambda: UnexecutedPuts(marks=()))
    """The blocks in the log that may make a series private, for the screening."""
    unexecuted_puts: UnexecutedPuts = field(default_factory=UnexecutedPuts)
    """The blocks in the log that may make a path private, for the screening."""
    contact: LeaderContact = field(init=False)
    first_index_led: int = 0
    """The index of the no-op of the term that this node leads; older terms end below it."""
    leader_commit: int = 0
    """The commit index of the leader's latest Append, which may lie beyond this node's log."""
    withheld: Withheld | None = None
    """The latest case of withheld blocks; cleared when later blocks are accepted."""
    _persists: list[Persist] = field(default_factory=list)
    _has_persists: asyncio.Event = field(default_factory=asyncio.Event)
    _reported_leadership: tuple[int, NodeId | None, bool] = (0, None, False)
    _halted: bool = False
    _ticker: Ticker = field(init=False)
    _ticks_until_round_trips: int = 0
    bans: LeaderBans = field(default_factory=LeaderBans)
    _fault: asyncio.Future[None] = field(default_factory=asyncio.Future)

    def __post_init__(self) -> None:
        self.contact = LeaderContact(_SILENT_HEARTBEATS * self.heartbeat_ticks * self.tick_s)
        self._ticker = Ticker(self.tick_s, self._tick, lambda: self._change_core(self._ticker.ring))

    async def run(self) -> None:
        """Ticks and writes until it is cancelled, or raises an error that must stop the node."""
        with self._ticker.running(asyncio.get_running_loop()):
            async with asyncio.TaskGroup() as group:
                group.create_task(self._write_log(), name="log writer")
                group.create_task(self._watch_for_faults(), name="faults")
                self.advance()

    @property
    def clock(self) -> Clock:
        """This node's clock."""
        return self.transport.clock

    @property
    def leads(self) -> bool:
        """Whether this node is the leader, as far as it knows."""
        return self.core.role is Role.LEADER

    @property
    def leadership(self) -> tuple[int, str] | None:
        """Term and leader; None while no leader is known."""
        leader = self.core.leader
        return None if leader is None else (self.core.term, leader)

    def step(self, message: Message) -> None:
        """Passes a peer's message to the core."""
        if self._halted or self.bans.refuses(message):
            return
        if isinstance(message, Append):
            message = self._without_future_blocks(message)
        self._change_core(lambda: self.core.step(message))
        if message.sender == self.core.leader:
            is_ahead = False
            if isinstance(message, Append):
                self.leader_commit = message.commit
                is_ahead = message.commit > self.core.last_index
            self.contact.heard(time.monotonic(), is_ahead=is_ahead)

    def undecided(self, message: Append) -> tuple[Entry, ...]:
        """Returns the entries of an Append that may be new, and so are worth decoding.

        An Append that leaves a gap is rejected whatever it carries, and committed entries are known
        already; a node that catches up receives many of both. Entries from a node that was not
        elected are skipped too: decoding a payload may take a quarter of a second.
        """
        core = self.core
        elected = message.term == core.term and message.sender == core.elected
        if not elected or message.previous_index > core.last_index:
            return ()
        return message.entries[max(0, self.core.commit - message.previous_index) :]

    def block_time_us(self) -> int | None:
        """Returns the time for a new block; None while too few voters would accept one."""
        voters = self.core.configuration.voters
        others = [node for node in voters if node != self.core.leader]
        may_refuse = (len(voters) - 1) // 2
        must_accept = len(others) - may_refuse
        return self.clock.block_time_us(others, must_accept, self.limits().max_clock_lead_us)

    def propose(self, payload: bytes) -> None:
        """Appends a block as leader; raises what Raft.propose raises."""
        self.core.propose(payload)

    def successor_in_time(self) -> NodeId | None:
        """Returns a node to hand over to if too few voters would accept this node's block times.

        The successor is a node whose clock is behind, because all nodes accept its blocks. Its
        clock may be the wrong one, by any amount; docs/design/consensus.md explains why it leads
        all the same. Returns None while the clock of a connected voter is still unknown.
        """
        if not self.leads or self.block_time_us() is not None:
            return None
        ahead_us = self.clock.ahead_us()
        lead_us = self.limits().max_clock_lead_us
        voters = [node for node in self.core.configuration.voters if node in self.transport.peers]
        if any(self.transport.peers[node].connected and node not in ahead_us for node in voters):
            return None
        return self.furthest_voter([node for node in ahead_us if ahead_us[node] < -lead_us])

    def furthest_voter(self, among: Collection[NodeId] | None = None) -> NodeId | None:
        """Returns the connected, unbanned voter with the longest matching log, or None."""
        peers = self.transport.peers
        matches = {
            node: progress.match
            for node, progress in self.core.progress.items()
            if node in peers
            and (among is None or node in among)
            and peers[node].connected
            and self.core.configuration.is_voter(node)
            and node not in self.bans.banned
        }
        return max(matches, key=lambda node: matches[node], default=None)

    def transfer_to(self, node: NodeId) -> None:
        """Begins to hand leadership to a node; raises what Raft.transfer_leadership raises.

        That may be NotLeader although `leads` was just true: a tick that is due may end the lead.
        """
        self._ticker.catch_up()
        self.core.transfer_leadership(node)
        self.advance()

    def transfer_leadership(self, among: Collection[NodeId] | None = None) -> None:
        """Begins to hand leadership to the most up-to-date voter, if any is reachable."""
        furthest = self.furthest_voter(among)
        if furthest is None:
            return
        try:
            self.transfer_to(furthest)
        except ConsensusError as error:
            logger.warning("cannot transfer leadership", extra={"reason": str(error)})

    async def hand_over(self) -> None:
        """Hands over leadership, and waits until that has succeeded or failed."""
        self.transfer_leadership()
        for _ in range(self.max_hand_over_ticks):
            if not self.leads or self.core.transferee is None:
                return
            await asyncio.sleep(self.tick_s)

    def read_index(self, context: bytes) -> None:
        """Requests the height from which a read may be served; raises as Raft.read_index does."""
        self._ticker.catch_up()
        self.core.read_index(context)
        self.advance()

    def applied(self, index: Index) -> None:
        """Notifies the core that everything up to this height is executed."""
        self._change_core(lambda: self.core.applied(index))

    def snapshot_failed(self, offer: SnapshotToInstall) -> None:
        """Notifies the core that an offered snapshot could not be installed."""
        self._change_core(lambda: self.core.snapshot_failed(offer.snapshot))

    def halt_for(self, offer: SnapshotToInstall) -> bool:
        """Halts the core if this snapshot is still wanted, and returns whether it is.

        The log's entries at and above the snapshot's index are about to be discarded. None of them
        was ever committed (otherwise the core would no longer want the snapshot); but from now on
        no entry may be added and acknowledged.
        """
        wanted = self.core.pending_snapshot == offer.snapshot
        self._halted = self._halted or wanted
        return wanted

    def lost(self, peer: NodeId) -> None:
        """Notifies the core that messages to a peer were lost."""
        self._change_core(lambda: self.core.unreachable(peer))

    def disconnected(self, peer: NodeId) -> None:
        """Notifies the core that the last stream on which a peer sends to us is gone."""
        self._change_core(lambda: self.core.disconnected(peer))

    def ban(self, leader: NodeId) -> None:
        """Bans the leader: this node neither follows nor elects it for a while.

        To the core this is a network cut between the two, which is safe whoever is right.
        """
        self.bans.begin(leader)
        self.disconnected(leader)

    def note_acknowledged(self, memory: PeerMemory) -> None:
        """Records, as leader, how much of the committed log each peer has acknowledged."""
        if self.leads:
            for node, progress in self.core.progress.items():
                memory.acknowledged(node, min(progress.match, self.core.commit))

    def advance(self) -> None:
        """Carries out all pending work of the core."""
        core = self.core
        if self._halted:
            return
        while (ready := core.ready()) is not None:
            self.transport.send(ready.messages)
            if ready.persist is not None:
                if ready.persist.entries:
                    self.arrivals.note(ready.persist.entries[0].index, self.clock.now_us())
                    self.unexecuted_puts.logged(ready.persist.entries, self.blocks.get)
                    self.unexecuted_binds.logged(ready.persist.entries, self.blocks.get)
                self._persists.append(ready.persist)
                self._has_persists.set()
            if ready.committed:
                self.committed.put_nowait(ready.committed)
            if ready.snapshot is not None:
                self.callbacks.snapshot_offered(ready.snapshot)
            for read in ready.reads:
                self.callbacks.read_answered(read.context, read.index)
            for context in ready.aborted_reads:
                self.callbacks.read_answered(context, None)
        self._ticker.wake_after(core.ticks_until_due)
        self._report_leadership_change()

    def _change_core(self, change: Callable[[], None]) -> None:
        """Changes the core and advances. A fault of the core stops the node, whoever called."""
        try:
            self._ticker.catch_up()
            change()
            self.advance()
        except Exception as error:  # noqa: BLE001 - passed on to `run`, which it ends
            if not self._fault.done():
                self._fault.set_exception(error)

    async def _watch_for_faults(self) -> None:
        await self._fault

    def _tick(self) -> None:
        if self._halted:
            return
        self._ticks_until_round_trips -= 1
        if self._ticks_until_round_trips <= 0:
            self._ticks_until_round_trips = int(_ROUND_TRIPS_EVERY_S / self.tick_s)
            round_trips_s = self.transport.round_trips()
            self.core.set_round_trips(
                {node: math.ceil(seconds / self.tick_s) for node, seconds in round_trips_s.items()}
            )
        self.bans.tick(self.core.leader)
        self.core.tick()

    async def _write_log(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            await self._has_persists.wait()
            self._has_persists.clear()
            persists = self._persists
            self._persists = []
            await loop.run_in_executor(self.disk, self._write_all, persists)
            for persist in persists:
                self.core.persisted(persist.sequence)
                self.transport.send(persist.messages)
            self.callbacks.written()
            self.advance()

    def _write_all(self, persists: Sequence[Persist]) -> None:
        for persist in persists:
            when_files_open(self.log.write, persist)

    def _without_future_blocks(self, message: Append) -> Append:
        """Cuts off the entries whose block time is too far ahead of this node's clock.

        The core acknowledges only the entries that remain. The leader sends the rest again, and by
        then the clocks may agree. Blocks that other nodes have executed are accepted whatever their
        time: most clocks may have been wrong while this node was away.
        """
        undecided = self.undecided(message)
        latest_us = self.clock.now_us() + self.limits().max_clock_lead_us
        times_us = [self.blocks.get(entry).body.time_us for entry in undecided]
        future = [position for position, time_us in enumerate(times_us) if time_us > latest_us]
        if future:
            agreed_size = self.callbacks.agreed_size()
            future = [position for position in future if undecided[position].index >= agreed_size]
        if future:
            first = future[0]
            ahead_us = times_us[first] - self.clock.now_us()
            self.withheld = Withheld((message.term, message.sender), ahead_us)
            return replace(message, entries=message.entries[: first - len(undecided)])
        if undecided:
            self.withheld = None
        return message

    def _report_leadership_change(self) -> None:
        core = self.core
        leadership = (core.term, core.leader, self.leads)
        if leadership == self._reported_leadership:
            return
        if self.leads:
            self.first_index_led = core.last_index
        self._reported_leadership = leadership
        self.callbacks.leadership_changed()
