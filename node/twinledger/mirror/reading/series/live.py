"""Finds the new and the late samples of private series, for live streams."""

from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, lru_cache
from typing import Any, Final, NamedTuple

from twinledger.client import Cursor
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.proofs.series.gaps import Gap, GapKind
from twinledger.core.queries.updates import WHOLE_BLOCK
from twinledger.core.twins.private.keys import SERIES_SHIFT
from twinledger.core.twins.records import Origin
from twinledger.mirror.database import values
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.series import corrections
from twinledger.mirror.reading.series.corrections import CorrectedSample
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.bindings import ReadableSeries
from twinledger.mirror.reading.sql.periods import ALWAYS, Period
from twinledger.mirror.reading.sql.private import changes, gaps, log
from twinledger.mirror.reading.view import View
from twinledger.mirror.reading.warnings import abridge

ROWS_MAX = 200_000
"""The most samples, and the most corrections, of one batch and so of one block."""
_AWAITED_MAX: Final = 256
_TOO_MANY: Final = "one block has too many private samples of these twins; watch fewer"


@dataclass(frozen=True, slots=True)
class PrivateUpdate:
    """The samples or corrections that one transaction added to a private series.

    Attributes:
        times_us: The times of the new samples.
        values: Their values, as they were recorded.
        gaps: Its parts that were refused or have not arrived. The latter may follow.
    """

    twin_id: str
    series: str
    origin: Origin
    times_us: list[int] = field(default_factory=list)
    values: list[CanonicalValue] = field(default_factory=list)
    corrections: list[CorrectedSample] = field(default_factory=list)
    gaps: list[Gap] = field(default_factory=list)

    def to_json(self) -> Any:
        """Returns its JSON form, in which the values keep their types."""
        return record_to_json(self, values=value_to_json(self.values))


class AwaitedTransactions(NamedTuple):
    """The transactions of which a stream has reported a part as missing.

    Attributes:
        sent: The leaves and the corrections that it has sent of each.
        due: The transactions of which the lake has got more.
        version: The lake's version up to which `due` is complete.
        given_up: The first of the transactions for which the last batch had no room.
    """

    sent: Mapping[Cursor, set[Hashable]] = {}
    due: tuple[Cursor, ...] = ()
    version: int = 0
    given_up: Cursor | None = None


NOTHING_AWAITED: Final = AwaitedTransactions()


def warnings(view: View, twin_ids: Sequence[str], *, is_wanted: bool) -> Iterator[str]:
    """Yields which private series a stream of `twin_ids`, or of all twins, leaves out."""
    all_series = [series for twin_id in twin_ids for series in bindings.of_twin(view, twin_id)]
    if is_wanted:
        _require_lake(view, all_series)
    if not is_wanted and (all_series if twin_ids else view.has_private_series):
        yield "Private samples are left out. Their readers get them with twin= and private=true."
    elif closed := {f"{series.key} of {series.twin_id}" for series in all_series if series.hidden}:
        yield f"Private samples that are for other readers are left out: {abridge(closed)}."


def _require_lake(view: View, all_series: Sequence[ReadableSeries]) -> None:
    if any(bindings.needs_extra(view, series.bindings) for series in all_series):
        raise gaps.extra_needed()


def after(
    view: View,
    twin_ids: Sequence[str],
    start: Cursor,
    end: Cursor,
    awaited: AwaitedTransactions = NOTHING_AWAITED,
) -> tuple[list[PrivateUpdate], Cursor, AwaitedTransactions]:
    """Returns the updates after one cursor up to another, or up to an earlier one, and that cursor.

    If an awaited part has arrived, it returns only that, with `start`.

    Raises:
        LedgerError: ANSWER_TOO_LARGE or MISSING_EXTRA.
    """
    all_series = [series for twin_id in {*twin_ids} for series in bindings.of_twin(view, twin_id)]
    _require_lake(view, all_series)
    if not (readable := [series for series in all_series if series.readable]):
        return [], end, NOTHING_AWAITED
    if view.lake.height < start.height:
        return [], start, awaited._replace(given_up=None)
    heights = view.lake.arrivals(awaited.version) if awaited.sent else set()
    due = sorted(
        cursor for cursor in awaited.sent if cursor.height in heights or cursor in awaited.due
    )
    batch = _Batch(view, readable, awaited)
    if due:
        batch.add_late(due[0], end := start)
    else:
        end = max(start, min(end, Cursor(view.lake.height, WHOLE_BLOCK)))
        while start < end and not batch.add(start, end):
            if (height := (_last_whole(start) + end.height) // 2) == _last_whole(start):
                raise LedgerError(Code.ANSWER_TOO_LARGE, _TOO_MANY)
            end = Cursor(height, WHOLE_BLOCK)
    return batch.updates(), end, batch.awaited(due[1:])


def _last_whole(cursor: Cursor) -> int:
    """Returns the last block of which nothing follows a cursor."""
    return cursor.height - (cursor.index != WHOLE_BLOCK)


@lru_cache(_AWAITED_MAX)
def _cursor_of(origin: Origin) -> Cursor:
    return Cursor(origin.height, origin.index)


class _Batch:
    """Collects updates, without the parts that a stream has sent."""

    def __init__(
        self, view: View, all_series: list[ReadableSeries], awaited: AwaitedTransactions
    ) -> None:
        self._view = view
        self._series = {series.number: series for series in all_series}
        self._earlier = awaited.sent
        self._missing = set(awaited.sent)
        self._sent = defaultdict[Cursor, set[Hashable]](set)
        self._updates: dict[tuple[Cursor, int], PrivateUpdate] = {}

    def add(self, start: Cursor, end: Cursor) -> bool:
        """Adds all after one cursor up to another, unless that is too much; returns if it did."""
        view = self._view.at(end.height)
        all_series = [*self._series.values()]
        previous = _last_whole(start)
        rows = log.recorded_after(view, all_series, previous, ROWS_MAX + 1)
        changed = changes.newest(
            view, all_series, ALWAYS, None, ROWS_MAX + 1, after_height=previous
        )
        if max(len(rows), len(changed)) > ROWS_MAX:
            return False
        for row in rows:
            origin = view.lake.origin(row.slot, row.time_us, row.segment)
            leaf = row.slot, row.time_us // HOUR_US, row.segment
            if start < _cursor_of(origin) <= end and self._is_new(origin, leaf):
                own = self._update(self._series[row.slot >> SERIES_SHIFT], origin)
                own.times_us.append(row.time_us)
                own.values.append(values.sample_of(row.number, row.json))
        for position, change in reversed(changed):
            if start < _cursor_of(change.origin) <= end:
                self._add_correction(position, change)
        for series, origin, gap in gaps.omitted(
            view, all_series, range(previous + 1, end.height + 1)
        ):
            if start < _cursor_of(origin) <= end:
                self._update(series, origin).gaps.append(gap)
                if gap.kind is GapKind.MISSING:
                    self._missing.add(_cursor_of(origin))
        return True

    def add_late(self, at: Cursor, reached: Cursor) -> None:
        """Adds the late parts of a transaction, and the corrections that had not met them."""
        self._missing.remove(at)
        before = Cursor(at.height, at.index - 1) if at.index else Cursor(at.height - 1, WHOLE_BLOCK)
        if not self.add(before, at):
            raise LedgerError(Code.ANSWER_TOO_LARGE, _TOO_MANY)
        late = {
            (t, number) for (_, number), update in self._updates.items() for t in update.times_us
        }
        if not late:
            return
        period = Period(min(late)[0], max(late)[0] + 1)
        series = self._series.values()
        changed = changes.newest(
            self._view, series, period, None, ROWS_MAX + 1, after_height=at.height - 1
        )
        if len(changed) > ROWS_MAX:
            raise LedgerError(Code.ANSWER_TOO_LARGE, _TOO_MANY)
        for position, late_change in reversed(changed):
            is_of_late = (
                late_change.target_height == at.height
                and (late_change.time_us, late_change.series.number) in late
            )
            if is_of_late and at < _cursor_of(late_change.origin) <= reached:
                self._add_correction(position, late_change)

    def updates(self) -> list[PrivateUpdate]:
        """Returns them in order, each with the doubts about its days."""
        doubted = cache(lambda number: gaps.doubted_days(self._view, self._series[number]))
        for (_, number), own in self._updates.items():
            if doubted(number):
                times_us = (*own.times_us, *(correction.time_us for correction in own.corrections))
                days = {time_us // DAY_US for time_us in times_us}
                own.gaps.extend(gap for gap in doubted(number) if gap.from_us // DAY_US in days)
        return [self._updates[key] for key in sorted(self._updates)]

    def awaited(self, due: Sequence[Cursor]) -> AwaitedTransactions:
        """Returns the newest transactions that still lack a part."""
        result = {}
        room = ROWS_MAX
        for at in sorted(self._missing, reverse=True)[:_AWAITED_MAX]:
            sent = self._sent[at].union(self._earlier.get(at, ()))
            if (room := room - len(sent)) >= 0:
                result[at] = sent
        given_up = min(self._missing - result.keys(), default=None)
        return AwaitedTransactions(result, (*due,), self._view.lake.version, given_up)

    def _add_correction(self, position: Hashable, correction: changes.Correction) -> None:
        if self._is_new(correction.origin, position):
            own = self._update(correction.series, correction.origin)
            own.corrections.append(corrections.of_private(self._view, correction))

    def _is_new(self, origin: Origin, part: Hashable) -> bool:
        """Notes a part as sent, and returns whether no earlier batch had it."""
        self._sent[at := _cursor_of(origin)].add(part)
        return part not in self._earlier.get(at, ())

    def _update(self, series: ReadableSeries, origin: Origin) -> PrivateUpdate:
        if (key := (_cursor_of(origin), series.number)) not in self._updates:
            name = series.key.removeprefix(SERIES_PREFIX)
            self._updates[key] = PrivateUpdate(series.twin_id, name, origin)
        return self._updates[key]
