"""Gets pending transactions ordered: the leader makes blocks, and a follower forwards them.

An idle leader makes a block of the pending transactions at once. A block has a fixed cost on every
node, so while one is in flight, new transactions gather for the next. They gather until they are
enough to share that cost, or the followers turn out to be far away. A new transaction waits for all
blocks in flight, so the total work of those blocks is bounded too. Otherwise one identity could
make everybody wait for several of the most expensive transactions.

A new leader proposes nothing until it has executed its own no-op. By then it has seen every
transaction of earlier leaders, so no transaction can end up in two blocks. No node passes on
transactions that it may have admitted on an outdated state (`Screening.holds_pool`).
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from twinledger.consensus import NotLeader, ProposalsFull, TransferInProgress
from twinledger.core.ledger.block import BlockBody
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.forwarding import Forwarder
from twinledger.server.ordering.pacing import Burst, Pace
from twinledger.server.ordering.pool import Pending, Pool
from twinledger.server.ordering.replica import Replica
from twinledger.server.ordering.screening.screen import Screening

_SCREENING_RETRY_S: Final = 0.1
_BLOCKS_IN_FLIGHT: Final = 4
_FULL_BLOCKS: Final = 3
"""The work in flight, in full blocks. One is being executed; the others travel for twice as long,
which is enough for a round trip around the world.
"""
_GATHERED_WORK: Final = 15_000
"""The work beside which a block's fixed cost is small: about a hundred single updates."""
_TRAVEL_S: Final = 0.02
"""If a block is not committed after this time, the followers are far away: the next may follow."""

logger = logging.getLogger(__name__)


class _ProposedBlock(NamedTuple):
    """A block that this node made as a leader."""

    leadership: tuple[int, str] | None
    height: int
    work: int
    expected_work: int
    """Its work with the forecast for its rules."""
    proposed_s: float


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
    _forwarder: Forwarder = field(init=False)
    _has_work: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the pool may have to be screened or forwarded."""
    _in_flight: list[_ProposedBlock] = field(default_factory=list)
    _travel_timer: asyncio.TimerHandle | None = None

    def __post_init__(self) -> None:
        self.burst = Burst(self.wake, lambda: self.replica.core.commit > self.notifier.height)
        self._forwarder = Forwarder(
            pool=self.pool,
            replica=self.replica,
            burst=self.burst,
            recheck_refused=self.recheck_refused,
            wake=self._has_work.set,
        )

    def wake(self) -> None:
        """Called when a transaction arrived, a block was executed, or the leadership changed."""
        if self.pool.leadership != self.replica.leadership:
            self._forwarder.cancel_calls()
            self.pool.follow(self.replica.leadership)
        if self.replica.leads and not self.screening.holds_pool:
            self._propose()
        elif self.pool:
            self._has_work.set()

    async def run(self) -> None:
        """Screens the pool again when that is due, and forwards it while another node leads."""
        async with asyncio.TaskGroup() as calls:
            while True:
                await self._has_work.wait()
                self._has_work.clear()
                if self.replica.leadership and self.screening.holds_pool:
                    await self._screen_pool()
                if not self.screening.holds_pool:
                    self._forwarder.start_calls(calls)

    async def _screen_pool(self) -> None:
        leadership = self.replica.leadership
        try:
            await self.screening.screen_pool()
        except LedgerError as error:
            logger.debug("could not screen the pool", extra={"reason": error.summary})
            if leadership == self.replica.leadership:  # a new leader is asked at once
                await asyncio.sleep(_SCREENING_RETRY_S)
        self.wake()

    def _propose(self) -> None:
        """Appends as many blocks to the log as are due."""
        has_proposed = False
        while self.pool.waiting and self._has_room() and self._has_gathered():
            if not self._propose_block():
                break
            has_proposed = True
        if not self.pool.waiting:
            self.burst.passed_on()
        if has_proposed:
            self.replica.advance()

    def _propose_block(self) -> bool:
        """Appends one block to the log; returns False if none can be made now."""
        time_us = self.replica.block_time_us()
        if time_us is None:
            return False  # retried at the next housekeeping
        batch = self._take_block()
        if not batch:
            return False
        body = BlockBody(time_us, tuple(pending.raw for pending in batch))
        try:
            self.replica.propose(body.encode())
        except NotLeader, ProposalsFull, TransferInProgress:
            # They stay in the pool. The next executed block or change of leader calls `wake`.
            self.pool.requeue((pending.id for pending in batch), self.pool.leadership)
            return False
        block = _ProposedBlock(
            leadership=self.pool.leadership,
            height=self.replica.core.last_index,
            work=sum(pending.work for pending in batch),
            expected_work=sum(map(self.pool.expected_work, batch)),
            proposed_s=self.pool.now_s(),
        )
        self._in_flight.append(block)
        return True

    def _has_room(self) -> bool:
        """Returns whether another block may follow those that are not executed yet."""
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

        Enough work is proposed at once. Less work waits for the end of a burst. It also waits until
        the newest block in flight is executed, unless that block takes long to reach the followers.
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
            self._travel_timer = asyncio.get_running_loop().call_later(
                left_s, self._travel_time_passed
            )
        return left_s <= 0

    def _travel_time_passed(self) -> None:
        self._travel_timer = None
        self.wake()

    def _take_block(self) -> Sequence[Pending]:
        limits = self.limits()
        work = min(limits.max_block_work, self.pace.work)
        maxima = limits.max_block_transactions, limits.max_block_bytes, work
        return self.screening.deferring.take(
            maxima, self.notifier.height, self.replica.core.last_index
        )
