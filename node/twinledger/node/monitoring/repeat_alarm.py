"""Names a node that does something again and again that every honest node does now and then."""

from collections import deque
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import NodeId

_REMEMBERED: Final = 10_000


@dataclass(slots=True)
class RepeatAlarm:
    """Counts what nodes did lately; times are monotonic seconds that are handed in.

    Attributes:
        within_s: How long each time counts.
        times: So often within that time is too often.
    """

    within_s: float
    times: int
    _seen: deque[tuple[float, NodeId]] = field(default_factory=lambda: deque(maxlen=_REMEMBERED))
    _raised: set[NodeId] = field(default_factory=set)

    def note(self, now_s: float, node: NodeId, times: int = 1) -> bool:
        """Count what a node did just now; return whether that raises a new alarm."""
        self._seen.extend([(now_s, node)] * min(times, self.times))
        before, self._raised = self._raised, set(self.standing(now_s))
        return node in self._raised - before

    def standing(self, now_s: float) -> dict[NodeId, int]:
        """Return the nodes that did it too often lately, and how often."""
        while self._seen and now_s - self._seen[0][0] >= self.within_s:
            self._seen.popleft()
        counts = dict[NodeId, int]()
        for _, node in self._seen:
            counts[node] = counts.get(node, 0) + 1
        return {node: count for node, count in sorted(counts.items()) if count >= self.times}
