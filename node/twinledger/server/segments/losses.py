"""The bindings of a collection that a member may no longer hold, and since when."""

import threading
from bisect import bisect_right
from collections import OrderedDict
from typing import Final, NamedTuple

from twinledger.core.ledger.state import StateView
from twinledger.core.twins.private.bindings import find_numbered_twin, private_series_of
from twinledger.core.twins.private.collections import Collection, changes
from twinledger.core.twins.private.keys import KEY_END, key_range, slot_of

_CACHED_MAX: Final = 16_384


class Lost(NamedTuple):
    """One member's lost bindings up to a collection's revision, as ascending heights and slots."""

    revision: int = 0
    bindings: tuple[tuple[int, int], ...] = ()

    @property
    def height(self) -> int:
        """The height of the newest loss; 0 if there is none."""
        return self.bindings[-1][0] if self.bindings else 0

    def slots(self, root: bytes, after: int = 0) -> list[int]:
        """Returns the slots in a root's range that were lost after a height, ascending."""
        least, greatest = key_range(root)
        newer = self.bindings[bisect_right(self.bindings, (after, KEY_END)) :]
        least = slot_of(least)
        return sorted(slot for _, slot in newer if least <= slot <= greatest)


class Losses:
    """Reads each change of a collection once for each member. Thread-safe."""

    def __init__(self) -> None:
        self._cached = OrderedDict[tuple[str, str], Lost]()
        self._lock = threading.Lock()

    def of(self, state: StateView, collection: Collection, member: str) -> Lost:
        """Returns a member's losses in this state, or in a later one."""
        name = collection.id
        known = self._cached.get((name, member), Lost())
        if known.revision >= collection.revision:
            return known
        revisions = range(known.revision + 1, collection.revision + 1)
        more = set[tuple[int, int]]()
        for number in {change.twin for change in changes(state, name, revisions) if change.erases}:
            for series in private_series_of(state, find_numbered_twin(state, number) or ""):
                for slot, binding in series.slots(number).items():
                    if (height := binding.lost_by(member)) and binding.collection == name:
                        more.add((height, slot))
        bindings = tuple(sorted(more.union(known.bindings))) if more else known.bindings
        with self._lock:
            lost = self._cached[name, member] = Lost(collection.revision, bindings)
            if len(self._cached) > _CACHED_MAX:
                self._cached.popitem(last=False)
        return lost
