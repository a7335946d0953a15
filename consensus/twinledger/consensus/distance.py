"""How long to wait for nodes that are far from this one, and from each other.

Votes take a round trip, and so does the first answer to a new leader: who counts the others as gone
before is never led for long. What takes more of them has more time.
"""

from collections.abc import Mapping
from typing import Final

from twinledger.consensus import quorum
from twinledger.consensus.core import Core
from twinledger.consensus.types import NodeId

_SLOWEST: Final = 8
"""So many times the shortest election timeout at most: whoever answers late must not have others
wait for a leader without end."""


def longest(core: Core) -> int:
    """Return the most that distance makes of any node's shortest election timeout, in ticks."""
    return _SLOWEST * core.settings.election_ticks


def pace(core: Core, round_trips: Mapping[NodeId, int]) -> None:
    """Take the shortest election timeout that suits the way to a majority without the leader.

    Half a round trip more is for what messages wait. The last leader is left out while nobody
    leads, too: one that lost power seems to be near until its connection is found to be broken.
    """
    core.round_trips = dict(round_trips)
    voters = core.configuration.voters
    others = [node for node in voters if node in round_trips and node != core.node]
    without = [node for node in others if node != core.last_leader]
    needed = quorum.majority(len(voters)) - 1
    enough = without if len(without) >= needed else others
    nearest = sorted([round_trips[node] for node in enough])[:needed]
    least = core.settings.election_ticks
    core.election_ticks = min(max(least, 3 * max(nearest, default=0) // 2), longest(core))


def patience(core: Core, node: NodeId, round_trips: int) -> int:
    """Return how long to wait for what takes so many round trips to a node, in ticks."""
    ticks = core.election_ticks + round_trips * core.round_trips.get(node, 0)
    return min(ticks, longest(core))
