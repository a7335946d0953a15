"""One simulated node: its disk, its state and, while it runs, its core."""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from twinledger.consensus import (
    Configuration,
    Index,
    NodeId,
    Raft,
    Role,
    Settings,
    Snapshot,
    Verdict,
)
from twinledger.consensus.types import FOLLOWER, MAX_NUMBER
from twinledger.simulation.disk import Disk
from twinledger.simulation.knobs import TICK_US, Knobs, Lies
from twinledger.simulation.machine import Machine, NodeSet, Operation, OperationId
from twinledger.simulation.randomness import source
from twinledger.simulation.scheduler import Action


@dataclass(frozen=True, slots=True)
class SimulatedSignatures:
    """Signs and verifies for one node. Even a liar signs only as itself."""

    node: NodeId

    def sign(self, statement: bytes) -> bytes:
        """Returns this node's signature."""
        return _signature(self.node, statement)

    def verify(self, node: NodeId, statement: bytes, signature: bytes) -> bool:
        """Returns whether a node signed this."""
        return signature == _signature(node, statement)

    def owner(self, node: NodeId) -> str:
        """Returns the node itself: every node has its own owner here."""
        return node


def _signature(node: NodeId, statement: bytes) -> bytes:
    return hashlib.blake2b(statement, digest_size=8, key=node.encode()[:64]).digest()


@dataclass(slots=True)
class Seen:
    """The observer's latest view of a running core."""

    status: tuple[int, Role, int, int] = (-1, FOLLOWER, 0, 0)
    """Term, role, commit and last index, compared at once because they seldom change."""
    term: int = 0
    commit: int = 0
    led: int = 0
    """The newest term the observer knows this node to have led."""


@dataclass(slots=True)
class Waiting:
    """The pending client requests of a running node. Lost in a crash."""

    writes: set[OperationId] = field(default_factory=set)
    reads: dict[bytes, Operation] = field(default_factory=dict)
    """Reads submitted to the core, by context."""
    confirmed: list[tuple[Index, Operation]] = field(default_factory=list)
    """Confirmed by the core, waiting for the index to be applied."""


class Process:
    """A node that may be up, paused, down, or damaged for good."""

    __slots__ = (
        "_configuration",
        "_knobs",
        "_random",
        "_timeouts",
        "applying",
        "backlog",
        "chunks",
        "damaged",
        "disk",
        "genesis",
        "id",
        "image",
        "incarnation",
        "lies",
        "machine",
        "number",
        "paused",
        "raft",
        "retired",
        "seen",
        "slowness",
        "synced_at",
        "tick_us",
        "unreported",
        "waiting",
    )

    def __init__(
        self,
        number: int,
        name: NodeId,
        genesis: NodeSet,
        configuration: Configuration,
        knobs: Knobs,
        seed: int,
    ) -> None:
        """Creates a node that has never run."""
        self.number = number
        self.id = name
        self.disk = Disk()
        self.machine = Machine(configuration)
        self.genesis = genesis
        self.image: Machine | None = None
        """The state of the newest snapshot."""
        self.chunks: tuple[Snapshot, int] | None = None
        """The snapshot being fetched, and how many of its chunks are stored durably."""
        self.raft: Raft | None = None
        self.incarnation = 0
        """Counts starts and crashes, so that events for an earlier incarnation are ignored."""
        self.paused = False
        self.damaged = False
        self.retired = False
        """Removed from the configuration, known to its operator, and switched off for ever."""
        self.lies = Lies.NOTHING
        """The extent of its operator's lies. Its core, if any, is honest but never campaigns."""
        self.backlog: list[tuple[Action, Any]] = []
        self.tick_us = TICK_US
        self.slowness = 1
        """A factor on the duration of every sync."""
        self.synced_at = 0
        """The time at which the last requested sync ends."""
        self.unreported = 0
        """Persists that the core does not know to be synced."""
        self.applying = False
        """Whether a page of entries is being applied."""
        self.seen = Seen()
        self.waiting = Waiting()
        self._configuration = configuration
        self._knobs = knobs
        self._random = source(seed, f"disk/{name}")
        self._timeouts = source(seed, f"timeouts/{name}")

    @property
    def up(self) -> bool:
        """Whether a core runs here, paused or not."""
        return self.raft is not None

    def start(self, verdict: Callable[[Configuration, Configuration], Verdict]) -> Raft:
        """Recovers the disk and starts a new core.

        Raises:
            StoreDamagedError: the node stays down; it must not vote again.
        """
        self.disk.recover()
        self.incarnation += 1
        applied = Index(self.machine.applied)
        self.seen = Seen(term=self.disk.hard_state.term)
        self.raft = Raft(
            self._settings(),
            self.disk.journal,
            hard_state=self.disk.hard_state,
            commit=max(applied, self.disk.commit),
            applied=applied,
            configuration=self.machine.configuration,
            verdict=verdict,
            signatures=SimulatedSignatures(self.id),
        )
        return self.raft

    def tick(self, raft: Raft) -> None:
        """Advances the core by one tick, after passing it the round-trip times."""
        if far := self._knobs.round_trip_ticks:
            raft.set_round_trips(dict.fromkeys(raft.configuration.voters, far))
        raft.tick()

    def crash(self, *, sync_failed: bool = False) -> None:
        """Crashes by power cut or failed sync. Durable state survives, and some more by luck."""
        self.incarnation += 1
        self.raft = None
        self.paused = False
        self.backlog.clear()
        self.waiting = Waiting()
        self.synced_at = self.unreported = 0
        self.applying = False
        if sync_failed:
            self.disk.fail(self._random)
        else:
            self.disk.cut(self._random, self._knobs.torn_tails)
        self.machine.roll_back(self._random.randint(self.machine.durable, self.machine.applied))

    def wipe(self) -> None:
        """Replaces the whole disk of a stopped node with an empty one."""
        self.disk = Disk()
        self.machine = Machine(self._configuration)
        self.image = self.chunks = None

    def fetched(self, snapshot: Snapshot) -> int:
        """Returns how many chunks of this snapshot are here."""
        if self.chunks is None:
            return 0
        being_fetched, count = self.chunks
        return count if being_fetched == snapshot else 0

    def keep_chunk(self, snapshot: Snapshot) -> None:
        """Stores one more chunk."""
        self.chunks = (snapshot, self.fetched(snapshot) + 1)

    def drop_chunks(self) -> None:
        """Discards the fetched chunks, after installation or failed verification."""
        self.chunks = None

    def _settings(self) -> Settings:
        knobs, timeouts = self._knobs, self._timeouts

        def next_election_timeout(ticks: int) -> int:
            if self.lies is not Lies.NOTHING:
                return MAX_NUMBER
            return ticks + int(timeouts.random() * ticks)

        return Settings(
            node=self.id,
            next_election_timeout=next_election_timeout,
            election_ticks=knobs.election_ticks,
            heartbeat_ticks=knobs.heartbeat_ticks,
            max_append_bytes=knobs.max_append_bytes,
            max_append_entries=knobs.max_append_entries,
            max_inflight_messages=knobs.max_inflight_messages,
            max_inflight_bytes=knobs.max_inflight_bytes,
            max_uncommitted_bytes=knobs.max_uncommitted_bytes,
            max_committed_bytes_per_ready=knobs.max_committed_bytes_per_ready,
            max_cached_bytes=knobs.max_cached_bytes,
            # No operator exists here who could set this when the liveness phase needs it.
            follow_few=knobs.liar is Lies.NOTHING,
        )

    def sync_time(self) -> int:
        """Draws how long the next sync takes, in virtual microseconds."""
        mean = self._knobs.sync_mean_us * self.slowness
        return 1 + int(self._random.expovariate(1.0) * mean)

    def flushes_now(self) -> bool:
        """Draws whether the applied state becomes durable now."""
        return self._random.random() < self._knobs.flushes

    def apply_time(self) -> int:
        """Draws how long applying the next page takes; 0 is at once."""
        mean = self._knobs.apply_mean_us
        return 1 + int(self._random.expovariate(1.0) * mean) if mean else 0
