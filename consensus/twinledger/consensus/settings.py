"""The limits of a core. Times are in ticks; the driver decides how long a tick lasts."""

from collections.abc import Callable
from dataclasses import dataclass

from twinledger.consensus.errors import invariant
from twinledger.consensus.types import NodeId


@dataclass(frozen=True, slots=True)
class Settings:
    """Everything that is chosen once, at start."""

    node: NodeId
    next_election_timeout: Callable[[int], int]
    """Draws an election timeout from [n, 2 * n) ticks, where n is the current minimum."""
    election_ticks: int = 10
    """The minimum election timeout on a network without latency; see `Raft.set_round_trips`."""
    heartbeat_ticks: int = 1
    max_append_bytes: int = 1 << 20
    """The size limit of one Append. One entry always fits, however large."""
    max_append_entries: int = 1024
    max_inflight_messages: int = 64
    """Appends in flight to one follower."""
    max_inflight_bytes: int = 16 << 20
    max_uncommitted_bytes: int = 64 << 20
    """Proposals beyond this are refused, unless nothing else is uncommitted."""
    max_committed_bytes_per_ready: int = 8 << 20
    max_cached_bytes: int = 16 << 20
    """Durable entries kept in memory, for followers and for applying."""
    max_pending_reads: int = 1024
    """Per requesting node."""
    initial_voters: tuple[NodeId, ...] = ()
    """The voters of the cluster that this node joins, if its operator knows them before its log."""
    follow_few: bool = False
    """Whether this node, after long without a leader, helps elect a candidate with few signers,
    counting itself. Only an operator can know that the others are gone for good and these are
    honest.
    """

    def __post_init__(self) -> None:
        """Refuses limits under which no progress is possible."""
        invariant(0 < self.heartbeat_ticks < self.election_ticks, "heartbeats must be the faster")
        windows = (self.max_append_entries, self.max_inflight_messages, self.max_inflight_bytes)
        invariant(min(windows) > 0, "every window needs room for one message")
        invariant(self.max_pending_reads > 0, "one read must be able to wait")
