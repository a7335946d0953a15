"""The second linearizability check, without indexes: a search for an order that fits the calls.

One search per register, after Wing and Gong (1993) with Lowe's memoization (2017). It knows nothing
of logs or terms, so it cannot share a mistake with the check by log index.
"""

from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import Final

from twinledger.simulation.machine import Action
from twinledger.simulation.workload.history import Call

_HEAD: Final = 0
"""The position before the first call. Calls have positions 1 .. n, and n + 1 is the end."""


def first_unexplained(calls: Iterable[Call]) -> int | None:
    """Returns a register whose calls are not linearizable, if there is one."""
    by_key: dict[int, list[Call]] = {}
    for call in calls:
        by_key.setdefault(call.operation.key, []).append(call)
    return next((key for key, group in sorted(by_key.items()) if not has_linear_order(group)), None)


def has_linear_order(calls: Iterable[Call]) -> bool:
    """Returns whether the calls on one register have an order that respects time and values.

    A call that never returned may have taken effect at any time, or never. A read that never
    returned has no visible effect, so it is left out.
    """
    relevant = [
        call
        for call in calls
        if call.returned is not None or call.operation.action is not Action.READ
    ]
    return _Search(sorted(relevant, key=attrgetter("invoked"))).succeeds()


class _Search:
    """Linearizes calls one by one, and backtracks where none can come next."""

    __slots__ = ("_after", "_before", "_calls", "_end")

    def __init__(self, calls: list[Call]) -> None:
        """Takes the calls in the order of invocation."""
        self._calls = calls
        self._end = len(calls) + 1
        self._after = list(range(1, self._end + 1))
        self._before = list(range(-1, self._end))

    def succeeds(self) -> bool:
        """Returns whether a valid order exists."""
        left = sum(call.returned is not None for call in self._calls)
        done = value = 0
        visited: set[tuple[int, int]] = set()
        stack: list[tuple[int, int]] = []
        candidates = self._candidates(_HEAD)
        while left:
            position = next(candidates, None)
            if position is None:
                if not stack:
                    return False
                position, value = stack.pop()
                done ^= 1 << position
                left += self._calls[position - 1].returned is not None
                self._put_back(position)
                candidates = self._candidates(position)
                continue
            call = self._calls[position - 1]
            after = _value_after(call, value)
            reached = (done | 1 << position, after)
            if after is None or reached in visited:
                continue
            visited.add((done | 1 << position, after))
            stack.append((position, value))
            done = done | 1 << position
            value = after
            left -= call.returned is not None
            self._lift(position)
            candidates = self._candidates(_HEAD)
        return True

    def _candidates(self, tried: int) -> Iterator[int]:
        """Yields the positions after `tried` whose calls may come next.

        Those are the calls invoked before any remaining call returned.
        """
        position = self._after[_HEAD]
        horizon = None
        while position != self._end:
            call = self._calls[position - 1]
            if horizon is not None and call.invoked > horizon:
                return
            if call.returned is not None and (horizon is None or call.returned < horizon):
                horizon = call.returned
            if position > tried:
                yield position
            position = self._after[position]

    def _lift(self, position: int) -> None:
        self._after[self._before[position]] = self._after[position]
        self._before[self._after[position]] = self._before[position]

    def _put_back(self, position: int) -> None:
        self._after[self._before[position]] = self._before[self._after[position]] = position


def _value_after(call: Call, value: int) -> int | None:
    """Returns the register's value after a call, or None if the call saw something else."""
    operation = call.operation
    if operation.action is Action.READ:
        return value if call.value == value else None
    after = operation.value if operation.action is Action.WRITE else value + operation.value
    return after if call.returned is None or call.value == after else None
