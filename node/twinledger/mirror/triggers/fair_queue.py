"""A queue in which the owners of twins take turns, and so do the lanes of each owner."""

from collections import OrderedDict
from collections.abc import Collection, Container, Hashable
from typing import Generic, NamedTuple, TypeVar

Item = TypeVar("Item", bound=Hashable)


class Lane(NamedTuple):
    """One of an owner's queues."""

    owner: str
    name: Hashable


class FairQueue(Generic[Item]):
    """Each lane has an item at most once, at the position where it was first added."""

    def __init__(self) -> None:
        self._owners: OrderedDict[str, OrderedDict[Lane, OrderedDict[Item, None]]] = OrderedDict()
        self._length = 0

    def __len__(self) -> int:
        return self._length

    def add(self, lane: Lane, item: Item) -> None:
        """Puts an item at the end of a lane, unless it is there."""
        items = self._owners.setdefault(lane.owner, OrderedDict()).setdefault(lane, OrderedDict())
        self._length += item not in items
        items[item] = None

    def remove(self, lane: Lane, item: Item) -> None:
        """Removes an item that is in a lane."""
        lanes = self._owners[lane.owner]
        del lanes[lane][item]
        self._length -= 1
        if not lanes[lane]:
            del lanes[lane]
        if not lanes:
            del self._owners[lane.owner]

    def next_turn(self, paused: Container[Lane] = ()) -> tuple[Lane, Collection[Item]] | None:
        """Returns the lane whose turn it is with its items, which stay in it; None without any."""
        for owner, lanes in self._owners.items():
            for lane, items in lanes.items():
                if lane not in paused:
                    self._owners.move_to_end(owner)
                    lanes.move_to_end(lane)
                    return lane, items
        return None
