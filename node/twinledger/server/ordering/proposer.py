"""Gets pending transactions ordered: the leader makes blocks, a follower forwards to the leader.

Several calls to the leader are in flight at a time, because it may be far away and new transactions
should not wait for its answers. The calls arrive roughly in the order in which they were sent, but
that is not guaranteed: a client sends a dependent transaction only when it has the outcome of the
earlier one.

A refusal by the leader is never final by itself. The transaction stays pending and is offered
again, unless this node's own admission checks now refuse it too.

An idle leader makes a block of the pending transactions at once. A block has a fixed cost on every
node, so while one is in flight new transactions gather for the next, until they are enough to share
that cost or the followers turn out to be far away. A new transaction waits for all blocks in
flight, so their total work is bounded too: others must not wait for several of the most expensive
transactions that one identity can sign.

A new leader proposes nothing until it has executed its own no-op. By then it has seen every
transaction of earlier leaders, so no transaction can end up in two blocks. Nor is anything passed
on while the node may have admitted it on an outdated state (`Screening.holds_pool`).
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from twinledger.consensus import NodeId, NotLeader, ProposalsFull, TransferInProgress
from twinledger.core.ledger.block import BlockBody
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.transaction import TransactionId
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.pool import WORK_MAX, Pending, Pool
from twinledger.server.ordering.replica import Replica
from twinledger.server.ordering.screening import Screening
from twinledger.server.peers.transport import Peer
from twinledger.v1.peer_service_pb2 import ForwardRefusal

_FORWARD_TRANSACTIONS: Final = 1000
FORWARD_BYTES: Final = 4 << 20
"""The most bytes of transactions in one call to the leader."""
_FORWARD_LESS: Final = 16
"""Calls shrink by this factor after a failed one: the leader may need longer for a full call."""
_CALLS: Final = 16
"""The most calls in flight to the leader: enough for a leader that answers after 0.3 s."""
_CALL_INTERVAL_S: Final = 0.02
"""The pause between calls while the leader has not answered, unless more is pending than one call
holds. A call costs more than the few transactions that arrive in this time. Nearer leaders answer
sooner.
"""
_RETRY_S: Final = 0.1
_AGAIN_S: Final = 0.2
"""The pause before refused transactions are offered again, whatever delay the leader names."""
_AGAIN_LESS: Final = 16
"""The first retry is smaller than a full call by this factor, and doubles each time the leader
accepts all of it: the leader has to parse the transactions that it refuses, too.
"""
_NO_CODE: Final = "a code that does not exist"
_BLOCKS_IN_FLIGHT: Final = 4
_FULL_BLOCKS: Final = 3
"""The work in flight, in full blocks. One is being executed; the others travel for twice as long,
which is enough for a round trip around the world.
"""
_GATHERED_WORK: Final = 15_000
"""The work beside which a block's fixed cost is small: about a hundred single updates."""
_TRAVEL_S: Final = 0.02
"""A block that is not committed after this time is travelling, and the next need not wait."""

logger = logging.getLogger(__name__)

_TARGET_S: Final = 0.1
"""The target time for executing a block: long enough that its fixed cost matters little."""
_LEAST: Final = 5_000
"""The minimum work of a block, however long blocks take: a few small transactions."""

QUIET_S: Final = 0.002
"""A burst ends after this time without an arrival."""
WAITS_MAX: Final = 20
"""A burst is prolonged by QUIET_S at most this many times."""


class Burst:
    """True while single transactions keep arriving. Used by the event loop only.

    gRPC hands over one call for each turn of the event loop and keeps the others out of sight. If
    the first few were ordered at once, their block would make the turns long, the next block would
    be as small, and hundreds of waiting calls would each pay a block's fixed cost. So nothing is
    passed on while calls keep coming, up to a bound. What has waited through one burst never waits
    for the next.
    """

    def __init__(self, ended: Callable[[], None], is_executing: Callable[[], bool]) -> None:
        """Calls `ended` at the end of each burst.

        While a block is executed calls are accepted slowly, so a pause then does not end a burst.
        """
        self._is_executing = is_executing
        self._ended = ended
        self._arrivals = 0
        self._is_due = False
        """Whether a burst has ended since everything was last passed on."""

    def __bool__(self) -> bool:
        return self._arrivals > 0 and not self._is_due

    def passed_on(self) -> None:
        """Notes that no transaction is left waiting, so that later ones may wait for a burst."""
        self._is_due = False

    def arrived(self) -> None:
        """Notes a single transaction that found others pending. A lone one never waits."""
        self._arrivals += 1
        if self._arrivals == 1:
            self._wait(0)

    def _wait(self, waits: int) -> None:
        before = self._arrivals, self._is_executing()
        asyncio.get_running_loop().call_later(QUIET_S, self._look, *before, waits)

    def _look(self, arrivals_before: int, was_executing: bool, waits: int) -> None:
        goes_on = self._arrivals > arrivals_before or was_executing or self._is_executing()
        if goes_on and waits < WAITS_MAX:
            self._wait(waits + 1)
        else:
            self._arrivals, self._is_due = 0, True
            self._ended()


@dataclass(slots=True)
class Pace:
    """The amount of work that this machine executes in about the target time.

    Attributes:
        work: The budget of the next block, in the units of `execution.work`.
    """

    work: int = 50_000

    def executed(self, work: int, took_s: float) -> None:
        """Adjusts the budget from the CPU time that a block took.

        A block that was less than half full is ignored unless it took too long, because most of its
        time is fixed cost. One block changes the budget only a little, since it may have waited for
        other work.
        """
        if took_s > _TARGET_S or 2 * work >= self.work:
            fits = int(work * _TARGET_S / max(took_s, 1e-6))
            self.work = max(_LEAST, self.work // 2, min(fits, 2 * self.work))


class _Proposed(NamedTuple):
    """A block that this node made as a leader."""

    leadership: tuple[int, str] | None
    height: int
    work: int
    expected_work: int
    """Its work with the forecast for its rules."""
    proposed_s: float


@dataclass(frozen=True, slots=True)
class _Call:
    """Transactions in flight to the leader."""

    pending: Sequence[Pending]
    size: int
    part: int
    """The divisor by which this call's size limit was reduced."""
    again: bool
    """Whether it was meant to include transactions that the leader had refused."""


@dataclass(slots=True, kw_only=True)
class Proposer:
    """Moves transactions from the pool towards a block."""

    pool: Pool
    replica: Replica
    limits: Callable[[], Limits]
    notifier: CommitNotifier[Any]
    screening: Screening
    recheck_refused: Callable[[Sequence[Pending]], Awaitable[None]]
    """Settles the transactions that the leader refused and that this node now refuses too."""
    pace: Pace = field(default_factory=Pace)
    burst: Burst = field(init=False)
    """While it lasts, nothing is forwarded and no small block is proposed."""
    _forward_part: int = 1
    """The divisor by which the size limit of the next call is reduced."""
    _again_s: float = 0.0
    """When refused transactions are next offered again, in monotonic seconds."""
    _again_part: int = _AGAIN_LESS
    """The divisor of a full call that limits how many are offered again at a time."""
    _calls: "dict[asyncio.Task[None], _Call]" = field(default_factory=dict)
    """The unfinished calls, all to the current leader."""
    _next_call_s: float = 0.0
    """When another call may begin without an answer from the leader, in monotonic seconds."""
    _logged: tuple[int, str] | None = None
    """The latest leadership that was logged for refusing valid transactions."""
    _waiting: asyncio.Event = field(default_factory=asyncio.Event)
    _in_flight: list[_Proposed] = field(default_factory=list)
    _travel_timer: asyncio.TimerHandle | None = None

    def __post_init__(self) -> None:
        self.burst = Burst(self.wake, lambda: self.replica.core.commit > self.notifier.height)

    def wake(self) -> None:
        """Called when a transaction arrived, a block was executed, or the leadership changed."""
        if self.pool.leadership != self.replica.leadership:
            for call in self._calls:
                call.cancel()
            self.pool.follow(self.replica.leadership)
        if self.replica.leads and not self.screening.holds_pool:
            self._propose()
        elif self.pool:
            self._waiting.set()

    async def run(self) -> None:
        """Forwards transactions to the leader whenever this node does not lead."""
        async with asyncio.TaskGroup() as calls:
            while True:
                await self._waiting.wait()
                self._waiting.clear()
                if self.replica.leadership and self.screening.holds_pool:
                    await self._screen_pool()
                while (leader := self._leader_elsewhere()) is not None and self._may_call():
                    again = self._try_again()
                    if not self.pool.waiting:
                        self.burst.passed_on()
                        break
                    call = self._next_call(again=again)
                    peer = self.replica.transport.peers[leader]
                    task = calls.create_task(self._forward(peer, leader, call))
                    self._calls[task] = call
                    task.add_done_callback(self._ended)

    async def _screen_pool(self) -> None:
        leadership = self.replica.leadership
        try:
            await self.screening.screen_pool()
        except LedgerError as error:
            logger.debug("could not screen the pool", extra={"reason": error.summary})
            if leadership == self.replica.leadership:  # a new leader is asked at once
                await asyncio.sleep(_RETRY_S)
        self.wake()

    def _propose(self) -> None:
        proposed = False
        while self.pool.waiting and self._has_room() and self._has_gathered():
            if (time_us := self.replica.block_time_us()) is None:
                break  # retried at the next housekeeping
            if not (pending := self._take_block()):
                break
            body = BlockBody(time_us, tuple(p.raw for p in pending)).encode()
            try:
                self.replica.propose(body)
            except NotLeader, ProposalsFull, TransferInProgress:
                # They stay in the pool: the next executed block or leadership wakes us again.
                self.pool.requeue((p.id for p in pending), self.pool.leadership)
                break
            work, height = sum(p.work for p in pending), self.replica.core.last_index
            expected, now_s = sum(map(self.pool.expected_work, pending)), self.pool.now_s()
            self._in_flight.append(_Proposed(self.pool.leadership, height, work, expected, now_s))
            proposed = True
        if not self.pool.waiting:
            self.burst.passed_on()
        if proposed:
            self.replica.advance()

    def _has_room(self) -> bool:
        executed, leadership = self.notifier.height, self.pool.leadership
        self._in_flight = [
            block
            for block in self._in_flight
            if block.height > executed and block.leadership == leadership
        ]
        work = sum(block.expected_work for block in self._in_flight)
        return (
            executed >= self.replica.first_index_led
            and self.replica.core.last_index - executed < _BLOCKS_IN_FLIGHT
            and work < _FULL_BLOCKS * self.pace.work
            and not self.screening.deferring.waits(executed, self.replica.core.last_index)
        )

    def _has_gathered(self) -> bool:
        """Returns whether to propose the waiting transactions now, rather than gather more.

        Enough work goes at once. Less waits for the end of a burst, and for the newest block in
        flight until that is executed or turns out to be travelling.
        """
        waiting = self.pool.total_work - sum(block.work for block in self._in_flight)
        if waiting >= min(_GATHERED_WORK, self.pace.work):
            return True
        if self.burst:
            return False
        if not self._in_flight:
            return True
        newest = self._in_flight[-1]
        if newest.height <= self.replica.core.commit:
            return False  # it is being executed, which ends with a call of `wake`
        left_s = newest.proposed_s + _TRAVEL_S - self.pool.now_s()
        if left_s > 0 and self._travel_timer is None:
            self._travel_timer = asyncio.get_running_loop().call_later(left_s, self._travelled)
        return left_s <= 0

    def _travelled(self) -> None:
        self._travel_timer = None
        self.wake()

    def _take_block(self) -> Sequence[Pending]:
        limits = self.limits()
        work = min(limits.max_block_work, self.pace.work)
        most = limits.max_block_transactions, limits.max_block_bytes, work
        heights = self.notifier.height, self.replica.core.last_index
        return self.screening.deferring.take(most, *heights)

    def _leader_elsewhere(self) -> NodeId | None:
        leader = self.replica.core.leader
        return leader if leader in self.replica.transport.peers else None

    def _may_call(self) -> bool:
        """Returns whether another call to the leader may begin now."""
        if self.burst or self.screening.holds_pool:
            return False
        return not self._calls or (
            self.pool.now_s() >= self._next_call_s
            and len(self._calls) < _CALLS // self._forward_part
            and sum(call.size for call in self._calls.values()) < FORWARD_BYTES
        )

    def _try_again(self) -> bool:
        """Queues some refused transactions again, and returns whether there were any.

        Their outcome decides the size of the next retry.
        """
        trying = any(call.again for call in self._calls.values())
        if trying or self.pool.now_s() < self._again_s:
            return False
        part = self._again_part
        return self.pool.try_again(_FORWARD_TRANSACTIONS // part, FORWARD_BYTES // part) > 0

    def _next_call(self, *, again: bool) -> _Call:
        part = self._forward_part
        pending = self.pool.take(_FORWARD_TRANSACTIONS // part, FORWARD_BYTES // part, WORK_MAX)
        if not self.pool.waiting:
            self.burst.passed_on()
            self._next_call_s = self.pool.now_s() + _CALL_INTERVAL_S
            asyncio.get_running_loop().call_later(_CALL_INTERVAL_S, self._waiting.set)
        return _Call(pending, sum(len(each.raw) for each in pending), part, again)

    def _ended(self, task: "asyncio.Task[None]") -> None:
        del self._calls[task]
        self._waiting.set()

    async def _forward(self, peer: Peer, leader: NodeId, call: _Call) -> None:
        leadership, pending = self.pool.leadership, call.pending
        try:
            refusals = await peer.forward([p.raw for p in pending])
            refused = _refusal_codes(refusals, pending)
        except LedgerError as error:
            logger.warning(
                "could not forward to the leader", extra={"leader": leader, "reason": error.detail}
            )
            self.pool.requeue((p.id for p in pending), leadership)
            self._forward_part = _FORWARD_LESS
            await asyncio.sleep(_RETRY_S)
            return
        if call.part == self._forward_part:
            self._forward_part = max(1, call.part // 2)
        if refused:
            self.pool.hold_back(refused, leadership)
            self._again_s = self.pool.now_s() + _AGAIN_S
            asyncio.get_running_loop().call_later(_AGAIN_S, self._waiting.set)
            self._again_part = _AGAIN_LESS
            # POOL_FULL says nothing about the transaction itself.
            full = Code.POOL_FULL.value
            faulted = [p for p in pending if refused.get(p.id, full) != full]
            await self.recheck_refused(faulted)
            self._log_refusals(
                leader, [f"{p.id.hex()}: {refused[p.id]}" for p in faulted if p.id in self.pool]
            )
        elif call.again:
            self._again_part = max(1, self._again_part // 2)

    def _log_refusals(self, leader: NodeId, refused: Sequence[str]) -> None:
        """Logs, once per term, that the leader refuses transactions that are valid here."""
        if refused and self._logged != self.pool.leadership:
            self._logged = self.pool.leadership
            logger.warning(
                "the leader refused transactions that are valid here",
                extra={"leader": leader, "refused": refused[0], "count": len(refused)},
            )


def _refusal_codes(
    refusals: Sequence[ForwardRefusal], pending: Sequence[Pending]
) -> dict[TransactionId, str]:
    """Returns the error codes of the refused transactions, from a leader's untrusted answer.

    Raises:
        LedgerError: MALFORMED, if the answer does not fit the request.
    """
    refused = dict[TransactionId, str]()
    for refusal in refusals:
        if refusal.position >= len(pending) or pending[refusal.position].id in refused:
            detail = f"it refuses transaction {refusal.position} of {len(pending)}, or one twice"
            raise LedgerError(Code.MALFORMED, detail)
        code = refusal.error.code
        refused[pending[refusal.position].id] = code if code in Code.__members__ else _NO_CODE
    return refused
