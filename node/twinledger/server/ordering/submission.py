"""Admits transactions to the pool, and tells their submitters what became of them.

A client's transactions pass these steps in `Submission.submit`:

1. `preparation` parses them and verifies their signatures.
2. A transaction that is already in a block is answered with its location, and one that is already
   pending is waited for. So submitting again is always safe.
3. `screening` refuses those that would publish a private value.
4. `_NextBlock.check` refuses those that the next block would not count, and those whose member has
   used up its allowance.
5. The others enter the `pool`, and the `proposer` is woken.

After each block, `Submission.executed` passes the receipts to the callers who wait for them. The
checks here only keep transactions out of blocks: execution repeats each one that affects the state.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Final, cast

from cachetools import FIFOCache

from twinledger.consensus import NodeId
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.execution.checks import check_protocol, check_signers, check_time
from twinledger.core.execution.metering import Meter
from twinledger.core.execution.prepare import Prepared
from twinledger.core.execution.results import Execution
from twinledger.core.execution.transaction import Transaction
from twinledger.core.ledger.block import executed_transactions
from twinledger.core.ledger.errors import Code, LedgerError, invariant
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.receipt import Refusal, refusals_by_index
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateView
from twinledger.core.ledger.transaction import TransactionId, author_names, id_of
from twinledger.core.proofs.building.sources import Location
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.default_allowance import DefaultAllowance
from twinledger.server.ordering.fair_queue import Account, Line, in_pieces
from twinledger.server.ordering.pool import Pending, Pool
from twinledger.server.ordering.preparation import MAX_INLINE, Preparation
from twinledger.server.ordering.proposer import Proposer
from twinledger.server.ordering.screening.screen import Refusals, Screening
from twinledger.server.ordering.statuses import (
    Expired,
    Locations,
    Outcome,
    Settled,
    SubmissionStatus,
    TransactionLocator,
    Waiting,
)
from twinledger.server.storage.chain.store import ChainStore

ADMITTED_AT_ONCE: Final = 32
"""Transactions admitted in one turn of the event loop, which busy threads stretch fivefold."""
_REFUSED: Final = Account("refused", "")
"""The account under which transactions that the leader refused are prepared again."""
_EXPIRED_KEPT: Final = 100_000
"""How many expired transactions are remembered, so that their status can be reported."""


_WAITING: Final = Waiting()
_Submitted = tuple[TransactionId, SubmissionStatus | Location | LedgerError]


@dataclass(slots=True)
class _NextBlock:
    """How the next block would judge transactions. It is valid for one turn of the event loop.

    Attributes:
        height: The block's height.
        time_us: The block's time.
        limits: The limits in force.
        state: The newest state.
        screened_out: The refusals of the screening.
        follower: The node that forwarded the transactions, if any.
        meter: The voted allowances, if there are any.
        default: The allowance of members without a voted one; None for forwarded transactions.
    """

    height: int
    time_us: int
    limits: Limits
    state: StateView
    screened_out: Refusals
    follower: NodeId | None
    meter: Meter | None
    default: DefaultAllowance | None = None
    _records: dict[IdentityName, IdentityRecord] = field(default_factory=dict)
    _accounts: dict[IdentityName, Account] = field(default_factory=dict)

    def check(self, transaction: Transaction) -> Account:
        """Raises if a transaction is not fit for the block; returns its first author's account.

        An identity has separate room per forwarding node. Otherwise filling one node would keep the
        leader from accepting what the others forward, and they would blame the leader.
        """
        check_protocol(transaction, self.state, self.height)
        check_time(transaction, self.time_us, self.limits)
        author = check_signers(transaction, self.state, self.time_us, self._records)[0]
        if transaction.id in self.screened_out:
            raise self.screened_out[transaction.id]
        if self.meter is not None and self.meter.covers(author.member):
            self.meter.check(self.state, transaction, author)
        elif self.default is not None:
            self.default.admit(transaction, author, self.time_us)
        if author.identity not in self._accounts:
            self._accounts[author.identity] = _account(author, self.follower)
        return self._accounts[author.identity]


@dataclass(slots=True, kw_only=True)
class Submission:
    """Admits transactions to the pool and reports their outcomes."""

    chain: ChainStore
    pool: Pool
    preparation: Preparation
    notifier: CommitNotifier[Outcome]
    proposer: Proposer
    screening: Screening
    limits: Callable[[], Limits]
    block_time_us: int
    """The time of the newest executed block."""
    current_refusal: Callable[[], LedgerError | None]
    """Returns why nothing is accepted now (stopping, or low disk space), or None."""
    allowance: DefaultAllowance
    _complete_from_us: int = field(init=False)
    """This node knows the ids of all executed transactions that expire at this time or later. It
    may have forgotten those that expired before it started.
    """
    _expired: "FIFOCache[TransactionId, None]" = field(
        default_factory=lambda: FIFOCache(_EXPIRED_KEPT)
    )
    _admitting: Line = field(default_factory=lambda: Line(1))
    """Held across a turn of the event loop, so that each admits one piece of a batch, however
    many streams are open. Longer turns would delay the heartbeats until another leader is elected.
    """
    _locator: TransactionLocator = field(init=False)

    def __post_init__(self) -> None:
        self._complete_from_us = self.block_time_us
        self._locator = TransactionLocator(self.chain)

    def preparing(self, raws: Sequence[bytes], caller: Account) -> AbstractContextManager[None]:
        """Starts preparing transactions ahead of `submit`; unstarted work ends with the context."""
        return self.preparation.awaited(self.preparation.start(raws, caller))

    async def submit(
        self,
        raws: Sequence[bytes],
        caller: Account,
        reserved: Sequence[int] = (),
    ) -> list[_Submitted]:
        """Admits transactions, and returns the status of each or the reason for its refusal.

        To learn the outcome of one that is Waiting, the caller must subscribe to the notifier
        before it yields to the event loop. Bytes that do not parse get an empty id. `reserved`
        has the share of the pool that the caller has reserved for each transaction, if any. All
        shares are released.
        """
        had_pending = len(self.pool) > 0
        reservations = deque(reserved or [0] * len(raws))
        try:
            prepared = await self.preparation.prepared(raws, caller)
            async with self._locator.following(_expiries(prepared), caller.party) as locations:
                statuses = await self._submit_all(prepared, locations, caller, reservations)
        finally:
            self.pool.release(caller, sum(reservations))
        # A parsed transaction may take fifty times its size, so keep only the pending ones.
        self.preparation.forget(
            [raw for raw, (_, status) in zip(raws, statuses, strict=True) if status is not _WAITING]
        )
        is_single_arrival = len(statuses) == 1 and statuses[0][1] is _WAITING
        if had_pending and is_single_arrival:
            self.proposer.burst.arrived()
        self.proposer.wake()
        return statuses

    async def _submit_all(
        self,
        prepared: Sequence[Prepared],
        locations: Locations,
        caller: Account,
        reservations: deque[int],
    ) -> list[_Submitted]:
        """Admits transactions, a few in each turn of the loop, and releases their reservations."""
        statuses = list[_Submitted]()
        screened_at = self.screening.progress
        screened_out = await self.screening.refusals(
            _not_in_blocks(prepared, locations), caller.party
        )
        for begin in range(0, len(prepared), ADMITTED_AT_ONCE):
            if len(prepared) > MAX_INLINE:
                async with self._admitting.turn(caller.party):
                    await asyncio.sleep(0)
            piece = prepared[begin : begin + ADMITTED_AT_ONCE]
            shares = [reservations.popleft() for _ in piece]
            self.pool.release(caller, sum(shares))
            statuses += self._submit_piece(piece, locations, screened_out, caller, shares)
            self.screening.admitted(screened_at)
        # The first ones may have left the pool meanwhile, before their caller could subscribe.
        for position, (transaction_id, status) in enumerate(statuses):
            if status is _WAITING and transaction_id not in self.pool:
                known = locations.get(transaction_id) or self._status_outside_blocks(transaction_id)
                given_up = LedgerError(Code.OUTCOME_UNKNOWN, "this node has given up on it")
                statuses[position] = transaction_id, known or given_up
        return statuses

    async def take_forwarded(
        self, raws: Sequence[bytes], follower: NodeId
    ) -> list[tuple[int, LedgerError]]:
        """Admits transactions that a follower forwards, and returns the refusals by position.

        Except for the default allowance, the checks are the same as for clients, because a leader
        is blamed for every transaction that stays in the pool. The follower gives up on a refused
        transaction if its own checks fail too. So a new leader refuses nothing until it has
        executed all blocks of earlier leaders, since one of them may hold the transaction.

        A follower forwards its copy again when a block held another copy that did not count. It may
        have executed that block before this node, so a different pending copy means nothing until
        this node has caught up.
        """
        replica = self.proposer.replica
        committed = replica.core.commit
        term_start = replica.first_index_led if replica.leads else 0
        prepared = await self.preparation.prepared(raws, Account(follower, follower))
        has_other_copy = any(map(self._is_pending_with_other_bytes, prepared))
        await self.notifier.reached(max(committed, term_start) if has_other_copy else term_start)
        refusals = list[tuple[int, LedgerError]]()
        screened_at = self.screening.progress
        async with self._locator.following(_expiries(prepared)) as locations:
            screened_out = await self.screening.refusals(
                _not_in_blocks(prepared, locations), follower
            )
            async for piece in in_pieces(enumerate(prepared), ADMITTED_AT_ONCE):
                block = self._next_block(screened_out, follower)
                for position, item in piece:
                    try:
                        transaction = _parsed(item)
                        location = locations.get(transaction.id)
                        if (location or self._status_outside_blocks(transaction.id)) is None:
                            self.screening.add_to_pool(transaction, block.check(transaction))
                    except LedgerError as error:
                        refusals.append((position, error.with_traceback(None)))
                self.screening.admitted(screened_at)
        self.preparation.forget(raws[position] for position, _ in refusals)
        self.proposer.wake()
        return refusals

    def _is_pending_with_other_bytes(self, prepared: Prepared) -> bool:
        pending = prepared.transaction and self.pool.get(prepared.transaction.id)
        return pending is not None and pending.raw != prepared.raw

    def status(self, transaction_id: TransactionId) -> SubmissionStatus | Location | None:
        """Returns a transaction's status; None if this node does not know it. For any thread.

        For a transaction in a block it returns the location. `statuses.settled` then reads the
        outcome, off the event loop.
        """
        # In this order: a transaction leaves the pool after its block was stored.
        unordered = self._status_outside_blocks(transaction_id)
        return self.chain.location(transaction_id) or unordered

    def _status_outside_blocks(self, transaction_id: TransactionId) -> Waiting | Expired | None:
        """Returns the status of a transaction that is in no block."""
        if transaction_id in self.pool:
            return _WAITING
        return Expired() if transaction_id in self._expired else None

    def authors(self, transaction_id: TransactionId) -> tuple[IdentityName, ...]:
        """Returns the authors of an executed or pending transaction; empty for any other."""
        location = self.chain.location(transaction_id)
        waiting = self.pool.get(transaction_id)
        if location is not None:
            block = self.chain.block(location[0])
            transactions = executed_transactions(block.payload, len(block.receipts))
            return author_names(transactions[location[1]])
        return author_names(waiting.raw) if waiting else ()

    async def executed(self, execution: Execution) -> None:
        """Settles the transactions that a block holds, and those that its time has expired."""
        header = execution.header
        self.block_time_us = header.time_us
        self._locator.executed(header.height, execution.consumed)
        self.screening.executed(execution)
        async for expired in in_pieces(self.pool.expired(header.time_us)):
            for pending in expired:
                self._settle(pending, Expired())
        refusals = refusals_by_index(execution.refusals)
        async for consumed in in_pieces(execution.consumed):
            self._settle_consumed(execution, dict(consumed), refusals)
        uncounted = refusals.keys() - dict(execution.consumed).values() if refusals else ()
        async for indexes in in_pieces(sorted(uncounted)):
            for index in indexes:
                self._handle_uncounted(
                    execution.transactions[index], refusals[index][0], header.height
                )
        self.pool.left_over(execution.left_over)
        self.pool.executed((_account(work.author), work.own, work.rules) for work in execution.work)

    def _settle_consumed(
        self,
        execution: Execution,
        indexes: dict[TransactionId, int],
        refusals: dict[int, list[Refusal]],
    ) -> None:
        """Settles the transactions at these positions of a block, which used up their ids."""
        height, time_us = execution.header.height, execution.header.time_us
        for pending in self.pool.remove(*indexes):
            if self.notifier.is_awaited(pending.id):  # else another node's client submitted it
                index = indexes[pending.id]
                receipt = execution.receipts[index]
                reasons = refusals.get(index, ())
                outcome = Settled.of(height, index, time_us, receipt, reasons)
                self.notifier.settle(pending.id, outcome)

    def _handle_uncounted(self, raw: bytes, refusal: Refusal, height: int) -> None:
        """Handles a transaction that did not count in a block: gives up if ours has the same bytes.

        A corrupted copy of a pending transaction must not settle the good one. But the leader may
        have mistaken ours for a duplicate of that copy (one body can have many valid signatures),
        and then nobody would order it, so it is handed to the leader again.
        """
        transaction_id = id_of(raw)
        waiting = None if transaction_id is None else self.pool.get(transaction_id)
        if waiting is None:
            return
        if waiting.raw != raw:
            self.pool.requeue([waiting.id], self.pool.leadership)
        else:
            self._give_up(waiting, f"block {height} holds it, but it did not count: {refusal.code}")

    async def recheck_refused(self, refused: Sequence[Pending]) -> None:
        """Gives up on the transactions that the leader refused and that now fail our checks too."""
        await self.screening.refuse_exposing(refused)
        refused = [pending for pending in refused if pending.id in self.pool]
        prepared = await self.preparation.prepared([pending.raw for pending in refused], _REFUSED)
        async for piece in in_pieces(zip(refused, prepared, strict=True)):
            block = self._next_block({})
            for pending, item in piece:
                try:
                    block.check(_parsed(item))
                except LedgerError as error:
                    self.preparation.forget([pending.raw])
                    if pending.id in self.pool:
                        reason = f"the leader refused it: {error.summary}".rstrip(".")
                        self._give_up(pending, reason)

    def _submit_piece(
        self,
        piece: Sequence[Prepared],
        locations: Locations,
        screened_out: Refusals,
        caller: Account,
        shares: Sequence[int],
    ) -> list[_Submitted]:
        """Admits transactions for which a caller has just released these shares of the pool."""
        block = self._next_block(screened_out)
        refusal = self.current_refusal()
        block.default = self.allowance
        statuses = list[_Submitted]()
        for prepared, share in zip(piece, shares, strict=True):
            transaction = prepared.transaction
            if transaction is None or prepared.error is not None:
                error = cast("LedgerError", prepared.error).with_traceback(None)
                statuses.append((transaction.id if transaction else TransactionId(b""), error))
                continue
            known = locations.get(transaction.id) or self._status_outside_blocks(transaction.id)
            status = known or self._admit(transaction, block, refusal, caller, share)
            statuses.append((transaction.id, status))
        return statuses

    def _admit(
        self,
        transaction: Transaction,
        block: _NextBlock,
        refusal: LedgerError | None,
        caller: Account,
        share: int,
    ) -> Waiting | Expired | Location | LedgerError:
        """Admits a transaction that is in no block, unless it has expired by block time.

        Only block time makes an expiry certain, because the client may have sent the transaction
        to another node too. If it has expired by this node's clock alone, it is refused, but a
        later block may still hold it. `refusal` is set while this node accepts nothing.
        """
        expires_at_us = transaction.expires_at_us
        if self._complete_from_us <= expires_at_us < self.block_time_us:
            return Expired()
        if refusal is None:
            try:
                account = block.check(transaction)
                self.screening.add_to_pool(transaction, account, share if account == caller else 0)
            except LedgerError as error:
                refusal = error.with_traceback(None)
            else:
                return _WAITING
        # A block that was stored a moment ago may hold it, and have changed its author's key.
        may_hold = self.chain.may_hold(transaction.id, transaction.expires_at_us)
        return (self.chain.location(transaction.id) if may_hold else None) or refusal

    def _next_block(self, screened_out: Refusals, follower: NodeId | None = None) -> _NextBlock:
        replica = self.proposer.replica
        # A leader may date its blocks by another node's clock, minutes behind its own time.
        next_us = replica.block_time_us() if replica.leads else None
        time_us = max(next_us or replica.clock.now_us(), self.block_time_us)
        height = (self.chain.applied_height or 0) + 1
        state = self.chain.newest
        meter = Meter.of(state, height, time_us)
        return _NextBlock(height, time_us, self.limits(), state, screened_out, follower, meter)

    def _give_up(self, pending: Pending, reason: str) -> None:
        """Drops a pending transaction with an unknown outcome: other nodes may still order it."""
        detail = f"{reason}; until it expires it may still take effect"
        self._settle(pending, LedgerError(Code.OUTCOME_UNKNOWN, detail))

    def _settle(self, pending: Pending, outcome: Outcome) -> None:
        self.pool.remove(pending.id)
        if isinstance(outcome, Expired):
            self._expired[pending.id] = None
        self.notifier.settle(pending.id, outcome)


def _account(author: IdentityRecord, follower: NodeId | None = None) -> Account:
    """Returns an author's account. A member's admins are a party of their own."""
    return Account((author.member, author.role is Role.ADMIN), author.identity, follower)


def _expiries(prepared: Sequence[Prepared]) -> dict[TransactionId, int]:
    """Returns the expiries of the transactions that have passed their checks, by id."""
    checked = [item.transaction for item in prepared if item.transaction and item.error is None]
    return {transaction.id: transaction.expires_at_us for transaction in checked}


def _not_in_blocks(prepared: Sequence[Prepared], locations: Locations) -> list[Prepared]:
    """Returns the transactions that have passed their checks, and are in no block."""
    return [
        item
        for item in prepared
        if item.error is None and item.transaction and item.transaction.id not in locations
    ]


def _parsed(prepared: Prepared) -> Transaction:
    if prepared.error is not None:
        raise prepared.error.with_traceback(None)
    invariant(prepared.transaction is not None, "a transaction without an error must be parsed")
    return cast("Transaction", prepared.transaction)
