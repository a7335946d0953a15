"""What time it is: for everything in a node that needs the time of day.

A machine's clock may be wrong, and nobody there notices. So nodes send each other clock signals, as
NTP (RFC 5905) does, and each goes by the median of all clocks that it can ask, its own included. As
long as most are right so is every node, whatever its own machine says.

Each clock is kept as how far it is ahead of this machine's timer, which nobody sets. If a machine's
clock leaps, only its own vote changes; and the clock of a node that is off or cut off counts as it
was, for nobody could else tell whose is wrong when two are left.
"""

import time
from collections import deque
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from twinledger.consensus import NodeId
from twinledger.v1.peer_service_pb2 import ClockSignal

SIGNAL_S: Final = 2.0
"""Between two signals to a node."""
_ROUND_TRIP_US_MAX: Final = 2_000_000
"""A slower signal says too little about the time."""
_KEPT: Final = 8
"""Measurements of one clock: the one that travelled fastest counts."""
WRONG_US: Final = 2_000_000
"""A clock that is further from the others is to be set."""
_YIELDS_US_MAX: Final = 600_000_000
"""How far back a leader dates its blocks for a node whose clock is behind."""
_COMPARING_US: Final = 10_000_000
"""By then a node that starts has heard those that are up, and all know of a clock that was set."""
_DRIFT_US: Final = 20_000
"""How far two clocks that nobody sets come apart while so many are made, at most."""


def machine_us() -> int:
    """Return what this machine's clock says, in microseconds since 1970."""
    return time.time_ns() // 1000


def _timer_us() -> int:
    # The monotonic clock stands still while a machine sleeps, and the others' clocks do not.
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1000


class _Measurement(NamedTuple):
    """A clock as one signal told it, and at most half the round trip wrong."""

    ahead_us: int
    """How far it is ahead of this machine's timer."""
    round_trip_us: int

    def agrees(self, other: "_Measurement") -> bool:
        """Return whether both can be of one clock that was not set in between."""
        error_us = (self.round_trip_us + other.round_trip_us) // 2 + _DRIFT_US
        return abs(self.ahead_us - other.ahead_us) <= error_us


@dataclass(slots=True)
class _PeerClock:
    """What the signals of one node say."""

    newest: tuple[int, int] | None = None
    """Its timer in its newest signal, and this machine's when that came."""
    measurements: deque[_Measurement] = field(default_factory=lambda: deque(maxlen=_KEPT))

    @property
    def best(self) -> _Measurement | None:
        return min(self.measurements, key=lambda each: each.round_trip_us, default=None)

    def measure(self, signal: ClockSignal, timer_us: int) -> None:
        """Take a signal that came now and echoes one of this node's."""
        round_trip_us = timer_us - signal.echoed_us - signal.held_us
        if not 0 <= round_trip_us <= _ROUND_TRIP_US_MAX:
            return
        new = _Measurement(signal.time_us + round_trip_us // 2 - timer_us, round_trip_us)
        if not all(new.agrees(kept) for kept in self.measurements):
            self.measurements.clear()
        self.measurements.append(new)


@dataclass(slots=True)
class Clock:
    """The clock of a node. Any thread may read the time; the rest is the event loop's."""

    machine_us: Callable[[], int] = machine_us
    timer_us: Callable[[], int] = _timer_us
    _peers: dict[NodeId, _PeerClock] = field(default_factory=dict)
    _gone: dict[NodeId, int] = field(default_factory=dict)
    """How far the clocks of those were ahead of this machine's timer to whom there is no stream."""
    _others: Mapping[NodeId, int] = field(default_factory=dict)
    """How far the clocks of the other nodes are ahead of it."""
    _confirmed_at_us: int = field(init=False)
    """This machine's timer when most clocks last confirmed the time; at first, at the start."""

    def __post_init__(self) -> None:
        """Begin to compare clocks."""
        self._confirmed_at_us = self.timer_us()

    def now_us(self) -> int:
        """Return the time, in microseconds since 1970: data for blocks, never for safety."""
        timer_us = self.timer_us()
        return timer_us + self._median(self.machine_us() - timer_us)

    def block_time_us(self, others: Collection[NodeId], needed: int, lead_us: int) -> int | None:
        """Return the time for a new block: of two middle clocks the one that is behind.

        A node that goes by that one would else withhold the block, and of two nodes neither knows
        whose clock is right. A liar can use this to keep alive what has expired, so it has a bound.

        None unless so many of the others are known to go by clocks that this time leads by so
        little. What a leader has in its log it cannot take back: they would withhold it, and all
        that comes after it, until its time has come, however soon the wrong clock is set.
        """
        timer_us = self.timer_us()
        own = self.machine_us() - timer_us
        low, high = self._middle(own)
        ahead_us = max(low, self._median(own) - _YIELDS_US_MAX)
        clocks = [self._others[node] for node in others if node in self._others]
        taking = sum(ahead_us - min(max(each, low), high) <= lead_us for each in clocks)
        return timer_us + ahead_us if taking >= needed else None

    def _median(self, own: int) -> int:
        """Return how far the time is ahead of this machine's timer, if its clock is so by `own`."""
        low, high = self._middle(own)
        return min(max(own, low), high)

    def _middle(self, own: int) -> tuple[int, int]:
        every = sorted((*self._others.values(), own))
        return every[(len(every) - 1) // 2], every[len(every) // 2]

    def machine_ahead_us(self) -> int:
        """Return how far this machine's clock is ahead of the time."""
        own = self.machine_us() - self.timer_us()
        return own - self._median(own)

    def ahead_us(self) -> dict[NodeId, int]:
        """Return how far the clock of each connected node is ahead of the time."""
        ahead_us = self.now_us() - self.timer_us()
        return {node: best.ahead_us - ahead_us for node, best in self._best().items()}

    def source(self) -> str:
        """Return by what this node knows the time, for a sentence that judges a clock by it."""
        if not self._others:
            return "this node's time"
        if self.is_confirmed():
            return "the clocks of most nodes"
        return "this node's time, which most clocks do not confirm"

    def is_comparing(self) -> bool:
        """Return whether the next signals may move the time: after a start, or a clock's leap."""
        recent = self.timer_us() - self._confirmed_at_us < _COMPARING_US
        return recent and not self.is_confirmed()

    def is_confirmed(self) -> bool:
        """Return whether most clocks agree with the time."""
        own = self.machine_us() - self.timer_us()
        every, now = (own, *self._others.values()), self._median(own)
        return 2 * sum(abs(each - now) <= WRONG_US for each in every) > len(every) > 1

    def signal(self, node: NodeId) -> ClockSignal:
        """Return the signal that a node is to get at this moment."""
        timer_us = self.timer_us()
        signal = ClockSignal(time_us=self.machine_us(), timer_us=timer_us)
        peer = self._peers.get(node)
        if peer is not None and peer.newest is not None:
            signal.echoed_us, came_us = peer.newest
            signal.held_us = timer_us - came_us
        return signal

    def received(self, node: NodeId, signal: ClockSignal) -> bool:
        """Take a signal of a node; return whether it is the first, which is answered at once."""
        timer_us, peer = self.timer_us(), self._peers.setdefault(node, _PeerClock())
        first, peer.newest = peer.newest is None, (signal.timer_us, timer_us)
        if signal.HasField("echoed_us"):
            peer.measure(signal, timer_us)
            self._count()
        return first

    def lost(self, node: NodeId) -> None:
        """Measure a node no more: there is no stream to it. Its clock counts as it was."""
        peer = self._peers.pop(node, None)
        if peer is not None and peer.best is not None:
            self._gone[node] = peer.best.ahead_us
            self._count()

    def forget(self, node: NodeId) -> None:
        """Count the clock of a node no more: it is not on record."""
        self._peers.pop(node, None)
        self._gone.pop(node, None)
        self._count()

    def round_trips(self) -> dict[NodeId, float]:
        """Return how many seconds a message took to each node and back, last time."""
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
            # An even number of clocks can tie, and one less bears as many wrong ones. The one that
            # was heard longest ago is left out: it may have been set since.
            del others[next(iter(self._gone))]
        self._others = others
        if self.is_confirmed():
            self._confirmed_at_us = self.timer_us()
