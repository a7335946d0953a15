"""A follower's calls that pass its pending transactions to the leader.

Several calls are in flight at a time, because the leader may be far away, and new transactions
should not wait for its answers. The calls arrive roughly in the order in which they were sent. That
is not guaranteed, so a client sends a dependent transaction only when it has the earlier outcome.

A refusal by the leader is never final by itself. The transaction stays pending and is offered
again, unless this node's own admission checks now refuse it too.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from twinledger.consensus import NodeId
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.transaction import TransactionId
from twinledger.server.ordering.pacing import Burst
from twinledger.server.ordering.pool import WORK_MAX, Pending, Pool
from twinledger.server.ordering.replica import Replica
from twinledger.server.peers.transport import Peer
from twinledger.v1.peer_service_pb2 import ForwardRefusal

_FORWARD_TRANSACTIONS: Final = 1000
FORWARD_BYTES: Final = 4 << 20
"""The most bytes of transactions in one call to the leader."""
_DIVISOR_AFTER_FAILURE: Final = 16
"""Calls shrink by this factor after a failed one: the leader may need longer for a full call."""
_CALLS_MAX: Final = 16
"""The most calls in flight to the leader: enough for a leader that answers after 0.3 s."""
_CALL_INTERVAL_S: Final = 0.02
"""The pause between calls while the leader has not answered, unless more is pending than one call
holds. A call costs more than the few transactions that arrive in this time.
"""
_FAILURE_PAUSE_S: Final = 0.1
_RETRY_PAUSE_S: Final = 0.2
"""The pause before refused transactions are offered again, whatever delay the leader names."""
_FIRST_RETRY_DIVISOR: Final = 16
"""The first retry is smaller than a full call by this factor, and doubles each time the leader
accepts all of it: the leader has to parse the transactions that it refuses, too.
"""
_NO_CODE: Final = "a code that does not exist"

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Call:
    """Transactions in flight to the leader."""

    pending: Sequence[Pending]
    size: int
    divisor: int
    """The factor by which this call's size limit was reduced."""
    is_retry: bool
    """Whether it was meant to include transactions that the leader had refused."""


@dataclass(slots=True, kw_only=True)
class Forwarder:
    """Forwards the pool to the leader. Used by the event loop only."""

    pool: Pool
    replica: Replica
    burst: Burst
    recheck_refused: Callable[[Sequence[Pending]], Awaitable[None]]
    """Settles the transactions that the leader refused and that this node now refuses too."""
    wake: Callable[[], None]
    """Has `start_calls` called again soon."""
    _calls: dict[asyncio.Task[None], _Call] = field(default_factory=dict)
    """The unfinished calls, all to the current leader."""
    _divisor: int = 1
    """The factor by which the size limit of the next call is reduced."""
    _next_call_s: float = 0.0
    """When another call may begin without an answer from the leader, in monotonic seconds."""
    _retry_divisor: int = _FIRST_RETRY_DIVISOR
    """The factor by which the next retry is smaller than a full call."""
    _next_retry_s: float = 0.0
    """When refused transactions are next offered again, in monotonic seconds."""
    _logged_leadership: tuple[int, str] | None = None
    """The latest leadership that was logged for refusing valid transactions."""

    def start_calls(self, tasks: asyncio.TaskGroup) -> None:
        """Starts as many calls as are due, if another node leads."""
        leader, peers = self.replica.core.leader, self.replica.transport.peers
        if leader is None or leader not in peers:
            return
        while self._may_call():
            is_retry = self._requeue_refused()
            if not self.pool.waiting:
                self.burst.passed_on()
                return
            call = self._next_call(is_retry=is_retry)
            task = tasks.create_task(self._forward(peers[leader], leader, call))
            self._calls[task] = call
            task.add_done_callback(self._call_ended)

    def cancel_calls(self) -> None:
        """Ends the calls to a node that no longer leads."""
        for task in self._calls:
            task.cancel()

    def _may_call(self) -> bool:
        if self.burst:
            return False
        return not self._calls or (
            self.pool.now_s() >= self._next_call_s
            and len(self._calls) < _CALLS_MAX // self._divisor
            and sum(call.size for call in self._calls.values()) < FORWARD_BYTES
        )

    def _requeue_refused(self) -> bool:
        """Queues a batch of refused transactions again, and returns whether there were any.

        Their outcome decides the size of the next retry, so only one retry is in flight.
        """
        is_retrying = any(call.is_retry for call in self._calls.values())
        if is_retrying or self.pool.now_s() < self._next_retry_s:
            return False
        divisor = self._retry_divisor
        return self.pool.try_again(_FORWARD_TRANSACTIONS // divisor, FORWARD_BYTES // divisor) > 0

    def _next_call(self, *, is_retry: bool) -> _Call:
        divisor = self._divisor
        batch = self.pool.take(_FORWARD_TRANSACTIONS // divisor, FORWARD_BYTES // divisor, WORK_MAX)
        if not self.pool.waiting:
            self.burst.passed_on()
            self._next_call_s = self.pool.now_s() + _CALL_INTERVAL_S
            asyncio.get_running_loop().call_later(_CALL_INTERVAL_S, self.wake)
        return _Call(batch, sum(len(pending.raw) for pending in batch), divisor, is_retry)

    def _call_ended(self, task: asyncio.Task[None]) -> None:
        del self._calls[task]
        self.wake()

    async def _forward(self, peer: Peer, leader: NodeId, call: _Call) -> None:
        leadership, batch = self.pool.leadership, call.pending
        try:
            refusals = await peer.forward([pending.raw for pending in batch])
            codes = _refusal_codes(refusals, batch)
        except LedgerError as error:
            logger.warning(
                "could not forward to the leader", extra={"leader": leader, "reason": error.detail}
            )
            self.pool.requeue((pending.id for pending in batch), leadership)
            self._divisor = _DIVISOR_AFTER_FAILURE
            await asyncio.sleep(_FAILURE_PAUSE_S)
            return
        if call.divisor == self._divisor:
            self._divisor = max(1, call.divisor // 2)
        if codes:
            self.pool.hold_back(codes, leadership)
            await self._handle_refusals(leader, batch, codes)
        elif call.is_retry:
            self._retry_divisor = max(1, self._retry_divisor // 2)

    async def _handle_refusals(
        self, leader: NodeId, batch: Sequence[Pending], codes: dict[TransactionId, str]
    ) -> None:
        """Plans a retry, and gives up on the refused transactions that are invalid here too."""
        self._next_retry_s = self.pool.now_s() + _RETRY_PAUSE_S
        self._retry_divisor = _FIRST_RETRY_DIVISOR
        asyncio.get_running_loop().call_later(_RETRY_PAUSE_S, self.wake)
        # POOL_FULL says nothing about the transaction itself.
        blamed = [
            pending
            for pending in batch
            if pending.id in codes and codes[pending.id] != Code.POOL_FULL.value
        ]
        await self.recheck_refused(blamed)
        valid = [pending.id for pending in blamed if pending.id in self.pool]
        if valid and self._logged_leadership != self.pool.leadership:  # once per term
            self._logged_leadership = self.pool.leadership
            first = f"{valid[0].hex()}: {codes[valid[0]]}"
            logger.warning(
                "the leader refused transactions that are valid here",
                extra={"leader": leader, "refused": first, "count": len(valid)},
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
