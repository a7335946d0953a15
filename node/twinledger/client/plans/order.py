"""Keeps a write that must read first from being overtaken by later writes to the same twin."""
# ruff: noqa: SLF001

import asyncio
from collections.abc import Iterable

from twinledger.client.operations import Operation


def changed_twin(operation: Operation) -> str:
    """Returns the id of the twin that an operation changes; empty if there is none."""
    message = getattr(operation, operation.WhichOneof("kind") or "update_twin")
    return str(getattr(message, "twin_id", "") or getattr(message, "source_id", ""))


def needed_twins(operations: Iterable[Operation]) -> set[str]:
    """Returns the twins that operations change or relate to."""
    twin_ids = set()
    for operation in operations:
        twin_ids.add(changed_twin(operation))
        if operation.HasField("relate"):
            twin_ids.add(operation.relate.target_id)
    twin_ids.discard("")
    return twin_ids


class Ticket:
    """A write's position in the queues of its twins, from its making until `leave`.

    Attributes:
        earlier: The tickets right before it.
    """

    __slots__ = ("_last", "_left", "_twin_ids", "earlier")

    def __init__(self, last: dict[str, "Ticket"], operations: Iterable[Operation]) -> None:
        """`last` has the last ticket of each twin's queue."""
        self._last = last
        self._twin_ids = needed_twins(operations)
        self._left: asyncio.Event | None = None
        self.earlier: list[Ticket] = []
        for twin_id in self._twin_ids:
            if previous := last.get(twin_id):
                self.earlier.append(previous)
            last[twin_id] = self

    async def wait(self, *, then_leaves: bool = False) -> None:
        """Waits until the earlier ones have left."""
        earlier = self.earlier
        self.earlier = []
        for ticket in (other for other in earlier if other._twin_ids):
            if then_leaves and [*map(self._last.get, self._twin_ids)] == [self]:
                # Later writes wait for the same one, so that all wake and are signed together.
                self._last[min(self._twin_ids)] = ticket
            ticket._left = ticket._left or asyncio.Event()
            await ticket._left.wait()

    def leave(self) -> None:
        """Lets the later ones go on."""
        while self._twin_ids:
            if self._last.get(twin_id := self._twin_ids.pop()) is self:
                del self._last[twin_id]
        if self._left:
            self._left.set()
