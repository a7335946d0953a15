"""Detects a node that does too often what honest nodes do occasionally."""

from collections import deque
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import NodeId

_REMEMBERED: Final = 10_000


@dataclass(slots=True)
class RepeatAlarm:
    """Counts recent events by node. The caller passes times, in monotonic seconds.

    Attributes:
        within_s: How long an event counts.
        times: The number of events within that time that raises the alarm.
    """

    within_s: float
    times: int
    _seen: deque[tuple[float, NodeId]] = field(default_factory=lambda: deque(maxlen=_REMEMBERED))
    _raised: set[NodeId] = field(default_factory=set)

    def note(self, now_s: float, node: NodeId, times: int = 1) -> bool:
        """Counts a node's event; returns whether that raises a new alarm."""
        self._seen.extend([(now_s, node)] * min(times, self.times))
        previous, self._raised = self._raised, set(self.standing(now_s))
        return node in self._raised - previous

    def standing(self, now_s: float) -> dict[NodeId, int]:
        """Returns the nodes with too many recent events, and their counts."""
        while self._seen and now_s - self._seen[0][0] >= self.within_s:
            self._seen.popleft()
        counts = dict[NodeId, int]()
        for _, node in self._seen:
            counts[node] = counts.get(node, 0) + 1
        return {node: count for node, count in sorted(counts.items()) if count >= self.times}
