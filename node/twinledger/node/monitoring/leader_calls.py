"""Counts the nodes that call for another leader.

A call names a term and its leader, so it ends with them, and the caller repeats it while it
applies. It takes a majority of the voters: fewer could not elect anybody else, and one member alone
can depose nobody.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import Configuration, NodeId
from twinledger.consensus.quorum import WON, joint_vote
from twinledger.node.monitoring.order_alarm import Leadership

REPEAT_S: Final = 1.0
"""The interval at which a call is repeated."""
_COUNTS_S: Final = 5.0
"""How long a call counts without being repeated."""


@dataclass(slots=True)
class LeaderCalls:
    """The newest call of every node. The caller passes times, in monotonic seconds."""

    _calls: dict[NodeId, tuple[Leadership, float]] = field(default_factory=dict)

    def note(self, caller: NodeId, leadership: Leadership, now_s: float) -> None:
        """Records a call, replacing the caller's previous one."""
        self._calls[caller] = leadership, now_s

    def standing(self, now_s: float) -> dict[NodeId, Leadership]:
        """Returns the calls that count now, by caller."""
        return {
            caller: against
            for caller, (against, at_s) in self._calls.items()
            if now_s - at_s < _COUNTS_S
        }

    def against(self, leadership: Leadership | None, now_s: float) -> frozenset[NodeId]:
        """Returns the nodes whose calls against this leadership count now."""
        calls = self.standing(now_s)
        return frozenset(caller for caller, against in calls.items() if against == leadership)


def enough(configuration: Configuration, callers: Collection[NodeId]) -> bool:
    """Returns whether the callers are a majority of the voters; of both sets during a change."""
    calls = dict.fromkeys(callers, True)
    return joint_vote(configuration.voters, configuration.outgoing, calls) is WON
