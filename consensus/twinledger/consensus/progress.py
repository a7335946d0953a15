"""The leader's view of one follower, and the flow control towards it.

PROBE: the follower's match index is unknown; one Append at a time. REPLICATE: it is known; Appends
are pipelined. SNAPSHOT: the follower needs compacted entries; none are sent until the snapshot
succeeds or fails. All transitions are in this module.
"""

from collections import deque
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from twinledger.consensus.messages import Snapshot
from twinledger.consensus.types import START, Index


class Inflight:
    """The Appends that were sent and not yet acknowledged, oldest first."""

    __slots__ = ("_bytes", "_max_bytes", "_max_messages", "_sent")

    def __init__(self, max_messages: int, max_bytes: int) -> None:
        self._max_messages = max_messages
        self._max_bytes = max_bytes
        self._sent: deque[tuple[Index, int]] = deque()
        self._bytes = 0

    @property
    def full(self) -> bool:
        """Whether nothing more may be sent. An empty window always has room for one message."""
        return len(self._sent) >= self._max_messages or self._bytes >= self._max_bytes

    @property
    def messages(self) -> int:
        """The number of messages in flight."""
        return len(self._sent)

    def add(self, last_index: Index, size: int) -> None:
        """Records a message whose last entry is `last_index`."""
        self._sent.append((last_index, size))
        self._bytes += size

    def free_to(self, index: Index) -> None:
        """Releases every message that an acknowledgement of `index` covers."""
        while self._sent and self._sent[0][0] <= index:
            self._bytes -= self._sent.popleft()[1]

    def clear(self) -> None:
        """Releases all messages."""
        self._sent.clear()
        self._bytes = 0


class ProgressState(StrEnum):
    """How the leader sends to a follower."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


PROBE: Final = ProgressState.PROBE
REPLICATE: Final = ProgressState.REPLICATE
SNAPSHOT: Final = ProgressState.SNAPSHOT


@dataclass(slots=True)
class CatchUp:
    """One catch-up round (dissertation, section 4.2.1): reach the leader's then last index."""

    target: Index
    ticks: int = 0


@dataclass(slots=True)
class Progress:
    """One follower, as its leader sees it."""

    next: Index
    """The next entry to send."""
    inflight: Inflight
    catch_up: CatchUp
    match: Index = START
    """The follower's log equals ours up to here, durably. Only an acceptance moves it, upwards."""
    state: ProgressState = PROBE
    paused: bool = False
    """In PROBE: one Append is in flight, so wait for the response."""
    probe_end: Index = START
    """In PROBE: the last index of that Append."""
    nudge: bool = False
    """In REPLICATE: send an Append even without new entries, to detect lost ones."""
    silent_ticks: int = 0
    """Ticks since it was heard from."""
    answered: bool = False
    """Whether it has answered this leader."""
    match_at_beat: Index | None = None
    """`match` at the last heartbeat response. No progress between two responses means loss."""
    acked_round: int = 0
    """The newest heartbeat round it has acknowledged."""
    removed_at: Index | None = None
    """The index of its committed removal. It is sent nothing above that."""
    commit_sent: Index = START
    """The commit index that it was sent, capped at the last entry it was sent."""
    snapshot: Snapshot | None = None
    """In SNAPSHOT: the offered snapshot."""
    snapshot_ticks: int = 0
    """In SNAPSHOT: ticks since the offer."""
    caught_up: bool = False
    """It has finished a round of catching up within one election timeout."""

    def become_probe(self) -> None:
        """Probes again for the match index. The commit index will be sent again too."""
        self._enter(PROBE)
        self.next = Index(self.match + 1)

    def become_replicate(self) -> None:
        """Starts pipelining from the known match index."""
        self._enter(REPLICATE)
        self.next = Index(self.match + 1)

    def become_snapshot(self, snapshot: Snapshot) -> None:
        """Stops sending entries until the offered snapshot succeeds or fails."""
        self._enter(SNAPSHOT)
        self.snapshot = snapshot

    def _enter(self, state: ProgressState) -> None:
        self.state = state
        self.paused, self.probe_end = False, START
        self.nudge = False
        self.snapshot, self.snapshot_ticks = None, 0
        self.commit_sent = START
        self.inflight.clear()

    def accept(self, index: Index) -> bool:
        """Handles an acknowledgement of `index`. Returns False if it is stale or a duplicate."""
        self.silent_ticks = 0
        if index < self.match or (index == self.match and self.state is REPLICATE):
            self.inflight.free_to(index)
            return False
        advanced = index > self.match
        self.match = index
        if self.state is PROBE and index < self.probe_end:
            # It accepted only a part: the rest waits for its driver's verdict. Without progress,
            # retry only after its next heartbeat response, or both nodes would spin.
            self.next = Index(index + 1)
            self.paused = not advanced
        elif self.state is REPLICATE:
            self.inflight.free_to(index)
            self.next = max(self.next, Index(index + 1))
        elif self.snapshot is None or index >= self.snapshot.index:
            self.become_replicate()
        return True

    def is_probed(self, previous_index: Index) -> bool:
        """Returns whether a rejection with this `previous_index` answers the current probe."""
        return self.state is PROBE and previous_index == self.next - 1

    def reject(self, previous_index: Index, may_match: Index) -> None:
        """Handles a rejection of the Append after `previous_index`. Never changes `match`."""
        self.silent_ticks = 0
        if self.state is REPLICATE and previous_index > self.match:
            self.become_probe()
        elif self.is_probed(previous_index):
            lower = min(previous_index, Index(may_match + 1))
            lower = max(lower, Index(self.match + 1))
            # If it rejects what it has acknowledged, retry after its next heartbeat response.
            self.next, self.paused = lower, lower == self.next

    def sent(self, last_index: Index, size: int) -> None:
        """Records an Append that ends at `last_index` and carries `size` bytes of entries."""
        self.nudge = False
        if self.state is PROBE:
            self.paused, self.probe_end = True, last_index
        elif last_index >= self.next:
            self.next = Index(last_index + 1)
            self.inflight.add(last_index, size)

    def tick(self, last_index: Index, ticks_allowed: int) -> None:
        """Advances the timers. A follower that is silent or lags for too long is not caught up."""
        self.silent_ticks += 1
        self.catch_up.ticks += 1
        self.judge_catch_up(last_index, ticks_allowed)
        if self.silent_ticks > ticks_allowed or self.catch_up.ticks > ticks_allowed:
            self.caught_up = False

    def judge_catch_up(self, last_index: Index, ticks_allowed: int) -> None:
        """Ends a catch-up round that reached its target, and begins the next."""
        if self.match >= self.catch_up.target:
            self.caught_up = self.catch_up.ticks <= ticks_allowed
            self.catch_up.target, self.catch_up.ticks = last_index, 0
