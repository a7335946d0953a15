"""The times at which entries reached the log, against which a leader's block times are checked.

A leader may leave any number of entries uncommitted, so no record is kept per entry.
"""

from collections import deque
from dataclasses import dataclass, field
from typing import Final

_GRAIN_US: Final = 1_000_000
"""The resolution: entries that arrive within this interval get the time of its start."""


@dataclass(slots=True)
class Arrivals:
    """Marks of a first index and its arrival time by this node's clock; about one per second."""

    _marks: deque[tuple[int, int]] = field(default_factory=deque)

    def note(self, first: int, now_us: int) -> None:
        """Records that the entries from index `first` on arrived now, replacing older marks."""
        while self._marks and self._marks[-1][0] >= first:
            self._marks.pop()
        if not self._marks or abs(now_us - self._marks[-1][1]) >= _GRAIN_US:
            self._marks.append((first, now_us))

    def take(self, index: int) -> int | None:
        """Returns an entry's arrival time, if known, and drops the marks before it."""
        while len(self._marks) > 1 and self._marks[1][0] <= index:
            self._marks.popleft()
        return self._marks[0][1] if self._marks and self._marks[0][0] <= index else None
