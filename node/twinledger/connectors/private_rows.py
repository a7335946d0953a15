"""Tells an outbox's private rows from the others, and destroys those that the ledger has erased.

Only trusted terms decide that a reading is erased or has expired, never a node's refusal.
"""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Final

from twinledger.client.internal.writing import (
    KnownTerms,
    Privacy,
    PrivateCourier,
    Writer,
    by_twin,
    has_private_series,
    private_among,
)
from twinledger.connectors.private_table import Series
from twinledger.connectors.problems import Problems
from twinledger.connectors.readings import Kind, Row
from twinledger.connectors.store import OnDisk, Store
from twinledger.core.ledger.errors import Code, LedgerError

_SWEEP_SECONDS: Final = 30.0
_COURIERS_MAX: Final = 1_024
_ERASED: Final = "erased readings"
_ERASED_STEP: Final = (
    "They were destroyed, since their series was erased or they are older than its retention. Stop"
    " their source, or have the twin's owner share the series again."
)

TellingMarks = Callable[[Mapping[Series, list[range]]], Mapping[str, bytes]]
"""Returns the marks that could tell a value of these erased or expired periods."""


class PrivateRows:
    """The private rows of one store, for one connection.

    Attributes:
        courier: Returns the courier of the rows that were queued with some readers.
    """

    def __init__(
        self, writer: Writer, store: Store, on_disk: OnDisk, problems: Problems, copies: int
    ) -> None:
        self._session, self._store = writer.session, store
        self._on_disk, self._problems = on_disk, problems
        self._terms = KnownTerms(writer.session, None)
        self._sweep_at = 0.0
        self._has_destroyed = self._has_message_traces = False
        self.courier: Callable[[Privacy], PrivateCourier] = lru_cache(_COURIERS_MAX)(
            lambda privacy: PrivateCourier(writer, privacy._replace(copies=copies), None)
        )

    async def split(self, rows: list[Row]) -> tuple[list[Row], dict[Privacy, list[Row]]]:
        """Returns the public rows, and the private ones by their readers."""
        table = self._store.private
        if rows and await has_private_series(self._session):
            await self._learn({(row.twin, row.name) for row in rows if row.kind == Kind.SAMPLE})
        if not table.series:
            return rows, {}
        public = list[Row]()
        private = dict[Privacy, list[Row]]()
        for row in rows:
            privacy = table.privacy_of(row)
            (public if privacy is None else private.setdefault(privacy, [])).append(row)
        return public, private

    async def _learn(self, series: Iterable[Series]) -> None:
        unknown = [key for key in series if key not in self._store.private.series]
        if unknown and (private := await private_among(self._session, unknown, None)):
            await self._on_disk(self._store.make_private, private)

    async def without_gone(self, rows: Sequence[Row], terms: KnownTerms) -> list[Row]:
        """Destroys the `rows` that are erased or have expired, and returns the others."""
        gone = gone_periods(terms, {(row.twin, row.name) for row in rows})
        kept = list[Row]()
        erased = list[Row]()
        for row in rows:
            is_gone = gone and any(
                row.time_us in period for period in gone.get((row.twin, row.name), ())
            )
            (erased if is_gone else kept).append(row)
        await self.destroy(erased)
        return kept

    async def destroy(self, rows: Sequence[Row]) -> None:
        """Destroys rows of the queue, and reports that."""
        if rows:
            await self._on_disk(self._store.destroy, rows)
            self._has_destroyed = True
            self._report(len(rows), rows[-1].subject)

    async def sweep(self, marks: TellingMarks) -> None:
        """Now and then erases in the whole file, also the `marks` that could tell a value."""
        if time.monotonic() < self._sweep_at:
            return
        store = self._store
        may_have_private = store.status.rejected_bytes or store.private.series
        if may_have_private and await has_private_series(self._session):
            await self._learn(await self._on_disk(store.rejected_series))
            if series := await self._on_disk(store.private_series):
                await self._terms.refresh(by_twin(series))
            gone = gone_periods(self._terms, series)
            new = {
                key: periods
                for key, periods in gone.items()
                if store.private.erased.get(key) != periods
            }
            if new or (gone and store.status.unusable):
                await self._erase_messages(gone)
            if new or self._has_message_traces:
                await self._erase(new, marks(gone))
            elif (gone or self._has_destroyed) and (telling := marks(gone)):
                await self._destroy_marks(telling)
            self._problems.resolve(_ERASED, quiet_seconds=2 * _SWEEP_SECONDS)
        self._sweep_at = time.monotonic() + _SWEEP_SECONDS

    async def _destroy_marks(self, marks: Mapping[str, bytes]) -> None:
        """Destroys the marks of messages that arrived, or were confirmed, after an erasure."""
        try:
            if not await self._on_disk(self._store.destroy_marks, marks) and self._has_destroyed:
                await self._on_disk(self._store.erase, {}, {})  # once, when the source has stopped
                self._has_destroyed = False
        except LedgerError as error:  # the next sweep tries again
            self._problems.report(_ERASED, error)

    async def _erase_messages(self, gone: Mapping[Series, list[range]]) -> None:
        try:
            if count := await self._on_disk(self._store.erase_messages, gone):
                self._has_message_traces = True
                self._report(count, "unusable messages that may have had such readings")
        except LedgerError as error:  # the next sweep tries again
            self._problems.report(_ERASED, error)

    async def _erase(self, gone: Mapping[Series, list[range]], marks: Mapping[str, bytes]) -> None:
        for twin_id, name in gone:
            self._problems.resolve(Row(Kind.SAMPLE, twin_id, name, 0, b"").subject)
        await self._on_disk(self._store.note, self._problems.open)
        try:
            if count := await self._on_disk(self._store.erase, gone, marks):
                self._report(count, "readings that waited or were set aside")
        except LedgerError as error:  # only sending can make room; the next sweep tries again
            self._problems.report(_ERASED, error)
        else:
            self._store.private.erased.update(gone)
            self._has_message_traces = False

    def _report(self, count: int, detail: str) -> None:
        error = LedgerError(Code.SERIES_ERASED, detail, next_step=_ERASED_STEP)
        self._problems.report(_ERASED, error, count)


def gone_periods(terms: KnownTerms, series: Iterable[Series]) -> dict[Series, list[range]]:
    """Returns the erased and expired periods of those series that have any."""
    of_series = {(twin_id, name): terms.twins[twin_id].series[name] for twin_id, name in series}
    periods = {
        series_terms: series_terms.gone(terms.time_us) for series_terms in set(of_series.values())
    }
    return {
        key: periods[series_terms]
        for key, series_terms in of_series.items()
        if periods[series_terms]
    }
