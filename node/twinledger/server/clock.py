"""The node's time of day, agreed with the other nodes.

A machine's clock can be wrong without anyone noticing. So nodes exchange clock signals, as NTP (RFC
5905) does, and each uses the median of all clocks that it knows, including its own. As long as most
clocks are right, every node has the right time.

Each clock is stored as its offset from this machine's timer, which cannot be set. If a machine's
clock jumps, only its own vote changes. The clock of a node that is down or unreachable keeps
counting with its last offset: otherwise two remaining nodes could not tell whose clock is wrong.
"""

import time
from collections import deque
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from twinledger.consensus import NodeId
from twinledger.v1.peer_service_pb2 import ClockSignal

SIGNAL_S: Final = 2.0
"""The interval between two signals to a node."""
_ROUND_TRIP_US_MAX: Final = 2_000_000
"""A signal with a longer round trip is too imprecise to use."""
_KEPT: Final = 8
"""The number of measurements kept for each clock. The one with the shortest round trip is used."""
WRONG_US: Final = 2_000_000
"""A clock that differs from the others by more than this needs to be set."""
_YIELDS_US_MAX: Final = 600_000_000
"""The most that a leader dates its blocks back for a node whose clock is behind."""
_COMPARING_US: Final = 10_000_000
"""The time in which a starting node hears all running ones, and all learn that a clock was set."""
_DRIFT_US: Final = 20_000
"""The most that two clocks drift apart during `_KEPT` measurements, if neither is set."""
_TIMER: Final[int] = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""It runs on while the machine sleeps, as the others' clocks do. CLOCK_MONOTONIC does so on macOS,
but not on Linux."""


def machine_us() -> int:
    """Returns this machine's clock, in microseconds since 1970."""
    return time.time_ns() // 1000


def _timer_us() -> int:
    return time.clock_gettime_ns(_TIMER) // 1000


class _Measurement(NamedTuple):
    """The offset of a clock by one signal. Its error is at most half the round trip."""

    ahead_us: int
    """How far the clock is ahead of this machine's timer."""
    round_trip_us: int

    def agrees(self, other: "_Measurement") -> bool:
        """Returns whether both measurements fit one clock that was not set in between."""
        error_us = (self.round_trip_us + other.round_trip_us) // 2 + _DRIFT_US
        return abs(self.ahead_us - other.ahead_us) <= error_us


@dataclass(slots=True)
class _PeerClock:
    """The measurements of one peer's clock."""

    newest: tuple[int, int] | None = None
    """The peer's timer in its newest signal, and this machine's timer when that arrived."""
    measurements: deque[_Measurement] = field(default_factory=lambda: deque(maxlen=_KEPT))

    @property
    def best(self) -> _Measurement | None:
        return min(
            self.measurements, key=lambda measurement: measurement.round_trip_us, default=None
        )

    def measure(self, signal: ClockSignal, timer_us: int) -> None:
        """Records a signal that has just arrived and that echoes one of this node's."""
        round_trip_us = timer_us - signal.echoed_us - signal.held_us
        if not 0 <= round_trip_us <= _ROUND_TRIP_US_MAX:
            return
        new = _Measurement(signal.time_us + round_trip_us // 2 - timer_us, round_trip_us)
        if not all(new.agrees(earlier) for earlier in self.measurements):
            self.measurements.clear()
        self.measurements.append(new)


@dataclass(slots=True)
class Clock:
    """A node's clock. Any thread may read the time; only the event loop may do the rest."""

    machine_us: Callable[[], int] = machine_us
    timer_us: Callable[[], int] = _timer_us
    skipped_us: int = 0
    """How far a test ledger has been advanced. It is 0 in every other node."""
    _peers: dict[NodeId, _PeerClock] = field(default_factory=dict)
    _gone: dict[NodeId, int] = field(default_factory=dict)
    """The last offsets from this machine's timer of the nodes to which there is no stream."""
    _others: Mapping[NodeId, int] = field(default_factory=dict)
    """The offsets from this machine's timer of all other clocks that count."""
    _confirmed_at_us: int = field(init=False)
    """This machine's timer when most clocks last confirmed the time, or else at start-up."""

    def __post_init__(self) -> None:
        """Starts comparing clocks."""
        self._confirmed_at_us = self.timer_us()

    def now_us(self) -> int:
        """Returns the time in microseconds since 1970. Safety never depends on it."""
        return self.real_us() + self.skipped_us

    def real_us(self) -> int:
        """Returns the time without `skipped_us`, for what clients compare with their own clocks."""
        timer_us = self.timer_us()
        return timer_us + self._median(self.machine_us() - timer_us)

    def reached_us(self, nodes: int) -> int:
        """Returns a time that most clocks of `nodes` nodes have reached; 0 if unknown."""
        timer_us = self.timer_us()
        clocks_us = sorted((*self._others.values(), self.machine_us() - timer_us), reverse=True)
        return (
            timer_us + clocks_us[nodes // 2] + self.skipped_us if nodes // 2 < len(clocks_us) else 0
        )

    def block_time_us(self, others: Collection[NodeId], needed: int, lead_us: int) -> int | None:
        """Returns the time for a new block: of two middle clocks, the one that is behind.

        Otherwise a node that follows the slower clock would withhold the block, and with two nodes
        neither knows whose clock is right. A liar could use this to keep expired things alive, so
        the amount is bounded.

        Returns None unless `needed` of the `others` are known to use a time that this one exceeds
        by at most `lead_us`. A leader cannot take a block back out of its log. The others would
        withhold it, and all later ones, until its time has come, even if the wrong clock is
        corrected at once.
        """
        timer_us = self.timer_us()
        own = self.machine_us() - timer_us
        low, high = self._middle(own)
        ahead_us = max(low, self._median(own) - _YIELDS_US_MAX)
        clocks = [self._others[node] for node in others if node in self._others]
        accepting = sum(ahead_us - min(max(clock, low), high) <= lead_us for clock in clocks)
        return timer_us + ahead_us + self.skipped_us if accepting >= needed else None

    def _median(self, own: int) -> int:
        """Returns the agreed time's offset from the timer, given the offset `own` of this clock."""
        low, high = self._middle(own)
        return min(max(own, low), high)

    def _middle(self, own: int) -> tuple[int, int]:
        clocks_us = sorted((*self._others.values(), own))
        return clocks_us[(len(clocks_us) - 1) // 2], clocks_us[len(clocks_us) // 2]

    def machine_ahead_us(self) -> int:
        """Returns how far this machine's clock is ahead of the agreed time."""
        own = self.machine_us() - self.timer_us()
        return own - self._median(own)

    def ahead_us(self) -> dict[NodeId, int]:
        """Returns how far the clock of each connected node is ahead of the agreed time."""
        ahead_us = self.real_us() - self.timer_us()
        return {node: best.ahead_us - ahead_us for node, best in self._best().items()}

    def source(self) -> str:
        """Returns the source of this node's time in words, for messages about a wrong clock."""
        if not self._others:
            return "this node's time"
        if self.is_confirmed():
            return "the clocks of most nodes"
        return "this node's time, which most clocks do not confirm"

    def is_comparing(self) -> bool:
        """Returns whether the next signals may move the time, as after a start or a jump."""
        recent = self.timer_us() - self._confirmed_at_us < _COMPARING_US
        return recent and not self.is_confirmed()

    def is_confirmed(self) -> bool:
        """Returns whether most clocks are close to the agreed time."""
        own = self.machine_us() - self.timer_us()
        clocks_us = (own, *self._others.values())
        now = self._median(own)
        return 2 * sum(abs(time_us - now) <= WRONG_US for time_us in clocks_us) > len(clocks_us) > 1

    def signal(self, node: NodeId) -> ClockSignal:
        """Returns the signal to send to a node now."""
        timer_us = self.timer_us()
        signal = ClockSignal(time_us=self.machine_us(), timer_us=timer_us)
        peer = self._peers.get(node)
        if peer is not None and peer.newest is not None:
            signal.echoed_us, came_us = peer.newest
            signal.held_us = timer_us - came_us
        return signal

    def received(self, node: NodeId, signal: ClockSignal) -> bool:
        """Records a node's signal. Returns whether it is the first, which is answered at once."""
        timer_us = self.timer_us()
        peer = self._peers.setdefault(node, _PeerClock())
        first = peer.newest is None
        peer.newest = (signal.timer_us, timer_us)
        if signal.HasField("echoed_us"):
            peer.measure(signal, timer_us)
            self._count()
        return first

    def lost(self, node: NodeId) -> None:
        """Stops measuring a node whose stream is down. Its clock keeps its last offset."""
        peer = self._peers.pop(node, None)
        if peer is not None and peer.best is not None:
            self._gone[node] = peer.best.ahead_us
            self._count()

    def forget(self, node: NodeId) -> None:
        """Stops counting the clock of a node that is no longer in the node records."""
        self._peers.pop(node, None)
        self._gone.pop(node, None)
        self._count()

    def round_trips(self) -> dict[NodeId, float]:
        """Returns the last measured round trip to each node, in seconds."""
        return {
            node: peer.measurements[-1].round_trip_us / 1e6
            for node, peer in self._peers.items()
            if peer.measurements
        }

    def _best(self) -> dict[NodeId, _Measurement]:
        return {node: best for node, peer in self._peers.items() if (best := peer.best)}

    def _count(self) -> None:
        measured = {node: best.ahead_us for node, best in self._best().items()}
        self._gone = {node: ahead for node, ahead in self._gone.items() if node not in measured}
        others = self._gone | measured
        if self._gone and len(others) > 1 and len(others) % 2:
            # An even number of clocks can tie, and one fewer tolerates as many wrong ones. Leave
            # out the one that was heard longest ago: it may have been set since.
            del others[next(iter(self._gone))]
        self._others = others
        if self.is_confirmed():
            self._confirmed_at_us = self.timer_us()
