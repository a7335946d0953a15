"""Tries node after node until one answers or the deadline passes.

Every request of the SDK may be repeated safely: reads change nothing, and a transaction's id makes
its second submission return the first one's receipt. So a refusal is final only when more members
give it than may lie (`nodes.needed`), or no other can be asked; and when a node is late, the next
one is asked as well.
"""

import asyncio
import logging
import random
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from typing import Final, TypeVar, cast

from twinledger.client.connection.failures import (
    NO_ANSWER,
    NOT_STORED,
    REFUSED_FOR_NOW,
    RETRYABLE,
    NoEffect,
    NotAccepted,
    NotReached,
    Unconfirmed,
    from_answer,
)
from twinledger.client.connection.nodes import Nodes, RemoteNode
from twinledger.ledger.errors import Code, LedgerError

Answer = TypeVar("Answer")

ATTEMPT_SECONDS: Final = 10.0
"""One node gets at most this long: it may be cut off from the others without knowing it yet."""

LATE_SECONDS: Final = 2.0
"""After this long the next node is asked as well. Most answers take milliseconds, so this adds load
only where something is wrong; and never more than one node for each request."""

_AT_ONCE: Final = 2

_PAUSE_SECONDS_MIN: Final = 0.05
_PAUSE_SECONDS_MAX: Final = 1.0

_logger = logging.getLogger(__name__)


class Deadline:
    """A moment by which a call must have ended."""

    __slots__ = ("_at",)

    def __init__(self, seconds: float) -> None:
        """`seconds` from now."""
        self._at = time.monotonic() + seconds

    @property
    def remaining(self) -> float:
        """Seconds left; never negative."""
        return max(0.0, self._at - time.monotonic())


class Pauses:
    """How long to wait before the next try: not at all for one tour of the nodes, then longer."""

    __slots__ = ("_failures", "_nodes")

    def __init__(self, nodes: Nodes) -> None:
        """`nodes` says how long a tour is."""
        self._nodes = nodes
        self._failures = 0

    def reset(self) -> None:
        """Something worked."""
        self._failures = 0

    def next(self, failure: LedgerError) -> float:
        """Seconds to wait after this failure."""
        self._failures += 1
        if failure.retry_after_us:
            # It is that node's delay: another one may serve us sooner.
            return min(failure.retry_after_us / 1e6, _PAUSE_SECONDS_MAX)
        tours, rest = divmod(self._failures, len(self._nodes.endpoints))
        if tours == 0 or rest:
            return 0.0
        longest = min(_PAUSE_SECONDS_MAX, _PAUSE_SECONDS_MIN * 2.0 ** min(tours - 1, 16))
        # Clients that lost the same node at the same moment must not come back in step.
        return longest * random.uniform(0.5, 1.0)  # noqa: S311 - nothing secret


class Refusals:
    """Who refused a request for good; too few are not believed while another can be asked."""

    __slots__ = ("_busy", "_nodes", "_refused", "_silent", "_undecided")

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._undecided: set[str] = set()
        self._busy: set[str] = set()
        self._refused: dict[RemoteNode, LedgerError] = {}
        self._silent: set[str] = set()

    @property
    def best(self) -> LedgerError | None:
        """What to report when no other node can be asked about it."""
        by = self._best()
        if by is None:
            return None
        refusal, agreeing = self._refused[by], self._agreeing(by)
        if isinstance(refusal, NoEffect) and self._undecided - {node.address for node in agreeing}:
            # One that is silent or busy may have the transaction, or get it from a liar later.
            return LedgerError(refusal.code, f"{refusal.detail}; only {_say_so(agreeing)}")
        explained = _explained(refusal, agreeing, believed=False)
        if isinstance(refusal, NotAccepted) and self._busy - {
            node.address for node in self._refused
        }:
            return Unconfirmed(explained.code, explained.detail)
        return explained

    def _best(self) -> RemoteNode | None:
        """The node that looked furthest into the request; of those, the first of most members."""

        def weight(node: RemoteNode) -> tuple[int, int]:
            return _depth(self._refused[node]), self._members(self._agreeing(node))

        return max(self._refused, key=weight, default=None)

    def _agreeing(self, node: RemoteNode) -> list[RemoteNode]:
        """The nodes that refused as `node` did, itself included."""
        return [other for other, each in self._refused.items() if _same(each, self._refused[node])]

    def _members(self, nodes: Collection[RemoteNode]) -> int:
        return len({self._nodes.owner(node) for node in nodes})

    def next(self) -> RemoteNode:
        """The node to ask now.

        Raises:
            LedgerError: the best refusal, when no other node can be asked about it.
        """
        node = self.another(())
        if node is None:
            refusal = cast("LedgerError", self.best)
            self.overrule(cast("RemoteNode", self._best()), refusal.code)
            raise refusal
        return node

    def another(self, busy: Collection[RemoteNode]) -> RemoteNode | None:
        """A node to ask besides `busy`, if there is one."""
        without = {node.address for node in (*busy, *self._refused)}
        return self._nodes.first(without | self._silent if self._refused else without)

    def note(self, node: RemoteNode, failure: LedgerError) -> None:
        """Notes what came of asking `node`.

        Raises:
            LedgerError: the failure, when trying again cannot help and enough members gave
                the same.
        """
        if failure.code in RETRYABLE:
            self._undecided.add(node.address)
        if failure.code in REFUSED_FOR_NOW:
            self._busy.add(node.address)
        if failure.code not in RETRYABLE:
            self._refused[node] = failure
            agreeing = self._agreeing(node)
            # Where there is one member only, all its nodes are asked: one may be behind.
            if self._members(agreeing) >= self._nodes.needed > 1:
                self.overrule(node, failure.code)
                raise _explained(failure, agreeing, believed=True)
        elif self._refused and failure.code in NO_ANSWER:
            # Whoever made a mistake need not wait for nodes that are down to learn of it.
            self._silent.add(node.address)

    def overrule(self, by: RemoteNode, code: Code | None = None) -> None:
        """Names and leaves each node that refused what `by` answers, or refuses with `code`."""
        for node, refusal in self._refused.items():
            if refusal.code is not code and refusal.code not in NOT_STORED:
                does = f"refuses with {code}" if code else "answers"
                _logger.warning(
                    "%s refused what %s %s: %s", node.endpoint, by.endpoint, does, refusal
                )
                self._nodes.leave(node)
        self._refused.clear()
        self._silent.clear()
        self._undecided.clear()
        self._busy.clear()


def _depth(refusal: LedgerError) -> int:
    """How far a node came: to the caller's token, to the request, or to what became of it."""
    if isinstance(refusal, NoEffect):
        return 2
    return refusal.code not in (Code.TOKEN_EXPIRED, Code.TOKEN_REFUSED)


def _same(one: LedgerError, other: LedgerError) -> bool:
    """Whether two nodes say the same. To refuse a transaction is not to say what became of it."""
    return one.code is other.code and isinstance(one, NoEffect) == isinstance(other, NoEffect)


def _say_so(nodes: Sequence[RemoteNode]) -> str:
    names = " and ".join(str(node.endpoint) for node in nodes)
    return f"{names} say so" if len(nodes) > 1 else f"{names} says so"


def _explained(refusal: LedgerError, by: Sequence[RemoteNode], *, believed: bool) -> LedgerError:
    """The refusal, and whose clock is wrong when it is about that."""
    if refusal.code is not Code.TOKEN_EXPIRED:
        return refusal
    theirs = "their clocks are" if len(by) > 1 else "its clock is"
    whose = (
        f"{_say_so(by)}: this machine's clock is wrong"
        if believed
        else f"only {_say_so(by)}: {theirs} wrong, or this machine's"
    )
    return LedgerError(refusal.code, f"{refusal.detail}; {whose}")


class Attempts:
    """The tries of one request.

    Attributes:
        refusals: Who refused it for good.
    """

    __slots__ = (
        "_deadline",
        "_failure",
        "_looked",
        "_mistake",
        "_nodes",
        "_pauses",
        "refusals",
    )

    def __init__(self, nodes: Nodes, deadline: Deadline) -> None:
        self._nodes = nodes
        self._deadline = deadline
        self._pauses = Pauses(nodes)
        self._looked = False
        self._failure: LedgerError | None = None
        self._mistake: LedgerError | None = None
        self.refusals: Refusals = Refusals(nodes)

    async def run(self, attempt: Callable[[RemoteNode, float], Awaitable[Answer]]) -> Answer:
        """Calls `attempt(node, seconds)` until it succeeds.

        Raises:
            LedgerError: what nodes refuse for good; what keeps TLS from working, when that is why;
                else the last failure before the deadline.
        """
        tries: dict[asyncio.Task[Answer], RemoteNode] = {}
        try:
            while True:
                node = self._another(tries.values()) if tries else self.refusals.next()
                if node is not None:
                    seconds = min(ATTEMPT_SECONDS, self._deadline.remaining)
                    tries[asyncio.ensure_future(attempt(node, seconds))] = node
                for task in await self._ended(tries):
                    node = tries.pop(task)
                    try:
                        answer = task.result()
                    except Exception as error:  # noqa: BLE001 - an answer may lead to anything
                        await self._failed(node, from_answer(error, node.address), tries)
                    else:
                        self.refusals.overrule(node)
                        return answer
        finally:
            for task in tries:
                task.cancel()
            await asyncio.gather(*tries, return_exceptions=True)

    def _another(self, busy: Collection[RemoteNode]) -> RemoteNode | None:
        enough = len(busy) == _AT_ONCE or not self._deadline.remaining
        return None if enough else self.refusals.another(busy)

    async def _ended(
        self, tries: Mapping[asyncio.Task[Answer], RemoteNode]
    ) -> Collection[asyncio.Task[Answer]]:
        """The tries that have ended; none when it takes long."""
        ended, _ = await asyncio.wait(
            tries, timeout=LATE_SECONDS, return_when=asyncio.FIRST_COMPLETED
        )
        if not ended:
            # Other calls need not wait for them first.
            for late in tries.values():
                self._nodes.leave(late)
        return ended

    async def _failed(
        self, node: RemoteNode, failure: LedgerError, others: Collection[asyncio.Task[Answer]]
    ) -> None:
        """Returns when the next node may be asked, or one of `others` has ended.

        Raises:
            LedgerError: why there is no answer, when the deadline comes first.
        """
        pause = 0.0
        self.refusals.note(node, failure)
        if failure.code in RETRYABLE:
            self._nodes.leave(node)
            # An earlier try tells more than one that the deadline cut off, or that reached nobody.
            if self._deadline.remaining and not (self._failure and isinstance(failure, NotReached)):
                self._failure = failure
            pause = self._pauses.next(failure)
            if pause and failure.code is Code.CONNECTION_LOST and self.refusals.best is None:
                await self._look_for_mistakes()
        if others:
            await asyncio.wait(others, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
        elif pause >= self._deadline.remaining:
            raise self.refusals.best or self._mistake or self._failure or failure
        else:
            await asyncio.sleep(pause)

    async def _look_for_mistakes(self) -> None:
        """After the first tour: see whether it is TLS that keeps us from the nodes.

        Raises:
            LedgerError: the first mistake, when there is one wherever we tried.
        """
        if self._looked:
            return
        self._looked = True
        with suppress(TimeoutError):
            async with asyncio.timeout(self._deadline.remaining):
                mistakes = await self._nodes.mistakes()
            self._mistake = next((each for each in mistakes if each is not None), None)
            if self._mistake is not None and None not in mistakes:
                raise self._mistake
