"""Keeps values that may be meant to be private out of blocks, and from other nodes.

A transaction is *suspect* if it has a plain value at, above or below a path that is private, was
erased, or is put by the transaction itself, or if it writes to a twin that neither exists nor is
being created. Unless it is declared public, so is one with a sample under such a path's name, or
with a new name on a twin that has private data.

A suspect is executed on an overlay. If that fails, it is refused with the code of the failure,
whatever the fault is: a block would publish the value all the same. If it would take effect, it is
admitted only if its writer means that (`exposure.undeclared_value`).

Nearly every twin has no private data, and the node remembers that, so a plain write costs one
lookup in a set. Only a suspect waits until the node has executed all that was acknowledged.

A node that lags does not know every private path. Three things make up for that:

* a value is suspect if an unexecuted block of the log may make it so (`lag.UnexecutedPuts`);
* after a change of leader, or a sign of missed blocks, the node passes nothing on until it has
  caught up and screened its pool again;
* the leader, which knows every committed block, screens what is forwarded.

`series` adds the suspects for private series, and `share_exposure` those for FHIR files.
"""

import asyncio
import itertools
import time
from collections.abc import Container, Hashable, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, cast

from twinledger.core.consortium.members import load_consortium
from twinledger.core.execution.faults import OwnState
from twinledger.core.execution.judge import BlockJudge
from twinledger.core.execution.prepare import Prepared
from twinledger.core.execution.results import Execution
from twinledger.core.execution.transaction import Transaction
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Receipt, Refusal
from twinledger.core.ledger.state import StateView
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins import state_keys
from twinledger.core.twins.operations.exposure import (
    PUBLIC_SALT,
    PlainValue,
    PutPaths,
    has_private_data,
    is_private,
    is_public,
    is_published,
    kept_out,
    plain_samples,
    plain_values,
    undeclared_refusal,
    undeclared_value,
)
from twinledger.core.twins.operations.series_exposure import with_asked
from twinledger.core.twins.operations.share_exposure import unchecked_share
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.fair_queue import Account, Line
from twinledger.server.ordering.lag import MODEL_TAG, READERS
from twinledger.server.ordering.pool import Pending, Pool
from twinledger.server.ordering.preparation import Preparation, fits_inline
from twinledger.server.ordering.reads import ReadHeights
from twinledger.server.ordering.replica import Replica
from twinledger.server.ordering.screening.creations import (
    Awaited,
    Creations,
    created_twins,
    written_twin,
    written_twins,
)
from twinledger.server.ordering.screening.deferring import SampleDeferrer
from twinledger.server.ordering.screening.known_public import KnownPublic
from twinledger.server.ordering.screening.series import SeriesScreen
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.store import ChainStore
from twinledger.v1.content_pb2 import PutContent
from twinledger.v1.operation_pb2 import AskApproval
from twinledger.v1.private_series_pb2 import BindSeries, CommitSegment, SetPrivateModel

_CATCH_UP_S: Final = 2.0
_JUDGING_S: Final = 0.2
"""The processor time after which no further suspect of a batch is executed. They reach no block,
so nothing else would limit their cost.
"""
_RETRY_AFTER_US: Final = 200_000
_AGAIN_AT_ONCE: Final = 256
_AGAIN: Final = Account("screened again", "")
_FOR_NOW: Final = frozenset(
    {Code.NO_LEADER, Code.OVERLOADED, Code.HEIGHT_NOT_REACHED, Code.STOPPING}
)
"""The refusals of a suspect that could not be judged."""
_OF_A_FORM: Final = (Code.PATH_CONFLICT, Code.VERSION_MISMATCH)
"""A client mends these by rewriting an object, so a new name in it is the real obstacle."""
_WITH_DETAIL: Final = (Code.PROPERTY_IS_PRIVATE, Code.SERIES_IS_PRIVATE, Code.TWIN_NOT_FOUND)

Refusals = dict[TransactionId, LedgerError]


class Progress(NamedTuple):
    """Counts the blocks that changed what is private, and the screenings of the whole pool."""

    blocks: int = 0
    screenings: int = 0


@dataclass(slots=True, kw_only=True)
class Screening:
    """Finds the transactions that must reach no block. Used by the event loop only."""

    chain: ChainStore
    pool: Pool
    preparation: Preparation
    notifier: "CommitNotifier[object]"
    replica: Replica
    reads: ReadHeights
    takes_private_writes: bool = True
    progress: Progress = field(default_factory=Progress)
    _known: KnownPublic = field(default_factory=KnownPublic)
    _screened_under: tuple[int, str] | None = None
    """The leadership under which the whole pool was last screened."""
    _is_screening_pool: bool = False
    _threads: Line = field(default_factory=lambda: Line(2))
    deferring: SampleDeferrer = field(init=False)
    _series: SeriesScreen = field(init=False)
    _creations: Creations = field(init=False)

    def __post_init__(self) -> None:
        self._creations = Creations(self.pool)
        self.deferring = SampleDeferrer(self.pool)
        self._series = SeriesScreen(self.chain, self.pool, self.deferring)
        self.replica.unexecuted_binds.marks = READERS if self._series.is_on else ()

    async def refusals(self, prepared: Sequence[Prepared], party: Hashable) -> Refusals:
        """Returns the refusals of those that would expose a value, or cannot be judged now."""
        refusals = await self._exposing(prepared, party)
        if not self.takes_private_writes:
            transactions = (item.transaction for item in prepared if item.transaction)
            private = filter(_is_private_write, transactions)
            refusals |= {
                transaction.id: LedgerError(Code.PRIVACY_NEEDS_TLS) for transaction in private
            }
        return refusals

    async def _exposing(self, prepared: Sequence[Prepared], party: Hashable) -> Refusals:
        puts = self.replica.unexecuted_puts.text
        doubtful, certain = self._by_doubt(prepared) if self._series.is_on else ([], prepared)
        unknown = [item for item in certain if not self._is_known_plain(item, puts)]
        if not (doubtful or unknown):
            return {}
        # Before the disk is read. Otherwise a twin that is created meanwhile would be in neither.
        awaited = self._creations.awaited(item.transaction for item in prepared if item.transaction)
        suspects = doubtful + await self._suspects(unknown, puts, awaited, party)
        if not suspects:
            return {}
        try:
            await self._catch_up(with_proposed=bool(doubtful))
            async with self._threads.turn(party):
                now_us = self.replica.clock.now_us()
                return await asyncio.to_thread(self._judge, suspects, awaited, now_us)
        except LedgerError as error:
            if error.code not in _FOR_NOW:
                raise
            return {_transaction(suspect).id: error.with_traceback(None) for suspect in suspects}

    def _by_doubt(self, prepared: Sequence[Prepared]) -> tuple[list[Prepared], list[Prepared]]:
        """Returns those for whose twins a series may be turning private, and the others."""
        binds = self.replica.unexecuted_binds.text
        if binds and MODEL_TAG in binds:
            binds = None
        doubtful = list[Prepared]()
        others = list[Prepared]()
        for item in prepared:
            is_doubtful = item.transaction and self._series.is_doubtful(item.transaction, binds)
            (doubtful if is_doubtful else others).append(item)
        return doubtful, others

    def add_to_pool(self, transaction: Transaction, account: Account, reserved: int = 0) -> None:
        """Adds a transaction that has passed all other checks, or raises POOL_FULL for now."""
        series = self._series
        if series.is_on and series.follows_own_change(transaction):
            raise _too_early()
        self.pool.add(
            transaction.id,
            transaction.raw,
            transaction.expires_at_us,
            transaction.work,
            account,
            reserved,
        )
        self._creations.note(transaction)
        if series.is_on:
            series.pooled(transaction)

    def executed(self, execution: Execution) -> None:
        """Takes note of a stored block."""
        self.replica.unexecuted_puts.executed(execution.header.height)
        if self._known.invalidate(execution):
            self.progress = self.progress._replace(blocks=self.progress.blocks + 1)
        if self._series.executed(execution):
            # What waits was screened before this block. A follower leaves that to the leader, or
            # a run of such blocks would keep it from forwarding.
            now, leads = self.progress, self.replica.leads
            self.progress = Progress(now.blocks + 1, now.screenings + int(leads))
            if leads and (self.pool.waiting or execution.left_over):
                self._screened_under = None
        self.replica.unexecuted_binds.marks = READERS if self._series.is_on else ()
        self.replica.unexecuted_binds.executed(execution.header.height)

    def admitted(self, screened_at: Progress) -> None:
        """Has the pool screened again if its last screening overtook these transactions."""
        now = self.progress
        if now.blocks != screened_at.blocks and now.screenings != screened_at.screenings:
            self._screened_under = None

    @property
    def holds_pool(self) -> bool:
        """Whether nothing may be forwarded or proposed before `screen_pool` has returned."""
        replica = self.replica
        return (
            self._is_screening_pool
            or self._screened_under != replica.leadership
            or (not replica.leads and replica.contact.is_broken(time.monotonic()))
        )

    async def screen_pool(self) -> None:
        """Catches up, and refuses the waiting transactions that would expose a value.

        Raises:
            LedgerError: it could not be done now.
        """
        leadership = self.replica.leadership
        await self._catch_up()
        self.progress = self.progress._replace(screenings=self.progress.screenings + 1)
        self._screened_under, self._is_screening_pool = leadership, True
        unjudged = await self.refuse_exposing(self.pool.unhanded())
        self._is_screening_pool = False
        if unjudged is not None:
            self._screened_under = None
            raise unjudged
        self.replica.contact.restore()  # only now, so that a node that keeps lagging forwards too

    async def refuse_exposing(self, pending: Sequence[Pending]) -> LedgerError | None:
        """Refuses the pending transactions that would expose a value; no leader may have them.

        Returns:
            The reason why some could not be judged, if so. Those stay in the pool.
        """
        unjudged = None
        for begin in range(0, len(pending), _AGAIN_AT_ONCE):
            raws = [waiting.raw for waiting in pending[begin : begin + _AGAIN_AT_ONCE]]
            prepared = await self.preparation.prepared(raws, _AGAIN)
            for item in prepared if self._series.is_on else ():
                if item.transaction:  # it may have come before the vote for protocol 3
                    self._series.pooled(item.transaction)
            for transaction_id, refusal in (await self.refusals(prepared, _AGAIN.party)).items():
                if refusal.code in _FOR_NOW:
                    unjudged = refusal
                elif waiting := self.pool.get(transaction_id):
                    self.pool.remove(transaction_id)
                    self.preparation.forget([waiting.raw])
                    self.notifier.settle(transaction_id, refusal)
            await asyncio.sleep(0)
        return unjudged

    def _is_known_plain(self, prepared: Prepared, puts: bytes | None) -> bool:
        """Returns whether it is certain without the disk that a transaction is no suspect."""
        if prepared.transaction is None:
            return True
        if self._series.is_on and not self._series.is_known_plain(prepared.transaction):
            return False
        operations = prepared.transaction.operations
        for operation in operations:
            message = operation.kind.message
            if message is AskApproval or (message is PutContent and len(operations) > 1):
                return False
            twin_id = written_twin(operation)
            if twin_id and (twin_id not in self._known.twins or _may_hold(puts, twin_id)):
                return False
        return True

    async def _suspects(
        self, prepared: Sequence[Prepared], puts: bytes | None, awaited: Awaited, party: Hashable
    ) -> list[Prepared]:
        blocks = self.progress.blocks
        learnt = KnownPublic()

        def suspects_in(chain: ChainReader) -> list[Prepared]:
            return [
                item for item in prepared if self._is_suspect(chain, item, puts, awaited, learnt)
            ]

        def read() -> list[Prepared]:
            with self.chain.reading() as chain:
                return suspects_in(chain)

        if fits_inline([item.raw for item in prepared]):
            suspects = suspects_in(self.chain)
        else:
            async with self._threads.turn(party):
                suspects = await asyncio.to_thread(read)
        # Remember it only if no block came meanwhile, which may have given a twin private data.
        if blocks == self.progress.blocks:
            self._known.update(learnt)
            self._series.remember(learnt.without_series)
        return suspects

    def _is_suspect(
        self,
        chain: ChainReader,
        prepared: Prepared,
        puts: bytes | None,
        awaited: Awaited,
        learnt: KnownPublic,
    ) -> bool:
        """Reads the disk, in any thread. `learnt` gains what it finds to be public."""
        transaction = _transaction(prepared)
        operations = transaction.operations
        absent = {
            twin_id
            for twin_id in written_twins(transaction)
            if not self._exists(chain, twin_id, learnt)
        }
        if absent - created_twins(transaction) - awaited.get(transaction.id, set()):
            return True
        own_puts = PutPaths.of(operations) if len(operations) > 1 else None
        is_declared = transaction.salt.startswith(PUBLIC_SALT)
        if not is_declared and unchecked_share(chain, operations):
            return True
        samples = () if is_declared else plain_samples(operations)
        for value in itertools.chain(plain_values(operations), samples):
            twin_id = value.twin_id
            if own_puts and own_puts.meets(twin_id, value.change.rule_path):
                return True
            if twin_id not in absent and self._may_be_private(chain, value, is_declared, learnt):
                return True
            if _may_hold(puts, twin_id) and (
                _may_hold(puts, _top(value)) or not (is_declared or is_published(chain, value))
            ):
                return True
        return self._series.is_suspect(chain, transaction, learnt.without_series)

    def _exists(self, chain: ChainReader, twin_id: TwinId, learnt: KnownPublic) -> bool:
        if self._known.exists(twin_id) or learnt.exists(twin_id):
            return True
        if chain.get(state_keys.twin_key(twin_id)) is None:
            return False
        learnt.add_twin(twin_id, has_private_data=has_private_data(chain, twin_id))
        return True

    def _may_be_private(
        self, chain: ChainReader, value: PlainValue, is_declared: bool, learnt: KnownPublic
    ) -> bool:
        if self._known.has(value) or learnt.has(value):
            return False
        if is_private(chain, value):
            return True
        if is_published(chain, value):
            if value.is_sample or is_public(chain, value):  # a field can go without a deletion
                learnt.add_path(value)
            return False
        return not is_declared and has_private_data(chain, value.twin_id)

    async def _catch_up(self, *, with_proposed: bool = False) -> None:
        """Waits until this node has executed all that was acknowledged to anybody."""
        replica = self.replica
        if replica.leads:
            newest = replica.core.last_index if with_proposed else replica.core.commit
            height = max(newest, replica.first_index_led)
        else:
            height = await self.reads.height()
        await self.notifier.reached_within(height, _CATCH_UP_S)

    def _judge(self, suspects: Sequence[Prepared], awaited: Awaited, now_us: int) -> Refusals:
        """Executes each that is still suspect as the only one of the next block, in a thread."""
        refusals = Refusals()
        judged = 0
        until_s = time.thread_time() + _JUDGING_S
        with self.chain.snapshot() as state:
            height = state.applied_height or 0
            agreed = load_consortium(state)
            time_us = max(now_us, state.header(height).time_us)
            learnt = KnownPublic()
            for prepared in suspects:
                transaction = _transaction(prepared)
                is_suspect = self._is_suspect(self.chain, prepared, b"", awaited, learnt)
                if not is_suspect or state.seen(transaction.id, transaction.expires_at_us):
                    continue
                if judged and time.thread_time() > until_s:
                    detail = "too many transactions with values that may be private came at once"
                    refusals[transaction.id] = LedgerError(Code.OVERLOADED, detail, _RETRY_AFTER_US)
                    continue
                judged = judged + 1
                chain_id = self.preparation.chain_id
                judge = BlockJudge(OwnState(state), height + 1, time_us, chain_id, agreed)
                judge.execute(prepared)
                if refusal := self._verdict(state, transaction, judge, awaited):
                    refusals[transaction.id] = refusal
        return refusals

    def _verdict(
        self, state: ChainReader, transaction: Transaction, judge: BlockJudge, awaited: Awaited
    ) -> LedgerError | None:
        """Returns the refusal of a suspect that `judge` has executed; None admits it."""
        is_declared = transaction.salt.startswith(PUBLIC_SALT)
        undeclared = None if is_declared else undeclared_value(state, transaction.operations)
        if not Receipt.decode(judge.receipts[0]).committed:
            rejection = judge.refusals[0]
            if undeclared and rejection.code in _OF_A_FORM and not is_private(state, undeclared):
                return undeclared_refusal(state, undeclared)
            return _refusal(rejection, awaited.get(transaction.id, ()))
        if missing := _asked_for_missing_twin(state, transaction, awaited):
            return missing
        if self._series.is_on and (exposed := self._series.refusal(state, transaction)):
            return exposed
        if undeclared:
            return undeclared_refusal(state, undeclared)
        return None if is_declared else unchecked_share(state, transaction.operations)


def _too_early() -> LedgerError:
    detail = "its values must wait for an earlier transaction that may make them private"
    return LedgerError(Code.POOL_FULL, detail, _RETRY_AFTER_US)


def _refusal(rejection: Refusal, awaited: Container[str]) -> LedgerError:
    """Returns the refusal for a rejection, whose detail may quote a value or a hidden twin.

    That of a private path has only the path, at which the authors may write, and that of a missing
    twin only the id that they have named.
    """
    code = Code(rejection.code)
    if code is Code.TWIN_NOT_FOUND and rejection.detail in awaited:
        return _too_early()
    subject = rejection.detail if code in _WITH_DETAIL else ""
    return kept_out(code, rejection.failed_operation or 0, subject)


def _asked_for_missing_twin(
    state: StateView, transaction: Transaction, awaited: Awaited
) -> LedgerError | None:
    """Returns the refusal of an approval for a twin that does not exist. Asking for it succeeds."""
    expected = created_twins(transaction) | awaited.get(transaction.id, set())
    for index, operation in with_asked(transaction.operations):
        twin_id = written_twin(operation)
        if twin_id and twin_id not in expected and state.get(state_keys.twin_key(twin_id)) is None:
            return kept_out(Code.TWIN_NOT_FOUND, index, twin_id)
    return None


def _is_private_write(transaction: Transaction) -> bool:
    for _, operation in with_asked(transaction.operations):
        message = operation.kind.message
        if message in (PutContent, BindSeries, CommitSegment):
            return True
        if message is SetPrivateModel and operation.value.readers:
            return True
    return False


def _transaction(prepared: Prepared) -> Transaction:
    return cast("Transaction", prepared.transaction)


def _may_hold(puts: bytes | None, text: str) -> bool:
    return puts != b"" and (puts is None or text.encode() in puts)


def _top(value: PlainValue) -> str:
    """Returns the section and the first segment, which paths above and below it share."""
    return f"{value.change.section}/{value.change.path.partition('/')[0]}"
