"""Taking charge of transactions: what a client's submission passes before it may wait for a block.

Every check here is a courtesy that keeps rubbish out of blocks; execution repeats each one that
matters. A transaction that is on the ledger already answers with its receipt, one that waits joins
those who wait for it: submitting again is always safe.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from itertools import groupby
from operator import attrgetter
from typing import Final, cast

from twinledger.consensus import NodeId
from twinledger.consortium.identities import IdentityRecord
from twinledger.execution.checks import check_signers, check_time
from twinledger.execution.prepare import Prepared
from twinledger.execution.results import Execution
from twinledger.execution.transaction import Transaction
from twinledger.execution.work import work_of
from twinledger.ledger.block import executed_transactions
from twinledger.ledger.errors import Code, LedgerError, invariant
from twinledger.ledger.limits import Limits
from twinledger.ledger.names import IdentityName
from twinledger.ledger.receipt import Receipt, Refusal
from twinledger.ledger.roles import Role
from twinledger.ledger.transaction import TransactionId, author_names, id_of
from twinledger.node.ordering.feed import Feed
from twinledger.node.ordering.pool import Pending, Pool
from twinledger.node.ordering.preparation import Preparation
from twinledger.node.ordering.proposer import Proposer
from twinledger.node.ordering.turns import Account, in_pieces
from twinledger.storage.chain.records import Location
from twinledger.storage.chain.store import ChainStore

_REFUSED: Final = Account("refused", "")
"""For whom is prepared again what the leader refused."""
_EXPIRED_KEPT: Final = 100_000
"""Expired transactions remembered, so that their status can be told."""


@dataclass(frozen=True, slots=True)
class Settled:
    """A transaction used up its id in an executed block.

    Attributes:
        height: The block.
        index: The transaction's position in it.
        block_time_us: The block's time.
        receipt: What became of it.
        refusal: Why it had no effect, as this node found; None when it was committed.
    """

    height: int
    index: int
    block_time_us: int
    receipt: Receipt
    refusal: Refusal | None


@dataclass(frozen=True, slots=True)
class Expired:
    """Block time has passed the expiry: the transaction will never have an effect."""


@dataclass(frozen=True, slots=True)
class Waiting:
    """Accepted, not in an executed block yet."""


Outcome = Settled | Expired | LedgerError
Standing = Settled | Expired | Waiting


@dataclass(slots=True, kw_only=True)
class Submission:
    """Admits transactions to the pool and tells what became of them."""

    chain: ChainStore
    pool: Pool
    preparation: Preparation
    feed: "Feed[Outcome]"
    proposer: Proposer
    limits: Callable[[], Limits]
    block_time_us: int
    refusing: Callable[[], LedgerError | None]
    """Why nothing is taken now: stopping, or the disk is low; None when all is well."""
    _complete_from_us: int = field(init=False)
    """This node knows the ids of all executed transactions that expire then or later: those that
    expired before it started it may have forgotten."""
    _expired: "OrderedDict[TransactionId, None]" = field(default_factory=OrderedDict)

    def __post_init__(self) -> None:
        self._complete_from_us = self.block_time_us

    def preparing(self, raws: Sequence[bytes], caller: Account) -> AbstractContextManager[None]:
        """Begin to check transactions that will be submitted; what is left ends with the caller."""
        return self.preparation.awaited(self.preparation.start(raws, caller))

    async def submit(
        self, raws: Sequence[bytes], caller: Account
    ) -> list[tuple[TransactionId, Standing | Location | LedgerError]]:
        """Take charge of transactions; return where each stands now, or why it was refused.

        Whoever wants to know what becomes of one that is Waiting subscribes to the feed before
        giving the event loop another turn. The id of bytes that do not parse is empty.
        """
        standings = [self._submit_one(prepared) for prepared in await self._prepared(raws, caller)]
        # Read, a transaction may take fifty times its size: only what waits is kept so.
        self.preparation.forget(
            raw
            for raw, (_, standing) in zip(raws, standings, strict=True)
            if not isinstance(standing, Waiting)
        )
        self.proposer.wake()
        return standings

    async def take_forwarded(
        self, raws: Sequence[bytes], follower: NodeId
    ) -> list[tuple[int, LedgerError]]:
        """Take charge of what another node brings; return what is refused, by position.

        The checks are those of clients' transactions: whatever waits here, others are judged by.
        The follower gives up on what it finds wrong, too. So a new leader refuses nothing before it
        has executed all blocks of earlier ones, which may hold it.

        A follower hands its copy on when it has seen another one in a block that did not count. It
        may have executed that block before this node: what waits here says nothing until then.
        """
        replica = self.proposer.replica
        committed, led = replica.core.commit, replica.first_index_led if replica.leads else 0
        prepared = await self._prepared(raws, Account(follower, follower))
        is_copy = any(map(self._waits_as_another_copy, prepared))
        await self.feed.reached(max(committed, led) if is_copy else led)
        refusals = list[tuple[int, LedgerError]]()
        async for position, item in in_pieces(enumerate(prepared)):
            try:
                transaction = _sound(item)
                if self.standing(transaction.id) is None:
                    self._add(transaction, self._check(transaction), follower)
            except LedgerError as error:
                refusals.append((position, error.with_traceback(None)))
        self.preparation.forget(raws[position] for position, _ in refusals)
        self.proposer.wake()
        return refusals

    def _waits_as_another_copy(self, prepared: Prepared) -> bool:
        known = prepared.transaction and self.pool.get(prepared.transaction.id)
        return known is not None and known.raw != prepared.raw

    def standing(self, transaction_id: TransactionId) -> Standing | Location | None:
        """Return where a transaction stands; None when this node does not know it. Any thread.

        What became of one that is in a block is read by `settled`, not on the event loop.
        """
        # In this order: a transaction leaves the pool after its block was stored.
        waits = transaction_id in self.pool
        location = self.chain.location(transaction_id)
        if location is not None:
            return location
        if waits:
            return Waiting()
        return Expired() if transaction_id in self._expired else None

    def authors(self, transaction_id: TransactionId) -> tuple[IdentityName, ...]:
        """Tell who signed a transaction that stands in a block or waits; else nobody."""
        location = self.chain.location(transaction_id)
        waiting = self.pool.get(transaction_id)
        if location is not None:
            block = self.chain.block(location[0])
            transactions = executed_transactions(block.payload, len(block.receipts))
            return author_names(transactions[location[1]])
        return author_names(waiting.raw) if waiting else ()

    async def executed(self, execution: Execution) -> None:
        """Settle what a block holds and what its time has expired."""
        header = execution.header
        self.block_time_us = header.time_us
        async for pending in in_pieces(self.pool.expired(header.time_us)):
            self._settle(pending, Expired())
        refusals = {refusal.index: refusal for refusal in execution.refusals}
        async for transaction_id, index in in_pieces(execution.consumed):
            refusal, waiting = refusals.pop(index, None), self.pool.get(transaction_id)
            if waiting is None or not self.feed.is_awaited(transaction_id):
                self.pool.remove(transaction_id)  # another node's client waits for it, if any
                continue
            receipt = Receipt.decode(execution.receipts[index])
            outcome = Settled(header.height, index, header.time_us, receipt, refusal)
            self._settle(waiting, outcome)
        async for refusal in in_pieces(refusals.values()):
            self._refuse_copy(execution.transactions[refusal.index], refusal, header.height)
        self.pool.left_over(execution.left_over)

    def _refuse_copy(self, raw: bytes, refusal: Refusal, height: int) -> None:
        """Give up on what waits when these very bytes did not count in a block.

        A spoilt copy of a waiting transaction must not settle the good one. But the leader may have
        taken the copy for it (one body can have many signatures, all of them right) and nobody
        would order what waits here: it is handed on again.
        """
        known = id_of(raw)
        waiting = None if known is None else self.pool.get(known)
        if waiting is None:
            return
        if waiting.raw != raw:
            self.pool.give_back([waiting.id], self.pool.leadership)
        else:
            self._give_up(waiting, f"block {height} holds it, but it did not count: {refusal.code}")

    async def judge(self, refused: Sequence[Pending]) -> None:
        """Give up on those that the leader refused and that would not be let in here any more."""
        prepared = await self._prepared([pending.raw for pending in refused], _REFUSED)
        async for pending, item in in_pieces(zip(refused, prepared, strict=True)):
            try:
                self._check(_sound(item))
            except LedgerError as error:
                self.preparation.forget([pending.raw])
                if pending.id in self.pool:
                    self._give_up(pending, f"the leader refused it: {error}".rstrip("."))

    async def _prepared(self, raws: Sequence[bytes], caller: Account) -> list[Prepared]:
        # Held until it is done: of many large ones each pushes others out of what is kept, and the
        # event loop must not wait for a thread.
        begun = self.preparation.start(raws, caller)
        with self.preparation.awaited(begun):
            for future, _ in begun:
                if not future.done():
                    # Others may wait for it too, and execution: who leaves must not cancel it.
                    await asyncio.shield(asyncio.wrap_future(future))
        return [future.result()[position] for future, position in begun]

    def _submit_one(
        self, prepared: Prepared
    ) -> tuple[TransactionId, Standing | Location | LedgerError]:
        try:
            transaction = _sound(prepared)
            standing = self.standing(transaction.id)
            if standing is None:
                standing = self._admit(transaction)
        except LedgerError as error:
            known = prepared.transaction.id if prepared.transaction else TransactionId(b"")
            return known, error.with_traceback(None)
        return transaction.id, standing

    def _admit(self, transaction: Transaction) -> Waiting | Expired:
        """Take a transaction that no block holds, unless none ever will.

        Whoever sent it to another node before is sure of that only by the time of blocks: by the
        clock alone this node refuses it, but it may stand in a block that is still to come.
        """
        if self._complete_from_us <= transaction.expires_at_us < self.block_time_us:
            return Expired()
        refusal = self.refusing()
        if refusal is not None:
            raise refusal
        self._add(transaction, self._check(transaction))
        return Waiting()

    def _check(self, transaction: Transaction) -> IdentityRecord:
        """Refuse what would not count in a block now; return the record of its first author."""
        replica = self.proposer.replica
        # A leader may date its blocks by another node's clock, minutes behind its own time.
        next_us = replica.block_time_us() if replica.leads else None
        latest = max(next_us or replica.clock.now_us(), self.block_time_us)
        check_time(transaction, latest, self.limits())
        return check_signers(transaction, self.chain, latest)[0]

    def _add(
        self, transaction: Transaction, author: IdentityRecord, follower: NodeId | None = None
    ) -> None:
        """Have a transaction wait. It is counted for its first author.

        Each node has room of its own for an identity: whoever fills one of them would else keep the
        leader from taking what the others bring, and they would blame the leader.
        """
        party = author.member, author.role is Role.ADMIN
        account, work = Account(party, author.identity, follower), work_of(transaction)
        self.pool.add(transaction.id, transaction.raw, transaction.expires_at_us, work, account)

    def _give_up(self, pending: Pending, why: str) -> None:
        """Have a transaction wait here no longer. Other nodes have had it: one may order it yet."""
        detail = f"{why}; until it expires it may still take effect"
        self._settle(pending, LedgerError(Code.OUTCOME_UNKNOWN, detail))

    def _settle(self, pending: Pending, outcome: Outcome) -> None:
        self.pool.remove(pending.id)
        if isinstance(outcome, Expired):
            self._expired[pending.id] = None
            if len(self._expired) > _EXPIRED_KEPT:
                self._expired.popitem(last=False)
        self.feed.settle(pending.id, outcome)


def settled(chain: ChainStore, locations: Sequence[Location]) -> list[Settled]:
    """Return the outcomes of transactions, in any order of their blocks.

    All receipts of a block are read for one of them, so this is not for the event loop.
    """
    found = dict[Location, Settled]()
    with chain.snapshot() as state:
        for height, group in groupby(sorted(set(locations)), attrgetter("height")):
            receipts, refused = state.outcomes(height)
            refusals = {refusal.index: refusal for refusal in refused}
            time_us = state.header(height).time_us
            for location in group:
                index = location.transaction_index
                receipt = Receipt.decode(receipts[index])
                found[location] = Settled(height, index, time_us, receipt, refusals.get(index))
    return [found[location] for location in locations]


def _sound(prepared: Prepared) -> Transaction:
    if prepared.error is not None:
        raise prepared.error.with_traceback(None)
    invariant(prepared.transaction is not None, "a transaction without fault was read")
    return cast("Transaction", prepared.transaction)
