"""Tries node after node until one answers or the deadline passes.

Every request of the SDK can be repeated safely: reads change nothing, and submitting a transaction
again returns the first submission's receipt. So a refusal is final only if more than f members give
it (`nodes.needed`) or no other node can be asked. When a node is slow, the next one is asked in
parallel.
"""

import asyncio
import logging
import random
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, cast

from twinledger.client.connection.failures import (
    KeptOut,
    NoEffect,
    NotSigned,
    NotTrusted,
    Rejected,
    Unconfirmed,
)
from twinledger.client.connection.nodes import Nodes, RemoteNode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.rpc import (
    NO_ANSWER,
    NOT_STORED,
    REFUSED_FOR_NOW,
    RETRYABLE,
    NotAccepted,
    NotReached,
    cancel_and_wait,
    from_answer,
)

ATTEMPT_SECONDS: Final = 10.0
"""The timeout for one node, which may be cut off from the others without knowing it yet."""

LATE_SECONDS: Final = 2.0
"""After this long the next node is asked in parallel. Most answers take milliseconds, so this adds
load only when something is wrong, and never more than one extra node per request."""

_AT_ONCE: Final = 2
_SLOW_SIGNING_SECONDS: Final = 0.1

_PAUSE_SECONDS_MIN: Final = 0.05
_PAUSE_SECONDS_MAX: Final = 1.0

_logger = logging.getLogger(__name__)


class Deadline:
    """The time by which a call must have ended."""

    __slots__ = ("_ends_at",)

    def __init__(self, seconds: float) -> None:
        """Sets the deadline `seconds` from now."""
        self._ends_at = time.monotonic() + seconds

    @property
    def remaining(self) -> float:
        """Seconds left; never negative."""
        return max(0.0, self._ends_at - time.monotonic())


class Pauses:
    """The backoff between attempts: none during a round of the nodes, growing after each round."""

    __slots__ = ("_failures", "_nodes")

    def __init__(self, nodes: Nodes) -> None:
        """The number of `nodes` is the length of a round."""
        self._nodes = nodes
        self._failures = 0

    def reset(self) -> None:
        """Resets the backoff after a success."""
        self._failures = 0

    def next(self, failure: LedgerError) -> float:
        """Returns the seconds to wait after this failure."""
        self._failures += 1
        if failure.retry_after_us:
            # The delay applies to that node only; another may serve us sooner.
            return min(failure.retry_after_us / 1e6, _PAUSE_SECONDS_MAX)
        rounds, rest = divmod(self._failures, len(self._nodes.endpoints))
        if rounds == 0 or rest:
            return 0.0
        longest = min(_PAUSE_SECONDS_MAX, _PAUSE_SECONDS_MIN * 2.0 ** min(rounds - 1, 16))
        # Jitter keeps clients that lost the same node from retrying in step.
        return longest * random.uniform(0.5, 1.0)  # noqa: S311 - nothing secret


class Refusals:
    """The final refusals of one request; too few are not trusted while another node is left."""

    __slots__ = ("_busy", "_nodes", "_refused", "_silent", "_undecided")

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._undecided: set[str] = set()
        self._busy: set[str] = set()
        self._refused: dict[RemoteNode, LedgerError] = {}
        self._silent: set[str] = set()

    @property
    def best(self) -> LedgerError | None:
        """The refusal to report if no other node can be asked."""
        by = self._best()
        if by is None:
            return None
        refusal = self._refused[by]
        agreeing = self._agreeing(by)
        if isinstance(refusal, NoEffect) and self._undecided - {node.address for node in agreeing}:
            # A silent or busy node may have the transaction, or get it from a liar later.
            return LedgerError(refusal.code, f"{refusal.detail}; only {_say_so(agreeing)}")
        explained = _explained(refusal, agreeing, confirmed=False)
        if isinstance(refusal, NotAccepted) and self._busy - {
            node.address for node in self._refused
        }:
            return Unconfirmed(explained.code, explained.detail)
        return explained

    def _best(self) -> RemoteNode | None:
        """Returns the node whose refusal got furthest; on a tie, the first with most members."""

        def weight(node: RemoteNode) -> tuple[int, int]:
            return _depth(self._refused[node]), self._members(self._agreeing(node))

        return max(self._refused, key=weight, default=None)

    def has_rejected(self, node: RemoteNode) -> bool:
        """Returns whether a node has reported the transaction's rejection, and so serves us."""
        return isinstance(self._refused.get(node), Rejected)

    def _agreeing(self, node: RemoteNode) -> list[RemoteNode]:
        """Returns the nodes that gave the same refusal as `node`, including itself."""
        return [
            other for other, error in self._refused.items() if _same(error, self._refused[node])
        ]

    def _members(self, nodes: Collection[RemoteNode]) -> int:
        return len({self._nodes.member_of(node.endpoint) for node in nodes})

    def next(self) -> RemoteNode:
        """Returns the node to ask next.

        Raises:
            LedgerError: the best refusal, if no other node can be asked.
        """
        node = self.another(())
        if node is None:
            refusal = cast("LedgerError", self.best)
            self.overrule(cast("RemoteNode", self._best()), refusal.code)
            raise refusal
        return node

    def another(self, busy: Collection[RemoteNode]) -> RemoteNode | None:
        """Returns a node to ask in addition to the `busy` ones, if there is one."""
        without = {node.address for node in (*busy, *self._refused)}
        return self._nodes.first(without | self._silent if self._refused else without)

    def note(self, node: RemoteNode, failure: LedgerError) -> None:
        """Records a node's failure.

        Raises:
            LedgerError: the failure, if retrying cannot help and enough members gave the same
                refusal.
        """
        is_of_client = isinstance(failure, NotSigned | NotTrusted)
        if is_of_client or (isinstance(failure, KeptOut) and failure.is_final):
            raise failure
        if failure.code in RETRYABLE:
            self._undecided.add(node.address)
        if failure.code in REFUSED_FOR_NOW:
            self._busy.add(node.address)
        if failure.code not in RETRYABLE:
            self._refused[node] = failure
            agreeing = self._agreeing(node)
            # With only one member, all its nodes are asked, since one may be behind.
            if self._members(agreeing) >= self._nodes.needed > 1:
                self.overrule(node, failure.code)
                raise _explained(failure, agreeing, confirmed=True)
        elif self._refused and failure.code in NO_ANSWER:
            # A caller should not have to wait for nodes that are down to learn of its own error.
            self._silent.add(node.address)

    def overrule(self, by: RemoteNode, code: Code | None = None) -> None:
        """Logs and demotes each node that refused what `by` answered or refused with `code`."""
        for node, refusal in self._refused.items():
            if refusal.code is not code and refusal.code not in NOT_STORED:
                does = f"refused with {code}" if code else "answered"
                _logger.warning(
                    "%s refused a request that %s %s: %s",
                    node.endpoint,
                    by.endpoint,
                    does,
                    refusal.summary,
                )
                self._nodes.demote(node)
        self._refused.clear()
        self._silent.clear()
        self._undecided.clear()
        self._busy.clear()


def _depth(refusal: LedgerError) -> int:
    """Ranks how far a node got: to the caller's token (0), the request (1) or its outcome (2)."""
    if isinstance(refusal, NoEffect):
        return 2
    return refusal.code not in (Code.TOKEN_EXPIRED, Code.TOKEN_REFUSED)


def _same(one: LedgerError, other: LedgerError) -> bool:
    """Returns whether two refusals agree; refusing a transaction differs from its outcome."""
    return one.code is other.code and isinstance(one, NoEffect) == isinstance(other, NoEffect)


def _say_so(nodes: Sequence[RemoteNode]) -> str:
    names = " and ".join(str(node.endpoint) for node in nodes)
    return f"{names} say so" if len(nodes) > 1 else f"{names} says so"


def _explained(refusal: LedgerError, by: Sequence[RemoteNode], *, confirmed: bool) -> LedgerError:
    """Returns the refusal; for an expired token it adds which clock is probably wrong."""
    if refusal.code is not Code.TOKEN_EXPIRED:
        return refusal
    theirs = "their clocks are" if len(by) > 1 else "its clock is"
    diagnosis = (
        f"{_say_so(by)}: this machine's clock is wrong"
        if confirmed
        else f"only {_say_so(by)}: {theirs} wrong, or this machine's"
    )
    return LedgerError(refusal.code, f"{refusal.detail}; {diagnosis}")


@dataclass(frozen=True, slots=True)
class Begun[Answer]:
    """An attempt that has been running for `seconds`; `resume` waits for its end."""

    node: RemoteNode
    resume: Callable[[RemoteNode, float], Awaitable[Answer]]
    seconds: float


class Attempts:
    """The attempts of one request.

    Attributes:
        refusals: The final refusals so far.
    """

    __slots__ = (
        "_deadline",
        "_diagnosed",
        "_failure",
        "_nodes",
        "_pauses",
        "_tls_error",
        "refusals",
    )

    def __init__(self, nodes: Nodes, deadline: Deadline) -> None:
        self._nodes = nodes
        self._deadline = deadline
        self._pauses = Pauses(nodes)
        self._diagnosed = False
        self._failure: LedgerError | None = None
        self._tls_error: LedgerError | None = None
        self.refusals: Refusals = Refusals(nodes)

    async def run[Answer](
        self,
        attempt: Callable[[RemoteNode, float], Awaitable[Answer]],
        first: Begun[Answer] | None = None,
    ) -> Answer:
        """Calls `attempt(node, seconds)` until it succeeds, after continuing `first`, if any.

        Raises:
            LedgerError: the nodes' final refusal; the TLS error, if that prevents connecting;
                otherwise the last failure before the deadline.
        """
        tries: dict[asyncio.Task[Answer], RemoteNode] = {}
        try:
            while True:
                begun = first or self._next(attempt, tries.values())
                first = None
                spent = begun.seconds if begun else 0.0
                if begun is not None:
                    seconds = min(ATTEMPT_SECONDS - spent, self._deadline.remaining)
                    tries[asyncio.ensure_future(begun.resume(begun.node, seconds))] = begun.node
                for task in await self._ended(tries, max(0.0, LATE_SECONDS - spent)):
                    node = tries.pop(task)
                    try:
                        answer = task.result()
                    except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
                        await self._failed(node, from_answer(error, node.address), tries)
                    else:
                        self.refusals.overrule(node)
                        return answer
        finally:
            if tries:
                await cancel_and_wait(*tries)

    def _next[Answer](
        self,
        attempt: Callable[[RemoteNode, float], Awaitable[Answer]],
        busy: Collection[RemoteNode],
    ) -> Begun[Answer] | None:
        node = self._another(busy) if busy else self.refusals.next()
        return None if node is None else Begun(node, attempt, 0.0)

    def _another(self, busy: Collection[RemoteNode]) -> RemoteNode | None:
        enough = len(busy) == _AT_ONCE or not self._deadline.remaining
        return None if enough else self.refusals.another(busy)

    async def _ended[Answer](
        self, tries: Mapping[asyncio.Task[Answer], RemoteNode], seconds: float
    ) -> Collection[asyncio.Task[Answer]]:
        """Waits for attempts to end and returns them; returns none if all are late."""
        while True:
            signing_before = self._nodes.signing_seconds
            ended, _ = await asyncio.wait(
                tries, timeout=seconds, return_when=asyncio.FIRST_COMPLETED
            )
            if ended:
                return ended
            # Waiting for our own key makes no node late, and another node would need another token.
            seconds = min(self._nodes.signing_seconds - signing_before, self._deadline.remaining)
            if seconds < _SLOW_SIGNING_SECONDS:
                break
        # Demote the late nodes, so that other calls do not try them first.
        for late in tries.values():
            self._nodes.demote(late)
        return ()

    async def _failed[Answer](
        self, node: RemoteNode, failure: LedgerError, others: Collection[asyncio.Task[Answer]]
    ) -> None:
        """Handles a failure, and waits until the next node may be asked or one of `others` ends.

        Raises:
            LedgerError: the most informative failure, if the deadline comes first.
        """
        pause = 0.0
        self.refusals.note(node, failure)
        if failure.code in RETRYABLE:
            self._nodes.demote(node)
            # An earlier failure says more than one cut off by the deadline or with no connection.
            if self._deadline.remaining and not (self._failure and isinstance(failure, NotReached)):
                self._failure = failure
            pause = self._pauses.next(failure)
            if pause and failure.code is Code.CONNECTION_LOST and self.refusals.best is None:
                await self._diagnose_tls()
        if others:
            await asyncio.wait(others, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
        elif pause >= self._deadline.remaining:
            raise self.refusals.best or self._tls_error or self._failure or failure
        else:
            await asyncio.sleep(pause)

    async def _diagnose_tls(self) -> None:
        """Checks, once after the first round, whether TLS prevents connecting to the nodes.

        Raises:
            LedgerError: the first TLS error, if every address has one.
        """
        if self._diagnosed:
            return
        self._diagnosed = True
        with suppress(TimeoutError):
            async with asyncio.timeout(self._deadline.remaining):
                errors = await self._nodes.tls_errors()
            self._tls_error = next((error for error in errors if error is not None), None)
            if self._tls_error is not None and None not in errors:
                raise self._tls_error
