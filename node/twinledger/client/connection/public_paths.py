"""Remembers the paths that a node has said are not private, so that a write needs no question."""

import time
from collections.abc import Iterable
from typing import Final

PATHS_MAX: Final = 200_000
"""The most paths that are remembered; then all are forgotten."""
KEPT_SECONDS: Final = 60.0
"""How long the answers about a twin count. A public property can be deleted, and turn private."""


class PublicPaths:
    """Paths by twin, each beginning with its section. True if it has any."""

    def __init__(self) -> None:
        self._by_twin: dict[str, tuple[float, set[str]]] = {}
        """When a twin's paths are outdated, in monotonic seconds, and those paths."""
        self._count = 0

    def __bool__(self) -> bool:
        return self._count > 0

    def add(self, paths: Iterable[tuple[str, str]]) -> None:
        """Adds paths, each given with its twin."""
        now = time.monotonic()
        for twin_id, path in paths:
            if self._count >= PATHS_MAX:
                self._by_twin, self._count = {}, 0
            if twin_id in self._by_twin and self._by_twin[twin_id][0] <= now:
                self.forget(twin_id)
            _, known = self._by_twin.setdefault(twin_id, (now + KEPT_SECONDS, set()))
            self._count += path not in known
            known.add(path)

    def has_all(self, paths: Iterable[tuple[str, str]]) -> bool:
        """Returns whether all these paths were added, and none is outdated."""
        now = time.monotonic()
        for twin_id, path in paths:
            entry = self._by_twin.get(twin_id)
            if entry is None or entry[0] <= now or path not in entry[1]:
                return False
        return True

    def forget(self, twin_id: str) -> None:
        """Forgets the paths of a twin."""
        if (entry := self._by_twin.pop(twin_id, None)) is not None:
            self._count -= len(entry[1])
