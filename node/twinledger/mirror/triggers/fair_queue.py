"""A queue in which the owners of twins take turns, and so do the lanes of each owner."""

from collections import OrderedDict
from collections.abc import Collection, Container, Hashable
from typing import NamedTuple


class Lane(NamedTuple):
    """One of an owner's queues."""

    owner: str
    name: Hashable


class FairQueue[Item: Hashable]:
    """Each lane has an item at most once, at the position where it was first added.

    The owner that has been charged least goes first, so costly items delay only their owner. One
    that was idle earns no credit by that (start-time fair queueing).
    """

    def __init__(self) -> None:
        self._owners: OrderedDict[str, OrderedDict[Lane, OrderedDict[Item, None]]] = OrderedDict()
        self._length = 0
        self._charged: dict[str, float] = {}
        self._floor = 0.0

    def __len__(self) -> int:
        return self._length

    def add(self, lane: Lane, item: Item) -> None:
        """Puts an item at the end of a lane, unless it is there."""
        if lane.owner not in self._owners:
            self._owners[lane.owner] = OrderedDict()
            self._charged[lane.owner] = max(self._charged.get(lane.owner, 0.0), self._floor)
        items = self._owners[lane.owner].setdefault(lane, OrderedDict())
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

    def charge(self, owner: str, cost: float) -> None:
        """Counts the cost of the turn that an owner has just had."""
        self._floor = self._charged[owner]
        self._charged[owner] += cost

    def next_turn(self, paused: Container[Lane] = ()) -> tuple[Lane, Collection[Item]] | None:
        """Returns the lane whose turn it is with its items, which stay in it; None without any."""
        for owner in sorted(self._owners, key=self._charged.__getitem__):
            lanes = self._owners[owner]
            for lane, items in lanes.items():
                if lane not in paused:
                    self._owners.move_to_end(owner)
                    lanes.move_to_end(lane)
                    return lane, items
        return None
