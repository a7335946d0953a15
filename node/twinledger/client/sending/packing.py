"""Divides operations among as few transactions of one author as the ledger's limits allow."""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple, Self

from twinledger.client.operations import Operation
from twinledger.core.ledger.limits import Limits
from twinledger.core.twins.operations.parsed import work_of_operations
from twinledger.core.twins.operations.registry import read_operation

_ENVELOPE_BYTES: Final = 512
"""More than a transaction of one author has besides its operations."""
PACKED_BYTES_MAX: Final = 256 * 1024 - _ENVELOPE_BYTES
"""The largest batch: ssh-agent signs no more, and the default limit allows no more."""
_FIELD_BYTES: Final = 4
"""The most that an operation's tag and length take."""
_ENVELOPE_WORK: Final = work_of_operations((), authors=1)


class Cost(NamedTuple):
    """The bytes and the work that an operation adds to a transaction."""

    size: int
    work: int

    @classmethod
    def of(cls, operation: Operation, limits: Limits) -> Self:
        """Returns the cost of an operation, or raises the error of a malformed one."""
        work = work_of_operations([read_operation(operation, limits)], authors=1)
        return cls(operation.ByteSize() + _FIELD_BYTES, work - _ENVELOPE_WORK)


def total(costs: Iterable[Cost]) -> Cost:
    """Returns the sum of one cost or more."""
    size = work = 0
    for cost in costs:
        size += cost.size
        work += cost.work
    return Cost(size, work)


class Room(NamedTuple):
    """The bytes, the work and the number of operations that one transaction has room for."""

    size: int
    work: int
    operations: int

    @classmethod
    def of(cls, limits: Limits, *, per_block: int = 1) -> Self:
        """Returns the room of a transaction if `per_block` full ones are to fit a block's work."""
        return cls(
            limits.max_transaction_bytes - _ENVELOPE_BYTES,
            limits.max_block_work // per_block - _ENVELOPE_WORK,
            limits.max_operations,
        )

    def share(self, cost: Cost) -> float:
        """Returns how many transactions a cost fills."""
        return max(cost.size / self.size, cost.work / self.work)

    def fits(self, cost: Cost, operations: int) -> bool:
        """Returns whether `pack` would fit this many operations and this cost in a transaction."""
        is_small = cost.size <= min(self.size, PACKED_BYTES_MAX)
        return is_small and cost.work <= self.work and operations <= self.operations

    def pack[Item](self, items: Iterable[tuple[str, Cost, Item]]) -> Iterator[list[Item]]:
        """Yields the items of each transaction, in order. One that is too large stands alone.

        Each item comes with its subject and its cost. Neighbours with the same subject count as one
        operation.
        """
        packed: list[Item] = []
        size = work = operations = 0
        previous = None
        size_max = min(self.size, PACKED_BYTES_MAX)
        for subject, cost, item in items:
            size = size + cost.size
            work = work + cost.work
            operations += subject != previous
            if packed and (size > size_max or work > self.work or operations > self.operations):
                yield packed
                packed = []
                size = cost.size
                work = cost.work
                operations = 1
            packed.append(item)
            previous = subject
        if packed:
            yield packed
