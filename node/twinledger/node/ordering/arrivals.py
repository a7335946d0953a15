"""When entries came into the log, by this node's clock: what a leader's block times are held to.

A leader may leave as many entries uncommitted as it likes, so nothing is kept for each of them.
"""

from collections import deque
from dataclasses import dataclass, field
from typing import Final

_GRAIN_US: Final = 1_000_000
"""Entries that come within it are said to have come at its beginning."""


@dataclass(slots=True)
class Arrivals:
    """Marks: from which index on entries came, and when. There is about one a second at most."""

    _marks: deque[tuple[int, int]] = field(default_factory=deque)

    def note(self, first: int, now_us: int) -> None:
        """Note that entries from an index on came now, in the place of what stood there."""
        while self._marks and self._marks[-1][0] >= first:
            self._marks.pop()
        if not self._marks or abs(now_us - self._marks[-1][1]) >= _GRAIN_US:
            self._marks.append((first, now_us))

    def take(self, index: int) -> int | None:
        """Return when an entry came, if that is known, and forget those before it."""
        while len(self._marks) > 1 and self._marks[1][0] <= index:
            self._marks.popleft()
        return self._marks[0][1] if self._marks and self._marks[0][0] <= index else None
