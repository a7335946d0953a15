"""One hour's samples in the order of recording, which a correction must present to the ledger."""

from dataclasses import dataclass, replace
from typing import Any, Final

from sqlalchemy import func, tuple_

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.ledger.limits import HOUR_US
from twinledger.mirror.reading.answers import SERIES_PREFIX, Page
from twinledger.mirror.reading.paging import Paging, check_limit, split, sql_position
from twinledger.mirror.reading.series import samples, totals
from twinledger.mirror.reading.sql import bindings, large_values
from twinledger.mirror.reading.sql.lookups import Rows
from twinledger.mirror.reading.sql.old_samples import (
    Need,
)
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.sql.private.log import Log
from twinledger.mirror.reading.view import View

_ONLY_PUBLIC: Final = "The series is private. These are only its samples from before that."


@dataclass(frozen=True, slots=True)
class RecordedSample:
    """A sample with its present value, and the version that recorded it."""

    time_us: int
    value: CanonicalValue
    version: int

    def to_json(self) -> Any:
        """Returns its JSON form, in which the value keeps its type."""
        return record_to_json(self, value=value_to_json(self.value))


def page(
    view: View, twin_id: str, series: str, hour_us: int, *, limit: int, after: str | None = None
) -> Page[RecordedSample]:
    """Returns the samples of the hour that begins at a time.

    Raises:
        LedgerError: PRUNED unless the mirror has them all; or as `totals.of_series` does.
    """
    check_limit(limit, samples.PAGE_MAX)
    paging = Paging.resume(view, after, ("recorded", twin_id, series, hour_us), int, int)
    hour = Period(hour_us, hour_us + HOUR_US)
    ledger = totals.of_series(view, twin_id, series, *hour)  # it also checks the reader's rights
    if (log := Log.of(view, twin_id, SERIES_PREFIX + series)) and log.sums(hour):
        ledger = totals.of_series(view.in_public(), twin_id, series, *hour)
        if not ledger.totals.count:
            detail = "order=recorded lists public samples; correcting private ones needs no file"
            raise LedgerError(Code.SERIES_IS_PRIVATE, detail)
    notes = [] if bindings.find(view, twin_id, SERIES_PREFIX + series) is None else [_ONLY_PUBLIC]
    rows = Rows.logged(paging.view, SERIES_PREFIX + series, Need(twin_id, hour))
    column = rows.table.c
    query = rows.of(twin_id, column.version, column.position, column.time_us)
    query = query.add_columns(column.number, column.json).where(hour.includes(column.time_us))
    order = column.version, column.position
    if paging.position:
        query = query.where(tuple_(*order) > sql_position(*paging.position))
    elif (count := view.scalar(query.with_only_columns(func.count()))) != ledger.totals.count:
        detail = f"the mirror has only {count:,} of the hour's {ledger.totals.count:,} samples"
        raise LedgerError(Code.PRUNED, detail)
    listed, last = split(view.rows(query.order_by(*order).limit(limit + 1)), limit, lambda r: r[:2])
    recorded = [
        RecordedSample(row.time_us, large_values.decode(view, row.json, row.number), row.version)
        for row in listed
    ]
    return replace(paging.page(recorded, last), warnings=tuple(notes))
