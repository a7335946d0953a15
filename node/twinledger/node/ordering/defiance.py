"""Which nodes this one neither elects nor follows for a while: a majority left them for cause.

Everything else that they send is heard, so that others can be elected and order with them. And
whenever nobody leads for long, all are heard again: maybe nobody else can lead, or the others
follow one of them.
"""

from collections import Counter
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import (
    Append,
    Heartbeat,
    Message,
    NodeId,
    PreVoteRequest,
    SnapshotOffer,
    TimeoutNow,
    VoteRequest,
)

_FIRST_TICKS: Final = 3_000
"""For the first time: a minute, at 20 ms a tick."""
_DOUBLED: Final = 4
"""So many times at most, once each time that the node is left again."""
_LEADERLESS_TICKS: Final = 60
"""Four election timeouts: others are chosen by then, or it takes one of these."""

_OF_LEADERS: Final = (
    Append,
    Heartbeat,
    PreVoteRequest,
    SnapshotOffer,
    TimeoutNow,
    VoteRequest,
)
"""What leaders send, and who wants to lead."""


@dataclass(slots=True)
class Defiance:
    """The nodes that are defied; time is counted in ticks."""

    _left: Counter[NodeId] = field(default_factory=Counter)
    """How often each was left."""
    _ticks: dict[NodeId, int] = field(default_factory=dict)
    """How long each is defied from now on."""
    _leaderless: int = 0

    def begin(self, leader: NodeId) -> None:
        """Defy a node, for longer each time."""
        self._ticks[leader] = _FIRST_TICKS << min(self._left[leader], _DOUBLED)
        self._left[leader] += 1
        self._leaderless = 0

    def refuses(self, message: Message) -> bool:
        """Whether a message is not to be heard."""
        return message.sender in self._ticks and isinstance(message, _OF_LEADERS)

    def tick(self, leader: NodeId | None) -> None:
        """Let time pass while this node leads, or is led by another, or nobody is known to lead."""
        self._leaderless = 0 if leader else self._leaderless + 1
        if self.leaderless:
            self._ticks.clear()
        self._ticks = {node: left - 1 for node, left in self._ticks.items() if left > 1}

    @property
    def leaderless(self) -> bool:
        """Whether nobody has led this node for long."""
        return self._leaderless >= _LEADERLESS_TICKS

    @property
    def defied(self) -> dict[NodeId, int]:
        """The nodes that are defied now, and for how many ticks."""
        return self._ticks
