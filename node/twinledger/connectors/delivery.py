"""Moves rows from the file to the ledger, one transaction at a time.

Each transaction is signed, stored, sent, and then removed from the file with its outcome. Whoever
starts here, after a crash or a lost connection, first settles the stored one.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from typing import Final

from twinledger.client import Expired, Ledger, Rejected, SignedTransaction, WritePlan
from twinledger.client.internal.writing import (
    Ending,
    Needs,
    NeedsReader,
    Privacy,
    PrivateCourier,
    Run,
    by_twin,
    commit,
    conclude,
    writer_of,
)
from twinledger.connectors.backlog import Backlog
from twinledger.connectors.courier import DETAILED_MAX, LEDGER, QUIET_SECONDS, RowCourier, run_of
from twinledger.connectors.history import settled_height
from twinledger.connectors.private_rows import PrivateRows, TellingMarks
from twinledger.connectors.problems import Problems
from twinledger.connectors.readings import Row
from twinledger.connectors.store import OnDisk, Pending, Store
from twinledger.connectors.turns import by_subject
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.rpc import RETRYABLE
from twinledger.system.warning import redirected

_HELD: Final = "private readings"
_HELD_SECONDS: Final = 0.5
_QUOTING_VALUES: Final = (Code.BAD_VALUE, Code.NOT_FINITE, Code.SAMPLE_TOO_LARGE)


class Delivery(RowCourier):
    """Sends the rows of one store. It keeps nothing in memory that a crash may not lose."""

    def __init__(
        self,
        store: Store,
        on_disk: OnDisk,
        problems: Problems,
        one_by_one: bool,
        max_age_seconds: float,
        is_untyped: Callable[[Row], bool],
        copies: int,
        telling_marks: TellingMarks,
        restated: Callable[[Row], Row],
        declared: frozenset[str],
    ) -> None:
        super().__init__(problems, one_by_one, is_untyped, declared)
        self._store, self._restated = store, restated
        self._copies, self._telling_marks = copies, telling_marks
        self._private: tuple[Ledger, PrivateRows] | None = None
        self._on_disk = on_disk
        self._backlog = Backlog(store, self._turns, one_by_one, max_age_seconds)
        self._needs = NeedsReader()
        self._height = 0
        """A certified height. The stored transaction, and any after it, can only be above it."""

    def end_pauses(self) -> None:
        """Has the next round try the paused series too."""
        self._turns.end_pauses()

    async def send_round(self, ledger: Ledger, due_id: int) -> bool:
        """Sends one round of the rows up to `due_id`, and returns whether more may wait.

        Raises:
            LedgerError: the ledger or the disk takes nothing now. It is safe to call again.
        """
        self._ledger, self._writer = ledger, writer_of(ledger)
        with redirected(self._log_once):  # as an error, a warning would stop the readings
            return await self._send_round(ledger, due_id)

    async def _send_round(self, ledger: Ledger, due_id: int) -> bool:
        if pending := await self._on_disk(self._store.pending):
            transaction, self._height, self._rows = pending
            with suppress(Rejected, Expired):  # its rows are still queued
                await self._settle(conclude(self, transaction, self._submit(transaction)))
            self._height = 0  # the stored one may be so old that its blocks are pruned
        self._height = self._height or (await ledger.head()).header.height
        if await self._on_disk(self._store.requeue):
            self._writer.planner.models.forget()
            self.end_pauses()
            self._private = None
        await self._private_rows().sweep(self._telling_marks)
        needs = await self._needs.read(self._writer) if self._backlog.may_exist else Needs()
        rows, is_backlog = await self._on_disk(self._backlog.next_rows, due_id, needs)
        self._is_backlog = is_backlog
        rows = [self._restated(row) if row.unit else row for row in rows]
        if rows:
            # Else a twin or a right from just before the reading would count as missing.
            await ledger.linearize()
        rows, private = await self._private_rows().split(rows)
        if self._writer.session.allows_private_series:
            rows = await self._without_leaks(rows, self._store.private.series)
        has_more = await self._send_public(ledger, rows, is_backlog=is_backlog)
        for privacy, own in private.items():
            await self._send_private(privacy, own)
        if not self._store.status.waiting:  # an erasure can end the waiting too
            self._problems.resolve(_HELD)
        return has_more

    async def _send_public(self, ledger: Ledger, rows: list[Row], *, is_backlog: bool) -> bool:
        had_rejections = bool(self._turns.rejected)
        rows, absent, groups = await self._take_turn(ledger, rows, is_backlog=is_backlog)
        is_whole = sum(len(group.rows) for group in groups) == len(rows)
        if is_whole and not absent:
            return is_backlog
        untried = {row.twin for row in rows} - {row.twin for group in groups for row in group.rows}
        is_flood = had_rejections and bool(absent or self._turns.rejected)
        self._backlog.put_back(untried, is_flood=is_flood)
        return is_backlog or not is_whole

    def _private_rows(self) -> PrivateRows:
        if self._private is None or self._private[0] is not self._ledger:
            rows = PrivateRows(
                self._writer, self._store, self._on_disk, self._problems, self._copies
            )
            self._private = self._ledger, rows
        return self._private[1]

    async def _send_private(self, privacy: Privacy, rows: list[Row]) -> None:
        """Sends rows with the same readers. A refusal costs no block, so it pauses nothing."""
        courier = self._private_rows().courier(privacy)
        courier.take_remaining()
        courier.refused.clear()
        try:
            await courier.read_terms(by_twin({(row.twin, row.name) for row in rows}))
        except LedgerError as error:
            if error.code is not Code.PROTOCOL_TOO_OLD:
                raise
            await self._hold(rows, error)
            return
        rows = await self._fit_rows(await self._private_rows().without_gone(rows, courier.terms))
        rows = await self._without_invalid(rows, self._writer.session.limits, self._ledger.now_us)
        courier.runs = [*map(run_of, by_subject(rows).values())]
        await courier.prepare()
        await self._send_parcels(courier)
        refused: dict[object, tuple[list[Row], LedgerError]] = {}
        for run, reason in courier.refused:
            if reason.code is not Code.SERIES_ERASED:
                kept = reason if len(refused) < DETAILED_MAX else LedgerError(reason.code)
                refused.setdefault((kept.code, kept.detail), ([], kept))[0].extend(run.sources)
        erased = (run for run, reason in courier.refused if reason.code is Code.SERIES_ERASED)
        await self._private_rows().destroy([row for run in erased for row in run.sources])
        for own, reason in refused.values():
            await self._set_aside(own, reason)

    async def _send_parcels(self, courier: PrivateCourier) -> None:
        """A collection whose holders cannot store a segment waits, and the others go on."""
        while courier.runs or courier.parcels:
            try:
                await courier.deliver(self._commit_segment)
            except LedgerError as error:
                pending = await self._on_disk(self._store.pending)
                if pending or courier.runs:
                    raise
                await self._hold([row for run in courier.put_off() for row in run.sources], error)

    async def _commit_segment(
        self, runs: Sequence[Run], plan: WritePlan, lifetimes: Iterator[float]
    ) -> None:
        self._rows = [row for run in runs for row in run.sources]
        await self._settle(commit(self._writer, plan, self, self._submit, None, lifetimes))
        for subject in (_HELD, *(run.sources[0].subject for run in runs)):
            self._problems.resolve(subject, quiet_seconds=QUIET_SECONDS)

    async def _hold(self, rows: Sequence[Row], error: LedgerError) -> None:
        self._turns.hold(by_subject(rows))
        is_outage = error.code in RETRYABLE
        self._problems.report(
            _HELD, LedgerError(Code.READINGS_DELAYED, error.summary) if is_outage else error
        )
        await asyncio.sleep(_HELD_SECONDS)  # a flush ends every pause

    async def _commit(self, plan: WritePlan) -> None:
        await self._settle(commit(self._writer, plan, self, self._submit))

    async def begin(self, transaction: SignedTransaction) -> None:
        """See `Journal`."""
        await self._on_disk(self._store.begin, Pending(transaction, self._height, self._rows))

    async def _submit(self, transaction: SignedTransaction) -> None:
        pending = Pending(transaction, self._height, self._rows)
        self._height = await settled_height(self._ledger, pending)

    async def end(self, _transaction: SignedTransaction, ending: Ending) -> None:
        """See `Journal`. After a mere refusal it stays, and the next round sends the same bytes."""
        if ending is Ending.EFFECT:
            await self._on_disk(self._store.finish, self._rows)
            self._turns.note_recorded(self._rows)
        elif ending is Ending.NO_EFFECT:
            await self._on_disk(self._store.abandon)
        else:
            return
        self._problems.resolve(LEDGER)

    async def _settle(self, sending: Awaitable[None]) -> None:
        """Awaits a transaction, and sets its rows aside if its outcome can never be known."""
        try:
            await sending
        except LedgerError as error:
            if error.code is not Code.READING_UNCERTAIN:
                raise
            await self._reject(self._rows, error)
            self._problems.resolve(LEDGER)

    async def _set_aside(self, rows: Sequence[Row], error: LedgerError) -> None:
        if error.code in _QUOTING_VALUES and any(map(self._store.private.privacy_of, rows)):
            error = LedgerError(error.code)
        await self._on_disk(self._store.reject, rows, error)
        for subject, of_subject in by_subject(rows).items():
            self._problems.report(subject, error, len(of_subject))
