"""Temporary bans of leaders that a majority abandoned: this node neither elects nor follows them.

All other messages of a banned node are accepted, so that it can help elect another leader and
commit its entries. All bans are lifted when there is no leader for long, because maybe only a
banned node can lead, or the others follow one.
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
"""The length of a first ban: a minute, at 20 ms a tick."""
_MAX_DOUBLINGS: Final = 4
"""Each further ban of a node is twice as long, up to this many doublings."""
_LEADERLESS_TICKS: Final = 60
"""Four election timeouts: by then another leader is elected, or a banned node is needed."""

_LEADERSHIP_MESSAGES: Final = (
    Append,
    Heartbeat,
    PreVoteRequest,
    SnapshotOffer,
    TimeoutNow,
    VoteRequest,
)
"""The messages of leaders and candidates."""


@dataclass(slots=True)
class LeaderBans:
    """The banned nodes. Time is counted in ticks."""

    _times_banned: Counter[NodeId] = field(default_factory=Counter)
    """How often each node was banned."""
    _ticks: dict[NodeId, int] = field(default_factory=dict)
    """The remaining ticks of each ban."""
    _leaderless: int = 0

    def begin(self, leader: NodeId) -> None:
        """Bans a node, for longer each time."""
        self._ticks[leader] = _FIRST_TICKS << min(self._times_banned[leader], _MAX_DOUBLINGS)
        self._times_banned[leader] += 1
        self._leaderless = 0

    def refuses(self, message: Message) -> bool:
        """Returns whether a message must be dropped because its sender is banned."""
        return message.sender in self._ticks and isinstance(message, _LEADERSHIP_MESSAGES)

    def tick(self, leader: NodeId | None) -> None:
        """Advances time by one tick. `leader` is None while no leader is known."""
        self._leaderless = 0 if leader else self._leaderless + 1
        if self.leaderless:
            self._ticks.clear()
        self._ticks = {
            node: remaining - 1 for node, remaining in self._ticks.items() if remaining > 1
        }

    @property
    def leaderless(self) -> bool:
        """Whether this node has had no leader for long."""
        return self._leaderless >= _LEADERLESS_TICKS

    @property
    def banned(self) -> dict[NodeId, int]:
        """The currently banned nodes, with the remaining ticks of their bans."""
        return self._ticks
