"""The public and private samples of a series, as scores need them."""

from operator import itemgetter
from typing import Any, NamedTuple

from sqlalchemy import Select

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import TwinId
from twinledger.core.predictions.scoring import Recorded
from twinledger.core.proofs.series.gaps import Gap
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.series import samples
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.lookups import Rows
from twinledger.mirror.reading.sql.old_samples import (
    Kind,
    Need,
    Take,
)
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.sql.private import gaps
from twinledger.mirror.reading.sql.private.fleet import Counted
from twinledger.mirror.reading.sql.private.log import Log
from twinledger.mirror.reading.view import View


class Outcomes(NamedTuple):
    """All samples or the numbers of a series. It has none if access rules hide it."""

    view: View
    twin_id: str
    series: str
    counted: Counted = Counted.NUMBERS

    @property
    def is_visible(self) -> bool:
        """Whether access rules let the reader read it."""
        twin, visibility = TwinId(self.twin_id), self.view.visibility
        return visibility.knows(twin) and visibility.reads_series(twin, self.series)

    @property
    def log(self) -> Log | None:
        """Its readable private samples."""
        return Log.of(self.view, self.twin_id, SERIES_PREFIX + self.series, self.counted)

    def gaps(self, period: Period) -> tuple[Gap, ...] | None:
        """Returns what the reader lacks of a period; None if it may read nothing."""
        if not self.is_visible:
            return None
        key = SERIES_PREFIX + self.series
        bound = bindings.find(self.view, self.twin_id, key)
        if bound is None:
            return samples.gaps_in(self.view, self.twin_id, key, period)
        is_erased = all(binding.erased for binding in bound.bindings)
        if is_erased or bindings.needs_extra(self.view, bound.bindings):
            return gaps.of_series(self.view, bound, period)
        with suppress_codes(Code.SERIES_IS_PRIVATE, Code.SERIES_ERASED):
            return samples.gaps_in(self.view, self.twin_id, key, period)
        return None

    def within(self, period: Period, most: int) -> list[Recorded]:
        """Returns those of a period in order, or raises ANSWER_TOO_LARGE."""
        if not self.is_visible:
            return []
        rows = [*self.view.rows(self._query(period, Take.FIRST, most + 1))]
        if log := self.log:
            rows += [(it.time_us, it.number, it.height) for it in log.first(period, most + 1)]
            rows.sort(key=itemgetter(0))
        if len(rows) > most:
            detail = f"the predictions span more than {most:,} outcomes; score fewer with a limit"
            raise LedgerError(Code.ANSWER_TOO_LARGE, detail)
        return [Recorded(us, 0.0 if number is None else number, at) for us, number, at in rows]

    def latest(self, period: Period, height: int = INT_MAX) -> Recorded | None:
        """Returns the last number of a period that was recorded by a height."""
        if not self.is_visible:
            return None
        query = self._query(period, Take.LAST, 1, height)
        rows = [*self.view.rows(query.where(query.selected_columns.height <= height))]
        if log := self.log:
            rows[:0] = [(it.time_us, it.number, it.height) for it in log.last(period, 1, height)]
        return Recorded(*max(rows, key=itemgetter(0))) if rows else None

    def _query(self, period: Period, take: Take, count: int, height: int = INT_MAX) -> Select[Any]:
        kind = Kind.NUMBERS if self.counted is Counted.NUMBERS else Kind.ANY
        need = Need(self.twin_id, period, take, count, kind=kind, height=height)
        rows = Rows.logged(self.view, SERIES_PREFIX + self.series, need)
        column = rows.table.c
        query = rows.of(self.twin_id, column.time_us, column.number, column.height)
        if self.counted is Counted.NUMBERS:
            query = query.where(column.number.is_not(None))
        order = (each.desc() if take is Take.LAST else each for each in rows.order())
        return query.where(period.includes(column.time_us)).order_by(*order).limit(count)
