"""Gets waiting transactions ordered: the leader makes blocks, a follower forwards to the leader.

Several calls to the leader are under way at a time: it may be far away, and what comes here does
not wait for its answers. They arrive about in the order in which they leave. That is no promise:
clients send what needs an earlier transaction when they have the outcome of that one.

No refusal of the leader's is final by itself: a transaction goes on waiting, and is offered again,
unless the checks that let it in here refuse it by now, too.

A block holds what is waiting when there is room for one more in flight, never what a timer says.
Whoever comes next waits for all that is in flight, so that is bounded by its work, too: others must
not wait for several of the dearest transactions that one identity can sign.
A new leader proposes nothing until it has executed its own no-op: then it has seen every
transaction of earlier leaders, and no transaction can stand in two blocks.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from twinledger.consensus import NodeId, NotLeader, ProposalsFull, TransferInProgress
from twinledger.ledger.block import BlockBody
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import Limits
from twinledger.ledger.transaction import TransactionId
from twinledger.node.ordering.feed import Feed
from twinledger.node.ordering.pace import Pace
from twinledger.node.ordering.pool import WORK_MAX, Pending, Pool
from twinledger.node.ordering.replica import Replica
from twinledger.node.peers.transport import Peer
from twinledger.v1.peer_service_pb2 import ForwardRefusal

_FORWARD_TRANSACTIONS: Final = 1000
FORWARD_BYTES: Final = 4 << 20
"""Of transactions in one call to the leader."""
_FORWARD_LESS: Final = 16
"""So many times less after it did not answer in time: it may need longer for a full call."""
_CALLS: Final = 16
"""To the leader at a time: so many are under way while it answers after 0.3 s."""
_APART_S: Final = 0.02
"""From one call to the next while the leader has not answered, unless more waits than one holds: a
call costs more than the few transactions that come meanwhile. Nearer leaders answer sooner."""
_RETRY_S: Final = 0.1
_AGAIN_S: Final = 0.2
"""After a refusal, whatever the leader says: then it is offered some of what it refused again."""
_AGAIN_LESS: Final = 16
"""So many times less than a call may hold at first, and twice as much each time it takes all: it
reads what it refuses, too."""
_NO_CODE: Final = "a code that does not exist"
_FULL_BLOCKS: Final = 3
"""Of work, in flight. One is executed; the others are on their way for twice as long, which is time
for a round trip around the world."""

logger = logging.getLogger(__name__)


class _Proposed(NamedTuple):
    """A block that this node made as a leader."""

    leadership: tuple[int, str] | None
    height: int
    work: int


@dataclass(frozen=True, slots=True)
class _Call:
    """Transactions on their way to the leader."""

    pending: Sequence[Pending]
    size: int
    part: int
    """Of what a call may hold it was given one part in so many."""
    again: bool
    """Whether it was to have some that the leader had refused."""


@dataclass(slots=True, kw_only=True)
class Proposer:
    """Moves transactions from the pool towards a block."""

    pool: Pool
    replica: Replica
    limits: Callable[[], Limits]
    feed: Feed[Any]
    max_blocks_in_flight: int
    judge: Callable[[Sequence[Pending]], Awaitable[None]]
    """Settles the transactions that the leader refused and that this node now refuses too."""
    pace: Pace = field(default_factory=Pace)
    _forward_part: int = 1
    """What is forwarded in one call is at most all that it may hold, divided by this."""
    _again_s: float = 0.0
    """When the leader is offered again what it refused; monotonic seconds."""
    _again_part: int = _AGAIN_LESS
    """What is offered again at a time is at most all that a call may hold, divided by this."""
    _calls: "dict[asyncio.Task[None], _Call]" = field(default_factory=dict)
    """Those that are not over, all to the present leader."""
    _next_call_s: float = 0.0
    """When another one may begin before the leader has answered; monotonic seconds."""
    _named: tuple[int, str] | None = None
    """The newest leadership that was logged for refusing what is right."""
    _waiting: asyncio.Event = field(default_factory=asyncio.Event)
    _in_flight: list[_Proposed] = field(default_factory=list)

    def wake(self) -> None:
        """Look again: something waits, a block was executed, or the leadership changed."""
        if self.pool.leadership != self.replica.leadership:
            for call in self._calls:
                call.cancel()
            self.pool.follow(self.replica.leadership)
        if self.replica.leads:
            self._propose()
        else:
            self._waiting.set()

    async def run(self) -> None:
        """Forward to the leader whenever this node does not lead."""
        async with asyncio.TaskGroup() as calls:
            while True:
                await self._waiting.wait()
                self._waiting.clear()
                while (leader := self._leader_elsewhere()) is not None and self._may_call():
                    again = self._try_again()
                    if not self.pool.waiting:
                        break
                    call = self._next_call(again=again)
                    peer = self.replica.transport.peers[leader]
                    task = calls.create_task(self._forward(peer, leader, call))
                    self._calls[task] = call
                    task.add_done_callback(self._ended)

    def _propose(self) -> None:
        proposed = False
        while self.pool.waiting and self._room():
            if (time_us := self.replica.block_time_us()) is None:
                break  # looked at again with the next housekeeping
            pending = self._take_block()
            body = BlockBody(time_us, tuple(p.raw for p in pending)).encode()
            try:
                self.replica.propose(body)
            except (NotLeader, ProposalsFull, TransferInProgress):
                # It stays in the pool: the next executed block or leadership wakes us again.
                self.pool.give_back((p.id for p in pending), self.pool.leadership)
                break
            work, height = sum(p.work for p in pending), self.replica.core.last_index
            self._in_flight.append(_Proposed(self.pool.leadership, height, work))
            proposed = True
        if proposed:
            self.replica.advance()

    def _room(self) -> bool:
        executed, leadership = self.feed.height, self.pool.leadership
        self._in_flight = [
            block
            for block in self._in_flight
            if block.height > executed and block.leadership == leadership
        ]
        return (
            executed >= self.replica.first_index_led
            and self.replica.core.last_index - executed < self.max_blocks_in_flight
            and sum(block.work for block in self._in_flight) < _FULL_BLOCKS * self.pace.work
        )

    def _take_block(self) -> list[Pending]:
        limits = self.limits()
        work = min(limits.max_block_work, self.pace.work)
        return self.pool.take(limits.max_block_transactions, limits.max_block_bytes, work)

    def _leader_elsewhere(self) -> NodeId | None:
        leader = self.replica.core.leader
        return leader if leader in self.replica.transport.peers else None

    def _may_call(self) -> bool:
        """Whether the leader may be given more now."""
        return not self._calls or (
            self.pool.now_s() >= self._next_call_s
            and len(self._calls) < _CALLS // self._forward_part
            and sum(call.size for call in self._calls.values()) < FORWARD_BYTES
        )

    def _try_again(self) -> bool:
        """Have some of what the leader refused wait for it again; return whether any does.

        What becomes of them says how many the next ones may be.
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
            self._next_call_s = self.pool.now_s() + _APART_S
            asyncio.get_running_loop().call_later(_APART_S, self._waiting.set)
        return _Call(pending, sum(len(each.raw) for each in pending), part, again)

    def _ended(self, task: "asyncio.Task[None]") -> None:
        del self._calls[task]
        self._waiting.set()

    async def _forward(self, peer: Peer, leader: NodeId, call: _Call) -> None:
        leadership, pending = self.pool.leadership, call.pending
        try:
            refusals = await peer.forward([p.raw for p in pending])
            refused = _read(refusals, pending)
        except LedgerError as error:
            logger.warning(
                "could not forward to the leader", extra={"leader": leader, "reason": error.detail}
            )
            self.pool.give_back((p.id for p in pending), leadership)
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
            # Of a transaction that found no room nothing was said.
            full = Code.POOL_FULL.value
            faulted = [p for p in pending if refused.get(p.id, full) != full]
            await self.judge(faulted)
            self._name(
                leader, [f"{p.id.hex()}: {refused[p.id]}" for p in faulted if p.id in self.pool]
            )
        elif call.again:
            self._again_part = max(1, self._again_part // 2)

    def _name(self, leader: NodeId, refused: Sequence[str]) -> None:
        """Log who refused what this node finds right, once in each term."""
        if refused and self._named != self.pool.leadership:
            self._named = self.pool.leadership
            logger.warning(
                "the leader refuses what this node finds right",
                extra={"leader": leader, "refused": refused[0], "count": len(refused)},
            )


def _read(
    refusals: Sequence[ForwardRefusal], pending: Sequence[Pending]
) -> dict[TransactionId, str]:
    """Return the codes of what a leader refused. It may have sent anything.

    Raises:
        LedgerError: MALFORMED, when this is no answer to what it was sent.
    """
    refused = dict[TransactionId, str]()
    for refusal in refusals:
        if refusal.position >= len(pending) or pending[refusal.position].id in refused:
            detail = f"it refuses transaction {refusal.position} of {len(pending)}, or one twice"
            raise LedgerError(Code.MALFORMED, detail)
        code = refusal.error.code
        refused[pending[refusal.position].id] = code if code in Code.__members__ else _NO_CODE
    return refused
