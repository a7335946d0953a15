"""Fair queueing on two levels: parties take turns, and so do the members within each party.

A party or member may cause a fixed cost per turn. One that causes more goes into debt and misses
turns (deficit round robin, Shreedhar and Varghese, 1995). So parties get equal shares, however many
members they have and however costly their items are. `in_pieces` makes long work take turns with
the other tasks of the event loop, and `Line` lets parties take turns at a step that few may be in.
"""

import asyncio
from collections import OrderedDict, defaultdict
from collections.abc import AsyncIterator, Callable, Hashable, Iterable, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Final, NamedTuple

PIECE: Final = 100
"""Transactions handled in one turn of the event loop: about a millisecond."""


class Account(NamedTuple):
    """The owner of an item."""

    party: Hashable
    member: Hashable
    through: Hashable = None
    """The node that forwarded it. Using several nodes earns no additional turns."""


@dataclass(slots=True)
class _Queue:
    """A party with the queues of its members, or a member with its items."""

    credit: int
    """The cost that it may still cause; 0 or less when its turn is over."""
    waiting: "OrderedDict[Any, Any]" = field(default_factory=OrderedDict)


class FairQueue[Item: Hashable]:
    """A fair queue of items. True while it is not empty."""

    def __init__(self, turn: int) -> None:
        """Creates an empty queue.

        Args:
            turn: The cost that a party may cause at each of its turns.
        """
        self._turn = turn
        self._parties: OrderedDict[Hashable, _Queue] = OrderedDict()

    def __bool__(self) -> bool:
        return bool(self._parties)

    def __contains__(self, account: Account) -> bool:
        """Returns whether this member has any item queued."""
        party = self._parties.get(account.party)
        return party is not None and account.member in party.waiting

    def __iter__(self) -> Iterator[Item]:
        """Yields all items, member by member."""
        for party in self._parties.values():
            for member in party.waiting.values():
                yield from member.waiting

    def add(self, account: Account, item: Item) -> None:
        """Queues an item behind the others of its member."""
        party = self._parties.get(account.party)
        if party is None:
            party = self._parties[account.party] = _Queue(self._turn)
        member = party.waiting.get(account.member)
        if member is None:
            member = party.waiting[account.member] = _Queue(self._turn)
        member.waiting[item] = None

    def put_back(
        self, account: Account, items: Iterable[Item], order: Callable[[Item], int]
    ) -> None:
        """Queues items of a member again, and sorts all its items by `order`."""
        for item in items:
            self.add(account, item)
        member = self._parties[account.party].waiting[account.member]
        member.waiting = OrderedDict.fromkeys(sorted(member.waiting, key=order))

    def next(self) -> Item:
        """Returns the item whose turn it is, without removing it."""
        item: Item = next(iter(self._first(self._first(self._parties).waiting).waiting))
        return item

    def take(self, account: Account, item: Item, cost: int) -> None:
        """Removes a queued item and charges its account."""
        party = self._parties[account.party]
        party.credit -= cost
        party.waiting[account.member].credit -= cost
        self.remove(account, item)

    def drain(self, cost: Callable[[Item], int]) -> Iterator[Item]:
        """Yields the items in turn, and takes each when the next is requested.

        So the item at which the caller stops stays queued. The queue must not be changed meanwhile.
        """
        while self._parties:
            party = self._first(self._parties)
            member = self._first(party.waiting)
            items = member.waiting
            while items and party.credit > 0 and member.credit > 0:
                item = next(iter(items))
                yield item
                del items[item]
                charged = cost(item)
                party.credit -= charged
                member.credit -= charged
            if not items:
                party.waiting.popitem(last=False)
            if not party.waiting:
                self._parties.popitem(last=False)

    def charge(self, account: Account, cost: int) -> None:
        """Charges a cost that became known after its item was taken, to those who still wait."""
        if (party := self._parties.get(account.party)) is not None:
            party.credit -= cost
            if (member := party.waiting.get(account.member)) is not None:
                member.credit -= cost

    def remove(self, account: Account, item: Item) -> None:
        """Removes an item, if it is queued."""
        party = self._parties.get(account.party)
        member = party.waiting.get(account.member) if party else None
        if party is None or member is None:
            return
        member.waiting.pop(item, None)
        if not member.waiting:
            del party.waiting[account.member]
        if not party.waiting:
            del self._parties[account.party]

    def leave(self, account: Account) -> list[Item]:
        """Removes all items of a member and returns them in order."""
        party = self._parties.get(account.party)
        member = party.waiting.get(account.member) if party else None
        items = list[Item](member.waiting) if member else []
        for item in items:
            self.remove(account, item)
        return items

    def _first(self, queues: "OrderedDict[Any, _Queue]") -> _Queue:
        while True:
            name, queue = next(iter(queues.items()))
            if queue.credit > 0:
                return queue
            queue.credit += self._turn
            queues.move_to_end(name)


class Line:
    """Lets a few tasks in at a time. Each waits behind at most one of every other party."""

    def __init__(self, at_once: int) -> None:
        """Has room for `at_once` tasks, of different parties."""
        self._room = asyncio.Semaphore(at_once)
        self._parties = defaultdict[Hashable, asyncio.Lock](asyncio.Lock)

    @asynccontextmanager
    async def turn(self, party: Hashable) -> AsyncIterator[None]:
        """Waits for a party's turn, which lasts while the context is entered."""
        async with self._parties[party], self._room:
            yield


async def in_pieces[Element](
    items: Iterable[Element], size: int = PIECE
) -> AsyncIterator[list[Element]]:
    """Yields `size` items at a time, and lets the event loop run other tasks after a full piece."""
    rest = iter(items)
    while piece := list(islice(rest, size)):
        yield piece
        if len(piece) == size:
            await asyncio.sleep(0)
