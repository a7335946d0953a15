"""Timeouts that adapt to the round-trip times between the nodes.

Votes take one round trip, and so does the first response to a new leader. With a shorter timeout no
leader would last. Exchanges that need several round trips get more time.
"""

from collections.abc import Mapping
from typing import Final

from twinledger.consensus import quorum
from twinledger.consensus.core import Core
from twinledger.consensus.types import NodeId

_MAX_FACTOR: Final = 8
"""The election timeout grows by at most this factor, so that a node that responds late cannot make
the others wait indefinitely for a leader.
"""


def max_ticks(core: Core) -> int:
    """Returns the upper bound of any node's adapted minimum election timeout, in ticks."""
    return _MAX_FACTOR * core.settings.election_ticks


def adapt(core: Core, round_trips: Mapping[NodeId, int]) -> None:
    """Sets the minimum election timeout from the round trip to a majority without the leader.

    Half a round trip is added for queueing. The last leader is left out even while there is none: a
    node that lost power still seems near until its connection is detected as broken.
    """
    core.round_trips = dict(round_trips)
    voters = core.configuration.voters
    others = [node for node in voters if node in round_trips and node != core.node]
    without = [node for node in others if node != core.last_leader]
    needed = quorum.majority(len(voters)) - 1
    enough = without if len(without) >= needed else others
    nearest = sorted([round_trips[node] for node in enough])[:needed]
    least = core.settings.election_ticks
    core.election_ticks = min(max(least, 3 * max(nearest, default=0) // 2), max_ticks(core))


def timeout_for(core: Core, node: NodeId, round_trips: int) -> int:
    """Returns the timeout in ticks for an exchange of this many round trips with a node."""
    ticks = core.election_ticks + round_trips * core.round_trips.get(node, 0)
    return min(ticks, max_ticks(core))
