"""Sends a batch, each transaction with the positions after its rows.

The rows may be divided in any way: by readers, day or size, or in the search for a rejected one.
Messages that cannot be used are stored in Kafka, and only then does a last transaction pass them.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache
from typing import Final

from twinledger.client import Ledger, WritePlan
from twinledger.client.internal.writing import (
    Privacy,
    PrivateCourier,
    Run,
    by_twin,
    has_private_series,
    private_among,
    writer_of,
)
from twinledger.client.operations import Operation
from twinledger.connectors.courier import RowCourier, run_of
from twinledger.connectors.mapping.settings import RecordingSection
from twinledger.connectors.private_rows import gone_periods
from twinledger.connectors.private_table import STAYS_PRIVATE, Series
from twinledger.connectors.problems import Problems
from twinledger.connectors.readings import Kind, Row
from twinledger.connectors.turns import SUBJECTS_MAX, by_subject
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DEFAULT_LIMITS, Limits
from twinledger.plugins.kafka.batch import Batch
from twinledger.plugins.kafka.letters import Letters
from twinledger.plugins.kafka.messages import without_value
from twinledger.system.consent import consenting, declared_paths
from twinledger.system.warning import redirected

_ERASED: Final = "erased readings"


class Delivery(RowCourier):
    """Sends batches through one connection, and counts their readings by outcome."""

    _batch: Batch

    def __init__(
        self,
        ledger: Ledger,
        options: RecordingSection,
        letters: Letters,
        problems: Problems,
        counts: Counter[str],
    ) -> None:
        super().__init__(
            problems, options.one_by_one, self._is_bare, declared_paths(options.public)
        )
        self._ledger = ledger
        self._writer = writer_of(ledger)
        self._options = options
        self._letters = letters
        self._counts = counts
        self._private = set[Series]()
        """Series that the ledger has as private. None becomes public again."""
        self._courier = cache(
            lambda destination: PrivateCourier(
                self._writer, destination._replace(copies=options.copies), None
            )
        )

    async def send(self, batch: Batch) -> None:
        """Settles all of a batch. After an error, only the ledger's positions say what is left."""
        self._batch, self._is_backlog, options = batch, batch.is_full, self._options
        for topic, error in batch.faults:
            self._problems.report(f"topic {topic}", error)
        self._counts["rejected"] += len(batch.faults)
        with (
            redirected(self._log_once),
            consenting(
                ignore_rules=options.ignore_rules,
                allow_implausible=options.allow_implausible,
            ),
        ):
            await self._ledger.linearize()  # else a twin that was just made would count as missing
            may_be_private = await has_private_series(self._writer.session)
            public = await self._public_rows() if may_be_private else batch.rows.get(None, [])
            for privacy, rows in batch.rows.items():
                if privacy and rows:
                    await self._send_private(privacy, rows)
            while public:
                public, _, groups = await self._take_turn(self._ledger, public, is_backlog=True)
                sent = {row.id for group in groups for row in group.rows}
                public = [row for row in public if row.id not in sent]
            await self._finish()

    async def _finish(self) -> None:
        positions = self._batch.positions
        moves = self._batch.final_positions()
        if met := bool(self._private) or positions.has_met_private:
            moves = {
                partition: replace(new, has_met_private=True) for partition, new in moves.items()
            }
        for partition, letters in self._batch.letters().items():
            bundle = await self._letters.store(letters, positions, partition, met)
            topic = self._letters.partition.topic
            moves[partition] = replace(moves[partition], letters=bundle, letters_topic=topic)
        await positions.move(
            {partition: new for partition, new in moves.items() if new != positions.of[partition]}
        )

    async def _public_rows(self) -> list[Row]:
        """Returns the rows without readers, except those whose series is private all the same."""
        by_readers = self._batch.rows
        rows = by_readers.pop(None, [])
        if len(self._private) > SUBJECTS_MAX:
            self._private.clear()
        named = {
            (row.twin, row.name) for row in rows if row.kind == Kind.SAMPLE
        } | self._batch.faulty
        if unknown := named - self._private:
            self._private |= await private_among(self._writer.session, unknown, None)
        if not rows:
            return rows
        private = dict.fromkeys(self._private, STAYS_PRIVATE)
        private |= {
            (row.twin, row.name): privacy
            for privacy, own in by_readers.items()
            if privacy
            for row in own
        }
        for row in rows:
            privacy = private.get((row.twin, row.name)) if row.kind == Kind.SAMPLE else None
            by_readers[privacy].append(row)
        return await self._without_leaks(by_readers.pop(None, []), private)

    async def _send_private(self, privacy: Privacy, rows: list[Row]) -> None:
        courier = self._courier(privacy)
        series = {(row.twin, row.name) for row in rows}
        courier.take_remaining()
        courier.refused.clear()
        await courier.read_terms(by_twin(series))
        if gone := gone_periods(courier.terms, series):
            erased = {
                row
                for row in rows
                if any(row.time_us in at for at in gone.get((row.twin, row.name), ()))
            }
            await self._drop_erased([*erased])
            rows = [row for row in rows if row not in erased]
        rows = await self._fit_rows(rows)
        rows = await self._without_invalid(rows, self._writer.session.limits, self._ledger.now_us)
        courier.runs = [*map(run_of, by_subject(rows).values())]
        await courier.prepare()
        await courier.deliver(self._commit_segment)
        for run, reason in courier.refused:
            if reason.code is Code.SERIES_ERASED:
                await self._drop_erased(run.sources)
            else:
                await self._set_aside(run.sources, reason)

    async def _commit_segment(
        self, runs: Sequence[Run], plan: WritePlan, lifetimes: Iterator[float]
    ) -> None:
        self._rows = [row for run in runs for row in run.sources]
        await self._attempt_with_positions(plan.operations, lifetimes)
        self._turns.note_recorded(run.sources[0] for run in runs)

    async def _commit(self, plan: WritePlan) -> None:
        planner = self._writer.planner
        planner.announce(await planner.consequences(plan.operations, None), plan.meant)
        await self._writer.send(plan, self._attempt_with_positions, None)
        self._turns.note_recorded(self._rows)

    async def _attempt_with_positions(
        self, operations: Sequence[Operation], lifetimes: Iterator[float] | None = None
    ) -> None:
        moves = self._batch.toggle(self._rows)
        try:
            await self._batch.positions.commit(
                operations, moves, next(lifetimes) if lifetimes else None
            )
        except LedgerError:
            self._batch.toggle(self._rows)
            raise
        self._counts["recorded"] += len(self._rows)

    @property
    def _limits(self) -> Limits:
        """Leaves room for the positions."""
        limits = self._writer.session.limits
        size = min(limits.max_transaction_bytes, DEFAULT_LIMITS.max_transaction_bytes) // 2
        return replace(limits, max_transaction_bytes=size, max_operations=limits.max_operations - 1)

    def _is_bare(self, row: Row) -> bool:
        return self._batch.is_untyped(row)

    async def _drop_erased(self, rows: Sequence[Row]) -> None:
        if rows:
            self._counts["discarded"] += len(rows)
            error = LedgerError(Code.SERIES_ERASED, f"{rows[0].subject} is erased or has expired")
            self._problems.report(_ERASED, error, len(rows))

    async def _set_aside(self, rows: Sequence[Row], error: LedgerError) -> None:
        reason = without_value(error)
        self._batch.set_aside(rows, reason)
        self._counts["rejected"] += len(rows)
        for subject, own in by_subject(rows).items():
            self._problems.report(subject, reason, len(own))
