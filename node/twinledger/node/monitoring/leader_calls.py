"""Counts which nodes call for another leader, and whether they are enough.

A call names a term and its leader, so that it dies with them, and is repeated while it stands.
Enough is a majority of those who order: fewer could not elect anybody else, and one member alone
can depose nobody.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import Configuration, NodeId
from twinledger.consensus.quorum import WON, joint_vote
from twinledger.node.monitoring.order_alarm import Leadership

REPEAT_S: Final = 1.0
"""How often a standing call is sent again."""
_COUNTS_S: Final = 5.0
"""How long one counts that is not."""


@dataclass(slots=True)
class LeaderCalls:
    """The newest call of every node; times are monotonic seconds that are handed in."""

    _calls: dict[NodeId, tuple[Leadership, float]] = field(default_factory=dict)

    def note(self, caller: NodeId, leadership: Leadership, now_s: float) -> None:
        """Take a call, in the place of the caller's before."""
        self._calls[caller] = leadership, now_s

    def standing(self, now_s: float) -> dict[NodeId, Leadership]:
        """Return the calls that count now, by caller."""
        return {
            caller: against
            for caller, (against, at_s) in self._calls.items()
            if now_s - at_s < _COUNTS_S
        }

    def against(self, leadership: Leadership | None, now_s: float) -> frozenset[NodeId]:
        """Return whose calls against this leadership count now."""
        calls = self.standing(now_s)
        return frozenset(caller for caller, against in calls.items() if against == leadership)


def enough(configuration: Configuration, callers: Collection[NodeId]) -> bool:
    """Whether these are a majority of those who order; of both sets while they change."""
    calls = dict.fromkeys(callers, True)
    return joint_vote(configuration.voters, configuration.outgoing, calls) is WON
